//! Servers as Debian configures them, with the lines that the manual gives for each: they change their root
//! folder and their user before they connect to an HSM, and PostgreSQL forks for each connection.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use strongroom_tests::{
    P256, Program, Region, Site, TlsServer, free_port, manual_blocks, program, wait_for_slow_hsms,
    wait_until,
};

/// PostgreSQL's user: never root.
const DATABASE_USER: &str = "postgres";
const CONNECTIONS: usize = 12;

#[test]
#[ignore = "needs a system daemon: cargo xtask test --system"]
fn servers_with_debians_configuration_have_their_keys_in_the_hsm() {
    let site = Site::new("ossl-daemons", 3);
    wait_for_slow_hsms(&site.folder.file("client.json"));
    let (key, certificate) = site.certified("web", P256);
    let key = fs::read(key).expect("a key file");
    site.folder.write("web.key", &key);
    site.allow("web.key", 0o600);
    let both = [fs::read(certificate).expect("a certificate"), key].concat();
    site.folder.write("web.pem", both);

    stunnel(&site);
    haproxy(&site);
    postfix(&site);
    dovecot(&site);
    node(&site);
    postgresql(&site);
}

/// The manual's lines for a server, with this test's files and port.
fn lines(site: &Site, server: &str) -> String {
    let folder = site.folder.path().display().to_string();
    manual_blocks("use/openssl.md", server).concat().replace("/etc/ssl", &folder)
}

/// Logins of the crypto user that the HSM has recorded.
fn logins(region: &Region) -> usize {
    let logins = region.audited_changes("open-login");
    logins.iter().filter(|login| login["target_user"] == "crypto_user").count()
}

/// Connects some clients, and returns how often the server logged in.
fn serves(site: &Site, server: &TlsServer, protocol: &[&str], logins_before: usize) -> usize {
    let address = format!("127.0.0.1:{}", server.port);
    for _ in 0..3 {
        let client = program("openssl").args(["s_client", "-brief", "-connect", &address]);
        let output = client.args(protocol).input("QUIT\n").output();
        let output = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.contains("Peer certificate: CN = web"), "{output}");
    }
    logins(&site.region) - logins_before
}

fn start(site: &Site, program: Program, port: u16, name: &str) -> TlsServer {
    let log = site.folder.file(&format!("{name}.log"));
    let mut command = program.dir(site.folder.path()).into_command();
    TlsServer::listening(command.stdout(Stdio::null()), port, &log)
}

/// It asks for `provider!=fips`, so that OpenSSL's preferences do not hold.
fn stunnel(site: &Site) {
    let keys = [None, Some(site.folder.file("soft.key"))];
    let make = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"];
    program("openssl")
        .dir(site.folder.path())
        .args(make)
        .args(["-subj", "/CN=web", "-days", "30", "-keyout", "soft.key", "-out", "soft.crt"])
        .ok();
    for soft in keys {
        let port = free_port();
        let mut text =
            lines(site, "stunnel").replace("accept = 443", &format!("accept = 127.0.0.1:{port}"));
        if soft.is_some() {
            text = text.replace("web.", "soft.");
        }
        let text = format!("foreground = yes\npid =\nsetuid = nobody\nsetgid = nogroup\n{text}");
        let configuration = site.folder.write("stunnel.conf", text);
        let before = logins(&site.region);
        let server = start(site, site.server("stunnel4").arg(configuration), port, "stunnel");
        let expected = usize::from(soft.is_none());
        assert_eq!(serves(site, &server, &[], before), expected, "a key in a file: {soft:?}");
    }
}

fn haproxy(site: &Site) {
    let port = free_port();
    // The folder of its socket is made when a machine starts.
    let folder = site.folder.path().display().to_string();
    let debians = fs::read_to_string("/etc/haproxy/haproxy.cfg").expect("Debian's configuration");
    let debians = site.folder.write("haproxy.cfg", debians.replace("/run/haproxy", &folder));
    let ours = lines(site, "haproxy").replace(":443", &format!("127.0.0.1:{port}"));
    let ours = site.folder.write("ours.cfg", ours);
    let before = logins(&site.region);
    let haproxy = site.server("haproxy").args(["-W", "-db", "-f"]).arg(debians).arg("-f").arg(ours);
    let server = start(site, haproxy, port, "haproxy");
    assert_eq!(serves(site, &server, &[], before), 1);
}

fn postfix(site: &Site) {
    /// Stops the processes that outlive `postfix start-fg`.
    struct Postfix(PathBuf);
    impl Drop for Postfix {
        fn drop(&mut self) {
            let _ = Command::new("postfix").arg("-c").arg(&self.0).arg("stop").status();
        }
    }
    let port = free_port();
    let folder = site.folder.file("postfix");
    program("cp").args(["-r", "/etc/postfix"]).arg(&folder).ok();
    for place in ["queue", "data"] {
        fs::create_dir(folder.join(place)).expect("a folder");
    }
    program("chown").arg("postfix").arg(folder.join("data")).ok();
    let services = fs::read_to_string(folder.join("master.cf")).expect("Debian's services");
    let smtp = services.lines().find(|line| line.starts_with("smtp ") && line.ends_with("smtpd"));
    let smtp = smtp.expect("a service for clients");
    assert_eq!(smtp.split_whitespace().nth(4), Some("y"), "it changes its root folder: {smtp}");
    let services =
        services.replace(smtp, &smtp.replacen("smtp ", &format!("127.0.0.1:{port} "), 1));
    fs::write(folder.join("master.cf"), services).expect("ours");
    let shown = folder.display();
    let own = format!(
        "queue_directory = {shown}/queue\ndata_directory = {shown}/data\nmaillog_file = /dev/stdout\n"
    );
    // Each process warns of a setting that is there twice. So does `postlogd`, to its own socket, and it blocks
    // for ever if the others have filled that.
    let replaced = ["-X", "smtpd_tls_cert_file", "smtpd_tls_key_file"];
    program("postconf").arg("-c").arg(&folder).args(replaced).ok();
    let main = fs::read_to_string(folder.join("main.cf")).expect("Debian's configuration");
    let main = format!("{main}\n{own}{}", lines(site, "postfix"));
    fs::write(folder.join("main.cf"), main).expect("ours");
    let warnings = program("postconf").arg("-c").arg(&folder).arg("-n").output().stderr;
    assert_eq!(String::from_utf8_lossy(&warnings), "");
    let before = logins(&site.region);
    let postfix = site.server("postfix").arg("-c").arg(&folder).arg("start-fg");
    let _end = Postfix(folder);
    let server = start(site, postfix, port, "postfix");
    // Each of its processes reads the configuration, and logs in, for itself. The first had no client but the
    // one that only looked whether somebody listens.
    let logins = serves(site, &server, &["-starttls", "smtp"], before);
    assert!((1..=2).contains(&logins), "{logins} logins");
}

