//! `key_mgmt_util`: each command, at its prompt and by `singlecmd`.

use strongroom_tests::{Region, message, program};

use super::coverage::Typed;
use super::shape::has;

static TYPED: Typed = Typed::none();

/// One session as the crypto user; `{F}` in a line is the scratch folder.
struct Kmu<'a> {
    region: &'a Region,
    login: String,
}

impl Kmu<'_> {
    fn session(&self, lines: &str) -> (String, bool) {
        let folder = self.region.scratch.file("").display().to_string();
        let lines = lines.replace("{F}", folder.trim_end_matches('/'));
        TYPED.note(&lines);
        let input = format!("loginHSM {}\n{lines}\nlogoutHSM\nexit\n", self.login);
        let output = self.region.program("key_mgmt_util").input(input).output();
        (String::from_utf8(output.stdout).expect("UTF-8"), output.status.success())
    }

    /// The output of a successful session.
    fn good(&self, lines: &str) -> String {
        let (text, good) = self.session(lines);
        assert!(good, "{lines}\n{text}");
        text
    }

    fn bad(&self, lines: &str, says: &str) {
        let (text, good) = self.session(lines);
        assert!(!good && text.contains(says), "{lines}: no {says:?} in {text}");
    }

    fn file(&self, name: &str) -> std::path::PathBuf {
        self.region.scratch.file(name)
    }
}

/// The number after these words.
fn after(text: &str, words: &str) -> u64 {
    let rest = text.split(words).nth(1).unwrap_or_else(|| panic!("no {words:?} in {text}"));
    let digits: String = rest.trim_start().chars().take_while(char::is_ascii_digit).collect();
    digits.parse().unwrap_or_else(|_| panic!("no number after {words:?} in {text}"))
}

const STATUS: &str = "\n\tCluster Error Status\n\
    \tNode id 0 and err state 0x00000000 : HSM Return: SUCCESS\n\
    \tNode id 1 and err state 0x00000000 : HSM Return: SUCCESS\n\
    \tNode id 2 and err state 0x00000000 : HSM Return: SUCCESS\n";

fn returned(function: &str) -> String {
    format!("\n\t{function} returned: 0x00 : HSM Return: SUCCESS\n")
}

#[test]
fn each_command_prints_what_the_guide_shows() {
    let region = Region::cluster("tools-kmu", 3);
    let pin = region.variable("CLOUDHSM_PIN").to_owned();
    let (name, password) = pin.split_once(':').expect("user:password");
    let kmu = Kmu { region: &region, login: format!("-u CU -s {name} -p {password}") };
    let create = "user create --username sharer --role crypto-user --password sharer-password";
    region.admin(create).ok();
    let wrapper = made_and_found(&kmu);
    shared(&kmu);
    attributes(&kmu, wrapper);
    wrapping(&kmu, wrapper);
    symmetric(&kmu, wrapper);
    pairs(&kmu, wrapper);
    signatures(&kmu);
    files_wrapped(&kmu, wrapper);
    users_and_errors(&kmu);
    single_commands(&kmu, name, password);
    TYPED.note("exit\nloginHSM\nlogoutHSM");
    TYPED.is_all_of("key_mgmt_util.md", "### ", &[]);
}

