//! The names of signatures in certificates and CMS: AlgorithmIdentifier (RFC 5280, section 4.1.1.2).

use der::asn1::AnyRef;
use der::oid::ObjectIdentifier;
use der::{Decode as _, Encode as _, Sequence};
use strongroom_crypto::Hash;
use x509_cert::spki::AlgorithmIdentifierRef;

use crate::ml_dsa::MlDsaSet;

/// How something is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignatureScheme {
    /// RSASSA-PKCS1-v1_5.
    RsaPkcs(Hash),
    /// RSASSA-PSS.
    RsaPss { hash: Hash, mgf: Hash, salt_bytes: usize },
    /// ECDSA.
    Ecdsa(Hash),
    /// Ed25519.
    Ed25519,
    /// Pure ML-DSA.
    MlDsa(&'static MlDsaSet),
}

const RSA_PSS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.10");
const MGF1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.8");
const ED25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.112");

/// RSASSA-PSS-params (RFC 8017, A.2.3); default values are left out.
#[derive(Sequence)]
struct PssParameters<'a> {
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    hash: Option<AlgorithmIdentifierRef<'a>>,
    #[asn1(context_specific = "1", tag_mode = "EXPLICIT", optional = "true")]
    mgf: Option<AlgorithmIdentifierRef<'a>>,
    #[asn1(context_specific = "2", tag_mode = "EXPLICIT", optional = "true")]
    salt_bytes: Option<u32>,
}

impl SignatureScheme {
    /// The AlgorithmIdentifier in DER; `None` if nobody has given the scheme a name.
    pub(crate) fn identifier(self) -> Option<Vec<u8>> {
        let parameters;
        let (oid, parameters) = match self {
            Self::RsaPkcs(hash) => (rsa_pkcs(hash)?, Some(AnyRef::NULL)),
            Self::RsaPss { hash, mgf, salt_bytes } => {
                parameters = pss_parameters(hash, mgf, salt_bytes).ok()?;
                (RSA_PSS, Some(AnyRef::from_der(&parameters).ok()?))
            }
            Self::Ecdsa(hash) => (ecdsa(hash)?, None),
            Self::Ed25519 => (ED25519, None),
            Self::MlDsa(set) => (ObjectIdentifier::new(set.oid).ok()?, None),
        };
        AlgorithmIdentifierRef { oid, parameters }.to_der().ok()
    }
}

/// RFC 8017, A.2.4, and for SHA-3 NIST's Computer Security Objects Register.
fn rsa_pkcs(hash: Hash) -> Option<ObjectIdentifier> {
    let arcs = match hash {
        Hash::Sha1 => "1.2.840.113549.1.1.5",
        Hash::Sha224 => "1.2.840.113549.1.1.14",
        Hash::Sha256 => "1.2.840.113549.1.1.11",
        Hash::Sha384 => "1.2.840.113549.1.1.12",
        Hash::Sha512 => "1.2.840.113549.1.1.13",
        Hash::Sha512_224 => "1.2.840.113549.1.1.15",
        Hash::Sha512_256 => "1.2.840.113549.1.1.16",
        Hash::Sha3_224 => "2.16.840.1.101.3.4.3.13",
        Hash::Sha3_256 => "2.16.840.1.101.3.4.3.14",
        Hash::Sha3_384 => "2.16.840.1.101.3.4.3.15",
        Hash::Sha3_512 => "2.16.840.1.101.3.4.3.16",
        Hash::Md5 => return None,
    };
    Some(ObjectIdentifier::new_unwrap(arcs))
}

/// RFC 5758, section 3.2, and for SHA-3 the same register.
fn ecdsa(hash: Hash) -> Option<ObjectIdentifier> {
    let arcs = match hash {
        Hash::Sha1 => "1.2.840.10045.4.1",
        Hash::Sha224 => "1.2.840.10045.4.3.1",
        Hash::Sha256 => "1.2.840.10045.4.3.2",
        Hash::Sha384 => "1.2.840.10045.4.3.3",
        Hash::Sha512 => "1.2.840.10045.4.3.4",
        Hash::Sha3_224 => "2.16.840.1.101.3.4.3.9",
        Hash::Sha3_256 => "2.16.840.1.101.3.4.3.10",
        Hash::Sha3_384 => "2.16.840.1.101.3.4.3.11",
        Hash::Sha3_512 => "2.16.840.1.101.3.4.3.12",
        Hash::Md5 | Hash::Sha512_224 | Hash::Sha512_256 => return None,
    };
    Some(ObjectIdentifier::new_unwrap(arcs))
}

fn pss_parameters(hash: Hash, mgf: Hash, salt_bytes: usize) -> der::Result<Vec<u8>> {
    let of = |hash: Hash| {
        let oid = ObjectIdentifier::from_der(hash.object_identifier())?;
        der::Result::Ok(AlgorithmIdentifierRef { oid, parameters: Some(AnyRef::NULL) })
    };
    let mgf_hash = of(mgf)?.to_der()?;
    let mgf1 = AlgorithmIdentifierRef { oid: MGF1, parameters: Some(AnyRef::from_der(&mgf_hash)?) };
    let parameters = PssParameters {
        hash: (hash != Hash::Sha1).then_some(of(hash)?),
        mgf: (mgf != Hash::Sha1).then_some(mgf1),
        salt_bytes: u32::try_from(salt_bytes).ok().filter(|bytes| *bytes != 20),
    };
    parameters.to_der()
}

#[cfg(test)]
mod tests {
    use strongroom_files::hex;

    use super::*;

    #[test]
    fn identifiers_are_the_ones_of_certificates() {
        let of = |scheme: SignatureScheme| hex(&scheme.identifier().unwrap());
        assert_eq!(of(SignatureScheme::RsaPkcs(Hash::Sha256)), "300d06092a864886f70d01010b0500");
        assert_eq!(of(SignatureScheme::Ecdsa(Hash::Sha384)), "300a06082a8648ce3d040303");
        assert_eq!(of(SignatureScheme::Ed25519), "300506032b6570");
        let pss = SignatureScheme::RsaPss { hash: Hash::Sha256, mgf: Hash::Sha256, salt_bytes: 32 };
        // RFC 4055, section 3.1, of SHA-256 with 32 bytes of salt.
        assert_eq!(
            of(pss),
            "304106092a864886f70d01010a3034a00f300d06096086480165030402010500a11c301a06092a864886f70d\
             010108300d06096086480165030402010500a203020120"
        );
        let old = SignatureScheme::RsaPss { hash: Hash::Sha1, mgf: Hash::Sha1, salt_bytes: 20 };
        assert_eq!(of(old), "300d06092a864886f70d01010a3000");
        assert_eq!(SignatureScheme::Ecdsa(Hash::Sha512_256).identifier(), None);
    }
}
