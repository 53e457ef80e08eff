"""Tests that a stalled log reader stops no program, and that /healthz detects a stalled event loop."""

import collections
import contextlib
import ctypes
import os
import re
import signal
import socket
import struct
import subprocess
import unittest
from unittest import mock

import pytest

from tests.support.harness import (
    LAPSE,
    LAPSED,
    LONG_LEASES,
    WAIT_TIMEOUT_S,
    Cluster,
    eventually,
    free_ports,
    is_built,
    principal,
    read_threads,
)
from tests.support.proxies import fetch

pytestmark = pytest.mark.no_sanitizer

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_FOR_THREADS = 17, 0x4206, 0x4207, 0x40000000
# The settings of each enforcement point. None needs its resource to be available.
POINTS = {
    "agent": "scope = db/*\ntermination = none\n[http]\nlisten = 127.0.0.1:{port}\n",
    "mcp": "[server]\nname = tools\nurl = http://127.0.0.1:1/mcp\n[agents]\nlisten = http://127.0.0.1:{port}\n",
    "proxy": "[proxy]\nlisten = 127.0.0.1:{port}\n[database shop]\nresource = sql/shop\nserver = "
    "unix:/nonexistent/.s.PGSQL.5432\ndatabase = shop\nsession-roles = no\nrole.read = reader\n",
}
PROBE_SETTINGS = (
    "[log]\nlevel = debug\n[target web]\nkind = http\nresource = web/probe\naction = read\n"
    "url = http://127.0.0.1:1/\nbound = no\naccess-ms = 2000\n"
)
PROBE_POLICY = """
policy: probe
rules:
  - {name: probe, requesters: [user:probe], resources: [web/probe], max_duration: 10m, approval: {automatic: true}}
"""