/// Makes an AES key, finds it in all ways, and gives its handle.
fn made_and_found(kmu: &Kmu) -> u64 {
    let text = kmu.good("genSymKey -t 31 -s 32 -l kmu-wrapper -id 0x0102 -min_srv 3");
    has(
        &text,
        &[
            &returned("Cfm3LoginHSM"),
            STATUS,
            &returned("Cfm3GenerateSymmetricKey"),
            "\n\tSymmetric Key Created.  Key Handle: ",
            STATUS,
            &returned("Cfm3LogoutHSM"),
            STATUS,
        ],
    );
    let key = after(&text, "Symmetric Key Created.  Key Handle:");
    for search in ["-l kmu-wrapper", "-id 0x0102", "-c 4 -t 31 -l kmu-wrapper -sess 0"] {
        let text = kmu.good(&format!("findKey {search}"));
        has(
            &text,
            &[
                "\nTotal number of keys present: 1\n",
                "\nNumber of matching keys from start index 0::1\n",
                &format!("\nHandles of matching keys:\n\t{key}\n"),
                STATUS,
                &returned("Cfm3FindKey"),
            ],
        );
    }
    let text = kmu.good("findKey -l nothing-of-the-kind");
    assert!(text.contains("start index 0::0\n"), "{text}");
    let text = kmu.good(&format!("findSingleKey -k {key}\ngetKeyInfo -k {key}"));
    has(
        &text,
        &[
            &returned("Cfm3FindKey"),
            &returned("Cfm3GetKey"),
            "\tToken/Flash Key,\n\n\tOwned by user ",
        ],
    );
    // Each kind of symmetric key; one goes with its session, one is made to stay.
    let text = kmu.good(
        "genSymKey -t 16 -s 20 -l kmu-generic -nex\ngenSymKey -t 21 -s 24 -l kmu-3des\ngenSymKey -t \
         31 -s 16 -l kmu-gone -sess",
    );
    assert_eq!(text.matches("Symmetric Key Created.").count(), 3);
    let text = kmu.good("findKey -l kmu-gone");
    assert!(text.contains("start index 0::0\n"), "{text}");
    kmu.bad("genSymKey -t 31 -s 16 -l x -min_srv 4", "there are 3 servers");
    kmu.bad("genSymKey -t 18 -s 16 -l x", "-t 18: expected 16 (generic secret)");
    kmu.bad("genSymKey -t 31 -s 16", "-l is missing");
    kmu.bad("genSymKey -t 31 -s 17 -l x", "Cfm3GenerateSymmetricKey returned: 0x");
    key
}

/// A key that is another's to use, too, if one of them agrees.
fn shared(kmu: &Kmu) {
    let users = kmu.good("listUsers");
    let line = users.lines().find(|line| line.contains(" sharer ")).expect("the user");
    let id = line.split_whitespace().nth(1).expect("a number");
    let text = kmu.good(&format!("genSymKey -t 31 -s 16 -l kmu-shared -u {id} -m_value 1"));
    let key = after(&text, "Symmetric Key Created.  Key Handle:");
    let text = kmu.good(&format!("getKeyInfo -k {key}\nfindKey -u {id}"));
    has(
        &text,
        &[
            &format!("\talso, shared to following 1 user(s):\n\n\t\t{id}\n"),
            "\t 1 Users need to approve to use this key\n",
            &format!("\nHandles of matching keys:\n\t{key}\n"),
        ],
    );
    kmu.bad("genSymKey -t 31 -s 16 -l x -u 99", "there is no user 99");
}

fn attributes(kmu: &Kmu, key: u64) {
    let text = kmu.good(&format!(
        "getAttribute -o {key} -a 512 -out {{F}}/all.txt\ngetAttribute -o {key} -a 3 -out \
         {{F}}/label.txt\nlistAttributes"
    ));
    has(
        &text,
        &[
            "got all attributes of size ",
            " attr cnt ",
            "\nAttributes dumped into ",
            "all.txt file\n",
            &returned("Cfm3GetAttribute"),
            "\tAttribute size: 11, count: 1\n\tWritten to: ",
            "label.txt file\n",
            &returned("Cfm3GetAttribute"),
            "OBJ_ATTR_CLASS                  = 0\n",
            "OBJ_ATTR_ALL                    = 512\n",
        ],
    );
    let all = std::fs::read_to_string(kmu.file("all.txt")).expect("a file");
    has(
        &all,
        &[
            "OBJ_ATTR_CLASS\n0x04\n",
            "OBJ_ATTR_TOKEN\n0x01\n",
            "OBJ_ATTR_LABEL\nkmu-wrapper\n",
            "OBJ_ATTR_KEY_TYPE\n0x1f\n",
            "OBJ_ATTR_ID\n0x0102\n",
            "OBJ_ATTR_VALUE_LEN\n0x00000020\n",
            "OBJ_ATTR_KCV\n0x",
        ],
    );
    let label = std::fs::read_to_string(kmu.file("label.txt")).expect("a file");
    assert_eq!(label, "OBJ_ATTR_LABEL\nkmu-wrapper\n");
    kmu.bad(&format!("getAttribute -o {key} -a 5 -out {{F}}/x"), "not an attribute's number");
    kmu.bad(
        "getAttribute -o 99999999 -a 3 -out {F}/x",
        "returned: 0xa8 : HSM Error: Invalid object",
    );
    kmu.bad(&format!("setAttribute -o {key} -a 3"), "OBJ_ATTR_TOKEN");
}

