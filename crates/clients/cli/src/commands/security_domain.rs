//! `cluster security-domain …`

use std::path::Path;

use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_crypto::Hash;
use strongroom_files::hex;
use strongroom_wire::message::{SecurityDomainReply, SetSecurityDomain};

use super::{Session, files};
use crate::error::{Error, Result};
use crate::grammar::SecurityDomainCommand;

pub(super) fn run(session: &mut Session, command: &SecurityDomainCommand) -> Result<Value> {
    match command {
        SecurityDomainCommand::Create { key_holder, threshold, .. } => {
            let holders = key_holder.iter().map(|path| files::public_key(path));
            let holders = holders.collect::<Result<Vec<_>, _>>()?;
            let set = SetSecurityDomain { holders, threshold: *threshold };
            session.set_security_domain(set)?;
            Ok(shown(&session.security_domain()?))
        }
        SecurityDomainCommand::Show { shares } => {
            let domain = session.security_domain()?;
            if let Some(folder) = shares {
                write(&domain, folder)?;
            }
            Ok(shown(&domain))
        }
        SecurityDomainCommand::Delete { .. } => {
            let set = SetSecurityDomain { holders: Vec::new(), threshold: 0 };
            session.set_security_domain(set)?;
            Ok(json!({ "message": "The cluster has no security domain any more" }))
        }
    }
}

fn shown(domain: &SecurityDomainReply) -> Value {
    if domain.holders.is_empty() {
        return json!({ "security-domain": null });
    }
    let holders = domain.holders.iter();
    let holders: Vec<String> =
        holders.map(|holder| hex(&Hash::Sha256.digest(&holder.public_key))).collect();
    json!({
        "security-domain": hex(&domain.id),
        "threshold": domain.threshold,
        "key-holders": holders,
    })
}

/// The shares in the order of their holders, from 1.
fn write(domain: &SecurityDomainReply, folder: &Path) -> Result<()> {
    std::fs::create_dir_all(folder).map_err(Error::file(folder))?;
    for (number, holder) in (1..).zip(&domain.holders) {
        let path = folder.join(format!("share-{number}.sealed"));
        std::fs::write(&path, &holder.share).map_err(Error::file(&path))?;
    }
    Ok(())
}
