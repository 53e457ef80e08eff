"""Runs Prometheus with the shipped alerts for a Deployment."""

import json
import re

from tests.support.harness import eventually
from tests.support.monitoring import ALERTS, MONITORING, Prometheus

DOCS = "https://docs.example.org/lapse"
INTERVAL_S = 2
# A busy machine raises the first three alerts, and the deployment has no job for audit backups.
IGNORED = "LapseCoreSlow", "LapseDiskSlow", "LapseMachinePaused", "LapseAuditBackupOld"


def shorten(rules):
    """Makes the alerts fire and clear within seconds."""
    rules = re.sub(r"for: \d+m", f"for: {2 * INTERVAL_S}s", rules)
    return re.sub(r"\[\d+[smh]\]", f"[{5 * INTERVAL_S}s]", rules)


class Alerts(Prometheus):
    """Finds its targets through a file, which drops a target like a PodMonitor does."""

    def __init__(self, deployment, name, is_shortened):
        self.deployment, self.targets_file = deployment, deployment.dir / f"{name}-targets.json"
        rules, config = deployment.dir / f"{name}-rules.yml", deployment.dir / f"{name}.yml"
        shipped = (MONITORING / ALERTS).read_text()
        rules.write_text(shorten(shipped) if is_shortened else shipped)
        intervals = dict.fromkeys(("scrape_interval", "evaluation_interval"), f"{INTERVAL_S}s")
        settings = {
            "global": {**intervals, "external_labels": {"lapse_docs_url": DOCS}},
            "rule_files": [str(rules)],
            "scrape_configs": [{"job_name": "lapse", "file_sd_configs": [{"files": [str(self.targets_file)]}]}],
        }
        config.write_text(json.dumps(settings))
        super().__init__(name, config)

    def __enter__(self):
        self.discover()
        return self.start()

    def __exit__(self, *_):
        self.stop()

    def discover(self):
        """Updates the targets from the deployment."""
        new = self.targets_file.with_suffix(".new")
        new.write_text(json.dumps(self.deployment.list_targets()))
        new.replace(self.targets_file)

    def wait_scraped(self):
        """Waits until all targets are up, and have been scraped long enough for every rule to have been evaluated."""
        n_targets = len(self.deployment.list_targets())
        recently_up = f"count(sum_over_time(up[{5 * INTERVAL_S}s]) >= 3 and up == 1)"
        eventually("all targets are scraped", lambda: self.number(recently_up) == n_targets, pause_s=0.5)

    def list_active(self):
        """Returns the pending and the firing alerts."""
        alerts = eventually("Prometheus responds", lambda: self.get("alerts"))["alerts"]
        return [alert for alert in alerts if alert["labels"]["alertname"] not in IGNORED]

    def list_firing(self):
        return [alert for alert in self.list_active() if alert["state"] == "firing"]

    def find_missing(self, expected):
        """Returns the members of `expected`, which is a Fault's `alerts`, that are not firing with a runbook link."""
        firing = [
            alert["labels"]
            for alert in self.list_firing()
            if alert["annotations"].get("runbook_url", "").startswith(f"{DOCS}/docs/operations/alerts.html#")
        ]
        wanted = [{"alertname": name, **(labels[0] if labels else {})} for name, *labels in expected]
        return [each for each in wanted if not any(each.items() <= labels.items() for labels in firing)]
