//! Signatures and MACs.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_client::Call as _;
use strongroom_crypto::mechanism::CKM_CLOUDHSM_EXT_MU_ML_DSA;
use strongroom_pki::{ecdsa_from_der, ecdsa_to_der};
use strongroom_wire::message::{Mechanism, Verify};

use crate::cluster::{KmsProtocol, Protocol as _};
use crate::error::{ApiError, ErrorCode, INVALID_MAC, INVALID_SIGNATURE, Result, bail, internal};
use crate::key::{Key, PUBLIC};
use crate::request_context::RequestContext;
use crate::spec::{KeySpec, KeyUsage, ParameterForm, plain};

const MESSAGE_BYTES_MAX: usize = 4096;
const SIGNATURE_BYTES_MAX: usize = 6144;
const MESSAGE_TYPES: [&str; 4] = ["RAW", "DIGEST", "EXTERNAL_MU", "PRE_HASH"];

pub(super) fn sign(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    SigningRequest::of(ctx, KeyUsage::Sign)?.sign(ctx, "Signature")
}

pub(super) fn verify(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    SigningRequest::of(ctx, KeyUsage::Sign)?.verify(ctx, "Signature", INVALID_SIGNATURE)
}

pub(super) fn generate_mac(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    SigningRequest::of(ctx, KeyUsage::Mac)?.sign(ctx, "Mac")
}

pub(super) fn verify_mac(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    SigningRequest::of(ctx, KeyUsage::Mac)?.verify(ctx, "Mac", INVALID_MAC)
}

/// An authorised request, in the HSM's terms.
struct SigningRequest {
    key: Key,
    mechanism: Mechanism,
    data: Vec<u8>,
    prehashed: bool,
    output: DocumentBuilder,
}

impl SigningRequest {
    fn of(ctx: &RequestContext<'_>, usage: KeyUsage) -> Result<Self> {
        let data = ctx.input.must_blob("Message", 1..=MESSAGE_BYTES_MAX)?;
        let kind = ctx.input.one_of("MessageType", &MESSAGE_TYPES)?.unwrap_or("RAW");
        let key = ctx.named("KeyId")?;
        let algorithm = ctx.allow_use(&key, usage, usage.member(), None)?;
        let (mechanism, prehashed) = match (kind, key.spec, algorithm.form) {
            // As at AWS, Ed25519ph takes the digest as its message, and hashes it again.
            ("DIGEST", _, ParameterForm::Prehash) if data.len() == 64 => {
                (algorithm.mechanism(), false)
            }
            ("PRE_HASH", _, ParameterForm::Prehash) if data.len() == 64 => {
                (algorithm.mechanism(), true)
            }
            ("DIGEST", KeySpec::Rsa(_) | KeySpec::Ec(_), _) => (algorithm.mechanism(), true),
            ("EXTERNAL_MU", KeySpec::MlDsa(_), _) if data.len() == 64 => {
                (plain(CKM_CLOUDHSM_EXT_MU_ML_DSA), false)
            }
            ("RAW", ..) => (algorithm.mechanism(), false),
            _ => {
                let (name, bytes) = (algorithm.name, data.len());
                bail!("{name} does not take MessageType {kind} with {bytes} bytes.");
            }
        };
        let output = key.output().text(usage.member(), algorithm.name);
        Ok(Self { key, mechanism, data, prehashed, output })
    }

    fn sign(self, ctx: &RequestContext<'_>, member: &str) -> Result<DocumentBuilder> {
        let mut signature =
            ctx.attempt.sign(self.key.handle(1)?, self.mechanism, self.data, self.prehashed)?;
        if matches!(self.key.spec, KeySpec::Ec(_)) {
            signature = ecdsa_to_der(&signature).map_err(internal)?;
        }
        Ok(self.output.blob(member, &signature))
    }

    fn verify(
        self,
        ctx: &RequestContext<'_>,
        member: &str,
        code: ErrorCode,
    ) -> Result<DocumentBuilder> {
        let Self { key, mechanism, data, prehashed, output } = self;
        let invalid = || {
            ApiError::new(
                code,
                format!("The {member} does not fit this message, key and algorithm."),
            )
        };
        let mut signature = ctx.input.must_blob(member, 1..=SIGNATURE_BYTES_MAX)?;
        if let KeySpec::Ec(curve) = key.spec {
            signature = ecdsa_from_der(&signature, curve.field_bytes()).ok_or_else(invalid)?;
        }
        let handle = key.handle(if key.usage == KeyUsage::Mac { 1 } else { PUBLIC })?;
        let request = Verify { handle, mechanism: Some(mechanism), data, prehashed, signature };
        let verified = ctx.attempt.hsm().verify(request).map_err(KmsProtocol::error);
        verified
            .map_err(|error| if error.code == INVALID_SIGNATURE { invalid() } else { error })?;
        Ok(output.with(&format!("{member}Valid"), Document::Bool(true)))
    }
}
