//! Reads what belongs to a key. [`crate::whole_key`] has the model.

use std::collections::{BTreeMap, BTreeSet};

use cryptoki_sys::{CKO_CERTIFICATE, CKO_PRIVATE_KEY, CKO_PUBLIC_KEY};

use super::State;
use crate::level::LINKS_KEY_PARTS;
use crate::rules::{KeyVersion, Rules};
use crate::user_records::{HolderKind, UserRecord};
use crate::whole_key::{LinkGroup, shared_names};
use crate::{Handle, Object};

/// The certificates of one key whose labels count as its names.
const NAMING_CERTIFICATES_MAX: usize = 8;

/// The keys that have [outdated parts](State::outdated_parts), so that a status needs no scan. It is only in memory.
#[derive(Default)]
pub(crate) struct OutdatedKeys {
    keys: BTreeSet<Handle>,
    /// The objects and keys that the running entry has changed.
    pub(crate) changed: Vec<Handle>,
}

impl State {
    /// The key that a live or deleted object belongs to. An object that stands alone is its own key.
    #[must_use]
    pub fn key_of(&self, handle: Handle) -> Handle {
        let record = self.stored_holder(handle);
        let is_public = |it: Handle| self.stored_object(it).is_some_and(is_public_part);
        record
            .and_then(|record| record.keys.iter().map(|it| it.handle).find(|it| !is_public(*it)))
            .or_else(|| self.stored_object(handle)?.linked_key())
            .unwrap_or_else(|| self.stored_first_version(handle))
    }

    /// All live and deleted objects of a key, by rising handle.
    #[must_use]
    pub fn key_parts(&self, key: Handle) -> Vec<&Object> {
        let held = self.stored_holder(key).into_iter().flat_map(|it| &it.keys).map(|it| it.handle);
        let linked = [CKO_PUBLIC_KEY, CKO_CERTIFICATE]
            .into_iter()
            .flat_map(|class| self.stored_group(LinkGroup::Linked(key, class)));
        let all = self.stored_versions(key).chain(held).chain(linked.map(|it| it.handle));
        let parts = BTreeSet::from_iter(all.filter(|it| self.key_of(*it) == key));
        parts.into_iter().filter_map(|it| self.stored_object(it)).collect()
    }

    /// The live object that stands for a key in a list: its latest version, or else a public half.
    #[must_use]
    pub fn main_part(&self, key: Handle) -> Option<&Object> {
        let is_own = |it: &Handle| self.key_of(*it) == key;
        let held = self.holder_of(key).and_then(|record| match record.holder_kind() {
            HolderKind::KmsKey => record.keys.last().map(|it| it.handle),
            HolderKind::KmipObject | HolderKind::Gateway => Some(key),
        });
        let versions = || self.version_numbers(key).rev().map(|(_, it)| it);
        let newest = || versions().find(|it| self.is_newest_version(*it) && is_own(it));
        let main = held.filter(is_own).or_else(newest).or_else(|| versions().find(is_own));
        main.and_then(|it| self.object(it))
            .or_else(|| self.objects.group(LinkGroup::Linked(key, CKO_PUBLIC_KEY)).next_back())
    }

    /// A key's names, the preferred one first: its KMS aliases or KMIP names, its label, and its certificates' labels.
    pub fn key_names(&self, key: Handle) -> impl Iterator<Item = &[u8]> {
        let of_record = self.holder_of(key).into_iter().flat_map(|it| self.record_names(it));
        let last_deleted = || self.stored_object(self.stored_versions(key).last()?);
        // Most callers want only the first name.
        let certificates = [key]
            .into_iter()
            .flat_map(|it| self.stored_group(LinkGroup::Linked(it, CKO_CERTIFICATE)));
        let labelled = (self.main_part(key).or_else(last_deleted).into_iter())
            .chain(certificates.take(NAMING_CERTIFICATES_MAX))
            .filter(|it| self.shows_names_of(it));
        let names = of_record.map(str::as_bytes).chain(labelled.map(|it| &it.meta.label[..]));
        names.filter(|name| !name.is_empty())
    }

    /// The aliases of a KMS key, or the names of a KMIP object.
    pub fn record_names<'a>(&'a self, record: &'a UserRecord) -> impl Iterator<Item = &'a str> {
        // No other child sorts before them.
        let children = self.user_records(record.owner, &record.name, "");
        children.map_while(|child| child.content.key_name(&child.name))
    }

