"""Tests several processes of the Go package's example proxy, which all have the same program name."""

import contextlib
import hashlib
import os
import pathlib
import random
import signal
import socket

import pytest

from tests.e2e.agent.packages import AgentCase, build_go_example
from tests.e2e.agent.programs import Target
from tests.support import harness
from tests.support.harness import eventually, free_ports
from tests.support.proxies import Process

pytestmark = pytest.mark.no_sanitizer

NAMES = ["http_proxy", *(f"http_proxy.lapse-worker-{n}" for n in range(2, 20))]
UPGRADE = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"


class WebSocketTarget(Target):
    def echo(self, connection):
        with contextlib.suppress(OSError):
            connection.recv(4096)
            connection.sendall(UPGRADE)
        super().echo(connection)


class WorkersCase(AgentCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.executable, cls.target = build_go_example("httpproxy", cls.cluster.dir), WebSocketTarget()
        cls.bystander_token = cls.create_token("dev2")[1]

    @classmethod
    def create_token(cls, user):
        grant = cls.cluster.request_active(None, 3_600_000, "web/reports", harness.principal(user))
        return grant, cls.cluster.output(user, "token", grant.id).strip()

    def start_worker(self):
        """Returns a worker whose attribute `bystander` is a connection of dev2."""
        (port,) = free_ports(1)
        command = self.executable, f"127.0.0.1:{port}", f"127.0.0.1:{self.target.port}"
        address = f"LAPSE_AGENT={self.environment['LAPSE_AGENT']}"
        worker = Process(f"worker-{port}", self.cluster.dir, "env", address, *command).start()
        self.addCleanup(worker.stop)
        worker.port = port
        worker.bystander = self.open_websocket(worker, self.bystander_token)
        return worker

    def open_websocket(self, worker, token):
        headers = f"Host: reports\r\nAuthorization: Bearer {token}\r\nConnection: Upgrade\r\nUpgrade: websocket"

        def upgrade():
            with contextlib.suppress(ConnectionError):
                client = self.enterContext(socket.create_connection(("127.0.0.1", worker.port), harness.WAIT_TIMEOUT_S))
                client.sendall(f"GET / HTTP/1.1\r\n{headers}\r\n\r\n".encode())
                return b" 101 " in client.recv(4096) and client

        return eventually("the worker accepts a WebSocket", upgrade)

    def list_locked_names(self):
        sockets = pathlib.Path("/proc/net/unix").read_text()
        hashes = (hashlib.sha256(f"{self.environment['LAPSE_AGENT']}\n{name}".encode()).hexdigest() for name in NAMES)
        return [name for name, digest in zip(NAMES, hashes) if f" @lapse-session/{digest[:32]}\n" in sockets]

    def wait_enforced(self, grant):
        eventually(
            "the revocation is enforced",
            lambda: self.cluster.lapse("oncall", "barrier", grant.id, code=None).returncode == 0,
        )


class GoWorkers(WorkersCase):
    def test_a_replacement_takes_the_name_of_a_crashed_worker(self):
        workers = [self.start_worker() for _ in range(3)]
        self.assertEqual(self.list_locked_names(), NAMES[:3])
        grant, token = self.create_token("dev1")
        clients = [self.open_websocket(worker, token) for worker in workers]
        workers.pop().stop(signal.SIGKILL)
        workers.append(self.start_worker())
        self.assertEqual(self.list_locked_names(), NAMES[:3])
        self.assertIn("ENFORCED", self.revoke(grant))
        self.assertFalse(any(map(self.echoes, clients)))
        self.assertTrue(all(self.echoes(worker.bystander) for worker in workers))

    def test_a_worker_confirms_the_exit_of_an_older_one_but_not_its_pause(self):
        old = self.start_worker()
        grant, token = self.create_token("dev1")
        self.open_websocket(old, token)
        old.send(signal.SIGSTOP)
        new = self.start_worker()
        self.revoke(grant, code=5)
        old.send(signal.SIGKILL)  # stop() would first resume the process, which could then confirm the connection.
        self.wait_resolved()
        eventually("the old name is released", lambda: self.list_locked_names() == NAMES[1:2])
        self.assertTrue(self.echoes(new.bystander))

    def test_random_crashes_and_starts_leave_no_connection_unsupervised(self):
        seed = int(os.environ.get("LAPSE_SEED", "1"))
        generator, workers, clients = random.Random(seed), [], []
        grant, token = self.create_token("dev1")
        for step in range(8):
            if len(workers) > 1 and step < 7 and generator.random() < 0.6:  # The last step starts a worker.
                workers.pop(generator.randrange(len(workers))).stop(signal.SIGKILL)
            else:
                workers.append(self.start_worker())
                clients.append(self.open_websocket(workers[-1], token))
        self.revoke(grant, code=None)
        self.wait_enforced(grant)
        self.assertFalse(any(map(self.echoes, clients)), f"seed {seed}: a connection has survived the revocation")
        self.assertTrue(all(self.echoes(worker.bystander) for worker in workers), f"seed {seed}")
        eventually("each worker holds one name", lambda: len(self.list_locked_names()) == len(workers))


class AgentCrash(WorkersCase):
    point_settings = "lease-ms = 4000\nscope = web/*"  # The revocation waits for the lease of the crashed agent.

    def test_a_restarted_agent_does_not_wait_for_a_worker_that_is_not_replaced(self):
        survivor, crashed = self.start_worker(), self.start_worker()
        grant, token = self.create_token("dev1")
        self.open_websocket(crashed, token)
        crashed.stop(signal.SIGKILL)
        self.agent.stop(signal.SIGKILL)
        self.agent.start()
        client = self.open_websocket(survivor, token)
        self.revoke(grant, code=None)
        self.wait_enforced(grant)
        self.assertFalse(self.echoes(client))
