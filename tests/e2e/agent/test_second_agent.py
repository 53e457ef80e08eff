"""Tests an agent that an operator starts manually, next to the service or instead of it."""

import os
import signal
import socket
import unittest

import pytest

from tests.support import harness
from tests.support.agent import Agent
from tests.support.harness import LAPSE, Cluster, eventually, free_ports, run

pytestmark = pytest.mark.no_sanitizer

SERVICE_ID = 65534
LEASE = "lease-ms = 60000\n"
MAP = "[map all]\nsubject = user:dev1\nresource = db/x\naction = read"
requires_root = unittest.skipUnless(os.geteuid() == 0, "requires root")


class SecondAgent(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=1, settings=harness.LONG_LEASES))
        cls.cluster.request_active(duration_ms=3_600_000)

    def create_agent(self, name, **options):
        agent = Agent(self.cluster, name, self.cluster.nodes, **options)
        self.addCleanup(agent.stop)
        return agent

    def fail_to_start(self, agent, replacements, *prefix):
        """Runs an agent with a changed copy of this agent's configuration, and returns its error output."""
        text, config = (self.cluster.dir / f"{agent.name}.conf").read_text(), self.cluster.dir / "copy.conf"
        for old, new in replacements.items():
            text = text.replace(old, new)
        config.write_text(text)
        done = run(*prefix, LAPSE, "agent", "--config", config, check=False, timeout=harness.WAIT_TIMEOUT_S)
        self.assertGreater(done.returncode, 0, done.stderr)
        return done.stderr

    def test_G11_an_agent_does_not_start_in_the_state_directory_of_a_running_agent(self):
        service = self.create_agent("locked", stores_state=True, point=LEASE).start()
        service.wait_for("ALLOWS")
        error = self.fail_to_start(service, {f":{service.port}": f":{free_ports(1)[0]}"})
        self.assertIn("another agent is using it", error)
        self.assertEqual(service.verdict(), "ALLOWS")

    def test_G11_an_agent_that_cannot_listen_does_not_contact_the_cluster(self):
        """Whether a contact leads to a registration before the exit is a race, so the test allows no contact."""
        service = self.create_agent("listening", point=LEASE).start()
        service.wait_for("ALLOWS")
        node = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        node.setblocking(False)
        observed = {self.cluster.nodes[0].endpoint: f"127.0.0.1:{node.getsockname()[1]}"}
        used, free = f"listen = 127.0.0.1:{service.port}", f"listen = 127.0.0.1:{free_ports(1)[0]}"
        local = self.enterContext(socket.create_server(str(self.cluster.dir / "used"), family=socket.AF_UNIX))
        for listeners in (
            used,
            f"{free}\n[metrics]\n{used}",
            f"{free}\nproxy = envoy\n[ext_authz]\n{used}\n{MAP}",
            f"{free}\n[local]\nlisten = unix:{local.getsockname()}\nstate = {self.cluster.dir}/sessions",
        ):
            with self.subTest(listeners):
                for endpoints in observed, {}:
                    error = self.fail_to_start(service, {used: listeners} | endpoints)
                    self.assertRegex(error, "already in use|another process listens")
                self.assertRaises(BlockingIOError, node.accept)
                self.assertEqual(service.verdict(), "ALLOWS")

    def create_agent_in_service_directory(self, name, point="", settings=""):
        agent = self.create_agent(name, stores_state=True, point=LEASE + point, settings=settings)
        agent.state.mkdir(0o700)
        os.chown(agent.state, SERVICE_ID, SERVICE_ID)
        return agent

    @requires_root
    def test_a_killed_run_as_root_leaves_only_files_of_the_service_user(self):
        metrics = self.cluster.dir / "manual-state/metrics.sock"
        settings = f"[metrics]\nlisten = unix:{metrics}"
        agent = self.create_agent_in_service_directory("manual", "termination = sessions", settings).start()
        agent.wait_for("NO_CONNECTION")
        stream = self.enterContext(socket.create_connection(("127.0.0.1", agent.port)))
        stream.sendall(b"GET /v1/connections?version=2&program=reports HTTP/1.0\r\nHost: localhost\r\n\r\n")
        for name in "history.json", "programs/reports":
            eventually(f"the agent has written {name}", (agent.state / name).exists)
        agent.stop(signal.SIGKILL)
        for path in metrics, *agent.state.rglob("*"):
            self.assertEqual((path.stat().st_uid, path.stat().st_gid), (SERVICE_ID, SERVICE_ID), path)

    @requires_root
    def test_a_link_of_the_service_user_gives_it_no_file_in_a_directory_of_root(self):
        agent = self.create_agent_in_service_directory("linked", "termination = sessions")
        protected = self.cluster.dir / "protected"
        protected.mkdir()
        protected.chmod(0o775)
        (protected / "passwd").write_text("root")
        (agent.state / "programs").symlink_to(protected)
        agent.args = ["setpriv", "--groups=0", *agent.args]
        agent.start().wait_for("NO_CONNECTION")
        with socket.create_connection(("127.0.0.1", agent.port), harness.WAIT_TIMEOUT_S) as stream:
            stream.sendall(b"GET /v1/connections?version=2&program=planted HTTP/1.0\r\nHost: localhost\r\n\r\n")
            self.assertTrue(stream.recv(1))
            self.assertEqual(os.listdir(protected), ["passwd"])

    @requires_root
    def test_root_needs_no_capability_in_the_state_directory_of_the_container_image(self):
        agent = self.create_agent_in_service_directory("container")
        os.chown(agent.state, SERVICE_ID, 0)
        agent.state.chmod(0o775)
        agent.args = ["setpriv", "--bounding-set=-setuid,-setgid,-dac_override", *agent.args]
        agent.start().wait_for("ALLOWS")
        eventually("the history is saved", (agent.state / "history.json").exists)

    @requires_root
    def test_the_error_names_the_owner_of_an_inaccessible_socket(self):
        agent = self.create_agent_in_service_directory("blocked")
        path = agent.state / "http.sock"
        socket.create_server(str(path), family=socket.AF_UNIX).close()
        path.chmod(0o660)
        error = self.fail_to_start(agent, {f"127.0.0.1:{agent.port}": f"unix:{path}"})
        self.assertIn("socket of user ID 0; remove it", error)

    @requires_root
    def test_root_does_not_start_if_its_files_cannot_belong_to_the_service_user(self):
        agent = self.create_agent_in_service_directory("refused")
        local = f"[local]\nlisten = unix:{agent.state}/socket\nstate = {agent.state}/sessions\n[http]"
        self.assertIn("run the agent as that user", self.fail_to_start(agent, {"[http]": local}))
        self.assertIn("cannot create files as", self.fail_to_start(agent, {}, "setpriv", "--bounding-set=-setuid"))
        self.assertEqual(list(agent.state.iterdir()), [])
