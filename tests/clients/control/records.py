"""The region's history, asked by AWS's CLI and boto3: events in CloudTrail, with their files and digests, the HSMs'
audit logs in CloudWatch Logs, and their metrics in CloudWatch."""

import glob
import gzip
import re
import sys
import urllib.error
import urllib.parse
import urllib.request

import botocore.parsers
import botocore.serialize
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

import bucket
import time
from harness import execute, finish, wait_for
from region import *

AWS = os.path.join(os.path.dirname(sys.executable), "aws")
TRAIL = os.path.join(DIR, "region/control/trail")
ACCOUNT = KEYS["admin"][3]


def aws(*words, user="admin", fails=False):
    """Runs the CLI against this region. Returns its output, or its error if it should fail."""
    key, secret, _, _ = KEYS[user]
    endpoint = f"http://{LISTEN}"
    services = ["CLOUDHSM_V2", "CLOUDTRAIL", "CLOUDWATCH", "CLOUDWATCH_LOGS"]
    environment = {
        **{f"AWS_ENDPOINT_URL_{service}": endpoint for service in services},
        "AWS_ENDPOINT_URL_S3": S3, "AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_DEFAULT_REGION": REGION, "AWS_PAGER": "", "AWS_MAX_ATTEMPTS": "1",
    }
    ran = execute(AWS, *words, env=environment)
    assert (ran.returncode != 0) == fails, (words, ran.returncode, ran.stdout, ran.stderr)
    return ran.stdout + ran.stderr if fails else ran.stdout


def told(*words, **options):
    return json.loads(aws(*words, "--output", "json", **options))


def service(name, user="admin"):
    key, secret, _, _ = KEYS[user]
    return boto3.client(name, endpoint_url=f"http://{LISTEN}", region_name=REGION,
                        aws_access_key_id=key, aws_secret_access_key=secret,
                        config=Config(retries={"total_max_attempts": 1}))


def events(key=None, value=None, user="admin"):
    """LookupEvents' results, with their records parsed."""
    attributes = [{"AttributeKey": key, "AttributeValue": value}] if key else []
    found = service("cloudtrail", user).lookup_events(LookupAttributes=attributes)["Events"]
    return [{**event, "Record": json.loads(event["CloudTrailEvent"])} for event in found]


def trail():
    # Calls that were accepted, refused by a policy, and refused for what they ask.
    made = told("cloudhsmv2", "create-cluster", "--hsm-type", "hsm2m.medium",
                "--subnet-ids", *SUBNET_IDS)["Cluster"]["ClusterId"]
    aws("cloudhsmv2", "delete-cluster", "--cluster-id", made, user="reader", fails=True)
    aws("cloudhsmv2", "create-hsm", "--cluster-id", made, "--availability-zone", "us-east-1a", fails=True)
    KEYS["mallory"] = (KEYS["admin"][0], "m" * 40, None, None)
    assert "Signature" in aws("cloudhsmv2", "delete-cluster", "--cluster-id", made, user="mallory", fails=True)

    words = ["--lookup-attributes", "AttributeKey=EventName,AttributeValue=CreateCluster"]
    listed, = told("cloudtrail", "lookup-events", *words)["Events"]
    created, = events("EventName", "CreateCluster")
    assert listed["CloudTrailEvent"] == created["CloudTrailEvent"], listed
    record = created["Record"]
    assert created["Username"] == "admin" and created["ReadOnly"] == "false", created
    assert {"ResourceType": "AWS::CloudHSM::Cluster", "ResourceName": made} in created["Resources"]
    assert record["requestParameters"] == {"hsmType": "hsm2m.medium", "subnetIds": SUBNET_IDS}, record
    assert record["responseElements"]["cluster"]["state"] == "CREATE_IN_PROGRESS", record
    assert record["userAgent"].startswith("aws-cli") and record["sourceIPAddress"].startswith("127."), record
    denied = {event["Record"]["errorCode"]: event for event in events("EventName", "DeleteCluster")}
    assert denied["CloudHsmAccessDeniedException"]["Username"] == "reader"
    assert "Username" not in denied["InvalidSignatureException"], denied
    refused, = events("EventName", "CreateHsm")
    assert refused["Record"]["errorCode"] == "CloudHsmInvalidRequestException", refused
    assert {event["EventName"] for event in events("ResourceName", made)} >= {"CreateCluster", "CreateHsm"}
    assert events("EventId", created["EventId"]) == [created]
    assert all(event["EventName"].startswith(("Describe", "Lookup")) for event in events("ReadOnly", "true"))
    assert events(user="other") == [], "another account's are not shown"

    # Pages neither repeat an event nor leave one out.
    api = service("cloudtrail")
    end = int(time.time()) - 1
    pages = list(api.get_paginator("lookup_events").paginate(EndTime=end, PaginationConfig={"PageSize": 1}))
    paged = [event["EventId"] for page in pages for event in page["Events"]]
    assert paged == [event["EventId"] for event in api.lookup_events(EndTime=end)["Events"]] and paged
    # Both bounds include the event's own time.
    newest = events()[0]
    at = newest["Record"]["eventTime"]
    assert newest["EventId"] in [event["EventId"] for event in api.lookup_events(StartTime=at, EndTime=at)["Events"]]
    both = [{"AttributeKey": "EventName", "AttributeValue": "x"}] * 2
    for code, wrong in {
        "InvalidLookupAttributesException": {"LookupAttributes": both},
        "InvalidTimeRangeException": {"StartTime": 2_000_000_000, "EndTime": 1_000_000_000},
        "InvalidNextTokenException": {"NextToken": "x"},
    }.items():
        try:
            api.lookup_events(**wrong)
            raise AssertionError(wrong)
        except ClientError as error:
            assert error.response["Error"]["Code"] == code, error
            assert isinstance(error, getattr(api.exceptions, code)), error
    return made


