"""Runs OASIS's mandatory cases of KMIP 1.4 for the profiles SKLC, SKFF, AKLC and CS. Its argument is their directory."""

import contextlib
import re
import sys
import time
from datetime import datetime
from pathlib import Path
from xml.etree import ElementTree

from harness import case, finish, raises
from kmip.core import enums
from ttlv import Client, Date, Enumeration, Interval, Long, add_client, encode, every, one

LEFT_OUT = {"CS-BC-M-GCM-3-14": "it streams, and the gateway keeps no state between requests"}
# The standard does not require these, and the profiles let a server omit such attributes.
NOT_KEPT = ["Fresh", "Lease Time", "Random Number Generator"]
# The profiles' permitted variations.
FREE = {"RESULT_MESSAGE", "TIME_STAMP"}
SPELLINGS = {"DES3": "TRIPLEDES"}


def plain(name):
    return SPELLINGS.get(name, re.sub("[_ /]", "", name).upper())


def member(enumeration, name):
    return next(it for it in enumeration if plain(it.name) == plain(name))


class Variable(str):
    pass


def parse(element, attribute=None):
    tag, kind, text = member(enums.Tags, element.tag).name, element.get("type"), element.get("value")
    if text is None:
        name = element.find("AttributeName")
        return tag, [parse(child, None if name is None else name.get("value")) for child in element]
    if now := re.fullmatch(r"\$NOW([-+]\d+)?", text):
        return tag, Date(int(time.time()) + int(now[1] or 0))
    if text.startswith("$"):
        return tag, Variable(text)
    name = attribute.replace(" ", "") if element.tag == "AttributeValue" else element.tag
    if kind == "Enumeration":
        return tag, Enumeration(member(getattr(enums, name.replace("MaskGeneratorHashing", "Hashing")), text).value)
    if name == "CryptographicUsageMask":
        return tag, sum(member(enums.CryptographicUsageMask, bit).value for bit in text.split())
    return tag, {"Integer": int, "LongInteger": Long, "Interval": Interval, "TextString": str, "ByteString": bytes.fromhex,
                 "Boolean": lambda it: it == "true", "DateTime": lambda it: Date(datetime.fromisoformat(it).timestamp())}[kind](text)


class Case:
    def __init__(self, path):
        self.messages, self.bound = [parse(it) for it in ElementTree.parse(path).getroot()], {}
        text = path.read_text()
        # With a key or an IV that the server makes, or with random padding, only lengths can be compared.
        self.is_random = any(f'"{word}"' in text for word in ["Create", "CreateKeyPair", "RNGRetrieve"])
        self.has_random_ciphertext = "RandomIV" in text or "OAEP" in text

    def fill(self, value):
        if isinstance(value, list):
            return [(tag, self.fill(it)) for tag, it in value]
        return self.bound[value] if isinstance(value, Variable) else value

    def run(self, client):
        for (tag, request), (_, expected) in zip(self.messages[::2], self.messages[1::2], strict=True):
            actual = client.exchange(encode(tag, self.fill(request)))
            for wanted, got in zip(every(expected, "BATCH_ITEM"), every(actual, "BATCH_ITEM"), strict=True):
                self.operation = enums.Operation(one(wanted, "OPERATION")).name
                assert self.matches("", wanted, got), f"expected {wanted}\n     got {got}"
                # Some cases use a result that they have not named.
                if self.operation in ["ENCRYPT", "MAC"] and every(got, "RESPONSE_PAYLOAD"):
                    self.bound.update({"$DATA_0" if tag == "DATA" else f"${tag}": it for tag, it in one(got, "RESPONSE_PAYLOAD")})

    def matches(self, tag, wanted, got):
        if tag in FREE or (tag == "RESULT_REASON" and wanted == enums.ResultReason.GENERAL_FAILURE.value):
            return True
        if isinstance(wanted, Variable):
            if self.operation == "ENCRYPT" and tag != "UNIQUE_IDENTIFIER":
                self.bound[wanted] = got
            return self.bound.setdefault(wanted, got) == got
        if type(wanted) is not type(got):
            return False
        if isinstance(wanted, Date):
            return abs(wanted - got) < 600
        if isinstance(wanted, bytes) and tag != "UNIQUE_BATCH_ITEM_ID":
            is_free = self.is_random or (self.has_random_ciphertext and self.operation == "ENCRYPT")
            return wanted == got or (is_free and (len(wanted) == len(got)))
        if not isinstance(wanted, list):
            return wanted == got
        if tag == "RESPONSE_PAYLOAD" and self.operation == "GET_ATTRIBUTE_LIST":
            return set(every(wanted, "ATTRIBUTE_NAME")) - set(NOT_KEPT) <= set(every(got, "ATTRIBUTE_NAME"))
        wanted = [it for it in wanted if it != ("ATTRIBUTE_INDEX", 0) and not (it[0] == "ATTRIBUTE" and it[1][0][1] in NOT_KEPT)]
        return [name for name, _ in wanted] == [name for name, _ in got] and all(
            self.matches(name, value, other) for (name, value), (_, other) in zip(wanted, got, strict=True))


add_client("oasis", "--may-fetch")
cases = [path for path in sorted(Path(sys.argv[1]).iterdir()) if re.fullmatch(r"(SKLC|SKFF|AKLC|CS-\w+)-M-(\w+-)?\d+-14", path.stem)]
assert len(cases) == 54 and LEFT_OUT.keys() <= {path.stem for path in cases}, cases
for path in cases:
    with case(path.stem), raises(AssertionError) if path.stem in LEFT_OUT else contextlib.nullcontext():
        Case(path).run(Client("oasis"))
finish("oasis")
