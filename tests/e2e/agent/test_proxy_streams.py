"""Tests that revocations close streams at Envoy and Traefik, and gRPC calls also at Caddy and nginx. All but
nginx are taken from PATH."""

import concurrent.futures
import contextlib
import queue
import threading

import grpc
import pytest

from tests.e2e.agent.conformance import CREDENTIALS, EXIT_NOT_ENDED, WEBSOCKET, encode_http1, encode_http2, receives
from tests.e2e.agent.sites import Site, is_flowing
from tests.support.harness import eventually, principal
from tests.support.proxies import user
from tests.support.reverse_proxies import Caddy, Envoy, EnvoyGrpc, Nginx, Traefik

pytestmark = pytest.mark.external


@pytest.fixture
def stack():
    with contextlib.ExitStack() as entered:
        yield entered


def open_streams(site, name):
    """Returns the sockets of the client and the application for a download, a WebSocket and an HTTP/2 stream."""
    headers = CREDENTIALS | user(name)
    requests = (
        encode_http1("GET /stream/download HTTP/1.1", headers.items()),
        encode_http1("GET /stream/live HTTP/1.1", (headers | WEBSOCKET).items()),
        encode_http2("GET", "/stream/events", [(":authority", "wiki.example"), *user(name).items()]),
    )
    return [(site.connect(request), site.accept_stream()) for request in requests]


@pytest.mark.parametrize("proxy_class", [Envoy, EnvoyGrpc, Traefik])
def test_G5_streams_close_at_the_client_and_the_application(stack, proxy_class):
    site = Site(stack, proxy_class)
    grant, _ = (site.proxy.grant("/stream/*", subject=principal(name)) for name in ("dev1", "dev2"))
    revoked, others = open_streams(site, "dev1"), open_streams(site, "dev2")
    assert all(is_flowing(*stream) for stream in revoked)
    site.revoke(grant)
    for client, server in revoked:
        assert not receives(client, b"marker") and not receives(server, b"marker")
    assert all(is_flowing(*stream) for stream in others)


@pytest.mark.parametrize("proxy_class", [Envoy, EnvoyGrpc, Traefik, Caddy, Nginx])
def test_G5_grpc_streams_close_at_the_client_and_the_application(stack, proxy_class):
    contexts, is_resumed = queue.Queue(), threading.Event()

    def follow(_, context):
        contexts.put(context)
        yield b"first"
        is_resumed.wait()
        yield b"second"

    def open_call(name):
        grant = site.proxy.grant("/Feed/Follow", "payroll.example", ["post"], subject=principal(name))
        options = ("grpc.default_authority", "payroll.example"), ("grpc.use_local_subchannel_pool", 1)
        channel = stack.enter_context(grpc.insecure_channel(f"127.0.0.1:{site.proxy.h2_port}", options))
        metadata = ("authorization", user(name)["Authorization"]), ("x-forwarded-user", "oncall")
        call = channel.unary_stream("/Feed/Follow")(b"", metadata=metadata)
        assert next(call) == b"first"
        context = contexts.get()
        assert [tuple(each) for each in context.invocation_metadata() if each.key in dict(metadata)] == [
            ("x-forwarded-user", name)
        ]
        return grant, call, context

    handler = grpc.method_handlers_generic_handler("Feed", {"Follow": grpc.unary_stream_rpc_method_handler(follow)})
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(2), [handler])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    stack.callback(server.stop, 0)
    stack.callback(is_resumed.set)
    site = Site(stack, proxy_class.variant(serves_grpc=True), payroll_port=port)
    (grant, call, context), (_, other_call, _) = open_call("dev1"), open_call("dev2")
    site.revoke(grant)
    eventually("the call is closed on both sides", lambda: not call.is_active() and not context.is_active())
    is_resumed.set()
    assert next(other_call) == b"second"


def connect_as_idle_connection(site):
    """Returns a connection whose PROXY header names another, idle connection."""
    idle = site.connect(b"PROXY UNKNOWN\r\n")
    return site.connect(f"PROXY TCP4 127.0.0.1 127.0.0.1 {idle.getsockname()[1]} {site.proxy.port}\r\n".encode())


@pytest.mark.parametrize("proxy_class", [Envoy, EnvoyGrpc])
def test_envoy_reports_the_socket_despite_a_proxy_header(stack, proxy_class):
    filters = """listener_filters:
        - name: proxy
          typed_config:
            "@type": type.googleapis.com/envoy.extensions.filters.listener.proxy_protocol.v3.ProxyProtocol
            allow_requests_without_proxy_protocol: true
      filter_chains:"""
    site = Site(stack, proxy_class.variant(changes={Envoy.file: {"filter_chains:": filters}}))
    balanced = site.connect(b"PROXY TCP4 192.0.2.7 192.0.2.1 40000 443\r\n")
    with site.bystander():
        for client, network in (balanced, "192.0.2.0/24"), (connect_as_idle_connection(site), "127.0.0.0/8"):
            grant = site.proxy.grant("/stream/1", binding={"networks": [network]})
            assert site.get("/stream/1", client=client).status == 200
            site.revoke(grant)
            assert not is_flowing(client, site.accept_stream())


TRAEFIK_WITHOUT_CONNECTION = {
    "proxy_protocol": {"dist/traefik/traefik.yml": {"  web:": "  web:\n    proxyProtocol: {trustedIPs: [127.0.0.1]}"}},
    "no_plugin": {Traefik.file: {" lapse-client,": ""}},
}


@pytest.mark.parametrize("cause", TRAEFIK_WITHOUT_CONNECTION)
def test_a_client_of_traefik_cannot_choose_the_connection(stack, cause):
    site = Site(stack, Traefik.variant(changes=TRAEFIK_WITHOUT_CONNECTION[cause]))
    site.proxy.grant("/start")
    forged = {
        "X-Client-Connection": f"127.0.0.1 {site.connect().getsockname()[1]} 127.0.0.1 {site.proxy.port} HTTP/1.1"
    }
    client = connect_as_idle_connection(site) if cause == "proxy_protocol" else site.connect()
    assert site.get("/start", (CREDENTIALS | forged).items(), client).headers["X-Lapse-Reason"] == "UNTRACKED"
    assert site.application.requests == []


@pytest.mark.parametrize("cause", TRAEFIK_WITHOUT_CONNECTION)
def test_a_revocation_exits_with_7_if_traefik_reports_no_connection(stack, cause):
    class Untracked(Traefik):
        changes = TRAEFIK_WITHOUT_CONNECTION[cause]

        def agent_settings(self):
            return super().agent_settings().partition("connection-header")[0] + "[point]\ntermination = none"

    site = Site(stack, Untracked)
    grant = site.proxy.grant("/stream/*")
    streams = open_streams(site, "dev1")
    site.revoke(grant, EXIT_NOT_ENDED)
    assert all(is_flowing(*stream) for stream in streams)
    eventually("new requests are denied", lambda: site.get("/stream/1").status == 403)
