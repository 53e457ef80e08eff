"""Tests `lapse export`, `diff` and `apply`. A directory of files is applied atomically as the cluster's roles,
eligibility, policies, issuers and domains."""

import datetime
import json
import os
import re
import shutil
import unittest
import uuid

import pytest

from tests.support import documents
from tests.support.harness import (
    DOMAIN,
    LAPSE,
    LONG_LEASES,
    ROOT,
    Cluster,
    eventually,
    grpc,
    principal,
    refused,
    rounds,
    run,
)
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer

PAGE = "docs/guides/access-as-files.md"
ACTIVE, REVOKED = 3, 5
POLICY = (
    "policy: %s\non_change: end\nrules:\n"
    "  - {name: all, requesters: [user:dev*], resources: [%s], approval: {automatic: true}}\n"
)


def day(away):
    return (datetime.date.today() + datetime.timedelta(days=away)).isoformat()


def eligibility(name, member, until=day(30)):
    return f"  - {{name: {name}, member: '{member}', resources: [web/*], reason: on call, until: {until}}}\n"


class Apply(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(nodes=rounds(1, 3), settings=LONG_LEASES)
        cls.cluster.__enter__()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def setUp(self):
        self.dir = self.cluster.dir / self._testMethodName
        (self.dir / "f").mkdir(parents=True)

    def write(self, **files):
        for name, text in files.items():
            (self.dir / "f" / f"{name}.yaml").write_text(text)

    def lapse(self, *args, user="operator", code=0):
        done = self.cluster.lapse(user, *args, code=code, cwd=self.dir)
        return done.stdout + done.stderr

    def apply(self, *args, code=0, user="operator"):
        return self.lapse("apply", "f", "--reason", "reviewed", *args, code=code, user=user)

    def call(self, service, method, **fields):
        return self.cluster.call("operator", service, method, **fields)

    def set_roles(self, member, *roles):
        self.call("Cluster", "SetRoles", request_id=str(uuid.uuid4()), binding={"member": member, "roles": roles})

    def roles(self):
        return {binding.member: list(binding.roles) for binding in self.call("Cluster", "ListRoles").bindings}

    def eligible(self):
        return {one.name: one for one in self.call("Eligibilities", "List").eligibilities}

    def revision(self):
        return self.call("Cluster", "ListRoles").revision

    def test_the_documented_steps_lead_from_an_export_to_one_audit_record(self):
        first, second, nightly = documents.blocks(PAGE, "sh")
        env = {**self.cluster.environment("operator"), "PATH": f"{LAPSE.parent}:{os.environ['PATH']}"}
        shell = lambda text: run("bash", "-ec", text, env=env, cwd=self.dir).stdout
        shell(first)
        (self.dir / "access/orders.yaml").write_text(
            re.sub(r"2027-\d\d-\d\d", day(90), documents.block(PAGE, "orders-dba1"))
        )
        output = shell(second)
        self.assertIn("roles of user:dba1: new\n+   - member: user:dba1\n+     roles: [requester, approver]\n", output)
        self.assertRegex(output, r"CHANGES_APPLIED.*user:operator.*access@1f3c9a2  dba1 joins the team")
        self.assertEqual(self.roles()["user:dba1"], ["requester", "approver"])
        self.assertEqual(list(self.eligible()["orders-dba1"].actions), ["read", "write"])
        revision = self.revision()  # Each run of `lapse apply` ends with one event VERIFICATION_STARTED.
        self.assertIn(f"4 changes are applied, at revision {revision - 1}.", output)
        output = shell(nightly) + shell("lapse apply access --prune --reason again")
        # Another test leaves the record of a check-only point in the shared cluster.
        self.assertRegex(output, r"\A(Nothing to change.\n(Assumed, not verified: .*\n)?){2}\Z")
        self.assertEqual(self.revision(), revision + 1)
        self.cluster.assert_one_history()

    def test_existing_files_are_applied_and_exported_again(self):
        for name in (
            "policies/production.yaml",
            "policies/production-tests.yaml",
            "issuers/corp.yaml",
            "issuers/ci.yaml",
            "issuers/claims.json",
        ):
            shutil.copy(ROOT / "dist" / name, self.dir / "f")
        self.write(
            odd="issuer: odd\nurl: http://127.0.0.1:1\nclient_id: x\n"
            "person: {name: sub, groups: g, only_groups: ['a.b+*', 'CORP\\dba']}\n",
            more="domains: [new.example]\nroles:\n  - {member: Dev7@new.example, roles: [requester]}\n"
            "  - {member: 'group:Data Admins', roles: [auditor]}\n",
        )
        self.write(tests="domains: [tested.example]\ntests: []\n")
        self.apply("--yes", "--source", "access@1")
        self.assertLessEqual({"user:dev7", "group:Data%20Admins"}, set(self.roles()))
        self.assertEqual(
            [policy.source for policy in self.call("Policies", "List", prefix="production").policies], ["access@1"]
        )
        self.lapse("export", "out", user="auditor")
        self.assertIn('"a.b+*"', (self.dir / "out/issuers/odd.yaml").read_text())
        self.assertEqual(self.lapse("diff", "out", "--prune", "--exit-code", user="auditor"), "Nothing to change.\n")
        self.lapse("diff", "f", "--exit-code")
        self.assertIn("is not empty", self.lapse("export", "out", code=10))
        self.lapse("export", "secret", user="dev1", code=2)

    def test_one_rejected_change_rejects_all_and_diff_predicts_it(self):
        self.write(
            a="roles:\n  - {member: user:never, roles: [approver]}\neligibility:\n"
            + eligibility("a-good", "user:dev1")
            + eligibility("mine", "user:operator")
        )
        revision = self.revision()
        for output in (self.lapse("diff", "f", code=2), self.apply(code=2)):
            self.assertIn("eligibility mine: you cannot make yourself eligible", output)
        self.assertIn("only an operator's diff", self.lapse("diff", "f", "--exit-code", user="auditor", code=8))
        self.apply(user="auditor", code=2)
        self.write(a="eligibility:\n" + eligibility("typo", "user:dve1"))
        self.assertIn("did you mean user:dev1", self.apply(code=6))
        self.assertEqual(self.revision(), revision)

    def test_intervening_change_since_the_review_is_rejected(self):
        self.set_roles("user:same", "requester")
        self.write(a="roles:\n  - {member: user:same, roles: [requester, approver]}\n")
        reviewed = json.loads(self.lapse("diff", "f", "--output", "json"))
        self.assertEqual(
            reviewed["changes"][0]["diff"], "-     roles: [requester]\n+     roles: [requester, approver]\n"
        )
        self.set_roles("user:same")
        self.assertIn("not the differences that were reviewed", self.apply("--expect", reviewed["id"], code=10))
        # A concurrent change occurs between the read and the write.
        item = {
            "kind": "ITEM_ROLES",
            "name": "Same@example.org",
            "roles": {"roles": ["approver"]},
            "expected_roles": {"roles": ["requester"]},
        }
        with refused(self, grpc.StatusCode.FAILED_PRECONDITION, "roles of user:same: changed since it was read"):
            self.call("Changes", "Apply", request_id="late", changes={"reason": "late", "items": [item]})
        self.set_roles("user:same", "requester")
        # Must be rejected: the cluster does not compare this owner, so the false value would reach the audit log.
        item["expected_roles"]["owner"] = "user:invented"
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "an owner only with"):
            self.call("Changes", "Apply", request_id="invented", changes={"reason": "late", "items": [item]})
        self.set_roles("user:other", "requester")
        self.apply("--expect", reviewed["id"])
        self.assertEqual(self.roles()["user:same"], ["requester", "approver"])

    def test_nothing_is_removed_unless_requested(self):
        self.assertIn("has no roles", self.apply("--prune", code=3))
        self.write(a="eligibility:\n" + eligibility("stays", "user:dev1") + eligibility("goes", "user:dev2"))
        self.apply()
        roles = self.roles()
        self.write(a="eligibility:\n" + eligibility("stays", "user:dev1"))
        self.assertIn("eligibility goes: skipped", self.apply())
        self.assertIn("eligibility goes: removed", self.apply("--prune"))
        self.assertEqual((list(self.eligible()), self.roles()), (["stays"], roles))
        self.write(a="eligibility: []\n")
        self.assertIn("eligibility stays: removed", self.apply("--prune"))
        self.write(b="roles:\n  - {member: user:heir, roles: [operator]}\n")
        self.assertIn("you would no longer be an operator", self.apply("--prune", code=10))
        self.assertEqual(self.roles(), roles)
        self.write(b="domains: []\n")  # This would remove the domain of the operators' certificates.
        self.assertIn("lapse cluster domains remove", self.apply("--prune", "--yes", code=10))
        self.assertIn(
            "lock yourself out", self.cluster.lapse("operator", "cluster", "domains", "remove", DOMAIN, code=10).stderr
        )
        self.assertEqual(self.roles(), roles)

    def test_an_until_date_in_the_past_removes_the_existing_entry(self):
        files = lambda until: dict(
            a=f"roles:\n  - {{member: user:soon, roles: [requester, approver], until: {until}}}\n"
            f"  - {{member: user:sooner, roles: [auditor], until: {until}}}\neligibility:\n"
            + eligibility("soon", "user:soon", until)
        )
        self.write(**files(day(30)))
        self.apply("--yes")
        self.write(**files(day(-2)))
        self.lapse("diff", "f", "--exit-code", code=8)
        self.apply()
        roles = self.roles()
        self.assertEqual(
            (roles["user:soon"], "user:sooner" in roles, "soon" in self.eligible()), (["requester"], False, False)
        )
        self.assertIn("Nothing to change.", self.apply())
        # An expired entry grants nothing, but it still removes the member's current roles.
        self.write(a=f"roles:\n  - {{member: user:soon, roles: [approver], until: {day(-2)}}}\n")
        self.apply()
        self.assertNotIn("user:soon", self.roles())

    def test_files_do_not_restore_expired_entries_or_leavers(self):
        files = lambda until: dict(
            a="roles:\n  - {member: user:gone, roles: [requester]}\n  - {member: user:idle, roles: [auditor]}\n"
            "eligibility:\n" + eligibility("idle", "user:idle", until) + eligibility("past", "user:dev1", day(-2))
        )
        self.write(**files(day(30)))
        self.assertIn("eligibility past: skipped: its `until` has passed", self.apply())
        self.call("Locks", "Offboard", request_id="gone", subject="user:gone", reason="has left")
        self.call(
            "Eligibilities",
            "StartCampaign",
            request_id="q1",
            campaign={"name": "q1", "members": ["user:idle"], "due_ms": -1},
        )
        eventually(
            "the campaign has removed both entries",
            lambda: "idle" not in self.eligible() and "user:idle" not in self.roles(),
        )
        output = self.apply(code=9)
        for line in (
            "skipped 3 entries that would restore removed access",
            "roles of user:gone: skipped: its member was offboarded",
            "roles of user:idle: skipped: it expired",
            "eligibility idle: skipped: it expired",
            "Nothing to change.",
        ):
            self.assertIn(line, output)
        self.write(**files(day(60)))
        self.assertIn("skipped 2 entries that", self.apply(code=9))
        self.assertIn("idle", self.eligible())

    def test_a_policy_that_ends_grants_waits_for_the_enforcement_points(self):
        self.write(p=POLICY % ("ends", "k8s/*"))
        self.apply()
        ask = lambda name: self.cluster.grants(
            "dev1",
            "Request",
            request_id=name,
            subject=principal("dev1"),
            resource=f"k8s/{name}/x",
            actions=["read"],
            duration_ms=600_000,
            justification="a test",
        ).grant
        first, second = ask("a"), ask("b")
        with Point(self.cluster, "ingress", scope=["k8s/*"]):
            self.write(p=POLICY % ("ends", "k8s/b/*"))
            output = self.apply("--timeout", "3m")
            self.assertIn(f"! {first.id} of user:dev1 on k8s/a/x: no longer allowed; will be revoked", output)
            self.assertIn("1: 1 enforced", output)
            self.assertEqual(
                [self.cluster.grants("operator", "Get", grant_id=grant.id).grant.state for grant in (first, second)],
                [REVOKED, ACTIVE],
            )
        with Point(self.cluster, "weak", scope=["k8s/*"], ends="NOTHING"):
            self.write(p=POLICY % ("ends", "k8s/c/*"))
            self.assertIn("NOT ENDED: the change is committed", self.apply("--timeout", "3m", code=7))
            self.assertIn("Assumed, not verified", self.apply())  # Only the run that revokes the grant fails.
            self.write(p=POLICY % ("ends", "k8s/*"))
            self.apply()

    def test_too_large_change_requires_split(self):
        self.write(a="roles:\n" + "".join(f"  - {{member: user:many{n}, roles: [requester]}}\n" for n in range(520)))
        self.assertIn("520 changes are too many for one step, which takes the first 500", self.apply("--yes", code=1))
        self.assertNotIn("user:many0", self.roles())
        self.assertRegex(self.apply("--yes", "--split"), r"500 changes are applied.*\n20 changes are applied")
        self.lapse("export", "out")
        self.lapse("diff", "out", "--prune", "--exit-code")

    def test_an_invalid_file_is_reported_with_its_line(self):
        for text, words in {
            "role: []": 'f/a.yaml:1:1: unknown key "role"; did you mean "roles"?',
            "roles:\n  - {member: x, roles: [admin]}": 'f/a.yaml:2:25: "admin" is not one of',
            "roles:\n  - {member: x, roles: [auditor], until: 30d}": "f/a.yaml:2:42: until must be a date like",
            "roles:\n  - {member: x, roles: [requester], until: 2030-01-01}": "only the approver, "
            "operator and auditor roles have",
            "roles:\n  - {member: x, roles: [auditor]}\n  - {member: X@example.org, roles: [approver]}": "roles of "
            "user:x: "
            "also "
            "defined "
            "at f/a.yaml:",
            "roles:\n  - {member: 'user:a*b', roles: [auditor]}": "f/a.yaml:2: member",
            "tests: []\nroles: []": 'f/a.yaml:1:1: unknown key "tests"',
            "domains: [Not a domain]": "f/a.yaml:1:11: ",
        }.items():
            self.write(a=text)
            self.assertIn(words, self.apply(code=1))
        self.lapse("apply", "f", code=64)
        self.lapse("diff", "missing", code=3)
