//! The one table of key attributes: the CLI's name, PKCS#11's number, how the value is written, and its default. The
//! key JSON, `--attributes`, filters and help follow from it.
//!
//! Defaults are CloudHSM's for its CLI, which differ from PKCS#11's: they are sent with every new
//! key, so that a key is the same whatever the token's personality.

use cryptoki_sys::*;
use prost::Message as _;
use strongroom_crypto::{Curve, Scheme};
use strongroom_files::hex;
use strongroom_wire::message::{Attribute, Template};

use crate::error::{Error, Result, bail, usage};

/// How an attribute's value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueFormat {
    /// `true`, `false`.
    Flag,
    /// Text.
    Text,
    /// `0x…`; bytes that are not a hex number may be given as text.
    Identifier,
    /// `0x…`.
    Hex,
    /// `0x04…`: an uncompressed point, in PKCS#11 inside a DER OCTET STRING.
    Point,
    /// `secret-key`, `public-key`, `private-key`.
    Class,
    /// `aes`, `rsa`, `ec`, `generic-secret`.
    KeyType,
    /// `prime256v1`, …
    Curve,
    /// `ML-DSA-44`, …
    MlDsa,
    /// A number that follows from other attributes.
    Computed,
}

/// The kind of key that an attribute is sent for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    /// An AES key.
    Aes,
    /// A generic secret.
    Generic,
    /// A public key.
    Public,
    /// A private key.
    Private,
}

pub(crate) struct AttributeSpec {
    /// The CLI's name.
    pub(crate) name: &'static str,
    /// CKA_…; without meaning for [`ValueFormat::Computed`].
    pub(crate) cka: u64,
    /// How it is written.
    pub(crate) shape: ValueFormat,
    /// Whether `--attributes` takes it.
    pub(crate) settable: bool,
    /// The default, by [`KeyKind`]; `None` is left out of the template.
    defaults: [Option<bool>; 4],
}

const T: Option<bool> = Some(true);
const F: Option<bool> = Some(false);
const N: Option<bool> = None;

const fn row(name: &'static str, cka: u64, shape: ValueFormat, settable: bool) -> AttributeSpec {
    AttributeSpec { name, cka, shape, settable, defaults: [N; 4] }
}

const fn flag(name: &'static str, cka: u64, defaults: [Option<bool>; 4]) -> AttributeSpec {
    AttributeSpec { name, cka, shape: ValueFormat::Flag, settable: true, defaults }
}

/// In the order of the key JSON.
pub(crate) static ROWS: &[AttributeSpec] = &[
    row("key-type", CKA_KEY_TYPE, ValueFormat::KeyType, false),
    row("label", CKA_LABEL, ValueFormat::Text, true),
    row("id", CKA_ID, ValueFormat::Identifier, true),
    row("check-value", CKA_CHECK_VALUE, ValueFormat::Hex, false),
    row("class", CKA_CLASS, ValueFormat::Class, false),
    //                                                    aes gen pub prv
    flag("encrypt", CKA_ENCRYPT, /*                    */ [F, N, F, N]),
    flag("decrypt", CKA_DECRYPT, /*                    */ [F, N, N, F]),
    flag("token", CKA_TOKEN, /*                        */ [T, T, T, T]),
    row("always-sensitive", CKA_ALWAYS_SENSITIVE, ValueFormat::Flag, false),
    flag("derive", CKA_DERIVE, /*                      */ [F, F, F, F]),
    flag("destroyable", CKA_DESTROYABLE, /*            */ [T, T, T, T]),
    flag("extractable", CKA_EXTRACTABLE, /*            */ [T, T, N, T]),
    row("local", CKA_LOCAL, ValueFormat::Flag, false),
    flag("modifiable", CKA_MODIFIABLE, /*              */ [T, T, T, T]),
    row("never-extractable", CKA_NEVER_EXTRACTABLE, ValueFormat::Flag, false),
    flag("private", CKA_PRIVATE, /*                    */ [T, T, T, T]),
    row("mldsa-algorithm", CKA_PARAMETER_SET, ValueFormat::MlDsa, false),
    flag("sensitive", CKA_SENSITIVE, /*                */ [T, T, N, T]),
    flag("sign", CKA_SIGN, /*                          */ [T, T, N, F]),
    row("trusted", CKA_TRUSTED, ValueFormat::Flag, false),
    flag("unwrap", CKA_UNWRAP, /*                      */ [F, N, N, F]),
    flag("verify", CKA_VERIFY, /*                      */ [T, T, F, N]),
    flag("wrap", CKA_WRAP, /*                          */ [F, N, F, N]),
    flag("wrap-with-trusted", CKA_WRAP_WITH_TRUSTED, /**/ [F, F, N, F]),
    row("key-length-bytes", 0, ValueFormat::Computed, false),
    row("public-exponent", CKA_PUBLIC_EXPONENT, ValueFormat::Hex, false),
    row("modulus", CKA_MODULUS, ValueFormat::Hex, false),
    row("modulus-size-bits", 0, ValueFormat::Computed, false),
    row("ec-point", CKA_EC_POINT, ValueFormat::Point, false),
    row("curve", CKA_EC_PARAMS, ValueFormat::Curve, false),
];

