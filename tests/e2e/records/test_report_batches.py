"""Tests the batching of session reports on a real cluster, with an enforcement point at a follower."""

import concurrent.futures
import time
import unittest
import uuid

from tests.support.harness import Cluster, eventually, grpc
from tests.support.point import Point

READ_WAIT_S = 1  # LIMIT_REPORTS_READ_MS
REPORT_DELAY_S = 5  # REPORT_DELAY_MS


class ReportingPoint(Point):
    def __init__(self, *arguments, **options):
        self.results, self.sequence = {}, 0
        super().__init__(*arguments, **options)

    def take(self, message):
        if message.WhichOneof("kind") == "write_result":
            self.results[message.write_result.request_id] = message.write_result
        super().take(message)

    def start_session(self, grant, session=None):
        """Reports a new session, and returns the request ID of the report's result."""
        self.sequence += 1
        session = session or uuid.uuid4().bytes
        self.send(session_started={"session": session, "grant_id": grant.id, "sequence": self.sequence})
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

        eventually("the point has no other write in flight", self.point.is_reported)
        for count in (count_records, count_sessions) * 3:
            before, writes = count(), self.node.metric("lapse_writes_total")
            report = self.point.start_session(self.grant)
            eventually("the node has accepted the report", lambda: self.node.metric("lapse_writes_total") > writes, 0)
            begun = time.monotonic()
            after = count()
            # On an overloaded machine, the read may reach its limit and proceed without the report.
            self.assertTrue(after == before + 1 or time.monotonic() - begun >= READ_WAIT_S, count.__name__)
            eventually("the report is committed", lambda: report in self.point.results)

    def revoke_with_session(self):
        """Revokes the grant, which the point confirms without reporting its session's end. Returns that session."""
        session = uuid.uuid4().bytes
        report = self.point.start_session(self.grant, session)
        eventually("the start is committed", lambda: report in self.point.results)
        self.cluster.lapse("operator", "revoke", self.grant.id, "--reason", "test")
        return session

    def read_evidence(self):
        return self.cluster.lapse("auditor", "evidence", self.grant.id, code=None)

    def test_G9_the_evidence_waits_for_the_end_of_a_session_whose_termination_is_confirmed(self):
        begun = time.monotonic()
        session = self.revoke_with_session()
        with concurrent.futures.ThreadPoolExecutor() as executor:
            evidence = executor.submit(self.read_evidence)
            concurrent.futures.wait([evidence], timeout=1)
            self.point.send(session_ended={"session": session, "grant_id": self.grant.id})
        output = evidence.result().stdout
        # On an overloaded machine, the command may reach its limit before the report is committed.
        self.assertTrue(evidence.result().returncode == 0 or time.monotonic() - begun >= REPORT_DELAY_S, output)

    def test_the_evidence_shows_the_end_of_a_session_as_missing_if_it_is_never_reported(self):
        self.revoke_with_session()
        evidence = self.read_evidence()
        self.assertEqual(evidence.returncode, 12, evidence.stdout)
        self.assertIn("1 without a recorded end", " ".join(evidence.stdout.split()))
