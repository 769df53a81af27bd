"""A backup directory that fails stops no restart and costs no key, and no deletion costs the majority."""

import contextlib
import shutil
import socket

from harness import finish, strongroom, wait_for
from region import *

SERVICE, SHELF = os.path.join(DIR, "region"), os.path.join(DIR, "shelf")


def on_region(*words):
    return run_tool(*words, "--dir", SERVICE)


def hsm(hsm_id):
    return next(it for it in describe(api, cluster)["Hsms"] if it["HsmId"] == hsm_id)


def refusal(call, **words):
    try:
        call(ClusterId=cluster, **words)
    except ClientError as error:
        assert error.response["Error"]["Code"] == "CloudHsmInvalidRequestException", error
        return error.response["Error"]["Message"]
    raise AssertionError(f"{call} {words} was accepted")


def listen_on(address):
    with contextlib.suppress(OSError):
        return socket.create_server((address, 2225))


def crash_and_await_restart(hsm_id):
    killed = hsm_processes()[hsm_id]
    os.kill(killed, signal.SIGKILL)
    wait_for("its restart", lambda: hsm_processes().get(hsm_id, killed) != killed)


write_region_file(backups={"fleet": os.path.join(DIR, "fleet"), "folder": SHELF})
control = Control()
try:
    api = client()
    cluster = begin_cluster(api)
    until_backups(api, cluster, 1)

    # A file takes the directory's place, so not even the failed backup can be deleted.
    os.rename(SHELF, SHELF + "-aside")
    open(SHELF, "w").close()
    for zone in ZONES[1:]:
        api.create_hsm(ClusterId=cluster, AvailabilityZone=zone)
    first, second, third = (it["HsmId"] for it in until_hsms(api, cluster, 3))
    crash_and_await_restart(second)
    wait_for("the report", lambda: "The last backup failed" in on_region("status").stdout)
    until_hsms(api, cluster, 3)
    assert on_region("status").returncode == 1 and on_region("status", "--ready").returncode == 0
    assert SHELF in describe(api, cluster)["StateMessage"]
    os.remove(SHELF)
    os.rename(SHELF + "-aside", SHELF)
    strongroom("backup", "create", cluster, "--dir", SERVICE)
    wait_for("a good status", lambda: on_region("status").returncode == 0)

    # Another program has the third HSM's port, so neither it nor a successor starts.
    address = hsm(third)["EniIp"]
    control.stop()
    os.kill(hsm_processes()[third], signal.SIGKILL)
    wait_for("its end", lambda: third not in hsm_processes())
    listener = wait_for("its port", lambda: listen_on(address))
    control = Control()
    assert third in refusal(api.delete_hsm, HsmId=first)
    left = on_region("leave", first)
    assert left.returncode == 1 and third in left.stderr, left
    wait_for("the successor's failure", lambda: "its successor" in hsm(third).get("StateMessage", ""))
    assert hsm(third)["State"] == "DEGRADED"
    strongroom("backup", "create", cluster, "--dir", SERVICE)
    assert hsm(third)["State"] == "DEGRADED"
    api.delete_hsm(ClusterId=cluster, HsmId=third)
    api.delete_hsm(ClusterId=cluster, HsmId=second)
    until_hsms(api, cluster, 1)
    assert [it["hsm-id"] for it in json.loads(on_region("status", "--json").stdout)["clusters"][0]["hsms"]] == [first]
    listener.close()

    # The last HSM stays, and is restarted, until its backup is stored.
    make_key("last")
    shutil.rmtree(SHELF)
    api.delete_hsm(ClusterId=cluster, HsmId=first)
    wait_for("the reason", lambda: "final backup" in hsm(first).get("StateMessage", ""))
    wait_for("the report", lambda: f"{first} is not deleted yet" in on_region("status").stdout)
    assert "has HSMs" in refusal(api.delete_cluster)
    crash_and_await_restart(first)
    os.mkdir(SHELF)
    until_hsms(api, cluster, 0)
    backup = api.describe_backups(Filters={"states": ["READY"]})["Backups"][0]["BackupId"]
    api.delete_cluster(ClusterId=cluster)
    cluster = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS, SourceBackupId=backup)["Cluster"]["ClusterId"]
    until_state(api, cluster, "ACTIVE")
    api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[0])
    tool("configure-cli", "-a", until_hsms(api, cluster, 1)[0]["EniIp"])
    assert keys() == ["last"]
    control.stop()
finally:
    control.kill()
    end_all()
finish("outages")
