"""Test helpers: `lapse mcp` in front of an HTTP server, and a raw client that sends requests that no official client
would send."""

import contextlib
import http.client
import itertools
import json
import re
import select
import signal
import subprocess
import sys
import urllib.request

from tests.support.harness import INTEGRATIONS_LAPSE, WAIT_TIMEOUT_S, eventually, free_ports, read_log

DECIDING = 2  # A value of lapse_guard_state.
NEW = "2026-07-28"
META = {
    "io.modelcontextprotocol/protocolVersion": NEW,
    "io.modelcontextprotocol/clientCapabilities": {},
    "io.modelcontextprotocol/clientInfo": {"name": "raw", "version": "1"},
}
INITIALIZE = {
    "protocolVersion": "2025-11-25",
    "capabilities": {"elicitation": {}},
    "clientInfo": {"name": "raw", "version": "1"},
}


class Gateway:
    """A gateway for the server `name`. `to` is a URL, or a command as a list. `more` has additional lines for the
    configuration file. The cluster needs LONG_LEASES, unless `lease_ms` is short. With a `link`, the gateway reaches
    the cluster only through that relay."""

    def __init__(self, cluster, name, to, tls=False, more="", lease_ms=60000, link=None):
        self.cluster, self.name = cluster, name
        self.port, self.metrics_port = free_ports(2)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}/mcp"
        self.file, self.log_path = cluster.dir / f"mcp-{name}.conf", cluster.dir / f"mcp-{name}.log"
        if tls:
            cluster.pki.issue(f"mcp-{name}", "workload/proxy1", ["127.0.0.1"])
        certificate, key, ca = cluster.pki.files(f"mcp-{name}" if tls else "proxy1")
        url, self.command = (f"url = {to}\n", []) if isinstance(to, str) else ("", ["--", *to])
        endpoints = ",".join(node.endpoint for node in cluster.nodes)
        if link:
            endpoints = f"{link.endpoint}\ndiscover-endpoints = no"
        self.file.write_text(
            f"[cluster]\nendpoints = {endpoints}\n"
            f"certificate = {certificate}\nkey = {key}\n"
            f"ca-file = {ca}\n[point]\nid = mcp-{name}\nlease-ms = {lease_ms}\n[metrics]\n"
            f"listen = 127.0.0.1:{self.metrics_port}\n"
            f"[server]\nname = {name}\n{url}[agents]\nlisten = {self.url.removesuffix('/mcp')}\n{more}"
        )

    def __enter__(self):
        with open(self.log_path, "a") as log:
            self.process = subprocess.Popen(
                [INTEGRATIONS_LAPSE, "mcp", "--config", self.file, *self.command], stdin=subprocess.DEVNULL, stderr=log
            )
        eventually(
            "the gateway is ready",
            lambda: self.process.poll() is not None or ("listening for AI agents" in self.log() and self.is_ready()),
        )
        assert self.process.poll() is None, self.log()
        return self

    def __exit__(self, kind, *_):
        self.process.send_signal(signal.SIGINT)
        try:
            code = self.process.wait(WAIT_TIMEOUT_S)
        finally:
            self.process.kill()
        if kind is not None:
            print(self.log()[-3000:], file=sys.stderr)
        assert code == 0, f"the gateway exited {code}:\n{self.log()[-3000:]}"

    def is_ready(self):
        with contextlib.suppress(OSError):  # The metrics port opens after the port for AI agents.
            return self.metric("lapse_guard_state") == DECIDING

    def log(self):
        return read_log(self.log_path, self.process)

    def metrics(self):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.metrics_port}/metrics", timeout=WAIT_TIMEOUT_S) as page:
            return page.read().decode()

    def metric(self, name):
        return float(re.search(rf"^{re.escape(name)} (\S+)$", self.metrics(), re.M)[1])

    def grant(self, below="*", **fields):
        """Creates a grant and waits until the gateway has received it."""
        grant = self.cluster.request_active(
            resource=f"mcp/{self.name}/{below}", actions=("call", "read", "get"), **fields
        )
        self.catch_up(grant.id)
        return grant.id

    def token(self, below="*", user="dev1", **fields):
        """Returns a new grant and its token."""
        grant = self.grant(below, **fields)
        token = self.cluster.lapse(user, "token", grant).stdout.strip()
        self.catch_up(grant)
        return grant, token

    def catch_up(self, grant, user="dev1"):
        revision = self.cluster.grants(user, "Get", grant_id=grant).grant.revision
        eventually("the gateway has caught up", lambda: self.metric("lapse_guard_revision") >= revision)


def responded(connections, timeout_s=0):
    """Returns the connections on which a response has started. Waits up to `timeout_s` for the first."""
    readable = select.select([each.sock for each in connections], [], [], timeout_s)[0]
    return [each for each in connections if each.sock in readable]


class Raw:
    """An HTTP client that opens one connection per request. `begin` and `post` send a message unchanged. `request`
    builds a message of the old protocol version, and `new` builds one of the new version."""

    def __init__(self, gateway, token):
        self.port, self.headers, self.ids = (
            gateway.port,
            {"Authorization": f"Bearer {token}"} if token else {},
            itertools.count(),
        )

    def begin(self, body=None, headers=None, method="POST", path="/mcp"):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=WAIT_TIMEOUT_S)
        headers = (
            {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}
            | self.headers
            | (headers or {})
        )
        connection.request(
            method,
            path,
            json.dumps(body) if isinstance(body, (dict, list)) else body,
            {name: value for name, value in headers.items() if value is not None},
        )
        return connection

    @staticmethod
    def finish(connection):
        """Returns the response, with its `text`, all its `messages`, and the `result` and `error` of the last
        message."""
        response = connection.getresponse()
        response.text = response.read().decode()
        connection.close()
        lines = (
            re.findall(r"^data: (.*)$", response.text, re.M)
            if response.getheader("Content-Type") == "text/event-stream"
            else [response.text]
        )
        response.messages = [json.loads(line) for line in lines if line]
        response.result, response.error = ((response.messages or [{}])[-1].get(key) for key in ("result", "error"))
        return response

    def post(self, *args, **kwargs):
        return self.finish(self.begin(*args, **kwargs))

    def message(self, method, **params):
        return {"jsonrpc": "2.0", "id": next(self.ids), "method": method, "params": params}

    def request(self, method, headers=None, **params):
        return self.post(self.message(method, **params), headers)

    def new(self, method, headers=None, **params):
        usual = {"MCP-Protocol-Version": NEW, "Mcp-Method": method, "Mcp-Name": params.get("name", params.get("uri"))}
        return self.request(method, usual | (headers or {}), _meta=META, **params)

    def initialize(self):
        """Starts a session, which later requests use."""
        self.greeting = self.request("initialize", **INITIALIZE)
        self.session = self.greeting.getheader("Mcp-Session-Id")
        self.headers |= {"Mcp-Session-Id": self.session, "MCP-Protocol-Version": "2025-11-25"}
        assert self.post({"jsonrpc": "2.0", "method": "notifications/initialized"}).status == 202
        return self
