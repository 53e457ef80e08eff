"""Tests that `--timeout 150s` applies at every stage: the command, the node that receives the call, and its wait for
enforcement points."""

import time
import unittest

import pytest

from tests.support.harness import LONG_LEASES, Cluster, eventually
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer

FORMER_LIMIT_S = 60


class LongTimeout(unittest.TestCase):
    def test_a_revocation_waits_for_the_lease_of_a_silent_point_within_a_long_timeout(self):
        with Cluster(settings=LONG_LEASES) as cluster, Point(cluster, "mute", lease_ms=60000, grace_ms=20000) as mute:
            mute.acknowledges = False
            grant = cluster.request_active()
            eventually("the point has the grant", lambda: grant.id in mute.grants)
            begun = time.monotonic()
            done = cluster.lapse("operator", "revoke", grant.id, "--reason", "over", "--timeout", "150s", code=None)
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertGreater(time.monotonic() - begun, FORMER_LIMIT_S)
