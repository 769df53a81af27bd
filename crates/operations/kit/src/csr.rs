//! A cluster's request for its owner's signature, and names and keys out of requests and certificates, as rcgen takes
//! them to issue certificates.

use rcgen::string::{BmpString, TeletexString, UniversalString};
use rcgen::{DistinguishedName, DnType, DnValue, PublicKeyData, SignatureAlgorithm};
use strongroom_pki::{CertificateRequest, NamePart, Tag, name_parts, p256_point};

/// A cluster's signing request.
pub struct ClusterRequest {
    /// The cluster's subject name.
    pub name: DistinguishedName,
    /// Its key.
    pub key: P256PublicKey,
}

impl ClusterRequest {
    /// Reads a request, PEM.
    ///
    /// # Errors
    /// The reason why it is malformed.
    pub fn from_pem(pem: &str) -> Result<Self, String> {
        let request = CertificateRequest::from_pem(pem).map_err(|e| e.to_string())?;
        let key = P256PublicKey::from_info(&request.public_key)?;
        Ok(Self { name: distinguished(request.subject)?, key })
    }
}

/// A public key of an HSM's or a cluster's.
pub struct P256PublicKey(Vec<u8>);

impl P256PublicKey {
    /// Out of a SubjectPublicKeyInfo, DER.
    ///
    /// # Errors
    /// If it is another kind of key.
    pub fn from_info(info: &[u8]) -> Result<Self, String> {
        p256_point(info).map(Self).ok_or_else(|| "the public key is not a P-256 key".to_owned())
    }
}

impl PublicKeyData for P256PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &rcgen::PKCS_ECDSA_P256_SHA256
    }
}

/// A certificate's subject or issuer, DER, that comes out of rcgen as it went in.
///
/// # Errors
/// If it has a part that rcgen can't write.
pub fn distinguished_name(name: &[u8]) -> Result<DistinguishedName, String> {
    distinguished(name_parts(name).map_err(|e| e.to_string())?)
}

fn distinguished(parts: Vec<NamePart>) -> Result<DistinguishedName, String> {
    let mut name = DistinguishedName::new();
    for NamePart { kind, tag, text } in parts {
        let utf8 = || String::from_utf8(text.clone()).map_err(|e| e.to_string());
        let bad =
            |e: rcgen::Error| format!("invalid attribute {kind} in the distinguished name: {e}");
        let value = match tag {
            Tag::Utf8String => DnValue::Utf8String(utf8()?),
            Tag::PrintableString => {
                DnValue::PrintableString(utf8()?.as_str().try_into().map_err(bad)?)
            }
            Tag::Ia5String => DnValue::Ia5String(utf8()?.as_str().try_into().map_err(bad)?),
            Tag::TeletexString => {
                DnValue::TeletexString(TeletexString::try_from(utf8()?.as_str()).map_err(bad)?)
            }
            Tag::BmpString => DnValue::BmpString(BmpString::from_utf16be(text).map_err(bad)?),
            other if other.number().value() == UNIVERSAL_STRING => {
                DnValue::UniversalString(UniversalString::from_utf32be(text).map_err(bad)?)
            }
            other => {
                return Err(format!(
                    "attribute {kind} of the distinguished name has type {other}, but must be a string"
                ));
            }
        };
        name.push(DnType::CustomDnType(kind.arcs().map(u64::from).collect()), value);
    }
    Ok(name)
}

/// UniversalString's tag, which `der` has no name for.
const UNIVERSAL_STRING: u32 = 28;

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};
    use strongroom_pki::Certificate;

    use super::*;

    #[test]
    fn a_name_comes_out_as_it_went_in() {
        let mut params = CertificateParams::default();
        let country: rcgen::string::PrintableString = "DE".try_into().unwrap();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CountryName, DnValue::PrintableString(country));
        params.distinguished_name.push(DnType::OrganizationName, "Münze");
        params
            .distinguished_name
            .push(DnType::CommonName, DnValue::BmpString("CA".try_into().unwrap()));
        let subject = |params: &CertificateParams| {
            let made = params
                .self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
                .unwrap();
            Certificate::from_der(made.der()).unwrap().subject
        };
        let before = subject(&params);
        params.distinguished_name = distinguished_name(&before).unwrap();
        assert_eq!(subject(&params), before);
    }
}
