"""Three machines, each a network namespace, run a cluster's HSMs: from their enrolment to the cluster's end, over
the death of the control plane, of the agents, of an HSM and of a machine."""

import glob
import json
import os
import shutil

os.environ["SUBNETS"] = "10.0.1.0/24,10.0.2.0/24,10.0.3.0/24"

from network import *
from region import *

AS_SERVICE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../as-service.sh")


def token_seal():
    """A key in a new SoftHSM2 token, as a value of --seal."""
    folder, module = os.path.join(DIR, "token"), "/usr/lib/softhsm/libsofthsm2.so"
    subprocess.run(["sh", "-ec", f"""
        mkdir -p {folder}/store; cd {folder}; echo 1234 > pin; echo directories.tokendir = $PWD/store > conf
        export SOFTHSM2_CONF=conf
        softhsm2-util --init-token --free --label root --pin 1234 --so-pin 12345
        pkcs11-tool --module {module} --login --pin 1234 --keypairgen --key-type rsa:2048 --label seal"""], check=True)
    return f"pkcs11:token=root;object=seal?module-path={module}&pin-source={folder}/pin&x-env=SOFTHSM2_CONF={folder}/conf"


class Host:
    """A machine with room for two HSMs, on the same wire as all others."""

    def __init__(self, zone):
        self.name, self.zone = f"rack-{zone + 1}", ZONES[zone]
        self.dir = os.path.join(DIR, self.name)
        self.fleet = os.path.join(DIR, f"{self.name}-fleet")
        self.address = f"10.0.{zone + 1}.9"
        self.addresses = [f"10.0.{zone + 1}.{last}" for last in (10, 11)]
        self.seal = token_seal() if zone == 1 else "file"
        self.holder, self.inside = machine()
        ip(f"link add wire{zone} type veth peer name eth0 netns {self.holder.pid}")
        ip(f"link set wire{zone} master switch up")
        for address in [self.address, *self.addresses]:
            ip(f"address add {address}/16 dev eth0", *self.inside)
        ip("link set lo up", *self.inside)
        ip("link set eth0 up", *self.inside)
        self.start()

    def start(self):
        self.agent = subprocess.Popen(
            [*self.inside, AS_SERVICE, STRONGROOM, "host", "run", "--dir", self.dir,
             "--listen", f"{self.address}:2226", "--seal", self.seal,
             "--zone", self.zone, "--addresses", ",".join(self.addresses), "--fleet", self.fleet],
            stdout=subprocess.PIPE, stderr=open(os.path.join(DIR, "log"), "ab"),
        )
        assert b"listens" in self.agent.stdout.readline(), open(os.path.join(DIR, "log")).read()

    def hsms(self):
        """Its HSMs that run."""
        own = lambda process: self.dir in open(f"/proc/{process}/cmdline").read()
        return {hsm: process for hsm, process in hsm_processes().items() if own(process)}

    def kill_agent(self):
        self.agent.kill()
        self.agent.wait()

    def fail(self):
        """The machine is gone at once; in the long form it does not even refuse connections, which takes longer."""
        if os.environ.get("STRONGROOM_FULL") == "1":
            ip("link set eth0 down", *self.inside)
        self.kill_agent()
        for process in self.hsms().values():
            os.kill(process, signal.SIGKILL)

    def data(self):
        return os.listdir(os.path.join(self.dir, "hsms"))


def add(name, token):
    return subprocess.run([STRONGROOM, "host", "add", name, "--dir", os.path.join(DIR, "region")],
                          input=token, capture_output=True, text=True)


def sign():
    """A signature by the key `signer`, through whatever HSM answers."""
    tool("cloudhsm-cli", "crypto", "sign", "ecdsa", "--key-filter", "attr.label=signer", "attr.class=private-key",
         "--hash-function", "sha256", "--data", "SGVsbG8=", pin="alice:alice-password")


