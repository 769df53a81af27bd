"""The external key store proxy, called as AWS KMS calls it. The last test kills all HSMs."""

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from harness import failure, run, wait_for
from support import *

ADDRESS = free_address()
ABOUT = {"awsPrincipalArn": "arn:aws:iam::444455556666:user/Alice", "kmsOperation": "OneThatIsNew", "kmsRequestId": "4112f4d6",
         "kmsKeyArn": "arn:aws:kms:eu-west-1:444455556666:key/1", "aMemberThatIsNew": 1}
MATERIAL, PLAINTEXT = bytes.fromhex(VECTORS["material"]), bytes.fromhex(VECTORS["plaintext"])


def aes_key(label, decrypt="true"):
    cli("key", "generate-symmetric", "aes", "--label", label, "--key-length-bytes", 32, "--attributes", "encrypt=true", f"decrypt={decrypt}")


def credential(*options):
    made = owner("xks", "create", "--xks-prefix", "ours", *options)
    assert made["XksProxyUriPath"] == "/ours/kms/xks/v1"
    return tuple(made["XksProxyAuthenticationCredential"].values())


def call(key, path, address=ADDRESS, **members):
    """Returns the answer, or for an error its status and name."""
    members = {name: b64(value) if isinstance(value, bytes) else value for name, value in members.items()}
    body = json.dumps({"requestMetadata": ABOUT, "encryptionAlgorithm": "AES_GCM", **members}).encode()
    status, text = send(f"http://{address}/ours/kms/xks/v1/{path}", body, {"Content-Type": "application/json"}, key, "kms-xks-proxy")
    assert "\n" not in text
    return json.loads(text) if status == 200 else f"{status} {json.loads(text)['errorName']}"


Path("material").write_bytes(MATERIAL)
run("pkcs11-tool", "--module", os.environ["STRONGROOM_PKCS11"], "--login", "--pin", "env:STRONGROOM_KMS_PIN", "--write-object", "material",
    "--type", "secrkey", "--key-type", "AES:32", "--label", "known", "--usage-decrypt", "--private", "--sensitive")
aes_key("encrypt-only", decrypt="false")
aes_key("other")
UNTIL_EXIT.enter_context(gateway("--xks", ADDRESS, "--xks-prefix", "/ours", "--events", "xks-events"))
key = credential("--key", "known", "--key", "encrypt-only")


def test_the_four_calls_answer_as_the_specification_says():
    assert call(key, "health")["ekmFleetDetails"][0]["healthStatus"] == "ACTIVE"
    assert call(key, "keys/known/metadata") == {"keySpec": "AES_256", "keyUsage": ["ENCRYPT", "DECRYPT"], "keyStatus": "ENABLED"}
    assert call(key, "keys/encrypt-only/metadata")["keyUsage"] == ["ENCRYPT"]
    plaintext, aad = os.urandom(4300), os.urandom(8192)
    made = call(key, "keys/known/encrypt", plaintext=plaintext, additionalAuthenticatedData=aad, ciphertextDataIntegrityValueAlgorithm="SHA_256")
    parts = [base64.b64decode(made[name]) for name in ["ciphertextMetadata", "initializationVector", "ciphertext", "authenticationTag"]]
    assert [len(part) for part in parts] == [20, 12, 4300, 16]
    assert made["ciphertextDataIntegrityValue"] == b64(sha256(aad + b"".join(parts)))
    assert call(key, "keys/known/decrypt", additionalAuthenticatedData=aad, **made) == {"plaintext": b64(plaintext)}
    assert events("xks-events")[-2]["requestParameters"].keys() == {"requestMetadata", "encryptionAlgorithm", "ciphertextDataIntegrityValueAlgorithm"}


def test_our_vectors_and_other_proxies_ciphertexts_open_also_after_a_rotation():
    messages = [{name: bytes.fromhex(value) for name, value in it.items()} for it in VECTORS["xks"]]
    for aad, shown, metadata, iv in [(b"aad", sha256(b"aad"), b"", 12), (b"aad", b"aad", b"", 12), (b"aad", b"aad", b"v=1", 16), (b"", b"", b"", 12),
                                     (b"aad", b"aad", b"\1" * 20, 12)]:
        sealed = AESGCM(MATERIAL).encrypt(b"i" * iv, PLAINTEXT, bytes([0, len(aad)]) + shown + bytes([len(metadata)]) + metadata)
        messages.append(dict(additionalAuthenticatedData=aad, ciphertextMetadata=metadata, initializationVector=b"i" * iv,
                             ciphertext=sealed[:-16], authenticationTag=sealed[-16:]))
    cli("key", "rotate", "--filter", "attr.label=known")
    encrypt = lambda: call(key, "keys/known/encrypt", plaintext=PLAINTEXT)
    wait_for("the new version encrypts", lambda: base64.b64decode(encrypt()["ciphertextMetadata"])[:4] == bytes([1, 0, 0, 2]))
    for message in [*messages, encrypt()]:
        assert call(key, "keys/known/decrypt", **message) == {"plaintext": b64(PLAINTEXT)}
        assert call(key, "keys/known/decrypt", **{**message, "additionalAuthenticatedData": b"bad"}) == "400 InvalidCiphertextException"


