"""Copies and successors beside a live cluster, all with one destination."""

import json
import logging
import os
import re
import shlex
import shutil
import ssl
from pathlib import Path

import messages
from harness import attempt, case, finish, refused, strongroom, wait_for
from harness.servers import INIT, KIT, USER_PIN, Server, assert_healthy, labels, make_key, problems, status, wait_for_backup
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient

logging.getLogger("kmip").setLevel(logging.CRITICAL)
SHARED = ["--backup-to", "disk"]
EAGER = [*SHARED, "--backup-keep", "2", "--backup-every", "1s"]
RESTORE = ["--kit", "prod/recovery-kit", *KIT, "--token-file", "token", "--yes"]
USER = {"CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": USER_PIN}


def kmip(server, client, ca):
    return ProxyKmipClient(str(server), 5696, f"{client}/client.crt", f"{client}/client.key", f"{ca}/ca.crt", config_file=os.devnull)


def visit(directory, server):
    """A client of this directory's cluster whose DNS leads to this server. Returns its error, if any."""
    config = json.loads(Path(directory, "client.json").read_text())
    config["clusters"][0]["cluster"]["servers"] = [{"hostname": server.address, "port": 2223, "enable": True}]
    Path("visitor.json").write_text(json.dumps({**config, "retry_timeout_ms": 500}))
    ran = attempt("cloudhsm-cli", "key", "list", env={**USER, "STRONGROOM_CONFIG": "visitor.json", "XDG_STATE_HOME": os.path.abspath("visitor")})
    return ran.stdout + ran.stderr if ran.returncode else ""


def listed(directory):
    return {line.split()[0] for line in strongroom("backup", "list", "--dir", directory).splitlines()}


def printed(message, beginning):
    return shlex.split(re.search(f"`strongroom ({beginning}[^`]*)`", message)[1])


production = Server(*SHARED)
strongroom("init", production, "--dir", "prod", *INIT, "--kms", "--kmip")
strongroom("kmip", "client", "add", "db", "--may-fetch", "--out", "db", "--dir", "prod", *KIT)
with kmip(production, "db", "db") as client:
    kmip_key = client.create(enums.CryptographicAlgorithm.AES, 256)
    kmip_value = client.get(kmip_key).value
make_key("prod", "payroll")
wait_for_backup("prod")
own_backups = listed("prod")
staging = [Server(*EAGER) for _ in range(2)]

with case("successor_is_refused_while_the_old_cluster_responds"):
    refused(f"still runs on {production}", "restore", "disk", *staging, "--dir", "copy", *RESTORE)
    assert staging[0].metric("strongroom_server_claimed") == 0

with case("copy_has_the_keys_and_an_identity_of_its_own"):
    Path("other-passphrase").write_text("the passphrase for staging\n")
    copy = ["restore", "disk", *staging, "--dir", "copy", *RESTORE, "--copy", "--new-passphrase-file", "other-passphrase"]
    strongroom(*copy)
    assert all(server.metric("strongroom_gateway_up") == 2 for server in staging)
    assert_healthy("copy", staging)
    assert labels("copy") == {"payroll"} and status("copy")["cluster-id"] != status("prod")["cluster-id"]
    assert "before, and keep their changes" in strongroom(*copy)
    refused("was begun without --replicate-to", *copy, "--replicate-to", "prod")
    assert messages.BACKUP_IS_GOOD in strongroom("backup", "drill", "--dir", "copy", "--passphrase-file", "other-passphrase")

with case("clients_and_operators_refuse_the_other_cluster"):
    assert "not issued by" in visit("prod", staging[0]) and "not issued by" in visit("copy", production)
    assert not visit("prod", production)
    shutil.copytree("prod", "mixed")
    for file in ["operator.crt", "operator.key"]:
        shutil.copy(f"copy/{file}", "mixed")
    refused("certificate", "backup", "create", "--dir", "mixed")

with case("copy_cannot_open_the_originals_backups"):
    strongroom("backup", "fetch", "--out", "prod.backup", "--dir", "prod")
    refused("cannot decrypt", "backup", "compare", "prod.backup", "--dir", "copy")

with case("copy_has_its_own_kmip_ca_and_no_clients"):
    strongroom("kmip", "client", "add", "db", "--group", "db", "--may-fetch", "--out", "db2", "--dir", "copy", "--passphrase-file", "other-passphrase")
    assert Path("db/ca.crt").read_text() != Path("db2/ca.crt").read_text()
    with kmip(staging[0], "db2", "db2") as client:
        assert client.get(kmip_key).value == kmip_value
    try:
        with kmip(staging[0], "db", "db2") as client:
            client.get(kmip_key)
    except Exception as error:
        assert not isinstance(error, ssl.SSLCertVerificationError), error
    else:
        raise AssertionError("production's client may use the copy")

for server in staging:
    server.lose()
successor = Server(*EAGER)

with case("forced_successor_keeps_to_its_own_backups"):
    strongroom("restore", "disk", successor, "--dir", "new", *RESTORE, "--force", env={"XDG_STATE_HOME": os.path.abspath("laptop")})
    seen = set()
    wait_for("its retention has run", lambda: seen.update(listed("new")) or len(seen - listed("new")) > 0)
    assert listed("prod") >= {it for it in own_backups if ".change" not in it} and not seen & listed("prod")
    assert "does not count" in strongroom("backup", "drill", "prod.backup", "--dir", "new", "--kit", "prod/recovery-kit", *KIT)
    assert not status("new")["backups"]["last-drill"]

with case("each_names_the_other"):
    assert str(successor) in problems("prod", "cluster-diverged")[0]
    assert any(f"still runs on {production}" in it for it in problems("new", "cluster-diverged"))

with case("diverged_clusters_need_a_file"):
    make_key("prod", "stray")
    wait_for_backup("prod")
    spare = Server()
    output = attempt("restore", "disk", spare, "--dir", "rescue", *RESTORE, "--copy").stderr
    assert messages.DIVERGED in output and output.count(".backup") == 2, output

with case("reclaim_wins_back_a_client"):
    assert not visit("prod", successor) and "outdated cluster key" in visit("prod", production)
    strongroom("renew", "--reclaim", "--dir", "prod", *KIT)
    assert not visit("prod", production) and "outdated cluster key" in visit("prod", successor)

with case("printed_commands_rescue_the_old_sites_key"):
    wait_for_backup("prod")
    production.lose()
    listed("new")
    [warning] = problems("new", "cluster-diverged")
    strongroom(*printed(warning, "backup fetch"))
    words = {"SERVER": spare, "KIT": "prod/recovery-kit"}
    output = strongroom(*(words.get(it, it) for it in printed(warning, "restore")), *RESTORE[2:])
    strongroom(*printed(warning, "renew"), *RESTORE[:4])
    config, *replicate = shlex.split(re.search("STRONGROOM_CONFIG=(.* key replicate .*)", output)[1].replace("LABEL", "stray"))
    strongroom(*replicate, env={**USER, **{f"DESTINATION_{name}": it for name, it in USER.items()}, "STRONGROOM_CONFIG": config})
    assert labels("new") == {"payroll", "stray"} and not problems("new", "cluster-diverged")

finish("rehearsals")
