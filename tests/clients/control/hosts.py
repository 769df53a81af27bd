"""Three machines, each a network namespace, run a cluster's HSMs: from their enrolment to the cluster's end, over
the death of the control plane, of the agents, of an HSM and of a machine, a reboot, and a change of all addresses.
Then a new site, with IPv6 alone, begins from the backups."""

import glob
import json
import os
import shutil
from pathlib import Path

os.environ["SUBNETS"] = "10.0.1.0/24,10.0.2.0/24,10.0.3.0/24"

from harness import finish, strongroom, wait_for
from machines import *
from monitoring import check_real_metrics, metric
from region import *
import messages

def sign():
    """A signature by the key `signer`, through whatever HSM answers."""
    tool("cloudhsm-cli", "crypto", "sign", "ecdsa", "--key-filter", "attr.label=signer", "attr.class=private-key",
         "--hash-function", "sha256", "--data", "SGVsbG8=", pin="alice:alice-password")


def listed():
    return strongroom("host", "list", "--dir", os.path.join(DIR, "region"))


def backup_key(folder):
    return [Path(folder, name).read_bytes() for name in ("backup-key.sealed", "seal.key")]


def follow(hsms):
    tool("configure-cli", "-a", hsms[0]["EniIp"])


make_switch()
hosts, FLEET = [], os.path.join(DIR, "fleet")
write_region_file(backups={"fleet": FLEET}, hosts=[])
control = Control()
try:
    for zone in range(3):
        hosts.append(Host(zone, seal=token_seal() if zone == 1 else "file", by_name=zone == 0))
    one, two, three = hosts

    # A host with a backup key of its own is refused.
    one.enrol()
    os.mkdir(three.fleet, 0o700)
    Path(three.fleet, "backup-key.sealed").write_bytes(b"another key")
    ran = add(three.name, three.token())
    assert ran.returncode == 1 and "has another backup key" in ran.stderr and three.name not in listed(), ran
    shutil.rmtree(three.fleet)

    # A token enrols a host once, and no host does anything for a stranger. Each host gets the region's backup key.
    for host in (two, three):
        token = host.token()
        ran = add(host.name, token)
        assert ran.returncode == 0 and f"room for 2 in {host.zone}" in ran.stdout, ran
        ran = add("again", token)
        assert ran.returncode == 1 and "wrong, used or expired" in ran.stderr, ran
    assert all(backup_key(host.fleet) == backup_key(FLEET) for host in hosts)
    assert listed().count("responds") == 3 and "!" not in listed(), listed()

    # An enrolled host with another key is reported, and gets no HSM.
    control.stop()
    Path(three.fleet, "backup-key.sealed").write_bytes(b"another key")
    assert f"! the host {three.name} has another backup key" in listed(), listed()
    control = Control()

    api = client()
    made = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS)["Cluster"]["ClusterId"]
    until_state(api, made, "UNINITIALIZED")
    api.create_hsm(ClusterId=made, AvailabilityZone=ZONES[0])
    until_hsms(api, made, 1)
    api.initialize_cluster(ClusterId=made, **owner_signs(describe(api, made)["Certificates"]["ClusterCsr"]))
    until_state(api, made, "INITIALIZED")
    def is_placed(zone):
        try:
            return api.create_hsm(ClusterId=made, AvailabilityZone=zone)
        except api.exceptions.CloudHsmInvalidRequestException as error:
            assert "backup key" in str(error), error
    assert not is_placed(ZONES[2])
    shutil.rmtree(three.fleet)
    assert messages.BACKUP_KEY_RECEIVED in three.enrol()
    for zone in ZONES[1:]:
        wait_for("a place", lambda: is_placed(zone))
    hsms = until_hsms(api, made, 3)
    assert [len(host.hsms()) for host in hosts] == [1, 1, 1]
    activate(hsms)
    until_state(api, made, "ACTIVE")
    tool("cloudhsm-cli", "key", "generate-asymmetric-pair", "ec", "--curve", "secp256r1", "--public-label", "signer",
         "--private-label", "signer", "--private-attributes", "sign=true", pin="alice:alice-password")
    until_backups(api, made, 1)

    # A backup that a host has made opens with the key on the control plane's machine.
    assert messages.BACKUP_IS_GOOD in strongroom("backup", "drill", "--dir", os.path.join(DIR, "region"))

    # The metrics show that port 2225 is blocked, although all HSMs respond.
    wait_for("healthy metrics", lambda: metric("is_leader", made) == [0, 0, 1] and min(metric("last_backup_timestamp_seconds", made)))
    assert metric("has_majority", made) == metric("serving", made) == [1, 1, 1]
    check_real_metrics()
    for host in hosts:
        host.firewall("table inet t { chain c { type filter hook input priority 0; tcp dport 2225 drop; }; }")
    wait_for("a lost majority", lambda: metric("has_majority", made) == [0, 0, 0])
    assert metric("up", made) == [1, 1, 1] and metric("has_leader", made) == metric("is_leader", made) == [0, 0, 0]
    for host in hosts:
        host.firewall("delete table inet t")

    # Each host has its own seal. The second one's HSM asks the token again at each of the starts below.
    status = json.loads(strongroom("status", "--json", "--dir", os.path.join(DIR, "region/control/clusters", made)))
    assert {it["zone"]: it["seal"] for it in status["hsms"]} == dict(zip(ZONES, ["file", "pkcs11", "file"])), status
    assert [len(glob.glob(f"{host.dir}/**/seal.key", recursive=True)) for host in hosts] == [1, 0, 1]

    # An agent that lacks the record of a running HSM, as after its upgrade, learns of it.
    shutil.rmtree(os.path.join(one.dir, "supervised"))
    wait_for("its record", one.supervised)

    # Running HSMs need neither the control plane nor the agents.
    control.kill()
    two.kill_agent()
    sign()
    assert [len(host.hsms()) for host in hosts] == [1, 1, 1]

    # All machines reboot, and the control plane stays down. An HSM that dies is restarted too.
    for host in hosts:
        host.power_off()
    for host in hosts:
        host.start()
    cluster_dir = os.path.join(DIR, "region/control/clusters", made)
    current = lambda: run_tool("status", "--dir", cluster_dir).stdout.count("lag 0")
    wait_for("their start", lambda: len(hsm_processes()) == 3 and current() == 3)
    make_key("after-reboot")

    def kill_hsm(host):
        (hsm, process), = host.hsms().items()
        os.kill(process, signal.SIGKILL)
        return lambda: host.hsms().get(hsm, process) != process

    # A refused PIN is not tried again, in the time that another agent takes for two restarts.
    pin = Path(DIR, "token/pin")
    pin.write_text("4321")
    kill_hsm(two)
    wait_for("the refusal", lambda: "was refused" in logged())
    for _ in range(2):
        wait_for("its restart", kill_hsm(one))
        wait_for("its service", lambda: current() == 2)
    assert logged().count("was refused") == 1 and not two.hsms(), logged()
    pin.write_text("1234")

    # All machines come back at other addresses, and one has the old address of another's HSM.
    for host in hosts:
        host.power_off()
    for host, addresses in zip(hosts, [("1.29", "1.30", "1.31"), ("2.29", "1.10", "2.31"), ("3.29", "3.30", "3.31")]):
        host.move(*(f"10.0.{it}" for it in addresses))
        host.start()
    ip("neighbour flush all")
    control = Control()
    # The first host is known by its name.
    two.enrol()
    three.enrol()
    moved = lambda: [hsm["EniIp"] for hsm in describe(api, made)["Hsms"]] == [host.addresses[0] for host in hosts]
    wait_for("the new addresses", lambda: moved() and current() == 3)
    follow(until_hsms(api, made, 3))
    make_key("after-move")
    strongroom("backup", "create", "--dir", os.path.join(DIR, "region"))
    assert sorted(hsm_processes()) == sorted(hsm["HsmId"] for hsm in hsms)

    # `down` reaches the other machines, and the next control plane starts their HSMs again.
    assert strongroom("down", "--dir", os.path.join(DIR, "region")).count("its keys are kept") == 3
    assert control.process.wait() == 0 and not hsm_processes()
    assert [host.supervised() for host in hosts] == [[], [], []]
    write_region_file(backups={"fleet": FLEET}, hosts=[], host_lost_seconds=2)
    control = Control()
    wait_for("their start", lambda: len(hsm_processes()) == 3)
    until_hsms(api, made, 3)
    sign()

    # A machine is lost: its HSM is replaced on another one, and its data is removed when it is back.
    lost, = three.hsms()
    three.fail()
    def elsewhere():
        now = describe(api, made)["Hsms"]
        return len(now) == 3 and all(hsm["HsmId"] != lost and hsm["State"] == "ACTIVE" for hsm in now) and now
    now = wait_for("its successor", elsewhere)
    assert all(hsm["EniIp"] in one.addresses + two.addresses for hsm in now), now
    assert len(one.hsms()) + len(two.hsms()) == 3
    sign()
    wait_for("the warning of its key", lambda: 1 in metric("cluster_key_unsigned", made))
    assert three.data() == [lost]
    ip("link set eth0 up", *three.inside)
    three.start()
    wait_for("the end of its data", lambda: three.data() == [])

    # A backup that was made on one machine begins a cluster on another.
    backup = until_backups(api, made, 1)[0]["BackupId"]
    other = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS, SourceBackupId=backup)["Cluster"]["ClusterId"]
    until_state(api, other, "ACTIVE")
    api.create_hsm(ClusterId=other, AvailabilityZone=ZONES[2])
    restored, = until_hsms(api, other, 1)
    assert restored["EniIp"] in three.addresses and len(three.hsms()) == 1

    # A snapshot of the whole machine is put back, the HSM's own notes too. The control plane remembers better.
    def stop_three():
        three.power_off()
        wait_for("its end", lambda: describe(api, other)["Hsms"][0]["State"] == "DEGRADED")

    def noted():
        position = os.path.join(folder, "remembered", restored["HsmId"], "position")
        return os.path.exists(position) and open(position, "rb").read()

    folder, snapshot = os.path.join(DIR, "region/control/clusters", other), os.path.join(DIR, "snapshot")
    stop_three()
    shutil.copytree(three.dir, snapshot)
    before = noted()
    three.start()
    until_hsms(api, other, 1)
    wait_for("a newer note", lambda: noted() != before)
    stop_three()
    shutil.rmtree(three.dir)
    os.rename(snapshot, three.dir)
    three.start()
    wait_for("its refusal", lambda: messages.OLDER_COPY in describe(api, other)["Hsms"][0].get("StateMessage", ""))
    strongroom("accept-loss", restored["HsmId"], "--dir", folder)
    until_hsms(api, other, 1)

    # An HSM that has destroyed its secrets is not started again.
    strongroom("zeroise", restored["HsmId"], "--force", "--dir", folder)
    wait_for("the end of its record", lambda: not three.supervised())
    assert not three.hsms()

    for cluster in (made, other):
        for hsm in describe(api, cluster)["Hsms"]:
            api.delete_hsm(ClusterId=cluster, HsmId=hsm["HsmId"])
        wait_for("no HSM", lambda: describe(api, cluster)["Hsms"] == [])
        api.delete_cluster(ClusterId=cluster)
        wait_for("its end", lambda: describe(api, cluster) is None)
    assert hsm_processes() == {} and [host.data() for host in hosts] == [[], [], []]
    strongroom("host", "remove", three.name, "--dir", os.path.join(DIR, "region"))
    control.stop()

    # A new site has only the backup files, the backup key and a region file. Its hosts have only IPv6 addresses.
    stored = Path(DIR, "stored")
    stored.mkdir()
    for file in Path(DIR, "region/control/backups").glob("backup-*"):
        shutil.copy(file, stored)
    shutil.rmtree(os.path.join(DIR, "region"))
    SUBNETS[:] = [f"fd00:0:0:{n}::/64" for n in (1, 2, 3)]
    write_region_file("second", backups={"fleet": FLEET, "folder": str(stored)}, hosts=[])
    control = Control(site="second")
    for n, host in [(1, one), (3, three)]:
        host.power_off()
        shutil.rmtree(host.dir)
        shutil.rmtree(host.fleet)
        host.move(*(f"fd00::{n}:a:b:c:{last}" for last in (9, 10, 11)))
        host.start()
        host.enrol(site="second")
    wait_for("all backups", lambda: len(api.describe_backups()["Backups"]) == len(list(stored.glob("backup-*"))))
    found = api.describe_backups(Filters={"backupIds": [backup]})["Backups"][0]
    assert (found["ClusterId"], found["BackupState"], found["NeverExpires"]) == (made, "READY", True), found
    new = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS, SourceBackupId=backup)["Cluster"]["ClusterId"]
    until_state(api, new, "ACTIVE")
    for zone in (ZONES[0], ZONES[2]):
        api.create_hsm(ClusterId=new, AvailabilityZone=zone)
    hsms = until_hsms(api, new, 2)
    assert sorted(hsm["EniIpV6"] for hsm in hsms) == [one.addresses[0], three.addresses[0]], hsms
    follow(hsms)
    make_key("second-site")
    assert keys() == ["after-move", "after-reboot", "second-site", "signer", "signer"]
    sign()
    control.stop()
finally:
    control.kill()
    end_hosts(hosts)
finish("hosts")
