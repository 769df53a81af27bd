"""Ends all faults, and runs the commands that `status` prints until the cluster is healthy."""

import collections
import re
import shlex
import time

from command import invoke
from report import ENFORCED, log, require

SECONDS_MAX = 60
"""Without the time of the cures themselves. A server waits up to 30 s before it restarts a child."""
SETTLING_SECONDS = 2
GIVING_UP_SECONDS = 35
"""The operator gives an HSM up at once only if one is known to be lost."""
NO_CURES = re.compile(r"strongroom (status|doctor|server|console|down)\b|--raise|SERVER…|replace NAME|replace \S+ SERVER|other\.backup")


def printed_commands(text):
    found = re.findall(r"`((?:strongroom|cloudhsm-cli) [^`]*)`", text)
    return [command for command in dict.fromkeys(found) if not NO_CURES.search(command)]


def complaint(deployment):
    """Why the cluster is not healthy, if it is not."""
    if not deployment.status():
        return "`status --ready` fails"
    deployment.update_members()
    serving = {hsm["hsm-id"] for hsm in deployment.report["hsms"] if hsm["role"] != "none" and hsm.get("condition") == "serving"}
    if not serving == {hsm["hsm-id"] for hsm in deployment.report["hsms"]} == {hsm.id for hsm in deployment.members}:
        return f"the members are {[hsm.id for hsm in deployment.members]}, and {sorted(serving)} serve"
    if commands := printed_commands("\n".join(deployment.report["warnings"])):
        return f"`status` still names {commands}"
    return "; ".join(deployment.failing_services()) or deployment.unfinished_work()


def delay(deployment, command):
    is_any_lost = any(not (hsm.has_secrets() and hsm.current_at) for hsm in deployment.members)
    names_member = any({hsm.id, hsm.name} & set(shlex.split(command)) for hsm in deployment.members)
    gives_up = "recover" in command or (names_member and re.search("replace|--force", command))
    return GIVING_UP_SECONDS if gives_up and not is_any_lost else SETTLING_SECONDS


def run_cure(deployment, command):
    arguments = shlex.split(command)
    for hsm in deployment.hsms.values():
        hsm.is_targeted |= hsm.id in arguments or hsm.name in arguments
    needs_majority = arguments[1] in ("add", "leave", "replace", "renew")
    seconds = 8 if needs_majority and not (deployment.report and deployment.report["leader"]) else 90
    result = invoke(deployment.complete(arguments[arguments[0] == "strongroom":]), seconds, env=deployment.admin_environment())
    log(f"    {command}: {result}")


def cure(deployment):
    log("  the cures that `status` prints")
    deployment.undo_faults(deployment.faults)
    if "cures" not in ENFORCED:
        return
    attempts, first_seen = collections.Counter(), {}
    deadline = time.monotonic() + SECONDS_MAX
    while why := complaint(deployment):
        text = invoke(["status", "--dir", deployment.directory], 60).output
        now = time.monotonic()
        if now > deadline:
            require("cures", False, f"in the end, {why}:\n{text}")
        # What is printed only while the HSMs start is no cure.
        first_seen = {command: first_seen.get(command, now) for command in printed_commands(text)}
        ready = [command for command, since in first_seen.items()
                 if now - since > delay(deployment, command) and attempts[command] < 2]
        if ready:
            command = min(ready, key=attempts.__getitem__)
            attempts[command] += 1
            run_cure(deployment, command)
            deadline += time.monotonic() - now
            first_seen = {}
        else:
            time.sleep(1)
        deployment.after_step(None)
    for hsm in deployment.members:
        hsm.is_targeted = False
    deployment.needs_cure = False
