"""What a cluster of appliances says about its keys, after one of its backups was restored onto an ordinary server."""

import json
import os
from pathlib import Path

from appliance_host import Appliance, ApplianceTpm, Bucket, Image, claim_options
from harness import attempt, case, finish, refused, strongroom
from harness.servers import ADMIN_PIN, INIT, KIT, OWNER, USER_PIN, Server, cli, labels, make_key, reported, status


def back_up(directory):
    strongroom("backup", "create", "--dir", directory)
    strongroom("backup", "fetch", "--out", f"{directory}.backup", "--dir", directory)


def rescue(backup, label):
    return ["backup", "rescue", backup, "--label", label, "--dir", "prod", *KIT, "--admin-password-file", "admin-password"]


def was_on_ordinary_server():
    return status("prod")["appliances"]["was-on-ordinary-server"]


bucket, appliance, ordinary = Bucket("KEY"), Appliance(ApplianceTpm("first"), Image(1)), Server()
Path("credentials").write_text("[default]\naws_access_key_id = KEY\naws_secret_access_key = secret\n")
strongroom("init", appliance, "--dir", "prod", *INIT, *claim_options(appliance), "--backup-to", "s3://site/prod",
           "--aws-credentials-file", "credentials", "--s3-endpoint", bucket.url, "--s3-ca-file", "s3.crt")
make_key("prod", "own")
back_up("prod")
restore = ["restore", "prod.backup", ordinary, "--kit", "prod/recovery-kit", *OWNER, "--yes", "--onto-ordinary-servers"]

with case("claims about appliances need a known cluster key"):
    cli("prod", USER_PIN, "key", "generate-asymmetric-pair", "ec", "--curve", "secp256r1", "--public-label", "public", "--private-label", "private")
    cli("prod", USER_PIN, "key", "attest", "--filter", "attr.label=private", "--nonce", "00" * 8, "--path", "evidence.pem")
    verify = ["attest", "verify", "evidence.pem", "--ca", "prod/client.json", "--nonce", "00" * 8]
    unpinned = attempt(*verify)
    assert "without --cluster-key" in unpinned.stderr, unpinned
    pinned = attempt(*verify, "--cluster-key", json.loads(unpinned.stdout)["cluster-key-sha256"])
    assert (pinned.returncode, pinned.stderr) == (0, ""), pinned
    refused("a different cluster key", *verify, "--cluster-key", "00" * 32)

with case("no copy gets the masking key"):
    refused("`strongroom backup rescue FILE", *restore, "--dir", "copy", "--copy", "--replicate-to", "prod")
    assert not (ordinary.dir / "claim.json").exists()

with case("a rescue from the cluster's own backup keeps its history"):
    cli("prod", ADMIN_PIN, "cluster", "deletion-policy", "set", "--keep", "0")
    cli("prod", USER_PIN, "key", "delete", "--filter", "attr.label=own")
    assert reported(*rescue("prod.backup", "own"), "--yes")["rescued"] and not was_on_ordinary_server()

with case("a rescue from an ordinary server is recorded first"):
    # Clients that have seen the successor's key would refuse the original.
    state, os.environ["XDG_STATE_HOME"] = os.environ["XDG_STATE_HOME"], os.path.abspath("laptop")
    strongroom(*restore, "--dir", "plain", "--force")
    make_key("plain", "stray")
    back_up("plain")
    os.environ["XDG_STATE_HOME"] = state
    assert reported(*rescue("plain.backup", "stray"), "--dry-run")["changes-appliance-history"]
    refused("records for good", *rescue("plain.backup", "stray"))
    assert not was_on_ordinary_server() and "stray" not in labels("prod")
    assert reported(*rescue("plain.backup", "stray"), "--yes")["rescued"]
    assert was_on_ordinary_server() and status("prod")["appliances"]["appliances-only"] and "stray" in labels("prod")

finish("appliance_rescue")
