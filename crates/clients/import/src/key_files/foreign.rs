//! Judges the files that the importer can't read. People destroy a source whose import was complete, so a file is
//! ignored only if it clearly holds no key.

use std::path::Path;

use super::ber::{BIT_STRING, BerElement, SEQUENCE};
use crate::has_extension;

const ARCHIVE: &str = "it is an archive, which may hold keys: unpack it, and import its files";
const NSS: &str = "it is an NSS key database: export each key with `pk12util -o KEY.p12 -n NICKNAME -d DIRECTORY`";
const OPENPGP: &str =
    "it has an OpenPGP key: generate a new key in the cluster, and certify it with this one";

/// Files by their first bytes, with the way to import each.
const BINARY_FORMS: [(&[u8], &str); 10] = [
    (
        b"SQLite format 3\0",
        "it is a database, which may hold keys. For NSS, export each key with `pk12util -o KEY.p12 -n NICKNAME -d DIRECTORY`",
    ),
    (b"\x00\x06\x15\x61", NSS),
    (
        b"\x00\x00\x00\x02\x00\x00\x00\x14",
        "it is a BKS key store: convert it with `keytool -importkeystore -srckeystore FILE -srcstoretype BKS -destkeystore KEY.p12 -deststoretype pkcs12 -providerclass org.bouncycastle.jce.provider.BouncyCastleProvider -providerpath bcprov.jar`",
    ),
    (b"kych", "it is a macOS keychain: export it with `security export -f pkcs12`"),
    (b"Salted__", "it is encrypted with `openssl enc`: decrypt it, and import the result"),
    (b"PK\x03\x04", ARCHIVE),
    (b"\x1f\x8b", ARCHIVE),
    (b"\xfd7zXZ", ARCHIVE),
    (b"7z\xbc\xaf", ARCHIVE),
    (b"\x28\xb5\x2f\xfd", ARCHIVE),
];
/// Pictures, documents, and Microsoft's public key blobs.
const HARMLESS_FORMS: [&[u8]; 5] =
    [b"\x06\x02\0\0", b"\x89PNG", b"\xff\xd8\xff", b"GIF8", b"%PDF-"];

/// Text files by a part of their content. The first row that fits counts.
const TEXT_FORMS: [(&str, &str); 12] = [
    (
        "PuTTY-User-Key-File",
        "it is a PuTTY key: convert it with `puttygen FILE -O private-openssh -o KEY.pem`",
    ),
    (
        "SSH2 ENCRYPTED PRIVATE KEY",
        "it has an ssh.com key that is cut short or inside other text: copy the key into a file of its own",
    ),
    ("PGP PRIVATE KEY", OPENPGP),
    ("private-key", OPENPGP),
    (
        "PRIVATE KEY",
        "it has a private key inside other text: copy the key into a PEM file of its own",
    ),
    (
        "Private-key-format:",
        "it is a DNSSEC key of BIND: convert it with `softhsm2-keyconv --in FILE --out KEY.pem`",
    ),
    ("\"kty\"", "it is a JSON Web Key: if it is a private one, convert it to PEM"),
    (
        "<RSAKeyValue>",
        "it is an XML key of .NET: if it is a private one, export it with `ExportPkcs8PrivateKey`",
    ),
    ("AGE-SECRET-KEY-", "it is a key for the tool `age`, which cannot use an HSM: keep the file"),
    ("\"ciphertext\"", "it is an encrypted key store in JSON: export the key as PKCS#8"),
    ("$ANSIBLE_VAULT", "it is encrypted with Ansible Vault: decrypt it, and import the result"),
    ("-----BEGIN PGP MESSAGE", "it is encrypted with OpenPGP: decrypt it, and import the result"),
];

