//! What searches brought of the objects that they found, so that a program that lists ten thousand keys
//! does not ask for each attribute of each.
//!
//! In: pages of searches. Out: answers to C_GetAttributeValue. Never: an answer that is older than
//! what an HSM in touch with the others may give, one from before a change of this process's own, or
//! anything that is kept in an object's sealed body: only what metadata says is brought.
//!
//! - A page is asked for with a look at all that is committed, so what it brings is as old as the page.
//!   It answers for [`FOUND_MS_MAX`], for which an HSM may lag behind the others, too.
//! - A change that this process makes to an object takes out what is known of it, and what searches that
//!   were under way at the time bring later is not kept.
//! - A login or logout, C_InitToken, and the end of a session that has objects take out everything.

use std::collections::HashMap;
use std::sync::RwLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cryptoki_sys::*;
use strongroom_wire::limits::FOUND_MS_MAX;
use strongroom_wire::message::{AttributeReply, FoundAttributes, Known};

use crate::lock::{read, write};
use crate::module::wide;

/// The cache holds between this many objects and twice as many, at under half a kilobyte each. The oldest go first.
pub(crate) const OBJECTS_MAX: usize = 16_384;
/// How long cached attributes stay valid.
const BELIEVED: Duration = Duration::from_millis(FOUND_MS_MAX);

/// What programs ask of objects that they have found, and metadata can answer: of CKA_VALUE, that it may
/// not be read.
pub(crate) const KINDS: [CK_ATTRIBUTE_TYPE; 39] = [
    CKA_VALUE,
    CKA_CLASS,
    CKA_KEY_TYPE,
    CKA_CERTIFICATE_TYPE,
    CKA_LABEL,
    CKA_ID,
    CKA_TOKEN,
    CKA_PRIVATE,
    CKA_MODIFIABLE,
    CKA_COPYABLE,
    CKA_DESTROYABLE,
    CKA_LOCAL,
    CKA_SENSITIVE,
    CKA_ALWAYS_SENSITIVE,
    CKA_EXTRACTABLE,
    CKA_NEVER_EXTRACTABLE,
    CKA_TRUSTED,
    CKA_WRAP_WITH_TRUSTED,
    CKA_ALWAYS_AUTHENTICATE,
    CKA_ENCRYPT,
    CKA_DECRYPT,
    CKA_SIGN,
    CKA_VERIFY,
    CKA_SIGN_RECOVER,
    CKA_VERIFY_RECOVER,
    CKA_WRAP,
    CKA_UNWRAP,
    CKA_DERIVE,
    CKA_ENCAPSULATE,
    CKA_DECAPSULATE,
    CKA_KEY_GEN_MECHANISM,
    CKA_CHECK_VALUE,
    CKA_MODULUS_BITS,
    CKA_VALUE_LEN,
    CKA_START_DATE,
    CKA_END_DATE,
    CKA_SUBJECT,
    CKA_ALLOWED_MECHANISMS,
    CKA_UNIQUE_ID,
];

/// The same, as a request has them.
pub(crate) fn kinds() -> Vec<u64> {
    KINDS.iter().map(|&kind| wide(kind)).collect()
}

/// The same without those that C_GetAttributeValue may answer out of the sealed body: a key's value does not
/// travel because its label is read.
pub(crate) fn metadata_kinds() -> impl Iterator<Item = u64> {
    KINDS.iter().filter(|&&kind| kind != CKA_VALUE).map(|&kind| wide(kind))
}

/// What is known of objects.
#[derive(Default)]
pub(crate) struct Brought {
    known: RwLock<Objects>,
    answered: AtomicU64,
}

#[derive(Default)]
struct Objects {
    /// How often something was taken out: what was asked for before is not put in after.
    changes: u64,
    by_handle: HashMap<u64, Object>,
    /// How many have come.
    newest: u64,
}

struct Object {
    asked: Instant,
    order: u64,
    attributes: FoundAttributes,
}

/// When something was asked for.
#[derive(Clone, Copy)]
pub(crate) struct Asked {
    at: Instant,
    changes: u64,
}

impl Asked {
    /// The moment.
    pub(crate) fn at(&self) -> Instant {
        self.at
    }
}

/// What is known of one object's attributes.
#[derive(Debug, PartialEq)]
pub(crate) enum Answer {
    /// An answer to each.
    All(Vec<AttributeReply>),
    /// Not enough. The object was found by a search, and what that brought is too old.
    Old,
    /// Not enough.
    None,
}

impl Brought {
    /// Something is about to be asked for.
    pub(crate) fn ask(&self) -> Asked {
        Asked { at: Instant::now(), changes: read(&self.known).changes }
    }

    /// Keeps what was brought of objects, for the request that `asked` was taken before.
    pub(crate) fn keep(
        &self,
        asked: Asked,
        objects: impl IntoIterator<Item = (u64, FoundAttributes)>,
    ) {
        let mut known = write(&self.known);
        if known.changes != asked.changes {
            return;
        }
        for (handle, attributes) in objects {
            known.newest += 1;
            let order = known.newest;
            known.by_handle.insert(handle, Object { asked: asked.at, order, attributes });
        }
        // Twice as many, so that the look at all of them comes seldom.
        if known.by_handle.len() >= 2 * OBJECTS_MAX {
            let oldest = known.newest - OBJECTS_MAX as u64;
            known.by_handle.retain(|_, object| object.order > oldest);
        }
    }

