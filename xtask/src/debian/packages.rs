//! Which packages are needed, and for what.

/// A package's name, and what it is needed for.
pub(crate) type Package = (&'static str, &'static str);

/// Client tools that work unpacked in any folder.
pub(super) const CLIENTS: &[Package] = &[
    ("opensc", "pkcs11-tool"),
    ("openssl", "everything that is checked outside the HSM"),
    ("libengine-pkcs11-openssl", "openssl req with a key in the HSM"),
    ("curl", "a TLS client with its key in the HSM"),
    ("openssh-client", "ssh and ssh-keygen with a key in the HSM"),
    ("softhsm2", "a store to import"),
    ("gnutls-bin", "p11tool and certtool with keys in the token"),
    ("libnss3-tools", "modutil, certutil and cmsutil with keys in the token"),
    ("gnupg-pkcs11-scd", "GnuPG's way to the token"),
    ("osslsigncode", "Windows programs signed by a key in the HSM"),
    ("fsverity", "files signed by a key in the HSM"),
    ("libhsm-bin", "OpenDNSSEC's test of an HSM"),
    ("libp11-kit-dev", "a pkcs11.h to compile C programs with"),
    ("libssl-dev", "OpenSSL's headers, for the same"),
    ("jq", "the commands of the manual"),
    ("gdb", "a dump of a client's memory, searched for secrets"),
    ("binutils", "strings and nm"),
    ("procps", "kill"),
    ("xz-utils", "the stored data of releases"),
    ("prometheus", "promtool, which checks the metrics and the alert rules"),
    ("systemd", "the services of the Debian package, checked"),
];

/// The linter of shell scripts.
pub(crate) const SHELLCHECK: &[Package] = &[("shellcheck", "the lints of shell scripts")];

/// Daemons and other packages that only `--system` uses.
pub(super) const SYSTEM: &[Package] = &[
    ("nginx-light", "a TLS server with its key in the HSM"),
    ("apache2-bin", "another one"),
    ("haproxy", "a server that changes its root folder"),
    ("postfix", "one whose processes have no variables"),
    ("dovecot-imapd", "one that starts a process for each connection"),
    ("stunnel4", "one that asks OpenSSL for providers of its own choice"),
    ("openssh-server", "a local sshd to log in to"),
    ("p11-kit", "our module behind a process border"),
    ("gnupg", "OpenPGP signatures by a key in the token"),
    ("pdns-server", "DNSSEC with keys in the HSM"),
    ("pdns-backend-bind", "its zones, out of files"),
    ("knot", "DNSSEC with another server"),
    ("bind9-dnsutils", "delv, which checks what these servers sign"),
    ("postgresql", "a region's state in it, and its TLS with a key in the HSM"),
    ("iproute2", "network namespaces of the tests"),
    ("nftables", "partitions between HSMs"),
    ("swtpm", "a TPM for seals"),
    ("tpm2-tools", "opens those seals independently"),
    ("python3-cryptography", "an audit log verified apart from Strongroom"),
    ("chromium-headless-shell", "the console in a browser"),
    ("ovmf", "UEFI for a virtual machine"),
    ("qemu-system-x86", "Debian's kernels in a virtual machine"),
    ("busybox-static", "its first programs"),
    ("e2fsprogs", "its disks"),
    ("valgrind", "branches and addresses that depend on secrets"),
    ("protobuf-compiler", "protoc, which reads the published messages"),
];

/// Extra packages for `--system --full`.
pub(super) const LONG_FORMS: &[Package] = &[
    ("podman", "the container image in an engine"),
    ("slirp4netns", "its network"),
    ("netavark", "a network of Podman's for Compose"),
    ("iptables", "that network's rules"),
    ("aardvark-dns", "the names on it"),
    ("debootstrap", "a clean Debian to install the package in"),
    ("mmdebstrap", "one for a virtual machine"),
    ("gcc-12", "the build of the FIPS module"),
    ("php-cli", "a program on the API"),
    ("php-async-aws-core", "its SDK"),
    ("radosgw", "a KMIP client"),
    ("ceph-mon", "its cluster"),
    ("ceph-osd", "the same"),
    ("wine", "programs for Windows"),
    ("wine64", "the same"),
    ("virtinst", "the appliance's recipe for libvirt"),
    ("libvirt-daemon", "the same"),
    ("libvirt-daemon-driver-qemu", "the same"),
    ("libvirt-clients", "the same"),
    ("swtpm-tools", "the same"),
    // Not qemu-user-static, which registers itself with the machine's kernel.
    ("qemu-user", "programs for arm64"),
];

/// Packages for `cargo xtask dist --all`.
pub(crate) const FOR_ALL_PLATFORMS: &[Package] = &[("rpm", "packages for RHEL")];

/// Packages to build the key storage provider.
pub(crate) const FOR_WINDOWS: &[Package] = &[
    ("gcc-mingw-w64-x86-64", "the C compiler for Windows"),
    ("rustc-web", "a compiler that has its library's source, to build that for Windows"),
    ("rust-web-src", "that source"),
];

/// Packages that the benchmarks use.
pub(crate) const BENCHMARKS: &[Package] = &[
    ("opensc", "pkcs11-tool"),
    ("openssl", "keys and certificates for the peers"),
    ("softhsm2", "the peer in the same process"),
    ("p11-kit", "the peer with a process border"),
    ("nginx-light", "`bench tls`"),
    ("knot", "`bench programs`"),
    ("iproute2", "`bench cluster-firewall` and `bench lambda`"),
    ("nftables", "the same"),
    ("jq", "`bench lambda`"),
    ("libp11-kit-dev", "the same"),
    ("libssl-dev", "the same"),
];
