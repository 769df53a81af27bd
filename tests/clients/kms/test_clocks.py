"""Nothing is destroyed on the clock's word alone, nor by an order that a backup brings back."""

import struct
import time

from support import *

DAY = 86400


@pytest.fixture
def set_clock(monkeypatch):
    """Restarts the region with a clock that the test sets, for all programs and for boto3."""
    run("strongroom", "down")
    Path("offset").write_bytes(bytes(8))
    monkeypatch.setenv("LD_PRELOAD", clock_library())
    monkeypatch.setenv("CLOCK_FILE", os.path.abspath("offset"))
    run("strongroom", "up")

    def set_offset(days):
        with open("offset", "r+b") as file:
            file.write(struct.pack("q", days * DAY))
        shift_boto3(monkeypatch, days)
        until(lambda: subprocess.run(["cloudhsm-cli", "key", "list"], capture_output=True).returncode == 0)

    yield set_offset
    set_offset(0)


def test_a_jump_destroys_nothing_and_status_says_what_is_held(set_clock):
    ending, expiring = new_key(), new_key(Origin="EXTERNAL")
    kms.import_key_material(**wrapped(expiring, os.urandom(32)), ValidTo=time.time() + DAY)
    blobs = [encrypted(ending), encrypted(expiring)]
    kms.schedule_key_deletion(KeyId=ending, PendingWindowInDays=30)
    labels = hsm_labels()

    set_clock(40)
    until(lambda: all(key[-36:] in problems("destruction-held") for key in [ending, expiring]))
    assert "confirm-clock" in problems("destruction-held")
    assert "is held" in subprocess.run(["strongroom", "doctor"], capture_output=True, text=True).stdout
    # Neither does a new leader destroy them, nor one that starts with the wrong clock.
    kill_leader()
    run("strongroom", "up")
    assert hsm_labels() == labels
    refused("KMSInvalidState", decrypted, blob=blobs[1])

    set_clock(0)
    until(lambda: not problems("destruction-held"))
    until(lambda: send(ENDPOINT + "/ping", method="GET")[0] == 200)
    kms.cancel_key_deletion(KeyId=ending)
    kms.enable_key(KeyId=ending)
    assert [decrypted(blob) for blob in blobs] == [b"secret"] * 2


def test_a_restore_starts_a_new_waiting_period(set_clock):
    key = new_key()
    blob = encrypted(key)
    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)
    backup = run("strongroom", "backup", "create").strip()
    kms.cancel_key_deletion(KeyId=key)

    set_clock(8)
    assert "waits 30 days again" in run("strongroom", "backup", "drill", backup)
    env = restored_clone(backup)
    # Even a confirmed clock does not carry the old order out.
    run("strongroom", "confirm-clock")
    with gateway(env=env) as process:
        clone = client(process.url)
        found = clone.describe_key(KeyId=key)["KeyMetadata"]
        assert found["KeyState"] == "PendingDeletion"
        assert round((found["DeletionDate"].timestamp() - time.time()) / DAY) == 8 + 30
        clone.cancel_key_deletion(KeyId=key)
        clone.enable_key(KeyId=key)
        assert decrypted(blob, by=clone) == b"secret"
