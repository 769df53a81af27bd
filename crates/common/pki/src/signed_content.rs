//! Reads the part of a certificate, CRL or CSR that its issuer signs, so that a person can approve the signature.
//!
//! Every extension is shown: one that has no words here, as its identifier and its bytes.

use std::net::IpAddr;

use aws_lc_rs::digest::{SHA256, digest};
use der::{AnyRef, Decode, Encode, Tag, Tagged};
use strongroom_files::hex;
use x509_cert::TbsCertificate;
use x509_cert::crl::TbsCertList;
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::constraints::name::GeneralSubtree;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    BasicConstraints, CrlReason, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName,
};
use x509_cert::request::CertReqInfo;
use x509_cert::time::Time;

use crate::{ObjectIdentifier, calendar};

const BASIC_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.19");
const EXTENSION_REQUEST: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.14");
const EXTENDED_USAGES: [(&str, &str); 7] = [
    ("1.3.6.1.5.5.7.3.1", "TLS server"),
    ("1.3.6.1.5.5.7.3.2", "TLS client"),
    ("1.3.6.1.5.5.7.3.3", "code signing"),
    ("1.3.6.1.5.5.7.3.4", "e-mail"),
    ("1.3.6.1.5.5.7.3.8", "time stamps"),
    ("1.3.6.1.5.5.7.3.9", "OCSP signing"),
    ("2.5.29.37.0", "any"),
];

/// The fields of something that is to be signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedContent {
    /// `certificate`, `CRL` or `CSR`.
    pub kind: &'static str,
    /// Names and values. The author's own text in them is quoted.
    pub fields: Vec<(String, String)>,
}

impl SignedContent {
    /// Parses a TBSCertificate, TBSCertList or CertificationRequestInfo in DER; `None` for anything else.
    pub fn parse(der: &[u8]) -> Option<Self> {
        // What does not encode to the same bytes may have parts that the parser has skipped.
        fn exact<'a, T: Decode<'a> + Encode>(der: &'a [u8]) -> Option<T> {
            T::from_der(der).ok().filter(|parsed| parsed.to_der().is_ok_and(|again| again == der))
        }
        if let Some(certificate) = exact(der) {
            return Self::certificate(&certificate);
        }
        exact(der)
            .or_else(|| exact(&with_version_1(der)?))
            .map(|list| Self::revocation_list(&list))
            .or_else(|| Self::request(&exact(der)?))
    }

    fn certificate(certificate: &TbsCertificate) -> Option<Self> {
        let mut content = Self { kind: "certificate", fields: Vec::new() };
        let extensions = certificate.extensions().map_or(&[][..], Vec::as_slice);
        content.add("subject", format!("{:?}", certificate.subject().to_string()));
        content.add("issuer", format!("{:?}", certificate.issuer().to_string()));
        if extensions.iter().all(|extension| extension.extn_id != BASIC_CONSTRAINTS) {
            content.add(
                "CA",
                "not stated: some programs accept such a certificate as a CA's".to_owned(),
            );
        }
        let validity = certificate.validity();
        content
            .add("valid", format!("{} to {}", time(validity.not_before), time(validity.not_after)));
        content.add("serial number", hex(certificate.serial_number().as_bytes()));
        content.add_key(&certificate.subject_public_key_info().to_der().ok()?);
        extensions.iter().for_each(|extension| content.add_extension(extension));
        Some(content)
    }

    fn revocation_list(list: &TbsCertList) -> Self {
        let mut content = Self { kind: "CRL", fields: Vec::new() };
        content.add("issuer", format!("{:?}", list.issuer.to_string()));
        let next = list.next_update.map_or("no stated end".to_owned(), time);
        content.add("valid", format!("{} to {next}", time(list.this_update)));
        let revoked = list.revoked_certificates.as_deref().unwrap_or_default();
        content.add("revoked certificates", revoked.len().to_string());
        for entry in revoked {
            let serial = hex(entry.serial_number.as_bytes());
            content.add(
                "revoked",
                format!("serial number {serial}, since {}", time(entry.revocation_date)),
            );
            entry
                .crl_entry_extensions
                .iter()
                .flatten()
                .for_each(|extension| content.add_extension(extension));
        }
        list.crl_extensions.iter().flatten().for_each(|extension| content.add_extension(extension));
        content
    }

