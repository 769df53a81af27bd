"""In FIPS mode the HSM makes every GCM IV."""

from harness import finish
from kmip.core import enums
from ttlv import ACTIVE, Client, add_client, fields, one, refusal

add_client("app")
app = Client("app")
key, given = app.create(ACTIVE), fields(cryptographic_parameters=fields(block_cipher_mode=enums.BlockCipherMode.GCM), data=b"text")
for iv in [bytes(range(12)), bytes(12)]:
    assert refusal(app.on, key, "ENCRYPT", *given, iv_counter_nonce=iv).reason == "INVALID_FIELD"
assert one(app.on(key, "DECRYPT", given[0], *app.on(key, "ENCRYPT", *given)[1:]), "DATA") == b"text"
finish("fips")