fn wrapping(kmu: &Kmu, wrapper: u64) {
    let made =
        kmu.good("genSymKey -t 31 -s 32 -l kmu-payload\ngenRSAKeyPair -m 2048 -e 65537 -l kmu-rsa");
    let payload = after(&made, "Symmetric Key Created.  Key Handle:");
    let (public, private) =
        (after(&made, "public key handle:"), after(&made, "private key handle:"));
    has(
        &made,
        &[&returned("Cfm3GenerateKeyPair"), "\tCfm3GenerateKeyPair:    public key handle: "],
    );
    let value = check_value(kmu, payload);
    for (mechanism, wrap, unwrap) in [
        ("", wrapper, wrapper),
        ("-m 4", wrapper, wrapper),
        ("-m 5", wrapper, wrapper),
        ("-m 6", wrapper, wrapper),
        ("-m 7", public, private),
        ("-m 8 -t 2", public, private),
        ("-m 11", wrapper, wrapper),
        ("-m 12", public, private),
    ] {
        let text =
            kmu.good(&format!("wrapKey -k {payload} -w {wrap} -out {{F}}/wrapped.key {mechanism}"));
        has(
            &text,
            &["\tKey Wrapped.\n", "\tWrapped Key written to file \"", &returned("Cfm3WrapKey")],
        );
        let text =
            kmu.good(&format!("unWrapKey -f {{F}}/wrapped.key -w {unwrap} -l back {mechanism}"));
        has(&text, &[&returned("Cfm3UnWrapKey"), "\n\tKey Unwrapped.  Key Handle: ", STATUS]);
        let back = after(&text, "Key Unwrapped.  Key Handle:");
        assert_eq!(check_value(kmu, back), value, "{mechanism}");
        let text = kmu.good(&format!("deleteKey -k {back}"));
        has(&text, &[&returned("Cfm3DeleteKey"), STATUS]);
    }
    // Without a header you must name the key's type.
    kmu.good(&format!("wrapKey -k {payload} -w {wrapper} -out {{F}}/bare.key -noheader"));
    kmu.bad(&format!("unWrapKey -f {{F}}/bare.key -w {wrapper} -l back"), "has no header");
    let text = kmu.good(&format!(
        "unWrapKey -f {{F}}/bare.key -w {wrapper} -l back -noheader -kc 4 -kt 31 -sess"
    ));
    after(&text, "Key Unwrapped.  Key Handle:");
    // A private key, which is not for the wrong wrapping key.
    kmu.good(&format!("wrapKey -k {private} -w {wrapper} -out {{F}}/private.key -m 6"));
    kmu.good(&format!("unWrapKey -f {{F}}/private.key -w {wrapper} -l back -m 6"));
    kmu.bad(
        &format!("unWrapKey -f {{F}}/private.key -w {payload} -l back -m 6"),
        "Cfm3UnWrapKey returned: 0x",
    );
    kmu.bad(
        &format!("genSymKey -t 31 -s 16 -l kmu-nex -nex\nfindKey -l kmu-nex\nwrapKey -k 0 -w {wrapper} -out {{F}}/x"),
        "Cfm3WrapKey returned: 0xa8 : HSM Error: Invalid object handle is passed to this operation\n",
    );
}

fn check_value(kmu: &Kmu, key: u64) -> String {
    kmu.good(&format!("getAttribute -o {key} -a 371 -out {{F}}/kcv.txt"));
    std::fs::read_to_string(kmu.file("kcv.txt")).expect("a file")
}

fn symmetric(kmu: &Kmu, wrapper: u64) {
    std::fs::write(kmu.file("plain.key"), [7; 32]).expect("a file");
    let text = kmu.good(&format!("imSymKey -f {{F}}/plain.key -w {wrapper} -t 31 -l kmu-imported"));
    has(
        &text,
        &[
            &returned("Cfm3WrapHostKey"),
            &returned("Cfm3CreateUnwrapTemplate"),
            &returned("Cfm3UnWrapKey"),
            "\tSymmetric Key Unwrapped.  Key Handle: ",
            STATUS,
        ],
    );
    let key = after(&text, "Symmetric Key Unwrapped.  Key Handle:");
    // The check value is the first bytes of an enciphered block of zeros.
    let expected = program("openssl")
        .args(["enc", "-aes-256-ecb", "-nopad", "-K", &"07".repeat(32)])
        .input([0; 16])
        .ok();
    let expected: String = expected[..3].iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(check_value(kmu, key), format!("OBJ_ATTR_KCV\n0x{expected}\n"));

    let text = kmu.good(&format!("exSymKey -k {key} -w {wrapper} -out {{F}}/out.key"));
    has(
        &text,
        &[
            &returned("Cfm3WrapKey"),
            &returned("Cfm3UnWrapHostKey"),
            "Symmetric Key written to file \"",
        ],
    );
    assert_eq!(std::fs::read(kmu.file("out.key")).expect("a file"), [7; 32]);
    assert_eq!(mode(&kmu.file("out.key")), 0o600);
    kmu.bad(
        &format!(
            "genSymKey -t 31 -s 16 -l kmu-stays -nex -sess\nexSymKey -k 0 -w {wrapper} -out {{F}}/x"
        ),
        "Invalid object handle",
    );
    let text = kmu.good("genSymKey -t 31 -s 16 -l kmu-fixed -nex");
    let fixed = after(&text, "Key Handle:");
    kmu.bad(
        &format!("exSymKey -k {fixed} -w {wrapper} -out {{F}}/none.key"),
        "Cfm3WrapKey returned: 0x",
    );
    assert!(!kmu.file("none.key").exists());
    let text = kmu.good("genSymKey -t 31 -s 16 -l kmu-becomes -sess\nfindKey -l kmu-becomes");
    let session = after(&text, "Key Handle:");
    assert!(text.contains(&format!("Handles of matching keys:\n\t{session}\n")));
}

