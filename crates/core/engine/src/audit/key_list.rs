//! Lists all users' keys for an admin or an auditor, a page at a time.

use prost::Message as _;
use strongroom_audit::inventory::KeyEntry;
use strongroom_vault::clock::ClusterTime;
use strongroom_vault::rules::Rules;
use strongroom_vault::user_records::UserRecord;
use strongroom_vault::{Action, Handle, KeyPermissions, Object, Principal, State, UserId};
use strongroom_wire::limits::{FIND_HANDLES_MAX, FOUND_BYTES_ENOUGH};
use strongroom_wire::message::{KeysReply, ListKeys, ListedKey, Outcome};

use super::inventory::{expiry_ms, key_entry};
use super::strength;
use crate::connection::Connection;
use crate::error::{Error, bail};

/// The keys looked at before the state may change again.
const STEP_KEYS: usize = 512;
/// The steps of one request.
const STEPS_MAX: usize = 256;
/// The aliases that are shown of one KMS key. A search looks at all.
const ALIASES_MAX: usize = 8;

/// A live or a deleted key, with all that the state has about it.
struct StoredKey<'a> {
    object: &'a Object,
    access: Option<&'a KeyPermissions>,
    rules: Option<&'a Rules>,
    /// The gateway's record that holds it.
    holder: Option<&'a UserRecord>,
}

impl StoredKey<'_> {
    fn expires_ms(&self) -> u64 {
        let held = self.holder.into_iter().flat_map(|record| {
            let own = record.keys.iter().filter(|key| key.handle == self.object.handle);
            own.map(|key| key.ends_ms).chain([record.content.ends_ms])
        });
        held.chain([expiry_ms(self.rules)]).filter(|end| *end > 0).min().unwrap_or_default()
    }

    /// A KMS key's aliases are children of its record. An emulator puts its region before their names.
    fn aliases<'s>(&self, state: &'s State) -> Vec<&'s str> {
        let Some(record) = self.holder else { return Vec::new() };
        let Some((region, _)) = record.name.split_once("key/") else { return Vec::new() };
        let children = state.user_records(record.owner, &record.name, "");
        let names = children.filter_map(|child| child.name.strip_prefix(region));
        // No other child's name sorts before them.
        names.take_while(|name| name.starts_with("alias/")).collect()
    }
}

/// A request's filters, resolved.
struct KeyFilter<'a> {
    request: &'a ListKeys,
    text: String,
    user: Option<UserId>,
    now_ms: u64,
}

impl KeyFilter<'_> {
    fn matches(&self, state: &State, key: &StoredKey<'_>) -> bool {
        let ListKeys { tag, quantum_unsafe, expiring_ms, unused_ms, handle, .. } = self.request;
        let Object { owner, meta, created_ms, .. } = key.object;
        let has_text = |name: &str| name.to_lowercase().contains(&self.text);
        let has_label =
            || state.shows_names_of(key.object) && has_text(&String::from_utf8_lossy(&meta.label));
        let is_user =
            |user| *owner == user || key.access.is_some_and(|it| it.shared.contains(&user));
        let active_ms =
            || state.last_use(key.object.handle).map_or(0, |it| it.time_ms).max(*created_ms);
        (*handle == 0 || *handle == key.object.handle.0)
            && self.user.is_none_or(is_user)
            && (tag.is_empty() || key.rules.is_some_and(|rules| rules.has_tag(tag.as_bytes())))
            && !(*quantum_unsafe && strength::is_quantum_safe(meta))
            && (*expiring_ms == 0
                || (1..=self.now_ms.saturating_add(*expiring_ms)).contains(&key.expires_ms()))
            && (*unused_ms == 0 || active_ms() <= self.now_ms.saturating_sub(*unused_ms))
            && (self.text.is_empty() || has_label() || key.aliases(state).into_iter().any(has_text))
    }
}

/// A matching key. Its algorithm is found later, because that may read the disk.
struct FoundKey {
    /// The request's `after` that goes on behind it.
    position: Handle,
    object: Object,
    entry: KeyEntry,
    listed: ListedKey,
}

