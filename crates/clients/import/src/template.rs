//! Fits an object's attributes to the cluster, by the vault's own table. So a dry run knows the HSM's answer without
//! sending it a key.

use cryptoki_sys::*;
use strongroom_client::HsmIdentity;
use strongroom_crypto::mechanism::RSA_BITS_MIN;
use strongroom_crypto::{KeyKind, KeyRange};
use strongroom_vault::Personality;
use strongroom_vault::attributes::table::{self, AttributeStorage, ObjectKind, TemplateRule};
use strongroom_vault::attributes::{Attribute, CreationMethod, draft};
use strongroom_wire::message;

use crate::Result;
use crate::object::Object;

/// The template that creates or unwraps the object. Each flag that has to change becomes a note.
pub(crate) fn fit(object: &mut Object, cluster: &HsmIdentity) -> Result<Vec<Attribute>> {
    let personality = match cluster.personality {
        message::Personality::Token => Personality::Token,
        message::Personality::SoftHsm2 => Personality::SoftHsm2,
        message::Personality::CloudHsm => Personality::CloudHsm,
    };
    if personality != Personality::SoftHsm2 && needs_softhsm2(object) {
        return Err(format!("Strongroom does not support the algorithm, size or curve of this {} outside personality softhsm2: generate a new key instead", object.describe()).into());
    }
    if (personality == Personality::CloudHsm || cluster.fips_mode) && is_weak(object) {
        return Err("the cluster does not accept RSA keys below 2048 bits or two-key 3DES: generate a new key instead".into());
    }
    let subtype = object.number(CKA_KEY_TYPE).or(object.number(CKA_CERTIFICATE_TYPE));
    let sort = object
        .number(CKA_CLASS)
        .and_then(|class| ObjectKind::of(class, subtype))
        .ok_or("Strongroom does not store objects of this kind")?;
    let origin = if sort.is_secret() { CreationMethod::Unwrap } else { CreationMethod::Create };
    let mut template = vec![Attribute::boolean(CKA_TOKEN, true)];
    for (&kind, value) in &object.attributes {
        let Some(row) = table::find_for(sort, kind) else {
            object
                .notes
                .push(format!("its attribute {kind:#x} is left out: Strongroom does not know it"));
            continue;
        };
        let is_on = matches!(row.storage, AttributeStorage::Flag(_)) && **value == [CK_TRUE];
        let forced = match (kind, row.rule(personality, origin, sort)) {
            (CKA_TOKEN | CKA_PUBLIC_KEY_INFO, _) | (_, TemplateRule::ByHsm) => continue,
            // Only an admin may set CKA_TRUSTED.
            (CKA_TRUSTED, _) | (_, TemplateRule::Absent) => false,
            (_, TemplateRule::Only(value)) => value,
            (_, TemplateRule::True) => true,
            (_, TemplateRule::Optional(_)) if value.is_empty() => continue,
            (_, TemplateRule::Optional(_) | TemplateRule::Mandatory) => {
                template.push(Attribute::new(kind, value.as_slice()));
                continue;
            }
        };
        if forced != is_on {
            object.notes.push(format!("{} becomes {forced}", row.name));
        }
    }
    draft(origin, personality, None, None, None, &template)
        .map_err(|refusal| refusal.to_string())?;
    Ok(template)
}

fn needs_softhsm2(object: &Object) -> bool {
    let Some(class) = object.number(CKA_CLASS).filter(|class| *class != CKO_CERTIFICATE) else {
        return false;
    };
    let key_type = object.number(CKA_KEY_TYPE);
    ObjectKind::of(class, key_type)
        != ObjectKind::in_personality(Personality::Token, class, key_type)
        || object.public.as_ref().is_some_and(|key| !KeyRange::Standard.contains(key))
}

fn is_weak(object: &Object) -> bool {
    let rsa = object.public.as_ref().filter(|key| key.kind() == KeyKind::RsaPublic);
    let is_short = rsa.is_some_and(|key| key.size_bits() < RSA_BITS_MIN);
    is_short && !object.is(CKO_CERTIFICATE) || object.number(CKA_KEY_TYPE) == Some(CKK_DES2)
}
