//! From CNG's padding to the HSM's mechanisms.

use strongroom_client::pkcs11::*;
use strongroom_wire::message::{Mechanism, OaepParameter, Parameter, PssParameter};

use crate::algorithm::Algorithm;
use crate::status::{Result, Status};

/// A hash by which a padding is made.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Hash {
    /// BCRYPT_…_ALGORITHM.
    name: &'static str,
    bytes: usize,
    mechanism: u64,
    mgf: u64,
    rsa_pkcs: u64,
}

const HASHES: [Hash; 4] = [
    Hash {
        name: "SHA1",
        bytes: 20,
        mechanism: CKM_SHA_1,
        mgf: CKG_MGF1_SHA1,
        rsa_pkcs: CKM_SHA1_RSA_PKCS,
    },
    Hash {
        name: "SHA256",
        bytes: 32,
        mechanism: CKM_SHA256,
        mgf: CKG_MGF1_SHA256,
        rsa_pkcs: CKM_SHA256_RSA_PKCS,
    },
    Hash {
        name: "SHA384",
        bytes: 48,
        mechanism: CKM_SHA384,
        mgf: CKG_MGF1_SHA384,
        rsa_pkcs: CKM_SHA384_RSA_PKCS,
    },
    Hash {
        name: "SHA512",
        bytes: 64,
        mechanism: CKM_SHA512,
        mgf: CKG_MGF1_SHA512,
        rsa_pkcs: CKM_SHA512_RSA_PKCS,
    },
];

impl Hash {
    /// # Errors
    /// NTE_NOT_SUPPORTED for an unsupported hash.
    pub(crate) fn named(name: &str) -> Result<&'static Self> {
        HASHES.iter().find(|hash| hash.name == name).ok_or(Status::NOT_SUPPORTED)
    }
}

/// BCRYPT_PAD_… with its parameters.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Padding {
    Absent,
    /// BCRYPT_PKCS1_PADDING_INFO. Without a hash the data is signed as it is.
    Pkcs1(Option<&'static Hash>),
    /// BCRYPT_PSS_PADDING_INFO.
    Pss {
        hash: &'static Hash,
        salt_bytes: u32,
    },
    /// BCRYPT_OAEP_PADDING_INFO.
    Oaep {
        hash: &'static Hash,
        label: Vec<u8>,
    },
}

/// How a hash is signed or a signature checked, and whether the mechanism would hash by itself.
///
/// # Errors
/// NTE_INVALID_PARAMETER if algorithm, padding and hash don't go together.
pub(crate) fn signing(
    algorithm: &Algorithm,
    padding: &Padding,
    hash: &[u8],
) -> Result<(Mechanism, bool)> {
    let fits = |expected: &Hash| {
        (hash.len() == expected.bytes).then_some(()).ok_or(Status::INVALID_PARAMETER)
    };
    match padding {
        Padding::Absent if !algorithm.is_rsa() && !hash.is_empty() => {
            Ok((mechanism(CKM_ECDSA, None), false))
        }
        Padding::Pkcs1(None) if algorithm.is_rsa() => Ok((mechanism(CKM_RSA_PKCS, None), false)),
        Padding::Pkcs1(Some(by)) if algorithm.is_rsa() => {
            fits(by)?;
            Ok((mechanism(by.rsa_pkcs, None), true))
        }
        Padding::Pss { hash: by, salt_bytes } if algorithm.is_rsa() => {
            fits(by)?;
            let parameter = Parameter::Pss(PssParameter {
                hash: by.mechanism,
                mgf: by.mgf,
                salt_length: u64::from(*salt_bytes),
            });
            Ok((mechanism(CKM_RSA_PKCS_PSS, Some(parameter)), false))
        }
        _ => Err(Status::INVALID_PARAMETER),
    }
}

/// How data is encrypted and decrypted.
///
/// # Errors
/// NTE_NOT_SUPPORTED for another algorithm than RSA, NTE_INVALID_PARAMETER for a padding of signatures.
pub(crate) fn encryption(algorithm: &Algorithm, padding: &Padding) -> Result<Mechanism> {
    if !algorithm.is_rsa() {
        return Err(Status::NOT_SUPPORTED);
    }
    match padding {
        Padding::Absent => Ok(mechanism(CKM_RSA_X_509, None)),
        Padding::Pkcs1(_) => Ok(mechanism(CKM_RSA_PKCS, None)),
        Padding::Oaep { hash, label } => {
            let parameter = Parameter::Oaep(OaepParameter {
                hash: hash.mechanism,
                mgf: hash.mgf,
                label: label.clone(),
            });
            Ok(mechanism(CKM_RSA_PKCS_OAEP, Some(parameter)))
        }
        Padding::Pss { .. } => Err(Status::INVALID_PARAMETER),
    }
}

pub(crate) fn mechanism(kind: u64, parameter: Option<Parameter>) -> Mechanism {
    Mechanism { kind, parameter }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_go_together_is_refused() {
        let sha256 = Hash::named("SHA256").unwrap();
        let (rsa, ec) = (Algorithm::named("RSA").unwrap(), Algorithm::named("ECDSA_P256").unwrap());
        let pkcs1 = Padding::Pkcs1(Some(sha256));
        let pss = Padding::Pss { hash: sha256, salt_bytes: 32 };
        let refused = Err(Status::INVALID_PARAMETER);
        assert_eq!(signing(rsa, &Padding::Absent, &[0; 32]), refused);
        assert_eq!(signing(rsa, &pkcs1, &[0; 20]), refused);
        assert_eq!(signing(rsa, &pss, &[0; 33]), refused);
        assert_eq!(signing(ec, &pkcs1, &[0; 32]), refused);
        assert_eq!(signing(ec, &Padding::Absent, &[]), refused);
        assert_eq!(encryption(ec, &pkcs1), Err(Status::NOT_SUPPORTED));
        assert_eq!(encryption(rsa, &pss), Err(Status::INVALID_PARAMETER));
        assert_eq!(Hash::named("MD5"), Err(Status::NOT_SUPPORTED));
        assert_eq!(signing(rsa, &pkcs1, &[0; 32]).unwrap().0.kind, CKM_SHA256_RSA_PKCS);
    }
}
