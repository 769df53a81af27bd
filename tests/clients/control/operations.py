"""All operations of the model, with their results and declared errors, checked against the
model that boto3 has: members, types, patterns and enums of the replies, and CBOR beside JSON."""

import json
import re
import urllib.error
import urllib.request

import botocore.parsers
import botocore.serialize
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from harness import finish, wait_for
from region import *

raw = {}


def note(response_dict, operation_model, **_):
    raw[operation_model.name] = json.loads(response_dict["body"])


def check(shape, value, path):
    """Checks a value against the model's shape."""
    kind = shape.type_name
    if kind == "structure":
        assert isinstance(value, dict), path
        unknown = set(value) - set(shape.members)
        assert not unknown, f"{path}: not in the model: {unknown}"
        missing = set(shape.required_members) - set(value)
        assert not missing, f"{path}: not sent: {missing}"
        for name, member in value.items():
            check(shape.members[name], member, f"{path}.{name}")
    elif kind == "list":
        assert isinstance(value, list), path
        for item in value:
            check(shape.member, item, path + "[]")
    elif kind == "map":
        assert isinstance(value, dict), path
        for key, item in value.items():
            check(shape.key, key, path)
            check(shape.value, item, path)
    elif kind == "timestamp":
        assert isinstance(value, (int, float)) and not isinstance(value, bool), path
    elif kind == "boolean":
        assert isinstance(value, bool), path
    else:
        assert isinstance(value, str), (path, value)
        limits = shape.metadata
        assert limits.get("min", 0) <= len(value) <= limits.get("max", 10**6), path
        assert value in limits.get("enum", [value]), (path, value)
        # The model writes Unicode classes, which Python's own expressions don't have.
        if "pattern" in limits and "\\p{" not in limits["pattern"]:
            assert re.search(limits["pattern"], value), (path, value)


def call(api, name, **input):
    operation = api.meta.method_to_api_mapping[name]
    output = getattr(api, name)(**input)
    check(api.meta.service_model.operation_model(operation).output_shape, raw[operation], operation)
    assert output["ResponseMetadata"]["RequestId"], name
    return output


def fails(api, code, name, **input):
    operation = api.meta.method_to_api_mapping[name]
    try:
        getattr(api, name)(**input)
    except ClientError as error:
        found = error.response
        assert found["Error"]["Code"] == code, (name, found)
        assert found["Error"]["Message"], name
        assert found["ResponseMetadata"]["HTTPStatusCode"] == 400, found
        declared = {shape.name for shape in api.meta.service_model.operation_model(operation).error_shapes}
        assert code in declared, f"{name} does not declare {code}"
        assert isinstance(error, getattr(api.exceptions, code)), name
        return found["Error"]["Message"]
    raise AssertionError(f"{name} {input} is not refused with {code}")


def by_cbor(api, operation, **input):
    """A call over RPC v2, as SDKs make it."""
    model = api.meta.service_model.operation_model(operation)
    request = botocore.serialize.create_serializer("smithy-rpc-v2-cbor").serialize_to_request(input, model)
    url = f"http://{LISTEN}{request['url_path']}"
    signed = AWSRequest("POST", url, headers=request["headers"], data=request["body"])
    key, secret, _, _ = KEYS["admin"]
    SigV4Auth(Credentials(key, secret), "cloudhsm", REGION).add_auth(signed)
    prepared = signed.prepare()
    sent = urllib.request.Request(url, prepared.body, dict(prepared.headers), method="POST")
    try:
        answer = urllib.request.urlopen(sent)
    except urllib.error.HTTPError as error:
        answer = error
    response = {"body": answer.read(), "headers": dict(answer.headers.items()), "status_code": answer.status}
    response["headers"] = {name.lower(): value for name, value in response["headers"].items()}
    parser = botocore.parsers.create_parser("smithy-rpc-v2-cbor")
    return parser.parse(response, model.output_shape)


