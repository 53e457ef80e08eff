"""Runs the conformance suite against current releases of Caddy and Traefik. Debian has neither, so they are taken from
PATH."""

import contextlib
import http.client
import unittest

import pytest

from tests.e2e.agent.conformance import CREDENTIALS, Conformance
from tests.e2e.agent.connection_reuse import ConnectionReuse
from tests.support import reverse_proxies

pytestmark = pytest.mark.external


class CaddyTest(Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.Caddy

    def fetch_through_balancer(self, path, *headers, host="wiki.example"):
        """Sends a request from the address of the trusted load balancer, and returns the status."""
        connection = http.client.HTTPConnection(
            "127.0.0.1", self.proxy.port, source_address=(self.proxy.balancer_address, 0)
        )
        with contextlib.closing(connection):
            connection.putrequest("GET", path, skip_host=True)
            for name, value in *(CREDENTIALS | {"Host": host}).items(), *headers:
                connection.putheader(name, value)
            connection.endheaders()
            return connection.getresponse().status

    def test_behind_a_trusted_load_balancer_only_the_address_that_it_appended_counts(self):
        self.proxy.grant("/office", binding={"networks": ["192.0.2.0/24"]})
        for lines, status in (
            (["192.0.2.7"], 200),
            (["198.51.100.9, 192.0.2.7"], 200),
            (["192.0.2.7, 198.51.100.9"], 403),
            (["192.0.2.7", "198.51.100.9"], 403),
            ([], 403),
        ):
            headers = [("X-Forwarded-For", line) for line in lines]
            self.assertEqual(self.fetch_through_balancer("/office", *headers), status, lines)
        self.assertEqual(len(self.application.requests), 2)
        for request in self.application.requests:
            self.assertIn("X-Forwarded-For: 192.0.2.7", request)
        self.assertEqual(self.fetch_through_balancer("/start"), 200)
        forged = "X-Forwarded-Host", "wiki.example"
        self.assertEqual(self.fetch_through_balancer("/start", forged, host="payroll.example"), 403)


class TraefikTest(Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.Traefik


class CaddyReuseTest(ConnectionReuse, unittest.TestCase):
    proxy_class = reverse_proxies.Caddy


class TraefikReuseTest(ConnectionReuse, unittest.TestCase):
    proxy_class = reverse_proxies.Traefik
    reuses_up_to = 1  # Traefik keeps only two idle connections for forward authentication, and has no setting for it.
