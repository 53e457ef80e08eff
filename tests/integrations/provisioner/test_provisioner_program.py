"""Tests `lapse provisioner` with an external program that manages the access."""

import json
import pathlib
import signal
import unittest

import pytest

from tests.integrations.provisioner.provisioner_checks import (
    ABSENT,
    EXIT_FAILED,
    ENFORCED,
    FAILED,
    exceed_exposure_grants,
    exposures,
    outcome,
    wait_enforced,
    wait_scanned,
)
from tests.support.harness import LONG_LEASES, Cluster, assert_conventional, eventually, free_ports, principal
from tests.integrations.provisioner.provisioner import Provisioner
from tests.support.proxies import fetch

pytestmark = pytest.mark.slow

PROGRAM = """#!/usr/bin/python3
import os, pathlib, sys
members = pathlib.Path(__file__).with_suffix(".members")
lines = set(members.read_text().splitlines()) if members.exists() else set()
if sys.argv[1] == "list":
    print("\\n".join(sorted(lines)))
    sys.exit()
if os.path.exists(str(members) + ".broken"):
    sys.exit("the directory can't be reached")
member = " ".join(sys.argv[2:])
(lines.add if sys.argv[1] == "begin" else lines.discard)(member)
with open(str(members) + ".log", "a") as log:
    print(sys.argv[1], member, os.environ["LAPSE_GRANT"], os.environ["LAPSE_SUBJECT"], os.environ["LAPSE_KEEPS"],
          file=log)
members.write_text("".join(line + "\\n" for line in sorted(lines)))
"""


# A member's session is a file that `begin` creates and only `end` removes.
SESSIONS_PROGRAM = """#!/bin/sh
cd "${0%/*}"
case $1 in
begin)
    # A background job adds the member again when the file "slow" is removed.
    if [ -e slow ]; then
        setsid sh -c 'echo $$ >"job-$1"; while [ -e slow ]; do sleep 0.1; done; : >"members/$1 $2"' - "$2" "$3" 2>&- &
    fi
    : >"members/$2 $3"; : >"sessions/$2" ;;
end) if [ -e broken ]; then printf '%0200d' 0 >&2; exit 1; fi; rm -f "members/$2 $3" "sessions/$2" ;;
list) ls members ;;
esac
"""

BREAK_GLASS_POLICY = """policy: emergency
rules:
  - {name: break-glass, break_glass: true, requesters: ["*"], resources: ["*"], approval: {automatic: true}}
"""


