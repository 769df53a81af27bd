//! A new object's keys in the HSM. They are session keys until the object is saved.

use cryptoki_sys::*;
use der::Encode as _;
use der::asn1::OctetStringRef;
use strongroom_crypto::{Curve, Key, KeyKind, Params, mechanism};
use strongroom_gateway::{TemplateBuilder, random};
use strongroom_wire::limits::GENERIC_SECRET_BYTES_MAX;
use strongroom_wire::message::{
    CreateObject, DeriveKey, GenerateKey, GenerateKeyPair, Mechanism, Operation, UnwrapKey,
};
use zeroize::Zeroizing;

use super::attributes::*;
use super::{ManagedObject, ObjectStore};
use crate::error::{Error, Result, bail};
use crate::protocol::enums::{CURVES, CryptographicAlgorithm, ObjectType, usage};
use crate::protocol::{Value, tag};

/// A transaction adds at most four keys.
const SECRET_DATA_BYTES_MAX: usize = 4 * GENERIC_SECRET_BYTES_MAX;
const DES3_BYTES: usize = 24;

pub(crate) fn plain(kind: u64) -> Mechanism {
    Mechanism { kind, parameter: None }
}

impl ObjectStore<'_> {
    /// The HSM enforces the usage mask and Extractable, and nobody can change them afterwards.
    fn template(self, object: &ManagedObject, class: u64, key_type: u64) -> TemplateBuilder {
        let uses = [
            (usage::ENCRYPT, CKA_ENCRYPT),
            (usage::DECRYPT, CKA_DECRYPT),
            (usage::SIGN | usage::MAC_GENERATE, CKA_SIGN),
            (usage::VERIFY | usage::MAC_VERIFY, CKA_VERIFY),
            (usage::WRAP_KEY, CKA_WRAP),
            (usage::DERIVE_KEY, CKA_DERIVE),
        ];
        let mask = object.usage_mask()
            & match object.kind() {
                Ok(ObjectType::SecretData) => usage::DERIVE_KEY,
                Ok(ObjectType::SymmetricKey) if object.usage_mask() & usage::WRAP_KEY == 0 => !0,
                // The HSM also derives by encryption, which a wrapping key must not offer.
                Ok(kind) if kind.is_key() => !usage::DERIVE_KEY,
                _ => 0,
            };
        let uses: Vec<u64> =
            uses.into_iter().filter(|(bits, _)| mask & bits != 0).map(|(_, flag)| flag).collect();
        let template = TemplateBuilder::key(class, key_type, &self.label(&object.id), &uses);
        if class == CKO_PUBLIC_KEY {
            template
        } else {
            template.flag(CKA_EXTRACTABLE, object.attributes.is(EXTRACTABLE, true))
        }
    }

    fn add_key(
        self,
        object: &mut ManagedObject,
        key_type: u64,
        operation: Operation,
    ) -> Result<()> {
        let takes_caller_iv = key_type == CKK_AES
            && object.usage_mask() & (usage::ENCRYPT | usage::WRAP_KEY) == usage::ENCRYPT;
        object.hold(self.attempt.make(operation)?.0, takes_caller_iv);
        Ok(())
    }

    fn add_secret(self, object: &mut ManagedObject, key_type: u64, value: &[u8]) -> Result<()> {
        let template =
            self.template(object, CKO_SECRET_KEY, key_type).bytes(CKA_VALUE, value).template();
        self.add_key(object, key_type, Operation::CreateObject(CreateObject { template }))
    }

    pub(crate) fn generate_symmetric(self, object: &mut ManagedObject) -> Result<()> {
        let (key_type, bytes) = symmetric_form(object)?;
        let template = self.template(object, CKO_SECRET_KEY, key_type);
        let (kind, template) = match key_type {
            CKK_DES3 => (CKM_DES3_KEY_GEN, template),
            CKK_AES => (CKM_AES_KEY_GEN, template.number(CKA_VALUE_LEN, bytes as u64)),
            _ => (CKM_GENERIC_SECRET_KEY_GEN, template.number(CKA_VALUE_LEN, bytes as u64)),
        };
        self.add_key(
            object,
            key_type,
            Operation::GenerateKey(GenerateKey {
                mechanism: Some(plain(kind)),
                template: template.template(),
            }),
        )
    }

    /// Derives a symmetric key or secret data. Without a `base`, the mechanism has the password.
    pub(crate) fn derive(
        self,
        object: &mut ManagedObject,
        base: Option<u64>,
        mechanism: Mechanism,
    ) -> Result<()> {
        let (key_type, bytes) = match (object.kind()?, length_bits(object)?) {
            (ObjectType::SymmetricKey, _) => symmetric_form(object)?,
            (_, bits) if bits.is_multiple_of(8) => (CKK_GENERIC_SECRET, bits / 8),
            (_, bits) => bail!(InvalidField, "{LENGTH} must be a multiple of 8, not {bits}"),
        };
        let template = self
            .template(object, CKO_SECRET_KEY, key_type)
            .number(CKA_VALUE_LEN, bytes as u64)
            .template();
        let mechanism = Some(mechanism);
        let operation = match base {
            Some(handle) => Operation::DeriveKey(DeriveKey { handle, mechanism, template }),
            None => Operation::GenerateKey(GenerateKey { mechanism, template }),
        };
        self.add_key(object, key_type, operation)
    }

    pub(crate) fn import_symmetric(self, object: &mut ManagedObject, value: &[u8]) -> Result<()> {
        if object.attributes.get(LENGTH).is_none() {
            object.attributes.set(LENGTH, Value::Integer(8 * value.len() as i32));
        }
        let (key_type, bytes) = symmetric_form(object)?;
        if bytes != value.len() {
            bail!(
                InvalidField,
                "the key has {} bytes, but its {LENGTH} needs {bytes}",
                value.len()
            );
        }
        self.add_secret(object, key_type, value)?;
        // The HSM computes no HMAC with an AES key, and KMIP's profiles ask for that.
        if key_type == CKK_AES
            && object.usage_mask() & (usage::MAC_GENERATE | usage::MAC_VERIFY) != 0
        {
            self.add_secret(object, CKK_GENERIC_SECRET, value)?;
        }
        Ok(())
    }

    pub(crate) fn import_secret_data(self, object: &mut ManagedObject, value: &[u8]) -> Result<()> {
        if !(1..=SECRET_DATA_BYTES_MAX).contains(&value.len()) {
            bail!(
                InvalidField,
                "this object must have 1 to {SECRET_DATA_BYTES_MAX} bytes, not {}",
                value.len()
            );
        }
        value
            .chunks(GENERIC_SECRET_BYTES_MAX)
            .try_for_each(|part| self.add_secret(object, CKK_GENERIC_SECRET, part))
    }

    pub(crate) fn generate_pair(
        self,
        private: &mut ManagedObject,
        public: &mut ManagedObject,
    ) -> Result<()> {
        let (kind, key_type, template) = match public.algorithm()? {
            CryptographicAlgorithm::Rsa => {
                let template = self
                    .template(public, CKO_PUBLIC_KEY, CKK_RSA)
                    .number(CKA_MODULUS_BITS, length_bits(public)? as u64);
                (CKM_RSA_PKCS_KEY_PAIR_GEN, CKK_RSA, template.bytes(CKA_PUBLIC_EXPONENT, [1, 0, 1]))
            }
            CryptographicAlgorithm::Ec | CryptographicAlgorithm::Ecdsa => {
                let curve = curve(public)?;
                for half in [&mut *private, public] {
                    half.attributes.agree(LENGTH, Value::Integer(curve.bits() as i32))?;
                }
                (
                    CKM_EC_KEY_PAIR_GEN,
                    CKK_EC,
                    self.template(public, CKO_PUBLIC_KEY, CKK_EC)
                        .bytes(CKA_EC_PARAMS, curve.params()),
                )
            }
            other => bail!(
                InvalidField,
                "a key pair's algorithm must be RSA, EC or ECDSA, not {other:?}"
            ),
        };
        let (private_handle, public_handle) =
            self.attempt.make(Operation::GenerateKeyPair(GenerateKeyPair {
                mechanism: Some(plain(kind)),
                public_template: template.template(),
                private_template: self.template(private, CKO_PRIVATE_KEY, key_type).template(),
            }))?;
        private.hold(private_handle, false);
        public.hold(
            public_handle.ok_or_else(|| Error::internal("the HSM made no public key"))?,
            false,
        );
        Ok(())
    }

    /// Imports either half of a pair.
    pub(crate) fn import_asymmetric(self, object: &mut ManagedObject, key: &Key) -> Result<()> {
        let key_type = key.kind().key_type();
        let fits = matches!(
            (key_type, object.algorithm()?),
            (CKK_RSA, CryptographicAlgorithm::Rsa)
                | (CKK_EC, CryptographicAlgorithm::Ec | CryptographicAlgorithm::Ecdsa)
        );
        if !fits {
            bail!(InvalidField, "the key must be an RSA or EC key, as its {ALGORITHM} says");
        }
        object.attributes.agree(LENGTH, Value::Integer(key.size_bits() as i32))?;
        let template = self.template(object, key.kind().class(), key_type);
        if object.kind()? == ObjectType::PrivateKey {
            return self.add_key(object, key_type, self.unwrapping(key, template)?);
        }
        let template = match key.kind() {
            KeyKind::EcPublic(curve) => {
                let point = OctetStringRef::new(&key.ec_point().unwrap_or_default())
                    .and_then(|point| point.to_der());
                template
                    .bytes(CKA_EC_PARAMS, curve.params())
                    .bytes(CKA_EC_POINT, point.map_err(Error::internal)?)
            }
            _ => template
                .bytes(CKA_MODULUS, key.rsa_modulus().unwrap_or_default())
                .bytes(CKA_PUBLIC_EXPONENT, key.rsa_public_exponent().unwrap_or_default()),
        };
        self.add_key(
            object,
            key_type,
            Operation::CreateObject(CreateObject { template: template.template() }),
        )
    }

    /// The HSM takes PKCS#8 only wrapped, so a private key goes in under a throw-away key.
    fn unwrapping(self, key: &Key, template: TemplateBuilder) -> Result<Operation> {
        let value = Zeroizing::new(random::<32>()?);
        let wrapping = TemplateBuilder::key(CKO_SECRET_KEY, CKK_AES, "", &[CKA_UNWRAP])
            .bytes(CKA_VALUE, &value[..]);
        let (wrapping_handle, _) = self
            .attempt
            .make(Operation::CreateObject(CreateObject { template: wrapping.template() }))?;
        let kwp = mechanism::find(CKM_AES_KEY_WRAP_KWP)
            .ok_or_else(|| Error::internal("AES-KWP is missing"))?;
        let wrapped = Key::from_secret(CKK_AES, value.to_vec()).and_then(|wrapping| {
            strongroom_crypto::wrap(&wrapping, kwp, &Params::None, key.to_pkcs8()?.as_bytes())
        });
        Ok(Operation::UnwrapKey(UnwrapKey {
            wrapping_handle,
            mechanism: Some(plain(kwp.number)),
            wrapped: wrapped.map_err(Error::internal)?,
            template: template.template(),
        }))
    }
}

