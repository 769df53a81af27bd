//! osslsigncode and fsverity with their keys in the HSM, by the OpenSSL provider and by libp11's engine, as the manual
//! has it.

use strongroom_tests::{RSA_2048, Token, on_every_token, program, provider_configuration};

on_every_token!(
    osslsigncode_signs_by_the_provider_and_by_the_engine,
    fsverity_signs_with_an_example_key
);

fn osslsigncode_signs_by_the_provider_and_by_the_engine(token: &dyn Token) {
    let scratch = token.scratch();
    scratch.write("program.exe", smallest_program());
    scratch.write("pin", token.pin());
    let key = token.key_file("code", RSA_2048);
    token
        .openssl()
        .args(["req", "-x509", "-new", "-subj", "/CN=Code", "-days", "30", "-out", "code.pem"])
        .args(["-addext", "extendedKeyUsage=codeSigning", "-key"])
        .arg(&key)
        .ok();
    let provider = token
        .shell(&token.manual("sh", "-key code.key"))
        .env("OPENSSL_CONF", provider_configuration(scratch.path()));
    let engine = token.shell(&token.manual("sh", "-pkcs11engine"));
    for sign in [provider, engine] {
        sign.ok();
        let output = program("osslsigncode")
            .args(["verify", "-CAfile", "code.pem", "signed.exe"])
            .dir(scratch.path())
            .text();
        assert!(output.contains("Signature verification: ok"), "{output}");
        std::fs::remove_file(scratch.file("signed.exe")).expect("what was signed");
    }
}

fn fsverity_signs_with_an_example_key(token: &dyn Token) {
    token.add_example_keys();
    let scratch = token.scratch();
    scratch.write("file", "measured by the kernel");
    token
        .openssl()
        .args(["req", "-x509", "-new", "-subj", "/CN=files", "-days", "30", "-out", "files.pem"])
        .args(["-key", "pkcs11:object=example-rsa-2048;type=private"])
        .ok();
    // The engine reads the PIN from a file, up to 31 characters.
    let pin = scratch.write("pin", token.pin());
    let key = format!("\"pkcs11:id=%02;type=private;pin-source={}\"", pin.display());
    let sign = token.manual("sh", "fsverity sign");
    token.shell(&sign.replace("keyid=02", &format!("keyid={key}"))).ok();

    // The data that the kernel verifies: a name, the hash's number and length, the hash.
    let digest =
        program("fsverity").args(["digest", "--compact", "file"]).dir(scratch.path()).text();
    let hash =
        (0..64).step_by(2).map(|at| u8::from_str_radix(&digest[at..at + 2], 16).expect("hex"));
    let content = [b"FSVerity\x01\0\x20\0".to_vec(), hash.collect()].concat();
    scratch.write("content", content);
    program("openssl")
        .args(["cms", "-verify", "-binary", "-inform", "DER", "-in", "file.sig", "-noverify"])
        .args(["-content", "content", "-certfile", "files.pem", "-out", "/dev/null"])
        .dir(scratch.path())
        .ok();
}

/// A program for 64-bit Windows without any section: the headers alone.
pub(crate) fn smallest_program() -> Vec<u8> {
    let mut program = vec![0; 512];
    let mut put = |at: usize, bytes: &[u8]| program[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, b"MZ");
    put(60, &64_u32.to_le_bytes());
    put(64, b"PE\0\0");
    put(68, &0x8664_u16.to_le_bytes());
    // The optional header's length, and that this can be executed.
    put(84, &240_u16.to_le_bytes());
    put(86, &0x22_u16.to_le_bytes());
    put(88, &0x20b_u16.to_le_bytes());
    // Sixteen data directories, all empty.
    put(88 + 108, &16_u32.to_le_bytes());
    program
}
