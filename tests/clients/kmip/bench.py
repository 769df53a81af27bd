"""The load of `cargo xtask bench kmip`; prints JSON. Its argument is a free address for PyKMIP's server.

A caller encodes its request once and repeats it, so that both servers get the same cheap client.
"""

import json
import multiprocessing
import os
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import shell, strongroom
from kmip.core import enums
from ttlv import AES_256, SYMMETRIC_KEY, Client, add_client, address, attribute, connect_when_listening, decode, fields, name_attribute, one

ROUNDS, SECONDS, CONNECTIONS, BATCH = 3, 1.5, 4, 50
SIDES = {"strongroom": os.environ["STRONGROOM_KMIP"], "pykmip": sys.argv[1]}
CBC = fields(block_cipher_mode=enums.BlockCipherMode.CBC, padding_method=enums.PaddingMethod.PKCS5,
             cryptographic_algorithm=enums.CryptographicAlgorithm.AES)


def connect(side):
    return Client(side, 2, SIDES[side])


def rate(side, request, is_connection_new):
    client, count, start = connect(side), 0, time.perf_counter()
    while time.perf_counter() < start + SECONDS:
        if is_connection_new:
            client.close()
            client = connect(side)
        client.socket.sendall(request)
        response = client.reader.read(int.from_bytes(client.reader.read(8)[4:], "big"))
        count += 1
    assert one(decode(response), "BATCH_ITEM", "RESULT_STATUS") == 0, decode(response)
    return count / (time.perf_counter() - start)


def compare(operation, more, is_connection_new=False):
    rates = {side: [] for side in SIDES}
    for _ in range(ROUNDS):
        for side in SIDES:
            request = connect(side).message([(operation, fields(unique_identifier=keys[side], **more))])
            with multiprocessing.Pool(CONNECTIONS) as pool:
                rates[side].append(sum(pool.starmap(rate, CONNECTIONS * [(side, request, is_connection_new)])))
    return {side: statistics.median(figures) for side, figures in rates.items()}


def fill(numbers):
    client = connect("strongroom")
    for first in numbers:
        items = [("CREATE", fields(object_type=SYMMETRIC_KEY, template_attribute=[*AES_256, name_attribute(f"key {number}")]))
                 for number in range(first, first + BATCH)]
        assert [one(result, "RESULT_STATUS") for result in client.batch(items)] == BATCH * [0]


def locate_microseconds(start, count):
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(fill, [range(start + BATCH * thread, count, BATCH * 32) for thread in range(32)]))
    client, times = connect("strongroom"), []
    for number in range(0, count, count // 1000):
        request = client.message([("LOCATE", [name_attribute(f"key {number}")])])
        begun = time.perf_counter()
        client.socket.sendall(request)
        response = client.reader.read(int.from_bytes(client.reader.read(8)[4:], "big"))
        times.append(time.perf_counter() - begun)
        one(decode(response), "BATCH_ITEM", "RESPONSE_PAYLOAD", "UNIQUE_IDENTIFIER")
    return 1e6 * statistics.median(times)


def logins():
    return strongroom("audit", "query", "--command", "CN_LOGIN", "--user", "kmip_gateway").count("\n")


def start_pykmip():
    host, port = address(SIDES["pykmip"])
    Path("pykmip/policies").mkdir(parents=True)
    shell(f"openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=pykmip -addext subjectAltName=IP:{host} -keyout client.key "
          "-out client.crt && cp client.crt ca.crt", cwd="pykmip")
    here = Path("pykmip").resolve()
    settings = {"hostname": host, "port": port, "certificate_path": here / "client.crt", "key_path": here / "client.key",
                "ca_path": here / "ca.crt", "auth_suite": "TLS1.2", "policy_path": here / "policies", "enable_tls_client_auth": False,
                "database_path": here / "keys.db"}
    (here / "server.conf").write_text("[server]\n" + "".join(f"{name}={value}\n" for name, value in settings.items()))
    program = Path(sys.executable).with_name("pykmip-server")
    return subprocess.Popen([program, "-f", here / "server.conf", "-l", here / "server.log"], start_new_session=True,
                            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def active_key(side):
    client = connect_when_listening(side, SIDES[side], minor=2)
    key = client.create(attribute("Cryptographic Usage Mask", 12))
    client.on(key, "ACTIVATE")
    return key


add_client("strongroom", "--may-fetch")
server = start_pykmip()
try:
    keys = {side: active_key(side) for side in SIDES}
    encrypt = {"cryptographic_parameters": CBC, "data": bytes(32), "iv_counter_nonce": bytes(16)}
    figures = {"Get": compare("GET", {}), "Encrypt": compare("ENCRYPT", encrypt)}
    before = logins()
    figures["Encrypt, new connections"] = compare("ENCRYPT", encrypt, True)
    figures["logins"] = logins() - before
finally:
    os.killpg(server.pid, 9)
figures["locate_us"] = [locate_microseconds(0, 1000), locate_microseconds(1000, 100_000)]
print(json.dumps(figures))
