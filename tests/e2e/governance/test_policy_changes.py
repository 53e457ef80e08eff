"""A policy change reports who loses access, and does not let one person bypass approvals or delay a revocation."""

import json
import pathlib
import tempfile
import unittest

import pytest

from tests.support import harness
from tests.support.harness import DOMAIN, LONG_LEASES, Cluster, principal
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer

INCOMPLETE, CONFLICT = 9, 10
LOSSES = "lose the right to request"


def rule(name, requesters, resources, **more):
    return {"name": name, "requesters": requesters.split(), "resources": resources.split()} | more


class PolicyTest(unittest.TestCase):
    starter = False

    def setUp(self):
        self.cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES, starter=self.starter))

    def write(self, name, *rules, **more):
        path = self.cluster.dir / f"{name}.yaml"
        path.write_text(json.dumps({"policy": name, "rules": rules} | more))
        return path

    def apply(self, path, user="operator", code=0):
        return self.cluster.lapse(user, "policy", "apply", path, code=code).stderr

    def request(self, user, resource, action="read", subject=None):
        return self.cluster.grants(
            user,
            "Request",
            subject=subject or principal(user),
            resource=resource,
            actions=[action],
            justification="a test",
            duration_ms=1_800_000,
        ).grant.id

    def states(self, *grants):
        return [
            json.loads(self.cluster.output("operator", "get", grant, "--output", "json"))["grant"]["state"]
            for grant in grants
        ]


class Losses(PolicyTest):
    starter = True

    def losses(self, path):
        return json.loads(self.cluster.output("operator", "policy", "diff", path, "--output", "json"))["losses"]

    def test_each_command_reports_that_a_new_rule_displaces_the_starter_policy(self):
        path = self.write("billing", rule("jobs", "user:dev2", "db/billing"))
        for command in (
            ("policy", "diff", path),
            ("diff", path),
            ("policy", "apply", path, "--dry-run"),
            ("policy", "apply", path),
        ):
            done = self.cluster.lapse("operator", *command)
            self.assertRegex(
                done.stdout + done.stderr,
                r"any principal: any action on db/billing \(was allowed by starter/.*billing/jobs",
            )
        self.assertNotIn(LOSSES, self.apply(path))
        self.assertEqual(
            self.losses(self.write("open", rule("all", "*", "web/*"))), [], "every requester keeps the right"
        )

    def test_narrowed_denied_and_removed_rules_are_reported(self):
        self.cluster.lapse("operator", "cluster", "roles", "set", "group:dba", "requester", "--yes")
        path = self.write(
            "data",
            rule("use", "user:dev* group:dba", "db/*", actions=["read", "write"]),
            rule("logs", "user:dev1", "log/*"),
        )
        self.apply(path)
        narrowed = self.write(
            "data", rule("use", "user:dev* group:dba", "db/*", actions=["read"]), rule("renamed", "user:dev*", "log/*")
        )
        self.assertEqual(
            self.losses(narrowed),
            [f"{who}: write on db/* (was allowed by data/use)" for who in ("user:dev*", "group:dba")],
        )
        denying = self.write("stop", rule("pay", "user:dev2", "db/pay/*", actions=["write", "drop"], deny=True))
        self.assertEqual(
            self.losses(denying),
            [
                f"{who}: write on db/pay/* (was allowed by data/use; stop/pay denies it)"
                for who in ("user:dev2", "user:dev2 in group:dba")
            ],
        )
        self.cluster.lapse("operator", "policy", "remove", "starter")
        self.apply(self.write("web", rule("all", "*", "web/*")))
        self.assertIn(
            "user:dev1: any action on log/*", self.cluster.lapse("operator", "policy", "remove", "data").stderr
        )


