//! C_DeriveKey by BIP-32 and SLIP-10: a key pair from a seed, or from an extended key.
//!
//! The cluster replicates, backs up, audits and attests these keys like all others.

use cryptoki_sys::*;
use strongroom_crypto::bip32::{self, CKK_BIP32, NodeInfo, TreeCurve, VersionBytes};
use strongroom_crypto::{Key, MechanismKind};
use strongroom_vault::attributes::{self, Attribute, CreationMethod, ObjectDraft};
use strongroom_vault::{AttributeFlags, Handle, Object};
use strongroom_wire::message::{DeriveKeyPair, Mechanism, Outcome};

use crate::audit::uses::KeyOperation;
use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::keys::create::{self, PendingObject};
use crate::keys::objects::VisibleObject;
use crate::keys::{extended, template};
use crate::masking::content::ObjectContent;
use crate::mechanisms::derive::{DERIVE, inherit};
use crate::mechanisms::operations::mechanism_invalid;

impl Connection {
    pub(crate) fn derive_key_pair(&mut self, request: DeriveKeyPair) -> Result<Outcome, Error> {
        let (handle, mechanism) = (request.handle, request.mechanism);
        let result = self.derive_pair_unrecorded(request);
        self.record(KeyOperation::Derive, handle, mechanism, result)
    }

    fn derive_pair_unrecorded(&mut self, mut request: DeriveKeyPair) -> Result<Outcome, Error> {
        let mechanism = Mechanism { kind: request.mechanism, parameter: None };
        if !matches!(
            self.mechanism_for(CKF_DERIVE, Some(&mechanism))?.kind,
            MechanismKind::Bip32Master | MechanismKind::Bip32Child
        ) {
            return Err(mechanism_invalid());
        }
        let (_, base) = self.key_for(DERIVE, request.handle, Some(&mechanism))?;
        let parent = self.object(Handle(request.handle))?;
        let parent = parent.record();
        let mut public = template::attributes(request.public_template.take())?;
        let mut private = template::attributes(request.private_template.take())?;
        let curve = take_curve(base.key()?, [&mut public, &mut private])?;
        public.push(Attribute::new(CKA_EC_PARAMS, curve.params()));
        let mut drafts =
            vec![self.draft_half(CreationMethod::GeneratePublic, CKO_PUBLIC_KEY, &public)?];
        if parent.meta.class != CKO_PUBLIC_KEY {
            drafts.push(self.draft_private_child(parent, &private)?);
        }
        let metas: Vec<_> = drafts.iter().map(|draft| &draft.meta).collect();
        if let Some(made) = self.made_before(&metas)? {
            return create::pair_reply(&made);
        }
        let (key, info) = derive(&base, curve, &request)?;
        if let [_, private] = &mut drafts[..] {
            let on_path = match self.read_state(|state| state.has_other_wallet_keys(parent)) {
                true => self.token_keys_on_path(&base, curve, &request.path, &key)?,
                false => Vec::new(),
            };
            self.read_state(|state| state.record_ancestors(parent, &on_path, &mut private.meta))?;
        }
        drafts.iter().try_for_each(|draft| self.may_create(&draft.meta))?;
        let halves =
            [key.public_key().ok_or(Error::Bug("the derived key has no public key"))?, key];
        let objects = pending_objects(drafts, halves, &info, &base)?;
        create::pair_reply(&self.make(objects)?)
    }

    fn draft_half(
        &self,
        method: CreationMethod,
        class: u64,
        given: &[Attribute],
    ) -> Result<ObjectDraft, Error> {
        let mut draft = attributes::draft(
            method,
            self.personality(),
            Some(class),
            Some(CKK_BIP32),
            None,
            given,
        )?;
        draft.meta.flags.set(AttributeFlags::LOCAL, false);
        Ok(draft)
    }

    fn draft_private_child(
        &self,
        parent: &Object,
        given: &[Attribute],
    ) -> Result<ObjectDraft, Error> {
        let given = attributes::merge(given, &attributes::derive_template(&parent.meta)?)?;
        let mut given = attributes::merge(&given, &attributes::inherited_by_child(&parent.meta))?;
        // CloudHSM's default, true, is no habit of wallets' programs.
        if !given.iter().any(|it| it.kind == CKA_EXTRACTABLE) {
            given.push(Attribute::boolean(CKA_EXTRACTABLE, false));
        }
        let mut draft =
            self.draft_half(CreationMethod::GeneratePrivate, CKO_PRIVATE_KEY, &given)?;
        inherit(&mut draft.meta.flags, parent.meta.flags);
        Ok(draft)
    }

    /// The caller's token keys on the way from `base` down to `child`. Their quorum and policy bind the child, or it
    /// would escape an account's by being derived from the seed.
    fn token_keys_on_path(
        &mut self,
        base: &ObjectContent,
        curve: TreeCurve,
        path: &[u32],
        child: &Key,
    ) -> Result<Vec<Handle>, Error> {
        let mut found = Vec::new();
        for (key, _) in intermediate_nodes(base, curve, path)? {
            found.extend(self.token_keys_equal_to(&key, true)?);
        }
        found.extend(self.token_keys_equal_to(child, false)?);
        Ok(found)
    }

