//! Calls over a link with a round trip of 1 ms to one HSM: how many round trips each takes, and how long.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use cryptoki_sys::{CKM_ECDSA, CKO_PRIVATE_KEY};
use serde_json::{Value, json};
use strongroom_tests::{ByHand, CountingRelay, Module, free_port, program_at};

use crate::kmip;
use crate::kmip::RoundProcess;
use crate::kms::{self, Endpoint};
use crate::module::text;
use crate::report::{me, median};

const ROUND_TRIP: Duration = Duration::from_millis(1);
/// The median hides a gateway's own periodic requests.
const ROUNDS: usize = 51;
const LABEL: &str = "network";

/// Measures the programs in this folder. Returns each step's name, round trips and milliseconds.
pub(crate) fn run(programs: &Path) -> Result<Vec<(String, f64, f64)>, String> {
    let mut region = kms::region_of(programs, 1);
    kmip::start_gateway(&mut region, programs);
    // The module reads its configuration from the environment, so it needs a process of its own.
    let child = region.program(&me()?.to_string_lossy()).dir(region.scratch.path());
    let child = child.env("STRONGROOM_CONFIG", region.scratch.file("relayed.json"));
    let output =
        child.arg("--network").arg(programs).arg(region.variable("STRONGROOM_CONFIG")).ok();
    let steps: Vec<(String, f64, f64)> =
        serde_json::from_slice(&output).map_err(|e| e.to_string())?;
    println!("{:<32}{:>12}{:>8}", "1 ms between client and HSM", "round trips", "ms");
    for (name, round_trips, ms) in &steps {
        println!("  {name:<30}{round_trips:>12}{ms:>8.1}");
    }
    Ok(steps)
}

/// Arguments: the folder of the programs, and the region's `client.json`.
pub(crate) fn child(arguments: &[String]) -> Result<(), String> {
    let [programs, config] = arguments else { return Err("PROGRAMS CONFIG".into()) };
    let environment: BTreeMap<_, _> = std::env::vars().collect();
    let relay = CountingRelay::start(
        config.as_ref(),
        environment["STRONGROOM_CONFIG"].as_ref(),
        ROUND_TRIP,
    );
    let mut run = NetworkRun { programs: programs.as_ref(), environment, relay, steps: Vec::new() };
    run.pkcs11()?;
    if run.environment.contains_key("STRONGROOM_KMS_PIN") {
        run.kms()?;
    }
    if run.environment.contains_key("STRONGROOM_KMIP_PIN") {
        run.kmip()?;
    }
    let medians = run
        .steps
        .iter()
        .map(|step| json!([step.name, median(&step.round_trips), median(&step.ms)]));
    println!("{}", Value::from_iter(medians));
    Ok(())
}

struct NetworkRun<'a> {
    programs: &'a Path,
    environment: BTreeMap<String, String>,
    relay: CountingRelay,
    steps: Vec<StepSamples>,
}

struct StepSamples {
    name: &'static str,
    round_trips: Vec<f64>,
    ms: Vec<f64>,
}

impl NetworkRun<'_> {
    fn pkcs11(&mut self) -> Result<(), String> {
        let module = Module::open(&self.programs.join("libstrongroom_pkcs11.so")).map_err(text)?;
        let (pin, session) =
            (self.environment["CLOUDHSM_PIN"].clone(), module.session().map_err(text)?);
        module
            .login(session, &pin)
            .and_then(|()| module.p256_pair(session, Some(LABEL)))
            .map_err(text)?;
        for _ in 0..ROUNDS {
            module.finalize().map_err(text)?;
            // The HSM's answer to the end of the connection is not the next step's.
            std::thread::sleep(5 * ROUND_TRIP);
            self.step("C_Initialize", || module.initialize())?;
            self.step("C_GetTokenInfo", || module.token_info())?;
            let session = module.session().map_err(text)?;
            self.step("C_Login", || module.login(session, &pin))?;
            let found = self.step("search", || module.find(session, CKO_PRIVATE_KEY, LABEL))?;
            let key = *found.first().ok_or("the key is missing")?;
            for name in ["first signature", "signature"] {
                self.step(name, || module.sign(session, CKM_ECDSA, key, &[7; 32], &mut [0; 64]))?;
            }
        }
        module.finalize().map_err(text)
    }

    fn kms(&mut self) -> Result<(), String> {
        let _gateway = self.gateway("kms", "AWS_ENDPOINT_URL_KMS")?;
        let environment = self.environment.clone();
        let endpoint = Endpoint::of(|name| &environment[name]);
        let request = endpoint.prepare("Encrypt")?;
        let mut encrypt = endpoint.repeating(&request);
        (0..ROUNDS).try_for_each(|_| self.step("KMS Encrypt", &mut encrypt))
    }

    fn kmip(&mut self) -> Result<(), String> {
        let _gateway = self.gateway("kmip", "STRONGROOM_KMIP")?;
        let script = kmip::script("bench_rounds.py", self.programs, &self.environment);
        let mut client = RoundProcess::start(script.arg("1").into_command())?;
        (0..ROUNDS).try_for_each(|_| self.step("KMIP Get", || client.round().map(drop)))
    }

    /// Starts a gateway on this side of the link, and puts its address into `variable`.
    fn gateway(&mut self, command: &str, variable: &str) -> Result<ByHand, String> {
        let address = format!("127.0.0.1:{}", free_port());
        let gateway =
            program_at(&self.programs.join("strongroom")).args([command, "--listen", &address]);
        self.environment.insert(variable.to_owned(), address.clone());
        kms::start(
            self.environment.iter().fold(gateway, |it, (name, value)| it.env(name, value)),
            &address,
        )
    }

    fn step<T, E: ToString>(
        &mut self,
        name: &'static str,
        call: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, String> {
        let begun = Instant::now();
        let (result, round_trips) = self.relay.count(call);
        let ms = begun.elapsed().as_secs_f64() * 1000.0;
        match self.steps.iter_mut().find(|step| step.name == name) {
            Some(step) => {
                step.round_trips.push(round_trips.into());
                step.ms.push(ms);
            }
            None => self.steps.push(StepSamples {
                name,
                round_trips: vec![round_trips.into()],
                ms: vec![ms],
            }),
        }
        result.map_err(|e| format!("{name}: {}", e.to_string()))
    }
}
