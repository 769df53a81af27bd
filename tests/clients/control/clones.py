"""Keys and users go from a cluster to one that was restored from its backup, by `key replicate` and
`user replicate`, as AWS's users have them."""

from harness import finish, wait_for
from region import *

from approvals import Approvers, ask

write_region_file(backups={"fleet": os.path.join(DIR, "fleet")})
os.environ.update(AWS_ACCESS_KEY_ID=KEYS["admin"][0], AWS_SECRET_ACCESS_KEY=KEYS["admin"][1])
ADMIN = ("admin:admin-password", "admin")
ALICE = ("alice:alice-password", "crypto-user")


def cli(cluster, *words, who=ALICE):
    """A command on one of the clusters: the data of its answer."""
    said = json.loads(tool("cloudhsm-cli", *words, "--cluster-id", cluster, pin=who[0], role=who[1]))
    return said["data"]


def replicate(*words, who):
    """From the old cluster to the new one."""
    os.environ.update(DESTINATION_CLOUDHSM_PIN=who[0], DESTINATION_CLOUDHSM_ROLE=who[1])
    clusters = ["--source-cluster-id", old, "--destination-cluster-id", new]
    said = json.loads(tool("cloudhsm-cli", *words, *clusters, pin=who[0], role=who[1]))
    return said["data"]


def replicate_under_quorum(session):
    """With a `user` quorum of 2 in both clusters, an admin needs a token of each."""
    admins, approvers = ["second", "admin"], Approvers(DIR)
    cli(old, "user", "create", "--username", "late", "--role", "crypto-user", "--password", "late-password", who=ADMIN)
    cli(old, "key", "generate-symmetric", "aes", "--label", "late", "--key-length-bytes", "32", who=zoe)
    for cluster in [old, new]:
        cli(cluster, "user", "create", "--username", "second", "--role", "admin", "--password", "admin-password", who=ADMIN)
        for name in admins:
            ask(session, f"login --username {name} --role admin --password admin-password --cluster-id {cluster}")
            approvers.register(session, name, options=f"--cluster-id {cluster}")
            if name == "second":
                ask(session, f"logout --cluster-id {cluster}")
        ask(session, f"quorum token-sign set-quorum-value --service user --value 2 --cluster-id {cluster}")
    for what in ["user replicate --username late --role crypto-user", "key replicate --filter attr.label=late"]:
        command = f"{what} --source-cluster-id {old} --destination-cluster-id {new}"
        assert "source cluster with --approval" in ask(session, command, error_code=1)
        source, destination = (approvers.token(session, "user", *admins, options=f"--cluster-id {it}") for it in [old, new])
        ask(session, f"{command} --approval {source} --destination-approval {destination}")
    replicate_on_request(session, approvers, admins)


def replicate_on_request(session, approvers, admins):
    """The command files a request in each cluster, and waits for both."""
    cli(old, "key", "generate-symmetric", "aes", "--label", "asked", "--key-length-bytes", "32", who=zoe)
    print(f"key replicate --filter attr.label=asked --source-cluster-id {old} --destination-cluster-id {new} --request move --wait",
          file=session.stdin, flush=True)
    for cluster, words in [(old, "EXPORTS secret key"), (new, "takes in keys")]:
        [request] = wait_for("a request", lambda: cli(cluster, "quorum", "request", "list", who=ADMIN)["requests"])
        assert words in request["action"], request
        for name in admins:
            cli(cluster, "quorum", "request", "approve", str(request["id"]), "--sign-with", str(approvers.key(name)),
                "--expect", request["hash"], who=(f"{name}:admin-password", "admin"))
    assert ask(session, "")["key"]["attributes"]["label"] == "asked"


control = Control()
try:
    api = client()
    old = begin_cluster(api)
    backup = until_backups(api, old, 1)[0]["BackupId"]
    new = api.create_cluster(
        HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS, SourceBackupId=backup)["Cluster"]["ClusterId"]
    until_state(api, new, "ACTIVE")
    api.create_hsm(ClusterId=new, AvailabilityZone=ZONES[1])
    until_hsms(api, new, 1)
    # The clone's certificate is the old cluster's. It is known by its own id all the same.
    added = tool("configure-cli", "add-cluster", "--cluster-id", new, "--endpoint", f"http://{LISTEN}",
                 "--region", REGION, "--hsm-ca-cert", os.path.join(DIR, "customerCA.crt"))
    assert new in added and old not in added, added
    wrong = run_tool("configure-cli", "--cluster-id", old, "-a", describe(api, new)["Hsms"][0]["EniIp"])
    assert wrong.returncode != 0 and f"belongs to {new}" in wrong.stdout + wrong.stderr, wrong

    # A user who came after the backup, with her password; then her keys, one of which never leaves.
    cli(old, "user", "create", "--username", "zoe", "--role", "crypto-user", "--password", "zoe-password", who=ADMIN)
    moved = replicate("user", "replicate", "--username", "zoe", "--role", "crypto-user", who=ADMIN)
    assert moved["message"] == "Successfully replicated user", moved
    assert moved["user"] == {
        "username": "zoe", "role": "crypto-user", "locked": "false", "mfa": [], "quorum": [],
        "cluster-coverage": "full"}, moved
    zoe = ("zoe:zoe-password", "crypto-user")
    data = ["--hash-function", "sha256", "--data", "YWJj"]
    cli(old, "key", "generate-asymmetric-pair", "ec", "--curve", "prime256v1", "--public-label", "public",
        "--private-label", "private", "--public-attributes", "verify=true",
        "--private-attributes", "sign=true", "extractable=false", who=zoe)
    for label in ["private", "public"]:
        moved = replicate("key", "replicate", "--filter", f"attr.label={label}", who=zoe)
        assert moved["message"] == "Successfully replicated key", moved
        here = cli(old, "key", "list", "--verbose", "--filter", f"attr.label={label}", who=zoe)["matched_keys"][0]
        assert moved["key"]["attributes"] == here["attributes"], (moved, here)
        assert moved["key"]["key-info"] == here["key-info"], (moved, here)
    # Each cluster verifies the other's signatures.
    for signer, verifier in [(old, new), (new, old)]:
        signed = cli(signer, "crypto", "sign", "ecdsa", "--key-filter", "attr.label=private", *data, who=zoe)
        cli(verifier, "crypto", "verify", "ecdsa", "--key-filter", "attr.label=public", *data,
            "--signature", signed["signature"], who=zoe)
    with subprocess.Popen([STRONGROOM, "cloudhsm-cli", "interactive", "--cluster-id", old], text=True,
                          env={**os.environ, "STRONGROOM_CONFIG": os.path.join(DIR, "client.json")},
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as interactive:
        try:
            replicate_under_quorum(interactive)
        finally:
            # After a failure it may still wait for approvals.
            interactive.kill()
    control.stop()
finally:
    control.kill()
    end_all()
finish("clones")
