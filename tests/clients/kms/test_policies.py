"""Key policies and grants mean what they mean at AWS, and a rule that can never match is refused."""

from harness import execute, for_each
from support import *

USER = IAM + "user/u"
credentials = access_key("u", "none")
user = client(key=credentials)


def policy(*statements):
    admin = {"Principal": {"AWS": IAM + "user/admin"}, "Action": "kms:*"}
    defaults = {"Effect": "Allow", "Principal": {"AWS": USER}, "Action": "kms:*", "Resource": "*"}
    return json.dumps({"Version": "2012-10-17", "Statement": [{**defaults, **it} for it in [admin, *statements]]})


def allowed_if(operator, name, value, *spec, **members):
    return new_key(*spec, Policy=policy({"Condition": {operator: {name: value}}}), **members)


def is_allowed(operation, **members):
    try:
        operation(**members)
    except ClientError as error:
        assert error.response["Error"]["Code"] == "AccessDeniedException", error
        return False
    return True


def encrypts(by, key, **context):
    return is_allowed(encrypted, key=key, by=by, EncryptionContext=context)


@for_each([
    ({"Condition": {"ForAllValues:StringEquals": {"kms:EncryptionContext:tenant": "bob"}}}, "OverlyPermissiveCondition"),
    ({"Effect": "Deny", "Principal": {"AWS": "arn:aws:iam:111122223333:user/u"}}, "arn:aws:iam:111122223333:user/u"),
    ({"Effect": "Deny", "Principal": {"AWS": USER + " "}}, USER + " "),
    ({"Effect": "Deny", "Principal": {"AWS": IAM + "user/U"}}, "user/U"),
    ({"Effect": "Deny", "Principal": {}}, "Principal"),
    ({"Effect": "Deny", "Principal": {"AWS": []}}, "Principal"),
    ({"Effect": "Deny", "Action": "kms:Encript"}, "kms:encript"),
    ({"Effect": "Deny", "Resource": ARN + "alias/example"}, "leave out this key"),
    ({"Condition": {"StringEqual": {"kms:KeySpec": "SYMMETRIC_DEFAULT"}}}, "StringEqual"),
    ({"Effect": "Deny", "Condition": {"StringEquals": {"kms:KeyOrigin": "IMPORTED"}}}, "IMPORTED"),
])
def test_a_rule_that_cannot_work_is_refused_with_its_cause(statement, cause):
    assert cause in refused("MalformedPolicyDocument", new_key, Policy=policy(statement))
    assert cause in refused("MalformedPolicyDocument", kms.put_key_policy, KeyId=new_key(), Policy=policy(statement))


def test_a_user_without_an_access_key_may_be_named():
    key = new_key(Policy=policy({"Principal": {"AWS": IAM + "user/later"}}))
    assert encrypts(client(key=access_key("later", "none")), key)


def test_the_parts_of_an_arn_match_separately():
    key = allowed_if("ArnLike", "kms:EncryptionContext:source", "arn:aws:logs:*:111122223333:*")
    assert encrypts(user, key, source="arn:aws:logs:r:111122223333:log-group:x")
    assert not encrypts(user, key, source="arn:aws:logs:r:999999999999:log-group:111122223333:x")


def test_secure_transport_is_true_over_tls_alone():
    key = new_key(Policy=policy({}, {"Effect": "Deny", "Condition": {"Bool": {"aws:SecureTransport": "false"}}}))
    tls = client("https://" + os.environ["STRONGROOM_KMS_TLS"], credentials, verify=os.environ["STRONGROOM_KMS_CA_FILE"])
    assert encrypts(tls, key)
    assert not encrypts(user, key)


def test_the_source_address_is_the_peers_and_no_headers():
    proxied = client(key=credentials)
    proxied.meta.events.register("before-sign", lambda request, **_: request.headers.add_header("X-Forwarded-For", "192.0.2.7"))
    assert encrypts(proxied, allowed_if("IpAddress", "aws:SourceIp", "127.0.0.0/8"))
    assert not encrypts(proxied, allowed_if("IpAddress", "aws:SourceIp", "192.0.2.0/24"))


