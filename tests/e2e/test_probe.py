#!/usr/bin/python3
"""`lapse probe` at a web server: each fault that is planted here it finds in its first round, and names it; and it sees none where there is none."""

import http.server
import json
import os
import signal
import threading
import time
import unittest

from harness import Cluster, assert_conventional, eventually, rounds
from point import Point
from prober import FAULT, NOT_KNOWN, RIGHT, Prober, Web
from proxies import fetch

HISTOGRAM = 'lapse_probe_enforcement_seconds_count{{target="reports",cause="{}"}} '


class WebPoint(Point):
    """An enforcement point with a web server of its own, which confirms each end."""

    def __init__(self, *args, **kwargs):
        self.seen_grants = set()
        super().__init__(*args, **kwargs)

    def take(self, message):
        super().take(message)
        self.seen_grants |= set(self.grants)

    def lets_in(self):
        return bool(self.grants)

    def answer(self):
        return (200, "ALLOWS") if self.lets_in() else (403, "NO_GRANT")

    def __enter__(self):
        point = super().__enter__()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                status, reason = point.answer()
                self.send_response(status)
                self.send_header("X-Lapse-Reason", reason)
                self.end_headers()

            def log_message(self, *_):
                pass
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()
        return point

    def __exit__(self, *how):
        self.server.shutdown()
        self.server.server_close()
        super().__exit__(*how)


class LyingPoint(WebPoint):
    """Lets in for good whom it has let in once."""

    def lets_in(self):
        return bool(self.seen_grants)


class SlowPoint(WebPoint):
    """Two servers behind one address: one refuses after the end, the other one lets in, but not before the prober has given up."""

    n_after_end = 0

    def lets_in(self):
        self.n_after_end += bool(self.seen_grants) and not self.grants
        if self.n_after_end % 2 == 0:
            return bool(self.grants)
        time.sleep(1)
        return True


class BusyPoint(LyingPoint):
    """Behind it is an application that has had enough of the prober: its answer passes through nginx like a page."""

    def answer(self):
        return super().answer() if self.grants or not self.seen_grants else (403, "ALLOWS")


class ProbeTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster())
        cls.web = Web(cls.cluster.dir, ",".join(node.endpoint for node in cls.cluster.nodes), cls.cluster.pki.files("proxy1"), cls.addClassCleanup)

    def finds(self, code, *words, **doors):
        found, said = Prober(self.cluster, doors).once()
        self.assertEqual(found, code, said)
        for word in words:
            self.assertIn(word, said)

    def test_all_is_right(self):
        self.finds(RIGHT, "reports: OK", reports=self.web.door())

    def test_a_refusal_by_the_application_is_none_of_lapse(self):
        with BusyPoint(self.cluster, "busy", ["busy/*"]) as point:
            door = {"kind": "http", "resource": "busy/probe", "action": "read", "url": f"http://127.0.0.1:{point.server.server_port}/"}
            self.finds(NOT_KNOWN, "access failed, but the error is not a denial by Lapse: HTTP 403", busy=door)

    def test_a_round_that_is_broken_off_says_nothing_about_its_door(self):
        prober = Prober(self.cluster, {"stopped": self.web.door(**{"access-ms": 60000})}, "stopped").start()
        self.addCleanup(prober.stop)
        eventually("the second round waits for the deadline", lambda: prober.metric("lapse_probe_rounds_total", "stopped"))
        self.assertEqual(prober.stop(), 0)
        records = self.cluster.said("auditor", "audit", "query", "--output", "json", "--type", "PROBE_RESULT").splitlines()
        told, = [door for door in (json.loads(record)["record"]["readable"]["probe"] for record in records) if door["target"] == "stopped"]
        self.assertGreater(told["rounds"], 0)
        self.assertNotIn("unknown", told)

    def test_doors_of_one_resource_take_turns_and_none_is_left_out(self):
        doors = {name: self.web.door() for name in ("front", "back", "side")}
        prober = Prober(self.cluster, doors, "turns").start()
        self.addCleanup(prober.stop)

        def count():
            return [prober.metric("lapse_probe_rounds_total", door) for door in doors]
        eventually("they have had some rounds", lambda: sum(count()) >= 6)
        self.assertGreater(min(count()), 0)

    def test_long_pauses_between_knocks_outlast_no_grant(self):
        self.finds(RIGHT, "reports: OK", reports=self.web.door(**{"pause-ms": 60000}))

    def test_two_in_a_row_are_both_in_the_audit_log(self):
        """A grant that isn't reported looks as if somebody else had the prober's certificate."""
        for _ in range(2):
            self.finds(RIGHT, "twice: OK", twice=self.web.door())
        records = self.cluster.said("auditor", "audit", "query", "--type", "PROBE_RESULT").splitlines()
        self.assertEqual(len([record for record in records if record.endswith("twice")]), 2, records)

    def test_a_cache_in_front_of_nginx_is_found(self):
        self.finds(FAULT, "cached: FAULT: the target allowed access after revocation or expiry", cached=self.web.door(self.web.cache_port))

    def test_a_new_fault_is_counted_and_in_the_audit_log_at_once(self):
        prober = Prober(self.cluster, {"daily": self.web.door(url=f"http://127.0.0.1:{self.web.cache_port}/reports/daily", resource="web/reports/daily")}, "daily").start()
        self.addCleanup(prober.stop)

        def recorded():
            records = self.cluster.said("auditor", "audit", "query", "--output", "json").splitlines()
            return any("daily" in record and "allowed access after revocation or expiry" in record for record in records)
        eventually("the cluster has its words", recorded)
        self.assertGreater(prober.metric("lapse_probe_violations_total", "daily"), 0)
        self.assertIn("probe failed: the target does not enforce access correctly", [line["message"] for line in prober.lines("error")])

    def test_a_way_past_nginx_is_found(self):
        way = {"bypass.application": f"http://127.0.0.1:{self.web.application.server_port}/reports/probe"}
        self.finds(FAULT, "reports: FAULT: application is accessible without a grant", reports=self.web.door(**way))

    def test_a_point_that_confirms_and_goes_on_is_found(self):
        with LyingPoint(self.cluster, "liar", ["api/*"]) as point:
            door = {"kind": "http", "resource": "api/probe", "action": "read", "url": f"http://127.0.0.1:{point.server.server_port}/"}
            self.finds(FAULT, "api: FAULT: the target allowed access after revocation or expiry", api=door)

    def test_who_gets_no_answer_after_the_end_may_have_been_let_in(self):
        with SlowPoint(self.cluster, "slow", ["slow/*"]) as point:
            door = {"kind": "http", "resource": "slow/probe", "action": "read", "url": f"http://127.0.0.1:{point.server.server_port}/", "timeout-ms": 500}
            self.finds(NOT_KNOWN, "access failed, but the error is not a denial by Lapse: Timeout was reached", slow=door)

    def test_another_grant_of_the_prober_is_no_alarm(self):
        """`--once` in a pipeline, with the certificate of the prober that runs all day."""
        daily, pipeline = (Prober(self.cluster, {"reports": self.web.door()}, name) for name in ("all-day", "pipeline"))
        daily.start()
        self.addCleanup(daily.stop)
        for _ in range(rounds(3, 8)):
            code, said = pipeline.once()
            self.assertNotEqual(code, FAULT, said)
        self.assertEqual(daily.lines("error"), [])

    def test_what_is_down_is_not_known_and_no_alarm(self):
        self.finds(NOT_KNOWN, "is not accessible with a grant: HTTP 404", gone=self.web.door(url=f"http://127.0.0.1:{self.web.agent_port}/nothing"))
        self.finds(NOT_KNOWN, "no rule of any policy", writes=self.web.door(action="write"))

    def test_what_a_killed_prober_has_left_alarms_nobody_and_the_next_one_ends_it(self):
        for sig in signal.SIGKILL, signal.SIGTERM:
            prober = Prober(self.cluster, {"reports": self.web.door()}).start()
            mine = lambda: self.cluster.said("operator", "list", "--subject", "user:probe", "--state", "ACTIVE", "--output", "id").split()
            eventually("it is inside", mine)
            prober.stop(sig)
            if sig == signal.SIGTERM:
                self.assertEqual(mine(), [])
            self.finds(RIGHT, reports=self.web.door())

    def test_no_alarm_while_nodes_are_killed(self):
        """Many rounds without a pause; with LAPSE_LONG=1 two thousand, or as many as LAPSE_PROBE_ROUNDS says."""
        doors = {"reports": self.web.door()}
        for n in range(rounds(0, 60)):
            url = f"http://127.0.0.1:{self.web.port}/reports/{n}"
            doors[f"reports-{n}"] = self.web.door(url=url, resource=f"web/reports/{n}", **{"pause-ms": 100})
        prober = Prober(self.cluster, doors).start()
        self.addCleanup(prober.stop)
        prober.raises_no_alarm(self, rounds(12, int(os.environ.get("LAPSE_PROBE_ROUNDS", 2000))))
        page = fetch(prober.metrics_port, "/metrics")[2]
        for end in "revocation", "deadline":
            self.assertRegex(page, HISTOGRAM.format(end).replace("{", r"\{") + "[1-9]")
        self.assertEqual(prober.stop(), 0)
        self.assertIn("PROBE_RESULT", self.cluster.said("auditor", "audit", "query", "--output", "json"))
        assert_conventional(self, page)


if __name__ == "__main__":
    unittest.main(verbosity=2)
