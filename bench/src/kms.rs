//! The KMS gateway beside moto's server and the same uses by PKCS#11, and the external key store while HSMs are killed.
//!
//! A caller signs its request once and repeats it, as a load generator does. The gateway checks every signature, and
//! writes an event for every call.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, UNIX_EPOCH};

use cryptoki_sys::{CK_GCM_PARAMS, CK_MECHANISM, CK_ULONG};
use serde_json::{Value, json};
use strongroom_aws::sigv4::Signer;
use strongroom_tests::{
    ByHand, Program, Region, free_port, kill_hard, moto_server, program, program_at,
};
use strongroom_wire::vendor::CKM_CLOUDHSM_AES_GCM;

use crate::Work;
use crate::measure::{Step, measure, summary};
use crate::module::{LoggedIn, text};
use crate::report::{budget, median};

pub(crate) const ROWS: [(&str, usize); 5] =
    [("Encrypt", 1), ("Encrypt", 32), ("Decrypt", 32), ("GenerateDataKey", 32), ("Sign", 32)];
const ROUNDS: usize = 3;
const ROUND: Duration = Duration::from_millis(1500);
const KILLS: usize = 4;
/// 32 bytes in Base64.
const DATA: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";

pub(crate) fn run() -> Result<Value, String> {
    let region = Region::with_kms("bench-kms", 3);
    let ours = Endpoint::of(|name| region.variable(name));
    Ok(json!({ "rates": rates(&region, ours)?, "xks": xks_under_kills(&region, ours)? }))
}

/// A region with a KMS gateway, run by the programs in this folder.
pub(crate) fn region_of(programs: &Path, hsms: usize) -> Region {
    let strongroom = program_at(&programs.join("strongroom")).without("STRONGROOM_NO_KMS");
    Region::started_by(strongroom, "bench-kms", hsms)
}

fn rates(region: &Region, ours: Endpoint<'_>) -> Result<Value, String> {
    let port = free_port().to_string();
    let moto = Endpoint { address: &format!("127.0.0.1:{port}"), region: "us-east-1", ..ours };
    let _moto = start(program(&moto_server().to_string_lossy()).args(["-p", &port]), moto.address)?;
    println!(
        "KMS on 3 HSMs, 32 bytes, P-256: calls/s (p50 in µs)\n{:22}{:>20}{:>20}{:>20}",
        "", "gateway", "moto", "PKCS#11"
    );
    let (mut rows, mut encryptions) = (Vec::new(), f64::NAN);
    for (operation, threads) in ROWS {
        let mut rounds = Vec::new();
        for _ in 0..ROUNDS {
            let child = region.program(&crate::report::me()?.to_string_lossy());
            let by_module = child.args(["--kms-by-module", operation, &threads.to_string()]).ok();
            let by_module = serde_json::from_slice(&by_module).map_err(|e| e.to_string())?;
            rounds.push([
                ours.measure(operation, threads, ROUND)?,
                moto.measure(operation, threads, ROUND)?,
                by_module,
            ]);
        }
        let figure = |side: usize, name| {
            median(
                &rounds.iter().filter_map(|round| round[side][name].as_f64()).collect::<Vec<_>>(),
            )
        };
        let [a, b, c] = [0, 1, 2].map(|side| {
            format!("{:.0} ({:.0})", figure(side, "operations_per_second"), figure(side, "p50_us"))
        });
        println!("  {:20}{a:>20}{b:>20}{c:>20}", format!("{operation}, {threads}"));
        match (operation, threads) {
            ("Encrypt", 1) => {
                budget("p50 of one caller ≤ 500 µs", figure(0, "p50_us"), |us| us <= 500.0)
            }
            ("Encrypt", _) => {
                budget("Encrypt ≥ 10,000/s", figure(0, "operations_per_second"), |rate| {
                    rate >= 10_000.0
                })
            }
            _ => {}
        }
        if operation == "Encrypt" {
            encryptions = figure(2, "operations_per_second");
        }
        if threads > 1 && ["Encrypt", "GenerateDataKey"].contains(&operation) {
            let share = figure(0, "operations_per_second") / encryptions;
            budget(&format!("{operation} ≥ 0.2 of PKCS#11's encryptions"), share, |share| {
                share >= 0.2
            });
        }
        rows.push(json!({ "operation": operation, "rounds": rounds }));
    }
    Ok(rows.into())
}

