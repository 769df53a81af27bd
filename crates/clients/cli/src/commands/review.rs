//! Shows an approver what it is about to sign, decoded from those very bytes, and asks.

use std::io::{Read, Write};
use std::path::Path;

use prost::Message;
use strongroom_crypto::{Hash, Hasher};
use strongroom_files::{escape, hex};
use strongroom_pki::SignedContent;
use strongroom_wire::frame::FrameMessage as _;
use strongroom_wire::limits::REQUEST_CONTENT_BYTES_MAX;
use strongroom_wire::message::{Request, RequestInput, RequestStatement};

use super::{PasswordPrompt, files, request_words, users};
use crate::error::{Error, Result, bail, usage};
use crate::grammar::SigningArgs;
use crate::times;

/// What a signature will allow.
pub(super) struct ApprovalReview {
    /// One sentence.
    pub(super) summary: String,
    /// Names and values.
    pub(super) facts: Vec<(String, String)>,
    /// SHA-256 of the bytes.
    pub(super) hash: Vec<u8>,
}

impl ApprovalReview {
    /// Decodes a request's statement. With `data` it fails unless the request is for that file.
    pub(super) fn of_request(
        bytes: &[u8],
        data: Option<&Path>,
    ) -> Result<(Self, RequestStatement)> {
        let statement =
            decode_exactly(bytes, |it| RequestStatement::decode(it), Message::encode_to_vec)?;
        let Request { operation, access, .. } =
            decode_exactly(&statement.operation, Request::from_payload, Request::to_payload)?;
        let (input, input_facts) = match (&statement.input, data) {
            (Some(input), _) => describe_input(input, &statement.nonce, data)?,
            (None, Some(_)) => bail!("The request has no data to compare with --data"),
            (None, None) => Default::default(),
        };
        let words = operation
            .and_then(|it| request_words::operation(&it, &statement.keys, &input))
            .ok_or_else(unknown)?;
        let requester = format!("{} ({})", statement.requester, users::role_name(statement.role()));
        let mut facts = vec![
            ("cluster".to_owned(), statement.cluster_id.clone()),
            ("requester".to_owned(), requester),
        ];
        let mut add = |name: &str, value: String| facts.push((name.to_owned(), value));
        add("requester's words", format!("{:?}", statement.reason));
        add(
            "valid",
            format!(
                "once, from {} to {}",
                times::shown(statement.created_ms),
                times::shown(statement.expires_ms)
            ),
        );
        for quorum in &statement.quorums {
            add(
                "quorum",
                format!(
                    "{} for {}",
                    quorum.required,
                    request_words::quorum(quorum.service(), quorum.handle)
                ),
            );
        }
        statement.keys.iter().for_each(|key| {
            add("key", format!("{:#018x}: {}", key.handle, request_words::key_facts(key)))
        });
        access.iter().for_each(|access| add("new key", request_words::access(access)));
        statement.details.iter().for_each(|detail| add("note", detail.clone()));
        facts.extend(input_facts);
        Ok((
            Self {
                summary: format!("{} {words}", statement.requester),
                facts,
                hash: Hash::Sha256.digest(bytes),
            },
            statement,
        ))
    }

    /// Its facts, each on a line.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.facts
            .iter()
            .map(|(name, value)| escape::line(&format!("{name}: {value}")).into_owned())
    }

    /// Shows it, and returns if the approver agrees, or if it has the hash that a script expects.
    pub(super) fn confirm(
        &self,
        signing: &SigningArgs,
        prompt: &mut dyn PasswordPrompt,
    ) -> Result<()> {
        // The summary comes last, so that no long list can push it off the screen.
        let lines = String::from_iter(self.lines().map(|line| format!("  {line}\n")));
        let text = format!(
            "{lines}  hash: {}\nIf you sign, {}.\n",
            hex(&self.hash),
            escape::line(&self.summary)
        );
        std::io::stderr().write_all(text.as_bytes())?;
        match &signing.expect {
            Some(expected) if expected.0 == self.hash => Ok(()),
            Some(_) => bail!(
                "Nothing was signed: the hash is {}, and not the one of --expect",
                hex(&self.hash)
            ),
            None => match prompt.line("Type yes to sign: ") {
                Ok(answer) if answer.trim().eq_ignore_ascii_case("yes") => Ok(()),
                _ => bail!("Nothing was signed: answer yes, or in a script give --expect HASH"),
            },
        }
    }
}

