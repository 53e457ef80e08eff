"""Runs every example of a reverse proxy with each of its recipes, which are the lines that begin with a tag such as
"#public". Requires caddy, traefik, envoy, oauth2-proxy and wrk in PATH."""

import concurrent.futures
import contextlib
import http.server
import os
import re
import shutil
import threading
import time

import pytest

from tests.e2e.agent import conformance
from tests.e2e.agent.conformance import CREDENTIALS, MEANINGS, WEBSOCKET, interpretations
from tests.e2e.agent.sites import Site, is_flowing
from tests.support import gateways, reverse_proxies, stages
from tests.support.harness import ROOT, eventually, run
from tests.support.proxies import Application, user

pytestmark = pytest.mark.external

EXAMPLES = {
    "nginx": reverse_proxies.Nginx,
    "nginx_sso": gateways.Nginx,
    "haproxy": reverse_proxies.HAProxy,
    "caddy": reverse_proxies.Caddy,
    "caddy_debian": reverse_proxies.DebianCaddy,
    "caddy_sso": gateways.Caddy,
    "traefik": reverse_proxies.Traefik,
    "envoy": reverse_proxies.Envoy,
    "envoy_grpc": reverse_proxies.EnvoyGrpc,
}
RECIPES = "public", "balancer", "rollout"
ROWS = [(name, recipe) for name in EXAMPLES for recipe in ("plain", *RECIPES)]
ROWS.remove(("caddy_debian", "balancer"))
ROWS.remove(("caddy_debian", "rollout"))
ROWS += ("nginx", "site"), ("nginx_sso", "site")
LOGIN = tuple(user("dev1").items())


def start_site(stack, name, recipe, **attributes):
    """Returns a running example, in which dev1 has a grant for /start."""
    if name.endswith("_sso") and not shutil.which("oauth2-proxy"):
        pytest.skip("requires oauth2-proxy")
    example = stages.add_stages(EXAMPLES[name]) if recipe == "rollout" else EXAMPLES[name]
    started = Site(stack, example.variant(recipes=(recipe,), **attributes))
    started.grant = started.proxy.grant("/start")
    return started


@pytest.fixture(scope="module", params=ROWS, ids="-".join)
def site(request):
    with contextlib.ExitStack() as stack:
        started = start_site(stack, *request.param)
        with started.bystander():
            yield started


def send(site, path, *headers, method="GET", source="127.0.0.1"):
    """Sends a request over HTTP/1.1 and HTTP/2, and returns the requests that the application has received."""
    http1 = conformance.encode_http1(f"{method} {path} HTTP/1.1", [("Host", "wiki.example"), *headers])
    http2 = conformance.encode_http2(method, path, [(":authority", "wiki.example"), *headers])
    site.application.requests.clear()
    for request, port, read_response in (
        (http1, site.proxy.port, conformance.read_http1_response),
        (http2, site.proxy.h2_port, conformance.read_http2_response),
    ):
        with contextlib.suppress(ConnectionError):
            with site.connect(request, port, source) as client, client.makefile("rb") as file:
                read_response(file)
    return list(site.application.requests)


def open_paths(site):
    """Yields each path that a client may request, its login, and the values that the application may receive."""
    yield "/start", LOGIN, conformance.ALLOWED | {"grant": site.grant.id}
    if "public" in site.proxy.recipes:
        path = site.proxy.public_path
        yield path, (), conformance.ALLOWED | {"path": path, "user": None}


def assert_within(allowed, requests):
    for lines in requests:
        for meaning, value in interpretations(lines):
            assert value == allowed.get(meaning), lines


def test_only_a_grant_or_the_recipe_opens_a_path(site):
    assert len(send(site, "/start", *LOGIN)) == 2
    assert send(site, "/start") == send(site, "/admin") == send(site, "/admin", *LOGIN) == []
    for query in "", "?full=1":
        assert len(send(site, site.proxy.public_path + query)) == (2 if "public" in site.proxy.recipes else 0)


