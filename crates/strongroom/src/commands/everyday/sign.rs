//! `strongroom sign` and `verify`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use strongroom_provisioner::{Error, Result, bail};
use strongroom_wire::message::Role;

use super::identity::{ChangeOptions, ClusterChoice};
use crate::commands::{json_output, print};

#[derive(Args)]
pub(crate) struct SignOptions {
    /// The key's name
    key: String,
    /// The file to sign
    file: PathBuf,
    /// The signature's file [default: FILE.sig]
    #[arg(long, short, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    change: ChangeOptions,
}

#[derive(Args)]
pub(crate) struct VerifyOptions {
    /// The key's name
    key: String,
    /// The signed file
    file: PathBuf,
    /// The signature's file [default: FILE.sig]
    signature: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterChoice,
}

fn signature_file(file: &Path, given: Option<&Path>) -> PathBuf {
    given.map_or_else(|| file.with_added_extension("sig"), Path::to_owned)
}

pub(super) fn sign(SignOptions { key, file, out, change }: &SignOptions) -> Result {
    if file.is_dir() || file.as_os_str() == "-" {
        bail!(
            "{} is no file. Sign an archive of a directory, and give /dev/stdin for standard input",
            file.display()
        );
    }
    let out = signature_file(
        file,
        out.as_deref().map(|it| if it == "-" { "/dev/stdout".as_ref() } else { it }),
    );
    if out.canonicalize().is_ok_and(|out| file.canonicalize().is_ok_and(|it| it == out)) {
        bail!("--out names the file to sign: give it another name");
    }
    // An approval is spent by the signature, so that must not be lost to a wrong path.
    super::check_output(&out)?;
    let mut me = change.log_in(Role::CryptoUser)?;
    let (signature, digest) =
        me.call(|it| it.find_key(key).and_then(|handle| it.sign(handle, file)))?;
    std::fs::write(&out, signature).map_err(Error::file(&out))?;
    json_output::set(json!({ "signature-file": json_output::path(&out), "digest": digest }));
    let digest = digest.map(|it| format!(" and {it}")).unwrap_or_default();
    // Not after a signature on standard output.
    if out.symlink_metadata().is_ok_and(|it| it.is_file()) {
        me.report(format_args!("Signed with {key}{digest}: {}", out.display()));
    }
    Ok(())
}

pub(super) fn verify(VerifyOptions { key, file, signature, cluster }: &VerifyOptions) -> Result {
    let signature = signature_file(file, signature.as_deref());
    let mut me = cluster.log_in(&[Role::CryptoUser])?;
    let (handle, other_owner) = me.call(|it| it.find_key_or_public_key(key))?;
    let is_valid = me.call(|it| it.verify(handle, file, &signature))?;
    json_output::set(json!({ "valid": is_valid, "other-owner": other_owner }));
    // Any user can give a key this name.
    let key = other_owner.map_or_else(|| key.clone(), |owner| format!("{key}, a key of {owner}"));
    if !is_valid {
        bail!("{} is NOT a signature of {} by {key}", signature.display(), file.display());
    }
    print(format_args!("Good signature of {} by {key}", file.display()));
    Ok(())
}
