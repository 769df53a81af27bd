//! The cryptographic module of this build: AWS-LC, or with the feature `fips` its validated version.

use crate::{Hash, Mechanism, MechanismKind, backend};

/// Whether this is the build on the validated module.
pub(crate) const FIPS_BUILD: bool = cfg!(feature = "fips");

/// The module's name and version in its own words, as in `AWS-LC FIPS 3.1.0`.
pub fn name() -> &'static str {
    backend::version()
}

/// Whether the module says that it runs in FIPS mode. A cluster's FIPS mode is another matter: it is a set of rules.
pub fn in_fips_mode() -> bool {
    backend::in_fips_mode()
}

/// Whether this build has the mechanism.
pub(crate) const fn has(mechanism: &Mechanism) -> bool {
    let left_out = match mechanism.kind {
        MechanismKind::GenerateMlDsa
        | MechanismKind::MlDsa
        | MechanismKind::MlDsaMu
        | MechanismKind::HashMlDsa => true,
        // The validated module has the algorithm, but can't read or write its keys.
        MechanismKind::GenerateMlKem | MechanismKind::MlKem => true,
        // It compares the tag in variable time (CVE-2026-3337).
        MechanismKind::AesCcm => true,
        MechanismKind::Hmac | MechanismKind::HmacGeneral => matches!(
            mechanism.hash,
            Some(Hash::Sha3_224 | Hash::Sha3_256 | Hash::Sha3_384 | Hash::Sha3_512)
        ),
        _ => false,
    };
    !(FIPS_BUILD && left_out)
}

#[cfg(test)]
mod tests {
    use cryptoki_sys as ck;

    use super::*;
    use crate::backend::digest;
    use crate::mechanism::find;

    #[test]
    fn only_the_fips_build_runs_the_validated_module_and_refuses_what_that_lacks() {
        assert_eq!(in_fips_mode(), FIPS_BUILD);
        assert_eq!(name() == "AWS-LC FIPS 3.1.0", FIPS_BUILD, "{}", name());
        for number in [ck::CKM_ML_DSA, ck::CKM_ML_KEM, ck::CKM_AES_CCM, ck::CKM_SHA3_256_HMAC] {
            assert_eq!(find(number).is_none(), FIPS_BUILD);
        }
        let (hash, key) = (Hash::Sha3_256, &[7; 32]);
        assert_eq!(digest::hmac(hash, key, key, &mut [0; _]).is_err(), FIPS_BUILD);
        assert_eq!(digest::hkdf_extract(hash, key, key).is_err(), FIPS_BUILD);
        assert_eq!(digest::hkdf_expand(hash, key, key, 32).is_err(), FIPS_BUILD);
        assert_eq!(digest::pbkdf2(hash, key, key, 1000, 32).is_err(), FIPS_BUILD);
    }
}
