"""A cluster with one enforcement point of each kind, in which faults.py injects its faults.

    web      an agent for programs that close their own connections
    host     an agent for PAM
    orders   a database proxy
    tickets  an MCP gateway for a server with a URL
    files    an MCP gateway that starts its server

The directories that a fault fills are small tmpfs mounts, so the deployment requires root."""

import contextlib
import http.server
import json
import os
import signal
import sys
import threading
import types
import unittest
import unittest.mock

from tests.integrations.common.postgres import Postgres
from tests.integrations.mcp.gateway import INITIALIZE, Raw
from tests.integrations.proxy.database_proxy import SCHEMA, Proxy
from tests.support import aged_state
from tests.support.harness import (
    FAKETIME,
    LAPSE,
    LONG_LEASES,
    ROOT,
    Cluster,
    eventually,
    free_ports,
    postgres_programs,
    principal,
    run,
)
from tests.support.proxies import Process, fetch

LEASE_MS = 8000
BACKUP_JOB = "spiffe://example.org/workload/backup"
SMALL_DISKS = {
    "raft-snapshot-bytes": "4MiB",
    "raft-segment-bytes": "4MiB",
    "raft-disk-reserve-bytes": "4MiB",
    "audit-reserve-bytes": "4MiB",
}
RULE = {
    "name": "all",
    "requesters": ["*"],
    "actions": ["read", "call"],
    "resources": ["db/*", "web/*", "mcp/*"],
    "max_duration": "2h",
    "approval": {"automatic": True},
}


