//! The one table of attributes: their types, their objects, and the rules for setting and changing them.
//!
//! Columns are one letter for each sort of object, in the order that AWS's guide has them (CloudHSM User Guide,
//! "Interpreting key attributes"), so that a row can be compared with its row there. If a program that works with other
//! tokens would break on AWS's refusal, and no key would be less safe, the row is wider than AWS's.
//!
//! | letter | a template … |
//! |---|---|
//! | `-` | must not name it: objects of this sort don't have it (`CK_FALSE` for a boolean is ignored) |
//! | `M` | must give it |
//! | `y` | may give it; without: false, zero, empty |
//! | `Y` | may give it; without: true |
//! | `t` | may only say true, which it is anyway |
//! | `f` | may only say false, which it is anyway |
//! | `T` | may give any value; it is true all the same |
//! | `R` | must not give it: the HSM does |

use cryptoki_sys::*;

use super::bip32::*;
use super::draft::CreationMethod;
pub use super::object_kind::ObjectKind;
pub use super::template_rule::{AttributeSources, TemplateRule};
pub use super::value::ValueType;
use super::{Attribute, finite_field, softhsm2};
use crate::{AttributeFlags, Personality, Refusal};

/// An attribute's storage place, which decides how it is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttributeStorage {
    /// [`crate::ObjectMetadata::class`].
    Class,
    /// [`crate::ObjectMetadata::key_type`].
    Type,
    /// A bit of [`crate::ObjectMetadata::flags`].
    Flag(AttributeFlags),
    /// [`crate::ObjectMetadata::label`].
    Label,
    /// [`crate::ObjectMetadata::cka_id`].
    Id,
    /// [`crate::ObjectMetadata::size_bits`], as it is.
    Bits,
    /// [`crate::ObjectMetadata::size_bits`], in bytes.
    Bytes,
    /// [`crate::ObjectMetadata::check_value`].
    CheckValue,
    /// [`crate::ObjectMetadata::generated_by`].
    GeneratedBy,
    /// The object's handle as text.
    Identity,
    /// [`crate::ObjectMetadata::more`].
    More,
    /// In the sealed body, for all who may see the object.
    Public,
    /// In the sealed body, and read only if the key is neither sensitive nor unextractable (PKCS#11 v3.1, section 4.9,
    /// footnote 7).
    Secret,
}

/// How an attribute may change after the object's creation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutability {
    /// Not at all.
    Never,
    /// It may change freely.
    Free,
    /// In any way until the key is trusted, then by an admin only: else an owner could make a
    /// trusted wrapping key decrypt what it wrapped.
    UntilTrusted,
    /// From false to true.
    OnlyOn,
    /// From true to false.
    OnlyOff,
    /// Only an admin may change it.
    ByAdmin,
}

/// One attribute.
#[derive(Clone, Copy, Debug)]
pub struct AttributeSpec {
    /// CKA_ number.
    pub kind: u64,
    /// PKCS#11's name.
    pub name: &'static str,
    /// CloudHSM CLI's name; empty if it has none.
    pub cli_name: &'static str,
    /// Its value's type.
    pub value_type: ValueType,
    /// Where it is kept.
    pub storage: AttributeStorage,
    /// How it changes.
    pub mutability: Mutability,
    /// Its source in personality `cloudhsm`.
    pub cloudhsm: AttributeSources,
    /// Its source in personality `token`.
    pub token: AttributeSources,
    /// Its source in personality `softhsm2`.
    pub softhsm2: AttributeSources,
    /// The sorts that have it, as bits.
    object_kinds: u16,
}

impl AttributeSpec {
    /// A public, fixed attribute whose rules are in [`finite_field`].
    pub(super) const fn without_columns(
        kind: u64,
        name: &'static str,
        value_type: ValueType,
    ) -> Self {
        let absent = uses(b"------", b"--", b"----------", b"-----", b"--");
        Self {
            kind,
            name,
            cli_name: "",
            value_type,
            storage: Public,
            mutability: Mutability::Never,
            cloudhsm: absent,
            token: absent,
            softhsm2: absent,
            object_kinds: 0,
        }
    }

    /// Its source.
    #[must_use]
    pub fn uses(&self, personality: Personality) -> &AttributeSources {
        match personality {
            Personality::CloudHsm => &self.cloudhsm,
            Personality::Token => &self.token,
            Personality::SoftHsm2 => &self.softhsm2,
        }
    }