/// A field that this version does not know would be signed unseen.
fn decode_exactly<M>(
    bytes: &[u8],
    decode: impl FnOnce(&[u8]) -> std::result::Result<M, prost::DecodeError>,
    encode: impl FnOnce(&M) -> Vec<u8>,
) -> Result<M> {
    decode(bytes).ok().filter(|message| encode(message) == bytes).ok_or_else(unknown)
}

fn unknown() -> Error {
    usage!(
        "The request is damaged, or has parts that this version can't show: get it again, or upgrade cloudhsm-cli"
    )
}

/// A name for an operation's data, and the facts about it.
fn describe_input(
    input: &RequestInput,
    nonce: &[u8],
    data: Option<&Path>,
) -> Result<(String, Vec<(String, String)>)> {
    let (content, salt) = (&input.content[..], if input.is_salted { nonce } else { &[] });
    if !content.is_empty() && Hash::Sha256.digest(content) != input.sha256 {
        return Err(unknown());
    }
    let mut facts = Vec::new();
    let (mut name, mut signed) = (format!("{} bytes that you can't see", input.bytes), None);
    if input.is_digest {
        name = "a digest of something that you can't see".to_owned();
    }
    if content.is_empty() {
        let kind = if input.is_salted { "salted SHA-256" } else { "SHA-256" };
        facts.push(("data".to_owned(), format!("only its {kind} is here: {}", hex(&input.sha256))));
    } else if input.is_digest {
        facts.push(("digest".to_owned(), hex(content)));
    } else {
        signed = Some(SignedContent::parse(content).ok_or_else(unknown)?);
    }
    match data {
        Some(path) => {
            let (words, start) = compare(path, input, salt)?;
            name = format!("the {words} {:?}", path.display());
            signed = signed.or_else(|| SignedContent::parse(&start).filter(|_| input.is_digest));
            facts.push(("checked".to_owned(), format!("the data is {name}")));
        }
        None if signed.is_none() => {
            facts.push((
                "NOT checked".to_owned(),
                "get the data from the requester, and give it with --data FILE".to_owned(),
            ));
        }
        None => {}
    }
    if let Some(SignedContent { kind, fields }) = signed {
        let field =
            |wanted: &str| fields.iter().find(|(name, _)| name == wanted).map(|(_, value)| value);
        let is_ca = fields.iter().any(|(name, value)| {
            (name == "CA" && value.starts_with("YES"))
                || (name == "key usage" && value.contains("KeyCertSign"))
        });
        name = match field("subject") {
            Some(subject) => format!("a {}{kind} for {subject}", if is_ca { "CA " } else { "" }),
            None => format!("a {kind}"),
        };
        facts.extend(fields.into_iter().map(|(name, value)| (format!("{kind} {name}"), value)));
    }
    Ok((name, facts))
}

/// Fails unless the input is a file's content, or its digest. Returns which, in words, and the file's first
/// bytes. It reads the file once, since that may be a pipe.
fn compare(path: &Path, input: &RequestInput, salt: &[u8]) -> Result<(&'static str, Vec<u8>)> {
    const HASHES: [(Hash, &str); 4] = [
        (Hash::Sha224, "SHA-224 of"),
        (Hash::Sha256, "SHA-256 of"),
        (Hash::Sha384, "SHA-384 of"),
        (Hash::Sha512, "SHA-512 of"),
    ];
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
        _ = block
            .take((REQUEST_CONTENT_BYTES_MAX + 1 - start.len()) as u64)
            .read_to_end(&mut start);
    })?;
    if whole.finish() == input.sha256 {
        if input.is_digest {
            bail!(
                "Nothing was signed: the key takes this file as a digest, which can be of anything. Give --data the file that it is the digest of"
            );
        }
        return Ok(("content of", start));
    }
    if let Some((hasher, name)) = digest {
        let (prefix, digest) = (hasher.hash().digest_info_prefix(), hasher.finish());
        if input
            .content
            .strip_suffix(&digest[..])
            .is_some_and(|rest| rest.is_empty() || rest == prefix)
        {
            return Ok((
                name,
                if start.len() > REQUEST_CONTENT_BYTES_MAX { Vec::new() } else { start },
            ));
        }
    }
    bail!(
        "Nothing was signed: the request is for other data than {}, or its SHA-2 digest",
        path.display()
    )
}
