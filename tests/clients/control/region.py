"""A control plane of its own for one test, as an operator would run it, and a customer's part of a cluster.

Environment: STRONGROOM (the program), REGION_DIR, and SUBNETS: three ranges of loopback addresses. POSTGRES, an URL
without a database, and POSTGRES_CA: where the region's state is, instead of in its folder.
"""

import atexit
import glob
import json
import os
import signal
import sqlite3
import subprocess
import sys

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError  # noqa: F401
from harness import execute, run, wait_for
from harness.cases import failed

STRONGROOM = os.environ["STRONGROOM"]
DIR = os.environ["REGION_DIR"]
SUBNETS = os.environ["SUBNETS"].split(",")
LISTEN = SUBNETS[0].split("/")[0].rsplit(".", 1)
LISTEN = f"{LISTEN[0]}.{int(LISTEN[1]) + 1}:8550"
REGION = "sr-central-1"
ZONES = [REGION + letter for letter in "abc"]
SUBNET_IDS = [f"subnet-0000000000000000{n}" for n in range(3)]
VPC = "vpc-00000000000000001"
KEYS = {
    "admin": ("AKIAADMIN00000000000", "a" * 40, "full", "111122223333"),
    "reader": ("AKIAREADER0000000000", "r" * 40, "read-only", "111122223333"),
    "other": ("AKIAOTHER00000000000", "o" * 40, "full", "444455556666"),
}
PATIENCE = 120


def database(site):
    """A database for a site, on the server of these tests."""
    server = os.environ["POSTGRES"]
    name = f"{site}-{os.path.basename(DIR)}"
    made = execute("psql", f"{server}/postgres", "-c", f'CREATE DATABASE "{name}"')
    assert made.returncode == 0 or "already exists" in made.stderr, made.stderr
    return {"url": f"{server}/{name}", "ca": os.environ["POSTGRES_CA"]}


def in_state(statements):
    """Changes the state of the site `region` behind the control plane's back."""
    if "POSTGRES" in os.environ:
        run("psql", database("region")["url"], "-q", "-c", statements)
        return
    with sqlite3.connect(os.path.join(DIR, "region/control/control.db"), timeout=30) as state:
        state.executescript(statements)


def write_region_file(site="region", name=REGION, backups=None, split=3, v6=False, **more):
    """Describes a site: a folder of DIR, a region of this name, its `backups`, and `more` members. The first account
    has this many subnets, the other one the rest; with IPv6 addresses too, if `v6` says so."""
    zones = [name + letter for letter in "abc"]
    accounts = []
    for account in ["111122223333", "444455556666"]:
        keys = [
            {"id": key, "secret": secret, "user": user, "policy": policy}
            for user, (key, secret, policy, of) in KEYS.items()
            if of == account
        ]
        subnets = [
            {"id": SUBNET_IDS[n], "zone": zones[n], "addresses": SUBNETS[n]} for n in range(3)
        ]
        if v6:
            subnets = [{**subnet, "addresses_v6": f"fd00:0:0:{n + 1}::/64"} for n, subnet in enumerate(subnets)]
        own = subnets[:split] if account == "111122223333" else subnets[split:]
        vpcs = [{"id": VPC[:-1] + account[0], "subnets": own}] if own else []
        accounts.append({"id": account, "access_keys": keys, "vpcs": vpcs})
    region = {
        "region": name,
        "join_policy": "automatic",
        "accounts": accounts,
        "hsm_types": [
            {"name": "hsm2m.medium", "modes": ["NON_FIPS"]},
            {"name": "hsm1.medium", "modes": ["FIPS"], "creatable": False},
        ],
        "rate": {"per_second": 1000, "burst": 1000},
        **more,
    }
    if backups is not None:
        region["backups"] = backups
    if "POSTGRES" in os.environ:
        region.setdefault("database", database(site))
    path = os.path.join(DIR, f"{site}-file.json")
    with open(os.open(path, os.O_CREAT | os.O_WRONLY | os.O_TRUNC, 0o600), "w") as out:
        json.dump(region, out)
    return path


def add_to_region_file(folder, **members):
    """Changes the region file that `up` wrote in this folder."""
    path = os.path.join(folder, "control/region.json")
    with open(path) as file:
        region = json.load(file)
    with open(path, "w") as file:
        json.dump({**region, **members}, file)


