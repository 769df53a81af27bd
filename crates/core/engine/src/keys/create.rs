//! New objects: generated, given by C_CreateObject, or unwrapped.
//!
//! A request becomes drafts by the vault's rules, keys by the mechanisms, and then token objects (masked, proposed,
//! durable) or session objects (in memory). A retry of a request whose reply was lost finds the first run's objects,
//! before any key is made again.

use cryptoki_sys::*;
use strongroom_crypto::bip32::CKK_BIP32;
use strongroom_crypto::mechanism::{DERIVED_BYTES_MIN, RSA_BITS_MIN, RSA_BITS_STEP};
use strongroom_crypto::{Hash, Key, KeyKind, Mechanism, MechanismKind, Params, Scheme};
use strongroom_vault::attributes::{self, Attribute, CreationMethod, ObjectDraft};
use strongroom_vault::level::HAS_WALLETS;
use strongroom_vault::{
    Action, AttributeFlags, Command, Handle, NewObject, Object, ObjectId, ObjectMetadata, Outcome,
    Personality, Principal, UserId,
};
use strongroom_wire::limits::PBKDF2_ITERATIONS_MAX;
use strongroom_wire::message::{
    self, CreateObject, GenerateKey, GenerateKeyPair, ObjectReply, PairReply,
};

use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::keys::compatibility::{
    is_unusable_material, key_range, placeholder_key, secret_bytes_max,
};
use crate::keys::{extended, finite_field, links, material, template};
use crate::masking::content::{ENCAPSULATED, ObjectContent};
use crate::mechanisms::{operations, parameters};
use crate::sessions::budget::ObjectLoad;
use crate::sessions::objects::SessionObject;

/// An object about to be created.
pub(crate) struct PendingObject {
    pub(crate) meta: ObjectMetadata,
    pub(crate) key: Option<Key>,
    pub(crate) attributes: Vec<Attribute>,
}

/// PBKDF2 with up to this many hashes takes about as long as an RSA signature.
const PBKDF2_QUICK_HASHES: u64 = 10_000;

impl Connection {
    /// C_GenerateKey.
    pub(crate) fn generate_key(&mut self, request: GenerateKey) -> Result<message::Outcome, Error> {
        let mechanism = self.generator(request.mechanism.as_ref(), CKF_GENERATE)?;
        if mechanism.kind == MechanismKind::Pbkdf2 {
            self.leave_batch()?;
            return self.key_of_password(mechanism, request);
        }
        let given = template::attributes(request.template)?;
        let empty_check_value = self.empty_check_value(&given)?;
        let makes_parameters = mechanism.kind == MechanismKind::GenerateParameters;
        let mut draft = attributes::draft(
            CreationMethod::Generate,
            self.personality(),
            Some(if makes_parameters { CKO_DOMAIN_PARAMETERS } else { CKO_SECRET_KEY }),
            mechanism.key_type,
            Some(mechanism.number),
            &given,
        )?;
        draft.given.extend(empty_check_value);
        self.request.header.short =
            !makes_parameters && !draft.meta.flags.contains(AttributeFlags::TOKEN);
        if !self.request.header.short {
            self.leave_batch()?;
        }
        if let Some(made) = self.made_before(&[&draft.meta])? {
            return object_reply(&made);
        }
        self.may_create(&draft.meta)?;
        let key_type = draft.meta.key_type.ok_or(Error::Bug("the new key has no key type"))?;
        if makes_parameters {
            return self.generate_parameters(key_type, draft);
        }
        let (length, bytes_max) = (
            material::value_length(key_type, &mut draft.given)?,
            secret_bytes_max(self.personality()),
        );
        if length > bytes_max {
            bail!(CKR_KEY_SIZE_RANGE, "a secret key can have at most {bytes_max} bytes");
        }
        self.engine.self_tested()?;
        let key = strongroom_crypto::generate_secret(material::stored_type(key_type), length)?;
        self.make_key(draft, key)
    }