leave_network()
ip("link set lo up")
ip("link add switch type bridge")
ip("address add 10.0.1.1/16 dev switch")
ip("link set switch up")
hosts = []
write_region_file(backups={"fleet": os.path.join(DIR, "fleet")}, hosts=[], host_lost_seconds=2)
control = Control()
try:
    # A token enrols a host once, and no host does anything for a stranger.
    for zone in range(3):
        host = Host(zone)
        hosts.append(host)
        token = strongroom("host", "token", "--dir", host.dir)
        ran = add(host.name, token)
        assert ran.returncode == 0 and f"room for 2 in {host.zone}" in ran.stdout, ran
        ran = add("again", token)
        assert ran.returncode == 1 and "wrong, used or expired" in ran.stderr, ran
    one, two, three = hosts
    assert strongroom("host", "list", "--dir", os.path.join(DIR, "region")).count("responds") == 3

    api = client()
    made = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS)["Cluster"]["ClusterId"]
    until_state(api, made, "UNINITIALIZED")
    api.create_hsm(ClusterId=made, AvailabilityZone=ZONES[0])
    until_hsms(api, made, 1)
    # The first HSM has made the region's backup key; the operator copies it.
    for host in (two, three):
        shutil.copytree(one.fleet, host.fleet)
    api.initialize_cluster(ClusterId=made, **owner_signs(describe(api, made)["Certificates"]["ClusterCsr"]))
    until_state(api, made, "INITIALIZED")
    for zone in ZONES[1:]:
        api.create_hsm(ClusterId=made, AvailabilityZone=zone)
    hsms = until_hsms(api, made, 3)
    assert [len(host.hsms()) for host in hosts] == [1, 1, 1]
    activate(hsms)
    until_state(api, made, "ACTIVE")
    tool("cloudhsm-cli", "key", "generate-asymmetric-pair", "ec", "--curve", "secp256r1", "--public-label", "signer",
         "--private-label", "signer", "--private-attributes", "sign=true", pin="alice:alice-password")
    until_backups(api, made, 1)

    # Each host has its own seal. The second one's HSM asks the token again at each of the starts below.
    status = json.loads(strongroom("status", "--json", "--dir", os.path.join(DIR, "region/control/clusters", made)))
    assert {it["zone"]: it["seal"] for it in status["hsms"]} == dict(zip(ZONES, ["file", "pkcs11", "file"])), status
    assert [len(glob.glob(f"{host.dir}/**/seal.key", recursive=True)) for host in hosts] == [1, 0, 1]

    # Running HSMs need neither the control plane nor the agents.
    control.kill()
    two.kill_agent()
    sign()
    assert [len(host.hsms()) for host in hosts] == [1, 1, 1]
    two.start()
    control = Control()

    # `down` reaches the other machines, and the next control plane starts their HSMs again.
    assert strongroom("down", "--dir", os.path.join(DIR, "region")).count("its keys are kept") == 3
    assert control.process.wait() == 0 and not hsm_processes()
    control = Control()
    until("their start", lambda: len(hsm_processes()) == 3)
    until_hsms(api, made, 3)
    sign()

    # An HSM whose process ends is started again where it was.
    (hsm, process), = two.hsms().items()
    os.kill(process, signal.SIGKILL)
    until("its restart", lambda: two.hsms().get(hsm, process) != process)
    until_hsms(api, made, 3)

    # A machine is lost: its HSM is replaced on another one, and its data is removed when it is back.
    lost, = three.hsms()
    three.fail()
    def elsewhere():
        now = describe(api, made)["Hsms"]
        return len(now) == 3 and all(hsm["HsmId"] != lost and hsm["State"] == "ACTIVE" for hsm in now) and now
    now = until("its successor", elsewhere)
    assert all(hsm["EniIp"] in one.addresses + two.addresses for hsm in now), now
    assert len(one.hsms()) + len(two.hsms()) == 3
    sign()
    assert three.data() == [lost]
    ip("link set eth0 up", *three.inside)
    three.start()
    until("the end of its data", lambda: three.data() == [])

    # A backup that was made on one machine begins a cluster on another.
    backup = until_backups(api, made, 1)[0]["BackupId"]
    other = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS, SourceBackupId=backup)["Cluster"]["ClusterId"]
    until_state(api, other, "ACTIVE")
    api.create_hsm(ClusterId=other, AvailabilityZone=ZONES[2])
    restored, = until_hsms(api, other, 1)
    assert restored["EniIp"] in three.addresses and len(three.hsms()) == 1

    # A snapshot of the whole machine is put back, the HSM's own notes too. The control plane remembers better.
    def stop_three():
        three.kill_agent()
        os.kill(three.hsms()[restored["HsmId"]], signal.SIGKILL)
        until("its end", lambda: describe(api, other)["Hsms"][0]["State"] == "DEGRADED")

    def noted():
        position = os.path.join(folder, "remembered", restored["HsmId"], "position")
        return os.path.exists(position) and open(position, "rb").read()

    folder, snapshot = os.path.join(DIR, "region/control/clusters", other), os.path.join(DIR, "snapshot")
    stop_three()
    shutil.copytree(three.dir, snapshot)
    before = noted()
    three.start()
    until_hsms(api, other, 1)
    until("a newer note", lambda: noted() != before)
    stop_three()
    shutil.rmtree(three.dir)
    os.rename(snapshot, three.dir)
    three.start()
    until("its refusal", lambda: "older copy" in describe(api, other)["Hsms"][0].get("StateMessage", ""))
    strongroom("accept-loss", restored["HsmId"], "--dir", folder)
    until_hsms(api, other, 1)

    for cluster in (made, other):
        for hsm in describe(api, cluster)["Hsms"]:
            api.delete_hsm(ClusterId=cluster, HsmId=hsm["HsmId"])
        until("no HSM", lambda: describe(api, cluster)["Hsms"] == [])
        api.delete_cluster(ClusterId=cluster)
        until("its end", lambda: describe(api, cluster) is None)
    assert hsm_processes() == {} and [host.data() for host in hosts] == [[], [], []]
    strongroom("host", "remove", three.name, "--dir", os.path.join(DIR, "region"))
    control.stop()
finally:
    control.kill()
    for host in hosts:
        host.kill_agent()
    end_all()
    for host in hosts:
        host.holder.kill()
        host.holder.wait()
print("hosts: done")
