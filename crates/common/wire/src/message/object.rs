//! Objects: making, reading, changing, finding and destroying them.

use prost::Message;

use super::{Mechanism, Template, secret_messages};

/// C_GenerateKey.
#[derive(PartialEq, Message)]
pub struct GenerateKey {
    /// The mechanism.
    #[prost(message, optional, tag = "1")]
    pub mechanism: Option<Mechanism>,
    /// The template.
    #[prost(message, optional, tag = "2")]
    pub template: Option<Template>,
}

/// C_GenerateKeyPair.
#[derive(PartialEq, Message)]
pub struct GenerateKeyPair {
    /// The mechanism.
    #[prost(message, optional, tag = "1")]
    pub mechanism: Option<Mechanism>,
    /// The public key's template.
    #[prost(message, optional, tag = "2")]
    pub public_template: Option<Template>,
    /// The private key's template.
    #[prost(message, optional, tag = "3")]
    pub private_template: Option<Template>,
}

/// C_CreateObject.
#[derive(PartialEq, Message)]
pub struct CreateObject {
    /// The template.
    #[prost(message, optional, tag = "1")]
    pub template: Option<Template>,
}

/// C_CopyObject.
#[derive(PartialEq, Message)]
pub struct CopyObject {
    /// The object.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The attributes that differ in the copy. CKA_TOKEN defaults to the original's.
    #[prost(message, optional, tag = "2")]
    pub template: Option<Template>,
}

/// C_DestroyObject.
#[derive(PartialEq, Message)]
pub struct DestroyObject {
    /// The object.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
}

/// Asks for signed evidence about a private key. The answer is `Data`, in DER.
#[derive(Clone, PartialEq, Message)]
pub struct AttestKey {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The verifier's nonce; see [`crate::limits::ATTESTATION_NONCE_BYTES`].
    #[prost(bytes = "vec", tag = "2")]
    pub nonce: Vec<u8>,
}

/// C_GetAttributeValue.
#[derive(PartialEq, Message)]
pub struct GetAttributes {
    /// The object.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The attributes' CKA_ numbers.
    #[prost(uint64, repeated, tag = "2")]
    pub kinds: Vec<u64>,
}

/// C_SetAttributeValue.
#[derive(PartialEq, Message)]
pub struct SetAttributes {
    /// The object.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The new values.
    #[prost(message, optional, tag = "2")]
    pub template: Option<Template>,
}

/// C_FindObjects: the handles above `after` that match, in order.
#[derive(PartialEq, Message)]
pub struct FindObjects {
    /// All of these must match; empty matches all.
    #[prost(message, optional, tag = "1")]
    pub template: Option<Template>,
    /// 0 to begin; then the last handle of the page before.
    #[prost(uint64, tag = "2")]
    pub after: u64,
    /// At most this many; see [`crate::limits::FIND_HANDLES_MAX`].
    #[prost(uint32, tag = "3")]
    pub max: u32,
    /// Attributes to bring with each object, CKA_ numbers; see [`crate::limits::FOUND_KINDS_MAX`].
    #[prost(uint64, repeated, tag = "4")]
    pub kinds: Vec<u64>,
}

/// A new object.
#[derive(PartialEq, Message)]
pub struct ObjectReply {
    /// Its handle.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
}

/// A new key pair.
#[derive(PartialEq, Message)]
pub struct PairReply {
    /// The public key's handle.
    #[prost(uint64, tag = "1")]
    pub public_handle: u64,
    /// The private key's handle.
    #[prost(uint64, tag = "2")]
    pub private_handle: u64,
}

/// One attribute's value or why there is none.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct AttributeReply {
    /// CKA_ number.
    #[prost(uint64, tag = "1")]
    pub kind: u64,
    /// CKR_OK, CKR_ATTRIBUTE_SENSITIVE or CKR_ATTRIBUTE_TYPE_INVALID.
    #[prost(uint64, tag = "2")]
    pub status: u64,
    /// The value; wiped when dropped.
    #[prost(bytes = "vec", tag = "3")]
    pub value: Vec<u8>,
}

