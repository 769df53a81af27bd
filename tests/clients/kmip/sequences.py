"""What clients send that we can't run, from their sources and from others' captures. Each function is one product."""

import os
import uuid

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding
from harness import case, finish
from kmip.core import enums
from ttlv import (
    ACTIVE,
    AES_256,
    SECRET_DATA,
    SYMMETRIC_KEY,
    Client,
    Enumeration,
    add_client,
    attribute,
    every,
    fields,
    name_attribute,
    one,
    version,
)

CBC = fields(block_cipher_mode=enums.BlockCipherMode.CBC, padding_method=enums.PaddingMethod.PKCS5)
PASSWORD = 1


def mask(bits):
    return attribute("Cryptographic Usage Mask", bits)


def query(client, *functions):
    return client.call("QUERY", *[("QUERY_FUNCTION", Enumeration(function)) for function in functions])


def ceph_csi(client):
    assert client.call("DISCOVER_VERSIONS", version(4)) == [version(4)]
    key, iv = client.create(ACTIVE), os.urandom(16)
    encrypted = client.on(key, "ENCRYPT", cryptographic_parameters=CBC, data=b"passphrase", iv_counter_nonce=iv)
    assert one(client.on(key, "DECRYPT", cryptographic_parameters=CBC, data=one(encrypted, "DATA"), iv_counter_nonce=iv), "DATA") == b"passphrase"


def percona_mysql_paging(client):
    group, keys = attribute("Object Group", "keyring"), {}
    client.create()
    for number in range(40):
        value = os.urandom(32)
        key = client.register(value, name_attribute(f"key {number}"), group, secret_type=PASSWORD if number % 4 == 0 else None)
        client.on(key, "ACTIVATE")
        keys[key] = (value, f"key {number}")
    client.minor, found = 0, []
    for kind in [SYMMETRIC_KEY, SECRET_DATA]:
        start = len(found)
        while page := client.locate(attribute("Object Type", kind), group, maximum_items=16, offset_items=len(found) - start):
            assert len(page) <= 16
            found += page
    assert len(found) == 40
    assert {key: (client.value(key), one(client.attributes(key, "Name")["Name"], "NAME_VALUE")) for key in found} == keys
    client.revoke(found[0])
    client.on(found[0], "DESTROY")


def percona_mongodb(client):
    client.minor, value = 0, os.urandom(32)
    key = client.register(value, mask(12))
    client.on(key, "ACTIVATE")
    assert (client.value(key), client.attributes(key, "State")) == (value, {"State": 2})


def mongodb_enterprise(client):
    client.minor = 2
    key = client.create(mask(12), attribute("Cryptographic Parameters", CBC))
    client.on(key, "ACTIVATE")
    encrypted = client.on(key, "ENCRYPT", data=client.value(key))
    assert one(client.on(key, "DECRYPT", *encrypted[1:]), "DATA") == client.value(key)


def scylladb(client):
    wanted = [attribute("Object Type", SYMMETRIC_KEY), *AES_256, mask(12), attribute("State", Enumeration(2))]
    client.create(ACTIVE, attribute("x-key-namespace", "other"))
    namespace = attribute("x-key-namespace", "table")
    assert client.locate(*wanted, namespace) == []
    key = client.create(mask(12), namespace)
    assert client.locate(*wanted, namespace) == []
    client.on(key, "ACTIVATE")
    assert client.locate(*wanted, namespace) == [str(uuid.UUID(key))]
    named = fields(unique_identifier=key)
    results = client.batch([("GET", named + fields(key_format_type=Enumeration(1))), ("GET_ATTRIBUTES", named)], batch_order_option=True)
    assert [one(result, "RESULT_STATUS") for result in results] == [0, 0]


def vsphere(client):
    client.minor = 1
    assert client.call("DISCOVER_VERSIONS") == [version(minor) for minor in [4, 3, 2, 1, 0]]
    assert one(query(client, 3), "VENDOR_IDENTIFICATION").startswith("Strongroom")
    key = client.create(mask(12))
    assert not {"Original Creation Date", "Sensitive"} & set(client.attributes(key))
    custom = {"x-Vendor": "VMware", "x-Product": "vSphere", "x-Product_Version": "7"}
    results = client.batch([("ADD_ATTRIBUTE", [*fields(unique_identifier=key), attribute(*it)]) for it in custom.items()])
    assert [one(result, "UNIQUE_BATCH_ITEM_ID") for result in results] == [b"\0", b"\1", b"\2"]
    assert client.attributes(key, *custom) == custom
    assert len(client.value(key)) == 32


def synology(client):
    client.minor, value, name = 2, os.urandom(64), name_attribute("n" * 128)
    assert every(query(client, 1, 2, 3, 4, 5, 6), "OBJECT_TYPE") == [1, 2, 3, 4, 5, 7, 8]
    assert client.locate(name) == []
    key = client.register(value, mask(2), attribute("Operation Policy Name", "default"), name_attribute("t" * 128), secret_type=PASSWORD)
    assert name in client.on(key, "MODIFY_ATTRIBUTE", name)
    client.on(key, "ACTIVATE")
    names = every(client.on(key, "GET_ATTRIBUTE_LIST"), "ATTRIBUTE_NAME")
    assert list(client.attributes(key, *names)) == names
    assert (client.locate(name), client.value(key)) == ([key], value)


def truenas(client):
    client.minor = 2
    key = client.register(b"password", name_attribute("dataset"), secret_type=PASSWORD)
    client.on(key, "ACTIVATE")
    assert client.value(key) == b"password"
    client.revoke(key)
    client.on(key, "DESTROY")
    assert client.locate() == []


def signer(client, algorithm, bits, parameters, *scheme):
    pair = client.call("CREATE_KEY_PAIR",
                       common_template_attribute=[attribute("Cryptographic Algorithm", algorithm), attribute("Cryptographic Length", bits)],
                       private_key_template_attribute=[name_attribute("new"), mask(1)], public_key_template_attribute=[mask(2)])
    private, public = (value for _, value in pair)
    theirs = serialization.load_der_public_key(client.value(public))
    client.on(private, "MODIFY_ATTRIBUTE", name_attribute("renamed"))
    client.on(private, "ACTIVATE")
    client.minor = 2
    theirs.verify(one(client.on(private, "SIGN", cryptographic_parameters=parameters, data=b"text"), "SIGNATURE_DATA"), b"text", *scheme)
    client.revoke(private)
    client.on(private, "DESTROY")
    client.on(public, "DESTROY")


def krill(client):
    client.minor = 2
    assert {2, 0x0A, 0x0E, 0x12, 0x13, 0x14, 0x21} <= set(every(query(client, 1), "OPERATION"))
    client.minor = 0
    parameters = fields(padding_method=enums.PaddingMethod.PKCS1v15, hashing_algorithm=enums.HashingAlgorithm.SHA_256,
                        cryptographic_algorithm=enums.CryptographicAlgorithm.RSA)
    signer(client, enums.CryptographicAlgorithm.RSA, 2048, parameters, padding.PKCS1v15(), hashes.SHA256())


USE_ONLY = [ceph_csi, krill]
for product in [*USE_ONLY, percona_mysql_paging, percona_mongodb, mongodb_enterprise, scylladb, vsphere, synology, truenas]:
    with case(product.__name__):
        add_client(product.__name__, *([] if product in USE_ONLY else ["--may-fetch"]))
        product(Client(product.__name__))
finish("sequences")
