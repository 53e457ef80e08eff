"""Tests commands whose target matches nothing. A mistyped name is an error, changes nothing, and produces a list of
similar names."""

import json
import pathlib
import time
import unittest

import pytest

from tests.support.harness import DOMAIN, Cluster, principal
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer

DENIED, NOT_FOUND, NO_MATCH = 2, 3, 6
WHY = ("--reason", "a test")


class NoMatch(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(nodes=1)
        cls.cluster.__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def lapse(self, *args, code=0, user="operator"):
        return self.cluster.lapse(user, *args, code=code)

    def revision(self):
        """Returns the cluster's revision, which every change increments. No lock or grant expires during these
        tests."""
        return json.loads(self.lapse("cluster", "status", "--output", "json").stdout)["revision"]

    def refused(self, *args, near=None):
        """Asserts that the command exits with the code for no match, suggests the intended name and changes nothing."""
        before = self.revision()
        output = self.lapse(*args, code=NO_MATCH).stderr
        self.assertEqual(self.revision(), before, f"{args} changed the cluster's state")
        self.assertIn(f"did you mean {near}" if near else "yet\n", output)
        self.assertIn("--yes", output)

    def is_allowed(self, user="dev1", resource="db/prod/orders"):
        return self.lapse("check", principal(user), resource, "read", code=None, user="oncall").returncode != DENIED

    def lock_names(self):
        return self.lapse("locks", "--output", "id").stdout.split()

    def test_lock_of_a_mistyped_name_fails_and_suggests_the_intended_name(self):
        self.cluster.request_active()
        self.refused("lock", "subject", "user:dve1", *WHY, near="user:dev1")
        self.assertTrue(self.is_allowed())
        self.assertEqual(self.lock_names(), [])

    def test_each_spelling_of_a_name_locks_the_user(self):
        self.cluster.request_active()
        for name in f"dev1@{DOMAIN}", "user:Dev1", f"spiffe://{DOMAIN}/user/dev1":
            output = self.lapse("lock", "subject", name, *WHY).stdout
            self.assertIn(f"{principal('dev1')} is locked", output)
            self.assertFalse(self.is_allowed(), name)
            self.lapse("unlock", f"subject:{name}")
            self.assertTrue(self.is_allowed(), name)

    def test_unknown_user_is_locked_with_yes(self):
        self.lapse("lock", "subject", "user:newcomer", "--yes", *WHY)
        self.assertEqual(self.lock_names(), ["subject:user:newcomer"])
        self.assertIn(
            "did you mean subject:user:newcomer",
            self.lapse("unlock", "subject:user:newcomr", code=NOT_FOUND).stderr.lower(),
        )
        self.lapse("unlock", "subject:user:newcomer")

    def test_a_mistyped_resource_is_not_locked_even_where_a_point_guards_everything(self):
        self.cluster.request_active()
        with Point(self.cluster, "edge-1", scope=["*"]), Point(self.cluster, "edge-2", scope=["db/*", "web/*"]):
            self.refused("lock", "resource", "db/prdo/orders", *WHY, near="db/prod/orders")
            self.assertTrue(self.is_allowed())
            self.lapse("lock", "resource", "db/prod/*", *WHY)
            self.assertFalse(self.is_allowed())
            self.lapse("unlock", "resource:db/prod/*")
            # An enforcement point covers this resource, although it has never been requested.
            self.lapse("lock", "resource", "web/*", *WHY)
            self.lapse("unlock", "resource:web/*")
            self.lapse("lock", "resource", "*", *WHY)
            self.assertFalse(self.is_allowed())
            self.lapse("unlock", "resource:*")

    def test_a_resource_is_known_from_an_eligibility_or_from_an_ended_grant(self):
        eligibility = {"name": "wiki", "member": "user:dev1", "resources": ["wiki/hr", "wiki/teams/*"], "reason": "HR"}
        expires_ms = int(time.time() + 3600) * 1000
        self.cluster.call("operator", "Eligibilities", "Put", eligibility=eligibility | {"expires_ms": expires_ms})
        self.lapse("revoke", self.cluster.request_active(resource="wiki/old").id, *WHY)
        self.refused("lock", "resource", "wiki/HR", *WHY, near="wiki/hr")
        self.refused("lock", "resource", "wiki/teams/accounting", *WHY)
        for resource in "wiki/hr", "wiki/old":
            self.lapse("lock", "resource", resource, *WHY)
            self.lapse("unlock", f"resource:{resource}")

    def test_a_mistyped_point_is_not_locked_and_a_lock_can_be_repeated(self):
        with Point(self.cluster, "edge-eu-9"):
            self.refused("lock", "point", "edge-ue-9", *WHY, near="edge-eu-9")
            self.lapse("lock", "point", "edge-eu-9", *WHY)
        self.lapse("lock", "point", "edge-eu-9", *WHY)  # The point is no longer registered.
        self.lapse("unlock", "point:edge-eu-9")

    def test_offboarding_a_mistyped_name_changes_nothing(self):
        self.cluster.request_active()
        self.refused("offboard", "user:dve1", *WHY, near="user:dev1")
        self.assertTrue(self.is_allowed())

    def test_offboarding_finds_its_evidence_by_any_name(self):
        self.lapse("cluster", "roles", "set", "user:dev3", "requester")
        output = self.lapse("offboard", f"Dev3@{DOMAIN}", *WHY).stdout
        self.assertIn("user:dev3 is offboarded: 0 grants revoked", output)
        self.assertEqual(self.lock_names(), ["subject:user:dev3"])
        self.lapse("unlock", "subject:user:dev3")

    def test_eligibility_requires_a_known_member(self):
        put = ("--resource", "db/prod/*", "--expires", "+30d", *WHY)
        self.refused("eligibility", "put", "orders", "--member", "user:dve1", *put, near="user:dev1")
        self.refused("eligibility", "put", "orders", "--member", "user:lead-*", *put)
        self.cluster.request_active()
        self.assertEqual(self.lapse("eligibility", "put", "orders", "--member", "user:dev*", *put).stderr, "")
        output = self.lapse(
            "eligibility", "put", "orders", "--member", "user:dev*", "--resource", "db/prdo/orders", *put[2:]
        ).stderr
        self.assertIn("did you mean db/prod/orders", output)
        for command in ("eligibility", "certify", "ordres", "--expires", "+60d"), ("eligibility", "remove", "ordres"):
            self.assertIn("Did you mean orders?", self.lapse(*command, code=NOT_FOUND).stderr)
        self.assertIn(
            "no eligibility is in the campaign's scope",
            self.lapse("campaign", "start", "quarter", "--due", "+1d", "--member", "user:dve1", code=NO_MATCH).stderr,
        )
        self.assertIn("Did you mean quarter?", self.lapse("campaign", "close", "quartre", code=NOT_FOUND).stderr)
        self.lapse("campaign", "close", "quarter")
        self.lapse("eligibility", "remove", "orders")

    def test_a_revocation_that_matches_nothing_revokes_nothing(self):
        self.cluster.request_active()
        done = self.lapse("revoke", "--person", "user:dve1", *WHY, code=NO_MATCH)
        self.assertIn("nothing was revoked", done.stderr)
        self.assertIn("did you mean user:dev1", done.stderr)
        self.assertEqual(done.stdout, "")
        self.assertTrue(self.is_allowed())
        self.lapse("revoke", "--person", "user:dev1", *WHY)
        self.assertFalse(self.is_allowed())
        self.lapse("revoke", "--person", "user:dev1", *WHY, code=NO_MATCH)

    def test_empty_list_reports_the_unknown_name_in_its_filter(self):
        for command in "list", "sessions":
            self.assertIn("did you mean user:dev1", self.lapse(command, "--subject", "user:dve1").stderr)
            self.assertEqual(self.lapse(command, "--subject", "user:dev9", "--output", "id").stderr, "")

    def test_roles_can_be_given_to_new_users_but_removed_only_from_holders(self):
        members = lambda: {
            json.loads(line)["member"]
            for line in self.lapse("cluster", "roles", "list", "--output", "json").stdout.splitlines()
        }
        self.assertIn("did you mean user:dev1", self.lapse("cluster", "roles", "set", "user:dev11", "requester").stderr)
        self.assertIn("user:dev11", members())
        self.lapse("cluster", "roles", "set", "user:dev11", "--remove")
        self.assertNotIn("user:dev11", members())
        self.lapse("cluster", "roles", "set", "user:dev11", "--remove", code=NO_MATCH)
        self.refused("cluster", "roles", "set", "user:lead-*", "approver")
        self.assertNotIn("user:lead-*", members())
        self.assertIn("group:dbaa yet", self.lapse("cluster", "roles", "set", "group:dbaa", "approver", "--yes").stderr)

    def test_policy_with_unknown_names_is_applied_with_a_warning(self):
        file = pathlib.Path(self.cluster.dir) / "policy.yaml"
        file.write_text(
            "policy: databases\nrules:\n  - name: all\n    requesters: ['user:dev*', 'user:dve1']\n"
            "    subjects: ['*']\n"
            "    resources: ['db/*']\n    approval: {steps: [{approvers: ['oncall@%s', 'user:lead-*']}]}\n" % DOMAIN
        )
        output = self.lapse("policy", "apply", file).stderr
        self.assertEqual(
            output,
            "databases: requesters: no principal with a role is named user:dve1\n"
            "databases: approvers: no principal with a role is named user:lead-*\n"
            "These requesters lose the right to request access, except where a more specific rule allows it:\n"
            "  any principal: any action on * (was allowed by built-in/rule)\n",
        )
        self.assertIn("Did you mean databases?", self.lapse("policy", "show", "database", code=NOT_FOUND).stderr)
        self.assertIn("Did you mean databases?", self.lapse("policy", "remove", "database", code=NOT_FOUND).stderr)
        self.assertIn(
            "Did you mean databases?", self.lapse("revoke", "--policy", "database", *WHY, code=NO_MATCH).stderr
        )
        self.lapse("policy", "remove", "databases", "--last")

    def test_every_user_can_run_whoami(self):
        me = json.loads(self.lapse("whoami", "--output", "json", user="dev1").stdout)
        self.assertEqual(
            me,
            {
                "name": principal("dev1"),
                "roles": ["requester"],
                "cluster": json.loads(self.lapse("cluster", "status", "--output", "json").stdout)["cluster"],
            },
        )
        self.assertIn("approver", self.lapse("whoami", user="oncall").stdout)