fn mode(path: &std::path::Path) -> u32 {
    use std::os::unix::fs::PermissionsExt as _;
    std::fs::metadata(path).expect("a file").permissions().mode() & 0o777
}

fn pairs(kmu: &Kmu, wrapper: u64) {
    for (number, (make, curve)) in [
        ("-algorithm RSA -pkeyopt rsa_keygen_bits:2048", None),
        ("-algorithm EC -pkeyopt ec_paramgen_curve:P-384", Some("secp384r1")),
    ]
    .into_iter()
    .enumerate()
    {
        let (private, public) = (kmu.file("in.pem"), kmu.file("in.pub"));
        program("openssl").arg("genpkey").args(make.split(' ')).arg("-out").arg(&private).ok();
        program("openssl")
            .args(["pkey", "-pubout", "-in"])
            .arg(&private)
            .arg("-out")
            .arg(&public)
            .ok();
        let text = kmu.good(&format!(
            "importPrivateKey -l in-{number} -f {{F}}/in.pem -w {wrapper}\nimportPubKey -l in-{number} \
             -f {{F}}/in.pub"
        ));
        has(
            &text,
            &[
                "BER encoded key length is ",
                &returned("Cfm3WrapHostKey"),
                &returned("Cfm3CreateUnwrapTemplate"),
                &returned("Cfm3UnWrapKey"),
                "\tPrivate Key Unwrapped.  Key Handle: ",
                STATUS,
                &returned("Cfm3CreatePublicKey"),
                "\tPublic Key Handle: ",
                STATUS,
            ],
        );
        let private_handle = after(&text, "Private Key Unwrapped.  Key Handle:");
        let public_handle = after(&text, "Public Key Handle:");
        let text = kmu.good(&format!(
            "exportPrivateKey -k {private_handle} -w {wrapper} -out {{F}}/out.pem\nexportPubKey -k \
             {public_handle} -out {{F}}/out.pub"
        ));
        has(
            &text,
            &[
                &returned("Cfm3WrapKey"),
                &returned("Cfm3UnWrapHostKey"),
                "PEM formatted private key is written to ",
                "PEM formatted public key is written to ",
                &returned("Cfm3ExportPubKey"),
            ],
        );
        assert_eq!(mode(&kmu.file("out.pem")), 0o600);
        let wanted = std::fs::read_to_string(&public).expect("a file");
        assert_eq!(std::fs::read_to_string(kmu.file("out.pub")).expect("a file"), wanted);
        let of_private =
            program("openssl").args(["pkey", "-pubout", "-in"]).arg(kmu.file("out.pem"));
        assert_eq!(of_private.text(), wanted);
        if curve.is_none() {
            // RSA's own form (PKCS #1) is taken, too.
            let old = kmu.file("old.pem");
            program("openssl")
                .args(["rsa", "-traditional", "-in"])
                .arg(&private)
                .arg("-out")
                .arg(&old)
                .ok();
            kmu.good(&format!("importPrivateKey -l old -f {{F}}/old.pem -w {wrapper}"));
        }
    }
    references(kmu);
    kmu.bad(&format!("importPrivateKey -l x -f {{F}}/in.pub -w {wrapper}"), "no private key");
    kmu.bad("importPubKey -l x -f {F}/in.pem", message("NO_PUBLIC_KEY"));
}

