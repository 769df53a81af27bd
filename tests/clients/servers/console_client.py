"""`strongroom console` for the cluster in `prod`, and a client without a browser."""

import html
import subprocess
import urllib.error
import urllib.parse
import urllib.request

from harness import wait_for
from harness.servers import STRONGROOM


class Console:
    def __init__(self, *options, signs_in=True):
        self.browser = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())
        self.options, self.signs_in = options, signs_in

    def __enter__(self):
        self.process = subprocess.Popen([STRONGROOM, "console", "--dir", "prod", *self.options], stdout=subprocess.PIPE, text=True)
        try:
            self.origin, self.code = self.process.stdout.readline().strip().split("/sign-in?code=")
            assert not self.signs_in or self.request("/sign-in", {"code": self.code})[0] == 200
        except BaseException:
            self.process.kill()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()

    def request(self, path, form=None):
        """The status and the page, after any redirects."""
        body = form and urllib.parse.urlencode(form).encode()
        try:
            response = self.browser.open(urllib.request.Request(self.origin + path, body, {"Origin": self.origin}), timeout=60)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, html.unescape(response.read().decode())

    def page_with(self, path, *texts):
        def find():
            code, page = self.request(path)
            assert code == 200, page
            return all(text in page for text in texts) and page
        return wait_for(f"{path} shows {texts}", find)