def ended(point, change, goal, **where):
    """Lets a control plane die at this point of a change. Returns its successor and the result."""
    control = Control(end_at=point, **where)
    try:
        change()
    except Exception as error:
        # It may end before it has answered.
        assert "Connection" in type(error).__name__ or "Endpoint" in type(error).__name__, error
    control.has_ended()
    control = Control(**where)
    found = goal()
    print("ended at", point, flush=True)
    return control, found


def enrolled_host(ca):
    """The two files of a host that the owner of `ca`.key has enrolled."""
    with open(os.path.join(DIR, "ca.ext"), "w") as out:
        out.write("basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign\n")
    for name, subject, issuer in [("join", "Strongroom join key", ca), ("host", "host-1", "join")]:
        openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out {name}.key", name=name)
        openssl("req -new -key {name}.key -out {name}.csr -subj /CN={subject}", name=name, subject=subject)
        openssl("x509 -req -days 30 -in {name}.csr -CA {issuer}.crt -CAkey {issuer}.key -CAcreateserial "
                "-extfile ca.ext -out {name}.crt", name=name, issuer=issuer)
    key, join, host = (open(os.path.join(DIR, name)).read() for name in ("host.key", "join.crt", "host.crt"))
    return {"host.key": key, "host.crt": join + host}


class Control:
    """The control plane's process."""

    def __init__(self, end_at=None, site="region", listen=LISTEN, passphrase=None):
        environment = dict(os.environ)
        options = []
        if end_at:
            environment["STRONGROOM_CONTROL_END_AT"] = end_at
        if passphrase:
            environment["CREDENTIALS_DIRECTORY"] = credentials = os.path.join(DIR, "credentials")
            os.makedirs(credentials, exist_ok=True)
            with open(os.path.join(credentials, "strongroom-passphrase"), "w") as file:
                file.write(passphrase)
            options = ["--seal", "passphrase"]
        self.log = open(os.path.join(DIR, "log"), "ab")
        self.process = subprocess.Popen(
            [STRONGROOM, "control", "--dir", os.path.join(DIR, site), "--listen", listen,
             "--region-file", os.path.join(DIR, f"{site}-file.json"), *options],
            env=environment, stdout=subprocess.PIPE, stderr=self.log,
        )
        line = self.process.stdout.readline()
        # One that has something to do may end at its stop point before it says so.
        assert b"http://" in line or end_at, open(os.path.join(DIR, "log")).read()

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()

    def stop(self):
        self.process.terminate()
        assert self.process.wait(timeout=PATIENCE) == 0

    def has_ended(self):
        """Waits for its end at its stop point."""
        assert self.process.wait(timeout=PATIENCE) == -signal.SIGABRT


def client(user="admin", attempts=1, listen=LISTEN, region=REGION):
    key, secret, _, _ = KEYS[user]
    return boto3.client(
        "cloudhsmv2", endpoint_url=f"http://{listen}", region_name=region,
        aws_access_key_id=key, aws_secret_access_key=secret,
        config=Config(retries={"total_max_attempts": attempts, "mode": "standard"}),
    )


def describe(api, cluster):
    found = api.describe_clusters(Filters={"clusterIds": [cluster]})["Clusters"]
    return found[0] if found else None


def logged():
    """The control planes' log."""
    with open(os.path.join(DIR, "log")) as log:
        return log.read()


def until_state(api, cluster, state):
    def reached():
        found = describe(api, cluster)
        return found and found["State"] == state and found
    return wait_for(f"{cluster} {state}", reached)


def until_backups(api, cluster, count):
    """Waits until a cluster has this many backups, and gives them, the newest first."""
    def reached():
        found = api.describe_backups(Filters={"clusterIds": [cluster]})["Backups"]
        return len(found) >= count and all(one["BackupState"] == "READY" for one in found) and found
    return wait_for(f"{count} backups of {cluster}", reached)


def until_hsms(api, cluster, count):
    def reached():
        hsms = describe(api, cluster)["Hsms"]
        return len(hsms) == count and all(hsm["State"] == "ACTIVE" for hsm in hsms) and (hsms or [True])
    return wait_for(f"{count} HSMs of {cluster}", reached)


def openssl(line, **words):
    return run("openssl", *(word.format(**words) for word in line.split()), cwd=DIR, text=False)


