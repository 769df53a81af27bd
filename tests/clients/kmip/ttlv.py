"""A KMIP client that sends exactly the fields that a test names. The numbers are PyKMIP's.

An item is (tag's name, value). A structure's value is a list of items.
"""

import contextlib
import json
import os
import socket
import ssl
import struct
from enum import Enum
from pathlib import Path

from harness import strongroom, wait_for
from kmip.core import enums


class Enumeration(int):
    pass


class Long(int):
    pass


class Date(int):
    pass


class Interval(int):
    pass


class BigInteger(bytes):
    pass


NUMBERS = {int: (2, ">i"), Long: (3, ">q"), Enumeration: (5, ">I"), bool: (6, ">q"), Date: (9, ">q"), Interval: (10, ">I")}
NUMBER_TYPES = {kind: (python, layout) for python, (kind, layout) in NUMBERS.items()}


def encode(tag, value):
    if isinstance(value, Enum):
        value = Enumeration(value.value)
    if isinstance(value, list):
        kind, content = 1, b"".join(encode(*item) for item in value)
    elif isinstance(value, str):
        kind, content = 7, value.encode()
    elif isinstance(value, bytes):
        kind, content = 4 if isinstance(value, BigInteger) else 8, value
    else:
        kind, layout = NUMBERS[type(value)]
        content = struct.pack(layout, value)
    return struct.pack(">II", enums.Tags[tag].value << 8 | kind, len(content)) + content + bytes(-len(content) % 8)


def decode(data):
    items, start = [], 0
    while start < len(data):
        head, length = struct.unpack_from(">II", data, start)
        kind, content = head & 0xFF, data[start + 8:start + 8 + length]
        if kind in NUMBER_TYPES:
            python, layout = NUMBER_TYPES[kind]
            value = python(*struct.unpack(layout, content))
        else:
            value = {1: decode, 4: BigInteger, 7: bytes.decode, 8: bytes}[kind](content)
        items.append((enums.Tags(head >> 8).name, value))
        start += 8 + length + -length % 8
    return items


def fields(**named):
    return [(tag.upper(), value) for tag, value in named.items()]


def every(structure, tag):
    return [value for name, value in structure if name == tag]


def one(structure, *path):
    for tag in path:
        [structure] = every(structure, tag)
    return structure


def attribute(name, value):
    return ("ATTRIBUTE", fields(attribute_name=name, attribute_value=value))


def name_attribute(text):
    return attribute("Name", fields(name_value=text, name_type=Enumeration(1)))


def version(minor, major=1):
    return ("PROTOCOL_VERSION", fields(protocol_version_major=major, protocol_version_minor=minor))


AES_256 = [attribute("Cryptographic Algorithm", enums.CryptographicAlgorithm.AES), attribute("Cryptographic Length", 256)]
ACTIVE = attribute("Activation Date", Date(1))
SYMMETRIC_KEY, SECRET_DATA = enums.ObjectType.SYMMETRIC_KEY, enums.ObjectType.SECRET_DATA


def add_client(name, *options):
    return json.loads(strongroom("kmip", "client", "add", name, "--out", name, *options))


def add_product(name, product, *options):
    """The product's settings."""
    return strongroom("kmip", "client", "add", name, "--for", product, *options)


def address(text=None):
    host, port = (text or os.environ["STRONGROOM_KMIP"]).rsplit(":", 1)
    return host, int(port)


class Refused(Exception):
    def __init__(self, result):
        self.reason, self.message = enums.ResultReason(one(result, "RESULT_REASON")).name, one(result, "RESULT_MESSAGE")
        super().__init__(self.reason, self.message)


def refusal(call, *arguments, **named):
    try:
        answer = call(*arguments, **named)
    except Refused as refused:
        return refused
    raise AssertionError(f"not refused: {answer}")


class Client:
    """One connection of the client whose files are in the directory `name`."""

    def __init__(self, name, minor=4, at=None, tls=ssl.TLSVersion.TLSv1_3):
        context = ssl.create_default_context(cafile=Path(name, "ca.crt"))
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        context.load_cert_chain(Path(name, "client.crt"), Path(name, "client.key"))
        context.maximum_version, self.minor = tls, minor
        self.socket = context.wrap_socket(socket.create_connection(address(at), 60), server_hostname=address(at)[0])
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")

    def close(self):
        self.reader.close()
        self.socket.close()

    def exchange(self, request):
        """The content of the response to these bytes."""
        self.socket.sendall(request)
        head = self.reader.read(8)
        if len(head) < 8:
            raise ConnectionError("closed")
        return decode(self.reader.read(int.from_bytes(head[4:], "big")))

    def message(self, operations, **header):
        items = [("BATCH_ITEM", fields(operation=enums.Operation[name], unique_batch_item_id=bytes([number]), request_payload=payload))
                 for number, (name, payload) in enumerate(operations)]
        return encode("REQUEST_MESSAGE", [("REQUEST_HEADER", [version(self.minor), *fields(**header, batch_count=len(items))]), *items])

    def batch(self, operations, **header):
        response = self.exchange(self.message(operations, **header))
        assert version(self.minor) in one(response, "RESPONSE_HEADER")
        return every(response, "BATCH_ITEM")

    def call(self, operation, *items, **named):
        [result] = self.batch([(operation, [*fields(**named), *items])])
        assert (one(result, "OPERATION"), one(result, "UNIQUE_BATCH_ITEM_ID")) == (enums.Operation[operation].value, b"\0")
        if one(result, "RESULT_STATUS"):
            raise Refused(result)
        return one(result, "RESPONSE_PAYLOAD")

    def on(self, identifier, operation, *items, **named):
        return self.call(operation, *items, unique_identifier=identifier, **named)

    def create(self, *attributes):
        return one(self.call("CREATE", object_type=SYMMETRIC_KEY, template_attribute=[*AES_256, *attributes]), "UNIQUE_IDENTIFIER")

    def register(self, value, *attributes, secret_type=None):
        block = fields(key_format_type=Enumeration(2 if secret_type else 1), key_value=fields(key_material=value))
        if secret_type:
            given = fields(object_type=SECRET_DATA, template_attribute=list(attributes),
                           secret_data=fields(secret_data_type=Enumeration(secret_type), key_block=block))
        else:
            block += fields(cryptographic_algorithm=enums.CryptographicAlgorithm.AES, cryptographic_length=8 * len(value))
            given = fields(object_type=SYMMETRIC_KEY, template_attribute=list(attributes), symmetric_key=fields(key_block=block))
        return one(self.call("REGISTER", *given), "UNIQUE_IDENTIFIER")

    def value(self, identifier, **named):
        return one(self.on(identifier, "GET", **named)[2][1], "KEY_BLOCK", "KEY_VALUE", "KEY_MATERIAL")

    def locate(self, *attributes, **named):
        return every(self.call("LOCATE", *attributes, **named), "UNIQUE_IDENTIFIER")

    def attributes(self, identifier, *names):
        answer = self.on(identifier, "GET_ATTRIBUTES", *[("ATTRIBUTE_NAME", name) for name in names])
        return {one(it, "ATTRIBUTE_NAME"): one(it, "ATTRIBUTE_VALUE") for it in every(answer, "ATTRIBUTE")}

    def revoke(self, identifier):
        self.on(identifier, "REVOKE", revocation_reason=fields(revocation_reason_code=Enumeration(6)))


def connect_when_listening(name, at, **options):
    def connect():
        with contextlib.suppress(OSError):
            return Client(name, at=at, **options)
    return wait_for(f"{at} listens", connect)
