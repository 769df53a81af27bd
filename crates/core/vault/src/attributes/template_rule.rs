//! The table's letters: the template rule of an attribute, by the object's origin.

use super::draft::CreationMethod;
use super::object_kind::ObjectKind;

/// The source of an attribute: one letter for each sort of object.
#[derive(Clone, Copy, Debug)]
pub struct AttributeSources {
    /// C_GenerateKeyPair: EC private, EC public, RSA private, RSA public, post-quantum private and
    /// public.
    pub pair: &'static [u8; 6],
    /// C_GenerateKey: AES, generic.
    pub generate: &'static [u8; 2],
    /// C_CreateObject: as `pair`, then AES, generic, certificate, data.
    pub create: &'static [u8; 10],
    /// C_UnwrapKey: EC private, RSA private, post-quantum private, AES, generic.
    pub unwrap: &'static [u8; 5],
    /// C_DeriveKey: AES, generic.
    pub derive: &'static [u8; 2],
}

const PAIR: [ObjectKind; 6] = [
    ObjectKind::EcPrivate,
    ObjectKind::EcPublic,
    ObjectKind::RsaPrivate,
    ObjectKind::RsaPublic,
    ObjectKind::PqPrivate,
    ObjectKind::PqPublic,
];
const SECRET: [ObjectKind; 2] = [ObjectKind::Aes, ObjectKind::Generic];
const ALL: [ObjectKind; 10] = [
    ObjectKind::EcPrivate,
    ObjectKind::EcPublic,
    ObjectKind::RsaPrivate,
    ObjectKind::RsaPublic,
    ObjectKind::PqPrivate,
    ObjectKind::PqPublic,
    ObjectKind::Aes,
    ObjectKind::Generic,
    ObjectKind::Certificate,
    ObjectKind::Data,
];
const UNWRAPPED: [ObjectKind; 5] = [
    ObjectKind::EcPrivate,
    ObjectKind::RsaPrivate,
    ObjectKind::PqPrivate,
    ObjectKind::Aes,
    ObjectKind::Generic,
];

/// A template's rights over an attribute: the letters of the columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TemplateRule {
    /// `-`
    Absent,
    /// `M`
    Mandatory,
    /// `y`, and `Y` with a default of true.
    Optional(bool),
    /// `t` and `f`.
    Only(bool),
    /// `T`
    True,
    /// `R`
    ByHsm,
}

impl AttributeSources {
    /// The rule for one sort of object; `Absent` if such an object can't be made this way.
    #[must_use]
    pub fn rule(&self, origin: CreationMethod, object_kind: ObjectKind) -> TemplateRule {
        let column = object_kind.column();
        let at = |object_kinds: &[ObjectKind], letters: &[u8]| {
            let place = object_kinds.iter().position(|&other| other == column);
            place.and_then(|place| letters.get(place)).copied()
        };
        let letter = match origin {
            _ if object_kind.is_domain_parameters() => at(&ALL, self.create),
            CreationMethod::GeneratePublic | CreationMethod::GeneratePrivate => {
                at(&PAIR, self.pair)
            }
            CreationMethod::Generate => at(&SECRET, self.generate),
            CreationMethod::Create => at(&ALL, self.create),
            CreationMethod::Unwrap => at(&UNWRAPPED, self.unwrap),
            CreationMethod::Derive => at(&SECRET, self.derive),
        };
        match letter {
            Some(b'M') => TemplateRule::Mandatory,
            Some(b'y') => TemplateRule::Optional(false),
            Some(b'Y') => TemplateRule::Optional(true),
            Some(b't') => TemplateRule::Only(true),
            Some(b'f') => TemplateRule::Only(false),
            Some(b'T') => TemplateRule::True,
            Some(b'R') => TemplateRule::ByHsm,
            _ => TemplateRule::Absent,
        }
    }

    /// The sorts that have the attribute, however they came to be.
    pub(super) const fn object_kinds(&self) -> u16 {
        present(&PAIR, self.pair)
            | present(&SECRET, self.generate)
            | present(&ALL, self.create)
            | present(&UNWRAPPED, self.unwrap)
            | present(&SECRET, self.derive)
    }
}

const fn present(object_kinds: &[ObjectKind], letters: &[u8]) -> u16 {
    let mut bits = 0;
    let mut at = 0;
    while at < letters.len() {
        if letters[at] != b'-' {
            bits |= object_kinds[at].bit();
        }
        at += 1;
    }
    bits
}