    /// The template rule for this sort and origin.
    #[must_use]
    pub fn rule(
        &self,
        personality: Personality,
        origin: CreationMethod,
        object_kind: ObjectKind,
    ) -> TemplateRule {
        if let Some(rule) = finite_field::rule(self.kind, origin, object_kind) {
            return rule;
        }
        match self.uses(personality).rule(origin, object_kind) {
            TemplateRule::Mandatory
                if self.kind == CKA_VALUE_LEN && object_kind == ObjectKind::OneLength =>
            {
                TemplateRule::Optional(false)
            }
            _ if self.kind == CKA_SEED && object_kind == ObjectKind::SlhPrivate => {
                TemplateRule::Absent
            }
            TemplateRule::Optional(_)
                if self.kind == CKA_VALUE && object_kind == ObjectKind::SlhPrivate =>
            {
                TemplateRule::Mandatory
            }
            rule => rule,
        }
    }

    /// Checks a value's form and length.
    pub(super) fn check(
        &self,
        personality: Personality,
        attribute: &Attribute,
    ) -> Result<(), Refusal> {
        if personality == Personality::SoftHsm2
            && softhsm2::is_lenient(self.value_type, &attribute.value)
        {
            return Ok(());
        }
        self.value_type.check(attribute, self.name)
    }

    /// Whether objects of this sort have it.
    #[must_use]
    pub fn is_of(&self, object_kind: ObjectKind) -> bool {
        if let Some(rule) = finite_field::rule(self.kind, CreationMethod::Create, object_kind) {
            return rule != TemplateRule::Absent;
        }
        self.object_kinds & object_kind.bit() != 0
            && !(self.kind == CKA_SEED && object_kind == ObjectKind::SlhPrivate)
    }
}

/// The row of an attribute; `None` for one that is not known.
#[must_use]
pub fn find(kind: u64) -> Option<&'static AttributeSpec> {
    let at = TABLE.binary_search_by_key(&kind, |row| row.kind).ok()?;
    TABLE.get(at)
}

/// As [`find`], with the rows that only this sort of object has.
#[must_use]
pub fn find_for(object_kind: ObjectKind, kind: u64) -> Option<&'static AttributeSpec> {
    find(kind).or_else(|| own_rows(object_kind).iter().find(|row| row.kind == kind))
}

/// The rows that a sort of object has beyond [`TABLE`].
pub(super) fn own_rows(object_kind: ObjectKind) -> &'static [AttributeSpec] {
    if object_kind.is_finite_field() { &finite_field::ROWS } else { &[] }
}

/// The row of an attribute by CloudHSM CLI's name or PKCS#11's.
#[must_use]
pub fn find_by_name(name: &str) -> Option<&'static AttributeSpec> {
    let named = |row: &&AttributeSpec| {
        row.name == name || (!row.cli_name.is_empty() && row.cli_name == name)
    };
    TABLE.iter().find(named)
}

pub(super) const fn uses(
    pair: &'static [u8; 6],
    generate: &'static [u8; 2],
    create: &'static [u8; 10],
    unwrap: &'static [u8; 5],
    derive: &'static [u8; 2],
) -> AttributeSources {
    AttributeSources { pair, generate, create, unwrap, derive }
}

macro_rules! table {
    ($($kind:ident $cli:literal $value_type:ident $place:expr, $mutability:ident,
       [$p1:literal $g1:literal $c1:literal $u1:literal $d1:literal]
       $([$p2:literal $g2:literal $c2:literal $u2:literal $d2:literal])?;)+) => {
        /// All attributes, by rising number.
        pub static TABLE: &[AttributeSpec] = &[$({
            let cloudhsm = uses($p1, $g1, $c1, $u1, $d1);
            // One column serves both personalities if there is no second.
            let token = cloudhsm;
            $(let token = { let _ = token; uses($p2, $g2, $c2, $u2, $d2) };)?
            AttributeSpec {
                kind: $kind,
                name: stringify!($kind),
                cli_name: $cli,
                value_type: ValueType::$value_type,
                storage: $place,
                mutability: Mutability::$mutability,
                cloudhsm,
                token,
                softhsm2: softhsm2::sources($kind, token),
                object_kinds: cloudhsm.object_kinds() | token.object_kinds(),
            }
        },)+];
    };
}

use AttributeStorage::{
    Bits, Bytes, CheckValue, Class, Flag, GeneratedBy, Id, Identity, Label, More, Public, Secret,
    Type,
};

