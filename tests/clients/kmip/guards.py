"""Who may see and fetch what, states and dates, and the limits. Its argument is a free address for a second gateway."""

import json
import os
import shutil
import ssl
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from harness import case, execute, failure, finish, shell, strongroom, wait_for
from kmip.core import enums
from ttlv import (
    ACTIVE,
    AES_256,
    SYMMETRIC_KEY,
    Client,
    Date,
    Enumeration,
    Interval,
    Long,
    Refused,
    add_client,
    address,
    attribute,
    connect_when_listening,
    encode,
    every,
    fields,
    name_attribute,
    one,
    refusal,
    version,
)

GCM = fields(block_cipher_mode=enums.BlockCipherMode.GCM)
WRAPS = attribute("Cryptographic Usage Mask", 0x14)
QUERY = ("QUERY", fields(query_function=Enumeration(1)))


def wrapped_by(key):
    information = fields(unique_identifier=key, cryptographic_parameters=fields(block_cipher_mode=enums.BlockCipherMode.NIST_KEY_WRAP))
    return {"key_wrapping_specification": fields(wrapping_method=Enumeration(1), encryption_key_information=information,
                                                 encoding_option=Enumeration(1))}


def as_gateway(line):
    return json.loads(execute("cloudhsm-cli", *line.split(), env={"CLOUDHSM_PIN": os.environ["STRONGROOM_KMIP_PIN"]}).stdout)


def groups_see_only_their_own_objects():
    key = db.create(name_attribute("shared"))
    assert Client("replica").value(key) == db.value(key)
    assert app.locate() == app.locate(name_attribute("shared")) == []
    for operation in ["GET", "GET_ATTRIBUTES", "ACTIVATE", "DESTROY", "REKEY"]:
        for identifier in [key, f"../db/{key}", "1", "x" * 5000]:
            assert refusal(app.on, identifier, operation).reason == "ITEM_NOT_FOUND"
    assert "--may-fetch" in failure("kmip", "client", "add", "x", "--group", "db", "--out", "x")
    assert "never changes" in failure("kmip", "client", "add", "x", "--group", "app", "--may-fetch", "--out", "x")
    assert "invalid name" in failure("kmip", "client", "add", "a/b", "--out", "x")
    assert "exists" in failure("kmip", "client", "add", "db", "--out", "x")
    assert not Path("x").exists()
    assert "kmip/" not in shell("cloudhsm-cli key list")


def a_use_only_client_gets_no_key():
    key, wrapping = app.create(ACTIVE), app.register(bytes(32), ACTIVE, WRAPS)
    for options in [{}, wrapped_by(wrapping)]:
        refused = refusal(app.value, key, **options)
        assert refused.reason == "PERMISSION_DENIED" and "--may-fetch" in refused.message
    assert "Digest" not in app.attributes(key)
    assert refusal(app.create, attribute("Extractable", True)).reason == "PERMISSION_DENIED"
    assert refusal(app.on, key, "MODIFY_ATTRIBUTE", attribute("Extractable", True)).reason == "PERMISSION_DENIED"
    assert refusal(app.register, b"lost", secret_type=1).reason == "PERMISSION_DENIED"
    # The HSM refuses it to the gateway's own user too.
    only = f"attr.label=kmip/app/{key}"
    refused = as_gateway(f"key wrap aes-no-pad --payload-filter {only} --wrapping-filter attr.label=kmip/app/{wrapping}")
    assert "EXTRACTABLE" in refused["data"].upper(), refused
    assert as_gateway(f"key set-attribute --filter {only} --name extractable --value true")["error_code"] == 1
    sensitive, wrapping = db.create(attribute("Sensitive", True)), db.create(ACTIVE, WRAPS)
    assert refusal(db.value, sensitive).reason == "PERMISSION_DENIED"
    assert len(db.value(sensitive, **wrapped_by(wrapping))) == 40


def each_fetch_is_audited():
    key = db.create()
    reference = as_gateway(f"key list --filter attr.label=kmip/db/{key}")["data"]["matched_keys"][0]["key-reference"]
    for _ in range(3):
        db.value(key)
    wait_for("three fetches are audited", lambda: strongroom("audit", "query", "--key", reference, "--command", "wrap-key").count("\n") == 3)
    assert strongroom("audit", "query", "--key", key, "--command", "wrap-key").count("\n") == 3
    strongroom("audit", "export", "--archive", "archive")
    assert f"kmip/db/{key}" in strongroom("report", "archive", "--json")
    events = [json.loads(line) for file in Path(os.environ["STRONGROOM_DIR"], "kmip/events").iterdir() for line in file.open()]
    assert [(it["client"], it["operation"]) for it in events if it["objects"] == [key]] == [("db", "Create"), *3 * [("db", "Get")]]


