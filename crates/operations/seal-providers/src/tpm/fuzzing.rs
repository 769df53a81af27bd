//! Entry points for the fuzz targets: the sealed key of an appliance's volume.

use super::measurements::PcrValues;
use super::objects::SealedObject;

/// Whether an appliance would hand this sealed key to its TPM.
#[must_use]
pub fn is_volume_seal(sealed: &[u8]) -> bool {
    super::appliance::decode(sealed).is_ok()
}

/// The same sealed key with the policy that fits its PCR values. `None` if it is malformed.
#[must_use]
pub fn with_fitting_policy(sealed: &[u8]) -> Option<Vec<u8>> {
    let mut values = PcrValues::default();
    let (stored, rest) = sealed.split_at_checked(values.0.as_flattened().len())?;
    values.0.as_flattened_mut().copy_from_slice(stored);
    let (mut object, policy) = (SealedObject::decode(rest).ok()?, values.policy().ok()?);
    object.pcrs = PcrValues::mask();
    object.policy = policy.as_slice().try_into().ok()?;
    Some([stored, object.encode().ok()?.as_slice()].concat())
}
