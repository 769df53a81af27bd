"""Runs every command of the manual's PAGES and compares the outputs, while a program signs and makes keys. Needs root.

Each machine is a network namespace with its own /var/lib and settings. All run the files of the package $PACKAGE, as
ordinary users. There is no systemd, so a machine runs its unit's ExecStart; the shared /etc/hosts stands in for DNS.
"""

import contextlib
import json
import os
import pty
import re
import shutil
import subprocess
import sys
from pathlib import Path

import messages
from harness import finish, shell, wait_for
from harness.namespaces import NetworkNamespace, create_switch, enter_namespaces
from manual import outputs, pages

SERVICE_USER, OWNER, APPLICATION = 61001, 61002, 61003
PATH = "/usr/sbin:/usr/bin:/bin"
PAGES = ["production", "routine", "site-loss"]
# Each block of commands, and the output that its page shows.
SHOWN = {block.strip(): output for page in PAGES for block, output in pages.blocks_with_outputs(pages.part(page))}
UNUSED = set(SHOWN)
DIFFERENCES = []
SET_SECURITY_GROUP = "CLOUDHSM_ROLE=admin CLOUDHSM_PIN=admin:admin-password cloudhsm-cli cluster security-group set --networks"
ANSWERS = {"passphrase": "correct horse battery", "password of admin": "admin-password",
           "assword of crypto_user": "first-password", "[y/N]": "y", "assword": "second-password"}


def as_root(script, *inside):
    return shell(script, *inside, env={"PATH": PATH}, inherit_env=False)


def printed(words):
    """The pages' one block that is these words, or else has them."""
    [block] = [words] if words in SHOWN else [it for it in SHOWN if words in it]
    UNUSED.discard(block)
    return block


def follow(words):
    """Types that block on the laptop, and keeps its variables. A wrong output fails the test at its end, so one run shows all."""
    block = printed(words)
    output = laptop(f"set -a -o pipefail\n{block}\nexport -p > .profile").replace("/mnt/owner", "/home/you")
    print(output, flush=True)
    try:
        outputs.assert_matches(SHOWN[block] or "…", output)
    except AssertionError as difference:
        DIFFERENCES.append(str(difference))
    return output


def laptop(command):
    """Types a command on the owner's terminal, and answers its questions."""
    print(f"$ {command}", flush=True)
    process, terminal = pty.fork()
    if process == 0:
        os.chdir("/mnt/owner")
        user = ["setpriv", f"--reuid={OWNER}", f"--regid={OWNER}", "--clear-groups"]
        environment = {"PATH": PATH, "HOME": "/mnt/owner", "TERM": "dumb"}
        os.execve("/usr/bin/setpriv", [*user, "bash", "-ec", f". .profile; {command}"], environment)
    output, line, answer = "", "", None
    while True:
        try:
            read = os.read(terminal, 4096).decode()
        except OSError:
            break
        output, line = output + read, (line + read).rpartition("\n")[2]
        if line.endswith((": ", "] ", "assword:")) and "ms  " not in line:
            asked = (it for words, it in ANSWERS.items() if words in line)
            answer = answer if re.search("Once more|Confirm", line) else next(asked, None)
            if answer:
                os.write(terminal, f"{answer}\n".encode())
                line = ""
    # Closed earlier, the terminal would hang up on a command that has closed its output and not yet exited.
    status = os.waitpid(process, 0)[1]
    os.close(terminal)
    assert status == 0, output
    return output


def install_package():
    """As dpkg does, it puts each file in the place of the old one."""
    as_root(f"dpkg-deb --fsys-tarfile {os.environ['PACKAGE']} | tar -xC / --keep-directory-symlink --no-overwrite-dir ./usr")


