//! DNSSEC with keys in the HSM: PowerDNS, Knot DNS and OpenDNSSEC as Debian has them, set up as the manual
//! says. BIND's delv checks the answers from the key on.

use std::fmt::Write as _;

use strongroom_tests::{Program, TlsServer, Token, free_port, on_every_token, program};

/// A zone file. The server supplies the zone's name.
const ZONE: &str = "$TTL 3600\n@ SOA ns hostmaster 1 3600 600 86400 60\n@ NS ns\nns A 127.0.0.1\nwww A 192.0.2.1\n";

on_every_token!(
    #[ignore = "needs a system daemon: cargo xtask test --system"]
    powerdns_signs,
    #[ignore = "needs a system daemon: cargo xtask test --system"]
    knot_signs,
    opendnssec_makes_and_uses_keys
);

fn powerdns_signs(token: &dyn Token) {
    let scratch = token.scratch();
    let here = scratch.path().display().to_string();
    std::fs::create_dir(scratch.file("modules")).expect("a folder");
    scratch.write("modules/strongroom.module", token.manual("conf", "module:"));
    scratch.write("example.org.zone", ZONE);
    let zone =
        format!("zone \"example.org\" {{ type master; file \"{here}/example.org.zone\"; }};\n");
    scratch.write("named.conf", zone);
    let port = free_port();
    let configuration = format!(
        "launch=bind\nbind-config={here}/named.conf\nbind-dnssec-db={here}/dnssec.db\nsocket-dir={here}\n\
         local-address=127.0.0.1\nlocal-port={port}\nsecurity-poll-suffix=\n"
    );
    scratch.write("pdns.conf", configuration);

    let run = |line: &str| with_modules(token, line);
    run(&format!("pdnsutil --config-dir={here} create-bind-db {here}/dnssec.db")).ok();
    scratch.write("zone.key", token.manual("conf", "Engine: strongroom"));
    let commands = token.manual("sh", "import-zone-key");
    let commands = commands.replace("pdnsutil", &format!("pdnsutil --config-dir={here}"));
    scratch.write("commands", commands);
    run("sh -e commands").ok();

    let mut server = run(&format!("pdns_server --config-dir={here}")).into_command();
    let _server = TlsServer::listening(&mut server, port, &scratch.file("pdns.log"));
    is_signed(token, "example.org", port);
}

/// A command that sees the test's p11-kit modules where a package would put them: p11-kit has no variable
/// for that.
fn with_modules(token: &dyn Token, line: &str) -> Program {
    let enter = "mount --bind modules /usr/share/p11-kit/modules && exec \"$@\"";
    token
        .program("unshare")
        .env("CLOUDHSM_PIN", token.pin())
        .dir(token.scratch().path())
        .args(["--mount", "sh", "-c", enter, "sh"])
        .args(line.split(' '))
}

fn knot_signs(token: &dyn Token) {
    let scratch = token.scratch();
    let here = scratch.path().display().to_string();
    scratch.write("example.com.zone", ZONE);
    let port = free_port();
    let mut configuration = token.manual("yaml", "backend: pkcs11");
    write!(
        configuration,
        "\nserver:\n    rundir: {here}\n    listen: 127.0.0.1@{port}\nlog:\n  - target: stderr\n    any: info\n\
         database:\n    storage: {here}\ntemplate:\n  - id: default\n    storage: {here}\n    file: \"%s.zone\"\n"
    )
    .expect("a string");
    let configuration = scratch.write("knot.conf", configuration);

    let mut server = token.program("knotd").arg("-c").arg(&configuration).into_command();
    let _server = TlsServer::listening(&mut server, port, &scratch.file("knot.log"));
    is_signed(token, "example.com", port);
}

/// Asks a server for existing and missing names, and trusts the one key that signs its zone's keys.
fn is_signed(token: &dyn Token, zone: &str, port: u16) {
    let port = port.to_string();
    // A server listens before it has signed, and answers afterwards.
    let ask = ["@127.0.0.1", "-p", &port, "+short", "+tries=10", zone, "DNSKEY"];
    let keys = program("dig").args(ask).text();
    let key = keys.lines().find(|key| key.starts_with("257 ")).expect("a key-signing key");
    let [flags, protocol, algorithm, key] = key.splitn(4, ' ').collect::<Vec<_>>()[..] else {
        panic!("{keys}")
    };
    let anchors = token.scratch().write(
        "anchors",
        format!(
            "trust-anchors {{ {zone} static-key {flags} {protocol} {algorithm} \"{key}\"; }};\n"
        ),
    );
    for (name, answer) in
        [("www", "; fully validated"), ("no", "; negative response, fully validated")]
    {
        let asked = program("delv")
            .args(["@127.0.0.1", "-p", &port, "-a"])
            .arg(&anchors)
            .args([&format!("+root={zone}"), &format!("{name}.{zone}"), "A"])
            .output();
        let output = String::from_utf8_lossy(&asked.stdout);
        assert!(output.starts_with(answer), "{name}: {asked:?}");
    }
}

fn opendnssec_makes_and_uses_keys(token: &dyn Token) {
    token.add_example_keys();
    let repository = token.manual("xml", "<Repository");
    token.scratch().write(
        "conf.xml",
        format!("<Configuration><RepositoryList>\n{repository}</RepositoryList></Configuration>\n"),
    );
    let run = |commands: &str| {
        token.shell(&commands.replace("ods-hsmutil", "ods-hsmutil -c conf.xml")).text()
    };
    let listed = run(&token.manual("sh", "ods-hsmutil generate"));
    assert_eq!(listed.matches("ECDSA/256").count(), 2, "{listed}");
    // The example key, by its CKA_ID.
    let record = run("ods-hsmutil dnskey 03 example.net 257 13");
    assert!(record.starts_with("example.net.\t3600\tIN\tDNSKEY\t257 3 13 "), "{record}");
    // It counts what the HSM refuses: RSA below 2048 bits, DSA, GOST.
    let output = run("ods-hsmutil test hsm || true");
    assert!(output.contains("Signing (RSA/SHA256) with key... OK"), "{output}");
}
