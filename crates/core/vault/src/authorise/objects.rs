//! Permissions on objects, by role, ownership and attributes.

use cryptoki_sys::*;

use super::{Action, Principal, prohibited};
use crate::attributes::{self, Attribute, AttributeValue};
use crate::guard::{AttackGuard, is_enforced};
use crate::quorum::Service;
use crate::rules::{CKA_TAG, CKA_VERSION, is_key};
use crate::{
    AttributeFlags, Handle, Object, ObjectMetadata, Personality, Phase, Refusal, Role, State,
};

impl State {
    /// Reads one attribute for `who`, who may see the object.
    ///
    /// An admin of a CloudHSM sees every key and owns none: the value of one that is neither
    /// sensitive nor unextractable is still its owner's alone.
    #[must_use]
    pub fn read(&self, who: &Principal, object: &Object, kind: u64) -> AttributeValue {
        if kind == CKA_VERSION && is_key(&object.meta) {
            return AttributeValue::Value(
                u64::from(self.version(object.handle)).to_le_bytes().to_vec(),
            );
        }
        if kind == CKA_UNIQUE_ID {
            return AttributeValue::Value(object.handle.unique_id().into_bytes());
        }
        match attributes::read(&object.meta, kind) {
            AttributeValue::Body if !self.may_read(who, object, kind) => AttributeValue::Sensitive,
            reading => reading,
        }
    }

    /// As [`attributes::matches`]: what `who` may not read matches nothing.
    #[must_use]
    pub fn matches(&self, who: &Principal, object: &Object, attribute: &Attribute) -> Option<bool> {
        let Object { handle, meta, .. } = object;
        match attribute.kind {
            CKA_VERSION => {
                let number = u64::from(self.version(*handle));
                let wanted = attribute.value.is_empty() || attribute.as_number() == Some(number);
                return Some(wanted && is_key(meta));
            }
            CKA_UNIQUE_ID => {
                return Some(Handle::from_unique_id(&attribute.value) == Some(*handle));
            }
            CKA_TAG => {
                let rules = self.rules(*handle);
                return Some(rules.is_some_and(|rules| rules.has_tag(&attribute.value)));
            }
            _ => {}
        }
        attributes::matches(&object.meta, attribute)
            .or_else(|| (!self.may_read(who, object, attribute.kind)).then_some(false))
    }

    fn may_read(&self, who: &Principal, object: &Object, kind: u64) -> bool {
        // With its value, the owner of a key could do without its quorum.
        let has_quorum =
            || self.has_dual_control() && self.quorum_key(Service::KeyManagement, object).is_some();
        !attributes::is_material(&object.meta, kind)
            || (self.owns(who, object).is_ok() && !has_quorum())
    }

    /// Whether `who` may see an object at all.
    pub(crate) fn sees(&self, who: &Principal, object: &Object) -> bool {
        if who.role() == Some(Role::Auditor) {
            return false;
        }
        if !object.meta.flags.contains(AttributeFlags::PRIVATE)
            || !is_enforced(AttackGuard::Ownership)
        {
            return true;
        }
        match (self.personality(), who.role()) {
            (Personality::CloudHsm, Some(Role::Admin)) => object.meta.class != CKO_DATA,
            // CloudHSM: "Public keys are visible to all CUs."
            (Personality::CloudHsm, Some(Role::CryptoUser)) => {
                Some(object.owner) == who.user()
                    || object.meta.class == CKO_PUBLIC_KEY
                    || self.shares(who, object)
            }
            (_, Some(Role::CryptoUser)) => true,
            // PKCS#11, R/W SO Functions: "The application has read/write access only to public
            // objects on the token, not to private objects."
            _ => false,
        }
    }

    /// Whether an object's owner shares it with `who`.
    fn shares(&self, who: &Principal, object: &Object) -> bool {
        let access = self.access(object.handle);
        access.is_some_and(|access| who.user().is_some_and(|user| access.shared.contains(&user)))
    }

    pub(super) fn may_create(&self, who: &Principal, meta: &ObjectMetadata) -> Result<(), Refusal> {
        self.in_phase(Phase::Active)?;
        self.check_ancestors_exist(meta)?;
        let by_admin = who.role() == Some(Role::Admin) || !is_enforced(AttackGuard::TrustedByAdmin);
        if meta.flags.contains(AttributeFlags::TRUSTED) && !by_admin {
            return Err(Refusal::new(
                CKR_ATTRIBUTE_READ_ONLY,
                "cannot create a key with CKA_TRUSTED true: an admin must set it afterwards",
            ));
        }
        let private = meta.flags.contains(AttributeFlags::PRIVATE);
        match (self.personality(), who.role()) {
            (_, Some(Role::CryptoUser)) => Ok(()),
            (_, Some(Role::Auditor)) => {
                Err(prohibited("an auditor cannot create keys: log in as a crypto user"))
            }
            (Personality::CloudHsm, Some(_)) => {
                Err(prohibited("an admin cannot create keys: log in as a crypto user"))
            }
            (Personality::CloudHsm, None) => Err(Refusal::not_logged_in()),
            _ if private || *who == Principal::System => Err(Refusal::not_logged_in()),
            _ => Ok(()),
        }
    }