def only_keys_that_do_not_wrap_take_a_callers_iv():
    value = os.urandom(32)
    key, wrapping = app.register(value, ACTIVE), app.register(value, ACTIVE, WRAPS)
    for iv in [os.urandom(12), bytes(12)]:
        given = fields(cryptographic_parameters=GCM, data=b"text", iv_counter_nonce=iv)
        assert b"".join(it for _, it in app.on(key, "ENCRYPT", *given)[1:]) == AESGCM(value).encrypt(iv, b"text", None)
        assert one(Client("app", 3).on(key, "ENCRYPT", *given), "DATA") == AESGCM(value).encrypt(iv, b"text", None)
        assert refusal(app.on, wrapping, "ENCRYPT", *given).reason == "INVALID_FIELD"
    encrypted = app.on(wrapping, "ENCRYPT", cryptographic_parameters=GCM, data=b"text")
    assert one(app.on(key, "DECRYPT", *encrypted[1:], cryptographic_parameters=GCM), "DATA") == b"text"


def states_dates_and_usage_limits_hold():
    def encrypt(key):
        return app.on(key, "ENCRYPT", cryptographic_parameters=GCM, data=b"text")

    now = int(time.time())
    key = app.create(ACTIVE)
    encrypted = encrypt(key)
    app.on(key, "ADD_ATTRIBUTE", attribute("Deactivation Date", Date(now - 1)))
    assert app.attributes(key, "State") == {"State": 3}
    app.on(key, "DECRYPT", *encrypted[1:], cryptographic_parameters=GCM)
    assert refusal(app.on, key, "MODIFY_ATTRIBUTE", attribute("Deactivation Date", Date(now + 999))).reason == "PERMISSION_DENIED"
    limited = app.create(ACTIVE, attribute("Usage Limits", fields(usage_limits_total=Long(1), usage_limits_unit=Enumeration(2))))
    encrypt(limited)
    later = one(app.on(limited, "REKEY", offset=Interval(3600)), "UNIQUE_IDENTIFIER")
    for refused in [key, limited, later, app.create(ACTIVE, attribute("Protect Stop Date", Date(now - 1)))]:
        assert refusal(encrypt, refused).reason == "PERMISSION_DENIED"
    between = [attribute("Activation Date", Date(now + seconds)) for seconds in [3000, 9000]]
    assert app.locate(*between) == [later]


def query_lists_exactly_what_works():
    def is_supported(operation):
        [result] = app.batch([(operation.name, [])])
        return every(result, "RESULT_REASON") != [enums.ResultReason.OPERATION_NOT_SUPPORTED.value]

    assert every(app.call("QUERY", *QUERY[1]), "OPERATION") == [it.value for it in enums.Operation if is_supported(it)]
    assert max(every(Client("app", 0).call("QUERY", *QUERY[1]), "OPERATION")) == enums.Operation.QUERY.value


def batches_stop_or_continue_and_pass_identifiers_on():
    create = ("CREATE", fields(object_type=SYMMETRIC_KEY, template_attribute=AES_256))
    items = [create, ("ACTIVATE", []), ("DESTROY", []), ("GET", []), QUERY]
    assert [one(it, "RESULT_STATUS") for it in db.batch(items)] == [0, 0, 1]
    assert [one(it, "RESULT_STATUS") for it in db.batch(items, batch_error_continuation_option=Enumeration(1))] == [0, 0, 1, 1, 0]


