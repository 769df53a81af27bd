"""One step: a command in one of several ways, a fault, or the cures. Then the checks that follow every step."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor

import cures
import procedures
from command import Interruption, invoke, kill_with, run_command
from report import ENFORCED, log, require, require_soon


def choose(table, deployment, random):
    """The result of a random function of the table that applies now."""
    weights, functions = zip(*table)
    for _ in range(50):
        if found := random.choices(functions, weights)[0](deployment, random):
            return found
    return None


def inject(deployment, random, table):
    fault = choose(table, deployment, random)
    if isinstance(fault, str):
        log(f"    fault: {fault}")
    elif fault:
        log(f"    fault: {fault.description}")
        fault.steps_left = fault.steps_left or random.randint(1, 3)
        deployment.faults.append(fault)


def time_limit(deployment, command):
    """The operator does not wait long for a command that a fault may block."""
    if deployment.is_calm() or not command.needs_majority:
        return 120
    if not deployment.takes_changes:
        return 5
    return 15 if deployment.faults else 40


def prepare(deployment, command):
    command.before()
    for hsm in command.targets:
        hsm.is_targeted = True
    if command.is_tamper_switch:
        deployment.excuse_keys_missing_on(deployment.holders())


def attempt(deployment, command, directory=None, interruption=None):
    result = run_command(deployment, command, directory or deployment.directory, time_limit(deployment, command), interruption)
    command.after(result)
    return result


def check_result(deployment, command, result, must_succeed, is_undisturbed=True):
    """Rule 3. Another command or a fault at the same time can undo the work of one that was right to exit 0."""
    check_secrets(deployment)
    if result.code == 0:
        require("3", not (command.must_fail and is_undisturbed), f"`{command}` exits 0, but {command.must_fail}")
        if hsm := command.removes:
            require_soon("3", lambda: deployment.update_members() and hsm in deployment.members and f"{hsm} is still a member",
                         f"`{command}` exits 0, but ", seconds=5)
        if is_undisturbed:
            require_soon("3", command.undone, f"`{command}` exits 0, but ", seconds=20)
        return
    require("3", result.code in (None, 1), f"`{command}` ends with {result.code}:\n{result.output}")
    require("3", not must_succeed, f"`{command}` should succeed:\n{result.output}")
    if result.code and is_undisturbed:
        require("3", not command.is_done(), f"`{command}` fails, but its work is done:\n{result.output}")
    if not (command.must_fail and result.code and deployment.is_calm()):
        deployment.needs_cure = True


def alone(deployment, random, command):
    must_succeed = deployment.is_calm() and command.is_valid and not command.must_fail
    result = attempt(deployment, command)
    check_result(deployment, command, result, must_succeed)
    return result


def repeated(deployment, random, command):
    if alone(deployment, random, command).code == 0:
        check_result(deployment, command, attempt(deployment, command), must_succeed=not deployment.faults)


def killed(deployment, random, command):
    number = random.choice([signal.SIGINT, signal.SIGKILL])
    result = attempt(deployment, command, interruption=Interruption.at_random(random, kill_with(number)))
    was_calm = deployment.is_calm()
    check_result(deployment, command, result, must_succeed=False)
    if random.random() < 0.5:
        deployment.needs_cure &= not was_calm
        alone(deployment, random, command)


def during_a_fault(deployment, random, command):
    strike = Interruption.at_random(random, lambda _: inject(deployment, random, deployment.PASSING_FAULTS))
    deployment.needs_cure = True
    check_result(deployment, command, attempt(deployment, command, interruption=strike), False, is_undisturbed=False)


def from_an_old_copy(deployment, random, command):
    check_result(deployment, command, attempt(deployment, command, "old-copy"), must_succeed=False)
    deployment.needs_cure = True


def at_once(deployment, random, commands):
    copies = [deployment.copy_directory(f"copy-{number}") if number and deployment.has_copies else None
              for number in range(len(commands))]
    deployment.needs_cure = True
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(lambda command, copy: attempt(deployment, command, copy), commands, copies))
    for command, result in zip(commands, results):
        check_result(deployment, command, result, must_succeed=False, is_undisturbed=False)


def companions(deployment, random, first):
    """Commands to run beside `first`. Beside a removal, that is often the same command for the other HSMs."""
    commands, count = [first], random.choice([2, 3, 3])
    wants_same = first.removes and random.random() < 0.6
    for _ in range(100):
        other = choose(deployment.COMMANDS, deployment, random)
        targets = [hsm for command in [*commands, other] for hsm in command.targets]
        # A tamper switch waits for no agreement, so nothing can protect the last holder from it and another command.
        is_safe = deployment.can_lose(targets) or not any(it.is_tamper_switch for it in [*commands, other])
        is_wanted = not wants_same or (other.arguments[0] == first.arguments[0] and len(set(targets)) == len(targets))
        if len(commands) < count and is_safe and is_wanted and not other.runs_alone:
            commands.append(other)
    return commands


def run_commands(deployment, random):
    """Returns whether the cluster must take changes afterwards, by rule 2."""
    is_growing = len(deployment.members) == 1 and random.random() < 0.5
    command = choose(deployment.COMMANDS[:1] if is_growing else deployment.COMMANDS, deployment, random)
    ways = {alone: 30, repeated: 12, killed: 0 if command.call else 22}
    if not command.runs_alone:
        ways |= {at_once: 40 if command.removes else 18, during_a_fault: 9, from_an_old_copy: 5 if deployment.has_copies else 0}
    [way] = random.choices(list(ways), ways.values())
    commands = companions(deployment, random, command) if way is at_once else [command]
    log(f"  {way.__name__.replace('_', ' ')}: {' & '.join(map(str, commands))}")
    is_protected = deployment.takes_changes and way is not during_a_fault and not any(it.is_tamper_switch for it in commands)
    for it in commands:
        prepare(deployment, it)
    way(deployment, random, commands if way is at_once else command)
    return is_protected and not any(fault.may_stop_changes for fault in deployment.faults)


def check_secrets(deployment):
    """Rule 1, as far as the disks show it."""
    deployment.scan()
    require("keys", any(hsm.may_have_keys() for hsm in deployment.hsms.values()), "no HSM has the keys any more")
    for hsm in deployment.members:
        if hsm.current_at and not hsm.has_secrets() and not hsm.is_destroyed:
            hsm.is_destroyed = True
            require("1", hsm.is_targeted, f"{hsm} has destroyed its secrets, and no command named it")


def check_health(deployment):
    """Rule 4."""
    def contradiction():
        if deployment.status():
            return (failing := deployment.failing_services()) and f"succeeds, but: {failing}"
        return deployment.is_calm() and f"fails, but nothing is wrong: {deployment.report and deployment.report['warnings']}"

    def is_any_down():
        deployment.update_members()
        return not all(map(deployment.is_reachable, deployment.members))

    if "4" not in ENFORCED:
        deployment.status()
        return
    require_soon("4", contradiction, "`status --ready` ")
    if deployment.has_copies and is_any_down():
        doctor = invoke(["doctor", "--dir", deployment.directory], 8)
        # An interrupted command may have removed that server meanwhile.
        require("4", doctor.code != 0 or not is_any_down(), f"`doctor` succeeds while a server is down:\n{doctor.output}")


def check(deployment, is_protected=False):
    check_secrets(deployment)
    begin = time.monotonic()
    is_expected = is_protected or deployment.must_take_changes()
    if not deployment.probe(45 if is_expected else 0):
        check_secrets(deployment)
        require("2", not is_protected, "the cluster took changes before this step, and takes none now")
        # The step may have added a member.
        has_majority = deployment.update_members() or deployment.must_take_changes()
        require("2", not (is_expected and has_majority), "a majority is sound, but the cluster takes no changes")
        log("    the cluster takes no changes")
    check_health(deployment)
    deployment.update_members()
    if deployment.takes_changes and not deployment.faults:
        require_soon("4", lambda: not deployment.ledger.application_made_key_since(begin) and "the running one can't: see run.log",
                     "a new program can make keys, but ")


def run_procedures(deployment, random, count):
    if procedures.perform_some(deployment, random, count):
        check(deployment, is_protected=True)


def step(deployment, random):
    ending = [fault for fault in deployment.faults if fault.steps_left == 0]
    deployment.undo_faults(ending)
    if ending:
        check(deployment)
    for fault in deployment.faults:
        # Little can happen without a majority, so that state is kept short.
        fault.steps_left = fault.steps_left - 1 if deployment.takes_changes else 0
    draw, is_protected = random.random(), False
    if draw < (0.1 if deployment.takes_changes else 0.3) and deployment.needs_cure:
        cures.cure(deployment)
    elif draw > (0.62 if deployment.is_calm() else 0.75) and deployment.takes_changes:
        inject(deployment, random, deployment.FAULTS)
    else:
        is_protected = run_commands(deployment, random)
    check(deployment, is_protected)
    deployment.lifecycle.step(random)
    deployment.after_step(random)
    if random.random() < 0.5:
        run_procedures(deployment, random, 1)
