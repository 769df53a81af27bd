"""One content in the forms in which people save it. Each function gives {name of the form: bytes}."""

import base64
import json
import textwrap


def text(content):
    crlf = content.replace("\n", "\r\n")
    return {
        "plain": content.encode(),
        "no last line end": content.rstrip().encode(),
        "UTF-8 with a mark": crlf.encode("utf-8-sig"),
        "PowerShell": ("\ufeff" + crlf).encode("utf-16-le"),
        "UTF-16 big-endian, no mark": content.encode("utf-16-be"),
        "blanks at line ends": (content.replace("\n", " \t\r\n") + "\n\n").encode(),
    }


def document(value):
    return text(json.dumps(value, indent=2) + "\n")


def lines(content, width):
    return "\n".join(textwrap.wrap(base64.b64encode(content).decode(), width)) + "\n"


def binary(content):
    return {**text(lines(content, 76)), "raw": content}


def pem(content):
    begin, *body, end = content.strip().split("\n")
    der = base64.b64decode("".join(body))
    other = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
    return {
        **text(content),
        "lines of 76": f"{begin}\n{lines(der, 76)}{end}\n".encode(),
        "one line": content.replace("\n", " ").encode(),
        "text around": f"Bag Attributes\n    localKeyID: 01\n{content}Regards\n".encode(),
        "Latin-1 and another block": f"subject=Münze\n{other}{content}".encode("latin-1"),
        "bare Base64": lines(der, 64).encode(),
        "DER": der,
    }
