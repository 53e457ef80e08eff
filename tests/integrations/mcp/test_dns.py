"""Tests `lapse mcp` while DNS is slow or silent, with the C library's own resolver."""

import unittest

import pytest

from tests.fault.named_server import RESULT, SERVER, HttpServer
from tests.integrations.mcp.gateway import Gateway, Raw
from tests.support import namespaces, slow_dns
from tests.support.harness import LONG_LEASES, Cluster, eventually

pytestmark = [
    pytest.mark.suite("fault"),
    pytest.mark.isolated(by=namespaces.mounts),
    pytest.mark.no_sanitizer,
]


class ServerByName(unittest.TestCase):
    def setUp(self):
        self.dns = self.enterContext(slow_dns.NameServer({SERVER: ["::1", "127.0.0.1"]}))

    def test_a_tool_call_succeeds_although_a_lookup_exceeds_the_connect_timeout(self):
        server = HttpServer(self)
        self.dns.delay_s = 6
        with Cluster(nodes=1, settings=LONG_LEASES) as cluster, Gateway(
            cluster, "tools", f"http://{SERVER}:{server.server_port}/mcp"
        ) as gateway:
            agent = Raw(gateway, gateway.token()[1])
            eventually(
                "the server's result arrives",
                lambda: agent.new("tools/call", name="echo", arguments={}).result == RESULT,
            )
