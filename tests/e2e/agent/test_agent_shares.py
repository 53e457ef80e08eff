"""Floods each route of the agent, and each session client, with one user's checks that wait for the cluster. Another
user's checks must be allowed meanwhile, and must not wait for that backlog (G8).

The routes and their requests come from the OpenAPI document and from the agent's sources, so a new route needs no entry
here. A sample runs by default, and every combination with -m enumeration."""

import contextlib
import http.client
import itertools
import json
import os
import re
import selectors
import signal
import socket

import pytest
import yaml

from tests.e2e.agent import envoy
from tests.e2e.agent.packages import EXAMPLES, NODEJS, build_go_example
from tests.support.agent import Agent
from tests.support.floods import Flood, encode_request, raise_descriptor_limit
from tests.support.harness import LONG_LEASES, ROOT, WAIT_TIMEOUT_S, eventually, free_ports, grpc, principal
from tests.support.proxies import Application, Process, fetch
from tests.support.regions import Regions

# A session client checks its requests in order. If it lacks CPU, it is slower than the cluster, so the agent has no
# excess to reject, and the bystander waits for the whole flood.
pytestmark = [pytest.mark.no_sanitizer, pytest.mark.alone]

FLOOD_SIZE = 1200  # More than LIMIT_AGENT_WAITING.
USES_MAX = 800  # The bystander must be served before the flood has consumed this many uses.
COUNTED, UNCOUNTED = "web/reports", "web/news"
OPENAPI = yaml.safe_load((ROOT / "docs/reference/agent-openapi.yaml").read_text())
NUMBERS = itertools.count()


def search_sources(pattern, files):
    found = {name for path in (ROOT / "client/agent").glob(files) for name in re.findall(pattern, path.read_text())}
    assert found, f"{files} has no match for {pattern}"
    return sorted(found)


def build_value(schema, values):
    """Returns an instance of an OpenAPI schema, with its required fields and those that `values` names."""
    if "$ref" in schema:
        return build_value(OPENAPI["components"]["schemas"][schema["$ref"].split("/")[-1]], values)
    if schema.get("type") != "object":
        return values or schema.get("const") or {"integer": 1, "boolean": True, "array": []}.get(schema["type"], "x")
    if not isinstance(values, dict):  # AuthZEN has an object in place of each string.
        values = {"type": "user", "id": values, "name": values}
    return {
        name: build_value(field, values.get(name))
        for name, field in schema["properties"].items()
        if name in values or name in schema.get("required", ())
    }


class Route:
    """A way to send checks. `ask` returns the response to a query as a string. `flood` is a context manager that sends
    a query FLOOD_SIZE times, and disconnects at its exit."""

    listener = "http"
    termination = "none"
    permit = r'"ALLOWS"|(?i:x-lapse-decision\W+(value\W+)?permit)'
    accepts_revision = False

    def start(self, site, stack):
        """Prepares the route for a running agent. The ExitStack `stack` is closed after the test."""
        self.site = site


class HttpRoute(Route):
    def __init__(self, method, path, operation):
        self.name, self.method, self.path = f"{method}{path}", method, path
        self.schema = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema")
        self.accepts_revision = bool(self.schema) and "revision" in build_value(self.schema, {"revision": 1})

    def start(self, site, stack):
        self.site, self.port = site, site.agent.port

    def encode(self, query):
        headers = {"X-User": query["subject"], "X-Uri": f"/{query['resource']}", "X-Method": "GET"}
        return encode_request(self.method, self.path, headers, self.schema and build_value(self.schema, query))

    def ask(self, query):
        with Flood() as flood, http.client.HTTPResponse(flood.send(self.port, self.encode(query))) as response:
            response.begin()
            return f"{response.status}\n{response.headers}{response.read().decode()}"

    @contextlib.contextmanager
    def flood(self, query, end=None):
        with Flood() as flood:
            for _ in range(FLOOD_SIZE):
                flood.send(self.port, self.encode(query)[:end])
            yield


