//! Lists all users' keys for an admin or an auditor, or a crypto user's own, a page at a time.

use std::cell::RefCell;
use std::collections::BTreeMap;

use prost::Message as _;
use strongroom_audit::inventory::KeyEntry;
use strongroom_vault::clock::ClusterTime;
use strongroom_vault::rules::Rules;
use strongroom_vault::user_records::{HolderKind, UserRecord};
use strongroom_vault::{Action, Handle, KeyPermissions, Object, Principal, Role, State, UserId};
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
/// The times of a key with no more parts are computed for each part.
const UNCACHED_PARTS_MAX: usize = 4;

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

    /// Whether it is all of its key, as most are. That is quicker to see than to look the key up.
    fn is_alone(&self) -> bool {
        self.object.link.is_none()
            && self.holder.is_none()
            && self.rules.is_none_or(|it| it.version.is_none())
    }

    fn live<'s>(state: &'s State, object: &'s Object) -> StoredKey<'s> {
        let handle = object.handle;
        StoredKey {
            object,
            access: state.access(handle),
            rules: state.rules(handle),
            holder: state.holder_of(handle),
        }
    }
}

/// The times of a whole key.
#[derive(Clone, Copy)]
struct KeyTimes {
    /// Of its oldest remaining version.
    created_ms: u64,
    /// The latest of that, of its committed uses, and of the deletions of parts whose uses are lost.
    active_ms: u64,
}

/// A request's filters, resolved.
struct KeyFilter<'a> {
    request: &'a ListKeys,
    text: String,
    user: Option<UserId>,
    now_ms: u64,
    /// Of the keys with many parts, each of which would otherwise look at all others.
    times: RefCell<BTreeMap<Handle, KeyTimes>>,
}

impl KeyFilter<'_> {
    fn matches(&self, state: &State, key: &StoredKey<'_>) -> bool {
        let ListKeys { unused_ms, whole_keys, without_gateway_keys, deleted, .. } = *self.request;
        let is_gateways = key.holder.is_some_and(|it| it.holder_kind() == HolderKind::Gateway);
        let is_match = if whole_keys && !deleted && !key.is_alone() {
            is_main_part(state, key)
                && live_parts(state, key.object.handle)
                    .any(|it| self.matches_part(state, &StoredKey::live(state, it)))
        } else {
            self.matches_part(state, key)
        };
        is_match
            && !(without_gateway_keys && is_gateways)
            && (unused_ms == 0
                || self.times(state, key).active_ms <= self.now_ms.saturating_sub(unused_ms))
    }

    fn matches_part(&self, state: &State, key: &StoredKey<'_>) -> bool {
        let ListKeys { tag, quantum_unsafe, expiring_ms, handle, .. } = self.request;
        let Object { owner, meta, .. } = key.object;
        let has_text =
            |name: &[u8]| String::from_utf8_lossy(name).to_lowercase().contains(&self.text);
        let has_name = || {
            (state.shows_names_of(key.object) && has_text(&meta.label))
                || (!key.is_alone()
                    && state.key_names(state.key_of(key.object.handle)).any(has_text))
        };
        let is_user =
            |user| *owner == user || key.access.is_some_and(|it| it.shared.contains(&user));
        (*handle == 0 || *handle == key.object.handle.0)
            && self.user.is_none_or(is_user)
            && (tag.is_empty() || key.rules.is_some_and(|rules| rules.has_tag(tag.as_bytes())))
            && !(*quantum_unsafe && strength::is_quantum_safe(meta))
            && (*expiring_ms == 0
                || (1..=self.now_ms.saturating_add(*expiring_ms)).contains(&key.expires_ms()))
            && (self.text.is_empty() || has_name())
    }

    fn times(&self, state: &State, key: &StoredKey<'_>) -> KeyTimes {
        let id = if key.is_alone() { key.object.handle } else { state.key_of(key.object.handle) };
        if let Some(known) = self.times.borrow().get(&id) {
            return *known;
        }
        let parts = if key.is_alone() { vec![key.object] } else { state.key_parts(id) };
        let versions = parts.iter().filter(|it| it.linked_key().is_none());
        let created_ms = versions.map(|it| it.created_ms).min().unwrap_or(key.object.created_ms);
        let uses = parts.iter().filter_map(|it| state.last_use(it.handle));
        let active_ms =
            uses.map(|it| it.time_ms.max(it.part_deleted_ms)).fold(created_ms, u64::max);
        let times = KeyTimes { created_ms, active_ms };
        if parts.len() > UNCACHED_PARTS_MAX {
            self.times.borrow_mut().insert(id, times);
        }
        times
    }
}

