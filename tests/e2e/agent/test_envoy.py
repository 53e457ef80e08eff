"""Tests the guide's section on Envoy, the ways to identify a user, and the gRPC listener. Requires envoy in PATH."""

import contextlib
import json
import ssl
import time

import h2.connection
import pytest
from jwcrypto import jwk, jwt

from tests.e2e.agent.conformance import CREDENTIALS, encode_http2, read_http2_response, receives
from tests.e2e.agent.sites import Site, is_flowing
from tests.support.harness import eventually, principal
from tests.support.login_cluster import Issuer, LoginCluster, Person
from tests.support.proxies import fetch, user
from tests.support.reverse_proxies import SHA_OF_PW, Envoy, EnvoyGrpc

pytestmark = pytest.mark.external


@pytest.fixture
def stack():
    with contextlib.ExitStack() as entered:
        yield entered


def wait_for_challenge(proxy, host="wiki.example"):
    """Replaces `wait_ready` for a proxy that has no password filter or no test sites."""
    eventually("the agent is ready", lambda: fetch(proxy.agent_port, "/readyz")[0] == 200)
    eventually("Envoy is ready", lambda: fetch(proxy.port, "/", {"Host": host})[0] == 401)


class DocumentedEnvoy(Envoy):
    """The example, its settings and the guide's map, with only other ports and directories."""

    def agent_settings(self):
        return self.documented_agent_settings()

    def configure(self):
        self.write_users(f":{SHA_OF_PW}")
        changes = {": 8080}": f": {self.port}}}", ": 8081}": f": {self.sites['wiki.example']}}}"}
        text = self.read_example(self.file, changes | dict.fromkeys(("/run/lapse-agent", "/etc/envoy"), str(self.dir)))
        return "-c", self.write("envoy.yaml", text), "--disable-hot-restart"

    def wait_ready(self):
        wait_for_challenge(self, self.shipped_name)


def test_the_guide_protects_a_site(stack):
    site = Site(stack, DocumentedEnvoy)
    headers = (user("dev1") | {"Host": "reports.example.org"}).items()
    assert site.get("/", headers).headers["X-Lapse-Reason"] == "NO_GRANT"
    grant, client = site.cluster.request_active(resource="web/reports", actions=["access"]), site.connect()
    eventually("the grant opens the site", lambda: site.get("/", headers).status == 200)
    assert site.get("/stream/1", headers, client).status == 200
    site.revoke(grant)
    assert not is_flowing(client, site.accept_stream())
    assert site.get("/", headers).status == 403


@pytest.mark.parametrize("proxy_class", [Envoy, EnvoyGrpc])
def test_only_a_valid_jwt_identifies_a_user(stack, proxy_class):
    key, other_key = (jwk.JWK.generate(kty="EC", crv="P-256") for _ in range(2))

    class WithJwt(proxy_class):
        recipes, wait_ready = ("jwt", "public"), wait_for_challenge

        def configure(self):
            self.write("jwks.json", f'{{"keys": [{key.export_public()}]}}')
            return super().configure()

    def get_status(signer=key, **changes):
        claims = {"iss": "https://login.corp.example", "aud": "reports", "sub": "dev1", "exp": int(time.time()) + 600}
        token = jwt.JWT({"alg": "ES256"}, {name: value for name, value in (claims | changes).items() if value})
        token.make_signed_token(signer)
        headers = CREDENTIALS | {"Authorization": f"Bearer {token.serialize()}", "X-Forwarded-User": "dev1"}
        return site.get("/start", headers.items()).status

    site = Site(stack, WithJwt)
    site.proxy.grant("/start")
    for changes in {"signer": other_key}, {"sub": "dev2"}, {"sub": None}, {"aud": "wiki"}, {"exp": 1}, {"exp": None}:
        assert get_status(**changes) in (401, 403), changes
    assert get_status() == site.get("/healthz", [("Host", "wiki.example")]).status == 200
    assert len(site.application.requests) == 2 and "Bearer" not in str(site.application.requests)


@pytest.mark.parametrize(
    "proxy_class, subject, sends_certificate",
    [
        (Envoy, "${client.certificate.spiffe-id}", True),
        (EnvoyGrpc, "${source.principal}", True),
        (EnvoyGrpc, "${source.principal}", False),
        (EnvoyGrpc, "user:${query:user}", False),
    ],
)
def test_G5_a_certificate_is_accepted_only_if_a_logout_ends_its_access(stack, proxy_class, subject, sends_certificate):
    def open_stream():
        client = stack.enter_context(context.wrap_socket(site.connect(port=site.proxy.tls_port)))
        return client, site.get("/stream/1?user=dev3", [("Host", "payroll.example")], client)

    issuer, cluster = stack.enter_context(Issuer()), stack.enter_context(LoginCluster())
    cluster.apply_issuer(issuer)
    issuer.people["dev3"], issuer.person = {"preferred_username": "dev3", "groups": []}, "dev3"
    person = Person(cluster, "dev3")
    person.log_in("--issuer", "corp")
    (login,) = person.home.glob("lapse/login-*/certificate.pem")
    context = ssl.create_default_context(cafile=cluster.pki.dir / "ca.pem")
    context.check_hostname = False
    context.load_cert_chain(login, login.with_name("key.pem"))

    changes = {} if sends_certificate else {EnvoyGrpc.file: {"include_peer_certificate: true": ""}}
    attributes = {"recipes": ("certificates",), "subject": subject, "wait_ready": wait_for_challenge}
    site = Site(stack, proxy_class.variant(changes=changes, **attributes), cluster)
    site.proxy.grant("/stream/1", "payroll.example", subject="user:dev3")
    client, response = open_stream()
    if not sends_certificate:
        assert response.status == 403 and b"include_peer_certificate" in response.read()
        return
    server = site.accept_stream()
    assert is_flowing(client, server)
    done = cluster.lapse("operator", "logout", "user:dev3", "--reason", "laptop stolen", "--yes")
    assert "Only a lock ends" in done.stderr
    assert not receives(server, b"marker")
    assert open_stream()[1].status == 403


