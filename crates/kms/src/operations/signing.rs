//! Signatures and MACs.

use strongroom_aws::document::{Document, Members};
use strongroom_crypto::mechanism::CKM_CLOUDHSM_EXT_MU_ML_DSA;
use strongroom_pki::{ecdsa_from_der, ecdsa_to_der};
use strongroom_wire::message::{Mechanism, Operation, Verify};

use crate::call::Call;
use crate::error::{ApiError, Code, INVALID_MAC, INVALID_SIGNATURE, Result, internal};
use crate::key::{Key, PUBLIC};
use crate::spec::{Form, Spec, Usage, plain};

const MESSAGE_BYTES_MAX: usize = 4096;
const SIGNATURE_BYTES_MAX: usize = 6144;

pub(super) fn sign(call: &Call<'_>) -> Result<Members> {
    Signing::of(call, Usage::Sign)?.sign(call, "Signature")
}

pub(super) fn verify(call: &Call<'_>) -> Result<Members> {
    Signing::of(call, Usage::Sign)?.verify(call, "Signature", INVALID_SIGNATURE)
}

pub(super) fn generate_mac(call: &Call<'_>) -> Result<Members> {
    Signing::of(call, Usage::Mac)?.sign(call, "Mac")
}

pub(super) fn verify_mac(call: &Call<'_>) -> Result<Members> {
    Signing::of(call, Usage::Mac)?.verify(call, "Mac", INVALID_MAC)
}

/// An authorised request, in the HSM's terms.
struct Signing {
    key: Key,
    mechanism: Mechanism,
    data: Vec<u8>,
    prehashed: bool,
    output: Members,
}

impl Signing {
    fn of(call: &Call<'_>, usage: Usage) -> Result<Self> {
        let data = call.input.must_blob("Message", 1..=MESSAGE_BYTES_MAX)?;
        let kind =
            call.input.one_of("MessageType", &["RAW", "DIGEST", "EXTERNAL_MU"])?.unwrap_or("RAW");
        let key = call.named("KeyId")?;
        let algorithm = call.allow_use(&key, usage, usage.member(), None)?;
        let (mechanism, prehashed) = match (kind, key.spec, algorithm.form) {
            // As at AWS, Ed25519ph takes the digest as its message, and hashes it again.
            ("DIGEST", _, Form::Prehash) if data.len() == 64 => (algorithm.mechanism(), false),
            ("DIGEST", Spec::Rsa(_) | Spec::Ec(_), _) => (algorithm.mechanism(), true),
            ("EXTERNAL_MU", Spec::MlDsa(_), _) if data.len() == 64 => {
                (plain(CKM_CLOUDHSM_EXT_MU_ML_DSA), false)
            }
            ("RAW", _, Form::Plain | Form::Pss(_)) => (algorithm.mechanism(), false),
            _ => {
                let (name, bytes) = (algorithm.name, data.len());
                return Err(ApiError::invalid(format!(
                    "{name} does not take MessageType {kind} with {bytes} bytes."
                )));
            }
        };
        let output =
            Members::default().text("KeyId", &key.arn).text(usage.member(), algorithm.name);
        Ok(Self { key, mechanism, data, prehashed, output })
    }

    fn sign(self, call: &Call<'_>, member: &str) -> Result<Members> {
        let mut signature =
            call.view.sign(self.key.handle(1)?, self.mechanism, self.data, self.prehashed)?;
        if matches!(self.key.spec, Spec::Ec(_)) {
            signature = ecdsa_to_der(&signature).map_err(internal)?;
        }
        Ok(self.output.blob(member, &signature))
    }

    fn verify(self, call: &Call<'_>, member: &str, code: Code) -> Result<Members> {
        let Self { key, mechanism, data, prehashed, output } = self;
        let invalid = || {
            ApiError::new(
                code,
                format!("The {member} does not fit this message, key and algorithm."),
            )
        };
        let mut signature = call.input.must_blob(member, 1..=SIGNATURE_BYTES_MAX)?;
        if let Spec::Ec(curve) = key.spec {
            signature = ecdsa_from_der(&signature, curve.field_bytes()).ok_or_else(invalid)?;
        }
        let handle = key.handle(if key.usage == Usage::Mac { 1 } else { PUBLIC })?;
        let verify = Operation::Verify(Verify {
            handle,
            mechanism: Some(mechanism),
            data,
            prehashed,
            signature,
        });
        call.view
            .call(verify)
            .map_err(|error| if error.code == INVALID_SIGNATURE { invalid() } else { error })?;
        Ok(output.with(&format!("{member}Valid"), Document::Bool(true)))
    }
}