/// Key classes, by name.
pub(crate) static CLASSES: &[(&str, u64)] = &[
    ("secret-key", CKO_SECRET_KEY),
    ("public-key", CKO_PUBLIC_KEY),
    ("private-key", CKO_PRIVATE_KEY),
];

/// Key types, by name.
pub(crate) static KEY_TYPES: &[(&str, u64)] = &[
    ("aes", CKK_AES),
    ("rsa", CKK_RSA),
    ("ec", CKK_EC),
    ("generic-secret", CKK_GENERIC_SECRET),
    ("des3", CKK_DES3),
    ("ml-dsa", CKK_ML_DSA),
    ("ml-kem", CKK_ML_KEM),
    ("slh-dsa", CKK_SLH_DSA),
    ("ec-edwards", CKK_EC_EDWARDS),
    ("ec-montgomery", CKK_EC_MONTGOMERY),
    ("bip32", strongroom_crypto::bip32::CKK_BIP32),
];

/// CKA_EC_PARAMS by the names of curves, Ed25519's too.
pub(crate) fn curve_params() -> impl Iterator<Item = (&'static str, &'static [u8])> {
    let ed25519 = Scheme::Ed25519;
    let others = ed25519.params().map(|params| (ed25519.name(), params));
    CURVES.iter().map(|(name, curve)| (*name, curve.params())).chain(others)
}

/// ML-DSA's parameter sets, by the names that CloudHSM takes.
pub(crate) static ML_DSA: &[(&str, u64)] =
    &[("ML-DSA-44", CKP_ML_DSA_44), ("ML-DSA-65", CKP_ML_DSA_65), ("ML-DSA-87", CKP_ML_DSA_87)];

/// Curves, by the names that CloudHSM takes; [`Curve::name`] is the one shown.
pub(crate) static CURVES: &[(&str, Curve)] = &[
    ("prime256v1", Curve::P256),
    ("secp256r1", Curve::P256),
    ("secp224r1", Curve::P224),
    ("secp384r1", Curve::P384),
    ("secp521r1", Curve::P521),
    ("secp256k1", Curve::Secp256k1),
    ("brainpoolP256r1", Curve::BrainpoolP256r1),
    ("brainpoolP384r1", Curve::BrainpoolP384r1),
    ("brainpoolP512r1", Curve::BrainpoolP512r1),
];

/// The row of a name.
pub(crate) fn find(name: &str) -> Result<&'static AttributeSpec> {
    ROWS.iter().find(|row| row.name == name).ok_or_else(|| {
        let names: Vec<_> = ROWS.iter().map(|row| row.name).collect();
        usage!("Unknown key attribute '{name}'. Expected one of: {}", names.join(", "))
    })
}

/// A CK_ULONG in wire form: eight bytes, little-endian.
pub(crate) fn ulong(value: u64) -> Vec<u8> {
    value.to_le_bytes().to_vec()
}

/// An attribute in wire form.
pub(crate) fn attribute(kind: u64, value: Vec<u8>) -> Attribute {
    Attribute { kind, value }
}

/// The attributes that say what a new key is.
pub(crate) fn class_and_type(class: u64, key_type: u64) -> [Attribute; 2] {
    [attribute(CKA_CLASS, ulong(class)), attribute(CKA_KEY_TYPE, ulong(key_type))]
}

/// The attributes that give a new RSA key pair its size and exponent.
pub(crate) fn rsa_parameters(modulus_bits: u64, public_exponent: u64) -> Vec<Attribute> {
    let exponent = public_exponent.to_be_bytes().into_iter().skip_while(|byte| *byte == 0);
    vec![
        attribute(CKA_MODULUS_BITS, ulong(modulus_bits)),
        attribute(CKA_PUBLIC_EXPONENT, exponent.collect()),
    ]
}

