"""The conformance suite of the Go and Node.js packages. Each scenario runs against every framework, with a real cluster
and agent. The Node.js frameworks are installed from npm.

servers.mjs and servers.go serve the same application with each framework. Each operation except "wait" first sends
"started":

wait      creates a file *.waiting, and sends nothing until it is cancelled.
ping      completes.
stream    sends "tick" until it is cancelled.
ignore    ignores cancellation. It runs until the file "release" exists, and then creates FRAMEWORK.ignore.finished.
continue  completes its response, and then behaves like "ignore". A Go handler completes its response only by returning.
callback  behaves like "ignore", in a callback that completes Fastify's reply or in middleware of Socket.IO.
download  sends a stream that never ends from a hook of Fastify. The handler after that hook would create "handled".
delay     waits for "release" in middleware. The handler then creates FRAMEWORK.delay.finished.
"""

import collections
import concurrent.futures
import contextlib
import functools
import http.client
import json
import os
import pathlib
import shutil
import signal
import threading
import time
import unittest

import pytest

from tests.support import harness, npm
from tests.support.harness import BUILD, LAPSE, ROOT, Cluster, eventually, free_ports, principal, run
from tests.support.proxies import Process, fetch, write_nginx

HERE = pathlib.Path(__file__).resolve().parent


pytestmark = pytest.mark.no_sanitizer

WORK = BUILD / "frameworks"
EXIT_EXPOSED = 5  # The exit code of `lapse revoke` if a session is still open.


@pytest.fixture(scope="module", autouse=True)
def npm_packages():
    with_adapter = "express@5", "express4@npm:express@4", "fastify@5", "socket.io@4", "ws@8"
    npm.fetch(WORK.name, ["@hapi/hapi@21", "hono@5", "@hono/node-server@2", *with_adapter])


class HttpClient:
    """Starts an operation. `status` is the HTTP status, where 200 also stands for an accepted upgrade."""

    def __init__(self, port, user, operation):
        self.port, self.user, self.received, self.connections = port, user, b"", []
        try:
            self.status = self.start(operation)
        except (OSError, http.client.HTTPException):
            self.status = 0

    def request(self, path, body=None, headers={}):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=harness.WAIT_TIMEOUT_S)
        connection.request("POST" if body else "GET", path, body, {"X-User": principal(self.user), **headers})
        self.socket = connection.sock
        response = connection.getresponse()
        self.connections += [response, connection]
        return response

    def start(self, operation):
        self.response = self.request(f"/run/{operation}")
        return self.response.status

    def read(self):
        return self.response.read1(4096)

    def receives(self, expected):
        """Returns True when the data has arrived, and False if the connection closes first."""
        with contextlib.suppress(ConnectionError, http.client.HTTPException):
            while expected not in self.received and (data := self.read()):
                self.received += data
        _, found, self.received = self.received.partition(expected)
        return bool(found)

    def is_streaming(self):
        """Discards the data that has already arrived, and returns whether the server sends more."""
        self.socket.setblocking(False)
        with contextlib.suppress(OSError):
            while self.socket.recv(65536):
                pass
        self.socket.settimeout(harness.WAIT_TIMEOUT_S)
        with contextlib.suppress(ConnectionError):
            return self.socket.recv(1) != b""
        return False

    def close(self):
        for connection in self.connections:
            connection.close()


class WebSocketClient(HttpClient):
    def upgrade(self, path):
        headers = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
        self.response = self.request(path, headers=headers | {"Sec-WebSocket-Key": "A" * 22 + "=="})
        return 200 if self.response.status == 101 else self.response.status

    def send(self, message):
        self.socket.sendall(bytes([0x81, 0x80 | len(message), 0, 0, 0, 0]) + message.encode())

    def read(self):
        return self.response.fp.read1(4096)

    def start(self, operation):
        if (status := self.upgrade(f"/run/{operation}")) == 200:
            self.send(operation)
        return status


