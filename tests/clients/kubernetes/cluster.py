"""Runs the commands of docs/manual/operate/kubernetes.md and of the chart's notes, with pods that `kubelet` starts.

Environment, beside that of control_plane.py: STRONGROOM, S3 (moto's server), and CoreDNS on the PATH.
"""

import base64
import json
import os
import re
import socket
import sys
import sysconfig
import time
from pathlib import Path

import boto3
import control_plane
import laptop
from containers.runner import GATEWAY, Image, root_volume, set_names
from control_plane import API_SERVER, CHART, REPOSITORY, add_volume, api, assert_fails, create, daemon
from harness import finish, run, wait_for
from kubelet import Kubelet
from manual import pages

PAGE = pages.part("kubernetes")
PRINTED = [it for block in pages.blocks(PAGE) for it in pages.commands(block)]
UNUSED = set(PRINTED)
SERVERS = {f"strongroom-{number}" for number in range(3)}
KIT = "--passphrase-file passphrase"
LOGIN = "CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=crypto_user:$(cat user-password)"
UPGRADE = ["helm", "upgrade", "strongroom", CHART, "-n", "hsm", "--reset-then-reuse-values"]
KEYS = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
FORWARDS = []
MAX_AGE_SECONDS = 4


def manual(words, more=""):
    """Types the page's commands that have these words."""
    commands = [it for it in PRINTED if re.search(words, it)]
    assert commands, words
    UNUSED.difference_update(commands)
    typed = "\n".join(commands).replace("REGISTRY", "registry.example").replace("BUCKET", "bucket")
    # No kube-proxy translates the Service's port.
    typed = typed.replace("kubernetes.default.svc/", "kubernetes.default.svc:6443/")
    return laptop.type_in(f"{typed} {more}")


def as_admin(words, more=""):
    return manual(f"^export|{words}", more)


def notes():
    text = run("helm", "get", "notes", "strongroom", "-n", "hsm")
    return list(pages.commands("\n".join(line for line in text.splitlines() if line.startswith("  "))))


def forward_ports():
    """Follows the notes' `kubectl port-forward` lines anew."""
    while FORWARDS:
        FORWARDS.pop().close()
    for address, pod, ports in re.findall(r"port-forward --address (\S+) pod/(\S+) ([\d ]+)", "\n".join(notes())):
        FORWARDS.extend(laptop.PortForward(address, int(port), kubelet.pods[pod].container.network) for port in ports.split())


def wait_until_ready(names):
    wait_for(f"exactly {names} are ready", lambda: kubelet.ready() == names)


def addresses():
    return {pod.address for name, pod in kubelet.pods.copy().items() if name in SERVERS}


def delete(*names):
    run("kubectl", "-n", "hsm", "delete", "pod", *names)


def may_evict(name):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    return {201: True, 429: False}[api(f"/api/v1/namespaces/hsm/pods/{name}/eviction?dryRun=All", eviction)["code"]]


def application_signs():
    manual("apply -f")
    wait_for("the application ends", lambda: "signer" in kubelet.pods and kubelet.pods["signer"].has_ended)
    Path("signature").write_bytes(base64.b64decode(kubelet.pods["signer"].container.log().split("SHA256\n")[-1]))
    run("openssl", "dgst", "-sha256", "-verify", "signer.pem", "-signature", "signature", input="hello")
    run("kubectl", "-n", "apps", "delete", "pod", "signer")


def start_example(name, command, **env):
    """Starts the example's pod with another command."""
    pod = json.loads(run("kubectl", "-n", "apps", "create", "--dry-run=client", "-ojson", "-f", CHART.parent / "application.yaml"))
    pod["metadata"]["name"] = name
    [container] = pod["spec"]["containers"]
    container["command"] = command
    container["env"] += [{"name": key, "value": value} for key, value in env.items()]
    create(pod)
    return wait_for(f"{name} starts", lambda: kubelet.pods.get(name))


def start_writer():
    """It makes keys, which needs a majority. Each run of the program resolves the names anew."""
    script = """trap exit TERM; while sleep 1; do
        pkcs11-tool --module /opt/strongroom/libstrongroom_pkcs11.so -l -p ignored --keygen --key-type AES:32 --sensitive --private
        echo made; done"""
    return start_example("writer", ["sh", "-ec", script]).container


def fingerprint(name):
    pod = kubelet.pods[name]
    return "--fingerprint " + wait_for("it is logged", lambda: re.search(r"fingerprint is (\S+)", pod.container.log()))[1]