impl AttributeSpec {
    /// Parses a user's text into PKCS#11's form.
    pub(crate) fn parse(&self, text: &str) -> Result<Vec<u8>> {
        let wrong = |what: &str| usage!("Attribute {}: '{text}' is not {what}", self.name);
        let named = |table: &[(&str, u64)]| {
            let names: Vec<_> = table.iter().map(|(name, _)| *name).collect();
            table
                .iter()
                .find(|(name, _)| *name == text)
                .map(|(_, number)| ulong(*number))
                .ok_or_else(|| wrong(&format!("one of {}", names.join(", "))))
        };
        match self.shape {
            ValueFormat::Flag => match text {
                "true" => Ok(vec![1]),
                "false" => Ok(vec![0]),
                _ => Err(wrong("true or false")),
            },
            ValueFormat::Text => Ok(text.as_bytes().to_vec()),
            ValueFormat::Identifier => {
                Ok(from_hex(text).unwrap_or_else(|| text.as_bytes().to_vec()))
            }
            ValueFormat::Hex => from_hex(text).ok_or_else(|| wrong("hexadecimal (0x…)")),
            ValueFormat::Point => from_hex(text)
                .map(|point| crate::ec_point::encode(&point))
                .ok_or_else(|| wrong("hexadecimal (0x…)")),
            ValueFormat::Class => named(CLASSES),
            ValueFormat::KeyType => named(KEY_TYPES),
            ValueFormat::MlDsa => named(ML_DSA),
            ValueFormat::Curve => curve_params()
                .find(|(name, _)| *name == text)
                .map(|(_, params)| params.to_vec())
                .ok_or_else(|| wrong("the name of a supported curve")),
            ValueFormat::Computed => text.parse().map(ulong).map_err(|_| wrong("a number")),
        }
    }
}

/// `name=value` of `--attributes`.
#[derive(Clone)]
pub(crate) struct AttributeAssignment(pub(crate) Attribute);

impl std::str::FromStr for AttributeAssignment {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (name, value) = text.split_once('=').ok_or_else(|| {
            usage!("Invalid attribute '{text}': expected KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE")
        })?;
        if name == "derive-template" {
            return nested_template(CKA_DERIVE_TEMPLATE, value).map(Self);
        }
        let row = find(name)?;
        if !row.settable {
            bail!("Attribute {name} cannot be set when a key is created");
        }
        Ok(Self(attribute(row.cka, row.parse(value)?)))
    }
}

/// Parses a change for `key set-attribute`: any attribute by its name (the HSM says which may change), and the
/// templates of wrapping keys, whose value is a list of assignments.
pub(crate) fn change(name: &str, value: &str) -> Result<Attribute> {
    match name {
        "wrap-template" => nested_template(CKA_WRAP_TEMPLATE, value),
        "unwrap-template" => nested_template(CKA_UNWRAP_TEMPLATE, value),
        "derive-template" => nested_template(CKA_DERIVE_TEMPLATE, value),
        _ => {
            let row = find(name)?;
            Ok(attribute(row.cka, row.parse(value)?))
        }
    }
}

/// An attribute whose value is a template, written as assignments between blanks.
fn nested_template(kind: u64, value: &str) -> Result<Attribute> {
    let parts = value.split_whitespace().map(str::parse::<AttributeAssignment>);
    let attributes = parts.map(|part| Ok(part?.0)).collect::<Result<_>>()?;
    Ok(attribute(kind, Template { attributes }.encode_to_vec()))
}

/// The template of a new key: the defaults of its kind, its label, then the caller's attributes, which win. A usage
/// that the kind does not know (as `verify` of a private key) and that is set to `false` is left out: it is false
/// already, and the HSM would refuse the name.
pub(crate) fn template(
    kind: KeyKind,
    label: &str,
    session: bool,
    assignments: &[AttributeAssignment],
) -> Vec<Attribute> {
    let mut values: Vec<(u64, Vec<u8>)> = vec![(CKA_LABEL, label.as_bytes().to_vec())];
    let mut set = |cka: u64, value: Vec<u8>| match values.iter_mut().find(|(k, _)| *k == cka) {
        Some((_, old)) => *old = value,
        None => values.push((cka, value)),
    };
    for row in ROWS {
        if let Some(on) = row.defaults[kind as usize] {
            set(row.cka, vec![u8::from(on)]);
        }
    }
    if session {
        set(CKA_TOKEN, vec![0]);
    }
    for AttributeAssignment(Attribute { kind: cka, value }) in assignments {
        let applies = ROWS.iter().any(|row| {
            row.cka == *cka
                && (row.shape != ValueFormat::Flag || row.defaults[kind as usize].is_some())
        });
        if applies || value != &[0] {
            set(*cka, value.clone());
        }
    }
    values.into_iter().map(|(cka, value)| attribute(cka, value)).collect()
}

