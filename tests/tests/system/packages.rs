//! The Debian package and the archive, as somebody gets them: unpacked, installed, used.

use std::path::{Path, PathBuf};

use serde_json::Value;
use strongroom_tests::{
    LocalToken, Network, Program, Scratch, debian_file, kept, message, program, program_at,
    python_with, release, scenario, servers_scenario, unused_address, wait_until,
};

/// The end of the container image's name.
pub(crate) const IMAGE: &str =
    if cfg!(target_arch = "aarch64") { "-image-arm64.tar" } else { "-image-amd64.tar" };

/// The end of the Lambda layer's name.
const LAYER: &str =
    if cfg!(target_arch = "aarch64") { "-lambda-aarch64.zip" } else { "-lambda-x86_64.zip" };

/// The highest allowed score of `systemd-analyze security`, in tenths: 100 is a service without any fence.
const EXPOSURE_MAX: &str = "20";

/// A file of `cargo xtask dist`, by the end of its name.
pub(crate) fn made(end: &str) -> PathBuf {
    let folder = release().join("../dist");
    let entries = std::fs::read_dir(&folder).into_iter().flatten().flatten();
    let mut found = entries.map(|entry| entry.path());
    let found = found.find(|path| path.to_string_lossy().ends_with(end));
    let found = found.unwrap_or_else(|| panic!("{}: no {end}: cargo xtask dist", folder.display()));
    found.canonicalize().expect("a file")
}

/// A program of a tree, not the one of the same name in `target/release`.
fn packed(tree: &Path, name: &str) -> Program {
    program(&tree.join("bin").join(name).display().to_string())
}

#[test]
fn what_is_unpacked_runs_a_region_wherever_it_lies() {
    let scratch = Scratch::new("unpacked");
    let package = scratch.file("package");
    program("dpkg-deb").arg("--extract").arg(made(".deb")).arg(&package).ok();
    let archive = made(".tar.gz");
    program("tar").arg("-C").arg(scratch.path()).arg("-xzf").arg(&archive).ok();
    let archive = scratch.file(&format!("strongroom-{}", env!("CARGO_PKG_VERSION")));
    for (name, tree) in [("of-package", package.join("usr")), ("of-archive", archive)] {
        let dir = scratch.file(name);
        let output = packed(&tree, "strongroom")
            .args(["up", "--hsms", "1", "--address", &unused_address(), "--dir"])
            .arg(&dir)
            .text();
        let environment = packed(&tree, "strongroom").args(["env", "--dir"]).arg(&dir).text();
        let keys = packed(&tree, "cloudhsm-cli")
            .args(["key", "list"])
            .env("STRONGROOM_CONFIG", dir.join("client.json"))
            .env("CLOUDHSM_ROLE", "crypto-user")
            .env("CLOUDHSM_PIN", pin(&environment))
            .output();
        packed(&tree, "strongroom").args(["down", "--dir"]).arg(&dir).ok();
        assert!(output.contains(message("UP_HAS_SIGNED")), "{output}");
        let module = tree.join("lib/strongroom/libstrongroom_pkcs11.so");
        assert!(environment.contains(&module.display().to_string()), "{environment}");
        assert!(keys.status.success(), "{keys:?}");
        for file in [
            "lib/strongroom/cloudhsm.so",
            "lib/strongroom/libstrongroom_jce.so",
            "share/java/strongroom-jce.jar",
        ] {
            assert!(tree.join(file).exists(), "{name} lacks {file}");
        }
        assert_replaces_softhsm2(&tree);
        assert_man_pages(&tree);
        assert_completions(&tree);
    }
}

fn assert_replaces_softhsm2(tree: &Path) {
    let scratch = Scratch::new("softhsm2");
    let line = format!("directories.tokendir = {}", scratch.path().display());
    let conf = scratch.write("softhsm2.conf", line);
    let util = tree.join("lib/strongroom/softhsm2/softhsm2-util");
    program(util.to_str().expect("a path"))
        .args("--init-token --free --label packed --pin 1234 --so-pin 1234".split(' '))
        .env("SOFTHSM2_CONF", &conf)
        .ok();
    let registered = tree.join("share/strongroom/strongroom-softhsm2.module");
    let registered = std::fs::read_to_string(registered).expect("p11-kit's file");
    let module = registered.lines().find_map(|line| line.strip_prefix("module: /usr/"));
    let slots = program("pkcs11-tool")
        .args(["--list-slots", "--module"])
        .arg(tree.join(module.expect("a module")))
        .env("SOFTHSM2_CONF", &conf)
        .text();
    assert!(slots.contains("packed"), "{slots}");
}