def test_forged_headers_and_the_password_do_not_reach_the_application(site):
    names = MEANINGS.keys() - {"host", "upgrade", "x-forwarded-for"}
    forged = [(name.replace("-", separator), "forged") for name in names for separator in "-_."]
    forged.append(("X-Forwarded-For", "192.0.2.7, 127.0.0.1"))
    for path, login, allowed in open_paths(site):
        received = send(site, path, *login, *forged) + send(site, path, *LOGIN)
        assert len(received) == 4
        assert_within(allowed, received)
        assert site.proxy.forwards_authorization or CREDENTIALS["Authorization"] not in str(received)


def test_forged_headers_do_not_change_the_decision(site):
    for header in "X-Forwarded-User", "X-Auth-Request-Email":
        assert send(site, "/start", (header, "dev1")) == []
        assert send(site, "/start", (header, "dev1"), *user("dev2").items()) == []
    site.proxy.grant("/salaries", site="payroll.example")
    for prefix in "X-Forwarded", "X-Original":
        assert send(site, "/salaries", *LOGIN, (f"{prefix}-Host", "payroll.example")) == []
        assert send(site, "/start", *LOGIN, (f"{prefix}-Method", "GET"), method="DELETE") == []
        for path, login, _ in open_paths(site):
            assert send(site, "/admin", *login, (f"{prefix}-Uri", path)) == []


def test_no_tunnel_except_a_websocket_reaches_the_application(site):
    for path, login, allowed in open_paths(site):
        for protocols in ["h2c"], ["TLS/1.2"], ["websocket, h2c"], ["h2c", "websocket"], ["websocket", "h2c"]:
            offer = ("Connection", "Upgrade"), *(("Upgrade", protocol) for protocol in protocols)
            assert_within(allowed, send(site, path, *login, *offer))
        assert send(site, path, *login, method="CONNECT") == []
        assert send(site, path, *login, (":protocol", "h2c"), method="CONNECT") == []


def test_no_other_spelling_of_a_path_reaches_the_application(site):
    prefixes = "/", "/.", "/admin/..", "/admin/%2e%2e", "/admin%2f..", "/admin/..;", "/admin?", "/admin#/.."
    prefixes += ("x:http://payroll.example",)  # Go forwards such a target without its first scheme.
    suffixes = "admin", "/admin", "/../admin", "/%2e%2e/admin", "%2f..%2fadmin", ";/../admin", "#/../admin", "%0a", "."
    suffixes += ("{/../admin?}",)  # Some releases of Caddy remove such a placeholder before they match.
    for path, login, allowed in open_paths(site):
        for spelling in path.upper(), *(each + path for each in prefixes), *(path + each for each in suffixes):
            assert_within(allowed, send(site, spelling, *login))


def test_only_the_address_that_a_trusted_balancer_appends_satisfies_a_binding(site):
    site.proxy.grant("/office", binding={"networks": ["192.0.2.0/24"]})
    for lines, is_in_office in (
        (["192.0.2.7"], True),
        (["198.51.100.9, 192.0.2.7"], True),
        (["198.51.100.9", "192.0.2.7"], True),
        (["192.0.2.7, 198.51.100.9"], False),
        (["192.0.2.7", "198.51.100.9"], False),
        ([], False),
    ):
        headers = *LOGIN, ("X-Real-IP", "192.0.2.8"), *(("X-Forwarded-For", line) for line in lines)
        received = send(site, "/office", *headers)
        assert len(received) == (2 if is_in_office and "balancer" in site.proxy.recipes else 0), lines
        for request in received:
            assert {value for meaning, value in interpretations(request) if meaning == "address"} == {"192.0.2.7"}
        assert send(site, "/office", *headers, source="127.0.0.2") == []


def test_a_further_route_receives_no_forged_address(site):
    site.proxy.grant("/api/office")
    received = send(site, "/api/office", *LOGIN, ("X-Forwarded-For", "198.51.100.9, 192.0.2.7"))
    assert len(received) == (2 if site.proxy.serves_further_routes else 0) and "198.51.100.9" not in str(received)


