//! Shared secrets by ML-KEM.

use strongroom_aws::document::DocumentBuilder;
use strongroom_wire::message::{DecapsulateKey, Operation};

use crate::cluster::TemplateBuilder;
use crate::error::Result;
use crate::key::{Key, PUBLIC};
use crate::request_context::RequestContext;
use crate::spec::{Algorithm, KeyUsage};

const USAGE: KeyUsage = KeyUsage::Encapsulate;
const CIPHERTEXT: &str = "SharedSecretCiphertextBlob";
const CIPHERTEXT_BYTES_MAX: usize = 6144;
const SECRET_BYTES: u64 = 32;

pub(super) fn encapsulate(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let key = ctx.named("KeyId")?;
    let algorithm = ctx.allow_use(&key, USAGE, USAGE.member(), None)?;
    let template = TemplateBuilder::readable_secret(SECRET_BYTES);
    let made = ctx.attempt.encapsulate(key.handle(PUBLIC)?, algorithm.mechanism(), template)?;
    Ok(output(ctx, &key, algorithm, made.handle)?.blob(CIPHERTEXT, &made.ciphertext))
}

/// A wrong ciphertext of the right length gives a pseudo-random secret (FIPS 203's implicit rejection).
pub(super) fn decapsulate(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let ciphertext = ctx.input.must_blob(CIPHERTEXT, 1..=CIPHERTEXT_BYTES_MAX)?;
    let key = ctx.named("KeyId")?;
    let algorithm = ctx.allow_use(&key, USAGE, USAGE.member(), None)?;
    let (secret, _) = ctx.attempt.make(Operation::DecapsulateKey(DecapsulateKey {
        handle: key.handle(1)?,
        mechanism: Some(algorithm.mechanism()),
        ciphertext,
        template: TemplateBuilder::readable_secret(SECRET_BYTES).template(),
    }))?;
    output(ctx, &key, algorithm, secret)
}

fn output(
    ctx: &RequestContext<'_>,
    key: &Key,
    algorithm: &Algorithm,
    secret: u64,
) -> Result<DocumentBuilder> {
    let secret = ctx.attempt.value(secret)?;
    Ok(key.output().blob("SharedSecret", &secret).text(USAGE.member(), algorithm.name))
}
