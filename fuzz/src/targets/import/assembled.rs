//! Seeds for the importer that are assembled from their fields: rare forms of keys, and files that it refuses with
//! advice. Mutations rarely find an object identifier or a label, and keep no nested lengths right.

use strongroom_files::{hex, pem};

use crate::der::{element, identifier, integer, octets, pkcs8, sequence};
use crate::fixed;
use crate::input::framed;

/// From `openssl genrsa 1024`.
pub(super) const RSA_PKCS1: &[u8] = include_bytes!("../../fixed/rsa_1024.der");

const EC: &str = "1.2.840.10045.2.1";
const PKCS7_DATA: &str = "1.2.840.113549.1.7.1";
const CONTEXT_0: u8 = 0xa0;

pub(super) fn key_files() -> Vec<Vec<u8>> {
    [private_keys(), encrypted_keys(), containers(), text_files(), foreign_files()].concat()
}

/// An unencrypted OpenSSH file up to the type of its public key.
pub(super) fn openssh_header(key_type: &str) -> Vec<u8> {
    let (protection, public_key) = (framed(["none", "none", ""]), framed([framed([key_type])]));
    [&b"openssh-key-v1\0"[..], &protection, &1_u32.to_be_bytes(), &public_key].concat()
}

fn private_keys() -> Vec<Vec<u8>> {
    let scalar = octets(&[0x5e; 32]);
    let sec1 = sequence(&[integer(&[1]), scalar.clone()]);
    let on_curve = |curve| pkcs8(&[identifier(EC), curve], &sec1);
    let ml_kem = |key: Vec<u8>| pkcs8(&[identifier("2.16.840.1.101.3.4.4.1")], &key);
    // Version, p, q, g, y and x. Nothing tests these numbers for primality.
    let dsa: [&[u8]; 6] = [&[0], &[0x7f; 65], &[0x7f; 20], &[7], &[1], &[0x5e; 19]];
    vec![
        pkcs8(&[identifier("1.2.840.113549.1.1.10")], RSA_PKCS1),
        // The version and the number of fields of an RSA key with three primes.
        sequence(&vec![integer(&[1]); 10]),
        sequence(&vec![integer(&[0]); 9]),
        sequence(&dsa.map(integer)),
        pkcs8(&[identifier("1.3.101.110")], &scalar),
        pkcs8(&[identifier("1.3.101.112")], &octets(&[0x5e; 31])),
        pkcs8(&[identifier("2.16.840.1.101.3.4.3.20")], &[]),
        hedera_key(),
        on_curve(identifier("1.3.132.0.99")),
        on_curve(sequence(&[integer(&[1])])),
        // An expanded key alone, a short seed, and a seed under a tag that aws-lc refuses.
        ml_kem(scalar),
        ml_kem(element(0x80, &[0x6f; 63])),
        ml_kem(element(0x81, &[0x6f; 64])),
    ]
}

/// The curve secp256k1 stands in place of the algorithm.
fn hedera_key() -> Vec<u8> {
    pkcs8(&[identifier("1.3.132.0.10")], &octets(&[0x5e; 32]))
}

/// PBES2 with each form of RC2's parameters (RFC 8018, appendix B.2.3). No password opens them.
fn encrypted_keys() -> Vec<Vec<u8>> {
    let iv = || octets(&[9; 8]);
    let versioned = |version: &[u8]| vec![integer(version), iv()];
    let forms = [
        vec![],
        vec![iv()],
        vec![octets(&[9; 7])],
        versioned(&[0, 160]),
        versioned(&[120]),
        versioned(&[1, 0]),
        versioned(&[1]),
    ];
    let key = |parameters: Vec<Vec<u8>>| {
        let cipher = algorithm("1.2.840.113549.3.2", &parameters);
        sequence(&[algorithm("1.2.840.113549.1.5.13", &[pbkdf2(), cipher]), octets(&[5; 16])])
    };
    forms.map(key).into()
}

/// A PKCS#7 message with a signer, one that is cut short, and a PKCS#12 file whose PBMAC1 has no key length.
fn containers() -> Vec<Vec<u8>> {
    let signed_data = |fields: &[Vec<u8>]| content_info("1.2.840.113549.1.7.2", &sequence(fields));
    let (no_hashes, signers) = (element(0x31, &[]), element(0x31, &sequence(&[])));
    let data = content_info(PKCS7_DATA, &octets(&sequence(&[])));
    let digest = sequence(&[algorithm("1.2.840.113549.1.5.14", &[pbkdf2()]), octets(&[0; 32])]);
    vec![
        signed_data(&[integer(&[1]), no_hashes, data.clone(), signers]),
        signed_data(&[integer(&[1])]),
        sequence(&[integer(&[3]), data, sequence(&[digest])]),
    ]
}

fn text_files() -> Vec<Vec<u8>> {
    let block = |label| pem::encode(label, &sequence(&[]));
    let ssh_com = |key_type, cipher| {
        let header = [0x3f6f_f9eb_u32, 0].map(u32::to_be_bytes).concat();
        let text = pem::encode("KEY", &[header, framed([key_type, cipher])].concat());
        text.replace("-----BEGIN KEY-----", "---- BEGIN SSH2 ENCRYPTED PRIVATE KEY ----")
            .replace("-----END KEY-----", "---- END SSH2 ENCRYPTED PRIVATE KEY ----")
    };
    let files = [
        pem::encode("CERTIFICATE", fixed::CA)
            + &pem::encode("PRIVATE KEY", fixed::CA_KEY).repeat(2),
        pem::encode("PKCS12", include_bytes!("../../fixed/plain.p12")),
        format!("0x{}\n", hex(&hedera_key())),
        block("EC PARAMETERS") + &block("EC PRIVATE KEY"),
        block("TSS2 PRIVATE KEY"),
        block("OTHER"),
        ssh_com("if-modn{sign{rsa-pkcs1-sha1}}", "3des-cbc"),
        ssh_com("dl-modp{sign{dsa-nist-sha1}}", "none"),
        // A recovery phrase from BIP 39's test vectors.
        "abandon ".repeat(11) + "about\n",
    ];
    files.map(String::into_bytes).into()
}

/// A database, a picture, and Microsoft's key blobs with DSA and with a wrapped key.
fn foreign_files() -> Vec<Vec<u8>> {
    let files: [&[u8]; 4] = [
        b"SQLite format 3\0",
        b"\x89PNG\r\n\x1a\n",
        b"\x07\x02\0\0\0\x22\0\0DSS2",
        b"\x07\x02\0\0\0\xa4\0\0\x10\x66\0\0",
    ];
    files.map(<[u8]>::to_vec).into()
}

fn pbkdf2() -> Vec<u8> {
    algorithm("1.2.840.113549.1.5.12", &[octets(b"salt"), integer(&[1])])
}

fn algorithm(name: &str, parameters: &[Vec<u8>]) -> Vec<u8> {
    sequence(&[identifier(name), sequence(parameters)])
}

fn content_info(content_type: &str, content: &[u8]) -> Vec<u8> {
    sequence(&[identifier(content_type), element(CONTEXT_0, content)])
}
