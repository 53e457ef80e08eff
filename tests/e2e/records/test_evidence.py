"""Tests `lapse evidence` on a real cluster. It shows the timeline of a grant, the receipts of its enforcement points,
and any missing evidence."""

import json
import pathlib
import re
import tempfile
import time
import unittest

import pytest

from tests.support.harness import Cluster, eventually, message, principal
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer


class Evidence(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def lapse(self, *args, user="auditor", code=0):
        return self.cluster.lapse(user, *args, code=code).stdout

    def document(self, grant, *args, user="auditor", code=0):
        return json.loads(self.lapse("evidence", grant.id, "--format", "json", *args, user=user, code=code))

    def standing(self, document):
        return {check["what"]: check["status"] for check in document["checks"]}

    def revoked_at_two_points(self):
        with Point(self.cluster, "edge-1") as one, Point(self.cluster, "edge-2", node=self.cluster.nodes[1]) as two:
            grant = self.cluster.request_active()
            for point in (one, two):
                eventually("the point has the grant", lambda point=point: grant.id in point.grants)
            self.lapse("revoke", grant.id, "--reason", "laptop lost", "--timeout", "60s", user="operator")
        return grant

    def test_timeline_has_request_approval_end_and_each_points_receipt(self):
        grant = self.revoked_at_two_points()
        timeline = self.document(grant)
        self.assertTrue(timeline["complete"], timeline["checks"])
        self.assertEqual(
            [entry["type"] for entry in timeline["timeline"]][:4],
            [f"EVENT_{word}" for word in ("REQUESTED", "APPROVED", "ACTIVATED", "REVOKED")],
        )
        # The barrier may also include instances from the previous test whose leases have not expired yet.
        self.assertLessEqual(
            {("edge-1", "RECEIPT_ENFORCED"), ("edge-2", "RECEIPT_ENFORCED")},
            {(r["point"], r["level"]) for r in timeline["enforcement"]["receipts"]},
        )
        self.assertEqual((timeline["end"]["reason"], timeline["approvals"][0]["comment"]), ("laptop lost", "go ahead"))
        self.assertEqual(self.standing(timeline)["Chain"], "PRESENT")
        text = self.lapse("evidence", grant.id)
        for word in ("laptop lost", "go ahead", "edge-1: ENFORCED", "The evidence is complete."):
            self.assertIn(word, text)

    def test_html_page_loads_no_resources_and_escapes_user_input(self):
        requested = self.cluster.grants(
            "dev1",
            "Request",
            subject="user:dev1@example.com",
            resource="db/x",
            actions=["read"],
            justification="<script>alert(1)</script>",
            duration_ms=60000,
        ).grant
        page = self.lapse("evidence", requested.id, "--format", "html", code=12)
        self.assertNotRegex(page, re.compile(r"<script|<img|<link|https?:|@import|url\(", re.I))
        self.assertIn("&lt;script&gt;alert(1)", page)
        self.assertIn("default-src 'none'", page)

    def test_unfinished_grant_is_reported_as_such(self):
        grant = self.cluster.request_active()
        timeline = self.document(grant, code=12)
        self.assertFalse(timeline["complete"])
        self.assertEqual(self.standing(timeline)["End"], "OPEN")

    def test_offline_export_gives_the_same_timeline_without_a_cluster(self):
        grant = self.revoked_at_two_points()
        live = self.document(grant)
        with tempfile.TemporaryDirectory() as temporary:
            export, keys = pathlib.Path(temporary) / "audit.jsonl", pathlib.Path(temporary) / "keys.json"
            export.write_text(self.lapse("audit", "export"))
            keys.write_text(self.cluster.audit_keys())
            offline = self.document(grant, "--export", export, "--keys", keys)
            self.assertEqual(offline["timeline"], live["timeline"])
            self.assertTrue(offline["complete"], offline["checks"])
            self.assertFalse(
                self.document(grant, "--export", export, code=12)["complete"], "nothing can be proven without keys"
            )
            text = export.read_text()
            export.write_text(text.replace("laptop lost", "laptop sold"))
            self.lapse("evidence", grant.id, "--export", export, "--keys", keys, code=11)

    def test_widely_separated_records_are_each_signed(self):
        grant = self.cluster.request_active(resource="db/long")
        self.lapse("lock", "resource", "db/long", "--reason", "a restart", user="operator")
        self.lapse("unlock", "resource:db/long", "--reason", "it is back", user="operator")
        roles = self.cluster.stub("operator", "Cluster").SetRoles
        for batch in range(0, 2400, 48):
            for response in [
                roles.future(
                    message("Cluster", "SetRoles")(
                        request_id=f"between-{i}", binding={"member": f"user:between{i}", "roles": ["requester"]}
                    )
                )
                for i in range(batch, batch + 48)
            ]:
                response.result()
        self.lapse("revoke", grant.id, "--reason", "over", user="operator")
        timeline = self.document(grant)
        self.assertTrue(timeline["complete"], timeline["checks"])
        self.assertIn("signed each of these 6 records", timeline["proof"]["text"])
        self.assertEqual(
            [entry["type"] for entry in timeline["timeline"]],
            [f"EVENT_{word}" for word in ("REQUESTED", "APPROVED", "ACTIVATED", "LOCKED", "UNLOCKED", "REVOKED")],
        )
        self.assertEqual([entry["detail"] for entry in timeline["timeline"][3:5]], ["a restart", "it is back"])
        with tempfile.TemporaryDirectory() as temporary:
            keys = pathlib.Path(temporary) / "keys.json"
            keys.write_text(self.cluster.audit_keys())
            whole = self.document(grant, "--keys", keys)
        self.assertEqual(whole["timeline"], timeline["timeline"])
        self.assertIn("form one chain", whole["proof"]["text"])
        had = json.loads(self.lapse("audit", "who", "db/long", "--format", "json"))["access"]
        self.assertEqual([(one["grant"]["id"], one["grant"]["reason"]) for one in had], [(grant.id, "over")])

    def test_an_unknown_grant_has_no_timeline(self):
        self.lapse("evidence", "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z", code=3)

    def test_with_the_requester_role_only_own_timelines_are_readable(self):
        mine = self.cluster.request_active(resource="db/own/mine")
        other = self.cluster.grants(
            "dev2",
            "Request",
            subject=principal("dev2"),
            resource="db/own/other",
            actions=["read"],
            justification="dev2 alone knows",
            duration_ms=60000,
        ).grant
        self.lapse("revoke", mine.id, "--reason", "left", user="operator")
        timeline = self.document(mine, user="dev1")
        self.assertEqual(
            [entry["type"] for entry in timeline["timeline"]][:4],
            [f"EVENT_{word}" for word in ("REQUESTED", "APPROVED", "ACTIVATED", "REVOKED")],
        )
        self.assertTrue(timeline["complete"] and timeline["proof"]["verified"], timeline["checks"])
        with tempfile.TemporaryDirectory() as temporary:
            keys = pathlib.Path(temporary) / "keys.json"
            text = self.cluster.audit_keys()
            keys.write_text(text)
            self.document(mine, "--keys", keys, user="dev1")
            keys.write_text(re.sub(r'"node_id":"([123])"', lambda found: f'"node_id":"{int(found[1]) % 3 + 1}"', text))
            self.lapse("evidence", mine.id, "--keys", keys, user="dev1", code=11)
        self.lapse("evidence", other.id, user="dev1", code=3)
        found = self.lapse("audit", "query", "--output", "json", user="dev1")
        self.assertIn(mine.id, found)
        for word in (other.id, "dev2 alone knows"):
            self.assertNotIn(word, found)
        self.assertEqual(self.lapse("audit", "query", "--grant", other.id, user="dev1"), "")
        self.assertIn(mine.id, self.lapse("audit", "query", "--grant", mine.id, user="dev1"))
        self.lapse("audit", "query", "--follow", "--from-revision", "1", "--limit", "1", user="dev1", code=2)

    def test_a_child_has_its_receipts_when_its_parent_is_completed(self):
        with Point(self.cluster, "edge-9") as point:
            parent = self.cluster.request_active(resource="db/family/*")
            child = self.cluster.request_active(resource="db/family/x", parent=parent.id, subject=principal("dev2"))
            eventually("the point has the child grant", lambda: child.id in point.grants)
            self.lapse("drop", parent.id, user="dev1")
            eventually(
                "the child's evidence is complete",
                lambda: json.loads(self.lapse("evidence", child.id, "--format", "json", code=None))["complete"],
            )
        self.assertIn("edge-9", [receipt["point"] for receipt in self.document(child)["enforcement"]["receipts"]])
        own = self.document(child, user="dev2")
        self.assertTrue(own["complete"], f"the parent is dev1's: {own['checks']}")

    def test_evidence_of_a_bulk_revocation_lists_the_points_of_the_grant(self):
        for terms in (("--subject", principal("dev1")), ("--resource", "many/*")):
            grant = self.cluster.request_active(resource="many/x")
            self.lapse("revoke", *terms, "--reason", "key leaked", user="operator")
            for user in ("dev1", "auditor"):
                timeline = self.document(grant, user=user)
                self.assertEqual(timeline["enforcement"]["via"], "a bulk revocation")
                self.assertIn("points", timeline["enforcement"], "the key must be present even if the list is empty")


class Outage(unittest.TestCase):
    def test_access_ends_at_its_deadline_although_no_node_was_running(self):
        with Cluster(nodes=1) as cluster:
            grant = cluster.request_active(duration_ms=3000)
            cluster.nodes[0].kill()
            time.sleep(6)
            cluster.nodes[0].start()
            cluster.wait_ready()
            got = eventually(
                "the grant's end is recorded",
                lambda: (g := json.loads(cluster.output("dev1", "get", grant.id, "--output", "json"))["grant"])["state"]
                == "EXPIRED"
                and g,
            )
            self.assertEqual(got["ended_ms"], got["deadline_ms"])
            self.assertGreater(int(got["end_recorded_ms"]), int(got["ended_ms"]) + 1000)
            self.assertIn("end recorded", cluster.output("dev1", "get", grant.id))
            timeline = json.loads(cluster.lapse("auditor", "evidence", grant.id, "--format", "json").stdout)
            self.assertEqual(
                (timeline["end"]["time_ms"], timeline["end"]["recorded_ms"]),
                (int(got["ended_ms"]), int(got["end_recorded_ms"])),
            )
            report = json.loads(cluster.output("auditor", "report", "--format", "json"))
            self.assertLessEqual(report["durations"]["max_ms"], 3000)