/// Files for TLS servers, which name a key instead of holding it.
fn references(kmu: &Kmu) {
    let found = kmu.good("findKey -c 3 -l in-0");
    let key = after(&found, "Handles of matching keys:");
    let text = kmu.good(&format!(
        "getCaviumPrivKey -k {key} -out {{F}}/fake.pem\nIsValidKeyHandlefile -f {{F}}/fake.pem\n\
         IsValidKeyHandlefile -f {{F}}/in.pem\ngetCert -f {{F}}/ca.crt -t 4\ngetCert -f {{F}}/c.crt -t 8"
    ));
    has(
        &text,
        &[
            "fake.pem in fake PEM format\n",
            &returned("getCaviumPrivKey"),
            &format!("\tInput file has key handle: {key}\n"),
            "\tInput key file has real private key\n",
            &returned("Cfm3GetCert"),
            &returned("Cfm3GetCert"),
        ],
    );
    let verify = program("openssl").args(["verify", "-CAfile"]).arg(kmu.file("ca.crt"));
    verify.arg(kmu.file("c.crt")).ok();
    kmu.bad("IsValidKeyHandlefile -f {F}/ca.crt", "no private key");
}

fn signatures(kmu: &Kmu) {
    std::fs::write(kmu.file("message"), "to be signed").expect("a file");
    let text = kmu.good(
        "genRSAKeyPair -m 2048 -e 65537 -l signer\ngenECCKeyPair -i 2 -l signer-ec\ngenECCKeyPair -i \
         14 -l x\ngenECCKeyPair -i 16 -l x -nex",
    );
    assert_eq!(text.matches("Cfm3GenerateKeyPair returned: 0x00").count(), 4);
    let rsa = (after(&text, "public key handle:"), after(&text, "private key handle:"));
    let second = text.split("private key handle:").nth(2).expect("two pairs");
    let public = text.split("public key handle:").nth(2).expect("two pairs");
    let number = |text: &str| after(&format!("x{text}"), "x");
    let ec = (number(public), number(second));
    for (mechanism, (public, private)) in [(1, rsa), (3, rsa), (6, rsa), (17, ec), (18, ec)] {
        let text = kmu.good(&format!(
            "sign -f {{F}}/message -k {private} -m {mechanism} -out {{F}}/signature\nverify -f \
             {{F}}/message -s {{F}}/signature -k {public} -m {mechanism}"
        ));
        has(
            &text,
            &[
                &returned("Cfm3Sign"),
                "\tsignature is written to file ",
                STATUS,
                "\tSignature verification successful\n",
                &returned("Cfm3Verify"),
            ],
        );
        kmu.bad(
            &format!("verify -f {{F}}/signature -s {{F}}/signature -k {public} -m {mechanism}"),
            "\tSignature verification failed\n\n\tCfm3Verify returned: 0x",
        );
    }
    kmu.good(&format!(
        "sign -f {{F}}/message -k {} -m 1 -out {{F}}/signature\nexportPubKey -k {} -out {{F}}/s.pub",
        rsa.1, rsa.0
    ));
    let verified = program("openssl")
        .args(["dgst", "-sha256", "-verify"])
        .arg(kmu.file("s.pub"))
        .arg("-signature")
        .arg(kmu.file("signature"))
        .arg(kmu.file("message"));
    assert!(verified.text().contains("Verified OK"));
    by_modulus(kmu, rsa);
    kmu.bad("sign -f {F}/message -k 1 -m 11 -out {F}/x", "-m 11: expected 0 to 9 or 15 to 19");
    kmu.bad("genECCKeyPair -i 3 -l x", "-i 3: expected 2, 13, 14, 15 or 16");
}

/// An RSA pair is found by any file with its modulus.
fn by_modulus(kmu: &Kmu, (public, private): (u64, u64)) {
    kmu.good(&format!("getAttribute -o {public} -a 288 -out {{F}}/modulus.attribute"));
    let key = kmu.file("s.pub");
    let line =
        program("openssl").args(["rsa", "-pubin", "-noout", "-modulus", "-in"]).arg(key).text();
    std::fs::write(kmu.file("modulus.openssl"), &line).expect("a file");
    let digits = line.trim().strip_prefix("Modulus=").expect("openssl's form");
    let bytes: Vec<u8> = (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&digits[at..at + 2], 16).expect("hexadecimal"))
        .collect();
    std::fs::write(kmu.file("modulus.bytes"), bytes).expect("a file");
    for form in ["attribute", "openssl", "bytes"] {
        let text = kmu.good(&format!("findKey -t 0 -m {{F}}/modulus.{form}"));
        let (first, second) = (public.min(private), public.max(private));
        has(
            &text,
            &["keys present: 2\n", &format!("\nHandles of matching keys:\n\t{first}, {second}\n")],
        );
    }
    std::fs::write(kmu.file("modulus.none"), "\n").expect("a file");
    kmu.bad("findKey -m {F}/modulus.none", "modulus.none holds no modulus");
    kmu.bad("findKey -m {F}/not-there", "not-there");
}

