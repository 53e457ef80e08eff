"""Tests that a command which ends access names the access that remains, and succeeds only with evidence even if it ends
the access as a side effect."""

import json
import shlex
import time
import unittest

import pytest

from tests.support.harness import LONG_LEASES, Cluster, eventually, messages, principal
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer

WHY = ("--reason", "an incident")
FAILED, NO_MATCH, NOT_ENDED, INCOMPLETE = 5, 6, 7, 9


class Commands(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))

    def grant(self, user, resource, **more):
        request = dict(subject=principal(user), resource=resource, actions=["read"], justification="work", **more)
        grant = self.cluster.grants(user, "Request", duration_ms=3600000, **request).grant
        return self.cluster.grants("oncall", "Approve", grant_id=grant.id).grant

    def lapse(self, *args, code=0, user="operator"):
        return self.cluster.lapse(user, *args, code=code)

    def remaining(self, *args, **more):
        """Runs a command. Returns the suggested commands by grant ID, and the reason why the list is incomplete."""
        remaining = json.loads(self.lapse(*args, *WHY, "--output", "json", **more).stdout)["remaining"]
        self.assertEqual(remaining["complete"], "incomplete_reason" not in remaining)
        return {each["grant_id"]: each["command"] for each in remaining["grants"]}, remaining.get("incomplete_reason")

    def test_a_revocation_lists_the_other_grants_of_the_user_for_the_resource(self):
        first, second, third = (self.grant("dev1", "db/prod/orders", ticket=f"INC-{n}") for n in range(3))
        wide = self.grant("dev1", "db/*")
        unrelated = self.grant("dev1", "web/shop"), self.grant("dev2", "db/prod/orders")
        revoke = {grant.id: f"lapse revoke {grant.id}" for grant in (second, third, wide)}
        self.assertEqual(self.remaining("revoke", first.id), (revoke, None))
        del revoke[second.id]
        self.assertEqual(self.remaining("revoke", "--ticket", "INC-1"), (revoke, None))
        output = self.lapse("revoke", third.id, *WHY).stdout
        self.assertRegex(output, f"still allow access.*\n.*\n{wide.id} +user:dev1 +db/\\* +read +{revoke[wide.id]}\n$")
        self.assertEqual(self.remaining("revoke", wide.id, "--until", "committed"), ({}, None))
        self.assertNotIn("remain", self.lapse("revoke", unrelated[0].id, *WHY).stdout)

    def test_a_revocation_by_resource_lists_wildcards_even_if_it_matches_nothing(self):
        wide, below = self.grant("dev1", "db/prod/*"), self.grant("dev2", "db/prod/orders/archive")
        self.grant("dev2", "db/prod/orders"), self.grant("dev2", "db/prod/orders2")
        for code in 0, NO_MATCH:
            commands, reason = self.remaining("revoke", "--resource", "db/prod/orders", code=code)
            self.assertEqual((set(commands), reason), ({wide.id, below.id}, None))

    def test_a_resource_lock_lists_the_access_below_it_until_the_suggested_command_has_run(self):
        wide, below = self.grant("dev1", "web/*"), self.grant("dev2", "web/pay/2026")
        self.grant("dev2", "web/pay"), self.grant("dev2", "web/payroll")
        command = "lapse lock resource 'web/pay/*'"
        self.assertEqual(self.remaining("lock", "resource", "web/pay"), ({wide.id: command, below.id: command}, None))
        self.assertEqual(self.remaining(*shlex.split(command)[1:]), ({}, None))
        self.assertEqual(self.remaining("lock", "resource", "web/pay"), ({}, None))
        self.assertEqual(self.remaining("lock", "subject", "user:dev1"), ({}, None))

    def test_a_truncated_or_restricted_list_is_not_complete(self):
        grants = [self.grant("dev1", "db/prod/orders") for _ in range(22)]
        commands, reason = self.remaining("revoke", grants[0].id)
        self.assertEqual(len(commands), 20)
        self.assertIn("too many grants", reason)

        # dev2 may read the grant that dev2 has requested for dev1, but no other grant of dev1.
        request = dict(subject=principal("dev1"), resource="db/prod/orders", actions=["read"], justification="work")
        own = self.cluster.grants("dev2", "Request", duration_ms=3600000, **request).grant
        self.cluster.grants("oncall", "Approve", grant_id=own.id)
        self.assertIn("Other access may remain: there are too many", self.lapse("revoke", own.id, *WHY).stdout)
        query = dict(grant_id=own.id, with_remaining=True)
        remaining = self.cluster.call("dev2", "Enforcement", "GetBarrier", **query).remaining
        self.assertEqual((list(remaining.grants), remaining.complete), ([], False))
        self.assertIn("may not read", remaining.incomplete_reason)

    def test_G5_a_point_lock_fails_until_a_successor_has_scanned_for_its_sessions(self):
        self.grant("dev1", "db/prod/orders")
        point = dict(lease_ms=1000, ends="SESSIONS", locations=["db-1"])
        with Point(self.cluster, "bystander", lease_ms=60000) as bystander:
            with Point(self.cluster, "stolen", **point) as stolen:
                stolen.silence()
            output = self.lapse("lock", "point", "stolen", *WHY, "--output", "json", code=NOT_ENDED).stdout
            self.assertFalse(stolen.promised())
            with Point(self.cluster, "successor", **point | {"lease_ms": 60000}) as successor:
                successor.scan()
                self.lapse("barrier", json.loads(output)["barrier"]["id"], "--wait")
                self.lapse("lock", "point", "stolen", *WHY)
            self.assertIsNone(bystander.ended)

    def test_G5_removing_a_role_has_the_outcome_of_the_revocations_that_follow(self):
        exposed, bystander = self.grant("dev1", "db/prod/orders"), self.grant("dev2", "db/prod/orders")
        with Point(self.cluster, "edge", lease_ms=60000, ends="SESSIONS") as edge:
            edge.fail(exposed, "the process does not exit")
            eventually("the exposure is committed", edge.is_reported)
            output = self.lapse("cluster", "roles", "set", principal("dev1"), "--remove", code=FAILED).stdout
            self.assertIn("the process does not exit", output)
            self.assertEqual(self.state(bystander), messages("grant").ACTIVE)
            self.lapse("lifecycle", "set", "--movers", 1)
            error = self.lapse("cluster", "roles", "set", principal("dev2"), "--remove", code=INCOMPLETE).stderr
            self.assertIn("lapse lifecycle show", error)
            self.assertEqual(self.state(bystander), messages("grant").ACTIVE)

    def test_G5_a_removal_that_joins_an_open_hold_is_incomplete(self):
        grants = [self.grant(user, "db/prod/orders") for user in ("dev1", "dev2")]
        self.lapse("cluster", "roles", "set", principal("auditor"), "auditor", "requester")
        grants.append(self.grant("auditor", "db/prod/orders"))
        self.lapse("lifecycle", "set", "--movers", 1)
        self.lapse("cluster", "roles", "set", principal("dev1"), "--remove")
        self.lapse("cluster", "roles", "set", principal("dev2"), "--remove", code=INCOMPLETE)
        error = self.lapse("cluster", "roles", "set", principal("auditor"), "auditor", code=INCOMPLETE).stderr
        self.assertIn("lapse lifecycle show roles", error)
        self.assertEqual(self.state(grants[2]), messages("grant").ACTIVE)
        put = ("eligibility", "put", "reports", "--member", principal("dev1"), "--yes", *WHY, "--expires", "+1h")
        self.lapse(*put, "--resource", "db/prod/*")  # A new eligibility cannot add to a hold.
        self.lapse(*put, "--resource", "db/prod/orders", code=INCOMPLETE)
        self.lapse("lifecycle", "confirm", "roles")
        self.lapse("cluster", "roles", "set", principal("auditor"), "auditor")

    def test_G5_an_operator_who_removes_their_own_roles_cannot_verify_the_result(self):
        self.lapse("cluster", "roles", "set", principal("dev1"), "operator", "requester")
        self.grant("dev1", "db/prod/orders")
        done = self.lapse("cluster", "roles", "set", principal("dev1"), "--remove", user="dev1", code=INCOMPLETE)
        self.assertIn("it is unknown whether the access", done.stderr)

    def test_G5_removing_an_eligibility_and_setting_the_time_have_the_outcome_of_their_revocations(self):
        rule = dict(name="all", requesters=["*"], resources=["db/*"], actions=["read"], eligibility="required")
        policy = self.cluster.dir / "policy.yaml"
        policy.write_text(json.dumps({"policy": "eligible", "rules": [rule | {"max_duration": "1h"}]}))
        self.lapse("policy", "apply", policy)
        for user in "dev1", "dev2":
            self.lapse(
                "eligibility", "put", user, "--member", principal(user), "--resource", "db/*", "--expires", "+1d", *WHY
            )
        _, bystander = self.grant("dev1", "db/prod/orders"), self.grant("dev2", "db/prod/orders")
        with Point(self.cluster, "check-only", lease_ms=60000, ends="NOTHING"):
            self.lapse("eligibility", "remove", "dev1", code=NOT_ENDED)
            self.assertEqual(self.state(bystander), messages("grant").ACTIVE)
            an_hour_ago = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - 3600))
            self.lapse("cluster", "set-time", an_hour_ago, "--revoke-grants", code=NOT_ENDED)

    def state(self, grant):
        return self.cluster.grants("operator", "Get", grant_id=grant.id).grant.state
