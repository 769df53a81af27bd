//! Profile objects (PKCS#11 3.0, section 4.13): what a program may expect of the token, by the names of
//! "PKCS #11 Profiles".
//!
//! They are the library's own: no HSM has them. As with hardware features, only a search that names their
//! class, CKO_PROFILE, finds them, so that programs which count their objects don't meet them.

use cryptoki_sys::*;
use strongroom_wire::message::{Attribute, AttributeReply};

use crate::error::{Ckr, Result};
use crate::module::wide;

/// The profiles that hold: the functions of the baseline, and those of 3.0's interfaces beside it.
const PROFILES: [CK_PROFILE_ID; 2] = [CKP_BASELINE_PROVIDER, CKP_EXTENDED_PROVIDER];
/// A profile's handle is this plus its number. No HSM uses the range: token handles count from 1, and session handles
/// have the top bit.
const FIRST: u64 = 0x7fff_ffff_0000_0000;

/// The profile of a handle.
fn of(handle: u64) -> Option<CK_PROFILE_ID> {
    PROFILES.into_iter().find(|profile| FIRST + wide(*profile) == handle)
}

/// Whether a handle is a profile's.
pub(crate) fn is(handle: u64) -> bool {
    of(handle).is_some()
}

/// Profiles are not changed, copied or destroyed.
pub(crate) fn refuse_change(handle: u64) -> Result<()> {
    if is(handle) { Err(Ckr(CKR_ACTION_PROHIBITED)) } else { Ok(()) }
}

/// The matches for a template that names CKO_PROFILE; `None` for other templates, which go to the HSM.
pub(crate) fn find(template: &[Attribute]) -> Option<Vec<u64>> {
    let class = wide(CKO_PROFILE).to_le_bytes();
    let named =
        template.iter().any(|wanted| wanted.kind == wide(CKA_CLASS) && wanted.value == class);
    named.then(|| {
        let matches = |profile: &CK_PROFILE_ID| {
            template
                .iter()
                .all(|wanted| attribute(*profile, wanted.kind).is_some_and(|is| is == wanted.value))
        };
        PROFILES.iter().filter(|profile| matches(profile)).map(|id| FIRST + wide(*id)).collect()
    })
}

/// A profile's attributes; `None` if the handle is not a profile's.
pub(crate) fn attributes(handle: u64, kinds: &[u64]) -> Option<Vec<AttributeReply>> {
    let profile = of(handle)?;
    let answer = |&kind: &u64| match attribute(profile, kind) {
        Some(value) => AttributeReply { kind, status: wide(CKR_OK), value },
        None => {
            AttributeReply { kind, status: wide(CKR_ATTRIBUTE_TYPE_INVALID), value: Vec::new() }
        }
    };
    Some(kinds.iter().map(answer).collect())
}

fn attribute(profile: CK_PROFILE_ID, kind: u64) -> Option<Vec<u8>> {
    let number = |number: CK_ULONG| Some(wide(number).to_le_bytes().to_vec());
    match crate::module::narrow(kind) {
        CKA_CLASS => number(CKO_PROFILE),
        CKA_PROFILE_ID => number(profile),
        CKA_TOKEN => Some(vec![CK_TRUE]),
        CKA_PRIVATE | CKA_MODIFIABLE | CKA_COPYABLE | CKA_DESTROYABLE => Some(vec![CK_FALSE]),
        CKA_LABEL => Some(Vec::new()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(kind: CK_ATTRIBUTE_TYPE, value: CK_ULONG) -> Attribute {
        Attribute { kind: wide(kind), value: wide(value).to_le_bytes().to_vec() }
    }

    #[test]
    fn profiles_are_found_by_their_class_and_number_and_by_nothing_else() {
        let class = number(CKA_CLASS, CKO_PROFILE);
        let all = find(std::slice::from_ref(&class)).unwrap();
        assert_eq!(all.len(), PROFILES.len());
        let extended = number(CKA_PROFILE_ID, CKP_EXTENDED_PROVIDER);
        let one = find(&[class.clone(), extended.clone()]).unwrap();
        assert_eq!(one, [FIRST + wide(CKP_EXTENDED_PROVIDER)]);
        let complete = number(CKA_PROFILE_ID, CKP_COMPLETE_PROVIDER);
        assert_eq!(find(&[class.clone(), complete]), Some(Vec::new()));
        let private = Attribute { kind: wide(CKA_PRIVATE), value: vec![CK_TRUE] };
        assert_eq!(find(&[class, private]), Some(Vec::new()));
        for other in [vec![], vec![extended], vec![number(CKA_CLASS, CKO_SECRET_KEY)]] {
            assert_eq!(find(&other), None);
        }
    }

    #[test]
    fn a_profile_tells_its_attributes_and_stays_as_it_is() {
        let handle = FIRST + wide(CKP_BASELINE_PROVIDER);
        let kinds = [CKA_PROFILE_ID, CKA_VALUE].map(wide);
        let answers = attributes(handle, &kinds).unwrap();
        assert_eq!(answers[0].value, wide(CKP_BASELINE_PROVIDER).to_le_bytes());
        assert_eq!(answers[1].status, wide(CKR_ATTRIBUTE_TYPE_INVALID));
        assert_eq!(refuse_change(handle), Err(Ckr(CKR_ACTION_PROHIBITED)));
        for other in [1, FIRST, FIRST + 99, 1 << 63] {
            assert_eq!(attributes(other, &kinds), None);
            assert_eq!(refuse_change(other), Ok(()));
        }
    }
}
