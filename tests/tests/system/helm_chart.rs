//! The Helm chart against Kubernetes' control plane, by the scripts in `tests/clients/kubernetes`.

use std::path::Path;

use strongroom_tests::{Program, Scratch, conda, moto_server, program, release};

use crate::kms::path_with;
use crate::servers::python;

pub(crate) const PACKAGES: [&str; 5] = [
    "kubernetes-server=1.34.3",
    "kubernetes-client=1.34.3",
    "kubernetes-helm=4.2.0",
    "coredns=1.8.4",
    "etcd",
];

fn run(name: &str, more: impl FnOnce(Program) -> Program) {
    let (scratch, programs) = (Scratch::new(name), conda("kubernetes-1.34.3", &PACKAGES));
    let clients = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/kubernetes");
    let strongroom = release().join("strongroom");
    let output = more(program(python().to_str().expect("a path")))
        .arg(clients.join(format!("{name}.py")))
        .env("PATH", path_with(&[strongroom.clone(), programs.join("bin/helm")]))
        .env("STRONGROOM", strongroom)
        .env("WORK_DIR", scratch.path())
        .text();
    assert!(output.contains(&format!("{name}: done")), "{output}");
}

#[test]
#[ignore = "a long form that needs micromamba, and root for namespaces: cargo xtask test --full --system"]
fn chart_refuses_mistakes_passes_pod_security_and_keeps_its_token() {
    run("chart", |script| script.env("VERSION", env!("CARGO_PKG_VERSION")));
}

#[test]
#[ignore = "a long form that needs micromamba, and root for namespaces: cargo xtask test --full --system"]
fn pods_become_a_cluster_that_survives_upgrades_and_new_addresses() {
    run("cluster", |script| script.env("S3", moto_server()));
}