    fn request(request: &CertReqInfo) -> Option<Self> {
        let mut content = Self { kind: "CSR", fields: Vec::new() };
        content.add("subject", format!("{:?}", request.subject.to_string()));
        content.add_key(&request.public_key.to_der().ok()?);
        for attribute in request.attributes.iter() {
            if attribute.oid != EXTENSION_REQUEST {
                // Such as a challenge password, which the request must then not carry to its approvers.
                return None;
            }
            for value in attribute.values.iter() {
                value
                    .decode_as::<Vec<Extension>>()
                    .ok()?
                    .iter()
                    .for_each(|it| content.add_extension(it));
            }
        }
        Some(content)
    }

    fn add_key(&mut self, info: &[u8]) {
        self.add("public key", format!("SHA-256 {}", hex(digest(&SHA256, info).as_ref())));
    }

    fn add_extension(&mut self, extension: &Extension) {
        let (id, value) = (extension.extn_id.to_string(), extension.extn_value.as_bytes());
        let (name, text) = match id.as_str() {
            "2.5.29.19" => (
                "CA",
                Some(
                    BasicConstraints::from_der(value)
                        .map_or("YES, or unreadable".to_owned(), |it| constraints(&it)),
                ),
            ),
            "2.5.29.15" => (
                "key usage",
                KeyUsage::from_der(value).ok().map(|it| list(it.0, |it| format!("{it:?}"))),
            ),
            "2.5.29.37" => {
                ("purposes", ExtendedKeyUsage::from_der(value).ok().map(|it| list(it.0, purpose)))
            }
            "2.5.29.17" => (
                "other names",
                SubjectAltName::from_der(value).ok().map(|it| list(it.0, general_name)),
            ),
            "2.5.29.14" => ("subject key id", None),
            "2.5.29.35" => ("authority key id", None),
            "2.5.29.20" => ("CRL number", None),
            "2.5.29.21" => ("reason", CrlReason::from_der(value).ok().map(|it| format!("{it:?}"))),
            "2.5.29.30" => {
                ("name constraints", NameConstraints::from_der(value).ok().map(name_constraints))
            }
            "2.5.29.31" => ("CRL addresses", None),
            "2.5.29.32" => ("policies", None),
            "1.3.6.1.5.5.7.1.1" => ("issuer's addresses", None),
            _ => (&*format!("extension {id}"), None),
        };
        self.add(name, text.unwrap_or_else(|| format!("DER {}", hex(value))));
    }

    fn add(&mut self, name: &str, value: String) {
        self.fields.push((name.to_owned(), value));
    }
}

/// A CRL of version 1 omits its version, which the parser needs.
fn with_version_1(der: &[u8]) -> Option<Vec<u8>> {
    let fields = AnyRef::from_der(der).ok().filter(|list| list.tag() == Tag::Sequence)?.value();
    AnyRef::new(Tag::Sequence, &[&[0x02, 0x01, 0x00], fields].concat()).ok()?.to_der().ok()
}

fn constraints(constraints: &BasicConstraints) -> String {
    match (constraints.ca, constraints.path_len_constraint) {
        (false, _) => "no".to_owned(),
        (true, None) => "YES, with any number of CAs below it".to_owned(),
        (true, Some(length)) => format!("YES, with up to {length} CAs below it"),
    }
}

fn name_constraints(
    NameConstraints { permitted_subtrees, excluded_subtrees }: NameConstraints,
) -> String {
    let names = |subtrees: Option<Vec<GeneralSubtree>>| {
        subtrees.map_or("not stated".to_owned(), |it| list(it, |it| general_name(it.base)))
    };
    format!("permitted: {}; excluded: {}", names(permitted_subtrees), names(excluded_subtrees))
}

fn purpose(id: ObjectIdentifier) -> String {
    let id = id.to_string();
    EXTENDED_USAGES
        .iter()
        .find(|(known, _)| *known == id)
        .map_or(id.clone(), |(_, name)| (*name).to_owned())
}

