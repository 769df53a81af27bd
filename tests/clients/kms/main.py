"""Runs the cases of `test_NAME.py` for each NAME in the arguments, against one region."""

import importlib
import sys

from harness import finish, run_cases

for name in sys.argv[1:]:
    run_cases(importlib.import_module(f"test_{name}"))
finish("main")
