"""The image as a region for CI: its ports from outside, its options, and an `fsGroup` volume."""

import json
import ssl
from pathlib import Path

import boto3
import botocore.exceptions
from common import (GROUP, TEST_CREDENTIALS, assert_closed_to_group, assert_reaps, assert_refused, assert_stops, cli, http_status, image,
                    inside, make_key)
from harness import IS_FULL, finish, strongroom, wait_for
from runner import Container, apply_fs_group, root_volume, volume


def aws(container, service, port, secret=None):
    env = json.loads(inside(container, "env", "--json"))
    return boto3.client(service, env["AWS_REGION"], endpoint_url=f"http://{container.address}:{port}",
                        aws_access_key_id=env["AWS_ACCESS_KEY_ID"], aws_secret_access_key=secret or env["AWS_SECRET_ACCESS_KEY"])


def assert_needs_its_key(call):
    try:
        call()
    except botocore.exceptions.ClientError as error:
        assert "Signature" in error.response["Error"]["Code"], error
    else:
        raise AssertionError("a wrong secret was accepted")


def assert_published(container, console="127.0.0.1:8554"):
    """Every port answers from outside, and only to whom it should."""
    at = container.address
    assert aws(container, "cloudhsmv2", 8550).describe_clusters()["Clusters"]
    assert aws(container, "kms", 8551).encrypt(KeyId="alias/example", Plaintext=b"x")["CiphertextBlob"]
    assert_needs_its_key(aws(container, "cloudhsmv2", 8550, "wrong").describe_clusters)
    assert_needs_its_key(aws(container, "kms", 8551, "wrong").list_keys)
    tls = ssl.create_default_context(cafile=data / "kms/tls.crt")
    tls.check_hostname = False
    assert http_status(f"https://{at}:8552/ping", tls) == http_status(f"http://{at}:8553/metrics") == 200
    token = (data / "control/metrics-token").read_text().strip()
    assert http_status(f"http://{at}:8550/metrics") in [401, 403]
    assert http_status(f"http://{at}:8550/metrics", Authorization=f"Bearer {token}") == 200
    link = inside(container, "console").strip()
    assert link.startswith(f"http://{console}/sign-in?"), link
    assert http_status(link.replace(console, f"{at}:8554"), Host=console) == 200
    assert http_status(f"http://{at}:8554/", Host=console) == 401
    assert http_status(link.replace(console, f"{at}:8554")) == 421


def configure(container):
    config = Path(f"{container.address}.json").resolve()
    strongroom("configure-pkcs11", "-a", container.address, "--hsm-ca-cert", data / "customerCA.crt", env={"STRONGROOM_CONFIG": config})
    return config


def start(*arguments, **options):
    apply_fs_group(data, GROUP)
    container = Container(image, *arguments, mounts={"/region": data}, user="1234:1234", groups=[GROUP], **options)
    return container.wait_until_healthy()


def hsm_count(container):
    return len(json.loads(inside(container, "status", "--json"))["hsms"])


# Without arguments, as another user than the image's.
data = root_volume("data")
region = start(env=TEST_CREDENTIALS)
assert "trusting all processes of that group" in region.log() and hsm_count(region) == 1
assert {f"{port}/tcp" for port in [2223, 5696, *range(8550, 8556)]} <= set(image.config["ExposedPorts"])
assert_published(region)
make_key(configure(region), "kept")
assert (data / "lib/libstrongroom_pkcs11.so").is_file(), "released lines copy it"
assert_reaps(region)

# The API's own clusters find addresses beside an HSM that listens on all.
api = aws(region, "cloudhsmv2", 8550)
[own] = api.describe_clusters()["Clusters"]
zone, subnet = min(own["SubnetMapping"].items())
made = api.create_cluster(HsmType="hsm2m.medium", Mode="NON_FIPS", SubnetIds=[subnet])["Cluster"]["ClusterId"]
show = lambda: api.describe_clusters(Filters={"clusterIds": [made]})["Clusters"][0]
wait_for("the cluster is made", lambda: show()["State"] == "UNINITIALIZED")
api.create_hsm(ClusterId=made, AvailabilityZone=zone)
wait_for("its HSM runs", lambda: show()["Hsms"][0]["State"] == "ACTIVE")

# The services stay reachable when `upgrade` restarts them.
inside(region, "upgrade")
assert_published(region)
assert_stops(region)

# Kubernetes has opened every file to the group. Three HSMs share the container's address.
region = start("--hsms", "3", "--kmip", env={"STRONGROOM_CONSOLE_URL": "http://hsm.example:18554"})
assert_closed_to_group(data)
assert hsm_count(region) == 3
assert_published(region, console="hsm.example:18554")
assert http_status(f"http://{region.address}:8555/ping") == 200
assert "BEGIN CERTIFICATE" in ssl.get_server_certificate((region.address, 5696))
config = configure(region)
inside(region, "zeroise", json.loads(inside(region, "status", "--json"))["hsms"][2]["hsm-id"])
make_key(config, "without-one")
for _ in range(3):
    assert "kept" in cli(config, "key", "list")
assert region.stop() == 1, "it reports the HSM that has failed"

if IS_FULL:
    data = volume("shrinking")
    for arguments, count in [(["--hsms", "2", "--witness"], 3), ([], 3), (["--hsms", "1"], 1), ([], 1)]:
        region = Container(image, *arguments, mounts={"/region": data}, env=TEST_CREDENTIALS).wait_until_healthy()
        assert hsm_count(region) == count and "example" in cli(configure(region), "key", "list")
        assert_stops(region)

# The entry point of 0.2.0, given by hand, publishes only the HSM.
data = volume("released")
released = ["up", "--foreground", "--hsms", "1", "--address", "0.0.0.0"]
region = Container(image, *released, command=["strongroom"], mounts={"/region": data}, env=TEST_CREDENTIALS).wait_until_healthy()
assert "example" in cli(configure(region), "key", "list")
assert "0.0.0.0:855" not in region.log() and "127.0.0.1:8551" in region.log()
assert_stops(region)

# Any command runs, with its own exit code.
assert_refused(Container(image, "status"), "/region")
assert_refused(Container(image, "--console-url", "hsm.example"), "invalid URL")
assert_refused(Container(image, "--port-offset", "60000", mounts={"/region": data}), "too large")
client = root_volume("client", 0o777)
assert Container(image, "install-client", "/client", mounts={"/client": client}).wait() == 0
for name in ["libstrongroom_pkcs11.so", "cloudhsm.so"]:
    assert (client / name).read_bytes().startswith(b"\x7fELF") and (client / name).stat().st_mode & 0o777 == 0o644
finish("region")
