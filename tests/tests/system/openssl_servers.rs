//! nginx, Apache and curl from Debian with the provider: their keys are in a cluster of three HSMs, of
//! which one after another is killed while clients come.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use strongroom_tests::{
    P256, Program, RSA_2048, Site, StopAtEnd, TlsServer, free_port, full, kill_hard, program,
};

use crate::auth::workload_programs::CredentialFile;
use crate::cli::calling::data;

/// Handshakes with a server, without one that fails, while it is told to load its files again and
/// one HSM after another is killed.
fn disturbed(site: &Site, server: &TlsServer, reload: &str) -> u64 {
    let seconds = if full() { 30 } else { 6 };
    // Its workers are there, so its signal handlers are installed.
    assert!(server.shakes_hands());
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let trouble = scope.spawn(|| {
            let mut kills = 0;
            while !done.load(Ordering::Relaxed) {
                kill_hard(site.region.process_of(kills % 3));
                kills += 1;
                server.signal(reload);
                site.region.start();
                site.region.wait_until_equal();
            }
            kills
        });
        let stop = StopAtEnd(&done);
        let clients: Vec<_> = (0..2).map(|_| scope.spawn(|| server.handshakes(seconds))).collect();
        let count = clients.into_iter().map(|client| client.join().expect("handshakes")).sum();
        drop(stop);
        let kills = trouble.join().expect("a count");
        println!("{count} handshakes, {kills} HSMs killed");
        count
    })
}

#[test]
#[ignore = "a long form that needs a system daemon: cargo xtask test --full --system"]
fn servers_and_clients_of_debian_keep_their_keys_in_hsms_that_die() {
    let site = Site::new("ossl-servers", 3);
    let (key, certificate) = site.certified("web", P256);
    let (client_key, client_certificate) = site.certified("client", RSA_2048);

    let (port, mutual) = (free_port(), free_port());
    let (nginx, log) =
        nginx(&site, site.server("nginx"), [port, mutual], &key, &certificate, &client_certificate);
    assert!(disturbed(&site, &nginx, "-HUP") > 20);
    let failed = fs::read_to_string(&log).expect("a log");
    let failed: Vec<&str> = failed.lines().filter(|line| line.contains("SSL_do_")).collect();
    assert!(failed.is_empty(), "{failed:#?}");

    // A client that shows a certificate, to the same server.
    let curl = || {
        program("curl")
            .env("OPENSSL_CONF", site.folder.file("cloudhsm.cnf"))
            .env("STRONGROOM_CONFIG", site.folder.file("client.json"))
            .env("CLOUDHSM_PIN", site.region.variable("CLOUDHSM_PIN"))
            .args(["--silent", "--show-error", "--fail", "--cacert"])
            .arg(&certificate)
            .args(["--resolve", &format!("localhost:{mutual}:127.0.0.1")])
            .arg(format!("https://localhost:{mutual}/"))
    };
    curl().fails();
    let output = curl().arg("--cert").arg(&client_certificate).arg("--key").arg(&client_key).text();
    assert_eq!(output, "CN=client");
    drop(nginx);

    let apache = apache(&site, &key, &certificate);
    assert!(disturbed(&site, &apache, "-USR1") > 20);
}

#[test]
#[ignore = "needs a system daemon: cargo xtask test --system"]
fn nginx_workers_use_a_workload_credential_that_they_cannot_read() {
    let site = Site::new("ossl-workload", 1);
    let (key, certificate) = site.certified("web", P256);
    let admin = |line: &str| site.region.admin(line).dir(site.region.scratch.path());
    let identities = ["--issuer ci --subject job", "--public-key client.crt"];
    for (credential, identity) in CredentialFile::bind_both(&site.region).iter().zip(identities) {
        fs::set_permissions(&credential.path, fs::Permissions::from_mode(0o600)).expect("its file");
        let program = credential.apply(site.server("nginx"));
        let (nginx, _) =
            nginx(&site, program, [free_port(), free_port()], &key, &certificate, &certificate);
        assert!(nginx.shakes_hands());

        // The workers log in again by themselves, also after a refusal.
        let add = format!("user binding add --username crypto_user {identity}");
        let binding = data(&admin(&add).output());
        admin(&format!("user binding remove --id {}", binding["binding"]["id"])).ok();
        assert!(!nginx.shakes_hands());
        admin(&add).ok();
        assert!((0..4).all(|_| nginx.shakes_hands()));
    }
}

/// nginx with two workers: one port for everybody, and one for anyone who shows a certificate.
fn nginx(
    site: &Site,
    program: Program,
    ports: [u16; 2],
    key: &std::path::Path,
    certificate: &std::path::Path,
    client: &std::path::Path,
) -> (TlsServer, PathBuf) {
    let folder = &site.folder;
    let log = folder.file("nginx-error.log");
    let [port, mutual] = ports;
    let configuration = folder.write(
        "nginx.conf",
        format!(
            "daemon off;\nuser nobody nogroup;\nworker_processes 2;\npid {pid};\nerror_log {log} info;\n\
             events {{ worker_connections 64; }}\n\
             http {{ access_log off; ssl_session_cache off; ssl_session_tickets off;\n\
             ssl_protocols TLSv1.3;\nssl_certificate {certificate};\nssl_certificate_key {key};\n\
             server {{ listen 127.0.0.1:{port} ssl; return 200 'ok'; }}\n\
             server {{ listen 127.0.0.1:{mutual} ssl; ssl_verify_client on;\n\
             ssl_client_certificate {client}; return 200 $ssl_client_s_dn; }} }}\n",
            pid = folder.file("nginx.pid").display(),
            log = log.display(),
            certificate = certificate.display(),
            key = key.display(),
            client = client.display(),
        ),
    );
    let mut command: Command =
        program.arg("-p").arg(folder.path()).arg("-c").arg(configuration).into_command();
    (TlsServer::listening(&mut command, port, &folder.file("nginx.err")), log)
}

/// Apache with two workers that fork.
fn apache(site: &Site, key: &std::path::Path, certificate: &std::path::Path) -> TlsServer {
    let (folder, port) = (&site.folder, free_port());
    let configuration = folder.write(
        "apache.conf",
        format!(
            "ServerRoot {folder}\nServerName localhost\nListen 127.0.0.1:{port}\n\
             PidFile {folder}/apache.pid\nErrorLog {folder}/apache-error.log\nMutex file:{folder}\n\
             User nobody\nGroup nogroup\n\
             LoadModule mpm_prefork_module /usr/lib/apache2/modules/mod_mpm_prefork.so\n\
             LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so\n\
             LoadModule ssl_module /usr/lib/apache2/modules/mod_ssl.so\n\
             StartServers 2\nMinSpareServers 2\nMaxSpareServers 2\nMaxRequestWorkers 4\n\
             DocumentRoot {folder}\nSSLEngine on\nSSLSessionCache none\nSSLSessionTickets off\n\
             SSLProtocol TLSv1.3\nSSLCertificateFile {certificate}\nSSLCertificateKeyFile {key}\n",
            folder = folder.path().display(),
            certificate = certificate.display(),
            key = key.display(),
        ),
    );
    let mut command: Command = site
        .server("/usr/sbin/apache2")
        .args(["-DFOREGROUND", "-f"])
        .arg(configuration)
        .into_command();
    TlsServer::listening(&mut command, port, &folder.file("apache.err"))
}