    /// The number of a live or deleted version, and whether a newer one has replaced it. A certificate, and a public half that was
    /// never rotated itself, count as their private key's version.
    #[must_use]
    pub fn version_of(&self, object: &Object) -> (u32, bool) {
        if let Some(record) = self.stored_holder(object.handle) {
            let number = record.keys.iter().find(|it| it.handle == object.handle);
            let number = number.map_or(1, |it| it.number.max(1));
            return match record.holder_kind() {
                HolderKind::KmsKey => {
                    (number, record.keys.last().is_some_and(|it| it.number > number))
                }
                HolderKind::KmipObject | HolderKind::Gateway => (1, false),
            };
        }
        let version = self
            .stored_version(object.handle)
            .or_else(|| self.stored_version(self.private_version_of(object)?.handle));
        version.map_or((1, false), |it| (it.number, it.replaced))
    }

    /// The live or deleted version that a linked public half or certificate is for.
    #[must_use]
    pub fn private_version_of(&self, part: &Object) -> Option<&Object> {
        let (key, public_key) = (part.linked_key()?, part.public_key()?);
        let is_match = |it: &&Object| it.public_key() == Some(public_key);
        // The group is shorter, unless the key was imported many times.
        let copies = self.stored_group(LinkGroup::PrivateKeys(part.owner, public_key));
        let versions = self.stored_versions(key).filter_map(|it| self.stored_object(it));
        let mut copies = copies.take(crate::limits::KEY_COPIES_MAX);
        copies.find(|it| self.key_of(it.handle) == key).or_else(|| { versions }.find(is_match))
    }

    /// Whether a change to this version is a change to its key: it is the newest, or all newer ones are destroyed.
    #[must_use]
    pub fn is_latest_version(&self, handle: Handle) -> bool {
        let rank = |it: &Handle| self.stored_version(*it).map(|it| (!it.replaced, it.number));
        self.is_newest_version(handle)
            || self.stored_versions(self.first_version(handle)).max_by_key(rank) == Some(handle)
    }

    /// The public halves that a rotation of this private key replaces.
    #[must_use]
    pub fn current_halves(&self, private: &Object) -> Vec<&Object> {
        let linked = LinkGroup::Linked(self.first_version(private.handle), CKO_PUBLIC_KEY);
        let is_current = |it: &&Object| {
            it.owner == private.owner
                && it.public_key() == private.public_key()
                && !self.is_replaced(it)
        };
        self.objects.group(linked).filter(is_current).collect()
    }

    /// A key's public halves or certificates, if a search by name finds none for its newest version, or finds a wrong one.
    #[must_use]
    pub fn outdated_parts(&self, key: Handle) -> Vec<&Object> {
        let newest = self.main_part(key).filter(|it| it.meta.class == CKO_PRIVATE_KEY);
        let Some(newest) = newest.filter(|it| !self.is_replaced(it)) else { return Vec::new() };
        let is_current = |it: &Object| it.public_key() == newest.public_key();
        let mut outdated = Vec::new();
        for class in [CKO_CERTIFICATE, CKO_PUBLIC_KEY] {
            let parts = || self.objects.group(LinkGroup::Linked(key, class));
            let found = || parts().filter(|it| !self.is_replaced(it));
            let current = BTreeSet::from_iter(found().filter(|it| is_current(it)).map(names));
            if current.is_empty() {
                outdated.extend(parts().filter(|it| is_current(it) || !self.is_replaced(it)));
            } else {
                let is_misleading = |it: &&Object| {
                    !current.contains(&names(it)) && shared_names(&it.meta, &newest.meta) > 0
                };
                outdated.extend(found().filter(is_misleading));
            }
        }
        outdated
    }

    /// The keys that have [`State::outdated_parts`].
    pub fn outdated_keys(&self) -> impl Iterator<Item = Handle> {
        self.outdated.keys.iter().copied()
    }

    /// The live public keys and certificates that several private keys match.
    pub fn ambiguous_parts(&self) -> impl Iterator<Item = &Object> {
        self.objects.group(LinkGroup::Ambiguous)
    }

    /// Those that this private key is a candidate for.
    pub fn ambiguous_parts_of(&self, private: &Object) -> impl Iterator<Item = &Object> {
        let group = private.public_key().map(|it| LinkGroup::PublicParts(private.owner, it));
        group.into_iter().flat_map(|it| self.objects.group(it)).filter(|it| it.is_ambiguous())
    }

