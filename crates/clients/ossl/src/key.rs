//! A key as OpenSSL holds one: its public part here, its private part in the HSM.

use std::ffi::CStr;
use std::sync::atomic::{AtomicBool, Ordering};

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_crypto::{Curve, Key as PublicKey, KeyKind, Scheme};
use strongroom_pki::KeyReference;

use crate::abi::param::{InputParams, ParamValue};
use crate::error::{ErrorReason, ProviderError, Result, unexpected_reply};
use crate::hsm::Hsm;
use crate::ml_dsa::{self, MlDsaSet};

/// The algorithms of the keys that the provider has, as OpenSSL groups them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyFamily {
    /// RSA, with either padding.
    Rsa,
    /// Elliptic curves of FIPS 186 and SEC 2.
    Ec,
    /// Ed25519.
    Ed25519,
    /// One parameter set of ML-DSA.
    MlDsa(&'static MlDsaSet),
}

impl KeyFamily {
    /// OpenSSL's name of the keys.
    pub(crate) fn name(self) -> &'static CStr {
        match self {
            Self::Rsa => c"RSA",
            Self::Ec => c"EC",
            Self::Ed25519 => c"ED25519",
            Self::MlDsa(set) => set.name,
        }
    }

    /// Fails if this version of OpenSSL cannot use such keys.
    pub(crate) fn check_supported(self, openssl: (u32, u32)) -> Result<()> {
        if matches!(self, Self::MlDsa(_)) && openssl < ml_dsa::OPENSSL_MIN {
            let (major, minor) = openssl;
            let message = format!(
                "ML-DSA keys need OpenSSL 3.5 or later, but this program uses {major}.{minor}: \
                 upgrade it, or sign with cloudhsm-cli crypto sign ml-dsa"
            );
            return Err(ProviderError::new(ErrorReason::OpensslTooOld, message));
        }
        Ok(())
    }

    /// OpenSSL's name of the way in which the keys sign.
    pub(crate) fn signature_name(self) -> &'static CStr {
        match self {
            Self::Ec => c"ECDSA",
            other => other.name(),
        }
    }
}

/// A key pair, or a public key alone.
pub(crate) struct Key {
    family: KeyFamily,
    public: PublicKey,
    spki: Vec<u8>,
    /// The private key's handle.
    handle: Option<u64>,
    /// Whether the HSM's key is confirmed to match the file.
    confirmed: AtomicBool,
}

impl Key {
    /// Makes a key from a public key (SubjectPublicKeyInfo) and the handle of the private one, if there is one. `None`
    /// if OpenSSL has no such keys.
    pub(crate) fn new(public_key: &[u8], handle: Option<u64>) -> Option<Self> {
        Self::of(PublicKey::from_spki(public_key).ok()?, handle)
    }

    fn of(public: PublicKey, handle: Option<u64>) -> Option<Self> {
        let family = match public.kind() {
            KeyKind::RsaPublic => KeyFamily::Rsa,
            KeyKind::EcPublic(_) => KeyFamily::Ec,
            KeyKind::SchemePublic(Scheme::Ed25519) => KeyFamily::Ed25519,
            KeyKind::SchemePublic(scheme) => {
                KeyFamily::MlDsa(ml_dsa::SETS.iter().find(|set| set.scheme == scheme)?)
            }
            _ => return None,
        };
        let spki = public.to_spki()?;
        Some(Self { family, public, spki, handle, confirmed: AtomicBool::new(false) })
    }

    /// The key that a file refers to. The HSM is not asked: see [`Key::private`].
    pub(crate) fn referred(reference: &KeyReference) -> Option<Self> {
        Self::new(&reference.public_key, Some(reference.handle))
    }