    /// CKM_PKCS5_PBKD2. The key is made here, so it is local. But anyone who knows the password knows the key: it has
    /// not always been sensitive, nor never extractable.
    fn key_of_password(
        &mut self,
        mechanism: &Mechanism,
        mut request: GenerateKey,
    ) -> Result<message::Outcome, Error> {
        let mut given = template::attributes(request.template.take())?;
        material::generic_secret_unless_said(&mut given);
        let mut draft = self.draft(CreationMethod::Derive, Some(CKO_SECRET_KEY), &given)?;
        drop(given);
        if let Some(made) = self.made_before(&[&draft.meta])? {
            return object_reply(&made);
        }
        self.may_create(&draft.meta)?;
        let key_type = draft.meta.key_type.ok_or(Error::Bug("the new key has no key type"))?;
        let length = material::value_length(key_type, &mut draft.given)?;
        if !(DERIVED_BYTES_MIN..=secret_bytes_max(self.personality())).contains(&length) {
            return Err(strongroom_crypto::Error::KeySize.into());
        }
        self.engine.self_tested()?;
        let parameter = request.mechanism.as_ref().and_then(|given| given.parameter.as_ref());
        let Params::Pbkdf2 { hash, password, salt, iterations } =
            parameters::read(mechanism, parameter)?
        else {
            return Err(Error::Bug("PBKDF2's parameter"));
        };
        draft.meta.flags.set(AttributeFlags::LOCAL, true);
        draft.meta.generated_by = Some(mechanism.number);
        let derive = || strongroom_crypto::pbkdf2(hash, password, salt, iterations, length);
        let secret = match u64::from(iterations) * length.div_ceil(hash.len()) as u64 {
            ..=PBKDF2_QUICK_HASHES => derive(),
            hashes if hashes <= PBKDF2_ITERATIONS_MAX.into() => self.yielding_if(true, derive),
            _ => self.run_long(derive),
        }?;
        let key = Key::from_secret(material::stored_type(key_type), secret.into_plain())?;
        self.make_key(draft, key)
    }

    /// C_GenerateKeyPair.
    pub(crate) fn generate_key_pair(
        &mut self,
        request: GenerateKeyPair,
    ) -> Result<message::Outcome, Error> {
        let mechanism = self.generator(request.mechanism.as_ref(), CKF_GENERATE_KEY_PAIR)?;
        let draft = |origin, class, template| -> Result<ObjectDraft, Error> {
            Ok(attributes::draft(
                origin,
                self.personality(),
                Some(class),
                mechanism.key_type,
                Some(mechanism.number),
                &template::attributes(template)?,
            )?)
        };
        let mut public =
            draft(CreationMethod::GeneratePublic, CKO_PUBLIC_KEY, request.public_template)?;
        let mut private =
            draft(CreationMethod::GeneratePrivate, CKO_PRIVATE_KEY, request.private_template)?;
        if let Some(made) = self.made_before(&[&public.meta, &private.meta])? {
            return pair_reply(&made);
        }
        self.may_create(&public.meta)?;
        self.may_create(&private.meta)?;
        self.engine.self_tested()?;
        let spellings = self.spellings(&public.given);
        // All generators check the pair's consistency.
        let private_key =
            self.generate_private(mechanism, &mut public.given, &mut private.given)?;
        public.given.extend(spellings);
        let public_key =
            private_key.public_key().ok_or(Error::Bug("the private key has no public key"))?;
        let made =
            self.make(vec![generated(public, public_key), generated(private, private_key)])?;
        pair_reply(&made)
    }

    /// Generates a private key that does not become an object.
    pub(crate) fn generate_unkept_pair(&self, request: GenerateKeyPair) -> Result<Key, Error> {
        let mechanism = self.generator(request.mechanism.as_ref(), CKF_GENERATE_KEY_PAIR)?;
        self.engine.self_tested()?;
        let mut public = template::attributes(request.public_template)?;
        self.generate_private(mechanism, &mut public, &mut Vec::new())
    }

