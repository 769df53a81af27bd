"""An auditor reads the keys, users and audit records of three servers in the browser. The CBOM fits CycloneDX's schema."""

import json
import os
import subprocess
from pathlib import Path

from browser import WORK, chromium, expect, follow, new_page, press, review, see

os.environ.update(WORK_DIR=str(WORK), NETWORK="127.0.4")
from cyclonedx.schema import SchemaVersion  # noqa: E402
from cyclonedx.validation.json import JsonStrictValidator  # noqa: E402
from harness import finish, refused, strongroom  # noqa: E402
from harness.servers import STRONGROOM, USER_PIN, cli  # noqa: E402
from key_uses import AUDITOR, UsedCluster  # noqa: E402


def names(page):
    return page.locator("tbody th a").all_inner_texts()


cluster = UsedCluster()
cli("prod", USER_PIN, "key", "generate-asymmetric-pair", "ml-dsa", "--mldsa-algorithm", "ML-DSA-65", "--private-label", "firmware",
    "--public-label", "firmware")
cluster.sign(7)
for server in cluster.servers:
    cluster.use_gateways(server)
Path("auditor-password").write_text("auditor-password\n")
refused("takes an auditor", "console", "--dir", "prod", "--login", "admin", "--password-file", "admin-password")
command = [STRONGROOM, "console", "--dir", "prod", "--login", "carol", "--password-file", "auditor-password"]
console = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
try:
    with chromium() as browser:
        page = new_page(browser)
        page.goto(console.stdout.readline().strip())
        press(page, "Sign in")
        follow(page, "Keys")
        assert {"payments", "forgotten", "tls", "alias/orders"} <= set(names(page)) and "retired" not in names(page), names(page)
        assert names(page)[0] == "payments" and names(page).count("tls") == 1, names(page)
        review(page, "keys")

        page.get_by_label("Not quantum-safe").check()
        press(page, "Search")
        assert "tls" in names(page) and "firmware" not in names(page) and "payments" not in names(page), names(page)
        page.get_by_label("Not quantum-safe").uncheck()
        page.get_by_label("Deleted keys").check()
        press(page, "Search")
        assert names(page) == ["retired"]
        follow(page, "retired")
        see(page, "key undelete --filter key-reference=0x")
        see(page, "have no use of this key")
        review(page, "deleted-key")

        follow(page, "Keys")
        follow(page, "tls")
        see(page, "Versions and public keys")
        review(page, "pair")

        follow(page, "Keys")
        follow(page, "alias/orders")
        see(page, "user/shop")
        expect(page.locator(".chart strong")).to_have_text("6")
        review(page, "key")
        follow(page, "All audit records of this key")
        expect(page.locator("summary.row strong")).to_have_text(["GenerateDataKey", "Encrypt"] * 3 + ["CreateAlias", "CreateKey"])
        review(page, "audit-records")
        page.get_by_label("Command").fill("delete")
        press(page, "Search")
        see(page, "no record has the command")

        follow(page, "Users")
        see(page, "carol")
        review(page, "users")
        page.get_by_role("row", name="billing").get_by_role("link", name="Keys").click()
        expect(page.locator("tbody th a")).to_have_text(["payments"])

        cluster.make_hostile_key()
        follow(page, "Keys")
        follow(page, "<b>x</b>")
        assert "\\u001b[2J\\u202e" in page.locator("h1").inner_text() and page.locator("main b").count() == 0
        assert page.locator("input[type=password], form[method=post]:not([action='/sign-out'])").count() == 0

        cbom = strongroom("keys", "--dir", "prod", "--cbom", env=AUDITOR)
        validator = JsonStrictValidator(SchemaVersion.V1_6)
        assert validator.validate_str(cbom) is None, validator.validate_str(cbom)
        assert validator.validate_str(cbom.replace('"secret-key"', '"secret-keys"')) is not None
        components = {it["bom-ref"]: it["cryptoProperties"] for it in json.loads(cbom)["components"]}
        assert components["algorithm/ml-dsa-65"]["algorithmProperties"]["nistQuantumSecurityLevel"] == 3

        cluster.servers[2].kill()
        follow(page, "Keys")
        see(page, "does not answer")
        expect(page.get_by_role("row", name="forgotten")).to_contain_text("unknown")
        review(page, "keys-with-a-gap")
finally:
    console.kill()
finish("auditor")
