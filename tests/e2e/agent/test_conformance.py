"""Runs the conformance suite against Debian's reverse proxies."""

import unittest

from tests.e2e.agent.conformance import Conformance
from tests.support import reverse_proxies


class NginxTest(Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.Nginx


class HAProxyTest(Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.HAProxy


class DebianCaddyTest(Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.DebianCaddy
