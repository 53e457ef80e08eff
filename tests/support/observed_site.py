"""A site whose reverse proxy is the test itself: it accepts the clients' connections, and sends the checks of nginx to
a real agent. Unlike a real proxy, it can change between marked and unmarked checks at once."""

import contextlib
import http.client
import re
import select
import signal
import socket
import struct
import time

from tests.support.harness import LAPSE, eventually, free_ports
from tests.support.proxies import Process, fetch

MAPS = """
[map wiki]
match.path = /wiki/*
subject = user:${header:X-Forwarded-User}
resource = ROOT/wiki/${path:2}
action = read
[map admin]
match.path = /admin/*
subject = user:${header:X-Forwarded-User}
resource = ROOT/admin
action = read
"""


class Visit:
    """A client's connection, and the agent's response to its only check. The status is 0 if no agent responded.
    With `is_lost`, the proxy abandons the check while the agent is paused."""

    def __init__(self, site, user, path, is_marked, is_lost):
        self.user, self.path, self.is_marked = user, path, is_marked
        self.client = socket.create_connection(("127.0.0.1", site.port))
        self.server = site.listener.accept()[0]
        headers = {
            "X-Original-URI": path,
            "X-Original-Method": "GET",
            "X-Original-Host": "wiki.example",
            "X-Real-IP": "127.0.0.1",
            "X-Client-Connection": f"127.0.0.1 {self.client.getsockname()[1]} 127.0.0.1 {site.port} HTTP/1.1",
        } | ({"X-Forwarded-User": user} if user else {})
        endpoint = "/observe" if is_marked else "/auth"
        if not is_lost:
            self.status, self.headers, _ = fetch(site.agent_port, endpoint, headers)
            return
        self.status, self.headers = 0, {}
        # A real proxy waits for a second before it abandons a check, so it cannot do that earlier after a start.
        time.sleep(max(0, site.started_at + 1 - time.monotonic()))
        site.agent.send(signal.SIGSTOP)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", site.agent_port)) as check:
            check.request("GET", endpoint, headers=headers)
            check.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        site.agent.send(signal.SIGCONT)
        for _ in range(2):  # The agent has then completed the turn in which it closed that connection.
            fetch(site.agent_port, "/healthz")

    def is_open(self):
        """Asks the proxy's socket, which the agent resets. No side sends data, so only an error makes it readable."""
        poller = select.poll()
        poller.register(self.server, select.POLLIN)
        return not poller.poll(0)

    def close(self):
        self.client.close()
        self.server.close()


class Site(contextlib.ExitStack):
    """An agent with the ID `name` and the scope NAME/*. `endpoints` replaces the cluster's."""

    def __init__(self, cluster, name, mode, endpoints=None, settings="", maps=MAPS):
        super().__init__()
        self.cluster, self.name, self.mode, self.config = cluster, name, mode, cluster.dir / f"{name}.conf"
        self.port, self.agent_port = free_ports(2)
        self.listener = self.enter_context(socket.create_server(("127.0.0.1", self.port)))
        certificate, key, ca = cluster.pki.files("proxy1")
        self.config.write_text(
            f"""
[cluster]
endpoints = {endpoints or ",".join(node.endpoint for node in cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = {name}
scope = web/{name}/*
mode = {mode}
state-directory = {cluster.dir / name}
[http]
listen = 127.0.0.1:{self.agent_port}
proxy = nginx
[connections]
ports = {self.port}
{settings}
{maps.replace("ROOT", f"web/{name}")}
"""
        )
        self.agent = Process(name, cluster.dir, LAPSE, "agent", "--config", self.config, ready_port=self.agent_port)
        self.callback(self.agent.stop, signal.SIGKILL)

    def set_mode(self, mode):
        self.mode = mode
        self.config.write_text(re.sub(r"(?m)^mode = .*", f"mode = {mode}", self.config.read_text()))

    def list_instances(self):
        points = self.cluster.call("operator", "Enforcement", "ListPoints").points
        return [each for each in points if each.id == self.name]

    def start(self):
        """Starts the agent, and waits until it has a lease and its predecessor is deregistered."""
        self.agent.start()
        eventually(
            f"{self.name} has one active instance",
            lambda: [each.can_serve for each in self.list_instances()] == [True],
        )
        self.started_at = time.monotonic()

    def restart(self, mode, sig=signal.SIGTERM):
        self.set_mode(mode)
        self.agent.stop(sig)
        self.start()

    def visit(self, user, path="/wiki/home", is_marked=False, is_lost=False):
        visit = Visit(self, user, path, is_marked, is_lost)
        self.callback(visit.close)
        return visit

    def grant(self, user, resource="wiki/home", **fields):
        """Returns an active grant that a running agent has received."""
        resource = f"web/{self.name}/{resource}"
        grant = self.cluster.request_active(subject=f"user:{user}", resource=resource, actions=["read"], **fields)
        check = f'{{"subject": "user:-", "resource": "{resource}", "action": "none", "revision": {grant.revision}}}'
        fetch(self.agent_port, "/v1/check", {"Content-Type": "application/json"}, "POST", check)
        return grant

    def run(self, *arguments, code=None):
        """Runs an operator's command that ends access, and returns the process. `text` has all of its output."""
        done = self.cluster.lapse("operator", *arguments, "--reason", "incident", code=code)
        done.text = done.stdout + done.stderr
        return done

    def list_observed(self):
        """Returns the patterns that the cluster has recorded as only observed."""
        request = {"selector": {"point": self.name}}
        exposures = self.cluster.call("operator", "Enforcement", "ListExposures", **request).exposures
        return [pattern for each in exposures if each.kind == 9 for pattern in each.scope.split()]  # EXPOSURE_OBSERVED