    /// A public key out of another provider's parameters; `None` if there is a private one among them, which has no
    /// business here, or if the HSM has no such keys.
    pub(crate) fn import(family: KeyFamily, given: InputParams<'_>) -> Option<Self> {
        if given.has(c"d")
            || given.has(c"priv")
            || (matches!(family, KeyFamily::MlDsa(_)) && given.has(c"seed"))
        {
            return None;
        }
        let public = match family {
            KeyFamily::Rsa => {
                PublicKey::from_rsa_public(&given.number(c"n")?, &given.number(c"e")?)
            }
            KeyFamily::Ec => {
                let curve = curve_of(given.text(c"group")?)?;
                PublicKey::from_ec_public(curve, given.octets(c"pub")?)
            }
            KeyFamily::Ed25519 => {
                PublicKey::from_scheme_public(Scheme::Ed25519, given.octets(c"pub")?)
            }
            KeyFamily::MlDsa(set) => {
                PublicKey::from_scheme_public(set.scheme, given.octets(c"pub")?)
            }
        };
        Self::of(public.ok()?, None)
    }

    /// The same without its private part, or with it.
    pub(crate) fn copy(&self, private: bool) -> Option<Self> {
        Self::new(&self.spki, self.handle.filter(|_| private))
    }

    /// Another public key on this key's curve. `None` for a private key, whose point can't change.
    pub(crate) fn with_point(&self, point: &[u8]) -> Option<Self> {
        let (KeyKind::EcPublic(curve), None) = (self.public.kind(), self.handle) else {
            return None;
        };
        Self::of(PublicKey::from_ec_public(curve, point).ok()?, None)
    }

    /// Its algorithm.
    pub(crate) fn family(&self) -> KeyFamily {
        self.family
    }

    /// The public part, for local operations.
    pub(crate) fn public(&self) -> &PublicKey {
        &self.public
    }

    /// Whether there is a private part.
    pub(crate) fn has_private(&self) -> bool {
        self.handle.is_some()
    }

    /// Whether both have the same public part, or only are of the same kind.
    pub(crate) fn matches(&self, other: &Self, public: bool) -> bool {
        if public { self.spki == other.spki } else { self.public.kind() == other.public.kind() }
    }

    /// The private key's handle. The first call checks that the HSM's key matches the public part: a file may have been
    /// written for another cluster.
    pub(crate) fn private(&self) -> Result<u64> {
        let handle =
            self.handle.ok_or("the operation needs a private key, but got a public key")?;
        if !self.confirmed.load(Ordering::Relaxed) {
            let [info] = &Hsm.get_attributes(handle, vec![CKA_PUBLIC_KEY_INFO])?[..] else {
                return Err(unexpected_reply());
            };
            let same = PublicKey::from_spki(&info.value).ok().and_then(|key| key.to_spki());
            if same.as_ref() != Some(&self.spki) {
                let message = format!(
                    "key {handle:#x} in this HSM does not match the key file: write the file \
                     again with cloudhsm-cli key generate-file"
                );
                return Err(ProviderError::new(ErrorReason::NoKey, message));
            }
            self.confirmed.store(true, Ordering::Relaxed);
        }
        Ok(handle)
    }

    /// Bytes of an RSA modulus, or of a number of an ECDSA signature.
    pub(crate) fn bytes(&self) -> usize {
        self.public.size_bits().div_ceil(8) as usize
    }

    /// The longest signature in bytes, in OpenSSL's form.
    pub(crate) fn signature_bytes_max(&self) -> usize {
        match self.family {
            KeyFamily::Rsa => self.bytes(),
            KeyFamily::Ed25519 => 64,
            KeyFamily::MlDsa(set) => set.scheme.signature_bytes(),
            KeyFamily::Ec => {
                // Two INTEGERs with a zero in front if the top bit may be set, in a SEQUENCE.
                let both = 2 * (2 + self.public.size_bits() as usize / 8 + 1);
                both + if both < 128 { 2 } else { 3 }
            }
        }
    }

    /// The parts of a public key by which another provider knows it.
    pub(crate) fn public_parts(&self) -> Vec<(&'static CStr, ParamValue<'_>)> {
        let names: &[&CStr] = match self.family {
            KeyFamily::Rsa => &[c"n", c"e"],
            KeyFamily::Ec => &[c"group", c"pub"],
            KeyFamily::Ed25519 | KeyFamily::MlDsa(_) => &[c"pub"],
        };
        names.iter().filter_map(|name| Some((*name, self.parameter(name)?))).collect()
    }

