"""Runs a PHP site behind Debian's nginx and Caddy. test_conformance_current.py runs it behind the current Caddy."""

import unittest

from tests.e2e.agent.php_site import DebianCaddySite, NginxSite, PhpSite


class NginxTest(PhpSite, unittest.TestCase):
    proxy_class = NginxSite

    def test_a_remaining_tcp_listener_of_the_site_serves_nothing(self):
        self.assertEqual(self.get("/index.php", {}, port=self.proxy.tls_port)[0].status, 421)


class DebianCaddyTest(PhpSite, unittest.TestCase):
    proxy_class = DebianCaddySite
