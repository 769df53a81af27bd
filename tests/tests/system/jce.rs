//! The JCE provider on a cluster of three HSMs.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::Stdio;

use strongroom_tests::{Java, LocalToken, Program, Region, Token as _, kill_hard};

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn java_programs_use_the_cluster_and_do_not_notice_that_an_hsm_dies() {
    let region = Region::cluster("jce", 3);
    // A busy machine may take its time to elect a leader.
    let patient = region.patient_config();
    let start = |name: &str| region.program(name).env("STRONGROOM_CONFIG", &patient);
    let tests = Java::compiled(&region.scratch, "src/test/java");
    assert!(tests.junit(|name| start(name).env("HSM_ADDRESS", &region.address), &[]) > 30);
    killed(&region, tests.run(start, &["strongroom.jce.Signers"]));
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn java_programs_use_a_token() {
    use_locally(&LocalToken::initialised("jce-token"));
}

/// The test on a cluster has this personality, and the one on a token this link.
#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn java_programs_use_a_local_cloudhsm() {
    use_locally(&LocalToken::cloudhsm("jce-local"));
}

fn use_locally(token: &LocalToken) {
    let tests = Java::compiled(&token.scratch, "src/test/java");
    let (user, password) = token.pin().split_once(':').unwrap_or(("user", token.pin()));
    let start =
        |name: &str| token.program(name).env("HSM_USER", user).env("HSM_PASSWORD", password);
    let classes =
        ["strongroom.jce.BufferTest", "strongroom.jce.AgreementTest", "strongroom.jce.FactoryTest"];
    assert!(tests.junit(start, &classes) > 12);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn the_examples_do_what_they_say() {
    let (region, other) = (Region::up("jce-examples"), Region::up("jce-other"));
    let start = |name: &str| region.program(name);
    let examples = Java::compiled(&region.scratch, "examples");
    let run = |arguments: &[&str]| examples.run(start, arguments).text();
    assert_eq!(run(&["FirstSignature"]), "signed in the HSM, verified outside\n");
    assert_eq!(run(&["LabelledKeys"]), "by label: AES\nby attributes: 1\nleft: false\n");
    let wrapped = run(&["WrappedKeys"]);
    assert_eq!(wrapped.matches("bytes, back as AES").count(), 6, "{wrapped}");
    let transactions = run(&["Transactions"]);
    assert_eq!(transactions.matches(": true").count(), 3, "{transactions}");
    assert_eq!(run(&["ParallelEncryption"]), "800 of 800 came back as they were\n");
    let (user, password) = region.variable("CLOUDHSM_PIN").split_once(':').expect("user:password");
    let forms = examples.run(start, &["LoginForms"]).env("HSM_USER", user);
    let forms = forms.env("HSM_PASSWORD", password).text();
    assert!(forms.contains("refused: INVALID_CREDENTIALS"), "{forms}");
    assert_eq!(forms.matches("logged in: ").count(), 4, "{forms}");
    let types = run(&["EveryKeyType"]);
    assert_eq!(types.matches(": true").count(), 13, "{types}");

    let both = [&region, &other].map(|region| region.dir().join("customerCA.crt"));
    let [ca, other_ca] = both.each_ref().map(|ca| ca.to_str().expect("a path"));
    let both = ["SeveralClusters", "one", ca, &region.address, "two", other_ca, &other.address];
    let both = examples.run(start, &both).env("PIN_one", region.variable("CLOUDHSM_PIN"));
    let both = both.env("PIN_two", other.variable("CLOUDHSM_PIN")).text();
    assert_eq!(both, "one: signed by one\ntwo: signed by two\n");
}

/// Kills an HSM under eight threads that sign: no signature fails.
fn killed(region: &Region, signers: Program) {
    let mut signers = signers
        .into_command()
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("java starts");
    let mut input = signers.stdin.take().expect("a pipe");
    let mut output = BufReader::new(signers.stdout.take().expect("a pipe"));
    let mut everybody_goes_on = || {
        writeln!(input).expect("the program reads");
        let mut line = String::new();
        output.read_line(&mut line).expect("the program answers");
        assert_eq!(line, "on\n");
    };
    everybody_goes_on();
    kill_hard(region.process_of(region.leader()));
    everybody_goes_on();
    region.start();
    everybody_goes_on();
    drop(input);
    let mut report = String::new();
    output.read_to_string(&mut report).expect("the program ends");
    assert!(signers.wait().is_ok_and(|status| status.success()), "{report}");
    println!("{}", report.trim());
    assert!(report.ends_with(" signatures, 0 failed\n"), "{report}");
}
