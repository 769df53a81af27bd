"""A clone runs beside its original, and clients' files list addresses that now belong to the other cluster."""

import json
import os
from pathlib import Path

import region
from harness import case, finish
from region import DIR, ZONES, keys, make_key, run_tool, tool, until_hsms

CONFIG = Path(DIR, "client.json")


def add_hsm(cluster, count, **options):
    address = api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[0], **options)["Hsm"]["EniIp"]
    until_hsms(api, cluster, count)
    return address


def delete_hsm(cluster, address, count):
    api.delete_hsm(ClusterId=cluster, EniIp=address)
    until_hsms(api, cluster, count)


def list_addresses(*addresses):
    config = json.loads(CONFIG.read_text())
    config["clusters"][0]["cluster"]["servers"] = [{"hostname": it} for it in addresses]
    CONFIG.write_text(json.dumps(config))


def refused(words, *arguments):
    ran = run_tool(*arguments, pin="alice:alice-password")
    assert ran.returncode != 0 and words in ran.stdout + ran.stderr, ran


region.write_region_file(backups={"fleet": os.path.join(DIR, "fleet")})
os.environ.update(AWS_ACCESS_KEY_ID=region.KEYS["admin"][0], AWS_SECRET_ACCESS_KEY=region.KEYS["admin"][1])
control = region.Control()
try:
    api = region.client()
    original = region.begin_cluster(api)
    first = until_hsms(api, original, 1)[0]["EniIp"]
    backup = region.until_backups(api, original, 1)[0]["BackupId"]
    make_key("production")
    deleted = add_hsm(original, 2)
    delete_hsm(original, deleted, 1)
    clone = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=region.SUBNET_IDS, SourceBackupId=backup)["Cluster"]["ClusterId"]
    region.until_state(api, clone, "ACTIVE")
    placed = add_hsm(clone, 1)

    with case("placement_avoids_addresses_of_related_clusters"):
        assert placed != deleted
        delete_hsm(clone, placed, 0)
        # The parked HSM comes back at the address that is asked for.
        add_hsm(clone, 1, IpAddress=deleted)
        assert add_hsm(original, 2) != placed

    for cluster, own, other, expected in [(clone, deleted, first, []), (original, first, deleted, ["production"])]:
        by_id = ["--cluster-id", cluster, "--endpoint", f"http://{region.LISTEN}", "--region", region.REGION]
        for name, options in [("address", ["-a", own]), ("id", by_id)]:
            with case(f"client_of_{'clone' if cluster == clone else 'original'}_by_{name}_uses_no_other"):
                assert f"Cluster:     {cluster}" in tool("configure-cli", *options)
                list_addresses(other, own)
                assert [keys() for _ in range(12)] == [expected] * 12
                list_addresses(other)
                refused(f"this client uses {cluster}", "cloudhsm-cli", "key", "list")

    with case("configure_refuses_the_other_clusters_address"):
        refused("different clusters", "configure-cli", "-a", first, deleted)
        refused(f"belongs to {clone}", "configure-cli", "--cluster-id", original, "-a", deleted)
    control.stop()
finally:
    control.kill()
    region.end_all()
finish("clone_addresses")
