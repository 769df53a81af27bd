//! The machine's half of attestation, and its messages. The owner's `verifier` has the other half.
//!
//! Both keys are primary keys, which the TPM derives again for each request. So nothing is kept between a quote and the
//! activation that follows it.

use serde::{Deserialize, Serialize};
use tpm2_protocol::TpmMarshal as _;
use tpm2_protocol::basic::TpmHandle;
use tpm2_protocol::data::{
    Tpm2bEncryptedSecret, Tpm2bMaxBuffer, TpmAlgId, TpmRcBase, TpmRh, TpmSe, TpmaSession,
    TpmsAuthCommand, TpmtPublic, TpmtSigScheme,
};
use tpm2_protocol::frame::{
    TpmActivateCredentialCommand, TpmCreatePrimaryCommand, TpmPolicySecretCommand, TpmQuoteCommand,
    TpmStartAuthSessionCommand,
};

use super::device::{TpmDevice, TpmFailure, TpmReader, empty_password, marshal};
use super::identity::{AttestationKey, EndorsementKey, MachineHash};
use super::measurements::{PcrValues, sha256};
use super::objects::pcr_selection;
use super::session::nonce;

/// What a machine says about itself. Nothing in it counts until the owner has verified it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AttestationEvidence {
    /// A TPMT_PUBLIC.
    pub endorsement_key: Vec<u8>,
    /// A TPMT_PUBLIC.
    pub attestation_key: Vec<u8>,
    /// The values whose digest is in the quote.
    pub pcrs: PcrValues,
    /// A TPMS_ATTEST.
    pub quote: Vec<u8>,
    /// A TPMT_SIGNATURE over the quote.
    pub signature: Vec<u8>,
}

/// A secret that only a TPM with both the endorsement key and the attestation key can decrypt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CredentialChallenge {
    /// The contents of a TPM2B_ID_OBJECT.
    pub credential: Vec<u8>,
    /// The contents of a TPM2B_ENCRYPTED_SECRET.
    pub encrypted_seed: Vec<u8>,
}

/// Binds a quote to one TLS connection, and to the SubjectPublicKeyInfo that the server showed on it.
pub fn qualifying_data(exporter: &[u8], server_key: &[u8]) -> [u8; 32] {
    sha256(&[&b"strongroom appliance quote 1"[..], &sha256(exporter), &sha256(server_key)].concat())
}

pub(super) fn machine_hash(tpm: &mut TpmDevice) -> Result<MachineHash, TpmFailure> {
    let (_, public) = create_primary(tpm, EndorsementKey::template()?)?;
    EndorsementKey::parse(&public).map(|it| it.machine_hash()).ok_or_else(|| {
        TpmFailure::Other("the TPM's endorsement key does not follow the TCG's template".into())
    })
}

pub(super) fn attest(
    tpm: &mut TpmDevice,
    qualifying_data: &[u8],
) -> Result<AttestationEvidence, TpmFailure> {
    let (_, endorsement_key) = create_primary(tpm, EndorsementKey::template()?)?;
    let (signer, attestation_key) = create_primary(tpm, AttestationKey::template())?;
    let command = TpmQuoteCommand {
        handles: [signer],
        qualifying_data: qualifying_data.try_into()?,
        // The null scheme selects the key's own.
        in_scheme: TpmtSigScheme::default(),
        pcr_select: pcr_selection(PcrValues::mask())?,
    };
    let response = tpm.run(&command, Some(empty_password()))?;
    let mut reader = TpmReader(&response).parameters()?;
    let (quote, signature) = (reader.sized()?.to_vec(), reader.0.to_vec());
    let pcrs = PcrValues::read(tpm)?;
    Ok(AttestationEvidence { endorsement_key, attestation_key, pcrs, quote, signature })
}

pub(super) fn activate_credential(
    tpm: &mut TpmDevice,
    challenge: &CredentialChallenge,
) -> Result<Vec<u8>, TpmFailure> {
    let (endorsement_key, _) = create_primary(tpm, EndorsementKey::template()?)?;
    let (attestation_key, _) = create_primary(tpm, AttestationKey::template())?;
    let command = TpmActivateCredentialCommand {
        handles: [attestation_key, endorsement_key],
        credential_blob: Default::default(),
        secret: Default::default(),
    };
    // The library's type for a credential expects a length in the clear, where the standard encrypts it.
    let parameters = marshal(|writer| {
        Tpm2bMaxBuffer::try_from(&challenge.credential[..])?.marshal(writer)?;
        Tpm2bEncryptedSecret::try_from(&challenge.encrypted_seed[..])?.marshal(writer)
    })?;
    let authorizations = [empty_password(), endorsement_policy(tpm)?];
    let response = tpm.run_with_parameters(&command, &authorizations, &parameters)?;
    Ok(TpmReader(&response).parameters()?.sized()?.to_vec())
}

/// A key in the endorsement hierarchy: its handle and its public area.
fn create_primary(
    tpm: &mut TpmDevice,
    template: TpmtPublic,
) -> Result<(TpmHandle, Vec<u8>), TpmFailure> {
    let command = TpmCreatePrimaryCommand {
        handles: [TpmRh::Endorsement.value().into()],
        in_sensitive: Default::default(),
        in_public: template.into(),
        outside_info: Default::default(),
        creation_pcr: Default::default(),
    };
    let (handle, response) = tpm.run_for_handle(&command, Some(empty_password())).map_err(|error| match error.code() {
        Some(TpmRcBase::BadAuth | TpmRcBase::AuthFail | TpmRcBase::Hierarchy) => TpmFailure::Other(
            "the TPM's endorsement hierarchy is disabled or has a password: enable or clear the TPM in the firmware's settings".into(),
        ),
        _ => error,
    })?;
    Ok((handle, TpmReader(&response).parameters()?.sized()?.to_vec()))
}

/// A session that satisfies the endorsement key's policy.
fn endorsement_policy(tpm: &mut TpmDevice) -> Result<TpmsAuthCommand, TpmFailure> {
    let start = TpmStartAuthSessionCommand {
        handles: [TpmRh::Null.value().into(); 2],
        nonce_caller: nonce()?,
        encrypted_salt: Default::default(),
        session_type: TpmSe::Policy,
        symmetric: Default::default(),
        auth_hash: TpmAlgId::Sha256,
    };
    let (session_handle, _) = tpm.run_for_handle(&start, None)?;
    let policy = TpmPolicySecretCommand {
        handles: [TpmRh::Endorsement.value().into(), session_handle],
        nonce_tpm: Default::default(),
        cp_hash_a: Default::default(),
        policy_ref: Default::default(),
        expiration: 0.into(),
    };
    tpm.run(&policy, Some(empty_password()))?;
    let session_attributes = TpmaSession::CONTINUE_SESSION;
    Ok(TpmsAuthCommand {
        session_handle,
        nonce: nonce()?,
        session_attributes,
        ..Default::default()
    })
}
