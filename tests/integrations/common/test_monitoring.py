"""A real Prometheus scrapes a real cluster with an agent, a proxy, a gateway and a prober.

Every dashboard query has a result, and so has every alert's query without its threshold. Killing a node raises a
warning, and so does removing it. An exposure appears in the gauge of every node and raises its alert, and an
attestation clears both."""

import contextlib
import json
import re
import shutil
import subprocess
import sys
import types

import pytest

from tests.integrations.mcp.gateway import Gateway
from tests.integrations.proxy.database_proxy import SCHEMA, Proxy
from tests.support.documents import block
from tests.support.harness import LAPSE, Cluster, eventually, free_ports
from tests.support.monitoring import ALERT, ALERTS, MONITORING, Prometheus
from tests.support.point import Point
from tests.integrations.common.postgres import Postgres
from tests.integrations.probe.prober import Prober, Web
from tests.support.proxies import Process, shipped

pytestmark = [
    pytest.mark.external,
    pytest.mark.skipif(shutil.which("prometheus") is None, reason="prometheus is not installed"),
]

RESOURCE = "db/prod/orders"


class ShippedPrometheus(Prometheus):
    """Runs Prometheus with the shipped configuration. Only addresses and intervals are changed."""

    def __init__(self, cluster, point_ports, prober_port):
        config, nodes = cluster.dir / "prometheus.yml", [f"127.0.0.1:{node.http_port}" for node in cluster.nodes]
        config.write_text(
            shipped(
                "dist/monitoring/prometheus.yml",
                {
                    "lapse1.example.org:7402, lapse2.example.org:7402, lapse3.example.org:7402": ", ".join(nodes),
                    "web1.example.org:7483, db1.example.org:7483": ", ".join(
                        f"127.0.0.1:{port}" for port in point_ports
                    ),
                    "probe1.example.org:7483": f"127.0.0.1:{prober_port}",
                    "interval: 15s": "interval: 1s",
                    ALERTS: str(MONITORING / ALERTS),
                },
            )
        )
        super().__init__("prometheus", config)

    def wait_scraped(self, targets, times):
        """Waits until all `targets` targets are up and have been scraped `times` more times."""
        scraped = "min(count_over_time(up[1h]))"
        enough = self.number(scraped) + times
        eventually(
            "everything is scraped",
            pause_s=0.2,
            attempt=lambda: self.number("sum(up)") == targets and self.number(scraped) >= enough,
        )


def agent(cluster, metrics_port):
    """Returns an agent that exposes its metrics as documented. Only the address is changed."""
    certificate, key, ca_file = cluster.pki.files("proxy1")
    config = cluster.dir / "agent.conf"
    config.write_text(
        f"""
[cluster]
endpoints = {",".join(node.endpoint for node in cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca_file}
[point]
id = db1
scope = db/*
termination = sessions
[local]
listen = unix:{cluster.dir}/local.sock
state = {cluster.dir}/sessions
"""
        + block("docs/operations/monitoring.md", "[metrics]", heading="## Collect metrics").replace(
            "0.0.0.0:7483", f"127.0.0.1:{metrics_port}"
        )
    )
    return Process("agent", cluster.dir, LAPSE, "agent", "--config", config)


def proxy(cluster, at_the_end):
    """Returns a proxy for a new database, whose standing access the proxy lists."""
    server = at_the_end.enter_context(Postgres())
    server.sql(SCHEMA)
    return Proxy(types.SimpleNamespace(cluster=cluster, server=server))


def prober(cluster, at_the_end):
    """Returns a prober that tests a new web server every second."""
    directory = cluster.dir / "web"
    directory.mkdir()
    cluster.dir.chmod(0o755)  # The nginx worker runs as another user.
    endpoints = ",".join(node.endpoint for node in cluster.nodes)
    web = Web(directory, endpoints, cluster.pki.files("proxy1"), at_the_end.callback)
    return Prober(cluster, {"reports": web.target()}, interval_s=1)


# A program that opens a session at the agent, and is terminated when its access ends.
SESSION = """
import json, socket, sys, time
agent = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
agent.connect(sys.argv[1])
agent.send(json.dumps({"op": "session_begin", "subject": "user:dev1", "resource": sys.argv[2], "action": "read",
                       "end_processes": True}).encode())
permitted = json.loads(agent.recv(65536))["permit"]
time.sleep(1000 if permitted else 0)
sys.exit(1)
"""


