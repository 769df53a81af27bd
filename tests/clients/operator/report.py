"""What a seed prints, and how it fails."""

import os
import time

from harness import poll

BEGIN = time.monotonic()
RULES = {
    "1": "agree first, destroy last",
    "2": "a command keeps the majority",
    "3": "exit 0 means that it was done",
    "4": "health is what a client sees",
    "5": "an interrupted drill leaves nothing",
    "keys": "no acknowledged key is lost",
    "cures": "the commands that `status` prints make the cluster healthy",
}
ENFORCED = {"keys", *os.environ["OPERATOR_RULES"].split(",")}


class Violation(Exception):
    pass


def log(text):
    print(f"{time.monotonic() - BEGIN:6.1f}  {text}\n", end="")


def require(rule, holds, otherwise):
    if not holds and rule in ENFORCED:
        raise Violation(f"rule {rule} ({RULES[rule]}): {otherwise}")


def require_soon(rule, find_problem, context="", seconds=45):
    """`find_problem` returns a text while the rule is broken. Only a lasting problem counts."""
    if rule in ENFORCED and not poll(lambda: not find_problem(), seconds):
        problem = find_problem()
        require(rule, not problem, f"{context}{problem}")
