//! Google's Wycheproof vectors through the JCE provider: every file of what it offers, by the JDK's interfaces,
//! on an HSM over TLS.
//!
//! A Java program answers a question for each vector. This test compares the counts with `docs/assurance.md`;
//! `STRONGROOM_BLESS=1` rewrites them.

use std::fmt::Write as _;

use strongroom_tests::{Java, Region};
use wycheproof::{EllipticCurve, HashFunction, TestResult};

use crate::wycheproof::counts::{self, Row};

/// Why a vector can't be asked.
const OTHER_CURVE: &str = "a curve that is not offered";
const OTHER_HASH: &str = "a hash that is not offered there";
const OTHER_KEY: &str = "a key that the HSM does not take";

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn no_vector_gets_a_wrong_answer_from_java() {
    let region = Region::up("jce-vectors");
    // Unwrapped and agreed keys are checked outside.
    let own = std::fs::read(region.dir().join("client.json")).expect("a region's file");
    let configuration = region.scratch.write("client.json", own);
    region
        .program("configure-jce")
        .args(["--enable-clear-key-extraction-in-software", "--config"])
        .arg(&configuration)
        .ok();

    let files: Vec<(&'static str, File)> = FILES.iter().map(|(name, ask)| (*name, ask())).collect();
    let java = Java::compiled(&region.scratch, "src/test/java");
    let mut questions = String::new();
    for question in files.iter().flat_map(|(_, file)| &file.questions) {
        questions += &question.request;
        questions.push('\n');
    }
    let start =
        |name: &str| region.program(name).env("STRONGROOM_CONFIG", &configuration).input(questions);
    let answers = java.run(start, &["strongroom.jce.Vectors"]).text();
    let mut answers = answers.lines();
    let judged = files.into_iter().map(|(name, file)| {
        let mut row = file.row;
        for question in file.questions {
            let answer = answers.next().expect("an answer to each question");
            question.judge(name, answer, &mut row);
        }
        (name, row)
    });
    counts::compare("wycheproof-jce", &judged.collect::<Vec<_>>());
}

/// Reads a file, and turns its vectors into questions.
type VectorLoader = fn() -> File;

/// The files, and what is asked of each. `*` is a curve, a size or a hash.
const FILES: &[(&str, VectorLoader)] = &[
    ("aes_gcm", aes_gcm),
    ("aes_cbc_pkcs5", aes_cbc),
    ("aes_wrap", || wraps(wycheproof::keywrap::TestName::AesKeyWrap, "AESWrap/ECB/NoPadding")),
    ("aes_kwp", || {
        wraps(wycheproof::keywrap::TestName::AesKeyWrapWithPadding, "AESWrap/ECB/ZeroPadding")
    }),
    ("aes_cmac, hmac_sha*", macs),
    ("ecdsa_*", ecdsa),
    ("ed25519", ed25519),
    ("rsa_pkcs1_2048, 3072, 4096", rsa_pkcs1_decrypt),
    ("rsa_oaep_*", rsa_oaep),
    ("rsa_signature_*", rsa_signature),
    ("rsa_pss_*", rsa_pss),
    ("ecdh_*", ecdh),
];

/// A file's vectors: questions, or reasons why not.
#[derive(Default)]
struct File {
    questions: Vec<Question>,
    row: Row,
}

struct Question {
    id: usize,
    expected: TestResult,
    request: String,
    right: String,
}

impl Question {
    fn judge(&self, file: &str, answer: &str, row: &mut Row) {
        if answer == "key" && self.expected != TestResult::Invalid {
            row.skip(OTHER_KEY);
        } else {
            // A vector's MAC may be the beginning of the whole one.
            let mac = self.request.starts_with("mac ") && !self.right.is_empty();
            let right = answer == self.right || (mac && answer.starts_with(&self.right));
            row.judge(file, self.id, self.expected, right);
        }
    }
}

impl File {
    fn ask(&mut self, id: usize, expected: TestResult, request: String, right: String) {
        self.questions.push(Question { id, expected, request, right });
    }
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        write!(text, "{byte:02x}").expect("a string");
    }
    text
}

/// Bytes as a word.
fn word(bytes: &[u8]) -> String {
    if bytes.is_empty() { "-".to_owned() } else { hex(bytes) }
}

/// Java's names of a hash, in the names of signatures and alone.
fn names(hash: HashFunction) -> Option<(&'static str, &'static str)> {
    match hash {
        HashFunction::Sha1 => Some(("SHA1", "SHA-1")),
        HashFunction::Sha2_224 => Some(("SHA224", "SHA-224")),
        HashFunction::Sha2_256 => Some(("SHA256", "SHA-256")),
        HashFunction::Sha2_384 => Some(("SHA384", "SHA-384")),
        HashFunction::Sha2_512 => Some(("SHA512", "SHA-512")),
        _ => None,
    }
}

