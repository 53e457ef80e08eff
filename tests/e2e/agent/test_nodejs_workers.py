"""Tests the Node.js package in cluster mode, with real workers. test_stock_clients.py tests it under pm2."""

import hashlib
import os
import pathlib
import select
import signal
import socket
import unittest

import pytest

from tests.support import harness
from tests.support.agent import Agent
from tests.support.harness import Cluster, eventually, free_ports, principal
from tests.support.proxies import Process, fetch

pytestmark = pytest.mark.no_sanitizer

SERVER = pathlib.Path(__file__).with_name("nodejs_cluster.mjs")


def is_closed(connection):
    poll = select.poll()
    poll.register(connection, select.POLLRDHUP)
    return bool(poll.poll(0))


class Workers(unittest.TestCase):
    def start(self, lease_ms=60000):
        self.cluster = self.enterContext(Cluster(nodes=1, settings=harness.LONG_LEASES))
        settings = f"lease-ms = {lease_ms}\ntermination = sessions"
        self.agent = Agent(self.cluster, "web", self.cluster.nodes, stores_state=True, point=settings, scope="web/*")
        self.addCleanup(self.agent.start().stop, signal.SIGKILL)
        self.address, (self.port,) = f"http://127.0.0.1:{self.agent.port}", free_ports(1)
        command = "env", f"LAPSE_AGENT={self.address}", "node", SERVER, "reports", self.port
        self.primary = Process("primary", self.cluster.dir, *command).start()
        self.addCleanup(self.primary.stop)  # The workers exit with their primary process.
        self.create_grant("dev2")
        self.workers = self.wait_for_workers(3)

    def create_grant(self, user):
        grant = self.cluster.request_active(resource="web/reports", subject=principal(user), duration_ms=3_600_000)
        self.agent.wait_for("NO_CONNECTION", resource="web/reports", subject=principal(user))
        return grant

    def wait_for_workers(self, count, exited=()):
        def find_workers():
            responses = [fetch(self.port, "/", {"X-User": principal("dev2")}) for _ in range(2 * count)]
            pids = {int(body) for status, _, body in responses if status == 200} - set(exited)
            return len(pids) == count and pids

        return eventually(f"{count} workers serve requests", find_workers)

    def open_streams(self, user):
        """Returns a connection to each worker, by its pid."""
        streams = {}
        while streams.keys() != self.workers:
            connection = self.enterContext(socket.create_connection(("127.0.0.1", self.port), harness.WAIT_TIMEOUT_S))
            connection.sendall(f"GET /endless HTTP/1.0\r\nX-User: {principal(user)}\r\n\r\n".encode())
            with connection.makefile() as lines:
                streams[next(int(line) for line in lines if line.strip().isdigit())] = connection
        return streams

    def find_holder(self, name):
        """Returns the pid of the process that holds the lock of a name, as the protocol defines that lock."""
        digest = hashlib.sha256(f"{self.address}\n{name}".encode()).hexdigest()
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(f"\0lapse-session/{digest[:32]}")
            return client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)

    def kill(self, pid, number):
        os.kill(pid, number)
        eventually("the worker has exited", lambda: not os.path.exists(f"/proc/{pid}"))

    def revoke(self, grant):
        return self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "laptop lost", code=None).returncode

    def wait_enforced(self, grant):
        barrier = "oncall", "barrier", grant.id
        eventually("the revocation is enforced", lambda: self.cluster.lapse(*barrier, code=None).returncode == 0)

    def test_each_worker_has_its_own_name_and_a_replacement_confirms_a_crash(self):
        self.start()
        names = "reports", "reports.lapse-worker-2", "reports.lapse-worker-3"
        self.assertEqual({self.find_holder(name) for name in names}, self.workers)
        grant = self.create_grant("dev1")
        revoked, bystanders = self.open_streams("dev1"), self.open_streams("dev2")
        crashed = self.find_holder("reports.lapse-worker-2")
        self.kill(crashed, signal.SIGKILL)
        self.wait_for_workers(3, exited=[crashed])
        self.assertEqual(self.revoke(grant), 0)
        self.assertTrue(all(map(is_closed, revoked.values())))
        self.assertEqual([pid for pid, connection in bystanders.items() if is_closed(connection)], [crashed])

    def test_a_worker_confirms_the_exit_of_an_earlier_worker_but_not_its_pause(self):
        self.start()
        grant = self.create_grant("dev1")
        revoked, bystanders = self.open_streams("dev1"), self.open_streams("dev2")
        self.primary.send(signal.SIGUSR2)
        self.wait_for_workers(4)
        paused = self.find_holder("reports")
        os.kill(paused, signal.SIGSTOP)
        try:
            code, is_open = self.revoke(grant), not is_closed(revoked[paused])
            os.kill(paused, signal.SIGHUP)  # The primary process does not replace this worker.
        finally:
            self.kill(paused, signal.SIGCONT)
        self.assertEqual((code, is_open), (5, True))
        self.wait_enforced(grant)
        self.assertTrue(all(map(is_closed, revoked.values())))
        self.assertEqual([pid for pid, connection in bystanders.items() if is_closed(connection)], [paused])

    @pytest.mark.long
    def test_a_worker_that_exits_while_the_agent_is_down_is_confirmed(self):
        self.start(lease_ms=3000)  # The revocation waits until the lease of the killed agent has expired.
        grant = self.create_grant("dev1")
        self.open_streams("dev1")
        self.agent.stop(signal.SIGKILL)
        self.assertEqual([fetch(self.port, path)[0] for path in ("/healthz", "/")], [200, 503])
        self.kill(self.find_holder("reports.lapse-worker-3"), signal.SIGHUP)
        self.agent.start()
        self.revoke(grant)
        self.wait_enforced(grant)
        eventually("no exposure is left", lambda: not self.cluster.exposures("web"))
