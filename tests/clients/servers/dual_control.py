"""Under enforced requests, each procedure that gave one person two votes names its safe form, and each loss has a way back."""

import json
import os
import re
from pathlib import Path

from admins import add_admins, approve, cli, file_request, login, make_signing_key, report_rows, run_approved, waiting
from harness import attempt, case, finish, refused, strongroom
from harness.servers import INIT, KIT, Server, assert_healthy, problems

SET_VALUE = "quorum token-sign set-quorum-value --value 2 --service"
REGISTER = "user change-quorum token-sign register --sign-with"
PAY = "--filter attr.label=pay"
AS_ADMIN = {**os.environ, **login("admin"), "STRONGROOM_CONFIG": os.path.abspath("prod/client.json")}


def lock_out(name):
    for _ in range(5):
        attempt("cloudhsm-cli", "user", "list-deleted", env={"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": f"{name}:wrong-password"})
    assert "locked" in cli("user list-deleted", name, code=1)


def records(command):
    return [json.loads(it) for it in strongroom("audit", "query", "--dir", "prod", "--command", command, env=login("admin")).splitlines()]


servers = [Server("--backup-to", "backups") for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT)
os.environ["STRONGROOM_CONFIG"] = AS_ADMIN["STRONGROOM_CONFIG"]
add_admins("ada")
cli("user create --username bob --role crypto-user --password test-password")
cli("cluster join-policy set --policy quorum --approvals 2")

with case("enforce_needs_all_three_quorums"):
    for service in ["user", "quorum"]:
        cli(f"{SET_VALUE} {service}")
    assert "`cluster` value" in cli("quorum request enforce --request test", code=1)
    assert [it["in_place"] for it in report_rows()] == [False, False]
    run_approved(f"{SET_VALUE} cluster")
    assert run_approved("quorum request enforce")[1].count("an admin's vote") == 2
    assert [it["in_place"] for it in report_rows()] == [True, True] and not problems("prod", "one-admin-suffices")

with case("password_alone_gives_no_vote"):
    for name in ["dana", "stolen", "dana2", "bob"]:
        make_signing_key(name)
    created, shown = run_approved("user create --username dana --role admin --password test-password --public-key dana.pub")
    assert f"dana GAINS an admin's vote, by the signing key {created['key']}" in shown, shown
    assert "--present-key" in cli(f"{REGISTER} stolen.key", "dana", code=1)
    cli(f"{REGISTER} dana2.key --present-key dana.key", "dana")
    assert "bob GAINS" in run_approved(f"{REGISTER} bob.key", "bob", keys=["ada", "dana2"])[1]

with case("denial_of_a_removal_is_signed"):
    number = file_request("user delete --username dana --role admin")
    assert "--sign-with" in cli(f"quorum request deny {number}", "ada", code=1)
    cli(f"quorum request deny {number} --sign-with ada.key", "ada")
    cli(f"quorum request cancel {number}")

with case("rescue_restores_the_settings_of_a_live_key"):
    cli("key generate-symmetric aes --label pay --key-length-bytes 32 --approvers bob dana --manage-key-quorum-value 2", "crypto_user")
    strongroom("backup", "create", "--dir", "prod")
    strongroom("backup", "fetch", "--dir", "prod", "--out", "good.backup")
    for change in ["set-policy --not-after 2020-01-01", "set-attribute --name destroyable --value false", "set-attribute --name modifiable --value false"]:
        shown = run_approved(f"key {change} {PAY}", "crypto_user", keys=["bob", "dana2"])[1]
    assert "can no longer change its policy" in shown, shown
    assert "gets the settings from the backup: pay" in strongroom("backup", "compare", "good.backup", "--dir", "prod")
    rescue = ["backup", "rescue", "good.backup", "--label", "pay", "--dir", "prod", *KIT, "--yes"]
    assert "--restore-settings" in strongroom(*rescue)
    with waiting(*rescue, "--restore-settings", env=AS_ADMIN, interrupt=True) as number:
        assert "NOT checked" not in json.dumps(cli(f"quorum request show {number}"))
    shown = approve(number, ["admin", "bob", "dana2"])
    assert "modifiable=true" in shown and "gets no policy" in shown, shown
    strongroom(*rescue, "--restore-settings", "--request", "test", env=AS_ADMIN)
    [key] = cli(f"key list {PAY} --verbose", "crypto_user")["matched_keys"]
    assert key["attributes"]["modifiable"] and "policy" not in json.dumps(key), key

