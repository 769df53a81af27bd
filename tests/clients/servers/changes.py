"""The rarer changes of a cluster: a pin, a move to other addresses, a healthy or a zeroised server replaced, an admin
unlocked. One server is sealed with a passphrase, and all use other ports."""

import json
import os
import shutil
from pathlib import Path

import messages
from harness import attempt, finish, refused, strongroom, wait_for
from harness.servers import INIT, KIT, OWNER, Server, assert_healthy, cli, labels, make_key, status


def pins():
    return json.loads(Path("prod/client.json").read_text())["cluster_key"]


Path("credentials").mkdir()
Path("credentials/strongroom-passphrase").write_text("of this machine")
shutil.copy("token", "own-token")
sealed = Server("--seal", "passphrase", "--zone", "a", port=2326, env={"CREDENTIALS_DIRECTORY": os.path.abspath("credentials")})
second, third = Server(token="own-token", port=2326), Server(port=2326)
refused("different ports", "init", sealed, second.address, "--dir", "prod", *INIT)
strongroom("init", sealed, second, third, "--dir", "prod", *INIT, "--pin", "--mode", "FIPS")
found = status("prod")
assert (found["mode"], found["hsms"][0]["seal"], found["hsms"][0]["zone"]) == ("FIPS", "passphrase", "a"), found
make_key("prod", "kept")
first_pins = pins()

# All are named by address, and all move at once.
servers = [sealed, second, third]
for server in servers:
    server.stop()
    server.address = Server.free_address()
    server.start()
assert "CLIENTS NEED IT" in strongroom("add", *servers, "--dir", "prod", *KIT)
assert_healthy("prod", servers)
make_key("prod", "moved")

# A healthy server gives a receipt, so the cluster keeps its key. Its token's file is gone by now.
os.remove("own-token")
successor = Server(token=None, port=2326)
strongroom("replace", second, successor, "--dir", "prod", *KIT, "--token-file", successor.dir / "token")
assert_healthy("prod", [sealed, third, successor])
assert pins() == first_pins and (second.dir / "token").exists()
assert "it stays" in strongroom("replace", third, "--dir", "prod", *OWNER)

# A zeroised server is replaced in place. A client with the old pin refuses the new key.
shutil.copytree("prod", "before")
[hsm_id] = [hsm["hsm-id"] for hsm in status("prod")["hsms"] if hsm["server"] == str(third)]
assert messages.SECRETS_DESTROYED in strongroom("zeroise", hsm_id, "--dir", "prod", *KIT)
wait_for("it is reported", lambda: third.metric("strongroom_server_task_failing") == 1)
refused(str(third), "upgrade", "--dir", "prod")
assert "CLIENTS NEED IT NOW" in strongroom("replace", third, "--dir", "prod", *OWNER, "--yes")
assert_healthy("prod", [sealed, third, successor])
assert pins() != first_pins and labels("prod") == {"kept", "moved"}
refused("pins", "cloudhsm-cli", "user", "list", env={"STRONGROOM_CONFIG": os.path.abspath("before/client.json")})

# A server that is lost, and one that never joined, are given up.
successor.lose()
refused("--force", "leave", successor, "--dir", "prod")
strongroom("leave", successor, "--dir", "prod", *KIT, "--force")
killed = {"LD_PRELOAD": os.environ["KILL_LIBRARY"], "KILL_AT_TEXT": "claimed for"}
refused("", "add", second, "--dir", "prod", *KIT, "--token-file", second.dir / "token", env=killed)
second.lose()
refused("give it up", "renew", "--dir", "prod", *KIT)
strongroom("leave", second, "--dir", "prod")
assert_healthy("prod", [sealed, third])

wrong = {"STRONGROOM_CONFIG": os.path.abspath("prod/client.json"), "CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": "admin:not-the-password"}
for _ in range(5):
    attempt("cloudhsm-cli", "cluster", "security-group", "set", "--networks", "any", env=wrong)
wait_for("it is counted", lambda: sealed.metric("strongroom_hsm_locked_users") == 1)
strongroom("unlock", "admin", "--dir", "prod", *KIT)
cli("prod", "admin:admin-password", "cluster", "security-group", "set", "--networks", "any")
finish("changes")
