"""Sends the bytes that real libraries have sent, and expects the responses that they accepted.

A file in `recorded/` is named PRODUCT.LIBRARY.txt. A line has an operation, its request and its response, in hexadecimal.
Only the identifiers of objects are replaced.
"""

from pathlib import Path

from harness import case, finish
from ttlv import Client, Date, add_product, decode, one


def compare(expected, actual, identifiers, sent):
    assert [tag for tag, _ in expected] == [tag for tag, _ in actual], (expected, actual)
    for (tag, wanted), (_, got) in zip(expected, actual, strict=True):
        if isinstance(wanted, list):
            compare(wanted, got, identifiers, sent)
        elif tag.endswith("UNIQUE_IDENTIFIER") or wanted in identifiers:
            assert identifiers.setdefault(wanted, got) == got
        elif tag == "KEY_MATERIAL" and wanted not in sent:
            # A generated public key. Its start shows the format.
            assert (len(wanted), wanted[:8]) == (len(got), got[:8])
        elif not isinstance(wanted, Date) and tag not in ["SIGNATURE_DATA", "RESULT_MESSAGE"]:
            assert wanted == got, (tag, wanted, got)


files = sorted(Path(__file__).with_suffix("").iterdir())
assert files
for file in files:
    with case(file.stem):
        add_product(file.stem, file.name.split(".")[0])
        client, identifiers, sent = Client(file.stem), {}, b""
        for operation, *messages in (line.split() for line in file.read_text().splitlines() if not line.startswith("#")):
            request, response = map(bytes.fromhex, messages)
            for recorded, current in identifiers.items():
                request = request.replace(recorded.encode(), current.encode())
            sent += request
            actual = client.exchange(request)
            if operation == "QUERY":
                # The rest changes with the release.
                assert one(actual, "BATCH_ITEM", "RESULT_STATUS") == 0
            else:
                compare(one(decode(response), "RESPONSE_MESSAGE"), actual, identifiers, sent)
finish("recorded")
