#!/usr/bin/python3
"""Usage: tests/e2e/test_monitoring.py [--files]

Checks dist/monitoring in less than a minute. With --files, only the first two checks run, which need no cluster.

1. The alerts pass their tests, and the tests fail when a threshold or a duration changes (with --files: when a
   threshold is raised).
2. The runbook of each alert exists.
3. A real Prometheus scrapes a real cluster with an agent, a proxy, a gateway and a prober. Every dashboard query has a
   result, and so has every alert's query without its threshold. Killing a node raises an alert. An exposure appears in
   the gauge of every node and raises its alert, and an attestation clears both.

Requires a build (LAPSE_BUILD, default build/) and Debian's package "prometheus". Exits with 0 on success, 1 on failure,
and 77 if Prometheus is missing."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import types
import urllib.parse

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "tests" / "e2e" / folder) for folder in ("", "databases", "mcp", "servers")]
from documents import block  # noqa: E402
from gateway import Gateway  # noqa: E402
from harness import LAPSE, Cluster, eventually, free_ports  # noqa: E402
from point import Point  # noqa: E402
from proxies import Process, fetch, shipped  # noqa: E402

MONITORING = ROOT / "dist" / "monitoring"
ALERTS, TESTS = "lapse-alerts.yml", "lapse-alerts.test.yml"
EXIT_SKIPPED = 77
RESOURCE = "db/prod/orders"

# In the alerts file, each of these fields is on a separate line.
ALERT = re.compile(r"- alert: (\w+)\n +expr: (.+) (?:<|>|>=) (-?\d+)\n")
THRESHOLD = re.compile(r"(expr: .+ (?:<|>|>=) )(-?\d+)$", re.M)
WAIT = re.compile(r"(for: )(\d+)(?=m$)", re.M)
RUNBOOK = re.compile(r"runbook: ([^#\n]+)#(.+)")


def promtool(*args, where=MONITORING):
    return subprocess.run(
        ["promtool", *args],
        cwd=where,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def require(truth, complaint):
    if not truth:
        sys.exit(f"test_monitoring.py: {complaint}")


# --- Checks of the files


def check_rules():
    for args in (["check", "config", "prometheus.yml"], ["test", "rules", TESTS]):
        done = promtool(*args)
        require(done.returncode == 0, f"promtool {' '.join(args)}:\n{done.stdout}")


def failing_tests(alerts):
    """Returns the names of the alerts whose tests fail with this content of the alerts file."""
    with tempfile.TemporaryDirectory(prefix="lapse-alerts-") as directory:
        (pathlib.Path(directory) / ALERTS).write_text(alerts)
        shutil.copy(MONITORING / TESTS, directory)
        return set(re.findall(r'alertname=\\"(\w+)', promtool("test", "rules", TESTS, where=directory).stdout))


def check_tests_notice(alerts, thorough):
    """Asserts that the tests detect changed alerts. All alerts can be changed at once, because each test covers only
    one alert."""
    names = {name for name, _, _ in ALERT.findall(alerts)}
    require(len(names) == alerts.count("- alert:"), "an alert's expr doesn't end with a comparison and a whole number")
    waiting = {name for name in names if re.search(rf"alert: {name}\n.*\n +for:", alerts)}
    changes = [
        ("threshold", THRESHOLD, 1, names),
        ("threshold", THRESHOLD, -1, names),
        ("time", WAIT, 1, waiting),
        ("time", WAIT, -1, waiting),
    ]
    for what, pattern, step, concerned in changes if thorough else changes[:1]:
        changed = pattern.sub(lambda found: f"{found[1]}{int(found[2]) + step}", alerts)
        unnoticed = concerned - failing_tests(changed)
        require(
            not unnoticed, f"no test notices when the {what} changes by {step:+} in: {', '.join(sorted(unnoticed))}"
        )


def anchors(document):
    """Returns the anchors that GitHub generates from the document's headings."""
    headings = re.findall(r"^#+ (.+)$", (ROOT / document).read_text(), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def check_runbooks(alerts):
    runbooks = RUNBOOK.findall(alerts)
    require(len(runbooks) == alerts.count("- alert:"), "an alert has no runbook")
    missing = [f"{document}#{anchor}" for document, anchor in runbooks if anchor not in anchors(document)]
    require(not missing, f"no such section: {', '.join(missing)}")


# --- Checks with a real Prometheus


class Prometheus(Process):
    """Runs Prometheus with the shipped configuration. Only addresses and intervals are changed."""

    def __init__(self, cluster, point_ports, prober_port):
        self.port = free_ports(1)[0]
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
        super().__init__(
            "prometheus",
            cluster.dir,
            "prometheus",
            f"--config.file={config}",
            "--log.level=warn",
            f"--storage.tsdb.path={cluster.dir}/prometheus",
            f"--web.listen-address=127.0.0.1:{self.port}",
        )

    def query(self, expression):
        """Returns (labels, value) for each sample. It omits NaN, which is the quantile of an empty histogram."""
        status, _, body = fetch(self.port, "/api/v1/query?" + urllib.parse.urlencode({"query": expression}))
        require(status in (0, 200, 503), f"{expression}: {body}")  # 0 and 503 occur during startup.
        samples = json.loads(body)["data"]["result"] if status == 200 else []
        return [(sample["metric"], float(sample["value"][1])) for sample in samples if sample["value"][1] != "NaN"]

    def number(self, expression):
        return next((value for _, value in self.query(expression)), 0)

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
    from postgres import Postgres
    from test_proxy import SCHEMA, Proxy

    server = at_the_end.enter_context(Postgres())
    server.sql(SCHEMA)
    return Proxy(types.SimpleNamespace(cluster=cluster, server=server))


def prober(cluster, at_the_end):
    """Returns a prober that tests a new web server every second."""
    from prober import Prober, Web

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
    eventually("the session is known", lambda: cluster.lapse("operator", "sessions", "--output", "id").stdout)
    cluster.said("oncall", "revoke", grant.id)
    require(session.wait() < 0, "the session's program was not ended")
    cluster.said("operator", "cluster", "backup", cluster.dir / "lapse.backup")


def check_exposure_alert(cluster, prometheus):
    alert = 'ALERTS{alertname="LapseExposureOpen"}'
    cluster.request_active(resource="queue/jobs")
    with Point(cluster, "worker", scope=["queue/*"], ends="SESSIONS") as point:
        point.goodbye(not_ended=True)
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
        prometheus = Prometheus(
            cluster, (metrics_port, database.metrics_port, gateway.metrics_port), tester.metrics_port
        )
        for process in (agent(cluster, metrics_port), database, tester, prometheus):
            at_the_end.callback(process.stop)
            process.start()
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
    return empty


def main():
    files_alone = sys.argv[1:] == ["--files"]
    if len(sys.argv) > 1 and not files_alone:
        print(__doc__.strip())
        return 0 if sys.argv[1] in ("-h", "--help") else 64
    if shutil.which("prometheus") is None:
        print('skipped: prometheus is missing: install the package "prometheus"')
        return EXIT_SKIPPED
    alerts = (MONITORING / ALERTS).read_text()
    check_rules()
    check_tests_notice(alerts, thorough=not files_alone or "LAPSE_LONG" in os.environ)
    check_runbooks(alerts)
    if files_alone:
        return 0
    queries = [*dashboard_queries(), *((name, expression) for name, expression, _ in ALERT.findall(alerts))]
    empty = check_on_cluster(queries)
    require(not empty, "no result for\n  " + "\n  ".join(empty))
    print(f"{alerts.count('- alert:')} alerts are tested, {len(queries)} queries have results")
    return 0


sys.exit(main())
