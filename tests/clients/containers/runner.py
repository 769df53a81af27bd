"""Runs commands as a container engine or a kubelet runs the image. Needs root.

Each container has network, mount and PID namespaces of its own, a read-only root without a writable /tmp, no root's
rights, and only the image's variables. Call `isolate` first: nothing then touches the machine's network or outlives the script.
"""

import atexit
import itertools
import json
import os
import re
import shlex
import shutil
import signal
import stat
import subprocess
import sys
import tempfile
from pathlib import Path

from harness import execute, run, shell, wait_for
from harness.namespaces import enter_namespaces

REPOSITORY = Path(__file__).resolve().parents[3]
# The script's own address on the containers' network.
GATEWAY = "10.88.0.1"
NUMBERS = itertools.count(2)
HOSTS = Path("/run/hosts")
STARTED = []


def isolate():
    """Starts the script again in namespaces of its own, with a bridge. Its /etc/hosts is the containers'."""
    enter_namespaces()
    shell(f"""ip link add containers type bridge; ip address add {GATEWAY}/16 dev containers
              ip link set containers address 02:00:00:00:00:01 up; mount -t tmpfs -o mode=755 tmpfs /run""")
    set_names({})
    shell(f"mount --bind {HOSTS} /etc/hosts")
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]


def set_names(addresses):
    """Stands in for the engine's DNS: {name: address}. Running containers see the change."""
    HOSTS.write_text("127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in addresses.items()))
    HOSTS.chmod(0o644)


def new_address():
    number = next(NUMBERS)
    return f"10.88.{number // 250}.{number % 250 + 1}"


def linked_files(program):
    """The loader and libraries of a program, by their paths in a root without ld.so.conf: all libraries go beside libc."""
    output = run("ldd", program)
    libraries = dict(re.findall(r"(\S+) => (/\S+)", output))
    directory = os.path.dirname(libraries.get("libc.so.6", ""))
    loaders = re.findall(r"^\s*(/\S+) \(0x", output, re.MULTILINE)
    return {f"{directory}/{name}": path for name, path in libraries.items()} | {path: path for path in loaders}


class Image:
    """The archive of `cargo xtask dist --image`; or, faster, the same configuration around a built `strongroom`."""

    def __init__(self, folder, *, archive=None, program=None):
        self.folder = Path(folder).resolve()
        self.root = self.folder / "root"
        self.root.mkdir(parents=True)
        self.config = self._unpack(archive) if archive else self._lay_out(Path(program))

    def _unpack(self, archive):
        run("tar", "-C", self.folder, "-xf", archive)
        [manifest] = json.loads((self.folder / "manifest.json").read_text())
        for layer in manifest["Layers"]:
            run("tar", "-C", self.root, "--numeric-owner", "-xpzf", self.folder / layer)
        return json.loads((self.folder / manifest["Config"]).read_text())["config"]

    def _lay_out(self, program):
        certificates = "/etc/ssl/certs/ca-certificates.crt"
        files = {**linked_files(program), certificates: certificates}
        for inside, source in {**files, "/usr/bin/strongroom": program}.items():
            target = self.root / inside.lstrip("/")
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, target)
        run("chmod", "-R", "u=rwX,go=rX", self.root)
        return json.loads((REPOSITORY / "xtask/src/dist/image-config.json").read_text())


def volume(path, owner=65532):
    """A new named volume of Docker's."""
    Path(path).mkdir(mode=0o700)
    os.chown(path, owner, owner)
    return Path(path).resolve()


def root_volume(path, mode=0o755):
    """A new file system of a PersistentVolume; with mode 0o777, an emptyDir."""
    (Path(path) / "lost+found").mkdir(parents=True, mode=0o700)
    Path(path).chmod(mode)
    return Path(path).resolve()


def apply_fs_group(path, group):
    """What a kubelet does to a writable volume at each mount, for a pod with `fsGroup`."""
    for entry in [Path(path), *Path(path).rglob("*")]:
        os.chown(entry, -1, group, follow_symlinks=False)
        if not entry.is_symlink():
            entry.chmod(stat.S_IMODE(entry.stat().st_mode) | (0o2770 if entry.is_dir() else 0o660))


def projected_volume(path, files, group=0, mode=0o440):
    """A Secret's or ConfigMap's volume, from {name: bytes}. Mount it read-only."""
    path = Path(path)
    (path / "..version").mkdir(parents=True)
    (path / "..data").symlink_to("..version")
    for name, content in files.items():
        file = path / "..version" / name
        file.write_bytes(content)
        os.chown(file, 0, group)
        file.chmod(mode)
        (path / name).symlink_to(f"..data/{name}")
    for folder in [path, path / "..version"]:
        folder.chmod(0o755)
    return path.resolve()


