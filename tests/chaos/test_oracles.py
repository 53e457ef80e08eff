"""Injects a violation for each check of oracles.py into a real deployment, and asserts that the check reports it."""

import dataclasses
import os
import signal
import subprocess
import unittest
from unittest import mock

import pytest

from tests.chaos import oracles
from tests.chaos.run import Aborted, Run
from tests.chaos.watcher import Watcher
from tests.chaos.workload import Visit
from tests.support import harness, sandbox
from tests.support.harness import eventually, messages

pytestmark = [pytest.mark.isolated(by=sandbox.create), pytest.mark.slow]


@pytest.fixture(scope="module", autouse=True)
def deployed():
    global run, deployment
    run = Run()
    deployment = run.deployment


def answering(visit, code, message=""):
    """Within the block, the simulated user's commands do nothing and return this exit code and message."""
    return mock.patch.object(visit, "lapse", return_value=subprocess.CompletedProcess([], code, "", message))


class Planted(unittest.TestCase):
    def setUp(self):
        run.begin_round()
        self.visit = Visit(run)

    def assert_reported(self, name, words):
        found = [str(violation) for violation in run.oracles.violations]
        self.assertTrue(any(line.startswith(f"{name}: ") and words in line for line in found), found)
        run.oracles.violations.clear()

    def plant(self, attempt):
        """Repeats `attempt` until there is a violation. On an overloaded machine a lease can expire, which closes the
        planted session."""

        def attempt_once():
            attempt()
            return run.oracles.violations

        eventually("the planted violation is reported", attempt_once)


class AtTheResource(Planted):
    def revoke_falsely(self, point, is_connected):
        visit = Visit(run)
        access = visit.connect(visit.grant(point)) if is_connected else visit.grant(point)
        with answering(visit, 0):
            visit.revoke(access)
        run.oracles.violations[:] = [
            violation for violation in run.oracles.violations if is_connected == ("still open" in violation.detail)
        ]

    def test_G5_a_session_that_is_open_after_a_success_is_reported(self):
        for point in deployment.points[1:]:
            with self.subTest(point.name):
                self.plant(lambda: self.revoke_falsely(point, is_connected=True))
                self.assert_reported(oracles.SAFETY, "is still open")

    def test_G5_a_session_that_is_admitted_after_a_success_is_reported(self):
        for point in deployment.points[1:]:
            with self.subTest(point.name):
                self.plant(lambda: self.revoke_falsely(point, is_connected=False))
                self.assert_reported(oracles.SAFETY, "was admitted afterwards")

    def test_G5_a_session_that_is_open_after_a_failure_has_changed_to_success_is_reported(self):
        point = deployment.local_proxy
        access = self.visit.connect(self.visit.grant(point))
        with run.operations.recreate_container(point):
            self.visit.revoke(access)
            self.visit.check_outcomes()
            self.assertEqual(run.oracles.violations, [])
            # On an overloaded machine, the proxy may have terminated the session after its lease expired.
            is_open = access.is_open()
            with answering(self.visit, 0), mock.patch.object(access, "attempt", return_value=not is_open):
                self.visit.check_outcomes()
        self.assert_reported(oracles.SAFETY, "has changed to success")

    def test_G3_a_session_that_is_admitted_after_the_deadline_is_reported(self):
        access = self.visit.grant(deployment.agents[0])
        access.expired_by = run.timeline.now()
        self.plant(lambda: self.visit.expire(access))
        self.assert_reported(oracles.DEADLINE, "after its deadline")

    def test_G11_a_session_of_a_bystander_that_is_terminated_is_reported(self):
        for point in deployment.points[1:4]:
            with self.subTest(point.kind):
                access = self.visit.connect(self.visit.grant(point))
                self.visit.revoke(access)
                self.plant(lambda: run.oracles.check_bystander(access))
                self.assert_reported(oracles.AVAILABILITY, "was terminated")

    def test_G11_a_request_of_a_bystander_that_is_denied_is_reported(self):
        point = deployment.agents[0]
        access = self.visit.connect(self.visit.grant(point))
        self.visit.revoke(access)
        with mock.patch.object(access, "is_open", return_value=True):
            self.plant(lambda: run.oracles.check_bystander(access))
        self.assert_reported(oracles.AVAILABILITY, "was denied")

    def test_an_exposure_that_is_not_resolved_is_reported(self):
        point = deployment.agents[0]
        access = self.visit.connect(self.visit.grant(point))
        with run.faults.kill(point):
            self.visit.revoke(access)
            with mock.patch.object(harness, "WAIT_TIMEOUT_S", 1):
                run.wait_resolved()
        self.assert_reported(oracles.RECOVERY, "EXPOSURE_ABSENT")

    def test_a_point_that_does_not_recover_is_reported(self):
        point = deployment.agents[1]
        access = self.visit.grant(point)
        with run.faults.kill(point), mock.patch.object(harness, "WAIT_TIMEOUT_S", 1), self.assertRaises(Aborted):
            run.join([run.spawn(self.visit.connect, access)])
        self.assert_reported(oracles.RECOVERY, "timed out after 1 s")

    def test_a_crash_is_reported(self):
        point = deployment.agents[1]
        os.kill(point.process.pid, signal.SIGUSR1)
        point.process.wait()
        with self.assertRaises(Aborted):
            run.join([])
        self.assert_reported(oracles.CRASH, "without being stopped")
        run.faults.terminate(point, signal.SIGTERM)
        point.start()
        self.assert_reported(oracles.CRASH, "after SIGTERM")


