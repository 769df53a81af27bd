"""`strongroom console` shows a cluster of servers from the owner's directory, and can change nothing."""

import re
import signal
from pathlib import Path

import messages
from console_client import Console
from harness import finish, refused, strongroom
from harness.servers import INIT, Server, reported, status

servers = [Server() for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, "--kms")
Path("prod/recovery-kit").unlink()
refused("must be a loopback address", "console", "--dir", "prod", "--listen", "0.0.0.0:0")
refused("leave out --user", "console", "--dir", "prod", "--user", "reader")

with Console(signs_in=False) as console:
    origin, code, request, page_with = console.origin, console.code, console.request, console.page_with
    assert origin.startswith("http://127.0.0.1:"), origin
    assert request("/")[0] == 401
    assert request("/sign-in", {"code": code})[0] == 200
    assert request("/sign-in", {"code": code})[0] == 401

    hsm_ids = {hsm["server"]: hsm["hsm-id"] for hsm in status("prod")["hsms"]}
    page = page_with("/", "1 HSM can fail", ">Leader<", ">Voter<", "start it with --backup-to", *hsm_ids, *hsm_ids.values())
    # `status`, `doctor` and the console agree.
    problems = status("prod")["problems"]
    doctor = reported("doctor", "--dir", "prod")
    shown = " ".join([part.get("what", "") for part in doctor] + [it["message"] for part in doctor for it in part.get("notes", [])])
    assert "file-seal" in [it["kind"] for it in problems] and all(it["message"] in shown for it in problems), (problems, doctor)
    page_with("/", *(it["message"] for it in problems))
    assert all(f"strongroom {command}" in page for command in ("add", "replace", "backup create")), page
    hsm_path = re.search(rf'href="(/clusters/[^"]+/{hsm_ids[str(servers[0])]})"', page)[1]
    hsm_page = page_with(hsm_path, f"the HSM responds on {servers[0]}", "<dt>Disk</dt>", "serving after")
    page_with("/keys", "needs an auditor's login", "--login NAME")
    page_with("/", "KMS gateway serves")
    backups_page = page_with("/backups", "All changes are in a backup", "on its own disk", ">scheduled<", ">Never<", *hsm_ids)
    for shown in (page, hsm_page, backups_page):
        assert re.findall('<form[^>]* action="([^"]*)"', shown) == ["/sign-out"] and shown.count("<form") == 1, shown
        assert "control plane" not in shown and "strongroom up" not in shown, shown
        for link in set(re.findall('href="(/[^"]*)"', shown)):
            assert request(link)[0] == 200, link
    for path in ("/clusters/new", "/clusters/cluster-other", "/events", "/audit.csv", "/approvals"):
        assert request(path)[0] == 404, path
    token = re.search('name="token" value="([^"]+)"', page)[1]
    code, refusal = request(hsm_path, {"token": token})
    assert code == 403 and "read-only" in refusal, refusal

    servers[0].kill()
    page_with("/", messages.ONE_MORE_FAILURE, "A server does not respond")
    servers[0].start()
    page_with("/", "1 HSM can fail")
    console.process.send_signal(signal.SIGINT)
    assert console.process.wait() == 0
finish("console")
