"""Debian's Chromium and a terminal, as a person uses them. Both run in a network namespace that has only loopback.

Environment: that of control/region.py, and AXE, the path of axe.min.js. With PICTURES, a folder, `review` saves each page there.
"""

import contextlib
import itertools
import os
import shutil
from pathlib import Path

from harness import IS_FULL, attempt, shell, strongroom
from network import ip, leave_network
from playwright.sync_api import expect, sync_playwright
from region import *

WORK = Path(DIR, "work")
REGION_FOLDER = Path(DIR, "region")
PICTURES = os.environ.get("PICTURES")
IS_LONG = bool(PICTURES) or IS_FULL
LOOKS = list(itertools.product(["light", "dark"], [360, 1200]))
NEXT_LOOK = itertools.cycle(LOOKS)

leave_network()
ip("link set lo up")
WORK.mkdir()
os.environ["PATH"] = os.path.dirname(STRONGROOM) + ":" + os.environ["PATH"]
expect.set_options(timeout=PATIENCE * 1000)
complaints = []


@contextlib.contextmanager
def chromium():
    """A browser. Afterwards the region is stopped, and no page may have thrown an error or broken the security policy."""
    try:
        with sync_playwright() as playwright:
            rules = "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.*"
            options = [rules, "--no-proxy-server", "--disable-gpu", "--disable-quic"]
            yield playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell"), args=options)
        assert not complaints, complaints
    finally:
        end_all()
        attempt("down", "--dir", REGION_FOLDER)


def new_page(browser, **options):
    page = browser.new_context(**options).new_page()
    page.set_default_timeout(PATIENCE * 1000)
    page.on("pageerror", lambda error: complaints.append(error))
    page.on("console", lambda message: "Content Security Policy" in message.text and complaints.append(message.text))
    return page


def link(user="admin"):
    return strongroom("console", "--dir", REGION_FOLDER, "--user", user).strip()


def sign_in(page, user="admin"):
    page.goto(link(user))
    press(page, "Sign in")
    see(page, "Sign out")
    return page


def press(page, name):
    page.get_by_role("button", name=name, exact=True).click()
    page.wait_for_load_state()


def follow(page, name):
    page.get_by_role("link", name=name).first.click()
    page.wait_for_load_state()


def see(page, text):
    expect(page.get_by_text(text).filter(visible=True).first).to_be_visible()


def download(page, name):
    with page.expect_download() as started:
        page.get_by_role("link", name=name).click()
    path = WORK / started.value.suggested_filename
    started.value.save_as(path)
    return path


def terminal(commands, typed="", **variables):
    return shell(commands, cwd=WORK, input=typed, env=variables)


def run_printed(page, words, typed="", **variables):
    """Runs the page's block of commands that has these words."""
    return terminal(page.locator(".commands pre", has_text=words).text_content(), typed, **variables)


def review(page, name):
    """The page must satisfy axe-core, and fit its window. A short run takes the four looks in turn, a long one all of them."""
    page.wait_for_load_state()
    page.evaluate(Path(os.environ["AXE"]).read_text())
    for scheme, width in LOOKS if IS_LONG else [next(NEXT_LOOK)]:
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 760})
        if PICTURES:
            page.screenshot(path=f"{PICTURES}/{name}-{scheme}-{width}.png", full_page=True, caret="initial")
        # An update in the middle of the check would show axe-core parts of two pages.
        page.evaluate("document.querySelector('#live')?.click()")
        found = page.evaluate("axe.run({ preload: false, resultTypes: ['violations'] }).then((result) => result.violations)")
        page.evaluate("document.querySelector('#live')?.click()")
        complaints.extend((name, scheme, width, rule["id"], rule["nodes"][0]["html"]) for rule in found)
        if page.evaluate("document.documentElement.scrollWidth") > width:
            complaints.append((name, width, "scrolls sideways"))
