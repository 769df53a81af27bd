//! The Debian packages that the tests' foreign clients come from.

use std::process::{Command, Stdio};

use crate::run::{Result, answers, run};

/// Package, and what the tests do with it.
const PACKAGES: &[(&str, &str)] = &[
    ("opensc", "pkcs11-tool"),
    ("openssl", "everything that is checked outside the HSM"),
    ("libengine-pkcs11-openssl", "openssl req with a key in the HSM"),
    ("nginx-light", "a TLS server with its key in the HSM"),
    ("apache2-bin", "another one"),
    ("haproxy", "a server that changes its root folder"),
    ("postfix", "one whose processes have no variables"),
    ("dovecot-imapd", "one that starts a process for each connection"),
    ("stunnel4", "one that asks OpenSSL for providers of its own choice"),
    ("curl", "a TLS client with its key in the HSM"),
    ("openssh-client", "ssh and ssh-keygen with a key in the HSM"),
    ("openssh-server", "a local sshd to log in to"),
    ("softhsm2", "the peer of the benchmarks, and a store to import"),
    ("p11-kit", "the peer with a process border, and our module behind one"),
    ("gnutls-bin", "p11tool and certtool with keys in the token"),
    ("libnss3-tools", "modutil, certutil and cmsutil with keys in the token"),
    ("gnupg", "OpenPGP signatures by a key in the token"),
    ("gnupg-pkcs11-scd", "its way to the token"),
    ("osslsigncode", "Windows programs signed by a key in the HSM"),
    ("fsverity", "files signed by a key in the HSM"),
    ("pdns-server", "DNSSEC with keys in the HSM"),
    ("pdns-backend-bind", "its zones, out of files"),
    ("knot", "DNSSEC with another server"),
    ("libhsm-bin", "OpenDNSSEC's test of an HSM"),
    ("bind9-dnsutils", "delv, which checks what these servers sign"),
    (
        "openjdk-17-jdk-headless",
        "the JCE provider, and keytool and jarsigner with keys in the token",
    ),
    ("maven", "JUnit and Tomcat, from Maven Central"),
    ("libp11-kit-dev", "a pkcs11.h to compile C programs with"),
    ("libssl-dev", "OpenSSL's headers, for the same"),
    ("postgresql", "a region's state in it, and its TLS with a key in the HSM"),
    ("jq", "the commands of the manual"),
    ("iproute2", "network namespaces of the tests"),
    ("nftables", "partitions between HSMs"),
    ("gdb", "a dump of a client's memory, searched for secrets"),
    ("binutils", "strings and nm"),
    ("systemd", "the services of the Debian package, checked"),
    ("podman", "the container image in an engine"),
    ("slirp4netns", "its network"),
    ("swtpm", "a TPM for the passphrase that systemd-creds keeps"),
    ("tpm2-tools", "brings the libraries by which systemd-creds reaches it"),
    ("python3-cryptography", "an audit log verified apart from Strongroom"),
    ("python3-venv", "suites that others wrote in Python"),
    ("golang-go", "suites that others wrote in Go"),
    ("chromium-headless-shell", "the console in a browser"),
    ("nodejs", "a program on graphene-pk11"),
    ("npm", "graphene-pk11 and pkcs11js"),
];

/// Extra packages for the long forms.
const LONG_FORMS: &[(&str, &str)] = &[
    ("debootstrap", "a clean Debian to install the package in"),
    ("cmake", "the build of the FIPS module"),
    ("g++", "the same"),
    ("php-cli", "a program on the API"),
    ("php-async-aws-core", "its SDK"),
];

/// Packages to build and test the key storage provider.
const FOR_WINDOWS: &[(&str, &str)] = &[
    ("gcc-mingw-w64-x86-64", "the C compiler for Windows"),
    ("rustc-web", "a compiler that has its library's source, to build that for Windows"),
    ("rust-web-src", "that source"),
];

/// Packages to run it.
const WINE: &[(&str, &str)] = &[("wine", "programs for Windows"), ("wine64", "the same")];

/// Working programs that replace a package: a toolchain from elsewhere.
const INSTEAD: &[(&str, &[&str])] = &[
    ("golang-go", &["go", "version"]),
    ("nodejs", &["node", "--version"]),
    ("npm", &["npm", "--version"]),
    ("maven", &["mvn", "--version"]),
    ("python3-venv", &["python3", "-c", "import ensurepip, venv"]),
    ("python3-cryptography", &["python3", "-c", "import cryptography"]),
];

/// Installs missing packages if it may, and otherwise lists them and fails.
pub(crate) fn ensure(full: bool) -> Result {
    if full {
        install(&[PACKAGES, LONG_FORMS, FOR_WINDOWS, WINE].concat())
    } else {
        install(PACKAGES)
    }
}

/// The same for the Windows build.
pub(crate) fn ensure_for_windows() -> Result {
    install(FOR_WINDOWS)
}

fn install(packages: &[(&str, &str)]) -> Result {
    let missing: Vec<&str> =
        packages.iter().map(|(name, _)| *name).filter(|name| !installed(name)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let hint = format!("apt-get install --no-install-recommends {}", missing.join(" "));
    if !is_root() {
        let uses: Vec<String> = packages
            .iter()
            .filter(|(name, _)| missing.contains(name))
            .map(|(name, usage)| format!("  {name}: {usage}"))
            .collect();
        return Err(format!(
            "Debian packages are needed that are not installed:\n{}\nas root: {hint}",
            uses.join("\n")
        ));
    }
    run(Command::new("apt-get").args(["-q", "update"]))?;
    run(Command::new("apt-get")
        .args(["-q", "-y", "--no-install-recommends", "install"])
        .args(&missing)
        .env("DEBIAN_FRONTEND", "noninteractive"))
    .map_err(|e| format!("{e}\ntry by hand: {hint}"))
}

fn installed(package: &str) -> bool {
    let instead = INSTEAD.iter().find(|(name, _)| *name == package);
    if instead.is_some_and(|(_, command)| answers(command[0], &command[1..])) {
        return true;
    }
    Command::new("dpkg-query")
        .args(["-W", "-f", "${db:Status-Status}", package])
        .stderr(Stdio::null())
        .output()
        .is_ok_and(|o| o.status.success() && o.stdout == b"installed")
}

fn is_root() -> bool {
    Command::new("id").arg("-u").output().is_ok_and(|o| o.stdout.trim_ascii() == b"0")
}
