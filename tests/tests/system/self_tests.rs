//! A failed known-answer test, in a whole process.
//!
//! There is no switch in the product that breaks one. The test flips a bit of the answer in a copy of the
//! program.

use std::os::unix::fs::PermissionsExt;

use cryptoki_sys::*;
use strongroom_tests::{LocalToken, Module, USER_PIN, attribute, bytes, code, plain, release};

/// SP 800-38B, appendix D.1, example 2, as `crates/common/crypto/src/self_test.rs` has it.
const ANSWER: [u8; 16] = [
    0x07, 0x0a, 0x16, 0xb4, 0x6b, 0x4d, 0x41, 0x44, 0xf7, 0x9b, 0xdd, 0x9d, 0xd0, 0x4a, 0x28, 0x7c,
];

#[test]
fn a_wrong_answer_ends_the_hsm_at_the_first_use_of_its_algorithm_with_a_message() {
    let token = LocalToken::initialised("self-test");
    token.stop();
    let mut program = std::fs::read(release().join("strongroom")).expect("the program");
    let places: Vec<usize> = program
        .windows(ANSWER.len())
        .enumerate()
        .filter(|(_, bytes)| *bytes == ANSWER)
        .map(|(place, _)| place)
        .collect();
    assert!(!places.is_empty(), "the answer is nowhere");
    for place in places {
        program[place] ^= 1;
    }
    let broken = token.scratch.write("strongroom", program);
    std::fs::set_permissions(&broken, PermissionsExt::from_mode(0o755)).expect("a program");
    let self_test = |file: &str| strongroom_tests::program(file).arg("self-test");
    assert!(self_test("strongroom").text().contains("mechanisms passed"));
    assert!(self_test(broken.to_str().expect("a path")).fails().contains("AES-CMAC"));

    // SAFETY: this is the only test of its process.
    unsafe {
        std::env::set_var("STRONGROOM_DIR", token.dir());
        std::env::set_var("STRONGROOM_PERSONALITY", "token");
        std::env::set_var("STRONGROOM_BIN", &broken);
        std::env::remove_var("STRONGROOM_CONFIG");
    }
    let module = Module::open(&release().join("libstrongroom_pkcs11.so")).expect("a module");
    let session = module.session().expect("a session");
    module.login(session, USER_PIN).expect("a login");
    let template = [
        attribute(CKA_CLASS, &CKO_SECRET_KEY),
        attribute(CKA_KEY_TYPE, &CKK_AES),
        attribute(CKA_TOKEN, &CK_TRUE),
        bytes(CKA_VALUE, &[7; 16]),
    ];
    let key = module.create(session, &template).expect("a key");
    let log = || std::fs::read_to_string(token.dir().join("hsm.log")).expect("a log");
    // An algorithm that passes its own test still serves.
    let sealed = module.encrypt_by(session, plain(CKM_AES_ECB), key, &[0; 16]).expect("a block");
    assert_eq!(sealed.len(), 16);
    let failed = "the self-test of AES-CMAC failed";
    assert!(!log().contains(failed), "nothing has used it yet");
    let refused = module.sign_by(session, plain(CKM_AES_CMAC), key, b"data");
    assert_eq!(code(&refused), CKR_DEVICE_ERROR);
    assert!(log().contains(&format!("{failed}: this HSM is exiting")), "{}", log());
}
