"""An interactive `cloudhsm-cli`, and approvers who sign its quorum tokens with OpenSSL."""

import base64
import json
from pathlib import Path

from harness import run


def ask(session, command, error_code=0):
    """One command of an interactive session: the data of its answer."""
    print(command, file=session.stdin, flush=True)
    text = ""
    for line in session.stdout:
        text += line
        if line == "}\n":
            break
    answer = json.loads(text)
    assert answer["error_code"] == error_code, (command, answer)
    return answer["data"]


class Approvers:
    """Their keys and tokens are files in `directory`. Each method's `options` are added to the session's commands."""

    def __init__(self, directory):
        self.directory, self.tokens = Path(directory), 0

    def key(self, name):
        key = self.directory / f"approver-{name}.key"
        if not key.exists():
            run("openssl", "genrsa", "-out", key, "2048")
            run("openssl", "rsa", "-in", key, "-pubout", "-out", key.with_suffix(".pem"))
        return key

    def sign(self, path, *names):
        def signature(name, signed):
            command = ["openssl", "dgst", "-sha256", "-sign", self.key(name)]
            return base64.b64encode(run(*command, input=base64.b64decode(signed["approval_data"]), text=False)).decode()

        token = json.loads(path.read_text())
        if "tokens" in token:
            token["tokens"][0]["signed"] = signature(names[0], token["tokens"][0])
        else:
            role = "crypto-user" if "key_reference" in token else "admin"
            token["signatures"] = [{"username": name, "role": role, "signature": signature(name, token)} for name in names]
        path.write_text(json.dumps(token))

    def token(self, session, service, *names, options=""):
        """The file of a new token that these approvers have signed."""
        self.tokens += 1
        path = self.directory / f"{self.tokens}.token"
        ask(session, f"quorum token-sign generate --service {service} --token {path} {options}")
        self.sign(path, *names)
        return path

    def register(self, session, name, options=""):
        """Registers the key of the session's user."""
        token, public_key = self.token(session, "registration", name, options=options), self.key(name).with_suffix(".pem")
        ask(session, f"user change-quorum token-sign register --public-key {public_key} --signed-token {token} {options}")
