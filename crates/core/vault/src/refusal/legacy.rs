//! The wording that versions 0.1.0 and 0.2.0 gave to refusals.
//!
//! Those versions apply the same log during an upgrade, and remember refusals with their text. So below
//! [`NEW_REFUSAL_TEXTS`](crate::level::NEW_REFUSAL_TEXTS) the state must remember exactly their text.

use super::Refusal;

/// One refusal a line: `today's text | the old text`, both as format strings. The first match counts.
const TEXTS: &str = include_str!("legacy.txt");

impl Refusal {
    /// The same refusal as version 0.2.0 words it.
    pub(crate) fn with_legacy_text(self) -> Self {
        let old = texts().find_map(|(new, old)| translate(&self.message, new, old));
        Self { message: old.unwrap_or(self.message), ..self }
    }
}

fn texts() -> impl Iterator<Item = (&'static str, &'static str)> {
    TEXTS.lines().filter_map(|line| line.split_once(" | "))
}

/// If `message` fits the format string `from`, the format string `to` with the same values.
fn translate(message: &str, from: &str, to: &str) -> Option<String> {
    let mut parts = from.split(['{', '}']);
    let mut rest = message.strip_prefix(parts.next()?)?;
    if let Some(end) = parts.next_back() {
        rest = rest.strip_suffix(end)?;
    }
    let mut translated = to.to_owned();
    while let Some(name) = parts.next() {
        let value;
        (value, rest) = parts.next().map_or(Some((rest, "")), |text| rest.split_once(text))?;
        translated = translated.replace(&format!("{{{name}}}"), value);
    }
    rest.is_empty().then_some(translated)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::testing::members::{member, witness};
    use crate::testing::{TestVault, aes, create_user};
    use crate::{
        Actor, AttributeFlags, ClientId, Command, Member, NodeId, Personality, Role, quorum,
    };

    /// Applies requests that are refused and remembered. Returns the state, and the texts.
    fn refused_at(level: u32) -> (TestVault, Vec<String>) {
        let mut vault = TestVault::cloudhsm();
        vault.add(Member { level, ..member(1) }).expect("the first member");
        let (alice, admin) = (vault.crypto_user("alice"), vault.admin());
        let handle = vault.object(alice, aes(Personality::CloudHsm));
        let role = Role::CryptoUser;
        let share =
            |name: &str| Command::ShareObject { handle, name: name.into(), role, share: true };
        let mut meta = vault.meta(handle);
        meta.flags.set(AttributeFlags::LOCAL, false);
        let requests = [
            (admin, create_user("alice", role)),
            (admin, create_user("not valid", role)),
            (admin, Command::DeleteUser { name: "alice".into(), role }),
            (admin, Command::SetQuorumValue { service: quorum::Service::User, value: 2 }),
            (admin, Command::DestroyObject { handle }),
            (alice, share("alice")),
            (alice, share("{name}' with this role")),
            (alice, share(&"x".repeat(crate::limits::RECORD_BYTES_MAX))),
            (alice, Command::SetMeta { handle, version: 1, meta }),
            (Actor::System, Command::RemoveMember { node: NodeId(7), receipt: true }),
            (
                Actor::System,
                Command::RequestJoin { member: Member { port_offset: u16::MAX, ..witness(2) } },
            ),
        ];
        let texts = (1..).zip(requests).map(|(sequence, (actor, command))| {
            let mut send =
                || vault.apply_as(ClientId([1; 16]), sequence, 0, actor, command.clone());
            let refusal = send().expect_err("a refusal");
            assert_eq!(send(), Err(refusal.clone()), "a retry gets the same reply");
            refusal.message
        });
        let texts = texts.collect();
        vault.check();
        (vault, texts)
    }

    /// The digests are those that the vault of version 0.2.0 computes for the same entries.
    #[test]
    fn refusals_below_level_2_give_the_state_digest_of_0_2_0() {
        for (level, expected) in [
            (0, "140c4b699103a1172da137277fcbff42ca981416ee8d3e06c36e4a4885d67976"),
            (1, "db97a3761e434c5cde093464c2ea2afacded27f75577786ca3fcac79f82727ed"),
        ] {
            let digest = refused_at(level).0.state.digest().map(|byte| format!("{byte:02x}"));
            assert_eq!(digest.concat(), expected);
        }
    }

    #[test]
    fn refusals_have_the_new_text_from_level_2() {
        assert_eq!(refused_at(1).1[0], "a user of this name exists already");
        assert_eq!(refused_at(2).1[0], "a user named alice already exists");
    }

    #[test]
    fn no_line_hides_a_later_one() {
        for (new, old) in texts() {
            assert_eq!(Refusal::new(0, new).with_legacy_text().message, old);
        }
    }

    /// Fails if a refusal is reworded without its line.
    #[test]
    fn each_new_text_is_in_the_sources() {
        fn read(path: &Path) -> String {
            match path.read_dir() {
                Ok(entries) => entries.map(|entry| read(&entry.unwrap().path())).collect(),
                Err(_) if path.file_stem().is_some_and(|name| name == "legacy") => String::new(),
                Err(_) => std::fs::read_to_string(path).unwrap(),
            }
        }
        let sources = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
        let sources: String = sources.split("\\\n").map(str::trim_start).collect();
        for (new, _) in texts() {
            let literal = new.trim_start_matches("{_}").trim_start_matches([':', ' ']);
            assert!(sources.contains(&format!("\"{literal}\"")), "{new}");
        }
    }
}
