//! One key of the inventory.

use serde_json::{Value, json};
use strongroom_audit::callers;
use strongroom_audit::inventory::KeyEntry;
use strongroom_audit::json::time;
use strongroom_client::KeyActivity;
use strongroom_pki::calendar::extended_time;
use strongroom_wire::message::ListedKey;

/// A key, and what is known about its uses.
#[derive(Clone)]
pub struct KeyRow {
    /// What a signed inventory also has.
    pub entry: KeyEntry,
    /// The rest.
    pub listed: ListedKey,
    /// Its last use.
    pub activity: KeyActivity,
}

impl KeyRow {
    /// The handle, as `cloudhsm-cli` shows it.
    #[must_use]
    pub fn reference(&self) -> String {
        format!("{:#018x}", self.entry.handle)
    }

    /// When the oldest remaining version of its key was made.
    #[must_use]
    pub fn key_created_ms(&self) -> u64 {
        if self.listed.has_other_parts {
            self.listed.key_created_ms
        } else {
            self.listed.created_ms
        }
    }

    /// What people call its whole key. An older HSM gives only a KMS key's aliases.
    #[must_use]
    pub fn key_name(&self) -> String {
        let mut names = self.listed.aliases.iter().map(String::as_str).chain([self.entry.name()]);
        names
            .find(|name| !name.trim().is_empty())
            .map_or_else(|| self.key_reference(), str::to_owned)
    }

    fn key_reference(&self) -> String {
        format!("{:#018x}", self.entry.whole_key())
    }

    /// Whether a boolean attribute is true, by its name in `cloudhsm-cli`.
    #[must_use]
    pub fn has(&self, flag: &str) -> bool {
        self.entry.flags.iter().any(|it| it == flag)
    }

    /// Whether it meets one of NIST's post-quantum categories.
    #[must_use]
    pub fn is_quantum_safe(&self) -> bool {
        self.listed.quantum_category > 0
    }

    /// The time since which it has certainly not been used in this cluster.
    #[must_use]
    pub fn unused_since_ms(&self) -> Option<u64> {
        self.activity.unused_since_ms(self.listed.created_ms)
    }

    /// Whether it has had no use after the last known one.
    #[must_use]
    pub fn is_certain(&self) -> bool {
        self.activity.is_certain(self.listed.created_ms)
    }

    /// Why the key may be in use where this cluster does not see it.
    #[must_use]
    pub fn elsewhere(&self) -> Option<&'static str> {
        let is_covered =
            self.activity.covered_since_ms.is_some_and(|since| since <= self.listed.created_ms);
        let could_leave = !self.has("never-extractable");
        let reasons = [
            (self.entry.class == "public", "public key"),
            (self.activity.last.is_exported, "exported, fetched or replicated"),
            // The key that encrypts an access key's secret is used once for each start of a gateway.
            (
                self.entry.label.starts_with("kms:") && self.entry.label.contains('/'),
                "its gateway keeps what it decrypts",
            ),
            (!self.has("local"), "imported or derived"),
            (could_leave && !self.has("always-sensitive"), "its value can be read"),
            (could_leave && !is_covered, "perhaps exported in a gap"),
        ];
        reasons.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
    }

    /// `2026-11-24T15:00:00Z`, `never`, or what is known instead.
    #[must_use]
    pub fn last_use_text(&self) -> String {
        let shown = |time_ms| extended_time(time_ms / 1000);
        match (self.activity.last.time_ms, self.is_certain(), self.unused_since_ms()) {
            (0, true, _) => "never".to_owned(),
            (0, false, Some(since_ms)) => format!("not since {}", shown(since_ms + 999)),
            (0, false, None) => "unknown".to_owned(),
            (time_ms, true, _) => shown(time_ms),
            (time_ms, false, _) => format!("{} or later", shown(time_ms)),
        }
    }

    /// The user of the last use, and the caller that it claims.
    #[must_use]
    pub fn last_user_text(&self) -> String {
        let last = &self.activity.last;
        match &last.caller {
            Some(caller) => format!("{} for {}", last.user, caller.principal),
            None => last.user.clone(),
        }
    }

    /// The earlier of its next rotation and its expiry; empty without both.
    #[must_use]
    pub fn next_event_text(&self) -> String {
        let events = [(self.entry.rotate_at_ms, "rotates"), (self.entry.expires_ms, "expires")];
        let next = events.into_iter().filter(|(time_ms, _)| *time_ms > 0).min();
        next.map(|(time_ms, what)| format!("{what} {}", date(time_ms))).unwrap_or_default()
    }

    /// Its form in `keys --json`.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let Self { entry, listed, activity } = self;
        let last = &activity.last;
        let last_use = (last.time_ms > 0).then(|| {
            json!({
                "time": time(last.time_ms),
                "user": last.user,
                "function": last.function,
                "claimed_caller": last.caller.as_ref().map(callers::to_json),
            })
        });
        let mut key = json!({
            "key": self.reference(),
            "label": entry.label,
            "aliases": listed.aliases,
            "id": entry.id,
            "class": entry.class,
            "algorithm": entry.algorithm,
            "strength_bits": listed.strength_bits,
            "quantum_safe": self.is_quantum_safe(),
            "owner": entry.owner,
            "shared_with": entry.shared_with,
            "use_quorum": entry.use_quorum,
            "extractable": self.has("extractable"),
            "disabled": listed.is_disabled,
            "version": entry.version,
            "replaced": entry.replaced,
            "tags": listed.tags,
            "created": optional_time(listed.created_ms),
            "next_rotation": optional_time(entry.rotate_at_ms),
            "expires": optional_time(entry.expires_ms),
            "last_use": last_use,
            "last_use_is_certain": self.is_certain(),
            "unused_since": self.unused_since_ms().map(time),
            "may_be_in_use_elsewhere": self.elsewhere(),
            "belongs_to": (!listed.is_ambiguous).then(|| json!({ "key": self.key_reference(), "name": self.key_name() })),
        });
        if entry.transferred_ms > 0 {
            key["transferred"] =
                json!({ "from": entry.transferred_from, "time": time(entry.transferred_ms) });
        }
        if listed.deleted_ms > 0 {
            key["deleted"] = time(listed.deleted_ms).into();
            key["kept_until"] = time(listed.kept_until_ms).into();
        }
        key
    }
}

pub(super) fn optional_time(time_ms: u64) -> Option<String> {
    (time_ms > 0).then(|| time(time_ms))
}

pub(super) fn date(time_ms: u64) -> String {
    time(time_ms).chars().take_while(|c| *c != 'T').collect()
}