class SocketIoClient(WebSocketClient):
    def start(self, operation):
        if (status := self.upgrade("/socket.io/?EIO=4&transport=websocket")) == 200:
            self.emit(operation)
        return status

    def emit(self, operation):
        self.send(f'40{{"operation":"{operation}"}}')  # Joins the main namespace.
        if operation != "callback":
            self.receives(b"40{")
            self.send(f'42["run","{operation}"]')


class PollingClient(SocketIoClient):
    """A client of Socket.IO's long polling. It has no request in progress between two calls."""

    def start(self, operation):
        self.path = "/socket.io/?EIO=4&transport=polling"
        response = self.request(self.path)
        if response.status == 200:
            self.path += "&sid=" + json.loads(response.read()[1:])["sid"]
            self.emit(operation)
        return response.status

    def send(self, message):
        self.request(self.path, message).read()

    def read(self):
        response = self.request(self.path)
        return response.read() if response.status == 200 else b""

    def is_streaming(self):
        self.received = b""
        return self.receives(b"tick")


NODEJS = {
    "node-http": HttpClient,
    "express4": HttpClient,
    "express5": HttpClient,
    "fastify": HttpClient,
    "hono": HttpClient,
    "hapi": HttpClient,
    "ws": WebSocketClient,
    "socket-io": SocketIoClient,
    "socket-io-polling": PollingClient,
}
GO = {
    "go-http": HttpClient,
    "gin": HttpClient,
    "chi": HttpClient,
    "gorilla": WebSocketClient,
    "reverse-proxy": HttpClient,
    "reverse-proxy-websocket": WebSocketClient,
}
FRAMEWORKS = NODEJS | GO
BALANCED = [name for name in FRAMEWORKS if name != "socket-io-polling"]  # Long polling requires sticky sessions.


@functools.cache
def install_packages():
    """Copies both packages to the directories in which Node.js and Go find them, next to the frameworks."""
    for source, target in ("client/nodejs", "node_modules/@lapse/session"), ("client/go", "go/src/lapse"):
        shutil.rmtree(WORK / target, ignore_errors=True)
        shutil.copytree(ROOT / source, WORK / target)
    for module in HERE.glob("*.mjs"):
        shutil.copy(module, WORK)


@functools.cache
def build_go(name):
    """Builds a program of this directory with Debian's Go libraries, and returns the path of the executable."""
    settings = {"GO111MODULE": "off", "GOPATH": f"{WORK}/go:/usr/share/gocode", "GOCACHE": f"{BUILD}/tests/go-cache"}
    # Gin's support for MessagePack would double the time of the build.
    command = "go", "build", "-tags=nomsgpack", "-o", WORK / name, HERE / f"{name}.go"
    run(*command, env=os.environ | settings, timeout=10 * harness.WAIT_TIMEOUT_S)
    return WORK / name


