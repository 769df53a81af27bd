//! Key material in KMIP's formats, in and out.

use cryptoki_sys::CKA_PUBLIC_KEY_INFO;
use der::Decode as _;
use pkcs8::{PrivateKeyInfoRef, SubjectPublicKeyInfoRef};
use strongroom_crypto::{Key, KeyKind};
use strongroom_files::key;

use super::{FIRST_KEY, ManagedObject, ObjectStore};
use crate::error::{Error, Result, ResultReason, bail};
use crate::protocol::enums::{CURVES, CryptographicAlgorithm, KeyFormatType, ObjectType};
use crate::protocol::{Item, Value, tag};

impl ObjectStore<'_> {
    /// An object's Key Material. The HSM refuses that for an unextractable key, and audits it for any other but a public key.
    pub(crate) fn key_material(
        self,
        object: &ManagedObject,
        format: KeyFormatType,
    ) -> Result<Item> {
        use KeyFormatType::*;
        if let Some(certificate) =
            object.public_fields.iter().find(|it| it.tag == tag::CERTIFICATE_VALUE)
        {
            return Ok(tag::KEY_MATERIAL.with(certificate.value.clone()));
        }
        let (kind, handle) = (object.kind()?, object.handle(FIRST_KEY)?);
        let is_rsa = object.algorithm().is_ok_and(|it| it == CryptographicAlgorithm::Rsa);
        let public_key = || self.attempt.attribute(handle, CKA_PUBLIC_KEY_INFO);
        let bytes = match (kind, format, is_rsa) {
            (ObjectType::SymmetricKey, TransparentSymmetricKey, _) => {
                return Ok(tag::KEY_MATERIAL
                    .structure([tag::KEY.bytes(self.attempt.value(handle)?.to_vec())]));
            }
            (ObjectType::SymmetricKey, Raw, _) | (ObjectType::PrivateKey, Pkcs8, _) => {
                self.attempt.value(handle)?.to_vec()
            }
            (
                ObjectType::SecretData | ObjectType::OpaqueObject | ObjectType::SplitKey,
                Raw | Opaque,
                _,
            ) => {
                let parts: Result<Vec<_>> =
                    object.keys.iter().map(|part| self.attempt.value(part.handle)).collect();
                parts?.iter().flat_map(|part| part.iter().copied()).collect()
            }
            (ObjectType::PrivateKey, Pkcs1, true) => {
                let pkcs8 = self.attempt.value(handle)?;
                PrivateKeyInfoRef::from_der(&pkcs8)
                    .map_err(Error::internal)?
                    .private_key
                    .as_bytes()
                    .to_vec()
            }
            (ObjectType::PublicKey, X509 | Raw, _) => public_key()?,
            (ObjectType::PublicKey, Pkcs1, true) => public_key_bits(&public_key()?)?,
            (ObjectType::PublicKey, TransparentRsaPublicKey, true)
            | (ObjectType::PublicKey, TransparentEcPublicKey | TransparentEcdsaPublicKey, false) => {
                return Ok(transparent(&Key::from_spki(&public_key()?).map_err(Error::internal)?));
            }
            _ => bail!(
                KeyFormatTypeNotSupported,
                "this {kind:?} is not available as {format:?}: ask for {:?}",
                object.format
            ),
        };
        Ok(tag::KEY_MATERIAL.bytes(bytes))
    }
}

/// The BIT STRING of a SubjectPublicKeyInfo: PKCS#1 for RSA, or a point.
pub(crate) fn public_key_bits(info: &[u8]) -> Result<Vec<u8>> {
    Ok(SubjectPublicKeyInfoRef::from_der(info)
        .map_err(Error::internal)?
        .subject_public_key
        .raw_bytes()
        .to_vec())
}

fn transparent(key: &Key) -> Item {
    tag::KEY_MATERIAL.structure(
        match CURVES.iter().find(|(_, curve)| key.kind() == KeyKind::EcPublic(*curve)) {
            Some((number, _)) => [
                tag::RECOMMENDED_CURVE.enumeration(*number),
                tag::Q_STRING.bytes(key.ec_point().unwrap_or_default()),
            ],
            None => [
                tag::MODULUS.big_integer(&key.rsa_modulus().unwrap_or_default()),
                tag::PUBLIC_EXPONENT.big_integer(&key.rsa_public_exponent().unwrap_or_default()),
            ],
        },
    )
}

/// The format that Get defaults to, given the one that an object was registered in.
pub(crate) fn default_format(
    kind: ObjectType,
    is_rsa: bool,
    registered: Option<KeyFormatType>,
) -> KeyFormatType {
    use KeyFormatType::*;
    match (kind, registered) {
        (
            ObjectType::SymmetricKey
            | ObjectType::Certificate
            | ObjectType::OpaqueObject
            | ObjectType::SplitKey,
            _,
        ) => Raw,
        (ObjectType::SecretData, registered) => registered.unwrap_or(Opaque),
        (_, None | Some(Pkcs1)) if is_rsa => Pkcs1,
        (ObjectType::PrivateKey, _) => Pkcs8,
        (ObjectType::PublicKey, _) => X509,
    }
}

/// The bytes of a Key Block's material.
pub(crate) fn material_bytes(
    kind: ObjectType,
    format: KeyFormatType,
    key_value: &Value,
) -> Result<&[u8]> {
    use KeyFormatType::*;
    let bytes = match (kind, format) {
        (ObjectType::SymmetricKey, TransparentSymmetricKey) => {
            tag::KEY_MATERIAL.require(key_value.structure(tag::KEY_MATERIAL)?)?.bytes(tag::KEY)?
        }
        (ObjectType::SymmetricKey | ObjectType::SecretData, Raw | Opaque)
        | (ObjectType::SplitKey, Raw)
        | (ObjectType::PrivateKey, Pkcs1 | Pkcs8 | EcPrivateKey | Raw)
        | (ObjectType::PublicKey, Pkcs1 | X509 | Raw) => key_value.bytes(tag::KEY_MATERIAL)?,
        _ => bail!(KeyFormatTypeNotSupported, "a {kind:?} can't be registered as {format:?}"),
    };
    tag::KEY_MATERIAL.require(bytes)
}

/// Either half of a pair. Its structure tells its format, which clients often mislabel.
pub(crate) fn parse_asymmetric(kind: ObjectType, der: &[u8]) -> Result<Key> {
    let key = if kind == ObjectType::PrivateKey {
        key::private(der).ok().and_then(|pkcs8| Key::from_pkcs8(&pkcs8).ok())
    } else {
        key::public(der).ok().and_then(|info| Key::from_spki(&info).ok())
    };
    key.ok_or_else(|| {
        Error::new(
            ResultReason::InvalidField,
            format!("the key material is no valid {kind:?} of RSA or a supported curve"),
        )
    })
}
