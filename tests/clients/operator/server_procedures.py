"""The procedures for keys, backups, audit logs and the kit of a cluster of servers."""

import json
import signal
import time
import urllib.parse
import urllib.request
from datetime import datetime
from pathlib import Path

from command import Interruption, kill_with
from deployment import Deployment
from harness import shell
from harness.servers import KIT
from procedures import runs

DIR = f"--dir {Deployment.directory}"
OWNER = f"{DIR} {' '.join(KIT)}"


@runs("keys", "logs", "version", "confirm-clock")
def inspect(cluster, terminal, random):
    def missing_keys():
        return acknowledged - {key["label"] for key in terminal.run(f"keys {DIR}")["keys"]}

    cluster.ledger.read()
    acknowledged = set(cluster.ledger.acknowledged)
    terminal.expect_soon(missing_keys, set())
    hsm = random.choice(cluster.members)
    lines = [line["text"] for line in terminal.values(f"logs {random.choice([hsm.name, hsm.id])} {DIR} --json") if line["source"] == "server"]
    terminal.expect(bool(lines) and lines[-1].split()[-1] in cluster.machine_of(hsm).log.read_text(), True)
    terminal.expect({terminal.run("version")["version"]}, {it["version"] for it in cluster.report["hsms"]})
    begin = int(time.time())
    confirmed = datetime.fromisoformat(terminal.run(f"confirm-clock {OWNER}")["time"]).timestamp()
    terminal.expect(begin <= confirmed <= time.time() + 1, True)


@runs("console")
def sign_in_to_the_console(cluster, terminal, random):
    def missing_members():
        with browser.open(origin, timeout=60) as response:
            page = response.read().decode()
        return [hsm.id for hsm in cluster.members if hsm.id not in page]

    browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
    with terminal.started(f"console {DIR}") as console:
        origin, code = console.stdout.readline().strip().split("/sign-in?code=")
        form = urllib.parse.urlencode({"code": code}).encode()
        browser.open(urllib.request.Request(f"{origin}/sign-in", form, {"Origin": origin}), timeout=60).close()
        terminal.expect_soon(missing_members, [])


@runs("import files", "attest verify")
def import_and_attest_a_key(cluster, terminal, random):
    name, nonce = terminal.name, random.randbytes(16).hex()
    shell(f"openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256 -out {name}.key; openssl pkey -in {name}.key -pubout -out {name}.pub")
    imported = terminal.run(f"import files {name}.key --label {name} --apply", cluster.pin)
    terminal.expect([it["status"] for it in imported["objects"]], ["imported"] * 2)
    terminal.cli(f"key attest --filter attr.label={name} attr.class=private-key --nonce {nonce} --path {name}.evidence", cluster.pin)
    verify = f"attest verify {name}.evidence --ca {cluster.directory}/customerCA.crt --nonce {nonce} --public-key {name}.pub"
    claims = terminal.run(verify)
    terminal.expect((claims["platform"]["cluster"], claims["key"]["local"]), (cluster.report["cluster-id"], False))


@runs("cloudhsm-cli user set-cap")
def cap_a_user(cluster, terminal, random):
    name = cluster.pin.partition(":")[0]
    for percent, shown in [(50, 50), (100, None)]:
        terminal.cli(f"user set-cap --username {name} --percent {percent}")
        terminal.expect([user.get("cap-percent") for user in terminal.cli("user list")["users"] if user["username"] == name], [shown])


@runs("cloudhsm-cli cluster deletion-policy show", "cloudhsm-cli user list-deleted", "cloudhsm-cli user undelete")
def undelete_a_user(cluster, terminal, random):
    def is_deleted():
        return terminal.name in [user["username"] for user in terminal.cli("user list-deleted")["users"]]

    user, pin = f"--username {terminal.name} --role crypto-user", f"{terminal.name}:second-password"
    terminal.cli("cluster deletion-policy set --keep 1d")
    terminal.expect(terminal.cli("cluster deletion-policy show"), {"keep": "1d"})
    terminal.cli(f"user create {user} --password first-password")
    check_value = terminal.make_key()
    terminal.cli(f"key share --filter attr.label={terminal.name} {user}", cluster.pin)
    terminal.cli(f"user delete {user}")
    terminal.expect(is_deleted(), True)
    terminal.cli(f"user undelete {user} --password second-password")
    terminal.expect((is_deleted(), terminal.check_values(pin)), (False, [check_value]))