def install():
    daemon(os.environ["S3"], "-H", GATEWAY, "-p", "5000")
    for number in range(8):
        add_volume(f"disk-{number}", root_volume(f"disk-{number}"))
    add_volume("shared", root_volume("shared"), "ReadWriteMany")
    manual("namespace hsm|generic seal")
    run("kubectl", "-n", "hsm", "create", "secret", "generic", "aws", *(f"--from-literal={k.upper()}={v}" for k, v in KEYS.items()))
    manual("helm install", f"--set backup.s3.endpoint=http://{GATEWAY}:5000,backup.s3.existingSecret=aws,minReadySeconds=1 "
                           "--set spread.zones=required --timeout 2m")
    assert kubelet.ready() == SERVERS
    old = addresses()
    run(*UPGRADE, "--wait", "--timeout=2m", "--set", "kms.enabled=true,kmip.enabled=true,backup.s3.region=us-east-1")
    assert kubelet.ready() == SERVERS and not addresses() & old, "unclaimed servers don't block a roll-out"
    boto3.client("s3", "us-east-1", endpoint_url=f"http://{GATEWAY}:5000", **KEYS).create_bucket(Bucket="bucket")


def follow_notes():
    """Runs the notes' commands up to `init`, and returns that."""
    *preparation, init = [it for it in notes() if "port-forward" not in it]
    laptop.type_in("\n".join(preparation))
    forward_ports()
    return init


def initialise():
    output = laptop.type_in(f"{follow_notes()} {KIT} --admin-password-file admin-password --user-password-file user-password")
    assert "s3://bucket/PREFIX/" in output, output
    wait_until_ready(SERVERS)
    status = json.loads(laptop.type_in("strongroom status --json --dir strongroom"))
    assert sorted(hsm["zone"] for hsm in status["hsms"]) == ["a", "b", "c"], status
    findings = laptop.type_in(f"{LOGIN} strongroom doctor --dir strongroom")
    assert "ok    login" in findings and "127.0.0.12" in findings, findings
    manual("laptop.json|configure-cli|generate-asymmetric-pair")
    laptop.type_in(f"STRONGROOM_CONFIG=laptop.json {LOGIN} "
                   "cloudhsm-cli key generate-file --encoding pem --filter attr.label=signer-public --path signer.pem")
    as_admin("jwks.json|--username crypto_user")
    manual("namespace apps|apps create")
    assert not api("/api/v1/namespaces/apps/secrets")["items"]
    with laptop.socket_in(kubelet.pods["strongroom-0"].container.network) as caller:
        caller.settimeout(0.5)
        assert caller.connect_ex((kubelet.pods["strongroom-1"].address, 2226)), "the network policy closes the owner's port"


def resolve_service(kind):
    """Without kube-proxy, the Service's name leads to one of its endpoints. Returns its port."""
    def endpoints():
        [found] = api(f"/apis/discovery.k8s.io/v1/namespaces/hsm/endpointslices?labelSelector=app.kubernetes.io/component={kind}")["items"]
        ready = {it["addresses"][0] for it in found["endpoints"] if it["conditions"]["ready"]}
        return ready == addresses() and (ready.pop(), found["ports"][0]["port"])
    address, port = wait_for("all servers are endpoints", endpoints)
    set_names({f"strongroom-{kind}.hsm.svc": address})
    return port


def kmip_service_answers():
    port = resolve_service("kmip")
    laptop.type_in(f"strongroom kmip client add db --out db --dir strongroom {KIT}")
    run("openssl", "s_client", "-connect", f"strongroom-kmip.hsm.svc:{port}", "-verify_hostname", "strongroom-kmip.hsm.svc",
        "-verify_return_error", "-CAfile", "db/ca.crt", "-cert", "db/client.crt", "-key", "db/client.key")


