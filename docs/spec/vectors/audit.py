#!/usr/bin/env python3
"""Makes audit.json: the formats of audit.md, implemented apart from Strongroom.

Needs the package `cryptography`. Run it in this folder: ./audit.py > audit.json
The signature differs each time; the rest stays.
"""

import hashlib
import json
import struct

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec


def u64(number):
    return struct.pack(">Q", number)


def varint(number):
    out = b""
    while number > 0x7F:
        out += bytes([number & 0x7F | 0x80])
        number >>= 7
    return out + bytes([number])


def message(*fields):
    out = b""
    for number, value in fields:
        if isinstance(value, int):
            out += varint(number << 3) + varint(value) if value else b""
        elif value:
            out += varint(number << 3 | 2) + varint(len(value)) + value
    return out


HSM, CHAIN_ID = b"hsm-abcdefghijk", bytes(range(16))
key = ec.derive_private_key(0x5354524F4E47524F4F4D, ec.SECP256R1())
spki = key.public_key().public_bytes(
    serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
)

one_use = struct.pack("<QQQQ8sIIB3x", 1_700_000_000_000, 5, 0x680001, 0x1044, b"\1" * 8, 3, 0, 1)
counter = struct.pack("<QQQQQIIB7x", 1_700_000_000_000, 1_700_000_000_900, 0x680001, 0x1044, 70, 3, 0, 1)
records = [
    (1, message((1, 1), (2, 1), (4, b"0.1.0"), (6, CHAIN_ID))),
    (6, message((1, 1024))),
    (3, b"\1" + one_use),
    (3, b"\2" + counter),
    (2, message((1, 7), (2, 1_700_000_000_000), (3, 3), (4, 5), (5, 3), (6, b"destroy-object"), (7, b"\x81\x80\xa0\x03"), (11, b"alice"))),
]
chain, log = bytes(32), []


def add(kind, body):
    global chain
    sequence = len(log) + 1
    digest = hashlib.sha256(b"strongroom audit 1\0" + chain + u64(sequence) + bytes([kind]) + body)
    chain = digest.digest()
    log.append({"sequence": sequence, "kind": kind, "body": body.hex(), "hash": chain.hex()})


for kind, body in records:
    add(kind, body)
time_ms, boot = 1_700_000_001_000, 1
signed = (
    b"strongroom audit checkpoint 1\0"
    + bytes([len(HSM)])
    + HSM
    + CHAIN_ID
    + u64(len(log))
    + chain
    + u64(time_ms)
    + u64(boot)
)
signature = key.sign(signed, ec.ECDSA(hashes.SHA256()))
fields = [(1, HSM), (2, len(log)), (3, chain), (4, time_ms), (5, boot), (6, spki), (7, signature), (8, CHAIN_ID)]
add(5, message(*fields))
print(
    json.dumps(
        {
            "hsm_id": HSM.decode(),
            "chain": CHAIN_ID.hex(),
            "key_sha256": hashlib.sha256(spki).hexdigest(),
            "signed": signed.hex(),
            "records": log,
        },
        indent=1,
    )
)
