//! KMIP's messages, and the files of `kmip client add`.

use strongroom_crypto::Key;
pub(super) use strongroom_kmip::fuzzing::{request, seeds};
use strongroom_kmip::read_client_certificate;
use strongroom_pki::CertificateRequest;

use crate::certificates;
use crate::der::element;
use crate::fixed;

/// The input is a file of certificates, and also the signed part of a signing request.
pub(super) fn client_file(data: &[u8]) -> bool {
    let request = certificates::cluster().certificate(data);
    read_client_certificate(data).is_ok() | CertificateRequest::from_file(&request).is_ok()
}

/// A chain, and a request with a subjectAltName.
pub(super) fn client_file_seeds() -> Vec<Vec<u8>> {
    const SUBJECT_ALT_NAME: &[u8] = &[6, 3, 0x55, 0x1d, 0x11];
    const EXTENSION_REQUEST: &[u8] = &[6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 14];
    let sequence = |parts: &[&[u8]]| element(0x30, &parts.concat());
    let names = sequence(&[&element(0x82, b"nas.example")]);
    let extensions = sequence(&[&sequence(&[SUBJECT_ALT_NAME, &element(4, &names)])]);
    let attributes = element(0xa0, &sequence(&[EXTENSION_REQUEST, &element(0x31, &extensions)]));
    let key = Key::from_pkcs8(fixed::CLUSTER_KEY).expect("a key").to_spki().expect("a public key");
    vec![
        [fixed::CA, fixed::CLUSTER].concat(),
        sequence(&[&[2, 1, 0], &sequence(&[]), &key, &attributes]),
    ]
}
