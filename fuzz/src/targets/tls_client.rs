//! What a TLS client presents before it is trusted: its chain, and its signature over the handshake.

use std::sync::LazyLock;

use strongroom_hsm::fuzzing::{accepts_client, client_verifier};
use strongroom_pki::tls::TlsVerifier;
use strongroom_pki::tls::fuzzing::tls12_signature;
use strongroom_vault::{Command, State};

use super::history::History;
use crate::certificates::{ca, cluster, pem, public_key, signed_part};
use crate::fixed;
use crate::input::{Fields, framed, frames, long};

const HANDSHAKE: &[u8] = b"the messages of a handshake";
/// ecdsa_secp256r1_sha256.
const SCHEME: [u8; 2] = [4, 3];
const ISSUED: [&[u8]; 6] =
    [fixed::AUDIT, fixed::LEAF, fixed::CLUSTER, fixed::RSA_CLUSTER, fixed::CA, fixed::RSA_CA];

/// First a byte that says what the rest is: 1, a leaf's signed part, which the cluster signs; 2, a leaf's or an
/// intermediate's, which customerCA signs; 3, a TLS 1.2 signature; else certificates in frames, leaf first.
///
/// Without the keys, only the issued certificates pass.
pub(super) fn handshake(data: &[u8]) -> bool {
    let mut fields = Fields(data);
    let kind = fields.byte();
    let rest = fields.rest();
    match kind {
        1 => is_trusted(&[cluster().certificate(rest), fixed::RSA_CLUSTER.to_vec()]),
        2 => {
            let chain = [fixed::AUDIT.to_vec(), ca().certificate(rest)];
            is_trusted(&chain) | is_trusted(&chain[1..])
        }
        3 => signature(Fields(rest)),
        _ => {
            let chain: Vec<_> = frames(rest).map(<[u8]>::to_vec).collect();
            if !(is_trusted(&chain) | is_pinned(&chain)) {
                return false;
            }
            let leaf = signed_part(&chain[0]);
            assert!(ISSUED.into_iter().any(|it| signed_part(it) == leaf), "a forged leaf");
            true
        }
    }
}

fn is_trusted(chain: &[Vec<u8>]) -> bool {
    static VERIFIER: LazyLock<TlsVerifier> =
        LazyLock::new(|| client_verifier(&state_with_anchors()));
    accepts_client(&VERIFIER, chain, fixed::NOW)
}

/// The ports for peers and for the provisioner parse the client's own certificate, and compare it with a pin.
fn is_pinned(chain: &[Vec<u8>]) -> bool {
    static VERIFIER: LazyLock<TlsVerifier> =
        LazyLock::new(|| TlsVerifier::accepting(|shown| shown.der() == fixed::LEAF));
    accepts_client(&VERIFIER, chain, fixed::NOW)
}

/// A cluster with both customerCAs as trust anchors.
fn state_with_anchors() -> State {
    let (mut history, admin, _) = History::at_newest_level();
    for anchor in [fixed::CA, fixed::RSA_CA] {
        let register = Command::RegisterTrustAnchor { certificate: pem(anchor) };
        history.apply(admin, register).expect("a new trust anchor");
    }
    history.state
}

/// The scheme, the key, the signature and the message. The cluster's key has signed one message only.
fn signature(mut fields: Fields<'_>) -> bool {
    let scheme = u16::from_be_bytes([fields.byte(), fields.byte()]);
    let (key, signature) = (fields.long(), fields.long());
    let message = fields.rest();
    let is_valid = tls12_signature(message, key, scheme, signature);
    assert!(!is_valid || message == HANDSHAKE || key != public_key(fixed::CLUSTER));
    is_valid
}

pub(super) fn handshake_seeds() -> Vec<Vec<u8>> {
    let chain = |certificates: &[&[u8]]| [&[0][..], &framed(certificates)].concat();
    let part = |kind, der| [&[kind][..], signed_part(der).expect("a certificate")].concat();
    let signed = |scheme: [u8; 2], certificate: &[u8], signature: &[u8]| {
        let key = long(&public_key(certificate));
        [vec![3], scheme.to_vec(), key, long(signature), HANDSHAKE.to_vec()].concat()
    };
    vec![
        chain(&[fixed::CLUSTER]),
        chain(&[fixed::LEAF]),
        chain(&[fixed::AUDIT, fixed::RSA_CLUSTER]),
        chain(&[fixed::AUDIT, fixed::CA, fixed::LEAF, fixed::CLUSTER]),
        part(1, fixed::AUDIT),
        part(1, fixed::LEAF),
        part(2, fixed::CLUSTER),
        part(2, fixed::CA),
        signed(SCHEME, fixed::CLUSTER, &cluster().sign(HANDSHAKE)),
        // rsa_pss_rsae_sha256.
        signed([8, 4], fixed::RSA_CA, &[1; 256]),
    ]
}
