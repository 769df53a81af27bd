"""All 18 operations and each declared error, through AWS's CLI."""

from aws import run_aws
from harness import finish, wait_for
from region import *

WEST = "us-west-2"
INTERNAL, SERVICE, LIMIT = (
    "CloudHsmInternalFailureException", "CloudHsmServiceException", "CloudHsmResourceLimitExceededException")
DENIED, INVALID, ABSENT, TAG = (
    "CloudHsmAccessDeniedException", "CloudHsmInvalidRequestException", "CloudHsmResourceNotFoundException",
    "CloudHsmTagException")
done = set()


def aws(line):
    status, output, words = run_aws(f"cloudhsmv2 {line}")
    assert status == 0, (line, words)
    done.add(line.split()[0])
    return json.loads(output) if output else {}


def refused(code, line, user="admin"):
    status, _, words = run_aws(f"cloudhsmv2 {line}", user)
    operation = "".join(word.capitalize() for word in line.split()[0].split("-"))
    expected = f"An error occurred ({code}) when calling the {operation} operation"
    assert status in (254, 255) and expected in words, (line, status, words)


write_region_file(
    backups={"fleet": os.path.join(DIR, "fleet"), "regions": [{"name": WEST, "folder": os.path.join(DIR, "west")}]},
    hosts=[{"name": "this", "hsms_max": 1}])
control = Control()
try:
    api = client()
    made = aws(f"create-cluster --hsm-type hsm2m.medium --subnet-ids {' '.join(SUBNET_IDS)} --tag-list Key=a,Value=b")
    cluster = made["Cluster"]["ClusterId"]
    until_state(api, cluster, "UNINITIALIZED")
    aws(f"create-hsm --cluster-id {cluster} --availability-zone {ZONES[0]}")
    hsm, = until_hsms(api, cluster, 1)
    request = aws(f"describe-clusters --filters clusterIds={cluster}")["Clusters"][0]["Certificates"]["ClusterCsr"]
    owner_signs(request)
    certificates = f"--signed-cert file://{DIR}/cluster.crt --trust-anchor file://{DIR}/customerCA.crt"
    aws(f"initialize-cluster --cluster-id {cluster} {certificates}")
    until_state(api, cluster, "INITIALIZED")
    activate([hsm])
    until_state(api, cluster, "ACTIVE")
    until_backups(api, cluster, 1)
    backup, = aws(f"describe-backups --filters clusterIds={cluster}")["Backups"]
    backup, arn = backup["BackupId"], backup["BackupArn"]
    with open(os.path.join(DIR, "policy.json"), "w") as out:
        json.dump({"Version": "2012-10-17", "Statement": {
            "Effect": "Allow", "Principal": {"AWS": "444455556666"}, "Action": "cloudhsm:DescribeBackups",
            "Resource": arn}}, out)

    # Each operation that names a resource: with an existing one, without permission, and with a missing one.
    lines = {
        "modify-cluster": f"--cluster-id {cluster} --backup-retention-policy Type=DAYS,Value=9",
        "tag-resource": f"--resource-id {cluster} --tag-list Key=c,Value=d",
        "list-tags": f"--resource-id {cluster}",
        "untag-resource": f"--resource-id {cluster} --tag-key-list c",
        "copy-backup-to-region": f"--destination-region {WEST} --backup-id {backup}",
        "modify-backup-attributes": f"--backup-id {backup} --never-expires",
        "put-resource-policy": f"--resource-arn {arn} --policy file://{DIR}/policy.json",
        "get-resource-policy": f"--resource-arn {arn}",
        "delete-resource-policy": f"--resource-arn {arn}",
        "delete-backup": f"--backup-id {backup}",
        "restore-backup": f"--backup-id {backup}",
        "delete-hsm": f"--cluster-id {cluster} --hsm-id {hsm['HsmId']}",
        "delete-cluster": f"--cluster-id {cluster}",
        "initialize-cluster": f"--cluster-id {cluster} {certificates}",
        "create-hsm": f"--cluster-id {cluster} --availability-zone {ZONES[1]}",
    }
    changing = [name for name in lines if not name.startswith(("list", "get"))]
    for name in changing:
        refused(DENIED, f"{name} {lines[name]}", "reader")
    for name, options in lines.items():
        stranger = options.replace(cluster, "cluster-abcdefghijk").replace(backup, "backup-abcdefghijk")
        refused(ABSENT, f"{name} {stranger}")
        refused(INVALID, f"{name} {options.replace(cluster, 'cluster-1').replace(backup, 'backup-1')}")
    for name in ("clusters", "backups"):
        refused(INVALID, f"describe-{name} --filters states=ASLEEP")
    refused(SERVICE, f"create-hsm {lines['create-hsm']}")
    refused(TAG, f"tag-resource --resource-id {cluster} --tag-list Key=a,Value=1 Key=a,Value=2")
    many = " ".join(f"Key=m{n},Value=v" for n in range(50))
    refused(LIMIT, f"tag-resource --resource-id {cluster} --tag-list {many}")

    # The region's state is damaged for a moment: nothing is done, and it says so.
    in_state("ALTER TABLE clusters RENAME TO clusters_away; ALTER TABLE backups RENAME TO backups_away")
    for name in ("describe-clusters", "describe-backups", *lines):
        refused(INTERNAL, f"{name} {lines.get(name, '')}")
    in_state("ALTER TABLE clusters_away RENAME TO clusters; ALTER TABLE backups_away RENAME TO backups")

    for name, options in lines.items():
        if name == "delete-cluster":
            until_hsms(api, cluster, 0)
        if name not in done:
            aws(f"{name} {options}")
    wait_for("its end", lambda: describe(api, cluster) is None)
    operations = {name.replace("_", "-") for name in api.meta.method_to_api_mapping}
    assert done == operations and len(done) == 18, operations - done
    control.stop()
finally:
    control.kill()
    end_all()
finish("cli")
