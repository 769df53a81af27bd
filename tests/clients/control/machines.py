"""Hosts of a control plane: network namespaces on one switch, each with an agent."""

from pathlib import Path

from harness import IS_FULL, attempt, run, shell, strongroom, wait_for
from network import *
from region import *

AS_SERVICE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../as-service.sh")


def token_seal():
    """A key in a new SoftHSM2 token, as a value of --seal."""
    folder, module = os.path.join(DIR, "token"), "/usr/lib/softhsm/libsofthsm2.so"
    shell(f"""
        mkdir -p {folder}/store; cd {folder}; echo 1234 > pin; echo directories.tokendir = $PWD/store > conf
        export SOFTHSM2_CONF=conf
        softhsm2-util --init-token --free --label root --pin 1234 --so-pin 12345
        pkcs11-tool --module {module} --login --pin 1234 --keypairgen --key-type rsa:2048 --label seal""")
    return f"pkcs11:token=root;object=seal?module-path={module}&pin-source={folder}/pin&x-env=SOFTHSM2_CONF={folder}/conf"


def make_switch():
    """Moves this process into a network of its own, and gives it its own /etc/hosts."""
    leave_network()
    CLONE_NEWNS = 0x20000
    assert libc.unshare(CLONE_NEWNS) == 0, os.strerror(ctypes.get_errno())
    Path(DIR, "names").touch()
    shell(f"mount --make-rprivate /; mount --bind {DIR}/names /etc/hosts")
    for line in ["link set lo up", "link add switch type bridge", "address add 10.0.1.1/16 dev switch",
                 "address add fd00::1/48 dev switch nodad", "link set switch up"]:
        ip(line)


class Host:
    """A machine with room for two HSMs. With `by_name`, its agent's options have DNS names instead of addresses."""

    def __init__(self, zone, seal="file", by_name=False, program=STRONGROOM):
        self.name, self.zone = f"rack-{zone + 1}", ZONES[zone]
        self.dir = os.path.join(DIR, self.name)
        self.fleet = os.path.join(DIR, f"{self.name}-fleet")
        self.seal, self.by_name, self.program = seal, by_name, program
        self.holder, self.inside = machine()
        ip(f"link add wire{zone} type veth peer name eth0 netns {self.holder.pid}")
        ip(f"link set wire{zone} master switch up")
        ip("link set lo up", *self.inside)
        ip("link set eth0 up", *self.inside)
        self.move(*(f"10.0.{zone + 1}.{last}" for last in (9, 10, 11)))
        self.start()

    def move(self, agent, *hsms):
        """Replaces all its addresses."""
        self.address, self.addresses = agent, list(hsms)
        ip("address flush dev eth0 scope global", *self.inside)
        for address in [agent, *hsms]:
            ip(f"address add {address}{'/48 nodad' if ':' in address else '/16'} dev eth0", *self.inside)
        if self.by_name:
            Path(DIR, "names").write_text("".join(f"{it} {n}.{self.name}.test\n" for n, it in enumerate([agent, *hsms])))

    def start(self, *options):
        agent, *hsms = [f"[{self.address}]" if ":" in self.address else self.address, *self.addresses]
        if self.by_name:
            agent, *hsms = [f"{n}.{self.name}.test" for n in range(1 + len(hsms))]
        self.agent = subprocess.Popen(
            [*self.inside, AS_SERVICE, self.program, "host", "run", "--dir", self.dir, "--listen", f"{agent}:2226",
             "--seal", self.seal, "--zone", self.zone, "--addresses", ",".join(hsms), "--fleet", self.fleet, *options],
            stdout=subprocess.PIPE, stderr=open(os.path.join(DIR, "log"), "ab"),
        )
        assert b"listens" in self.agent.stdout.readline(), logged()

    def token(self):
        return strongroom("host", "token", "--dir", self.dir)

    def enrol(self, **how):
        ran = add(self.name, self.token(), **how)
        assert ran.returncode == 0 and f"room for 2 in {self.zone}" in ran.stdout, ran
        return ran.stdout

    def hsms(self):
        """Its HSMs that run."""
        return hsm_processes(self.dir + "/")

    def kill_agent(self):
        self.agent.kill()
        self.agent.wait()

    def power_off(self):
        self.kill_agent()
        for process in self.hsms().values():
            os.kill(process, signal.SIGKILL)
        wait_for("its end", lambda: not self.hsms())

    def fail(self):
        """The machine is gone at once; in the long form it does not even refuse connections, which takes longer."""
        if IS_FULL:
            ip("link set eth0 down", *self.inside)
        self.power_off()

    def firewall(self, rules):
        run(*self.inside, "nft", rules)

    def data(self):
        return os.listdir(os.path.join(self.dir, "hsms"))

    def supervised(self):
        """The HSMs that its agent would start by itself."""
        return [path.name for path in Path(self.dir, "supervised").glob("hsm-*") if not path.suffix]


def add(name, token, site="region", program=STRONGROOM):
    return attempt("host", "add", name, "--dir", os.path.join(DIR, site), program=program, input=token)


def end_hosts(hosts):
    for host in hosts:
        host.kill_agent()
    end_all()
    for host in hosts:
        host.holder.kill()
        host.holder.wait()
