//! Sealed blobs, as read from disk before authentication; what their providers send; and the settings of seals.

use std::sync::OnceLock;

use strongroom_crypto::SecretBytes;
use strongroom_description::SealSetting;
use strongroom_seal::{FileSeal, PassphraseSeal, Seal, SealHeader, fuzzing, write_atomically};
use strongroom_seal_providers::tpm;
use strongroom_server::setup::OptionsFile;

const SECRET: &[u8] = b"the secrets of an HSM";
const PASSPHRASE: &[u8] = b"correct horse";
/// KiB of memory times passes that a case may cost. A blob may ask for a GiB, which is what an
/// operator may choose; more is refused, whatever it costs to find that out here.
const COST_MAX: u64 = 256;

/// A blob of a key file. Only a genuine blob opens.
pub(super) fn file(data: &[u8]) -> bool {
    let Ok(secret) = file_seal().open(data) else { return false };
    assert!(secret.ct_eq(SECRET));
    true
}

pub(super) fn file_seeds() -> Vec<Vec<u8>> {
    vec![file_seal().seal(SECRET).expect("a sealed blob")]
}

fn file_seal() -> &'static FileSeal {
    static SEAL: OnceLock<FileSeal> = OnceLock::new();
    SEAL.get_or_init(|| {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("seal.key");
        // Always the same key: a seed opens in every process.
        write_atomically(&path, &[0x5e; 32]).expect("a key file");
        FileSeal::open_or_create(&path).expect("the seal of a key file")
    })
}

/// A blob of a passphrase: its parameters cost no more than their bounds allow.
pub(super) fn passphrase(data: &[u8]) -> bool {
    let cost = fuzzing::opening_cost(data);
    if cost.as_ref().is_ok_and(|cost| *cost > COST_MAX) {
        return false;
    }
    let seal = PassphraseSeal::new(SecretBytes::new(PASSPHRASE.to_vec())).expect("a passphrase");
    let Ok(secret) = seal.open(data) else { return false };
    assert!(cost.is_ok() && secret.ct_eq(SECRET));
    true
}

pub(super) fn passphrase_seeds() -> Vec<Vec<u8>> {
    vec![fuzzing::cheap_blob(PASSPHRASE, SECRET).expect("a sealed blob")]
}

/// An external seal's header, and the responses of a TPM and of a KMS.
pub(super) fn provider_input(data: &[u8]) -> bool {
    SealHeader::parse(data).is_ok()
        | tpm::parse_for_fuzzing(data)
        | strongroom_aws::kms::parse_response(200, data, "Plaintext").is_ok()
}

pub(super) fn provider_input_seeds() -> Vec<Vec<u8>> {
    vec![
        b"SRSEAL\x01\x04\0\0\0\x03tpm\0\0\0\x02ab".into(),
        // A stored object, the responses to TPM2_Create and TPM2_PCR_Read, and a whole frame.
        b"\0\0\0\x80\0\x01a\0\x01b\0\x01c\0\x01d".into(),
        b"\0\x01a\0\x0f\0\x08\0\x0b\0\0\x04\x52\0\0\0\x10\0\x01u".into(),
        b"\0\0\0\x09\0\0\0\x01\0\x0b\x03\x80\0\0\0\0\0\x01\0\x02ab".into(),
        b"\x80\x01\0\0\0\x0c\0\0\0\0ab".into(),
        br#"{"Plaintext":"AAAA","__type":"DisabledException","message":"no"}"#.into(),
    ]
}

/// `--seal`, the service's options and a unit's credentials. A seal's name parses to the same seal.
pub(super) fn settings(data: &[u8]) -> bool {
    let text = String::from_utf8_lossy(data);
    let seal = text.parse::<SealSetting>();
    seal.inspect(|seal| assert_eq!(seal.name().parse().as_ref(), Ok(seal))).is_ok()
        | OptionsFile::parse(&text).is_ok_and(|file| !file.arguments.is_empty())
        | strongroom_hsm::credential_source(&text, "p").is_some()
}

pub(super) fn settings_seeds() -> Vec<Vec<u8>> {
    vec![
        b"tpm:device=/dev/tpmrm1,pcrs=7+11".into(),
        b"kms:arn:aws:kms:eu-west-1:1:key/a,endpoint=https://kms.example,credentials=role".into(),
        b"pkcs11:token=a%20b;id=%01;type=private?module-path=/m.so&pin-source=file:/pin&x-env=A=b"
            .into(),
        b"pkcs11:token=a?module-path=/m.so&pin-source=/pin".into(),
        b"pkcs11:object=a?module-path=m.so".into(),
        b"pkcs11:object=a;object=b?".into(),
        b"pkcs11:object=a?pin-value=1234".into(),
        b"pkcs11:type=public?".into(),
        b"A=b\nSERVER_OPTIONS=\"--zone=a \\\n --backup-to '/a b'\"\n".into(),
        b"[Service]\nSetCredentialEncrypted=p: \\\n  k6iUCQ==\n".into(),
    ]
}