    /// Generates a pair's private key from the templates.
    fn generate_private(
        &self,
        mechanism: &Mechanism,
        public: &mut Vec<Attribute>,
        private: &mut Vec<Attribute>,
    ) -> Result<Key, Error> {
        let mut params = || template::require(public, CKA_EC_PARAMS, "CKA_EC_PARAMS");
        Ok(match mechanism.kind {
            MechanismKind::GenerateRsa => self.generate_rsa(public)?,
            MechanismKind::GenerateFiniteField => finite_field::generate(public, private)?,
            MechanismKind::GenerateEc => {
                let params = params()?;
                match Scheme::from_params(&params) {
                    // CloudHSM has them "hsm2m non-FIPS only; also CKK_EC, curve given by
                    // CKA_EC_PARAMS".
                    Some(Scheme::Ed25519) if !self.engine.identity.fips_mode => {
                        strongroom_crypto::generate_scheme(Scheme::Ed25519)?
                    }
                    _ => strongroom_crypto::generate_ec(material::curve(
                        self.personality(),
                        &params,
                    )?)?,
                }
            }
            MechanismKind::GenerateEdwards | MechanismKind::GenerateMontgomery => {
                let scheme =
                    material::scheme_of_curve(self.personality(), mechanism.key_type, &params()?)?;
                strongroom_crypto::generate_scheme(scheme)?
            }
            MechanismKind::GenerateMlDsa
            | MechanismKind::GenerateMlKem
            | MechanismKind::GenerateSlhDsa => {
                let scheme = material::parameter_set(mechanism.key_type, public)?;
                // CloudHSM's programs say it in both templates.
                let expected = scheme.parameter_set().map(u64::to_le_bytes);
                let same = template::take(private, CKA_PARAMETER_SET)
                    .is_none_or(|set| expected.is_some_and(|expected| set == expected));
                if !same {
                    bail!(
                        CKR_TEMPLATE_INCONSISTENT,
                        "CKA_PARAMETER_SET differs between the two templates"
                    );
                }
                let is_slow = mechanism.kind == MechanismKind::GenerateSlhDsa;
                self.yielding_if(is_slow, || strongroom_crypto::generate_scheme(scheme))?
            }
            _ => return Err(Error::Bug("the mechanism does not generate key pairs")),
        })
    }

    /// C_CreateObject.
    pub(crate) fn create_object(
        &mut self,
        request: CreateObject,
    ) -> Result<message::Outcome, Error> {
        let mut given = template::attributes(request.template)?;
        extended::expand_xpub(&mut given)?;
        let assumed = self.assume_public_exponent(&mut given);
        let draft = self.draft(CreationMethod::Create, None, &given)?;
        drop(given);
        if let Some(made) = self.made_before(&[&draft.meta])? {
            return object_reply(&made);
        }
        self.may_create(&draft.meta)?;
        let ObjectDraft { mut meta, given: mut attributes } = draft;
        self.engine.self_tested()?;
        self.drop_empty_crt(&mut attributes);
        let spellings = self.spellings(&attributes);
        let placeholder = self.placeholder_attributes(&meta, &attributes, assumed);
        let key =
            match (material::imported(self.personality(), &meta, &mut attributes), placeholder) {
                (Err(error), Some(attributes)) if is_unusable_material(&error) => {
                    return object_reply(&self.make(vec![placeholder_key(meta, attributes)])?);
                }
                (key, _) => key?,
            };
        attributes.extend(spellings);
        match &key {
            Some(key) => {
                material::check_public_key_info(&mut attributes, key)?;
                describe(&mut meta, key);
            }
            None if meta.class == CKO_DOMAIN_PARAMETERS => {
                finite_field::add_prime_bits(&mut attributes)
            }
            None if meta.class == CKO_CERTIFICATE => {
                // "CKA_CHECK_VALUE … the first three bytes of the SHA-1 hash of the certificate
                // object's CKA_VALUE attribute" (PKCS#11 2.40, 4.6.1).
                let value = attributes.iter().find(|attribute| attribute.kind == CKA_VALUE);
                meta.check_value =
                    value.and_then(|value| Hash::Sha1.digest(&value.value).first_chunk().copied());
            }
            None => {}
        }
        let made = self.make(vec![PendingObject { meta, key, attributes }])?;
        object_reply(&made)
    }

