"""Several gateways on three HSMs, clients other than boto3, and kills."""

import re
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import aws_encryption_sdk
from botocore.exceptions import BotoCoreError
from harness import run, strongroom, wait_for
from support import *


def test_ten_writers_on_two_gateways_lose_no_update():
    shared, keys = new_key(), [new_key() for _ in range(10)]
    with gateway() as second, ThreadPoolExecutor(10) as pool:
        writers = [kms, client(second.url)] * 5

        def create(writer, key):
            # Not `writer.exceptions`: botocore builds those classes at first use, and racing threads each get their own.
            try:
                return writer.create_alias(AliasName="alias/contested", TargetKeyId=key) and key
            except ClientError as error:
                assert error.response["Error"]["Code"] == "AlreadyExistsException", error

        def write(writer, key):
            for turn in range(5):
                writer.update_alias(AliasName="alias/contested", TargetKeyId=key)
                writer.tag_resource(KeyId=shared, Tags=[{"TagKey": f"{key[-36:]} {turn}", "TagValue": ""}])
                assert decrypted(encrypted("alias/contested", by=writer), by=writer) == b"secret"

        winner, = filter(None, pool.map(create, writers, keys))
        assert described("alias/contested")["Arn"] == winner
        list(pool.map(write, writers, keys))
        assert len(kms.list_resource_tags(KeyId=shared)["Tags"]) == 50
        holder, = [key for key in keys if kms.list_aliases(KeyId=key)["Aliases"]]
        assert {writer.describe_key(KeyId="alias/contested")["KeyMetadata"]["Arn"] for writer in writers} == {holder}


def test_audit_query_finds_uses_by_id_arn_and_alias():
    key = new_key()
    kms.create_alias(AliasName="alias/audited", TargetKeyId=key)
    for _ in range(2):
        encrypted(key)
        kms.rotate_key_on_demand(KeyId=key)
    for name in [key, key[-36:], "alias/audited"]:
        wait_for("both uses are in the audit log", lambda name=name: len(strongroom("audit", "query", "--key", name, "--command", "encrypt").splitlines()) == 2)


def test_idle_connections_keep_a_gateway_neither_from_serving_nor_from_stopping():
    with gateway() as process, contextlib.ExitStack() as held:
        early = client(process.url)
        blob = encrypted(EXAMPLE, by=early)
        # More than the gateway has threads.
        for _ in range(200):
            held.enter_context(socket.create_connection((HOST, urlsplit(process.url).port)))
        for by in [client(process.url), early]:
            assert decrypted(blob, by=by) == b"secret"
        process.terminate()
        assert process.wait(timeout=120) == 0


def test_wrongly_signed_requests_are_throttled_and_a_known_access_key_is_not():
    with gateway() as process:
        honest = client(process.url)
        blob = encrypted(EXAMPLE, by=honest)
        headers = {"X-Amz-Target": "TrentService.ListKeys"}
        answers = (send(process.url, b"{}", headers, (f"AKIA{number:016}", "guess"))[1] for number in range(20_000))
        assert "UnrecognizedClientException" in next(answers)
        assert any("ThrottlingException" in answer for answer in answers)
        assert decrypted(blob, by=honest) == b"secret"


def test_a_gateways_cache_never_outlives_a_change_by_another():
    key, other = new_key(), new_key()
    alias = new_alias(key)
    with gateway() as process:
        second = client(process.url)
        # Waits until the HSM of the second gateway has the change, and reads no key or alias.
        catch_up = lambda: second.list_retirable_grants(RetiringPrincipal=IAM + "root")
        blob = encrypted(alias, by=second)
        kms.disable_key(KeyId=key)
        catch_up()
        refused("Disabled", decrypted, blob=blob, by=second)
        kms.enable_key(KeyId=key)
        assert decrypted(blob, by=second) == b"secret"
        kms.rotate_key_on_demand(KeyId=key)
        assert decrypted(encrypted(key), by=second) == b"secret"
        kms.update_alias(AliasName=alias, TargetKeyId=other)
        catch_up()
        assert second.encrypt(KeyId=alias, Plaintext=b"x")["KeyId"] == other


def test_other_gateways_know_a_use_at_once_also_if_its_gateway_is_killed():
    key = new_key()
    last = lambda: kms.get_key_last_usage(KeyId=key)["KeyLastUsage"].get("Operation")
    with gateway() as process:
        second = client(process.url)
        blob = encrypted(key, by=second)
        assert last() == "Encrypt"
        decrypted(blob, by=second)
        process.kill()
        process.wait()
    assert last() == "Decrypt"


def test_a_gateway_that_is_killed_at_work_leaves_whole_keys_and_no_stray_material():
    made = []

    def work(by):
        with contextlib.suppress(BotoCoreError):
            while True:
                made.append(by.create_key()["KeyMetadata"]["KeyId"])
                by.rotate_key_on_demand(KeyId=by.create_key()["KeyMetadata"]["KeyId"])
                by.create_key(KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")

    for more in range(1, 5):
        with ThreadPoolExecutor(6) as pool, gateway() as process:
            enough = len(made) + 2 * more
            workers = pool.map(work, [client(process.url)] * 6)
            wait_for("more keys are made", lambda: len(made) >= enough)
        list(workers)

    def is_whole():
        expected = []
        for key in kms.list_keys(Limit=1000)["Keys"]:
            is_pair = described(key["KeyId"])["KeySpec"] != "SYMMETRIC_DEFAULT"
            expected += [f"kms:{key['KeyId']}"] * (1 + is_pair + len(kms.list_key_rotations(KeyId=key["KeyId"])["Rotations"]))
        return expected == [label for label in hsm_labels() if re.fullmatch("kms:[-0-9a-f]+", label)]

    # The last gateway's changes may still be on their way.
    wait_for("keys and their material agree", is_whole)
    assert all(decrypted(encrypted(key)) == b"secret" for key in made)


@own_environment()
def test_awss_cli_and_encryption_sdk_work_over_tls_while_the_leader_is_killed():
    os.environ.update(AWS_ENDPOINT_URL_KMS="https://" + os.environ["STRONGROOM_KMS_TLS"], AWS_MAX_ATTEMPTS="1",
                      AWS_CA_BUNDLE=os.environ["STRONGROOM_KMS_CA_FILE"])
    keys, sdk = [new_key(), new_key()], aws_encryption_sdk.EncryptionSDKClient()
    both, second = (aws_encryption_sdk.StrictAwsKmsMasterKeyProvider(key_ids=ids) for ids in [keys, keys[1:]])
    stop, rounds = threading.Event(), []

    def work():
        while not stop.wait(0.01):
            message, _ = sdk.encrypt(source=b"a record", key_provider=both, encryption_context={"patient": "7"})
            rounds.append(sdk.decrypt(source=message, key_provider=second)[0])

    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(work)
        try:
            wait_for("the SDK has finished a round", lambda: rounds or worker.done())
            kill_leader()
            key = json.loads(run("aws", "kms", "create-key"))["KeyMetadata"]["KeyId"]
            made = json.loads(run("aws", "kms", "generate-data-key", "--key-id", key, "--key-spec", "AES_256"))
        finally:
            stop.set()
        worker.result()
    assert set(rounds) == {b"a record"} and b64(decrypted(base64.b64decode(made["CiphertextBlob"]))) == made["Plaintext"]