class ScanByAProgram(unittest.TestCase):
    resource = "db/prod/orders"

    def setUp(self):
        self.cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        self.members, self.sessions, program = (self.cluster.dir / name for name in ("members", "sessions", "switch"))
        self.members.mkdir()
        self.sessions.mkdir()
        program.write_text(SESSIONS_PROGRAM)
        program.chmod(0o755)
        self.provisioner = Provisioner(
            self.cluster,
            "directory",
            f"[database directory]\nkind = exec\nresource = {self.resource}\ncommand = {program}\n"
            "role.read = readers\n",
        )
        self.addCleanup(self.provisioner.stop)
        self.provisioner.start().wait_settled()

    def test_G5_a_scan_terminates_the_sessions_of_a_member_that_was_removed_by_hand(self):
        grant = self.cluster.request_active(actions=["read"])
        eventually("dev1 has a session", (self.sessions / "dev1").exists)
        self.provisioner.stop()
        self.cluster.lapse("operator", "revoke", grant.id, "--reason", "over", code=ABSENT)
        (self.members / "dev1 readers").unlink()
        self.provisioner.start()
        wait_enforced(self.cluster, grant)
        self.assertEqual(list(self.sessions.iterdir()), [])

    def test_lapse_run_fails_before_it_requests_a_grant_that_the_provisioner_would_ignore(self):
        started = self.cluster.dir / "started"
        flags = "--action", "read", "--duration", "1m", "--reason", "migration"
        for more in (), ("--yes",), ("--break-glass",):
            done = self.cluster.lapse(
                "dev1", "run", "--resource", self.resource, *flags, *more, "--", "touch", started, code=10
            )
            self.assertIn("a provisioner enforces the resource, and ignores bound grants", done.stderr)
        self.assertEqual((started.exists(), list(self.cluster.grants("operator", "List").grants)), (False, []))

        policy = self.cluster.dir / "policy.yaml"
        policy.write_text(BREAK_GLASS_POLICY)
        self.cluster.lapse("operator", "policy", "apply", policy)
        done = self.cluster.lapse(
            "dev1", "run", "--resource", self.resource, *flags, "--break-glass", "--", "touch", started, code=10
        )
        self.assertIn("a provisioner enforces the resource, and ignores bound grants", done.stderr)
        self.assertFalse(started.exists())
        (grant,) = self.cluster.grants("operator", "List").grants
        self.assertIn("COMPLETED", self.cluster.output("operator", "get", grant.id))

    def test_G5_a_process_of_an_earlier_begin_cannot_add_the_member_after_the_revocation(self):
        def is_running(account):
            try:
                return b"members" in pathlib.Path(f"/proc/{jobs[account]}/cmdline").read_bytes()
            except (FileNotFoundError, ProcessLookupError):
                return False

        def start_job(account):
            grants[account] = self.cluster.request_active(subject=f"user:{account}", actions=["read"])
            path = self.cluster.dir / f"job-{account}"
            jobs[account] = int(eventually("the job is running", lambda: path.exists() and path.read_text()))

        grants, jobs = {}, {}
        (self.cluster.dir / "slow").touch()
        for account in "dev1", "dev2":
            start_job(account)
        output = self.cluster.lapse("operator", "revoke", grants["dev1"].id, "--reason", "over").stdout
        self.assertIn("Supervised: each provisioned account's role memberships", output)
        self.assertEqual((is_running("dev1"), is_running("dev2")), (False, True))
        self.provisioner.stop()
        self.cluster.lapse("operator", "revoke", grants["dev2"].id, "--reason", "over", "--until", "committed")
        self.provisioner.start()
        wait_enforced(self.cluster, grants["dev2"])
        self.assertEqual((is_running("dev2"), list(self.members.iterdir())), (False, []))

    def test_G5_a_scan_with_another_mapping_of_grants_to_accounts_is_no_evidence(self):
        grant = self.cluster.request_active(actions=["read"])
        eventually("dev1 has a session", (self.sessions / "dev1").exists)
        self.provisioner.stop()
        self.cluster.lapse("operator", "revoke", grant.id, "--reason", "over", code=ABSENT)
        original = self.provisioner.path.read_text()
        changed = [
            original + "user = staff_${name}\n",
            original + f"account.other = {principal('dev1')}\n",
            original.replace("role.read", "role.select"),
        ]
        (self.members / "dev1 readers").unlink()
        for text in changed:
            scans = self.provisioner.log().count("left by earlier processes")
            self.provisioner.path.write_text(text)
            self.provisioner.start().wait_settled(scans + 1)
            # Wait for a revocation, because the provisioner confirms it only after reporting its scan.
            self.cluster.lapse(
                "operator",
                "revoke",
                self.cluster.request_active(subject=principal("dev2"), actions=["connect"]).id,
                "--reason",
                "over",
            )
            eventually(
                "the scan has no termination in progress",
                lambda: "SESSION" not in exposures(self.cluster, self.resource),
                pause_s=0.2,
            )
            self.assertEqual(self.provisioner.stop(), 0)
            self.assertTrue((self.sessions / "dev1").exists())
            self.assertNotEqual(outcome(self.cluster, grant), ENFORCED, text)
        unrelated = (
            original[original.index("[database") :]
            .replace("directory]", "other]")
            .replace(self.resource, "db/prod/other")
            .replace("readers", "others")
        )
        self.provisioner.path.write_text(
            original + f"account.dev1 = {principal('dev1')}\n" + unrelated + "user = staff_${name}\n"
        )
        self.provisioner.start()
        wait_enforced(self.cluster, grant)
        self.assertEqual(list(self.sessions.iterdir()), [])

    def list_kinds(self, subject):
        """Returns the kinds of the exposures that concern the subject."""
        listed = self.cluster.lapse("operator", "exposures", "--subject", subject, "--output", "json").stdout
        return {json.loads(line)["kind"].removeprefix("EXPOSURE_") for line in listed.splitlines()}

    def add_members(self):
        """Gives the role to more members than one exposure report can list, and makes each removal fail."""
        grants = [self.cluster.request_active(subject=f"user:member{i}", actions=["read"]) for i in range(50)]
        eventually("every subject has a session", lambda: len(list(self.sessions.iterdir())) == len(grants))
        (self.cluster.dir / "broken").touch()
        return grants

    def revoke_all(self, grants):
        for grant in grants:
            self.cluster.grants("operator", "Revoke", grant_id=grant.id, reason="over")

    def wait_truncated(self):
        eventually(
            "the report is truncated", lambda: "TRUNCATED" in exposures(self.cluster, self.resource), pause_s=0.2
        )

    def test_G5_a_truncated_report_concerns_only_the_users_with_a_grant_and_needs_no_attestation(self):
        grants = self.add_members()
        self.revoke_all(grants)
        self.wait_truncated()
        self.assertIn("TRUNCATED", self.list_kinds("user:member49"))
        self.cluster.lapse("operator", "offboard", principal("dev2"), "--reason", "left")
        self.provisioner.stop()
        eventually("the instance has ended", lambda: "ABSENT" in self.list_kinds("user:member49"))
        self.assertEqual(self.list_kinds(principal("dev2")), set())
        (self.cluster.dir / "broken").unlink()
        self.provisioner.start()
        wait_enforced(self.cluster, grants[-1])
        self.assertEqual(list(self.sessions.iterdir()), [])

    def test_G5_a_scan_finds_each_role_of_many_failed_revocations_of_grants_with_two_roles(self):
        """The scan reads the accounts and roles from the exposures, so the guard must not aggregate them."""
        self.provisioner.stop()
        self.provisioner.path.write_text(self.provisioner.path.read_text() + "role.write = writers\n")
        self.provisioner.start().wait_settled(2)
        grants = [self.cluster.request_active(subject=f"user:member{i}", actions=["read", "write"]) for i in range(12)]
        eventually("every subject has both roles", lambda: len(list(self.members.iterdir())) == 2 * len(grants))
        (self.cluster.dir / "broken").touch()
        self.revoke_all(grants)
        eventually(
            "all have failed", lambda: all(outcome(self.cluster, each) == FAILED for each in grants), pause_s=0.2
        )
        self.provisioner.stop()
        for path in *self.members.iterdir(), self.cluster.dir / "broken":
            path.unlink()
        self.provisioner.start()
        for grant in grants:
            wait_enforced(self.cluster, grant)
        self.assertEqual(list(self.sessions.iterdir()), [])

    def test_G5_a_failed_scan_names_each_grant_in_a_window_and_no_other_user(self):
        exceed_exposure_grants(self.cluster, self.resource)
        grants = [self.cluster.request_active(actions=["read"]) for _ in range(2)]
        eventually("dev1 has a session", (self.sessions / "dev1").exists)
        self.provisioner.stop()
        self.revoke_all(grants)
        (self.cluster.dir / "broken").touch()
        self.provisioner.start()
        wait_scanned(self.cluster, self.resource)
        self.assertEqual([outcome(self.cluster, grant) for grant in grants], [FAILED, FAILED])
        self.assertEqual((self.list_kinds(principal("dev1")), self.list_kinds(principal("dev2"))), ({"SESSION"}, set()))
        (self.cluster.dir / "broken").unlink()
        for grant in grants:
            wait_enforced(self.cluster, grant)
        self.assertEqual(list(self.sessions.iterdir()), [])

    def test_G5_a_scan_does_not_resolve_an_exposure_whose_grants_may_have_been_dropped(self):
        """A truncated exposure report omits adopted sessions, and the cluster may already have deleted the grants of
        those sessions."""
        grants = self.add_members()
        self.provisioner.stop()
        self.revoke_all(grants)
        eventually("the instance has ended", lambda: "ABSENT" in exposures(self.cluster, self.resource))
        self.cluster.lapse("operator", "exposures", "resolve", "--point", "directory", "--reason", "a mistake")
        self.provisioner.start()
        self.wait_truncated()
        self.assertEqual(self.list_kinds(principal("dev2")) - {"SESSION"}, {"TRUNCATED"})
        self.provisioner.stop()
        (self.cluster.dir / "broken").unlink()
        self.provisioner.start()
        eventually("the scan has stopped", lambda: "cannot complete the scan" in self.provisioner.log())
        eventually("the sessions are terminated", lambda: not list(self.sessions.iterdir()))
        self.assertEqual(self.provisioner.stop(), 0)
        self.assertNotIn("left by earlier processes", self.provisioner.log().partition("cannot complete the scan")[2])
        self.assertIn("ABSENT", self.list_kinds(principal("dev2")))