with case("key_waits_for_its_deleted_admin"):
    assert '"pay" becomes 2 of 1' in run_approved("user delete --username dana --role admin")[1]
    undeleted, shown = run_approved("user undelete --username dana --role admin --password test-password")
    assert undeleted["earlier-key-votes-again-for"] == [key["key-reference"]] and "dana GAINS a vote for key" in shown, shown

with case("transferred_key_shows_who_gave_it"):
    run_approved(f"key transfer {PAY} --username bob", "crypto_user", keys=["bob", "dana2"])
    assert '"transferred": {"from": "crypto_user"' in json.dumps(cli(f"key list {PAY} --verbose", "bob"))
    [row] = json.loads(strongroom("keys", "--dir", "prod", "--json", "--label", "pay", env=login("admin")))["keys"]
    assert row["transferred"]["from"] == "crypto_user"

with case("locked_admin_is_unlocked_by_own_key_or_once_an_hour_by_the_kit"):
    servers[0].kill()
    lock_out("ada")
    assert "user unlock --username ada" in problems("prod", "admin-locked")[0]
    assert "not a key that ada has registered" in cli("user unlock --username ada --sign-with admin.key", "nobody", code=1)
    cli("user unlock --username ada --sign-with ada.key", "nobody")
    servers[0].start()
    lock_out("ada")
    strongroom("unlock", "ada", "--dir", "prod", *KIT)
    lock_out("ada")
    refused("once an hour", "unlock", "ada", "--dir", "prod", *KIT)
    refused("cannot reset a password", "unlock", "ada", "--dir", "prod", *KIT, "--reset-password", "--new-password-file", "admin-password")
    cli("user unlock --username ada --sign-with ada.key", "nobody")

with case("kit_and_password_replace_a_lost_key"):
    make_signing_key("ada")
    Path("ada-password").write_text("test-password\n")
    replace = ["unlock", "ada", "--dir", "prod", *KIT, "--replace-key", "ada.pub", "--admin-password-file"]
    refused("password", *replace, "admin-password")
    strongroom(*replace, "ada-password")
    assert "ada at" in problems("prod", "signing-key-replaced")[0]
    assert [it["target_user"] for it in records("replace-signing-key") if it["kind"] == "change" and it["actor"] == "system"] == ["ada"]

with case("pruning_needs_the_cluster_quorum"):
    strongroom("audit", "export", "--dir", "prod", "--out", "logs", env=login("admin"))
    prune = ["audit", "prune", str(min(Path("logs").glob("*.audit"))), "--dir", "prod"]
    refused("--request REASON", *prune, env=login("admin"))
    with waiting(*prune, env=AS_ADMIN) as number:
        assert "ERASES" in approve(number)

with case("join_counts_signatures"):
    new = Server("--backup-to", "backups")
    add = ["add", new, "--dir", "prod", *KIT, "--token-file", "token", "--yes"]
    refused("0 of 2", *add)
    [fingerprint] = re.findall(r'"fingerprint": "(\w+)"', json.dumps(cli("cluster join list")))
    assert "--request" in cli(f"cluster join approve --fingerprint {fingerprint}", code=1)
    run_approved(f"cluster join approve --fingerprint {fingerprint}")
    strongroom(*add)
    run_approved("cluster join-policy set --policy owner")
    assert_healthy("prod", [*servers, new])
finish("dual_control")
