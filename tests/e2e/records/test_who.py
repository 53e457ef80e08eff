"""Tests `lapse audit who` on a cluster and on an export. It lists every subject that had access in a period, including
access through a subtree or through a grant that spans the whole period."""

import datetime
import json
import unittest

import pytest

from tests.support.harness import LONG_LEASES, Cluster, eventually, principal
from tests.support.probe import Probe

pytestmark = pytest.mark.no_sanitizer


def moment(unix_ms):
    return datetime.datetime.fromtimestamp(unix_ms / 1000, datetime.timezone.utc).isoformat(timespec="milliseconds")


class Who(unittest.TestCase):
    def who(self, resource, *args, user="auditor", code=0):
        return json.loads(
            self.cluster.lapse(user, "audit", "who", resource, *args, "--format", "json", code=code).stdout
        )

    def subjects(self, response):
        return [access["grant"]["subject"] for access in response["access"]]

    def test_all_subjects_with_access_in_the_period_are_listed(self):
        with Cluster(nodes=1, settings=LONG_LEASES) as self.cluster:
            earlier = self.cluster.request_active(subject=principal("outsider"))
            self.cluster.lapse("operator", "revoke", earlier.id, "--reason", "over")
            self.cluster.request_active(resource="db/prod/stock", subject=principal("dev2"))
            with Probe(self.cluster, "edge-1") as probe:
                probe.wait_deciding()
                grant = self.cluster.request_active(resource="db/prod/*")
                eventually(
                    "the session is admitted",
                    lambda: probe.ask("session", grant.subject, "db/prod/orders", "read", "psql")["number"],
                )
                eventually("the session is recorded", lambda: "psql" in self.cluster.output("operator", "sessions"))
                orders = self.cluster.request_active(subject=principal("auditor"))
                period = "--from", moment(orders.activated_ms), "--to", moment(orders.activated_ms + 1)
                for ended in grant, orders:
                    self.cluster.lapse("operator", "revoke", ended.id, "--reason", "over", code=None)

            response = self.who("db/prod/orders", *period)
            self.assertEqual(self.subjects(response), ["user:auditor", "user:dev1"])
            self.assertEqual(response["missing"], [])
            mine = response["access"][1]
            self.assertEqual(
                (mine["grant"]["justification"], mine["grant"]["approvals"][0]["approver"]),
                ("look at order 4711", "user:oncall"),
            )
            self.assertEqual([receipt["point"] for receipt in mine["enforcement"]["receipts"]], ["edge-1"])
            self.assertEqual(self.subjects(self.who("db/prod/*", *period)), ["user:auditor", "user:dev1", "user:dev2"])
            text = self.cluster.output("auditor", "audit", "who", "db/prod/orders", *period)
            for word in ("look at order 4711", "psql", "over", "edge-1", "2 subjects had access"):
                self.assertIn(word, text)

            export, keys = self.cluster.dir / "audit.jsonl", self.cluster.dir / "keys.json"
            export.write_text(self.cluster.output("auditor", "audit", "export"))
            keys.write_text(self.cluster.output("auditor", "audit", "keys"))
            self.assertEqual(
                self.who("db/prod/orders", *period, "--export", export, "--keys", keys)["access"], response["access"]
            )

            query = "audit", "query", "--resource", "db/prod/*", *period, "--output", "id"
            found = self.cluster.output("auditor", *query)
            self.assertIn(mine["grant"]["id"], found, "the grant was active when the period began")
            self.assertNotIn(earlier.id, found)
            self.assertEqual(self.cluster.output("auditor", *query, "--export", export), found)

            self.cluster.lapse("dev1", "audit", "who", "db/prod/orders", code=2)
            self.assertIn(
                "db/prod/orders", self.cluster.lapse("auditor", "audit", "who", "bd/prod/orders", code=6).stderr
            )
            self.cluster.lapse(
                "auditor", "audit", "who", "db/prod/orders", "--from", period[3], "--to", period[1], code=64
            )
