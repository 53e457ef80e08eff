"""Exposures in the CLI: the list, attestations, exit codes, the evidence and the report
(docs/concepts/revocations.md)."""

import contextlib
import json
import subprocess
import unittest

from tests.support.harness import LAPSE, LONG_LEASES, Cluster, eventually, messages, principal
from tests.support.point import Point


class Exposures(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(settings=LONG_LEASES))

    def lapse(self, *args, code=0, user="operator"):
        return self.cluster.lapse(user, *args, code=code)

    def exposures(self, *selector):
        return [json.loads(line) for line in self.lapse("exposures", *selector, "--output", "json").stdout.splitlines()]

    def point(self, name, **options):
        return Point(self.cluster, name, scope=[f"{name}/*"], ends="SESSIONS", **options)

    def evidence(self, grant, code, user="auditor"):
        """Returns whether the evidence is complete, and its checks of exposures."""
        document = json.loads(self.lapse("evidence", grant.id, "--format", "json", user=user, code=code).stdout)
        return document["complete"], [
            (check["status"], check["detail"]) for check in document["checks"] if check["what"] == "Exposure"
        ]

    def abandon(self, name, **options):
        """Stops the point `name`, which guards `name`/*, with sessions left open. Returns the ID of its exposure."""
        with self.point(name, locations=["host1"], **options) as point:
            point.deregister(not_ended=True)
            eventually(f"{name} has ended", lambda: not point.reader.is_alive())
        return eventually(f"{name} has an exposure", lambda: self.exposures("--point", name))[0]["id"]

    def test_an_orchestrator_attests_that_the_container_of_one_confined_instance_is_gone(self):
        def attest(*selection, code):
            return self.lapse("exposures", "resolve", *selection, "--container-gone", "--reason", "evicted", code=code)

        for name in "pod", "database":
            self.cluster.request_active(resource=f"{name}/db")
        remote = self.abandon("database")
        self.assertIn("which outlive a container", attest("--point", "database", code=10).stderr)
        with self.assertRaisesRegex(Exception, "which outlive a container"):
            self.cluster.call(
                "operator", "Enforcement", "ResolveExposure", id=int(remote), reason="evicted", container_gone=True
            )
        self.lapse("exposures", "resolve", remote, "--include-active", "--reason", "checked")

        first = self.abandon("pod", confined=True)
        with self.point("pod", scans=False, confined=True) as point:
            self.assertIn("an instance of pod is registered", attest("--point", "pod", code=10).stderr)
            point.deregister(not_ended=True)
            eventually("both instances have an exposure", lambda: len(self.exposures("--point", "pod")) == 2)
        self.assertIn("several instances", attest("--point", "pod", code=10).stderr)
        attest(first, code=0)
        self.assertEqual(len(self.exposures("--point", "pod")), 1)
        attest("--point", "pod", code=0)
        self.assertEqual(self.exposures("--point", "pod"), [])

    def test_a_revocation_names_the_supervised_units_of_its_own_points(self):
        grant, other = (self.cluster.request_active(resource=f"{name}/db") for name in ("units", "undeclared"))
        with contextlib.ExitStack() as stack:
            for name, units in ("a", 8), ("b", 8), ("c", 32), ("newer", 1 << 20):
                stack.enter_context(Point(self.cluster, name, scope=["units/*"], supervised_units=units))
            stack.enter_context(Point(self.cluster, "undeclared", scope=["undeclared/*"]))
            self.assertNotIn("upervised", self.lapse("revoke", other.id, "--reason", "done").stdout)
            revoked = self.lapse("revoke", grant.id, "--reason", "done", "--output", "json", user="dev1")
        supervision = json.loads(revoked.stdout)["supervision"]
        self.assertEqual([each["unit"] for each in supervision], ["DATABASE_BACKEND", "PROCESS_TREE", "UNKNOWN"])
        # The points have left, and the barrier still names their units.
        shown = self.lapse("barrier", grant.id).stdout
        for each in supervision:
            self.assertIn(f"Supervised: {each['supervised']}.\nNot supervised: {each['outside']}.\n", shown)

    def test_an_operator_lists_an_exposure_and_attests_it_by_id(self):
        grant = self.cluster.request_active(resource="listed/db")
        exposure = self.abandon("listed")
        self.assertRegex(
            self.lapse("exposures", "--grant", grant.id, user="auditor").stdout,
            rf"\n{exposure} +ABSENT +listed +listed/\* +user:dev1 .* ago\).*stopped without verifying.*"
            rf"restart the point at the same location; or .*lapse exposures resolve --point listed --subject ",
        )
        self.assertEqual(self.lapse("exposures", "--resource", "listed/*", "--output", "id").stdout, f"{exposure}\n")
        self.assertEqual(self.exposures("--resource", "other/*"), [])

        self.lapse("exposures", user="dev1", code=2)
        for user in ("dev1", "auditor"):
            self.lapse("exposures", "resolve", exposure, "--include-active", "--reason", "checked", user=user, code=2)
        for whole in ([exposure], ["--point", "listed"]):
            self.assertRegex(
                self.lapse("exposures", "resolve", *whole, "--reason", "checked", code=10).stderr,
                rf"(?s)active grant {grant.id} of user:dev1\n.*nothing was attested.*--subject.*--include-active",
            )
        self.assertRegex(self.lapse("points").stdout, r"\nlisted +listed/\* +- +0 +[a-z-]+ +absent ")
        self.assertIn(
            f"exposure {exposure} is attested",
            self.lapse("exposures", "resolve", exposure, "--include-active", "--reason", "checked").stdout,
        )
        self.assertEqual(self.exposures("--point", "listed"), [])
        self.lapse("exposures", "resolve", exposure, "--reason", "checked", code=3)

    def test_the_list_shows_running_and_stopped_check_only_points_that_cause_exit_code_7(self):
        self.cluster = self.enterContext(Cluster(settings=LONG_LEASES))  # No attestation removes these records.
        grant = self.cluster.request_active(resource="checked/db")
        with Point(self.cluster, "checked-1", scope=["checked/*"], ends="NOTHING") as stopped:
            stopped.deregister()
            eventually("checked-1 has ended", lambda: not stopped.reader.is_alive())
        with Point(self.cluster, "checked-2", scope=["checked/*"], ends="NOTHING"):
            self.lapse("revoke", grant.id, "--reason", "test", code=7)
            self.assertRegex(
                self.lapse("exposures", "--grant", grant.id).stdout,
                r"\n\d+ +CHECK_ONLY +checked-1 .*has stopped.*\n\d+ +CHECK_ONLY +checked-2 .*cannot terminate",
            )
            self.assertEqual(self.exposures("--subject", "user:oncall"), [])
            stub, points = self.cluster.stub("operator", "Enforcement"), []
            request = messages("enforcement").ListExposuresRequest(selector={"resource": "checked/*"}, page_size=1)
            self.assertEqual(len(stub.ListExposures(request).exposures), 0)
            request.include_check_only = True
            while not points or request.page_token:
                response = stub.ListExposures(request)
                points += [exposure.point for exposure in response.exposures]
                request.page_token = response.next_page_token
            self.assertEqual(points, ["checked-1", "checked-2"])

    def test_an_unknown_grant_or_point_is_an_error(self):
        grant = self.cluster.request_active(resource="spelled/db")
        with self.point("spelled"):
            for known in (["--grant", grant.id], ["--point", "spelled"]):
                self.assertIn("No open exposures", self.lapse("exposures", *known).stdout)
            unknown = self.lapse("exposures", "--point", "speled", code=6)
            self.assertRegex(unknown.stderr, r"no known enforcement point .* speled.*did you mean spelled\?")
            self.assertEqual(unknown.stdout, "")
        unknown = self.lapse("exposures", "--grant", grant.id[:-12] + "0" * 12, code=3)
        self.assertIn("does not exist", unknown.stderr)
        self.assertEqual(unknown.stdout, "")

    def test_a_selector_attests_only_its_part(self):
        first, second = (self.cluster.request_active(resource=f"divided/{name}") for name in ("a", "b"))
        self.abandon("divided")
        self.lapse("exposures", "resolve", "--grant", first.id, "--reason", "checked a")
        (rest,) = self.exposures("--point", "divided")
        self.assertEqual([grant["grant_id"] for grant in rest["grants"]], [second.id])
        self.lapse("exposures", "resolve", "--grant", first.id, "--reason", "checked a", code=6)
        self.lapse(
            "exposures", "resolve", "--subject", principal("dev1"), "--point", "divided", "--reason", "checked b"
        )
        self.assertEqual(self.exposures("--point", "divided"), [])

    def test_wrong_usage_attests_nothing(self):
        self.cluster.request_active(resource="kept/db")
        exposure = self.abandon("kept")
        for args, message in (
            ([], "either exposure IDs or a selector"),
            ([exposure, "--point", "kept"], "either exposure IDs or a selector"),
            ([exposure, "x1"], "not an exposure ID"),
            (["--point", ""], "--point"),
            (["--subject", "user:dev1", "--resource", "kept/*"], "at most one of"),
        ):
            self.assertIn(message, self.lapse("exposures", "resolve", *args, "--reason", "checked", code=64).stderr)
        self.assertIn("--reason", self.lapse("exposures", "resolve", exposure, code=64).stderr)
        self.lapse("exposures", "resolve", exposure, "--include-active", "--reason", "checked")

    def test_every_command_reports_a_failed_session_until_the_point_verifies_it(self):
        grant = self.cluster.request_active(resource="stuck/db")
        revoke = ["revoke", grant.id, "--request-id", "stuck"]
        with self.point("stuck") as point:
            point.enforces = False
            self.lapse(*revoke, "--until", "committed")
            session = point.fail(grant, "the process does not exit")
            point.enforces = True
            point.acknowledge()
            eventually("the barrier has failed", lambda: self.lapse("barrier", grant.id, code=None).returncode == 5)
            for command in (
                revoke,
                [*revoke, "--progress"],
                ["revoke", "--resource", "stuck/*"],
                ["lock", "resource", "stuck/*", "--reason", "test", "--duration", "1s"],
                ["barrier", grant.id],
            ):
                shown = self.lapse(*command, code=5).stdout
                self.assertRegex(
                    shown,
                    r"(?s)revocation \d+  FAILED.* SESSION +stuck +stuck/db +user:dev1 .*the process does not exit",
                )
                self.assertNotIn("enforced", shown)
            self.assertEqual(
                json.loads(self.lapse(*revoke, "--output", "json", code=5).stdout)["barrier"]["outcome"],
                "OUTCOME_FAILED",
            )
            self.assertIn("FAILED: stuck", self.lapse(*revoke, "--wait", "--timeout", "1s", code=5).stderr)
            self.lapse(*revoke, "--wait", "--until", "committed", code=64)
            self.assertFalse(self.evidence(grant, 5)[0])

            point.terminate(session)
            shown = self.lapse("barrier", grant.id, "--wait").stdout
            self.assertRegex(shown, "ENFORCED\n  first outcome +FAILED")
            self.assertNotIn("ttested", shown)
            is_complete, ((standing, _),) = self.evidence(grant, 0)
            self.assertEqual((is_complete, standing), (True, "PRESENT"))

    def test_wait_ends_with_an_attestation_and_every_reader_shows_it(self):
        grant = self.cluster.request_active(resource="awaited/db")
        exposure = self.abandon("awaited")
        waiting = self.enterContext(
            subprocess.Popen(
                [LAPSE, "revoke", grant.id, "--wait", "--timeout", "1m"],
                env=self.cluster.environment("operator"),
                stdout=subprocess.PIPE,
                text=True,
            )
        )
        self.addCleanup(waiting.kill)
        eventually("the barrier is complete", lambda: self.lapse("barrier", grant.id, code=None).returncode == 7)
        for user in ("auditor", "dev1"):
            self.assertFalse(self.evidence(grant, 7, user)[0])
        self.assertRegex(
            self.lapse("report", code=7).stdout,
            rf"(?s)Exposures\n[1-9]\d* open.*exposure {exposure} \(ABSENT at awaited\) is open",
        )
        self.assertIsNone(waiting.poll())

        self.lapse("exposures", "resolve", exposure, "--reason", "the host is off")
        attestation = f"exposure {exposure} (ABSENT at awaited) was attested by user:operator: the host is off"
        self.assertIn(f"Attested, not verified: {attestation}", waiting.communicate(timeout=60)[0])
        self.assertEqual(waiting.returncode, 0)
        self.assertEqual(self.evidence(grant, 0), (True, [("ATTESTED", attestation)]))
        self.assertTrue(self.evidence(grant, 0, "dev1")[0])
        self.assertIn(attestation, self.lapse("report", code=None).stdout)
        self.assertIn(attestation, self.lapse("audit", "query", "--type", "EXPOSURE_RESOLVED").stdout)

    def test_the_evidence_of_an_expired_grant_is_not_complete_while_it_is_exposed(self):
        with self.point("expired") as point:
            grant = self.cluster.request_active(resource="expired/db", duration_ms=1000)
            eventually("the grant has expired", lambda: "EXPIRED" in self.lapse("get", grant.id).stdout)
            session = point.fail(grant, "the process does not exit")
            eventually("the exposure is open", lambda: self.exposures("--grant", grant.id))
            for user in ("auditor", "dev1"):
                self.assertFalse(self.evidence(grant, 5, user)[0])
            point.terminate(session)
            eventually("the exposure is resolved", point.is_reported)
            self.assertTrue(self.evidence(grant, 0)[0])

    def test_a_command_waits_for_the_scan_of_a_restarted_point(self):
        grant = self.cluster.request_active(resource="restarted/db")
        self.abandon("restarted")
        with self.point("restarted", locations=["host1"], scans=False) as successor:
            revoking = self.enterContext(
                subprocess.Popen(
                    [LAPSE, "revoke", grant.id],
                    env=self.cluster.environment("operator"),
                    stdout=subprocess.PIPE,
                    text=True,
                )
            )
            eventually("the barrier is complete", lambda: self.lapse("barrier", grant.id, code=None).returncode == 7)
            successor.scan()
            self.assertRegex(revoking.communicate(timeout=60)[0], "ENFORCED\n  first outcome +NOT ENDED")
            self.assertEqual(revoking.returncode, 0)

    def test_a_resolution_covers_the_session_of_a_crashed_point(self):
        # Use a separate cluster, because the report would include other tests' exposures.
        self.cluster = self.enterContext(Cluster(settings=LONG_LEASES))
        for name, standing, how in (
            ("scanned", "PRESENT", "verified by the enforcement point"),
            ("destroyed", "ATTESTED", "attested"),
        ):
            grant = self.cluster.request_active(resource=f"{name}/db")
            with self.point(name, locations=["host1"]) as point:
                point.send(
                    session_started={"session": name.encode().ljust(16), "grant_id": grant.id, "description": "psql"}
                )
                eventually("the session is recorded", lambda: "psql" in self.lapse("sessions").stdout)
                point.enforces = False
                self.lapse("revoke", grant.id, "--until", "committed")
                point.deregister(not_ended=True)
                eventually(f"{name} has ended", lambda: not point.reader.is_alive())
            eventually("the barrier is complete", lambda: self.lapse("barrier", grant.id, code=None).returncode == 7)
            self.lapse("report", code=7)
            self.assertRegex(self.lapse("evidence", grant.id, code=7).stdout, "Sessions +MISSING")
            if name == "scanned":
                with self.point(name, locations=["host1"]):
                    eventually("the scan has resolved the exposure", lambda: not self.exposures())
            else:
                self.lapse("exposures", "resolve", "--point", name, "--reason", "the host is off")
            self.assertRegex(
                self.lapse("evidence", grant.id).stdout, rf"Sessions +{standing} .*terminated no later than .*, {how}"
            )
            self.lapse("evidence", grant.id, user="dev1")
            report = self.lapse("report").stdout
        self.assertRegex(report, "(?s)0 open, 1 resolved by evidence, 1 attested.*the host is off")

        # Nothing verifies the sessions of a check-only point, even if it has the ID of a point whose exposure was
        # resolved.
        grant = self.cluster.request_active(resource="scanned/db")
        with Point(self.cluster, "scanned", scope=["scanned/*"], ends="NOTHING"):
            self.lapse("revoke", grant.id, code=7)
        self.assertIn("outlived a revocation\n  scanned\n", self.lapse("report", code=7).stdout)

    def test_commands_without_a_point_in_scope_report_an_absent_point(self):
        policy = self.cluster.dir / "policy.yaml"

        def apply_policy(resource, code):
            policy.write_text(
                "policy: narrowed\non_change: end\nrules:\n"
                f"  - {{name: one, requesters: ['*'], resources: ['{resource}'], max_duration: 1h}}\n"
            )
            return self.lapse("policy", "apply", policy, code=code)

        apply_policy("absent/*", 0)
        self.addCleanup(self.lapse, "policy", "remove", "narrowed", "--last")
        grant = self.lapse(
            "request",
            "--resource",
            "absent/db",
            "--action",
            "read",
            "--duration",
            "10m",
            "--reason",
            "test",
            "--yes",
            "--output",
            "id",
            user="dev2",
        ).stdout.strip()
        self.lapse("approve", grant, user="oncall")
        exposure = self.abandon("absent")
        for done in (
            apply_policy("other/*", 7),
            self.lapse("lock", "subject", "user:dev2", "--reason", "test", code=7),
            self.lapse("offboard", "user:dev2", "--reason", "test", code=7),
        ):
            self.assertRegex(
                done.stdout,
                rf"(?s)revocation \d+  NOT ENDED.*\n{exposure} +ABSENT +absent +absent/\* +see `lapse exposures` ",
            )
            self.assertIn("NOT ENDED: ", done.stderr)
        self.lapse("exposures", "resolve", exposure, "--reason", "checked")
        self.lapse("offboard", "user:dev2", "--reason", "test")