class SessionClient(HttpRoute):
    """The example proxy of a session client. A user alternates between tokens, which only the agent can attribute."""

    termination = "sessions"
    permit = r"^200\n"

    def __init__(self, name, build_command):
        self.name, self.build_command = name, build_command

    def start(self, site, stack):
        self.site, (self.port,), application = site, free_ports(1), stack.enter_context(Application())
        application.socket.listen(FLOOD_SIZE)
        command = "env", f"LAPSE_AGENT=http://127.0.0.1:{site.agent.port}", *self.build_command(site.cluster.dir)
        addresses = f"127.0.0.1:{self.port}", f"127.0.0.1:{application.server_port}"
        stack.callback(application.shutdown)
        stack.callback(Process(self.name, site.cluster.dir, *command, *addresses).start().stop, signal.SIGKILL)
        eventually("the proxy listens", lambda: fetch(self.port, "/")[0])

    def encode(self, query):
        return encode_request("GET", "/", {"Authorization": f"Bearer {next(self.site.tokens[query['subject']])}"})


class ExtAuthz(Route):
    name = listener = "ext_authz"

    def start(self, site, stack):
        self.messages, services = envoy.load_stubs(site.cluster.dir)
        self.stub = services.AuthorizationStub(stack.enter_context(grpc.insecure_channel(site.ext_authz)))

    def send(self, query):
        headers = {"x-user": query["subject"]} | envoy.CLIENT_HEADERS
        request = {"method": "GET", "path": f"/{query['resource']}", "headers": headers}
        message = self.messages.CheckRequest(attributes={"request": {"http": request}})
        return self.stub.Check.future(message, timeout=WAIT_TIMEOUT_S, wait_for_ready=True)

    def ask(self, query):
        return str(self.send(query).result())

    @contextlib.contextmanager
    def flood(self, query):
        calls = [self.send(query) for _ in range(FLOOD_SIZE)]
        yield
        for call in calls:
            call.cancel()


class LocalOperation(Route):
    listener = "local"
    accepts_revision = True

    def __init__(self, op):
        self.name, self.fields = f"local/{op}", {"op": op} | ({"end_processes": False} if op == "session_begin" else {})

    def send(self, query):
        client = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        client.connect(self.site.local)
        client.settimeout(WAIT_TIMEOUT_S)
        client.send(json.dumps(self.fields | query).encode())
        return client

    def ask(self, query):
        with self.send(query) as client:
            return client.recv(4096).decode()

    @contextlib.contextmanager
    def flood(self, query):
        with selectors.DefaultSelector() as waiting, contextlib.ExitStack() as clients:
            for _ in range(FLOOD_SIZE):
                waiting.register(clients.enter_context(self.send(query)), selectors.EVENT_READ)
                for key, _ in waiting.select(0):  # The PAM module disconnects after its response.
                    waiting.unregister(key.fileobj).fileobj.close()
            yield


def list_routes():
    paths = {path: {"get": {}} for path in search_sources(r'(?:strcmp\(path,|_PATH) "(/[^"]*)"', "http/*")}
    for path, operations in (paths | OPENAPI["paths"]).items():
        yield from (HttpRoute(method.upper(), path, operation) for method, operation in operations.items())
    (names,) = search_sources(r"names\[\] = \{([^}]*)\}", "sessions/local_message.c")
    yield from map(LocalOperation, json.loads(f"[{names}]"))
    yield ExtAuthz()
    yield SessionClient("go", lambda directory: [build_go_example("httpproxy", directory)])
    yield SessionClient("nodejs", lambda _: ["node", NODEJS / "examples/http-proxy.js"])
    yield SessionClient("python", lambda _: ["python3", "-B", EXAMPLES / "http_proxy.py"])


ROUTES = {route.name: route for route in list_routes()}
# These routes are known to decide. The test detects any others by their response.
DECIDING = "GET/auth POST/v1/check POST/access/v1/evaluation local/check local/session_begin ext_authz go nodejs python"
SAMPLE = {"GET/auth-counted", "POST/v1/check-revision", "local/check-counted", "ext_authz-counted", "python-counted"}


def list_cases():
    for name, route in ROUTES.items():
        behaviours = ["counted", "disconnected"]
        behaviours += ["revision"] * route.accepts_revision + ["unfinished"] * isinstance(route, HttpRoute)
        for behaviour in behaviours:
            case = f"{name}-{behaviour}"
            yield pytest.param(route, behaviour, id=case, marks=() if case in SAMPLE else pytest.mark.enumeration)