    pub(super) fn may_use(
        &self,
        who: &Principal,
        object: &Object,
        flag: AttributeFlags,
    ) -> Result<(), Refusal> {
        if !self.sees(who, object) {
            return Err(self.hidden_key(who));
        }
        self.check_enabled(object.handle, CKR_KEY_FUNCTION_NOT_PERMITTED)?;
        self.check_ancestors_exist(&object.meta)?;
        let admin = who.role() == Some(Role::Admin);
        if admin && self.personality() == Personality::CloudHsm {
            return Err(not_permitted("an admin cannot use keys: log in as a crypto user"));
        }
        // CloudHSM: a user with whom a key is shared may not "delete, export, share, unshare, derive, wrap, or
        // change attributes".
        let owners_alone =
            AttributeFlags::WRAP | AttributeFlags::DERIVE | AttributeFlags::DECAPSULATE;
        if owners_alone.contains(flag)
            && self.shares(who, object)
            && Some(object.owner) != who.user()
            && is_enforced(AttackGuard::Ownership)
        {
            return Err(not_permitted(
                "the key is only shared with you: only its owner may wrap or derive with it",
            ));
        }
        // Its wraps are safe only if it has no other use: AES in counter mode, as an encryption or a MAC, is the key
        // stream under which CKM_AES_GCM wrapped.
        let other_use = flag != AttributeFlags::WRAP && flag != AttributeFlags::UNWRAP;
        if is_trusted_secret(object) && other_use && is_enforced(AttackGuard::TrustedUse) {
            return Err(not_permitted(
                "the key's CKA_TRUSTED is true, so it can only wrap and unwrap",
            ));
        }
        if object.meta.flags.contains(flag) {
            Ok(())
        } else {
            Err(not_permitted("the key's attributes do not permit this use"))
        }
    }

    /// Why a key that exists may not be used by somebody who doesn't see it.
    fn hidden_key(&self, who: &Principal) -> Refusal {
        if who.role().is_none() || self.personality().is_generic_token() {
            return Refusal::not_logged_in();
        }
        Refusal::new(CKR_KEY_HANDLE_INVALID, "no key has this handle, or it is not yours to use")
    }

    pub(super) fn may_wrap(
        &self,
        who: &Principal,
        wrapping: &Object,
        target: &Object,
    ) -> Result<(), Refusal> {
        self.may_use(who, wrapping, AttributeFlags::WRAP)?;
        if !self.sees(who, target) {
            return Err(self.hidden_key(who));
        }
        // CloudHSM: a user with whom a key is shared may not wrap it.
        self.owns(who, target)?;
        self.check_ancestors_exist(&target.meta)?;
        let flags = target.meta.flags;
        if !flags.contains(AttributeFlags::EXTRACTABLE) && is_enforced(AttackGuard::Extractable) {
            return Err(Refusal::new(
                CKR_KEY_UNEXTRACTABLE,
                "cannot wrap the key: its CKA_EXTRACTABLE is false",
            ));
        }
        let wants_trusted =
            flags.contains(AttributeFlags::WRAP_WITH_TRUSTED) || is_trusted_secret(target);
        if wants_trusted
            && !wrapping.meta.flags.contains(AttributeFlags::TRUSTED)
            && is_enforced(AttackGuard::WrapWithTrusted)
        {
            return Err(Refusal::new(
                CKR_KEY_NOT_WRAPPABLE,
                "the key's CKA_WRAP_WITH_TRUSTED or CKA_TRUSTED is true: use a wrapping key that an admin has \
                 marked as trusted",
            ));
        }
        let AttributeValue::Value(template) = attributes::read(&wrapping.meta, CKA_WRAP_TEMPLATE)
        else {
            return Ok(());
        };
        // PKCS#11 v3.1, section 4.8: keys that do not match CKA_WRAP_TEMPLATE cannot be wrapped; C_WrapKey then fails
        // with CKR_KEY_HANDLE_INVALID. An attribute in the sealed body never matches.
        let template = attributes::decode_template(&template)?;
        let matches = |attribute| attributes::matches(&target.meta, attribute) == Some(true);
        if template.iter().all(matches) {
            Ok(())
        } else {
            let is_softhsm2 = self.personality() == Personality::SoftHsm2;
            Err(Refusal::new(
                if is_softhsm2 { CKR_KEY_NOT_WRAPPABLE } else { CKR_KEY_HANDLE_INVALID },
                "the key does not match the wrapping key's CKA_WRAP_TEMPLATE",
            ))
        }
    }

    pub(super) fn may_change(
        &self,
        who: &Principal,
        object: &Object,
        new: &ObjectMetadata,
    ) -> Result<(), Refusal> {
        let admin = who.role() == Some(Role::Admin);
        if admin && self.personality() == Personality::CloudHsm {
            // It may only mark the key as trusted, which `check_change` sees to.
            self.authorise(who, &Action::See(object))?;
        } else {
            self.owns(who, object)?;
        }
        attributes::check_change(&object.meta, new, self.personality(), who)
    }

    /// Whether `who` may change, copy and destroy an object: its owner; in personality `token` everybody
    /// who sees it (PKCS#11, R/W Public Session: "The application has read/write access to all
    /// public objects"; R/W User Functions: "to all objects").
    pub(crate) fn owns(&self, who: &Principal, object: &Object) -> Result<(), Refusal> {
        if !self.sees(who, object) {
            return Err(Refusal::no_such_object());
        }
        match self.personality() {
            Personality::Token | Personality::SoftHsm2 => Ok(()),
            Personality::CloudHsm if who.user() == Some(object.owner) => Ok(()),
            Personality::CloudHsm if !is_enforced(AttackGuard::Ownership) => Ok(()),
            Personality::CloudHsm if who.user().is_none() => Err(Refusal::not_logged_in()),
            Personality::CloudHsm => Err(prohibited("only the object's owner may do this")),
        }
    }
}

/// Whether it is a trusted secret key, on which the safety of its wrapped keys depends.
fn is_trusted_secret(object: &Object) -> bool {
    object.meta.class == CKO_SECRET_KEY && object.meta.flags.contains(AttributeFlags::TRUSTED)
}

fn not_permitted(message: &str) -> Refusal {
    Refusal::new(CKR_KEY_FUNCTION_NOT_PERMITTED, message)
}
