"""Helpers for the importer's tests. They run in a scratch folder, with the target's variables set."""

import json
import os
from pathlib import Path

import PyKCS11 as p11
from harness import attempt

# The target is a cluster of personality `cloudhsm`, or a local token.
IS_CLUSTER = ":" in os.environ["CLOUDHSM_PIN"]


def report(arguments):
    ran = attempt("import", *arguments.split(), "--json")
    assert ran.stdout, ran.stderr
    lines = json.loads(ran.stdout)["objects"]
    assert ran.returncode == ("refused" in statuses(lines)), ran.stderr
    return lines


def statuses(lines):
    return {it["status"] for it in lines}


def line(lines, label, kind="private key"):
    found = [it for it in lines if it["label"] == label and it["kind"].endswith(kind)]
    assert len(found) == 1, (label, kind, lines)
    return found[0]


def refusals(lines):
    return {it["label"] or Path(it["source"]).name: it["reason"] for it in reversed(lines) if it["reason"]}


def log_in(module=os.environ["STRONGROOM_PKCS11"], pin=os.environ["CLOUDHSM_PIN"]):
    library = p11.PyKCS11Lib()
    library.load(module)
    session = library.openSession(library.getSlotList(tokenPresent=True)[0], p11.CKF_RW_SESSION)
    session.login(pin)
    return session


def template(**attributes):
    return [(getattr(p11, f"CKA_{name.upper()}"), value) for name, value in attributes.items()]


def find(session, kind, **attributes):
    [found] = session.findObjects([(p11.CKA_CLASS, kind), *template(**attributes)])
    return found
