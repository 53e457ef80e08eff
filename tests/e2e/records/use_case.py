"""The base class of the tests of usage records, with a cluster and agents behind a real nginx."""

import concurrent.futures
import json
import shlex
import unittest

from tests.support import documents
from tests.support.harness import LAPSE, LONG_LEASES, Cluster, eventually, free_ports
from tests.support.proxies import Application, Process, fetch, shipped, user, write_nginx

AGENT = """
[cluster]
endpoints = {endpoints}
certificate = {certificate}
key = {key}
ca-file = {authorities}
[point]
id = {id}
scope = {id}/*
lease-ms = 5000
termination = none
[http]
listen = 127.0.0.1:{port}
proxy = nginx
[local]
listen = unix:{dir}/{id}.sock
state = {dir}/{id}.sessions
[map tokens]
match.path = /api/*
token = ${{header:Authorization}}
resource = {id}/api
action = read
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = {id}/${{path}}
action = read
"""
POLICY = """\
policy: all
rules:
  - name: shop
    requesters: ["*"]
    subjects: ["*"]
    resources: ["shop/*"]
    eligibility: required
  - name: others
    requesters: ["*"]
    subjects: ["*"]
    resources: ["web/*", "killed/*", "crash/*", "node/*", "batch/*", "old/*", "family/*", "login/*"]
    delegation: {depth: 1}
"""


class UseCase(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(settings=LONG_LEASES))
        cls.dir = cls.cluster.dir
        cls.dir.chmod(0o755)
        (cls.dir / "users").write_text("dev1:{PLAIN}pw\ndev2:{PLAIN}pw\n")
        (cls.dir / "users").chmod(0o644)
        (cls.dir / "policy.yaml").write_text(POLICY)
        cls.cluster.lapse("operator", "policy", "apply", cls.dir / "policy.yaml")
        cls.application = Application()
        cls.addClassCleanup(cls.application.shutdown)

    def agent(self, name):
        """Starts an agent that guards NAME/*, behind nginx. The agent listens on `port`, and nginx on `site`."""
        port, site_port = free_ports(2)
        certificate, key, ca = self.cluster.pki.files("proxy1")
        config = self.dir / f"{name}.conf"
        config.write_text(
            AGENT.format(
                endpoints=",".join(node.endpoint for node in self.cluster.nodes),
                certificate=certificate,
                key=key,
                authorities=ca,
                id=name,
                port=port,
                dir=self.dir,
            )
        )
        site = shipped(
            "dist/nginx/lapse.conf",
            {
                "unix:/run/lapse-agent/http.sock": f"127.0.0.1:{port}",
                "127.0.0.1:8080": f"127.0.0.1:{site_port}",
                "127.0.0.1:8081": f"127.0.0.1:{self.application.server_port}",
                "/etc/nginx/users": str(self.dir / "users"),
            },
        )
        agent = Process(name, self.dir, LAPSE, "agent", "--config", config).start()
        self.addCleanup(agent.stop)
        nginx = write_nginx(self.dir, site, f"nginx-{name}")
        self.addCleanup(
            Process(nginx.stem, self.dir, "nginx", "-p", self.dir, "-e", self.dir / "nginx-error.log", "-c", nginx)
            .start()
            .stop
        )
        agent.port, agent.site = port, site_port
        eventually(
            "nginx and the agent are ready", lambda: fetch(port, "/readyz")[0] == 200 and fetch(site_port, "/")[0] != 0
        )
        return agent

    def grant(self, resource, **fields):
        return self.cluster.request_active(subject="user:dev1", resource=resource, actions=["read"], **fields).id

    def visit(self, agent, path, n):
        """Makes `n` allowed requests. A request is retried if it is denied because the agent lacks the grant or a
        lease."""

        def once(_):
            eventually("nginx admits dev1", lambda: fetch(agent.site, path, user("dev1"))[0] == 200)

        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(once, range(n)))

    def times_used(self, grant):
        return self.cluster.grants("auditor", "Get", self.cluster.leader(), grant_id=grant).grant.times_used

    def use(self, grant, who="auditor", *flags):
        return json.loads(self.cluster.lapse(who, "evidence", grant, "--format", "json", *flags, code=None).stdout)[
            "use"
        ]

    def documented(self, words, grant=""):
        """Runs the guide's code block that contains `words`, and returns its output."""
        commands = documents.commands(documents.block("docs/guides/lifecycle.md", words))
        return "".join(
            self.cluster.output("auditor", *shlex.split(command.replace("$GRANT", grant))[1:]) for command in commands
        )

    def review(self, below, *flags):
        lines = self.cluster.output("auditor", "review", "--output", "json", *flags).splitlines()
        return [found for found in map(json.loads, lines) if found["what"].startswith(below)]

    def verdicts(self, below, *flags):
        return [
            (found["finding"], found["grant"] or found["eligibility"])
            for found in self.review(below, *flags)
            if "grant" in found
        ]
