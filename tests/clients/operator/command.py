"""An operator's command, what it promises, and the ways to run it."""

import contextlib
import os
import select
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from harness.servers import STRONGROOM
from report import log


@dataclass
class Command:
    arguments: list
    """The words after `strongroom`, without `--dir` and the options that answer prompts."""
    is_valid: bool = True
    """It must succeed while nothing is wrong with the cluster."""
    must_fail: str = ""
    """Why exit 0 would be a false success."""
    targets: list = field(default_factory=list)
    """The HSMs whose secrets it may destroy."""
    removes: object = None
    """After exit 0 this HSM is no member, whatever else has happened meanwhile."""
    is_tamper_switch: bool = False
    """It needs no agreement, and may cost the majority."""
    needs_majority: bool = True
    runs_alone: bool = False
    undone: Callable = lambda: None
    """After exit 0: returns what is not done, if anything."""
    is_done: Callable = lambda: False
    """After a failure: whether all its work is done nevertheless."""
    before: Callable = lambda: None
    after: Callable = lambda result: None
    """Runs after each attempt, before any check."""
    call: Callable = None
    """Takes a time limit and returns a `Result`, for what is no command of `strongroom`."""

    def __str__(self):
        return " ".join(map(str, self.arguments))


@dataclass
class Result:
    code: int | None
    """None if it was interrupted."""
    output: str

    def __str__(self):
        last_line = self.output.strip().rpartition("\n")[2].strip()
        return {None: "interrupted", 0: "exit 0"}.get(self.code, f"exit {self.code}: {last_line:.300}")


@dataclass
class Interruption:
    """Something that happens `seconds` after a command's output has `lines` lines."""
    lines: int
    seconds: float
    action: Callable
    """Takes the command's process."""

    @staticmethod
    def at_random(random, action):
        lines = random.choice([0, 0, 1, 1, 2, 3, 4])
        return Interruption(lines, random.random() ** 2 * (0.3 if lines else 1.5), action)


def kill_with(number):
    """Ctrl-C goes to the whole process group, kill -9 to the command alone."""
    def action(process):
        with contextlib.suppress(ProcessLookupError):
            (os.killpg if number == signal.SIGINT else os.kill)(process.pid, number)
        process.was_interrupted = True
    return action


def invoke(arguments, seconds, interruption=None, env=None, inside=()):
    """Runs `strongroom`, on the laptop or `inside` a machine. After `seconds` the operator presses Ctrl-C."""
    process = subprocess.Popen([*inside, STRONGROOM, *map(str, arguments)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                               stderr=subprocess.STDOUT, start_new_session=True, env={**os.environ, **(env or {})})
    process.was_interrupted = False
    output, due = b"", None
    signals = [(time.monotonic() + seconds, signal.SIGINT), (time.monotonic() + seconds + 5, signal.SIGKILL)]
    while True:
        has_ended = process.poll() is not None
        readable = select.select([process.stdout], [], [], 0 if has_ended else 0.02)[0]
        chunk = os.read(process.stdout.fileno(), 65536) if readable else b""
        output += chunk
        if has_ended and not chunk:
            break
        if readable and not chunk:
            time.sleep(0.005)
        if interruption and due is None and output.count(b"\n") >= interruption.lines:
            due = time.monotonic() + interruption.seconds
        if interruption and due and time.monotonic() >= due and not has_ended:
            interruption.action(process)
            interruption = None
        if signals and time.monotonic() > signals[0][0] and not has_ended:
            kill_with(signals.pop(0)[1])(process)
    process.stdout.close()
    text = output.decode(errors="replace")
    with open("commands.log", "a") as transcript:
        transcript.write(f"{time.strftime('%T')} $ strongroom {' '.join(map(str, arguments))}\n{text}-> {process.returncode}\n\n")
    return Result(None if process.was_interrupted and process.returncode != 0 else process.returncode, text)


def run_command(deployment, command, directory, seconds, interruption=None):
    if command.call:
        if interruption:
            interruption.action(None)
        result = command.call(seconds)
    else:
        result = invoke(deployment.complete([*command.arguments, "--dir", directory]), seconds, interruption)
    log(f"    {command}{'' if directory == deployment.directory else f' --dir {directory}'}: {result}")
    return result
