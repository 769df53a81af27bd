//! Finds the cures in texts of released formats: all problems of versions up to 0.5.0, refusals, and what gateways report.
//! No other code recognises a cure by its words.

use super::{Advice, Cure, Procedure};

const COMMAND_PREFIX: &str = "`strongroom ";
/// These commands are for a server's or host's own machine, and not for the cluster's directory.
const LOCAL_COMMANDS: [&str; 6] = ["server", "host", "hsm", "seal-helper", "appliance", "salvage"];
/// The first and the last words of each procedure.
const PROCEDURES: [(&str, &str, Procedure); 7] = [
    ("port 2225", "", Procedure::PeerPort),
    ("run `strongroom audit export --archive DIR --prune`", "", Procedure::PruneAuditLog),
    ("sign the request of generation ", "`configure -a` on the clients", Procedure::SignNewKey),
    ("start it with `ulimit -l unlimited` or LimitMEMLOCK=infinity", "", Procedure::LockMemory),
    ("start it with --backup-to", "", Procedure::MoveBackups),
    ("set a new password, and restart the gateway with it", "", Procedure::ResetGatewayPassword),
    ("restart it with the new one", "", Procedure::UpdateGatewayPassword),
];

impl Advice {
    /// A text that has come without its cures.
    pub fn from_released(text: &str) -> Self {
        let (mut advice, mut rest) = (Self::default(), text);
        while let Some(first) = rest.chars().next() {
            let (length, part) = match cure_at(rest) {
                Some((length, cure)) => (length, cure.into()),
                None => (first.len_utf8(), Self::from(first.to_string())),
            };
            (advice, rest) = (advice + part, &rest[length..]);
        }
        advice
    }
}

/// The cure that a text begins with, and its length.
fn cure_at(text: &str) -> Option<(usize, Cure)> {
    if let Some(rest) = text.strip_prefix(COMMAND_PREFIX) {
        let (words, _) = rest.split_once('`')?;
        let is_local = LOCAL_COMMANDS.contains(&words.split(' ').next()?);
        let length = COMMAND_PREFIX.len() + words.len() + 1;
        return (!is_local).then(|| (length, Cure::from_words(words)));
    }
    let (first, last, procedure) = PROCEDURES.iter().find(|it| text.starts_with(it.0))?;
    let length = first.len() + text[first.len()..].find(last)? + last.len();
    let goes_on = text[length..].starts_with(|it: char| it.is_ascii_digit());
    (!goes_on).then(|| (length, (*procedure).into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cure::{CureContext, DeploymentMode};

    #[test]
    fn released_texts_get_this_clusters_cures() {
        let context = CureContext {
            dir: "d".to_owned(),
            names_dir: true,
            mode: Some(DeploymentMode::Servers),
            port_offsets: vec![100],
            is_in_kubernetes: true,
            ..CureContext::default()
        };
        for (released, printed) in [
            ("run `strongroom leave hsm-1`.", "run `strongroom leave hsm-1 --dir d`."),
            ("`strongroom up --dir d`", "`strongroom up --dir d`"),
            (
                "`strongroom server reseal` or `strongroom ",
                "`strongroom server reseal` or `strongroom ",
            ),
            ("open port 2225; not port 22250", "open port 2325; not port 22250"),
            (
                "é: start it with --backup-to",
                "é: give the chart backup.s3.url or backup.existingClaim",
            ),
        ] {
            assert_eq!(Advice::from_released(released).print(&context), printed);
        }
    }

    #[test]
    fn general_wording_is_what_released_programs_match() {
        for (words, _, procedure) in PROCEDURES.iter().filter(|it| it.1.is_empty()) {
            assert_eq!(procedure.print(&CureContext::default()), *words);
        }
    }
}