    /// The mechanism of a generation, which takes no parameter.
    fn generator(
        &self,
        given: Option<&message::Mechanism>,
        function: u64,
    ) -> Result<&'static Mechanism, Error> {
        let mechanism = self.mechanism_for(function, given)?;
        let params = parameters::read(mechanism, operations::parameter(given))?;
        if self.engine.identity.fips_mode {
            parameters::check_fips(&params)?;
        }
        Ok(mechanism)
    }

    /// Whether the vault would take such an object, before its key is made.
    pub(crate) fn may_create(&mut self, meta: &ObjectMetadata) -> Result<(), Error> {
        self.may(&Action::Create { meta })
    }

    /// The draft of an object that no generator makes, so that its key type comes from the template.
    pub(crate) fn draft(
        &self,
        method: CreationMethod,
        class: Option<u64>,
        given: &[Attribute],
    ) -> Result<ObjectDraft, Error> {
        Ok(attributes::draft(method, self.personality(), class, None, None, given)?)
    }

    /// Creates the object that `draft` describes, with `key` as its material.
    pub(crate) fn make_key(
        &mut self,
        draft: ObjectDraft,
        key: Key,
    ) -> Result<message::Outcome, Error> {
        object_reply(&self.make(vec![generated(draft, key)])?)
    }

    /// The handles from this request's first run, if it is a retry.
    pub(crate) fn made_before(
        &mut self,
        metas: &[&ObjectMetadata],
    ) -> Result<Option<Vec<Handle>>, Error> {
        let sequence = self.request.header.sequence;
        if sequence == 0 {
            return Ok(None);
        }
        let is_token: Vec<bool> =
            metas.iter().map(|meta| meta.flags.contains(AttributeFlags::TOKEN)).collect();
        let tokens = is_token.iter().filter(|token| **token).count();
        let retry_only = self.request.header.retry_only;
        let first_run = || if retry_only { Err(Error::sequence_reused()) } else { Ok(None) };
        let token = match tokens {
            0 => Vec::new(),
            _ => match self.remembered()? {
                None => return first_run(),
                Some(Outcome::Created(made)) if made.len() == tokens => made,
                Some(_) => return Err(Error::sequence_reused()),
            },
        };
        let session = if tokens == metas.len() {
            Vec::new()
        } else {
            match self.client()?.objects.made_for(sequence) {
                Some(made) if made.len() + tokens == metas.len() => made,
                Some(_) => return Err(Error::sequence_reused()),
                None if tokens == 0 => return first_run(),
                None => bail!(
                    CKR_FUNCTION_FAILED,
                    "the key pair was created, but its session key was lost when an HSM failed"
                ),
            }
        };
        self.hand_out_made(&session)?;
        interleave(&is_token, token, session).map(Some)
    }

    /// Makes an object of another's content. A token object's material is sealed again, under the
    /// new object's own key.
    pub(crate) fn make_of(
        &mut self,
        meta: ObjectMetadata,
        content: &ObjectContent,
    ) -> Result<Handle, Error> {
        let key = content.key.as_ref().map(copy_of).transpose()?;
        // Data kept for another request's retry does not carry over.
        let given = content.attributes.iter().filter(|attribute| attribute.kind != ENCAPSULATED);
        let made =
            self.make(vec![PendingObject { meta, key, attributes: given.cloned().collect() }])?;
        made.first().copied().ok_or(Error::Bug("expected one handle"))
    }

    /// Makes objects: all or none. Handles come in the order of the objects.
    pub(crate) fn make(&mut self, mut objects: Vec<PendingObject>) -> Result<Vec<Handle>, Error> {
        self.check_sizes(&objects)?;
        for new in &mut objects {
            self.finish_compatible(new)?;
            self.check_new_kind(&new.meta, new.key.as_ref())?;
        }
        let (domain, owner) = self.view(|state, who| {
            let owner = match who {
                Principal::User { user, .. } => *user,
                Principal::Anonymous | Principal::System => UserId(0),
            };
            Ok((state.masking_domain(), owner))
        })?;
        let mut is_token = Vec::with_capacity(objects.len());
        let mut contents = Vec::new();
        let (mut token, mut session) = (Vec::new(), Vec::new());
        for PendingObject { meta, key, attributes } in objects {
            let content = ObjectContent::new(&meta, key, attributes);
            is_token.push(meta.flags.contains(AttributeFlags::TOKEN));
            if meta.flags.contains(AttributeFlags::TOKEN) {
                let id = object_id()?;
                let blob = self.engine.masking.mask(&domain, id, &content)?;
                let public_key = links::public_key_hash(&meta, &content);
                token.push(NewObject { id, owner, meta, public_key, blob });
                contents.push((id, content));
            } else {
                let object = Object {
                    handle: Handle(0),
                    id: ObjectId::default(),
                    owner,
                    version: 0,
                    created_ms: 0,
                    link: None,
                    meta,
                };
                session.push(SessionObject {
                    object,
                    session: self.request.header.session,
                    login: self.login_id(),
                    content,
                });
            }
        }
        let has_approvers = self.request.access.as_ref().is_some_and(|it| !it.approvers.is_empty());
        if has_approvers && session.iter().any(|it| it.object.meta.class != CKO_PUBLIC_KEY) {
            bail!("a session key can't have approvers: make a token key");
        }
        let access = match token.is_empty() {
            true => None,
            false => self.new_access()?,
        };
        let call = self.request.header;
        let store = &self.client()?.objects;
        let session = if session.is_empty() {
            Vec::new()
        } else {
            self.check_session_room(ObjectLoad::of(&session))?;
            store.add(call.sequence, call.lowest_unanswered, session)?
        };
        if let Err(error) = self.hand_out_made(&session) {
            self.client()?.objects.roll_back(call.sequence, &session);
            return Err(error);
        }
        if token.is_empty() {
            return interleave(&is_token, Vec::new(), session);
        }
        let create = match access {
            Some(access) => Command::CreateShared { objects: token, access },
            None => Command::CreateObjects { objects: token },
        };
        let token = match self.change(create) {
            Ok(Outcome::Created(made)) if made.len() == contents.len() => made,
            failed => {
                // If one half of a pair fails, undo the other.
                self.client()?.objects.roll_back(call.sequence, &session);
                return Err(failed.err().unwrap_or_else(Error::sequence_reused));
            }
        };
        for (handle, (id, content)) in token.iter().zip(contents) {
            self.engine.contents.put(*handle, id, content);
        }
        interleave(&is_token, token, session)
    }
}

