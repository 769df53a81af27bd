"""For `cargo xtask bench`: repeats Get for each line of input, and prints the rate. Arguments: CALLS [--reconnect]."""

import json
import sys
import time

from ttlv import Client, add_client, decode, fields, one

CALLS = int(sys.argv[1])
NAME = "rounds"

add_client(NAME, "--may-fetch")
client = Client(NAME)
request = client.message([("GET", fields(unique_identifier=client.create()))])
for _ in sys.stdin:
    if "--reconnect" in sys.argv:
        # With one connection each, two copies of the same program differed by a fifth in every round.
        client = Client(NAME)
    start = time.perf_counter()
    for _ in range(CALLS):
        client.socket.sendall(request)
        response = client.reader.read(int.from_bytes(client.reader.read(8)[4:], "big"))
    rate = CALLS / (time.perf_counter() - start)
    assert one(decode(response), "BATCH_ITEM", "RESULT_STATUS") == 0, decode(response)
    print(json.dumps({"operations_per_second": rate}), flush=True)