// Each row: number, CLI's name, form, place, changing, then [pair generate create unwrap derive] for `cloudhsm`, and
// for `token` if it differs. The second has usages true, CKA_DERIVE false, CKA_SENSITIVE true, and CKA_EXTRACTABLE false
// but for unwrapped keys, where the standard has it true (PKCS#11 v3.1, 5.18.4). `softhsm2.rs` has that personality's.
table! {
    CKA_CLASS "class" Number Class, Never,
        [b"yyyyyy" b"yy" b"MMMMMMMMMM" b"MMMMM" b"MM"];
    CKA_TOKEN "token" Boolean Flag(AttributeFlags::TOKEN), Never,
        [b"yyyyyy" b"yy" b"yyyyyyyyYy" b"yyyyy" b"yy"]
        [b"yyyyyy" b"yy" b"yyyyyyyyyy" b"yyyyy" b"yy"];
    CKA_PRIVATE "private" Boolean Flag(AttributeFlags::PRIVATE), Never,
        // pkcs11-tool gives CK_FALSE for secret keys unless it is told otherwise; they stay private.
        [b"tYtYtY" b"TT" b"tYtYtYTTyY" b"tttTT" b"TT"]
        [b"YyYyYy" b"YY" b"YyYyYyYYyy" b"YYYYY" b"YY"];
    CKA_LABEL "label" Bytes Label, Free,
        [b"yyyyyy" b"yy" b"yyyyyyyyyy" b"yyyyy" b"yy"];
    CKA_UNIQUE_ID "" Bytes Identity, Never,
        [b"RRRRRR" b"RR" b"RRRRRRRRRR" b"RRRRR" b"RR"];
    CKA_APPLICATION "" Bytes More, Free,
        [b"------" b"--" b"---------y" b"-----" b"--"];
    CKA_VALUE "value" Bytes Secret, Never,
        [b"------" b"--" b"M---yMMMMy" b"-----" b"--"];
    CKA_OBJECT_ID "" Bytes More, Free,
        [b"------" b"--" b"---------y" b"-----" b"--"];
    CKA_CERTIFICATE_TYPE "" Number Type, Never,
        [b"------" b"--" b"--------M-" b"-----" b"--"];
    CKA_ISSUER "" Bytes More, Free,
        [b"------" b"--" b"--------y-" b"-----" b"--"];
    CKA_SERIAL_NUMBER "" Bytes More, Free,
        [b"------" b"--" b"--------y-" b"-----" b"--"];
    CKA_TRUSTED "trusted" Boolean Flag(AttributeFlags::TRUSTED), ByAdmin,
        [b"-y-y-y" b"yy" b"-y-y-yyyy-" b"---yy" b"yy"];
    CKA_CERTIFICATE_CATEGORY "" Number More, Never,
        [b"------" b"--" b"--------y-" b"-----" b"--"];
    CKA_JAVA_MIDP_SECURITY_DOMAIN "" Number More, Never,
        [b"------" b"--" b"--------y-" b"-----" b"--"];
    CKA_URL "" Bytes More, Never,
        [b"------" b"--" b"--------y-" b"-----" b"--"];
    CKA_HASH_OF_SUBJECT_PUBLIC_KEY "" Bytes More, Never,
        [b"------" b"--" b"--------y-" b"-----" b"--"];
    CKA_HASH_OF_ISSUER_PUBLIC_KEY "" Bytes More, Never,
        [b"------" b"--" b"--------y-" b"-----" b"--"];
    CKA_NAME_HASH_ALGORITHM "" Number More, Never,
        [b"------" b"--" b"--------y-" b"-----" b"--"];
    CKA_CHECK_VALUE "check-value" Bytes CheckValue, Never,
        [b"RRRR--" b"RR" b"RRRR--RRR-" b"RR-RR" b"RR"];
    CKA_KEY_TYPE "key-type" Number Type, Never,
        [b"yyyyyy" b"yy" b"MMMMMMMM--" b"MMMMM" b"MM"];
    CKA_SUBJECT "" Bytes More, Free,
        [b"yyyyyy" b"--" b"yyyyyy--M-" b"yyy--" b"--"];
    CKA_ID "id" Bytes Id, Free,
        [b"yyyyyy" b"yy" b"yyyyyyyyy-" b"yyyyy" b"yy"];
    CKA_SENSITIVE "sensitive" Boolean Flag(AttributeFlags::SENSITIVE), OnlyOn,
        [b"t-t-t-" b"YY" b"Y-Y-Y-YY--" b"YYYYY" b"tt"]
        [b"Y-Y-Y-" b"YY" b"Y-Y-Y-YY--" b"YYYYY" b"YY"];
    CKA_ENCRYPT "encrypt" Boolean Flag(AttributeFlags::ENCRYPT), UntilTrusted,
        [b"-y-y--" b"yy" b"-y-y--yy--" b"---yy" b"yy"]
        [b"-Y-Y--" b"YY" b"-Y-Y--YY--" b"---YY" b"YY"];
    CKA_DECRYPT "decrypt" Boolean Flag(AttributeFlags::DECRYPT), UntilTrusted,
        [b"y-y---" b"yy" b"y-y---yy--" b"yy-yy" b"yy"]
        [b"Y-Y---" b"YY" b"Y-Y---YY--" b"YY-YY" b"YY"];
    CKA_WRAP "wrap" Boolean Flag(AttributeFlags::WRAP), UntilTrusted,
        [b"-y-y--" b"yy" b"-y-y--yy--" b"---yy" b"yy"]
        [b"-Y-Y--" b"YY" b"-Y-Y--YY--" b"---YY" b"YY"];
    CKA_UNWRAP "unwrap" Boolean Flag(AttributeFlags::UNWRAP), UntilTrusted,
        [b"y-y---" b"yy" b"y-y---yy--" b"yy-yy" b"yy"]
        [b"Y-Y---" b"YY" b"Y-Y---YY--" b"YY-YY" b"YY"];
    CKA_SIGN "sign" Boolean Flag(AttributeFlags::SIGN), UntilTrusted,
        [b"y-y-y-" b"YY" b"y-y-y-yy--" b"yyyyy" b"yy"]
        [b"Y-Y-Y-" b"YY" b"Y-Y-Y-YY--" b"YYYYY" b"YY"];
    CKA_SIGN_RECOVER "" Boolean Flag(AttributeFlags::SIGN_RECOVER), UntilTrusted,
        [b"y-y---" b"--" b"y-y-------" b"yy---" b"--"];
    CKA_VERIFY "verify" Boolean Flag(AttributeFlags::VERIFY), UntilTrusted,
        [b"-y-y-y" b"YY" b"-y-y-yyy--" b"---yy" b"yy"]
        [b"-Y-Y-Y" b"YY" b"-Y-Y-YYY--" b"---YY" b"YY"];
    CKA_VERIFY_RECOVER "" Boolean Flag(AttributeFlags::VERIFY_RECOVER), UntilTrusted,
        [b"-y-y--" b"--" b"-y-y------" b"-----" b"--"];
    CKA_DERIVE "derive" Boolean Flag(AttributeFlags::DERIVE), UntilTrusted,
        [b"yyyy--" b"yy" b"yyyy--yy--" b"yy-yy" b"yy"];
    CKA_START_DATE "" Date More, Free,
        [b"yyyyyy" b"yy" b"yyyyyyyyy-" b"yyyyy" b"yy"];
    CKA_END_DATE "" Date More, Free,
        [b"yyyyyy" b"yy" b"yyyyyyyyy-" b"yyyyy" b"yy"];
    CKA_MODULUS "modulus" Bytes Public, Never,
        [b"------" b"--" b"--MM------" b"-R---" b"--"];
    CKA_MODULUS_BITS "modulus-size-bits" Number Bits, Never,
        [b"---M--" b"--" b"---R------" b"-----" b"--"];
    CKA_PUBLIC_EXPONENT "public-exponent" Bytes Public, Never,
        [b"---y--" b"--" b"--MM------" b"-R---" b"--"];
    CKA_PRIVATE_EXPONENT "" Bytes Secret, Never,
        [b"------" b"--" b"--M-------" b"-----" b"--"];
    CKA_PRIME_1 "" Bytes Secret, Never,
        [b"------" b"--" b"--y-------" b"-----" b"--"];
    CKA_PRIME_2 "" Bytes Secret, Never,
        [b"------" b"--" b"--y-------" b"-----" b"--"];
    CKA_EXPONENT_1 "" Bytes Secret, Never,
        [b"------" b"--" b"--y-------" b"-----" b"--"];
    CKA_EXPONENT_2 "" Bytes Secret, Never,
        [b"------" b"--" b"--y-------" b"-----" b"--"];
    CKA_COEFFICIENT "" Bytes Secret, Never,
        [b"------" b"--" b"--y-------" b"-----" b"--"];
    CKA_PUBLIC_KEY_INFO "" Bytes Public, Never,
        [b"RRRRRR" b"--" b"yyyyyy--y-" b"yyy--" b"--"];
    CKA_VALUE_LEN "key-length-bytes" Number Bytes, Never,
        [b"------" b"MM" b"------yy--" b"---yy" b"MM"]
        [b"------" b"MM" b"------yy--" b"---yy" b"yy"];
    CKA_EXTRACTABLE "extractable" Boolean Flag(AttributeFlags::EXTRACTABLE), OnlyOff,
        [b"Y-Y-Y-" b"YY" b"Y-Y-Y-YY--" b"YYYYY" b"YY"]
        [b"y-y-y-" b"yy" b"y-y-y-yy--" b"YYYYY" b"yy"];
    CKA_LOCAL "local" Boolean Flag(AttributeFlags::LOCAL), Never,
        [b"RRRRRR" b"RR" b"RRRRRRRR--" b"RRRRR" b"RR"];
    CKA_NEVER_EXTRACTABLE "never-extractable" Boolean Flag(AttributeFlags::NEVER_EXTRACTABLE), Never,
        [b"R-R-R-" b"RR" b"R-R-R-RR--" b"RRRRR" b"RR"];
    CKA_ALWAYS_SENSITIVE "always-sensitive" Boolean Flag(AttributeFlags::ALWAYS_SENSITIVE), Never,
        [b"R-R-R-" b"RR" b"R-R-R-RR--" b"RRRRR" b"RR"];
    CKA_KEY_GEN_MECHANISM "" Number GeneratedBy, Never,
        [b"RRRRRR" b"RR" b"RRRRRRRR--" b"RRRRR" b"RR"];
    CKA_MODIFIABLE "modifiable" Boolean Flag(AttributeFlags::MODIFIABLE), OnlyOff,
        [b"YYYYYY" b"YY" b"YYYYYYYYYY" b"YYYYY" b"YY"];
    CKA_COPYABLE "" Boolean Flag(AttributeFlags::COPYABLE), OnlyOff,
        [b"YYYYYY" b"YY" b"YYYYYYYYYY" b"YYYYY" b"YY"];
    CKA_DESTROYABLE "destroyable" Boolean Flag(AttributeFlags::DESTROYABLE), OnlyOff,
        [b"YYYYYY" b"YY" b"YYYYYYYYYY" b"YYYYY" b"YY"];
    CKA_EC_PARAMS "curve" Bytes Public, Never,
        [b"-M----" b"--" b"MM--------" b"R----" b"--"];
    CKA_EC_POINT "ec-point" Bytes Public, Never,
        [b"------" b"--" b"RM--------" b"R----" b"--"];
    CKA_ALWAYS_AUTHENTICATE "" Boolean Flag(AttributeFlags::ALWAYS_AUTHENTICATE), Never,
        [b"f-f-f-" b"--" b"f-f-f-----" b"fff--" b"--"]
        [b"y-y-y-" b"--" b"y-y-y-----" b"yyy--" b"--"];
    CKA_WRAP_WITH_TRUSTED "wrap-with-trusted" Boolean Flag(AttributeFlags::WRAP_WITH_TRUSTED), OnlyOn,
        [b"y-y-y-" b"yy" b"y-y-y-yy--" b"yyyyy" b"yy"];
    CKA_PARAMETER_SET "parameter-set" Number Public, Never,
        [b"----yM" b"--" b"----MM----" b"--R--" b"--"];
    CKA_ENCAPSULATE "encapsulate" Boolean Flag(AttributeFlags::ENCAPSULATE), UntilTrusted,
        [b"-----y" b"--" b"-----y----" b"-----" b"--"]
        [b"-----Y" b"--" b"-----Y----" b"-----" b"--"];
    CKA_DECAPSULATE "decapsulate" Boolean Flag(AttributeFlags::DECAPSULATE), UntilTrusted,
        [b"----y-" b"--" b"----y-----" b"--y--" b"--"]
        [b"----Y-" b"--" b"----Y-----" b"--Y--" b"--"];
    // Mandatory: a key without it could not be kept.
    CKA_SEED "" Bytes Secret, Never,
        [b"------" b"--" b"----M-----" b"-----" b"--"];
    CKA_WRAP_TEMPLATE "wrap-template" Template More, UntilTrusted,
        [b"-y-y--" b"yy" b"-y-y--yy--" b"---yy" b"yy"];
    CKA_UNWRAP_TEMPLATE "unwrap-template" Template More, UntilTrusted,
        [b"y-y---" b"yy" b"y-y---yy--" b"yy-yy" b"yy"];
    CKA_DERIVE_TEMPLATE "derive-template" Template More, Never,
        [b"y-y---" b"yy" b"y-y---yy--" b"yy-yy" b"yy"];
    CKA_ALLOWED_MECHANISMS "" Mechanisms More, Never,
        [b"yyyyyy" b"yy" b"yyyyyyyy--" b"yyyyy" b"yy"];
    // Only keys of type CKK_BIP32 have the rest. Their derivation follows the column of pairs.
    CKA_BIP32_CHAIN_CODE "" Bytes Public, Never,
        [b"RR----" b"--" b"yy--------" b"-----" b"--"];
    CKA_BIP32_VERSION_BYTES "" Bytes Public, Never,
        [b"yy----" b"--" b"yy--------" b"-----" b"--"];
    CKA_BIP32_CHILD_INDEX "" Number Public, Never,
        [b"RR----" b"--" b"yy--------" b"-----" b"--"];
    CKA_BIP32_CHILD_DEPTH "" Number Public, Never,
        [b"RR----" b"--" b"yy--------" b"-----" b"--"];
    CKA_BIP32_ID "" Bytes Public, Never,
        [b"RR----" b"--" b"RR--------" b"-----" b"--"];
    CKA_BIP32_FINGERPRINT "" Bytes Public, Never,
        [b"RR----" b"--" b"RR--------" b"-----" b"--"];
    CKA_BIP32_PARENT_FINGERPRINT "" Bytes Public, Never,
        [b"RR----" b"--" b"yy--------" b"-----" b"--"];
    CKA_STRONGROOM_XPUB "xpub" Bytes Public, Never,
        [b"-R----" b"--" b"-y--------" b"-----" b"--"];
    CKA_STRONGROOM_ANCESTORS "" Bytes More, Never,
        [b"R-----" b"--" b"R---------" b"-----" b"--"];
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_found_by_number_and_name() {
        assert!(TABLE.is_sorted_by(|one, two| one.kind < two.kind));
        for row in TABLE {
            assert_eq!(find(row.kind).map(|found| found.kind), Some(row.kind));
            assert_eq!(find_by_name(row.name).map(|found| found.kind), Some(row.kind));
            if !row.cli_name.is_empty() {
                assert_eq!(find_by_name(row.cli_name).map(|found| found.kind), Some(row.kind));
            }
        }
        assert!(find(CKA_VENDOR_DEFINED).is_none());
        assert!(find_by_name("").is_none());
    }

    #[test]
    fn every_letter_is_one_that_the_legend_has() {
        for row in TABLE {
            for uses in [row.cloudhsm, row.token, row.softhsm2] {
                let letters =
                    [&uses.pair[..], uses.generate, uses.create, uses.unwrap, uses.derive].concat();
                for letter in letters {
                    assert!(b"-MyYtfTR".contains(&letter), "{}: {}", row.name, letter as char);
                    // A default or a fixed value is a boolean's.
                    let boolean = b"YtfT".contains(&letter);
                    assert!(!boolean || row.value_type == ValueType::Boolean, "{}", row.name);
                }
            }
        }
    }

    #[test]
    fn each_flag_has_one_row_and_none_is_without() {
        let mut seen = 0;
        for row in TABLE {
            if let AttributeStorage::Flag(flag) = row.storage {
                assert_eq!(seen & flag.0, 0, "{}", row.name);
                assert_eq!(row.value_type, ValueType::Boolean, "{}", row.name);
                seen |= flag.0;
            }
        }
        assert_eq!(seen, AttributeFlags::ALL.0);
    }

    #[test]
    fn key_material_is_never_optional_to_protect() {
        for row in TABLE.iter().filter(|row| row.storage == AttributeStorage::Secret) {
            assert_eq!(row.mutability, Mutability::Never, "{}", row.name);
            for object_kind in [ObjectKind::EcPublic, ObjectKind::RsaPublic] {
                assert!(!row.is_of(object_kind), "{}", row.name);
            }
            for origin in
                [CreationMethod::Generate, CreationMethod::GeneratePrivate, CreationMethod::Unwrap]
            {
                for object_kind in [
                    ObjectKind::Aes,
                    ObjectKind::Generic,
                    ObjectKind::EcPrivate,
                    ObjectKind::RsaPrivate,
                    ObjectKind::PqPrivate,
                ] {
                    let rule = row.cloudhsm.rule(origin, object_kind);
                    assert_eq!(rule, TemplateRule::Absent, "{}", row.name);
                }
            }
        }
    }
}
