//! Shows an approver what it is about to sign, decoded from those very bytes, and asks.

use std::io::Write;
use std::path::Path;

use prost::Message;
use strongroom_crypto::Hash;
use strongroom_files::{escape, hex};
use strongroom_wire::frame::FrameMessage as _;
use strongroom_wire::message::{CONTENT_DETAIL, Request, RequestStatement};

use super::{PasswordPrompt, request_words, review_input, users};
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
            (Some(input), _) => review_input::describe(input, &statement, data)?,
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
        let notes = statement.details.iter().filter(|it| !it.starts_with(CONTENT_DETAIL));
        notes.for_each(|detail| add("note", detail.clone()));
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

pub(super) fn unknown() -> Error {
    usage!(
        "The request is damaged, or has parts that this version can't show: get it again, or upgrade cloudhsm-cli"
    )
}
