#!/usr/bin/python3
"""Runs the conformance suite against current releases of Caddy and Traefik. Debian has neither, so they are taken from
PATH."""

import unittest

import reverse_proxies
import test_conformance


class CaddyTest(test_conformance.Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.Caddy


class TraefikTest(test_conformance.Conformance, unittest.TestCase):
    proxy_class = reverse_proxies.Traefik


if __name__ == "__main__":
    test_conformance.main(reverse_proxies.Caddy, reverse_proxies.Traefik)
