"""Debian's kernels and root file systems for guests. Each is fetched once from the machine's mirror, into $VM_CACHE.

Nothing is installed on this machine. Call these functions before `isolate`, which takes the network away.
"""

import fcntl
import hashlib
import lzma
import os
import re
import shutil
from pathlib import Path

from harness import run

CACHE = Path(os.environ["VM_CACHE"])
KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
SYSTEMD = ["systemd", "systemd-sysv", "dbus", "sudo", "adduser", "dmsetup", "openssl"]


def mirror():
    """The first of this machine's apt sources that has Debian's base packages."""
    sources = re.findall(r"\| (\S+) [a-z]+/main ", run("apt-cache", "madison", "base-files"))
    assert sources, "apt knows no mirror of Debian: run apt-get update"
    return sources[0]


def cached(name, make):
    """The directory that `make(directory)` fills. Tests that run at once share it."""
    CACHE.mkdir(exist_ok=True)
    directory, partial = CACHE / name, CACHE / f"{name}.partial"
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir()
            make(partial)
            partial.rename(directory)
    return directory


class Kernel:
    """The current cloud kernel of a suite, such as `bookworm` or `trixie-backports`."""

    def __init__(self, suite):
        self.directory = cached(f"kernel-{suite}", lambda directory: self._unpack(suite, directory))
        [self.image] = self.directory.rglob("vmlinuz*")

    @staticmethod
    def _unpack(suite, directory):
        state = directory / "apt"
        (state / "lists/partial").mkdir(parents=True)
        (state / "sources.list").write_text(f"deb [arch=amd64 signed-by={KEYRING}] {mirror()} {suite} main\n")
        # The machine's hooks would refresh its own caches.
        (state / "apt.conf").write_text(f"""
            Dir::State "{state}"; Dir::State::status "/dev/null"; Dir::Cache "{state}"; APT::Sandbox::User "root";
            Dir::Etc::SourceList "{state}/sources.list"; Dir::Etc::SourceParts "{state}/lists/partial";
            Acquire::Languages "none"; Acquire::IndexTargets::deb::DEP-11::DefaultEnabled "false";
            #clear APT::Update::Post-Invoke;
            #clear APT::Update::Post-Invoke-Success;
            """)
        apt = lambda program, *arguments: run(program, "-c", state / "apt.conf", *arguments, cwd=state)
        parts_of = lambda package: re.findall(r"Depends: (linux-(?:image|base|binary|modules)-\d\S+)", apt("apt-cache", "depends", package))
        apt("apt-get", "update", "--error-on=any")
        # Newer suites have the kernel, its modules and their lists in packages of their own.
        [image] = parts_of("linux-image-cloud-amd64")
        apt("apt-get", "download", image, *parts_of(image))
        for package in state.glob("*.deb"):
            run("dpkg-deb", "--extract", package, directory)
        shutil.rmtree(state)

    def modules(self, names):
        """{name: contents} of these modules and of those that they need, in the order of loading, without built-in ones."""
        name_of = lambda path: Path(path).name.partition(".ko")[0].replace("-", "_")
        files = {name_of(path): path for path in self.directory.rglob("*.ko*")}
        built_in = {name_of(line) for listing in self.directory.rglob("modules.builtin") for line in listing.read_text().split()}
        found = {}

        def add(name):
            if name not in found and name not in built_in:
                contents = files[name].read_bytes()
                contents = lzma.decompress(contents) if files[name].suffix == ".xz" else contents
                for needed in re.findall(r"[\w-]+", re.search(rb"\0depends=([^\0]*)", contents)[1].decode()):
                    add(name_of(needed))
                found[name] = contents

        for name in names:
            add(name)
        return found


def system(suite, *packages):
    """The root directory of a small Debian with systemd, apt and these packages."""
    packages = ",".join([*SYSTEMD, *packages])
    # Its mounts end with the namespace, also after a failure.
    make = lambda root: run("unshare", "--mount", "mmdebstrap", "--mode=root", "--variant=apt", f"--keyring={KEYRING}",
                            f"--include={packages}", suite, root, mirror())
    return cached(f"system-{suite}-{hashlib.sha256(packages.encode()).hexdigest()[:8]}", make)