class PackageHost:
    """A host that has installed the package, and runs the server as its unit says."""

    def __init__(self, name, address, behind_nat=False, advertise=False):
        self.name, self.namespace = name, NetworkNamespace("--mount")
        self.inside = self.namespace.inside
        # With NAT, a router has the machine's address, and forwards to a private one.
        self.edge = NetworkNamespace() if behind_nat else self.namespace
        self.edge.connect("switch")
        if behind_nat:
            as_root(f"""ip link add inner type veth peer name eth0 netns {self.namespace.pid}
                        ip address add fd99::1/64 dev inner nodad; ip link set inner up
                        echo 1 > /proc/sys/net/ipv6/conf/all/forwarding
                        nft 'table ip6 nat {{ chain in {{ type nat hook prerouting priority -100; iif eth0 meta l4proto tcp dnat to fd99::2; }};
                                             chain out {{ type nat hook postrouting priority 100; oif eth0 masquerade; }}; }}'""", *self.edge.inside)
            as_root("""ip link set lo up; ip address add fd99::2/64 dev eth0 nodad; ip link set eth0 up
                       ip route add default via fd99::1""", *self.inside)
        self.move(address)
        as_root("""for private in /var/lib /etc/default /etc/strongroom-server; do mount -t tmpfs -o mode=755 tmpfs $private; done""", *self.inside)
        printed("apt install")
        # `server setup` needs systemd, so tests/clients/vm runs it and compares its output. Here the server gets its options.
        options = printed("server setup").partition("setup ")[2].replace("-file token", "-file /etc/strongroom-server/token")
        options += f" --advertise {address}" if advertise else ""
        as_root(f"""install -o strongroom -m 600 /mnt/owner/token /etc/strongroom-server; install -d -o strongroom /var/backups/strongroom
                    echo 'SERVER_OPTIONS="{options}"' > /etc/default/strongroom-server""", *self.inside)
        self.boot()

    def boot(self):
        unit = Path("/usr/lib/systemd/system/strongroom-server.service").read_text()
        [start], [state] = (re.findall(f"^{key}=(.*)", unit, re.M) for key in ["ExecStart", "StateDirectory"])
        script = f"""install -d -m 700 -o strongroom -g strongroom /var/lib/{state}; . /etc/default/strongroom-server
                     umask 077; exec setpriv --reuid=strongroom --regid=strongroom --clear-groups --no-new-privs {start}"""
        with open(f"{self.name}.log", "ab") as log:
            self.server = subprocess.Popen([*self.inside, "bash", "-ec", script], stderr=log, env={"PATH": PATH})
        wait_for(f"{self.name} listens", lambda: self.namespace.is_listening(2226))

    def power_off(self):
        killed = self.namespace.kill()
        self.server.wait()
        # This script is the namespace's first process, so the orphans are its children.
        for orphan in killed:
            with contextlib.suppress(ChildProcessError):
                os.waitpid(orphan, 0)

    def lose(self):
        """It does not even refuse connections."""
        self.edge.disconnect()
        self.power_off()

    def run_without_systemd(self, block):
        """The unit's stop is a power cut here, so the server saves nothing more."""
        for command in block.replace("sudo ", "").splitlines():
            if command == "systemctl stop strongroom-server":
                self.power_off()
            else:
                as_root(command, *self.inside)

    def move(self, address):
        options = "/64 dev eth0 nodad" if ":" in address else "/24 dev eth0"
        as_root(f"ip address flush dev eth0 scope global; ip address add {address}{options}", *self.edge.inside)
        DNS[self.name] = address
        # In place, so that each machine's mount sees it; and never empty in between.
        with open("hosts", "r+") as hosts:
            hosts.write("".join(f"{ip} {name}\n" for name, ip in DNS.items()).ljust(500) + "\n")

    def get(self, path):
        return as_root(f"exec 3<>/dev/tcp/{self.name}/9226; printf 'GET {path} HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3")