/// In a process of its own, which has the region's environment. Arguments: OPERATION THREADS.
pub(crate) fn by_module(arguments: &[String]) -> Result<(), String> {
    let [operation, threads] = arguments else { return Err("OPERATION THREADS".to_owned()) };
    let threads = threads.parse().map_err(|e| format!("{threads}: {e}"))?;
    let variable = |name| std::env::var(name).map_err(|e| format!("{name}: {e}"));
    let user =
        LoggedIn::open(Path::new(&variable("STRONGROOM_PKCS11")?), &variable("CLOUDHSM_PIN")?)?;
    let (module, aes, signer) = (&user.module, user.key(Work::Gcm1K)?, user.key(Work::P256)?);
    let latencies = measure(threads, ROUND, || {
        let session = module.session().map_err(text)?;
        let (mut data, mut out) = ([7; 32], [0; 64]);
        let sealed = with_gcm(|gcm| module.encrypt_by(session, gcm, aes, &data)).map_err(text)?;
        Ok(match operation.as_str() {
            "Sign" => user.step(Work::P256, signer)?,
            "Decrypt" => Box::new(move || {
                with_gcm(|gcm| module.decrypt_by(session, gcm, aes, &sealed))
                    .map(drop)
                    .map_err(text)
            }),
            _ => Box::new(move || {
                if operation == "GenerateDataKey" {
                    module.random(session, &mut data).map_err(text)?;
                }
                module.encrypt_gcm(session, aes, &data, &mut out).map(drop).map_err(text)
            }),
        })
    })?;
    println!("{}", summary(latencies.concat(), threads, ROUND));
    user.close()
}

/// AES-GCM with the IV in front of the ciphertext.
fn with_gcm<T>(call: impl FnOnce(CK_MECHANISM) -> T) -> T {
    let mut parameter = CK_GCM_PARAMS { ulTagBits: 128, ..CK_GCM_PARAMS::default() };
    let length = size_of_val(&parameter) as CK_ULONG;
    call(CK_MECHANISM {
        mechanism: CKM_CLOUDHSM_AES_GCM,
        pParameter: (&raw mut parameter).cast(),
        ulParameterLen: length,
    })
}

/// Eight connections encrypt without a pause. Every second kill hits the leader. Any failed call ends the run.
fn xks_under_kills(region: &Region, ours: Endpoint<'_>) -> Result<Value, String> {
    let generate = "key generate-symmetric aes --label bench --key-length-bytes 32 --attributes encrypt=true decrypt=true";
    region
        .program("cloudhsm-cli")
        .env("CLOUDHSM_PIN", region.variable("STRONGROOM_KMS_PIN"))
        .args(generate.split(' '))
        .ok();
    let made = region.program("strongroom").args(["kms", "xks", "create", "--key", "bench"]).ok();
    let made: Value = serde_json::from_slice(&made).map_err(|e| e.to_string())?;
    let key = ["AccessKeyId", "RawSecretAccessKey"]
        .map(|name| made["XksProxyAuthenticationCredential"][name].as_str().unwrap_or_default());
    let proxy = Endpoint {
        address: &format!("127.0.0.1:{}", free_port()),
        key,
        service: "kms-xks-proxy",
        ..ours
    };
    let _proxy =
        start(region.program("strongroom").args(["kms", "--xks", proxy.address]), proxy.address)?;
    let body = json!({
        "requestMetadata": { "awsPrincipalArn": "arn", "kmsKeyArn": "arn", "kmsOperation": "Encrypt", "kmsRequestId": "1" },
        "plaintext": DATA,
        "encryptionAlgorithm": "AES_GCM",
        "ciphertextDataIntegrityValueAlgorithm": "SHA_256",
    });
    let request = proxy.request("/kms/xks/v1/keys/bench/encrypt", ("accept", "*/*"), &body);
    let mut latencies = Vec::new();
    for kill in 0..KILLS {
        let victim = region.process_of((region.leader() + kill % 2) % 3);
        latencies.extend(std::thread::scope(|scope| {
            scope.spawn(|| {
                std::thread::sleep(ROUND);
                kill_hard(victim);
            });
            measure(8, 2 * ROUND, || Ok(proxy.repeating(&request)))
        })?);
        region.start();
    }
    let latencies = latencies.concat();
    let longest_ms = latencies.iter().max().map_or(f64::NAN, |ns| *ns as f64 / 1e6);
    println!("external key store, {KILLS} HSMs killed: {} calls, none failed", latencies.len());
    budget("longest answer ≤ 250 ms", longest_ms, |ms| ms <= 250.0);
    Ok(json!({ "calls": latencies.len(), "longest_ms": longest_ms }))
}

