"""Sends the same calls to SoftHSM2 and to personality `softhsm2`, and compares codes, attributes and outputs.

main.py SOFTHSM2_MODULE OUR_MODULE MANUAL_PAGE FIRST_SEED END_SEED STEPS [--mechanisms|--misuse], in an empty directory.
With --mechanisms, the run begins with SoftHSM2's list of mechanisms. With --misuse, the steps are those of misuse.py.
A seed fixes the random calls; the keys that the modules generate are random.
"""

import os
import re
import sys
from pathlib import Path

from calls import RandomCalls
from comparison import Comparison
from cryptoki import Module
from differences import ROWS
from harness import finish
from mechanisms import MechanismCalls
from misuse import NEVER_SUCCEED, MisuseCalls

# SoftHSM2 lists single DES, which OpenSSL 3 has only in its legacy provider.
OPENSSL_CONF = """openssl_conf = init
[init]
providers = providers
[providers]
default = active
legacy = active
[active]
activate = 1
"""


def load(name, path):
    """A module with a configuration and a token directory of its own."""
    directory = Path(name).resolve()
    directory.mkdir()
    configuration = directory.with_suffix(".conf")
    configuration.write_text(f"directories.tokendir = {directory}\nlog.level = ERROR\n")
    os.environ["SOFTHSM2_CONF"] = str(configuration)
    return Module(path)


def main(their_path, our_path, page, first_seed, end_seed, steps, *options):
    documented = re.findall(r"^\| \*\*(.+?)\*\* \|", Path(page).read_text(), re.MULTILINE)
    missing = [row for row in ROWS if row not in documented]
    assert not missing, f"the test allows differences that {page} has no row for: {missing}"

    Path("openssl.conf").write_text(OPENSSL_CONF)
    os.environ["OPENSSL_CONF"] = str(Path("openssl.conf").resolve())
    comparison = Comparison([load("theirs", their_path), load("ours", our_path)])
    so_pin = b"87654321"
    comparison.both("C_OpenSession", "free slot", lambda module, _: module.handle("C_OpenSession", module.slot, 6, None, None))
    if "--mechanisms" in options:
        MechanismCalls(comparison, RandomCalls(comparison, 0, so_pin).session).run()
    for seed in range(int(first_seed), int(end_seed)):
        calls = RandomCalls(comparison, seed, so_pin)
        step = MisuseCalls(calls).step if "--misuse" in options else calls.step
        for _ in range(int(steps)):
            step()
        so_pin = calls.pins["so"]
    for module in comparison.modules:
        assert module.call("C_Finalize", None) == "OK"

    for difference, (seed, call) in sorted(comparison.unexpected.items()):
        print(f"{difference}\n    {seed}: {call[:1500]}")
    print(f"{comparison.outcomes.total()} calls; differences by row: {dict(comparison.allowed)}")
    assert not comparison.unexpected, f"{len(comparison.unexpected)} differences have no row in {page}"
    never_succeeded = {function for function, _ in comparison.outcomes if not comparison.outcomes[function, True]}
    never_succeeded -= set(NEVER_SUCCEED)
    assert not never_succeeded, f"only errors were compared for {never_succeeded}"


main(*sys.argv[1:])
finish("main")
