"""Three servers under a mixed load without pauses, while they back up and archive. No call may fail, no process may grow,
and the archive must verify and have every use of a key.

Environment, beside that of harness/servers.py: SOAK_SECONDS. The load keeps a fixed number of keys, so growth is a leak.
STRONGROOM_SOAK_SECONDS sets it through xtask. A run of 30 minutes takes at most 7 GiB of disk.
"""

import collections
import itertools
import json
import multiprocessing
import os
import re
import statistics
import time
import traceback
from pathlib import Path

import boto3
import botocore.config
import messages
import PyKCS11
from harness import attempt, finish, strongroom
from harness.servers import ADMIN_PIN, INIT, KIT, MODULE, USER_PIN, Server, assert_healthy, cli, pkcs11_session, status
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient

SECONDS = int(os.environ["SOAK_SECONDS"])
MIB = 1024 * 1024
# The servers prune from a quarter of it on, several times in a run of any length.
AUDIT_BYTES_MAX = max(32, min(256, SECONDS // 8)) * MIB
ARCHIVE_SECONDS = 20
# The archive grows by 70 bytes for each use. This limit for each program bounds it on machines with many cores.
CALLS_PER_SECOND_MAX = 6000
DISK_BYTES_MAX = 1024 * MIB + SECONDS * 3 * MIB
KEPT_PAIRS = 500
# Deleted keys take memory too. With the default of 7 days, KMIP's would accumulate for most of the run.
KEEP_DELETED_SECONDS = max(1, SECONDS // 12)
P256 = bytes.fromhex("06082a8648ce3d030107")
CBC = PyKCS11.Mechanism(PyKCS11.CKM_AES_CBC, bytes(16))
ECDSA = PyKCS11.Mechanism(PyKCS11.CKM_ECDSA)
RSA = PyKCS11.Mechanism(PyKCS11.CKM_SHA256_RSA_PKCS)


def open_session():
    os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
    return pkcs11_session(MODULE, USER_PIN)


def aes_key(session, token):
    uses = [(PyKCS11.CKA_ENCRYPT, True), (PyKCS11.CKA_DECRYPT, True)]
    return session.generateKey([(PyKCS11.CKA_TOKEN, token), (PyKCS11.CKA_VALUE_LEN, 32), *uses])


def key_pair(session, label, public=((PyKCS11.CKA_EC_PARAMS, P256),), mechanism=PyKCS11.MechanismECGENERATEKEYPAIR):
    both = [(PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_LABEL, label)]
    return session.generateKeyPair([*both, *public, (PyKCS11.CKA_VERIFY, True)], [*both, (PyKCS11.CKA_SIGN, True)], mechanism)


# Each program is a generator. After each round it yields its calls, and how many of them used a key.

def encrypt():
    session = open_session()
    key = aes_key(session, token=True)
    while True:
        plaintext = os.urandom(32)
        assert bytes(session.decrypt(key, session.encrypt(key, plaintext, CBC), CBC)) == plaintext
        yield 2, 2


def sign():
    session = open_session()
    rsa = [(PyKCS11.CKA_MODULUS_BITS, 2048), (PyKCS11.CKA_PUBLIC_EXPONENT, b"\1\0\1")]
    signers = [(key_pair(session, "ec"), ECDSA)] * 9 + [(key_pair(session, "rsa", rsa, PyKCS11.MechanismRSAGENERATEKEYPAIR), RSA)]
    for (public, private), mechanism in itertools.cycle(signers):
        digest = os.urandom(32)
        assert session.verify(public, digest, session.sign(private, digest, mechanism), mechanism)
        yield 2, 2


def token_keys():
    session, kept = open_session(), collections.deque()
    for number in itertools.count():
        label = f"pair-{os.getpid()}-{number}"
        kept.append(key_pair(session, label))
        assert len(session.findObjects([(PyKCS11.CKA_LABEL, label)])) == 2
        session.sign(kept[0][1], bytes(32), ECDSA)
        old = kept.popleft() if len(kept) > KEPT_PAIRS else []
        for key in old:
            session.destroyObject(key)
        yield 3 + len(old), 1


def session_keys():
    session = open_session()
    while True:
        key = aes_key(session, token=False)
        session.encrypt(key, bytes(16), CBC)
        session.destroyObject(key)
        yield 3, 1


def short_programs():
    """Each connects, logs in, and ends."""
    while True:
        assert cli("prod", USER_PIN, "key", "list", "--max-items", "5")["matched_keys"] is not None
        yield 1, 0


def kms():
    config = botocore.config.Config(retries={"total_max_attempts": 1}, proxies={})
    gateways = [boto3.client("kms", "sr-central-1", endpoint_url=f"https://{server}:8552", verify="prod/kms-ca.crt", config=config,
                             aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"])
                for server in servers]
    key = gateways[0].create_key()["KeyMetadata"]["KeyId"]
    for number, (one, other) in enumerate(itertools.pairwise(itertools.cycle(gateways))):
        alias = f"alias/soak-{number}"
        one.create_alias(AliasName=alias, TargetKeyId=key)
        for _ in range(5):
            made = other.generate_data_key(KeyId=alias, KeySpec="AES_256")
            assert one.decrypt(CiphertextBlob=made["CiphertextBlob"])["Plaintext"] == made["Plaintext"]
        other.delete_alias(AliasName=alias)
        yield 12, 10


def kmip():
    for server in itertools.cycle(servers):
        with ProxyKmipClient(str(server), 5696, "db/client.crt", "db/client.key", "db/ca.crt", config_file=os.devnull) as client:
            key = client.create(enums.CryptographicAlgorithm.AES, 256)
            assert len(client.get(key).value) == 32
            client.destroy(key)
        yield 3, 1


def run(program, counts):
    """Runs one program in this process. Its first failed call ends it."""
    begun = time.monotonic()
    try:
        for calls, uses in program():
            counts[0] += calls
            counts[1] += uses
            if stop.value:
                return
            if (ahead := counts[0] / CALLS_PER_SECOND_MAX - (time.monotonic() - begun)) > 0.01:
                time.sleep(ahead)
    except Exception:
        Path(f"{program.__name__}.failure").write_text(traceback.format_exc())
        raise


def server_processes():
    """Each supervisor, HSM and gateway, by name. A supervisor's other children are short checks of its seal."""
    found = {}
    for number, server in enumerate(servers, 1):
        found[f"server {number}"] = server.process.pid
        found |= {f"{name} {number}": child for name in ("hsm", "kms", "kmip") if (child := server.child(name))}
    return found


def resident_mib(process):
    return int(re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{process}/status").read_text())[1]) / 1024


def disk_bytes():
    total = 0
    for directory, _, names in os.walk("."):
        for name in names:
            try:
                total += os.lstat(Path(directory, name)).st_size
            except FileNotFoundError:
                continue
    return total


def assert_no_failure():
    failures = [file.read_text() for file in Path().glob("*.failure")]
    assert not failures and not any(worker.exitcode for _, _, worker in workers), "\n".join(failures)
    running = server_processes()
    assert running == watched and all(server.process.poll() is None for server in servers), f"{watched} became {running}"
    assert not any(server.metric("strongroom_server_task_failing") for server in servers), status("prod")["warnings"]


def verify_archive(uses_min):
    """Returns the verifier's report, once the servers have archived the end of the load."""
    for _ in range(8):
        time.sleep(ARCHIVE_SECONDS)
        ran = attempt("audit", "verify", "store/audit", "--dir", "prod")
        assert ran.returncode == 0 or "the cluster knows of them" in ran.stderr, ran.stderr
        if ran.returncode == 0 and total(ran.stdout, "uses of keys") >= uses_min:
            return ran.stdout
    raise AssertionError(f"the archive has {total(ran.stdout, 'uses of keys')} of {uses_min} uses: {ran.stderr}")


def total(report, what):
    return sum(map(int, re.findall(rf"(\d+) {what}", report)))


options = ["--backup-to", "store", "--backup-every", "30s", "--backup-keep", "3", "--audit-every", f"{ARCHIVE_SECONDS}s"]
servers = [Server(*options, env={"STRONGROOM_AUDIT_BYTES_MAX": str(AUDIT_BYTES_MAX)}) for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, "--kms", "--kmip")
strongroom("kmip", "client", "add", "db", "--may-fetch", "--out", "db", "--dir", "prod", *KIT)
access = json.loads(strongroom("kms", "access-key", "create", "--user", "admin", "--rights", "full", "--dir", "prod", *KIT))
cli("prod", ADMIN_PIN, "cluster", "deletion-policy", "set", "--keep", f"{KEEP_DELETED_SECONDS}s")
assert_healthy("prod", servers)
watched = server_processes()
assert len(watched) == 12, watched

processes = multiprocessing.get_context("fork")
stop, workers = processes.RawValue("b"), []
for program in [encrypt, encrypt, encrypt, sign, sign, token_keys, token_keys, session_keys, short_programs, kms, kmip]:
    counts = processes.RawArray("Q", 2)
    workers.append((program.__name__, counts, processes.Process(target=run, args=[program, counts], daemon=True)))
    workers[-1][2].start()

memory, backups, disk_peak, begun = collections.defaultdict(list), set(), 0, time.monotonic()
while time.monotonic() - begun < SECONDS:
    time.sleep(2)
    assert_no_failure()
    for name, process in watched.items():
        memory[name].append(resident_mib(process))
    backups.update(Path("store").glob("*/*.backup"))
    disk_peak = max(disk_peak, disk_bytes())
    assert disk_peak < DISK_BYTES_MAX, f"the run takes {disk_peak // MIB} MiB of disk"
stop.value, elapsed = 1, time.monotonic() - begun
for name, counts, worker in workers:
    worker.join(120)
    assert not worker.is_alive() and counts[0] > 0, f"{name} stands still"
assert_no_failure()

calls = collections.Counter()
for name, counts, _ in workers:
    calls[name] += counts[0]
print(f"{elapsed:.0f} s, no failed call, {len(backups)} backups, {disk_peak // MIB} MiB of disk at most")
for name, count in [*calls.items(), ("all", calls.total())]:
    print(f"{name:16}{count:12,} calls {count / elapsed:10,.0f}/s")

# Caches fill in the first third. Medians leave out password hashes and backups, which take memory for a moment.
# A leak shows in both halves of the remaining time. One step does not: each arena of glibc's keeps the most that it has held.
grown = []
print("MiB in memory    at the start  after a third  in between  at the end")
for name, samples in sorted(memory.items()):
    sixth = len(samples) // 6
    warm, middle, end = (statistics.median(samples[int(at * sixth):int((at + 1) * sixth)]) for at in [2, 3.5, 5])
    print(f"{name:16}{samples[0]:13.1f}{warm:15.1f}{middle:12.1f}{end:12.1f}")
    if min(middle - warm, end - middle) > warm * 0.05 + 2:
        grown.append(name)

uses = sum(counts[1] for _, counts, _ in workers)
report = verify_archive(uses)
print(f"the archive verifies: {report.count(': good: ')} files, {total(report, 'changes'):,} changes, "
      f"{total(report, 'uses of keys'):,} uses of keys for the programs' {uses:,}")
assert "lost" not in report, report
assert len(backups) > 1 and messages.BACKUP_IS_GOOD in strongroom("backup", "drill", "--dir", "prod", *KIT)
assert_no_failure()
assert_healthy("prod", servers)
assert not grown, f"these have grown: {grown}"
finish("soak")
