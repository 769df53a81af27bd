"""Kubernetes' real control plane, in the script's own namespaces. Needs root.

Environment: WORK_DIR, and a PATH with Kubernetes' programs, etcd and Helm.
"""

import json
import os
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

from containers.runner import GATEWAY, REPOSITORY, isolate
from harness import execute, run, wait_for

CHART = REPOSITORY / "deploy/helm/strongroom"
API = "https://localhost:6443"
TOKEN = secrets.token_hex(16)
CONTROLLERS = "statefulset,endpointslice,disruption,serviceaccount,persistentvolume-binder,pvc-protection,garbagecollector,root-ca-cert-publisher"
# Most are in one zone, so that chance does not spread the pods.
NODE_ZONES = ["a", "a", "a", "a", "a", "b", "c"]


def assert_fails(words, *command):
    ran = execute(*command)
    assert ran.returncode != 0 and words in ran.stderr, (words, command, ran.stdout[-500:], ran.stderr)


def daemon(*command):
    with open(f"{Path(command[0]).name}.log", "wb") as log:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def api(path, body=None, method=None):
    """Calls the API server. An error's answer is returned too: it has a `code`."""
    kind = "merge-patch+json" if method == "PATCH" else "json"
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": f"application/{kind}"}
    request = urllib.request.Request(API + path, body and json.dumps(body).encode(), headers, method=method)
    try:
        return json.load(urllib.request.urlopen(request, context=ssl.create_default_context(cafile="certificates/apiserver.crt")))
    except urllib.error.HTTPError as error:
        return json.load(error)


def create(*objects):
    run("kubectl", "create", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def pods(namespace):
    return {pod["metadata"]["name"]: pod for pod in api(f"/api/v1/namespaces/{namespace}/pods")["items"]}


def is_up():
    try:
        urllib.request.urlopen(f"{API}/readyz", context=ssl.create_default_context(cafile="certificates/apiserver.crt")).close()
        return "code" not in api("/api/v1/namespaces/default")
    except OSError:
        return False


class ApiServer:
    def __init__(self):
        self.process, self.keys = None, []

    def start_with_new_key(self):
        """Starts or restarts it. It signs tokens with a new key, and publishes that and the previous one."""
        self.keys.append(f"accounts-{len(self.keys)}.pem")
        run("openssl", "genrsa", "-out", self.keys[-1], "2048")
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = daemon(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir=certificates", "--token-auth-file=tokens.csv",
            f"--advertise-address={GATEWAY}", "--endpoint-reconciler-type=none", "--kubelet-preferred-address-types=InternalIP",
            "--service-cluster-ip-range=10.96.0.0/16", "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
            f"--service-account-signing-key-file={self.keys[-1]}", *(f"--service-account-key-file={key}" for key in self.keys[-2:]),
            "--authorization-mode=RBAC", "--disable-admission-plugins=TaintNodesByCondition",
            "--feature-gates=PodTopologyLabelsAdmission=true")
        wait_for("the API server is ready", is_up, pause=0.3)


API_SERVER = ApiServer()


def start(node_zones=NODE_ZONES):
    """Starts it, with a node without a kubelet for each of `node_zones`. Real nodes reach it at GATEWAY."""
    isolate()
    os.chdir(os.environ["WORK_DIR"])
    for name in [name for name in os.environ if name.startswith(("AWS_", "HELM_", "KUBE", "XDG_"))]:
        del os.environ[name]
    os.environ.update(HOME=os.getcwd(), KUBECONFIG=os.path.abspath("kubeconfig"))
    Path("tokens.csv").write_text(f"{TOKEN},admin,1,system:masters\n")
    Path("kubeconfig").touch(0o600)
    Path("kubeconfig").write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": API, "certificate-authority": "certificates/apiserver.crt"}}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
    daemon("etcd", "--data-dir=/run/etcd")
    API_SERVER.start_with_new_key()
    alone = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
    daemon("kube-controller-manager", *alone, f"--controllers={CONTROLLERS}", "--root-ca-file=certificates/apiserver.crt")
    daemon("kube-scheduler", *alone)
    room = {"cpu": "4", "memory": "8Gi", "pods": "20"}
    for number, zone in enumerate(node_zones):
        labels = {"kubernetes.io/hostname": f"node-{number}", "topology.kubernetes.io/zone": zone}
        node = api("/api/v1/nodes", {"metadata": {"name": f"node-{number}", "labels": labels}, "status": {"capacity": room}})
        assert "code" not in node, node


def start_dns():
    Path("Corefile").write_text(f""".:53 {{
        bind {GATEWAY}
        kubernetes cluster.local {{
            kubeconfig {os.environ["KUBECONFIG"]} test
        }}
        cache 30
    }}""")
    daemon("coredns")


def add_volume(name, path, mode="ReadWriteOnce"):
    create({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
            "spec": {"capacity": {"storage": "30Gi"}, "accessModes": [mode], "hostPath": {"path": str(path)}}})
