"""Runs a real `lapse probe` with its own identity and a policy that approves its requests."""

import itertools
import json
import random

from tests.support import harness
from tests.support.harness import LAPSE, Node, eventually, free_ports
from tests.support.proxies import Application, Process, fetch, shipped, user, write_nginx

RIGHT, NOT_KNOWN, FAULT = 0, 4, 7  # The exit codes of `lapse probe --once`.
# Automatic approval is limited to the prober's identities, harmless actions and short durations.
POLICY = """
policy: probe
rules:
  - name: does-access-end
    requesters: [user:probe, user:root, user:nobody]
    resources: ["*"]
    actions: [read, ssh, sudo]
    max_duration: 10m
    approval: {automatic: true}
  - name: others
    requesters: ["user:dev*"]
    subjects: ["*"]
    resources: ["*"]
    max_duration: 30d
"""


class Prober(Process):
    """`targets` maps each target's name to its settings, with the keys of the configuration file. `identity` is the
    user in its certificate."""

    def __init__(self, cluster, targets, name="probe", identity="probe", interval_s=0):
        self.cluster, self.metrics_port = cluster, free_ports(1)[0]
        self.path = cluster.dir / f"{name}.conf"
        if not (cluster.pki.dir / f"{identity}.pem").exists():
            cluster.pki.issue(identity, f"user/{identity}")
            cluster.lapse("operator", "cluster", "roles", "set", f"user:{identity}", "requester", "prober")
        (cluster.dir / "probe.yaml").write_text(POLICY)
        cluster.lapse("operator", "policy", "apply", cluster.dir / "probe.yaml", "--until", "committed")
        certificate, key, ca_file = cluster.pki.files(identity)
        self.path.write_text(
            f"""[cluster]
endpoints = {",".join(node.endpoint for node in cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca_file}
[metrics]
listen = 127.0.0.1:{self.metrics_port}
[log]
format = json
level = debug
[probe]
interval-s = {interval_s}
"""
            + "".join(
                f"[target {target}]\n"
                + "".join(
                    f"{key} = {value}\n"
                    for key, value in {
                        "access-ms": 2000,
                        "pause-ms": 10,
                        "max-delay-ms": 100,
                        "max-watch-ms": 1000,
                        **settings,
                    }.items()
                )
                for target, settings in targets.items()
            )
        )
        super().__init__(name, cluster.dir, LAPSE, "probe", "--config", self.path)

    def once(self, place=(), **how):
        """Runs one round, and returns the exit code and the output. `place` is a command prefix."""
        done = harness.run(*place, LAPSE, "probe", "--config", self.path, "--once", check=False, **how)
        return done.returncode, done.stdout + done.stderr

    def metric(self, name, target):
        for line in fetch(self.metrics_port, "/metrics")[2].splitlines():
            if line.startswith(f'{name}{{target="{target}"}} '):
                return float(line.split()[-1])
        return 0.0

    def complete(self):
        """Returns the number of conclusive rounds of all targets."""
        lines = fetch(self.metrics_port, "/metrics")[2].splitlines()
        total = lambda name: sum(float(line.split()[-1]) for line in lines if line.startswith(name + "{"))
        return total("lapse_probe_rounds_total") - total("lapse_probe_inconclusive_total")

    def raises_no_alarm(self, test, n):
        """Asserts that no error is logged in `n` conclusive rounds, while random nodes are killed or paused one at a
        time."""
        for begin, end in itertools.cycle(((Node.kill, Node.launch), (Node.pause, Node.resume))):
            if self.complete() >= n:
                break
            node, wanted = random.choice(self.cluster.nodes), self.complete() + 2
            begin(node)
            if len(self.cluster.nodes) > 1:
                eventually("rounds complete without the node", lambda: self.complete() >= wanted)
            end(node)
            eventually("the node is back", node.is_ready)
            eventually("rounds complete with the node", lambda: self.complete() >= wanted)
        test.assertEqual(self.lines("error"), [])

    def lines(self, *levels):
        """Returns the log entries with these levels."""
        lines = [json.loads(line) for line in self.log().splitlines() if line.startswith("{")]
        return [line for line in lines if line["level"] in levels]


class Web:
    """An application protected by nginx and the agent, with the shipped configuration. `clean_up` is a test's
    addCleanup or addClassCleanup.

    `cache_port` is the port of a deliberately faulty setup: a second server in front of nginx that caches the pages."""

    def __init__(self, directory, endpoints, files, clean_up):
        self.dir, self.endpoints, self.files = directory, endpoints, files
        directory.chmod(0o755)  # The nginx worker runs as another user.
        self.application = Application()
        clean_up(self.application.server_close)
        clean_up(self.application.shutdown)
        self.agent_port, self.port, self.cache_port = free_ports(3)
        self.agent = Process("agent", directory, LAPSE, "agent", "--config", self.write_agent()).start()
        clean_up(self.agent.stop)
        self.nginx = Process(
            "nginx", directory, "nginx", "-p", directory, "-e", directory / "nginx-error.log", "-c", self.write_nginx()
        ).start()
        clean_up(self.nginx.stop)
        eventually("the agent decides", lambda: fetch(self.agent_port, "/readyz")[0] == 200)
        eventually("nginx listens", lambda: fetch(self.port, "/")[0] != 0)

    def write_agent(self):
        certificate, key, ca_file = self.files
        path = self.dir / "agent.conf"
        path.write_text(
            f"""[cluster]
endpoints = {self.endpoints}
certificate = {certificate}
key = {key}
ca-file = {ca_file}
[point]
id = web1
scope = web/*
termination = none
[http]
listen = 127.0.0.1:{self.agent_port}
proxy = nginx
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = web/${{path}}
action = read
"""
        )
        return path

    def write_nginx(self):
        (self.dir / "users").write_text("probe:{PLAIN}secret\n")
        (self.dir / "users").chmod(0o644)
        site = shipped(
            "dist/nginx/lapse.conf",
            {
                "unix:/run/lapse-agent/http.sock": f"127.0.0.1:{self.agent_port}",
                "127.0.0.1:8080": f"127.0.0.1:{self.port}",
                "127.0.0.1:8081": f"127.0.0.1:{self.application.server_port}",
                "/etc/nginx/users": str(self.dir / "users"),
            },
        )
        return write_nginx(
            self.dir,
            site
            + f"""
proxy_cache_path {self.dir}/cache keys_zone=pages:1m;
server {{
    listen 127.0.0.1:{self.cache_port};
    location / {{
        proxy_pass http://127.0.0.1:{self.port};
        proxy_cache pages;
        proxy_cache_valid 200 1m;
    }}
}}
""",
        )

    def target(self, port=None, **more):
        return {
            "kind": "http",
            "resource": "web/reports/probe",
            "action": "read",
            "url": f"http://127.0.0.1:{port or self.port}/reports/probe",
            "bound": "no",
            "header": "Authorization: " + user("probe", "secret")["Authorization"],
            **more,
        }
