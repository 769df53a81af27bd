"""Waits for a condition without taking the processor from what it waits for."""

import time


def poll(condition, seconds, pause=None):
    """The condition's first true value, or its last one after `seconds`.

    A check may start a program, so each pause is four times as long as the check before it, within limits, unless `pause` fixes it.
    """
    deadline = time.monotonic() + seconds
    while True:
        begin = time.monotonic()
        if (found := condition()) or begin > deadline:
            return found
        time.sleep(pause or min(max(4 * (time.monotonic() - begin), 0.05), 1))


def wait_for(what, condition, seconds=120, pause=None):
    """The condition's first true value. The timeout allows for a busy machine: it detects failures and measures nothing."""
    found = poll(condition, seconds, pause)
    assert found, f"never true: {what}"
    return found
