//! Finds a key in somebody else's PKCS#11 token, such as a smart card, by its URI (RFC 7512).
//!
//! It selects the token and describes the key. The caller logs in, and uses the key.

mod sign;

use cryptoki::context::Pkcs11;
use cryptoki::object::{Attribute, ObjectClass};
use cryptoki::slot::{Slot, TokenInfo};
pub use strongroom_uri::KeyUri;

pub use self::sign::finish_signature;

/// The one token of a module that the URI matches.
///
/// # Errors
/// None or several match. The message lists the module's tokens.
pub fn find_token(uri: &KeyUri, module: &Pkcs11) -> Result<(Slot, TokenInfo), String> {
    let slots = module
        .get_slots_with_token()
        .map_err(|error| format!("cannot list the tokens: {error}"))?;
    // Another reader may hold a card that the module does not know.
    let infos: Vec<_> = slots.into_iter().map(|slot| (slot, module.get_token_info(slot))).collect();
    let tokens: Vec<_> = infos
        .iter()
        .filter_map(|(slot, info)| Some((*slot, info.as_ref().ok()?)))
        .filter(|(_, token)| token.token_initialized())
        .collect();
    let is_named = |token: &TokenInfo| {
        [
            ("token", token.label()),
            ("serial", token.serial_number()),
            ("manufacturer", token.manufacturer_id()),
            ("model", token.model()),
        ]
        .iter()
        .all(|(name, value)| uri.path.get(*name).is_none_or(|wanted| wanted == value.as_bytes()))
    };
    let [(slot, token)] =
        tokens.iter().filter(|(_, token)| is_named(token)).collect::<Vec<_>>()[..]
    else {
        let labels: Vec<_> = tokens.iter().map(|(_, token)| token.label()).collect();
        let failures = infos.iter().filter_map(|(slot, info)| {
            Some(format!("; cannot read the token in slot {slot}: {}", info.as_ref().err()?))
        });
        return Err(format!(
            "the URI must match exactly one token, and the module has {labels:?}{}",
            String::from_iter(failures)
        ));
    };
    Ok((*slot, (*token).clone()))
}

/// The template that finds the URI's objects of one class.
pub fn search_template(uri: &KeyUri, class: ObjectClass) -> Vec<Attribute> {
    let mut template = vec![Attribute::Class(class)];
    template.extend(uri.path.get("object").cloned().map(Attribute::Label));
    template.extend(uri.path.get("id").cloned().map(Attribute::Id));
    template
}
