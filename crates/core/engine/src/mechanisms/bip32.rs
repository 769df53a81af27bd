//! C_DeriveKey by BIP-32 and SLIP-10: a key pair from a seed, or from an extended key.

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
        metas.into_iter().try_for_each(|meta| self.may_create(meta))?;
        let (key, info) = derive(&base, curve, &request)?;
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
        &mut self,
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
        self.read_state(|state| state.record_ancestors(parent, &mut draft.meta));
        Ok(draft)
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
