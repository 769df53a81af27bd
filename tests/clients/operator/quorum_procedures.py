"""The procedures for people and approvals. The approvers are admins with a key file each."""

import json
import os
import re
from pathlib import Path

from approvals import ask
from harness import attempt, shell
from procedures import runs


def add_approvers(terminal, count):
    names = [f"admin{number}_{terminal.name}" for number in range(count)]
    for name in names:
        shell(f"openssl genrsa -out {name}.key 2048")
        terminal.cli(f"user create --username {name} --role admin --password admin-password")
        terminal.cli(f"user change-quorum token-sign register --sign-with {name}.key", pin_of(name))
    return names


def remove_approvers(terminal, names):
    for name in names:
        terminal.cli(f"user delete --username {name} --role admin")


def pin_of(approver):
    return f"{approver}:admin-password"


def file_request(terminal, line, pin=None):
    """Returns the request's number and hash."""
    number = int(re.search(r"request (\d+) needs", terminal.refused(f"cloudhsm-cli {line} --request test", "approvals", pin))[1])
    return number, terminal.cli(f"quorum request show {number} --out {terminal.name}.{number}", pin)["hash"]


def run_approved(terminal, line, approvers, pin=None):
    """The first approver signs online, and the second signs the request's file."""
    (number, digest), (online, offline) = file_request(terminal, line, pin), approvers
    approved = terminal.cli(f"quorum request approve {number} --sign-with {online}.key --expect {digest}", pin_of(online))
    terminal.expect(approved["missing"], 1)
    terminal.cli(f"quorum request sign {terminal.name}.{number} --sign-with {offline}.key --expect {digest}")
    terminal.expect(terminal.cli(f"quorum request submit {terminal.name}.{number}", pin)["status"], "approved")
    return terminal.cli(f"{line} --request test", pin)


@runs("cloudhsm-cli key set-approvers",
      *(f"cloudhsm-cli quorum request {it}" for it in ["list", "show", "approve", "sign", "submit", "deny", "cancel"]))
def delete_a_key_with_approvers(cluster, terminal, random):
    def requests():
        return {it["id"]: it["status"] for it in terminal.cli("quorum request list", cluster.pin)["requests"]}

    first, second, third = approvers = add_approvers(terminal, 3)
    key = f"--filter attr.label={terminal.name}"
    check_value = terminal.make_key(f"--approvers {first} {second} --manage-key-quorum-value 2 --use-key-quorum-value 2")
    number, _ = file_request(terminal, f"key delete {key}", cluster.pin)
    terminal.cli(f"quorum request deny {number}", pin_of(second))
    terminal.expect((requests(), terminal.check_values()), ({number: "denied"}, [check_value]))
    terminal.cli(f"quorum request cancel {number}", cluster.pin)
    terminal.expect(requests(), {})
    run_approved(terminal, f"key set-approvers {key} --approvers {first} {third}", [first, second], cluster.pin)
    run_approved(terminal, f"key delete {key}", [third, first], cluster.pin)
    terminal.expect((requests(), terminal.check_values()), ({}, []))
    terminal.cli(f"key purge {key}")
    remove_approvers(terminal, approvers)


@runs("cloudhsm-cli quorum request enforce", "cloudhsm-cli quorum token-sign sign")
def turn_tokens_off_and_on(cluster, terminal, random):
    def is_enforced():
        return terminal.cli("quorum token-sign list-quorum-values").get("requests-enforced", False)

    approvers, token = add_approvers(terminal, 2), f"{terminal.name}.token"
    set_value = "quorum token-sign set-quorum-value --service"
    for service in ["user", "cluster", "quorum"]:
        terminal.cli(f"{set_value} {service} --value 2")
    run_approved(terminal, "quorum request enforce", approvers)
    terminal.expect(is_enforced(), True)
    run_approved(terminal, "quorum request enforce --off", approvers)
    terminal.expect(is_enforced(), False)
    with terminal.started("cloudhsm-cli interactive") as session:
        ask(session, f"login --username admin --role admin --password {cluster.admin_pin.partition(':')[2]}")
        for service in ["user", "cluster", "quorum"]:
            ask(session, f"quorum token-sign generate --service quorum --token {token}")
            for name in approvers:
                sign = f"quorum token-sign sign --token {token} --username {name} --sign-with {name}.key"
                [digest] = re.findall(r"hash: (\w+)", terminal.refused(f"cloudhsm-cli {sign}", "--expect"))
                terminal.cli(f"{sign} --expect {digest}")
            ask(session, f"{set_value} {service} --value 1 --approval {token}")
    # This fails if the `user` quorum is still on.
    remove_approvers(terminal, approvers)


@runs("cloudhsm-cli user unlock")
def unlock_an_admin_by_key(cluster, terminal, random):
    [name] = approvers = add_approvers(terminal, 1)
    for _ in range(5):
        terminal.refused("cloudhsm-cli user list-deleted", "", f"{name}:wrong-password")
    terminal.cli(f"user unlock --username {name} --sign-with {name}.key")
    terminal.cli("user list-deleted", pin_of(name))
    remove_approvers(terminal, approvers)


@runs("login", "logout", "sign", "verify", "approve", "app add", *(f"access {it}" for it in ["add", "list", "show", "remove"]),
      *(f"key {it}" for it in ["create", "list", "show", "public", "share", "unshare", "rotate", "delete", "undelete"]))
def use_the_everyday_commands(cluster, terminal, random):
    def as_person(line, password=""):
        """On the person's own machine."""
        terminal.history.append(line)
        ran = attempt(*line.split(), "--json", input=password, env={**terminal.environment(), "XDG_RUNTIME_DIR": os.path.abspath(name)})
        terminal.expect((ran.returncode, ran.stderr if ran.returncode else ""), (0, ""))
        return json.loads(ran.stdout)

    name, app = terminal.name, f"{terminal.name}_app"
    os.mkdir(name)
    Path(f"{name}.txt").write_text(name)
    as_person(f"access add {name} --role crypto-user", "a-password")
    terminal.run(f"app add {app}")
    for line in [f"key create {name} --for sign", f"key share {name} {name}", f"key share {name} {app}", f"key rotate {name}"]:
        terminal.run(line, cluster.pin)
    as_person(f"login {name}", "a-password")
    as_person(f"sign {name} {name}.txt")
    terminal.expect(([it["name"] for it in as_person("key list")["keys"]], as_person("approve")["waiting"]), ([name], []))
    as_person("logout")
    terminal.expect(terminal.run(f"access show {app}")["uses"], [name])
    for line in [f"key unshare {name} {app}", f"key delete {name} --yes", f"key undelete {name}", f"key show {name}", f"key public {name}",
                 f"verify {name} {name}.txt", f"key delete {name} --yes"]:
        terminal.run(line, cluster.pin)
    terminal.cli(f"key purge --filter attr.label={name}")
    for user in [name, app]:
        # It fails if it can't see the gateways' clients.
        terminal.attempt(f"access remove {user} --yes")
    terminal.expect([it for it in terminal.run("access list")["access"] if it["name"] in [name, app]], [])


PROCEDURES = [use_the_everyday_commands, delete_a_key_with_approvers, unlock_an_admin_by_key, turn_tokens_off_and_on]
