//! `key derive bip32` and `key import xpub`

use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_crypto::bip32::{TreeCurve, VersionBytes, find_public};
use strongroom_crypto::mechanism::{CKM_BIP32_CHILD_DERIVE, CKM_BIP32_MASTER_DERIVE};
use strongroom_wire::message::{DeriveKeyPair, Template};
use strongroom_wire::vendor::{CKA_BIP32_VERSION_BYTES, CKA_STRONGROOM_XPUB};

use super::Session;
use crate::attributes::{
    AttributeAssignment, KeyKind, attribute, template, template_without_defaults,
};
use crate::error::{Result, bail, usage};
use crate::grammar::{Bip32Args, WalletCurve};

pub(super) fn derive(session: &mut Session, args: &Bip32Args) -> Result<Value> {
    let handle = session.find_one(&args.filter)?;
    let class = session.read(handle, vec![CKA_CLASS])?.class();
    let private = match (&args.private_label, class == Some(CKO_PUBLIC_KEY)) {
        (Some(label), false) => {
            template_without_defaults(label, args.session, &args.private_attributes)
        }
        (None, true) => Vec::new(),
        (None, false) => bail!("Give --private-label: a seed or a private key gives a key pair"),
        (Some(_), true) => bail!(
            "The parent is a public key, which gives no private key: leave out --private-label"
        ),
    };
    let mut public =
        template(KeyKind::Public, &args.public_label, args.session, &args.public_attributes);
    public.extend(args.curve.map(|curve| {
        let curve = match curve {
            WalletCurve::Secp256k1 => TreeCurve::Secp256k1,
            WalletCurve::Ed25519 => TreeCurve::Ed25519,
        };
        attribute(CKA_EC_PARAMS, curve.params().to_vec())
    }));
    public.extend(
        args.testnet
            .then(|| attribute(CKA_BIP32_VERSION_BYTES, VersionBytes::TEST.public.to_vec())),
    );
    let pair = session.derive_key_pair(DeriveKeyPair {
        handle,
        mechanism: if class == Some(CKO_SECRET_KEY) {
            CKM_BIP32_MASTER_DERIVE
        } else {
            CKM_BIP32_CHILD_DERIVE
        },
        path: args.path.steps.clone(),
        is_absolute: args.path.is_absolute,
        public_template: Some(Template { attributes: public }),
        private_template: Some(Template { attributes: private }),
    })?;
    let mut keys = json!({ "public_key": session.show(pair.public_handle)? });
    if pair.private_handle != CK_INVALID_HANDLE {
        keys["private_key"] = session.show(pair.private_handle)?;
    }
    Ok(keys)
}

pub(super) fn import_xpub(
    session: &mut Session,
    xpub: &str,
    label: &str,
    assignments: &[AttributeAssignment],
) -> Result<Value> {
    // Here too, so that a private key is not sent, and an older HSM gets the form that it knows.
    let xpub = find_public(xpub).map_err(|why| usage!("Invalid extended public key: {why}"))?;
    let mut attributes = template(KeyKind::Public, label, false, assignments);
    attributes.push(attribute(CKA_STRONGROOM_XPUB, xpub.into()));
    let handle = session.create(attributes)?;
    Ok(json!({ "key": session.show(handle)? }))
}
