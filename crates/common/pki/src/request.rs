//! A signing request (PKCS#10, RFC 2986), and names as they appear in such requests and in certificates.

use der::asn1::{AnyRef, BitString, ObjectIdentifier};
use der::{Decode, Encode, Sequence, Tag, Tagged};
use strongroom_files::pem;
use x509_cert::attr::Attributes;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::name::Name;
use x509_cert::request::Version;
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};

use crate::certificate::{MalformedCertificate, SUBJECT_ALT_NAME, signed_bytes};
use crate::signature;

/// PKCS#9's extensionRequest, and Microsoft's older attribute of the same form.
const EXTENSION_REQUESTS: [ObjectIdentifier; 2] = [
    ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.14"),
    ObjectIdentifier::new_unwrap("1.3.6.1.4.1.311.2.1.14"),
];

/// One part of a name, as in `CN=cluster-1`: names must come out as they went in, byte for byte.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamePart {
    /// Its attribute type.
    pub kind: ObjectIdentifier,
    /// How its text is encoded.
    pub tag: Tag,
    /// The text, so encoded.
    pub text: Vec<u8>,
}

/// A request whose key has signed it.
#[derive(Clone, Debug)]
pub struct CertificateRequest {
    /// The subject's parts, in order.
    pub subject: Vec<NamePart>,
    /// SubjectPublicKeyInfo, DER.
    pub public_key: Vec<u8>,
    /// The value of the subjectAltName that it asks for, DER.
    pub alternative_names: Option<Vec<u8>>,
}

impl CertificateRequest {
    /// Reads the one request in a PEM text.
    ///
    /// # Errors
    /// [`MalformedCertificate`], also if its own key has not signed it.
    pub fn from_pem(pem: &str) -> Result<Self, MalformedCertificate> {
        Self::from_file(pem.as_bytes())
    }

    /// Reads the one request in a file: PEM, Base64 or DER.
    ///
    /// # Errors
    /// As [`CertificateRequest::from_pem`].
    pub fn from_file(file: &[u8]) -> Result<Self, MalformedCertificate> {
        let bad = |problem: String| {
            MalformedCertificate::new(format!("not a valid certificate signing request: {problem}"))
        };
        // The second label is Microsoft's and old OpenSSL's.
        let labels = ["CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST"];
        let der = pem::one(file, &labels).map_err(|e| bad(e.to_string()))?;
        let request = SignedRequest::from_der(&der).map_err(|e| bad(e.to_string()))?;
        let public_key = request.info.public_key.to_der()?;
        let signature = request.signature.as_bytes().unwrap_or_default();
        signature::verify_request(&request.algorithm, &public_key, &signed_bytes(&der)?, signature)
            .map_err(|e| bad(e.to_string()))?;
        let alternative_names = alternative_names(&request)
            .map_err(|e| bad(format!("its extensions are malformed: {e}")))?;
        Ok(Self { subject: parts(&request.info.subject)?, public_key, alternative_names })
    }
}

/// RFC 2986, section 4.2.
#[derive(Sequence)]
struct SignedRequest {
    info: RequestInfo,
    algorithm: AlgorithmIdentifierOwned,
    signature: BitString,
}

#[derive(Sequence)]
struct RequestInfo {
    version: Version,
    subject: Name,
    public_key: SubjectPublicKeyInfoOwned,
    /// The standard and x509-cert require this field. Some appliances omit an empty one, which `openssl` accepts.
    #[asn1(context_specific = "0", tag_mode = "IMPLICIT", optional = "true")]
    attributes: Option<Attributes>,
}

fn alternative_names(request: &SignedRequest) -> der::Result<Option<Vec<u8>>> {
    let attributes = request
        .info
        .attributes
        .iter()
        .flat_map(Attributes::iter)
        .filter(|it| EXTENSION_REQUESTS.contains(&it.oid));
    for value in attributes.flat_map(|attribute| attribute.values.iter()) {
        let extensions = Vec::<Extension>::from_der(&value.to_der()?)?;
        if let Some(found) = extensions.iter().find(|it| it.extn_id == SUBJECT_ALT_NAME) {
            let names = found.extn_value.as_bytes();
            return Ok((!SubjectAltName::from_der(names)?.0.is_empty()).then(|| names.to_vec()));
        }
    }
    Ok(None)
}

/// The parts of a name, DER.
///
/// # Errors
/// [`MalformedCertificate`], also if one part is several at once (`CN=a+O=b`).
pub fn name_parts(name: &[u8]) -> Result<Vec<NamePart>, MalformedCertificate> {
    parts(&Name::from_der(name)?)
}

fn parts(name: &Name) -> Result<Vec<NamePart>, MalformedCertificate> {
    let mut parts = Vec::new();
    for relative in name.iter_rdn() {
        let mut attributes = relative.iter();
        let (Some(attribute), None) = (attributes.next(), attributes.next()) else {
            return Err(MalformedCertificate::new(
                "the name has a multi-valued RDN, which is not supported".to_owned(),
            ));
        };
        let text = AnyRef::from(&attribute.value);
        parts.push(NamePart { kind: attribute.oid, tag: text.tag(), text: text.value().to_vec() });
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn openssl(arguments: &[&str]) -> String {
        let folder = tempfile::tempdir().unwrap();
        let output = Command::new("openssl")
            .args(["req", "-new", "-noenc", "-keyout", "key", "-newkey", "ec"])
            .args(["-pkeyopt", "ec_paramgen_curve:P-256"])
            .args(arguments)
            .current_dir(folder.path())
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn a_request_of_openssls_is_read_with_its_name_and_key() {
        let pem = openssl(&["-subj", "/C=DE/O=Münze/CN=cluster-1", "-utf8"]);
        let request = CertificateRequest::from_pem(&pem).unwrap();
        let parts: Vec<_> =
            request.subject.iter().map(|part| (part.tag, part.text.as_slice())).collect();
        assert_eq!(
            parts,
            [
                (Tag::PrintableString, b"DE".as_slice()),
                (Tag::Utf8String, "Münze".as_bytes()),
                (Tag::Utf8String, b"cluster-1".as_slice()),
            ]
        );
        signature::check_key(&request.public_key).unwrap();
    }

    #[test]
    fn a_changed_request_and_other_files_are_refused_by_name() {
        let pem = openssl(&["-subj", "/CN=cluster-1"]);
        let mut der = pem::binary(pem.as_bytes()).unwrap();
        let at = der.windows(9).position(|found| found == b"cluster-1").unwrap();
        der[at + 8] = b'2';
        let refused = |pem: &str| CertificateRequest::from_pem(pem).unwrap_err().to_string();
        assert!(refused(&pem::encode("CERTIFICATE REQUEST", &der)).contains("signature"));
        assert!(refused(&pem::encode("PRIVATE KEY", &der)).contains("PRIVATE KEY"));
        assert!(refused("no PEM").contains("not a valid certificate signing request"));
    }
}