@pytest.mark.parametrize("proxy_class", [Envoy, EnvoyGrpc])
def test_a_connection_that_a_balancer_shares_is_detected(stack, proxy_class):
    site = Site(stack, proxy_class.variant(recipes=("balancer",)))
    client = site.connect()
    for n, name in enumerate(("dev1", "dev2")):
        site.proxy.grant("/start", subject=principal(name))
        headers = CREDENTIALS | user(name) | {"X-Forwarded-For": f"192.0.2.{n + 1}"}
        assert site.get("/start", headers.items(), client).headers["X-Lapse-Reason"] == (None, "UNTRACKED")[n]


@pytest.mark.parametrize("proxy_class", [Envoy, EnvoyGrpc])
def test_G11_cancelled_requests_do_not_affect_other_users(stack, proxy_class):
    """Envoy closes a client's connection after a few hundred cancellations, so the client uses many connections."""
    site, session = Site(stack, proxy_class), h2.connection.H2Connection()
    headers = [(":authority", "wiki.example"), *user("dev1").items()]
    session.initiate_connection()
    for stream in range(1, 199, 2):
        session.send_headers(stream, [(":method", "GET"), (":scheme", "http"), (":path", "/"), *headers], True)
        session.reset_stream(stream)
    burst = session.data_to_send() + encode_http2("GET", "/start", headers, stream=199)
    site.proxy.grant("/start")
    with site.bystander():
        for _ in range(100):
            with site.connect(burst) as client, client.makefile("rb") as file:
                read_http2_response(file)
    assert len(site.application.requests) == 100, "the request after each burst is served"


def test_a_large_grpc_check_is_decided_or_denied_with_a_reason(stack):
    option = "with_request_body: {max_request_bytes: 4000000}"
    site = Site(stack, EnvoyGrpc.variant(changes={EnvoyGrpc.file: {"include_peer_certificate: true": option}}))
    site.proxy.grant("/start")
    with site.bystander():
        assert site.get("/start?" + "a" * 50_000).status == 200
        for size, reason in (200_000, "OTHER_ACTION"), (300_000, "256 KiB"), (3_000_000, "256 KiB"):
            status, _, body = fetch(site.proxy.port, "/start", CREDENTIALS, "POST", "a" * size)
            assert status == 403 and reason in body


def test_G11_a_large_trace_header_does_not_affect_other_users(stack):
    """Envoy copies the header into the metadata of the check."""
    tracer = {
        "@type": "type.googleapis.com/envoy.config.trace.v3.OpenTelemetryConfig",
        "service_name": "web",
        "http_service": {"http_uri": {"uri": "http://127.0.0.1/v1/traces", "cluster": "lapse", "timeout": "1s"}},
    }
    tracing = json.dumps({"provider": {"name": "envoy.tracers.opentelemetry", "typed_config": tracer}})
    settings = ("\n" + " " * 16).join(["stat_prefix: web", "max_request_headers_kb: 1024", f"tracing: {tracing}"])
    site = Site(stack, EnvoyGrpc.variant(changes={Envoy.file: {"stat_prefix: web": settings}}))
    site.proxy.grant("/start")
    with site.bystander():
        for size, status in (17_000, 200), (100_000, 200), (900_000, 403):
            trace = {"traceparent": f"00-{'1' * 32}-{'2' * 16}-00", "tracestate": "a=" + "^" * size}
            assert fetch(site.proxy.port, "/start", CREDENTIALS | trace)[0] == status


def test_envoy_uses_the_agent_only_while_its_grpc_health_check_passes(stack):
    checks = """common_lb_config: {healthy_panic_threshold: {value: 0}}
      health_checks:
        - {grpc_health_check: {}, timeout: 60s, interval: 0.2s, no_traffic_interval: 0.2s,
           healthy_threshold: 1, unhealthy_threshold: 1}
      load_assignment:"""
    site = Site(stack, EnvoyGrpc.variant(changes={EnvoyGrpc.file: {"load_assignment:": checks}}))
    assert site.get("/start").status == 403
    site.cluster.nodes[0].kill()
    eventually("Envoy has no healthy agent", lambda: fetch(site.proxy.port, "/start", CREDENTIALS)[0] == 503)
