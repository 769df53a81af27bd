"""Prints kms.json: the formats of ../kms.md, made with PyCA's cryptography and none of Strongroom's code."""

import json
import uuid

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

KEY_ID = "1234abcd-12ab-34cd-56ef-1234567890ab"
MATERIAL, SALT, NONCE = bytes(range(32)), bytes(range(32, 48)), bytes(range(48, 60))
PLAINTEXT = b"attack at dawn"
MESSAGE_KEY = HKDF(SHA256(), 32, salt=None, info=b"strongroom message key 1" + SALT).derive(MATERIAL)


def with_length(data: bytes) -> bytes:
    return len(data).to_bytes(2, "big") + data


def kms(context: dict[str, str], version: int = 1) -> dict[str, object]:
    header = bytes([version]) + uuid.UUID(KEY_ID).bytes + (1).to_bytes(4, "big")
    pairs = sorted((key.encode(), value.encode()) for key, value in context.items())
    aad = header + b"".join(with_length(key) + with_length(value) for key, value in pairs) + SALT
    blob = header + SALT + NONCE + AESGCM(MESSAGE_KEY).encrypt(NONCE, PLAINTEXT, aad)
    return {"context": context, "ciphertext": blob.hex()}


def xks(aad: bytes) -> dict[str, str]:
    metadata = b"\x01" + (1).to_bytes(3, "big") + SALT
    sealed = AESGCM(MESSAGE_KEY).encrypt(NONCE, PLAINTEXT, with_length(aad) + bytes([len(metadata)]) + metadata)
    return {"additionalAuthenticatedData": aad.hex(), "ciphertextMetadata": metadata.hex(),
            "initializationVector": NONCE.hex(), "ciphertext": sealed[:-16].hex(), "authenticationTag": sealed[-16:].hex()}


print(json.dumps({
    "key_id": KEY_ID, "material": MATERIAL.hex(), "message_key": MESSAGE_KEY.hex(), "plaintext": PLAINTEXT.hex(),
    "kms": [kms({}), kms({"b": "2", "B": "", "ä": "ü", "a": "1"})],
    "multi_region": {"key_id": f"mrk-{uuid.UUID(KEY_ID).hex}", **kms({}, 2)},
    "xks": [xks(b""), xks(b"project=nile")],
}, indent=2))
