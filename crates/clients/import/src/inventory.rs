//! The objects that a reader found in a source.

use cryptoki_sys::*;
use strongroom_crypto::memory::LockedBytes;
use strongroom_crypto::{Key, KeyKind, Params, symmetric};
use strongroom_vault::attributes::table::{self, AttributeStorage};

use crate::object::Object;
use crate::{Error, Result, mechanism};

/// The objects of a source, with those that can't be imported.
pub struct Inventory {
    pub(crate) objects: Vec<Object>,
    /// Files in a folder that hold neither key nor certificate.
    pub(crate) ignored: Vec<String>,
    /// The AES key that wraps every key that this run reads in plaintext.
    pub(crate) transport_key: LockedBytes,
    /// If the keys came wrapped: the label of the cluster's RSA key that unwraps them.
    pub(crate) unwrap_with: Option<String>,
    /// The data that the keys sign as a test. It is random, so that nobody can use the signatures.
    pub(crate) challenge: [u8; 32],
}

impl Inventory {
    pub(crate) fn new() -> Result<Self> {
        let (mut transport_key, mut challenge) = (LockedBytes::zeroed(32)?, [0; 32]);
        strongroom_crypto::random(transport_key.as_mut_bytes())?;
        strongroom_crypto::random(&mut challenge)?;
        Ok(Self {
            objects: Vec::new(),
            ignored: Vec::new(),
            transport_key,
            unwrap_with: None,
            challenge,
        })
    }

    /// Adds an object that `complete` fills in or refuses, and wipes a key's secret attributes.
    pub(crate) fn add(
        &mut self,
        mut object: Object,
        complete: impl FnOnce(&Self, &mut Object) -> Result<()>,
    ) {
        if let Err(error) = complete(self, &mut object) {
            object.refuse(error);
        }
        if object.wrapped.is_some() || object.refusal.is_some() {
            object.attributes.retain(|&kind, _| {
                table::find(kind).is_none_or(|row| row.storage != AttributeStorage::Secret)
            });
        }
        self.objects.push(object);
    }

    /// Notes a file or token that did not open.
    pub(crate) fn refuse(&mut self, source: impl ToString, error: Error) {
        self.add(Object::new(source), |_, _| Err(error));
    }

    /// Gives `object` a private or secret key, wrapped, and what it takes to recognise that key later.
    pub(crate) fn wrap(&self, object: &mut Object, key: &Key) -> Result<()> {
        object.set_number(CKA_CLASS, key.kind().class());
        let plain = if let KeyKind::Secret(_) = key.kind() {
            let value = key.to_stored();
            object.set_number(CKA_VALUE_LEN, value.len() as u64);
            object.attributes.remove(&CKA_CHECK_VALUE);
            match key.check_value() {
                Some(check_value) => object.set(CKA_CHECK_VALUE, check_value),
                None => {
                    object.hmac = Some(symmetric::hmac_sha256(value.as_bytes(), &self.challenge))
                }
            }
            value
        } else {
            object.set_number(CKA_KEY_TYPE, key.kind().key_type());
            object.public = key.public_key();
            key.to_pkcs8()?
        };
        let transport_key = Key::from_secret(CKK_AES, self.transport_key.as_bytes().to_vec())?;
        let kwp = mechanism(CKM_AES_KEY_WRAP_KWP)?;
        object.wrapped =
            Some(strongroom_crypto::wrap(&transport_key, kwp, &Params::None, plain.as_bytes())?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_wrapped_nor_a_refused_key_stays_in_plaintext() {
        let mut inventory = Inventory::new().unwrap();
        for length in [32, 31] {
            let mut object = Object::new("test");
            object.set(CKA_VALUE, vec![7; length]);
            inventory.add(object, |inventory, object| {
                inventory.wrap(object, &Key::from_secret(CKK_AES, vec![7; length])?)
            });
        }
        assert!(inventory.objects[0].wrapped.is_some() && inventory.objects[1].refusal.is_some());
        assert!(inventory.objects.iter().all(|object| object.bytes(CKA_VALUE).is_empty()));
    }
}