class Container:
    """A started container. `mounts` and `read_only` are {path inside: file or folder}; `command` replaces the entry point."""

    def __init__(self, image, *arguments, command=None, env=None, mounts=None, read_only=None, user=None, groups=(), address=None):
        self.address = address or new_address()
        self.network = f"c{next(NUMBERS)}"
        self.log_file = Path(tempfile.mkstemp(".log", self.network, image.folder)[1])
        self.env = {**dict(variable.split("=", 1) for variable in image.config["Env"]), **(env or {})}
        self.health_check = image.config["Healthcheck"]["Test"][1:]
        user = user or image.config["User"]
        groups = ",".join(map(str, [user.split(":")[1], *groups]))
        self.enter = ["/usr/bin/setpriv", "--no-new-privs", "/usr/sbin/chroot", f"--userspec={user}", f"--groups={groups}",
                      str(image.root)]
        # A fixed hardware address, so that a container's successor meets no stale ARP entry.
        hardware = "02:00:" + ":".join(f"{int(part):02x}" for part in self.address.split("."))
        shell(f"""ip netns add {self.network}
                  ip link add {self.network} type veth peer eth0 address {hardware} netns {self.network}
                  ip link set {self.network} master containers up
                  ip -n {self.network} address add {self.address}/16 dev eth0
                  ip -n {self.network} link set lo up; ip -n {self.network} link set eth0 up""")
        devices = {f"/dev/{name}": f"/dev/{name}" for name in ["null", "urandom"]}
        script = mount_script(image.root, {**devices, **(mounts or {})}, {"/etc/hosts": HOSTS, **(read_only or {})})
        apart = ["/usr/bin/nsenter", f"--net=/run/netns/{self.network}", "/usr/bin/unshare", "--mount", "--pid", "--fork", "--kill-child"]
        words = [*(command or image.config["Entrypoint"]), *map(str, arguments)]
        with self.log_file.open("wb") as log:
            self.process = subprocess.Popen([*apart, "/bin/sh", "-ec", script, "sh", *self.enter, *words], env=self.env,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        STARTED.append(self)
        # The id of its first process, as the script sees it. None if that has ended already.
        self.pid = None
        wait_for("the container starts", self._has_started, pause=0.001)

    def _has_started(self):
        try:
            [self.pid] = children(self.process.pid)
            status = Path(f"/proc/{self.pid}/status").read_text()
            return "Name:\tchroot" not in status and "Uid:\t0\t" not in status
        except (OSError, ValueError):
            self.pid = None
            return self.process.poll() is not None

    def log(self):
        return self.log_file.read_text(errors="replace")

    def exec(self, *command, env=None):
        """As `docker exec`. Returns the CompletedProcess."""
        join = ["/usr/bin/nsenter", "--target", self.pid, "--mount", "--net", "--pid"]
        return execute(*join, *self.enter, *command, env={**self.env, **(env or {})}, inherit_env=False)

    def wait_until_healthy(self):
        def is_healthy():
            assert self.process.poll() is None, self.log()
            return self.exec(*self.health_check).returncode == 0
        wait_for("the health check passes", is_healthy, pause=0.2)
        return self

    def wait(self):
        """Waits for its end, frees its address, and returns its exit code."""
        code = self.process.wait(120)
        if Path("/run/netns", self.network).exists():
            shell(f"ip link delete {self.network}; ip netns delete {self.network}")
        return code

    def stop(self, how=signal.SIGTERM):
        os.kill(self.pid, how)
        return self.wait()


def children(pid):
    return [int(child) for task in Path(f"/proc/{pid}/task").glob("*/children") for child in task.read_text().split()]


def mount_script(root, writable, read_only):
    """Makes the mount points, and returns a shell script that mounts on them and then runs its arguments."""
    (root / "proc").mkdir(exist_ok=True)
    lines = [["mount", "--bind", "-o", "ro", root, root], ["mount", "-t", "proc", "proc", root / "proc"]]
    for inside, source in sorted({**writable, **read_only}.items()):
        target = root / inside.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        if Path(source).is_dir():
            target.mkdir(exist_ok=True)
        elif not target.exists():
            target.touch()
        lines.append(["mount", "--bind", "-o", "ro" if inside in read_only else "rw", Path(source).resolve(), target])
    return "\n".join(f"/bin/{shlex.join(map(str, line))}" for line in lines) + '\nexec "$@"'


@atexit.register
def show_logs_after_failure():
    if hasattr(sys, "last_value"):
        for container in STARTED[-4:]:
            print(f"--- {container.address}", *container.log().splitlines()[-15:], sep="\n", file=sys.stderr)
