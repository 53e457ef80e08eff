"""The files in dist/monitoring."""

import re

from tests.support.harness import ROOT

MONITORING = ROOT / "dist" / "monitoring"
ALERTS, TESTS = "lapse-alerts.yml", "lapse-alerts.test.yml"
# In the alerts file, each of these fields is on a separate line.
ALERT = re.compile(r"- alert: (\w+)\n +expr: (.+) (?:<|>|>=) (-?\d+)\n")