write_region_file()
control = Control()
try:
    api, reader, other = client(), client("reader"), client("other")
    for each in (api, reader, other):
        each.meta.events.register("before-parse.cloudhsm-v2", note)
    invalid, absent, tag, denied = (
        "CloudHsmInvalidRequestException", "CloudHsmResourceNotFoundException", "CloudHsmTagException",
        "CloudHsmAccessDeniedException",
    )
    no_cluster, no_backup = "cluster-abcdefghijk", "backup-abcdefghijk"
    arn = f"arn:aws:cloudhsm:{REGION}:111122223333:backup/{no_backup}"
    wanted = {"HsmType": "hsm2m.medium", "SubnetIds": SUBNET_IDS}

    # Each operation's declared errors, in an empty region.
    policy = json.dumps({"Version": "2012-10-17", "Statement": []})
    certificates = {"SignedCert": "AAAA", "TrustAnchor": "AAAA"}
    changing = {
        "create_cluster": wanted,
        "modify_cluster": {"ClusterId": no_cluster, "HsmType": "hsm2m.medium"},
        "delete_cluster": {"ClusterId": no_cluster},
        "initialize_cluster": {"ClusterId": no_cluster, **certificates},
        "create_hsm": {"ClusterId": no_cluster, "AvailabilityZone": ZONES[0]},
        "delete_hsm": {"ClusterId": no_cluster, "HsmId": "hsm-abcdefghijk"},
        "copy_backup_to_region": {"DestinationRegion": "us-east-1", "BackupId": no_backup},
        "delete_backup": {"BackupId": no_backup},
        "restore_backup": {"BackupId": no_backup},
        "modify_backup_attributes": {"BackupId": no_backup, "NeverExpires": True},
        "put_resource_policy": {"ResourceArn": arn, "Policy": policy},
        "delete_resource_policy": {"ResourceArn": arn},
        "tag_resource": {"ResourceId": no_cluster, "TagList": [{"Key": "a", "Value": "b"}]},
        "untag_resource": {"ResourceId": no_cluster, "TagKeyList": ["a"]},
    }
    for name, input in changing.items():
        fails(reader, denied, name, **input)
        if name != "create_cluster":
            fails(api, absent, name, **input)
        if "ClusterId" in input:
            fails(api, invalid, name, **{**input, "ClusterId": "cluster-1"})
        if "BackupId" in input:
            fails(api, invalid, name, **{**input, "BackupId": "backup-1"})
        if "ResourceArn" in input:
            fails(api, invalid, name, **{**input, "ResourceArn": "backup-1"})
        if "ResourceId" in input:
            fails(api, invalid, name, **{**input, "ResourceId": "hsm-abcdefghijk"})
    for name in ("tag_resource", "create_cluster", "copy_backup_to_region"):
        twice = [{"Key": "a", "Value": "b"}, {"Key": "a", "Value": "c"}]
        fails(api, tag, name, **{**changing[name], "TagList": twice})
    fails(api, absent, "create_cluster", **wanted, SourceBackupId=arn)
    fails(api, absent, "get_resource_policy", ResourceArn=arn)
    fails(api, invalid, "get_resource_policy", ResourceArn="backup-1")
    fails(api, absent, "list_tags", ResourceId=no_cluster)
    fails(api, invalid, "list_tags", ResourceId="cluster-1")
    assert call(reader, "describe_backups")["Backups"] == []
    fails(api, invalid, "describe_backups", Filters={"states": ["ASLEEP"]})
    assert call(reader, "describe_clusters")["Clusters"] == []
    fails(api, invalid, "describe_clusters", NextToken="A" * 32)
    fails(api, invalid, "describe_clusters", Filters={"names": ["a"]})
    for change in ({"HsmType": "hsm1.medium"}, {"SubnetIds": ["subnet-00000000"]}, {"Mode": "FIPS"},
                   {"BackupRetentionPolicy": {"Type": "DAYS", "Value": "6"}}, {"NetworkType": "DUALSTACK"}):
        fails(api, invalid, "create_cluster", **{**wanted, **change})
    fails(other, invalid, "create_cluster", **wanted)

    # Success.
    tags = [{"Key": "Name", "Value": "first"}]
    made = call(api, "create_cluster", **wanted, TagList=tags, Mode="NON_FIPS", NetworkType="IPV4",
                BackupRetentionPolicy={"Type": "DAYS", "Value": "30"})["Cluster"]
    cluster = made["ClusterId"]
    assert made["State"] == "CREATE_IN_PROGRESS" and made["Hsms"] == [] and made["TagList"] == tags, made
    assert made["SubnetMapping"] == dict(zip(ZONES, SUBNET_IDS)) and made["VpcId"] == VPC, made
    until_state(api, cluster, "UNINITIALIZED")
    fails(api, invalid, "initialize_cluster", ClusterId=cluster, **certificates)
    fails(other, absent, "delete_cluster", ClusterId=cluster)
    assert call(other, "describe_clusters")["Clusters"] == []
    changed = call(api, "modify_cluster", ClusterId=cluster, BackupRetentionPolicy={"Type": "DAYS", "Value": "9"})
    assert changed["Cluster"]["BackupRetentionPolicy"] == {"Type": "DAYS", "Value": "9"}
    fails(api, invalid, "modify_cluster", ClusterId=cluster, HsmType="hsm1.medium")
    fails(api, invalid, "create_hsm", ClusterId=cluster, AvailabilityZone=ZONES[0], IpAddress="192.0.2.1")
    address = SUBNETS[0].split("/")[0].rsplit(".", 1)
    address = f"{address[0]}.{int(address[1]) + 9}"
    hsm = call(api, "create_hsm", ClusterId=cluster, AvailabilityZone=ZONES[0], IpAddress=address)["Hsm"]
    assert hsm["State"] == "CREATE_IN_PROGRESS" and hsm["EniIp"] == address, hsm
    until_hsms(api, cluster, 1)
    fails(api, invalid, "create_hsm", ClusterId=cluster, AvailabilityZone=ZONES[0], IpAddress=address)
    fails(api, invalid, "delete_cluster", ClusterId=cluster)
    found = call(api, "describe_clusters")["Clusters"][0]
    wrong = owner_signs(found["Certificates"]["ClusterCsr"])
    wrong["SignedCert"] = wrong["TrustAnchor"]
    message = fails(api, invalid, "initialize_cluster", ClusterId=cluster, **wrong)
    assert "key" in message, message
    given = call(api, "initialize_cluster", ClusterId=cluster, **owner_signs(found["Certificates"]["ClusterCsr"]))
    assert given["State"] == "INITIALIZE_IN_PROGRESS", given
    until_state(api, cluster, "INITIALIZED")
    found = call(api, "describe_clusters")["Clusters"][0]
    assert set(found["Certificates"]) == {"ClusterCertificate"}, found

    # Tags, over pages.
    call(api, "tag_resource", ResourceId=cluster, TagList=[{"Key": f"k{n}", "Value": str(n)} for n in range(20)])
    pages = api.get_paginator("list_tags").paginate(ResourceId=cluster, PaginationConfig={"PageSize": 4})
    assert sum(len(page["TagList"]) for page in pages) == 21
    many = [{"Key": f"m{n}", "Value": ""} for n in range(40)]
    fails(api, "CloudHsmResourceLimitExceededException", "tag_resource", ResourceId=cluster, TagList=many)
    call(api, "untag_resource", ResourceId=cluster, TagKeyList=[f"k{n}" for n in range(20)])
    assert call(api, "list_tags", ResourceId=cluster)["TagList"] == tags

    # Pages of clusters, and the quota.
    for _ in range(3):
        until_state(api, call(api, "create_cluster", **wanted)["Cluster"]["ClusterId"], "UNINITIALIZED")
    assert "quota" in fails(api, invalid, "create_cluster", **wanted)
    pages = api.get_paginator("describe_clusters").paginate(PaginationConfig={"PageSize": 1})
    ids = [one["ClusterId"] for page in pages for one in page["Clusters"]]
    assert len(ids) == 4 and len(set(ids)) == 4 and ids[0] == cluster, ids
    filtered = call(api, "describe_clusters", Filters={"states": ["UNINITIALIZED"], "vpcIds": [VPC]})
    assert len(filtered["Clusters"]) == 3

    # The other protocol says the same.
    by_json = api.describe_clusters()
    encoded = by_cbor(api, "DescribeClusters")
    assert encoded["Clusters"] == by_json["Clusters"], encoded
    page = by_cbor(api, "DescribeClusters", MaxResults=3)
    assert len(page["Clusters"]) == 3
    page = by_cbor(api, "DescribeClusters", MaxResults=3, NextToken=page["NextToken"])
    assert len(page["Clusters"]) == 1
    refused = by_cbor(api, "DeleteCluster", ClusterId=no_cluster)
    assert refused["Error"]["Code"] == absent and refused["Error"]["Message"], refused

    # A wrong secret, and another region's signature.
    key, secret, _, _ = KEYS["admin"]
    for changes in ({"aws_secret_access_key": "x" * 40}, {"region_name": "us-east-1"},
                    {"aws_session_token": "token"}, {"aws_access_key_id": "AKIANOBODY0000000000"}):
        arguments = {"endpoint_url": f"http://{LISTEN}", "region_name": REGION, "aws_access_key_id": key,
                     "aws_secret_access_key": secret, **changes}
        try:
            boto3.client("cloudhsmv2", **arguments).describe_clusters()
            raise AssertionError(f"{changes} is not refused")
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
            assert error.response["Error"]["Code"] in ("InvalidSignatureException", "UnrecognizedClientException")

    deleted = call(api, "delete_hsm", ClusterId=cluster, EniId=hsm["EniId"])
    assert deleted["HsmId"] == hsm["HsmId"]
    until_hsms(api, cluster, 0)
    fails(api, absent, "delete_hsm", ClusterId=cluster, EniId=hsm["EniId"])
    fails(api, invalid, "delete_hsm", ClusterId=cluster)
    for cluster in ids:
        gone = call(api, "delete_cluster", ClusterId=cluster)["Cluster"]
        assert gone["State"] == "DELETE_IN_PROGRESS", gone
        wait_for(f"the end of {cluster}", lambda: describe(api, cluster) is None)
    assert hsm_processes() == {}
    control.stop()
finally:
    control.kill()
    end_all()
finish("operations")
