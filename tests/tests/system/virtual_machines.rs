//! Debian's kernels, systemd and a kubelet in machines that qemu emulates, by the scripts in `tests/clients/vm`.

use std::path::Path;

use strongroom_tests::{Program, Scratch, program, release};

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn ordinary_user_signs_on_linux_6_1() {
    run(program("python3"), "minimal", |script| script);
}

/// Runs a script, and prints its steps and their times.
fn run(python: Program, name: &str, more: impl FnOnce(Program) -> Program) {
    let scratch = Scratch::new(name);
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("clients/vm/{name}.py"));
    let output = more(python.arg("-B").arg(script))
        .env("STRONGROOM", release().join("strongroom"))
        .env("WORK_DIR", scratch.path())
        // Not below `kept`, whose files go to an ordinary user: those of a guest's system must keep their owners.
        .env("VM_CACHE", release().with_file_name("virtual-machines"))
        .text();
    assert!(output.contains(&format!("{name}: done")), "{output}");
    println!("{output}");
}