impl Connection {
    pub(crate) fn list_keys(&mut self, request: &ListKeys) -> Result<Outcome, Error> {
        self.may(&Action::ReadAudit)?;
        self.read_barrier()?;
        let user = match request.user.as_str() {
            "" => None,
            name => match self.read_state(|state| state.user_by_name(name).map(|user| user.id)) {
                None => bail!("no user has that name: `cloudhsm-cli user list` shows the users"),
                user => user,
            },
        };
        let now_ms = (self.engine.clock)();
        let filter = KeyFilter { request, text: request.text.to_lowercase(), user, now_ms };
        let max = Some(request.max as usize)
            .filter(|max| *max > 0)
            .unwrap_or(usize::MAX)
            .min(FIND_HANDLES_MAX);
        let (mut reply, mut bytes) = (KeysReply { keys: Vec::new(), next: request.after }, 0);
        let is_one_live_key = request.handle > 0 && !request.deleted;
        if is_one_live_key {
            reply.next = request.handle - 1;
        }
        for _ in 0..STEPS_MAX {
            let (found, next) =
                self.view(|state, who| Ok(step(state, who, &filter, Handle(reply.next))))?;
            for FoundKey { position, object, mut entry, mut listed } in found {
                // The keys of one deleted record have one position.
                if position.0 != reply.next
                    && (reply.keys.len() >= max || bytes >= FOUND_BYTES_ENOUGH)
                {
                    return Ok(Outcome::Keys(reply));
                }
                entry.algorithm = self.algorithm(&object);
                listed.strength_bits = strength::strength_bits(&object.meta, &entry.algorithm);
                listed.quantum_category =
                    strength::quantum_category(&object.meta, &entry.algorithm);
                listed.entry = entry.encode_to_vec();
                bytes += listed.encoded_len();
                reply.keys.push(listed);
                reply.next = position.0;
            }
            reply.next = next.filter(|_| !is_one_live_key).map_or(0, |next| next.0);
            if reply.next == 0 {
                break;
            }
        }
        Ok(Outcome::Keys(reply))
    }
}

/// The matches among the next keys, and the last position that was looked at if more may follow.
fn step(
    state: &State,
    who: &Principal,
    filter: &KeyFilter<'_>,
    after: Handle,
) -> (Vec<FoundKey>, Option<Handle>) {
    let (mut found, mut looks, mut last) = (Vec::new(), 0, after);
    if filter.request.deleted {
        for deleted in state.deleted_keys(who, after).take(STEP_KEYS) {
            (looks, last) = (looks + 1, deleted.id);
            for it in &deleted.set.objects {
                let key = StoredKey {
                    object: &it.object,
                    access: Some(&it.access),
                    rules: Some(&it.rules),
                    holder: None,
                };
                found.extend(describe(state, filter, &key, last).map(|mut key| {
                    key.listed.deleted_ms = deleted.retention.deleted_ms;
                    key.listed.kept_until_ms = deleted
                        .retention
                        .until_ms(ClusterTime { wall_ms: filter.now_ms, ..state.now() });
                    key
                }));
            }
        }
    } else {
        for object in state.objects_after(after).take(STEP_KEYS) {
            (looks, last) = (looks + 1, object.handle);
            let (access, rules, holder) =
                (state.access(last), state.rules(last), state.holder_of(last));
            found.extend(describe(
                state,
                filter,
                &StoredKey { object, access, rules, holder },
                last,
            ));
        }
    }
    (found, (looks == STEP_KEYS).then_some(last))
}

/// `None` if it is no key, or does not match.
fn describe(
    state: &State,
    filter: &KeyFilter<'_>,
    key: &StoredKey<'_>,
    position: Handle,
) -> Option<FoundKey> {
    if !filter.matches(state, key) {
        return None;
    }
    let mut entry = key_entry(state, key.object, key.access, key.rules)?;
    entry.expires_ms = key.expires_ms();
    if let Some(UserRecord { content, keys, .. }) = key.holder
        && content.rotate_every_ms > 0
        && keys.last().is_some_and(|newest| newest.handle == key.object.handle)
    {
        entry.rotate_at_ms = content.rotate_at_ms;
    }
    let listed = ListedKey {
        created_ms: key.object.created_ms,
        size_bits: key.object.meta.size_bits,
        tags: key.rules.map(|rules| rules.tags.clone()).unwrap_or_default(),
        aliases: key.aliases(state).into_iter().take(ALIASES_MAX).map(str::to_owned).collect(),
        is_disabled: key.holder.is_some_and(|record| record.content.disabled),
        ..ListedKey::default()
    };
    Some(FoundKey { position, object: key.object.clone(), entry, listed })
}
