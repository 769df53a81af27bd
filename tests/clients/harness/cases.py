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
    except Exception:
        failed.append(name)
        print(f"case {name}: FAILED\n{traceback.format_exc()}", file=sys.stderr, flush=True)
    else:
        print(f"case {name}: ok", flush=True)


def finish(scenario):
    """Ends the scenario. Its test looks for this line."""
    if failed:
        sys.exit(f"{scenario}: failed cases: {', '.join(failed)}")
    print(f"{scenario}: done")
