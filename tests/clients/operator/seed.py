"""One seed, in the namespaces that `run.py` has made: python seed.py SEED STEPS PROCEDURES"""

import importlib
import os
import sys
from random import Random

import cures
import steps
from harness import shell
from report import ENFORCED, Violation, log, require

# By the seed's last digit. Each module is imported only if it is used, since the clients' libraries load slowly.
DEPLOYMENTS = {4: ("up_region", "UpRegion"), 8: ("up_region", "UpRegion"), 0: ("api_cluster", "ApiCluster")}


def main(seed, step_count, procedure_count):
    shell("ip link set lo up; mkdir -m 700 runtime")
    os.environ["XDG_RUNTIME_DIR"] = os.path.abspath("runtime")
    module, name = DEPLOYMENTS.get(seed % 10, ("server_cluster", "ServerCluster"))
    log(f"seed {seed}")
    deployment = getattr(importlib.import_module(module), name)(Random(seed))
    deployment.ledger.start_application(deployment.client_config())
    steps.check(deployment, is_protected=True)
    deployment.after_step(Random(seed))
    for number in range(1, step_count + 1):
        log(f"step {number}, with {' '.join(map(str, deployment.members))}")
        # A generator for each step, so that a difference in timing changes as few later choices as possible.
        steps.step(deployment, Random(f"{seed} {number}"))
    log("the end")
    cures.cure(deployment)
    steps.check(deployment, is_protected="cures" in ENFORCED)
    if "cures" not in ENFORCED:
        return
    steps.run_procedures(deployment, Random(f"{seed} end"), procedure_count)
    deployment.ledger.stop_application()
    deployment.configure_clients()
    require("cures", deployment.ledger.probe(deployment.client_config(), 45), "the owner's client.json does not work: see probe.log")
    deployment.finish()
    log(f"healthy, with all {len(deployment.ledger.acknowledged)} keys")


try:
    main(*map(int, sys.argv[1:]))
except Violation as violation:
    log(f"VIOLATION of {violation}")
    sys.exit(1)