@runs("backup show", "backup compare", "backup find", "backup rescue")
def rescue_a_purged_key(cluster, terminal, random):
    def states():
        return {key["in-cluster"] for it in terminal.run(f"backup find --label {label} {OWNER}")["backups"] for key in it["keys"]}

    label, check_value = terminal.name, terminal.make_key()
    backup = terminal.run(f"backup create {DIR}")["backups"][-1]["name"]
    shown = terminal.run(f"backup show {backup} {OWNER}")
    terminal.expect((shown["cluster-id"], shown["opened-by"]["kit"]), (cluster.report["cluster-id"], True))
    terminal.cli(f"key delete --filter attr.label={label}", cluster.pin)
    terminal.cli(f"key purge --filter attr.label={label}")
    terminal.expect(terminal.run(f"backup compare {backup} {OWNER}")["changes"] > 0, True)
    terminal.expect(states(), {"missing"})
    rescue = f"backup rescue {backup} --label {label} {OWNER} --admin-password-file admin-password --yes"
    if random.random() < 0.5:
        terminal.attempt(rescue, interruption=Interruption.at_random(random, kill_with(signal.SIGKILL)))
    terminal.run(rescue)
    terminal.expect(terminal.check_values(), [check_value])


@runs("audit policy", "audit status", "audit tail", "audit query", "report", "audit prune")
def review_and_prune_audit_logs(cluster, terminal, random):
    def logs(member):
        return {it["hsm_id"]: it[member] for it in terminal.values(f"audit status {DIR}")}

    for uses in ["counted", "each"]:
        terminal.run(f"audit policy --uses {uses} {DIR}")
        terminal.expect_soon(lambda: logs("uses"), {hsm.id: uses for hsm in cluster.members})
    terminal.make_key()
    terminal.expect('"create-objects"' in terminal.attempt(f"audit query --key {terminal.name} {DIR}").output, True)
    hsm = random.choice(cluster.members)
    last = logs("last")[hsm.id]
    terminal.expect(terminal.values(f"audit tail --hsm {hsm.id} {DIR}")[-1]["record"] >= last, True)
    terminal.run(f"audit export --archive backups/audit {DIR}")
    archive = Path("backups/audit", cluster.report["cluster-id"])
    terminal.expect(terminal.name in json.dumps(terminal.run(f"report {archive} {DIR}")), True)
    # The seed's last check verifies that the archive has no gap.
    terminal.run(f"audit prune {' '.join(map(str, sorted(archive.glob(f'{hsm.id}_*.audit'))))} {DIR}")
    terminal.expect_soon(lambda: logs("first")[hsm.id] > last, True)


@runs("kit check", "kit split", "kit passphrase")
def split_the_kit(cluster, terminal, random):
    name = terminal.name
    for file in ["ann", "ann-new", "ben"]:
        Path(file).write_text(f"a passphrase that only {file} knows\n")
    kit = terminal.run(f"kit check {cluster.directory}/recovery-kit {' '.join(KIT)}")
    terminal.expect(kit["cluster-id"], cluster.report["cluster-id"])
    split = terminal.run(f"kit split --out {name} --holder ann=ann --holder ben=ben --threshold 2 {OWNER}")
    terminal.expect(split["kit-id"], kit["kit-id"])
    terminal.run(f"kit passphrase {name}.ann.share --passphrase-file ann --new-passphrase-file ann-new")
    terminal.refused(f"kit check {name}.ann.share --passphrase-file ann", "passphrase")
    terminal.run(f"confirm-clock {DIR} --kit {name} --share {name}.ann.share=ann-new --share {name}.ben.share=ben")


@runs("server reseal")
def reseal_a_server(cluster, terminal, random):
    hsm = random.choice(cluster.members)
    machine, sealed = cluster.machine_of(hsm), hsm.directory / "secrets.sealed"
    old = sealed.read_bytes()
    terminal.run(f"server reseal --now --seal file --dir {machine.dir} --listen {machine.address}", inside=machine.inside)
    terminal.expect(sealed.read_bytes() != old, True)
    machine.kill()
    machine.start()
    terminal.expect_soon(cluster.status, True, seconds=90)


PROCEDURES = [inspect, sign_in_to_the_console, import_and_attest_a_key, undelete_a_user, rescue_a_purged_key, review_and_prune_audit_logs,
              cap_a_user, split_the_kit, reseal_a_server]
