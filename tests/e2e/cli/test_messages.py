"""Tests the CLI's messages: reasons are accurate, printed times are accepted as input, and user input cannot hide or
reorder output."""

import json
import os
import re
import signal
import subprocess
import time
import unittest

import pytest

from tests.support.harness import LAPSE, LAPSED, ROOT, Cluster, eventually, principal, run
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer

ME = principal("dev1")


def follow(cluster, said, user="dev1"):
    """Runs the command at the end of a message in a shell. Only the placeholder WHY is replaced."""
    command = re.search(r": lapse ([^\n]*)\n$", said)
    assert command, said
    return run(
        "bash", "-c", f"{LAPSE} " + command[1].replace("WHY", "'a slow query'"), env=cluster.environment(user)
    ).stdout


class Messages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(nodes=1)
        cls.cluster.__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)

    def lapse(self, user, *args, code=0, **kwargs):
        done = self.cluster.lapse(user, *args, code=code, **kwargs)
        return done.stdout if code == 0 else done.stdout + done.stderr

    def ask(self, resource, *flags, code=0, why="slow query", action="read"):
        return self.lapse(
            "dev1",
            "request",
            "--resource",
            resource,
            "--action",
            action,
            "--reason",
            why,
            "--output",
            "id",
            *(flags or ("--duration", "10m")),
            code=code,
        ).strip()

    def active(self, resource, **kwargs):
        grant = self.ask(resource, **kwargs)
        self.lapse("oncall", "approve", grant)
        return grant

    def test_a_check_names_the_grant_that_has_just_ended(self):
        self.active("web/other")
        lost = self.active("db/lost")
        self.lapse("operator", "revoke", lost, "--reason", "laptop lost")
        output = self.lapse("dev1", "check", ME, "db/lost", "read", code=2)
        self.assertRegex(output, f"no: grant {lost} was revoked by user:operator at .*: laptop lost")

    def test_revoke_prints_its_outcome_first_and_no_zero_count(self):
        grant = self.active("first/db")
        with Point(self.cluster, "first", ["first/*"], lease_ms=60000) as point:
            eventually("the point has the grant", lambda: grant in point.grants)
            output = self.lapse("operator", "revoke", grant, "--reason", "laptop lost")
        self.assertRegex(output, rf"^revocation \d+  ENFORCED\n  grant +{grant}\n.*\n  points +1: 1 enforced\n")
        self.assertRegex(output, "  resource +first/db\n  actions +read\n  reason +laptop lost\n")
        output = self.lapse("operator", "revoke", self.active("second/db"))
        self.assertRegex(output, r"^revocation \d+  ENFORCED\n(.*\n)*  points +none is registered for this access\n")

    def test_requester_and_approver_are_warned_if_no_point_covers_the_resource(self):
        def request(resource, *flags):
            terms = "--action", "read", "--duration", "10m", "--reason", "a slow query", "--output", "id"
            done = self.cluster.lapse("dev1", "request", "--resource", resource, *terms, *flags)
            return done.stdout.strip(), done.stderr

        def is_uncovered(user, grant):
            return self.cluster.grants(user, "FindOffer", grant_id=grant).uncovered

        warning = "lapse: warning: no enforcement point covers site/wik, so the grant might have no effect."
        with Point(self.cluster, "wiki", ["site/wiki"], lease_ms=60000):
            for flags in [], ["--yes"], ["--request-id", "wik"], ["--subject", "user:visitor"]:
                mistyped, printed = request("site/wik", *flags)
                self.assertIn(warning, printed)
            self.assertIn(warning, self.cluster.lapse("oncall", "get", mistyped).stderr)
            self.assertEqual([is_uncovered(user, mistyped) for user in ("oncall", "dev2")], [True, False])
            covered, printed = request("site/wiki")
            self.assertEqual(printed + self.cluster.lapse("oncall", "get", covered).stderr, "")

    def test_a_mistyped_resource_gets_a_suggestion(self):
        self.active("db/prod/customers")
        output = self.lapse("dev1", "check", ME, "db/prod/custmers", "read", code=2)
        self.assertIn("no grant for this resource; did you mean db/prod/customers?", output)

    def test_the_command_that_a_refusal_suggests_leads_to_access(self):
        self.active("help/action", action="write")
        self.lapse("dev1", "drop", self.active("help/ended"))
        for resource, command, words in (
            ("help/new", ["check", ME], "no grant for this resource"),
            ("help/action", ["check", ME], "for other actions"),
            ("help/ended", ["why"], "was released by user:dev1"),
        ):
            output = self.cluster.lapse("dev1", *command, resource, "read", code=None).stdout
            self.assertIn(words, output)
            self.assertNotRegex(output, "[A-Z]_[A-Z]")
            verdict = re.match(r"(.+\n)+", output)[0]  # `lapse why` lists the refusals after an empty line.
            self.lapse("oncall", "approve", re.search(r"\b[0-9A-Z]{26}\b", follow(self.cluster, verdict))[0])
            self.lapse("dev1", "check", ME, resource, "read")

    def test_where_no_request_helps_the_suggested_command_shows_the_cause(self):
        waiting = self.ask("help/waits")
        self.assertIn("waits for", follow(self.cluster, self.lapse("dev1", "check", ME, "help/waits", "read", code=2)))
        self.assertIn("PENDING", follow(self.cluster, self.lapse("dev1", "token", waiting, code=10)))
        self.assertRegex(follow(self.cluster, self.lapse("dev1", "approve", waiting, code=2)), "roles +requester")
        self.lapse("oncall", "approve", self.ask("help/bound", "--duration", "10m", "--bind-network", "10.1.0.0/16"))
        self.assertIn(
            "10.1.0.0/16", follow(self.cluster, self.lapse("dev1", "check", ME, "help/bound", "read", code=2))
        )
        self.lapse("operator", "lock", "resource", "help/bound", "--reason", "being moved")
        self.assertIn(
            "being moved",
            follow(self.cluster, self.lapse("dev1", "check", ME, "help/bound", "read", code=2), "operator"),
        )
        self.lapse("operator", "unlock", "resource:help/bound")
        self.assertEqual(
            self.cluster.lapse("dev1", "approve", waiting, "--output", "json", code=2).stderr.count("\n"),
            1,
            "JSON mode must print no suggestion",
        )

    def test_lapsed_has_the_commands_and_flags_that_messages_suggest(self):
        helps = {}
        lines = run(ROOT / "tests/repository/suggested_commands.py", "lapsed").stdout.splitlines()
        self.assertGreater(len(lines), 20)
        for line in lines:
            _, kind, *words = line.split("\t")
            command = words[:1] if re.match("[a-z]", words[0]) else []
            if kind != "prose" and words != ["ends"]:  # "lapsed ends" is a log line, not a command.
                if str(command) not in helps:
                    helps[str(command)] = run(LAPSED, *command, "--help").stdout
                for flag in (word for word in words if word.startswith("--") and word != "--help"):
                    self.assertRegex(helps[str(command)], re.escape(flag) + r"(?![a-z-])", line)

    def test_values_that_are_too_long_are_named_with_their_limit(self):
        self.assertIn(
            "justification has 1025 bytes; shorten it to at most 1024", self.ask("db/x", why="x" * 1025, code=1)
        )
        long = ["--action", ",".join(f"a{i}" for i in range(20)), "--duration", "10m"]
        self.assertIn("actions has 21 elements; the limit is 16", self.ask("db/x", *long, code=1))
        self.assertIn(
            "reason has 600 bytes",
            self.lapse("operator", "lock", "subject", "user:dev2", "--reason", "x" * 600, code=1),
        )

    def test_blank_reasons_are_rejected(self):
        for blank in "   ", "\u00a0\u2003", "\u200b\u200b":
            self.assertIn("justification contains only whitespace", self.ask("db/x", why=blank, code=1))
            self.assertIn(
                "reason contains only whitespace",
                self.lapse("operator", "lock", "subject", "user:dev2", "--reason", blank, code=1),
            )

    def test_a_request_that_could_never_be_approved_is_refused(self):
        output = self.lapse(
            "dev1",
            "request",
            "--subject",
            principal("oncall"),
            "--resource",
            "db/x",
            "--action",
            "read",
            "--duration",
            "10m",
            "--reason",
            "for them",
            code=10,
        )
        self.assertIn("could never be approved", output)

    def test_times_are_printed_with_their_zone_and_accepted_as_input(self):
        grant = self.active("db/times")
        for zone, offset in ("UTC", r"\+00:00"), ("Asia/Kolkata", r"\+05:30"), ("America/St_Johns", r"-0[23]:30"):
            output = self.said_in(zone, "get", grant)
            line = re.search(r"deadline +(\S+)( \(in .*\))", output)
            self.assertRegex(line[1], r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d" + offset + "$")
            for text in line[1], line[1] + line[2]:
                again = json.loads(
                    self.lapse("dev1", "get", self.ask("db/times", "--deadline", text), "--output", "json")
                )["grant"]
                first = json.loads(self.lapse("dev1", "get", grant, "--output", "json"))["grant"]
                self.assertEqual(int(again["deadline_ms"]), int(first["deadline_ms"]) // 1000 * 1000, (zone, text))

    def said_in(self, zone, *args):
        return subprocess.run(
            [LAPSE, *args],
            capture_output=True,
            text=True,
            check=True,
            env={**self.cluster.environment("dev1"), "TZ": zone},
        ).stdout

    def test_relative_times_are_counted_by_the_cluster(self):
        """Relative times count from the moment at which the cluster accepts the request. The client's clock is not
        used."""
        grant = json.loads(
            self.lapse(
                "dev1", "get", self.ask("db/relative", "--deadline", "+2h", "--not-before", "+1m"), "--output", "json"
            )
        )["grant"]
        self.assertEqual(int(grant["deadline_ms"]) - int(grant["requested_ms"]), 7_200_000)
        self.assertEqual(int(grant["not_before_ms"]) - int(grant["requested_ms"]), 60_000)
        self.lapse("operator", "lock", "resource", "db/locked", "--yes", "--reason", "restoring", "--duration", "30m")
        lock = json.loads(self.lapse("operator", "locks", "--output", "json"))
        self.assertEqual(int(lock["until_ms"]) - int(lock["locked_ms"]), 1_800_000)
        self.lapse("operator", "unlock", "resource:db/locked")
        found = eventually(
            "the record is there",
            lambda: self.lapse("auditor", "audit", "query", "--from", "-1h", "--resource", "db/relative"),
        )
        self.assertIn("REQUESTED", found)
        self.assertNotIn("REQUESTED", self.lapse("auditor", "audit", "query", "--to", "-1h"))
        counts = json.loads(self.lapse("auditor", "report", "--from", "-1h", "--format", "json"))["counts"]
        self.assertGreater(counts["requested"], 0)
        self.assertEqual(
            json.loads(self.lapse("auditor", "report", "--to", "-1h", "--format", "json"))["counts"].get(
                "requested", 0
            ),
            0,
        )

    def test_a_string_cannot_hide_or_reverse_output(self):
        grant = self.ask("db/text", why="look at \u202eredro\u202c eno \x1b[2J".replace("\x1b", "") + "\u200b")
        for user, command in (
            ("oncall", ["get", grant]),
            ("auditor", ["evidence", grant]),
            ("auditor", ["evidence", grant, "--format", "html"]),
        ):
            output = eventually("the grant is recorded", lambda: self.cluster.lapse(user, *command, code=None).stdout)
            self.assertNotRegex(output, "[\u200b\u202c\u202e]")
            self.assertIn("U+202E", output)
        output = self.lapse("oncall", "get", grant, "--output", "json")
        self.assertNotRegex(output, "[\u200b\u202c\u202e]")
        self.assertIn(
            "\u202eredro", json.loads(output)["grant"]["justification"], "JSON must preserve the original string"
        )

    def test_a_change_that_times_out_is_retried_as_suggested_and_applied_once(self):
        request = [
            "request",
            "--resource",
            "help/twice",
            "--action",
            "read",
            "--duration",
            "10m",
            "--reason",
            "a slow query",
        ]
        self.cluster.nodes[0].pause()
        try:
            output = self.lapse("dev1", *request, "--timeout", "200ms", code=4)
        finally:
            self.cluster.nodes[0].resume()
        again = re.search(r"Retry the command with (--request-id) (\S+):", output)
        self.assertTrue(again, output)
        self.assertIn(f"request id {again[2]})", output)
        for _ in range(2):
            self.lapse("dev1", *request, *again.groups())
        self.assertEqual(len(self.lapse("dev1", "list", "--resource", "help/twice", "--output", "id").split()), 1)

    def test_a_pipe_that_closes_is_no_error(self):
        reads, writes = os.pipe()
        os.close(reads)
        done = subprocess.run(
            [LAPSE, "list"], stdout=writes, stderr=subprocess.PIPE, text=True, env=self.cluster.environment("dev1")
        )
        os.close(writes)
        self.assertEqual((done.returncode, done.stderr), (-signal.SIGPIPE, ""))


class Leaderless(unittest.TestCase):
    def test_a_node_without_a_leader_reports_that_instead_of_a_missing_role(self):
        with Cluster() as cluster:
            eventually(
                "the first node has the roles",
                lambda: cluster.lapse(
                    "operator",
                    "cluster",
                    "roles",
                    "list",
                    "--stale",
                    "--endpoints",
                    cluster.nodes[0].endpoint,
                    code=None,
                ).stdout,
            )
            for node in cluster.nodes[1:]:
                node.kill()
            output = eventually(
                "the node detects the loss of quorum",
                lambda: cluster.lapse("operator", "list", "--timeout", "500ms", code=None).stderr,
            )
            eventually(
                "the suggested command names the unreachable nodes",
                lambda: follow(cluster, output, "operator").count("unreachable") >= 2,
            )
            cluster.nodes[0].kill()
            cluster.nodes[0].launch()
            output = eventually("the node responds", lambda: self.status(cluster))
            self.assertIn("no leader yet", output)

    def test_a_disconnected_watch_reports_that_once(self):
        with Cluster(nodes=1) as cluster:
            with subprocess.Popen(
                [LAPSE, "watch", "--snapshot"],
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
                env=cluster.environment("oncall"),
            ) as watch:
                self.assertIn("-- as of", watch.stdout.readline())
                cluster.nodes[0].kill()
                self.assertIn("not connected, retrying", watch.stderr.readline())
                time.sleep(3)  # The command retries several times meanwhile.
                cluster.nodes[0].launch()
                self.assertIn("reconnected", watch.stderr.readline())
                watch.terminate()

    def status(self, cluster):
        done = cluster.lapse("operator", "cluster", "status", "--timeout", "2s", code=None)
        self.assertNotIn("has no role", done.stderr)
        self.assertEqual(done.returncode, 4, done.stderr)
        return done.stderr if "leader" in done.stderr else None