def test_a_revocation_succeeds_only_if_the_websocket_is_closed(site):
    grant, client = site.proxy.grant("/stream/1"), site.connect()
    headers = CREDENTIALS | WEBSOCKET | {"X-Forwarded-For": "192.0.2.7"}
    assert site.get("/stream/1", headers.items(), client).status == 101
    server = site.accept_stream()
    assert is_flowing(client, server)
    site.revoke(grant, 0 if site.proxy.closes_streams else conformance.EXIT_NOT_ENDED)
    assert is_flowing(client, server) != site.proxy.closes_streams


@pytest.mark.parametrize("name", ["nginx_sso", "caddy_sso"])
def test_the_stages_of_a_rollout_keep_the_single_sign_on(name):
    """rollout.py follows the whole guide with the other examples."""

    def switch(stage, paths):
        site.proxy.run_commands(f"stage {stage}")
        expected = [path in paths for path in ("/admin", "/shop") * 5]
        eventually(stage, lambda: [len(send(site, path, *LOGIN)) == 2 for path in ("/admin", "/shop") * 5] == expected)
        assert send(site, "/shop", ("X-Auth-Request-Email", "dev1")) == []

    with contextlib.ExitStack() as stack:
        site = start_site(stack, name, "rollout")
        switch("enforce-path /admin", ["/shop"])
        switch("observe", ["/admin", "/shop"])
        # An enforcing agent counts a resource as observed only after a marked check for it.
        assert [len(send(site, path, *LOGIN)) for path in ("/start", "/later")] == [2, 2]
        denial = f"user:dev1 .*{site.proxy.name}/wiki.example/later"
        eventually("the denial is listed", lambda: re.search(denial, site.cluster.output("operator", "denials")), 0.2)
        site.revoke(site.grant, conformance.EXIT_NOT_ENDED)
        site.proxy.agent.stop()
        assert len(send(site, "/admin", *LOGIN)) == 2
        switch("enforce-all", [])


@pytest.mark.parametrize("name", ["haproxy", "caddy", "caddy_debian", "caddy_sso", "traefik", "envoy"])
def test_a_status_200_without_the_agents_decision_permits_nothing(name):
    """Another server takes the agent's address, and returns the request's headers with the status 200."""
    checks = []

    class Reflector(Application.Handler):
        def do_GET(self):
            checks.extend([self.path] if self.path.startswith("/auth") else [])
            self.send_response(200)
            for header in filter(lambda header: header.lower().startswith("x-"), self.headers):
                self.send_header(header, self.headers[header])
            self.send_header("Content-Length", "0")
            self.end_headers()

    def is_checked_by_the_reflector():
        assert send(site, "/start", *LOGIN, ("X-Lapse-Decision", "permit")) == []
        return len(checks) >= 2

    with contextlib.ExitStack() as stack:
        site = start_site(stack, name, "plain")
        assert len(send(site, "/start", *LOGIN)) == 2
        site.proxy.agent.stop()
        server = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", site.proxy.agent_port), Reflector))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        eventually("the proxy sends its checks to the other server", is_checked_by_the_reflector)


@pytest.mark.parametrize("name", EXAMPLES)
def test_no_local_account_can_take_the_address_of_a_check(name):
    """Only root can create a directory in /run."""
    settings = EXAMPLES[name].shipped_settings() + (ROOT / "dist/oauth2-proxy/oauth2-proxy.cfg").read_text()
    addresses = re.findall(r'(?m)^(?:listen|http_address) = "?([^"#\n]+)', settings)
    assert len(addresses) == 2
    for address in addresses:
        assert re.match("unix:/+run/[^/]+/", address) or int(address.rpartition(":")[2]) < 1024


@pytest.mark.parametrize("name", ["nginx", "nginx_sso"])
def test_a_rewrite_in_the_example_does_not_send_the_check_to_the_application(name):
    changes = {EXAMPLES[name].file: {"satisfy all;": "satisfy all; rewrite ^ /start last;"}}
    with contextlib.ExitStack() as stack:
        site = start_site(stack, name, "plain", changes=changes)
        assert len(send(site, "/start", *LOGIN)) == 2
        assert send(site, "/start") == send(site, "/start", *user("dev2").items()) == []


