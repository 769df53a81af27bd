"""The appliance's whole file system, as a cpio archive. It has no shell and no other interpreter."""

import functools
import lzma
import os
import re
import stat
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from debian_packages import KERNEL, BuildError, output_of

LIBRARIES = "usr/lib/x86_64-linux-gnu"
LOADER = "ld-linux-x86-64.so.2"
# Init loads these, and then forbids all others. The kernel has the TPM built in. ext4 asks for crc32c only at run time.
MODULES = ["virtio_pci", "virtio_rng", "virtio_blk", "virtio_scsi", "sd_mod", "virtio_net", "button", "evdev",
           "aesni_intel", "sha256_ssse3", "xts", "authenc", "dm_integrity", "dm_crypt", "crc32c_generic", "ext4"]
# Init loads these only if the machine has a device for them.
DRIVERS = ["nvme", "ahci", "vmw_pvscsi", "e1000", "e1000e", "vmxnet3", "ena", "gve", "hv_storvsc", "hv_netvsc", "hv_utils"]
# Hyper-V's devices appear only after their bus's driver, when it is too late.
BUS_DRIVERS = {"hv_storvsc": "hv_vmbus", "hv_netvsc": "hv_vmbus", "hv_utils": "hv_vmbus"}
# Later kernels have these in their library.
OPTIONAL_MODULES = ["sha256_ssse3", "crc32c_generic"]
TEXT_FILES = {
    # crates/operations/appliance-init has this id too.
    "etc/passwd": "root:x:0:0::/:/nonexistent\nstrongroom:x:1000:1000::/data/server:/nonexistent\n",
    "etc/group": "root:x:0:\nstrongroom:x:1000:\n",
    "etc/hosts": "127.0.0.1 localhost\n::1 localhost\n",
    "etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
}
LINKS = {"lib": "usr/lib", f"lib64/{LOADER}": f"/{LIBRARIES}/{LOADER}", "etc/resolv.conf": "/run/resolv.conf"}
CONSOLE_DEVICE = (5, 1)


class CpioArchive:
    """In the format "newc". Entries are sorted, belong to root, and have the time 0."""

    def __init__(self) -> None:
        self.entries: dict[str, tuple[int, bytes]] = {}

    def add(self, path: str, contents: bytes = b"", mode: int = stat.S_IFREG | 0o644) -> None:
        for parent in PurePosixPath(path).parents[:-1]:
            self.entries[str(parent)] = (stat.S_IFDIR | 0o755, b"")
        self.entries[path] = (mode, contents)

    def encode(self) -> bytes:
        archive = bytearray()
        for inode, (path, (mode, contents)) in enumerate([*sorted(self.entries.items()), ("TRAILER!!!", (0, b""))], 1):
            name = path.encode() + b"\0"
            device = CONSOLE_DEVICE if stat.S_ISCHR(mode) else (0, 0)
            fields = [inode, mode, 0, 0, 1, 0, len(contents), 0, 0, *device, len(name), 0]
            for part in [b"070701" + b"".join(b"%08x" % field for field in fields) + name, contents]:
                archive += part
                archive += bytes(-len(archive) % 4)
        return bytes(archive)


def make(root: Path, programs: dict[str, Path], copyright_text: str, os_release: str) -> bytes:
    """`root` has the unpacked packages. `programs` are ours, by their paths in the image."""
    archive = CpioArchive()
    for directory in ["data", "proc", "run", "sys", "tmp"]:
        archive.add(directory, mode=stat.S_IFDIR | 0o755)
    archive.add("dev/console", mode=stat.S_IFCHR | 0o600)
    for path, text in (TEXT_FILES | {"etc/os-release": os_release}).items():
        archive.add(path, text.encode())
    for path, target in LINKS.items():
        archive.add(path, target.encode(), stat.S_IFLNK | 0o777)
    for path, file in programs.items():
        add_program(archive, root, path, file, 0o755)
    for path in ["usr/sbin/dmsetup", "usr/sbin/mke2fs"]:
        add_program(archive, root, path, packaged(root, path), 0o700)
    archive.add("etc/mke2fs.conf", packaged(root, "etc/mke2fs.conf").read_bytes())
    authorities = sorted(packaged(root, "usr/share/ca-certificates").rglob("*.crt"))
    archive.add("etc/ssl/certs/ca-certificates.crt", b"".join(file.read_bytes().rstrip() + b"\n" for file in authorities))
    for number, (name, module) in enumerate(modules(root).items()):
        archive.add(f"usr/lib/modules/{number:02}-{name}.ko", module.contents, stat.S_IFREG | 0o600)
        if module.devices:
            archive.add(f"usr/lib/modules/{number:02}-{name}.devices", "".join(f"{it}\n" for it in sorted(module.devices)).encode())
    archive.add("usr/share/doc/copyright", copyright_text.encode())
    return archive.encode()


def packaged(root: Path, path: str) -> Path:
    file = (root / path).resolve()
    if not file.exists() or not file.is_relative_to(root):
        raise BuildError(f"no package has /{path}: add the one that has it to the directory of packages")
    return file


def add_program(archive: CpioArchive, root: Path, path: str, file: Path, permissions: int) -> None:
    """Adds a program or library, and the libraries that it needs."""
    archive.add(path, file.read_bytes(), stat.S_IFREG | permissions)
    dynamic = output_of("readelf", "--dynamic", file, env={**os.environ, "LC_ALL": "C"})
    for name in re.findall(r"\(NEEDED\).*\[(.+)\]", dynamic):
        if (library := f"{LIBRARIES}/{name}") not in archive.entries:
            add_program(archive, root, library, packaged(root, library), 0o755)


@dataclass
class KernelModule:
    contents: bytes
    # Patterns of the devices that need it; none if it is always loaded.
    devices: set[str]


def modules(root: Path) -> dict[str, KernelModule]:
    """MODULES, DRIVERS and those that they need, in the order of loading, without built-in ones."""

    def name_of(path: str | Path) -> str:
        return Path(path).name.partition(".ko")[0].replace("-", "_")

    files = {name_of(path): path for path in root.rglob("*.ko*")}
    built_in = {name_of(line) for listing in root.rglob("modules.builtin") for line in listing.read_text().split()}
    found: dict[str, KernelModule] = {}

    @functools.cache
    def read(name: str) -> bytes:
        if name not in files:
            raise BuildError(f"the kernel has no module {name}: use Debian's {KERNEL}, with all of its packages")
        return lzma.decompress(files[name].read_bytes()) if files[name].suffix == ".xz" else files[name].read_bytes()

    def field(name: str, key: bytes) -> list[str]:
        return [it.decode() for it in re.findall(rb"(?<=\0)" + key + rb"=([^\0]+)", read(name))]

    def add(name: str, devices: set[str]) -> None:
        if name in built_in or (name in OPTIONAL_MODULES and name not in files):
            return
        for needed in filter(None, ",".join(field(name, b"depends")).split(",")):
            add(name_of(needed), devices)
        module = found.setdefault(name, KernelModule(read(name), set(devices)))
        if module.devices:
            module.devices |= devices

    for name in MODULES:
        add(name, set())
    for name in DRIVERS:
        if name not in built_in:
            add(name, set(field(BUS_DRIVERS.get(name, name), b"alias")))
    return found
