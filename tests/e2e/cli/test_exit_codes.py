"""A script can tell an open session from a harmless result, also when it repeats a command."""

import json
import re
import time
import unittest

import pytest

from tests.support.harness import FAKETIME, LONG_LEASES, ROOT, Cluster, eventually, principal
from tests.support.json_conventions import find_violations
from tests.support.point import Point
from tests.support.rebooting_cluster import RebootingCluster

ERROR, PENDING, FAILED, NO_MATCH, NOT_ENDED, INCOMPLETE, CONFLICT, BAD_RECORDS = 3, 4, 5, 6, 7, 9, 10, 11
REASON = "--reason", "test"


class Commands(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        self.point = self.enterContext(Point(self.cluster, "db", lease_ms=60000, ends="SESSIONS", locations=["host1"]))

    def lapse(self, *args, code=0, user="operator"):
        """Returns the JSON objects that the command prints."""
        lines = self.cluster.lapse(user, *args, "--output", "json", code=code).stdout.splitlines()
        objects = [json.loads(line) for line in lines]
        self.assertEqual(list(find_violations(objects)), [], args)
        return objects

    def open_session(self, resource):
        grant = self.cluster.request_active(resource=resource)
        self.point.send(session_started={"session": resource.encode().ljust(16), "grant_id": grant.id})
        eventually("the session is recorded", lambda: self.lapse("sessions", "--resource", resource))
        return grant

    def lose_point(self):
        self.point.deregister(not_ended=True)
        eventually("the exposure is open", lambda: self.lapse("exposures"))


class ExitCodes(Commands):
    def end_grants(self):
        """Returns grants that have ended in different ways, and whose sessions the point has not terminated."""
        grants = [self.open_session(f"db/{name}") for name in ("single", "bulk", "dropped")]
        self.point.enforces = False
        self.lapse("revoke", grants[0].id, "--until", "committed")
        self.lapse("revoke", "--resource", "db/bulk", "--until", "committed")
        self.lapse("drop", grants[2].id, user="dev1")
        return grants

    def revoke_again(self, grants, code):
        bystander = self.cluster.request_active(resource="other/db")
        self.lapse("revoke", bystander.id)
        self.lapse("revoke", bystander.id, code=CONFLICT)
        for grant in grants:
            self.lapse("revoke", grant.id, code=code)
            self.lapse("revoke", grant.id, "--progress", user="dev1", code=code)
            self.lapse("evidence", grant.id, code=code)
        for command in 2 * [
            ("revoke", "--resource", "db/bulk"),
            ("lock", "resource", "db/single"),
            ("lock", "subject", "user:dev1"),
            ("offboard", "user:dev1"),
        ]:
            self.lapse(*command, *REASON, code=code)

    def test_revoking_again_times_out_until_the_point_confirms(self):
        grants = self.end_grants()
        self.lapse("barrier", grants[0].id, code=PENDING)
        for selection in *([grant.id] for grant in grants), ["--resource", "db/bulk"]:
            self.lapse("revoke", *selection, "--timeout", "1s", code=PENDING)
        for command in ("lock", "subject", "user:dev1", *REASON), ("offboard", "user:dev1", *REASON):
            self.lapse(*command, "--until", "committed")
            self.lapse(*command, "--timeout", "1s", code=PENDING)

    def test_revoking_again_reports_a_pending_bulk_revocation_without_a_listed_session(self):
        grant = self.cluster.request_active(resource="db/bulk")
        self.point.enforces = False
        (bulk,) = self.lapse("revoke", "--resource", "db/bulk", "--until", "received")
        self.lapse("revoke", grant.id, code=PENDING)
        self.point.enforces = True
        self.point.acknowledge()
        self.lapse("barrier", bulk["revision"], "--wait")
        for user in "operator", "dev1":
            self.lapse("revoke", grant.id, user=user, code=CONFLICT)

    def test_revoking_an_expired_grant_reports_its_active_extension(self):
        def extend_short_grant():
            """Returns None if the grant has expired before the approval of its extension."""
            grant = self.cluster.request_active(duration_ms=3000).id
            extended = self.cluster.lapse("dev1", "extend", grant, "--duration=10m", *REASON, "--output=id", code=None)
            extension = extended.stdout.strip()
            approved = self.cluster.lapse("oncall", "approve", extension, code=None)
            return (grant, extension) if approved.returncode == 0 else None

        grant, extension = eventually("a grant is extended", extend_short_grant)
        eventually("the grant expires", lambda: self.lapse("get", grant)[0]["grant"]["state"] == "EXPIRED", pause_s=0.5)
        self.assertIn(extension, self.cluster.lapse("operator", "revoke", grant, code=INCOMPLETE).stderr)
        self.lapse("revoke", extension)
        self.lapse("revoke", grant, code=CONFLICT)

    def test_revoking_again_reports_a_failed_termination(self):
        grants = self.end_grants()
        for grant in grants:
            self.point.fail(grant, "the process does not exit")
        self.point.enforces = True
        self.point.acknowledge()
        eventually("the exposures are open", lambda: len(self.lapse("exposures")) == len(grants))
        self.revoke_again(grants, FAILED)

    def test_revoking_again_reports_an_absent_point_until_its_exposure_is_resolved(self):
        grants = self.end_grants()
        self.lose_point()
        self.revoke_again(grants, NOT_ENDED)
        self.lapse("exposures", "resolve", "--point", "db", *REASON)
        for grant in grants:
            self.lapse("revoke", grant.id, code=CONFLICT)
        self.lapse("revoke", "--resource", "db/bulk", code=NO_MATCH)
        for report in ["evidence", grants[0].id], ["report"], ["audit", "who", "db/*"]:
            self.lapse(*report)

    def test_a_removal_or_logout_fails_if_its_object_is_already_gone(self):
        for command in [
            ("account", "move", "corp", "newcorp"),
            ("account", "remove", "corp", "dev1"),
            ("campaign", "close", "review"),
            ("issuer", "release-name", "user:dev3"),
            ("issuer", "remove", "corp", "--accounts"),
            ("lifecycle", "confirm", "roles"),
            ("logout", "--issuer", "corp"),
            ("logout", "user:dev1"),
            ("policy", "remove", "db"),
            ("scim", "remove", "corp"),
        ]:
            self.lapse(*command, code=ERROR)

    def test_every_form_of_revoke_prints_one_object_with_the_same_members(self):
        for flags in [], ["--progress"], ["--until", "committed"]:
            grant, _ = (self.cluster.request_active(resource=resource) for resource in ("db/single", "db/bulk"))
            for selection, code in ([grant.id], 0), (["--resource", "db/bulk"], 0), (["--ticket", "none"], NO_MATCH):
                (result,) = self.lapse("revoke", *selection, *flags, code=code)
                self.assertEqual(set(result), {"epoch", "revision", "time_ms", "barrier", "request_id", "remaining"})
                self.assertEqual(result["revision"], result["barrier"]["id"])


class Changes(Commands):
    def test_G5_applying_a_policy_again_reports_the_sessions_that_it_has_revoked(self):
        def write_policy(resource):
            rule = {"name": "all", "requesters": ["*"], "resources": [resource]}
            path.write_text(json.dumps({"policy": "db", "on_change": "end", "rules": [rule]}))

        path = self.cluster.dir / "db.yaml"
        write_policy("db/*")
        self.lapse("policy", "apply", path)
        self.open_session("db/old")
        self.lose_point()
        self.lapse("policy", "apply", path)
        write_policy("db/new")
        for command in ["policy", "apply"], ["policy", "apply"], ["apply", *REASON]:
            self.lapse(*command, path, code=NOT_ENDED)
        self.lapse("exposures", "resolve", "--point", "db", *REASON)
        self.lapse("policy", "apply", path)

    def apply_command(self, name, **document):
        """Writes a file, and returns the command that applies it."""
        path = self.cluster.dir / f"{name}.yaml"
        path.write_text(json.dumps(document))
        return "apply", path, "--yes", *REASON

    def test_repeating_a_change_of_roles_or_eligibility_reports_the_sessions_that_it_has_revoked(self):
        def set_roles(user, role):
            return "cluster", "roles", "set", principal(user), role

        def put(user, resource):
            flags = "--member", principal(user), "--resource", resource, "--expires", "+1d"
            return "eligibility", "put", user, *flags, *REASON

        def roles(user):
            return [{"member": principal(user), "roles": ["auditor"]}]

        def eligibility(user):
            until = time.strftime("%Y-%m-%d", time.gmtime(time.time() + 3 * 86400))
            return [{"name": user, "member": principal(user), "resources": ["web/*"], "reason": "test", "until": until}]

        rule = {"name": "all", "requesters": ["*"], "resources": ["db/*"], "eligibility": "required"}
        self.lapse(*self.apply_command("policy", policy="db", rules=[rule]))
        self.point.deregister()
        unrelated = [
            self.apply_command("unrelated", roles=roles("dev2"), eligibility=eligibility("dev2")),
            set_roles("dev2", "auditor"),
            put("dev2", "web/*"),
        ]
        # Each row has a command, and the exit code of its repetition if no session is open.
        for command, code in [
            (set_roles("dev1", "auditor"), 0),
            (set_roles("dev1", "--remove"), NO_MATCH),
            (put("dev1", "web/*"), 0),
            (("eligibility", "remove", "dev1"), ERROR),
            (self.apply_command("roles", roles=roles("dev1")), 0),
            (self.apply_command("eligibility", eligibility=eligibility("dev1")), 0),
            ((*self.apply_command("pruned", eligibility=[]), "--prune"), 0),
        ]:
            self.lapse(*set_roles("dev1", "requester"))
            self.lapse(*put("dev1", "db/*"))
            with Point(self.cluster, "edge", lease_ms=60000, ends="SESSIONS", locations=["host1"]) as self.point:
                self.open_session("db/orders")
                self.lose_point()
            self.lapse(*command, code=NOT_ENDED)
            self.lapse(*command, code=code or NOT_ENDED)
            for other in unrelated:
                self.lapse(*other, code=0 if "roles" in other else NOT_ENDED)
                self.lapse(*other, "--until", "committed")
            self.lapse("exposures", "resolve", "--point", "edge", *REASON)
            self.lapse(*command, code=code)

    def policy_command(self, resource, **rule):
        rule |= {"name": "all", "requesters": ["*"], "resources": [resource]}
        return self.apply_command("policy", policy="db", on_change="end", rules=[rule])

    def roles_command(self, *users):
        return self.apply_command("roles", roles=[{"member": principal(user), "roles": ["auditor"]} for user in users])

    def check_hold_and_confirmation(self, apply, hold):
        for user in "dev1", "dev2":
            request = dict(subject=principal(user), resource="db/orders", actions=["read"], justification="work")
            grant = self.cluster.grants(user, "Request", duration_ms=3600000, **request).grant
            self.cluster.grants("oncall", "Approve", grant_id=grant.id)
        self.lose_point()
        self.lapse("lifecycle", "set", "--movers", 1)
        for _ in range(2):
            self.lapse(*apply, code=INCOMPLETE)
        self.lapse("lifecycle", "confirm", hold, code=NOT_ENDED)
        self.lapse(*apply, code=NOT_ENDED)

    def test_applying_roles_again_reports_their_hold_and_its_confirmation(self):
        self.check_hold_and_confirmation(self.roles_command("dev1", "dev2"), "roles")

    def test_applying_a_policy_again_reports_its_hold_and_its_confirmation(self):
        self.lapse(*self.policy_command("db/*"))
        self.check_hold_and_confirmation(self.policy_command("db/new"), "policy:db")

    @pytest.mark.no_sanitizer
    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_a_repeated_change_reports_an_exposure_that_has_outlived_its_barrier(self):
        self.cluster = self.enterContext(RebootingCluster(nodes=1, settings=LONG_LEASES))
        self.lapse(*self.policy_command("db/*"))
        with Point(self.cluster, "db", lease_ms=60000, ends="SESSIONS", locations=["host1"]) as self.point:
            _, last = self.open_session("db/old"), self.open_session("db/new")
            self.lose_point()
        commands = self.policy_command("db/new"), self.roles_command("dev1")
        for command in commands:
            self.lapse(*command, code=NOT_ENDED)
        self.cluster.reboot("+2h")
        for _ in range(2):  # Each of these unrelated writes discards expired barriers.
            self.lapse("cluster", "roles", "set", principal("dev2"), "auditor")
        self.lapse("barrier", last.id, code=ERROR)
        codes = [self.cluster.lapse("operator", *command, code=None).returncode for command in commands]
        self.assertEqual(codes, [NOT_ENDED, NOT_ENDED])
        self.lapse("exposures", "resolve", "--point", "db", *REASON)
        eventually("the grants are removed", lambda: not self.lapse("list", "--state", "revoked"))
        for command in commands:
            self.lapse(*command)

    def put_command(self, resource):
        flags = "--member", principal("dev1"), "--resource", resource, "--expires", "+1d"
        return "eligibility", "put", "dev1", *flags, *REASON

    def test_G5_a_change_fails_while_a_grant_that_another_command_has_revoked_has_a_session(self):
        def set_roles(user):
            return "cluster", "roles", "set", principal(user), "auditor"

        def apply_policy(name):
            rule = {"name": "all", "requesters": ["*"], "resources": [f"{name}/*"]}
            return "policy", "apply", self.apply_command(name, policy=name, rules=[rule])[1]

        self.lapse(*apply_policy("db")), self.lapse(*apply_policy("web")), self.lapse(*self.put_command("db/*"))
        grant, _ = self.open_session("db/orders"), self.open_session("db/bystander")
        session = self.point.fail(grant, "the process does not exit")
        eventually("the exposure is committed", self.point.is_reported)
        in_scope = [apply_policy("db"), apply_policy("web"), self.put_command("db/*"), self.roles_command("dev2")]
        for command in in_scope:
            self.lapse(*command)  # The grant is still active.
        self.lapse("revoke", "--resource", "db/orders", "--until", "committed")
        for command in *in_scope, set_roles("dev1"):
            self.assertIn("--until committed", self.cluster.output("operator", *command, code=FAILED))
            self.lapse(*command, "--until", "committed")
        self.lapse(*set_roles("dev2"))
        self.lapse("eligibility", "remove", "dev1", code=FAILED)
        self.lapse("policy", "remove", "web", code=FAILED)
        self.point.terminate(session)
        eventually("the exposure is resolved", lambda: not self.lapse("exposures"))
        self.assertEqual(self.cluster.output("operator", *apply_policy("db")).count("\n"), 1)

    def test_G5_a_change_waits_for_a_point_that_has_not_confirmed_an_earlier_revocation(self):
        grant = self.open_session("db/orders")
        self.point.enforces = False
        self.lapse("revoke", grant.id, "--until", "committed")
        self.lapse(*self.roles_command("dev2"), "--timeout", "1s", code=PENDING)
        self.point.enforces = True
        self.point.acknowledge()
        self.lapse(*self.roles_command("dev2"))

    def test_G5_applying_pruned_policies_again_reports_their_hold(self):
        rule = {"name": "all", "requesters": ["*"], "resources": ["db/*"]}
        strict = self.apply_command("db", policy="db", priority=1, rules=[rule | {"eligibility": "required"}])
        self.lapse(*strict)
        for user in "dev1", "dev2":
            flags = "--member", principal(user), "--resource", "db/*", "--expires", "+1d"
            self.lapse("eligibility", "put", user, *flags, *REASON)
            request = dict(subject=principal(user), resource="db/orders", actions=["read"], justification="work")
            grant = self.cluster.grants(user, "Request", duration_ms=3600000, **request).grant
            self.cluster.grants("oncall", "Approve", grant_id=grant.id)
        self.lapse(*self.apply_command("legacy", policy="legacy", rules=[rule]))
        for user in "dev1", "dev2":
            self.lapse("eligibility", "remove", user)
        self.lapse("lifecycle", "set", "--movers", 1)
        for _ in range(2):
            self.lapse(*strict, "--prune", code=INCOMPLETE)

    def test_G5_narrowing_the_last_basis_of_another_policys_grant_reports_its_session(self):
        def apply_policy(name, resource, **more):
            rule = {"name": "all", "requesters": ["*"], "resources": [resource], **more}
            return "policy", "apply", self.apply_command(name, policy=name, rules=[rule])[1]

        self.lapse(*apply_policy("db", "db/*", eligibility="required")), self.lapse(*self.put_command("db/*"))
        self.open_session("db/orders")
        self.lose_point()
        self.lapse(*apply_policy("legacy", "db/*")), self.lapse("eligibility", "remove", "dev1")
        for _ in range(2):
            self.lapse(*apply_policy("legacy", "web/*"), code=NOT_ENDED)

    def test_only_the_revoking_run_reports_a_check_only_point(self):
        with Point(self.cluster, "check-only", lease_ms=60000, ends="NOTHING"):
            self.cluster.request_active(resource="db/orders")
            self.lapse(*self.roles_command("dev1"), code=NOT_ENDED)
            self.lapse(*self.roles_command("dev1"))
        self.lapse(*self.roles_command("dev1"))


def test_backup_units_do_not_retry_after_a_conflict_or_damaged_records():
    for name in "archive", "backup":
        codes = re.search(r"RestartPreventExitStatus=(.*)", (ROOT / f"dist/lapse-{name}.service").read_text())[1]
        assert {CONFLICT, BAD_RECORDS} <= set(map(int, codes.split()))
