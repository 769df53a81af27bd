"""`strongroom doctor`: each fault is made for real, and the doctor names that one and no other."""

import socket
import ssl
import threading

from harness import attempt, finish, run, wait_for
from network import ip, leave_network
from region import *

PARTS = ["configuration", "name resolution", "ports", "security group", "certificate chain", "clock", "version",
         "login", "key availability"]


def doctor(*words, cluster={}, **variables):
    """Its report on each part, with a change of the configuration's cluster, and of the environment."""
    config = json.load(open(os.path.join(DIR, "client.json")))
    config["clusters"][0]["cluster"].update(cluster)
    if "hsm_ca_file" in cluster:
        # Another owner's cluster: the pin is not its key.
        for pin in ("cluster_key", "cluster_id"):
            config.pop(pin, None)
    changed = os.path.join(DIR, "changed.json")
    with open(changed, "w") as out:
        json.dump(config, out)
    env = {"STRONGROOM_CONFIG": changed, "CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": "alice:alice-password", **variables}
    ran = attempt("doctor", "--json", *words, env=env)
    parts = json.loads(ran.stdout)
    assert [part["part"] for part in parts] == PARTS, parts
    assert (ran.returncode == 0) == all(part["verdict"] != "FAIL" for part in parts), (ran.returncode, parts)
    return parts


def fails(part, reason, *words, **changes):
    """One part fails, for this reason, and no other; and the report names a cure."""
    parts = doctor(*words, **changes)
    at = PARTS.index(part)
    assert parts[at]["verdict"] == "FAIL" and reason in parts[at]["what"] and parts[at]["remedy"], parts
    assert sum(other["verdict"] == "FAIL" for other in parts) == 1, parts


def security_group(networks):
    tool("cloudhsm-cli", "cluster", "security-group", "set", "--networks", networks,
         pin="admin:admin-password", role="admin")


def call_from(address):
    """The address that this machine has for others from now on."""
    ip(f"route change table local local 127.0.0.0/8 dev lo proto kernel scope host src {address}")


def servers(name):
    return {"servers": [{"hostname": name, "port": 2223, "enable": True}]}


def newer_hsm():
    """Speaks TLS as an HSM of some cluster, and refuses the first request as one does that speaks newer
    message sets only; returns its configuration."""
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
    openssl(f"req -new -x509 {key} -keyout new-ca.key -out new-ca.crt -subj /CN=customerCA")
    with open(os.path.join(DIR, "new-hsm.ext"), "w") as out:
        out.write("basicConstraints=critical,CA:FALSE\nkeyUsage=critical,digitalSignature\n"
                  "extendedKeyUsage=serverAuth\nsubjectAltName=URI:strongroom://cluster-abcdefghijk/hsm-abcdefghijk\n")
    for name, issuer, more in [("cluster", "ca", ""), ("hsm", "cluster", "-extfile new-hsm.ext")]:
        openssl(f"req -new {key} -keyout new-{name}.key -out new-{name}.csr -subj /CN={name}-abcdefghijk")
        openssl(f"x509 -req -in new-{name}.csr -CA new-{issuer}.crt -CAkey new-{issuer}.key -CAcreateserial "
                f"-out new-{name}.crt {more}")
    read = lambda name: open(os.path.join(DIR, name)).read()
    with open(os.path.join(DIR, "new-chain.crt"), "w") as out:
        out.write(read("new-hsm.crt") + read("new-cluster.crt"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(os.path.join(DIR, "new-chain.crt"), os.path.join(DIR, "new-hsm.key"))
    words = b"client and HSM versions are incompatible: this HSM supports API levels 7 to 9"
    # A reply of status 7 (CKR_ARGUMENTS_BAD) with these words.
    reply = b"\x18\x07\x22" + bytes([len(words)]) + words

    def serve():
        while True:
            connection, _ = listener.accept()
            try:
                with context.wrap_socket(connection, server_side=True) as tls:
                    tls.recv(65536)
                    tls.sendall(len(reply).to_bytes(4, "big") + reply)
                    tls.recv(1)
            except OSError:
                pass  # A look at the port alone.

    listener = socket.create_server(("127.0.0.1", 2223))
    threading.Thread(target=serve, daemon=True).start()
    return {**servers("127.0.0.1"), "hsm_ca_file": os.path.join(DIR, "new-ca.crt")}


# A network namespace with a firewall, for everything started from here on.
leave_network()
ip("link set lo up")
run("nft", "add table inet test")
run("nft", "add chain inet test input { type filter hook input priority 0; }")

write_region_file()
control = Control()
try:
    api = client()
    made = begin_cluster(api)
    hsms = until_hsms(api, made, 1)
    make_key("one")
    alone = doctor()[-1]
    assert alone["verdict"] == "warn" and "one HSM only" in alone["what"], alone
    api.create_hsm(ClusterId=made, AvailabilityZone=ZONES[1])
    second = next(hsm for hsm in until_hsms(api, made, 2) if hsm["HsmId"] != hsms[0]["HsmId"])
    well = doctor("--key", "one")
    assert all(part["verdict"] == "ok" for part in well), well

    fails("name resolution", "hsm.invalid", cluster=servers("hsm.invalid"))
    fails("ports", "127.0.0.9 port 2223: nothing listens", cluster=servers("127.0.0.9"))
    run("nft", "add rule inet test input tcp dport 2223-2225 drop")
    fails("security group", "port 2223")
    run("nft", "flush chain inet test input")
    security_group("127.0.0.1")
    call_from("127.0.0.9")
    fails("security group", "connection rejected from 127.0.0.9")
    call_from("127.0.0.1")
    security_group("any")

    openssl("req -new -x509 -newkey rsa:2048 -noenc -keyout other.key -out other.crt -subj /CN=customerCA")
    fails("certificate chain", "customerCA", cluster={"hsm_ca_file": os.path.join(DIR, "other.crt")})

    fails("clock", "s ahead of", **clock(3600))
    fails("clock", "not valid before", **clock(-1500000000))

    fails("version", "levels 7 to 9", cluster=newer_hsm())
    fails("login", "alice", CLOUDHSM_PIN="alice:not-the-password")
    fails("key availability", "no key with the label two", "--key", "two")

    # One of two HSMs is gone, and with it the majority; nobody starts it again.
    control.kill()
    os.kill(hsm_processes()[hsms[0]["HsmId"]], signal.SIGKILL)
    left = servers(second["EniIp"])
    wait_for("the end of the majority", lambda: doctor(cluster=left)[-1]["verdict"] == "FAIL")
    fails("key availability", "cut off from most of the cluster's 2", cluster=left)
finally:
    control.kill()
    end_all()
finish("doctor")
