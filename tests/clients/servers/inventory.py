"""An auditor's questions get exact answers, also after a server is replaced. No key is called unused for an uncovered time."""

import csv
import io
import json
import time
from datetime import datetime

from harness import IS_FULL, attempt, finish, refused, strongroom, wait_for
from harness.servers import ADMIN_PIN, OWNER, USER_PIN, Server, assert_healthy, cli, status, wait_for_backup
from key_uses import AUDITOR, HOSTILE_LABEL, UsedCluster


def inventory(*options, directory="prod"):
    return json.loads(strongroom("keys", "--dir", directory, "--json", *options, env=AUDITOR))


def keys(*options, directory="prod"):
    return {key["label"]: key for key in inventory(*options, directory=directory)["keys"] if key["class"] != "public"}


def query(*options):
    output = strongroom("audit", "query", "--dir", "prod", "--archive", "backups/audit", *options, env=AUDITOR)
    return [json.loads(line) for line in output.splitlines()]


def since(moment):
    """A period that reaches back beyond a time."""
    return f"{int(time.time() - moment) + 2}s"


def answer_if_covered(period):
    ran = attempt("keys", "--dir", "prod", "--json", "--unused", period, env=AUDITOR)
    return ran.returncode == 0 and json.loads(ran.stdout)


def assert_withheld(period, cause, directory="prod"):
    ran = attempt("keys", "--dir", directory, "--json", "--unused", period, env=AUDITOR)
    assert ran.returncode == 1 and cause in ran.stderr and "--allow-gaps" in ran.stderr, ran
    assert json.loads(ran.stdout)["keys"] == []
    assert not keys("--unused", period, "--allow-gaps", directory=directory)["forgotten"]["last_use_is_certain"]


cluster = UsedCluster()
cluster.make_hostile_key()
made = time.time()
first, second, third = cluster.servers
kms_label = f"kms:{cluster.kms_key}"
cluster.sign(5)
for server in [second, third, first]:
    request_id = cluster.use_gateways(server)

# The last use is on the HSM that leaves, which has reported none so far.
fourth = Server("--backup-to", "backups")
strongroom("replace", first, fourth, "--dir", "prod", *OWNER, "--yes")
servers = [second, third, fourth]
cluster.sign(2)

sums = {(it["label"], it["function"], it.get("claimed_caller", {}).get("principal")): it["count"] for it in query("--summary") if "label" in it}
kmip_label, = [label for label in keys() if label.endswith(cluster.kmip_key)]
shop, = {caller for label, _, caller in sums if label == kms_label}
assert shop.endswith(":user/shop"), shop
assert [sums["tls", "sign", None], sums[kms_label, "encrypt", shop], sums[kmip_label, "export", "db"]] == [7, 6, 3], sums
by_shop = query("--caller", "shop", "--key", "alias/orders")
assert [it["claimed_caller"]["operation"] for it in by_shop] == ["CreateKey", "CreateAlias"] + ["Encrypt", "GenerateDataKey"] * 3, by_shop
assert {it["claimed_caller"]["access_key"] for it in by_shop} == {cluster.access["AccessKeyId"]}
assert by_shop[-1]["claimed_caller"]["request_id"] == request_id
refused("user/shop", "audit", "query", "--dir", "prod", "--caller", "shoop", env=AUDITOR)

found = keys()
assert all(key["last_use_is_certain"] for key in found.values()), inventory()["gaps"]
tls, payments, orders = found["tls"], found["payments"], found[kms_label]
assert (tls["algorithm"], tls["strength_bits"], tls["quantum_safe"], tls["extractable"]) == ("secp384r1", 192, False, False), tls
assert (tls["last_use"]["user"], tls["last_use"]["function"], tls["may_be_in_use_elsewhere"]) == ("crypto_user", "sign", None), tls
assert payments["shared_with"] == ["billing"] and payments["next_rotation"] and not payments["last_use"], payments
assert orders["aliases"] == ["alias/orders"] and orders["last_use"]["claimed_caller"]["request_id"] == request_id, orders
assert "fetched" in found[kmip_label]["may_be_in_use_elsewhere"]
usage = cluster.kms(third).get_key_last_usage(KeyId=cluster.kms_key)
assert (usage["KeyLastUsage"]["Operation"], usage["KeyLastUsage"]["KmsRequestId"]) == ("GenerateDataKey", request_id), usage
assert usage["TrackingStartDate"].timestamp() <= made
listed = cli("prod", USER_PIN, "key", "list", "--verbose")["last_uses"]
assert listed[tls["key"]]["time"] == tls["last_use"]["time"][:19] + "Z", listed

