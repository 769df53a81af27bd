//! `strongroom-pki` through its public interface: any chain under any profile, roots, requests and bare signatures.

use std::sync::LazyLock;

use strongroom_files::pem;
use strongroom_pki::chain::{self, ChainFault, ChainProfile, JOIN_NAME};
use strongroom_pki::{Certificate, CertificateRequest, ObjectIdentifier};

use crate::certificates::{ECDSA_SHA256, SEQUENCE, ca, public_key, signature_of, signed_part};
use crate::der::element;
use crate::fixed::{self, CLUSTER_ID};
use crate::input::{Fields, framed, frames, long};

const ATTESTATION_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.3.4");
const PROFILES: [ChainProfile<'static>; 9] = [
    ChainProfile::Cluster { cluster_id: CLUSTER_ID },
    ChainProfile::HsmServer { cluster_id: CLUSTER_ID },
    ChainProfile::AuditSigner { cluster_id: CLUSTER_ID },
    ChainProfile::AttestationSigner { cluster_id: CLUSTER_ID, usage: ATTESTATION_USAGE },
    ChainProfile::Endorsement,
    ChainProfile::TlsClient,
    ChainProfile::TlsServer,
    ChainProfile::Authorities,
    ChainProfile::Renewal,
];
/// The kinds of input. A lower number is an index into [`PROFILES`].
const ROOT: u8 = 9;
const REQUEST: u8 = 10;
const BARE_SIGNATURE: u8 = 11;
/// More than any profile with a fixed length takes. Each one may cost a signature.
const CERTIFICATES_MAX: usize = 6;
/// The years 2026 to 2039, and the end of that period in seconds since 1970.
const VALIDITY: &[u8] = b"\x30\x1e\x17\x0d260101000000Z\x17\x0d391231235959Z";
const LAST_SECOND: u64 = 2_208_988_799;

static ALLOWED_ROOTS: LazyLock<Vec<Certificate>> = LazyLock::new(|| read(fixed::ALLOWED_ROOTS));
static REFUSED_ROOTS: LazyLock<Vec<Certificate>> = LazyLock::new(|| read(fixed::REFUSED_ROOTS));

/// The first byte is the kind of input.
pub(super) fn verify(data: &[u8]) -> bool {
    let mut fields = Fields(data);
    match fields.byte() % (BARE_SIGNATURE + 1) {
        ROOT => verify_root(fields.rest()),
        REQUEST => CertificateRequest::from_file(fields.rest()).is_ok(),
        BARE_SIGNATURE => {
            let (key, signature) = (fields.long(), fields.long());
            strongroom_pki::verify_message(key, fields.rest(), signature).is_ok()
        }
        profile => verify_chain(PROFILES[usize::from(profile)], fields.number(), fields.rest()),
    }
}

/// The certificates are in frames, the anchor first. A frame's first byte says what follows: 0, a certificate; else
/// a signed part, which customerCA's key signs.
fn verify_chain(profile: ChainProfile<'_>, now: u64, stream: &[u8]) -> bool {
    let certificates = frames(stream).take(CERTIFICATES_MAX).map(|frame| match frame {
        [0, der @ ..] => parse(der, now),
        [_, signed @ ..] => parse(&ca().certificate(signed), now),
        [] => None,
    });
    let Some(certificates) = certificates.collect::<Option<Vec<_>>>() else { return false };
    let Some((anchor, below)) = certificates.split_first() else { return false };
    let result = chain::verify(profile, anchor, &Vec::from_iter(below), Some(now));
    if !is_accepted(result.map_err(|error| error.fault)) {
        return false;
    }
    for (issuer, certificate) in certificates.iter().zip(below) {
        assert_issued(issuer, certificate);
        assert_eq!(certificate.check_time(now), Ok(()));
    }
    true
}

fn verify_root(der: &[u8]) -> bool {
    let Some(root) = parse(der, fixed::NOW) else { return false };
    if !is_accepted(chain::verify_root(&root)) {
        return false;
    }
    assert_issued(&root, &root);
    true
}

/// Also calls the methods that decode a certificate's dates, algorithm and key on demand.
fn parse(der: &[u8], now: u64) -> Option<Certificate> {
    let certificate = Certificate::from_der(der).ok()?;
    assert!(certificate.expiry_warning(now).is_some() || now <= certificate.expires());
    assert!(certificate.end_point().is_none_or(|hash| [32, 48, 64].contains(&hash.len())));
    let key = &certificate.public_key;
    let is_rsa = strongroom_pki::rsa_numbers(key).is_some();
    let is_elliptic = strongroom_pki::is_compressed(key)
        | strongroom_pki::p256_point(key).is_some()
        | strongroom_pki::p384_point(key).is_some();
    assert!(!(is_rsa && is_elliptic));
    assert!(!(is_rsa || is_elliptic) || certificate.check_key().is_ok());
    Some(certificate)
}

/// A refusal goes to logs and terminals, so it must have no control character.
fn is_accepted(result: Result<(), ChainFault>) -> bool {
    result.inspect_err(|fault| assert!(!fault.to_string().contains(char::is_control))).is_ok()
}

/// What holds for each link of an accepted chain, under any profile.
fn assert_issued(issuer: &Certificate, certificate: &Certificate) {
    assert_eq!(certificate.issuer, issuer.subject);
    assert!(issuer.is_ca != Some(false) && issuer.may_sign_certificates != Some(false));
    // Nobody has the private keys of these roots.
    if ALLOWED_ROOTS.iter().chain(&*REFUSED_ROOTS).any(|it| it.public_key == issuer.public_key) {
        let signed = signed_part(certificate.der());
        assert!(ALLOWED_ROOTS.iter().any(|it| signed_part(it.der()) == signed), "a forgery");
    }
}

