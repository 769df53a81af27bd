//! `cluster security-domain …`

use std::path::Path;

use serde_json::{Value, json};
use strongroom_crypto::Hash;
use strongroom_files::hex;
use strongroom_wire::message::{
    Operation, Outcome, SecurityDomain, SecurityDomainReply, SetSecurityDomain,
};

use super::{Session, files};
use crate::error::Error;
use crate::grammar::SecurityDomainCommand;

pub(super) fn run(session: &mut Session, command: &SecurityDomainCommand) -> Result<Value, Error> {
    match command {
        SecurityDomainCommand::Create { key_holder, threshold, .. } => {
            let holders = key_holder.iter().map(|path| files::public_key(path));
            let holders = holders.collect::<Result<Vec<_>, _>>()?;
            let set = SetSecurityDomain { holders, threshold: *threshold };
            session.call(Operation::SetSecurityDomain(set))?;
            Ok(shown(&domain(session)?))
        }
        SecurityDomainCommand::Show { shares } => {
            let domain = domain(session)?;
            if let Some(folder) = shares {
                write(&domain, folder)?;
            }
            Ok(shown(&domain))
        }
        SecurityDomainCommand::Delete { .. } => {
            let set = SetSecurityDomain { holders: Vec::new(), threshold: 0 };
            session.call(Operation::SetSecurityDomain(set))?;
            Ok(json!({ "message": "The cluster has no security domain any more" }))
        }
    }
}

fn domain(session: &mut Session) -> Result<SecurityDomainReply, Error> {
    match session.call(Operation::SecurityDomain(SecurityDomain {}))? {
        Some(Outcome::SecurityDomain(domain)) => Ok(domain),
        _ => Err(Error::UnexpectedReply("SecurityDomain")),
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
fn write(domain: &SecurityDomainReply, folder: &Path) -> Result<(), Error> {
    std::fs::create_dir_all(folder).map_err(Error::file(folder))?;
    for (number, holder) in (1..).zip(&domain.holders) {
        let path = folder.join(format!("share-{number}.sealed"));
        std::fs::write(&path, &holder.share).map_err(Error::file(&path))?;
    }
    Ok(())
}
