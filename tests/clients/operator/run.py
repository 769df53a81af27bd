"""The random operator: runs seeds side by side, each in namespaces of its own. `seed.py` is one seed.

A seed fixes every choice, but not the timing of real processes. So a failure may need several runs to repeat.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

from harness import execute, run

HERE = Path(__file__).resolve().parent
RULES = "1,2,3,4,5,cures"
PROCEDURES = 3
# A seed reaches no other network, and all that it starts ends with it. The shell is there to reap orphans.
NAMESPACES = ["setpriv", "--pdeathsig", "KILL",
              "unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc",
              "sh", "-c", '"$@"; exit $?', "sh"]


def parse_options():
    parser = argparse.ArgumentParser(prog="cargo xtask operator", description=__doc__)
    parser.add_argument("--seed", type=int, nargs="+", default=[1], help="the first seed, or a list")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds, from --seed on")
    parser.add_argument("--steps", type=int, default=10)
    parser.add_argument("--procedures", type=int, default=PROCEDURES, help="how many run after the last step; 99 runs all")
    parser.add_argument("--jobs", type=int, default=3 * os.cpu_count(), help="how many seeds run at once")
    parser.add_argument("--programs", type=Path, default=HERE.parents[2] / "target/release")
    parser.add_argument("--released", type=Path, help="the last release's programs, for some of the servers")
    parser.add_argument("--rules", default=RULES, help="the rules to check, beside the one on keys")
    return parser.parse_args()


def repeat_command(seed):
    words = [f"cargo xtask operator --seed {seed} --steps {options.steps} --programs {options.programs}"]
    words += [f"--released {options.released}"] if options.released else []
    words += [f"--rules {options.rules}"] if options.rules != RULES else []
    words += [f"--procedures {options.procedures}"] if options.procedures != PROCEDURES else []
    return " ".join(words)


def copy_programs(source, name):
    """A build during the run must not change them, and the servers' machines link to them."""
    (root / name).mkdir()
    for file in ["strongroom", "libstrongroom_pkcs11.so"]:
        shutil.copy(source / file, root / name)
    return str(root / name / "strongroom")


def environment(work):
    return {**programs, "WORK_DIR": str(work), "HOME": str(work), "OPERATOR_RULES": options.rules,
            "PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "PYTHONPATH": f"{HERE.parent}/control:{HERE.parent}",
            "PYTHONDONTWRITEBYTECODE": "1", "PYTHONUNBUFFERED": "1", "AWS_EC2_METADATA_DISABLED": "true"}


def run_seed(seed):
    """Returns whether it passed, and its output unless that is printed already."""
    work = root / str(seed)
    work.mkdir()
    begin = time.monotonic()
    # In our session, so that Ctrl-C reaches it.
    ran = execute(*NAMESPACES, sys.executable, HERE / "seed.py", seed, options.steps, options.procedures, env=environment(work),
                  inherit_env=False, stdout=subprocess.PIPE if len(seeds) > 1 else None, stderr=subprocess.STDOUT, start_new_session=False)
    output = ran.stdout or ""
    if ran.returncode != 0:
        return False, f"{output}seed {seed} FAILED. Its files are in {work}. To repeat it:\n  {repeat_command(seed)}\n"
    shutil.rmtree(work)
    return True, f"{output}seed {seed} passed in {time.monotonic() - begin:.0f} s\n"


options = parse_options()
seeds = [first + offset for first in options.seed for offset in range(options.seeds)]
root = Path(tempfile.mkdtemp(prefix="operator-"))
programs = {"STRONGROOM": copy_programs(options.programs, "current"), "CLOCK_LIBRARY": str(root / "clock.so")}
run("cc", "-D_GNU_SOURCE", "-shared", "-fPIC", HERE.parent / "control/clock.c", "-o", programs["CLOCK_LIBRARY"])
if options.released:
    programs["RELEASED_PROGRAM"] = copy_programs(options.released, "released")
if execute(sys.executable, HERE / "command_coverage.py", env=environment(root), inherit_env=False, stderr=None).returncode != 0:
    shutil.rmtree(root)
    sys.exit(1)
failed = []
with ThreadPoolExecutor(options.jobs) as pool:
    running = {pool.submit(run_seed, seed): seed for seed in seeds}
    for finished in as_completed(running):
        has_passed, text = finished.result()
        print(text, flush=True)
        failed += [] if has_passed else [running[finished]]
print(f"operator: {len(seeds) - len(failed)} of {len(seeds)} seeds of {options.steps} steps passed")
if failed:
    sys.exit(f"operator: failed seeds: {' '.join(map(str, sorted(failed)))}")
shutil.rmtree(root)
