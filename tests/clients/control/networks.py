"""A dual-stack cluster used from an IPv6-only machine, and its HSM type's quota."""

import os

os.environ["SUBNETS"] = "10.0.1.0/24,10.0.2.0/24,10.0.3.0/24"

from harness import finish
from network import *
from region import *

leave_network()
ip("link set lo up")
for n in (1, 2, 3):
    # An HSM's IPv6 address ends as its IPv4 address.
    ip(f"address add 10.0.{n}.4/24 dev lo")
    ip(f"address add fd00:0:0:{n}::a00:{n}04/64 dev lo nodad")
ip("address add 10.0.1.1/24 dev lo")
holder, inside = machine()
ip(f"link add wire type veth peer name eth0 netns {holder.pid}")
ip("address add fd01::1/64 dev wire nodad")
ip("link set wire up")
for line in ["address add fd01::2/64 dev eth0 nodad", "link set lo up", "link set eth0 up", "-6 route add default via fd01::1"]:
    ip(line, *inside)


def make(label):
    return run_tool("cloudhsm-cli", "key", "generate-symmetric", "aes", "--label", label, "--key-length-bytes", "32",
                    pin="alice:alice-password", inside=inside)


write_region_file(v6=True, hsm_types=[
    {"name": "hsm2m.medium", "modes": ["NON_FIPS"], "quota": {"keys": 2}},
    {"name": "hsm2m.large", "modes": ["NON_FIPS"]},
])
control = Control()
try:
    api = client()
    made = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS, NetworkType="DUALSTACK")["Cluster"]
    assert made["NetworkType"] == "DUALSTACK", made
    made = made["ClusterId"]
    until_state(api, made, "UNINITIALIZED")
    api.create_hsm(ClusterId=made, AvailabilityZone=ZONES[0])
    until_hsms(api, made, 1)
    api.initialize_cluster(ClusterId=made, **owner_signs(describe(api, made)["Certificates"]["ClusterCsr"]))
    until_state(api, made, "INITIALIZED")
    for zone in ZONES[1:]:
        api.create_hsm(ClusterId=made, AvailabilityZone=zone)
    hsms = until_hsms(api, made, 3)
    assert [hsm["EniIpV6"] for hsm in hsms] == [f"fd00::{n}:0:0:a00:{n}04" for n in (1, 2, 3)], hsms
    activate(hsms)
    until_state(api, made, "ACTIVE")

    # Given one HSM's IPv6 address, a client must find the others over IPv6.
    os.remove(os.path.join(DIR, "client.json"))
    tool("configure-cli", "-a", hsms[0]["EniIpV6"], "--hsm-ca-cert", os.path.join(DIR, "customerCA.crt"), inside=inside)
    assert make("one").returncode == 0
    shell = subprocess.Popen([*inside, STRONGROOM, "cloudhsm-cli", "interactive"], stdin=subprocess.PIPE,
                             stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                             env={**os.environ, "STRONGROOM_CONFIG": os.path.join(DIR, "client.json"),
                                  "CLOUDHSM_PIN": "alice:alice-password", "CLOUDHSM_ROLE": "crypto-user"})
    def ask(command, answer):
        shell.stdin.write(command + "\n")
        shell.stdin.flush()
        said = []
        while answer not in "".join(said):
            line = shell.stdout.readline()
            assert line, said
            said.append(line)
    ask("user list", "alice")
    control.kill()
    os.kill(hsm_processes()[hsms[0]["HsmId"]], signal.SIGKILL)
    ask("user list", "alice")
    shell.stdin.close()
    assert shell.wait() == 0
    control = Control()
    until_hsms(api, made, 3)
    doctor = run_tool("doctor", inside=inside)
    assert doctor.returncode == 0 and "ok    ports" in doctor.stdout, doctor

    # The type's capacity, and one key more.
    assert make("two").returncode == 0
    full = make("three")
    assert full.returncode == 1 and "at its limit of 2 keys" in full.stdout, full
    control.kill()
    control, changed = ended(
        "change-type:set",
        lambda: api.modify_cluster(ClusterId=made, HsmType="hsm2m.large"),
        lambda: until_state(api, made, "ACTIVE"))
    assert changed["HsmType"] == "hsm2m.large" and "HsmTypeRollbackExpiration" in changed, changed
    assert make("three").returncode == 0
    changed = api.modify_cluster(ClusterId=made, HsmType="hsm2m.medium")["Cluster"]
    assert changed["State"] == "ROLLBACK_IN_PROGRESS", changed
    changed = until_state(api, made, "ACTIVE")
    assert changed["HsmType"] == "hsm2m.medium" and "HsmTypeRollbackExpiration" not in changed, changed
    assert make("four").returncode == 1
    assert keys() == ["one", "three", "two"]
    control.stop()
finally:
    control.kill()
    end_all()
    holder.kill()
    holder.wait()
finish("networks")
