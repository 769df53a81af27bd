"""Packs the appliance from our two programs and a directory of Debian's packages. `cargo xtask dist --appliance` runs it.

The same programs and packages give the same bytes. It needs no root and no network.
"""

import argparse
import json
import os
import sys
import tempfile
from pathlib import Path
from urllib.parse import quote

import debian_packages
import disk
import initramfs
from debian_packages import BuildError, DebianPackage, output_of

KERNEL_OPTIONS = [
    "console=tty0", "console=ttyS0,115200", "quiet", "panic=10", "oops=panic",
    "lockdown=confidentiality", "module.sig_enforce=1", "debugfs=off", "nohibernate", "init_on_free=1",
    # No keyboard, and no SysRq on the serial line.
    "i8042.nokbd", "i8042.noaux", "sysctl.kernel.sysrq=0",
    # Init prints through the kernel's log, which would otherwise drop most of its lines.
    "printk.devkmsg=on",
    # A busy hypervisor can miss the timer's first interrupts, which the kernel takes for broken hardware.
    "no_timer_check",
]
QCOW2_BYTES = 32 << 30


def kernel_image(root: Path, archive: bytes, os_release: str, zstd_level: int) -> bytes:
    """The unified kernel image: systemd's stub, the kernel, its command line and the initramfs."""
    kernels = list(root.rglob("vmlinuz*"))
    if len(kernels) != 1:
        raise BuildError(f"the packages have {len(kernels)} kernels: give exactly one")
    (root / "initramfs").write_bytes(archive)
    (root / "os-release").write_text(os_release)
    libraries = root / initramfs.LIBRARIES
    output_of(libraries / initramfs.LOADER, "--library-path", libraries, initramfs.packaged(root, "usr/bin/zstd"),
              f"-{zstd_level}", "-T0", "--long=23", root / "initramfs", env={})
    output_of(
        sys.executable, "-B", initramfs.packaged(root, "usr/bin/ukify"), "build", "--config=/dev/null", "--efi-arch=x64",
        f"--stub={initramfs.packaged(root, 'usr/lib/systemd/boot/efi/linuxx64.efi.stub')}", f"--linux={kernels[0]}",
        f"--uname={kernels[0].name.removeprefix('vmlinuz-')}", f"--initrd={root}/initramfs.zst",
        f"--cmdline={' '.join(KERNEL_OPTIONS)}", f"--os-release=@{root}/os-release", f"--output={root}/uki",
        env={"PATH": os.environ["PATH"], "PYTHONPATH": f"{root}/usr/lib/python3/dist-packages", "SOURCE_DATE_EPOCH": "0"})
    return (root / "uki").read_bytes()


def newest_time(root: Path) -> int:
    """When Debian made the newest of the unpacked packages. Unlike the time of the build, it is the same in each build."""
    return int(max(it.stat().st_mtime for it in root.glob("usr/share/doc/*/changelog*") if it.is_file()))


def copyright_of(root: Path, packages: list[DebianPackage]) -> str:
    text = ""
    for package in packages:
        if package.name not in debian_packages.TOOLS:
            text += f"\n{'=' * 80}\n{package.name} {package.version}, from Debian's source package {package.source}\n\n"
            text += initramfs.packaged(root, f"usr/share/doc/{package.name}/copyright").read_text("utf-8", "replace")
    return text


def bill_of_materials(crates: str, packages: list[DebianPackage]) -> str:
    """Adds the packages to the CycloneDX document of our crates."""
    document = json.loads(crates)
    product = next(it for it in document["dependencies"] if it["ref"] == document["metadata"]["component"]["bom-ref"])
    for package in packages:
        url = f"pkg:deb/debian/{quote(package.name)}@{quote(package.version, safe=':')}?arch={package.architecture}"
        is_tool = package.name in debian_packages.TOOLS
        document["components"].append({
            "type": "library", "bom-ref": url, "name": package.name, "version": package.version, "purl": url,
            "scope": "excluded" if is_tool else "required", "hashes": [{"alg": "SHA-256", "content": package.sha256}],
        })
        product["dependsOn"] += [] if is_tool else [url]
    return json.dumps(document, indent=1) + "\n"


def build(stem: Path, version: str, packages_directory: Path, programs: dict[str, Path], *, our_copyright: str = "",
          zstd_level: int = 12) -> list[DebianPackage]:
    """Writes STEM.img, STEM.qcow2 and STEM.copyright. `programs` are ours, by their paths in the image."""
    with tempfile.TemporaryDirectory() as temporary:
        root = Path(temporary).resolve()
        packages = debian_packages.unpack(packages_directory, root)
        os_release = f'ID=strongroom\nNAME="Strongroom appliance"\nVERSION_ID={version}\nPACKAGES_TIME={newest_time(root)}\n'
        stripped = {path: root / f"program-{number}" for number, path in enumerate(programs)}
        for path, file in programs.items():
            output_of("strip", "-o", stripped[path], file)
        copyright_text = our_copyright + copyright_of(root, packages)
        raw = disk.raw(kernel_image(root, initramfs.make(root, stripped, copyright_text, os_release), os_release, zstd_level))
    Path(f"{stem}.img").write_bytes(raw)
    Path(f"{stem}.qcow2").write_bytes(disk.qcow2(raw, QCOW2_BYTES))
    Path(f"{stem}.copyright").write_text(copyright_text, "utf-8")
    return packages


def our_programs(directory: Path) -> dict[str, Path]:
    return {"init": directory / "strongroom-appliance-init", "usr/bin/strongroom": directory / "strongroom"}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("stem", type=Path, help="the outputs' path without an ending")
    parser.add_argument("--version", required=True)
    parser.add_argument("--programs", type=Path, required=True, help="the directory with strongroom and its init")
    parser.add_argument("--packages", type=Path, required=True, help="the directory with the .deb files")
    parser.add_argument("--copyright", type=Path, required=True, help="the licences of our programs")
    parser.add_argument("--sbom", type=Path, required=True, help="their bill of materials, to which the packages are added")
    options = parser.parse_args()
    packages = build(options.stem, options.version, options.packages, our_programs(options.programs),
                     our_copyright=options.copyright.read_text("utf-8"))
    options.sbom.write_text(bill_of_materials(options.sbom.read_text(), packages))


if __name__ == "__main__":
    try:
        main()
    except BuildError as error:
        sys.exit(str(error))
