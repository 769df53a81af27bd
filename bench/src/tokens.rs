//! Logins by token: a short program's time beside one with a password, and signatures beside a stream of bad tokens.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Instant, SystemTime};

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_SHA256};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use serde_json::{Value, json};
use strongroom_client::config::WorkloadCredential;
use strongroom_client::{Call as _, Client, Config};
use strongroom_tests::Region;
use strongroom_wire::message::{AddBinding, Role, SetIssuer};

use crate::report::{budget, me, median};

const ISSUER: &str = "https://issuer.example";
const STARTS: usize = 101;
const SIGNING_ROUNDS: usize = 9;
const BAD_CONNECTIONS: usize = 32;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

pub(crate) fn run() -> std::result::Result<Value, String> {
    measure(&Region::cluster("bench-tokens", 3)).map_err(|e| e.to_string())
}

fn measure(region: &Region) -> Result<Value> {
    let (config, key) = (
        Config::read(Path::new(region.variable("STRONGROOM_CONFIG")))?,
        KeyPair::generate(KeySize::Rsa2048)?,
    );
    let admin = Client::open(config.clone(), "bench")?;
    admin.login("admin", Role::Admin, region.admin_password().as_bytes())?;
    let keys = key.public_key().as_der()?.as_ref().to_vec();
    admin.session(0).set_issuer(SetIssuer {
        name: "bench".into(),
        url: ISSUER.into(),
        audience: "hsm".into(),
        keys,
        ..SetIssuer::default()
    })?;
    admin.session(0).add_binding(AddBinding {
        user: "crypto_user".into(),
        role: Role::CryptoUser.into(),
        issuer: "bench".into(),
        subject: "good".into(),
        ..AddBinding::default()
    })?;
    let starts = starts(region, &token_file(region, &key, "good")?);
    // The most expensive refusal: the signature is checked, and then the leader is asked for new bindings.
    let mut bad = config;
    bad.login = Some(WorkloadCredential::TokenFile(token_file(region, &key, "unbound")?));
    Ok(json!({ "starts": starts, "bad_tokens": signing_beside_bad_tokens(region, &bad)? }))
}

fn token_file(region: &Region, key: &KeyPair, subject: &str) -> Result<PathBuf> {
    let claims = json!({ "iss": ISSUER, "sub": subject, "aud": "hsm", "exp": SystemTime::UNIX_EPOCH.elapsed()?.as_secs() + 3600 });
    let signed =
        [json!({ "alg": "RS256" }), claims].map(|part| BASE64.encode(part.to_string())).join(".");
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(
        &RSA_PKCS1_SHA256,
        &aws_lc_rs::rand::SystemRandom::new(),
        signed.as_bytes(),
        &mut signature,
    )?;
    Ok(region.scratch.write(subject, format!("{signed}.{}", BASE64.encode(signature))))
}

fn starts(region: &Region, token: &Path) -> Value {
    let digest = region.scratch.write("digest", [7; 32]);
    region
        .pkcs11_tool()
        .args("--keypairgen --key-type EC:prime256v1 --usage-sign --id 5707".split(' '))
        .ok();
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..STARTS {
        for (times, file) in times.iter_mut().zip([Path::new(""), token]) {
            let program =
                region.pkcs11_tool().args("--id 5707 --sign -m ECDSA -i".split(' ')).arg(&digest);
            let started = Instant::now();
            program.env("STRONGROOM_LOGIN_TOKEN_FILE", file).ok();
            times.push(started.elapsed().as_secs_f64() * 1000.0);
        }
    }
    let [password, token] = times.map(|times| median(&times));
    println!(
        "pkcs11-tool logs in to 3 HSMs and signs: {password:.1} ms by password, {token:.1} ms by token"
    );
    budget("by token ≤ by password", token / password, |ratio| ratio <= 1.0);
    json!({ "password_ms": password, "token_ms": token })
}

fn signing_beside_bad_tokens(region: &Region, bad: &Config) -> Result<Value> {
    let (mut ratios, mut refusals) = (Vec::new(), Vec::new());
    for _ in 0..SIGNING_ROUNDS {
        let senders = (0..BAD_CONNECTIONS)
            .map(|_| Client::open(bad.clone(), "bench"))
            .collect::<std::result::Result<Vec<_>, _>>()?;
        let alone = signatures_per_second(region)?;
        let (is_over, started) = (AtomicBool::new(false), Instant::now());
        let send = |client: &Client| {
            let attempts = std::iter::repeat_with(|| client.login_workload(Role::CryptoUser));
            attempts
                .take_while(|_| !is_over.load(Ordering::Relaxed))
                .filter(|it| it.as_ref().is_err_and(|e| e.to_string().contains("no binding")))
                .count()
        };
        let (beside, refused) = std::thread::scope(|scope| {
            let threads: Vec<_> =
                senders.iter().map(|client| scope.spawn(|| send(client))).collect();
            let beside = signatures_per_second(region);
            is_over.store(true, Ordering::Relaxed);
            (beside, threads.into_iter().flat_map(|thread| thread.join()).sum::<usize>())
        });
        ratios.push(beside? / alone);
        refusals.push(refused as f64 / started.elapsed().as_secs_f64());
    }
    let (ratio, refusals) = (median(&ratios), median(&refusals));
    println!(
        "P-256 on 8 threads while {BAD_CONNECTIONS} connections send bad tokens ({refusals:.0} refusals/s)"
    );
    budget("≥ 0.9 of the rate alone", ratio, |ratio| ratio >= 0.9);
    Ok(json!({ "ratio": ratio, "refusals_per_second": refusals }))
}

fn signatures_per_second(region: &Region) -> Result<f64> {
    let arguments = [
        "--measure",
        crate::Work::P256.name(),
        "8",
        "2000",
        region.variable("STRONGROOM_PKCS11"),
        region.variable("CLOUDHSM_PIN"),
    ];
    let output = region.program(&me()?.to_string_lossy()).args(arguments).ok();
    Ok(serde_json::from_slice::<Value>(&output)?["operations_per_second"]
        .as_f64()
        .ok_or("the measurement has no rate")?)
}
