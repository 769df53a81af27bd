"""Opens an HSM's secrets.sealed by docs/spec/log.md, with tpm2-tools in place of our own TPM code."""

import base64
import struct

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF


def fields(data, count, width):
    """`count` fields that each begin with their length, and then the rest."""
    for _ in range(count):
        end = width + int.from_bytes(data[:width], "big")
        yield data[width:end]
        data = data[end:]
    yield data


def unseal_script(blob):
    """A shell script that prints the key of a TPM seal in Base64, if the empty password opens it. It writes to its directory."""
    _, wrapped, _ = fields(blob[8:], 2, 4)
    _, policy, unique, private, _ = fields(wrapped[4:], 4, 2)

    def sized(data):
        return struct.pack(">H", len(data)) + data

    public = struct.pack(">HHI", 0x08, 0x0B, 0x492 if policy else 0x452) + sized(policy) + b"\0\x10" + sized(unique)
    return f"""echo {base64.b64encode(sized(public)).decode()} | base64 -d > public
        echo {base64.b64encode(sized(private)).decode()} | base64 -d > private
        trap 'tpm2_flushcontext -t' EXIT
        tpm2_createprimary -Q -G ecc256:aes128cfb -c parent -a 'fixedtpm|fixedparent|sensitivedataorigin|userwithauth|noda|restricted|decrypt'
        tpm2_flushcontext -t; tpm2_load -Q -C parent -u public -r private -c object
        tpm2_flushcontext -t; tpm2_unseal -c object -o key; base64 key"""


def decrypt(blob, key):
    """The root secrets under an external seal's key."""
    setting, _, rest = fields(blob[8:], 2, 4)
    for info in [b"strongroom seal 1 " + setting.split(b":")[0] + b"\0" + rest[:32], b"strongroom seal 1 key"]:
        key = HKDF(SHA256(), 32, None, info).derive(key)
    return AESGCM(key).decrypt(bytes(12), rest[64:], blob[:len(blob) - len(rest) + 64])
