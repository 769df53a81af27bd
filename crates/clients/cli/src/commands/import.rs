//! `key import`: public keys.

use std::path::Path;

use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_crypto::{Key, Scheme};
use strongroom_wire::message::{Attribute, CreateObject, Template};

use super::{Session, files, wallets};
use crate::attributes::{KeyKind, attribute, class_and_type, template};
use crate::ec_point;
use crate::error::{Result, bail, usage};
use crate::grammar::{ImportCommand, PublicKeyTypeClass};

pub(super) fn run(session: &mut Session, command: &ImportCommand) -> Result<Value> {
    let (path, label, key_type_class, attributes) = match command {
        ImportCommand::Pem { path, label, key_type_class, attributes } => {
            (path, label, key_type_class, attributes)
        }
        ImportCommand::Xpub { xpub, label, attributes } => {
            return wallets::import_xpub(session, xpub, label, attributes);
        }
    };
    let mut wanted = template(KeyKind::Public, label, false, attributes);
    let (found, material) = read_public(path)?;
    if found != *key_type_class {
        bail!("The key in {} does not match --key-type-class", path.display());
    }
    wanted.extend(material);
    let handle = session.create(wanted)?;
    Ok(json!({ "key": session.show(handle)?, "message": "Successfully imported key" }))
}

/// The file's public key: its type, and its attributes.
pub(crate) fn read_public(path: &Path) -> Result<(PublicKeyTypeClass, Vec<Attribute>)> {
    let key = Key::from_spki(&files::public_key(path)?).ok();
    let attributes = key.as_ref().and_then(public_attributes);
    attributes.ok_or_else(|| usage!("{} has a public key of an unsupported type", path.display()))
}

/// A public key as C_CreateObject takes it.
pub(crate) fn public_attributes(key: &Key) -> Option<(PublicKeyTypeClass, Vec<Attribute>)> {
    let head = |key_type| class_and_type(CKO_PUBLIC_KEY, key_type).to_vec();
    let on_curve = |params: &[u8], point: &[u8]| {
        let mut attributes = head(CKK_EC);
        attributes.push(attribute(CKA_EC_PARAMS, params.to_vec()));
        attributes.push(attribute(CKA_EC_POINT, ec_point::encode(point)));
        (PublicKeyTypeClass::EcPublic, attributes)
    };
    match key {
        Key::RsaPublic(_) => {
            let mut attributes = head(CKK_RSA);
            attributes.push(attribute(CKA_MODULUS, key.rsa_modulus()?));
            attributes.push(attribute(CKA_PUBLIC_EXPONENT, key.rsa_public_exponent()?));
            Some((PublicKeyTypeClass::RsaPublic, attributes))
        }
        Key::EcPublic(ec) => Some(on_curve(ec.curve().params(), &key.ec_point()?)),
        Key::SchemePublic(other) if other.scheme() == Scheme::Ed25519 => {
            Some(on_curve(other.scheme().params()?, key.scheme_public()?))
        }
        _ => None,
    }
}

impl Session {
    /// C_CreateObject.
    pub(crate) fn create(&mut self, attributes: Vec<Attribute>) -> Result<u64> {
        self.create_object(CreateObject { template: Some(Template { attributes }) })
    }
}
