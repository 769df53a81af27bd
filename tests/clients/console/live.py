"""The cluster of `up`, watched while a program signs and HSMs hang and die; its audit log; and its pages without scripts."""

import itertools
import re
import time

from browser import *
import messages
from harness import finish, strongroom, wait_for

SIGN = "crypto sign ecdsa --key-filter attr.label=load --hash-function sha256 --data aGVsbG8="


@contextlib.contextmanager
def signing():
    terminal("cloudhsm-cli key generate-asymmetric-pair ec --curve secp256r1 --public-label public --private-label load "
             "--private-attributes sign=true")
    login = 'echo login --username "${CLOUDHSM_PIN%%:*}" --role crypto-user; echo "${CLOUDHSM_PIN#*:}"'
    program = subprocess.Popen(["bash", "-c", f"({login}; while echo {SIGN}; do sleep 0.05; done) | cloudhsm-cli interactive"],
                               stdout=subprocess.DEVNULL, start_new_session=True)
    try:
        yield
    finally:
        os.killpg(program.pid, signal.SIGKILL)


def watch_load(page):
    see(page, "Healthy: 1 HSM can fail")
    expect(page.locator(".zone:has(.hsm.good)")).to_have_count(3)
    with signing():
        expect(page.locator(".chart strong")).to_have_text([re.compile("^[0-9,]{2}"), re.compile("[µm]s$")])
    review(page, "cluster")
    # By keyboard: an update must not take the focus away.
    wait_for("a tile's focus", lambda: page.keyboard.press("Tab") or page.locator(".hsm:focus").count())
    chart = page.locator(".chart").first
    before = chart.inner_html()
    wait_for("an update", lambda: chart.inner_html() != before)
    page.keyboard.press("Enter")
    expect(page.locator("#doctor .badge.good")).to_have_text(["ports", "certificate chain", "clock", "version"])
    expect(page.locator("#log pre")).to_contain_text("INFO")
    see(page, "Disk")
    review(page, "hsm")


def read_audit(page):
    follow(page, "Audit")
    see(page, "Nothing is verified yet")
    run_printed(page, "audit export")
    page.get_by_label("Search").fill("cn_create_user")
    wait_for("the control plane's copy", lambda: press(page, "Search") or page.locator("summary.row").count())
    assert set(page.locator("summary.row strong").all_text_contents()) == {"CN_CREATE_USER"}
    assert "CN_CREATE_USER" in download(page, "CSV").read_text()
    terminal("CLOUDHSM_PIN=$'forger\\n\\e[2J:wrong-password' cloudhsm-cli key list || true")
    page.get_by_label("Search").fill("forger")
    hsms = itertools.cycle(range(3))
    next_hsm = lambda: page.locator("select[name=hsm]").select_option(index=next(hsms)) and press(page, "Search")
    wait_for("the failed login", lambda: next_hsm() or page.locator("summary.row").count())
    _, row = download(page, "CSV").read_text().splitlines()
    assert "forger\\u000a\\u001b[2" in row, row
    expect(page.get_by_text("Verified up to record")).to_have_count(3)
    logs = sorted(REGION_FOLDER.glob("shared-audit/*"))
    for name in ["audit-verify.py", "customerCA.crt", *(log.name for log in logs)]:
        download(page, name)
    # Debian's Python has the library `cryptography`.
    run_printed(page, "audit-verify.py", PATH="/usr/bin")
    lines = logs[0].read_text().splitlines(keepends=True)
    logs[0].write_text("".join(lines[:2] + lines[3:]))
    page.reload()
    see(page, "Not valid")
    review(page, "audit")


def read_without_scripts(page):
    plain = sign_in(new_page(page.context.browser, java_script_enabled=False))
    for name, text in [("hsm-", "Doctor's findings"), ("Events", "CSV"), ("Audit", "CN_"), ("Approvals", "Quorum"), ("Backups", "Last drill")]:
        follow(plain, name)
        see(plain, text)
    expect(plain.get_by_role("button", name="Copy")).to_be_hidden()
    press(plain, "Back up now")
    see(plain, "Backup started")
    plain.context.close()


def watch_failures(page):
    follow(page, "Strongroom")
    processes = hsm_processes()
    leader = page.locator(".hsm:has(.leader)").first.get_attribute("id")
    os.kill(processes.pop(leader), signal.SIGKILL)
    killed = time.monotonic()
    wait_for("the death", lambda: "Down" in page.locator(f"#{leader}").text_content())
    print(f"the page showed the killed HSM after {time.monotonic() - killed:.2f} s")
    see(page, messages.ONE_MORE_FAILURE)
    review(page, "failure")
    frozen, process = processes.popitem()
    os.kill(process, signal.SIGSTOP)
    expect(page.locator(f"#{frozen}")).to_contain_text("No answer")
    see(page, "Changes have stopped")
    os.kill(process, signal.SIGCONT)
    run_printed(page, "strongroom up --dir")
    see(page, "Healthy: 1 HSM can fail")
    strongroom("down")
    see(page, "this page is out of date")


with chromium() as browser:
    assert "the console is on http://127.0.0.1:8554" in strongroom("up", "--dir", REGION_FOLDER)
    os.environ.update(json.loads(strongroom("env", "--json", "--dir", REGION_FOLDER)))
    page = sign_in(new_page(browser))
    for step in [watch_load, read_audit, read_without_scripts, watch_failures]:
        step(page)
finish("live")