/// CKA_EC_PARAMS of a curve that is offered.
fn params(curve: EllipticCurve) -> Option<&'static str> {
    match curve {
        EllipticCurve::Secp224r1 => Some("06052b81040021"),
        EllipticCurve::Secp256r1 => Some("06082a8648ce3d030107"),
        EllipticCurve::Secp384r1 => Some("06052b81040022"),
        EllipticCurve::Secp521r1 => Some("06052b81040023"),
        EllipticCurve::Secp256k1 => Some("06052b8104000a"),
        EllipticCurve::Brainpool256r1 => Some("06092b2403030208010107"),
        _ => None,
    }
}

fn aes_gcm() -> File {
    use wycheproof::aead::{TestName, TestSet};
    let mut file = File::default();
    for group in TestSet::load(TestName::AesGcm).expect("a set").test_groups {
        for test in group.tests {
            let data = hex(&[&test.ct[..], &test.tag[..]].concat());
            let (iv, aad) = (word(&test.nonce), word(&test.aad));
            let (key, tag) = (hex(&test.key), group.tag_size);
            let request = format!("decrypt AES/GCM/NoPadding AES {key} {data} {tag} {iv} {aad}");
            file.ask(test.tc_id, test.result, request, hex(&test.pt));
        }
    }
    file
}

fn aes_cbc() -> File {
    use wycheproof::cipher::{TestName, TestSet};
    let mut file = File::default();
    let set = TestSet::load(TestName::AesCbcPkcs5).expect("a set");
    for test in set.test_groups.into_iter().flat_map(|group| group.tests) {
        let (key, iv) = (hex(&test.key), word(&test.nonce));
        let request = |verb, data: &[u8]| {
            format!("{verb} AES/CBC/PKCS5Padding AES {key} {} {iv}", word(data))
        };
        file.ask(test.tc_id, test.result, request("decrypt", &test.ct), hex(&test.pt));
        if test.result == TestResult::Valid {
            file.ask(test.tc_id, test.result, request("encrypt", &test.pt), hex(&test.ct));
        }
    }
    file
}

fn wraps(name: wycheproof::keywrap::TestName, how: &str) -> File {
    let mut file = File::default();
    let set = wycheproof::keywrap::TestSet::load(name).expect("a set");
    for test in set.test_groups.into_iter().flat_map(|group| group.tests) {
        let request = format!("unwrap {how} AES {} {}", hex(&test.key), word(&test.ct));
        if test.pt.is_empty() && test.result != TestResult::Invalid {
            file.row.skip("the wrapped key is empty, which no key of the HSM is");
        } else {
            file.ask(test.tc_id, test.result, request, hex(&test.pt));
        }
    }
    file
}

fn macs() -> File {
    use wycheproof::mac::{TestName, TestSet};
    let mut file = File::default();
    for (name, algorithm) in [
        (TestName::AesCmac, "AESCMAC"),
        (TestName::HmacSha1, "HmacSHA1"),
        (TestName::HmacSha224, "HmacSHA224"),
        (TestName::HmacSha256, "HmacSHA256"),
        (TestName::HmacSha384, "HmacSHA384"),
        (TestName::HmacSha512, "HmacSHA512"),
    ] {
        let key = if name == TestName::AesCmac { "AES" } else { algorithm };
        let set = TestSet::load(name).expect("a set");
        for test in set.test_groups.into_iter().flat_map(|group| group.tests) {
            let request = format!("mac {algorithm} {key} {} {}", word(&test.key), word(&test.msg));
            file.ask(test.tc_id, test.result, request, hex(&test.tag));
        }
    }
    file
}

fn ecdsa() -> File {
    use wycheproof::ecdsa::{TestGroupTypeId, TestName, TestSet};
    let mut file = File::default();
    for name in TestName::all() {
        for group in TestSet::load(name).expect("a set").test_groups {
            let why = match (params(group.key.curve), names(group.hash), group.test_type) {
                (None, ..) => Err(OTHER_CURVE),
                (_, None, _) => Err(OTHER_HASH),
                (.., TestGroupTypeId::EcdsaBitcoin) => Err("Bitcoin's rule that s is the smaller"),
                (_, Some((hash, _)), TestGroupTypeId::Ecdsa) => Ok(format!("{hash}withECDSA")),
                (_, Some((hash, _)), _) => Ok(format!("{hash}withECDSAinP1363Format")),
            };
            let key = hex(&group.der);
            for test in group.tests {
                match &why {
                    Err(why) => file.row.skip(why),
                    Ok(how) => {
                        let (message, signature) = (word(&test.msg), word(&test.sig));
                        let request = format!("verify {how} EC:public {key} {message} {signature}");
                        file.ask(test.tc_id, test.result, request, "true".to_owned());
                    }
                }
            }
        }
    }
    file
}