class StalledPrograms(unittest.TestCase):
    def stalled_output(self, ends):
        """Fills a pipe or a pair of sockets, so that the next write blocks. Returns its reader and its writer."""
        reader, writer = ends
        self.addCleanup(os.close, reader)
        self.addCleanup(os.close, writer)
        os.set_blocking(reader, False)
        os.set_blocking(writer, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(writer, b"\n" * 4096)
        os.set_blocking(writer, True)
        return reader, writer

    def start(self, output, *command, **options):
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, **options)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def write_config(self, cluster, kind, identity, metrics_port, settings):
        certificate, key, ca = cluster.pki.files(identity)
        path = cluster.dir / f"{kind}.conf"
        path.write_text(
            f"[cluster]\nendpoints = {cluster.nodes[0].endpoint}\ncertificate = {certificate}\nkey = {key}\n"
            f"ca-file = {ca}\n[metrics]\nlisten = 127.0.0.1:{metrics_port}\n{settings}"
        )
        return path

    def start_point(self, cluster, kind, output):
        """Returns the process, its port and its metrics port once it has a lease."""
        port, metrics_port = free_ports(2)
        settings = f"[point]\nid = {kind}\nlease-ms = 60000\n" + POINTS[kind].format(port=port)
        path = self.write_config(cluster, kind, "proxy1", metrics_port, settings)
        process = self.start(output, LAPSE, kind, "--config", path)
        has_lease = re.compile(r"(?m)^lapse_guard_lease_remaining_seconds [1-9]").search
        eventually(f"the {kind} has a lease", lambda: has_lease(fetch(metrics_port, "/metrics")[2]))
        return process, port, metrics_port

    def start_console(self, cluster, output):
        (port,) = free_ports(1)
        command = LAPSE, "console", "--listen", f"127.0.0.1:{port}", "--no-browser"
        process = self.start(output, *command, env=cluster.environment("dev1"))
        eventually("the console listens", lambda: fetch(port, "/")[0])
        return process

    def start_prober(self, cluster, output):
        cluster.pki.issue("probe", "user/probe")
        cluster.lapse("operator", "cluster", "roles", "set", "user:probe", "requester", "prober")
        (cluster.dir / "probe.yaml").write_text(PROBE_POLICY)
        cluster.lapse("operator", "policy", "apply", cluster.dir / "probe.yaml")
        (metrics_port,) = free_ports(1)
        path = self.write_config(cluster, "probe", "probe", metrics_port, PROBE_SETTINGS)
        process = self.start(output, LAPSE, "probe", "--config", path)
        eventually("the prober listens", lambda: fetch(metrics_port, "/")[0])
        return process

    def restart_node(self, node, output):
        node.kill()
        node.process = self.start(output, LAPSED, *node.flags())
        eventually("the node is ready", node.is_ready)

    def test_G11_every_program_starts_works_and_exits_while_its_log_is_not_read(self):
        cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        node = cluster.nodes[0]
        _, journal = self.stalled_output([end.detach() for end in socket.socketpair()])
        _, pipe = self.stalled_output(os.pipe())
        self.restart_node(node, journal)
        agent, port, _ = self.start_point(cluster, "agent", pipe)
        programs = [
            agent,
            *(self.start_point(cluster, kind, pipe)[0] for kind in POINTS if kind != "agent" and is_built(kind)),
        ]

        def is_permitted(user):
            query = f'{{"subject": "{principal(user)}", "resource": "db/prod/orders", "action": "read"}}'
            status, _, body = fetch(port, "/v1/check", {"Content-Type": "application/json"}, "POST", query)
            self.assertEqual(status, 200, body)
            return '"permit":true' in body.replace(" ", "")

        revoked, _ = (cluster.request_active(subject=principal(user), actions=["read"]) for user in ("dev1", "dev2"))
        eventually("both users have access", lambda: is_permitted("dev1") and is_permitted("dev2"))
        cluster.lapse("operator", "revoke", revoked.id, "--reason", "test", "--until", "received")
        self.assertEqual([is_permitted(user) for user in ("dev1", "dev2")], [False, True])

        if is_built("console"):
            programs.append(self.start_console(cluster, pipe))
        if is_built("probe"):
            programs.append(self.start_prober(cluster, pipe))

        for program in programs:
            program.send_signal(signal.SIGINT)
        self.assertEqual([program.wait(WAIT_TIMEOUT_S) for program in programs], [0] * len(programs))
        self.assertEqual(node.kill(signal.SIGTERM), 0)

    def test_G11_a_busy_systemd_stops_no_program_and_misses_no_notification(self):
        cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        node, path = cluster.nodes[0], str(cluster.dir / "notify")
        systemd = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        systemd.bind(path)
        systemd.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        with contextlib.suppress(BlockingIOError):
            while True:
                with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as other:
                    other.sendto(b"STATUS=another service", path)
        with mock.patch.dict(os.environ, NOTIFY_SOCKET=path):
            points = [self.start_point(cluster, kind, subprocess.DEVNULL)[0] for kind in POINTS if is_built(kind)]
            with mock.patch.dict(os.environ, WATCHDOG_USEC="300000"):
                self.restart_node(node, subprocess.DEVNULL)
        for point in points:
            point.send_signal(signal.SIGHUP)
        grant = cluster.request_active(subject=principal("dev1"), actions=["read"])
        cluster.lapse("operator", "revoke", grant.id, "--reason", "test", "--until", "received")

        received = collections.defaultdict(list)
        systemd.settimeout(WAIT_TIMEOUT_S)

        def receive_until(process, state, count):
            while received[process.pid].count(state) < count:
                message, [(_, _, sender)], _, _ = systemd.recvmsg(4096, socket.CMSG_SPACE(12))
                if not message.startswith(b"STATUS="):
                    received[struct.unpack("3i", sender)[0]].append(message.decode().split()[0])

        receive_until(node.process, "WATCHDOG=1", 3)
        receive_until(node.process, "READY=1", 1)
        for point in points:
            receive_until(point, "READY=1", 2)
            point.send_signal(signal.SIGINT)
            receive_until(point, "STOPPING=1", 1)
            self.assertEqual(received[point.pid], ["READY=1", "RELOADING=1", "READY=1", "STOPPING=1"])

    def test_a_fatal_error_exits_with_or_without_a_reader(self):
        cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        node, path = cluster.nodes[0], cluster.dir / "agent.conf"
        self.start_point(cluster, "agent", subprocess.DEVNULL)
        _, pipe = self.stalled_output(os.pipe())
        # The running node and the running agent occupy the ports and the data directory.
        commands = (LAPSED, *node.flags()), (LAPSE, "agent", "--config", path)
        path.write_text(path.read_text().replace("id = agent", "id = second"))
        stalled = [self.start(pipe, *command) for command in commands]
        for command, process, cause in zip(commands, stalled, ("exiting with an error", "Address already in use")):
            done = subprocess.run(command, stderr=subprocess.PIPE, text=True, timeout=WAIT_TIMEOUT_S)
            self.assertIn(cause, done.stderr.splitlines()[-1])
            self.assertEqual(process.wait(WAIT_TIMEOUT_S), done.returncode)

    @contextlib.contextmanager
    def stopped_thread(self, process, name):
        """Stops one thread of a child process, as a debugger does."""
        ptrace = ctypes.CDLL(None).ptrace
        thread = min(thread for thread, comm in read_threads(process.pid, "comm").items() if comm == name)
        if ptrace(PTRACE_SEIZE, thread, None, None) != 0:
            self.skipTest("ptrace is not permitted")
        self.assertEqual(ptrace(PTRACE_INTERRUPT, thread, None, None), 0)
        os.waitpid(thread, WAIT_FOR_THREADS)
        try:
            yield
        finally:
            ptrace(PTRACE_DETACH, thread, None, None)

    def test_healthz_fails_for_a_stalled_event_loop_but_not_without_a_quorum(self):
        cluster = self.enterContext(Cluster(settings=LONG_LEASES))
        agent, port, _ = self.start_point(cluster, "agent", subprocess.DEVNULL)
        first, second, alone = cluster.nodes
        loops = [
            (first.process, "core", first.http_port, "core"),
            (second.process, "edge-1", second.http_port, "edge"),
            (agent, "lapse-client", port, "guard"),
        ]
        if is_built("mcp"):
            gateway, _, metrics_port = self.start_point(cluster, "mcp", subprocess.DEVNULL)
            loops.append((gateway, "lapse-mcp", metrics_port, "main"))
        with contextlib.ExitStack() as stopped:
            for process, thread, _, _ in loops:
                stopped.enter_context(self.stopped_thread(process, thread))
            for _, _, port, name in loops:
                eventually(f"the {name} loop is reported", lambda: fetch(port, "/healthz")[0] == 503, pause_s=0.2)
            second.process.send_signal(signal.SIGSTOP)
            eventually("the third node has no quorum", lambda: not alone.is_ready())
            eventually("the third node is healthy", lambda: alone.http("/healthz") == (200, "ok\n"))
            second.resume()
        for _, _, port, name in loops:
            eventually(f"the {name} loop is healthy again", lambda: fetch(port, "/healthz")[0] == 200)
