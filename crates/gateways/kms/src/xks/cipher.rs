//! The external key store's Encrypt and Decrypt (docs/spec/kms.md).

use cryptoki_sys::CKM_AES_GCM;
use strongroom_aws::document::DocumentBuilder;
use strongroom_aws::input::{Input, missing};
use strongroom_crypto::Hash;
use strongroom_wire::message::{GcmParameter, Mechanism, Parameter};
use subtle::ConstantTimeEq as _;

use super::keys::KeyVersions;
use crate::cluster::{Attempt, Plaintext};
use crate::error::{INVALID_CIPHERTEXT, Result, UNSUPPORTED, bail, internal, invalid_ciphertext};

/// The metadata is this byte, the key's version in three bytes, and the salt.
const FORMAT: u8 = 1;
const METADATA_BYTES: usize = 20;
const SALT_BYTES: usize = 16;
const IV_BYTES: usize = 12;
const TAG_BYTES: usize = 16;
/// For plaintext and for associated data. The specification asks for at least 4300 and 8192.
const DATA_BYTES_MAX: usize = 8192;

/// One message, in the order that its integrity value has.
struct Message {
    aad: Vec<u8>,
    metadata: Vec<u8>,
    iv: Vec<u8>,
    ciphertext: Vec<u8>,
    tag: Vec<u8>,
}

pub(super) fn encrypt(
    attempt: &Attempt<'_>,
    versions: &KeyVersions,
    input: Input<'_>,
) -> Result<DocumentBuilder> {
    let (aad, plaintext) = aad_and(input, "plaintext")?;
    let wants_integrity =
        input.one_of("ciphertextDataIntegrityValueAlgorithm", &["SHA_256"])?.is_some();
    let (version, handle) = versions.newest;
    let [_, high, middle, low] = version.to_be_bytes();
    let head = [FORMAT, high, middle, low];
    let associated = gcm_aad(&aad, &aad, METADATA_BYTES, &head);
    let reply = attempt.salted_encrypt(handle, associated, Plaintext::Given(&plaintext), false)?;
    let mut sealed = reply.ciphertext.iter().copied();
    let mut take = |bytes| sealed.by_ref().take(bytes).collect::<Vec<u8>>();
    let metadata = [&head[..], &take(SALT_BYTES)].concat();
    let message = Message {
        aad,
        metadata,
        iv: take(IV_BYTES),
        ciphertext: take(plaintext.len()),
        tag: take(TAG_BYTES),
    };
    let output = DocumentBuilder::default()
        .blob("ciphertext", &message.ciphertext)
        .blob("initializationVector", &message.iv)
        .blob("authenticationTag", &message.tag)
        .blob("ciphertextMetadata", &message.metadata);
    if !wants_integrity {
        return Ok(output);
    }
    // The value is a promise that just these bytes decrypt, so it is computed first.
    let integrity = message.integrity_value();
    if !bool::from(message.open(attempt, versions)?.ct_eq(&plaintext)) {
        return Err(internal(
            "Encryption failed its self-check: the ciphertext did not decrypt to the plaintext.",
        ));
    }
    Ok(output.blob("ciphertextDataIntegrityValue", &integrity))
}

pub(super) fn decrypt(
    attempt: &Attempt<'_>,
    versions: &KeyVersions,
    input: Input<'_>,
) -> Result<DocumentBuilder> {
    let (aad, ciphertext) = aad_and(input, "ciphertext")?;
    let metadata = input.blob("ciphertextMetadata", 0..=METADATA_BYTES)?.unwrap_or_default();
    let iv = input.must_blob("initializationVector", IV_BYTES..=16)?;
    let tag = input.must_blob("authenticationTag", TAG_BYTES..=TAG_BYTES)?;
    if ![IV_BYTES, 16].contains(&iv.len()) {
        bail!("The initializationVector must be 12 or 16 bytes long.");
    }
    let message = Message { aad, metadata, iv, ciphertext, tag };
    Ok(DocumentBuilder::default().blob("plaintext", &message.open(attempt, versions)?))
}

impl Message {
    fn integrity_value(&self) -> Vec<u8> {
        let Self { aad, metadata, iv, ciphertext, tag } = self;
        Hash::Sha256.digest(&[&aad[..], metadata, iv, ciphertext, tag].concat()).to_vec()
    }

