//! `up --foreground` as systemd runs it, where `/proc` hides the HSMs' processes.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use strongroom_tests::{ByHand, Program, Region, hsm_process, kill_hard, program, release, stop};

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn the_service_outlives_an_upgrade_and_ends_the_upgraded_hsms() {
    let (region, mut service) = upgraded_service("service");
    stop(service.0.id());
    assert!(service.0.wait().expect("its end").success());
    assert_eq!(hsm_process(&region.dir()), None);
}

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn the_service_fails_when_its_upgraded_hsms_die_so_that_it_is_restarted() {
    let (region, mut service) = upgraded_service("service-fails");
    kill_hard(region.process());
    assert_eq!(service.0.wait().expect("its end").code(), Some(1));
}

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn the_service_keeps_two_hsms_running_when_the_third_does_not_start() {
    let region = Region::cluster("service-stays", 3);
    let third = region.dir().join("hsms").join(region.id_of(2));
    region.strongroom("down").ok();
    std::fs::remove_file(third.join("seal.key")).expect("its seal");
    let mut service = service_that_says(&region, "The HSMs that have started");
    region.make_key("meanwhile").ok();
    stop(service.0.id());
    assert!(service.0.wait().expect("its end").success());
}

fn service_that_says(region: &Region, message: &str) -> ByHand {
    let mut up = strongroom(region, "up").arg("--foreground").into_command();
    let mut service =
        ByHand(up.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("the service"));
    let mut lines =
        BufReader::new(service.0.stdout.as_mut().expect("a pipe")).lines().map_while(Result::ok);
    lines.find(|line| line.starts_with(message)).expect(message);
    service
}

fn upgraded_service(name: &str) -> (Region, ByHand) {
    let region = Region::up(name);
    region.strongroom("down").ok();
    let service = service_that_says(&region, "Ready");
    let before = region.process();
    as_service().args(["test", "-e", &format!("/proc/{before}")]).fails();
    strongroom(&region, "upgrade").ok();
    assert_ne!(region.process(), before);
    (region, service)
}

fn strongroom(region: &Region, command: &str) -> Program {
    as_service().arg(release().join("strongroom")).args([command, "--dir"]).arg(region.dir())
}

fn as_service() -> Program {
    program(concat!(env!("CARGO_MANIFEST_DIR"), "/clients/as-service.sh"))
}