class Approvals(PolicyTest):
    def test_a_temporary_operator_is_never_the_only_approver_under_their_own_policy(self):
        cluster = self.cluster
        self.apply(self.write("roles", rule("operators", "user:dev1", "lapse/roles/operator")))
        self.apply(self.write("usual", rule("web", "user:dev2", "web/*")))
        cluster.lapse("operator", "cluster", "roles", "set", "user:dev1", "requester", "approver")
        role = self.request("dev1", "lapse/roles/operator", "use")
        cluster.lapse("oncall", "approve", role)
        self.apply(
            self.write(
                "own",
                rule("one", "user:dev2", "db/*"),
                rule("two", "user:dev2", "host/*", approval={"steps": [{"count": 2}]}),
            ),
            "dev1",
        )
        single, double, usual = (self.request("dev2", resource) for resource in ("db/a", "host/a", "web/a"))

        self.assertIn("not a standing operator", cluster.output("dev1", "approve", single, code=2))
        cluster.lapse("dev1", "drop", role)
        cluster.lapse("dev1", "approve", single, code=2)
        for user, grant in ("dev1", double), ("dev1", usual), ("oncall", single), ("oncall", double):
            cluster.lapse(user, "approve", grant)
        self.assertEqual(self.states(single, double, usual), ["ACTIVE"] * 3)

        cluster.lapse("operator", "cluster", "roles", "set", "user:operator", "operator", "approver")
        cluster.lapse("operator", "approve", self.request("dev2", "web/b"))

    def test_replacing_or_removing_a_policy_does_not_let_its_author_approve_alone(self):
        cluster = self.cluster
        job = f"spiffe://{DOMAIN}/job/own"

        def job_rule(resource, **more):
            return rule(resource, "user:dev2", f"{resource}/*", subjects=[job], **more)

        self.apply(self.write("roles", rule("operators", "user:dev1", "lapse/roles/operator")))
        cluster.lapse("operator", "cluster", "roles", "set", "user:dev1", "requester", "approver")
        cluster.lapse("operator", "cluster", "roles", "set", "user:operator", "operator", "approver")
        cluster.lapse("oncall", "approve", self.request("dev1", "lapse/roles/operator", "use"))
        stricter = {
            "shorter": {"max_duration": "1m"},
            "twice": {"approval": {"steps": [{"count": 2}]}},
            "named": {"approval": {"steps": [{"approvers": ["user:oncall"]}]}},
            "eligible": {"eligibility": "required"},
            "tokenless": {"token": "forbidden"},
        }
        self.apply(self.write("own", *map(job_rule, [*stricter, "dropped"])), "dev1")
        grants = {name: self.request("dev2", f"{name}/a", subject=job) for name in [*stricter, "dropped"]}

        self.apply(self.write("own", *(job_rule(name, **more) for name, more in stricter.items())))
        for name, grant in grants.items():
            with self.subTest(replaced=name):
                self.assertIn("policy own was changed", cluster.output("dev1", "approve", grant, code=2))

        for remover in "operator", "dev1":
            self.apply(self.write("brief", job_rule("db")), "dev1")
            grant = self.request("dev2", "db/a", subject=job)
            cluster.lapse(remover, "policy", "remove", "brief")
            self.assertIn("policy brief was removed", cluster.output("dev1", "approve", grant, code=2))
        cluster.lapse("operator", "approve", grant)
        self.assertEqual(self.states(grant), ["ACTIVE"])

    def test_an_unrelated_change_does_not_affect_a_pending_request(self):
        limited = rule("web", "user:dev2", "web/*", limits={"concurrent": 1, "requests": 1, "window": "1h"})
        self.apply(self.write("usual", limited))
        grant = self.request("dev2", "web/a")
        self.apply(self.write("usual", limited, rule("logs", "user:dev2", "log/*")))
        self.cluster.lapse("oncall", "approve", grant)
        self.assertEqual(self.states(grant), ["ACTIVE"])

    def test_a_temporary_operator_cannot_restore_the_built_in_rule(self):
        self.apply(self.write("roles", rule("operators", "user:dev1", "lapse/roles/operator")))
        self.cluster.lapse("oncall", "approve", self.request("dev1", "lapse/roles/operator", "use"))
        self.apply(self.write("usual", rule("web", "user:dev2", "web/*")))
        self.cluster.lapse("operator", "policy", "remove", "roles")
        self.assertIn(
            "remove the last policy", self.cluster.output("dev1", "policy", "remove", "usual", "--last", code=2)
        )

    def test_a_temporary_operator_cannot_make_a_workload_eligible(self):
        def put(user, name, member, code=0):
            return self.cluster.output(
                user,
                "eligibility",
                "put",
                name,
                "--member",
                member,
                "--resource",
                "db/*",
                "--expires",
                "+30d",
                "--reason",
                "a test",
                "--yes",
                code=code,
            )

        self.apply(self.write("roles", rule("operators", "user:dev1", "lapse/roles/operator")))
        self.cluster.lapse("oncall", "approve", self.request("dev1", "lapse/roles/operator", "use"))
        for member in f"spiffe://{DOMAIN}/job/own", f"spiffe://{DOMAIN}/job/*":
            self.assertIn("eligibility that may apply to a workload", put("dev1", "own", member, code=2))
        put("dev1", "person", "user:dev2")
        put("operator", "job", f"spiffe://{DOMAIN}/job/own")
        self.assertIn(
            "eligibility that may apply to a workload",
            self.cluster.output(
                "dev1", "eligibility", "certify", "job", "--expires", "+90d", "--reason", "a test", code=2
            ),
        )
        self.cluster.lapse("dev1", "eligibility", "remove", "job", "--reason", "a test")

    def test_a_trailing_dot_does_not_make_another_person(self):
        self.apply(self.write("desk", rule("for-others", "user:dev1", "db/*", subjects=["*"])))
        self.cluster.lapse("operator", "cluster", "roles", "set", "user:dev2", "approver")
        for name in (
            f"user:oncall@{DOMAIN}.",
            f"oncall@{DOMAIN.upper()}..",
            f"spiffe://{DOMAIN}./user/oncall",
            "user:oncall@",
        ):
            self.cluster.lapse("oncall", "approve", self.request("dev1", "db/a", subject=name), code=2)


