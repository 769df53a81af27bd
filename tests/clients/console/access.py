"""Who gets into the console, what they may do there, and what other sites and other people's text can't do."""

import csv
import http.server
import threading
import time

from browser import *
from harness import finish

URL = "http://127.0.0.1:8554"
LABEL = "<img src=x onerror=\"document.title='ran'\">"
FORMULA = "=1+1"


def clusters():
    return [cluster["ClusterId"] for cluster in client().describe_clusters()["Clusters"]]


def use_a_link_once(page):
    answer = page.goto(URL)
    assert answer.status == 401
    assert answer.headers["content-security-policy"] == "default-src 'self'; frame-ancestors 'none'"
    review(page, "signed-out")
    once = link()
    for outcome in ["Sign out", "already used"]:
        page.goto(once)
        press(page, "Sign in")
        see(page, outcome)
    [cookie] = page.context.cookies()
    assert (cookie["httpOnly"], cookie["sameSite"], cookie["secure"]) == (True, "Strict", False)
    stored = logged().encode() + b"".join(path.read_bytes() for path in REGION_FOLDER.glob("control/*.db*"))
    assert b"CreateConsoleLink" in stored
    assert once.split("=")[1].encode() not in stored and cookie["value"].encode() not in stored


def show_text_as_text(page):
    # The API refuses such a tag, but its event quotes it. The second one is put behind the API's back.
    with contextlib.suppress(ClientError):
        client(FORMULA).tag_resource(ResourceId=cluster, TagList=[{"Key": "Name", "Value": LABEL}])
    quoted = LABEL.replace("'", "''")
    page.goto(URL)
    in_state(f"INSERT INTO tags VALUES ('{cluster}', 'Name', '{quoted}')")
    for _ in ["by an update", "as a page"]:
        expect(page.locator("h1")).to_have_text(LABEL)
        page.reload()
    follow(page, "Events")
    expect(page.locator("summary.row")).to_have_count(2)
    page.get_by_label("Search").fill(LABEL)
    press(page, "Search")
    expect(page.get_by_label("Search")).to_have_value(LABEL)
    page.get_by_label("Search").fill("")
    page.get_by_label("Result").select_option("Refused")
    press(page, "Search")
    page.locator("summary.row").click()
    see(page, "<img src=x onerror=")
    assert page.locator("main img").count() == 0
    review(page, "events")
    [row] = csv.DictReader(download(page, "CSV").open())
    assert (row["What"], row["User"]) == ("TagResource", "'" + FORMULA), row


def page_through_events(page):
    api = client()
    for _ in range(60):
        api.list_tags(ResourceId=cluster)
    page.goto(f"{URL}/events?show=all&search=ListTags")
    expect(page.locator("summary.row")).to_have_count(50)
    follow(page, "Older records")
    expect(page.locator("summary.row")).to_have_count(10)


def refuse_other_sites(page):
    page.goto(f"{URL}/clusters/new")
    form = page.locator("main form").evaluate("form => form.outerHTML").replace("<form", f'<form action="{page.url}"')
    page.locator("main [name=token]").evaluate("field => field.value = ''")
    press(page, "Create cluster")
    see(page, "not from your session")
    # Another port of the same host gets past SameSite, and this form even has the right token.
    (WORK / "form.html").write_text(form)
    site = http.server.ThreadingHTTPServer(("127.0.0.1", 0), lambda *given: http.server.SimpleHTTPRequestHandler(*given, directory=WORK))
    threading.Thread(target=site.serve_forever, daemon=True).start()
    page.goto(f"http://127.0.0.1:{site.server_port}/form.html")
    press(page, "Create cluster")
    see(page, "came from another site")
    assert clusters() == [cluster]
    assert page.goto("http://rebound.test:8554/sign-in").status == 421


def sign_out_at_the_server(page):
    page.goto(URL)
    cookies = page.context.cookies()
    press(page, "Sign out")
    assert page.context.cookies() == []
    page.context.add_cookies(cookies)
    assert page.goto(URL).status == 401


def keep_to_the_keys_rights(page):
    sign_in(page, "reader").goto(f"{URL}/clusters/new")
    expect(page.get_by_role("button", name="Create cluster")).to_be_disabled()
    token = page.locator("main [name=token]").input_value()
    for operation in ["CreateCluster", "CreateHsm", "InitializeCluster", "CreateBackup", "CopyBackupToRegion", "RestoreBackup",
                      "DeleteBackup", "DeleteHsm", "DeleteCluster"]:
        form = {"token": token, "operation": operation, "cluster": cluster, "subnet": SUBNET_IDS[0]}
        form |= dict.fromkeys(["hsm", "backup", "confirm"], LABEL)
        answer = page.request.post(page.url, form=form, headers={"Origin": URL})
        assert answer.status == 403 and f"not authorized to perform: cloudhsm:{operation}" in answer.text(), operation
    page.goto(f"{URL}/events?search=strongroom-console+reader")
    expect(page.locator("summary.row .bad")).to_have_count(9)
    paths = [f"{URL}/clusters/{cluster}{rest}" for rest in ["", "/setup", "/audit/audit-verify.py"]]
    assert {page.request.get(path).status for path in paths} == {200}
    sign_in(page, "other")
    assert {page.request.get(path).status for path in paths} == {404}
    assert cluster not in page.request.get(f"{URL}/events.csv").text()


def end_an_idle_session_on_tls(page):
    terminal("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout tls.key -out tls.crt -subj /CN=console.test")
    tls = {"certificate": f"{WORK}/tls.crt", "key": f"{WORK}/tls.key"}
    write_region_file(console={"listen": "127.0.0.1:8443", "url": "https://console.test:8443", "tls": tls, "idle_seconds": 5})
    control = Control()
    page.goto(link())
    press(page, "Sign in")
    see(page, "Your session has ended")
    [cookie] = page.context.cookies(page.url)
    assert cookie["secure"]
    control.stop()


KEYS[FORMULA] = ("AKIAFORMULA000000000", "f" * 40, "full", "111122223333")
write_region_file()
with chromium() as browser:
    control = Control()
    late, made = link(), time.monotonic()
    cluster = client().create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS)["Cluster"]["ClusterId"]
    page = new_page(browser, ignore_https_errors=True)
    for step in [use_a_link_once, show_text_as_text, page_through_events, refuse_other_sites, sign_out_at_the_server, keep_to_the_keys_rights]:
        step(page)
    page.goto(late)
    review(page, "sign-in")
    if IS_LONG:
        time.sleep(max(0, made + 61 - time.monotonic()))
        press(page, "Sign in")
        see(page, "This link has expired")
    control.stop()
    end_an_idle_session_on_tls(page)
finish("access")
