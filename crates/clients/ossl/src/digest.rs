//! OpenSSL's names of hash functions.

use std::ffi::CStr;

use strongroom_crypto::Hash;

use crate::error::Result;

/// Each hash function by the name that every version of OpenSSL knows, and the others that it has.
const NAMES: [(Hash, &CStr, &[&str]); 11] = [
    (Hash::Sha1, c"SHA1", &["SHA-1"]),
    (Hash::Sha224, c"SHA224", &["SHA2-224", "SHA-224"]),
    (Hash::Sha256, c"SHA256", &["SHA2-256", "SHA-256"]),
    (Hash::Sha384, c"SHA384", &["SHA2-384", "SHA-384"]),
    (Hash::Sha512, c"SHA512", &["SHA2-512", "SHA-512"]),
    (Hash::Sha512_224, c"SHA512-224", &["SHA2-512/224", "SHA-512/224"]),
    (Hash::Sha512_256, c"SHA512-256", &["SHA2-512/256", "SHA-512/256"]),
    (Hash::Sha3_224, c"SHA3-224", &[]),
    (Hash::Sha3_256, c"SHA3-256", &[]),
    (Hash::Sha3_384, c"SHA3-384", &[]),
    (Hash::Sha3_512, c"SHA3-512", &[]),
];

/// The name of a hash function.
pub(crate) fn name(hash: Hash) -> &'static CStr {
    NAMES.iter().find(|row| row.0 == hash).map_or(c"", |row| row.1)
}

/// The hash function of a name.
pub(crate) fn find(wanted: &str) -> Option<Hash> {
    let is = |name: &str| name.eq_ignore_ascii_case(wanted);
    let row = NAMES.iter().find(|(_, name, others)| {
        name.to_str().is_ok_and(is) || others.iter().any(|name| is(name))
    });
    row.map(|row| row.0)
}

/// As [`find`], with a message for an unknown name.
pub(crate) fn known(name: &str) -> Result<Hash> {
    find(name).ok_or_else(|| format!("the HSM does not support the digest {name}").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_hash_has_a_name_that_leads_back_to_it() {
        // MD5 is there for HMAC alone.
        for hash in Hash::ALL.into_iter().filter(|hash| *hash != Hash::Md5) {
            assert_eq!(find(name(hash).to_str().unwrap()), Some(hash));
        }
        assert_eq!(find("sha2-256"), Some(Hash::Sha256));
        assert_eq!(find("MD5-SHA1"), None);
    }
}
