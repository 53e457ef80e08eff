"""Tests policy files on three nodes. Each applied file becomes a policy version, errors have a line and a column, a
diff shows the affected grants before a change, and offline policy tests agree with the cluster."""

import json
import re
import unittest

import pytest

from tests.support.harness import LAPSE, ROOT, Cluster, eventually, grpc, principal, refused, run

pytestmark = pytest.mark.no_sanitizer

PENDING, ACTIVE, REVOKED, CANCELLED = 1, 3, 5, 9
DATABASES = """\
policy: databases
rules:
  - name: read
    requesters: [user:dev*]
    resources: [db/prod/*]
    actions: [connect, read]
    max_duration: 1h
    approval: {automatic: true}
"""


class Policies(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        cls.dir = cls.cluster.dir / "policies"
        cls.dir.mkdir()

    @classmethod
    def tearDownClass(cls):
        cls.cluster.__exit__(None, None, None)

    def tearDown(self):
        """Resets the cluster, so that the next test starts with the built-in rule and without grants."""
        self.lapse("revoke", "--policy", "databases", "--reason", "the test is over", code=None)
        for name in self.lapse("policy", "list", "--output", "id").stdout.split():
            eventually("the policy can be removed", lambda name=name: self.removes(name))
        self.assertIn("built-in rule", self.lapse("policy", "list").stdout)

    def removes(self, name):
        """Tries to remove the policy. Removal fails while the grants that the policy disallows are still being
        revoked."""
        try:
            self.lapse("policy", "remove", name, "--last", "--reason", "the test is over")
            return True
        except AssertionError as error:
            if "FAILED_PRECONDITION" not in str(error):
                raise
            return False

    def lapse(self, *args, user="operator", code=0):
        return self.cluster.lapse(user, *args, code=code, cwd=self.dir)

    def json(self, *args, **kwargs):
        return [json.loads(line) for line in self.lapse(*args, "--output", "json", **kwargs).stdout.splitlines()]

    def write(self, name, text):
        (self.dir / name).write_text(text)
        return name

    def apply(self, text, *args):
        """Applies the policy and returns its version."""
        return int(self.json("policy", "apply", self.write("applied.yaml", text), *args)[0]["version"])

    def ask(self, node=None, user="dev1", **fields):
        fields = {
            "subject": principal(user),
            "resource": "db/prod/orders",
            "actions": ["connect", "read"],
            "justification": "look at order 4711",
            "duration_ms": 600_000,
            **fields,
        }
        return self.cluster.grants(user, "Request", node, **fields).grant

    def state(self, grant):
        return self.cluster.grants("operator", "Get", grant_id=grant.id).grant.state

    # --- applying -----------------------------------------------------------------------------------------------------

    def test_applied_policy_is_shown_as_a_file_that_applies_without_changes(self):
        for name in ("production.yaml", "agents.yaml"):
            output = self.lapse(
                "policy", "apply", ROOT / "dist" / "policies" / name, "--source", "policies@1f3c9a2"
            ).stdout
            self.assertRegex(output, r"^(production|agents): new, version \d+\n$")
        for node_list in [
            self.cluster.call("auditor", "Policies", "List", node).policies for node in self.cluster.nodes
        ]:
            self.assertEqual([p.name for p in node_list], ["agents", "production"])
            self.assertEqual(
                {(p.source, p.applied_by, p.version == p.revision) for p in node_list},
                {("policies@1f3c9a2", principal("operator"), True)},
            )
        for name in ("production", "agents"):
            shown = self.lapse("policy", "show", name).stdout
            self.assertTrue(shown.startswith("# Version "), shown)
            self.write(f"{name}-shown.yaml", shown)
            self.assertIn("unchanged", self.lapse("policy", "apply", f"{name}-shown.yaml").stdout)
            self.assertIn("nothing differs", self.lapse("policy", "diff", f"{name}-shown.yaml").stdout)
            self.assertEqual(self.lapse("policy", "show", name).stdout, shown)
        listed = self.lapse("policy", "list").stdout.splitlines()
        self.assertEqual([line.split()[0] for line in listed], ["POLICY", "agents", "production"])
        self.assertEqual(self.lapse("policy", "list", user="oncall").stdout.splitlines()[1].split()[0], "agents")
        self.cluster.assert_one_history()

    def test_a_dry_run_and_an_unexpected_version_change_nothing(self):
        file = self.write("p.yaml", DATABASES)
        self.assertIn("databases: would be created", self.lapse("policy", "apply", file, "--dry-run").stdout)
        self.assertEqual(self.json("policy", "list"), [])
        version = self.apply(DATABASES)
        changed = self.write("p.yaml", DATABASES.replace("1h", "2h"))
        self.assertIn("would be changed", self.lapse("policy", "apply", changed, "--dry-run").stdout)
        self.assertIn(
            "FAILED_PRECONDITION",
            self.lapse("policy", "apply", changed, "--expect-version", version + 1, code=10).stderr,
        )
        self.assertEqual(int(self.json("policy", "list")[0]["version"]), version)
        self.lapse("policy", "apply", changed, "--expect-version", version)
        self.assertGreater(int(self.json("policy", "list")[0]["version"]), version)
        self.assertIn(
            "FAILED_PRECONDITION", self.lapse("policy", "apply", changed, "--expect-version", version, code=10).stderr
        )

    def test_error_has_line_and_column_and_nothing_is_applied(self):
        good = self.write("good.yaml", DATABASES)
        faults = {
            "requesters: [user:dev*]": ("requestors: [user:dev*]", "4:5", 'did you mean "requesters"?'),
            "actions: [connect, read]": ("actions: [connect, Read it]", "6:24", "action"),
            "max_duration: 1h": ("max_duration: 1 hour", "7:19", "not a duration"),
            "approval: {automatic: true}": ("approval: {automatic: true, self: true}", "8:39", "cannot be combined"),
            "policy: databases": ("policy: databases\npolicy: twice", "2:1", "duplicate key"),
            "    max_duration": ("\tmax_duration", "7:1", "indent with spaces"),
        }
        for right, (wrong, place, words) in faults.items():
            bad = self.write("bad.yaml", DATABASES.replace(right, wrong))
            for command in (["apply"], ["apply", "--dry-run"], ["diff"]):
                output = self.lapse("policy", *command, good, bad, code=1).stderr
                self.assertIn(f"bad.yaml:{place}: ", output)
                self.assertIn(words, output)
        self.assertEqual(self.json("policy", "list"), [])
        self.assertIn("No such file", self.lapse("policy", "apply", "missing.yaml", code=3).stderr)
        self.assertIn("defines the same policy", self.lapse("policy", "apply", good, good, code=1).stderr)
        self.assertIn(
            "require exactly one FILE", self.lapse("policy", "apply", good, good, "--expect-version", 1, code=64).stderr
        )

    def test_only_operators_change_policies(self):
        file = self.write("p.yaml", DATABASES)
        for user in ("dev1", "oncall", "auditor", "outsider"):
            self.assertIn("PERMISSION_DENIED", self.lapse("policy", "apply", file, user=user, code=2).stderr)
        self.apply(DATABASES)
        for user in ("dev1", "oncall", "auditor"):
            self.assertIn(
                "PERMISSION_DENIED", self.lapse("policy", "remove", "databases", "--last", user=user, code=2).stderr
            )
        self.assertIn("PERMISSION_DENIED", self.lapse("policy", "list", user="outsider", code=2).stderr)
        self.assertIn('there is no policy "others"', self.lapse("policy", "show", "others", code=3).stderr)
        self.lapse("policy", "remove", "others", code=3)

    # --- deciding -----------------------------------------------------------------------------------------------------

    def test_a_grant_records_policy_version_and_rule(self):
        first = self.apply(DATABASES)
        grant = self.ask()
        self.assertEqual(
            (grant.state, grant.automatic, grant.policy, grant.policy_version, grant.rule),
            (ACTIVE, True, "databases", first, "read"),
        )
        second = self.apply(DATABASES.replace("1h", "2h"))
        again = self.ask(resource="db/prod/customers")
        self.assertEqual(
            (again.policy_version, self.cluster.grants("operator", "Get", grant_id=grant.id).grant.policy_version),
            (second, first),
        )
        self.assertGreater(second, first)
        shown = json.loads(self.lapse("get", again.id, "--output", "json").stdout)["grant"]
        self.assertEqual((shown["policy"], int(shown["policy_version"]), shown["rule"]), ("databases", second, "read"))

    def test_each_unmet_requirement_is_rejected_with_a_remedy(self):
        # Each requirement of a rule maps to: a request that violates it, the expected error, a request that meets it.
        requirements = {
            "max_duration: 1h": ({"duration_ms": 3_600_001}, ["1h"], {}),
            "max_duration: 1h\n    ticket: {required: true, pattern: 'INC-[0-9]+'}": (
                {"ticket": "INC-x"},
                ["ticket", "INC-[0-9]+"],
                {"ticket": "INC-12"},
            ),
            "max_duration: 1h\n    justification: {min_length: 30}": (
                {},
                ["justification", "30"],
                {"justification": "look at order 4711, which was lost"},
            ),
            "max_duration: 1h\n    binding: [network]": ({}, ["network"], {"binding": {"networks": ["10.0.0.0/8"]}}),
            "max_duration: 1h\n    binding: [spiffe_id]": (
                {"binding": {"spiffe_id": principal("dev2")}},
                ["SPIFFE", "another's"],
                {"binding": {"spiffe_id": principal("dev1")}},
            ),
            "max_duration: 1h\n    max_uses: 3": ({"max_uses": 4}, ["3"], {"max_uses": 3}),
            "max_duration: 1h\n    break_glass: true\n    review: {within: 1h}": ({}, ["no rule"], None),
        }
        for i, (rule, (lacking, words, having)) in enumerate(requirements.items()):
            with self.subTest(rule):
                self.apply(DATABASES.replace("max_duration: 1h", rule))
                with self.assertRaises(grpc.RpcError) as caught:
                    self.ask(self.cluster.nodes[i % 3], **lacking)
                for word in words:
                    self.assertIn(word, caught.exception.details())
                if having is not None:
                    self.assertEqual(self.ask(**having).state, ACTIVE)

    def test_requester_and_resource_must_match_and_deny_rules_win(self):
        self.apply(DATABASES)
        others = [
            {"resource": "db/stage/x"},
            {"resource": "db/*"},
            {"actions": ["read", "write"]},
            {"subject": principal("dev2")},
        ]
        for fields in others:
            with refused(self, grpc.StatusCode.PERMISSION_DENIED, "no rule"):
                self.ask(**fields)
        self.lapse(
            "policy",
            "apply",
            self.write(
                "deny.yaml",
                "policy: no\npriority: 9\nrules:\n"
                "  - {name: never, deny: true, requesters: [user:dev2], resources: [db/prod/payments/*]}\n",
            ),
        )
        self.assertEqual(self.ask(user="dev2").state, ACTIVE)
        with refused(self, grpc.StatusCode.PERMISSION_DENIED, "no", "never"):
            self.ask(user="dev2", resource="db/prod/payments/cards")
        self.assertEqual(self.ask(resource="db/prod/payments/cards").state, ACTIVE)

    # --- changing -----------------------------------------------------------------------------------------------------

    CHANGED = DATABASES.replace("resources: [db/prod/*]", "resources: [db/prod/orders]")

    def two_grants(self, *args):
        """Creates one grant that the policy change does not affect, and one that it disallows."""
        self.apply(DATABASES.replace("approval: {automatic: true}", "approval: {self: true}"), *args)
        pending = self.ask(resource="db/prod/other")
        self.assertEqual(pending.state, PENDING)
        self.apply(DATABASES, *args)
        return self.ask(), self.ask(resource="db/prod/customers"), pending

    def test_diff_shows_the_rules_that_change_and_the_live_grants_that_are_affected(self):
        self.assertIn("databases: new", self.lapse("policy", "diff", self.write("p.yaml", DATABASES)).stdout)
        kept, affected, pending = self.two_grants()
        output = self.lapse("policy", "diff", self.write("changed.yaml", self.CHANGED)).stdout
        for line in (
            "databases: compared with version",
            "  rule read\n-     resources: [db/prod/*]\n+     resources: [db/prod/orders]\n",
            "3 live grants and requests under it, 2 that it would not allow:",
        ):
            self.assertIn(line, output)
        self.assertRegex(output, rf"{affected.id} +ACTIVE .*stays active until its deadline")
        self.assertRegex(output, rf"{pending.id} +PENDING .*can still be approved")
        self.assertNotIn(kept.id, output)
        ending = self.json("policy", "diff", self.write("ending.yaml", "on_change: end\n" + self.CHANGED))[0]
        self.assertEqual(
            {(a["grant"]["id"], a["fate"]) for a in ending["affected"]}, {(affected.id, "ENDS"), (pending.id, "ENDS")}
        )
        self.assertEqual((ending["grants"], ending["changed"]), (3, True))
        self.assertEqual(self.state(affected), ACTIVE)

    def test_a_change_leaves_live_grants_alone_unless_the_policy_ends_them(self):
        kept, affected, pending = self.two_grants()
        self.apply(self.CHANGED)
        self.assertEqual([self.state(g) for g in (kept, affected, pending)], [ACTIVE, ACTIVE, PENDING])
        self.apply("on_change: end\n" + self.CHANGED)
        eventually(
            "the disallowed grants are revoked or cancelled",
            lambda: [self.state(g) for g in (affected, pending)] == [REVOKED, CANCELLED],
        )
        self.assertEqual(self.state(kept), ACTIVE)
        ended = self.cluster.grants("operator", "Get", grant_id=affected.id).grant
        self.assertEqual((ended.ended_by, "policy" in ended.reason), (principal("operator"), True))
        with refused(self, grpc.StatusCode.PERMISSION_DENIED, "no rule"):
            self.ask(resource="db/prod/customers")
        self.cluster.assert_one_history()

    # --- testing ------------------------------------------------------------------------------------------------------

    def test_offline_tests_agree_with_the_cluster(self):
        policies = ROOT / "dist" / "policies"
        for name in ("production", "agents"):
            output = run(LAPSE, "policy", "test", policies / f"{name}-tests.yaml", policies / f"{name}.yaml").stdout
            self.assertRegex(output, r"^\d+ passed, 0 failed\n$")
        tests = """\
request: {{requester: "{who}", resource: db/prod/orders, actions: [read], duration: 30m,
  justification: look at order 4711}}
tests:
  - {{name: reads, expect: automatic, rule: databases/read}}
  - {{name: too long, request: {{duration: 2h}}, expect: {verdict}}}
"""
        file, policy = self.write("t.yaml", tests.format(who=principal("dev1"), verdict="deny")), self.write(
            "p.yaml", DATABASES
        )
        self.assertEqual(self.lapse("policy", "test", file, policy).stdout, "2 passed, 0 failed\n")
        self.assertEqual(
            [(t["test"], t["passed"]) for t in self.json("policy", "test", file, policy)],
            [("reads", True), ("too long", True)],
        )
        red = self.write("red.yaml", tests.format(who=principal("dev1"), verdict="allow"))
        output = self.lapse("policy", "test", red, policy, code=1).stdout
        self.assertIn("red.yaml:5: FAILED: too long: should be allowed, but is refused: ", output)
        self.assertIn("1 passed, 1 failed", output)
        # The cluster rejects the request with the same message as the offline policy test.
        self.apply(DATABASES)
        refusal = re.search(r"but is refused: (.*)", output).group(1)
        with refused(self, grpc.StatusCode.FAILED_PRECONDITION, refusal):
            self.ask(actions=["read"], duration_ms=7_200_000)
        self.assertIn(
            "t.yaml:1:", self.lapse("policy", "test", self.write("t.yaml", "test: []\n"), policy, code=1).stderr
        )


class Starter(unittest.TestCase):
    def test_new_cluster_is_restrictive_and_a_missing_policy_causes_a_warning(self):
        cluster = self.enterContext(Cluster(starter=True))
        first, reported = cluster.nodes[0], "no policy is in force"
        self.assertRegex(
            cluster.output("auditor", "policy", "list"), r"starter +2 .*at cluster creation +user:operator +lapsed init"
        )
        self.assertIn("starter", cluster.output("auditor", "audit", "query", "--type", "POLICY_APPLIED"))
        eventually(
            "all nodes have the same state",
            lambda: len({(status.revision, status.digest) for status in map(cluster.status, cluster.nodes)}) == 1,
        )

        def has_finding():
            return any(finding.name == "no_policy" for finding in cluster.status(first).findings)

        self.assertFalse(has_finding())

        def wide():
            return cluster.request_active(resource="*", duration_ms=30 * 86_400_000)

        with refused(self, grpc.StatusCode.FAILED_PRECONDITION, "lapse policy show starter"):
            wide()
        cluster.lapse("operator", "cluster", "roles", "set", "user:oncall", "approver", "requester")
        cluster.lapse("operator", "cluster", "roles", "set", "user:dev2", "approver", "--yes")
        own = cluster.grants(
            "oncall",
            "Request",
            subject=principal("oncall"),
            resource="db/a",
            actions=["read"],
            justification="my own",
            duration_ms=60_000,
        ).grant
        self.assertEqual(own.state, PENDING)
        cluster.lapse("oncall", "approve", own.id, code=2)
        self.assertIn("bound", cluster.output("dev1", "token", cluster.request_active().id, code=10))
        cluster.lapse("dev1", "token", cluster.request_active(binding={"networks": ["192.0.2.0/24"]}).id)

        # A restart does not restore a removed starter policy.
        self.assertNotIn(reported, first.log())
        first.kill()
        cluster.lapse("operator", "policy", "remove", "starter", "--last")
        first.start()
        cluster.wait_ready()
        cluster.renew("operator", first)
        eventually(
            "the log and the metric report the missing policy",
            lambda: reported in first.log() and first.metric("lapse_no_policy") == 1 and has_finding(),
        )
        old = wide()
        self.assertNotIn(reported, cluster.output("dev1", "cluster", "status"))
        command = re.search(rf"NOTICE +{reported}.*\n.*: (lapse .*)", cluster.output("operator", "cluster", "status"))[
            1
        ]
        run("bash", "-c", command, env=cluster.environment("operator"), cwd=cluster.dir)
        with refused(self, grpc.StatusCode.FAILED_PRECONDITION, "no wildcard"):
            wide()
        self.assertEqual(cluster.grants("dev1", "Get", grant_id=old.id).grant.state, ACTIVE)
        eventually(
            "the warning is cleared",
            lambda: first.metric("lapse_no_policy") == 0 and not has_finding(),
        )
