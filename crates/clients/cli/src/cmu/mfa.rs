//! `-2fa`: a second factor, by a file that the tool writes and a person fills in.
//!
//! AWS's tool has a digest for each HSM in it. Here one signature is good for all, so there is one.

use std::io::Write;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_crypto::Hash;
use strongroom_wire::message::{GenerateQuorumToken, QuorumService, SignerKey};

use super::CloudHsmMgmtUtil;
use crate::commands::files;
use crate::error::{Error, Result, usage};
use crate::legacy::InputSource;

const VERSION: &str = "1.0";
const OPTION: &str = "-2fa";

/// The file that `-2fa` names at the end of a command's arguments, and the arguments before it.
pub(super) fn split<'a, 'b>(arguments: &'b [&'a str]) -> (&'b [&'a str], Option<&'a Path>) {
    match arguments {
        [before @ .., OPTION, path] => (before, Some(Path::new(*path))),
        _ => (arguments, None),
    }
}

/// Asks the user to sign the data's digest. Returns the signature and the completed file.
pub(super) fn sign(
    input: &mut dyn InputSource,
    out: &mut dyn Write,
    (path, hsm_id): (&Path, &str),
    data: &[u8],
) -> Result<(Vec<u8>, Value)> {
    let digest = BASE64_STANDARD.encode(Hash::Sha256.digest(data).as_slice());
    let asked = json!({ "HsmId": hsm_id, "Digest": digest, "Signature": "" });
    let file = json!({ "Version": VERSION, "PublicKey": "", "Data": [asked] });
    std::fs::write(path, format!("{file:#}\n")).map_err(Error::file(path))?;
    writeln!(
        out,
        "Authentication data written to: \"{}\"\n\
         Sign the SHA256 digest in it with the user's 2FA key (RSA), and put the Base64 signature\n\
         into the file. For a new 2FA key, add its public key too. Then enter the signed file's\n\
         path, or press Enter if it is the same file.",
        path.display()
    )?;
    let answer = input.answer("Enter filename:", out)?;
    let answer = answer.as_deref().map(|answer| answer.trim()).filter(|name| !name.is_empty());
    let path = answer.map_or_else(|| path.to_owned(), PathBuf::from);
    let invalid = |why: &str| usage!("{}: {why}", path.display());
    let file =
        files::object(&path, &["Version", "PublicKey", "Data"], &["HsmId", "Digest", "Signature"])?;
    let signed = &file["Data"][0];
    if signed["Digest"] != digest {
        return Err(invalid("its Digest is not the one just written: sign that one"));
    }
    let signature = signed["Signature"].as_str().filter(|text| !text.is_empty());
    let signature = signature.and_then(strongroom_files::pem::base64).map(|bytes| bytes.to_vec());
    Ok((signature.ok_or_else(|| invalid("its Signature is empty or not Base64"))?, file))
}

impl CloudHsmMgmtUtil {
    /// A user's new second factor.
    pub(super) fn new_factor(&mut self, path: &Path) -> Result<SignerKey> {
        let service = QuorumService::Registration.into();
        let generate = GenerateQuorumToken { service, handle: 0 };
        let token = self.session.generate_quorum_token(generate)?;
        let hsm_id = self.nodes.first().map_or("", |node| &node.hsm_id);
        let (signature, file) =
            sign(&mut *self.input, &mut *self.out, (path, hsm_id), &token.approval_data)?;
        let pem = file["PublicKey"].as_str().unwrap_or_default();
        let public_key = strongroom_files::key::public(pem.as_bytes())
            .map_err(|why| usage!("Invalid PublicKey in the 2FA file: {why}"))?;
        Ok(SignerKey {
            public_key,
            approval_data: token.approval_data,
            signature,
            endorsement: Vec::new(),
        })
    }
}
