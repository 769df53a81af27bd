"""The commands and faults that all kinds of deployment share."""

import os

from command import Command, invoke
from processes import services
from report import require_soon


def is_removed(deployment, hsm):
    return deployment.update_members() and hsm not in deployment.members


def removal(deployment, hsm, arguments, **options):
    """A command that removes `hsm`."""
    def undone():
        return is_sound and hsm.has_secrets() and f"{hsm} still has its secrets"

    is_sound = hsm.has_secrets() and deployment.is_calm() and "--force" not in arguments
    return Command(arguments, targets=[hsm], removes=hsm, undone=undone, **options)


def leave(deployment, random):
    hsm = random.choice(deployment.members)
    has_other_holder = any(other is not hsm and other.may_have_keys() for other in deployment.members)
    return removal(deployment, hsm, ["leave", random.choice([hsm.name, hsm.id])], is_done=lambda: is_removed(deployment, hsm),
                   must_fail="" if has_other_holder or not deployment.is_calm() else "it was the last HSM with the keys",
                   is_valid=has_other_holder)


def leave_again(deployment, random):
    names = {hsm.name for hsm in deployment.members}
    gone = [hsm for hsm in deployment.hsms.values() if hsm.is_removed and hsm.name not in names]
    return gone and Command(["leave", random.choice(gone).name], is_valid=deployment.has_copies)


def zeroise(deployment, random):
    def after(result):
        deployment.needs_cure = True
        hsm.has_lost_records = True

    hsm = random.choice(deployment.members)
    others = [other for other in deployment.members if other is not hsm and other.may_have_keys() and deployment.is_reachable(other)]
    is_last = not others and hsm.may_have_keys() and not any(fault.may_stop_changes for fault in deployment.faults)
    return Command(["zeroise", random.choice([hsm.name, hsm.id])], targets=[hsm], is_tamper_switch=True, after=after, is_valid=bool(others),
                   must_fail="no other holder of the keys answers" if is_last else "",
                   undone=lambda: hsm.has_secrets() and f"{hsm} still has its secrets")


def drill(deployment, random):
    def leftovers():
        # Unlike `rglob`, this tolerates a directory that is being removed. The runtime directory is below this one.
        keys = [f"{path}/seal.key" for path, _, files in os.walk(".") if "/drill" in path and "seal.key" in files]
        return keys + [f"the process {pid}" for pid, arguments in services("hsm").items() if "drill" in " ".join(arguments)]

    def after(result):
        require_soon("5", leftovers, "the drill has left ", seconds=10)

    return Command(["backup", "drill"], after=after, runs_alone=True)


def recover(deployment, random):
    """Mostly when the majority is lost; otherwise it must give up nobody who answers."""
    def before():
        if not deployment.takes_changes:
            deployment.excuse_keys_missing_on(survivors)
            for hsm in deployment.members:
                hsm.has_lost_records |= hsm not in survivors

    def after(result):
        if result.code == 0 and not was_taking_changes:
            deployment.give_up([hsm for hsm in deployment.members if not deployment.is_reachable(hsm)], random)

    def undone():
        return not deployment.probe(0) and "the cluster takes no changes"

    survivors = [hsm for hsm in deployment.members if hsm.may_have_keys() and deployment.is_reachable(hsm)]
    was_taking_changes = deployment.takes_changes
    # With a wrong name, the test can't tell whom the command will reach.
    if (was_taking_changes and random.random() < 0.98) or any(fault.may_stop_changes for fault in deployment.faults):
        return None
    # The owner would not sign for survivors that lack the keys.
    if not any(hsm in deployment.holders() for hsm in survivors):
        return None
    return Command(["recover"], is_valid=False, needs_majority=False, runs_alone=True, before=before, after=after, undone=undone)


def wrong_passwords(deployment, random):
    if not deployment.takes_changes:
        return None
    user = random.choice(["kms_gateway", "kmip_gateway"])
    for number in range(5):
        invoke(["cloudhsm-cli", "key", "list"], 20, env={
            "STRONGROOM_CONFIG": os.path.abspath("probe.json"), "CLOUDHSM_ROLE": "crypto-user",
            "CLOUDHSM_PIN": f"{user}:wrong-password-{random.random()}-{number}", "XDG_STATE_HOME": os.path.abspath("stranger")})
    deployment.needs_cure = True
    return f"a stranger tries five wrong passwords for {user}"