class Pod:
    """An agent with its own ID and state, and the servers of all frameworks."""

    def __init__(self, test, name, lease_ms):
        self.directory = test.cluster.dir / name
        self.directory.mkdir(exist_ok=True)
        certificate, key, ca = test.cluster.pki.files("proxy1")
        config, address = self.directory / "agent.conf", f"unix:{self.directory}/agent.sock"
        config.write_text(
            f"[cluster]\nendpoints = {test.cluster.nodes[0].endpoint}\n"
            f"certificate = {certificate}\nkey = {key}\nca-file = {ca}\n"
            f"[point]\nid = {name}\nscope = web/*\nlease-ms = {lease_ms}\ntermination = sessions\n"
            f"state-directory = {self.directory}/state\n[http]\nlisten = {address}\n"
        )
        self.test, self.address = test, address
        self.agent = Process("agent", self.directory, LAPSE, "agent", "--config", config)
        test.addCleanup(self.agent.start().stop, signal.SIGKILL)
        self.ports, self.servers = self.start_replica("first")

    def start_replica(self, name):
        """Starts the servers of all frameworks. Returns the port of each framework, and the processes."""
        ports = dict(zip(FRAMEWORKS, free_ports(len(FRAMEWORKS))))
        prefix = "env", "-C", self.directory, f"LAPSE_AGENT={self.address}"
        servers = [
            Process(program, self.directory, *prefix, *command, program, *(f"{each}={ports[each]}" for each in names))
            for program, command, names in (
                (f"nodejs-{name}", ["node", WORK / "servers.mjs"], NODEJS),
                (f"go-{name}", [build_go("servers")], GO),
            )
        ]
        for process in servers:
            self.test.addCleanup(process.start().stop, signal.SIGKILL)
        return ports, servers

    def start_nginx(self, replicas):
        """Starts nginx in front of the replicas, with its default handling of failures. Returns its ports."""
        ports, site = dict(zip(BALANCED, free_ports(len(BALANCED)))), "proxy_buffering off;\n"
        for name, port in ports.items():
            servers = "".join(f"server 127.0.0.1:{replica[name]}; " for replica in replicas)
            upgrade = "proxy_http_version 1.1; proxy_set_header Upgrade websocket; proxy_set_header Connection upgrade;"
            location = f"proxy_pass http://{name}; {'' if FRAMEWORKS[name] is HttpClient else upgrade}"
            site += f"upstream {name} {{ {servers}}}\n"
            site += f"server {{ listen 127.0.0.1:{port}; location / {{ {location} }} }}\n"
        config = write_nginx(self.directory, site)
        # Each worker selects replicas and counts their failures separately.
        config.write_text(config.read_text().replace("worker_processes 2", "worker_processes 1"))
        self.test.addCleanup(Process("nginx", self.directory, "nginx", "-e", "stderr", "-c", config).start().stop)
        return ports


class ClusterCase(unittest.TestCase):
    def setUp(self):
        install_packages()
        self.cluster = self.enterContext(Cluster(1, settings=harness.LONG_LEASES))

    def create_grant(self, user, resource):
        return self.cluster.request_active(subject=principal(user), resource=resource, actions=["read"])

    def revoke(self, grant):
        return self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "laptop lost", code=None).returncode


