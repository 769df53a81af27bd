//! Finding, reading, changing and deleting keys.

use std::path::Path;

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_pki::KeyReference;
use strongroom_wire::message::{DestroyObject, SetAttributes, Template};

use super::{KeyMgmtUtil, Options, files};
use crate::attributes::{self, attribute, ulong};
use crate::commands::files::read;
use crate::error::{Result, bail};
use crate::filter::FilterCriterion;
use crate::legacy::constants;
use crate::legacy::keys::{dump, join};

pub(super) fn find(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let mut criteria = Vec::new();
    for (option, name) in [("-c", "class"), ("-t", "key-type")] {
        if let Some(number) = options.number(option)? {
            criteria.push(FilterCriterion::Attribute(attributes::find(name)?, ulong(number)));
        }
    }
    for (option, name) in [("-l", "label"), ("-id", "id"), ("-kcv", "check-value")] {
        if let Some(text) = options.value(option) {
            let row = attributes::find(name)?;
            criteria.push(FilterCriterion::Attribute(row, row.parse(text)?));
        }
    }
    match options.value("-sess") {
        None => {}
        Some(on @ ("0" | "1")) => {
            let token = vec![u8::from(on == "0")];
            criteria.push(FilterCriterion::Attribute(attributes::find("token")?, token));
        }
        Some(other) => bail!("Invalid -sess {other}: expected 0 or 1"),
    }
    if let Some(path) = options.value("-m") {
        let modulus = files::modulus(Path::new(path))?;
        criteria.push(FilterCriterion::Attribute(attributes::find("modulus")?, modulus));
    }
    let sharers = kmu.users(options)?;
    let found = kmu.attempt("Cfm3FindKey", |session| {
        let found = session.find(&criteria)?;
        session.shared_with(found, &sharers)
    })?;
    // Scripts read the key count from the first line, and the handle after the tab.
    writeln!(kmu.out, "\nTotal number of keys present: {}", found.len())?;
    writeln!(kmu.out, "\nNumber of matching keys from start index 0::{}", found.len())?;
    writeln!(kmu.out, "\nHandles of matching keys:\n\t{}", join(&found))?;
    kmu.cluster_status()?;
    kmu.finish("Cfm3FindKey")
}

/// `getCaviumPrivKey`
pub(super) fn write_reference(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let (handle, path) = (options.handle("-k")?, Path::new(options.required("-out")?));
    let pem = kmu.attempt("getCaviumPrivKey", |session| session.reference_pem(handle))?;
    files::write(path, pem.as_bytes(), 0o600)?;
    writeln!(kmu.out, "\nPrivate Key Handle is written to {} in fake PEM format", path.display())?;
    kmu.finish("getCaviumPrivKey")
}

/// `IsValidKeyHandlefile`
pub(super) fn check_file(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let path = Path::new(options.required("-f")?);
    match KeyReference::from_der(&read(path, strongroom_files::key::private)?) {
        Some(KeyReference { handle, .. }) => {
            writeln!(kmu.out, "\n\tInput file has key handle: {handle}\n")?;
        }
        None => writeln!(kmu.out, "\n\tInput key file has real private key\n")?,
    }
    Ok(())
}

pub(super) fn find_single(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let handle = options.handle("-k")?;
    kmu.step("Cfm3FindKey", |session| session.ownership(handle))?;
    kmu.cluster_status()
}

pub(super) fn info(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let handle = options.handle("-k")?;
    let ownership = kmu.step("Cfm3GetKey", |session| session.ownership(handle))?;
    writeln!(kmu.out, "\n{}", ownership.text())?;
    Ok(())
}

pub(super) fn get_attribute(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let (handle, number) = (options.handle("-o")?, options.required("-a")?);
    let path = Path::new(options.required("-out")?);
    let (text, size, count) =
        kmu.attempt("Cfm3GetAttribute", |session| dump(session, handle, number))?;
    files::write(path, text.as_bytes(), 0o644)?;
    let shown = path.display();
    match number == constants::ALL.to_string() {
        true => writeln!(
            kmu.out,
            "got all attributes of size {size} attr cnt {count}\nAttributes dumped into {shown} file"
        )?,
        false => writeln!(
            kmu.out,
            "\n\tAttribute size: {size}, count: {count}\n\tWritten to: {shown} file"
        )?,
    }
    kmu.finish("Cfm3GetAttribute")
}

pub(super) fn set_attribute(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let handle = options.handle("-o")?;
    if options.required("-a")? != "1" {
        bail!("setAttribute supports only -a 1 (OBJ_ATTR_TOKEN)");
    }
    let template = Some(Template { attributes: vec![attribute(CKA_TOKEN, vec![1])] });
    let change = SetAttributes { handle, template };
    let made = kmu.step("Cfm3SetAttribute", |session| session.set_attributes(change))?;
    if let Some(handle) = made {
        writeln!(kmu.out, "\n\tPersistent Key.  Key Handle: {handle}")?;
    }
    kmu.cluster_status()
}

pub(super) fn list_attributes(kmu: &mut KeyMgmtUtil, _: &Options<'_>) -> Result<()> {
    write!(kmu.out, "{}", constants::list())?;
    Ok(())
}

pub(super) fn delete(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let handle = options.handle("-k")?;
    let destroy = DestroyObject { handle };
    kmu.step("Cfm3DeleteKey", |session| session.destroy_object(destroy))?;
    kmu.cluster_status()
}
