//! The packages of `cargo xtask dist --all`: two architectures, glibc 2.28, RPMs and the client alone.

use std::path::{Path, PathBuf};

use strongroom_tests::{Scratch, program, release, servers_scenario, unused_address};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Each architecture as RPM, Debian and `readelf` name it.
const ARCHITECTURES: [(&str, &str, &str); 2] =
    [("x86_64", "amd64", "X86-64"), ("aarch64", "arm64", "AArch64")];

fn packages() -> PathBuf {
    release().join("../dist-all").canonicalize().expect("cargo xtask dist --all")
}

/// Runs a script in a scratch folder, with the packages' folder in `$P` and their version in `$V`.
fn bash(scratch: &Scratch, script: &str) -> strongroom_tests::Program {
    let bash = program("bash").args(["-euxo", "pipefail", "-c", script]).dir(scratch.path());
    // Debian's rpm keeps a database in the home folder.
    bash.env("P", packages()).env("V", VERSION).env("HOME", scratch.path())
}

#[test]
#[ignore = "a long form that builds for two architectures: cargo xtask test --full --system"]
fn each_format_has_the_same_files_for_its_architecture_and_a_checksum() {
    let checked = program("sha256sum").args(["--check", "SHA256SUMS"]).dir(&packages()).text();
    let files = std::fs::read_dir(packages()).expect("a folder").count();
    assert_eq!(checked.lines().count(), files - 1, "{checked}");
    let script = r#"
        deb=$P/${NAME}_${V}_$DEBIAN.deb rpm=$P/$NAME-$V-1.$RPM.rpm
        dpkg-deb --extract $deb deb
        tar -xzf $P/$NAME-$V-linux-$RPM.tar.gz
        diff -r --no-dereference deb/usr $NAME-$V
        # An empty root has no shell for the scripts, and none of the dependencies.
        rpm --root $PWD/rpm --install --nodeps --noscripts --ignorearch $rpm
        [ $NAME != strongroom ] || mv rpm/usr/share/zsh/{site-functions,vendor-completions}
        diff -r --no-dereference deb/usr/bin rpm/usr/bin
        diff -r --no-dereference deb/usr/share rpm/usr/share
        diff -r --no-dereference deb/usr/lib/strongroom rpm/usr/lib/strongroom
        [ "$(dpkg-deb --field $deb Architecture) $(rpm -qp --qf '%{ARCH}' $rpm)" = "$DEBIAN $RPM" ]
        dpkg-deb --field $deb Depends | grep -F 'libc6 (>= 2.28)'
        rpm -qp --requires $rpm | grep -Fx 'glibc >= 2.28'
        for file in deb/usr/bin/cloudhsm-cli deb/usr/lib/strongroom/*.so; do
            readelf --file-header $file | grep "Machine:.*$MACHINE"
        done
    "#;
    for (rpm, debian, machine) in ARCHITECTURES {
        for name in ["strongroom", "strongroom-client"] {
            bash(&Scratch::new("formats"), script)
                .env("NAME", name)
                .env("RPM", rpm)
                .env("DEBIAN", debian)
                .env("MACHINE", machine)
                .ok();
        }
    }
}

#[test]
#[ignore = "a long form that builds for two architectures: cargo xtask test --full --system"]
fn the_rpm_makes_its_user_serves_the_client_rpm_and_keeps_the_keys_when_erased() {
    let script = r#"
        # The machine's programs and libraries stand in for RHEL's. Changes to them end with the namespace.
        for folder in etc usr var; do
            mkdir -p upper/$folder work/$folder
            mount -t overlay overlay -o lowerdir=/$folder,upperdir=upper/$folder,workdir=work/$folder /$folder
        done
        mount -t tmpfs tmpfs /run
        export PATH=/usr/sbin:/usr/bin:/sbin:/bin
        rpm() { command rpm --dbpath $PWD/database "$@"; }
        as() { setpriv --reuid strongroom --regid strongroom --clear-groups "$@"; }
        rpm --force-debian --install --nodeps $P/strongroom-$V-1.x86_64.rpm
        rpm --verify --nodeps strongroom
        test -e /usr/lib/systemd/system/strongroom-server.service
        install -d -m 0700 -o strongroom -g strongroom /var/lib/strongroom
        (cd /; as strongroom up --hsms 1 --address $ADDRESS --dir /var/lib/strongroom) | grep 'Verified OK'
        eval "$(cd /; as strongroom env --dir /var/lib/strongroom)"
        client=$P/strongroom-client-$V-1.x86_64.rpm
        (rpm --force-debian --install --test $client 2>&1 || true) | grep 'strongroom conflicts with strongroom-client'

        # The HSM goes on running without its package.
        rpm --force-debian --erase strongroom
        test ! -e /usr/lib/strongroom -a -e /var/lib/strongroom/region.json
        rpm --force-debian --install --nodeps $client
        test ! -e /usr/bin/strongroom -a ! -e /usr/lib/systemd/system/strongroom.service
        cloudhsm-cli key list | grep example-p-256
        configure-pkcs11 --help
        pkcs11-tool --module /usr/lib/strongroom/libstrongroom_pkcs11.so --login --pin $CLOUDHSM_PIN -O | grep 'Private Key'
    "#;
    // Its mounts and processes end with it.
    let unshare = r#"exec unshare --mount --pid --fork --kill-child --mount-proc bash -euxo pipefail -c "$0""#;
    bash(&Scratch::new("rpm"), unshare).arg(script).env("ADDRESS", unused_address()).ok();
}

#[test]
#[ignore = "a long form that builds for two architectures: cargo xtask test --full --system"]
fn an_engine_takes_each_architecture_from_the_image_index() {
    let script = r#"
        podman() { command podman --root $PWD/store --runroot $PWD/run --storage-driver vfs --events-backend none "$@"; }
        image=$(podman pull --quiet --arch $DEBIAN oci-archive:$P/strongroom-$V-image.tar)
        [ "$(podman image inspect --format '{{.Architecture}}' $image)" = $DEBIAN ]
        readelf --file-header store/vfs/dir/*/usr/bin/strongroom | grep "Machine:.*$MACHINE"
    "#;
    for (_, debian, machine) in ARCHITECTURES {
        bash(&Scratch::new("index"), script).env("DEBIAN", debian).env("MACHINE", machine).ok();
    }
}

#[test]
#[ignore = "a long form that builds for two architectures: cargo xtask test --full --system"]
fn the_jar_loads_the_library_of_the_jvms_architecture() {
    let scratch = Scratch::new("jar");
    bash(&scratch, "tar -xzf $P/strongroom-client-$V-linux-aarch64.tar.gz --strip-components=1")
        .ok();
    let source = r#"class Load {
        public static void main(String[] arguments) throws Exception {
            System.setProperty("os.arch", arguments[0]);
            Class.forName("strongroom.jce.Native");
        }
    }"#;
    let (source, jar) =
        (scratch.write("Load.java", source), Path::new("share/java/strongroom-jce.jar"));
    let load = |architecture: &str| {
        program("java").arg("-cp").arg(jar).arg(&source).arg(architecture).dir(scratch.path())
    };
    load("amd64").ok();
    // No JVM for Arm runs here. This one says which library it was given.
    let refused = load("aarch64").fails();
    assert!(refused.contains("can't load AARCH64"), "{refused}");
}

#[test]
#[ignore = "a long form that builds for two architectures: cargo xtask test --full --system"]
fn arm64_passes_its_self_tests_signs_and_serves_in_a_cluster_with_x86_64() {
    servers_scenario("arm64").env("PACKAGES", packages()).passes();
}
