//! Puts a command's effects into words for its approvers. [`strongroom_vault::effects`] has the model.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_crypto::{Hash, mechanism};
use strongroom_files::hex;
use strongroom_pki::calendar::extended_time;
use strongroom_vault::attributes::table::{AttributeStorage, TABLE};
use strongroom_vault::effects::{Change, Effect, Right};
use strongroom_vault::lifecycle::LifecycleCommand;
use strongroom_vault::rules::KeyPolicy;
use strongroom_vault::{AttributeFlags, Command, Handle, ObjectSet, State};

use crate::keys::rules::shown_network;

/// The room for effects in a statement.
const LINES_BYTES_MAX: usize = 40 * 1024;
/// How many keys of a line get their label, and how many their handle. The first setting that fits is taken.
const NAMED_KEYS: [(usize, usize); 4] = [(20, 1000), (0, 1000), (0, 50), (0, 1)];
const LABEL_CHARS_MAX: usize = 42;

/// One line for each change, with the keys that it is for, and one for each rescued record.
pub(super) fn describe(
    state: &State,
    command: &Command,
    effects: &BTreeSet<Effect>,
) -> Vec<String> {
    let none = ObjectSet::default();
    let rescued = match command {
        Command::Lifecycle(command) => match &**command {
            LifecycleCommand::Rescue { set, .. } => set,
            _ => &none,
        },
        _ => &none,
    };
    let label = |key: Handle| {
        let rescued = || rescued.objects.iter().map(|it| &it.object).find(|it| it.handle == key);
        let object = state.stored_object(key).or_else(rescued).or_else(|| state.main_part(key));
        quoted(&String::from_utf8_lossy(object.map_or(&[], |it| &it.meta.label)))
    };
    let (groups, mut lines) = (group(effects), Vec::new());
    for (labels, handles) in NAMED_KEYS {
        let line = |(change, keys): &(Change, Vec<Handle>)| {
            let name = |(at, key): (usize, &Handle)| match at < labels {
                true => format!("{:#018x} {}", key.0, label(*key)),
                false => format!("{:#018x}", key.0),
            };
            let named = Vec::from_iter(keys.iter().take(handles).enumerate().map(name)).join(", ");
            let keys = match keys.len() {
                0 => None,
                1 => Some(format!("key {named}")),
                count if count <= handles => Some(format!("each of the keys {named}")),
                count => Some(format!("each of the keys {named} and {} more", count - handles)),
            };
            words(change, keys.as_deref())
        };
        lines = Vec::from_iter(groups.iter().map(line));
        lines.extend(rescued.records.iter().filter(|it| !it.is_rescue_marker()).map(|it| {
            format!(
                "it brings back the record {:?} as it was, with any policy or grant in it",
                it.name
            )
        }));
        if lines.iter().map(String::len).sum::<usize>() <= LINES_BYTES_MAX {
            break;
        }
    }
    let mut bytes = 0;
    let fitting = lines.iter().take_while(|it| {
        bytes += it.len();
        bytes <= LINES_BYTES_MAX
    });
    let left_out = lines.split_off(fitting.count()).len();
    lines.extend((left_out > 0).then(|| {
        format!("it has {left_out} MORE effects, too many to show: sign only if you know them")
    }));
    lines
}

/// Each change with its keys. Users who gain or lose the same right to the same keys share one.
fn group(effects: &BTreeSet<Effect>) -> Vec<(Change, Vec<Handle>)> {
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    for Effect { change, key } in effects {
        keys.entry((change, *key == Handle(0)))
            .or_default()
            .extend(Some(*key).filter(|it| *it != Handle(0)));
    }
    let mut users = BTreeMap::<_, Vec<&str>>::new();
    for ((change, _), keys) in keys {
        let (change, user) = match change {
            Change::Gains(user, right) => (Change::Gains(String::new(), right.clone()), &**user),
            Change::Loses(user, right) => (Change::Loses(String::new(), right.clone()), &**user),
            other => (other.clone(), ""),
        };
        users.entry((change, keys)).or_default().push(if user.is_empty() {
            "a user who no longer exists"
        } else {
            user
        });
    }
    let with_users = |((mut change, keys), users): ((Change, _), Vec<&str>)| {
        if let Change::Gains(user, _) | Change::Loses(user, _) = &mut change {
            *user =
                format!("{}{}", if users.len() > 1 { "each of " } else { "" }, users.join(", "));
        }
        (change, keys)
    };
    users.into_iter().map(with_users).collect()
}

/// It is cut after the escapes, which can be ten times as long.
fn quoted(text: &str) -> String {
    match format!("{text:?}") {
        quoted if quoted.chars().count() > LABEL_CHARS_MAX => {
            format!("{quoted:.LABEL_CHARS_MAX$}…\"")
        }
        quoted => quoted,
    }
}

