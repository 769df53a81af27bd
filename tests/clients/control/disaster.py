"""A region is lost with all its machines. Another one has a copy of its last backup, and two of three people
have their keys: that is enough."""

import shutil
import threading

import forms
import time
from harness import finish, strongroom, wait_for
from region import *

COUNT = int(os.environ["KEYS"])
WEST = f"{LISTEN.rsplit('.', 1)[0]}.{int(LISTEN.rsplit('.', 1)[1].split(':')[0]) + 1}:8550"
# Neither region lets its HSMs open backups.
write_region_file("east", "sr-east-1", {"regions": [{"name": "sr-west-1", "folder": os.path.join(DIR, "west/backups")}]})
write_region_file("west", "sr-west-1", {"folder": os.path.join(DIR, "west/backups")})
OAEP = "-pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256"


def lines(*commands):
    """Commands of one interactive session of alice's."""
    login = "login --username alice --role crypto-user --password alice-password"
    ran = run_tool("cloudhsm-cli", "interactive", pin="alice:alice-password", input="\n".join([login, *commands, "quit", ""]))
    assert ran.returncode == 0 and '"error_code": 1' not in ran.stdout, (ran.stdout[-2000:], ran.stderr)


def generate(first, count):
    lines(*(f"key generate-symmetric aes --label key-{n} --key-length-bytes 32" for n in range(first, first + count)))


def users():
    return tool("cloudhsm-cli", "user", "list", pin="admin:admin-password", role="admin")


def quorum():
    return tool("cloudhsm-cli", "quorum", "token-sign", "list-quorum-values", pin="admin:admin-password", role="admin")


def references():
    """All keys by their handles."""
    listed = tool("cloudhsm-cli", "key", "list", "--max-items", str(COUNT + 10), pin="alice:alice-password")
    return sorted(key["key-reference"] for key in json.loads(listed)["data"]["matched_keys"])


control = None
try:
    control = Control(site="east")
    east = client(region="sr-east-1")
    old = begin_cluster(east)
    for letter in "bc":
        east.create_hsm(ClusterId=old, AvailabilityZone="sr-east-1" + letter)
    until_hsms(east, old, 3)

    # Three people hold the shares; their private keys never come near an HSM.
    for n in (1, 2, 3):
        openssl(f"genrsa -out holder-{n}.key 2048")
        openssl(f"rsa -in holder-{n}.key -pubout -out holder-{n}.pem")
    tool("cloudhsm-cli", "cluster", "security-domain", "create", "--threshold", "2", "--key-holder",
         *(os.path.join(DIR, f"holder-{n}.pem") for n in (1, 2, 3)), pin="admin:admin-password", role="admin")
    tool("cloudhsm-cli", "key", "generate-asymmetric-pair", "ec", "--curve", "secp256r1", "--public-label", "signer",
         "--private-label", "signer-private", "--public-attributes", "verify=true", "--private-attributes", "sign=true",
         pin="alice:alice-password")
    tool("cloudhsm-cli", "key", "generate-file", "--encoding", "pem", "--path", os.path.join(DIR, "signer.pem"),
         "--filter", "attr.label=signer", pin="alice:alice-password")
    share = COUNT // 4
    threads = [threading.Thread(target=generate, args=(n * share, share)) for n in range(4)]
    began = time.monotonic()
    [thread.start() for thread in threads]
    [thread.join() for thread in threads]
    before = (users(), quorum(), references())
    assert len(before[2]) == 4 * share + 2, len(before[2])
    print(f"{4 * share} keys made in {time.monotonic() - began:.1f} s", flush=True)

    # A backup now, and its copy in the other region.
    count = len(east.describe_backups()["Backups"])
    key, secret, _, _ = KEYS["admin"]
    east.delete_hsm(ClusterId=old, HsmId=describe(east, old)["Hsms"][2]["HsmId"])
    until_hsms(east, old, 2)
    backup = until_backups(east, old, count + 1)[0]["BackupId"]
    east.copy_backup_to_region(DestinationRegion="sr-west-1", BackupId=backup)
    arrivals = os.path.join(DIR, "west/backups/arrivals")
    wait_for("the copy", lambda: os.path.exists(arrivals) and any(name.endswith("json") for name in os.listdir(arrivals)))

    # The first site is gone.
    control.kill()
    end_all()
    shutil.rmtree(os.path.join(DIR, "east"))

    began = time.monotonic()
    control = Control(site="west", listen=WEST)
    west = client(listen=WEST, region="sr-west-1")
    arrived = wait_for("the backup", lambda: west.describe_backups(Filters={"sourceBackupIds": [backup]})["Backups"])[0]
    assert arrived["SourceRegion"] == "sr-east-1" and arrived["SourceCluster"] == old
    new = west.create_cluster(
        HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS, SourceBackupId=arrived["BackupId"])["Cluster"]["ClusterId"]
    until_state(west, new, "ACTIVE")
    west.create_hsm(ClusterId=new, AvailabilityZone="sr-west-1a")
    needed = "it needs the shares of 2 of its security domain's 3 key holders"
    wait_for("its word", lambda: needed in describe(west, new)["Hsms"][0].get("StateMessage", ""))

    # The shares stand in the backup, sealed to their holders. Each decrypts theirs, and seals it to the new HSM.
    cluster = os.path.join(DIR, "west/control/clusters", new)
    file = os.path.join(DIR, "west/backups", arrived["BackupId"])
    strongroom("backup", "show", file, "--shares", os.path.join(DIR, "shares"))
    with open(os.path.join(DIR, "hsm.pem"), "w") as out:
        out.write(strongroom("backup", "share", "--dir", cluster))
    for n in (1, 3):
        openssl(f"pkeyutl -decrypt -inkey holder-{n}.key -in shares/share-{n}.sealed -out plain {OAEP}")
        share = openssl(f"pkeyutl -encrypt -pubin -inkey hsm.pem -in plain {OAEP}")
        # The same share counts once, in whatever form it was saved.
        for saved in forms.binary(share).values() if n == 1 else [share]:
            with open(os.path.join(DIR, "share"), "wb") as out:
                out.write(saved)
            told = strongroom("backup", "share", out.name, "--dir", cluster)
    assert "2 of 2 shares" in told, told
    hsms = until_hsms(west, new, 1)
    tool("configure-cli", "-a", hsms[0]["EniIp"])
    print(f"restored in {time.monotonic() - began:.1f} s", flush=True)

    # Users, quorum and handles are the same, and the old key signs what its old public key verifies.
    assert (users(), quorum(), references()) == before
    with open(os.path.join(DIR, "data"), "w") as out:
        out.write("after the disaster")
    signed = tool("cloudhsm-cli", "crypto", "sign", "ecdsa", "--key-filter", "attr.label=signer-private",
                  "--hash-function", "sha256", "--data-path", os.path.join(DIR, "data"), pin="alice:alice-password")
    import base64
    raw = base64.b64decode(json.loads(signed)["data"]["signature"])
    with open(os.path.join(DIR, "signature"), "wb") as out:
        def number(part):
            part = part.lstrip(b"\0")
            part = (b"\0" if part[0] & 0x80 else b"") + part
            return b"\x02" + bytes([len(part)]) + part
        body = number(raw[:32]) + number(raw[32:])
        out.write(b"\x30" + bytes([len(body)]) + body)
    assert b"Verified OK" in openssl("dgst -sha256 -verify signer.pem -signature signature data")
    control.stop()
finally:
    if control:
        control.kill()
    end_all()
finish("disaster")
