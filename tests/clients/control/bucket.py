"""A folder as an S3 bucket that can be read, for `aws cloudtrail validate-logs`: a file's .signature companion holds
the metadata that CloudTrail gives a digest."""

import http.server
import os
import threading
import urllib.parse
from xml.sax.saxutils import escape


def serve(folder):
    """Serves it until the process ends; gives the endpoint."""

    class Bucket(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            url = urllib.parse.urlparse(self.path)
            query = urllib.parse.parse_qs(url.query, keep_blank_values=True)
            key = urllib.parse.unquote(url.path).lstrip("/").partition("/")[2]
            if "location" in query:
                return self.answer(b"<LocationConstraint/>")
            if not key:
                return self.answer(self.listed(query.get("prefix", [""])[0], query.get("marker", [""])[0]))
            path = os.path.join(folder, key)
            if not os.path.exists(path):
                return self.answer(b"<Error><Code>NoSuchKey</Code><Message>no</Message></Error>", 404)
            headers = {}
            if os.path.exists(path + ".signature"):
                headers["x-amz-meta-signature"] = open(path + ".signature").read()
                headers["x-amz-meta-signature-algorithm"] = "SHA256withRSA"
            self.answer(open(path, "rb").read(), 200, headers)

        def listed(self, prefix, marker):
            keys = [
                os.path.relpath(os.path.join(place, name), folder)
                for place, _, names in os.walk(folder) for name in names
            ]
            keys = sorted(key for key in keys if key.startswith(prefix) and key > marker)
            contents = "".join(f"<Contents><Key>{escape(key)}</Key></Contents>" for key in keys)
            return f"<ListBucketResult><IsTruncated>false</IsTruncated>{contents}</ListBucketResult>".encode()

        def answer(self, body, status=200, headers={}):
            self.send_response(status)
            for name, value in {"content-length": str(len(body)), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Bucket)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"