    /// A key parameter for OpenSSL; `None` if this key lacks it.
    pub(crate) fn parameter(&self, name: &CStr) -> Option<ParamValue<'_>> {
        let bits = self.public.size_bits();
        Some(match (name.to_str().ok()?, self.family) {
            ("bits", KeyFamily::Ed25519) => ParamValue::Int(256),
            ("bits", KeyFamily::MlDsa(set)) => {
                ParamValue::Int(8 * set.scheme.public_bytes() as i64)
            }
            ("bits", _) => ParamValue::Int(bits.into()),
            ("security-bits", _) => ParamValue::Int(self.security_bits()),
            ("security-category", KeyFamily::MlDsa(set)) => ParamValue::Int(set.category),
            ("max-size", _) => ParamValue::Int(self.signature_bytes_max() as i64),
            ("default-digest", KeyFamily::Rsa | KeyFamily::Ec) => ParamValue::Text(c"SHA256"),
            // These take the data itself.
            ("mandatory-digest", KeyFamily::Ed25519 | KeyFamily::MlDsa(_)) => ParamValue::Text(c""),
            ("n", KeyFamily::Rsa) => ParamValue::Number(self.public.rsa_modulus()?),
            ("e", KeyFamily::Rsa) => ParamValue::Number(self.public.rsa_public_exponent()?),
            ("group", KeyFamily::Ec) => ParamValue::Text(self.group()?),
            ("encoding", KeyFamily::Ec) => ParamValue::Text(c"named_curve"),
            ("point-format", KeyFamily::Ec) => ParamValue::Text(c"uncompressed"),
            ("field-type", KeyFamily::Ec) => ParamValue::Text(c"prime-field"),
            ("pub" | "encoded-pub-key", KeyFamily::Ec) => {
                ParamValue::Octets(self.public.ec_point()?.into())
            }
            ("pub" | "encoded-pub-key", KeyFamily::Ed25519 | KeyFamily::MlDsa(_)) => {
                ParamValue::Octets(self.public.scheme_public()?.into())
            }
            _ => return None,
        })
    }

    /// The security strength, as OpenSSL counts it (SP 800-57, part 1, table 2).
    fn security_bits(&self) -> i64 {
        let bits = self.public.size_bits();
        match (self.family, bits) {
            (KeyFamily::Rsa, 4096..) => 152,
            (KeyFamily::Rsa, 3072..) => 128,
            (KeyFamily::Rsa, 2048..) => 112,
            (KeyFamily::Rsa, _) => 80,
            (KeyFamily::Ec, _) => i64::from(bits / 2),
            (KeyFamily::Ed25519, _) => 128,
            (KeyFamily::MlDsa(set), _) => set.security_bits,
        }
    }

    fn group(&self) -> Option<&'static CStr> {
        let KeyKind::EcPublic(curve) = self.public.kind() else { return None };
        Some(match curve {
            Curve::P224 => c"secp224r1",
            Curve::P256 => c"prime256v1",
            Curve::P384 => c"secp384r1",
            Curve::P521 => c"secp521r1",
            Curve::Secp256k1 => c"secp256k1",
            Curve::BrainpoolP256r1 => c"brainpoolP256r1",
            Curve::BrainpoolP384r1 => c"brainpoolP384r1",
            Curve::BrainpoolP512r1 => c"brainpoolP512r1",
            Curve::BrainpoolP224r1 | Curve::BrainpoolP320r1 | Curve::Custom(_) => return None,
        })
    }
}

/// The curve of any name that OpenSSL gives it.
fn curve_of(name: &str) -> Option<Curve> {
    let name = match name {
        "P-224" => "secp224r1",
        "P-256" => "secp256r1",
        "P-384" => "secp384r1",
        "P-521" => "secp521r1",
        other => other,
    };
    Curve::from_name(name)
}