def test_aliases_origin_time_and_variables_decide():
    key = allowed_if("StringLike", "kms:RequestAlias", "alias/*")
    assert encrypts(user, new_alias(key)) and not encrypts(user, key)
    key = allowed_if("ForAnyValue:StringLike", "kms:ResourceAliases", "alias/*")
    assert not encrypts(user, key)
    new_alias(key)
    assert encrypts(user, key)
    for operator, name, value, expected in [
        ("StringEquals", "kms:KeyOrigin", "AWS_KMS", True),
        ("StringEquals", "kms:KeyOrigin", "EXTERNAL", False),
        ("DateGreaterThan", "aws:CurrentTime", "2020-01-01T00:00:00Z", True),
        ("DateLessThan", "aws:CurrentTime", "2020-01-01T00:00:00Z", False),
    ]:
        assert encrypts(user, allowed_if(operator, name, value)) == expected, (operator, name, value)
    key = allowed_if("StringEquals", "kms:EncryptionContext:owner", "${aws:username}")
    assert encrypts(user, key, owner="u") and not encrypts(user, key, owner="${aws:username}")


def test_the_algorithm_and_the_deletion_window_decide():
    key = allowed_if("StringEquals", "kms:SigningAlgorithm", "ED25519_SHA_512", "ECC_NIST_EDWARDS25519", "SIGN_VERIFY")
    assert is_allowed(user.sign, KeyId=key, Message=b"text", SigningAlgorithm="ED25519_SHA_512")
    assert not is_allowed(user.sign, KeyId=key, Message=bytes(64), MessageType="DIGEST", SigningAlgorithm="ED25519_PH_SHA_512")
    key = allowed_if("NumericGreaterThanEquals", "kms:ScheduleKeyDeletionPendingWindowInDays", "21")
    assert not is_allowed(user.schedule_key_deletion, KeyId=key, PendingWindowInDays=7)
    assert is_allowed(user.schedule_key_deletion, KeyId=key, PendingWindowInDays=21)


def test_a_grant_ignores_the_case_of_a_contexts_keys_but_not_of_its_values():
    key = new_key()
    grant = {"KeyId": key, "Operations": ["Encrypt"], "Constraints": {"EncryptionContextEquals": {"Dept": "IT"}}}
    assert "user/U" in refused("InvalidArn", kms.create_grant, GranteePrincipal=IAM + "user/U", **grant)
    kms.create_grant(GranteePrincipal=USER, **grant)
    assert encrypts(user, key, dept="IT")
    assert not encrypts(user, key, Dept="it")


def test_the_gateways_crypto_user_can_neither_use_nor_share_a_disabled_key():
    key = new_key("ECC_NIST_P256", "SIGN_VERIFY")
    label, = {it for it in hsm_labels() if key[-36:] in it}
    which = [f"attr.label={label}", "attr.class=private-key"]
    sign = ["crypto", "sign", "ecdsa", "--hash-function", "sha256", "--data", "AAAA", "--key-filter", *which]
    share = ["key", "share", "--username", "crypto_user", "--role", "crypto-user", "--filter", *which]
    cli(*sign)
    for disable in [kms.disable_key, kms.schedule_key_deletion]:
        disable(KeyId=key)
        for words in [sign, share]:
            done = execute("cloudhsm-cli", *words, env={"CLOUDHSM_PIN": os.environ["STRONGROOM_KMS_PIN"]})
            assert done.returncode and "disabled" in done.stdout, done
    kms.cancel_key_deletion(KeyId=key)
    kms.enable_key(KeyId=key)
    cli(*sign)


def test_all_stored_policies_pass_the_check():
    assert owner("check-policies") == []
