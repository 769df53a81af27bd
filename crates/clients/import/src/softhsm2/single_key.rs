//! `softhsm2-util --import`: one key from a file into a token of personality `softhsm2`, with the attributes that
//! SoftHSM2's tool gives it.

use std::path::Path;

use cryptoki_sys::*;
use strongroom_client::Client;
use strongroom_crypto::Key;
use strongroom_vault::attributes::Attribute;

use crate::cluster::TargetCluster;
use crate::object::Object;
use crate::{Error, Inventory, Passwords, Result, key_files, read_file};

/// The attributes that hold a key's type and its public value.
const KEY_ATTRIBUTES: [u64; 11] = [
    CKA_CLASS,
    CKA_KEY_TYPE,
    CKA_MODULUS,
    CKA_PUBLIC_EXPONENT,
    CKA_EC_PARAMS,
    CKA_EC_POINT,
    CKA_PARAMETER_SET,
    CKA_PRIME,
    CKA_SUBPRIME,
    CKA_BASE,
    CKA_VALUE,
];

/// A key that has been read, and is not in a token yet.
pub struct SingleKey(Inventory);

impl SingleKey {
    /// Reads the one private key of a file. With `with_public_key`, its public key becomes an object too.
    ///
    /// # Errors
    /// The file does not open, or has no private key or several.
    pub fn read_pair(
        path: &Path,
        passwords: &mut Passwords,
        with_public_key: bool,
    ) -> Result<Self> {
        let options = key_files::Options { label: None, id: None, extractable: false };
        let mut inventory = key_files::read(&[path.to_owned()], &options, passwords)?;
        if let Some(reason) = inventory.objects.iter().find_map(|object| object.refusal.as_ref()) {
            return Err(Error::at(path)(reason));
        }
        let keys = inventory.objects.iter().filter(|object| object.is(CKO_PRIVATE_KEY)).count();
        if keys != 1 {
            return Err(Error::at(path)(format!("it must have one private key, and has {keys}")));
        }
        inventory.objects.retain(|object| {
            object.is(CKO_PRIVATE_KEY) || with_public_key && object.is(CKO_PUBLIC_KEY)
        });
        Ok(Self(inventory))
    }

    /// Reads a file whose bytes are an AES key.
    ///
    /// # Errors
    /// The file does not open, or has another length.
    pub fn read_aes(path: &Path) -> Result<Self> {
        let value = read_file(path).map_err(Error::at(path))?;
        let key = Key::from_secret(CKK_AES, value.as_bytes().to_vec()).map_err(|_| {
            Error::at(path)(format!(
                "an AES key has 16, 24 or 32 bytes, but the file has {}",
                value.len()
            ))
        })?;
        let (mut inventory, mut object) = (Inventory::new()?, Object::new(path.display()));
        object.set_number(CKA_KEY_TYPE, CKK_AES);
        inventory.wrap(&mut object, &key)?;
        inventory.objects.push(object);
        Ok(Self(inventory))
    }

    /// Whether the token has a key of this one's class with that CKA_ID.
    ///
    /// # Errors
    /// The token refuses the search.
    pub fn id_is_taken(&self, client: &Client, id: &[u8]) -> Result<bool> {
        let is_secret = self.0.objects.iter().any(|object| object.is(CKO_SECRET_KEY));
        let class = if is_secret { CKO_SECRET_KEY } else { CKO_PRIVATE_KEY };
        let template = [Attribute::number(CKA_CLASS, class), Attribute::new(CKA_ID, id)];
        Ok(!self.target(client).find(&template)?.is_empty())
    }

    /// Stores the key in the token that `client` is logged in to.
    ///
    /// # Errors
    /// The token refuses it.
    pub fn store(&self, client: &Client, label: &str, id: &[u8]) -> Result<()> {
        let token = self.target(client);
        let unwrapper = token.create_transport_key(self.0.transport_key.as_bytes())?;
        for object in &self.0.objects {
            let mut template = vec![Attribute::new(CKA_LABEL, label), Attribute::new(CKA_ID, id)];
            let known = KEY_ATTRIBUTES.into_iter().filter(|kind| !object.bytes(*kind).is_empty());
            template.extend(known.map(|kind| Attribute::new(kind, object.bytes(kind))));
            template.extend(
                flags(object).into_iter().map(|(kind, is_set)| Attribute::boolean(kind, is_set)),
            );
            token.store(object, &template, &unwrapper)?;
        }
        Ok(())
    }

    fn target<'a>(&self, client: &'a Client) -> TargetCluster<'a> {
        TargetCluster { client, challenge: self.0.challenge }
    }
}

fn flags(object: &Object) -> Vec<(u64, bool)> {
    let is_rsa = object.number(CKA_KEY_TYPE) == Some(CKK_RSA);
    let mut flags = vec![(CKA_TOKEN, true)];
    if object.is(CKO_PUBLIC_KEY) {
        flags.extend([(CKA_VERIFY, true), (CKA_ENCRYPT, is_rsa), (CKA_WRAP, is_rsa)]);
        return flags;
    }
    flags.extend([(CKA_PRIVATE, true), (CKA_SENSITIVE, true), (CKA_EXTRACTABLE, false)]);
    if object.is(CKO_PRIVATE_KEY) {
        flags.extend([(CKA_SIGN, true), (CKA_DECRYPT, is_rsa), (CKA_UNWRAP, is_rsa)]);
    }
    flags
}
