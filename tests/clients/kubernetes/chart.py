"""The Helm chart against the API server: what it refuses, what Pod Security admits, and what an upgrade keeps. No pod runs."""

import base64
import json
import os
import re
from pathlib import Path

import control_plane
from control_plane import CHART, REPOSITORY, api, assert_fails, create, pods
from harness import finish, run, wait_for

IMAGE = ["--set", "image.repository=registry.example:5000/strongroom"]
EVERYTHING = {
    "image": {"digest": "sha256:" + "0" * 64, "pullSecrets": ["registry"]}, "replicas": 5, "clusterDomain": "example.internal",
    "storage": {"size": "1Ti", "className": "fast"}, "token": {"existingSecret": "ours"},
    "seal": {"existingSecret": "seal", "kmsKey": "alias/hsm,credentials=role", "previousKmsKey": "alias/old,region=eu-west-2"},
    "backup": {"s3": {"url": "s3://bucket/a", "region": "eu-west-1", "endpoint": "https://s3.example", "existingSecret": "aws"}},
    "kms": {"enabled": True, "serviceType": "LoadBalancer", "serviceAnnotations": {"a": "1"}},
    "kmip": {"enabled": True},
    "networkPolicy": {"clients": [], "monitoring": [], "owners": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]},
    "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}}, "spread": {"nodes": "preferred", "zones": "required"},
    "updateStrategy": "OnDelete", "resources": {"limits": {"memory": "2Gi"}}, "serviceAccount": {"annotations": {"a": "1"}},
    "podSecurityContext": {"runAsUser": 1000660000, "runAsGroup": None, "fsGroup": None},
    "env": [{"name": "STRONGROOM_LOG_FORMAT", "value": "json"}], "podAnnotations": {"a": "1"}, "podLabels": {"a": "1"},
    "nodeSelector": {"a": "1"}, "tolerations": [{"operator": "Exists"}], "priorityClassName": "system-cluster-critical",
}
MISTAKES = {
    "replica=5": "replica", "replicas=2": "replicas", "replicas=29": "replicas", "backup.every=6": "every", "backup.keep=1": "keep",
    "backup.s3.url=bucket/prefix": "url", "backup.s3.bucket=b": "bucket", "seal.passphrase=secret": "passphrase",
    "storage.size=30": "size", "image.repository=registry.example/strongroom:1": "repository", "kms.enabled=yes": "enabled",
    "kmip.serviceType=Headless": "serviceType", "seal.kmsKey=kms:alias/hsm": "kmsKey",
    "podSecurityContext.runAsUser=0": "runAsUser", "networkPolicy.clients[0].podSelector.app=a": "app",
    "networkPolicy.extraEgress[0].port=443": "port",
    "image.repository=": "push Strongroom's image", "backup.s3.region=eu-west-1": "set backup.s3.url",
    "backup.s3.url=s3://bucket,backup.existingClaim=backups": "choose one",
}