/// Starts a server, and waits until it listens.
pub(crate) fn start(server: Program, address: &str) -> Result<ByHand, String> {
    let child = server.into_command().stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    let mut server = ByHand(child.map_err(|e| e.to_string())?);
    while TcpStream::connect(address).is_err() {
        if !matches!(server.0.try_wait(), Ok(None)) {
            return Err(format!("the server for {address} has ended"));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(server)
}

#[derive(Clone, Copy)]
pub(crate) struct Endpoint<'a> {
    address: &'a str,
    /// Id and secret.
    key: [&'a str; 2],
    region: &'a str,
    service: &'a str,
}

impl<'a> Endpoint<'a> {
    /// The gateway that these environment variables name.
    pub(crate) fn of(variable: impl Fn(&str) -> &'a str) -> Self {
        Self {
            address: variable("AWS_ENDPOINT_URL_KMS").trim_start_matches("http://"),
            key: ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(&variable),
            region: variable("AWS_REGION"),
            service: "kms",
        }
    }

    fn measure(self, operation: &str, threads: usize, time: Duration) -> Result<Value, String> {
        self.measure_request(&self.prepare(operation)?, threads, time)
    }

    pub(crate) fn measure_request(
        self,
        request: &[u8],
        threads: usize,
        time: Duration,
    ) -> Result<Value, String> {
        let latencies = measure(threads, time, || Ok(self.repeating(request)))?;
        Ok(summary(latencies.concat(), threads, time))
    }

    /// Makes a key, and returns a signed request that uses it.
    pub(crate) fn prepare(self, operation: &str) -> Result<Vec<u8>, String> {
        Ok(self.signed(operation, &self.input(operation)?))
    }

    /// A request that is valid for five minutes.
    pub(crate) fn signed(self, operation: &str, input: &Value) -> Vec<u8> {
        self.request("/", ("x-amz-target", &format!("TrentService.{operation}")), input)
    }

    /// Makes a key, and returns an input that uses it.
    pub(crate) fn input(self, operation: &str) -> Result<Value, String> {
        let call = |name, body: Value| {
            let answer =
                self.exchange(&mut None, &self.signed(name, &body)).map_err(|e| e.to_string())?;
            serde_json::from_slice::<Value>(&answer).map_err(|e| e.to_string())
        };
        let kind = if operation == "Sign" {
            json!({ "KeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY" })
        } else {
            json!({})
        };
        let key = &call("CreateKey", kind)?["KeyMetadata"]["Arn"];
        let encrypt = json!({ "KeyId": key, "Plaintext": DATA });
        Ok(match operation {
            "Encrypt" => encrypt,
            "Decrypt" => json!({ "CiphertextBlob": call("Encrypt", encrypt)?["CiphertextBlob"] }),
            "Sign" => {
                json!({ "KeyId": key, "Message": DATA, "MessageType": "DIGEST", "SigningAlgorithm": "ECDSA_SHA_256" })
            }
            _ => json!({ "KeyId": key, "KeySpec": "AES_256" }),
        })
    }

    fn request(self, path: &str, header: (&str, &str), body: &Value) -> Vec<u8> {
        let Self { address, key: [key, secret], region, service } = self;
        let signer = Signer {
            key,
            secret,
            region,
            service,
            time: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
            unsigned: &[],
        };
        let headers = [("host", address), ("content-type", "application/x-amz-json-1.1"), header];
        let signed = signer.sign(path, &headers, body.to_string().as_bytes());
        let mut request =
            format!("POST {path} HTTP/1.1\r\ncontent-length: {}\r\n", signed.body.len())
                .into_bytes();
        for (name, value) in signed.headers {
            request.extend([name.as_bytes(), b": ", &value, b"\r\n"].concat());
        }
        [&request, &b"\r\n"[..], &signed.body].concat()
    }

    pub(crate) fn repeating(self, request: &'a [u8]) -> Step<'a> {
        let mut connection = None;
        Box::new(move || {
            self.exchange(&mut connection, request).map(drop).map_err(|e| e.to_string())
        })
    }

    /// Returns the body of a successful answer. moto closes the connection after each.
    fn exchange(
        self,
        connection: &mut Option<BufReader<TcpStream>>,
        request: &[u8],
    ) -> std::io::Result<Vec<u8>> {
        let mut stream = connection
            .take()
            .map_or_else(|| TcpStream::connect(self.address).map(BufReader::new), Ok)?;
        stream.get_mut().write_all(request)?;
        let mut head = String::with_capacity(512);
        while stream.read_line(&mut head)? > "\r\n".len() {}
        head.make_ascii_lowercase();
        let mut body = vec![
            0;
            head.lines()
                .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok())
                .unwrap_or(0)
        ];
        stream.read_exact(&mut body)?;
        if !head.starts_with("http/1.1 200") {
            return Err(std::io::Error::other(head + &String::from_utf8_lossy(&body)));
        }
        *connection = (!head.contains("connection: close")).then_some(stream);
        Ok(body)
    }
}
