//! Entry points for the fuzz targets: a key policy, a call of the Kubernetes plugin, and an emulator's input.

use prost::Message as _;

use crate::key::KeyValue;
use crate::kubernetes;
use crate::policy::{AccessRequest, KnownPrincipals, Policy};

/// Parses a policy, reviews it, and asks it. Returns whether the gateway would store it.
#[must_use]
pub fn policy(text: &str) -> bool {
    let Ok(policy) = Policy::parse(text) else { return false };
    let (key, context) = (KeyValue::default(), [("tenant", "bob"), ("TENANT", "1.5")].into());
    let request = AccessRequest {
        account: "111122223333",
        caller: "arn:aws:iam::111122223333:user/alice",
        has_right: true,
        action: "Decrypt",
        resource: "arn:aws:kms:r:111122223333:key/k",
        key: &key,
        context: Some(&context),
        request_alias: Some("alias/a"),
        aliases: &["alias/a".to_owned()],
        parameter: Some(("EncryptionAlgorithm", "SYMMETRIC_DEFAULT")),
        source_ip: Some("10.0.0.1"),
        is_secure: true,
        time_ms: 1_800_000_000_000,
    };
    std::hint::black_box((policy.decide(&request), policy.changes_since_0_2_0()));
    policy.faults(request.resource, &KnownPrincipals::of([request.caller.to_owned()])).is_empty()
}

/// Whether this is a form for an emulator's STS.
#[must_use]
pub fn sts_form(body: &[u8]) -> bool {
    crate::emulator::decode_form(body).is_ok()
}

/// Takes a message out of gRPC's framing, and frames it again.
#[must_use]
pub fn kubernetes_request(body: &[u8]) -> Option<Vec<u8>> {
    Some(kubernetes::frame(&kubernetes::unframe(body)?.encode_to_vec()))
}