/// Why a file in which the importer has found nothing may still hold a key, and how to import that.
pub(super) fn suspicion(path: &Path, file: &[u8]) -> Option<&'static str> {
    if let Some((_, reason)) = BINARY_FORMS.iter().find(|(magic, _)| file.starts_with(magic)) {
        return Some(reason);
    }
    if is_public_der(file) || HARMLESS_FORMS.iter().any(|magic| file.starts_with(magic)) {
        return None;
    }
    let text = strongroom_files::text::decode(file).ok();
    let is_text = |text: &&zeroize::Zeroizing<String>| {
        !text.contains(|c: char| c.is_control() && !c.is_whitespace())
    };
    let Some(text) = text.as_ref().filter(is_text) else {
        return Some(
            "its format is unknown, and it may hold a key: convert it to PEM or PKCS#12, or move the file away",
        );
    };
    let has = |marker: &str| match marker {
        // GnuPG's S-expressions, not the words of a README.
        "private-key" => text.contains("(private-key") || text.contains("(protected-private-key"),
        _ => text.contains(marker),
    };
    if let Some((_, reason)) = TEXT_FORMS.iter().find(|(marker, _)| has(marker)) {
        return Some(reason);
    }
    if strongroom_crypto::bip32::has_private(text) {
        return Some(
            "it has a wallet's private key or recovery phrase: bring in the wallet's seed as the manual's page on wallets says, or move the file away",
        );
    }
    is_bare_value(path, text)
        .then_some("the file holds raw hex or Base64, which may be a key: wrap it and import it with `cloudhsm-cli key unwrap`, or move the file away")
}

/// Whether a PEM block with this label is known to hold no secret.
pub(super) fn is_public_label(label: &str) -> bool {
    ["PARAMETERS", "PUBLIC KEY", "PUBLIC KEY BLOCK", "REQUEST", "CRL", "SIGNATURE"]
        .iter()
        .any(|end| label.ends_with(end))
}

/// Why a PEM block that is not public can't be imported.
pub(super) fn block_refusal(label: &str) -> String {
    match label {
        "CERTIFICATE"
        | "X509 CERTIFICATE"
        | "TRUSTED CERTIFICATE"
        | "PRIVATE KEY"
        | "ENCRYPTED PRIVATE KEY"
        | "RSA PRIVATE KEY"
        | "RSA-PSS PRIVATE KEY"
        | "EC PRIVATE KEY"
        | "DSA PRIVATE KEY" => {
            format!("its {label} block is damaged: copy it again")
        }
        "TSS2 PRIVATE KEY" => {
            "it has a key that only its TPM can use: generate a new key instead".into()
        }
        _ => {
            format!("its {label} block may hold a key: convert that to PKCS#8, or remove the block")
        }
    }
}

/// A public key, a request or a CRL.
fn is_public_der(file: &[u8]) -> bool {
    let fields = BerElement::parse(file).and_then(BerElement::children).unwrap_or_default();
    let tags: Vec<u8> = fields.iter().map(|field| field.tag).collect();
    matches!(tags[..], [SEQUENCE, BIT_STRING] | [SEQUENCE, SEQUENCE, BIT_STRING])
}

/// Nothing but hexadecimal or Base64, as long as a key. OpenSSL's serial numbers look like that too.
fn is_bare_value(path: &Path, text: &str) -> bool {
    let is_serial = has_extension(path, "srl")
        || path.file_stem().is_some_and(|it| it == "serial" || it == "crlnumber");
    let is_encoded = |line: &str| {
        line.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte))
    };
    let mut lines = text.lines().map(str::trim);
    !is_serial && lines.clone().any(|line| line.len() >= 22) && lines.all(is_encoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_clearly_holds_no_key_is_ignored() {
        for (name, content, advice) in [
            ("README", &b"Each private-key file is for one host.\n"[..], None),
            ("empty", b"", None),
            ("ca.srl", b"5A3F9C0D5A3F9C0D5A3F9C0D5A3F9C0D5A3F9C0D\n", None),
            ("logo.png", b"\x89PNG\r\n\x1a\n", None),
            ("key4.db", b"SQLite format 3\0\x10\0", Some("pk12util")),
            ("id.ppk", b"PuTTY-User-Key-File-3: ssh-rsa\n", Some("puttygen")),
            (
                "account.json",
                br#"{"private_key": "-----BEGIN PRIVATE KEY-----\nMII"}"#,
                Some("of its own"),
            ),
            ("secret", b"000102030405060708090a0b0c0d0e0f\n", Some("raw hex or Base64")),
            ("aes.bin", b"\x01\x8f\x00\xfe\x13\x02\x99\x07", Some("unknown")),
        ] {
            let found = suspicion(Path::new(name), content);
            assert_eq!(found.is_some(), advice.is_some(), "{name}: {found:?}");
            assert!(
                found.unwrap_or_default().contains(advice.unwrap_or_default()),
                "{name}: {found:?}"
            );
        }
    }
}
