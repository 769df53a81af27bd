"""A cluster that 0.5.0 has let enforce requests without a `cluster` quorum is reported until dual control holds.

Environment, beside that of harness/servers.py: RELEASED_PROGRAM, that release's `strongroom`.
"""

import os

from admins import add_admins, approve, cli, file_request, make_signing_key, report_rows, run_approved
from harness import finish, strongroom
from harness.servers import INIT, STRONGROOM, Server, assert_healthy, problems, status

OLD = os.environ["RELEASED_PROGRAM"]
SET_VALUE = "quorum token-sign set-quorum-value --value 2 --service"
CREATE = "user create --role admin --password test-password --username"
REGISTER = "user change-quorum token-sign register --sign-with"


def restart(server):
    server.stop()
    server.program = STRONGROOM
    server.start()
    assert_healthy("prod", servers)


servers = [Server("--backup-to", "backups", program=OLD) for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, program=OLD)
os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
add_admins("ada")
for service in ["user", "quorum"]:
    cli(f"{SET_VALUE} {service}")
run_approved("quorum request enforce")
earlier = file_request(f"{CREATE} erin")
make_signing_key("dana")
assert "--raise" in cli(f"{CREATE} dana --public-key dana.pub --request test", code=1)

# Both versions apply each other's changes, and must reach the same state.
restart(servers[0])
restart(servers[1])
run_approved(f"{CREATE} dana")
cli(f"{REGISTER} dana.key", "dana")
cli("key generate-symmetric aes --label pay --key-length-bytes 32", "crypto_user")
run_approved("user create --role crypto-user --password test-password --username bob")
cli("key transfer --filter attr.label=pay --username bob", "crypto_user")
file_request("user delete --username dana --role admin")
restart(servers[2])
assert len({it["state-digest"] for it in status("prod", "--digest")["hsms"]}) == 1

assert "open a backup" in problems("prod", "one-admin-suffices")[0]
run_approved(f"{SET_VALUE} cluster")
assert "--raise" in problems("prod", "one-admin-suffices")[0]
assert all(not it["in_place"] and "--raise" in it["setting"] for it in report_rows())
strongroom("upgrade", "--raise", "--dir", "prod")
assert not problems("prod", "one-admin-suffices") and [it["in_place"] for it in report_rows()] == [True, True]
approve(earlier)
cli(f"{CREATE} erin --request test")
assert "--present-key" in cli(f"{REGISTER} dana.key", "erin", code=1)
finish("dual_control_upgrade")
