"""Signatures and durable keys a second: one appliance, and an ordinary server in the same kind of guest. Both are emulated.

Environment: as for appliance_cluster.py.
"""

import multiprocessing
import os
import statistics
import subprocess
import time
from pathlib import Path

import boto3
import debian
import PyKCS11
from appliance_guest import ApplianceGuest, configure, make_image
from containers.runner import GATEWAY, isolate
from guest import CPU, Guest, busybox_root
from harness import finish, shell
from owner import PROGRAMS, laptop

CLIENTS, ROUNDS, ROUND_SECONDS = 8, 5, 3
# The manual's machine. Neither kernel isolates page tables on it.
MACHINE = ["-cpu", f"{CPU},vendor=AuthenticAMD", "-m", "1024"]
P256 = bytes.fromhex("06082a8648ce3d030107")
PASSWORD = "a-test-password"
S3_URL = f"http://{GATEWAY}:9000"
S3_KEY = f"export AWS_ACCESS_KEY_ID=AKIAEXAMPLE\nexport AWS_SECRET_ACCESS_KEY={'b' * 40}\n"


def count_calls(directory, operation, barrier, rates):
    os.environ["STRONGROOM_CONFIG"] = os.path.abspath(f"{directory}/client.json")
    library = PyKCS11.PyKCS11Lib()
    library.load(str(PROGRAMS / "libstrongroom_pkcs11.so"))
    session = library.openSession(library.getSlotList(tokenPresent=True)[0], PyKCS11.CKF_RW_SESSION)
    session.login(f"crypto_user:{PASSWORD}")
    token, ecdsa = (PyKCS11.CKA_TOKEN, True), PyKCS11.Mechanism(PyKCS11.CKM_ECDSA)
    _, private = session.generateKeyPair([token, (PyKCS11.CKA_EC_PARAMS, P256)], [token, (PyKCS11.CKA_SIGN, True)],
                                         PyKCS11.MechanismECGENERATEKEYPAIR)
    call = {"P-256 signatures": lambda: session.sign(private, bytes(32), ecdsa),
            "durable AES keys": lambda: session.generateKey([token, (PyKCS11.CKA_VALUE_LEN, 32)])}[operation]
    call()
    barrier.wait()
    started, count = time.monotonic(), 0
    while (elapsed := time.monotonic() - started) < ROUND_SECONDS:
        call()
        count += 1
    rates.put(count / elapsed)


def measure(directory, operation):
    barrier, rates = multiprocessing.Barrier(CLIENTS, timeout=120), multiprocessing.SimpleQueue()
    clients = [multiprocessing.Process(target=count_calls, args=(directory, operation, barrier, rates)) for _ in range(CLIENTS)]
    for client in clients:
        client.start()
    for client in clients:
        client.join()
        assert client.exitcode == 0
    return sum(rates.get() for _ in clients)


def init(directory, guest, options=""):
    laptop(f"strongroom init {guest.address} --dir {directory} --token-file token --passphrase-file password "
           f"--admin-password-file password --user-password-file password {options}")


os.chdir(os.environ["WORK_DIR"])
kernel = debian.Kernel("trixie")
if not Path("appliance.img").exists():
    make_image("appliance", PROGRAMS)
isolate()
subprocess.Popen([os.environ["S3"], "-H", GATEWAY, "-p", "9000"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
shell(f"head -c 32 /dev/urandom | base64 > token; echo {PASSWORD} > password")
Path("s3-key").write_text(S3_KEY)

appliance = ApplianceGuest(configure(PROGRAMS / "strongroom", "appliance.img", 0, "--token-file", "token"), options=MACHINE)
root = busybox_root()
root.add_program(PROGRAMS / "strongroom", "/usr/bin/strongroom")
root.copy("token", "/root/token")
ordinary = Guest(kernel, root, options=MACHINE, number=1)
appliance.wait_for_server()
boto3.client("s3", "us-east-1", endpoint_url=S3_URL, aws_access_key_id="any", aws_secret_access_key="any").create_bucket(Bucket="site")
ordinary.run(f"""{S3_KEY} export AWS_ENDPOINT_URL_S3={S3_URL} AWS_EC2_METADATA_DISABLED=true; chmod 600 token
                 strongroom server --dir server --token-file token --backup-to s3://site/ordinary > server.log 2>&1 < /dev/null &""")
ordinary.wait_for("grep 'listening on' server.log")
init("ordinary", ordinary)
init("appliance", appliance, f"--appliance appliance.img --machine {appliance.machine_hash()} --backup-to s3://site/appliance "
                             f"--aws-credentials-file s3-key --s3-endpoint {S3_URL}")

for operation in ["P-256 signatures", "durable AES keys"]:
    # The sides take turns, so that both meet the same load on this machine.
    rounds = [{side: measure(side, operation) for side in ["appliance", "ordinary"]} for _ in range(ROUNDS)]
    for side in rounds[0]:
        found = [it[side] for it in rounds]
        print(f"{operation} a second, {side}: median {statistics.median(found):.0f}, from {min(found):.0f} to {max(found):.0f}", flush=True)
finish("appliance_speed")
