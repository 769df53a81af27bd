"""A client with only a copy of `client.json` follows the cluster to its next key, and never goes back.

$RELEASED_PROGRAMS lists released programs, which must accept the owner's claims in the cluster's certificate.
"""

import json
import os
import shutil
from pathlib import Path

from harness import attempt, finish, run, strongroom, wait_for
from harness.servers import INIT, MODULE, OWNER, USER_PIN, Server, labels, make_key, pkcs11_session

LOGIN = {"CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": USER_PIN}

servers = [Server() for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT)
make_key("prod", "first")
Path("app").mkdir()
shutil.copy("prod/client.json", "app")
# The application has a home of its own, in which the owner's commands save nothing.
APP = {"STRONGROOM_CONFIG": os.path.abspath("app/client.json"), "HOME": os.path.abspath("app"), "XDG_STATE_HOME": ""}

for released in os.environ["RELEASED_PROGRAMS"].split():
    env = {**LOGIN, "STRONGROOM_CONFIG": os.path.abspath("released.json")}
    run(released, "configure-cli", "-a", servers[0], "--hsm-ca-cert", "prod/customerCA.crt", env=env)
    assert '"first"' in run(released, "cloudhsm-cli", "key", "list", env=env)

owners_environment = dict(os.environ)
os.environ.update(APP)
session = pkcs11_session(MODULE, USER_PIN)
os.environ.update(owners_environment)

old = servers.pop(0)
old.stop()
servers.append(Server(address=old.address))
strongroom("replace", old, "--dir", "prod", *OWNER, "--yes")
assert labels("prod") == {"first"}

# The running program needs a new connection, and gets the new key.
for server in servers:
    server.stop()
    server.start()
    assert session.findObjects()
session.logout()
session.closeSession()
sequence = json.loads(Path("prod/client.json").read_text())["cluster_key_sequence"]
assert [file.suffix for file in Path("app/.local/state/strongroom/sequences").glob("*/*")] == [f".{sequence}"]

# The old server comes back alone, with the old key.
for server in servers:
    server.stop()
old.start()
refusal = f"below the {sequence} that an HSM has already shown"
wait_for(refusal, lambda: refusal in attempt("cloudhsm-cli", "key", "list", env={**APP, **LOGIN}).stdout)
finish("successor")