def restricted_namespace(name):
    create({"apiVersion": "v1", "kind": "Namespace",
            "metadata": {"name": name, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
    wait_for("it has a service account", lambda: "code" not in api(f"/api/v1/namespaces/{name}/serviceaccounts/default"))


def token(namespace):
    return base64.b64decode(api(f"/api/v1/namespaces/{namespace}/secrets/prod-strongroom-token")["data"]["token"])


control_plane.start()

version = os.environ["VERSION"]
assert re.findall(r"^(?:version|appVersion): (.*)", (CHART / "Chart.yaml").read_text(), re.M) == [version, version]
assert f"strongroom:{version}\n" in (CHART.parent / "application.yaml").read_text()
manual = (REPOSITORY / "docs/manual/operate/kubernetes.md").read_text()
for value in json.loads((CHART / "values.schema.json").read_text())["required"]:
    assert f"`{value}" in manual, f"the manual lacks {value}"
run("helm", "lint", "--strict", CHART, *IMAGE)
# `helm upgrade --reuse-values` from an older chart lacks this value.
run("helm", "template", "prod", CHART, *IMAGE, "--set", "networkPolicy.extraEgress=null")
for value in ["backup.s3.url=s3://bucket", "seal.kmsKey=alias/hsm", "seal.previousKmsKey=alias/hsm", "seal.existingSecret=seal"]:
    rendered = run("helm", "template", "prod", CHART, *IMAGE, "--set", value, "--show-only", "templates/networkpolicy.yaml")
    assert ("- {}" in rendered) == ("existingSecret" not in value), f"wrong egress with {value}"
for mistake, words in MISTAKES.items():
    assert_fails(words, "helm", "template", "prod", CHART, *IMAGE, "--set", mistake)
assert_fails("choose a release name", "helm", "template", "a" * 42, CHART, *IMAGE)

for namespace in ["plain", "other", "everything"]:
    restricted_namespace(namespace)
assert_fails("violates PodSecurity", "kubectl", "-n", "plain", "run", "careless", "--image=any")
run("kubectl", "-n", "plain", "create", "serviceaccount", "signer")
run("kubectl", "-n", "plain", "create", "--dry-run=server", "-f", CHART.parent / "application.yaml")

for namespace in ["plain", "other"]:
    run("helm", "install", "prod", CHART, "-n", namespace, *IMAGE)
wait_for("all pods are admitted, though none is ready", lambda: len(pods("plain")) == 3)
first = token("plain")
assert len(first) >= 40 and first != token("other")
run("helm", "upgrade", "prod", CHART, "-n", "plain", *IMAGE, "--set", "image.tag=next,backup.existingClaim=backups")
assert token("plain") == first
wait_for("the roll-out begins", lambda: any(pod["spec"]["containers"][0]["image"].endswith(":next") for pod in pods("plain").values()))
run("helm", "rollback", "prod", "-n", "plain")
assert token("plain") == first
run("helm", "uninstall", "prod", "-n", "plain")
assert len(api("/api/v1/namespaces/plain/persistentvolumeclaims")["items"]) == 3

# Only the name of the Prometheus Operator's resource, without its schema.
create({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "servicemonitors.monitoring.coreos.com"},
        "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": "ServiceMonitor", "plural": "servicemonitors"},
                 "versions": [{"name": "v1", "served": True, "storage": True, "schema": {
                     "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}})
run("kubectl", "wait", "--for=condition=Established", "crd/servicemonitors.monitoring.coreos.com")
Path("everything.json").write_text(json.dumps(EVERYTHING))
longest = "a" * 41
notes = run("helm", "install", longest, CHART, "-n", "everything", *IMAGE, "-f", "everything.json")
assert f"{longest}-strongroom-4.{longest}-strongroom.everything.svc.example.internal=127.0.0.14" in notes, notes
assert f"\n- AWS_ENDPOINT_URL_STS=https://{longest}-strongroom-kms.everything.svc:8552\n" in notes, notes
assert "get secret ours" in notes and "WARNING" not in notes, notes
wait_for("all pods are admitted", lambda: len(pods("everything")) == 5)
context = pods("everything").popitem()[1]["spec"]["securityContext"]
assert context["runAsUser"] == 1000660000 and "fsGroup" not in context, context
[policy] = api("/apis/networking.k8s.io/v1/namespaces/everything/networkpolicies")["items"]
assert [bool(rule.get("from")) for rule in policy["spec"]["ingress"]] == [True, True], "a rule without callers admits everybody"
[openshift_dns] = [rule for rule in policy["spec"]["egress"] if "openshift-dns" in json.dumps(rule.get("to"))]
assert {(port["protocol"], port["port"]) for port in openshift_dns["ports"]} == {("UDP", 5353), ("TCP", 5353)}
[monitor] = api("/apis/monitoring.coreos.com/v1/namespaces/everything/servicemonitors")["items"]
selector = ",".join(f"{key}={value}" for key, value in monitor["spec"]["selector"]["matchLabels"].items())
[scraped] = api(f"/api/v1/namespaces/everything/services?labelSelector={selector}")["items"]
assert {endpoint["port"] for endpoint in monitor["spec"]["endpoints"]} < {port["name"] for port in scraped["spec"]["ports"]}
finish("chart")
