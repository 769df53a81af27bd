"""A backup's way into another region, with control planes that end at every step of it; and backups that were
changed on their way, which an HSM refuses before it has begun."""

from harness import finish, wait_for
from region import *

EAST, WEST = "sr-east-1", "sr-west-1"
FLEET = os.path.join(DIR, "fleet")
SHELVES = {site: os.path.join(DIR, site, "backups") for site in ("east", "west")}
HOST, END = LISTEN.split(":")[0].rsplit(".", 1)
ON_WEST = {"site": "west", "listen": f"{HOST}.{int(END) + 1}:8550"}
write_region_file("east", EAST, {
    "fleet": FLEET, "folder": SHELVES["east"], "regions": [{"name": WEST, "folder": SHELVES["west"]}]})
write_region_file("west", WEST, {"fleet": FLEET, "folder": SHELVES["west"]})


def pieces(data):
    """Header and parts of a backup, as docs/spec/backup.md has them."""
    ends = [13 + int.from_bytes(data[9:13], "big")]
    while ends[-1] < len(data):
        ends.append(ends[-1] + 5 + int.from_bytes(data[ends[-1] + 1:ends[-1] + 5], "big"))
    return [data[start:end] for start, end in zip([0, *ends], ends)]


def says(data, told):
    """A backup whose description begins with this, and not with the level of today."""
    header, *parts = pieces(data)
    # It has two bytes of length, as all from 128 bytes to 16 KiB.
    assert header[13] == 0x0A and header[16:18] == b"\x08\x01"
    end = 16 + (header[14] & 127 | header[15] << 7)
    description = told + header[18:end]
    length = bytes([len(description) & 127 | 128, len(description) >> 7])
    new = b"\x0a" + length + description + header[end:]
    return b"".join([header[:9], len(new).to_bytes(4, "big"), new, *parts])


def changed(data, other):
    """Tampered copies that an attacker could make from two backups of one cluster, with their errors."""
    parts, others = pieces(data), pieces(other)
    middle = len(data) - len(parts[-1]) // 2
    yield "a bit is not as it was", data[:middle] + bytes([data[middle] ^ 1]) + data[middle + 1:], "a part fails its integrity check"
    yield "it is cut short", data[:-1], "its end is missing"
    yield "a part is left out", b"".join(parts[:-1]), "its end is missing"
    yield "a part is another's", b"".join([*parts[:-1], others[-1]]), "a part fails its integrity check"
    yield "it is of a newer version", says(data, b"\x08\x02"), "a newer version made this backup"
    yield "it is of another mode", says(data, b"\x08\x01\x20\x01"), "in mode FIPS"


control = Control(site="east")
try:
    east = client(region=EAST)
    cluster = begin_cluster(east)
    until_backups(east, cluster, 1)
    make_key("one")
    control.kill()
    control, backups = ended(
        "back-up:kept",
        lambda: east.create_hsm(ClusterId=cluster, AvailabilityZone=EAST + "b"),
        lambda: until_backups(east, cluster, 2), site="east")
    ids = [backup["BackupId"] for backup in backups]
    assert set(os.listdir(SHELVES["east"])) - {"records"} == {"arrivals", *ids}
    control.kill()

    # The copy is sent twice, and has begun to arrive before the second time.
    control = Control(site="east", end_at="copy:sent")
    try:
        east.copy_backup_to_region(DestinationRegion=WEST, BackupId=ids[0])
    except Exception as error:
        assert "Connection" in type(error).__name__, error
    control.has_ended()
    for point in ["arrival:noted", "arrival:taken"]:
        Control(end_at=point, **ON_WEST).has_ended()
        print("ended at", point, flush=True)
    control = Control(site="east")
    arrivals = os.path.join(SHELVES["west"], "arrivals")
    wait_for("the copy again", lambda: any(name.endswith(".json") for name in os.listdir(arrivals)))
    control.stop()
    control = Control(**ON_WEST)
    west = client(region=WEST, listen=ON_WEST["listen"])
    copy, = wait_for("the copy", lambda: west.describe_backups(Filters={"states": ["READY"]})["Backups"])
    assert copy["SourceBackup"] == ids[0] and copy["SourceRegion"] == EAST and copy["SourceCluster"] == cluster
    wait_for("the end of the letter", lambda: os.listdir(arrivals) == [])
    assert len(west.describe_backups()["Backups"]) == 1
    assert set(os.listdir(SHELVES["west"])) - {"records"} == {"arrivals", copy["BackupId"]}

    # A restoring HSM accepts only the genuine backup.
    file = os.path.join(SHELVES["west"], copy["BackupId"])
    with open(file, "rb") as sound, open(os.path.join(SHELVES["east"], ids[1]), "rb") as other:
        sound, other = sound.read(), other.read()
    new = west.create_cluster(
        HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS, SourceBackupId=copy["BackupId"])["Cluster"]["ClusterId"]
    until_state(west, new, "ACTIVE")
    hsm = None
    for what, data, words in changed(sound, other):
        with open(file, "wb") as out:
            out.write(data)
        if hsm is None:
            hsm = west.create_hsm(ClusterId=new, AvailabilityZone=WEST + "a")["Hsm"]["HsmId"]
        found = wait_for(what, lambda: [
            hsm for hsm in describe(west, new)["Hsms"] if words in hsm.get("StateMessage", "")])
        assert found[0]["State"] == "CREATE_IN_PROGRESS", found
        print("refused, as", what, flush=True)
    with open(file, "wb") as out:
        out.write(sound)
    hsms = until_hsms(west, new, 1)
    assert hsms[0]["HsmId"] == hsm
    tool("configure-cli", "-a", hsms[0]["EniIp"])
    assert keys() == ["one"]
    control.stop()
finally:
    control.kill()
    end_all()
finish("copies")
