"""One server of a lost site returns, and the other members' addresses belong to its successor."""

import json
import os
from pathlib import Path

import PyKCS11
from harness import attempt, case, finish, strongroom, wait_for
from harness.servers import ADMIN_PIN, INIT, KIT, MODULE, OWNER, USER_PIN, Server, cli, labels, make_key, pkcs11_session


def restore(directory, *servers):
    strongroom("restore", "saved.backup", *servers, "--dir", directory, "--kit", "old/recovery-kit", *OWNER, "--yes")


def wait_for_gateways(*servers):
    wait_for("the gateways answer", lambda: all(it.metric("strongroom_gateway_up") == 2 for it in servers))


def create_access_key(directory):
    """An owner's command that logs in as the KMS gateways' user."""
    return attempt("kms", "access-key", "create", "--user", directory, "--rights", "full", "--dir", directory, "--kit", "old/recovery-kit", *KIT)


def failed_logins():
    return sum(server.log.read_text().count("a login failed") for server in new)


def forget_lineage(directory):
    """As a command of version 0.3.0 does."""
    file = Path(directory, "region.json")
    description = json.loads(file.read_text())
    del description["lineage_id"]
    file.write_text(json.dumps(description))


old = [Server() for _ in range(3)]
strongroom("init", *old, "--dir", "old", *INIT, "--kms", "--kmip")
strongroom("backup", "create", "--dir", "old")
strongroom("backup", "fetch", "--dir", "old", "--out", "saved.backup")
for server in old:
    server.kill()
new = [Server(address=server.address) for server in old[1:]]
restore("new", *new)
wait_for_gateways(*new)

with case("applications_follow_the_successor"):
    make_key("new", "successor")
    # This also saves the successor's sequence where the servers' gateways look.
    assert labels("old") == {"successor"}
    assert "lineage" not in Path("new/client.json").read_text()

# Shows that the count works.
attempt("cloudhsm-cli", "key", "list", env={"STRONGROOM_CONFIG": os.path.abspath("new/client.json"), "CLOUDHSM_ROLE": "crypto-user",
                                            "CLOUDHSM_PIN": "crypto_user:wrong-password"})
before = wait_for("the wrong password is in the log", failed_logins)

with case("old_gateways_and_commands_send_no_password_to_the_successor"):
    started = old[0].log.stat().st_size
    old[0].start()
    wait_for("both gateways have tried", lambda: old[0].log.read_bytes()[started:].count(b"serving on") >= 2)
    assert create_access_key("old").returncode != 0
    forget_lineage("old")
    assert create_access_key("old").returncode != 0
    assert failed_logins() == before
    assert all(user["locked"] == "false" for user in cli("new", ADMIN_PIN, "user", "list")["users"])

with case("directory_without_a_lineage_learns_it"):
    forget_lineage("new")
    assert create_access_key("new").returncode == 0

for server in new:
    server.stop()
with case("old_site_is_not_shut_out_by_the_saved_sequence"):
    old[1].start()
    wait_for_gateways(*old[:2])
    ran = create_access_key("old")
    assert ran.returncode == 0, ran
for server in old:
    server.kill()

with case("running_program_leaves_a_stopped_lineage_for_a_higher_sequence"):
    newest = Server(address=old[0].address)
    restore("newest", newest)
    make_key("newest", "newest")
    newest.stop()
    for server in new:
        server.start()
    wait_for_gateways(*new)
    os.environ.update(STRONGROOM_CONFIG=os.path.abspath("old/client.json"), XDG_STATE_HOME=os.path.abspath("application"))
    session = pkcs11_session(MODULE, USER_PIN)

    def finds(label):
        try:
            return session.findObjects([(PyKCS11.CKA_LABEL, label)])
        except PyKCS11.PyKCS11Error as error:
            # No login is valid in two lineages.
            assert error.value == PyKCS11.CKR_USER_NOT_LOGGED_IN, error
            return None

    assert finds("successor")
    newest.start()
    wait_for_gateways(newest)
    for server in new:
        server.kill()
    wait_for("the program leaves", lambda: not finds("successor"))
    session.login(USER_PIN)
    assert finds("newest") and not finds("successor")
    session.logout()
    session.closeSession()
finish("lineage_clients")
