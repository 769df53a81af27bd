"""Certificates that expire: the warnings before, what still works after, and `strongroom renew`."""

import json
import os
import re
import subprocess
import time
import urllib.request
from pathlib import Path

import forms
import region
from harness import finish, wait_for
from region import ZONES, openssl, run_tool

os.chdir(region.DIR)
YEAR = 365 * 86400


def sign(request, out, seconds, *how):
    """Only `openssl ca` takes an end that is exact to the second."""
    Path("index").write_text("")
    Path("ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\n"
                              "default_md=sha256\npolicy=any\n[any]\nO=optional\nCN=supplied\n"
                              "[root]\nbasicConstraints=critical,CA:TRUE\n")
    end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
    openssl(f"ca -batch -config ca.cnf -preserveDN -keyfile customerCA.key -startdate 200101000000Z -enddate {end} "
            f"-in {request} -out {out} {' '.join(how)}")
    return Path(out).read_text()


def status():
    return run_tool("status", "--dir", f"region/control/clusters/{cluster}")


def chain():
    parts = json.loads(run_tool("doctor", "--json").stdout)
    return next(f"{part['verdict']} {part['what']}" for part in parts if part["part"] == "certificate chain")


def seconds_left():
    token = Path("region/control/metrics-token").read_text().strip()
    request = urllib.request.Request(f"http://{region.LISTEN}/metrics", headers={"Authorization": f"Bearer {token}"})
    text = urllib.request.urlopen(request).read().decode()
    return [float(left) for left in re.findall(r"certificate_seconds_left\{.*\} (.*)", text)]


def renew(*words):
    ran = run_tool("renew", "--dir", "region", *words)
    return ran.returncode, ran.stdout + ran.stderr


def has(text, *expected):
    assert all(words in text for words in expected), (expected, text)