fn read(bundle: &[u8]) -> Vec<Certificate> {
    let all = pem::certificates(bundle, usize::MAX).expect("a PEM bundle");
    all.iter().map(|der| Certificate::from_der(der).expect("a certificate")).collect()
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let root = |root: &Certificate| [&[ROOT], root.der()].concat();
    let bare_signature = |root: &Certificate| {
        let signature = long(signature_of(root.der()).expect("a certificate"));
        let message = signed_part(root.der()).expect("a certificate");
        [&[BARE_SIGNATURE][..], &long(&root.public_key), &signature, message].concat()
    };
    let whole = |der: &[u8]| [&[0], der].concat();
    let (mut accepted, mut refused) = chain_seeds();
    accepted.extend(ALLOWED_ROOTS.iter().map(root));
    // The key's type determines the hash of a bare signature.
    let names = ["RSA-2048 sha256", "P-256 sha256", "P-384 sha384", "P-521 sha512"];
    let signers =
        ALLOWED_ROOTS.iter().filter(|it| names.iter().any(|name| it.has_common_name(name)));
    accepted.extend(signers.map(bare_signature));
    accepted.push([&[REQUEST], fixed::SHA1_REQUEST].concat());
    accepted.push(chain_input(1, fixed::NOW, [fixed::CA, fixed::CLUSTER, fixed::LEAF].map(whole)));
    refused.extend(REFUSED_ROOTS.iter().map(root));
    assert!(accepted.iter().all(|seed| verify(seed)) && !refused.iter().any(|seed| verify(seed)));
    [accepted, refused].concat()
}

/// A valid chain for each profile, and chains with one fault each.
fn chain_seeds() -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    let purpose = |id: &[u8]| extension(37, &element(SEQUENCE, &element(6, id)));
    let is_ca = extension(19, b"\x30\x06\x01\x01\xff\x02\x01\x02");
    let signs_data = extension(15, b"\x03\x02\x07\x80");
    let for_servers = purpose(b"\x2b\x06\x01\x05\x05\x07\x03\x01");
    let for_clients = purpose(b"\x2b\x06\x01\x05\x05\x07\x03\x02");
    let for_attestation = [&signs_data[..], &purpose(ATTESTATION_USAGE.as_bytes())].concat();
    let cluster = (CLUSTER_ID, &is_ca[..]);
    let intermediate = ("intermediate", &is_ca[..]);
    // In the order of `PROFILES`: each common name below the anchor, with its extensions.
    let chains: [&[(&str, &[u8])]; PROFILES.len()] = [
        &[cluster],
        &[cluster, ("hsm", &for_servers)],
        &[cluster, ("audit", &signs_data)],
        &[cluster, ("attestation", &for_attestation)],
        &[(JOIN_NAME, &is_ca), intermediate, ("device", &signs_data)],
        &[intermediate, ("client", &for_clients)],
        &[("server", &for_servers)],
        &[intermediate, intermediate],
        &[("anchor", &is_ca)],
    ];
    let input = |profile: u8, version: u8, now: u64, below: &[(&str, &[u8])]| {
        let mut issuer = "anchor";
        let mut parts = vec![tbs_certificate(3, issuer, issuer, &is_ca)];
        for (subject, extensions) in below {
            parts.push(tbs_certificate(version, issuer, subject, extensions));
            issuer = subject;
        }
        chain_input(profile, now, parts.iter().map(|part| [&[1], &part[..]].concat()))
    };
    let mut accepted: Vec<_> =
        (0..).zip(chains).map(|(profile, chain)| input(profile, 3, fixed::NOW, chain)).collect();
    accepted.push(input(0, 3, LAST_SECOND, &[cluster]));
    let refused = vec![
        input(0, 3, 0, &[cluster]),
        input(0, 3, LAST_SECOND + 1, &[cluster]),
        input(0, 2, fixed::NOW, &[cluster]),
        input(0, 3, fixed::NOW, &[cluster, cluster]),
        input(0, 3, fixed::NOW, &[(CLUSTER_ID, &is_ca.repeat(2))]),
    ];
    (accepted, refused)
}

fn chain_input(profile: u8, now: u64, frames: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    [&[profile][..], &now.to_be_bytes(), &framed(frames)].concat()
}

/// Every one certifies customerCA's key, so that this key can sign at any depth. Certificate libraries write neither
/// version 2 nor an extension twice.
fn tbs_certificate(version: u8, issuer: &str, subject: &str, extensions: &[u8]) -> Vec<u8> {
    let name = |text: &str| {
        let common_name = [&b"\x06\x03\x55\x04\x03"[..], &element(0x0c, text.as_bytes())].concat();
        element(SEQUENCE, &element(0x31, &element(SEQUENCE, &common_name)))
    };
    let serial_number = [2, 1, 1];
    let fields = [
        &element(0xa0, &[2, 1, version - 1])[..],
        &serial_number,
        &ECDSA_SHA256,
        &name(issuer),
        VALIDITY,
        &name(subject),
        &public_key(fixed::CA),
        &element(0xa3, &element(SEQUENCE, extensions)),
    ];
    element(SEQUENCE, &fields.concat())
}

/// The critical extension 2.5.29.`arc`: 15 is keyUsage, 19 basicConstraints and 37 extendedKeyUsage.
fn extension(arc: u8, value: &[u8]) -> Vec<u8> {
    element(SEQUENCE, &[&[6, 3, 0x55, 0x1d, arc, 1, 1, 0xff][..], &element(4, value)].concat())
}
