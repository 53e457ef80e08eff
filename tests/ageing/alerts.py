"""Evaluates the shipped alert rules on one scrape of the metrics, with promtool."""

import json
import re

from tests.support.harness import run
from tests.support.monitoring import ALERTS, MONITORING

# The values stay constant for this time, which exceeds the `for` of every rule. Rules about increases never fire.
DURATION_S, INTERVAL_S = 3600, 300


def list_series(job, instance, page, now):
    """Yields the series of a metrics page. promtool's time starts at 0, so timestamps are moved there."""
    target = f'job="{job}",instance="{instance}",cluster="prod"'
    for name, labels, value in [("up", "", "1"), *re.findall(r"^(lapse_\w+)(?:\{(.*)\})? (\S+)$", page, re.M)]:
        number = float(value) - (now - DURATION_S if name.endswith("_timestamp_seconds") else 0)
        values = " ".join([f"{number:f}".replace("inf", "Inf")] * (DURATION_S // INTERVAL_S + 1))
        if not name.endswith("_bucket"):
            yield {"series": f"{name}{{{target},{labels}}}", "values": values}


def list_firing(pages, now, directory):
    """Returns the names of the alerts that fire. `pages` maps (job, instance) to the metrics at Unix time `now`."""
    query = {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": f"{DURATION_S}s"}
    series = [each for target, page in pages.items() for each in list_series(*target, page, now)]
    test = {"interval": f"{INTERVAL_S}s", "input_series": series, "promql_expr_test": [query]}
    rules = {"rule_files": [str(MONITORING / ALERTS)], "evaluation_interval": f"{INTERVAL_S}s", "tests": [test]}
    (directory / "alerts.json").write_text(json.dumps(rules))
    # The test expects no alert, so its failure lists all alerts that fire.
    done = run("promtool", "test", "rules", directory / "alerts.json", check=False)
    names = set(re.findall(r'alertname="(\w+)"', done.stdout + done.stderr))
    assert bool(names) == (done.returncode != 0), done.stdout + done.stderr
    return names
