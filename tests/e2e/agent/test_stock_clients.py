"""Tests the revocation stream with Python's requests, an EventSource, subscribe.py, and the guide's recipe for pm2."""

import json
import os
import signal
import unittest
import urllib.request

import pytest
import requests

from tests.e2e.agent.packages import EXAMPLES, NODEJS
from tests.support import documents, harness, npm
from tests.support.agent import Agent
from tests.support.harness import WAIT_TIMEOUT_S, Cluster, eventually, free_ports, principal, run
from tests.support.proxies import Process, fetch
from tests.support.steady import steady_requests

pytestmark = pytest.mark.no_sanitizer

GUIDE, RECIPE = "docs/guides/integrate-a-proxy.md", "### Run several workers"
# The first fetch returns a stream that breaks after a keepalive.
EVENT_SOURCE = """
const { EventSource } = require("eventsource"), interruption = new AbortController();
const interrupt = () => interruption.abort(new Error("interrupted"));
const open = (url, init) => fetch(url, interruption.signal.aborted ? init : { ...init, signal: interruption.signal });
const source = new EventSource(process.argv[1], { fetch: open });
source.addEventListener("keepalive", interrupt);
source.onmessage = (event) => console.log(event.data);
setInterval(() => {}, 1000);
"""
HANDLER = """function handle(request, response) {
  response[request.url === "/endless" ? "write" : "end"](`${process.pid}\\n`);
}"""


def fetch_modules():
    return npm.fetch("stock-clients", ["eventsource@5", "pm2@7"]) / "node_modules"


class StockClients(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=1, settings=harness.LONG_LEASES))
        settings = "lease-ms = 60000\ntermination = sessions"
        cls.agent = Agent(cls.cluster, "web", cls.cluster.nodes, stores_state=True, point=settings, scope="web/*")
        cls.addClassCleanup(cls.agent.start().stop)
        cls.address = f"http://127.0.0.1:{cls.agent.port}"

    def create_grant(self, resource, user="dev1"):
        """Returns a grant when the agent has received it."""
        grant = self.cluster.request_active(resource=resource, subject=principal(user), duration_ms=3_600_000)
        self.agent.wait_for("NO_CONNECTION", resource=resource, subject=principal(user))
        return grant

    def revoke(self, grant, *flags, reason="laptop lost"):
        self.cluster.lapse("oncall", "revoke", grant.id, "--reason", reason, *flags)

    def start(self, name, *command):
        process = Process(name, self.cluster.dir, "env", f"LAPSE_AGENT={self.address}", *command).start()
        self.addCleanup(process.stop, signal.SIGKILL)
        return process

    def test_requests_reads_each_kind_of_event(self):
        grant, text, http = self.create_grant("web/requests"), "\u00c5lesund \U0001f4bb", requests.Session()
        http.trust_env, url = False, f"{self.address}/v1/connections"
        stream = self.enterContext(http.get(f"{url}?version=2&program=requests", stream=True, timeout=WAIT_TIMEOUT_S))
        lines = stream.iter_lines(decode_unicode=True)
        events = iter(lambda: dict(line.split(": ", 1) for line in iter(lines.__next__, "")), None)
        greeting = next(events)
        self.assertEqual(greeting["retry"], "200")
        self.assertEqual(next(events), {"event": "keepalive", "data": '{"connections":[]}'})
        self.assertEqual(self.agent.verdict(grant.resource, program=greeting["id"], connection=text), "ALLOWS")
        self.revoke(grant, "--until", "received", reason=text)
        termination = json.loads(next(event for event in events if "event" not in event)["data"])
        self.assertEqual((termination["connections"], termination["detail"]), ([text], text))
        http.post(url, json={"program": greeting["id"], "ended": [text]}).raise_for_status()
        self.cluster.lapse("oncall", "barrier", grant.id, "--wait")

    def test_the_example_subscriber_reports_its_session_when_it_is_stopped(self):
        for number in signal.SIGTERM, signal.SIGINT:
            grant = self.create_grant(f"web/signal-{number}")
            subscriber = self.start(number.name, EXAMPLES / "subscribe.py", grant.subject, grant.resource, "read")
            eventually("the session is open", lambda: "is allowed" in subscriber.log())
            self.assertEqual(subscriber.stop(number), 0)
            self.revoke(grant)

    @pytest.mark.long
    def test_an_event_source_receives_keepalives_and_resumes_its_run(self):
        grant, url = self.create_grant("web/source"), f"{self.address}/v1/connections?version=2&program=source"
        source = self.start("source", f"NODE_PATH={fetch_modules()}", "node", "-e", EVENT_SOURCE, url)
        eventually("the stream is resumed", lambda: source.log().count('"program"') == 2)
        first, second = (json.loads(line) for line in source.log().splitlines() if line.startswith("{"))
        self.assertEqual(first, second)
        self.revoke(grant)

    @pytest.mark.long
    def test_G11_the_recipe_for_pm2_survives_a_reload_and_a_killed_worker(self):
        directory, (port,) = self.cluster.dir / "pm2", free_ports(1)
        (directory / "node_modules/@lapse").mkdir(parents=True)
        (directory / "node_modules/@lapse/session").symlink_to(NODEJS)
        (directory / "touch").write_text("0")  # Without this file, pm2 checks for updates on the Internet.
        (source,) = documents.blocks(GUIDE, "js", RECIPE)
        (directory / "server.mjs").write_text(source.replace("8080", str(port)) + HANDLER)
        environment = os.environ | {"PM2_HOME": str(directory), "PM2_DISABLE_VERSION_CHECK": "true"}
        environment |= {"LAPSE_AGENT": self.address, "PATH": f"{fetch_modules()}/.bin:{os.environ['PATH']}"}
        start, reload = documents.block(GUIDE, "pm2 start").splitlines()
        grants = [self.create_grant("web/reports", user) for user in ("dev1", "dev2")]
        revoked, bystander = (
            {"Authorization": "Bearer " + self.cluster.output(user, "token", grant.id).strip()}
            for user, grant in zip(("dev1", "dev2"), grants)
        )

        def run_shell(command):
            return run("sh", "-c", command, cwd=directory, env=environment).stdout

        def wait_for_workers(excluded):
            def find_workers():
                responses = [fetch(port, "/", bystander) for _ in range(8)]
                pids = {int(body) for status, _, body in responses if status == 200} - excluded
                return len(pids) == 4 and pids

            return eventually("four workers serve requests", find_workers, pause_s=0.2)

        self.addCleanup(run_shell, "pm2 kill")
        run_shell(start)
        old = wait_for_workers(set())
        with steady_requests(lambda: self.assertEqual(fetch(port, "/", bystander)[0], 200), pause_s=0.05):
            run_shell(reload)
            wait_for_workers(old)
        self.assertEqual([worker["pm2_env"]["restart_time"] for worker in json.loads(run_shell("pm2 jlist"))], [1] * 4)
        request = urllib.request.Request(f"http://127.0.0.1:{port}/endless", headers=revoked)
        pid = int(self.enterContext(urllib.request.urlopen(request)).readline())
        os.kill(pid, signal.SIGKILL)
        wait_for_workers({pid})
        self.revoke(grants[0])
        self.assertIn(fetch(port, "/", revoked)[0], (401, 403))