def activated(api, cluster):
    """The cluster with an HSM, an owner and users."""
    until_state(api, cluster, "UNINITIALIZED")
    api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[0])
    hsms = until_hsms(api, cluster, 1)
    api.initialize_cluster(ClusterId=cluster, **owner_signs(describe(api, cluster)["Certificates"]["ClusterCsr"]))
    until_state(api, cluster, "INITIALIZED")
    activate(hsms)
    make_key("one")
    return hsms[0]


def hsm_users(cluster):
    """Changes to HSM users are events too, marked as not from the API."""
    alice = lambda event: event["Record"]["serviceEventDetails"]["targetUser"]["name"] == "alice"
    created = wait_for("the event of a user", lambda: list(filter(alice, events("EventName", "CreateUser"))))
    assert len(created) == 1, created
    record = created[0]["Record"]
    assert record["eventType"] == "AwsServiceEvent" and "Username" not in created[0], created
    assert record["serviceEventDetails"]["user"] == {"name": "admin", "type": "CN_CRYPTO_OFFICER"}, record
    assert record["serviceEventDetails"]["clusterId"] == cluster, record


def logs(cluster, hsm):
    group, stream = f"/aws/cloudhsm/{cluster}", hsm["HsmId"]
    api = service("logs")
    wait_for("the group", lambda: api.describe_log_groups()["logGroups"])
    wait_for("the last record", lambda: api.filter_log_events(logGroupName=group, filterPattern="CN_GENERATE_KEY")["events"])
    found, = told("logs", "describe-log-groups", "--log-group-name-prefix", "/aws/cloudhsm")["logGroups"]
    assert found["logGroupName"] == group and found["storedBytes"] > 0, found
    assert service("logs", "other").describe_log_groups()["logGroups"] == []
    found, = told("logs", "describe-log-streams", "--log-group-name", group, "--order-by", "LastEventTime")["logStreams"]
    assert found["logStreamName"] == stream and found["firstEventTimestamp"] <= found["lastEventTimestamp"], found

    # The whole stream, in AWS's form, numbered without a gap.
    named = ["--log-group-name", group, "--log-stream-name", stream]
    whole = told("logs", "get-log-events", *named, "--start-from-head")
    texts = [event["message"] for event in whole["events"]]
    numbers = [int(re.search("^Sequence No : (0x[0-9a-f]+)$", text, re.M)[1], 16) for text in texts]
    assert numbers == list(range(len(texts))), numbers
    user = next(text for text in texts if "User Name : alice\n" in text)
    assert re.fullmatch(
        r"Time: \d\d/\d\d/\d\d \d\d:\d\d:\d\d\.\d{6}, usecs:\d{16}\nSequence No : 0x[0-9a-f]+\n"
        r"Reboot counter : 0x1\nCommand Type\(hex\) : CN_MGMT_CMD \(0x0\)\nOpcode : CN_CREATE_USER \(0x3\)\n"
        r"Session Handle : 0x[0-9a-f]+\nResponse : 0:HSM Return: SUCCESS\n"
        r"Log type : MGMT_USER_DETAILS_LOG \(2\)\nUser Name : alice\nUser Type : CN_CRYPTO_USER \(1\)", user), user

    # From both ends, in pages; the end's token leads on to later events.
    names = {"logGroupName": group, "logStreamName": stream}
    for head, token in [(True, "nextForwardToken"), (False, "nextBackwardToken")]:
        page, paged = api.get_log_events(**names, limit=4, startFromHead=head), []
        while page["events"]:
            part = [event["message"] for event in page["events"]]
            paged = paged + part if head else part + paged
            page = api.get_log_events(**names, limit=4, nextToken=page[token])
        # More may have come since.
        assert paged[:len(texts)] == texts, (head, len(paged), len(texts))
    end, page = None, whole
    while end != page["nextForwardToken"]:
        end = page["nextForwardToken"]
        page = api.get_log_events(**names, nextToken=end)
    assert page["events"] == [], page
    make_key("two")
    wait_for("what comes", lambda: api.get_log_events(**names, nextToken=end)["events"])

    # A stranger's text forges no line.
    run_tool("cloudhsm-cli", "key", "list", pin="x\nOpcode\x1b[2J\u202e:wrong-password")
    forged, = wait_for("the login", lambda: api.filter_log_events(logGroupName=group, filterPattern="u000a")["events"])
    assert "User Name : x\\u000aOpcode\\u001b[2J\\u202e\n".lower() in forged["message"].lower(), forged

    # The end is inclusive for filter-log-events, and exclusive for get-log-events.
    at = whole["events"][0]["timestamp"]
    assert api.filter_log_events(logGroupName=group, startTime=at, endTime=at)["events"]
    assert not api.filter_log_events(logGroupName=group, endTime=at - 1)["events"]
    assert not api.get_log_events(**names, startTime=at, endTime=at)["events"]
    assert api.get_log_events(**names, startTime=at, endTime=at + 1)["events"]

    # Filtered, in pages.
    def generated():
        pages = api.get_paginator("filter_log_events").paginate(
            logGroupName=group, filterPattern="CN_GENERATE_KEY SUCCESS", PaginationConfig={"PageSize": 1})
        return [event["logStreamName"] for page in pages for event in page["events"]]
    wait_for("both keys", lambda: generated() == [stream, stream])
    words = ["--filter-pattern", '"User Name : alice" CN_CREATE_USER', "--query", "length(events)"]
    assert aws("logs", "filter-log-events", "--log-group-name", group, *words).strip() == "1"
    assert "ResourceNotFoundException" in aws("logs", "get-log-events", "--log-group-name", "no", "--log-stream-name", "no", fails=True)
    assert "InvalidParameterException" in aws("logs", "filter-log-events", "--log-group-name", group, "--filter-pattern", "[a", fails=True)


