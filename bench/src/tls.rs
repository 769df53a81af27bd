//! TLS handshakes a second of nginx, with its key in the HSM and in a file.

use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};
use strongroom_tests::{
    P256, RSA_2048, Region, TlsServer, Token as _, free_port, program, provider_configuration,
};

use crate::report::median;

const ROUNDS: usize = 3;
const SECONDS: u32 = 2;

/// Both sides in turn, round after round.
pub(crate) fn run() -> Result<Value, String> {
    println!("TLS 1.3 handshakes a second of nginx, one worker, one client, full handshakes");
    let region = Region::up("bench-tls");
    let mut rows = Vec::new();
    for (name, kind, like) in [
        ("p-256", P256, "EC -pkeyopt ec_paramgen_curve:P-256"),
        ("rsa-2048", RSA_2048, "RSA -pkeyopt rsa_keygen_bits:2048"),
    ] {
        let file = region.scratch.file(&format!("{name}-file.key"));
        let make = program("openssl").args(["genpkey", "-algorithm"]).args(like.split(' '));
        make.arg("-out").arg(&file).ok();
        let servers = [region.key_file(name, kind), file].map(|key| {
            let certificate = key.with_extension("crt");
            let make = ["req", "-x509", "-new", "-subj", "/CN=localhost", "-days", "30", "-key"];
            region.openssl().args(make).arg(&key).arg("-out").arg(&certificate).ok();
            nginx(&region, &key, &certificate)
        });
        let mut rates = [Vec::new(), Vec::new()];
        for _ in 0..ROUNDS {
            for (server, rates) in servers.iter().zip(&mut rates) {
                // `s_time` runs up to a second longer than it is told.
                let begun = Instant::now();
                rates.push(server.handshakes(SECONDS) as f64 / begun.elapsed().as_secs_f64());
            }
        }
        let [hsm, file] = rates.each_ref().map(|rates| median(rates));
        println!("  {name:<10} HSM {hsm:>7.0}   file {file:>7.0}   ratio {:.2}", hsm / file);
        rows.push(json!({ "key": name, "hsm_per_second": rates[0], "file_per_second": rates[1] }));
    }
    Ok(rows.into())
}

fn nginx(region: &Region, key: &Path, certificate: &Path) -> TlsServer {
    let (scratch, port) = (&region.scratch, free_port());
    let configuration = format!(
        "daemon off; pid {port}.pid; error_log stderr; events {{}}\n\
         http {{ access_log off; ssl_protocols TLSv1.3; ssl_session_tickets off;\n\
         server {{ listen 127.0.0.1:{port} ssl; ssl_certificate {}; ssl_certificate_key {}; }} }}\n",
        certificate.display(),
        key.display(),
    );
    let nginx = region.program("nginx").env("OPENSSL_CONF", provider_configuration(scratch.path()));
    let nginx = nginx
        .arg("-p")
        .arg(scratch.path())
        .arg("-c")
        .arg(scratch.write(&format!("{port}.conf"), configuration));
    TlsServer::listening(&mut nginx.into_command(), port, &certificate.with_extension("log"))
}
