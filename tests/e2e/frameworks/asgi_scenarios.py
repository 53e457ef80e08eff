"""The scenarios for the Python package's ASGI middleware. They run asgi_application.py with a real server and agent."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import pathlib
import queue
import random
import select
import signal
import socket
import ssl
import sys
import threading

from tests.e2e.agent.packages import PYTHON, AgentCase
from tests.support import pypi
from tests.support.harness import WAIT_TIMEOUT_S, eventually, free_ports
from tests.support.proxies import Process, fetch

HERE = pathlib.Path(__file__).resolve().parent
EXIT_EXPOSED = 5
RECEIVE_BUFFER = 16384  # The kernel doubles this size.
UPGRADE = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
}


class AsgiCase(AgentCase):
    python, packages, framework = sys.executable, (), "starlette"
    server = "uvicorn --port {port}"

    @classmethod
    def setUpClass(cls):
        cls.libraries = pypi.fetch("asgi", cls.python, cls.packages)
        super().setUpClass()
        cls.process = cls.enterClassContext(cls.run_server("shared"))
        cls.port = cls.process.port

    @classmethod
    @contextlib.contextmanager
    def run_server(cls, program, *options, **environment):
        (port,) = free_ports(1)
        settings = {
            "LAPSE_AGENT": cls.environment["LAPSE_AGENT"],
            "PYTHONPATH": f"{PYTHON}:{HERE}:{cls.libraries}",
            "FRAMEWORK": cls.framework,
            "PROGRAM": program,
            "WORK": cls.cluster.dir,
        } | environment
        command = "setsid", "env", *(f"{name}={value}" for name, value in settings.items()), cls.python, "-B", "-m"
        arguments = *cls.server.format(port=port).split(), *options, "asgi_application:app"
        process = Process(f"{program}-{port}", cls.cluster.dir, *command, *arguments).start()
        process.port, group = port, process.process.pid

        def is_listening():
            assert process.process.poll() is None, process.log()
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        try:
            eventually("the server listens", is_listening)
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)
            process.stop(signal.SIGKILL)

    def create_user(self, name="user", port=None, **fields):
        """Returns a grant for a new resource, and the headers with which the server admits its token."""
        name = f"{self._testMethodName}.{name}"
        grant = self.cluster.request_active(resource=f"web/{name}", actions=["read"], **fields)
        token = self.cluster.output("dev1", "token", grant.id).strip()
        headers = {"Authorization": f"Bearer {token}", "X-Resource": grant.resource, "X-Name": name}
        eventually("the token is admitted", lambda: fetch(port or self.port, "/identity", headers)[0] == 200)
        return grant, headers

    def send_request(self, path, headers, port=None):
        client = self.enterContext(socket.socket())
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER)
        client.settimeout(WAIT_TIMEOUT_S)
        client.connect(("127.0.0.1", port or self.port))
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        client.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\n{lines}\r\n".encode())
        return client

    def start_transfer(self, path, headers, port=None):
        """Returns a client that has received the start of a response, and then stops reading."""
        is_websocket = path in ("/socket", "/message")
        client = self.send_request(path, headers | (UPGRADE if is_websocket else {}), port)
        self.assertEqual(read_status(client), 101 if is_websocket else 200)
        self.assert_receives(client, 4096)
        return client

    def assert_receives(self, client, size):
        while size > 0:
            data = client.recv(size)
            self.assertTrue(data, "the connection was closed")
            size -= len(data)

    def assert_is_reset(self, client):
        """Asserts that the client receives only what its own buffer holds."""
        n_received = 0
        with self.assertRaises(ConnectionResetError):
            while n_received <= 4 * RECEIVE_BUFFER and (data := client.recv(65536)):
                n_received += len(data)

    def get_marker(self, headers, event):
        return self.cluster.dir / f"{headers['X-Name']}.{event}"


def read_status(client):
    return int(client.recv(12, socket.MSG_WAITALL)[9:])


class Scenarios(AsgiCase):
    transfers = "/stream", "/download", "/socket", "/message"

    def test_only_a_request_with_access_reaches_the_application(self):
        grant, headers = self.create_user()
        identity = json.loads(fetch(self.port, "/identity", headers)[2])
        self.assertEqual((identity["subject"], identity["authorization"]), (grant.subject, None))
        self.assertAlmostEqual(identity["deadline"], grant.deadline_ms / 1000, places=2)
        for status, changes in (
            (401, {"Authorization": "Basic ZGV2MTo="}),
            (401, {"Authorization": "Bearer lps_" + "A" * 43}),
            (403, {"Authorization": "Bearer lps_\xff"}),
            (403, {"X-Resource": "web/other"}),
            (403, {"X-User": "user:nobody"}),
        ):
            with self.subTest(changes):
                self.assertEqual(fetch(self.port, "/identity", headers | changes)[0], status)
                self.assertIn(read_status(self.send_request("/socket", headers | changes | UPGRADE)), (status, 403))
        self.assertEqual(fetch(self.port, "/identity")[::2], (403, "access denied: NO_RESOURCE\n"))

    def test_only_the_exact_public_path_needs_no_access(self):
        _, headers = self.create_user()
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=WAIT_TIMEOUT_S)) as client:
            for path, has_session in ("/identity", True), ("/healthz?full", False):
                client.request("GET", path, headers=headers)
                identity = json.load(client.getresponse())
                self.assertEqual(("subject" in identity, identity["authorization"]), (has_session, None))
        self.assertEqual(fetch(self.port, "/healthz")[0], 200)
        self.assertEqual(read_status(self.send_request("/healthz", UPGRADE)), 403)
        for path in "/healthz/../identity", "/healthz%2F", "//healthz", "/healthz/", "/%68ealthz", "/identity?/healthz":
            with self.subTest(path):
                self.assertEqual(read_status(self.send_request(path, {})), 403)

    def test_G5_a_revocation_resets_responses_and_websockets(self):
        (grant, headers), (_, other) = self.create_user(), self.create_user("bystander")
        clients = {path: self.start_transfer(path, headers) for path in self.transfers}
        bystanders = [self.start_transfer(path, other) for path in self.transfers]
        waiting = self.send_request("/wait", headers)
        eventually("the handler waits", self.get_marker(headers, "started").exists)

        # These connections have delivered a response to the revoked user, and now carry the bystander's request.
        for path in "/identity", "/sized":
            reused = http.client.HTTPConnection("127.0.0.1", self.port, timeout=WAIT_TIMEOUT_S)
            self.addCleanup(reused.close)
            reused.request("GET", path, headers=headers | {"X-Linger": "3600"})
            reused.getresponse().read()
            reused.request("GET", "/stream", headers=other)
            bystanders.append(reused.sock)

        self.assertIn("ENFORCED", self.revoke(grant))
        for path, client in clients.items():
            with self.subTest(path):
                self.assert_is_reset(client)
        self.assertEqual(read_status(waiting), 403)
        for client in bystanders:
            self.assert_receives(client, 1 << 20)
        self.assertNotIn("cannot reset connections", self.process.log())

    def test_G5_a_session_lasts_until_its_threads_have_finished(self):
        users = {path: self.create_user(path) for path in ("thread", "function", "abandoned")}
        clients = [self.send_request(f"/{path}", headers) for path, (_, headers) in users.items()]
        for _, headers in users.values():
            eventually("the thread runs", self.get_marker(headers, "started").exists)
        with concurrent.futures.ThreadPoolExecutor(len(users)) as pool:
            list(pool.map(lambda user: self.revoke(user[0], code=EXIT_EXPOSED), users.values()))
        self.assertEqual([read_status(client) for client in clients], [403] * len(users))
        self.assertEqual(len(self.cluster.exposures("programs")), len(users))
        for _, headers in users.values():
            self.get_marker(headers, "released").touch()
        self.wait_resolved()
        for _, headers in users.values():
            self.assertTrue(self.get_marker(headers, "noticed").exists())


class RandomScenarios(AsgiCase):
    def test_G5_G11_random_revocations_close_only_their_users_requests(self):
        """The users share persistent connections, as behind a load balancer. LAPSE_SEED repeats a run's choices."""
        seed = int(os.environ.get("LAPSE_SEED") or random.randrange(1 << 32))
        print(f"LAPSE_SEED={seed}")
        choices, idle, is_done = random.Random(seed), queue.SimpleQueue(), threading.Event()
        users = [self.create_user(f"user{n}") for n in range(8)]
        revoking, revoked = set(), set()
        for _ in range(6):
            idle.put(self.enterContext(contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port))))

        def send_requests(choices):
            while not is_done.is_set():
                (grant, headers), client = choices.choice(users), idle.get()
                path, was_revoked = choices.choice(["/identity", "/sized"]), grant.id in revoked
                try:
                    client.request("GET", path, headers=headers)
                    response = client.getresponse()
                    outcome = response.read() and response.status
                except (OSError, http.client.HTTPException) as error:
                    outcome = error
                    client.close()
                idle.put(client)
                assert outcome == 200 or grant.id in revoking, f"a bystander's {path} had the outcome {outcome!r}"
                assert outcome in (401, 403) or not was_revoked, f"a revoked {path} had the outcome {outcome!r}"

        with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
            stack.callback(is_done.set)
            senders = [pool.submit(send_requests, random.Random(choices.random())) for _ in range(4)]
            for grant, headers in choices.sample(users, len(users) - 1):
                clients = [self.start_transfer(choices.choice(self.transfers), headers) for _ in range(3)]
                revoking.add(grant.id)
                self.assertIn("ENFORCED", self.revoke(grant))
                revoked.add(grant.id)
                for client in clients:
                    self.assert_is_reset(client)
        for sender in senders:
            sender.result()