fn length_bits(object: &ManagedObject) -> Result<usize> {
    match object.attributes.number(LENGTH).map(usize::try_from) {
        Some(Ok(bits)) => Ok(bits),
        Some(Err(_)) => bail!(InvalidField, "{LENGTH} must not be negative"),
        None => bail!(MissingData, "give the attribute {LENGTH}"),
    }
}

/// A symmetric key's type in PKCS#11, and its length in bytes.
fn symmetric_form(object: &ManagedObject) -> Result<(u64, usize)> {
    match (object.algorithm()?, length_bits(object)?) {
        (CryptographicAlgorithm::Aes, bits @ (128 | 192 | 256)) => Ok((CKK_AES, bits / 8)),
        (CryptographicAlgorithm::TripleDes, 168 | 192) => Ok((CKK_DES3, DES3_BYTES)),
        (hmac, bits @ 8..=6400) if hmac.hmac_hash().is_some() && bits.is_multiple_of(8) => {
            Ok((CKK_GENERIC_SECRET, bits / 8))
        }
        (algorithm, bits) => bail!(
            InvalidField,
            "there is no symmetric key {algorithm:?} of {bits} bits: use AES of 128, 192 or 256, 3DES of 168, or HMAC of up to 6,400"
        ),
    }
}

/// The curve that a new pair's attributes name.
fn curve(object: &ManagedObject) -> Result<Curve> {
    let named = object
        .attributes
        .get(DOMAIN_PARAMETERS)
        .map(|it| it.enumeration(tag::RECOMMENDED_CURVE))
        .transpose()?
        .flatten();
    let bits = object.attributes.number(LENGTH);
    match CURVES.iter().find(|(number, curve)| {
        named.map_or(bits == Some(curve.bits().into()), |named| named == *number)
    }) {
        Some((_, curve)) => Ok(*curve),
        None => bail!(
            InvalidField,
            "name a curve by {DOMAIN_PARAMETERS} or {LENGTH}: P-224, P-256, P-384, P-521, secp256k1, or Brainpool's of 256, 384 or 512 bits"
        ),
    }
}
