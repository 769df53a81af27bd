//! Debian's kernels, systemd and a kubelet in machines that qemu emulates, by the scripts in `tests/clients/vm`.

use strongroom_tests::{
    Program, conda, moto_server, path_with, program, program_at, release, scenario, servers_python,
};

use crate::helm_chart::PACKAGES;
use crate::packages::{IMAGE, made};
use crate::released::released_program;

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn ordinary_user_signs_on_linux_6_1() {
    script(program("python3"), "minimal").passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn ordinary_user_signs_on_debian_12_with_a_slow_disk() {
    script(program("python3"), "slow_disk").passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn units_work_on_debian_12_with_the_kernel_of_debian_11() {
    with_package("packaged_units").args(["bullseye", "bookworm"]).passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn units_work_on_debian_12_with_its_own_kernel() {
    with_package("packaged_units").args(["bookworm", "bookworm"]).passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn units_work_on_debian_13_after_an_upgrade_from_0_3_0() {
    let Some(old) = released_program("0.3.0") else { return };
    with_package("packaged_units").args(["trixie", "trixie"]).env("RELEASED_PROGRAM", old).passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn units_work_on_debian_13_with_the_kernel_of_its_backports() {
    with_package("packaged_units").args(["trixie-backports", "trixie"]).passes();
}

#[test]
#[ignore = "a long form that needs micromamba, and root for namespaces: cargo xtask test --full --system"]
fn chart_and_example_application_run_on_a_kubelet() {
    let packages = [PACKAGES.as_slice(), &["kubernetes-node=1.34.3"]].concat();
    let kubelet = conda("kubernetes-node-1.34.3", &packages).join("bin/kubelet");
    script(program("python3"), "kubernetes_node")
        .env("PATH", path_with(&[release().join("strongroom"), kubelet]))
        .env("IMAGE", made(IMAGE))
        .passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn disk_sealed_to_a_tpm_has_no_keys_under_bios() {
    with_package("stolen_disk").arg("bios").passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn disk_sealed_to_a_tpm_has_no_keys_under_uefi() {
    with_package("stolen_disk").arg("uefi").passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn three_servers_survive_a_hanging_nfs_server_and_changed_tpms() {
    with_package("shared_storage").passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn appliance_gets_its_address_and_shuts_down() {
    with_appliance("appliance_machine").passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn appliance_gives_no_key_to_another_machine_image_or_volume() {
    with_appliance("appliance_guards").passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn appliances_survive_power_cut_upgrade_and_site_loss() {
    // 0.5.0 relies on a layout of `target` that cargo 1.100 no longer has.
    let rust = conda("rust-1.94.0", &["rust=1.94.0"]);
    with_appliance("appliance_cluster")
        .env("S3", moto_server())
        .env("RELEASED_RUST", rust)
        .passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn appliance_signs_with_each_emulated_disk_and_card() {
    with_appliance("appliance_devices").env("S3", moto_server()).passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn appliance_speed_is_measured_beside_an_ordinary_server() {
    with_appliance("appliance_speed").env("S3", moto_server()).passes();
}

/// The appliance's init is not among the product's files. With `strongroom` beside it, nothing is compiled twice.
fn with_appliance(name: &str) -> Program {
    let build = "build --release --locked -p strongroom -p strongroom-appliance-init";
    program("cargo").args(build.split(' ')).dir(&release().join("../..")).ok();
    script(program_at(&servers_python()), name)
}

fn with_package(name: &str) -> Program {
    script(program_at(&servers_python()), name).env("PACKAGE", made(".deb"))
}

fn script(python: Program, name: &str) -> Program {
    // Not below `kept`, whose files go to an ordinary user: those of a guest's system must keep their owners.
    scenario(python, &format!("vm/{name}"))
        .env("VM_CACHE", release().with_file_name("virtual-machines"))
}
