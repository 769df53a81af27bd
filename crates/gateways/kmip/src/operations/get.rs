//! Get, in plaintext or wrapped. Either is an export, which the HSM must allow and audits.

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_wire::message::WrapKey;

use super::parameters::CryptographicParameters;
use super::{OperationContext, lifecycle};
use crate::error::{Result, bail};
use crate::objects::attributes::*;
use crate::objects::material::plain;
use crate::objects::{FIRST_KEY, ManagedObject};
use crate::products::KmipDialect;
use crate::protocol::enums::{
    BlockCipherMode, CryptographicAlgorithm, KeyFormatType, ObjectType, usage,
};
use crate::protocol::{Item, Value, tag};

const METHOD_ENCRYPT: u32 = 1;
const NO_ENCODING: u32 = 1;
const UNCOMPRESSED: u32 = 1;

pub(super) fn get(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let object = context.object()?;
    let kind = object.kind()?;
    if !kind.is_public() && object.attributes.is(EXTRACTABLE, false) {
        let why = if context.may_fetch {
            "it was made with Extractable false"
        } else {
            "this client was added without --may-fetch"
        };
        bail!(PermissionDenied, "key {} never leaves the HSM, because {why}", object.id);
    }
    let mut fields = object.public_fields.clone();
    match kind {
        ObjectType::Certificate | ObjectType::OpaqueObject
            if context.payload.field(tag::KEY_WRAPPING_SPECIFICATION)?.is_some() =>
        {
            bail!(FeatureNotSupported, "an object of type {kind:?} can't be wrapped")
        }
        ObjectType::Certificate => {}
        ObjectType::OpaqueObject => {
            let value = context.store.key_material(&object, object.format)?.value;
            fields.push(tag::OPAQUE_DATA_VALUE.with(value));
        }
        ObjectType::SecretData => fields.extend([
            tag::SECRET_DATA_TYPE.enumeration(object.secret_type),
            key_block(context, &object)?,
        ]),
        _ => fields.push(key_block(context, &object)?),
    }
    Ok(vec![
        tag::OBJECT_TYPE.enumeration(kind as u32),
        tag::UNIQUE_IDENTIFIER.text(&object.id),
        kind.tag().structure(fields),
    ])
}

fn key_block(context: &OperationContext<'_>, object: &ManagedObject) -> Result<Item> {
    let kind = object.kind()?;
    if context.payload.enumeration(tag::KEY_COMPRESSION_TYPE)?.is_some_and(|it| it > UNCOMPRESSED) {
        bail!(FeatureNotSupported, "keys are available only uncompressed");
    }
    let asked = context.payload.enumeration(tag::KEY_FORMAT_TYPE)?.map(|number| {
        match KeyFormatType::of(number) {
            Ok(format) => Ok(format),
            Err(unknown) => bail!(KeyFormatTypeNotSupported, "{unknown}"),
        }
    });
    let asked = asked.transpose()?;
    let (format, value, wrapping) = match context
        .payload
        .structure(tag::KEY_WRAPPING_SPECIFICATION)?
    {
        Some(specification) => {
            let format =
                if kind == ObjectType::PrivateKey { KeyFormatType::Pkcs8 } else { object.format };
            if asked.is_some_and(|asked| asked != format) {
                bail!(KeyFormatTypeNotSupported, "this object is wrapped only as {format:?}");
            }
            let (value, wrapping) = wrapped(context, object, specification)?;
            (format, value, Some(wrapping))
        }
        None if kind != ObjectType::PublicKey && object.attributes.is(SENSITIVE, true) => {
            bail!(PermissionDenied, "key {} is Sensitive: ask for it wrapped", object.id)
        }
        None => {
            let format = asked.unwrap_or(match (context.store.dialect, object.format) {
                (KmipDialect::Cascade, KeyFormatType::X509) => KeyFormatType::Raw,
                (_, own) => own,
            });
            (format, tag::KEY_VALUE.structure([context.store.key_material(object, format)?]), None)
        }
    };
    let described =
        |name, tag: tag::Tag| object.attributes.get(name).map(|value| tag.with(value.clone()));
    let block = [
        Some(tag::KEY_FORMAT_TYPE.enumeration(format as u32)),
        Some(value),
        described(ALGORITHM, tag::CRYPTOGRAPHIC_ALGORITHM),
        described(LENGTH, tag::CRYPTOGRAPHIC_LENGTH),
        wrapping,
    ];
    Ok(tag::KEY_BLOCK.structure(block.into_iter().flatten()))
}

/// The Key Value and the Key Wrapping Data.
fn wrapped(
    context: &OperationContext<'_>,
    object: &ManagedObject,
    specification: &Value,
) -> Result<(Item, Item)> {
    specification.allow_only(&[
        tag::WRAPPING_METHOD,
        tag::ENCRYPTION_KEY_INFORMATION,
        tag::ENCODING_OPTION,
    ])?;
    // The HSM wraps a key's bytes. Wrapping its TTLV would be the gateway's own encryption.
    if specification.enumeration(tag::WRAPPING_METHOD)? != Some(METHOD_ENCRYPT)
        || specification.enumeration(tag::ENCODING_OPTION)? != Some(NO_ENCODING)
    {
        bail!(
            FeatureNotSupported,
            "a wrapped Get needs the Wrapping Method Encrypt and the Encoding Option No Encoding"
        );
    }
    if object.kind()? == ObjectType::PublicKey
        || (!object.kind()?.is_key() && object.keys.len() > 1)
    {
        bail!(
            FeatureNotSupported,
            "a public key, or secret data of over 800 bytes, can't be wrapped"
        );
    }
    let information = tag::ENCRYPTION_KEY_INFORMATION
        .require(specification.structure(tag::ENCRYPTION_KEY_INFORMATION)?)?;
    let key = context.object_with_id(
        tag::UNIQUE_IDENTIFIER.require(information.text(tag::UNIQUE_IDENTIFIER)?)?,
    )?;
    key.check_use(usage::WRAP_KEY)?;
    let parameters = CryptographicParameters::of(information, Some(&key))?;
    let mechanism = match (key.algorithm()?, parameters.mode()?) {
        (CryptographicAlgorithm::Aes, Some(BlockCipherMode::NistKeyWrap)) => {
            plain(CKM_AES_KEY_WRAP)
        }
        (CryptographicAlgorithm::Aes, Some(BlockCipherMode::AesKeyWrapPadding)) => {
            plain(CKM_AES_KEY_WRAP_KWP)
        }
        (CryptographicAlgorithm::Rsa, _) => parameters.rsa_encryption()?,
        _ => bail!(
            InvalidField,
            "wrap with an RSA key, or with an AES key in the mode NISTKeyWrap or AESKeyWrapPadding"
        ),
    };
    let request = WrapKey {
        wrapping_handle: key.handle(FIRST_KEY)?,
        mechanism: Some(mechanism),
        handle: object.handle(FIRST_KEY)?,
    };
    let bytes = context.store.attempt.hsm().wrap_key(request)?.data;
    lifecycle::charge(context, &key, bytes.len())?;
    // PyKMIP reads only a structure here, and so do the clients that were tested against it.
    Ok((
        tag::KEY_VALUE.structure([tag::KEY_MATERIAL.bytes(bytes)]),
        tag::KEY_WRAPPING_DATA.with(specification.clone()),
    ))
}
