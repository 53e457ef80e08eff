"""The files in dist/monitoring, and a real Prometheus."""

import json
import re
import urllib.parse

from tests.support.harness import ROOT, free_ports
from tests.support.proxies import Process, fetch

MONITORING = ROOT / "dist" / "monitoring"
ALERTS, TESTS = "lapse-alerts.yml", "lapse-alerts.test.yml"
# The start of every runbook link. The Helm chart replaces this string.
DOCS_URL = '{{ or $externalLabels.lapse_docs_url "file:///usr/share/doc/lapse-doc/html" }}'
# In the alerts file, each of these fields is on a separate line.
ALERT = re.compile(r"- alert: (\w+)\n +expr: (.+) (?:<|>|>=) (-?\d+)\n")


class Prometheus(Process):
    """Keeps its log and its data in the directory of the file `config`."""

    def __init__(self, name, config):
        self.port = free_ports(1)[0]
        super().__init__(
            name,
            config.parent,
            "prometheus",
            f"--config.file={config}",
            "--log.level=warn",
            f"--storage.tsdb.path={config.parent / name}",
            f"--web.listen-address=127.0.0.1:{self.port}",
        )

    def get(self, path):
        """Returns the data of an API response, or None while Prometheus is starting."""
        status, _, body = fetch(self.port, f"/api/v1/{path}")
        assert status in (0, 200, 503), f"{path}: {body}"
        return json.loads(body)["data"] if status == 200 else None

    def query(self, expression):
        """Returns (labels, value) for each sample. It omits NaN, which is the quantile of an empty histogram."""
        samples = (self.get("query?" + urllib.parse.urlencode({"query": expression})) or {}).get("result", [])
        return [(sample["metric"], float(sample["value"][1])) for sample in samples if sample["value"][1] != "NaN"]

    def number(self, expression):
        return next((value for _, value in self.query(expression)), 0)
