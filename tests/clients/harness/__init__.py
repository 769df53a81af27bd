"""What all Python scenarios share. The Rust test that starts a scenario puts `tests/clients` on its PYTHONPATH.

`harness.servers` starts servers. It is not imported here, because importing it prepares the working directory.
`harness.namespaces` gives a scenario a network of its own.
"""

import multiprocessing
import os

from .cases import case, finish, for_each, raises, run_cases
from .commands import attempt, execute, failure, refused, run, shell, strongroom
from .waiting import poll, wait_for

__all__ = ["IS_FULL", "attempt", "case", "execute", "failure", "finish", "for_each", "poll", "raises", "refused", "run", "run_cases",
           "shell", "strongroom", "wait_for"]

IS_FULL = os.environ.get("STRONGROOM_FULL") == "1"

# The default method would run a scenario's top level again in each child.
multiprocessing.set_start_method("fork")