def bad_messages_get_an_error_at_once():
    def error(request):
        return Refused(one(Client("app").exchange(request), "BATCH_ITEM"))

    nested = []
    for _ in range(20):
        nested = fields(attribute=nested)
    second_version = encode("REQUEST_MESSAGE", fields(request_header=[version(0, major=2), *fields(batch_count=0)]))
    for request, words in [(b"GET / HTTP/1.1\r\n\r\n", "TTLV"), (bytes.fromhex("4200780100100008"), "1 MiB"), (second_version, "1.0 to 1.4"),
                           (app.message([("QUERY", nested)]), "16 levels"), (app.message(65 * [QUERY]), "64 batch items"),
                           (app.message([("HASH", fields(data=bytes(2 << 20)))]), "1 MiB")]:
        assert (error(request).reason, words in error(request).message) == ("INVALID_MESSAGE", True), words
    assert error(app.message([QUERY], maximum_response_size=256)).reason == "RESPONSE_TOO_LARGE"
    assert refusal(app.locate, attribute("Colour", "red")).reason == "INVALID_FIELD"
    assert refusal(app.locate, object_group_member=Enumeration(1)).reason == "FEATURE_NOT_SUPPORTED"
    assert "6 names" in refusal(app.create, *(name_attribute(letter) for letter in "abcdefg")).message
    assert "48 KiB" in refusal(app.create, attribute("x-large", bytes(50_000))).message
    assert "3200" in refusal(db.register, bytes(3201), secret_type=1).message
    assert "contradicts" in refusal(db.register, bytes(32), attribute("Cryptographic Length", 128)).message
    add_client("greedy")
    held = []
    for _ in range(256):
        held.append(Client("greedy"))
        # The gateway soon closes a connection that has sent no request.
        held[-1].call("LOCATE")
    assert "256 connections" in refusal(Client("greedy").locate).message
    app.locate()


def certificates_come_from_requests_or_from_the_client():
    Path("own").mkdir()
    shell("openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=x -keyout own/client.key -out own.csr")
    add_client("own", "--csr", "own.csr")
    Path("self").mkdir()
    shell("openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=db -keyout self/client.key -out self/client.crt")
    shutil.copy("db/ca.crt", "self")
    stranger = Client("self")
    assert refusal(stranger.locate).reason == "AUTHENTICATION_NOT_SUCCESSFUL"
    assert stranger.reader.read() == b""
    add_client("self", "--certificate", "self/client.crt")
    for name in ["own", "self", "app"]:
        client = Client(name, tls=ssl.TLSVersion.TLSv1_2)
        assert client.socket.version() == "TLSv1.2" and client.locate(name_attribute("none")) == []


def a_removed_client_is_refused_on_every_gateway():
    second = sys.argv[1]
    metrics = f"{address(second)[0]}:{address(second)[1] + 1}"
    with subprocess.Popen(["strongroom", "kmip", "--listen", second, "--metrics", metrics]) as gateway:
        try:
            clients = [connect_when_listening("replica", second), Client("replica")]
            key = db.create()
            assert clients[0].value(key) == clients[1].value(key)
            strongroom("kmip", "client", "remove", "replica")
            assert [refusal(it.value, key).reason for it in clients] == 2 * ["AUTHENTICATION_NOT_SUCCESSFUL"]
            counted = 'strongroom_kmip_request_seconds_count{front="kmip",operation="Get",result="AuthenticationNotSuccessful"} 1'
            assert counted in urllib.request.urlopen(f"http://{metrics}/metrics").read().decode()
        finally:
            gateway.terminate()
    assert "replica" not in strongroom("kmip", "client", "list")
    db.value(key)


def a_new_connection_costs_no_login():
    def fetches():
        return strongroom("audit", "query", "--command", "wrap-key").count("\n")

    def logins():
        # Records are written in batches and in order: once this fetch is there, so are all earlier ones.
        known = fetches()
        db.value(db.create())
        wait_for("the fetch is audited", lambda: fetches() > known)
        return strongroom("audit", "query", "--command", "CN_LOGIN", "--user", "kmip_gateway").count("\n")

    before = logins()
    for _ in range(20):
        Client("db").locate()
    assert 0 < before == logins()


add_client("db", "--may-fetch")
add_client("replica", "--may-fetch", "--group", "db")
add_client("app")
db, app = Client("db"), Client("app")
for check in [groups_see_only_their_own_objects, a_use_only_client_gets_no_key, each_fetch_is_audited,
              only_keys_that_do_not_wrap_take_a_callers_iv, states_dates_and_usage_limits_hold, query_lists_exactly_what_works,
              batches_stop_or_continue_and_pass_identifiers_on, bad_messages_get_an_error_at_once,
              certificates_come_from_requests_or_from_the_client, a_removed_client_is_refused_on_every_gateway,
              a_new_connection_costs_no_login]:
    with case(check.__name__):
        check()
finish("guards")
