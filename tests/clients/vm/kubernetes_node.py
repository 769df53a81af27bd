"""The Helm chart on a real kubelet and containerd, by docs/manual/operate/kubernetes.md: three servers, `init`, and the example.

The guest is the only node, and the control plane runs on this machine. Environment, beside that of control_plane.py:
IMAGE (the archive of `cargo xtask dist --image`), and a PATH with `strongroom`, the kubelet and CoreDNS.
"""

import base64
import hashlib
import json
import os
import re
import shutil
import sys
from pathlib import Path

import debian
import messages
from containers.runner import GATEWAY, REPOSITORY
from guest import ADDRESS, TIMEOUT_SECONDS, Guest, Root, progress, systemd_root, wait_for_guest
from harness import finish, run, shell, wait_for
from manual import pages

# Not as the package `kubernetes`, which the system's Python may have.
sys.path.append(str(REPOSITORY / "tests/clients/kubernetes"))
import control_plane  # noqa: E402
from control_plane import api, create, pods  # noqa: E402

PRINTED = [it for block in pages.blocks(pages.part("kubernetes")) for it in pages.commands(block)]
# containerd's name for images that were imported without a registry.
REGISTRY = "docker.io/library"
LIBGCC = "/lib/x86_64-linux-gnu/libgcc_s.so.1"
PODS_NETWORK = "10.99.0.0/24"
SERVERS = [f"strongroom-{number}" for number in range(3)]
# One small node, and no S3.
VALUES = "spread.nodes=preferred,resources.requests.cpu=100m,resources.requests.memory=256Mi,backup.s3.url="
CONTAINERD = f"""version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{REGISTRY}/pause:latest"
cni.bin_dir = "/usr/lib/cni"
containerd.runtimes.runc.runtime_type = "io.containerd.runc.v2"
containerd.runtimes.runc.options.SystemdCgroup = true
"""
NETWORK = {"cniVersion": "0.4.0", "name": "pods", "type": "bridge", "isDefaultGateway": True,
           "ipam": {"type": "host-local", "subnet": PODS_NETWORK}}
KUBELET = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "cgroupDriver": "systemd",
           "clusterDNS": [GATEWAY], "clusterDomain": "cluster.local", "runtimeRequestTimeout": "10m",
           "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
           # They only cost time here.
           "localStorageCapacityIsolation": False, "makeIPTablesUtilChains": False}


def manual(words, more=""):
    """Types the page's commands that have these words."""
    commands = [it for it in PRINTED if re.search(words, it)]
    assert commands, words
    return shell("\n".join(commands).replace("REGISTRY", REGISTRY) + f" {more}")


def image_archive(name, entry_point, programs=()):
    """An image of BusyBox and these programs, as `docker save` writes it."""
    root, archive = Root(name), Root(f"{name}-archive")
    root.add_busybox()
    for program in programs:
        root.add_program(shutil.which(program), f"/bin/{program}")
    # Our module needs it, and pkcs11-tool does not.
    root.add_program(LIBGCC, LIBGCC)
    run("tar", "-C", root.path, "-cf", archive.path / "layer.tar", ".")
    digest = hashlib.sha256((archive.path / "layer.tar").read_bytes()).hexdigest()
    archive.write("config.json", json.dumps({"architecture": "amd64", "os": "linux", "config": {"Entrypoint": entry_point, "Env": ["PATH=/bin"]},
                                             "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]}}))
    archive.write("manifest.json", json.dumps([{"Config": "config.json", "RepoTags": [f"{name}:latest"], "Layers": ["layer.tar"]}]))
    run("tar", "-C", archive.path, "-cf", f"{name}.tar", *os.listdir(archive.path))
    return f"{name}.tar"


def start_node(kernel, system):
    root = systemd_root(system)
    root.copy(shutil.which("kubelet"), "/usr/bin/kubelet")
    for file in ["kubeconfig", "certificates/apiserver.crt"]:
        root.write(f"/etc/kubernetes/{file}", Path(file).read_text().replace("localhost", GATEWAY))
    root.write("/etc/kubernetes/kubelet.json", json.dumps(KUBELET))
    root.write("/etc/containerd/config.toml", CONTAINERD)
    root.write("/etc/cni/net.d/pods.conf", json.dumps(NETWORK))
    for archive in [os.environ["IMAGE"], image_archive("pause", ["sleep", "1000000"]), image_archive("application", ["sh"], ["pkcs11-tool"])]:
        root.copy(archive, f"/images/{Path(archive).name}")
    guest = Guest(kernel, root, modules=["overlay", "bridge", "veth"], options=["-smp", "2"])
    shell(f"ip route add {PODS_NETWORK} via {ADDRESS}")
    guest.wait_for("systemctl is-active containerd")
    guest.run(f"""for image in /images/*; do ctr -n k8s.io image import $image; done
        mkdir -p {" ".join(f"/volumes/{name}" for name in SERVERS)}
        systemd-run --unit=kubelet kubelet --config=/etc/kubernetes/kubelet.json --kubeconfig=/etc/kubernetes/kubeconfig \\
            --node-ip={ADDRESS} --housekeeping-interval=60s""")
    status = lambda: api("/api/v1/nodes/guest")["status"]
    is_ready = lambda: isinstance(found := status(), dict) and has_condition(found, "Ready")
    wait_for_guest("the node is ready", is_ready)
    progress("the node is ready: kubelet {kubeletVersion}, {containerRuntimeVersion}".format(**status()["nodeInfo"]))


def has_condition(status, kind):
    return any((it["type"], it["status"]) == (kind, "True") for it in status.get("conditions", []))


def wait_until_servers_are_ready():
    def are_ready():
        found = pods("hsm")
        restarted = [it for pod in found.values() for it in pod["status"].get("containerStatuses", []) if it["restartCount"]]
        assert not restarted, restarted
        return [name for name, pod in found.items() if has_condition(pod["status"], "Ready")] == SERVERS
    wait_for_guest("all servers are ready", are_ready)


def install_chart():
    on_the_node = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["guest"]}]}]}
    for name in SERVERS:
        create({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
                "spec": {"capacity": {"storage": "30Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": f"/volumes/{name}"},
                         "nodeAffinity": {"required": on_the_node}}})
    manual("namespace hsm|generic seal")
    manual("helm install", f"--set {VALUES} --timeout {TIMEOUT_SECONDS}s")
    progress("three pods run")