class InTheHistory(Planted):
    def check_history(self, falsify_events=lambda events: events):
        export_events = run.export_events
        with mock.patch.object(run, "export_events", lambda: falsify_events(export_events())):
            run.check_history()

    def export_outcome(self, command):
        """Returns the audit log as soon as it lists the exposures that made the command unsuccessful."""

        def attempt():
            events = run.export_events()
            barriers = [int(event["barrier"]["id"]) for event in events if "exposures" in event]
            return command.barrier in barriers and events

        return eventually("the audit log has the outcome", attempt)

    def test_G1_an_acknowledged_write_that_is_lost_is_reported(self):
        access = self.visit.grant(deployment.agents[0])
        self.visit.lock()
        self.check_history(lambda events: [event for event in events if event["type"] != "EVENT_APPROVED"])
        self.assert_reported(oracles.DURABILITY, access.grant)

    def test_a_failure_without_an_exposure_is_reported(self):
        access = self.visit.grant(deployment.agents[0])
        with answering(self.visit, 5, "FAILED: web1: see `lapse barrier 1`"):
            self.visit.revoke(access)
        self.check_history()
        self.assert_reported(oracles.PRECISION, "no exposure matched")

    def test_a_failure_because_of_an_unrelated_exposure_is_reported(self):
        point, other_visit = deployment.agents[0], Visit(run)
        run.wait_recovered(point)
        elsewhere, other = self.visit.grant(deployment.agents[1]), other_visit.grant(point)
        with run.faults.kill(point):
            command = other_visit.revoke(other)
        events = self.export_outcome(command)
        run.oracles.check_precision([command], events)
        self.assertEqual(run.oracles.violations, [])
        run.oracles.check_precision([dataclasses.replace(command, unenforced=[elsewhere])], events)
        self.assert_reported(oracles.PRECISION, "unrelated exposure")
        with_session = [
            {**event, "exposure": {**event["exposure"], "session": {"id": "never opened"}}}
            if "exposure" in event
            else event
            for event in events
        ]
        run.oracles.check_precision([command], with_session)
        self.assert_reported(oracles.PRECISION, "never opened")

    def test_a_failure_because_of_a_widened_exposure_that_cannot_concern_the_user_is_reported(self):
        point = deployment.nodejs
        run.wait_recovered(point)
        elsewhere, exposed = self.visit.grant(deployment.agents[1]), self.visit.grant(point)
        with run.operations.replace_pod(signal.SIGKILL, point):
            command = self.visit.revoke(exposed)
        later = self.visit.grant(point)
        eventually("the audit log has the later grant", lambda: later.grant in str(run.export_events()))
        events = [
            {**event, "exposure": {**event["exposure"], "widened": True, "grants": []}}
            if "exposure" in event
            else event
            for event in self.export_outcome(command)
        ]
        run.oracles.check_precision([command], events)
        self.assertEqual(run.oracles.violations, [])
        for unenforced in [elsewhere], [later], []:
            run.oracles.check_precision([dataclasses.replace(command, unenforced=unenforced)], events)
            self.assert_reported(oracles.PRECISION, "unrelated exposure")

    def test_a_failure_because_of_an_unrelated_check_only_point_is_reported(self):
        point = deployment.check_only
        elsewhere, access = self.visit.grant(deployment.agents[1]), self.visit.connect(self.visit.grant(point))
        with run.operations.replace_pod(signal.SIGKILL, point):
            command = self.visit.revoke(access)
        events = self.export_outcome(command)
        run.oracles.check_precision([command], events)
        self.assertEqual(run.oracles.violations, [])
        run.oracles.check_precision([dataclasses.replace(command, accesses=[elsewhere])], events)
        self.assert_reported(oracles.PRECISION, "EXPOSURE_CHECK_ONLY")

    def test_an_attestation_for_a_container_that_has_a_successor_is_reported(self):
        point = deployment.container_gateway
        access = self.visit.connect(self.visit.grant(point))
        with run.operations.recreate_container(point):
            self.visit.revoke(access)
            self.attest(f"{point.name}-{point.program.number}")
        self.check_history()
        self.assert_reported(oracles.ATTESTATION, "without evidence")

    def test_a_deploy_that_leaves_an_exposure_is_reported(self):
        point = deployment.nodejs
        point_id = f"{point.name}-{point.program.number}"
        access = self.visit.connect(self.visit.grant(point))
        with run.operations.replace_pod(signal.SIGKILL, point):
            self.visit.revoke(access)
            self.attest(point_id)
        events = eventually(
            "the audit log has the attestation",
            lambda: f"{point_id} deleted" in str(found := run.export_events()) and found,
        )
        events = [event for event in events if point_id in str(event)]
        run.oracles.check_attestations({point_id: None}, events)
        self.assertEqual(run.oracles.violations, [])
        deregistered = [
            {**event, "point": {**event["point"], "ended": "LEFT"}} if event["type"] == "EVENT_POINT_ENDED" else event
            for event in events
        ]
        run.oracles.check_attestations({point_id: 0}, deregistered)
        self.assert_reported(oracles.ATTESTATION, "a deploy has left an exposure")

    def attest(self, point_id):
        for exposure in eventually(f"{point_id} has an exposure", lambda: deployment.cluster.exposures(point_id)):
            command = "exposures", "resolve", exposure.id, "--container-gone", "--reason", f"{point_id} deleted"
            deployment.cluster.lapse("operator", *command)

    def test_G2_a_node_with_another_digest_is_reported(self):
        self.visit.grant(deployment.agents[0])
        statuses = eventually("all nodes reach the same revision", run.read_statuses)
        statuses[2].digest = statuses[2].digest[::-1]
        with mock.patch.object(run, "read_statuses", return_value=statuses):
            self.check_history()
        self.assert_reported(oracles.ONE_HISTORY, "differ")

    def test_G7_a_watched_event_that_is_not_in_the_audit_log_is_reported(self):
        self.visit.grant(deployment.agents[0])
        self.check_history(
            lambda events: [{**event, "type": event["type"].replace("APPROVED", "DENIED")} for event in events]
        )
        self.assert_reported(oracles.WATCH, "in the audit log")

    def test_G7_a_gap_in_the_watch_is_reported(self):
        response = messages("grants").WatchResponse
        for after_gap in (response(event={"revision": 3}), response(progress={"revision": 2})):
            watcher = Watcher(deployment.cluster, run.oracles)
            watcher.receive(response(event={"revision": 1}))
            watcher.receive(after_gap)
            self.assert_reported(oracles.WATCH, "instead of")

    def test_a_session_whose_start_or_end_is_not_in_the_audit_log_is_reported(self):
        run.wait_recovered(deployment.proxy)
        access, events = run.accesses[-1], run.export_events()
        for event_type, words in (
            ("EVENT_SESSION_STARTED", "lacks the start"),
            ("EVENT_SESSION_ENDED", "lacks the end"),
        ):
            run.oracles.check_audit([access], [event for event in events if event["type"] != event_type])
            self.assert_reported(oracles.AUDIT, words)

    def test_a_run_that_did_not_reach_its_coverage_is_reported(self):
        for words in "no revocations with an open session: gateway", "no operations with an open session: switchover":
            run.oracles.check_coverage(deployment.points, run.operations.list_all())
            self.assert_reported(oracles.COVERAGE, words)