class ProcessScenarios(AsgiCase):
    """The scenarios that start further servers."""

    def test_a_public_route_works_without_the_agent(self):
        with self.run_server("alone", LAPSE_AGENT=f"unix:{self.cluster.dir}/missing.sock") as server:
            self.assertEqual(fetch(server.port, "/healthz")[0], 200)
            self.assertEqual(fetch(server.port, "/identity", {"X-Resource": "web/reports"})[0], 503)
            server.stop()
            self.assertNotIn("Traceback", server.log())


class WorkerScenarios(AsgiCase):
    """The scenarios for a server that has the option --workers, and lifespan events."""

    def open_worker_streams(self, port, headers, n_workers):
        """Returns a client with an open response at each worker, by the worker's process ID."""
        clients = {}

        def connect():
            client = http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_TIMEOUT_S)
            self.addCleanup(client.close)
            client.request("GET", "/identity", headers=headers)
            response = client.getresponse()
            if response.status == 200 and (pid := json.load(response)["pid"]) not in clients:
                client.request("GET", "/stream", headers=headers)
                self.assertEqual(read_status(client.sock), 200)
                clients[pid] = client.sock
            else:
                client.close()

        def connect_at_once():  # An idle server's connections all go to the same worker.
            with concurrent.futures.ThreadPoolExecutor(8) as pool:
                list(pool.map(lambda _: connect(), range(8)))
            return len(clients) == n_workers

        eventually("every worker serves", connect_at_once)
        return clients

    def assert_is_closed(self, client):
        poll = select.poll()
        poll.register(client, select.POLLRDHUP)
        self.assertTrue(poll.poll(0), "the connection is still open")

    def test_G5_every_worker_serves_and_a_restart_confirms_the_crashed_ones(self):
        with self.run_server("workers", "--workers", 3) as server:
            (grant, headers), (later, other) = (self.create_user(name, server.port) for name in ("first", "second"))
            clients = self.open_worker_streams(server.port, headers, 3)
            self.open_worker_streams(server.port, other, 3)
            self.assertIn("ENFORCED", self.revoke(grant))
            for client in clients.values():
                self.assert_is_closed(client)
        self.revoke(later, code=EXIT_EXPOSED)
        with self.run_server("workers") as server:
            self.wait_resolved()
            grant, _ = self.create_user("third", server.port)
            server.stop()
            self.assertNotIn("Traceback", server.log())
        self.assertIn("ENFORCED", self.revoke(grant))


