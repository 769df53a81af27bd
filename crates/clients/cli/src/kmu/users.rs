//! Commands for logins, users and HSM information.

use std::path::Path;

use strongroom_client::Call as _;

use super::{KeyMgmtUtil, Options, files};
use crate::attributes::parse_number;
use crate::error::{Result, usage};
use crate::grammar::Password;
use crate::legacy::{HIDDEN_PASSWORD, certificates, errors, hsm, users};

pub(super) fn login(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let role = users::role(options.required("-u")?)?;
    let name = options.required("-s")?.to_lowercase();
    let password = match options.value("-p") {
        None | Some(HIDDEN_PASSWORD) => kmu.input.password("Enter password: ")?,
        Some(given) => Password::new(given.as_bytes().to_vec()),
    };
    kmu.step("Cfm3LoginHSM", |session| session.login_as(&name, role, &password))?;
    kmu.cluster_status()
}

pub(super) fn logout(kmu: &mut KeyMgmtUtil, _: &Options<'_>) -> Result<()> {
    kmu.step("Cfm3LogoutHSM", |session| {
        session.close();
        Ok(())
    })?;
    kmu.cluster_status()
}

pub(super) fn list(kmu: &mut KeyMgmtUtil, _: &Options<'_>) -> Result<()> {
    let found = kmu.session.users()?;
    writeln!(kmu.out, "\n\tNumber Of Users found {}\n", found.len())?;
    writeln!(
        kmu.out,
        "\tIndex       User ID     User Type       User Name           MofnPubKey    \
         LoginFailureCnt         2FA"
    )?;
    for (index, user) in found.iter().enumerate() {
        writeln!(
            kmu.out,
            "\t{:<12}{:>6}      {:<16}{:<25}{:<3}{:>15}{:>17}",
            index + 1,
            user.id,
            users::type_name(user),
            user.user,
            users::yes(user.quorum),
            user.failures,
            users::yes(user.mfa)
        )?;
    }
    kmu.finish("Cfm3ListUsers")
}

pub(super) fn hsm_info(kmu: &mut KeyMgmtUtil, _: &Options<'_>) -> Result<()> {
    let info = kmu.session.hsm_info()?;
    for node in kmu.nodes.iter().filter(|node| node.connected) {
        write!(kmu.out, "\n{}", hsm::text(&info, &node.hsm_id))?;
    }
    kmu.finish("Cfm3GetHSMInfo")
}

pub(super) fn certificate(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let (path, kind) = (Path::new(options.required("-f")?), options.required("-t")?);
    let node = kmu.nodes.iter().find(|node| node.connected);
    let node = node.ok_or_else(|| usage!("No server is connected"))?;
    let text = certificates::pem(kmu.config.as_ref(), node, kind)?;
    files::write(path, text.as_bytes(), 0o644)?;
    writeln!(kmu.out, "\n\tCertificate is written to {}", path.display())?;
    kmu.finish("Cfm3GetCert")
}

pub(super) fn error_to_string(kmu: &mut KeyMgmtUtil, options: &Options<'_>) -> Result<()> {
    let text = options.required("-r")?;
    let number = parse_number(text).ok_or_else(|| usage!("{text} is not a number"))?;
    match errors::explain(number) {
        Some(message) => writeln!(kmu.out, "\n\tError Code {number:x} maps to {message}\n")?,
        None => writeln!(
            kmu.out,
            "\n\tError Code {number:x} is a PKCS#11 return value (CKR_). See the message of \
             the command that returned it\n"
        )?,
    }
    Ok(())
}
