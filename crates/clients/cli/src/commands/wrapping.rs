//! `key wrap …` and `key unwrap …`
//!
//! No key passes through here in the clear.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_client::{Call as _, WrappedKey};
use strongroom_crypto::Hash;
use strongroom_wire::message::{
    Attribute, GcmParameter, Mechanism, OaepParameter, Parameter, RsaAesParameter, Template,
    UnwrapKey, WrapKey,
};
use strongroom_wire::vendor::{
    CKM_CLOUDHSM_AES_GCM, CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD, CKM_CLOUDHSM_AES_KEY_WRAP_PKCS5_PAD,
    CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD,
};

use super::whole_key::{WholeKey, report_left_out};
use super::{Session, files};
use crate::attributes::{self, KeyKind, class_and_type, template};
use crate::error::{Error, Result};
use crate::grammar::{GcmArgs, KeyTypeClass, UnwrapCommand, WrapCommand};
use crate::key::KeyAttributes;

/// The one-time key of CKM_RSA_AES_KEY_WRAP, in bits.
const ONE_TIME_KEY_BITS: u32 = 256;

pub(super) fn wrap(session: &mut Session, command: &WrapCommand) -> Result<Value> {
    let args = command.args();
    let mechanism = match command {
        WrapCommand::AesGcm { gcm, .. } => aes_gcm(gcm, Vec::new()),
        WrapCommand::AesNoPad(_) => plain(CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD),
        WrapCommand::AesPkcs5Pad(_) => plain(CKM_CLOUDHSM_AES_KEY_WRAP_PKCS5_PAD),
        WrapCommand::AesZeroPad(_) => plain(CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD),
        WrapCommand::CloudhsmAesGcm { gcm, .. } => cloudhsm_aes_gcm(gcm),
        WrapCommand::RsaAes { oaep, .. } => rsa_aes(oaep.hash_function, oaep.mgf)?,
        WrapCommand::RsaOaep { oaep, .. } => rsa_oaep(oaep.hash_function, oaep.mgf)?,
        WrapCommand::RsaPkcs(_) => plain(CKM_RSA_PKCS),
    };
    let payload = session.find_one(&args.payload_filter)?;
    let wrapping = session.find_one(&args.wrapping_filter)?;
    if let Some(path) = args
        .path
        .as_ref()
        .filter(|_| session.may_file_request() || !session.options.approvals.is_empty())
    {
        // The approvals would be spent on a result that can't be written.
        files::check_writable(path)?;
    }
    let wrapped = session.wrap(wrapping, mechanism, payload)?;
    let mut data = json!({
        "payload_key_reference": KeyAttributes::reference_of(payload),
        "wrapping_key_reference": KeyAttributes::reference_of(wrapping)
    });
    if !wrapped.iv.is_empty() {
        data["iv"] = json!(attributes::to_hex(&wrapped.iv));
    }
    match &args.path {
        Some(path) => {
            std::fs::write(path, &wrapped.data).map_err(Error::file(path))?;
            data["path"] = json!(path);
        }
        None => data["wrapped_key_data"] = json!(BASE64_STANDARD.encode(&wrapped.data)),
    }
    let consequence = "the wrapped key can't open its data. Wrap each version by its key-reference";
    Ok(report_left_out(data, &WholeKey::of(session, payload).other_versions(), consequence))
}