class FloodTarget:
    """A cluster with the grants of dev1, who floods, and of the bystander dev2, and the agent of the current test."""

    def __init__(self, cluster):
        self.cluster, self.tokens, self.grants = cluster, {}, {}
        for user, n_grants in ("dev1", 3), ("dev2", 1):
            self.grants[user] = [self.request_grant(user, COUNTED, 10**9) for _ in range(n_grants)]
            tokens = [cluster.output(user, "token", grant.id).strip() for grant in self.grants[user]]
            self.tokens[principal(user)] = itertools.cycle(tokens)
        self.request_grant("dev2", UNCOUNTED, 0)

    def request_grant(self, user, resource, max_uses):
        return self.cluster.request_active(None, 3_600_000, resource, principal(user), max_uses=max_uses)

    def count_flood_uses(self):
        grants = self.cluster.grants("auditor", "List", filter={"subject": principal("dev1")}).grants
        return sum(grant.uses for grant in grants)

    def start_agent(self, route, stack):
        name, directory = f"agent{next(NUMBERS)}", self.cluster.dir
        self.local, self.ext_authz = f"{directory}/{name}.sock", f"127.0.0.1:{free_ports(1)[0]}"
        mapping = "[map all]\nsubject = ${header:X-User}\nresource = ${path}\naction = read\n"
        mapping += "[http]\nproxy = custom\nuri-header = X-Uri\nmethod-header = X-Method\ntrusted-headers = X-User\n"
        mapping += "address-header = X-Real-IP\nconnection-header = X-Client-Connection\n"
        settings = {
            "http": mapping if route.termination == "none" else "",
            "ext_authz": f"{mapping}[ext_authz]\nlisten = {self.ext_authz}",
            "local": f"[local]\nlisten = unix:{self.local}\nuids = {os.getuid()}\nstate = {directory}/{name}-sessions",
        }[route.listener]
        point = f"lease-ms = 60000\ntermination = {route.termination}"
        self.agent = Agent(self.cluster, name, self.cluster.nodes, True, settings, point, "web/*").start()
        stack.callback(self.agent.stop, signal.SIGKILL)
        self.agent.wait_for("NO_GRANT", resource="web/other")
        route.start(self, stack)


@pytest.fixture(scope="module")
def site():
    raise_descriptor_limit()
    cluster = Regions(way_ms=50, nodes=2)
    cluster.settings |= LONG_LEASES
    with cluster:
        yield FloodTarget(cluster)


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def build_query(user, resource=COUNTED, **fields):
    return {"subject": principal(user), "resource": resource, "action": "read"} | fields


def test_every_listener_has_a_route():
    listeners = set(search_sources(r'\{"(\w+)", "listen"', "config/config.c")) - {"metrics"}
    assert listeners == {route.listener for route in ROUTES.values()}
    assert set(DECIDING.split()) <= set(ROUTES)


@pytest.mark.parametrize("route, behaviour", list_cases())
def test_G8_a_flood_of_one_subject_denies_no_other(site, stack, route, behaviour):
    site.start_agent(route, stack)
    response = route.ask(build_query("dev1"))
    decides = re.search(route.permit, response)
    assert decides or route.name not in DECIDING.split(), response
    uses_before = site.count_flood_uses()

    query = build_query("dev1", revision=10**12) if behaviour == "revision" else build_query("dev1")
    with contextlib.ExitStack() as flood:
        flood.enter_context(route.flood(query, end=-1) if behaviour == "unfinished" else route.flood(query))
        if decides and behaviour != "unfinished":
            eventually("the agent rejects the excess of dev1", lambda: re.search("BUSY.*user:dev1", site.agent.log()))
        if behaviour == "disconnected":
            flood.close()
        for resource in COUNTED, UNCOUNTED:
            if decides:
                assert re.search(route.permit, route.ask(build_query("dev2", resource)))
            if route.termination == "none":
                assert site.agent.verdict(**build_query("dev2", resource)) == "ALLOWS"
        assert site.count_flood_uses() - uses_before < USES_MAX


@pytest.mark.enumeration
@pytest.mark.parametrize("name", ["go", "nodejs", "python"])
def test_G11_a_burst_of_one_user_may_use_all_connections_of_a_session_client(site, stack, name):
    route = ROUTES[name]
    site.start_agent(route, stack)
    with Flood() as burst:
        clients = [burst.send(route.port, route.encode(build_query("dev1"))) for _ in range(40)]
        assert {client.recv(12) for client in clients} == {b"HTTP/1.1 200"}
