//! Programs that reach the HSMs only through HAProxy: a firewall drops what they send to the HSMs' own addresses.

use std::path::PathBuf;

use serde_json::{Value, json};
use strongroom_tests::{
    Load, Network, Program, Region, TlsServer, kill_hard, logged_in, program, signal,
};

const ROUND_ROBIN: u16 = 3001;
/// All connections of one client go to one HSM.
const STICKY: u16 = 3002;

#[test]
#[ignore = "a long form that needs root for a network namespace: cargo xtask test --full --system"]
fn behind_a_load_balancer_calls_fail_over_and_every_audit_log_is_exported() {
    let network = Network::of_its_own();
    let region = Region::cluster("balancer", 3);
    let _haproxy = haproxy(&region);
    for hsm in 0..3 {
        network.cut_clients(&region.address_of(hsm));
    }

    let exported = export(&region, ROUND_ROBIN).text();
    assert!((0..3).all(|hsm| exported.contains(&region.id_of(hsm))), "{exported}");
    let refused = export(&region, STICKY).fails();
    assert_eq!(refused.matches("not by source address").count(), 2, "{refused}");

    let module = logged_in(&config(&region, ROUND_ROBIN), region.variable("CLOUDHSM_PIN"));
    let report = Load::on(&module).run(|load| {
        let process = region.process_of(region.leader());
        signal(process, "-STOP");
        load.everybody_goes_on();
        signal(process, "-CONT");
        region.wait_until("the HSM is back", |hsms| hsms.iter().all(|hsm| hsm["cut-off"] == false));
        kill_hard(region.process_of(region.leader()));
    });
    report.assert_nobody_noticed();
    module.finalize().expect("C_Finalize");
}

/// Without health checks, so that it goes on sending connections to an HSM that has failed.
fn haproxy(region: &Region) -> TlsServer {
    let servers: String = (0..3)
        .map(|hsm| format!("  server hsm{hsm} {}:2223 source 127.0.0.2\n", region.address_of(hsm)))
        .collect();
    let settings = format!(
        "defaults\n  mode tcp\n  timeout connect 5s\n  timeout client 1h\n  timeout server 1h\n\
         listen sticky\n  bind 127.0.0.1:{STICKY}\n  balance source\n{servers}\
         listen spread\n  bind 127.0.0.1:{ROUND_ROBIN}\n  balance roundrobin\n{servers}"
    );
    let settings = region.scratch.write("haproxy.cfg", settings);
    let mut command = program("haproxy").args(["-db", "-f"]).arg(settings).into_command();
    TlsServer::listening(&mut command, ROUND_ROBIN, &region.scratch.file("haproxy.log"))
}

/// A configuration that names only the balancer.
fn config(region: &Region, port: u16) -> PathBuf {
    let patient = std::fs::read(region.patient_config()).expect("a configuration");
    let mut config: Value = serde_json::from_slice(&patient).expect("an object");
    config["clusters"][0]["cluster"]["servers"] = json!([{"hostname": "127.0.0.1", "port": port}]);
    region.scratch.write(&format!("balancer-{port}.json"), config.to_string())
}

fn export(region: &Region, port: u16) -> Program {
    program("strongroom")
        .args(["audit", "export", "--dir"])
        .arg(region.scratch.file("no-region"))
        .arg("--out")
        .arg(region.scratch.file(&format!("audit-{port}")))
        .env("STRONGROOM_CONFIG", config(region, port))
        .env("CLOUDHSM_ROLE", "admin")
        .env("CLOUDHSM_PIN", format!("admin:{}", region.admin_password()))
}
