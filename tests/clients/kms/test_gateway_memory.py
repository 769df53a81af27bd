"""What a gateway leaves behind. Only root can read its memory."""

import re

from harness import strongroom, wait_for
from support import *


def test_events_and_the_audit_log_have_each_use_and_nothing_keeps_a_plaintext():
    canary, key, metrics = os.urandom(300), new_key(), free_address()
    with gateway("--events", "events", "--metrics", metrics) as process:
        def memory():
            with open(f"/proc/{process.pid}/mem", "rb", 0) as mem:
                for start, end in re.findall(r"^(\w+)-(\w+) rw", Path(f"/proc/{process.pid}/maps").read_text(), re.M):
                    with contextlib.suppress(OSError):
                        mem.seek(int(start, 16))
                        yield mem.read(int(end, 16) - int(start, 16))

        # An open connection's buffer holds its last request.
        by = client(process.url)
        by.meta.events.register("before-send", lambda request, **_: request.headers.update(Connection="close"))
        blob = encrypted(key, canary, by=by, EncryptionContext={"patient": "7"})
        assert decrypted(blob, by=by, EncryptionContext={"patient": "7"}) == canary
        refused("InvalidCiphertext", decrypted, blob=blob, by=by)
        traces = [canary[99:132], b64(canary[99:132]).encode()]
        assert any(key[-36:].encode() in part for part in memory())
        wait_for("no plaintext is in memory", lambda: not any(trace in part for part in memory() for trace in traces))
        is_locked = not re.search(r"VmLck:\s+0 kB", Path(f"/proc/{process.pid}/status").read_text())
        assert is_locked != ("memory is not locked" in process.log.read_text())
        assert re.search(r"core file size +0 +0", Path(f"/proc/{process.pid}/limits").read_text())
        assert '_count{front="kms",operation="Decrypt",result="ok"} 1' in send(f"http://{metrics}/metrics", method="GET")[1]

    first, _, last = events("events")
    assert (first["eventName"], first["userIdentity"]["arn"], first["resources"][0]["ARN"]) == ("Encrypt", IAM + "user/admin", key)
    assert first["requestParameters"] == {"keyId": key, "encryptionContext": {"patient": "7"}}
    assert last["errorCode"] == "InvalidCiphertextException"
    assert not any(trace in file.read_bytes() for file in [process.log, *Path("events").iterdir()] for trace in traces)
    assert not any(key[-36:].encode() in file.read_bytes() for file in (REGION_DIR / "control").glob("*.db"))
    handle = cli("key", "list", "--filter", f"attr.label=kms:{key[-36:]}")["matched_keys"][0]["key-reference"]
    uses = lambda hsm: strongroom("audit", "query", "--hsm", hsm["hsm-id"], "--key", handle, "--command", "decrypt")
    wait_for("both decryptions are in the audit log", lambda: sum(len(uses(hsm).splitlines()) for hsm in hsms()) == 2)