class Application:
    def __init__(self):
        shutil.copy("/mnt/owner/prod/client.json", "/mnt/application/client.json")
        os.chown("/mnt/application/client.json", APPLICATION, APPLICATION)
        environment = {"STRONGROOM_CONFIG": "/mnt/application/client.json", "HOME": "/mnt/application"}
        with open("application.log", "w") as log:
            command = [sys.executable, Path(__file__).with_name("application.py"), str(APPLICATION), "crypto_user:first-password"]
            self.process = subprocess.Popen(command, stdout=log, env=environment)
        self.checked = 0

    def lines(self):
        assert self.process.poll() is None
        return Path("application.log").read_text().split("\n")[:-1]

    def keys(self):
        return {line.split()[1] for line in self.lines() if line.startswith("made")}

    def goes_on(self, what, had_a_majority=True):
        """It makes keys again, and has seen no failure since the last check unless the majority was down."""
        made = len(self.keys())
        wait_for(f"new keys after {what}", lambda: len(self.keys()) >= made + 5)
        lines = self.lines()
        failures = [line for line in lines[self.checked:] if line.startswith("failed")]
        assert not (had_a_majority and failures), (what, failures)
        print(f"{what}: {len(failures)} calls failed; {len(self.keys())} keys so far", flush=True)
        self.checked = len(lines)


def wait_until_ready():
    wait_for("all are ready", lambda: all(" 200 " in it.get("/ready").partition("\n")[0] for it in site.values()))


def wait_until_backed_up():
    """A reader types more slowly than the servers back up."""
    wait_for("a backup has every change", lambda: "all changes are saved" in laptop("strongroom status --dir prod || true"))


def stored_keys(password):
    """As a new program sees them, with the client.json of the first day."""
    listed = as_root(f"""HOME=/mnt/application STRONGROOM_CONFIG=/mnt/application/client.json setpriv --reuid={APPLICATION} \
        pkcs11-tool --module /usr/lib/strongroom/libstrongroom_pkcs11.so --login --pin crypto_user:{password} -O --type secrkey""")
    return set(re.findall(r"label: +(\S+)", listed))


def prepare_laptop():
    as_root(f"""for folder in etc usr; do
                    mkdir -p layers/$folder/{{upper,work}}
                    mount -t overlay -o lowerdir=/$folder,upperdir=layers/$folder/upper,workdir=layers/$folder/work overlay /$folder
                done
                touch hosts; chmod 644 hosts; mount --bind hosts /etc/hosts; echo hosts: files > /etc/nsswitch.conf
                sed -i /^strongroom:/d /etc/passwd /etc/group
                echo strongroom:x:{SERVICE_USER}:{SERVICE_USER}::/:/bin/false >> /etc/passwd
                echo strongroom:x:{SERVICE_USER}: >> /etc/group
                mkdir -p /etc/strongroom-server /etc/default
                mount -t tmpfs -o mode=755 tmpfs /var/backups
                mount -t tmpfs -o mode=755 tmpfs /mnt
                mount -t tmpfs tmpfs /dev/shm
                install -d -o {OWNER} /mnt/owner; install -d -o {APPLICATION} /mnt/application
                install -o {OWNER} /dev/null /mnt/owner/.profile
                ip address add fd00::254/64 dev switch nodad""")
    install_package()


enter_namespaces()
create_switch()
os.chdir(os.environ["WORK_DIR"])
DNS = {"localhost": "127.0.0.1"}
prepare_laptop()
follow("> token")
site = {name: PackageHost(f"{name}.example", f"10.0.0.{number}") for number, name in enumerate(["hsm1", "hsm2", "hsm3"], 1)}
for words in ["strongroom init", "strongroom login"]:
    follow(words)
laptop("echo export STRONGROOM_CONFIG=$PWD/prod/client.json >> .profile")
wait_until_backed_up()
for words in ["strongroom status --dir prod", "backup drill", "mkdir offline"]:
    follow(words)
assert "ok    security group" in follow("doctor")
application = Application()
application.goes_on("the start")

for machine in site.values():
    machine.power_off()
for machine in site.values():
    machine.boot()
wait_until_ready()
application.goes_on("a reboot of all", had_a_majority=False)

for number, machine in enumerate(site.values(), 1):
    machine.move(f"fd00::{number}")
wait_for("new addresses", lambda: laptop("strongroom status --json --dir prod || true").count('"address": "[fd00::') == 3)
wait_until_ready()
application.goes_on("a move of all to IPv6", had_a_majority=False)

for machine in site.values():
    as_root("nft 'table inet block { chain in { type filter hook input priority 0; tcp dport 2225 drop; }; }'", *machine.edge.inside)