impl Connection {
    /// Whether this is a token for generic programs, whose tests have keys that are too weak for anything new.
    pub(crate) fn allows_weak_keys(&self) -> bool {
        self.personality().is_generic_token() && !self.engine.identity.fips_mode
    }

    /// The smallest RSA modulus here, in bits.
    pub(crate) fn rsa_bits_min(&self) -> u32 {
        if self.allows_weak_keys() {
            *key_range(self.personality()).rsa_bits().start()
        } else {
            RSA_BITS_MIN
        }
    }

    /// Refuses Brainpool and BIP-32 keys in FIPS mode, and all that HSMs of version 0.2.0 could not read while the
    /// cluster may have such HSMs.
    pub(crate) fn check_new_kind(
        &mut self,
        meta: &ObjectMetadata,
        key: Option<&Key>,
    ) -> Result<(), Error> {
        // Templates and wrapped keys are refused earlier. This is for keys that arrive in their stored form.
        let is_foreign = match key {
            Some(key) => !key_range(self.personality()).contains(key),
            None => {
                self.personality() != Personality::SoftHsm2 && strongroom_vault::rules::is_key(meta)
            }
        };
        if is_foreign {
            bail!(
                CKR_TEMPLATE_INCONSISTENT,
                "only personality softhsm2 has keys of this type, size or curve"
            );
        }
        let is_unapproved = meta.key_type == Some(CKK_BIP32)
            || matches!(key.map(Key::kind), Some(KeyKind::EcPrivate(curve) | KeyKind::EcPublic(curve)) if curve.is_brainpool());
        if is_unapproved && self.engine.identity.fips_mode {
            bail!(CKR_CURVE_NOT_SUPPORTED, "FIPS mode has no Brainpool curves and no BIP-32 keys");
        }
        // A local HSM has no peer, so only its store matters.
        let is_private_to_this_hsm =
            self.channel.local && !meta.flags.contains(AttributeFlags::TOKEN);
        if (is_unapproved || meta.more.contains_key(&CKA_DERIVE_TEMPLATE))
            && !is_private_to_this_hsm
        {
            self.require_level(HAS_WALLETS)?;
        }
        Ok(())
    }

    /// Short RSA keys, long secrets and two-key triple-DES are for generic programs only.
    fn check_sizes(&self, objects: &[PendingObject]) -> Result<(), Error> {
        let least = self.rsa_bits_min();
        if !self.allows_weak_keys() && objects.iter().any(|new| new.meta.key_type == Some(CKK_DES2))
        {
            bail!(
                CKR_TEMPLATE_INCONSISTENT,
                "cannot create a CKK_DES2 key: the key type is too weak"
            );
        }
        let short = |new: &PendingObject| {
            let rsa = new.meta.key_type == Some(CKK_RSA);
            rsa && new.key.as_ref().is_some_and(|key| key.size_bits() < least)
        };
        let secret_bits_max = 8 * secret_bytes_max(self.personality());
        let long = |new: &PendingObject| {
            new.meta.class == CKO_SECRET_KEY && new.meta.size_bits as usize > secret_bits_max
        };
        if objects.iter().any(|new| short(new) || long(new)) {
            return Err(strongroom_crypto::Error::KeySize.into());
        }
        Ok(())
    }