def wrong_clock(offset):
    """Returns the environment in which a program's wall clock has an offset such as "-1d"."""
    return {"LD_PRELOAD": FAKETIME, "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


class BackdatedCluster(Cluster):
    """Its certificates are also valid for slow clocks."""

    def issued(self):
        with unittest.mock.patch.dict(os.environ, wrong_clock("-10d")):
            return super().issued()


class UpgradedCluster(BackdatedCluster):
    """Its feature level has not been raised yet."""

    init = aged_state.init_at_previous_level


class TicketServer:
    """An MCP server that requires `secret`, and fails with HTTP 503 for the client named "faulty"."""

    def __init__(self):
        self.port, self.secret, self.n_pings, self.server = free_ports(1)[0], "first", 0, None

    def start(self):
        owner = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                status = 503 if "faulty" in json.dumps(message) else 200
                if self.headers["Authorization"] != f"Bearer {owner.secret}":
                    status = 401
                owner.n_pings += status == 200 and message["method"] == "ping"
                self.send_response(status)
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.write(json.dumps({"jsonrpc": "2.0", "id": message.get("id"), "result": INITIALIZE}).encode())

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", self.port), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def stop(self):
        self.server.shutdown()
        self.server.server_close()


class Deployment(contextlib.ExitStack):
    """`points` maps each point's ID to its process, which has the attribute `metrics_port`. `undiscovered` has the
    names of the nodes that service discovery currently omits."""

    def __init__(self, nodes=3, cluster_type=BackdatedCluster):
        super().__init__()
        self.cluster_type = cluster_type
        self.n_nodes, self.points, self.undiscovered, self.tokens = nodes, {}, set(), {}

    def __enter__(self):
        if not (FAKETIME and postgres_programs()):
            raise unittest.SkipTest("install the packages faketime and postgresql")
        try:
            self.start_cluster()
            self.start_points()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def mount(self, directory, size):
        directory.mkdir(mode=0o700)
        options = f"size={size},mode=0700"
        if run("mount", "-t", "tmpfs", "-o", options, "tmpfs", directory, check=False).returncode != 0:
            raise unittest.SkipTest("needs the right to mount a tmpfs")
        self.callback(run, "umount", "--lazy", directory)

    def start_cluster(self):
        cluster = self.cluster = self.cluster_type(self.n_nodes, settings={**SMALL_DISKS, **LONG_LEASES})
        self.dir = cluster.dir
        self.push(cluster.__exit__)
        for node in cluster.nodes:
            self.mount(node.dir, "64m")
        cluster.make()
        cluster.start()
        (self.dir / "policy.yaml").write_text(json.dumps({"policy": "open", "rules": [RULE]}))
        self.lapse("policy", "apply", self.dir / "policy.yaml")
        self.lapse("cluster", "roles", "set", BACKUP_JOB, "operator", "--yes")
        self.lapse("cluster", "backup", self.dir / "lapse.backup")

    def start_points(self):
        self.mount(self.dir / "sessions", "1m")
        self.mount(self.dir / "statements", "4m")
        self.orders = self.enter_context(Postgres())
        self.orders.sql(SCHEMA)
        self.tickets = TicketServer()
        self.tickets.start()
        self.callback(self.tickets.stop)
        (self.dir / "secret").touch(0o600)
        (self.dir / "secret").write_text(self.tickets.secret)
        self.files_command = self.dir / "files-server"
        self.files_command.write_text(
            f"#!/bin/sh\nexec {sys.executable} {ROOT}/tests/integrations/mcp/plain_server.py {self.dir}\n"
        )
        self.files_command.chmod(0o755)

        self.callback(self.stop_points)
        self.add_web_agent("web", "sessions")
        local = f"[local]\nlisten = unix:{self.dir}/local.sock\nstate = {self.dir}/sessions"
        self.add_point("host", "agent", f"scope = host/*\ntermination = sessions\n{local}")
        self.add_proxy()
        self.add_gateway("tickets", f"url = http://127.0.0.1:{self.tickets.port}/\nsecret-file = {self.dir}/secret")
        self.add_gateway("files", "", "--", self.files_command)
        self.wait_ready()

    def stop_points(self):
        for point in self.points.values():
            point.stop(signal.SIGINT)

    # --- Enforcement points -------------------------------------------------------------------------------------------

    def add_point(self, name, program, settings, *arguments, only_node=None):
        """`settings` continues the section [point]."""
        endpoints = ",".join(node.endpoint for node in self.cluster.nodes)
        if only_node:
            endpoints = f"{only_node.endpoint}\ndiscover-endpoints = no"
        certificate, key, ca_file = self.cluster.pki.files("proxy1")
        config, (metrics_port,) = self.dir / f"{name}.conf", free_ports(1)
        config.write_text(
            f"[cluster]\nendpoints = {endpoints}\n"
            f"certificate = {certificate}\nkey = {key}\nca-file = {ca_file}\n"
            f"[metrics]\nlisten = 127.0.0.1:{metrics_port}\n"
            f"[point]\nid = {name}\nlease-ms = {LEASE_MS}\nstate-directory = {self.dir}/{name}.state\n{settings}\n"
        )
        point = self.points[name] = Process(name, self.dir, LAPSE, program, "--config", config, *arguments).start()
        point.metrics_port = metrics_port
        return point

    def add_web_agent(self, name, termination, only_node=None):
        (port,) = free_ports(1)
        settings = f"scope = web/{name}\ntermination = {termination}\n[http]\nlisten = 127.0.0.1:{port}"
        self.add_point(name, "agent", settings, only_node=only_node).port = port

    def add_gateway(self, name, server, *arguments):
        (port,) = free_ports(1)
        settings = f"[server]\nname = {name}\n{server}\n[agents]\nlisten = http://127.0.0.1:{port}"
        self.add_point(name, "mcp", settings, *arguments).port = port

    def add_proxy(self):
        self.points["orders"] = Proxy(
            types.SimpleNamespace(cluster=self.cluster, server=self.orders),
            "orders",
            lease_ms=LEASE_MS,
            point=f"state-directory = {self.dir}/orders.state",
            statements=self.dir / "statements/orders.jsonl",
        ).launch()

    def probe(self, name, path):
        """Returns the status and the body of a point's /readyz or /healthz."""
        return fetch(self.points[name].metrics_port, path)[::2]

    def wait_ready(self):
        for name, point in self.points.items():
            eventually(
                f"{name} is ready",
                lambda: point.process.poll() is not None or self.probe(name, "/readyz") == (200, "ready\n"),
            )
            assert point.process.poll() is None, point.log()

    # --- Operators and users ------------------------------------------------------------------------------------------

    def lapse(self, *arguments, code=0):
        return self.cluster.lapse("operator", *arguments, code=code)

    def grant(self, resource, action="read", user="dev1"):
        """Returns the ID of a new active grant."""
        fields = {"subject": principal(user), "resource": resource, "actions": [action], "duration_ms": 3600_000}
        return self.cluster.grants(user, "Request", justification="order 4711 hangs", **fields).grant.id

    def revoke(self, grant, code=0):
        self.lapse("revoke", grant, "--reason", "the work is done", code=code)

    @contextlib.contextmanager
    def granted(self, resource, action="read", user="dev1"):
        grant = self.grant(resource, action, user)
        yield grant
        self.cluster.lapse(user, "drop", grant, code=None)  # After a revocation, a new request may need approval.

    def initialize_mcp(self, name, grant, user="dev1", client="raw"):
        """Sends `initialize` through a gateway, and returns the response once the gateway has received the token."""
        if grant not in self.tokens:
            self.tokens[grant] = self.cluster.lapse(user, "token", grant).stdout.strip()
        raw = Raw(self.points[name], self.tokens[grant])
        message = {**INITIALIZE, "clientInfo": {"name": client, "version": "1"}}
        return eventually(
            "the gateway accepts the token",
            lambda: (response := raw.request("initialize", **message)).status != 401 and response,
        )

    def list_targets(self):
        """Returns the targets in the format of Prometheus's file-based service discovery."""
        nodes = {f"node{node.id}": node.http_port for node in self.cluster.nodes}
        points = {name: point.metrics_port for name, point in self.points.items()}
        return [
            {"targets": [f"127.0.0.1:{port}"], "labels": {"job": job, "cluster": "production", "instance": name}}
            for job, ports in (("lapse-nodes", nodes), ("lapse-points", points))
            for name, port in ports.items()
            if name not in self.undiscovered
        ]