    /// Another proxy's metadata can look like ours by chance.
    fn open(&self, attempt: &Attempt<'_>, versions: &KeyVersions) -> Result<Vec<u8>> {
        match self.open_own(attempt, versions) {
            Err(error) if error.code == INVALID_CIPHERTEXT => self.open_foreign(attempt, versions),
            result => result,
        }
    }

    fn open_own(&self, attempt: &Attempt<'_>, versions: &KeyVersions) -> Result<Vec<u8>> {
        let Self { aad, metadata, iv, ciphertext, tag } = self;
        match metadata.split_first_chunk() {
            Some((head @ &[FORMAT, high, middle, low], salt))
                if salt.len() == SALT_BYTES && iv.len() == IV_BYTES =>
            {
                let version = u32::from_be_bytes([0, high, middle, low]);
                let handle = versions.handles.get(&version).ok_or_else(invalid_ciphertext)?;
                let associated = gcm_aad(aad, aad, METADATA_BYTES, head);
                attempt.salted_decrypt(*handle, associated, &[salt, iv, ciphertext, tag].concat())
            }
            _ => Err(invalid_ciphertext()),
        }
    }

    /// Opens what another proxy has encrypted directly under the key, which was the oldest version then. AWS's
    /// reference proxy authenticates a hash of the AAD; the specification has the AAD itself.
    fn open_foreign(&self, attempt: &Attempt<'_>, versions: &KeyVersions) -> Result<Vec<u8>> {
        let Self { aad, metadata, iv, ciphertext, tag } = self;
        let handle = versions.handles.values().next().ok_or_else(invalid_ciphertext)?;
        let open = |shown: &[u8]| {
            let gcm = GcmParameter {
                iv: iv.clone(),
                aad: gcm_aad(aad, shown, metadata.len(), metadata),
                tag_bits: 128,
            };
            let mechanism = Mechanism { kind: CKM_AES_GCM, parameter: Some(Parameter::Gcm(gcm)) };
            attempt.decrypt(*handle, mechanism, &[&ciphertext[..], tag].concat())
        };
        // The reference proxy writes no metadata.
        if aad.is_empty() || !metadata.is_empty() {
            return open(aad);
        }
        match open(&Hash::Sha256.digest(aad)) {
            Err(error) if error.code == INVALID_CIPHERTEXT => open(aad),
            result => result,
        }
    }
}

/// GCM's associated data: the AAD's length, `shown` for the AAD, the metadata's length, and the metadata. Our own
/// metadata lacks its salt here, which the HSM appends.
fn gcm_aad(aad: &[u8], shown: &[u8], metadata_bytes: usize, metadata: &[u8]) -> Vec<u8> {
    [&(aad.len() as u16).to_be_bytes(), shown, &[metadata_bytes as u8], metadata].concat()
}

/// Checks the algorithm, and reads the AAD and one more member.
fn aad_and(input: Input<'_>, member: &str) -> Result<(Vec<u8>, Vec<u8>)> {
    input
        .one_of("encryptionAlgorithm", &["AES_GCM"])?
        .ok_or_else(|| missing("encryptionAlgorithm"))?;
    let aad = input.blob("additionalAuthenticatedData", 0..=usize::MAX)?.unwrap_or_default();
    let data = input.must_blob(member, 0..=usize::MAX)?;
    if aad.len().max(data.len()) > DATA_BYTES_MAX {
        bail!(
            UNSUPPORTED,
            "The {member} and the AAD may have at most {DATA_BYTES_MAX} bytes each."
        );
    }
    Ok((aad, data))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_specifications_integrity_value_comes_out() {
        let bytes = |text| strongroom_files::pem::base64(text).unwrap().to_vec();
        let message = Message {
            aad: bytes("cHJvamVjdD1uaWxlLGRlcGFydG1lbnQ9bWFya2V0aW5n"),
            metadata: bytes("a2V5X3ZlcnNpb249MQ=="),
            iv: bytes("HMrlRw85cAJUd5Ax"),
            ciphertext: bytes("ghxkK1txeDNn3q8Y"),
            tag: bytes("vBxN2ncH1oEkR8WVXpmyYQ=="),
        };
        assert_eq!(
            message.integrity_value(),
            bytes("qHA/ImC9h5HsLRXqCyPmWgYx7tzyoTplzILbP0fPXsc=")
        );
    }
}