fn general_name(name: GeneralName) -> String {
    let address = |bytes: &[u8]| {
        <[u8; 4]>::try_from(bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
    };
    match &name {
        GeneralName::DnsName(name) => format!("DNS {:?}", name.as_str()),
        GeneralName::Rfc822Name(name) => format!("e-mail {:?}", name.as_str()),
        GeneralName::UniformResourceIdentifier(name) => format!("URI {:?}", name.as_str()),
        GeneralName::DirectoryName(name) => format!("name {:?}", name.to_string()),
        GeneralName::IpAddress(bytes) => {
            format!(
                "IP {}",
                address(bytes.as_bytes())
                    .map_or_else(|_| hex(bytes.as_bytes()), |it| it.to_string())
            )
        }
        _ => format!("DER {}", hex(&name.to_der().unwrap_or_default())),
    }
}

fn list<T>(items: impl IntoIterator<Item = T>, show: impl Fn(T) -> String) -> String {
    Vec::from_iter(items.into_iter().map(show)).join(", ")
}

fn time(time: Time) -> String {
    calendar::extended_time(time.to_unix_duration().as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;

    const ED25519: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70";
    const VERSION_3: &[u8] = b"\xa0\x03\x02\x01\x02";
    const NEW_YEAR: &[u8] = b"\x17\x0d260101000000Z";
    const MIDSUMMER: &[u8] = b"\x17\x0d260621123000Z";

    fn tagged(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
        let content = parts.concat();
        let length = der::Length::try_from(content.len()).unwrap().to_der().unwrap();
        [&[tag][..], &length, &content].concat()
    }

    fn sequence(parts: &[&[u8]]) -> Vec<u8> {
        tagged(0x30, parts)
    }

    fn oid(id: &str) -> Vec<u8> {
        ObjectIdentifier::new_unwrap(id).to_der().unwrap()
    }

    fn name(common_name: &str) -> Vec<u8> {
        let attribute = sequence(&[&oid("2.5.4.3"), &tagged(0x0c, &[common_name.as_bytes()])]);
        sequence(&[&tagged(0x31, &[&attribute])])
    }

    fn public_key() -> Vec<u8> {
        sequence(&[ED25519, &tagged(0x03, &[&[0], &[7; 32]])])
    }

    fn key_field() -> String {
        format!("public key: SHA-256 {}", hex(digest(&SHA256, &public_key()).as_ref()))
    }

    fn extension(id: &str, value: &[u8]) -> Vec<u8> {
        sequence(&[&oid(id), &tagged(0x04, &[value])])
    }

    fn certificate(subject: &str, extensions: &[&[u8]]) -> Vec<u8> {
        sequence(&[
            VERSION_3,
            b"\x02\x01\x2a",
            ED25519,
            &name("root"),
            &sequence(&[NEW_YEAR, MIDSUMMER]),
            &name(subject),
            &public_key(),
            &tagged(0xa3, &[&sequence(extensions)]),
        ])
    }

    fn revocation_list() -> Vec<u8> {
        let entries = sequence(&[&sequence(&[b"\x02\x01\x2a", NEW_YEAR])]);
        let number = tagged(0xa0, &[&sequence(&[&extension("2.5.29.20", b"\x02\x01\x05")])]);
        sequence(&[b"\x02\x01\x01", ED25519, &name("root"), NEW_YEAR, MIDSUMMER, &entries, &number])
    }

    fn request(attribute: &str, value: &[u8]) -> Vec<u8> {
        let attribute = sequence(&[&oid(attribute), &tagged(0x31, &[value])]);
        sequence(&[b"\x02\x01\x00", &name("web"), &public_key(), &tagged(0xa0, &[&attribute])])
    }

    fn ca_request() -> Vec<u8> {
        let constraints = extension("2.5.29.19", b"\x30\x03\x01\x01\xff");
        request("1.2.840.113549.1.9.14", &sequence(&[&constraints]))
    }

    /// The kind, then each field.
    fn lines(der: &[u8]) -> Vec<String> {
        let content = SignedContent::parse(der).unwrap();
        let fields = content.fields.iter().map(|(name, value)| format!("{name}: {value}"));
        [content.kind.to_owned()].into_iter().chain(fields).collect()
    }

    #[test]
    fn certificate_shows_every_extension() {
        let names = sequence(&[b"\x82\x0bweb.example", b"\x87\x04\xc0\x00\x02\x01"]);
        let purposes = sequence(&[&oid("1.3.6.1.5.5.7.3.1"), &oid("1.2.3.4")]);
        let extensions = [
            &extension("2.5.29.19", b"\x30\x00")[..],
            &extension("2.5.29.15", b"\x03\x02\x07\x80"),
            &extension("2.5.29.37", &purposes),
            &extension("2.5.29.17", &names),
            &extension("1.2.3.5", b"\x05\x00"),
        ];
        let expected = [
            "certificate",
            "subject: \"CN=web\"",
            "issuer: \"CN=root\"",
            "valid: 2026-01-01T00:00:00Z to 2026-06-21T12:30:00Z",
            "serial number: 2a",
            &key_field(),
            "CA: no",
            "key usage: DigitalSignature",
            "purposes: TLS server, 1.2.3.4",
            "other names: DNS \"web.example\", IP 192.0.2.1",
            "extension 1.2.3.5: DER 0500",
        ];
        assert_eq!(lines(&certificate("web", &extensions)), expected);
    }

    #[test]
    fn possible_ca_is_never_shown_as_a_leaf() {
        for (id, value, expected) in [
            ("2.5.29.19", &b"\x30\x03\x01\x01\xff"[..], "CA: YES, with any number"),
            ("2.5.29.19", b"\x30\x06\x01\x01\xff\x02\x01\x00", "CA: YES, with up to 0"),
            // A path length of 256, which the parser can't hold.
            ("2.5.29.19", b"\x30\x07\x01\x01\xff\x02\x02\x01\x00", "CA: YES"),
            // A true that only BER allows.
            ("2.5.29.19", b"\x30\x03\x01\x01\x01", "CA: YES"),
            ("2.5.29.14", b"\x04\x01\x01", "CA: not stated"),
        ] {
            let mut shown = lines(&certificate("web", &[&extension(id, value)]));
            shown.retain(|line| line.starts_with("CA:"));
            assert!(matches!(&shown[..], [line] if line.starts_with(expected)), "{shown:?}");
        }
    }

    #[test]
    fn names_cannot_forge_a_line() {
        let names = extension("2.5.29.17", &sequence(&[b"\x82\x08a\nCA: no"]));
        let shown = lines(&certificate("a\nCA: no\x1b[2K\u{202e}", &[&names])).concat();
        assert!(shown.chars().all(|it| it.is_ascii() && !it.is_control()), "{shown:?}");
    }

    #[test]
    fn crl_shows_its_entries() {
        let expected = [
            "CRL",
            "issuer: \"CN=root\"",
            "valid: 2026-01-01T00:00:00Z to 2026-06-21T12:30:00Z",
            "revoked certificates: 1",
            "revoked: serial number 2a, since 2026-01-01T00:00:00Z",
            "CRL number: DER 020105",
        ];
        assert_eq!(lines(&revocation_list()), expected);
    }

    #[test]
    fn csr_shows_its_requested_extensions() {
        let ca = "CA: YES, with any number of CAs below it";
        assert_eq!(lines(&ca_request()), ["CSR", "subject: \"CN=web\"", &key_field(), ca]);
    }

    #[test]
    fn csr_with_a_challenge_password_is_not_parsed() {
        let csr = request("1.2.840.113549.1.9.7", b"\x0c\x06secret");
        assert!(CertReqInfo::from_der(&csr).is_ok());
        assert_eq!(SignedContent::parse(&csr), None);
    }

    #[test]
    fn trailing_or_missing_bytes_are_refused() {
        let leaf = certificate("web", &[&extension("2.5.29.19", b"\x30\x00")]);
        for whole in [leaf, revocation_list(), ca_request()] {
            let content = der::AnyRef::from_der(&whole).unwrap().value();
            assert!(SignedContent::parse(&sequence(&[content])).is_some());
            assert_eq!(SignedContent::parse(&sequence(&[content, b"\x05\x00"])), None);
            assert_eq!(SignedContent::parse(&[&whole[..], b"\x05\x00"].concat()), None);
            assert!((0..whole.len()).all(|end| SignedContent::parse(&whole[..end]).is_none()));
        }
    }
}