def test_credentials_reach_only_their_keys_and_change_without_a_restart():
    second = credential("--key", "other", "--principal", "*:user/Alice")
    encrypt = lambda by=second, **members: call(by, "keys/other/encrypt", plaintext=b"x", **members)
    assert "ciphertext" in encrypt()
    assert encrypt(key) == call(key, "keys/non_existing_key/metadata") == "404 KeyNotFoundException"
    assert encrypt(requestMetadata={**ABOUT, "awsPrincipalArn": "arn:aws:iam::444455556666:user/Bob"}) == "403 AccessDeniedException"
    refused("UnrecognizedClient", client(key={"AccessKeyId": second[0], "SecretAccessKey": second[1]}).list_keys)
    owner("xks", "set", second[0], "--disabled-key", "other")
    wait_for("the key is disabled", lambda: encrypt() == "400 InvalidStateException")
    assert call(second, "keys/other/metadata")["keyStatus"] == "DISABLED"
    aes_key("other")
    wait_for("the label is ambiguous", lambda: encrypt() == "500 InternalException")
    owner("xks", "delete", second[0])
    wait_for("the credential is deleted", lambda: encrypt() == "401 AuthenticationFailedException")
    assert "no AES-256 key" in failure("kms", "xks", "create", "--key", "mistyped")


def test_a_key_that_another_user_shares_under_the_same_label_is_not_used():
    neighbour = lambda *words: run("cloudhsm-cli", "key", *words)
    for label in ["payroll", "theirs"]:
        neighbour("generate-symmetric", "aes", "--label", label, "--key-length-bytes", 32, "--attributes", "encrypt=true", "decrypt=true")
        neighbour("rotate", "--filter", f"attr.label={label}")
        neighbour("share", "--filter", f"attr.label={label}", "--username", "kms_gateway", "--role", "crypto-user")
    aes_key("payroll")
    made = call(credential("--key", "payroll"), "keys/payroll/encrypt", plaintext=b"x")
    assert base64.b64decode(made["ciphertextMetadata"])[:4] == bytes([1, 0, 0, 1])
    assert "owns no" in failure("kms", "xks", "create", "--key", "theirs")


def test_the_other_errors_of_the_specification():
    for other in [None, (key[0], "x" * 43), (os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])]:
        assert call(other, "health") == "401 AuthenticationFailedException"
    assert call(None, "keys/known") == "404 InvalidUriPathException"
    assert [send(f"http://{ADDRESS}{path}", method="GET")[0] for path in ["/ours/kms/xks/v1/health", "/kms/xks/v1/health", "/ping"]] == [405, 404, 200]
    assert [send(f"http://{ADDRESS}/ping", method=method)[0] for method in ["HEAD", "OPTIONS"]] == [200, 200]
    for members in [{"requestMetadata": None}, {"requestMetadata": {}}, {"plaintext": "?"}, {"encryptionAlgorithm": "AES_CBC"}]:
        assert call(key, "keys/known/encrypt", **{"plaintext": b"x", **members}) == "400 ValidationException"
    for length in [8193, 10_000_000]:
        assert call(key, "keys/known/encrypt", plaintext=bytes(length)) == "501 UnsupportedOperationException"
    made = call(key, "keys/encrypt-only/encrypt", plaintext=b"x")
    assert call(key, "keys/encrypt-only/decrypt", **made) == "400 InvalidKeyUsageException"
    assert call(key, "keys/encrypt-only/encrypt", plaintext=b"x", ciphertextDataIntegrityValueAlgorithm="SHA_256") == "400 InvalidKeyUsageException"
    slow = free_address()
    with gateway("--xks", slow, "--xks-prefix", "ours", "--rate", 1):
        wait_for("the rate is limited", lambda: call(key, "health", slow) == "429 ThrottlingException")


def test_it_answers_until_the_last_hsm_is_gone():
    made = call(key, "keys/known/encrypt", plaintext=b"x")
    for hsm in sorted(hsms(), key=lambda hsm: hsm["role"] != "leader"):
        assert call(key, "keys/known/decrypt", **made) == {"plaintext": b64(b"x")}
        assert decrypted(encrypted(EXAMPLE)) == b"secret"
        os.kill(hsm["process-id"], signal.SIGKILL)
    wait_for("the proxy reports the outage", lambda: call(key, "health") == "503 DependencyTimeoutException")
