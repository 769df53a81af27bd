//! One object on its way into the cluster.

use std::collections::BTreeMap;

use cryptoki_sys::*;
use der::asn1::AnyRef;
use der::{Decode as _, Encode as _, Tag};
use strongroom_crypto::{DomainParameters, Key, KeyKind, KeyRange};
use zeroize::Zeroizing;

use crate::Result;

pub(crate) const UNSUPPORTED: &str =
    "Strongroom does not support its algorithm or curve: generate a new key instead";

#[derive(Default)]
pub(crate) struct Object {
    /// The file, token or key reference that it comes from.
    pub(crate) source: String,
    /// Values in the wire's form. Once the object is in an inventory, they include no secret part of a key.
    pub(crate) attributes: BTreeMap<u64, Zeroizing<Vec<u8>>>,
    /// The value of a private or secret key.
    pub(crate) wrapped: Option<Vec<u8>>,
    /// The public key of either half of a pair, or of a certificate.
    pub(crate) public: Option<Key>,
    /// A generic secret has no check value. Its HMAC of the inventory's challenge identifies it.
    pub(crate) hmac: Option<[u8; 32]>,
    /// Its CKA_ID comes from its public key, because neither the source nor the user has given one.
    pub(crate) has_default_id: bool,
    /// Why it can't be imported.
    pub(crate) refusal: Option<String>,
    pub(crate) notes: Vec<String>,
}

impl Object {
    pub(crate) fn new(source: impl ToString) -> Self {
        Self { source: source.to_string(), ..Self::default() }
    }

    /// Empty if the attribute is absent.
    pub(crate) fn bytes(&self, kind: u64) -> &[u8] {
        self.attributes.get(&kind).map_or(&[], |value| value)
    }

    pub(crate) fn number(&self, kind: u64) -> Option<u64> {
        self.bytes(kind).try_into().ok().map(u64::from_le_bytes)
    }

    pub(crate) fn flag(&self, kind: u64) -> bool {
        self.bytes(kind) == [CK_TRUE]
    }

    pub(crate) fn is(&self, class: u64) -> bool {
        self.number(CKA_CLASS) == Some(class)
    }

    pub(crate) fn set(&mut self, kind: u64, value: impl Into<Vec<u8>>) {
        self.attributes.insert(kind, Zeroizing::new(value.into()));
    }

    pub(crate) fn set_number(&mut self, kind: u64, value: u64) {
        self.set(kind, value.to_le_bytes());
    }

    pub(crate) fn allow(&mut self, flags: &[u64]) {
        flags.iter().for_each(|&flag| self.set(flag, [CK_TRUE]));
    }

    /// The first reason stands.
    pub(crate) fn refuse(&mut self, reason: impl ToString) {
        self.refusal.get_or_insert_with(|| reason.to_string());
    }

    pub(crate) fn spki(&self) -> Option<Vec<u8>> {
        self.public.as_ref()?.to_spki()
    }

    /// The group, if it is a key of DSA or Diffie-Hellman.
    pub(crate) fn domain(&self) -> Result<Option<DomainParameters>> {
        let subprime = match self.number(CKA_KEY_TYPE) {
            Some(CKK_DSA) => Some(self.bytes(CKA_SUBPRIME)),
            Some(CKK_DH) => None,
            _ => return Ok(None),
        };
        Ok(Some(DomainParameters::new(self.bytes(CKA_PRIME), subprime, self.bytes(CKA_BASE))?))
    }

    /// The public key that the attributes describe.
    pub(crate) fn parse_public(&self) -> Result<Key> {
        if self.number(CKA_KEY_TYPE) == Some(CKK_RSA) {
            let (modulus, exponent) = (self.bytes(CKA_MODULUS), self.bytes(CKA_PUBLIC_EXPONENT));
            return Ok(KeyRange::SoftHsm2.rsa_public(modulus, exponent)?);
        }
        if let Some(domain) = self.domain()? {
            return Ok(domain.public_key(self.bytes(CKA_VALUE))?);
        }
        let (params, point) = (self.bytes(CKA_EC_PARAMS), self.bytes(CKA_EC_POINT));
        let parse = |point| match KeyRange::SoftHsm2.curve(params) {
            Some(curve) => Ok(Key::from_ec_public(curve, point)?),
            None => Ok(Key::from_scheme_public(
                KeyRange::SoftHsm2.scheme(params).ok_or(UNSUPPORTED)?,
                point,
            )?),
        };
        // Tokens disagree on whether an OCTET STRING surrounds the point.
        parse(point).or_else(|error| parse(AnyRef::from_der(point).map_err(|_| error)?.value()))
    }

    /// Makes this the public key object of `key`.
    pub(crate) fn set_public(&mut self, key: Key) -> Result<()> {
        self.set_number(CKA_CLASS, CKO_PUBLIC_KEY);
        self.set_number(CKA_KEY_TYPE, key.kind().key_type());
        let value = key.to_stored().into_plain();
        let (params, parameter_set) = match key.kind() {
            KeyKind::EcPublic(curve) => (Some(curve.params()), None),
            KeyKind::SchemePublic(scheme) => (scheme.params(), scheme.parameter_set()),
            _ => (None, None),
        };
        if let Key::FiniteField(key) = &key {
            key.domain().attributes().for_each(|(kind, number)| self.set(kind, number));
            self.set(CKA_VALUE, key.value());
        } else if let Some(parameter_set) = parameter_set {
            self.set_number(CKA_PARAMETER_SET, parameter_set);
            self.set(CKA_VALUE, value);
        } else if let Some(params) = params {
            let point = AnyRef::new(Tag::OctetString, &value).and_then(|point| point.to_der());
            self.set(CKA_EC_PARAMS, params);
            self.set(CKA_EC_POINT, point.map_err(|error| error.to_string())?);
        } else {
            self.set(CKA_MODULUS, key.rsa_modulus().ok_or(UNSUPPORTED)?);
            self.set(CKA_PUBLIC_EXPONENT, key.rsa_public_exponent().ok_or(UNSUPPORTED)?);
        }
        self.public = Some(key);
        Ok(())
    }

    /// As in "RSA-2048 private key". Empty for a file or token that did not open.
    pub(crate) fn describe(&self) -> String {
        let class = match self.number(CKA_CLASS) {
            Some(CKO_PRIVATE_KEY) => "private key",
            Some(CKO_PUBLIC_KEY) => "public key",
            Some(CKO_SECRET_KEY) => "secret key",
            Some(CKO_CERTIFICATE) => return "certificate".into(),
            Some(CKO_DATA) => return "data object".into(),
            Some(other) => return format!("object of class {other:#x}"),
            None => return String::new(),
        };
        let public = self.public.as_ref().map(|key| (key.kind(), key.size_bits()));
        let algorithm = match (public, self.number(CKA_KEY_TYPE)) {
            (Some((KeyKind::EcPublic(curve), _)), _) => curve.name(),
            (Some((KeyKind::SchemePublic(scheme), _)), _) => scheme.name(),
            (Some((KeyKind::RsaPublic, bits)), _) => &format!("RSA-{bits}"),
            (_, Some(CKK_AES)) => "AES",
            (_, Some(CKK_DES2 | CKK_DES3)) => "3DES",
            (_, Some(CKK_DES)) => "DES",
            (_, Some(CKK_DSA)) => "DSA",
            (_, Some(CKK_DH)) => "DH",
            _ => return class.into(),
        };
        format!("{algorithm} {class}")
    }
}
