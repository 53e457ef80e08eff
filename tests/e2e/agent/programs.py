"""The cases for programs that hold connections, which run against each example proxy.

They test what the cluster reports about such a program. scripts/conformance tests the rules that the program must
follow."""

import signal
import socket
import ssl
import threading
import time

from tests.support import harness
from tests.support.harness import LAPSE, Cluster, eventually, free_ports, principal
from tests.support.proxies import Process, fetch


class Target:
    """The upstream server. It echoes data and counts its connections."""

    def __init__(self):
        self.n = 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            connection, _ = self.listener.accept()
            self.n += 1
            threading.Thread(target=self.echo, args=(connection,), daemon=True).start()

    def echo(self, connection):
        try:
            while data := connection.recv(4096):
                connection.sendall(data)
        except OSError:
            pass  # The proxy has closed the connection.
        connection.close()
        self.n -= 1


class ProgramsCase:
    """A cluster, an agent and one of the example programs."""

    point_settings = "lease-ms = 60000"

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(settings=harness.LONG_LEASES).__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        cls.target = Target()
        cls.agent_port, cls.port = free_ports(2)
        cls.agent = Process("agent", cls.cluster.dir, LAPSE, "agent", "--config", cls.write_agent_config()).start()
        cls.program = Process(
            "program",
            cls.cluster.dir,
            "env",
            f"LAPSE_AGENT=http://127.0.0.1:{cls.agent_port}",
            *cls.command,
            cls.port,
            "127.0.0.1",
            cls.target.port,
            "db/prod/orders",
            *cls.cluster.pki.files("node1"),
        ).start()
        cls.addClassCleanup(cls.agent.stop)
        cls.addClassCleanup(cls.program.stop, signal.SIGKILL)
        eventually("the agent decides", lambda: fetch(cls.agent_port, "/readyz")[0] == 200)

    @classmethod
    def write_agent_config(cls):
        certificate, key, ca = cls.cluster.pki.files("proxy1")
        path = cls.cluster.dir / "agent.conf"
        path.write_text(
            f"""
[cluster]
endpoints = {",".join(node.endpoint for node in cls.cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = programs
scope = db/*
{cls.point_settings}
termination = sessions
state-directory = {cls.cluster.dir}/agent
[http]
listen = 127.0.0.1:{cls.agent_port}
"""
        )
        return path

    def connect(self, name="dev1"):
        """Returns a working connection, or None if the proxy does not admit the user."""
        certificate, key, ca = self.cluster.pki.files(name)
        context = ssl.create_default_context(cafile=ca)
        context.load_cert_chain(certificate, key)
        try:
            client = context.wrap_socket(
                socket.create_connection(("127.0.0.1", self.port), harness.WAIT_TIMEOUT_S), server_hostname="localhost"
            )
        except OSError:
            return None
        self.addCleanup(client.close)
        return client if self.echoes(client) else None

    @staticmethod
    def echoes(client):
        try:
            client.sendall(b"hello")
            return client.recv(5) == b"hello"
        except OSError:
            return False

    def open_connection(self, name="dev1"):
        """Returns a new grant and a connection that uses it."""
        grant = self.cluster.request_active(duration_ms=3_600_000, subject=principal(name))
        return grant, eventually(f"{name} is admitted", lambda: self.connect(name))

    def revoke(self, grant, *args, code=0):
        done = self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "laptop lost", *args, code=code)
        return done.stdout + done.stderr

    def assert_connection_is_exposed(self):
        (exposure,) = self.cluster.exposures("programs")
        self.assertRegex(exposure.session.description, r"tcp_proxy: 127\.0\.0\.1(:| #)\d+")

    def wait_resolved(self):
        eventually("the agent resolves its exposures", lambda: not self.cluster.exposures("programs"))


class Programs(ProgramsCase):
    """The tests that run for each language."""

    def test_an_operator_sees_a_connection_and_terminates_it(self):
        grant, client = self.open_connection()
        (session,) = eventually(
            "exactly one session is listed",
            lambda: len(ids := self.cluster.session_ids("operator")) == 1 and ids,
        )
        self.assertIn("tcp_proxy: 127.0.0.1", self.cluster.output("operator", "sessions"))
        self.cluster.lapse("operator", "sessions", "terminate", session, "--reason", "a restart at noon")
        self.assertFalse(self.echoes(client))
        self.assertIn("ENFORCED", self.revoke(grant))

    def test_a_frozen_program_is_reported_and_closes_the_connection_when_it_resumes(self):
        grant, client = self.open_connection()
        self.program.send(signal.SIGSTOP)
        self.assertIn("not terminated in time", self.revoke(grant, code=5))
        self.assert_connection_is_exposed()
        self.program.send(signal.SIGCONT)
        eventually("the program closes the connection", lambda: not self.echoes(client))
        self.wait_resolved()
        self.assertIn("ENFORCED", self.revoke(self.open_connection()[0]))

    def test_a_killed_program_is_reported_until_its_next_run_resolves_its_connections(self):
        (grant, _), (other, _) = self.open_connection(), self.open_connection("dev2")
        self.program.stop(signal.SIGKILL)
        self.revoke(grant, code=5)
        self.assert_connection_is_exposed()
        self.program.start()
        self.wait_resolved()
        eventually("the restarted program admits a user", lambda: self.connect("dev2"))
        self.assertIn("ENFORCED", self.revoke(other))

    def test_a_stopping_agent_terminates_the_connections_and_leaves_no_exposure(self):
        grant, client = self.open_connection()
        self.agent.stop()
        self.addCleanup(self.agent.start)
        self.revoke(grant, code=0)
        self.assertFalse(self.echoes(client), "G5: a connection is open after a successful revocation")

    def test_G5_another_agent_resolves_nothing_before_the_program_is_back(self):
        grant, client = self.open_connection()
        self.program.send(signal.SIGSTOP)
        self.agent.stop()
        self.agent.start()
        eventually("the agent decides", lambda: fetch(self.agent_port, "/readyz")[0] == 200)
        time.sleep(0.6)  # Allows time for a scan, which must not complete.
        self.assertIn("NOT ENDED", self.revoke(grant, code=7))
        self.program.send(signal.SIGCONT)
        eventually(
            "the revocation is done",
            lambda: self.cluster.lapse("oncall", "barrier", grant.id, code=None).returncode == 0,
        )
        self.assertFalse(self.echoes(client), "G5: a connection is open after an enforced revocation")
