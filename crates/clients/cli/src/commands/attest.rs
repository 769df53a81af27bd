//! `key attest`

use serde_json::{Value, json};
use strongroom_attestation::{NOTICE, PEM_LABEL};
use strongroom_client::Call as _;
use strongroom_files::pem;
use strongroom_wire::message::AttestKey;

use super::Session;
use crate::error::{Error, Result};
use crate::grammar::AttestArgs;
use crate::key::KeyAttributes;

pub(super) fn run(session: &mut Session, args: &AttestArgs) -> Result<Value> {
    let handle = session.find_one(&args.filter)?;
    let request = AttestKey { handle, nonce: args.nonce.0.clone() };
    let evidence = session.attest_key(request)?;
    let evidence = pem::encode(PEM_LABEL, &evidence);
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
