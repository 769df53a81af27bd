//! Which algorithms, sizes and curves a caller takes.
//!
//! The constructors of [`Key`], [`Curve`] and [`Scheme`] take the standard range, so that a caller gets one of SoftHSM2's
//! asymmetric keys only by asking for it here.

use std::ops::RangeInclusive;

use cryptoki_sys as ck;

use super::{
    EcPrivate, EcPublic, Key, KeyKind, RsaImport, RsaPrivate, RsaPublic, SchemePrivate,
    SchemePublic, custom_ec, finite_field, generate,
};
use crate::backend::ec;
use crate::backend::pkey::{self, AnyKey};
use crate::mechanism::{RSA_BITS_MAX, RSA_BITS_MIN_TOKEN};
use crate::{Curve, CustomCurve, Error, Scheme};

/// RSA-16384, the largest key, has 9.3 KB. aws-lc divides by an RSA key's numbers bit by bit, whatever their length.
const PKCS8_BYTES_MAX: usize = 32 * 1024;

/// A set of key types, sizes and curves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRange {
    /// What a cluster or a local token may hold.
    Standard,
    /// Also what only personality `softhsm2` has: DSA, Diffie-Hellman, DES, more RSA sizes and more curves.
    SoftHsm2,
}

impl KeyRange {
    /// Whether the key is in this range.
    pub fn contains(self, key: &Key) -> bool {
        match key.kind() {
            KeyKind::RsaPrivate | KeyKind::RsaPublic => self.rsa_bits().contains(&key.size_bits()),
            _ if self == Self::SoftHsm2 => true,
            KeyKind::Secret(key_type) => key_type != ck::CKK_DES,
            KeyKind::EcPrivate(curve) | KeyKind::EcPublic(curve) => {
                !matches!(curve, Curve::Custom(_)) && !Curve::SOFTHSM2_ONLY.contains(&curve)
            }
            KeyKind::SchemePrivate(scheme) | KeyKind::SchemePublic(scheme) => {
                !Scheme::SOFTHSM2_ONLY.contains(&scheme)
            }
            KeyKind::FiniteFieldPrivate(_) | KeyKind::FiniteFieldPublic(_) => false,
        }
    }

    /// The sizes of an RSA modulus.
    pub fn rsa_bits(self) -> RangeInclusive<u32> {
        match self {
            Self::Standard => RSA_BITS_MIN_TOKEN..=RSA_BITS_MAX,
            Self::SoftHsm2 => 512..=16_384,
        }
    }

    /// As [`Curve::from_params`]. SoftHSM2's range also takes the explicit parameters of a curve that aws-lc recognises.
    pub fn curve(self, params: &[u8]) -> Option<Curve> {
        let custom = || CustomCurve::from_identifier(params).map(Curve::Custom);
        let other = || custom().or_else(|| ec::parse_curve(params).ok());
        Curve::from_params(params).or_else(|| self.if_softhsm2(other))
    }

    /// As [`Scheme::from_params`].
    pub fn scheme(self, params: &[u8]) -> Option<Scheme> {
        let curve448 = || match params {
            b"\x13\x0aedwards448" => Some(Scheme::Ed448),
            b"\x13\x08curve448" => Some(Scheme::X448),
            _ => Scheme::SOFTHSM2_ONLY.into_iter().find(|scheme| scheme.params() == Some(params)),
        };
        Scheme::from_params(params).or_else(|| self.if_softhsm2(curve448))
    }

    /// As [`crate::generate_rsa`].
    pub fn generate_rsa(self, bits: u32, public_exponent: &[u8]) -> Result<Key, Error> {
        generate::rsa(self, bits, public_exponent)
    }

    /// As [`Key::from_rsa_private_parts`].
    pub fn rsa_private(self, parts: &RsaImport<'_>) -> Result<Key, Error> {
        RsaPrivate::import(self, parts).map(Key::RsaPrivate)
    }

    /// As [`Key::from_rsa_public`].
    pub fn rsa_public(self, modulus: &[u8], public_exponent: &[u8]) -> Result<Key, Error> {
        RsaPublic::import(self, modulus, public_exponent).map(Key::RsaPublic)
    }

    /// As [`Key::from_pkcs8`].
    pub fn parse_pkcs8(self, der: &[u8]) -> Result<Key, Error> {
        if der.len() > PKCS8_BYTES_MAX {
            return Err(Error::KeyInvalid);
        }
        if let Some(key) = self
            .if_softhsm2(|| finite_field::from_pkcs8(der).or_else(|| custom_ec::from_pkcs8(der)))
        {
            return Ok(key);
        }
        self.checked(match pkey::from_pkcs8(self, der).map_err(|_| Error::KeyInvalid)? {
            AnyKey::Rsa(key) => Key::RsaPrivate(RsaPrivate::checked(self, key)?),
            AnyKey::Ec(key) => Key::EcPrivate(EcPrivate::checked(key)?),
            AnyKey::Raw(key) => Key::SchemePrivate(SchemePrivate::checked(key)?),
        })
    }

    /// As [`Key::from_spki`].
    pub fn parse_spki(self, der: &[u8]) -> Result<Key, Error> {
        if let Some(key) =
            self.if_softhsm2(|| finite_field::from_spki(der).or_else(|| custom_ec::from_spki(der)))
        {
            return Ok(key);
        }
        self.checked(match pkey::from_spki(self, der).map_err(|_| Error::KeyInvalid)? {
            AnyKey::Rsa(key) => Key::RsaPublic(RsaPublic::checked(self, key)?),
            AnyKey::Ec(key) => Key::EcPublic(EcPublic::adopt(key)),
            AnyKey::Raw(key) => Key::SchemePublic(SchemePublic::checked(key)?),
        })
    }

    pub(crate) fn if_softhsm2<T>(self, find: impl FnOnce() -> Option<T>) -> Option<T> {
        (self == Self::SoftHsm2).then(find)?
    }

    fn checked(self, key: Key) -> Result<Key, Error> {
        if self.contains(&key) { Ok(key) } else { Err(Error::KeyInvalid) }
    }
}
