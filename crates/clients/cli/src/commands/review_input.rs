//! Describes the data of a requested operation to its approver, and compares it with the approver's own file.

use std::io::Read;
use std::path::Path;

use strongroom_crypto::{Hash, Hasher};
use strongroom_files::{from_hex, hex};
use strongroom_pki::{AuthenticodeContent, ContentDigest, SignedContent};
use strongroom_wire::limits::REQUEST_CONTENT_BYTES_MAX;
use strongroom_wire::message::{CONTENT_DETAIL, RequestInput, RequestStatement};

use super::files;
use super::review::unknown;
use crate::error::{Result, bail};

const HASHES: [(Hash, &str); 4] = [
    (Hash::Sha224, "SHA-224"),
    (Hash::Sha256, "SHA-256"),
    (Hash::Sha384, "SHA-384"),
    (Hash::Sha512, "SHA-512"),
];
const EXTRACT_DATA: &str = "run `osslsigncode extract-data -in FILE -out FILE.der` on your own copy of the unsigned file, \
    with the requester's -h and -ph, and give --data FILE.der";
/// Authenticode's content has a hash of each page if the requester has asked for that.
const AUTHENTICODE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A name for an operation's data, and the facts about it.
pub(super) fn describe(
    input: &RequestInput,
    statement: &RequestStatement,
    data: Option<&Path>,
) -> Result<(String, Vec<(String, String)>)> {
    let salt: &[u8] = if input.is_salted { &statement.nonce } else { &[] };
    let in_details = statement.details.iter().find_map(|it| it.strip_prefix(CONTENT_DETAIL));
    let content = match in_details {
        Some(text) => from_hex(text).ok_or_else(unknown)?,
        None => input.content.clone(),
    };
    if !content.is_empty() && Hash::Sha256.digest(&[salt, &content].concat()) != input.sha256 {
        return Err(unknown());
    }
    let mut facts = Vec::new();
    let mut add = |name: &str, value: String| facts.push((name.to_owned(), value));
    let (mut name, mut signed) = (format!("{} bytes that you can't see", input.bytes), None);
    if input.is_digest {
        name = "a digest of something that you can't see".to_owned();
    }
    if content.is_empty() {
        let kind = if input.is_salted { "salted SHA-256" } else { "SHA-256" };
        add("data", format!("only its {kind} is here: {}", hex(&input.sha256)));
    } else if input.is_digest {
        add("digest", hex(&content));
    } else {
        signed = Some(SignedContent::parse(&content).ok_or_else(unknown)?);
    }
    let mut cms_content = None;
    match (data, signed.as_ref().map(|it| &it.digest)) {
        (Some(path), Some(Some(digest))) => {
            cms_content = compare_cms(path, digest, &content)?;
            match &cms_content {
                Some(words) => add("checked", format!("the signature is for {words}")),
                None => add(
                    "NOT checked",
                    format!(
                        "{:?} has only the signature's attributes: get the file that they are about",
                        path.display()
                    ),
                ),
            }
        }
        (Some(path), _) => {
            let (words, start) = compare(path, input, salt)?;
            name = format!("the {words} {:?}", path.display());
            signed = signed.or_else(|| SignedContent::parse(&start).filter(|_| input.is_digest));
            add("checked", format!("the data is {name}"));
        }
        (None, Some(None)) => {}
        (None, Some(Some(ContentDigest { is_authenticode: true, .. }))) => {
            add("NOT checked", format!("you can't know which program this signs: {EXTRACT_DATA}"));
        }
        (None, _) => {
            add(
                "NOT checked",
                "get the data from the requester, and give it with --data FILE".to_owned(),
            );
        }
    }
    if let Some(signed) = signed {
        name = signed.summary();
        if signed.digest.is_some() {
            name = format!(
                "{name} for {}",
                cms_content.as_deref().unwrap_or("content that you can't see")
            );
        }
        let kind = signed.kind;
        facts.extend(
            signed.fields.into_iter().map(|(name, value)| (format!("{kind} {name}"), value)),
        );
    }
    Ok((name, facts))
}

