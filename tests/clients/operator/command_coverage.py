"""Fails if the program has a command that the operator does not run, unless EXEMPT gives a reason. `run.py` starts with this.

It covers all commands of `strongroom`, and those of `cloudhsm-cli` that the last release lacks.
"""

import re
import sys

import gateway_procedures
import quorum_procedures
import server_procedures
import up_procedures
from harness import execute
from harness.servers import STRONGROOM
from machine import RELEASED

# By the set-up, the COMMANDS, the checks and `key_lifecycle.py`. The procedures name theirs with `runs`.
RUN_BY_STEPS = [
    "init", "add", "restore", "kit rotate", "credential add", "credential list", "credential revoke", "up", "env", "down", "status",
    "doctor", "backup create", "backup list", "backup fetch", "backup drill", "upgrade", "renew", "replace", "leave", "zeroise",
    "server", "recover", "unlock", "audit export", "audit verify", "kms access-key create", "kmip client add",
    *(f"cloudhsm-cli {it}" for it in ["cluster deletion-policy set", "key list-deleted", "key undelete", "key purge", "key transfer"]),
]
# The reason, and the commands.
EXEMPT = {
    "a service, which `server` and `up` start": ["hsm", "control"],
    "it installs a systemd service": ["server setup"],
    "it needs appliances, with a TPM and a disk image": ["appliance configure", "appliance measure", "appliance set"],
    "the operator's regions have no hosts": ["host run", "host token", "host add", "host list", "host remove"],
    "the operator's clusters have no security domain": ["backup share"],
    "it is for the damaged store of a lone HSM, and no fault damages the last copy of the keys": ["salvage"],
    "it needs another product as its source": ["import softhsm2", "import cloudhsm"],
    "it uses no cluster": ["softhsm2-util", "completions"],
}


def commands(program, *words):
    """The commands below `words` that have no subcommands, from the help."""
    usage = execute(program, *words, "--help").stdout
    section = usage.partition("\nCommands:\n")[2].partition("\n\n")[0]
    names = [name for name in re.findall(r"^  ([a-z][\w-]*)", section, re.M) if name != "help"]
    return {command for name in names for command in commands(program, *words, name)} or {" ".join(words)}


present = commands(STRONGROOM)
if RELEASED:
    present |= commands(STRONGROOM, "cloudhsm-cli") - commands(RELEASED, "cloudhsm-cli")
modules = [server_procedures, quorum_procedures, gateway_procedures, up_procedures]
covered = {*RUN_BY_STEPS, *(command for module in modules for procedure in module.PROCEDURES for command in procedure.commands),
           *(command for exempt in EXEMPT.values() for command in exempt)}
assert "backup create" in present, f"cannot read the commands from the help of {STRONGROOM}"
if missing := sorted(present - covered):
    sys.exit(f"operator: no step or procedure runs {missing}. Add one, or give a reason in EXEMPT of {__file__}")
