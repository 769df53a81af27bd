//! The importer's requests: search, compare, unwrap, and test by a signature.

use cryptoki_sys::*;
use strongroom_client::{Call as _, Client, Session};
use strongroom_crypto::{Hash, Key, Params};
use strongroom_vault::attributes::Attribute;
use strongroom_wire::message::{
    self, CreateObject, DestroyObject, GenerateKeyPair, Mechanism, OaepParameter, Parameter,
    RsaAesParameter, Sign, Template, UnwrapKey,
};

use crate::object::Object;
use crate::{Result, mechanism};

const SESSION: u64 = 1;
const TRANSPORT_RSA_BITS: u64 = 3072;
const OAEP: OaepParameter =
    OaepParameter { hash: CKM_SHA256, mgf: CKG_MGF1_SHA256, label: Vec::new() };

pub(crate) struct TargetCluster<'a> {
    pub(crate) client: &'a Client,
    pub(crate) challenge: [u8; 32],
}

/// A key in the cluster that unwraps an inventory's keys.
pub(crate) struct UnwrappingKey {
    handle: u64,
    mechanism: Mechanism,
}

/// How an object in the cluster compares with one of the source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Same,
    Different,
    /// Generic secrets of one length, without an HMAC to compare.
    Unknown,
}

impl TargetCluster<'_> {
    /// Has the cluster make a one-time RSA key, and sends the transport key under it. All are session keys.
    pub(crate) fn send_transport_key(&self, transport_key: &[u8]) -> Result<UnwrappingKey> {
        let only_unwraps =
            [Attribute::boolean(CKA_UNWRAP, true), Attribute::boolean(CKA_EXTRACTABLE, false)];
        let generate = GenerateKeyPair {
            mechanism: Some(plain(CKM_RSA_PKCS_KEY_PAIR_GEN)),
            public_template: template(&[Attribute::number(CKA_MODULUS_BITS, TRANSPORT_RSA_BITS)]),
            private_template: template(&only_unwraps),
        };
        let pair = self.session().generate_key_pair(generate)?;
        let public = Key::from_spki(&self.attribute(pair.public_handle, CKA_PUBLIC_KEY_INFO)?)?;
        let params = Params::Oaep { hash: Hash::Sha256, mgf: Hash::Sha256, label: &[] };
        let row = mechanism(CKM_RSA_PKCS_OAEP)?;
        let wrapped = strongroom_crypto::wrap(&public, row, &params, transport_key)?;
        let oaep = Mechanism { kind: CKM_RSA_PKCS_OAEP, parameter: Some(Parameter::Oaep(OAEP)) };
        let aes = [
            Attribute::number(CKA_CLASS, CKO_SECRET_KEY),
            Attribute::number(CKA_KEY_TYPE, CKK_AES),
        ];
        let rsa = UnwrappingKey { handle: pair.private_handle, mechanism: oaep };
        let handle = self.unwrap(&rsa, &wrapped, &[aes, only_unwraps].concat())?;
        Ok(UnwrappingKey { handle, mechanism: plain(CKM_AES_KEY_WRAP_KWP) })
    }

    /// Sends the transport key as it is. Only for a token on a local socket, where nobody else can read it.
    pub(crate) fn create_transport_key(&self, transport_key: &[u8]) -> Result<UnwrappingKey> {
        let template = template(&[
            Attribute::number(CKA_CLASS, CKO_SECRET_KEY),
            Attribute::number(CKA_KEY_TYPE, CKK_AES),
            Attribute::new(CKA_VALUE, transport_key),
            Attribute::boolean(CKA_UNWRAP, true),
        ]);
        let handle = self.session().create_object(CreateObject { template })?;
        Ok(UnwrappingKey { handle, mechanism: plain(CKM_AES_KEY_WRAP_KWP) })
    }

    /// The RSA key for which another HSM has wrapped its keys.
    pub(crate) fn rsa_unwrapper(&self, label: &str) -> Result<UnwrappingKey> {
        let found = self.find(&[
            Attribute::number(CKA_KEY_TYPE, CKK_RSA),
            Attribute::new(CKA_LABEL, label),
            Attribute::boolean(CKA_UNWRAP, true),
        ])?;
        let [handle] = found[..] else {
            return Err(format!("--unwrap-with needs one RSA private key with the label {label:?} and unwrap=true, and you have {}", found.len()).into());
        };
        let parameter =
            Some(Parameter::RsaAes(RsaAesParameter { aes_bits: 256, oaep: Some(OAEP) }));
        Ok(UnwrappingKey { handle, mechanism: Mechanism { kind: CKM_RSA_AES_KEY_WRAP, parameter } })
    }

    /// Stores the object. Returns its handle, and the test that its key has passed.
    pub(crate) fn store(
        &self,
        object: &Object,
        attributes: &[Attribute],
        unwrapper: &UnwrappingKey,
    ) -> Result<(u64, Option<&'static str>)> {
        let Some(wrapped) = &object.wrapped else {
            let create = CreateObject { template: template(attributes) };
            return Ok((self.session().create_object(create)?, None));
        };
        // A session copy takes the test: the key itself may be forbidden to sign, or to be destroyed if it fails.
        let mut copy =
            [CKA_CLASS, CKA_KEY_TYPE].map(|kind| Attribute::new(kind, object.bytes(kind))).to_vec();
        copy.extend([
            Attribute::boolean(CKA_SIGN, true),
            Attribute::boolean(CKA_EXTRACTABLE, false),
        ]);
        let handle = self.unwrap(unwrapper, wrapped, &copy)?;
        let test = self.test(object, handle);
        self.session().destroy_object(DestroyObject { handle })?;
        let test = test?;
        Ok((self.unwrap(unwrapper, wrapped, attributes)?, Some(test)))
    }

    fn test(&self, object: &Object, handle: u64) -> Result<&'static str> {
        let public = match (self.compare(object, handle)?, &object.public) {
            (Comparison::Different, _) => {
                return Err(
                    "the wrapped key is not the key that the source describes: export it again"
                        .into(),
                );
            }
            (Comparison::Unknown, _) => return Ok("length"),
            (Comparison::Same, None) => {
                return Ok(if object.hmac.is_some() { "HMAC" } else { "check value" });
            }
            (Comparison::Same, Some(public)) => public,
        };
        let kind = match public.kind().key_type() {
            CKK_RSA => CKM_SHA256_RSA_PKCS,
            CKK_EC => CKM_ECDSA_SHA256,
            CKK_EC_EDWARDS => CKM_EDDSA,
            CKK_ML_DSA => CKM_ML_DSA,
            CKK_SLH_DSA => CKM_SLH_DSA,
            _ => return Ok("public key"),
        };
        let signature = self.sign(handle, kind)?;
        let row = mechanism(kind)?;
        strongroom_crypto::verify(public, row, &Params::None, &self.challenge, false, &signature)?;
        Ok("signature")
    }

    pub(crate) fn compare(&self, object: &Object, handle: u64) -> Result<Comparison> {
        let equal = |kind| self.attribute(handle, kind).map(|value| value == object.bytes(kind));
        let is_same = match object.number(CKA_CLASS) {
            Some(CKO_PRIVATE_KEY | CKO_PUBLIC_KEY) => {
                Some(self.attribute(handle, CKA_PUBLIC_KEY_INFO)?) == object.spki()
            }
            Some(CKO_SECRET_KEY) if !equal(CKA_KEY_TYPE)? => false,
            Some(CKO_SECRET_KEY) if !object.bytes(CKA_CHECK_VALUE).is_empty() => {
                equal(CKA_CHECK_VALUE)?
            }
            Some(CKO_SECRET_KEY) => match object
                .hmac
                .and_then(|own| Some(self.sign(handle, CKM_SHA256_HMAC).ok()? == own))
            {
                Some(is_same) => is_same,
                None if equal(CKA_VALUE_LEN)? => return Ok(Comparison::Unknown),
                None => false,
            },
            Some(CKO_DOMAIN_PARAMETERS) => equal(CKA_PRIME)? && equal(CKA_BASE)?,
            _ => equal(CKA_VALUE)?,
        };
        Ok(if is_same { Comparison::Same } else { Comparison::Different })
    }

    pub(crate) fn find(&self, attributes: &[Attribute]) -> Result<Vec<u64>> {
        Ok(self.session().find_all(template(attributes).unwrap_or_default())?)
    }

    /// Empty if the object lacks it.
    pub(crate) fn attribute(&self, handle: u64, kind: u64) -> Result<Vec<u8>> {
        Ok(self.session().get_attributes(handle, vec![kind])?[0].value.clone())
    }

    fn sign(&self, handle: u64, kind: u64) -> Result<Vec<u8>> {
        let (mechanism, data) = (Some(plain(kind)), self.challenge.to_vec());
        Ok(self.session().sign(Sign { handle, mechanism, data, prehashed: false })?)
    }

    fn unwrap(&self, by: &UnwrappingKey, wrapped: &[u8], attributes: &[Attribute]) -> Result<u64> {
        let unwrap = UnwrapKey {
            wrapping_handle: by.handle,
            mechanism: Some(by.mechanism.clone()),
            wrapped: wrapped.to_vec(),
            template: template(attributes),
        };
        self.session().unwrap_key(unwrap).map_err(|error| match error.ckr() {
            CKR_WRAPPED_KEY_INVALID | CKR_WRAPPED_KEY_LEN_RANGE
                if by.mechanism.kind == CKM_RSA_AES_KEY_WRAP =>
            {
                let fix =
                    "wrap it for the key of --unwrap-with, with rsa-aes, sha256 and mgf1-sha256";
                format!("{error}: {fix}").into()
            }
            _ => error.into(),
        })
    }

    fn session(&self) -> Session<'_> {
        self.client.session(SESSION)
    }
}

fn template(attributes: &[Attribute]) -> Option<Template> {
    let convert = |attribute: &Attribute| message::Attribute {
        kind: attribute.kind,
        value: attribute.value.clone(),
    };
    Some(Template { attributes: attributes.iter().map(convert).collect() })
}

fn plain(kind: u64) -> Mechanism {
    Mechanism { kind, parameter: None }
}

/// `None` if an object that a search has found was deleted before it could be read.
pub(crate) fn unless_deleted<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(crate::Error::Cluster(error)) if error.ckr() == CKR_OBJECT_HANDLE_INVALID => Ok(None),
        result => result.map(Some),
    }
}
