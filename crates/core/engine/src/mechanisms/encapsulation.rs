//! Keys that two sides share by a key encapsulation mechanism: C_EncapsulateKey and C_DecapsulateKey.
//!
//! The new key's origin is unknown, so CKA_LOCAL, CKA_ALWAYS_SENSITIVE and CKA_NEVER_EXTRACTABLE are false on both
//! sides, and CKA_EXTRACTABLE is true if the template says nothing (PKCS#11 v3.2, 5.18.8 and 5.18.9).

use cryptoki_sys::*;
use strongroom_crypto::mechanism::DERIVED_BYTES_MIN;
use strongroom_crypto::{Key, SecretBytes};
use strongroom_vault::attributes::{self, Attribute, CreationMethod, ObjectDraft};
use strongroom_vault::{AttributeFlags, Handle};
use strongroom_wire::message::{
    DecapsulateKey, EncapsulateKey, EncapsulatedReply, Outcome, Template,
};

use crate::audit::uses::KeyOperation;
use crate::connection::Connection;
use crate::error::Error;
use crate::keys::create::{self};
use crate::keys::{material, template};
use crate::masking::content::ENCAPSULATED;
use crate::mechanisms::operations::{self, KeyFunction, kind, parameter};
use crate::mechanisms::parameters;

const ENCAPSULATE: KeyFunction = operations::purpose(CKF_ENCAPSULATE, AttributeFlags::ENCAPSULATE);
const DECAPSULATE: KeyFunction = operations::purpose(CKF_DECAPSULATE, AttributeFlags::DECAPSULATE);

impl Connection {
    /// C_EncapsulateKey.
    pub(crate) fn encapsulate_key(&mut self, request: EncapsulateKey) -> Result<Outcome, Error> {
        let (handle, mechanism) = (request.handle, kind(request.mechanism.as_ref()));
        let result = self.encapsulate_unrecorded(request);
        self.record(KeyOperation::Encapsulate, handle, mechanism, result)
    }

    fn encapsulate_unrecorded(&mut self, mut request: EncapsulateKey) -> Result<Outcome, Error> {
        let (mechanism, public) =
            self.key_for(ENCAPSULATE, request.handle, request.mechanism.as_ref())?;
        let params = parameters::read(mechanism, parameter(request.mechanism.as_ref()))?;
        let draft = self.shared_draft(request.template.take(), &[])?;
        if let Some(made) = self.made_before(&[&draft.meta])? {
            return self.encapsulated_before(&made);
        }
        self.may_create(&draft.meta)?;
        let (secret, ciphertext) =
            strongroom_crypto::encapsulate(public.key()?, mechanism, &params)?;
        let handle = self.make_shared(draft, secret, Some(&ciphertext))?;
        Ok(Outcome::Encapsulated(EncapsulatedReply { handle, ciphertext }))
    }

    /// The answer to a request that has run and is sent again, because its answer was lost on the way. The
    /// ciphertext can't be made again, so the new key keeps it.
    fn encapsulated_before(&mut self, made: &[Handle]) -> Result<Outcome, Error> {
        let [handle] = made else { return Err(Error::Bug("expected one handle")) };
        let content = self.object(*handle)?.content(self)?;
        let ciphertext = content.given(ENCAPSULATED).ok_or_else(Error::sequence_reused)?;
        let ciphertext = ciphertext.to_vec();
        Ok(Outcome::Encapsulated(EncapsulatedReply { handle: handle.0, ciphertext }))
    }

    /// C_DecapsulateKey.
    pub(crate) fn decapsulate_key(&mut self, request: DecapsulateKey) -> Result<Outcome, Error> {
        let (handle, mechanism) = (request.handle, kind(request.mechanism.as_ref()));
        let result = self.decapsulate_unrecorded(request);
        self.record(KeyOperation::Decapsulate, handle, mechanism, result)
    }

    fn decapsulate_unrecorded(&mut self, mut request: DecapsulateKey) -> Result<Outcome, Error> {
        let (mechanism, private) =
            self.key_for(DECAPSULATE, request.handle, request.mechanism.as_ref())?;
        let params = parameters::read(mechanism, parameter(request.mechanism.as_ref()))?;
        operations::check_length(&request.ciphertext, CKR_WRAPPED_KEY_LEN_RANGE)?;
        let inherited = {
            let private = self.object(Handle(request.handle))?;
            attributes::inherited(CreationMethod::Derive, private.meta())
        };
        let draft = self.shared_draft(request.template.take(), &inherited)?;
        if let Some(made) = self.made_before(&[&draft.meta])? {
            return create::object_reply(&made);
        }
        self.may_create(&draft.meta)?;
        let key = private.key()?;
        let secret = strongroom_crypto::decapsulate(key, mechanism, &params, &request.ciphertext)?;
        let handle = self.make_shared(draft, secret, None)?;
        Ok(Outcome::Object(strongroom_wire::message::ObjectReply { handle }))
    }

    fn shared_draft(
        &self,
        template: Option<Template>,
        inherited: &[Attribute],
    ) -> Result<ObjectDraft, Error> {
        let mut given = attributes::merge(&template::attributes(template)?, inherited)?;
        if !given.iter().any(|attribute| attribute.kind == CKA_EXTRACTABLE) {
            // Its default here, and not that of other derived keys.
            given.push(Attribute::new(CKA_EXTRACTABLE, [CK_TRUE]));
        }
        self.draft(CreationMethod::Derive, Some(CKO_SECRET_KEY), &given)
    }

    fn make_shared(
        &mut self,
        mut draft: ObjectDraft,
        mut secret: SecretBytes,
        ciphertext: Option<&[u8]>,
    ) -> Result<u64, Error> {
        let length = material::take_length(&mut draft.given)?.unwrap_or(secret.len());
        if !(DERIVED_BYTES_MIN..=secret.len()).contains(&length) {
            return Err(strongroom_crypto::Error::KeySize.into());
        }
        secret.truncate(length);
        let key_type = draft.meta.key_type.ok_or(Error::Bug("the new key has no key type"))?;
        let key = Key::from_secret(material::stored_type(key_type), secret.into_plain())?;
        let kept = ciphertext.map(|bytes| Attribute { kind: ENCAPSULATED, value: bytes.to_vec() });
        draft.given.extend(kept);
        let made = self.make(vec![create::generated(draft, key)])?;
        made.first().map(|handle| handle.0).ok_or(Error::Bug("expected one handle"))
    }
}