    /// Answers for attributes of an object.
    pub(crate) fn read(&self, handle: u64, kinds: &[u64], now: Instant) -> Answer {
        let known = read(&self.known);
        let Some(object) = known.by_handle.get(&handle) else { return Answer::None };
        if now.saturating_duration_since(object.asked) >= BELIEVED {
            return Answer::Old;
        }
        let answer = |&kind: &u64| {
            let place = KINDS.iter().position(|&brought| wide(brought) == kind)?;
            let (status, value) = match object.attributes.at(place) {
                Known::Unsaid => return None,
                Known::Invalid => (CKR_ATTRIBUTE_TYPE_INVALID, Vec::new()),
                Known::Sensitive => (CKR_ATTRIBUTE_SENSITIVE, Vec::new()),
                Known::Value(value) => (CKR_OK, value.to_vec()),
            };
            Some(AttributeReply { kind, status: wide(status), value })
        };
        match kinds.iter().map(answer).collect() {
            Some(answers) => {
                self.answered.fetch_add(1, Ordering::Relaxed);
                Answer::All(answers)
            }
            None => Answer::None,
        }
    }

    /// The number of cache hits. A program that lists objects and reads none needs no attributes.
    pub(crate) fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    /// Forgets an object: before it is changed, and again when it was.
    pub(crate) fn remove(&self, handle: u64) {
        let mut known = write(&self.known);
        known.changes += 1;
        known.by_handle.remove(&handle);
    }

    /// Forgets all.
    pub(crate) fn clear(&self) {
        let mut known = write(&self.known);
        known.changes += 1;
        known.by_handle = HashMap::new();
    }
}

/// The answers of C_GetAttributeValue to [`KINDS`], as a search would have brought them.
pub(crate) fn as_found(answers: &[AttributeReply]) -> FoundAttributes {
    let mut found = FoundAttributes::default();
    for kind in KINDS {
        let answer = answers.iter().find(|answer| answer.kind == wide(kind));
        found.push(match answer.map(|answer| (CK_RV::try_from(answer.status), &answer.value)) {
            // As the HSM does: a value that is kept in the sealed body is not kept here.
            Some((Ok(CKR_OK), _)) if kind == CKA_VALUE => Known::Unsaid,
            Some((Ok(CKR_OK), value)) => Known::Value(value),
            Some((Ok(CKR_ATTRIBUTE_TYPE_INVALID), _)) => Known::Invalid,
            Some((Ok(CKR_ATTRIBUTE_SENSITIVE), _)) => Known::Sensitive,
            _ => Known::Unsaid,
        });
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labelled(label: &[u8]) -> FoundAttributes {
        let label = AttributeReply { kind: wide(CKA_LABEL), status: 0, value: label.to_vec() };
        as_found(&[label])
    }

    fn label(brought: &Brought, handle: u64, now: Instant) -> Answer {
        brought.read(handle, &[wide(CKA_LABEL)], now)
    }

    fn is(label: &[u8]) -> Answer {
        let value = label.to_vec();
        Answer::All(vec![AttributeReply { kind: wide(CKA_LABEL), status: 0, value }])
    }

    #[test]
    fn what_was_brought_answers_until_it_is_as_old_as_an_hsm_may_be() {
        let brought = Brought::default();
        let asked = brought.ask();
        brought.keep(asked, [(7, labelled(b"seven"))]);
        assert_eq!(label(&brought, 7, asked.at), is(b"seven"));
        assert_eq!(label(&brought, 8, asked.at), Answer::None);
        assert_eq!(brought.read(7, &[wide(CKA_LABEL), wide(CKA_VALUE)], asked.at), Answer::None);
        let last = asked.at + BELIEVED - Duration::from_millis(1);
        assert_eq!(label(&brought, 7, last), is(b"seven"));
        assert_eq!(label(&brought, 7, asked.at + BELIEVED), Answer::Old);
    }

    #[test]
    fn a_search_that_was_under_way_at_a_change_does_not_bring_the_old_value_back() {
        let brought = Brought::default();
        let asked = brought.ask();
        brought.remove(7);
        brought.keep(asked, [(7, labelled(b"old"))]);
        assert_eq!(label(&brought, 7, asked.at), Answer::None);
        let asked = brought.ask();
        brought.keep(asked, [(7, labelled(b"new")), (8, labelled(b"eight"))]);
        brought.remove(7);
        assert_eq!(label(&brought, 7, asked.at), Answer::None);
        assert_eq!(label(&brought, 8, asked.at), is(b"eight"));
        brought.clear();
        assert_eq!(label(&brought, 8, asked.at), Answer::None);
    }

    #[test]
    fn memory_is_bounded_and_the_newest_stay() {
        let brought = Brought::default();
        let asked = brought.ask();
        let all = 3 * OBJECTS_MAX as u64;
        for page in 0..all / 1024 {
            let handles = page * 1024..(page + 1) * 1024;
            brought.keep(asked, handles.map(|handle| (handle, labelled(b"x"))));
            assert!(read(&brought.known).by_handle.len() < 2 * OBJECTS_MAX + 1024);
        }
        for handle in all - OBJECTS_MAX as u64..all {
            assert_eq!(label(&brought, handle, asked.at), is(b"x"));
        }
    }
}