def spoken(protocol, operation, **input):
    """A call to CloudWatch in a protocol that today's boto3 does not use."""
    model = service("cloudwatch").meta.service_model.operation_model(operation)
    request = botocore.serialize.create_serializer(protocol).serialize_to_request(input, model)
    body = request["body"]
    body = urllib.parse.urlencode(body).encode() if isinstance(body, dict) else body
    signed = AWSRequest("POST", f"http://{LISTEN}{request['url_path']}", headers=request["headers"], data=body)
    SigV4Auth(Credentials(*KEYS["admin"][:2]), "monitoring", REGION).add_auth(signed)
    prepared = signed.prepare()
    sent = urllib.request.Request(prepared.url, prepared.body, dict(prepared.headers), method="POST")
    try:
        answer = urllib.request.urlopen(sent)
    except urllib.error.HTTPError as error:
        answer = error
    headers = {name.lower(): value for name, value in answer.headers.items()}
    response = {"body": answer.read(), "headers": headers, "status_code": answer.status}
    return botocore.parsers.create_parser(protocol).parse(response, model.output_shape)


def metrics(cluster, hsm):
    api = service("cloudwatch")
    wait_for("the first minute", lambda: api.list_metrics(Namespace="AWS/CloudHSM")["Metrics"])
    listed = told("cloudwatch", "list-metrics", "--metric-name", "HsmUnhealthy")["Metrics"]
    by_cluster = {"Name": "ClusterId", "Value": cluster}
    assert [metric["Dimensions"] for metric in listed] == [[by_cluster], [by_cluster, {"Name": "HsmId", "Value": hsm["HsmId"]}]]
    assert service("cloudwatch", "other").list_metrics()["Metrics"] == []

    span = {"StartTime": int(time.time()) - 900, "EndTime": int(time.time()) + 900}
    words = ["--start-time", str(span["StartTime"]), "--end-time", str(span["EndTime"])]

    def points(name, *statistics):
        asked = {"Namespace": "AWS/CloudHSM", "MetricName": name, "Dimensions": [by_cluster], "Period": 1800}
        found = api.get_metric_statistics(**asked, **span, Statistics=statistics)
        assert found["Label"] == name, found
        return found["Datapoints"]

    # Listing keys is work, which is counted, timed and takes the processor.
    wait_for("work", lambda: keys() and any(point["Sum"] > 0 for point in points("HsmOperations", "Sum")))
    latency, = told("cloudwatch", "get-metric-statistics", "--namespace", "AWS/CloudHSM", "--metric-name",
                    "HsmOperationLatency", "--dimensions", f"Name=ClusterId,Value={cluster}", "--period", "1800", *words,
                    "--statistics", "Average", "Maximum", "--extended-statistics", "p50")["Datapoints"]
    assert 0 < latency["ExtendedStatistics"]["p50"] <= latency["Maximum"] and latency["Unit"] == "Microseconds", latency
    assert points("HsmUnhealthy", "Maximum")[0]["Maximum"] == 0
    wait_for("both keys", lambda: points("HsmKeysTokenOccupied", "Maximum")[0]["Maximum"] == 2)
    assert points("HsmTemperature", "Maximum") == []

    metric = {"Namespace": "AWS/CloudHSM", "MetricName": "HsmUsersAvailable", "Dimensions": [by_cluster]}
    query = [{"Id": "users", "MetricStat": {"Metric": metric, "Period": 1800, "Stat": "Minimum"}}]
    data = told("cloudwatch", "get-metric-data", "--metric-data-queries", json.dumps(query), *words)["MetricDataResults"]
    # All but the admin, the appliance user and alice.
    assert data[0]["Values"] == [1021.0] and data[0]["StatusCode"] == "Complete", data

    # Older and other SDKs use other protocols, and get the same result.
    asked = {**metric, **span, "Period": 1800, "Statistics": ["Minimum"]}
    for protocol in ["query", "smithy-rpc-v2-cbor", "json"]:
        said = spoken(protocol, "GetMetricStatistics", **asked)
        assert said["Datapoints"][0]["Minimum"] == 1021.0, (protocol, said)
        said = spoken(protocol, "GetMetricStatistics", **{**asked, "Period": 7})
        assert said["Error"]["Code"] == "InvalidParameterValue", (protocol, said)
    try:
        api.get_metric_statistics(**{**asked, "EndTime": 0})
        raise AssertionError("it ends before it starts")
    except ClientError as error:
        assert error.response["Error"]["Code"] == "InvalidParameterValue", error

    token = open(os.path.join(DIR, "region/control/metrics-token")).read()
    scrape = urllib.request.Request(f"http://{LISTEN}/metrics", headers={"Authorization": f"Bearer {token}"})
    text = urllib.request.urlopen(scrape).read().decode()
    assert f'strongroom_hsm_up{{cluster_id="{cluster}",hsm_id="{hsm["HsmId"]}"}} 1\n' in text, text