/// Answer to [`GetAttributes`], in the request's order.
#[derive(PartialEq, Message)]
pub struct AttributesReply {
    /// One for each that was asked for.
    #[prost(message, repeated, tag = "1")]
    pub attributes: Vec<AttributeReply>,
}

/// Answer to [`FindObjects`].
#[derive(PartialEq, Message)]
pub struct FoundReply {
    /// Handles, rising.
    #[prost(uint64, repeated, tag = "1")]
    pub handles: Vec<u64>,
    /// Whether more may follow.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// The requested attributes of each object, in the order of `handles`; empty if none were requested.
    #[prost(message, repeated, tag = "3")]
    pub objects: Vec<FoundAttributes>,
}

/// Attributes of an object, as [`GetAttributes`] would answer for the kinds that were asked for.
#[derive(Clone, PartialEq, Message)]
pub struct FoundAttributes {
    /// For each kind: 0 if it has to be asked for by itself, 1 if the object has no such attribute
    /// (CKR_ATTRIBUTE_TYPE_INVALID), 2 if it may not be read (CKR_ATTRIBUTE_SENSITIVE), else 3 more than the value's
    /// length.
    #[prost(uint32, repeated, tag = "1")]
    pub lengths: Vec<u32>,
    /// The values, one after another.
    #[prost(bytes = "vec", tag = "2")]
    pub values: Vec<u8>,
}

/// An attribute's value or status, as a search returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known<'a> {
    /// The reply left it out.
    Unsaid,
    /// The object has no such attribute.
    Invalid,
    /// It may not be read.
    Sensitive,
    /// The value.
    Value(&'a [u8]),
}

impl FoundAttributes {
    /// Adds the answer for the next kind.
    pub fn push(&mut self, known: Known<'_>) {
        let length = match known {
            Known::Unsaid => 0,
            Known::Invalid => 1,
            Known::Sensitive => 2,
            Known::Value(value) => {
                self.values.extend_from_slice(value);
                value.len() as u32 + 3
            }
        };
        self.lengths.push(length);
    }

    /// The answer for the kind at a place of the request's list.
    #[must_use]
    pub fn at(&self, place: usize) -> Known<'_> {
        let before = self.lengths.iter().take(place);
        let start = before
            .fold(0_usize, |sum, &length| sum.saturating_add((length as usize).saturating_sub(3)));
        match self.lengths.get(place) {
            None | Some(0) => Known::Unsaid,
            Some(1) => Known::Invalid,
            Some(2) => Known::Sensitive,
            Some(&length) => {
                let end = start.saturating_add(length as usize - 3);
                self.values.get(start..end).map_or(Known::Unsaid, Known::Value)
            }
        }
    }

    /// Its approximate size in a reply.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        2 * self.lengths.len() + self.values.len() + 16
    }
}

secret_messages! {
    AttributeReply: value;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_is_answered_in_its_place() {
        let mut found = FoundAttributes::default();
        let answers = [
            Known::Value(b"label"),
            Known::Invalid,
            Known::Value(b""),
            Known::Sensitive,
            Known::Unsaid,
            Known::Value(b"x"),
        ];
        answers.into_iter().for_each(|answer| found.push(answer));
        for (place, answer) in answers.into_iter().enumerate() {
            assert_eq!(found.at(place), answer);
        }
        assert_eq!(found.at(answers.len()), Known::Unsaid);
    }

    #[test]
    fn lengths_that_lie_say_nothing() {
        let found = FoundAttributes { lengths: vec![u32::MAX, u32::MAX, 5, 1], values: vec![1; 3] };
        for place in 0..3 {
            assert_eq!(found.at(place), Known::Unsaid, "{place}");
        }
        assert_eq!(found.at(3), Known::Invalid);
    }
}