class Revocations(PolicyTest):
    def version(self, resource):
        automatic = {"automatic": True}
        return self.write(
            "work",
            rule("own", "user:dev*", resource, approval=automatic),
            rule("jobs", "user:dev*", resource, subjects=[f"spiffe://{DOMAIN}/job/*"], approval=automatic),
            on_change="end",
        )

    def request_for_jobs(self, n):
        return [self.request("dev1", "db/a", subject=f"spiffe://{DOMAIN}/job/{i}") for i in range(n)]

    def test_the_subjects_of_one_requester_delay_no_other_revocation(self):
        self.apply(self.version("db/*"))
        own, jobs = [self.request(user, "db/a") for user in ("dev1", "dev2")], self.request_for_jobs(6)
        path = self.version("web/*")
        self.assertIn("lapse lifecycle show by:user:dev1", self.apply(path, code=INCOMPLETE))
        self.assertEqual(self.states(*own, *jobs), ["REVOKED"] * 2 + ["ACTIVE"] * 6)
        self.apply(path, code=INCOMPLETE)
        self.cluster.lapse("operator", "apply", path, "--reason", "a retry", code=INCOMPLETE)
        self.cluster.lapse("operator", "lifecycle", "confirm", "by:user:dev1")
        self.apply(path)

    def test_a_held_revocation_is_not_reported_as_success(self):
        self.cluster.lapse("operator", "lifecycle", "set", "--movers", 1)
        self.apply(self.version("db/*"))
        for user in "dev1", "dev2":
            self.request(user, "db/a")
        self.assertIn(
            "policy:work",
            self.cluster.output("operator", "apply", self.version("web/*"), "--reason", "a test", code=INCOMPLETE),
        )

    def test_applying_fails_if_another_command_has_removed_or_replaced_the_policy(self):
        def apply_once(code):
            """The cluster replays its first response, so later commands come between the change and its check."""
            command = "policy", "apply", self.version("db/*"), "--request-id", "first"
            return self.cluster.lapse("operator", *command, code=code).stderr

        apply_once(0)
        apply_once(0)
        self.cluster.lapse("operator", "policy", "remove", "work", "--last")
        self.assertIn("another command has removed policy work", apply_once(CONFLICT))
        for on_change in "keep", "end":
            self.apply(self.write("work", rule("all", "*", "web/*"), on_change=on_change))
            self.assertIn("another command has replaced policy work", apply_once(CONFLICT))

    def test_a_revocation_in_the_background_has_the_exit_code_of_its_outcome(self):
        self.apply(self.version("db/*"))
        grants = [self.request("dev1", "db/a"), *self.request_for_jobs(5)]
        with Point(self.cluster, "check-only", ends="NOTHING"):
            self.assertIn("NOT ENDED", self.apply(self.version("web/*"), code=7))
        self.assertEqual(self.states(*grants), ["REVOKED"] * 6)


class Shadowing(unittest.TestCase):
    def check(self, first, second):
        """Returns the error for a policy with these two rules, or an empty string."""
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        rules = [rule(name, "user:dev*", "db/*") | more for name, more in (("first", first), ("second", second))]
        (directory / "p.yaml").write_text(json.dumps({"policy": "p", "rules": rules}))
        request = {"requester": "user:other", "resource": "web/a", "actions": ["read"], "duration": "1m"}
        (directory / "t.yaml").write_text(json.dumps({"tests": [{"name": "t", "request": request, "expect": "deny"}]}))
        return harness.run(
            harness.LAPSE, "policy", "test", directory / "t.yaml", directory / "p.yaml", check=False
        ).stderr

    def test_a_rule_is_unreachable_only_if_the_earlier_rule_is_no_stricter(self):
        role = {"resources": ["lapse/roles/operator"]}
        for strict, lenient in (
            ({"login": {"within": "5m"}}, {}),
            ({"login": {"within": "5m"}}, {"login": {"within": "1h"}}),
            ({"login": {"by": ["phr"]}}, {}),
            ({"login": {"by": ["phr"]}}, {"login": {"by": ["phr", "pwd"]}}),
            (role, role | {"max_duration": "8h"}),
            ({"deny": True, "subjects": ["user:dev*"]}, {"deny": True}),
        ):
            with self.subTest(strict=strict, lenient=lenient):
                self.assertEqual(self.check(strict, lenient), "")
                self.assertIn("rule second: name: this rule", self.check(lenient, lenient))