class ByAProgram(unittest.TestCase):
    def test_external_program_manages_access_to_an_unsupported_system(self):
        cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        program, members = cluster.dir / "ldap-group", cluster.dir / "ldap-group.members"
        (port,) = free_ports(1)
        program.write_text(PROGRAM)
        program.chmod(0o755)
        members.write_text("outsider on-call team\n")
        provisioner = Provisioner(
            cluster,
            "directory",
            f"[database directory]\nkind = exec\nresource = db/prod/orders\ncommand = {program}\n"
            f"role.read = on-call team\n[metrics]\nlisten = 127.0.0.1:{port}\n",
        )
        self.addCleanup(provisioner.stop)
        provisioner.start().wait_settled()
        self.assertIn("found a database role that was granted outside Lapse; it is left in place", provisioner.log())
        self.assertEqual(
            provisioner.check(),
            (
                "directory: outsider has the role on-call team, which does not come from a Lapse grant; "
                "it remains until you revoke it manually\n",
                1,
            ),
        )
        grant = cluster.request_active(actions=["read"])
        eventually("dev1 is a member", lambda: "dev1 on-call team\n" in members.read_text())
        page = fetch(port, "/metrics")[2]
        self.assertIn("\nlapse_guard_sessions 1\n", page)
        broken = cluster.dir / "ldap-group.members.broken"
        broken.touch()
        cluster.lapse("operator", "revoke", grant.id, "--reason", "over", code=EXIT_FAILED)
        self.assertIn(
            "the directory can't be reached", cluster.lapse("operator", "barrier", grant.id, code=EXIT_FAILED).stdout
        )
        broken.unlink()
        eventually("the removal is retried", lambda: members.read_text() == "outsider on-call team\n")
        provisioner.path.write_text(
            provisioner.path.read_text().replace("= on-call team", "= nobody") + "[log]\nformat = json\n"
        )
        provisioner.send(signal.SIGHUP)
        eventually(
            "the reload lists the settings that require a restart",
            lambda: '"settings":"database directory.role"' in provisioner.log(),
        )
        self.assertEqual(
            (cluster.dir / "ldap-group.members.log").read_text().splitlines()[-1],
            f"end dev1 on-call team {grant.id} user:dev1 nothing",
        )
        assert_conventional(self, page)
