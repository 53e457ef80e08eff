"""Tests the batching of session reports on a real cluster, with an enforcement point at a follower."""

import time
import unittest
import uuid

from tests.support.harness import Cluster, eventually, grpc
from tests.support.point import Point

READ_WAIT_S = 1  # LIMIT_REPORTS_READ_MS


class ReportingPoint(Point):
    def __init__(self, *arguments, **options):
        self.results, self.sequence = {}, 0
        super().__init__(*arguments, **options)

    def take(self, message):
        if message.WhichOneof("kind") == "write_result":
            self.results[message.write_result.request_id] = message.write_result
        super().take(message)

    def start_session(self, grant):
        """Reports a new session, and returns the request ID of the report's result."""
        self.sequence += 1
        started = self.m.SessionStarted(session=uuid.uuid4().bytes, grant_id=grant.id, sequence=self.sequence)
        self.send(session_started=started)
        return f"session report {self.sequence}"


class ReportBatches(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster())

    def setUp(self):
        self.node = self.cluster.followers()[0]
        self.point = self.enterContext(ReportingPoint(self.cluster, f"edge-{uuid.uuid4().hex[:8]}", node=self.node))
        self.grant = self.cluster.request_active()

    def test_an_invalid_report_fails_alone_with_its_reason(self):
        foreign = self.cluster.request_active(resource="web/shop")
        reports = [self.point.start_session(foreign if i == 40 else self.grant) for i in range(100)]
        eventually("all reports have a result", lambda: all(report in self.point.results for report in reports))
        failed = {report: self.point.results[report] for report in reports if self.point.results[report].code != 0}
        self.assertEqual(list(failed), [reports[40]], failed)
        self.assertEqual(failed[reports[40]].code, grpc.StatusCode.PERMISSION_DENIED.value[0])
        self.assertIn("scope", failed[reports[40]].message)
        eventually("the node has logged a batch", lambda: "wrote a batch of reports" in self.node.log())

    def test_G9_a_read_includes_a_report_that_waits_for_an_entry(self):
        def count_records():
            query = {"filter": {"grant_id": self.grant.id}}
            return len(self.cluster.call("auditor", "Audit", "Query", self.node, **query).records)

        def count_sessions():
            query = {"point": self.point.name}
            return len(self.cluster.call("auditor", "Enforcement", "ListSessions", self.node, **query).sessions)

        for count in (count_records, count_sessions) * 3:
            before, writes = count(), self.node.metric("lapse_writes_total")
            report = self.point.start_session(self.grant)
            eventually("the node has accepted the report", lambda: self.node.metric("lapse_writes_total") > writes, 0)
            begun = time.monotonic()
            after = count()
            # On an overloaded machine, the read may reach its limit and proceed without the report.
            self.assertTrue(after == before + 1 or time.monotonic() - begun >= READ_WAIT_S, count.__name__)
            eventually("the report is committed", lambda: report in self.point.results)