    /// The token keys that bind the caller, hold `key`, and have a quorum or a policy. `with_oldest` adds the oldest one, which may
    /// get a policy later. Listing all would let a program that derives one key at each start grow the list without bound.
    fn token_keys_equal_to(&mut self, key: &Key, with_oldest: bool) -> Result<Vec<Handle>, Error> {
        let check_value =
            key.check_value().ok_or(Error::Bug("the derived key has no check value"))?;
        let candidates: Vec<(Handle, bool)> = self.view(|state, who| {
            let owned =
                state.wallet_keys(check_value).filter(|it| state.binds_derivations_of(who, it));
            Ok(owned.map(|it| (it.handle, state.is_guarded(it.handle))).collect())
        })?;
        let mut found = Vec::new();
        for (handle, is_guarded) in candidates {
            if (is_guarded || (with_oldest && found.is_empty())) && self.holds_key(handle, key)? {
                found.push(handle);
            }
        }
        Ok(found)
    }

    /// Whether a token object holds `key`; false if it has been destroyed meanwhile.
    fn holds_key(&mut self, handle: Handle, key: &Key) -> Result<bool, Error> {
        let Some(object) = self.read_state(|state| state.object(handle).cloned()) else {
            return Ok(false);
        };
        match VisibleObject::Token(Box::new(object)).content(self) {
            Err(_) if self.read_state(|state| state.object(handle).is_none()) => Ok(false),
            content => Ok(bip32::identifier(content?.key()?) == bip32::identifier(key)),
        }
    }
}

/// The tree's curve: the parent's, or for a seed what the templates name. Either template may name it.
fn take_curve(base: &Key, templates: [&mut Vec<Attribute>; 2]) -> Result<TreeCurve, Error> {
    let mut curve = TreeCurve::of(base);
    for params in templates.into_iter().filter_map(|given| template::take(given, CKA_EC_PARAMS)) {
        let named = extended::curve(&params)?;
        if *curve.get_or_insert(named) != named {
            bail!(
                CKR_TEMPLATE_INCONSISTENT,
                "both templates and the parent must have the same curve (CKA_EC_PARAMS)"
            );
        }
    }
    Ok(curve.unwrap_or(TreeCurve::Secp256k1))
}

fn derive(
    base: &ObjectContent,
    curve: TreeCurve,
    request: &DeriveKeyPair,
) -> Result<(Key, NodeInfo), Error> {
    let path = &request.path;
    if let seed @ Key::Secret(_) = base.key()? {
        let (master, info) = bip32::master(seed, curve)?;
        return Ok(if path.is_empty() {
            (master, info)
        } else {
            bip32::descendant(&master, info, path)?
        });
    }
    let info = extended::node_info(&base.attributes)?;
    if request.is_absolute && info.depth > 0 {
        return Err(Error::parameter(format!(
            "the path begins with m, but the parent has depth {}: give only the steps below it, such as 0/5",
            info.depth
        )));
    }
    Ok(bip32::descendant(base.key()?, info, path)?)
}

/// The keys between `base` and the end of `path`, without either. Below a seed, the first is the master key.
fn intermediate_nodes(
    base: &ObjectContent,
    curve: TreeCurve,
    path: &[u32],
) -> Result<Vec<(Key, NodeInfo)>, Error> {
    let mut nodes = Vec::new();
    let Some((_, steps)) = path.split_last() else { return Ok(nodes) };
    if let seed @ Key::Secret(_) = base.key()? {
        nodes.push(bip32::master(seed, curve)?);
    }
    for index in steps {
        let (parent, info) = match nodes.last() {
            Some((key, info)) => (key, *info),
            None => (base.key()?, extended::node_info(&base.attributes)?),
        };
        nodes.push(bip32::descendant(parent, info, &[*index])?);
    }
    Ok(nodes)
}

/// The public key, and the private key if it has a draft. Both are for the parent's network, unless a template names one.
fn pending_objects(
    drafts: Vec<ObjectDraft>,
    halves: [Key; 2],
    info: &NodeInfo,
    base: &ObjectContent,
) -> Result<Vec<PendingObject>, Error> {
    let network = drafts
        .iter()
        .map(|draft| &draft.given)
        .chain([&base.attributes])
        .find_map(|given| VersionBytes::containing(&extended::version(given).ok()??));
    let VersionBytes { public, private } = network.unwrap_or(VersionBytes::MAIN);
    let objects =
        drafts.into_iter().zip(halves).zip([public, private]).map(|((mut draft, key), default)| {
            draft.given =
                extended::attributes(info, extended::version(&draft.given)?.unwrap_or(default))
                    .into();
            Ok(create::generated(draft, key))
        });
    objects.collect()
}
