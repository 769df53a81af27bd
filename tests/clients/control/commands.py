"""The operator's commands work on the folder of `strongroom control` as on that of `up`, and agree with the API."""

from harness import attempt, finish, run, strongroom, wait_for
from region import *
import messages

SERVICE, UP = os.path.join(DIR, "region"), os.path.join(DIR, "up")


def status(folder, is_well=True):
    ran = attempt("status", "--json", "--dir", folder)
    assert (ran.returncode == 0) == is_well, ran
    return json.loads(ran.stdout)


def client_of(folder, service="cloudhsmv2"):
    told = json.loads(strongroom("env", "--json", "--dir", folder))
    return boto3.client(
        service, endpoint_url=told["AWS_ENDPOINT_URL_CLOUDHSM_V2"], region_name=told["AWS_REGION"],
        aws_access_key_id=told["AWS_ACCESS_KEY_ID"], aws_secret_access_key=told["AWS_SECRET_ACCESS_KEY"])


def states(api, cluster):
    return {hsm["HsmId"]: hsm["State"] for hsm in describe(api, cluster)["Hsms"]}


def service():
    write_region_file(backups={"fleet": os.path.join(DIR, "fleet"), "folder": os.path.join(DIR, "shelf")}, split=2)
    control = Control()
    assert status(SERVICE)["api"] == {"endpoint": f"http://{LISTEN}", "running": True}
    assert client_of(SERVICE, "sts").get_caller_identity()["Account"] == "111122223333"
    run("sh", "-c", 'eval "$("$0" env --dir "$1")"; test -z "$AWS_SESSION_TOKEN"', STRONGROOM, SERVICE, env={"AWS_SESSION_TOKEN": "of-another-key"})
    assert "no cluster yet" in attempt("backup", "create", "--dir", SERVICE).stderr

    # A cluster of the second account, with one HSM and then three.
    api = client("other")
    cluster = begin_cluster(api, SUBNET_IDS[2:])
    make_key("one")
    backup = strongroom("backup", "create", "--dir", SERVICE).strip()
    assert backup in [found["BackupId"] for found in until_backups(api, cluster, 1)]
    assert messages.BACKUP_IS_GOOD in strongroom("backup", "drill", backup, "--dir", SERVICE)
    for _ in range(2):
        api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[2])
    until_hsms(api, cluster, 3)
    shown, = status(SERVICE)["clusters"]
    assert {hsm["hsm-id"]: hsm["state"] for hsm in shown["hsms"]} == states(api, cluster), shown

    strongroom("down", "--dir", SERVICE)
    assert control.process.wait() == 0 and not hsm_processes()
    assert not status(SERVICE, is_well=False)["api"]["running"]
    assert "`strongroom control`" in attempt("backup", "create", "--dir", SERVICE).stderr
    control = Control()
    until_hsms(api, cluster, 3)
    wait_for("a leader", lambda: status(SERVICE)["clusters"][0]["leader"])
    assert keys() == ["one"]

    # The control plane replaces an HSM that has destroyed its secrets.
    def until_replaced(*lost):
        wait_for("successors", lambda: not set(lost) & set(states(api, cluster)))
        tool("configure-cli", "-a", until_hsms(api, cluster, 3)[0]["EniIp"])

    *_, lost = states(api, cluster)
    assert "The control plane" in strongroom("zeroise", lost, "--dir", SERVICE)
    until_replaced(lost)

    # It can't replace two of three until the owner has agreed to go on without them.
    control.stop()
    for hsm in (lost := list(hsm_processes())[1:]):
        strongroom("zeroise", hsm, "--dir", SERVICE)
    Control()
    wait_for("their loss", lambda: list(states(api, cluster).values()).count("ACTIVE") < 2)
    wait_for("a statement", lambda: attempt("recover", "--dir", SERVICE).returncode == 0)
    said = strongroom("recover", "--sign-with", os.path.join(DIR, "customerCA.key"), "--dir", SERVICE)
    assert "continues with 1 of" in said and "The control plane" in said, said
    until_replaced(*lost)
    make_key("two")
    assert keys() == ["one", "two"]

    old, *_ = states(api, cluster)
    strongroom("replace", old, "--dir", SERVICE)
    strongroom("replace", old, "--dir", SERVICE)
    last, *others = states(api, cluster)
    assert len(others) == 2 and old not in [last, *others]
    for hsm in others:
        strongroom("leave", hsm, "--dir", SERVICE)
    assert "only HSM" in attempt("leave", last, "--dir", SERVICE).stderr

    # The last HSM is parked, which is no failure.
    api.delete_hsm(ClusterId=cluster, HsmId=last)
    until_hsms(api, cluster, 0)
    assert status(SERVICE)["clusters"][0]["hsms"] == []
    api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[2])
    until_hsms(api, cluster, 1)
    assert len(status(SERVICE)["clusters"][0]["hsms"]) == 1
    client().create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS[:1])
    wait_for("two clusters", lambda: len(status(SERVICE)["clusters"]) == 2)
    assert "several clusters" in attempt("backup", "create", "--dir", SERVICE).stderr
    strongroom("backup", "create", cluster, "--dir", SERVICE)


def up():
    for count in 1, 3:
        strongroom("up", "--dir", UP, "--address", LISTEN.split(":")[0], "--hsms", str(count))
        api, shown = client_of(UP), status(UP)
        cluster, hsm = shown["cluster-id"], shown["hsms"][-1]
        until_hsms(api, cluster, count)
        os.kill(hsm["process-id"], signal.SIGKILL)
        wait_for("DEGRADED", lambda: states(api, cluster)[hsm["hsm-id"]] == "DEGRADED")
        assert not status(UP, is_well=False)["hsms"][-1]["running"]
    strongroom("up", "--dir", UP)
    until_hsms(api, cluster, 3)

    subnets = list(describe(api, cluster)["SubnetMapping"].values())
    made = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=subnets)["Cluster"]["ClusterId"]
    until_state(api, made, "UNINITIALIZED")
    api.create_hsm(ClusterId=made, AvailabilityZone=ZONES[0])
    until_hsms(api, made, 1)
    assert made in strongroom("status", "--dir", UP) and len(hsm_processes()) == 4
    strongroom("down", "--dir", UP)
    assert not hsm_processes()

    # The next start brings all four back, and its end takes them along.
    foreground = subprocess.Popen([STRONGROOM, "up", "--foreground", "--dir", UP], stdout=subprocess.PIPE, text=True)
    assert any(messages.READY in line for line in foreground.stdout)
    until_hsms(api, made, 1)
    assert len(hsm_processes()) == 4
    foreground.terminate()
    assert foreground.wait() == 0 and not hsm_processes()


try:
    for folder, test in (SERVICE, service), (UP, up):
        try:
            test()
        finally:
            stopped = attempt("down", "--dir", folder)
        assert stopped.returncode == 0 and not hsm_processes(), stopped
    os.rename(UP, UP + "-moved")
    assert "AWS_ACCESS_KEY_ID" in strongroom("env", "--dir", UP + "-moved")
finally:
    end_all()
finish("commands")
