"""Other accounts, restores, and the days that pass while no gateway runs."""

import time

from control import forms
from harness import attempt, failure, run, strongroom, wait_for
from support import *

DAY = 86400


def test_a_gateway_that_cannot_start_names_the_cure():
    assert "kms init" in failure("kms", env={"STRONGROOM_KMS_PIN": os.environ["CLOUDHSM_PIN"]})
    assert "--allow-plain-http" in failure("kms", "--listen", "192.0.2.1:1")
    assert "alias/kubernetes" in failure("kms", "--kubernetes", f"unix://{os.getcwd()}/s")
    assert "never change" in failure("kms", "init", "--region", "eu-west-1")
    assert "does not fit" in failure("kms", "--listen-tls", free_address(), "--certificate", REGION_DIR / "kms/tls.crt",
                                     "--private-key", REGION_DIR / "customerCA.key")


def test_the_pin_and_the_certificate_are_read_as_people_save_them():
    texts = {name: (REGION_DIR / "kms" / name).read_text() for name in ["tls.crt", "tls.key"]}
    saved = {name: forms.text(text) for name, text in {**texts, "strongroom-kms-pin": os.environ["STRONGROOM_KMS_PIN"] + "\n"}.items()}
    for form in saved["strongroom-kms-pin"]:
        for name in saved:
            Path(name).write_bytes(saved[name][form])
        address = free_address()
        with gateway("--listen-tls", address, "--certificate", "tls.crt", "--private-key", "tls.key",
                     env={"CREDENTIALS_DIRECTORY": ".", "STRONGROOM_KMS_PIN": ""}):
            assert encrypted(EXAMPLE, by=client(f"https://{address}", verify=os.environ["STRONGROOM_KMS_CA_FILE"]))


def test_each_crypto_user_is_an_account_and_a_changed_password_locks_nobody_out():
    admin = {"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": "admin:" + json.loads((REGION_DIR / "dev-credentials").read_text())["admin"]["password"]}
    user = ["--username", "kmsuser", "--role", "crypto-user", "--password"]
    run("cloudhsm-cli", "user", "create", *user, "first-password", env=admin)
    env = {"STRONGROOM_KMS_PIN": "kmsuser:first-password"}
    owner("init", env=env)
    with gateway(env=env) as process:
        other = client(process.url, access_key("admin", "full", env=env))
        refused("UnrecognizedClient", client(process.url).list_keys)
        assert other.list_keys()["Keys"] == []
        refused("InvalidCiphertext", decrypted, blob=encrypted(EXAMPLE), by=other)
        run("cloudhsm-cli", "user", "change-password", *user, "second-password", env=admin)
        wait_for("the gateway notices the new password", lambda: "no longer takes this PIN" in process.log.read_text())
        assert "restart it" in refused("DependencyTimeout", other.list_keys)
        wait_for("the gateway is not ready", lambda: send(process.url + "/ping", method="GET")[0] == 503)
        assert "password" in send(process.url + "/ping", method="GET")[1]
    assert attempt("kms", env=env).returncode == 77
    assert owner("access-key", "list", env={"STRONGROOM_KMS_PIN": "kmsuser:second-password"})


def test_a_backup_restored_on_another_cluster_opens_yesterdays_ciphertexts():
    tags = [{"TagKey": f"{number:0128}", "TagValue": "v" * 256} for number in range(50)]
    key = new_key(Tags=tags, Description="d" * 8192, Policy=kms.get_key_policy(KeyId=new_key())["Policy"].ljust(32768))
    alias, old = new_alias(key), encrypted(key)
    kms.rotate_key_on_demand(KeyId=key)
    new = encrypted(key)
    env = restored_clone(strongroom("backup", "create").strip())
    kms.disable_key(KeyId=key)
    with gateway(env=env) as process:
        assert [decrypted(blob, by=client(process.url), KeyId=alias) for blob in [old, new]] == [b"secret"] * 2


@own_environment()
def test_the_leader_rotates_expires_and_deletes_while_no_gateway_runs():
    rotating, paused, ending, expiring = new_key(), new_key(), new_key(), new_key(Origin="EXTERNAL")
    for key in [rotating, paused]:
        kms.enable_key_rotation(KeyId=key, RotationPeriodInDays=90)
    kms.disable_key(KeyId=paused)
    material = wrapped(expiring, os.urandom(32))
    kms.import_key_material(**material, ValidTo=time.time() + DAY)
    old, alias = encrypted(rotating), new_alias(ending)
    kms.schedule_key_deletion(KeyId=ending)
    kms.delete_alias(AliasName=EXAMPLE)
    withdrawn = new_key(Origin="EXTERNAL")
    bring(withdrawn, os.urandom(32))
    strongroom("audit", "export", "--archive", "archive")
    kms.delete_imported_key_material(KeyId=withdrawn)
    strongroom("down")

    os.environ.update(LD_PRELOAD=clock_library(), CLOCK_SECONDS=str(91 * DAY))
    shift_boto3(91)
    try:
        strongroom("up", "--no-kms")
        assert f"KMS API on {ENDPOINT}: stopped" in strongroom("status", "--ready")
        count = lambda labels: [sum(key[-36:] in label for label in labels) for key in [rotating, paused, ending, expiring]]
        # To the HSM, three months switched off look like a wrong clock.
        wait_for("one key is rotated and the destructions are held", lambda: count(hsm_labels())[:3] == [2, 1, 1] and problems("destruction-held"))
        assert count(hsm_labels())[3]
        strongroom("confirm-clock")
        wait_for("both keys are destroyed", lambda: count(hsm_labels()) == [2, 1, 0, 0])
        strongroom("up")
        assert [it["RotationType"] for it in kms.list_key_rotations(KeyId=rotating)["Rotations"]] == ["AUTOMATIC"]
        assert decrypted(old) == decrypted(encrypted(rotating)) == b"secret"
        assert described(expiring)["KeyState"] == "PendingImport"
        refused("ExpiredImportToken", kms.import_key_material, **material, ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE")
        refused("NotFound", described, key=ending)
        assert not {alias, EXAMPLE} & {it["AliasName"] for it in kms.list_aliases()["Aliases"]}

        # The report names each key that ended, whether by the schedule or by a caller.
        strongroom("audit", "export", "--archive", "archive")
        sections = {it["id"]: it["rows"] for it in json.loads(strongroom("report", "archive", "--json"))["sections"]}
        destroyed = [(row["by"], it) for row in sections["changes"] for it in row["about"] if it.startswith("destroyed ")]
        ended_by = [[by for by, it in destroyed if f"(kms:{key[-36:]})" in it] for key in [rotating, ending, expiring, withdrawn]]
        assert ended_by == [[], ["(HSM or operator)"], ["(HSM or operator)"], ["kms_gateway"]], destroyed
        assert [it["age_in_days"] for it in sections["ages"] if rotating[-36:] in it["label"]] == [91, 0]
    finally:
        strongroom("down")