/// Fails unless the input is a file's content, or its digest. Returns which, in words, and the file's first
/// bytes. It reads the file once, since that may be a pipe.
fn compare(path: &Path, input: &RequestInput, salt: &[u8]) -> Result<(String, Vec<u8>)> {
    let is_form_of = |hash: Hash| {
        [hash.len(), hash.len() + hash.digest_info_prefix().len()].contains(&input.content.len())
    };
    let mut digest = HASHES
        .into_iter()
        .find(|(hash, _)| input.is_digest && is_form_of(*hash))
        .map(|(hash, name)| (Hasher::new(hash), name));
    let (mut whole, mut start) = (Hasher::new(Hash::Sha256), Vec::new());
    whole.update(salt);
    files::for_each_block(path, |block| {
        whole.update(block);
        digest.iter_mut().for_each(|(hasher, _)| hasher.update(block));
        keep_start(&mut start, block, REQUEST_CONTENT_BYTES_MAX + 1);
    })?;
    if whole.finish() == input.sha256 {
        if input.is_digest {
            bail!(
                "Nothing was signed: the key takes this file as a digest, which can be of anything. Give --data the file that it is the digest of"
            );
        }
        return Ok(("content of".to_owned(), start));
    }
    if let Some((hasher, name)) = digest {
        let (prefix, digest) = (hasher.hash().digest_info_prefix(), hasher.finish());
        let rest = input.content.strip_suffix(&digest[..]);
        if rest.is_some_and(|rest| rest.is_empty() || rest == prefix) {
            let is_whole = start.len() <= REQUEST_CONTENT_BYTES_MAX;
            return Ok((format!("{name} of"), if is_whole { start } else { Vec::new() }));
        }
    }
    bail!(
        "Nothing was signed: the request is for other data than {}, or its SHA-2 digest",
        path.display()
    )
}

/// Fails unless a CMS signature is for a file, and returns the words for that; `None` if the file has just its `attributes`.
fn compare_cms(path: &Path, signed: &ContentDigest, attributes: &[u8]) -> Result<Option<String>> {
    let hash = HASHES.into_iter().find(|(hash, _)| hash.len() == signed.digest.len());
    let Some((hash, _)) = hash else {
        bail!(
            "Nothing was signed: the signature's digest is not SHA-2, so it can't be bound to a file"
        );
    };
    let (mut plain, mut text, mut start) =
        (Hasher::new(hash), CanonicalText::new(hash), Vec::new());
    let start_max =
        if signed.is_authenticode { AUTHENTICODE_BYTES_MAX } else { attributes.len() + 1 };
    files::for_each_block(path, |block| {
        plain.update(block);
        text.update(block);
        keep_start(&mut start, block, start_max);
    })?;
    let path = path.display();
    if start == attributes {
        return Ok(None);
    }
    if signed.is_authenticode {
        return match AuthenticodeContent::parse(&start) {
            Some(it) if hash.digest(it.signed) == signed.digest => {
                Ok(Some(format!("the program of {path:?}, whose digest is {}", it.file_digest)))
            }
            Some(_) => bail!(
                "Nothing was signed: the request is for another program than that of {path}, or has another -h or -ph"
            ),
            None => bail!(
                "Nothing was signed: Authenticode does not sign a file as it is. To check it, {EXTRACT_DATA}"
            ),
        };
    }
    if plain.finish() == signed.digest {
        Ok(Some(format!("the content of {path:?}")))
    } else if text.hasher.finish() == signed.digest {
        Ok(Some(format!("the text of {path:?}, with CRLF line ends")))
    } else {
        bail!(
            "Nothing was signed: the request is for other data than {path}. For a JAR, give its META-INF/*.SF"
        )
    }
}

fn keep_start(start: &mut Vec<u8>, block: &[u8], bytes_max: usize) {
    _ = block.take(bytes_max.saturating_sub(start.len()) as u64).read_to_end(start);
}

/// Hashes text as `openssl cms` signs it without `-binary`: each line ends in one CRLF.
struct CanonicalText {
    hasher: Hasher,
    /// Carriage returns that count only if the line goes on.
    pending_returns: usize,
}

impl CanonicalText {
    fn new(hash: Hash) -> Self {
        Self { hasher: Hasher::new(hash), pending_returns: 0 }
    }

    fn update(&mut self, block: &[u8]) {
        for (number, part) in block.split(|byte| *byte == b'\n').enumerate() {
            if number > 0 {
                self.hasher.update(b"\r\n");
                self.pending_returns = 0;
            }
            let length = part.iter().rposition(|byte| *byte != b'\r').map_or(0, |last| last + 1);
            if length > 0 {
                (0..std::mem::take(&mut self.pending_returns))
                    .for_each(|_| self.hasher.update(b"\r"));
                self.hasher.update(&part[..length]);
            }
            self.pending_returns += part.len() - length;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_ends_become_crlf_across_blocks() {
        let text = b"a\nb\r\r\nc\rd\n\ne\r";
        for size in 1..=text.len() {
            let mut canonical = CanonicalText::new(Hash::Sha256);
            text.chunks(size).for_each(|block| canonical.update(block));
            assert_eq!(canonical.hasher.finish(), Hash::Sha256.digest(b"a\r\nb\r\nc\rd\r\n\r\ne"));
        }
    }
}