def delivered():
    """The ids of all events in the delivered files."""
    files = glob.glob(f"{TRAIL}/AWSLogs/{ACCOUNT}/CloudTrail/{REGION}/*/*/*/*.json.gz")
    return [record["eventID"] for file in files for record in json.load(gzip.open(file))["Records"]]


def validated(fails=False):
    arn = f"arn:aws:cloudtrail:{REGION}:{ACCOUNT}:trail/strongroom"
    return aws("cloudtrail", "validate-logs", "--verbose", "--trail-arn", arn,
               "--start-time", "2026-01-01T00:00:00Z", fails=fails)


S3 = bucket.serve(TRAIL)
write_region_file()
control = Control()
try:
    cluster = trail()
    hsm = activated(client(), cluster)
    hsm_users(cluster)
    logs(cluster, hsm)
    metrics(cluster, hsm)

    # A control plane that stops delivers and signs; one that is killed leaves it to the next.
    control.stop()
    assert delivered()
    control = Control()
    aws("cloudhsmv2", "list-tags", "--resource-id", cluster)
    control.kill()
    control = Control("CreateHsm:accepted")
    try:
        client().create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[1])
    except Exception as lost:
        assert "onnection" in str(lost), lost
    control.has_ended()
    control = Control()
    cut_short = events("EventName", "CreateHsm")[0]
    assert "ended during this call" in cut_short["Record"]["errorMessage"], cut_short
    control.stop()
    control = Control()
    ids = delivered()
    assert len(ids) == len(set(ids)) and cut_short["EventId"] in ids
    assert {event["EventId"] for event in events("ReadOnly", "false")} <= set(ids)

    # AWS's own check of the files, before and after somebody has changed one.
    said = validated()
    assert "INVALID" not in said and int(re.search(r"(\d+)/\1 digest files valid", said)[1]) >= 2, said
    # One that a digest names: a file that came in the second of the last digest waits for the next one.
    signed = os.path.join(TRAIL, re.search(r"Log file\ts3://[^/]+/(\S+)\tvalid", said)[1])
    text = gzip.open(signed).read()
    with gzip.open(signed, "wb") as changed:
        changed.write(text + b" ")
    assert "hash value doesn't match" in validated(fails=True)
    control.stop()
finally:
    control.kill()
    end_all()
finish("records")
