//! The Helm chart against Kubernetes' control plane, by the scripts in `tests/clients/kubernetes`.

use strongroom_tests::{
    Program, conda, moto_server, path_with, program_at, release, scenario, servers_python,
};

pub(crate) const PACKAGES: [&str; 5] = [
    "kubernetes-server=1.34.3",
    "kubernetes-client=1.34.3",
    "kubernetes-helm=4.2.0",
    "coredns=1.8.4",
    "etcd",
];

fn script(name: &str) -> Program {
    let helm = conda("kubernetes-1.34.3", &PACKAGES).join("bin/helm");
    scenario(program_at(&servers_python()), &format!("kubernetes/{name}"))
        .env("PATH", path_with(&[release().join("strongroom"), helm]))
}

#[test]
#[ignore = "a long form that needs micromamba, and root for namespaces: cargo xtask test --full --system"]
fn chart_refuses_mistakes_passes_pod_security_and_keeps_its_token() {
    script("chart").env("VERSION", env!("CARGO_PKG_VERSION")).passes();
}

#[test]
#[ignore = "a long form that needs micromamba, and root for namespaces: cargo xtask test --full --system"]
fn pods_become_a_cluster_that_survives_upgrades_and_new_addresses() {
    script("cluster").env("S3", moto_server()).passes();
}