def initialise():
    notes = run("helm", "get", "notes", "strongroom", "-n", "hsm")
    *preparation, init = pages.commands("\n".join(line for line in notes.splitlines() if line.startswith("  ")))
    with open("port-forward.log", "w") as log:
        shell("\n".join(preparation), stdout=log, stderr=log)
    wait_for("the ports are forwarded", lambda: run("ss", "-Hltn").count(":2226 ") == len(SERVERS))
    output = shell(f"{init} --passphrase-file passphrase --admin-password-file admin-password --user-password-file user-password")
    assert messages.SIGNATURE_VERIFIED in output, output
    wait_until_servers_are_ready()
    progress("`init` has signed")
    manual("laptop.json|configure-cli|generate-asymmetric-pair")
    shell("STRONGROOM_CONFIG=laptop.json CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=crypto_user:$(cat user-password) "
          "cloudhsm-cli key generate-file --encoding pem --filter attr.label=signer-public --path signer.pem")
    manual("^export|jwks.json|--username crypto_user")


def replace_a_pod():
    """It gets a new address, and the kubelet mounts its volume again."""
    run("kubectl", "-n", "hsm", "delete", "pod", SERVERS[0])
    wait_until_servers_are_ready()
    progress("a deleted pod is back")


def application_signs():
    manual("namespace apps|apps create")
    # An image without a tag would be pulled.
    example = (REPOSITORY / "deploy/helm/application.yaml").read_text().replace("REGISTRY", REGISTRY)
    run("kubectl", "-n", "apps", "apply", "-f", "-", input=example.replace("/application\n", "/application\n      imagePullPolicy: Never\n"))
    phase = lambda: pods("apps")["signer"]["status"]["phase"]
    wait_for_guest("the application ends", lambda: phase() in ["Succeeded", "Failed"])
    log = run("kubectl", "-n", "apps", "logs", "signer", "--all-containers")
    assert phase() == "Succeeded", log
    encoded = [line for line in log.splitlines() if re.fullmatch("[A-Za-z0-9+/=]+", line)]
    Path("signature").write_bytes(base64.b64decode("".join(encoded)))
    run("openssl", "dgst", "-sha256", "-verify", "signer.pem", "-signature", "signature", input="hello")
    progress("the example application has signed")


kernel, system = debian.Kernel("bookworm"), debian.system("bookworm", "containerd", "runc", "containernetworking-plugins", "iptables")
control_plane.start(node_zones=[])
control_plane.start_dns()
Path("deploy").symlink_to(REPOSITORY / "deploy")
for file in ["passphrase", "admin-password", "user-password"]:
    Path(file).write_text(f"the-test's-{file}\n")
start_node(kernel, system)
install_chart()
initialise()
replace_a_pod()
application_signs()
finish("kubernetes_node")