def kms_service_answers():
    port = resolve_service("kms")
    access = json.loads(laptop.type_in(f"strongroom kms access-key create --user app --rights full --dir strongroom {KIT}"))
    kms = boto3.client("kms", "sr-central-1", endpoint_url=f"https://strongroom-kms.hsm.svc:{port}", verify="strongroom/kms-ca.crt",
                       aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"])
    assert len(kms.generate_data_key(KeyId=kms.create_key()["KeyMetadata"]["KeyId"], KeySpec="AES_256")["Plaintext"]) == 32
    pod_encrypts_by_web_identity(kms)


def pod_encrypts_by_web_identity(kms):
    as_admin("--kms-role")
    rows = re.findall(r"^\| (`(?:AWS|NODE)_.*?) \| `(.*?)`", PAGE.read_text(), re.M)
    env = {name: value for names, value in rows for name in re.findall(r"\w+", names)}
    statements = [{"Effect": "Allow", "Principal": {"AWS": principal}, "Action": action, "Resource": "*"}
                  for principal, action in [("arn:aws:iam::111122223333:root", "kms:*"), (env["AWS_ROLE_ARN"], "kms:Encrypt")]]
    key = kms.create_key(Policy=json.dumps({"Version": "2012-10-17", "Statement": statements}))["KeyMetadata"]["KeyId"]
    api("/api/v1/namespaces/apps/configmaps/strongroom-client", {"data": {"kms-ca.crt": Path("strongroom/kms-ca.crt").read_text()}}, "PATCH")
    script = f"import boto3; print(boto3.client('kms').encrypt(KeyId='{key}', Plaintext=b'hello')['CiphertextBlob'].hex())"
    pod = start_example("encrypter", ["python3", "-c", script], AWS_EC2_METADATA_DISABLED="true", **env)
    wait_for("the application ends", lambda: pod.has_ended)
    assert kms.decrypt(CiphertextBlob=bytes.fromhex(pod.container.log().split()[-1]))["Plaintext"] == b"hello"
    run("kubectl", "-n", "apps", "delete", "pod", pod.name)


def signs_beyond_max_age(pod):
    """Waits for a signature that needs a renewal of the login after this call."""
    due = time.monotonic() + MAX_AGE_SECONDS

    def has_signed():
        log = pod.container.log()
        assert pod.container.process.poll() is None, log[-2000:]
        return any(float(began) > due for began in re.findall(r"signed (\S+)\n", log))
    wait_for("it signs", has_signed, pause=0.2)


def login_survives_new_tokens_keys_and_killed_servers():
    set_names({"kubernetes.default.svc": GATEWAY})
    as_admin("issuer-discovery|extraEgress|kubernetes-ca.crt")
    as_admin("--username crypto_user", f"--max-age {MAX_AGE_SECONDS}s")
    pod = start_example("long-signer", ["python3", "-c", (REPOSITORY / "tests/clients/kubernetes/signer.py").read_text()])
    signs_beyond_max_age(pod)
    (pod.volumes["tmp"] / "first-token").write_text((pod.volumes["token"] / "token").read_text())
    log_in_with_first_token = lambda: pod.container.exec(
        "pkcs11-tool", "--module", "/opt/strongroom/libstrongroom_pkcs11.so", "-l", "-p", "ignored", "-O",
        env={"STRONGROOM_LOGIN_TOKEN_FILE": "/tmp/first-token"})
    assert (login := log_in_with_first_token()).returncode == 0, login

    for rotates in [False, True, True]:
        if rotates:
            with kubelet.paused:
                API_SERVER.start_with_new_key()
        pod.renew_tokens()
        signs_beyond_max_age(pod)
    # Each in turn, because the test does not know which one the program uses.
    for name in sorted(SERVERS):
        with kubelet.killed(name):
            signs_beyond_max_age(pod)
        wait_until_ready(SERVERS)
    # The second rotation has withdrawn that token's key, so the program can only go on if it has read a newer one.
    assert "CKR_PIN_INCORRECT" in (login := log_in_with_first_token()).stderr, login
    signs_beyond_max_age(pod)
    run("kubectl", "-n", "apps", "delete", "pod", pod.name)
    print(f"{2 * pod.container.log().count('signed')} signatures, and no failed call", flush=True)
    forward_ports()
    # The later steps install a release whose policy does not allow the fetch.
    as_admin("jwks.json|--username crypto_user")


def upgrade_keeps_the_majority():
    create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups", "namespace": "hsm"},
            "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}})
    writer, old, kubelet.fewest_ready = start_writer(), addresses(), 3
    wait_for("the writer makes a key", lambda: "made" in writer.log())
    manual("image.tag", "--set backup.existingClaim=backups,backup.s3.url=,backup.s3.region=,backup.s3.endpoint=,"
                           "backup.s3.existingSecret= --timeout 2m")
    assert kubelet.fewest_ready == 2 and kubelet.ready() == SERVERS and not addresses() & old
    made = writer.log().count("made")
    wait_for("the writer has never failed", lambda: writer.log().count("made") > made)
    run("kubectl", "-n", "apps", "delete", "pod", "writer")
    forward_ports()
    laptop.type_in("strongroom backup create --dir strongroom")
    assert any(Path("shared").glob("cluster-*/*.backup"))
    assert "the highest that all HSMs support" in manual("strongroom upgrade")


def lone_server_is_not_ready_but_signs():
    wait_for("the budget allows one eviction", lambda: may_evict("strongroom-1"))
    kubelet.held = {"strongroom-0", "strongroom-1"}
    delete("strongroom-0")
    wait_for("the budget allows no second one", lambda: not may_evict("strongroom-1"))
    assert_fails("strongroom-0 is not ready", *UPGRADE, "--set", "image.tag=other")
    run(*UPGRADE, "--set", "kms.serviceAnnotations.restarts=nothing")
    delete("strongroom-1")
    wait_until_ready(set())
    assert kubelet.pods["strongroom-2"].passes("livenessProbe")
    application_signs()


def all_pods_are_replaced():
    kubelet.held = set(SERVERS)
    delete("strongroom-2")
    kubelet.held = {"strongroom-0", "strongroom-1"}
    alone = wait_for("one pod starts", lambda: kubelet.pods.get("strongroom-2"))
    wait_for("its HSM answers", lambda: not alone.passes("readinessProbe") and is_listening(alone.address))
    wait_for("it fails its probe again and again", lambda: alone.failures.get("readinessProbe", 0) > 2)
    assert not alone.was_ready, "a restarted server is ready only with a majority"
    kubelet.held = set()
    wait_until_ready(SERVERS)
    old = addresses()
    delete(*SERVERS)
    wait_until_ready(SERVERS)
    assert not addresses() & old


def is_listening(address):
    with socket.socket() as caller:
        return caller.connect_ex((address, 2223)) == 0


def wait_until_empty(name):
    """An empty server beside a cluster must not count towards the budget."""
    wait_for("it starts empty", lambda: name in kubelet.pods and "fingerprint is" in kubelet.pods[name].container.log())
    wait_for("it fails its probe again and again", lambda: kubelet.pods[name].failures.get("readinessProbe", 0) > 2)
    assert not kubelet.pods[name].was_ready and not may_evict("strongroom-0")
    forward_ports()


def lost_volume_is_replaced():
    old = kubelet.pods["strongroom-1"]
    manual("delete --wait")
    wait_for("the pod ends", lambda: kubelet.pods.get("strongroom-1") is not old)
    wait_until_empty("strongroom-1")
    manual("strongroom replace", f"{KIT} {fingerprint('strongroom-1')}")
    wait_until_ready(SERVERS)


def server_is_added_and_leaves():
    run(*UPGRADE, "--set", "replicas=4")
    wait_until_empty("strongroom-3")
    manual("strongroom add", f"{KIT} {fingerprint('strongroom-3')}")
    wait_until_ready(SERVERS | {"strongroom-3"})
    manual("strongroom leave")
    wait_until_ready(SERVERS)


def lost_release_is_restored():
    run("helm", "uninstall", "strongroom", "-n", "hsm")
    run("kubectl", "-n", "hsm", "delete", "pvc", "-l", "app.kubernetes.io/name=strongroom")
    run("helm", "install", "strongroom", CHART, "-n", "hsm", "--wait", "--timeout=2m", "--set",
        "image.repository=registry.example/strongroom,backup.existingClaim=backups,minReadySeconds=1")
    servers = " ".join(re.findall(r"\S+=127\S+", follow_notes()))
    newest = max(Path("shared").glob("cluster-*/*.backup"))
    laptop.type_in(f"strongroom restore {newest} {servers} --kit strongroom/recovery-kit {KIT} --dir new --token-file token --yes")
    wait_until_ready(SERVERS)


control_plane.start()
control_plane.start_dns()
laptop.start()
Path("deploy").symlink_to(REPOSITORY / "deploy")
for file in ["passphrase", "admin-password", "user-password"]:
    Path(file).write_text(f"the-test's-{file}\n")
# The application's image is this machine's system, with this script's Python and its packages.
application = Image("application", program="/bin/true")
application.config["Env"] = [f"PATH={sys.base_prefix}/bin:/usr/bin", "PYTHONPATH=/opt/packages"]
system = {"/usr": "/usr", "/lib": "/lib", sys.base_prefix: sys.base_prefix, "/opt/packages": sysconfig.get_path("platlib")}
kubelet = Kubelet({"strongroom": (Image("image", program=os.environ["STRONGROOM"]), {}),
                   "application": (application, system)})
install()
initialise()
application_signs()
login_survives_new_tokens_keys_and_killed_servers()
kms_service_answers()
kmip_service_answers()
upgrade_keeps_the_majority()
lone_server_is_not_ready_but_signs()
all_pods_are_replaced()
application_signs()
lost_volume_is_replaced()
server_is_added_and_leaves()
lost_release_is_restored()
application_signs()
assert not laptop.FORWARD_ERRORS, f"kubectl port-forward would have ended: {laptop.FORWARD_ERRORS}"
assert not UNUSED, f"the page prints commands that were not run: {UNUSED}"
finish("cluster")
