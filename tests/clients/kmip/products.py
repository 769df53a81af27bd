"""`kmip client add --for`: each product's settings and defaults."""

import json
import os
import re
import shlex
import ssl
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import case, failure, finish, strongroom
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient
from ttlv import Client, add_client, add_product, address, attribute, name_attribute, one, refusal

with case("settings_name_the_gateway_and_existing_files"):
    products = re.search(r"possible values: (.*?)]", failure("kmip", "client", "add", "x", "--for", "?"), re.DOTALL)[1]
    settings = {name: add_product(name, name) for name in products.replace(",", " ").split()}
    for name, text in settings.items():
        assert Path(name, "kmip-settings.txt").read_text() == text
        files = re.findall(r"/[\w./-]+", text)
        assert name == "ceph-csi" or (files and all(Path(file).is_file() for file in files)), text
        assert all(str(part) in text for part in address()), text
    use_only = {it["product"] for it in json.loads(strongroom("kmip", "client", "list")) if not it["may-fetch"]}
    assert use_only == {"cascade", "ceph-csi", "krill", "openbao", "pykmip", "pymongo"}
    ssl.create_default_context(cadata=Path("cascade/ca.der").read_bytes()).load_cert_chain("mongodb/client.pem")
    assert "choose another group" in failure("kmip", "client", "add", "x", "--for", "mysql", "--group", "krill")

with case("mysql_settings_verify_the_gateway"):
    mysql = json.loads(add_product("quoted", "mysql", "--out", 'a "b', "--gateway", "[::1]:7"))
    assert mysql["tls_peer_verification"] is mysql["tls_hostname_verification"] is True
    assert (mysql["server_addr"], mysql["server_port"], mysql["server_ca"]) == ("::1", "7", os.path.abspath('a "b/ca.crt'))

with case("paths_are_quoted"):
    assert os.path.abspath("a 'b/client.key") in shlex.split(add_product("shell", "cascade", "--out", "a 'b"))
    assert "/c''d/ca.crt'" in add_product("sql", "pg_tde", "--out", "c'd")

with case("pykmip_reads_its_settings_and_gets_its_servers_answers"):
    Path("pykmip.conf").write_text(settings["pykmip"])
    with ProxyKmipClient(config_file="pykmip.conf") as pykmip:
        keys = [pykmip.create(enums.CryptographicAlgorithm.AES, 256, name="same") for _ in range(3)]
        assert pykmip.locate(offset_items=1, maximum_items=2) == [keys[1], keys[0]]
        name, policy = pykmip.get_attributes(keys[0], ["Name", "Operation Policy Name"])[1]
        assert (name.attribute_index.value, policy.attribute_value.value) == (0, "default")

with case("second_object_with_a_name_is_refused"):
    add_client("script", "--group", "ceph", "--may-fetch")
    for client in [Client("script"), Client("pg-tde")]:
        name = name_attribute("key")
        first = client.create(name)
        assert first in refusal(client.create, name).message
        assert first in refusal(client.register, bytes(16), name).message
        assert first in refusal(client.on, client.create(), "ADD_ATTRIBUTE", name).message
        replacement = one(client.on(first, "REKEY"), "UNIQUE_IDENTIFIER")
        assert client.locate(name) == [replacement]
        client.on(replacement, "DESTROY")
        client.create(name)

with case("concurrent_creations_make_one_object_with_a_name"):
    clients = [Client("ceph") for _ in range(6)]
    for name in map(name_attribute, "abcde"):
        with ThreadPoolExecutor(len(clients)) as pool:
            calls = [pool.submit(client.create, name) for client in clients]
        [created] = [call.result() for call in calls if not call.exception()]
        assert clients[0].locate(name) == [created]

with case("client_without_product_keeps_released_answers"):
    assert "product" not in add_client("plain")
    client, name = Client("plain"), name_attribute("key")
    assert [client.create(name), client.create(name)] == client.locate(name)
    p256 = [attribute("Cryptographic Algorithm", enums.CryptographicAlgorithm.ECDSA), attribute("Cryptographic Length", 256)]
    public = one(client.call("CREATE_KEY_PAIR", common_template_attribute=p256), "PUBLIC_KEY_UNIQUE_IDENTIFIER")
    assert one(client.on(public, "GET"), "PUBLIC_KEY", "KEY_BLOCK", "KEY_FORMAT_TYPE") == enums.KeyFormatType.X_509.value
finish("products")
