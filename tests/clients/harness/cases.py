"""Named cases for a scenario that sets its servers up only once.

A case that fails is reported, and the next one runs. So a case should leave things as it found them, also on failure.
"""

import sys
import traceback
from contextlib import contextmanager

failed = []


@contextmanager
def case(name):
    try:
        yield
    except Exception as error:
        failed.append(name)
        *_, (frame, _) = traceback.walk_tb(error.__traceback__)
        variables = {} if frame.f_locals is frame.f_globals else frame.f_locals
        values = "".join(f"    {it} = {value!r:.300}\n" for it, value in variables.items())
        print(f"case {name}: FAILED\n{traceback.format_exc()}{values}", file=sys.stderr, flush=True)
    else:
        print(f"case {name}: ok", flush=True)


def run_cases(module):
    """Runs each function `test_NAME` of a module as a case, in order."""
    functions = {name: function for name, function in vars(module).items() if name.startswith("test_")}
    assert functions, f"{module.__name__} has no test"
    for name, function in functions.items():
        for row in getattr(function, "rows", [()]):
            with case(name.removeprefix("test_") + (f" {row!r:.60}" if row else "")):
                function(*row)


def for_each(values):
    """`run_cases` makes a case of each value. A tuple gives the function several arguments."""
    def decorate(function):
        function.rows = [it if isinstance(it, tuple) else (it,) for it in values]
        return function
    return decorate


def raises(kind, pattern=""):
    """A `with` block must raise this exception, with the pattern in its message. The result has it as `exception`."""
    from unittest import TestCase  # Most scenarios don't need it, and it is slow to import.
    return TestCase().assertRaisesRegex(kind, pattern or "^")


def finish(scenario):
    """Ends the scenario. Its test looks for this line."""
    if failed:
        sys.exit(f"{scenario}: failed cases: {', '.join(failed)}")
    print(f"{scenario}: done")