    fn generate_rsa(&self, given: &mut Vec<Attribute>) -> Result<Key, Error> {
        let weak_too = self.allows_weak_keys();
        let bits = template::require(given, CKA_MODULUS_BITS, "CKA_MODULUS_BITS")?;
        let bits = template::ulong(&bits, "CKA_MODULUS_BITS")?;
        let bits = u32::try_from(bits).unwrap_or(u32::MAX);
        if bits < self.rsa_bits_min() || !weak_too && !bits.is_multiple_of(RSA_BITS_STEP) {
            return Err(strongroom_crypto::Error::KeySize.into());
        }
        let exponent = template::require(given, CKA_PUBLIC_EXPONENT, "CKA_PUBLIC_EXPONENT")?;
        let invalid = || {
            let least = if weak_too { "3" } else { "65537" };
            let message = format!("CKA_PUBLIC_EXPONENT must be odd and at least {least}");
            Error::caller(CKR_ATTRIBUTE_VALUE_INVALID, message)
        };
        let zeros = exponent.iter().take_while(|byte| **byte == 0).count();
        let below_65537 = exponent.len() - zeros < 3 || exponent[zeros..] == [1, 0, 0];
        if below_65537 && !weak_too {
            return Err(invalid());
        }
        let range = key_range(self.personality());
        self.yielding_if(true, || range.generate_rsa(bits, &exponent)).map_err(
            |error| match error {
                // The exponent comes in the template here, not as a parameter.
                strongroom_crypto::Error::ParameterInvalid => invalid(),
                error => error.into(),
            },
        )
    }
}

pub(crate) fn generated(draft: ObjectDraft, key: Key) -> PendingObject {
    let ObjectDraft { mut meta, given } = draft;
    describe(&mut meta, &key);
    PendingObject { meta, key: Some(key), attributes: given }
}

/// Metadata that follows from the key.
pub(crate) fn describe(meta: &mut ObjectMetadata, key: &Key) {
    meta.size_bits = key.size_bits();
    meta.check_value = key.check_value();
}

/// Keys are not cloned by accident: this parses one again.
fn copy_of(key: &Key) -> Result<Key, Error> {
    Ok(Key::from_stored(key.kind(), key.to_stored().as_bytes())?)
}

pub(crate) fn object_id() -> Result<ObjectId, Error> {
    Ok(ObjectId(crate::random()?))
}

/// Handles in the order of their objects.
fn interleave(
    is_token: &[bool],
    token: Vec<Handle>,
    session: Vec<Handle>,
) -> Result<Vec<Handle>, Error> {
    let (mut token, mut session) = (token.into_iter(), session.into_iter());
    is_token
        .iter()
        .map(|is_token| if *is_token { token.next() } else { session.next() })
        .collect::<Option<_>>()
        .ok_or(Error::Bug("a handle is missing"))
}

pub(crate) fn object_reply(made: &[Handle]) -> Result<message::Outcome, Error> {
    match made {
        [handle] => Ok(message::Outcome::Object(ObjectReply { handle: handle.0 })),
        _ => Err(Error::Bug("expected one handle")),
    }
}

/// A public key that was derived from a public key comes alone.
pub(crate) fn pair_reply(made: &[Handle]) -> Result<message::Outcome, Error> {
    match made {
        [public] => Ok(message::Outcome::Pair(PairReply {
            public_handle: public.0,
            private_handle: CK_INVALID_HANDLE,
        })),
        [public, private] => Ok(message::Outcome::Pair(PairReply {
            public_handle: public.0,
            private_handle: private.0,
        })),
        _ => Err(Error::Bug("expected two handles")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_come_in_the_order_of_their_objects() {
        let handles = interleave(&[false, true], vec![Handle(1)], vec![Handle(2)]).unwrap();
        assert_eq!(handles, [Handle(2), Handle(1)]);
        assert!(interleave(&[true, true], vec![Handle(1)], vec![Handle(2)]).is_err());
    }
}