class UvicornScenarios(WorkerScenarios):
    def test_G5_the_replacement_of_a_crashed_worker_confirms_its_connections(self):
        with self.run_server("replaced", "--workers", 3) as server:
            (grant, headers), (other_grant, other) = (self.create_user(name, server.port) for name in ("user", "other"))
            crashed, _ = self.open_worker_streams(server.port, headers, 3).popitem()
            bystanders = self.open_worker_streams(server.port, other, 3)
            del bystanders[crashed]
            os.kill(crashed, signal.SIGKILL)
            self.assertNotIn(crashed, self.open_worker_streams(server.port, headers, 3))
            self.assertIn("ENFORCED", self.revoke(grant))
            for client in bystanders.values():
                self.assert_receives(client, 1 << 20)
            self.assertIn("ENFORCED", self.revoke(other_grant))

    def test_G5_a_verified_certificate_identifies_a_client_whose_download_is_reset(self):
        grant, _ = self.create_user()
        certificate, key, ca = self.cluster.pki.files("node1")
        tls = "--ssl-certfile", certificate, "--ssl-keyfile", key, "--ssl-ca-certs", ca, "--ssl-cert-reqs", 1
        with self.run_server("tls", *tls) as server:

            def request(user, path):
                context = ssl.create_default_context(cafile=ca)
                user and context.load_cert_chain(*self.cluster.pki.files(user)[:2])
                client = http.client.HTTPSConnection("localhost", server.port, timeout=WAIT_TIMEOUT_S, context=context)
                self.addCleanup(client.close)
                client.request("GET", path, headers={"X-Resource": grant.resource})
                return client

            eventually("dev1 is admitted", lambda: request("dev1", "/identity").getresponse().status == 200)
            self.assertEqual(
                json.load(request("dev1", "/identity").getresponse())["subject"], "spiffe://example.org/user/dev1"
            )
            self.assertEqual([request(user, "/identity").getresponse().status for user in (None, "dev2")], [401, 403])
            download = request("dev1", "/download")
            self.assert_receives(download.sock, 4096)
            self.assertIn("ENFORCED", self.revoke(grant))
            self.assert_is_closed(download.sock)