    /// The live and deleted objects whose public key the state does not know yet.
    pub fn unidentified_objects(&self) -> impl Iterator<Item = &Object> {
        self.stored_group(LinkGroup::Unidentified)
    }

    /// Whether older objects still wait for [`crate::whole_key::KeyCommand::Link`].
    #[must_use]
    pub fn is_linking(&self) -> bool {
        self.level() >= LINKS_KEY_PARTS
            && self
                .unidentified_objects()
                .chain(self.stored_group(LinkGroup::Pending))
                .next()
                .is_some()
    }

    /// The deleted public halves and certificates of a key that a later one with the same names has replaced.
    #[must_use]
    pub fn superseded_parts(&self, key: Handle) -> Vec<Handle> {
        let deleted_ms = |it: &Object| {
            self.deleted.holder(it.handle).map_or(u64::MAX, |it| it.retention.deleted_ms)
        };
        let mut parts = self.key_parts(key);
        parts.retain(|it| it.linked_key().is_some());
        parts.sort_by_key(|it| std::cmp::Reverse((deleted_ms(it), it.handle)));
        let mut latest = BTreeMap::new();
        parts.retain(|it| {
            // A certificate has no versions, so one for an older key is a duplicate too.
            let version = it.public_key().filter(|_| it.meta.class == CKO_PUBLIC_KEY);
            let names = (it.meta.class, version, it.meta.label.clone(), it.meta.cka_id.clone());
            *latest.entry(names).or_insert(it.handle) != it.handle
                && self.object(it.handle).is_none()
        });
        parts.into_iter().map(|it| it.handle).collect()
    }

    /// Brings [`State::outdated_keys`] up to date with the objects that have changed.
    pub(crate) fn update_outdated_keys(&mut self) {
        let changed = std::mem::take(&mut self.outdated.changed);
        for key in BTreeSet::from_iter(changed.into_iter().flat_map(|it| [it, self.key_of(it)])) {
            if self.outdated_parts(key).is_empty() {
                self.outdated.keys.remove(&key);
            } else {
                self.outdated.keys.insert(key);
            }
        }
    }

    /// The same after a load. Only a rotation outdates a part.
    pub(crate) fn load_outdated_keys(&mut self) {
        let rotated = self.rule_table.iter().filter(|(handle, rules)| {
            rules.version.is_some() && self.object(*handle).is_some_and(|it| it.link.is_some())
        });
        self.outdated.changed = rotated.map(|(handle, _)| handle).collect();
        self.update_outdated_keys();
    }

    /// The live objects of a group, and then the deleted ones. Of each, the newest comes first.
    pub(crate) fn stored_group(&self, group: LinkGroup) -> impl Iterator<Item = &Object> {
        self.objects.group(group).rev().chain(self.deleted.group(group).rev())
    }

    /// The live and then the deleted objects whose first version is `first`.
    pub(crate) fn stored_versions(&self, first: Handle) -> impl Iterator<Item = Handle> {
        self.version_numbers(first).map(|(_, it)| it).chain(self.deleted.versions(first))
    }

    /// The policy, tags and version of a live or deleted key, if it has any.
    pub(crate) fn stored_rules(&self, handle: Handle) -> Option<&Rules> {
        self.rules(handle).or_else(|| self.deleted.object(handle).map(|it| &it.rules))
    }

    pub(crate) fn stored_version(&self, handle: Handle) -> Option<KeyVersion> {
        self.stored_rules(handle)?.version
    }

    /// When the oldest version of a key was made, as far as that is known.
    pub(crate) fn key_created_ms(&self, key: Handle) -> Option<u64> {
        let created_ms = |it: Handle| {
            self.stored_rules(it)
                .and_then(|rules| rules.key_created_ms)
                .or_else(|| self.stored_object(it).map(|it| it.created_ms))
        };
        let oldest_live = self.version_numbers(key).map(|(_, it)| it).take(1);
        oldest_live.chain(self.deleted.versions(key).take(1)).filter_map(created_ms).min()
    }

    fn stored_holder(&self, handle: Handle) -> Option<&UserRecord> {
        self.holder_of(handle).or_else(|| self.deleted.holder(handle)?.set.records.first())
    }
}

/// Whether it is a public key or a certificate.
pub(crate) fn is_public_part(object: &Object) -> bool {
    matches!(object.meta.class, CKO_PUBLIC_KEY | CKO_CERTIFICATE)
}

fn names(object: &Object) -> (&[u8], &[u8]) {
    (&object.meta.label, &object.meta.cka_id)
}