fn ed25519() -> File {
    use wycheproof::eddsa::{TestName, TestSet};
    let mut file = File::default();
    for group in TestSet::load(TestName::Ed25519).expect("a set").test_groups {
        let key = hex(&group.der);
        for test in group.tests {
            let (message, signature) = (word(&test.msg), word(&test.sig));
            let request = format!("verify Ed25519 EdDSA:public {key} {message} {signature}");
            file.ask(test.tc_id, test.result, request, "true".to_owned());
        }
    }
    file
}

/// A wrong padding yields another message, so that the error does not leak.
fn rsa_pkcs1_decrypt() -> File {
    use wycheproof::rsa_pkcs1_decrypt::{TestName, TestSet};
    let mut file = File::default();
    for name in TestName::all() {
        for group in TestSet::load(name).expect("a set").test_groups {
            let key = hex(&group.pkcs8);
            for test in group.tests {
                let request =
                    format!("decrypt RSA/ECB/PKCS1Padding RSA:private {key} {}", word(&test.ct));
                let none = test.result == TestResult::Invalid && test.pt.is_empty();
                let right = if none { "none".to_owned() } else { hex(&test.pt) };
                file.ask(test.tc_id, test.result, request, right);
            }
        }
    }
    file
}

fn rsa_oaep() -> File {
    use wycheproof::rsa_oaep::{TestName, TestSet};
    let mut file = File::default();
    for name in TestName::all() {
        for group in TestSet::load(name).expect("a set").test_groups {
            let hashes = names(group.hash).zip(names(group.mgf_hash));
            let key = hex(&group.pkcs8);
            for test in group.tests {
                let Some(((_, hash), (_, mgf))) = hashes else {
                    file.row.skip(OTHER_HASH);
                    continue;
                };
                let (data, label) = (word(&test.ct), word(&test.label));
                let how = "RSA/ECB/OAEPPadding RSA:private";
                let request = format!("decrypt {how} {key} {data} {hash} {mgf} {label}");
                file.ask(test.tc_id, test.result, request, hex(&test.pt));
            }
        }
    }
    file
}

fn rsa_signature() -> File {
    use wycheproof::rsa_pkcs1_verify::{TestName, TestSet};
    let mut file = File::default();
    for name in TestName::all() {
        for group in TestSet::load(name).expect("a set").test_groups {
            let key = hex(&group.der);
            for test in group.tests {
                let Some((hash, _)) = names(group.hash) else {
                    file.row.skip(OTHER_HASH);
                    continue;
                };
                let (message, signature) = (word(&test.msg), word(&test.sig));
                let request =
                    format!("verify {hash}withRSA RSA:public {key} {message} {signature}");
                file.ask(test.tc_id, test.result, request, "true".to_owned());
            }
        }
    }
    file
}

fn rsa_pss() -> File {
    use wycheproof::rsa_pss_verify::{TestName, TestSet};
    let mut file = File::default();
    for name in TestName::all() {
        for group in TestSet::load(name).expect("a set").test_groups {
            let hashes = names(group.hash).zip(group.mgf_hash.and_then(names));
            let (key, salt) = (hex(&group.der), group.salt_size);
            for test in group.tests {
                let Some(((_, hash), (_, mgf))) = hashes else {
                    file.row.skip(OTHER_HASH);
                    continue;
                };
                let (message, signature) = (word(&test.msg), word(&test.sig));
                let request = format!(
                    "verify RSASSA-PSS RSA:public {key} {message} {signature} {hash} {mgf} {salt}"
                );
                file.ask(test.tc_id, test.result, request, "true".to_owned());
            }
        }
    }
    file
}

/// Every second time the secret itself. In between it stays in the HSM, and the AES key that is derived from it by
/// SHA-256 (ANSI X9.63) comes out.
fn ecdh() -> File {
    use aws_lc_rs::digest::{SHA256, digest};
    use wycheproof::ecdh::{EcdhEncoding, TestName, TestSet};
    let mut file = File::default();
    for name in TestName::all() {
        for group in TestSet::load(name).expect("a set").test_groups {
            for test in group.tests {
                let Some(params) = params(group.curve) else {
                    file.row.skip(OTHER_CURVE);
                    continue;
                };
                if group.encoding != EcdhEncoding::Asn1 {
                    file.row.skip("a point, where Java has SubjectPublicKeyInfo");
                    continue;
                }
                let (private, public) = (hex(&test.private_key), word(&test.public_key));
                let (how, right) = if test.tc_id % 2 == 0 {
                    ("ECDH", hex(&test.shared_secret))
                } else {
                    let hashed = [&test.shared_secret[..], &[0, 0, 0, 1]].concat();
                    ("ECDHwithX963SHA256KDF", hex(digest(&SHA256, &hashed).as_ref()))
                };
                let request = format!("agree {how} EC:{params} {private} {public}");
                file.ask(test.tc_id, test.result, request, right);
            }
        }
    }
    file
}