fn files_wrapped(kmu: &Kmu, wrapper: u64) {
    std::fs::write(kmu.file("hello"), "sixteen bytes or more of it.....").expect("a file");
    let text = kmu.good(&format!(
        "aesWrapUnwrap -f {{F}}/hello -w {wrapper} -m 1\naesWrapUnwrap -f {{F}}/hello.wrapped -w \
         {wrapper} -m 0 -out {{F}}/hello.again"
    ));
    has(
        &text,
        &[
            &returned("Cfm3NistAesWrap"),
            "result data:\n",
            "result written to file ",
            "hello.wrapped\n",
            &returned("Cfm3NistAesWrap"),
            "hello.again\n",
        ],
    );
    let wrapped = std::fs::read(kmu.file("hello.wrapped")).expect("a file");
    assert_eq!(wrapped.len(), 40);
    let again = std::fs::read(kmu.file("hello.again")).expect("a file");
    assert_eq!(again, std::fs::read(kmu.file("hello")).expect("a file"));
}

fn users_and_errors(kmu: &Kmu) {
    let text =
        kmu.good("listUsers\ngetHSMInfo\nError2String -r 0xa3\nError2String -r 168\nhelp\nsign -h");
    has(
        &text,
        &[
            "\tNumber Of Users found 4\n",
            "\tIndex       User ID     User Type       User Name           MofnPubKey    \
             LoginFailureCnt         2FA\n",
            "\t1                1      PCO             admin                    NO               0    \
             \u{20}          NO\n",
            &returned("Cfm3ListUsers"),
            "\tFIPS state           :0 [non-FIPS mode with single factor authentication]\n",
            &returned("Cfm3GetHSMInfo"),
            "\tError Code a3 maps to HSM Error: RET_USER_LOGIN_FAILURE\n",
            "\tError Code a8 maps to HSM Error: Invalid object handle is passed to this operation\n",
            "    aesWrapUnwrap         Wraps a file",
            "Usage: sign -f <file> -k <key-handle> -m <mechanism> -out <file>\n",
        ],
    );
    kmu.bad("genPBEKey", "no such command");
    kmu.bad("deleteKey -k 99999999", "Cfm3DeleteKey returned: 0xa8 : HSM Error: Invalid object");
}

fn single_commands(kmu: &Kmu, name: &str, password: &str) {
    let login = ["singlecmd", "loginHSM", "-u", "CU", "-s", name];
    let run = |words: &str| {
        kmu.region.program("key_mgmt_util").args(login).args(words.split_whitespace())
    };
    let text = run(&format!("-p {password} findKey -l kmu-wrapper")).text();
    has(
        &text,
        &[&returned("Cfm3LoginHSM"), STATUS, "start index 0::1\n", &returned("Cfm3FindKey")],
    );
    // As scripts for AWS's tool take the answer apart.
    let script = "tr -d '\\n' | grep -o 'Handles of matching keys:\\s*[0-9]*' | cut -f 2";
    let found = program("sh").args(["-c", script]).input(text.as_str()).text();
    assert_eq!(found.trim(), after(&text, "Handles of matching keys:").to_string());
    // Not on the command line, where others can read it.
    let text = run("findKey -l kmu-wrapper").input(format!("{password}\n")).text();
    assert!(text.contains("start index 0::1\n"), "{text}");
    let output = run("-p wrong-password findKey -l kmu-wrapper").fails();
    assert!(output.contains("Cfm3LoginHSM returned: 0xa3 : HSM Error: RET_USER_LOGIN_FAILURE"));
    assert!(!output.contains("Cfm3FindKey"), "{output}");
    let text = kmu.region.program("key_mgmt_util").args(["singlecmd", "listUsers"]).text();
    assert!(text.contains("Number Of Users found"), "{text}");
    kmu.region
        .program("key_mgmt_util")
        .args("singlecmd genSymKey -t 31 -s 16 -l x".split(' '))
        .fails();
}