fn words(change: &Change, keys: Option<&str>) -> String {
    let key = keys.unwrap_or("the key");
    match change {
        Change::Gains(user, right) => {
            let is_unchecked = matches!(right, Right::AdminVote(key) | Right::SigningKey(key) | Right::KeyVote(key) if !key.is_empty());
            let advice = if is_unchecked {
                format!(": ask {user} whether that key is theirs")
            } else {
                String::new()
            };
            format!("{user} GAINS {}{advice}", right_words(right, key))
        }
        Change::Loses(user, right) => format!("{user} loses {}", right_words(right, key)),
        Change::ExposesVote(user) => {
            format!(
                "whoever knows the password can register a key and VOTE as {user}, except for keys with named approvers"
            )
        }
        Change::Weakens { required, left } => {
            let outcome = if left < required {
                ", so it can't be used or changed until `user undelete`"
            } else {
                ""
            };
            format!(
                "the quorum of {} becomes {required} of {left}{outcome}",
                keys.unwrap_or("the admins")
            )
        }
        Change::Quorums { manage: 0 | 1, usage: 0 | 1 } => format!("{key} has no quorum"),
        Change::Quorums { manage, usage } => {
            format!("{key} needs {} to change it and {} to use it", manage.max(&1), usage.max(&1))
        }
        Change::Policy(policy) => format!("{key} gets {}", policy_words(policy)),
        Change::Attributes { set, cleared } => {
            format!(
                "{key} gets {}",
                Vec::from_iter(flag_words(*set, true).chain(flag_words(*cleared, false)))
                    .join(", ")
            )
        }
        Change::Permanent => {
            format!("the owner of {key} can no longer change its policy or its uses")
        }
        Change::AllParts(count) => format!("it applies to ALL versions of {key}: {count} objects"),
        Change::Kept { seconds, is_protected } => format!(
            "for {} hours its owner can undelete {key} alone, with its quorum{}",
            seconds.div_ceil(3600),
            if *is_protected {
                ""
            } else {
                ". It is DESTROYED earlier if its owner has 10,000 other deleted keys, or 32 MiB of them"
            }
        ),
        Change::Destroyed => {
            format!("the deletion of {key} is FINAL: only a backup can bring it back")
        }
    }
}

fn right_words(right: &Right, key: &str) -> String {
    let hash =
        |public_key| format!("the signing key sha256:{}", hex(&Hash::Sha256.digest(public_key)));
    match right {
        Right::AdminVote(public_key) => format!("an admin's vote, by {}", hash(public_key)),
        Right::SigningKey(public_key) => {
            format!("the vote for the keys that it owns or shares, by {}", hash(public_key))
        }
        Right::KeyVote(public_key) if public_key.is_empty() => format!("a vote for {key}"),
        Right::KeyVote(public_key) => format!("a vote for {key}, by {}", hash(public_key)),
        Right::Ownership => format!("the ownership of {key}"),
        Right::Use => format!("the use of {key}"),
    }
}

fn flag_words(flags: AttributeFlags, value: bool) -> impl Iterator<Item = String> {
    let rows = TABLE.iter().filter(
        move |row| matches!(row.storage, AttributeStorage::Flag(flag) if flags.contains(flag)),
    );
    rows.map(move |row| {
        format!("{}={value}", if row.cli_name.is_empty() { row.name } else { row.cli_name })
    })
}

fn policy_words(policy: &KeyPolicy) -> String {
    let KeyPolicy { mechanisms, not_before_ms, not_after_ms, expires_ms, networks, uses_max, rate } =
        policy;
    let mechanism = |kind: &u64| {
        mechanism::find(*kind).map_or_else(|| format!("{kind:#x}"), |it| it.name.to_owned())
    };
    let list = |name, items: Vec<String>| {
        (!items.is_empty()).then(|| format!("{name} {}", items.join(" ")))
    };
    let time = |name, time_ms: &u64| {
        (*time_ms != 0).then(|| format!("{name} {}", extended_time(time_ms / 1000)))
    };
    let limits = [
        list("mechanisms", mechanisms.iter().map(mechanism).collect()),
        list("networks", networks.iter().map(shown_network).collect()),
        time("not before", not_before_ms),
        time("not after", not_after_ms),
        time("expiry", expires_ms),
        (*uses_max != 0).then(|| format!("at most {uses_max} uses")),
        (rate.uses != 0).then(|| format!("at most {} uses in {} s", rate.uses, rate.seconds)),
    ];
    match Vec::from_iter(limits.into_iter().flatten()).join(", ") {
        limits if limits.is_empty() => "no policy".to_owned(),
        limits => format!("the policy: {limits}"),
    }
}
