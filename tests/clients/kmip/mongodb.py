"""MongoDB's field encryption, with the key fetched and with it delegated. Its argument is the server's port."""

import sys
from pathlib import Path

from bson import CodecOptions
from harness import finish
from pymongo import MongoClient
from pymongo.encryption import Algorithm, ClientEncryption
from pymongo.errors import EncryptionError
from ttlv import add_client, address

database = MongoClient("127.0.0.1", int(sys.argv[1]))


def encryption(name):
    Path(name, "client.pem").write_text(Path(name, "client.key").read_text() + Path(name, "client.crt").read_text())
    tls = {"tlsCAFile": f"{name}/ca.crt", "tlsCertificateKeyFile": f"{name}/client.pem"}
    return ClientEncryption({"kmip": {"endpoint": "{}:{}".format(*address())}}, "keys.vault", database, CodecOptions(), {"kmip": tls})


add_client("fetching", "--may-fetch")
add_client("delegating")
for name, master_key in [("fetching", {}), ("delegating", {"delegated": True})]:
    key = encryption(name).create_data_key("kmip", master_key)
    field = encryption(name).encrypt("blood group AB", Algorithm.AEAD_AES_256_CBC_HMAC_SHA_512_Random, key)
    database.app.patients.insert_one({"_id": name, "field": field})
    assert encryption(name).decrypt(database.app.patients.find_one(name)["field"]) == "blood group AB"
try:
    encryption("delegating").create_data_key("kmip", {})
    raise AssertionError("a use-only client stored a key that it can't read")
except EncryptionError as refused:
    assert "--may-fetch" in str(refused), refused
finish("mongodb")
