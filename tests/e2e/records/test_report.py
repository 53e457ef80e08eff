"""Tests `lapse report` on a real cluster and on an export. It counts grants, their durations, complete evidence, and
the time that revocations take to reach the enforcement points."""

import json
import pathlib
import re
import tempfile
import unittest

import pytest

from tests.support.harness import Cluster, eventually
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer


class Report(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        with Point(cls.cluster, "edge-1") as point:
            for _ in range(3):
                grant = cls.cluster.request_active()
                eventually("the point has the grant", lambda: grant.id in point.grants)
                cls.cluster.lapse("operator", "revoke", grant.id, "--reason", "over", "--timeout", "60s")
        grant = cls.cluster.request_active(resource="web/shop")
        cls.cluster.grants("dev1", "Complete", grant_id=grant.id)
        cls.cluster.request_active(resource="web/shop", duration_ms=24 * 3600 * 1000)

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def report(self, *args, code=0):
        return self.cluster.lapse("auditor", "report", *args, code=code).stdout

    def test_report_counts_events(self):
        document = json.loads(self.report("--format", "json"))
        counts = document["counts"]
        self.assertEqual(
            (counts["requested"], counts["activated"], counts["revoked"], counts["completed"]), (5, 5, 3, 1)
        )
        self.assertEqual(
            {row["name"]: row["requested"] for row in document["by_resource"]}, {"db/prod/orders": 3, "web/shop": 2}
        )
        self.assertEqual((document["evidence"]["ended"], document["evidence"]["complete"]), (4, 4))
        self.assertEqual(document["revocation_to_last_point"]["count"], 3)
        self.assertGreaterEqual(
            document["revocation_to_last_point"]["max_ms"], document["revocation_to_last_point"]["p50_ms"]
        )
        self.assertEqual([row["resource"] for row in document["standing"]["long_grants"]], ["web/shop"])

    def test_same_numbers_come_from_an_export(self):
        with tempfile.TemporaryDirectory() as temporary:
            export, keys = pathlib.Path(temporary) / "audit.jsonl", pathlib.Path(temporary) / "keys.json"
            export.write_text(self.cluster.lapse("auditor", "audit", "export").stdout)
            keys.write_text(self.cluster.audit_keys())
            live, offline = (
                json.loads(self.report("--format", "json", *args))
                for args in ((), ("--export", export, "--keys", keys))
            )
            for part in (
                "counts",
                "by_rule",
                "by_resource",
                "durations",
                "evidence",
                "revocation_to_each_point",
                "standing",
            ):
                self.assertEqual(live[part], offline[part], part)

    def test_period_excludes_earlier_events(self):
        document = json.loads(self.report("--format", "json", "--from", "2999-01-01T00:00:00Z"))
        self.assertEqual(document["counts"], {})
        self.assertIn(
            "user:oncall",
            [binding["member"] for binding in document["standing"]["roles"]],
            "standing roles from before the period must be listed",
        )
        self.report("--from", "2026-01-02T00:00:00Z", "--to", "2026-01-01T00:00:00Z", code=64)

    def test_standalone_html_page_has_plots(self):
        page = self.report("--format", "html")
        self.assertNotRegex(page, re.compile(r"<script|<img|<link|https?:|@import|url\(", re.I))
        self.assertGreaterEqual(page.count("<svg"), 3)

    def test_text_format_describes_the_numbers(self):
        text = self.report()
        for word in (
            "Complete evidence: 100.0% (4 of 4",
            "Until the last enforcement point",
            "Active grants for more than eight hours",
        ):
            self.assertIn(word, text)


class NewCluster(unittest.TestCase):
    def test_the_period_does_not_start_at_the_placeholder_time_of_the_first_records(self):
        with Cluster(nodes=1, roles=False, starter=True) as cluster:
            self.assertRegex(cluster.output("operator", "report"), r"Period: (until )?2\d{3}-")
            cluster.output("operator", "cluster", "roles", "set", "user:dev1", "requester")
            self.assertRegex(cluster.output("operator", "report"), r"Period: 2\d{3}-")
