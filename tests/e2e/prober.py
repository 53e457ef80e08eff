"""A real `lapse probe`, with an identity of its own and a policy that approves what it asks for."""

import itertools
import json
import random

import harness
from harness import LAPSE, Node, eventually, free_ports
from proxies import Application, Process, fetch, shipped, user, write_nginx

RIGHT, NOT_KNOWN, FAULT = 0, 4, 7  # exit codes of --once
# Only for this identity, only the harmless action, only for moments.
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
    """`doors`: a dictionary of settings for each name; `bypass.NAME` and others as in the file. `identity`: of whom it has a certificate."""

    def __init__(self, cluster, doors, name="probe", identity="probe", interval_s=0):
        self.cluster, self.doors, self.metrics_port = cluster, list(doors), free_ports(1)[0]
        self.path = cluster.dir / f"{name}.conf"
        if not (cluster.pki.dir / f"{identity}.pem").exists():
            cluster.pki.issue(identity, f"user/{identity}")
            cluster.lapse("operator", "cluster", "roles", "set", f"user:{identity}", "requester", "prober")
        (cluster.dir / "probe.yaml").write_text(POLICY)
        cluster.lapse("operator", "policy", "apply", cluster.dir / "probe.yaml")
        certificate, key, authorities = cluster.pki.files(identity)
        self.path.write_text(f"""[cluster]
endpoints = {",".join(node.endpoint for node in cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {authorities}
[metrics]
listen = 127.0.0.1:{self.metrics_port}
[log]
format = json
level = debug
[probe]
interval-s = {interval_s}
""" + "".join(f"[target {door}]\n" + "".join(f"{key} = {value}\n" for key, value in {"access-ms": 2000, "pause-ms": 10, "max-delay-ms": 100, **settings}.items())
              for door, settings in doors.items()))
        super().__init__(name, cluster.dir, LAPSE, "probe", "--config", self.path)

    def once(self, **how):
        """Its exit code, and what it says."""
        done = harness.run(LAPSE, "probe", "--config", self.path, "--once", check=False, **how)
        return done.returncode, done.stdout + done.stderr

    def metric(self, name, door):
        for line in fetch(self.metrics_port, "/metrics")[2].splitlines():
            if line.startswith(f'{name}{{target="{door}"}} '):
                return float(line.split()[-1])
        return 0.0

    def complete(self, door):
        return self.metric("lapse_probe_rounds_total", door) - self.metric("lapse_probe_inconclusive_total", door)

    def raises_no_alarm(self, test, n):
        """In so many rounds that found out all, while one node after the other is killed, or falls silent as if it were cut off."""
        complete = lambda: sum(self.complete(door) for door in self.doors)
        for begin, end in itertools.cycle(((Node.kill, Node.start), (Node.pause, Node.resume))):
            if complete() >= n:
                break
            node, wanted = random.choice(self.cluster.nodes), complete() + 2
            begin(node)
            if len(self.cluster.nodes) > 1:
                eventually("rounds are complete without it", lambda: complete() >= wanted)
            end(node)
            eventually("the node is back", node.is_ready)
            eventually("rounds are complete with it", lambda: complete() >= wanted)
        test.assertEqual(self.lines("error"), [])

    def lines(self, *levels):
        """What it has logged."""
        lines = [json.loads(line) for line in self.log().splitlines() if line.startswith("{")]
        return [line for line in lines if line["level"] in levels]


class Web:
    """nginx with the agent, as Lapse ships them, before an application. `clean_up`: a test's addCleanup or addClassCleanup.

    At `cache_port` is the planted fault: another server in front of it that keeps its pages."""

    def __init__(self, directory, endpoints, files, clean_up):
        self.dir, self.endpoints, self.files = directory, endpoints, files
        directory.chmod(0o755)  # nginx' worker is another user
        self.application = Application()
        clean_up(self.application.server_close)
        clean_up(self.application.shutdown)
        self.agent_port, self.port, self.cache_port = free_ports(3)
        self.agent = Process("agent", directory, LAPSE, "agent", "--config", self.write_agent()).start()
        clean_up(self.agent.stop)
        self.nginx = Process("nginx", directory, "nginx", "-p", directory, "-e", directory / "nginx-error.log", "-c", self.write_nginx()).start()
        clean_up(self.nginx.stop)
        eventually("the agent decides", lambda: fetch(self.agent_port, "/readyz")[0] == 200)
        eventually("nginx listens", lambda: fetch(self.port, "/")[0] != 0)

    def write_agent(self):
        certificate, key, authorities = self.files
        path = self.dir / "agent.conf"
        path.write_text(f"""[cluster]
endpoints = {self.endpoints}
certificate = {certificate}
key = {key}
ca-file = {authorities}
[point]
id = web1
scope = web/*
[http]
listen = 127.0.0.1:{self.agent_port}
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = web/${{path}}
action = read
""")
        return path

    def write_nginx(self):
        (self.dir / "users").write_text("probe:{PLAIN}secret\n")
        (self.dir / "users").chmod(0o644)
        site = shipped("dist/nginx/lapse.conf", {"unix:/run/lapse-agent/http.sock": f"127.0.0.1:{self.agent_port}", "127.0.0.1:8080": f"127.0.0.1:{self.port}",
                                                 "127.0.0.1:8081": f"127.0.0.1:{self.application.server_port}", "/etc/nginx/users": str(self.dir / "users")})
        return write_nginx(self.dir, site + f"""
proxy_cache_path {self.dir}/cache keys_zone=pages:1m;
server {{
    listen 127.0.0.1:{self.cache_port};
    location / {{
        proxy_pass http://127.0.0.1:{self.port};
        proxy_cache pages;
        proxy_cache_valid 200 1m;
    }}
}}
""")

    def door(self, port=None, **more):
        return {"kind": "http", "resource": "web/reports/probe", "action": "read", "url": f"http://127.0.0.1:{port or self.port}/reports/probe", "bound": "no",
                "header": "Authorization: " + user("probe", "secret")["Authorization"], **more}