class Conformance(ClusterCase):
    """dev1 has a separate grant for each framework. dev2 is a bystander with a grant for all of them."""

    def setUp(self):
        super().setUp()
        self.grants = {framework: self.create_grant("dev1", f"web/{framework}") for framework in FRAMEWORKS}
        self.bystander = self.create_grant("dev2", "web/*")

    def assert_each(self, function, expected, frameworks=FRAMEWORKS):
        """Calls the function for all frameworks at once, and compares each result."""
        with concurrent.futures.ThreadPoolExecutor(len(frameworks)) as pool:
            results = dict(zip(frameworks, pool.map(function, frameworks)))
        self.assertEqual({name: result for name, result in results.items() if result != expected}, {})

    def connect(self, framework, user, operation, ports=None):
        """Connects to the pod's first replica, unless `ports` has the ports of another replica or of nginx."""
        client = FRAMEWORKS[framework]((ports or self.pod.ports)[framework], user, operation)
        self.addCleanup(client.close)
        return client

    def get_status(self, framework, user, ports=None):
        with contextlib.closing(self.connect(framework, user, "ping", ports)) as client:
            return client.status if client.status != 200 or client.receives(b"started") else 0

    def wait_status(self, user, status, ports=None):
        for name in ports or FRAMEWORKS:
            eventually(f"{name} responds with {status}", lambda: self.get_status(name, user, ports) == status)

    def start_pod(self, name="pod", lease_ms=60000):
        self.pod = Pod(self, name, lease_ms)
        self.wait_status("dev2", 200)

    def start_operations(self, user, operation, frameworks=FRAMEWORKS, ports=None):
        """Returns the client of each framework."""

        def start(framework):
            client = self.connect(framework, user, operation, ports)
            return client.status == 200 and client.receives(b"started") and client

        return {name: eventually(f"{name} starts {operation}", lambda: start(name)) for name in frameworks}

    def start_waiting(self, frameworks, ports):
        """Sends a request of dev1 through nginx to both replicas of each HTTP framework. Returns the connections."""
        connections = []
        for name in 2 * [name for name in frameworks if FRAMEWORKS[name] is HttpClient]:
            connection = http.client.HTTPConnection("127.0.0.1", ports[name], timeout=harness.WAIT_TIMEOUT_S)
            self.addCleanup(connection.close)
            connection.request("GET", "/run/wait", headers={"X-User": principal("dev1")})
            connections.append((name, connection))
        eventually("the requests wait", lambda: len(list(self.pod.directory.glob("*.waiting"))) == len(connections))
        return connections

    @contextlib.contextmanager
    def assert_bystander_is_unharmed(self, frameworks=FRAMEWORKS):
        """Starts a pod with two replicas behind nginx, for a block that revokes dev1's grants for the frameworks.

        dev1 has a request waiting at each replica. dev2 has open streams and sends steady requests, none of which may
        fail. After the block, the revocation of dev2's grant must succeed."""
        self.pod = Pod(self, "pod", 60000)
        replicas = self.pod.ports, self.pod.start_replica("second")[0]
        for replica in replicas:
            self.wait_status("dev2", 200, replica)
        ports = self.pod.start_nginx(replicas)
        streams = self.start_operations("dev2", "stream", BALANCED, ports)
        streams |= self.start_operations("dev2", "stream", FRAMEWORKS.keys() - BALANCED)
        waiting, statuses, is_done = self.start_waiting(frameworks, ports), collections.Counter(), threading.Event()

        def send_requests():
            is_last = False
            while not is_last:
                is_last = is_done.wait(0.2)
                statuses.update((name, self.get_status(name, "dev2", ports)) for name in BALANCED)

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            requests = pool.submit(send_requests)
            try:
                yield
            finally:
                is_done.set()
            requests.result()
        self.assertEqual(set(statuses), {(name, 200) for name in BALANCED}, statuses)
        self.assert_streaming(streams, True)
        for name, connection in waiting:
            response = connection.getresponse()
            self.assertEqual((response.status, response.read()), (403, b"access denied: REVOKED\n"), name)
        self.assertEqual(self.revoke(self.bystander), 0)
        for name, client in streams.items():
            eventually(f"{name} closes dev2's stream", lambda: not client.is_streaming())

    def assert_streaming(self, clients, expected):
        self.assert_each(lambda framework: clients[framework].is_streaming(), expected, clients)

    def assert_revocations_exit_with(self, code, frameworks=FRAMEWORKS):
        self.assert_each(lambda framework: self.revoke(self.grants[framework]), code, frameworks)

    def list_exposures(self):
        return list(self.cluster.call("operator", "Enforcement", "ListExposures", page_size=1000).exposures)

    def test_user_without_a_grant_is_denied(self):
        self.start_pod()
        self.assert_each(lambda framework: self.get_status(framework, "oncall"), 403)
        self.assert_each(lambda framework: self.get_status(framework, "dev1"), 200)
        for framework in "express4", "express5", "fastify", "gin", "chi":
            self.assertEqual(self.connect(framework, "dev1", "unknown/path").status, 404, framework)
        self.assert_revocations_exit_with(0)
        self.assertEqual(self.list_exposures(), [])
        self.assert_each(lambda framework: self.get_status(framework, "dev1"), 403)
        self.assert_each(lambda framework: self.get_status(framework, "dev2"), 200)

    def test_G5_open_stream_is_closed_before_the_revocation_returns(self):
        with self.assert_bystander_is_unharmed():
            streams, bystanders = self.start_operations("dev1", "stream"), self.start_operations("dev2", "stream")
            self.assert_streaming(streams, True)
            self.assert_revocations_exit_with(0)
            self.assert_streaming(streams, False)
            self.assertEqual(self.list_exposures(), [])
            self.assert_streaming(bystanders, True)

    def test_G11_pause_of_the_servers_closes_no_stream(self):
        self.start_pod()
        streams = self.start_operations("dev2", "stream")
        for server in self.pod.servers:
            server.send(signal.SIGSTOP)
        time.sleep(5.5)  # This exceeds the packages' silence timeout, while the agent sends keepalives.
        for server in self.pod.servers:
            server.send(signal.SIGCONT)
        self.assert_each(lambda framework: self.get_status(framework, "dev2"), 200)
        self.assert_streaming(streams, True)

    def assert_exposed_until_finished(self, operation, frameworks, disconnects=False):
        with self.assert_bystander_is_unharmed(frameworks):
            clients = self.start_operations("dev1", operation, frameworks)
            for client in clients.values() if disconnects else ():
                client.close()
            self.assert_revocations_exit_with(EXIT_EXPOSED, frameworks)
            self.assertEqual(len(self.list_exposures()), len(frameworks))
        (self.pod.directory / "release").touch()
        eventually("the exposures are resolved", lambda: not self.list_exposures())
        self.assert_each(lambda name: (self.pod.directory / f"{name}.{operation}.finished").exists(), True, frameworks)

    def test_G5_handler_that_ignores_cancellation_is_an_exposure_until_it_finishes(self):
        self.assert_exposed_until_finished("ignore", FRAMEWORKS)

    def test_G5_handler_whose_client_has_disconnected_is_an_exposure_until_it_finishes(self):
        self.assert_exposed_until_finished("ignore", FRAMEWORKS, disconnects=True)

    def test_G5_handler_that_continues_after_its_response_is_an_exposure_until_it_finishes(self):
        self.assert_exposed_until_finished("continue", ["node-http", "express4", "express5", "fastify"])

    def test_G5_callback_or_middleware_that_continues_is_an_exposure_until_it_finishes(self):
        self.assert_exposed_until_finished("callback", ["fastify", "socket-io"])

    def request_fastify_replies(self):
        """Requests each route of fastify_replies.mjs as dev1, and reads nothing. Returns the connections."""
        paths, started = (self.pod.directory / "replies").read_text().split(), self.pod.directory / "replies.started"
        started.write_text("")
        connections = [http.client.HTTPConnection("127.0.0.1", self.pod.ports["fastify"]) for _ in paths]
        for connection, path in zip(connections, paths):
            self.addCleanup(connection.close)
            connection.request("GET", path, headers={"X-User": principal("dev1")})
        eventually("all requests have started", lambda: sorted(started.read_text().split()) == sorted(paths))
        return connections

    def test_G5_no_reply_of_fastify_causes_an_exposure_after_a_revocation_or_a_disconnect(self):
        with self.assert_bystander_is_unharmed(["fastify"]):
            for disconnects in True, False:
                download = self.start_operations("dev1", "download", ["fastify"])["fastify"]
                clients = download, *self.request_fastify_replies()
                for client in clients if disconnects else ():
                    client.close()
            self.assert_revocations_exit_with(0, ["fastify"])
        self.assertFalse((self.pod.directory / "handled").exists(), "a hook has responded, but its handler has run")

    def test_G5_unfinished_handler_stays_an_exposure_but_causes_no_outage_when_the_agent_is_lost(self):
        self.start_pod()
        streams = self.start_operations("dev2", "stream")
        self.start_operations("dev1", "ignore", ["node-http", "go-http"])
        self.pod.agent.send(signal.SIGSTOP)
        for framework, client in streams.items():
            eventually(f"{framework} closes its stream", lambda: not client.is_streaming())
        self.pod.agent.send(signal.SIGCONT)
        self.wait_status("dev2", 200)
        self.assert_revocations_exit_with(EXIT_EXPOSED, ["node-http", "go-http"])
        eventually("only the unfinished handlers are exposures", lambda: len(self.list_exposures()) == 2)
        self.pod.agent.stop()
        self.pod.agent.start()
        self.wait_status("dev2", 200)
        time.sleep(0.6)  # Allows time for a scan, which must not complete.
        self.assertEqual(len([each for each in self.list_exposures() if each.session.description]), 2)
        bystanders = self.start_operations("dev2", "stream")
        (self.pod.directory / "release").touch()
        eventually("the exposures are resolved", lambda: not self.list_exposures())
        self.assert_streaming(bystanders, True)

    def test_G5_handler_does_not_start_after_a_termination(self):
        frameworks = ["express4", "express5", "fastify"]
        with self.assert_bystander_is_unharmed(frameworks):
            self.start_operations("dev1", "delay", frameworks)
            self.assert_revocations_exit_with(EXIT_EXPOSED, frameworks)
        (self.pod.directory / "release").touch()
        eventually("the exposures are resolved", lambda: not self.list_exposures())
        self.assertEqual(list(self.pod.directory.glob("*.finished")), [])

    def test_adapter_rejects_requests_of_an_unprotected_server(self):
        (self.cluster.dir / "pod").mkdir()
        (self.cluster.dir / "pod/unprotected").touch()
        self.pod = Pod(self, "pod", 60000)
        statuses = {"socket-io-polling": 400, "socket-io": 400, "fastify": 500, "ws": 0}
        eventually("the last server listens", lambda: self.get_status("socket-io-polling", "dev2"))
        self.assertEqual({framework: self.get_status(framework, "dev2") for framework in statuses}, statuses)

    def test_G6_outage_closes_streams_and_is_reported_as_503(self):
        self.start_pod(lease_ms=3000)
        streams = self.start_operations("dev1", "stream")
        self.cluster.nodes[0].pause()
        try:
            self.wait_status("dev1", 503)
            self.assert_each(lambda framework: self.get_status(framework, "dev2"), 503)
            for framework, client in streams.items():
                eventually(f"{framework} closes its stream", lambda: not client.is_streaming())
        finally:
            self.cluster.nodes[0].resume()
        self.wait_status("dev2", 200)
        eventually("no exposure remains", lambda: not self.list_exposures())
        self.pod.agent.stop(signal.SIGKILL)
        self.assert_each(lambda framework: self.get_status(framework, "dev2"), 503)
        for framework in "express4", "express5", "fastify":
            self.assertEqual(fetch(self.pod.ports[framework], "/healthz")[::2], (200, "session: false"), framework)

    def test_deploy_leaves_no_exposure(self):
        # An orchestrator may stop the application and its agent in either order.
        for name in "servers-first", "agent-first":
            self.start_pod(name)
            streams = self.start_operations("dev1", "stream")
            processes = [*self.pod.servers, self.pod.agent]
            for process in processes if name == "servers-first" else reversed(processes):
                self.assertEqual(process.stop(), 0, process.log_path.read_text())
            for framework, client in streams.items():
                self.assertFalse(client.is_streaming(), framework)
        self.start_pod("successor")
        bystanders = self.start_operations("dev2", "stream")
        self.assert_revocations_exit_with(0)
        self.assertEqual(self.list_exposures(), [])
        self.assert_streaming(bystanders, True)


def test_the_java_classes_have_distinct_names(tmp_path):
    run("protoc", f"-I{ROOT}/proto", f"--java_out={tmp_path}", *(ROOT / "proto/lapse/v1").glob("*.proto"))
    assert (tmp_path / "lapse/v1/LockRequest.java").exists()


class GeneratedGoClient(ClusterCase):
    def test_watch_delivers_a_revocation(self):
        schemas = (ROOT / "proto/lapse/v1").glob("*.proto")
        run("protoc", f"-I{ROOT}/proto", f"--go_out={WORK}/go/src", f"--go-grpc_out={WORK}/go/src", *schemas)
        arguments = self.cluster.nodes[0].endpoint, *self.cluster.pki.files("proxy1")
        watch = Process("watch", self.cluster.dir, build_go("watch"), *arguments).start()
        self.addCleanup(watch.stop)
        eventually("the watch is created", lambda: "created\n" in watch.log())
        grant = self.create_grant("dev1", "web/reports")
        self.assertEqual(self.revoke(grant), 0)
        eventually("the revocation arrives", lambda: f"{grant.id} ACTIVE\n{grant.id} REVOKED\n" in watch.log())