def owner_signs(request):
    """customerCA, and the certificate that it gives the cluster, as the guide makes them."""
    with open(os.path.join(DIR, "cluster.csr"), "w") as out:
        out.write(request)
    if not os.path.exists(os.path.join(DIR, "customerCA.crt")):
        openssl("genrsa -out customerCA.key 2048")
        openssl("req -new -x509 -days 3652 -key customerCA.key -out customerCA.crt -subj /CN=customerCA")
    openssl("x509 -req -days 3652 -in cluster.csr -CA customerCA.crt -CAkey customerCA.key "
            "-CAcreateserial -out cluster.crt")
    read = lambda name: open(os.path.join(DIR, name)).read()
    return {"SignedCert": read("cluster.crt"), "TrustAnchor": read("customerCA.crt")}


def run_tool(name, *arguments, pin=None, role="crypto-user", inside=(), input=""):
    """One of the client tools, on this test's configuration; `inside` is a command prefix."""
    login = {"CLOUDHSM_PIN": pin, "CLOUDHSM_ROLE": role} if pin else {}
    return execute(*inside, STRONGROOM, name, *arguments, env={"STRONGROOM_CONFIG": os.path.join(DIR, "client.json"), **login}, input=input)


def tool(name, *arguments, **how):
    """The same, which must succeed. Returns its output."""
    ran = run_tool(name, *arguments, **how)
    assert ran.returncode == 0, (name, arguments, ran.stdout, ran.stderr)
    return ran.stdout


def activate(hsms):
    """Clients configured, the first admin's password set, and a crypto user."""
    for hsm in hsms[:1]:
        tool("configure-cli", "-a", hsm["EniIp"], "--hsm-ca-cert", os.path.join(DIR, "customerCA.crt"),
             "--disable-key-availability-check")
    tool("cloudhsm-cli", "cluster", "activate", "--password", "admin-password")
    tool("cloudhsm-cli", "user", "create", "--username", "alice", "--role", "crypto-user",
         "--password", "alice-password", pin="admin:admin-password", role="admin")


def clock(seconds):
    """The environment of a program whose machine's clock is so far ahead."""
    source = os.path.join(os.path.dirname(os.path.abspath(__file__)), "clock.c")
    library = os.path.join(DIR, "clock.so")
    if not os.path.exists(library):
        run("cc", "-std=c23", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-o", library, source, "-ldl")
    return {"LD_PRELOAD": library, "CLOCK_SECONDS": str(seconds)}


def begin_cluster(api, subnets=SUBNET_IDS):
    """An active cluster with one HSM, of alice's and an admin's."""
    cluster = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=subnets)["Cluster"]["ClusterId"]
    until_state(api, cluster, "UNINITIALIZED")
    zone = sorted(describe(api, cluster)["SubnetMapping"])[0]
    api.create_hsm(ClusterId=cluster, AvailabilityZone=zone)
    hsms = until_hsms(api, cluster, 1)
    api.initialize_cluster(ClusterId=cluster, **owner_signs(describe(api, cluster)["Certificates"]["ClusterCsr"]))
    until_state(api, cluster, "INITIALIZED")
    assert api.describe_backups(Filters={"clusterIds": [cluster]})["Backups"] == []
    activate(hsms)
    until_state(api, cluster, "ACTIVE")
    return cluster


def keys():
    listed = json.loads(tool("cloudhsm-cli", "key", "list", pin="alice:alice-password"))
    return sorted(key["attributes"]["label"] for key in listed["data"]["matched_keys"])


def make_key(label):
    tool("cloudhsm-cli", "key", "generate-symmetric", "aes", "--label", label,
         "--key-length-bytes", "32", pin="alice:alice-password")


@atexit.register
def show_logs_after_failure():
    if failed or hasattr(sys, "last_value"):
        for log in [*glob.glob(os.path.join(DIR, "log")), *sorted(glob.glob(os.path.join(DIR, "**/hsm.log"), recursive=True))]:
            print(f"--- {log}\n{open(log).read()[-3000:]}", file=sys.stderr)


def hsm_processes(below=DIR):
    """The HSMs that run below a folder: each one's id and process."""
    found = []
    for entry in os.listdir("/proc"):
        if not entry.isdigit():
            continue
        try:
            words = open(f"/proc/{entry}/cmdline").read().split("\0")
            if open(f"/proc/{entry}/stat").read().rsplit(") ", 1)[1][0] == "Z":
                continue
        except (OSError, IndexError):
            continue
        if "hsm" in words[1:2] and any(word.startswith(below) for word in words):
            at = words.index("--hsm-id")
            found.append((words[at + 1], int(entry)))
    return dict(found)


def end_all():
    for process in hsm_processes().values():
        try:
            os.kill(process, signal.SIGKILL)
        except ProcessLookupError:
            pass
