"""Runs a command to its end. A failed assertion shows the command and its output."""

import os
import subprocess

BASH = ["bash", "-eo", "pipefail", "-c"]


def execute(*command, env=None, inherit_env=True, input="", **options):
    """The finished process, whatever its exit code. `env` adds variables; other options go to `subprocess.run`."""
    variables = {**(os.environ if inherit_env else {}), **(env or {})}
    stdin = {"input": input} if input else {"stdin": subprocess.DEVNULL}
    # In a session of its own, the command has no terminal to ask for a password on.
    defaults = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True, "start_new_session": True}
    return subprocess.run([str(word) for word in command], env=variables, **{**stdin, **defaults, **options})


def run(*command, code=0, **options):
    """The standard output of a command that exits with `code`. For a failure, standard error follows it."""
    ran = execute(*command, **options)
    assert ran.returncode == code, (command, ran.returncode, ran.stdout, ran.stderr)
    return ran.stdout + ran.stderr if code else ran.stdout


def shell(script, *inside, **options):
    """Runs a bash script as `run` does. `inside` is a command prefix, such as `nsenter …`."""
    return run(*inside, *BASH, script, **options)


def attempt(*arguments, program=None, **options):
    """Runs `strongroom`, or another build of it, as `execute` does."""
    return execute(program or os.environ["STRONGROOM"], *arguments, **options)


def strongroom(*arguments, program=None, **options):
    """Runs `strongroom`, or another build of it, as `run` does."""
    return run(program or os.environ["STRONGROOM"], *arguments, **options)


def refused(words, *arguments, **options):
    """`strongroom` fails with these words. Returns its standard output."""
    ran = attempt(*arguments, **options)
    assert ran.returncode != 0 and words in ran.stdout + ran.stderr, (words, arguments, ran.stdout, ran.stderr)
    return ran.stdout


def failure(*arguments, **options):
    """The standard error of a `strongroom` command that fails, with any exit code."""
    # A service that wrongly starts would never end.
    ran = attempt(*arguments, **{"timeout": 600, **options})
    assert ran.returncode != 0, (arguments, ran.stdout, ran.stderr)
    return ran.stderr
