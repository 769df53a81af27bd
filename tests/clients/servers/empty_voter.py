"""A voter returns with its device key, but without its log and its notes. It must not vote under its old number."""

import shutil

from harness import case, finish, strongroom, wait_for
from harness.servers import INIT, KIT, Server, assert_healthy, killed_at, labels, make_key, status

first, second, third = servers = [Server() for _ in range(3)]
ADD = ["add", third, "--dir", "prod", *KIT, "--token-file", "token", "--yes"]


def hsm_of(server):
    return next(hsm for hsm in status("prod")["hsms"] if hsm["server"] == str(server))


def voter_number(server):
    def number_if_voting():
        hsm = hsm_of(server)
        return hsm["role"] in ("voter", "leader") and hsm.get("node")
    assert_healthy("prod", servers)
    return wait_for("it votes", number_if_voting)


strongroom("init", first, second, "--dir", "prod", *INIT)
make_key("prod", "kept")

with case("snapshot_of_a_waiting_hsm_rejoins"):
    killed_at("is running on", *ADD)
    third.stop()
    shutil.copytree(third.dir, "snapshot")
    third.start()
    strongroom(*ADD)
    number = voter_number(third)
    third.lose()
    shutil.copytree("snapshot", third.dir)
    third.start()
    wait_for("it waits", lambda: hsm_of(third).get("condition") == "waiting")
    strongroom(*ADD)
    assert voter_number(third) > number
    assert labels("prod") == {"kept"}

with case("empty_store_rejoins"):
    number = voter_number(second)
    second.stop()
    shutil.rmtree(second.dir / "remembered")
    for file in second.dir.glob("hsms/*/store.db*"):
        file.unlink()
    second.start()
    assert voter_number(second) > number
    assert "the database is empty" in second.log.read_text()

finish("empty_voter")