pub(super) fn unwrap(session: &mut Session, command: &UnwrapCommand) -> Result<Value> {
    let args = command.args();
    let mechanism = match command {
        UnwrapCommand::AesGcm { gcm, iv, .. } => aes_gcm(gcm, iv.0.clone()),
        UnwrapCommand::AesNoPad(_) => plain(CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD),
        UnwrapCommand::AesPkcs5Pad(_) => plain(CKM_CLOUDHSM_AES_KEY_WRAP_PKCS5_PAD),
        UnwrapCommand::AesZeroPad(_) => plain(CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD),
        UnwrapCommand::CloudhsmAesGcm { gcm, .. } => cloudhsm_aes_gcm(gcm),
        UnwrapCommand::RsaAes { oaep, .. } => rsa_aes(oaep.hash_function, oaep.mgf)?,
        UnwrapCommand::RsaOaep { oaep, .. } => rsa_oaep(oaep.hash_function, oaep.mgf)?,
        UnwrapCommand::RsaPkcs(_) => plain(CKM_RSA_PKCS),
    };
    let wrapped = files::bytes_or_base64(&args.wrapped.data, &args.wrapped.data_path, "--data")?;
    let (kind, class, key_type) = match args.key_type_class {
        KeyTypeClass::Aes => (KeyKind::Aes, CKO_SECRET_KEY, CKK_AES),
        KeyTypeClass::Des3 => (KeyKind::Aes, CKO_SECRET_KEY, CKK_DES3),
        KeyTypeClass::GenericSecret => (KeyKind::Generic, CKO_SECRET_KEY, CKK_GENERIC_SECRET),
        KeyTypeClass::EcPrivate => (KeyKind::Private, CKO_PRIVATE_KEY, CKK_EC),
        KeyTypeClass::RsaPrivate => (KeyKind::Private, CKO_PRIVATE_KEY, CKK_RSA),
    };
    let mut attributes = template(kind, &args.label, args.session, &args.attributes);
    attributes.extend(class_and_type(class, key_type));
    let unwrapping = session.find_one(&args.filter)?;
    let handle = session.unwrap(unwrapping, mechanism, wrapped, attributes)?;
    Ok(json!({ "key": session.show(handle)? }))
}

impl Session {
    /// C_WrapKey; the IV is empty if the HSM made none that unwrapping needs.
    pub(crate) fn wrap(
        &mut self,
        wrapping_handle: u64,
        mechanism: Mechanism,
        handle: u64,
    ) -> Result<WrappedKey> {
        self.wrap_key(WrapKey { wrapping_handle, mechanism: Some(mechanism), handle })
    }

    /// C_UnwrapKey; gives the new key.
    pub(crate) fn unwrap(
        &mut self,
        wrapping_handle: u64,
        mechanism: Mechanism,
        wrapped: Vec<u8>,
        attributes: Vec<Attribute>,
    ) -> Result<u64> {
        let (mechanism, template) = (Some(mechanism), Some(Template { attributes }));
        self.unwrap_key(UnwrapKey { wrapping_handle, mechanism, wrapped, template })
    }
}

/// A mechanism without a parameter.
pub(crate) fn plain(kind: u64) -> Mechanism {
    Mechanism { kind, parameter: None }
}

fn aes_gcm(gcm: &GcmArgs, iv: Vec<u8>) -> Mechanism {
    Mechanism { kind: CKM_AES_GCM, parameter: Some(gcm_parameter(gcm, iv)) }
}

fn cloudhsm_aes_gcm(gcm: &GcmArgs) -> Mechanism {
    Mechanism { kind: CKM_CLOUDHSM_AES_GCM, parameter: Some(gcm_parameter(gcm, Vec::new())) }
}

fn gcm_parameter(gcm: &GcmArgs, iv: Vec<u8>) -> Parameter {
    let aad = gcm.aad.as_ref().map(|aad| aad.0.clone()).unwrap_or_default();
    Parameter::Gcm(GcmParameter { iv, aad, tag_bits: gcm.tag_length_bits })
}

pub(crate) fn rsa_oaep(hash: Hash, mgf: Hash) -> Result<Mechanism> {
    let parameter = Parameter::Oaep(oaep_parameter(hash, mgf)?);
    Ok(Mechanism { kind: CKM_RSA_PKCS_OAEP, parameter: Some(parameter) })
}

/// CKM_RSA_AES_KEY_WRAP with a one-time key of 256 bits.
pub(crate) fn rsa_aes(hash: Hash, mgf: Hash) -> Result<Mechanism> {
    let oaep = Some(oaep_parameter(hash, mgf)?);
    let parameter = Parameter::RsaAes(RsaAesParameter { aes_bits: ONE_TIME_KEY_BITS, oaep });
    Ok(Mechanism { kind: CKM_RSA_AES_KEY_WRAP, parameter: Some(parameter) })
}

fn oaep_parameter(hash: Hash, mgf: Hash) -> Result<OaepParameter> {
    Ok(OaepParameter { hash: hash.mechanism(), mgf: mgf1(mgf)?, label: Vec::new() })
}

/// The CKG_ number of MGF1 with a hash function.
pub(super) fn mgf1(hash: Hash) -> Result<u64> {
    let message = "MGF1 does not support this hash function: choose SHA-1 or a SHA-2 hash";
    hash.mgf().ok_or_else(|| Error::usage(message))
}