assert "tls" in keys("--quantum-unsafe") and "payments" not in keys("--quantum-unsafe")
assert list(keys("--user", "billing")) == list(keys("--tag", "team=pay")) == list(keys("--label", "PAY")) == ["payments"]
assert list(keys("--deleted")) == ["retired"] and list(keys("--label", "orders")) == [kms_label]
cluster.kms(third).schedule_key_deletion(KeyId=cluster.kms_key, PendingWindowInDays=20)
assert kms_label in keys("--expiring", "30d") and kms_label not in keys("--expiring", "10d")
assert not keys("--unused", "1d"), "no key is that old"
for command in ["keys"], ["audit", "query"]:
    refused("check --dir", *command, "--dir", "prodd", env={**AUDITOR, "STRONGROOM_CONFIG": "prod/client.json"})
refused("billing", "keys", "--dir", "prod", "--user", "biling", env=AUDITOR)
refused("admins and auditors", "keys", "--dir", "prod", env={"CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": USER_PIN})

# Labels stay text.
for form in [[], ["--json"], ["--csv"], ["--cbom"]]:
    output = strongroom("keys", "--dir", "prod", *form, env=AUDITOR)
    assert "<b>x</b>" in output and "\x1b" not in output and "\u202e" not in output, output
assert HOSTILE_LABEL in found
rows = csv.DictReader(io.StringIO(strongroom("keys", "--dir", "prod", "--csv", env=AUDITOR)))
assert [row["label"][:5] for row in rows if "<b>" in row["label"]] == ["'=1+1"]

# All servers stop at once, with uses that no majority could take.
cluster.sign(1)
before = keys()["tls"]["last_use"]
for server in servers:
    server.stop()
for server in servers:
    server.start()
assert_healthy("prod", servers)
assert keys()["tls"]["last_use"] == before and keys()["forgotten"]["last_use_is_certain"], inventory()["gaps"]
cluster.sign(1)
unused = keys("--unused", f"{int(time.time() - made) - 1}s")
assert "forgotten" in unused and "tls" not in unused, unused

# A crash while keys are in use.
wait_for("the gateways serve", lambda: attempt("status", "--ready", "--dir", "prod").returncode == 0)
cluster.kms(third).cancel_key_deletion(KeyId=cluster.kms_key)
# The client chooses its HSM, and the crash of an idle HSM rightly leaves no gap.
cluster.sign(90)
busy = wait_for("a server counts the uses", lambda: next((it for it in servers if it.metric("strongroom_hsm_key_uses_total") >= 30), None))
survivor = next(it for it in servers if it is not busy)
cluster.sign(9)
crashed = time.time()
busy.kill()
assert_withheld("1s", "does not answer")
assert cluster.kms(survivor).get_key_last_usage(KeyId=cluster.kms_key)["TrackingStartDate"].timestamp() > crashed
busy.start()
assert_healthy("prod", servers)
assert_withheld(since(crashed), "crashed while it used keys")
# One answer is checked, because the gap's end moves when the HSM reports it.
covered = wait_for("the time after the gap is covered", lambda: answer_if_covered("1s"))
forgotten, = [key for key in covered["keys"] if key["label"] == "forgotten"]
assert datetime.fromisoformat(forgotten["unused_since"]).timestamp() > crashed

if IS_FULL:
    # A backup has only reported uses. Each HSM reports before it prunes, and a report causes no backup.
    strongroom("audit", "export", "--dir", "prod", "--prune", "--archive", "pruned", env={"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": ADMIN_PIN})
    strongroom("backup", "create", "--dir", "prod")
    wait_for_backup("prod")
    restored = time.time()
    strongroom("restore", "backups", Server(), "--copy", "--dir", "copy", "--kit", "prod/recovery-kit", *OWNER, "--yes")
    assert_withheld(since(restored), "restored", "copy")
    assert keys(directory="copy")[kms_label]["last_use"]

    lost, = [it["hsm-id"] for it in status("prod")["hsms"] if it["server"] == str(second)]
    second.lose()
    replaced = time.time()
    strongroom("replace", second, Server("--backup-to", "backups"), "--dir", "prod", *OWNER, "--yes")
    assert_withheld(since(replaced), f"{lost} was removed")
finish("inventory")
