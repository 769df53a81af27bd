"""From an empty region to a signature, by clicks and by the commands that the pages print.

The long form goes on with approvals and backups.
"""

import time

from browser import *
from harness import finish, wait_for

PASSWORD = "a-test-password"
ADMIN = {"STRONGROOM_CONFIG": str(WORK / "client.json"), "CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": f"admin:{PASSWORD}"}
WEST = Path(DIR, "west")


@contextlib.contextmanager
def enrolled_rack():
    """A host for the first HSM, so that the console has to ask an agent for its log."""
    agent = subprocess.Popen([STRONGROOM, "host", "run", "--dir", f"{DIR}/rack", "--listen", "127.0.0.9:2226", "--zone", ZONES[0],
                              "--addresses", "127.0.0.20", "--fleet", f"{DIR}/fleet"], stdout=subprocess.PIPE)
    try:
        assert b"listens" in agent.stdout.readline()
        terminal("strongroom host token --dir ../rack | strongroom host add rack-1 --dir ../region")
        yield
    finally:
        agent.kill()


def create(page):
    review(page, "create")
    page.get_by_label("Name").fill("Payments")
    press(page, "Create cluster")
    press(page, "Start the HSM")


def compare(page):
    see(page, "Run this on rack-1")
    printed = run_printed(page, "grep")
    assert page.locator(".fingerprint").text_content() in printed
    page.get_by_label("Paste what").fill("0" * 64)
    press(page, "Compare")
    see(page, "The fingerprints differ")
    review(page, "compare")
    page.get_by_label("Paste what").fill(printed)
    press(page, "Compare")


def certify(page):
    def upload(signed):
        for field, file in [("cluster.crt", signed), ("customerCA.crt", "customerCA.crt")]:
            page.get_by_label(f"Choose {field}").set_input_files(WORK / file)
            expect(page.get_by_label(f"Or paste {field}")).to_have_value((WORK / file).read_text())
        press(page, "Upload the certificates")

    download(page, "cluster.csr")
    review(page, "certify")
    run_printed(page, "openssl")
    page.get_by_label("Choose cluster.crt").set_input_files(WORK / "customerCA.key")
    field = page.get_by_label("Or paste cluster.crt")
    wait_for("the warning", lambda: "private key" in field.evaluate("field => field.validationMessage"))
    assert field.input_value() == ""
    upload("customerCA.crt")
    expect(page.locator(".notice.bad")).to_contain_text("certificate")
    upload("cluster.crt")


def activate_and_sign(page):
    see(page, "Waiting for the activation")
    review(page, "activate")
    run_printed(page, "activate", f"{PASSWORD}\n" * 2)
    see(page, "Waiting for the first use")
    review(page, "first-signature")
    program, *lines = page.locator(".commands pre").all_text_contents()
    prompts = {"login": 1, "user": 2}
    typed = "".join(f"{line}\n" + f"{PASSWORD}\n" * prompts.get(line.split()[0], 0) for line in lines)
    assert '"signature"' in terminal(program, typed, STRONGROOM_CONFIG=ADMIN["STRONGROOM_CONFIG"])
    see(page, "Your cluster works")
    follow(page, "add HSMs")
    see(page, "Everything stops if one HSM fails")
    review(page, "one-hsm")


def add_hsm(page, zone, state):
    """Adds an HSM that needs an approval, and compares its fingerprint with its log."""
    follow(page, "Strongroom")
    press(page, f"Add an HSM in {zone}")
    follow(page, "Approve it")
    see(page, state)
    hsm = page.get_by_text("waits to join Payments").text_content().split()[0]
    [log] = REGION_FOLDER.glob(f"control/clusters/*/hsms/{hsm}/*.log")
    assert page.locator(".fingerprint").text_content() in log.read_text()


def approve(page):
    add_hsm(page, ZONES[1], "Needs the owner")
    review(page, "approvals")
    run_printed(page, "join.key")
    run_printed(page, "install")
    see(page, "No HSM waits")
    [cluster] = client().describe_clusters()["Clusters"]
    until_hsms(client(), cluster["ClusterId"], 2)
    terminal("cloudhsm-cli cluster join-policy set --policy quorum --approvals 1", **ADMIN)
    add_hsm(page, ZONES[2], "0 of 1 approvals")
    run_printed(page, "join approve", **ADMIN)
    until_hsms(client(), cluster["ClusterId"], 3)
    assert '"requests": []' in run_printed(page, "request list", **ADMIN)
    see(page, "quorum request approve 1 --sign-with approver.key")
    follow(page, "Strongroom")
    see(page, "Healthy: 1 HSM can fail")


def drill(page):
    follow(page, "Backups")
    expect(page.locator(".badge.bad", has_text="Never")).to_be_visible()
    press(page, "Back up now")
    see(page, "Backup started")
    expect(page.locator("a.row").first).to_contain_text("Ready")
    run_printed(page, "drill")
    see(page, "Passed")
    [note] = REGION_FOLDER.glob("control/clusters/*/last-drill.json")
    note.write_text(json.dumps({"time": int(time.time()) - 31 * 86400}))
    expect(page.locator(".badge.bad")).to_have_text("Overdue: 31 days ago")
    review(page, "backups")


def delete(page, name):
    page.locator("#delete summary").click()
    page.get_by_label("to confirm").fill(name)
    press(page, "Delete")


def copy_restore_and_delete(page):
    page.locator("a.row").first.click()
    press(page, "Copy the backup")
    wait_for("the copy", lambda: any(path.is_file() for path in WEST.rglob("*")))
    review(page, "backup")
    delete(page, "yes")
    see(page, "Nothing was deleted")
    delete(page, page.locator("h1").text_content())
    press(page, "Keep this backup")
    page.get_by_label("Name").fill("Restored")
    press(page, "Restore into a new cluster")
    press(page, f"Add an HSM in {ZONES[0]}")
    see(page, "2 objects")
    until_hsms(client(), page.url.split("/")[-1], 1)
    follow(page, "Clusters")
    review(page, "clusters")
    follow(page, "Restored")
    follow(page, "hsm-")
    delete(page, page.locator("h1").text_content())
    see(page, "No HSM runs yet")
    delete(page, "Restored")
    expect(page.locator("a.card h2")).to_have_text(["Payments"])


WEST.mkdir()
write_region_file(join_policy="owner", backups={"fleet": f"{DIR}/fleet", "regions": [{"name": "sr-west-1", "folder": str(WEST)}]})
with chromium() as browser:
    control = Control()
    page = sign_in(new_page(browser))
    with enrolled_rack():
        for step in [create, compare, certify, activate_and_sign] + ([approve, drill, copy_restore_and_delete] if IS_LONG else []):
            step(page)
    control.stop()
finish("first_start")