region.write_region_file(backups={"fleet": os.path.join(region.DIR, "fleet")})
control, api = region.Control(), region.client()
try:
    cluster = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=region.SUBNET_IDS)["Cluster"]["ClusterId"]
    region.until_state(api, cluster, "UNINITIALIZED")
    api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[0])
    hsms = region.until_hsms(api, cluster, 1)
    Path("cluster.csr").write_text(region.describe(api, cluster)["Certificates"]["ClusterCsr"])
    openssl("req -new -newkey rsa:2048 -noenc -keyout customerCA.key -subj /CN=customerCA -out ca.csr")
    anchor = sign("ca.csr", "customerCA.crt", 5, "-selfsign -extensions root")
    signed = sign("cluster.csr", "cluster.crt", 30 * 86400, "-cert customerCA.crt")
    said = api.initialize_cluster(ClusterId=cluster, SignedCert=signed, TrustAnchor=anchor)["StateMessage"]
    has(said, "Warning: TrustAnchor expire", "Warning: SignedCert expires")
    region.until_state(api, cluster, "INITIALIZED")
    region.activate(hsms)
    region.until_state(api, cluster, "ACTIVE")

    # customerCA expires: everybody warns, and nothing stops.
    wait_for("customerCA's end", lambda: seconds_left() == [0])
    wait_for("the warning", lambda: "customerCA's certificate expired" in status().stdout)
    assert status().returncode == 0
    has(status().stdout, "the cluster's certificate expires", "strongroom renew")
    has(chain(), "warn customerCA's certificate expired", "the cluster's certificate expires")
    has(run_tool("cloudhsm-cli", "user", "list").stderr, "warning: customerCA")
    region.make_key("one")
    api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[1])
    region.until_hsms(api, cluster, 2)
    region.until_backups(api, cluster, 1)

    # The cluster's certificate expires: clients refuse, and a new HSM says what it waits for.
    def install_a_short_one():
        sign("cluster.csr", "short.crt", 4, "-cert customerCA.crt")
        return run_tool("cloudhsm-cli", "cluster", "certificate", "install", "--path", "short.crt",
                        pin="admin:admin-password", role="admin").returncode == 0

    wait_for("a short certificate", install_a_short_one)
    wait_for("its end", lambda: status().stdout.count("clients refuse") == 2)
    has(chain(), "FAIL", "the cluster's certificate expired")
    has(run_tool("cloudhsm-cli", "user", "list").stdout, "strongroom renew")
    api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[2])
    wait_for("the reason", lambda: "strongroom renew" in str(region.describe(api, cluster)["Hsms"]))
    backup = subprocess.Popen([region.STRONGROOM, "backup", "create", "--dir", "region"], stderr=subprocess.PIPE)
    has(backup.stderr.readline().decode(), "the backup is waiting for hsm-", "has expired")

    openssl("req -x509 -newkey rsa:2048 -noenc -keyout other.key -subj /CN=customerCA -out other.crt")
    openssl("x509 -req -in cluster.csr -CA other.crt -CAkey other.key -out foreign.crt")
    for words, cause in [(("--key", "other.key"), "nothing was renewed"),
                         (("--certificate", "other.crt"), "nothing was renewed"),
                         (("--certificate", "foreign.crt"), "not signed by customerCA")]:
        code, said = renew(*words)
        assert code == 1 and cause in said and Path("customerCA.crt").read_text() == anchor, (words, said)

    processes, mode = region.hsm_processes(), os.stat("customerCA.crt").st_mode
    code, said = renew("--key", "customerCA.key")
    assert code == 0 and said.count("renewed until") == 3, said
    region.until_hsms(api, cluster, 3)
    assert backup.wait() == 0
    wait_for("clients' trust", lambda: chain().startswith("ok"))
    assert region.keys() == ["one"] and "expire" not in status().stdout
    assert (region.hsm_processes(), os.stat("customerCA.crt").st_mode) == (processes, mode)
    openssl("verify -check_ss_sig -CAfile customerCA.crt cluster.crt")
    wait_for("the metric", lambda: min(seconds_left()) > 10 * YEAR)

    # With the key elsewhere, as the manual has it.
    openssl("x509 -in customerCA.crt -signkey customerCA.key -days 7000 -out renewed.crt")
    openssl("x509 -req -in cluster.csr -CA renewed.crt -CAkey customerCA.key -days 7000 -out cluster.crt")
    assert renew("--certificate", "renewed.crt", "cluster.crt")[1].count("renewed until") == 3
    wait_for("the API's copy", lambda: region.describe(api, cluster)["Certificates"]["ClusterCertificate"]
          == Path("cluster.crt").read_text())
    for form, content in forms.pem(Path("customerCA.key").read_text()).items():
        Path("saved.key").write_bytes(content)
        assert renew("--key", "saved.key")[1].count("unchanged") == 3, form

    both = anchor + Path("customerCA.key").read_text()
    Path("both.pem").write_text(both)
    has(renew("--key", "both.pem", "--ca", "both.pem")[1], "more than the certificate")
    assert Path("both.pem").read_text() == both

    # The certificates that admit clients and new HSMs.
    for name, text in region.enrolled_host("customerCA").items():
        Path("region/control/clusters", cluster, name).write_text(text)
    wait_for("the join certificate's metric", lambda: max(seconds_left()) <= 30 * 86400)
    openssl("req -x509 -key other.key -subj /CN=clients -days 9 -out clients.crt")
    openssl("x509 -req -in host.csr -CA clients.crt -CAkey other.key -days 5 -out client.crt")
    region.tool("cloudhsm-cli", "cluster", "mtls", "register-trust-anchor", "--path", "clients.crt",
                pin="admin:admin-password", role="admin")
    wait_for("the anchor's metric", lambda: max(seconds_left()) <= 9 * 86400)
    region.tool("configure-cli", "--client-cert-hsm-tls-file", "client.crt", "--client-key-hsm-tls-file", "host.key")
    expiring = ['trust anchor "clients" expires', 'certificate "host-1" expires', '"Strongroom join key" expires']
    has(status().stdout, *expiring)
    has(run_tool("doctor", "--dir", "region").stdout, *expiring, "this client's mTLS certificate expires")
finally:
    control.kill()
    region.end_all()
finish("certificates")