fn dovecot(site: &Site) {
    let port = free_port();
    let folder = site.folder.file("dovecot");
    program("cp").args(["-r", "/etc/dovecot"]).arg(&folder).ok();
    let shown = folder.display();
    let own = format!(
        "base_dir = {shown}/run\nstate_dir = {shown}/state\nlog_path = {shown}/log\nprotocols = imap\n\
         service imap-login {{\n inet_listener imap {{\n port = 0\n }}\n inet_listener imaps {{\n \
         address = 127.0.0.1\n port = {port}\n }}\n}}\n"
    );
    let configuration = folder.join("dovecot.conf");
    let debians = fs::read_to_string(&configuration).expect("Debian's configuration");
    let all = format!("{debians}\n{own}{}", lines(site, "dovecot"));
    fs::write(&configuration, all).expect("ours");
    let before = logins(&site.region);
    let dovecot = site.server("dovecot").args(["-F", "-c"]).arg(&configuration);
    let server = start(site, dovecot, port, "dovecot");
    assert_eq!(serves(site, &server, &[], before), 1);
}

/// It has an OpenSSL of its own.
fn node(site: &Site) {
    let script = "const fs = require('fs');
        const files = { key: fs.readFileSync('web.key'), cert: fs.readFileSync('web.crt') };
        require('https').createServer(files).listen(+process.argv[1], '127.0.0.1');";
    let (port, before) = (free_port(), logins(&site.region));
    let node = site.server("node").args(["--openssl-shared-config", "-e", script]);
    let server = start(site, node.arg(port.to_string()), port, "node");
    assert_eq!(serves(site, &server, &[], before), 1);
}

fn postgresql(site: &Site) {
    let versions = fs::read_dir("/usr/lib/postgresql").expect("Debian's folder");
    let programs = versions.map(|entry| entry.expect("a version").path().join("bin")).max();
    let programs = programs.expect("a version");
    let folder = site.folder.file("postgresql");
    let own = |path: &Path| program("chown").arg(DATABASE_USER).arg(path).ok();
    fs::create_dir(&folder).expect("a folder");
    own(&folder);
    own(&site.folder.file("web.key"));
    // It reads them itself.
    for file in ["client.json", "customerCA.crt"] {
        site.allow(file, 0o644);
    }
    let as_its_user = |server: Program, name: &str| {
        let server = server.args(["--reuid", DATABASE_USER, "--regid", DATABASE_USER]);
        server.arg("--init-groups").arg(programs.join(name)).arg("-D").arg(folder.join("data"))
    };
    as_its_user(program("setpriv"), "initdb").dir(&folder).args(["-A", "trust"]).ok();
    let port = free_port();
    let lines = lines(site, "postgresql");
    let configuration = folder.join("data/postgresql.conf");
    let more = format!("ssl = on\nport = {port}\nunix_socket_directories = ''\n{lines}");
    let text = fs::read_to_string(&configuration).expect("made by initdb") + &more;
    fs::write(configuration, text).expect("ours");
    let before = logins(&site.region);
    let postgres =
        || as_its_user(site.server("setpriv"), "postgres").env("STRONGROOM_LOG", "debug");
    let server = start(site, postgres(), port, "postgresql");
    let log = || fs::read_to_string(site.folder.file("postgresql.log")).expect("its log");
    let target = format!("host=127.0.0.1 port={port} user={DATABASE_USER} sslmode=require");
    let ask = || {
        program("psql").args([
            &target,
            "-Atc",
            "select ssl from pg_stat_ssl where pid = pg_backend_pid()",
        ])
    };
    for _ in 0..CONNECTIONS {
        assert_eq!(ask().text(), "t\n");
    }
    assert_eq!(logins(&site.region) - before, 1, "for {CONNECTIONS} connections");
    assert_eq!(log().matches("has a ticket of its own").count(), CONNECTIONS);

    // It prints nothing of an error but the reason.
    site.region.strongroom("down").ok();
    ask().fails();
    // The client gets the alert before the server writes its log.
    wait_until("PostgreSQL logs a refused connection", || log().contains("could not accept SSL"));
    let output = log();
    assert!(output.contains("could not accept SSL connection: no HSM answers"), "{output}");
    site.region.start();
    assert_eq!(ask().text(), "t\n");
    drop(server);

    // It starts without an HSM. Then its first child logs in for all later ones.
    site.region.strongroom("down").ok();
    let _server = start(site, postgres(), port, "postgresql");
    site.region.start();
    let before = logins(&site.region);
    for _ in 0..3 {
        assert_eq!(ask().text(), "t\n");
    }
    assert_eq!(logins(&site.region) - before, 1);
}
