"""Nothing is destroyed on the clock's word alone, nor by an order that a backup brings back."""

import struct
import time

from harness import attempt, execute, strongroom, wait_for
from support import *

DAY = 86400


def set_clock(days):
    with open("offset", "r+b") as file:
        file.write(struct.pack("q", days * DAY))
    shift_boto3(days)
    wait_for("a login works", lambda: execute("cloudhsm-cli", "key", "list").returncode == 0)


# The region restarts with a clock that the cases set, for all programs and for boto3.
strongroom("down")
Path("offset").write_bytes(bytes(8))
os.environ.update(LD_PRELOAD=clock_library(), CLOCK_FILE=os.path.abspath("offset"))
strongroom("up")


def test_a_jump_destroys_nothing_and_status_says_what_is_held():
    ending, expiring = new_key(), new_key(Origin="EXTERNAL")
    kms.import_key_material(**wrapped(expiring, os.urandom(32)), ValidTo=time.time() + DAY)
    blobs = [encrypted(ending), encrypted(expiring)]
    kms.schedule_key_deletion(KeyId=ending, PendingWindowInDays=30)
    labels = hsm_labels()

    set_clock(40)
    wait_for("both destructions are held", lambda: all(key[-36:] in problems("destruction-held") for key in [ending, expiring]))
    assert "confirm-clock" in problems("destruction-held")
    assert "is held" in attempt("doctor").stdout
    # Neither does a new leader destroy them, nor one that starts with the wrong clock.
    kill_leader()
    strongroom("up")
    assert hsm_labels() == labels
    refused("KMSInvalidState", decrypted, blob=blobs[1])

    set_clock(0)
    wait_for("no destruction is held", lambda: not problems("destruction-held"))
    wait_for("the gateway is ready", lambda: send(ENDPOINT + "/ping", method="GET")[0] == 200)
    kms.cancel_key_deletion(KeyId=ending)
    kms.enable_key(KeyId=ending)
    assert [decrypted(blob) for blob in blobs] == [b"secret"] * 2


def test_a_restore_starts_a_new_waiting_period():
    key = new_key()
    blob = encrypted(key)
    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)
    backup = strongroom("backup", "create").strip()
    kms.cancel_key_deletion(KeyId=key)

    set_clock(8)
    assert "waits 30 days again" in strongroom("backup", "drill", backup)
    env = restored_clone(backup)
    # Even a confirmed clock does not carry the old order out.
    strongroom("confirm-clock")
    with gateway(env=env) as process:
        clone = client(process.url)
        found = clone.describe_key(KeyId=key)["KeyMetadata"]
        assert found["KeyState"] == "PendingDeletion"
        assert round((found["DeletionDate"].timestamp() - time.time()) / DAY) == 8 + 30
        clone.cancel_key_deletion(KeyId=key)
        clone.enable_key(KeyId=key)
        assert decrypted(blob, by=clone) == b"secret"
    set_clock(0)
