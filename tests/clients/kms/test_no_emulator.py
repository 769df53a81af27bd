"""A region that is no emulator, made with `up --region eu-west-3 --account 444455556666`."""

from harness import failure, strongroom, wait_for
from support import *

OWN = "arn:aws:kms:eu-west-3:444455556666:"


def test_both_apis_have_the_chosen_region_and_account():
    assert described(EXAMPLE)["Arn"].startswith(OWN)
    assert boto3.client("sts").get_caller_identity()["Account"] == "444455556666"
    api = boto3.client("cloudhsmv2")
    hsm, = wait_for("the API lists the HSM", lambda: [hsm for cluster in api.describe_clusters()["Clusters"] for hsm in cluster["Hsms"]])
    assert hsm["AvailabilityZone"] == "eu-west-3a" and hsm["SubnetId"]


def test_up_changes_nothing_that_was_fixed_when_the_region_was_made():
    before = (REGION_DIR / "region.json").read_text()
    Path("seed.yaml").write_text("Keys: []")
    assert "needs a new region" in failure("up", "--kms-emulator", "--hsms", 2)
    assert "needs a new region" in failure("up", env={"STRONGROOM_KMS_EMULATOR": "1"})
    assert "only for a KMS emulator" in failure("up", "--kms-seed", "seed.yaml")
    assert "--region eu-west-3, which cannot be changed" in failure("up", "--region", "us-east-1")
    assert "--account 444455556666, which cannot be changed" in failure("up", "--account", "000000000000")
    assert (REGION_DIR / "region.json").read_text() == before and not problems("kms-emulator")
    for options, fault in [(["--region", "Paris"], "invalid --region"), (["--account", "12"], "12 digits"),
                           (["--kms-emulator", "--kms-seed", "absent.yaml"], "absent.yaml")]:
        assert fault in failure("up", "--dir", "never", "--address", HOST, "--port-offset", 200, *options)
        assert not Path("never").exists()


def test_no_variable_or_edited_file_makes_a_gateway_an_emulator():
    with gateway(env={"STRONGROOM_KMS_EMULATOR": "1"}) as process:
        refused("UnrecognizedClient", client(process.url, {"AccessKeyId": "test", "SecretAccessKey": "test"}).list_keys)
    file = REGION_DIR / "region.json"
    before = file.read_text()
    try:
        file.write_text(json.dumps({**json.loads(before), "kms_emulator": True}))
        assert "cannot become one" in failure("kms", "--dir", REGION_DIR, "--listen", free_address())
    finally:
        file.write_text(before)


def test_the_gateway_refuses_all_that_an_emulator_takes():
    refused("InvalidSignature", client(key={"AccessKeyId": os.environ["AWS_ACCESS_KEY_ID"], "SecretAccessKey": "test"}).list_keys)
    assert "region is 'eu-west-3'" in refused("InvalidSignature", client(region_name="us-east-1").list_keys)
    assert send(ENDPOINT, b"{}", {"X-Amz-Target": "TrentService.ListKeys"})[0] == 403
    assert send(ENDPOINT, b"Action=GetCallerIdentity", {"Content-Type": "application/x-www-form-urlencoded"})[0] == 403
    assert "InvalidAction" in send(ENDPOINT, b"Action=AssumeRole", {"Content-Type": "application/x-www-form-urlencoded"})[1]
    material = b64(os.urandom(32))
    tags = [{"TagKey": "_custom_key_material_", "TagValue": material}]
    assert "--kms-emulator" in refused("Tag", new_key, Tags=tags)
    assert "--kms-emulator" in refused("Tag", kms.tag_resource, KeyId=described(EXAMPLE)["Arn"], Tags=tags)
    logged = str(events(REGION_DIR / "kms/events"))
    assert "TagException" in logged and material not in logged


def test_an_access_key_takes_a_chosen_id_and_secret():
    create = ["kms", "access-key", "create", "--user", "ci", "--rights", "use", "--id"]
    secret, variable = b64(os.urandom(30)), "STRONGROOM_KMS_SECRET_ACCESS_KEY"
    Path("secret").write_text(f"\ufeff{secret}\r\n")
    outputs = [strongroom(*create, "AKIAFROMAFILE0000000", "--secret-file", "secret"), strongroom(*create, "AKIAFROMAVARIABLE000", env={variable: secret})]
    for output in outputs:
        assert secret not in output
        encrypted(EXAMPLE, by=client(key={**json.loads(output), "SecretAccessKey": secret}))
    assert "already exists" in failure(*create, "AKIAFROMAFILE0000000")
    assert "16 to 128" in failure(*create, "test")
    for weak in ["test", ""]:
        assert "32 to 128" in failure(*create, "AKIAWITHAWEAKSECRET0", env={variable: weak})