wait_for("metrics show it", lambda: all(re.search(r"has_majority\S* 0", it.get("/metrics")) for it in site.values()))
assert all(" 503 " in it.get("/ready") and " 200 " in it.get("/live") for it in site.values())
for machine in site.values():
    as_root("nft delete table inet block", *machine.edge.inside)
wait_until_ready()
application.goes_on("a block of port 2225", had_a_majority=False)

for number, (old, new) in enumerate([("hsm1", "hsm1"), ("hsm2", "hsm2"), ("hsm3", "hsm4")], 1):
    site.pop(old).lose()
    application.goes_on(f"the loss of {old}")
    site[new] = PackageHost(f"{new}.example", f"fd00::1{number}", behind_nat=new == "hsm2")
    output = laptop(printed("replace hsm1").replace("hsm1", old)) if old == "hsm2" else follow(f"replace {old}")
    assert (messages.CLIENTS_UNCHANGED if old == new else "before another name changes") in output, output
    application.goes_on(f"the replacement of {old}")

extra = PackageHost("hsm5.example", "fd00::5", behind_nat=True, advertise=True)
follow("strongroom add")
application.goes_on("the addition of a server behind NAT")
follow("strongroom leave")
# The security group closes port 2226 at once; otherwise the server waits for the handshake.
probe = "exec 3<>/dev/tcp/hsm1.example/2226; read -t 3 <&3 || echo $?"
assert int(as_root(probe, *extra.inside)) > 128
laptop(f"{SET_SECURITY_GROUP} fd00::254")
wait_for("a stranger is turned away", lambda: int(as_root(probe, *extra.inside)) == 1)
extra.lose()
application.goes_on("add and leave")

follow("password of admin")
follow("change-password")
assert stored_keys("second-password") and stored_keys("first-password")
application.goes_on("a new password")

install_package()
programs = [f"/proc/{machine.server.pid}/exe" for machine in site.values()]
assert all(os.readlink(it).endswith("(deleted)") for it in programs)
follow("strongroom upgrade")
assert all(os.readlink(it) == "/usr/bin/strongroom" for it in programs)
laptop("strongroom renew --dir prod --kit offline/recovery-kit")
follow("--dir rebuilt")
application.goes_on("an upgrade")
acknowledged = application.keys()
assert acknowledged <= stored_keys("second-password")

application.process.kill()
laptop(f"strongroom backup create --dir prod; strongroom backup fetch --dir prod --out guarded.backup; {SET_SECURITY_GROUP} any")
follow("application.json")
follow("generate-asymmetric-pair")
wait_until_backed_up()
follow("grep backups:")
for machine in site.values():
    machine.run_without_systemd(printed("systemctl stop"))
    machine.lose()
follow("mv prod prod.lost")
site = {name: PackageHost(f"{name}.example", f"10.0.0.2{number}") for number, name in enumerate(["hsm1", "hsm2", "hsm3"], 1)}
as_root(f"cd /mnt/owner; {printed('ssh hsm1').replace('ssh hsm1.example sudo ', '')}; chown -R {OWNER} backups")
for words in ["--dir new --token", "crypto sign"]:
    follow(words)
follow("status --dir new")
assert acknowledged | {"first"} <= stored_keys("second-password")
assert [hsm["running"] for hsm in json.loads(laptop("strongroom status --json --dir new"))["hsms"]] == [True] * 3

PackageHost("hsm4.example", "10.0.0.24")
follow("--copy")
sign = printed("crypto sign")
laptop(f"export STRONGROOM_CONFIG=$PWD/rehearsal/client.json; {sign}; STRONGROOM_CONFIG=$PWD/application.json; {sign}")

# This backup's security group shuts out the laptop's IPv4 address.
PackageHost("hsm5.example", "10.0.0.25")
guarded = "strongroom restore guarded.backup hsm5.example --copy --kit offline/recovery-kit --dir guarded --token-file token"
assert "security group allows only fd00::254" in laptop(f"! {guarded}")
laptop(f"{guarded} --clear-security-group")
assert not UNUSED, UNUSED
assert not DIFFERENCES, "\n".join(DIFFERENCES)
finish("production")
