//! The files that people import: BER, key files and key stores, and SoftHSM2's objects.

mod assembled;

use cryptoki_sys::{CKA_ALLOWED_MECHANISMS, CKA_CLASS, CKA_LABEL, CKA_SIGN, CKA_WRAP_TEMPLATE};
use strongroom_crypto::{Hash, SecretBytes};
use strongroom_files::pem;
use strongroom_import::{Passwords, fuzzing};

use crate::fixed;

const PASSWORD: &str = "changeit";
const JCEKS: &[u8] = include_bytes!("../fixed/store.jceks");

pub(super) fn ber(data: &[u8]) -> bool {
    fuzzing::ber(data)
}

/// A file with the empty password or [`PASSWORD`]. A Java key store gets the right checksum.
pub(super) fn key_file(data: &[u8]) -> bool {
    let prompt = |_: &str| Some(SecretBytes::copied(PASSWORD.as_bytes()));
    let mut passwords = Passwords::new(&[], prompt).expect("locked memory");
    fuzzing::key_file(with_java_checksum(data).as_deref().unwrap_or(data), &mut passwords)
}

/// A Java key store with its last 20 bytes recomputed; `None` for other files. If its entries end earlier, the
/// importer still finds a wrong checksum.
fn with_java_checksum(file: &[u8]) -> Option<Vec<u8>> {
    let (content, _checksum) = file.split_last_chunk::<20>()?;
    matches!(content, [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..]).then(|| {
        let password: Vec<u8> = PASSWORD.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let checksum = Hash::Sha1.digest(&[&password[..], b"Mighty Aphrodite", content].concat());
        [content, &checksum].concat()
    })
}

/// From `openssl` with `-iter 1`, `ca.p8` and `ca.der`. Mutations get past the files without a MAC.
pub(super) fn ber_seeds() -> Vec<Vec<u8>> {
    let files: [&[u8]; 11] = [
        include_bytes!("../fixed/plain.p12"),
        include_bytes!("../fixed/pbes2.p12"),
        include_bytes!("../fixed/legacy.p12"),
        include_bytes!("../fixed/with_mac.p12"),
        include_bytes!("../fixed/pbmac1.p12"),
        fixed::CA_KEY,
        include_bytes!("../fixed/ml_kem_512.p8"),
        include_bytes!("../fixed/scrypt.p8"),
        include_bytes!("../fixed/rc2.p8"),
        include_bytes!("../fixed/pbes1.p8"),
        include_bytes!("../fixed/bundle.p7b"),
    ];
    files.map(<[u8]>::to_vec).into()
}

/// Those, and the other formats from `openssl`, `puttygen` and `keytool`.
pub(super) fn key_file_seeds() -> Vec<Vec<u8>> {
    let plain_pvk = include_bytes!("../fixed/plain.pvk");
    let files: [&[u8]; 12] = [
        fixed::CA,
        fixed::RSA_CA,
        assembled::RSA_PKCS1,
        plain_pvk,
        // The PRIVATEKEYBLOB, without the PVK header.
        &plain_pvk[24..],
        include_bytes!("../fixed/traditional.pem"),
        include_bytes!("../fixed/rsa.pvk"),
        include_bytes!("../fixed/rsa.sshcom"),
        include_bytes!("../fixed/store.jks"),
        JCEKS,
        // From Java's `KeyStore` with one iteration: keytool's minimum for JCEKS is above the target's work budget.
        include_bytes!("../fixed/secret_keys.jceks"),
        include_bytes!("../fixed/secret_keys.p12"),
    ];
    [ber_seeds(), files.map(<[u8]>::to_vec).into(), assembled::key_files()].concat()
}

/// The content of the PEM block, so that mutations are not spent on Base64.
pub(super) fn openssh(data: &[u8]) -> bool {
    key_file(pem::encode("OPENSSH PRIVATE KEY", data).as_bytes())
}

/// From `ssh-keygen -a 1`, and the headers of two key types that the importer refuses.
pub(super) fn openssh_seeds() -> Vec<Vec<u8>> {
    vec![
        include_bytes!("../fixed/ecdsa.openssh").to_vec(),
        include_bytes!("../fixed/encrypted.openssh").to_vec(),
        include_bytes!("../fixed/rsa.openssh").to_vec(),
        include_bytes!("../fixed/aes_ctr.openssh").to_vec(),
        include_bytes!("../fixed/aes_gcm.openssh").to_vec(),
        assembled::openssh_header("ssh-dss"),
        assembled::openssh_header("sk-ssh-ed25519@openssh.com"),
    ]
}

pub(super) fn java_object(data: &[u8]) -> bool {
    fuzzing::java_object(data)
}

pub(super) fn java_object_seeds() -> Vec<Vec<u8>> {
    let start = JCEKS.windows(4).position(|bytes| bytes == b"\xac\xed\x00\x05");
    vec![JCEKS[start.expect("a sealed key")..].to_vec()]
}

pub(super) fn softhsm2(data: &[u8]) -> bool {
    fuzzing::softhsm2_object(data)
}

/// A generation, then one attribute of each form.
pub(super) fn softhsm2_seeds() -> Vec<Vec<u8>> {
    let numbers = |numbers: &[u64]| {
        numbers.iter().flat_map(|number| number.to_be_bytes()).collect::<Vec<_>>()
    };
    let flag = [numbers(&[CKA_SIGN, 1]), vec![0xff]].concat();
    let parts = [
        numbers(&[7, CKA_CLASS, 2, 3, CKA_LABEL, 3, 3]),
        b"key".to_vec(),
        numbers(&[CKA_ALLOWED_MECHANISMS, 5, 2, 1, 0x40, CKA_WRAP_TEMPLATE, 4, flag.len() as u64]),
        flag.clone(),
        flag,
    ];
    vec![parts.concat()]
}