/// The live parts of the key that an object belongs to.
fn live_parts(state: &State, handle: Handle) -> impl Iterator<Item = &Object> {
    state.key_parts(state.key_of(handle)).into_iter().filter(|it| state.object(it.handle).is_some())
}

fn is_main_part(state: &State, key: &StoredKey<'_>) -> bool {
    let handle = key.object.handle;
    key.is_alone() || state.main_part(state.key_of(handle)).is_some_and(|it| it.handle == handle)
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
        let own =
            self.login().and(self.claim).filter(|it| it.role == Role::CryptoUser).map(|it| it.user);
        // Its filter leaves a crypto user the keys that it owns or shares.
        if own.is_none() || own != Some(self.id_of(&request.user)) {
            self.may(&Action::ReadAudit)?;
        }
        self.read_barrier()?;
        let user = match request.user.as_str() {
            "" => None,
            name => match self.read_state(|state| state.user_by_name(name).map(|user| user.id)) {
                None => bail!("no user has that name: `cloudhsm-cli user list` shows the users"),
                user => user,
            },
        };
        let now_ms = (self.engine.clock)();
        let filter = KeyFilter {
            request,
            text: request.text.to_lowercase(),
            user,
            now_ms,
            times: RefCell::default(),
        };
        let max = Some(request.max as usize)
            .filter(|max| *max > 0)
            .unwrap_or(usize::MAX)
            .min(FIND_HANDLES_MAX);
        let (mut reply, mut bytes) = (KeysReply { keys: Vec::new(), next: request.after }, 0);
        let is_one_live_key = request.handle > 0 && !request.deleted && !request.whole_keys;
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
        let objects: Vec<_> = match filter.request.parts_of {
            0 => state.objects_after(after).take(STEP_KEYS).collect(),
            part => live_parts(state, Handle(part))
                .filter(|it| it.handle > after)
                .take(STEP_KEYS)
                .collect(),
        };
        for object in objects {
            (looks, last) = (looks + 1, object.handle);
            found.extend(describe(state, filter, &StoredKey::live(state, object), last));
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
    let of_kms = key.holder.filter(|it| it.holder_kind() == HolderKind::KmsKey);
    let aliases = of_kms.into_iter().flat_map(|record| state.record_names(record));
    let listed = ListedKey {
        created_ms: key.object.created_ms,
        size_bits: key.object.meta.size_bits,
        tags: key.rules.map(|rules| rules.tags.clone()).unwrap_or_default(),
        aliases: aliases.take(ALIASES_MAX).map(str::to_owned).collect(),
        key_created_ms: if key.is_alone() {
            key.object.created_ms
        } else {
            filter.times(state, key).created_ms
        },
        has_other_parts: !key.is_alone(),
        is_ambiguous: key.object.is_ambiguous(),
        is_main_part: is_main_part(state, key),
        is_disabled: key.holder.is_some_and(|record| record.content.disabled),
        is_exact_match: !filter.text.is_empty()
            && (state.key_names(state.key_of(key.object.handle)))
                .any(|name| name == filter.request.text.as_bytes()),
        ..ListedKey::default()
    };
    Some(FoundKey { position, object: key.object.clone(), entry, listed })
}