fn assert_man_pages(tree: &Path) {
    for (page, word) in
        [("strongroom", "audit"), ("strongroom-up", "hsms"), ("strongroom-audit-export", "archive")]
    {
        let path = tree.join(format!("share/man/man1/{page}.1.gz"));
        let text = program("gzip").arg("-dc").arg(&path).text();
        assert!(text.contains(".TH ") && text.contains(word), "{page}: {text}");
        // RFC 1952, 2.3.1: a time here would make each build differ.
        assert_eq!(std::fs::read(&path).expect("a page")[4..8], [0; 4], "{page}");
    }
}

fn assert_completions(tree: &Path) {
    // Calls the registered function as bash does when you press Tab.
    let press_tab = r#"
        . "$0"
        [[ $(complete -p strongroom) =~ -F\ ([^ ]+) ]] || exit 1
        COMP_WORDS=(strongroom aud) COMP_CWORD=1 COMP_LINE='strongroom aud' COMP_POINT=14
        "${BASH_REMATCH[1]}" strongroom aud strongroom
        echo "${COMPREPLY[*]}"
    "#;
    let script = tree.join("share/bash-completion/completions/strongroom");
    assert_eq!(program("bash").args(["-c", press_tab]).arg(script).text(), "audit\n");
    for (file, registration) in [
        ("share/zsh/vendor-completions/_strongroom", "#compdef strongroom"),
        ("share/fish/vendor_completions.d/strongroom.fish", "complete -c strongroom"),
    ] {
        let script = std::fs::read_to_string(tree.join(file)).expect(file);
        assert!(script.contains(registration) && script.contains("audit"), "{file}");
    }
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn package_and_archive_carry_the_site() {
    let in_package = program("dpkg-deb").arg("--contents").arg(made(".deb")).text();
    let in_archive = program("tar").arg("-tzf").arg(made(".tar.gz")).text();
    for file in ["index.html", "searchindex", "docs/manual/production.html"] {
        let path = format!("share/doc/strongroom/html/{file}");
        assert!(in_package.contains(&path) && in_archive.contains(&path), "{path}");
    }
}

#[test]
#[ignore = "a long form that needs root for a network namespace: cargo xtask test --full --system"]
fn packaged_site_works_in_a_browser_without_a_network() {
    crate::console::script("manual_site").env("PACKAGE", made(".deb")).passes();
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn each_package_has_an_sbom_that_agrees_with_cargo_lock() {
    let scratch = Scratch::new("sbom");
    let unpack = "own() { tar -xO --wildcards '*/sbom.cdx.json' \"$@\"; }
        dpkg-deb --fsys-tarfile $1 | own > deb; own -f $2 > archive
        tar -xf $3; own -f $(ls -S blobs/sha256/* | head -1) > image
        python3 -m zipfile -e $4 layer";
    program("sh")
        .args(["-ec", unpack, "sh"])
        .args([".deb", ".tar.gz", IMAGE, LAYER].map(made))
        .dir(scratch.path())
        .ok();
    let python = python_with(
        &kept("cyclonedx-11.12.0"),
        &["cyclonedx-python-lib==11.14.0", "jsonschema==4.26.0"],
    );
    let check = |built: &str, sboms: &[&str]| {
        scenario(program_at(&python), "sbom")
            .arg(release().join(built))
            .args(sboms.iter().map(|name| scratch.file(name)))
            .passes();
    };
    check("strongroom", &["deb", "archive", "image"]);
    check("cloudhsm.so", &["layer/share/doc/strongroom/sbom.cdx.json"]);
}

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn functions_on_the_lambda_layer_sign_after_their_start_and_after_their_connections_died() {
    scenario(program("python3"), "lambda/run")
        .args([release().join("strongroom"), made(LAYER)])
        .arg("1")
        .ok();
}

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn the_commands_of_the_page_on_installing_work() {
    crate::manual::pages().arg("install").ok();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn production_page_takes_three_machines_from_empty_to_a_restore() {
    servers_scenario("production").env("PACKAGE", made(".deb")).passes();
}

#[test]
#[ignore = "a long form that needs root for namespaces: cargo xtask test --full --system"]
fn the_image_runs_in_podman() {
    crate::manual::pages().arg("containers").ok();
}

#[test]
#[ignore = "a long form that needs micromamba, and root for namespaces: cargo xtask test --full --system"]
fn compose_makes_a_cluster_of_three_servers_once() {
    let compose = strongroom_tests::conda("docker-compose", &["docker-compose"]);
    crate::manual::pages()
        .arg("containers")
        .env("COMPOSE", compose.join("bin/docker-compose"))
        .ok();
}

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn the_image_runs_a_server_on_a_group_volume_and_verifies_s3() {
    crate::containers::script("server")
        .env("IMAGE", made(IMAGE))
        .env("S3", strongroom_tests::moto_server())
        .passes();
}

/// One file is the product: copied alone, or made by `cargo install`, it has no libraries beside it.
#[test]
fn the_program_alone_runs_a_region_and_gives_programs_their_module() {
    let scratch = Scratch::new("alone");
    let alone = scratch.file("bin");
    std::fs::create_dir(&alone).expect("a folder");
    std::fs::copy(release().join("strongroom"), alone.join("strongroom")).expect("a copy");
    let strongroom = |command: &str| {
        let program = program(alone.join("strongroom").to_str().expect("a path"));
        program.args([command, "--dir"]).arg(scratch.file("region"))
    };
    let output = strongroom("up").args(["--address", &unused_address()]).text();
    let environment = strongroom("env").text();
    let listed = program("sh")
        .arg("-ec")
        .arg("eval \"$1\"; pkcs11-tool --module $STRONGROOM_PKCS11 --login --pin $CLOUDHSM_PIN -O")
        .args(["sh", &environment])
        .output();
    strongroom("down").ok();
    assert!(output.contains(message("UP_HAS_SIGNED")), "{output}");
    let module = scratch.file("region/lib/libstrongroom_pkcs11.so");
    assert!(environment.contains(&module.display().to_string()), "{environment}");
    assert!(String::from_utf8_lossy(&listed.stdout).contains("Private Key Object"), "{listed:?}");

    // In place of SoftHSM2 the module starts an HSM of its own, with the program that it came from.
    let token = LocalToken::fresh("alone");
    token
        .program(debian_file("/usr/bin/pkcs11-tool").to_str().expect("a path"))
        .env("PATH", "/usr/bin:/bin")
        .arg("--module")
        .arg(&module)
        .args(["--init-token", "--label", "alone", "--so-pin", "87654321"])
        .ok();
}

#[test]
#[ignore = "needs root for namespaces: cargo xtask test --system"]
fn the_image_is_a_region_with_known_users_for_programs_outside() {
    let _network = Network::of_its_own();
    let scratch = Scratch::new("image");
    let (layout, root) = (scratch.file("layout"), scratch.file("root"));
    for folder in [&layout, &root] {
        std::fs::create_dir(folder).expect("a folder");
    }
    program("tar").arg("-C").arg(&layout).arg("-xf").arg(made(IMAGE)).ok();
    // As an engine reads it: each blob by its digest.
    let blob = |described: &Value| {
        let digest = described["digest"].as_str().expect("a digest").strip_prefix("sha256:");
        let digest = digest.expect("SHA-256");
        let path = layout.join("blobs/sha256").join(digest);
        assert!(program("sha256sum").arg(&path).text().starts_with(digest));
        assert_eq!(described["size"], std::fs::metadata(&path).expect("a blob").len());
        path
    };
    let json = |path: &Path| -> Value {
        serde_json::from_slice(&std::fs::read(path).expect("a file")).expect("JSON")
    };
    let manifest = json(&blob(&json(&layout.join("index.json"))["manifests"][0]));
    let config = json(&blob(&manifest["config"]));
    for layer in manifest["layers"].as_array().expect("layers") {
        program("tar").arg("-C").arg(&root).arg("-xpzf").arg(blob(layer)).ok();
    }
    for folder in ["proc", "dev"] {
        std::fs::create_dir(root.join(folder)).expect("a folder");
    }
    // Every container engine adds these mounts. They exist only in the namespace of the program that is started.
    let start =
        r#"mount --rbind /proc "$0/proc"; mount --rbind /dev "$0/dev"; exec /usr/sbin/chroot "$@""#;
    let config = &config["config"];
    let words = |list: &Value| -> Vec<String> {
        let list = list.as_array().expect("a list").iter();
        list.map(|word| word.as_str().expect("a word").to_owned()).collect()
    };
    let user = config["User"].as_str().expect("a user");
    let enter = |arguments: &[String]| {
        let mut command = program("/usr/bin/unshare")
            .args(["--mount", "--propagation", "private", "/bin/sh", "-ec", start])
            .arg(&root)
            .arg(format!("--userspec={user}"))
            .arg(&root)
            .args(arguments);
        for variable in words(&config["Env"]) {
            let (name, value) = variable.split_once('=').expect("a variable");
            command = command.env(name, value);
        }
        command.env("STRONGROOM_TEST_CREDENTIALS", "1")
    };
    let mut region = enter(&words(&config["Entrypoint"])).into_command();
    let mut region = region.spawn().expect("the entry point");
    let health = words(&config["Healthcheck"]["Test"]);
    wait_until("the health check passes", || {
        assert!(region.try_wait().expect("a child").is_none(), "the entry point has ended");
        enter(&health[1..]).output().status.success()
    });

    // A program outside knows the published port, the owner's certificate, and the password of all tests.
    let client = scratch.file("client");
    std::fs::create_dir(&client).expect("a folder");
    program("configure-pkcs11")
        .args(["-a", "127.0.0.1", "--hsm-ca-cert"])
        .arg(root.join("region/customerCA.crt"))
        .env("STRONGROOM_CONFIG", client.join("client.json"))
        .ok();
    let listed = program("pkcs11-tool")
        .arg("--module")
        .arg(release().join("libstrongroom_pkcs11.so"))
        .args(["--login", "--pin", "crypto_user:test-password", "-O"])
        .env("STRONGROOM_CONFIG", client.join("client.json"))
        .output();
    program("kill").arg(region.id().to_string()).ok();
    let ended = region.wait().expect("a child");
    assert!(String::from_utf8_lossy(&listed.stdout).contains("Private Key Object"), "{listed:?}");
    assert!(ended.success(), "{ended}");
}

/// The value of `CLOUDHSM_PIN` in what `strongroom env` prints.
fn pin(environment: &str) -> &str {
    let line = environment.lines().find_map(|line| line.strip_prefix("export CLOUDHSM_PIN="));
    line.expect("a PIN").trim_matches('\'')
}

#[test]
fn the_services_are_fenced_in() {
    let scratch = Scratch::new("units");
    program("dpkg-deb").arg("--extract").arg(made(".deb")).arg(scratch.path()).ok();
    for unit in [
        "strongroom.service",
        "strongroom-control.service",
        "strongroom-host.service",
        "strongroom-kmip.service",
        "strongroom-kms.service",
        "strongroom-server.service",
    ] {
        let unit = scratch.file("usr/lib/systemd/system").join(unit);
        let text = std::fs::read_to_string(&unit).expect("a unit");
        assert!(text.contains("\nStartLimitIntervalSec=0\n"), "it must outlast a late database");
        program("systemd-analyze")
            .args(["security", "--no-pager", "--offline=true", "--threshold", EXPOSURE_MAX])
            .arg(unit)
            .ok();
    }
}

/// In a Debian that has nothing but its base: the package's dependencies are all that it needs.
#[test]
#[ignore = "a long form that needs root for debootstrap: cargo xtask test --full --system"]
fn the_package_installs_on_a_clean_debian_serves_as_its_own_user_and_goes() {
    let scratch = Scratch::new("debian");
    let root = scratch.file("root");
    program("debootstrap").args(["--variant=minbase", "bookworm"]).arg(&root).ok();
    std::fs::copy(made(".deb"), root.join("strongroom.deb")).expect("a copy");
    // Start it as the service would, since there is no systemd in there.
    let script = r#"
        dpkg --install /strongroom.deb
        test "$(dpkg-query -W -f '${db:Status-Abbrev}' strongroom)" = "ii "
        install -d -m 0700 -o strongroom -g strongroom /var/lib/strongroom
        as() { setpriv --reuid strongroom --regid strongroom --clear-groups "$@"; }
        as strongroom up --dir /var/lib/strongroom
        eval "$(as strongroom env --dir /var/lib/strongroom)"
        as cloudhsm-cli key list
        as strongroom down --dir /var/lib/strongroom
        dpkg --purge strongroom
        test ! -e /usr/bin/strongroom
        test -e /var/lib/strongroom/region.json
        echo all of it
    "#;
    // Namespaces of its own: its mounts and processes end with it.
    let output = program("unshare")
        .args(["--mount", "--net", "--pid", "--fork", "--kill-child", "sh", "-ec"])
        .arg("ip link set lo up; mount -t proc proc \"$0/proc\"; exec chroot \"$0\" sh -ec \"$1\"")
        .arg(&root)
        .arg(script)
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .text();
    assert!(output.ends_with("all of it\n"), "{output}");
}
