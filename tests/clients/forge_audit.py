"""Cuts an exported audit log to its first record, and signs it under another certificate of customerCA.

Usage: forge_audit.py REGION_DIR FILE COMMON_NAME ca|leaf > FORGED
"""

import base64
import hashlib
import json
import struct
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key

CHECKPOINT = 5


def issue(name, issuer, issuer_key, *extensions):
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    builder = x509.CertificateBuilder(issuer.subject, subject, key.public_key(), 1, now, now + timedelta(days=1))
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    return builder.sign(issuer_key, hashes.SHA256()), key


def protobuf(*values):
    """Fields from 1 on. All numbers and lengths are below 128."""
    return b"".join(bytes([number << 3, value]) if isinstance(value, int) else bytes([number << 3 | 2, len(value)]) + value
                    for number, value in enumerate(values, 1))


def b64(data):
    return base64.b64encode(data).decode()


region, file, name, kind = sys.argv[1:]
first_line, start = Path(file).read_text().splitlines()[:2]
header = json.loads(first_line)
hsm_id, chain, previous = header["hsm_id"], bytes.fromhex(header["chain"]), bytes.fromhex(start.split()[2])

owner = x509.load_pem_x509_certificate(Path(region, "customerCA.crt").read_bytes())
owner_key = load_pem_private_key(Path(region, "customerCA.key").read_bytes(), None)
issuer, issuer_key = issue(name, owner, owner_key, x509.BasicConstraints(kind == "ca", None))
uri = x509.UniformResourceIdentifier(f"strongroom://{name}/{hsm_id}/audit")
audit, key = issue(hsm_id, issuer, issuer_key, x509.SubjectAlternativeName([uri]), x509.KeyUsage(True, *[False] * 8))

signed = (b"strongroom audit checkpoint 1\0" + bytes([len(hsm_id)]) + hsm_id.encode() + chain + struct.pack(">Q", 1)
          + previous + struct.pack(">QQ", 1, 1))
public = key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
body = protobuf(hsm_id.encode(), 1, previous, 1, 1, public, key.sign(signed, ec.ECDSA(hashes.SHA256())), chain)
digest = hashlib.sha256(b"strongroom audit 1\0" + previous + struct.pack(">QB", 2, CHECKPOINT) + body)
certificates = [{"audit": b64(audit.public_bytes(Encoding.DER)), "cluster": b64(issuer.public_bytes(Encoding.DER))}]
print(json.dumps({**header, "certificates": certificates, "heads": []}))
print(start)
print(2, CHECKPOINT, digest.hexdigest(), b64(body))
