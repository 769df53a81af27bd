"""Barbican's KMIP secret store, without the service around it."""

import base64
import os
from pathlib import Path

from barbican.plugin import kmip_secret_store
from barbican.plugin.interface import secret_store as interface
from cryptography.hazmat.primitives import serialization
from harness import finish
from ttlv import add_client, address

add_client("barbican", "--may-fetch")
os.chmod("barbican/client.key", 0o400)
host, port = address()
settings = {"host": host, "port": port, "username": "admin", "password": "ignored", "ca_certs": "barbican/ca.crt",
            "certfile": "barbican/client.crt", "keyfile": "barbican/client.key"}
for name, value in settings.items():
    kmip_secret_store.CONF.set_override(name, value, "kmip_plugin")
store, Type = kmip_secret_store.KMIPSecretStore(), interface.SecretType


def read(kind, metadata):
    return base64.b64decode(store.get_secret(kind, metadata).secret)


key = store.generate_symmetric_key(interface.KeySpec("aes", 256))
assert len(read(Type.SYMMETRIC, key)) == 32
store.delete_secret(key)
pair = store.generate_asymmetric_key(interface.KeySpec("rsa", 2048))
private = serialization.load_pem_private_key(read(Type.PRIVATE, pair.private_key_meta), None)
assert serialization.load_pem_public_key(read(Type.PUBLIC, pair.public_key_meta)) == private.public_key()
for kind, value, spec in [(Type.PASSPHRASE, b"passphrase", interface.KeySpec()), (Type.SYMMETRIC, os.urandom(16), interface.KeySpec("aes", 128)),
                          (Type.OPAQUE, b"opaque", interface.KeySpec()), (Type.CERTIFICATE, Path("barbican/ca.crt").read_bytes(), interface.KeySpec())]:
    stored = store.store_secret(interface.SecretDTO(kind, base64.b64encode(value), spec, "application/octet-stream"))
    assert read(kind, stored) == value
finish("with_barbican")
