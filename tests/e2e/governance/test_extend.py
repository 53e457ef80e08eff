"""Tests `lapse extend` on a real cluster. An extension is an ordinary request, but policies and revocations treat a
grant and its extensions as one."""

import concurrent.futures
import json
import unittest

import pytest

from tests.support.harness import Cluster, eventually
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer

POLICY = """\
policy: databases
rules:
  - name: read
    requesters: [user:dev*]
    resources: [db/*]
    max_duration: 1h
    approval: {automatic: true}
    limits: {concurrent: 1, cool_down: 10m}
"""


class Extend(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def lapse(self, *args, user="dev1", code=0):
        done = self.cluster.lapse(user, *args, code=code)
        return done.stdout if code == 0 else done.stderr

    def request(self, resource, duration, code=0):
        return self.lapse(
            "request",
            "--resource",
            resource,
            "--action",
            "read",
            "--duration",
            duration,
            "--reason",
            "order 4711",
            "--output",
            "id",
            code=code,
        ).strip()

    def extend(self, grant, *args, code=0):
        return self.lapse(
            "extend", grant, "--reason", "the index is half built", "--output", "id", *args, code=code
        ).strip()

    def grant(self, grant):
        return json.loads(self.lapse("get", grant, "--output", "json"))["grant"]

    def test_policy_treats_a_grant_and_its_extensions_as_one(self):
        policy = self.cluster.dir / "databases.yaml"
        policy.write_text(POLICY)
        self.lapse("policy", "apply", policy, user="operator")
        first = self.request("db/orders", "20m")
        self.assertIn("at most 1 grant or open request", self.request("db/orders", "20m", code=1))
        second = self.extend(first)
        third = self.extend(second, "--duration", "20m")
        self.assertEqual(int(self.grant(third)["deadline_ms"]) - int(self.grant(first)["deadline_ms"]), 40 * 60_000)
        self.assertIn("limit is 1h from the start of the first grant", self.extend(third, "--duration", "1s", code=10))
        self.lapse("drop", third)
        self.assertIn("has just ended", self.request("db/orders", "20m", code=1))
        self.assertIn("COMPLETED", self.extend(first, code=10))

        # After a grant expires, the cooldown applies to a new request, but not to an extension.
        first = self.request("db/stock", "2s")
        second = self.extend(first, "--duration", "10m")
        eventually("the first grant has expired", lambda: self.grant(first)["state"] == "EXPIRED")
        self.assertEqual(self.grant(self.extend(second))["state"], "ACTIVE")
        self.lapse("drop", second)
        self.lapse("policy", "remove", "databases", "--last", "--reason", "the test is over", user="operator")

    def test_grant_and_extension_refer_to_each_other_and_are_revoked_together(self):
        with Point(self.cluster, "edge-1") as point:
            first = self.cluster.request_active().id
            second = self.extend(first, "--duration", "30m")
            self.assertEqual(self.grant(second)["state"], "PENDING")
            self.lapse("approve", second, user="oncall")
            eventually("the point has both grants", lambda: {first, second} <= set(point.grants))
            self.assertRegex(self.lapse("get", first), rf"extended by +{second}")
            self.assertRegex(self.lapse("get", second), rf"extends +{first}")
            self.lapse("revoke", first, "--reason", "laptop lost", "--timeout", "60s", user="operator")
            self.assertEqual([self.grant(grant)["state"] for grant in (first, second)], ["REVOKED", "REVOKED"])
            self.assertFalse({first, second} & set(point.grants))
        timeline = self.lapse("evidence", first, user="auditor")
        self.assertRegex(timeline, rf"Extended until .*{second}")
        self.assertRegex(self.lapse("evidence", second, user="auditor"), rf"Extends +{first}")

    def test_revoking_the_original_grant_reports_an_open_session_of_its_extension(self):
        with Point(self.cluster, "edge-1") as point, concurrent.futures.ThreadPoolExecutor() as threads:
            first = self.cluster.request_active().id
            second = self.extend(first)
            self.lapse("approve", second, user="oncall")
            eventually("the point has both grants", lambda: {first, second} <= set(point.grants))
            extension, point.enforces = point.grants[second], False
            revoked = threads.submit(self.lapse, "revoke", first, "--timeout", "60s", user="operator", code=5)
            eventually("the point has dropped both grants", lambda: not {first, second} & set(point.grants))
            session = point.fail(extension, "the shell is stuck")
            point.enforces = True
            point.acknowledge()
            self.assertIn("the shell is stuck", revoked.result())
            point.terminate(session)
            eventually("the termination is committed", point.is_reported)
            self.lapse("barrier", first, user="operator")