def use(cluster):
    """Performs each operation that the dashboard counts."""
    grant = cluster.request_active(resource=RESOURCE)
    session = subprocess.Popen([sys.executable, "-c", SESSION, cluster.dir / "local.sock", RESOURCE])
    eventually("the session is known", lambda: cluster.session_ids("operator"))
    cluster.output("oncall", "revoke", grant.id)
    assert session.wait() < 0, "the session's program was not ended"
    cluster.output("operator", "cluster", "backup", cluster.dir / "lapse.backup")
    cluster.output("operator", "audit", "backup", cluster.dir / "audit-backup")
    cluster.output("operator", "audit", "backup", cluster.dir / "audit-backup", "--confirm")


def check_exposure_alert(cluster, prometheus):
    alert = 'ALERTS{alertname="LapseExposureOpen"}'
    cluster.request_active(resource="queue/jobs")
    with Point(cluster, "worker", scope=["queue/*"], ends="SESSIONS") as point:
        point.deregister(not_ended=True)
        eventually("the point has left", lambda: not point.reader.is_alive())
    eventually(
        "all nodes count the exposure",
        lambda: prometheus.number("count(lapse_exposures == 1)") == 3 and prometheus.query(alert),
    )
    (exposure,) = cluster.call("operator", "Enforcement", "ListExposures").exposures
    cluster.call("operator", "Enforcement", "ResolveExposure", id=exposure.id, reason="no job is running")
    eventually(
        "the alert clears",
        lambda: prometheus.number("count(lapse_exposures == 0)") == 3 and not prometheus.query(alert),
    )


def dashboard_queries():
    """(title, query), with Grafana's variables filled in."""
    dashboard = json.loads((MONITORING / "lapse-dashboard.json").read_text())
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            metric, label = re.fullmatch(r"label_values\((\w+), (\w+)\)", variable["query"]["query"]).groups()
            yield variable["label"], f'{metric}{{{label}!=""}}'
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            yield panel["title"], target["expr"].replace("$cluster", "production").replace("$__rate_interval", "10m")


def check_on_cluster(queries):
    """Returns the queries that have no result."""
    with Cluster() as cluster, contextlib.ExitStack() as at_the_end:
        (metrics_port,) = free_ports(1)
        tester, database = prober(cluster, at_the_end), proxy(cluster, at_the_end)
        gateway = at_the_end.enter_context(Gateway(cluster, "idle", ["cat"], lease_ms=3000))
        prometheus = ShippedPrometheus(
            cluster, (metrics_port, database.metrics_port, gateway.metrics_port), tester.metrics_port
        )
        for process in (agent(cluster, metrics_port), database, tester, prometheus):
            at_the_end.callback(process.stop)
            process.launch()
        prometheus.wait_scraped(7, times=2)
        use(cluster)
        eventually("the target is probed", lambda: tester.metric("lapse_probe_rounds_total", "reports") >= 2)
        prometheus.wait_scraped(7, times=3)
        # LapseCoreSlow is excluded, because a busy machine can raise it.
        eventually("no alert is active", lambda: not prometheus.query('ALERTS{alertname!="LapseCoreSlow"}'))
        empty = [f"{name}: {expression}" for name, expression in queries if not prometheus.query(expression)]
        check_exposure_alert(cluster, prometheus)
        cluster.nodes[2].kill()
        eventually("Prometheus raises the alert", lambda: prometheus.query('ALERTS{alertname="LapseNodeDown"}'))
        unreachable = 'count(lapse_findings{kind="node_unreachable",severity="critical"} == 1)'
        eventually("both nodes report the finding", lambda: prometheus.number(unreachable) == 2)
        prometheus.wait_scraped(6, times=2)
        eventually("no critical alert is active", lambda: not prometheus.query('ALERTS{severity="critical"}'))
        cluster.output("operator", "cluster", "remove-node", 3)
        eventually("two voters raise an alert", lambda: prometheus.query('ALERTS{kind="two_voters"}'))
    return empty


def test_every_query_of_the_dashboard_and_the_alerts_has_a_result():
    alerts = ALERT.findall((MONITORING / ALERTS).read_text())
    assert check_on_cluster([*dashboard_queries(), *((name, expression) for name, expression, _ in alerts)]) == []
