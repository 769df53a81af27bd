//! `key attest`

use serde_json::{Value, json};
use strongroom_attestation::{NOTICE, PEM_LABEL};
use strongroom_files::pem;
use strongroom_wire::message::{AttestKey, Operation, Outcome};

use super::Session;
use crate::error::Error;
use crate::grammar::AttestArgs;
use crate::key::KeyAttributes;

pub(super) fn run(session: &mut Session, args: &AttestArgs) -> Result<Value, Error> {
    let handle = session.find_one(&args.filter)?;
    let request = Operation::AttestKey(AttestKey { handle, nonce: args.nonce.0.clone() });
    let Some(Outcome::Data(evidence)) = session.call(request)? else {
        return Err(Error::UnexpectedReply("AttestKey"));
    };
    let evidence = pem::encode(PEM_LABEL, &evidence.data);
    let mut data =
        json!({ "key-reference": KeyAttributes::reference_of(handle), "notice": NOTICE });
    match &args.path {
        Some(path) => {
            std::fs::write(path, evidence).map_err(Error::file(path))?;
            data["path"] = json!(path);
        }
        None => data["evidence"] = json!(evidence),
    }
    Ok(data)
}
