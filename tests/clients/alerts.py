"""Evaluates the shipped alert rules on a real scrape, with promtool."""

import json
import tempfile
import time
from pathlib import Path

from harness import run

RULES = Path(__file__).resolve().parents[2] / "deploy/monitoring/alerts.yml"


def run_rule_tests(tests, step_minutes):
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        json.dump({"rule_files": [str(RULES)], "evaluation_interval": f"{step_minutes}m", "tests": tests}, file)
        file.flush()
        run("promtool", "test", "rules", file.name)


def assert_fires(name, scrape):
    """The alert `Strongroom{name}` fires within 70 minutes if these metrics stay."""
    samples = [line.rsplit(" ", 1) for line in scrape.splitlines() if line.startswith("strongroom_")]
    # promtool's clock starts at 0.
    now = lambda series: time.time() if "_timestamp_seconds" in series else 0
    series = [{"series": it, "values": f"{float(value) - now(it):f}+0x70"} for it, value in samples]
    expression = f'count(ALERTS{{alertname="Strongroom{name}", alertstate="firing"}}) > bool 0'
    test = {"name": name, "interval": "1m", "input_series": series,
            "promql_expr_test": [{"expr": expression, "eval_time": "70m", "exp_samples": [{"labels": "{}", "value": 1}]}]}
    run_rule_tests([test], 5)
