//! What an appliance asks of its TPM: the seal of its volume's key, and attestation.
//!
//! A sealed key is stored as the five PCR values, followed by the sealed object. The values only explain a refusal: the
//! TPM enforces the object's policy.

use std::path::PathBuf;

use strongroom_crypto::SecretBytes;
use tpm2_protocol::data::{TpmAlgId, TpmRcBase, TpmlDigestValues, TpmtHa, TpmuHa};
use tpm2_protocol::frame::TpmPcrExtendCommand;

use super::attestation::{self, AttestationEvidence, CredentialChallenge};
use super::device::{TpmDevice, TpmFailure, empty_password};
use super::identity::MachineHash;
use super::measurements::{CAP_PCR, PcrValues, cap_event};
use super::objects::{SealedObject, StorageKey};
use super::{create_object, is_initial, load_object, read_pcr, unseal, with_retries};

/// An appliance's TPM. Each call opens the device anew, and leaves nothing loaded. Errors are messages for the operator.
#[derive(Clone, Debug)]
pub struct ApplianceTpm {
    device: PathBuf,
}

/// The PCRs as this boot left them before the cap, and so as the next boot will.
#[derive(Clone, Copy, Debug)]
pub struct BootMeasurements(PcrValues);

impl ApplianceTpm {
    /// The TPM behind this character device.
    pub fn new(device: impl Into<PathBuf>) -> Self {
        Self { device: device.into() }
    }

    /// The hash by which an owner pins this machine.
    pub fn machine_hash(&self) -> Result<MachineHash, String> {
        self.run(attestation::machine_hash)
    }

    /// Reads the PCRs before the cap. It fails if a seal to them would protect nothing.
    pub fn boot_measurements(&self) -> Result<BootMeasurements, String> {
        let values = self.run(PcrValues::read)?;
        for (number, value) in values.iter() {
            if matches!(number, 4 | 9) && is_initial(value) {
                return Err(format!(
                    "this boot measured nothing into PCR {number}: start the image from its disk, with UEFI firmware that uses the TPM"
                ));
            }
            if number == CAP_PCR && *value != [0; 32] {
                return Err(format!(
                    "another program has extended PCR {number} in this boot: power the machine off, and start the image directly"
                ));
            }
        }
        Ok(BootMeasurements(values))
    }

    /// Seals a key of at most 128 bytes for later boots like this one. It also works after the cap.
    pub fn seal_volume_key(
        &self,
        boot: &BootMeasurements,
        key: &SecretBytes,
    ) -> Result<Vec<u8>, String> {
        self.run(|tpm| {
            let (parent, policy) = (StorageKey::create(tpm)?, boot.0.policy()?[..].try_into()?);
            let object = create_object(tpm, &parent, PcrValues::mask(), policy, key)?;
            Ok([boot.0.0.as_flattened(), &object].concat())
        })
    }

    /// Opens a sealed key, before the cap. Padding after `sealed` is ignored.
    pub fn unseal_volume_key(&self, sealed: &[u8]) -> Result<SecretBytes, String> {
        let (values, object) = decode(sealed)?;
        self.run(|tpm| unseal(tpm, &object)).map_err(|refusal| {
            let explain = |tpm: &mut _| check_would_open(tpm, &object, &values, CHANGED_BOOT_CURE);
            self.run(explain).err().unwrap_or(refusal)
        })
    }

    /// Extends PCR 15, so that nothing can unseal a volume's key until the next boot. Call it once in a boot.
    pub fn cap(&self) -> Result<(), String> {
        self.run(|tpm| {
            let mut digests = TpmlDigestValues::new();
            let digest = TpmuHa::Digest(cap_event()[..].try_into()?);
            digests.try_push(TpmtHa { hash_alg: TpmAlgId::Sha256, digest })?;
            let extend = TpmPcrExtendCommand { handles: [CAP_PCR.into()], digests };
            tpm.run(&extend, Some(empty_password()))?;
            // A TPM reports success for a bank that is inactive.
            if is_initial(&read_pcr(tpm, CAP_PCR)?) {
                return Err(TpmFailure::Other(format!("the TPM did not extend PCR {CAP_PCR}")));
            }
            Ok(())
        })
    }

    /// Checks, after the cap, that this is still the TPM that sealed the key, and that it has the same measurements.
    pub fn probe(&self, sealed: &[u8]) -> Result<(), String> {
        let (values, object) = decode(sealed)?;
        // The server adds the cure for a machine that still runs.
        self.run(|tpm| check_would_open(tpm, &object, &values.capped(), ""))
    }

    /// Quotes the PCRs, with the result of [`super::qualifying_data`].
    pub fn attest(&self, qualifying_data: &[u8; 32]) -> Result<AttestationEvidence, String> {
        self.run(|tpm| attestation::attest(tpm, qualifying_data))
    }

    /// Decrypts the owner's secret. The TPM does that only if it has both keys of [`Self::attest`].
    pub fn activate_credential(&self, challenge: &CredentialChallenge) -> Result<Vec<u8>, String> {
        self.run(|tpm| attestation::activate_credential(tpm, challenge))
    }

    fn run<T>(&self, work: impl Fn(&mut TpmDevice) -> Result<T, TpmFailure>) -> Result<T, String> {
        if !self.device.exists() {
            return Err("the machine has no TPM 2.0: give it one, and start it again".to_owned());
        }
        with_retries(&self.device, work).map_err(|error| match error {
            TpmFailure::Other(message) => message,
            _ => format!("the TPM failed: {error}"),
        })
    }
}

pub(super) fn decode(sealed: &[u8]) -> Result<(PcrValues, SealedObject), String> {
    let parts = || {
        let mut values = PcrValues::default();
        let (stored, rest) = sealed.split_at_checked(values.0.as_flattened().len())?;
        values.0.as_flattened_mut().copy_from_slice(stored);
        let object = SealedObject::decode(rest).ok()?;
        (object.pcrs == PcrValues::mask() && object.policy[..] == values.policy().ok()?)
            .then_some((values, object))
    };
    parts().ok_or_else(|| DAMAGED.to_owned())
}

fn check_would_open(
    tpm: &mut TpmDevice,
    object: &SealedObject,
    expected: &PcrValues,
    cure: &str,
) -> Result<(), TpmFailure> {
    load_object(tpm, object).map_err(|error| match error.code() {
        Some(TpmRcBase::Integrity) => TpmFailure::Other(DAMAGED.into()),
        _ => error,
    })?;
    let changed = PcrValues::read(tpm)?.differences(expected);
    if changed.is_empty() {
        return Ok(());
    }
    let changed: Vec<_> =
        changed.iter().map(|(number, part)| format!("PCR {number} ({part})")).collect();
    Err(TpmFailure::Other(format!(
        "a PCR has changed since the volume was sealed: {}{cure}",
        changed.join(", ")
    )))
}

const CHANGED_BOOT_CURE: &str =
    ". Boot the earlier image with the earlier settings, or replace this appliance";
const DAMAGED: &str = "the volume's sealed key is damaged: replace this appliance, and keep its disk and TPM until that has succeeded";
