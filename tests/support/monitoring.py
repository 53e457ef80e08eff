"""The files in dist/monitoring."""

import re

from tests.support.harness import ROOT

MONITORING = ROOT / "dist" / "monitoring"
ALERTS, TESTS = "lapse-alerts.yml", "lapse-alerts.test.yml"
# The start of every runbook link. The Helm chart replaces this string.
DOCS_URL = '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}'
# In the alerts file, each of these fields is on a separate line.
ALERT = re.compile(r"- alert: (\w+)\n +expr: (.+) (?:<|>|>=) (-?\d+)\n")
