"""The first server starts from a snapshot that was taken while it was the only one."""

import shutil

from harness import case, finish, refused, strongroom, wait_for
from harness.servers import INIT, KIT, Server, assert_healthy, labels, make_key, problems


def grown_cluster(directory, count):
    """Its first server is down, with the snapshot on its disk."""
    first, *later = servers = [Server() for _ in range(count)]
    strongroom("init", first, "--dir", directory, *INIT)
    first.stop()
    shutil.copytree(first.dir, f"{directory}-snapshot")
    first.start()
    for server in later:
        strongroom("add", server, "--dir", directory, *KIT, "--token-file", "token", "--yes")
    make_key(directory, "later")
    assert_healthy(directory, servers)
    first.lose()
    shutil.copytree(f"{directory}-snapshot", first.dir)
    return servers


with case("first_of_three_catches_up"):
    servers = grown_cluster("a", 3)
    servers[0].start()
    assert_healthy("a", servers)
    servers[1].kill()
    assert "later" in labels("a")
    for server in servers:
        server.kill()

with case("first_of_two_waits_for_a_recovery"):
    first, second = servers = grown_cluster("b", 2)
    first.start()
    wait_for("status names the disk", lambda: problems("b", "older-disk"))
    second.kill()
    first.stop()
    first.start()
    wait_for("it remembers without its peer", lambda: problems("b", "older-disk"))
    second.start()
    wait_for("its HSM runs", lambda: second.metric("strongroom_hsm_up"))
    strongroom("recover", "--dir", "b", *KIT, "--yes")
    assert "later" in labels("b")
    for server in servers:
        server.kill()

with case("late_peer_stops_the_first_which_can_go_on_alone"):
    first, second = grown_cluster("c", 2)
    second.kill()
    first.start()
    wait_for("it serves", lambda: first.metric("strongroom_hsm_serving"))
    # Its log outgrows the other's.
    for number in range(15):
        make_key("c", f"own-{number}")
    second.start()
    wait_for("status names the entries", lambda: problems("c", "ahead-of-cluster"))
    wait_for("it stops serving", lambda: first.metric("strongroom_hsm_serving") == 0)
    recover = ["recover", "--survivors", next(first.dir.glob("hsms/*")).name, "--dir", "c", *KIT, "--yes"]
    refused("can't fence it", *recover)
    second.lose()
    strongroom(*recover)
    make_key("c", "alone")
    assert labels("c") == {"alone", *(f"own-{number}" for number in range(15))}

finish("early_snapshot")
