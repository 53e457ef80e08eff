"""Tests `lapse sessions` with real guards: listing sessions with their users, enforcement points and grants, and
terminating one session."""

import concurrent.futures
import itertools
import json
import unittest

from tests.support.harness import Cluster, eventually, principal
from tests.support.probe import Probe, cli


class Sessions(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        cls.background = cls.enterClassContext(concurrent.futures.ThreadPoolExecutor(2))
        # Long enough that a session whose termination the test delays does not become an exposure.
        slow = {"session_end_ms": 10000, "lease_ms": 15000}
        cls.first = Probe(cls.cluster, "edge-1", **slow).wait_deciding()
        cls.addClassCleanup(cls.first.kill)
        cls.second = Probe(cls.cluster, "edge-2", nodes=cls.cluster.nodes[1:], **slow).wait_deciding()
        cls.addClassCleanup(cls.second.kill)

    def tearDown(self):
        self.first.ask("release")
        self.second.ask("release")
        eventually(
            "all sessions are closed",
            lambda: "No registered enforcement point reports a session" in self.lapse("operator", "sessions"),
        )

    def lapse(self, user, *words):
        done = cli(self.cluster, user, *words)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def listed(self, user, *flags):
        return [json.loads(line) for line in self.lapse(user, "sessions", *flags, "--output", "json").splitlines()]

    def begin(self, probe, grant, description="psql"):
        """Starts a session and waits until it is listed. Returns its ID in `lapse sessions` and its number at the
        probe."""
        before = set(self.cluster.session_ids("operator"))
        eventually("the guard has the grant", lambda: probe.check(grant)["permit"])
        number = probe.session(grant, description)
        self.assertGreater(number, 0)
        new = eventually("the session is listed", lambda: set(self.cluster.session_ids("operator")) - before)
        return new.pop(), number

    def leave(self, probe, number):
        probe.process.stdin.write(f"end {number}\n")

    def test_sessions_are_listed_with_their_user_point_and_grant(self):
        mine = self.cluster.request_active(resource="db/prod/orders")
        other = self.cluster.request_active(resource="db/test/stock", subject=principal("dev2"))
        session, number = self.begin(self.first, mine, "psql@192.0.2.7")
        _, second = self.begin(self.second, other)
        self.assertRegex(
            self.lapse("operator", "sessions"),
            rf"(?m)^{session} +{principal('dev1')} +db/prod/orders +edge-1 +.* {mine.id} +psql@192.0.2.7 *$",
        )
        for flags, grants in (
            ([], [mine.id, other.id]),
            (["--subject", principal("dev2")], [other.id]),
            (["--resource", "db/prod/*"], [mine.id]),
            (["--point", "edge-2"], [other.id]),
            (["--point", "edge-2", "--resource", "db/prod/*"], []),
        ):
            self.assertEqual(sorted(one["grant_id"] for one in self.listed("auditor", *flags)), sorted(grants), flags)
        self.assertEqual(
            [one["grant_id"] for one in self.listed("dev2")], [other.id], "a requester must see only their own sessions"
        )
        self.leave(self.first, number)
        self.leave(self.second, second)

    def test_one_session_is_terminated_and_its_grant_stays_active(self):
        grant = self.cluster.request_active(resource="db/prod/one")
        session, number = self.begin(self.first, grant)
        other, second = self.begin(self.first, grant)
        self.first.ask("hold")
        ending = self.background.submit(
            cli, self.cluster, "operator", "sessions", "terminate", session, "--reason", "a restart at noon"
        )
        notice = self.first.wait_for("end_session", number=number)
        self.assertEqual(
            (notice["reason"], notice["detail"], notice["grant"]), ("ENDED", "a restart at noon", grant.id)
        )
        self.assertIn(session, self.lapse("operator", "sessions"))
        self.assertFalse(ending.done(), "the command returned while the session was open")
        self.first.ask("release")
        done = ending.result()
        self.assertEqual(done.returncode, 0, done.stderr)
        listed = self.lapse("operator", "sessions")
        self.assertNotIn(session, listed)
        self.assertIn(other, listed)
        self.assertEqual(self.first.received("end_session", number=second), [])
        self.assertTrue(self.first.check(grant)["permit"])
        again = cli(self.cluster, "operator", "sessions", "terminate", session)
        self.assertEqual(again.returncode, 3, again.stderr)
        self.assertIn("no such session is open", again.stderr)
        self.assertIn(
            "requested the termination of a session at edge-1",
            cli(self.cluster, "operator", "evidence", grant.id).stdout,
        )
        self.lapse("dev1", "sessions", "terminate", other)
        self.first.wait_for("end_session", number=second)

    def test_no_unauthorised_user_terminates_sessions_and_a_timeout_is_not_success(self):
        grant = self.cluster.request_active(resource="db/prod/silence")
        session, number = self.begin(self.second, grant)
        refused = cli(self.cluster, "dev2", "sessions", "terminate", session)
        self.assertEqual(refused.returncode, 2, refused.stderr)
        self.second.ask("hold")

        def answer():
            late = cli(self.cluster, "operator", "sessions", "terminate", session, "--timeout", "3s")
            self.assertEqual(late.returncode, 4, late.stderr)
            return "no response within" not in late.stderr and late.stderr

        self.assertIn("PENDING: edge-2", eventually("the node answers before the command's own deadline", answer))
        self.assertIn(session, self.lapse("operator", "sessions"))

    def test_on_a_dead_point_termination_reports_whether_the_session_may_still_be_open(self):
        grant = self.cluster.request_active(resource="db/prod/dies")
        ends = {"always": 0, "sessions": 7}
        probes = [
            Probe(self.cluster, f"dies-{kind}", ends=kind, lease_ms=1000, session_end_ms=2000).wait_deciding()
            for kind in ends
        ]
        calls = []
        for probe in probes:
            session, number = self.begin(probe, grant)
            probe.ask("hold")
            calls.append(
                self.background.submit(
                    cli, self.cluster, "operator", "sessions", "terminate", session, "--timeout", "60s"
                )
            )
            probe.wait_for("end_session", number=number)
            probe.kill()
            probe.start().wait_deciding()  # The new instance replaces the killed one.
        self.assertEqual(
            [call.result().returncode for call in calls], list(ends.values()), [call.result().stderr for call in calls]
        )
        self.assertIn("NOT ENDED: dies-sessions is no longer registered", calls[1].result().stderr)
        for probe in probes:
            probe.quit()

    def test_pages_show_each_session_once(self):
        grant = self.cluster.request_active(resource="db/prod/pages")
        numbers = [self.begin(self.first, grant)[1] for _ in range(5)]
        seen, token = [], ""
        for node in itertools.cycle(self.cluster.nodes):
            page = self.cluster.call(
                "auditor",
                "Enforcement",
                "ListSessions",
                node,
                page_size=2,
                page_token=token,
                filter={"resource": "db/prod/pages"},
            )
            self.assertLessEqual(len(page.sessions), 2)
            seen += [session.id for session in page.sessions]
            token = page.next_page_token
            if not token:
                break
        self.assertEqual((len(seen), len(set(seen))), (5, 5))
        for number in numbers:
            self.leave(self.first, number)
