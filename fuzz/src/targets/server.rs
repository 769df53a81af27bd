//! What a server reads: on port 2226 before authentication, and from its gateways' health checks.

use std::sync::OnceLock;

use strongroom_kit::RecoveryKit;
use strongroom_kit::callers::{Caller, CallerRole};
use strongroom_protocols::server::{ClaimToken, ProverSide, ServerGreeting, read_line, write_line};
use strongroom_provisioner::backup_files::BackupName;
use strongroom_provisioner::service_health::HttpAnswer;
use strongroom_server::authenticate_for_fuzzing;

use crate::certificates::{Signer, signed_part};
use crate::fixed;
use crate::input::Fields;

/// An owner, and all that it has given out.
struct TestOwner {
    kit: RecoveryKit,
    signer: Signer,
    token: ClaimToken,
    viewer: Vec<u8>,
}

/// First a byte that says what the rest is: 1, a certificate's signed part, which the owner's CA signs; 2, a greeting;
/// else what a stranger sends, who passes only with what the owner gave out.
pub(super) fn before_authentication(data: &[u8]) -> bool {
    let TestOwner { kit, signer, token, viewer } = owner();
    let authenticates =
        |bytes: &[u8]| authenticate_for_fuzzing(bytes, &kit.customer_ca().certificate, token);
    let mut fields = Fields(data);
    match (fields.byte(), fields.rest()) {
        (1, signed) => authenticates(&signer.certificate(signed)),
        (2, mut line) => read_line::<ServerGreeting>(&mut line).is_ok(),
        (_, bytes) => {
            let is_genuine =
                bytes.starts_with(&proof()) || signed_part(bytes) == signed_part(viewer);
            let is_accepted = authenticates(bytes);
            assert!(is_genuine || !is_accepted, "a stranger was let in");
            is_accepted
        }
    }
}

pub(super) fn before_authentication_seeds() -> Vec<Vec<u8>> {
    let viewer = &owner().viewer;
    let mut greeting = Vec::new();
    write_line(&mut greeting, &ServerGreeting::Refused("why".to_owned())).expect("a line");
    let seeds = [
        (0, &viewer[..]),
        (0, &proof()),
        (0, fixed::LEAF),
        (1, signed_part(viewer).expect("a certificate")),
        (2, &greeting),
    ];
    seeds.map(|(kind, bytes)| [&[kind], bytes].concat()).into()
}

/// The answer on a gateway's port, which any local program may have taken.
pub(super) fn health_answer(data: &[u8]) -> bool {
    HttpAnswer::parse(data).inspect(|answer| assert!(!answer.text.contains('\n'))).is_some()
}

pub(super) fn health_answer_seeds() -> Vec<Vec<u8>> {
    let answers = ["200 OK\r\n\r\nhealthy\n", "503 Service Unavailable\r\n\r\nno HSM answers\n"];
    answers.map(|rest| format!("HTTP/1.1 {rest}").into_bytes()).into()
}

/// A file's name at a destination of backups. One that parses is a path inside its directory.
pub(super) fn backup_name(data: &[u8]) -> bool {
    let parsed = str::from_utf8(data).ok().and_then(BackupName::parse);
    parsed
        .inspect(|name| assert!(name.text.as_bytes() == data && !name.text.contains('/')))
        .is_some()
}

pub(super) fn backup_name_seeds() -> Vec<Vec<u8>> {
    let ends = ["", "-f0-i70-c64.manual", "-f1-i70-c70.change.00000000000000ab"];
    ends.map(|end| format!("20261226T000000.009Z-hsm-abcdefghijk{end}.backup").into_bytes()).into()
}

fn proof() -> [u8; 32] {
    owner().token.prove(ProverSide::Owner, &[0; 32])
}

fn owner() -> &'static TestOwner {
    static OWNER: OnceLock<TestOwner> = OnceLock::new();
    OWNER.get_or_init(|| {
        let kit = RecoveryKit::generate(fixed::CLUSTER_ID, Vec::new(), None).expect("a kit");
        let viewer = kit
            .issue_caller(&Caller::shared(CallerRole::Viewer, 0))
            .expect("a certificate")
            .certificate;
        TestOwner {
            signer: Signer::new(&kit.customer_ca().key.serialize_der()),
            token: ClaimToken::parse("a token of enough characters").expect("a token"),
            viewer: strongroom_files::pem::certificate(viewer.as_bytes()).expect("PEM"),
            kit,
        }
    })
}
