//! Keys, as an officer sees them: handles, owners, attributes.

use strongroom_client::Call as _;
use strongroom_crypto::Hash;
use strongroom_wire::message::{SetAttributes, Template};

use super::{CloudHsmMgmtUtil, usage_error, user_id};
use crate::attributes::{attribute, to_hex};
use crate::error::{Error, Result, unless_deleted};
use crate::legacy::constants::{self, AttributeConstant};
use crate::legacy::keys::{dump, handle};

pub(super) fn find_all(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let (id, hash, file) = match *arguments {
        [id, hash] => (id, hash, None),
        [id, hash, file] => (id, hash, Some(file)),
        _ => return Err(usage_error("findAllKeys")),
    };
    let with_hash = match hash {
        "0" => false,
        "1" => true,
        _ => return Err(usage_error("findAllKeys")),
    };
    let user = user_id(id)?;
    let mut keys = Vec::new();
    let users = cmu.session.users()?;
    for handle in cmu.session.find(&[])? {
        let Some(ownership) = unless_deleted(cmu.session.ownership_among(handle, &users))? else {
            continue;
        };
        if ownership.owner == user {
            keys.push((format!("{handle}(o)"), handle));
        } else if ownership.shared.contains(&user) {
            keys.push((format!("{handle}(s)"), handle));
        }
    }
    let mut list = keys.iter().map(|(shown, _)| shown.as_str()).collect::<Vec<_>>().join(",");
    if with_hash {
        list += &format!("\nHash: {}", digest(cmu, &keys)?);
    }
    for (number, node) in cmu.servers() {
        writeln!(cmu.out, "Keys on server {number}({}):", node.address)?;
        writeln!(cmu.out, "Number of keys found {}", keys.len())?;
        writeln!(cmu.out, "number of keys matched from start index 0::{}", keys.len())?;
        writeln!(cmu.out, "{list}")?;
        writeln!(cmu.out, "findAllKeys success on server {number}({})\n", node.address)?;
    }
    let Some(path) = file.map(std::path::Path::new) else { return Ok(()) };
    std::fs::write(path, format!("{list}\n")).map_err(Error::file(path))
}

/// A hash of the key data that an officer may see.
fn digest(cmu: &mut CloudHsmMgmtUtil, keys: &[(String, u64)]) -> Result<String> {
    let mut known = String::new();
    for (shown, handle) in keys {
        known += shown;
        known.push('\n');
        known += &dump(&mut cmu.session, *handle, &constants::ALL.to_string())?.0;
    }
    Ok(to_hex(&Hash::Sha256.digest(known.as_bytes())))
}

pub(super) fn info(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [key] = *arguments else { return Err(usage_error("getKeyInfo")) };
    let ownership = cmu.session.ownership(handle(key)?)?;
    for (number, node) in cmu.servers() {
        writeln!(cmu.out, "Key Info on server {number}({}):\n", node.address)?;
        writeln!(cmu.out, "{}", ownership.text())?;
    }
    Ok(())
}

pub(super) fn get_attribute(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [key, number] = *arguments else { return Err(usage_error("getAttribute")) };
    let (text, ..) = dump(&mut cmu.session, handle(key)?, number)?;
    for (number, node) in cmu.servers() {
        writeln!(cmu.out, "Attribute Value on server {number}({}):\n{text}", node.address)?;
    }
    Ok(())
}

pub(super) fn set_attribute(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [key, number, value] = *arguments else { return Err(usage_error("setAttribute")) };
    let (handle, row) = (handle(key)?, AttributeConstant::find(number)?);
    let attributes = vec![attribute(row.cka, row.parse(value)?)];
    if !cmu.confirm()? {
        return Ok(());
    }
    let template = Some(Template { attributes });
    let change = SetAttributes { handle, template };
    cmu.change("setAttribute", |session| session.set_attributes(change).map(drop))
}

pub(super) fn list_attributes(cmu: &mut CloudHsmMgmtUtil, _: &[&str]) -> Result<()> {
    write!(cmu.out, "{}", constants::list())?;
    Ok(())
}

pub(super) fn sync(cmu: &mut CloudHsmMgmtUtil, arguments: &[&str]) -> Result<()> {
    let [key, _] = *arguments else { return Err(usage_error("syncKey")) };
    let handle = handle(key)?;
    // An error if there is no such key.
    cmu.session.ownership(handle)?;
    writeln!(cmu.out, "Nothing to synchronise: key {handle} is on all servers of the cluster")?;
    Ok(())
}