@pytest.mark.parametrize("name", ["nginx", "nginx_sso"])
def test_nginx_leaves_the_limit_of_an_upload_to_the_site_but_stores_no_rejected_upload(name):
    """The client never sends the body."""

    def announce_upload(size, login):
        headers = {"Host": "wiki.example", "Accept": "text/html", "Content-Length": size} | login
        return site.get("/stream/1", headers.items()).status

    def site_directives(self, host):
        return "client_max_body_size 10m; location / { return 204; }"

    with contextlib.ExitStack() as stack:
        site = start_site(stack, name, "site", site_directives=site_directives)
        site.proxy.grant("/stream/1")
        assert [announce_upload(size, user("dev1")) for size in (5 << 20, 50 << 20)] == [204, 413]
        assert [announce_upload(50 << 20, login) for login in (user("dev2"), {})] == [403, 401]


def test_haproxy_keeps_an_idle_websocket_beyond_its_other_timeouts():
    haproxy = reverse_proxies.HAProxy
    with contextlib.ExitStack() as stack:
        site = Site(stack, haproxy.variant(changes={haproxy.file: {" 30s": " 5s"}}))
        site.proxy.grant("/stream/1")
        client = site.connect()
        assert site.get("/stream/1", (CREDENTIALS | WEBSOCKET).items(), client).status == 101
        time.sleep(7)
        assert is_flowing(client, site.accept_stream())


def test_a_public_root_opens_no_other_path_at_traefik():
    traefik = reverse_proxies.Traefik
    with contextlib.ExitStack() as stack:
        site = Site(stack, traefik.variant(recipes=("public",), changes={traefik.file: {"/healthz": "/"}}))
        assert len(send(site, "/")) == 2
        for target in "/admin", "x:admin", "x:http://wiki.example/admin":
            assert send(site, target) == [], target


def test_traefik_removes_a_bearer_token_after_the_check():
    class WithTokens(reverse_proxies.Traefik):
        changes = {reverse_proxies.Traefik.file: {", passwords]": "]", "[X-Forwarded-User,": "[Authorization,"}}
        subject = "user:dev1"

    with contextlib.ExitStack() as stack:
        site = Site(stack, WithTokens)
        site.proxy.grant("/start")
        received = send(site, "/start", ("Authorization", "Bearer secret"))
        assert len(received) == 2 and "secret" not in str(received)


def test_every_recipe_has_a_test():
    """test_envoy.py runs the recipes that only Envoy has."""
    further = {"envoy": ("tls", "certificates", "jwt"), "nginx": ("site",), "oauth2-proxy": ("site",)}
    for example in EXAMPLES.values():
        files = filter(lambda path: path.is_file(), (ROOT / example.file).parent.iterdir())
        tags = {tag for file in files for tag in re.findall(r"(?m)^\s*#(\w+) ", file.read_text())}
        assert tags == {*RECIPES, *further.get((ROOT / example.file).parent.name, ())}


@pytest.mark.parametrize("name", EXAMPLES)
def test_concurrent_requests_never_bypass_the_check(name, monkeypatch):
    """Without "keepalive off", Caddy sends some checks to the application. That race requires the kernel to preempt one
    of Caddy's threads, so Go programs get more threads than the machine has CPUs."""
    monkeypatch.setenv("GOMAXPROCS", str(8 * os.cpu_count()))
    headers = [f"--header={header}: {value}" for header, value in CREDENTIALS.items()]
    with contextlib.ExitStack() as stack:
        site = start_site(stack, name, "plain")

        def send_requests(path, clients):
            return run("wrk", "-t1", f"-c{clients}", "-d20s", *headers, f"http://127.0.0.1:{site.proxy.port}{path}")

        with site.bystander(), concurrent.futures.ThreadPoolExecutor() as pool:
            allowed, denied = pool.map(send_requests, ("/start", "/admin"), (100, 4))
    assert {lines[0].split()[1] for lines in site.application.requests} == {"/start"}
    assert "Non-2xx" in denied.stdout and "Non-2xx" not in allowed.stdout
