"""Stands in for the nodes: runs the scheduled pods by `runner`, probes them, reports their status, and enforces network policies."""

import base64
import contextlib
import os
import re
import signal
import threading
import time
import traceback
import urllib.request
from pathlib import Path

from containers.runner import GATEWAY, Container, apply_fs_group, new_address, projected_volume, root_volume
from control_plane import api
from harness import run


def matches(selector, resource):
    assert set(selector) <= {"matchLabels"}, selector
    return selector.get("matchLabels", {}).items() <= resource["metadata"].get("labels", {}).items()


class Pod:
    """A pod with one container, after its init containers."""

    def __init__(self, manifest, images):
        self.manifest, self.images, self.address = manifest, images, new_address()
        self.name, self.namespace, self.uid = (manifest["metadata"][key] for key in ["name", "namespace", "uid"])
        self.path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        self.context = manifest["spec"]["securityContext"]
        self.folder = Path("pods", self.uid)
        self.folder.mkdir(parents=True)
        (self.folder / "resolv.conf").write_text(
            f"nameserver {GATEWAY}\nsearch {self.namespace}.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n")
        self.volumes = {volume["name"]: self.volume(volume) for volume in manifest["spec"]["volumes"]}
        for spec in manifest["spec"].get("initContainers", []):
            init = self.start(spec)
            assert init.wait() == 0, init.log()
        [self.spec] = manifest["spec"]["containers"]
        self.container = self.start(self.spec)
        self.is_ready = self.was_ready = self.is_stopping = self.has_ended = False
        self.probed, self.failures = {}, {}
        self.report("Running")

    def read(self, kind, name):
        return api(f"/api/v1/namespaces/{self.namespace}/{kind}/{name}")

    def secret(self, name):
        return {key: base64.b64decode(value) for key, value in self.read("secrets", name)["data"].items()}

    def volume(self, volume):
        path, group = self.folder / volume["name"], self.context.get("fsGroup", 0)
        if source := volume.get("secret"):
            data = self.secret(source["secretName"])
            return projected_volume(path, {it["path"]: data[it["key"]] for it in source["items"]}, group, source["defaultMode"])
        if source := volume.get("configMap"):
            data = self.read("configmaps", source["name"])["data"]
            return projected_volume(path, {key: text.encode() for key, text in data.items()}, group, source["defaultMode"])
        if "projected" in volume:
            self.write_token(volume)
            return path
        if "emptyDir" in volume:
            return root_volume(path, 0o777)
        claim = self.read("persistentvolumeclaims", volume["persistentVolumeClaim"]["claimName"])
        path = api(f"/api/v1/persistentvolumes/{claim['spec']['volumeName']}")["spec"]["hostPath"]["path"]
        # At every mount, as with storage drivers that ignore fsGroupChangePolicy; but not under a running pod.
        if claim["spec"]["accessModes"] == ["ReadWriteOnce"] or os.stat(path).st_gid != group:
            apply_fs_group(path, group)
        return path

    def write_token(self, volume):
        """Requests a token for this pod, and swaps it into the volume by a symbolic link, as a kubelet does."""
        [source] = [it["serviceAccountToken"] for it in volume["projected"]["sources"]]
        request = {"audiences": [source["audience"]], "expirationSeconds": source["expirationSeconds"],
                   "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": self.name, "uid": self.uid}}
        account = self.manifest["spec"]["serviceAccountName"]
        answer = api(f"/api/v1/namespaces/{self.namespace}/serviceaccounts/{account}/token", {"spec": request})
        assert "code" not in answer, answer
        path = self.folder / volume["name"]
        version = path / f"..{time.monotonic_ns()}"
        version.mkdir(parents=True)
        for folder in [path, version]:
            folder.chmod(0o755)
        file = version / source["path"]
        file.touch(0o600)
        file.write_text(answer["status"]["token"])
        os.chown(file, self.context["runAsUser"], 0)
        (path / "..data_tmp").symlink_to(version.name)
        (path / "..data_tmp").replace(path / "..data")
        if not (path / file.name).exists():
            (path / file.name).symlink_to(f"..data/{file.name}")

    def renew_tokens(self):
        """A kubelet does this after 80 % of a token's life, which is 8 minutes at least."""
        for volume in self.manifest["spec"]["volumes"]:
            if "projected" in volume:
                self.write_token(volume)

    def variable(self, variable):
        source = variable.get("valueFrom", {})
        if secret := source.get("secretKeyRef"):
            return self.secret(secret["name"])[secret["key"]].decode()
        if field := source.get("fieldRef", {}).get("fieldPath"):
            label = re.fullmatch(r"metadata\.labels\['(.*)'\]", field)
            return self.manifest["metadata"]["labels"].get(label[1], "") if label else {"status.podIP": self.address}[field]
        return variable["value"]

    def start(self, spec):
        env = {key: value.decode() for it in spec.get("envFrom", []) for key, value in self.secret(it["secretRef"]["name"]).items()}
        env |= {variable["name"]: self.variable(variable) for variable in spec.get("env", [])}
        expand = lambda words: [re.sub(r"\$\((\w+)\)", lambda it: env.get(it[1], it[0]), word) for word in words]
        mounts = lambda read_only: {it["mountPath"]: self.volumes[it["name"]] for it in spec["volumeMounts"]
                                    if it.get("readOnly", False) == read_only}
        image, files = self.images[spec["image"].split("/")[-1].split(":")[0]]
        return Container(image, *expand(spec.get("args", [])), command=expand(spec["command"]), env=env, address=self.address,
                         mounts=mounts(False), read_only={**files, **mounts(True), "/etc/resolv.conf": self.folder / "resolv.conf"},
                         user=f"{self.context['runAsUser']}:{self.context['runAsGroup']}",
                         groups=[self.context[key] for key in ["fsGroup"] if key in self.context])

    def passes(self, kind):
        """Runs a probe once."""
        probe = self.spec[kind]
        [port] = [it["containerPort"] for it in self.spec["ports"] if it["name"] == probe["httpGet"]["port"]]
        try:
            urllib.request.urlopen(f"http://{self.address}:{port}{probe['httpGet']['path']}", timeout=probe["timeoutSeconds"]).close()
        except OSError:
            return False
        return True

    def probe(self, kind, before):
        """Runs a probe if it is due, and returns its verdict."""
        if kind not in self.spec:
            return True
        if time.monotonic() < self.probed.get(kind, 0) + self.spec[kind]["periodSeconds"]:
            return before
        self.probed[kind] = time.monotonic()
        self.failures[kind] = 0 if self.passes(kind) else self.failures.get(kind, 0) + 1
        return self.failures[kind] == 0 or (before and self.failures[kind] < self.spec[kind]["failureThreshold"])

    def report(self, phase):
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        ready = {"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}
        status = {"phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": [ready]}
        answer = api(f"{self.path}/status", {"status": status}, "PATCH")
        assert "code" not in answer, answer

    def sync(self, is_deleted):
        if self.has_ended:
            return
        if self.container.process.poll() is not None:
            code, self.is_ready = self.container.wait(), False
            may_end = self.is_stopping or self.manifest["spec"]["restartPolicy"] == "Never"
            assert may_end and code == 0, (self.name, code, self.container.log())
            self.has_ended = True
        elif is_deleted and not self.is_stopping:
            self.is_stopping, self.is_ready = True, False
            os.kill(self.container.pid, signal.SIGTERM)
        elif not is_deleted:
            assert self.probe("livenessProbe", True), f"{self.name} fails its liveness probe"
            if self.probe("readinessProbe", self.is_ready) != self.is_ready:
                self.is_ready, self.was_ready = not self.is_ready, True
                self.report("Running")


class Kubelet:
    """`images` is {last part of an image's name: (Image, more read-only mounts)}. Pods named in `held` are not started."""

    def __init__(self, images):
        self.images, self.pods, self.held = images, {}, set()
        # The fewest ready servers since the test last set it.
        self.fewest_ready = 0
        # Hold it while the API server or a container is down.
        self.paused = threading.Lock()
        threading.Thread(target=self.work, daemon=True).start()

    def ready(self):
        return {name for name, pod in self.pods.copy().items() if pod.is_ready and pod.spec["name"] == "server"}

    @contextlib.contextmanager
    def killed(self, name):
        """Kills all processes of a pod's container, and restarts it after the block."""
        with self.paused:
            pod = self.pods[name]
            pod.container.stop(signal.SIGKILL)
            pod.is_ready = False
            pod.report("Running")
            yield
            pod.container = pod.start(pod.spec)
            self.enforce_policies()

    def work(self):
        try:
            while True:
                with self.paused:
                    self.sync()
                time.sleep(0.2)
        except Exception:
            # The script may be waiting for Helm, which would only time out.
            traceback.print_exc()
            os._exit(1)

    def sync(self):
        for manifest in api("/api/v1/pods")["items"]:
            metadata = manifest["metadata"]
            name, is_deleted = metadata["name"], "deletionTimestamp" in metadata
            if pod := self.pods.get(name):
                pod.sync(is_deleted)
            elif "nodeName" in manifest["spec"] and not is_deleted and name not in self.held:
                self.pods[name] = Pod(manifest, self.images)
                self.enforce_policies()
            if is_deleted and (not pod or pod.has_ended):
                self.pods.pop(name, None)
                gone = {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}}
                api(f"/api/v1/namespaces/{metadata['namespace']}/pods/{name}", gone, "DELETE")
        self.fewest_ready = min(self.fewest_ready, len(self.ready()))

    def enforce_policies(self):
        namespaces = {it["metadata"]["name"]: it for it in api("/api/v1/namespaces")["items"]}
        running = [pod for pod in self.pods.values() if not pod.has_ended]

        def is_peer(peer, pod, own_namespace):
            selector = peer.get("namespaceSelector", {"matchLabels": {"kubernetes.io/metadata.name": own_namespace}})
            return matches(selector, namespaces[pod.namespace]) and matches(peer.get("podSelector", {}), pod.manifest)

        def chain(policy, direction, peers, field):
            yield "ct state established,related accept; iifname lo accept; oifname lo accept"
            for rule in policy["spec"][direction]:
                named = [pod.address for pod in running for peer in rule.get(peers, []) if is_peer(peer, pod, policy["metadata"]["namespace"])]
                for address in named if peers in rule else ["0.0.0.0/0"]:
                    for port in [f"{it['protocol'].lower()} dport {it['port']}" for it in rule.get("ports", [])] or [""]:
                        yield f"ip {field} {address} {port} accept"

        for policy in api("/apis/networking.k8s.io/v1/networkpolicies")["items"]:
            ingress, egress = "; ".join(chain(policy, "ingress", "from", "saddr")), "; ".join(chain(policy, "egress", "to", "daddr"))
            # A pod's node always reaches it.
            rules = f"""flush ruleset; table ip network_policy {{
                chain inbound {{ type filter hook input priority 0; policy drop; ip saddr {GATEWAY} accept; {ingress}; }}
                chain outbound {{ type filter hook output priority 0; policy drop; {egress}; }}
            }}"""
            for pod in running:
                if is_peer({"podSelector": policy["spec"]["podSelector"]}, pod, policy["metadata"]["namespace"]):
                    run("nsenter", f"--net=/run/netns/{pod.container.network}", "/usr/sbin/nft", "-f", "-", input=rules)
