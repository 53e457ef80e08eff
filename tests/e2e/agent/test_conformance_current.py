"""Runs the conformance suite against current releases of Caddy, Traefik and Envoy, which are taken from PATH."""

import unittest

import pytest

from tests.e2e.agent.conformance import Conformance
from tests.e2e.agent.connection_reuse import ConnectionReuse
from tests.e2e.agent.php_site import CaddySite, PhpSite
from tests.support import reverse_proxies

pytestmark = pytest.mark.external


class CaddyTest(Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.Caddy


class TraefikTest(Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.Traefik


class EnvoyTest(Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.Envoy


class EnvoyGrpcTest(Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.EnvoyGrpc


class CaddyPhpTest(PhpSite, unittest.TestCase):
    proxy_class = CaddySite


class EnvoyReuseTest(ConnectionReuse, unittest.TestCase):
    proxy_class = reverse_proxies.Envoy


class CaddyReuseTest(ConnectionReuse, unittest.TestCase):
    proxy_class = reverse_proxies.Caddy


class TraefikReuseTest(ConnectionReuse, unittest.TestCase):
    proxy_class = reverse_proxies.Traefik
    reuses_up_to = 1  # Traefik keeps only two idle connections for forward authentication, and has no setting for it.