/// The template of a derived key, which must leave room for what the key inherits.
pub(crate) fn template_without_defaults(
    label: &str,
    session: bool,
    assignments: &[AttributeAssignment],
) -> Vec<Attribute> {
    let is_given = |kind| {
        [CKA_LABEL, CKA_TOKEN].contains(&kind) || assignments.iter().any(|it| it.0.kind == kind)
    };
    let mut template = template(KeyKind::Private, label, session, assignments);
    template.retain(|attribute| is_given(attribute.kind));
    template
}

/// `0x…`, an even number of digits or not, as bytes; `None` if the text is something else.
pub(crate) fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"))?;
    let padded = if digits.len() % 2 == 1 { format!("0{digits}") } else { digits.to_owned() };
    strongroom_files::from_hex(&padded)
}

/// A number in decimal, or in hexadecimal after `0x`.
pub(crate) fn parse_number(text: &str) -> Option<u64> {
    text.strip_prefix("0x").map_or_else(|| text.parse(), |hex| u64::from_str_radix(hex, 16)).ok()
}

/// `0x` and the bytes in lower case.
pub(crate) fn to_hex(bytes: &[u8]) -> String {
    format!("0x{}", hex(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(template: &[Attribute], cka: u64) -> Option<&[u8]> {
        template.iter().find(|a| a.kind == cka).map(|a| a.value.as_slice())
    }

    #[test]
    fn the_json_order_is_cloudhsms() {
        let names: Vec<_> = ROWS.iter().map(|row| row.name).collect();
        assert_eq!(
            names.join(","),
            "key-type,label,id,check-value,class,encrypt,decrypt,token,always-sensitive,derive,\
             destroyable,extractable,local,modifiable,never-extractable,private,mldsa-algorithm,sensitive,\
             sign,trusted,unwrap,verify,wrap,wrap-with-trusted,key-length-bytes,public-exponent,\
             modulus,modulus-size-bits,ec-point,curve"
        );
    }

    #[test]
    fn a_new_aes_key_signs_and_stays_and_a_new_private_key_does_nothing_unasked() {
        let aes = template(KeyKind::Aes, "a", false, &[]);
        assert_eq!(value(&aes, CKA_SIGN), Some(&[1][..]));
        assert_eq!(value(&aes, CKA_ENCRYPT), Some(&[0][..]));
        assert_eq!(value(&aes, CKA_TOKEN), Some(&[1][..]));
        let private = template(KeyKind::Private, "p", false, &[]);
        assert_eq!(value(&private, CKA_SIGN), Some(&[0][..]));
        assert_eq!(value(&private, CKA_EXTRACTABLE), Some(&[1][..]));
        assert_eq!(value(&private, CKA_VERIFY), None);
    }

    #[test]
    fn what_the_caller_sets_wins() {
        let set: Vec<AttributeAssignment> =
            ["sign=true", "extractable=false", "id=0x0102", "verify=false"]
                .iter()
                .map(|text| text.parse().ok().unwrap())
                .collect();
        let made = template(KeyKind::Private, "p", true, &set);
        assert_eq!(value(&made, CKA_SIGN), Some(&[1][..]));
        assert_eq!(value(&made, CKA_EXTRACTABLE), Some(&[0][..]));
        assert_eq!(value(&made, CKA_ID), Some(&[1, 2][..]));
        assert_eq!(value(&made, CKA_TOKEN), Some(&[0][..]));
        assert_eq!(value(&made, CKA_VERIFY), None, "false already, and not a private key's");
    }

    #[test]
    fn an_attribute_that_the_hsm_sets_is_refused_by_name() {
        for text in ["local=true", "trusted=true", "colour=red", "sign", "sign=yes"] {
            assert!(text.parse::<AttributeAssignment>().is_err(), "{text}");
        }
    }

    #[test]
    fn hex_is_read_back_as_written() {
        assert_eq!(from_hex("0xabc"), Some(vec![0x0a, 0xbc]));
        assert_eq!(from_hex(&to_hex(&[0, 255, 16])), Some(vec![0, 255, 16]));
        for bad in ["abc", "0xg0", "0x+1", "0x1é"] {
            assert_eq!(from_hex(bad), None, "{bad}");
        }
    }
}
