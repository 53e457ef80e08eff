"""Tests the roles of a planned installation when `run.sh renew` runs in time, and when everything has expired."""

import re
import shlex

import pytest

from tests.support.harness import FAKETIME, run
from tests.support.planned_machines import NODES, PlannedCase

pytestmark = [pytest.mark.no_sanitizer, pytest.mark.skipif(not FAKETIME, reason="requires faketime")]

WEB, BACKUP = "127.0.0.11", "127.0.0.12"
JOB = "spiffe://example.org/workload/backup"


class Renewal(PlannedCase):
    def expiries(self):
        return {r["member"]: int(r["expires_ms"]) for r in self.list_json("cluster", "roles", "list", "--standing")}

    def add_second_operator(self):
        self.issue("oncall")
        self.lapse("cluster", "roles", "set", "user:oncall", "operator", "--yes")

    def skip_to_day(self, day):
        self.reboot_on_day(day)
        self.lapse("cluster", "set-time", "now")

    def follow_advice(self, done, user=None):
        """Runs the command that run.sh has suggested for an expired role."""
        command, verb = re.search(r"run\w*: lapse (cluster roles (set|certify) .*)", done.stderr).groups()
        self.lapse(*shlex.split(command), *["--yes"] * (verb == "set"), user=user)

    def test_a_renewal_extends_the_role_of_the_backup_job_but_not_those_of_people(self):
        self.install(NODES[:1], "--backup", BACKUP)
        self.add_second_operator()
        before = self.expiries()
        shown = self.run_until_check("renew", "backup").stdout
        after = self.expiries()
        self.assertGreater(after.pop(JOB), before.pop(JOB))
        self.assertEqual(after, before)
        self.assertRegex(shown, r"(?s)\nuser:oncall +operator.*another operator runs: lapse cluster roles certify")

    @pytest.mark.long
    def test_a_renewal_does_not_decide_for_a_campaign_or_extend_a_brief_role(self):
        self.install(NODES[:1], "--backup", BACKUP)
        for change in (
            ("campaign", "start", "roles", "--due=+14d", "--resource=lapse/roles/*"),
            ("cluster", "roles", "certify", JOB, "--duration=7d"),
        ):
            self.lapse(*change)
            before = self.expiries()
            self.run_sh("renew", "backup", error=f"lapse cluster roles certify {JOB}")
            self.assertEqual(self.expiries(), before)

    @pytest.mark.long
    def test_an_expired_role_of_the_plans_operator_is_reported_as_such(self):
        self.install(NODES[:1], "--backup", BACKUP)
        self.skip_to_day(300)
        self.add_second_operator()
        self.run_until_check("renew")
        self.reboot_on_day(400)
        self.lapse("cluster", "set-time", "now", user="oncall")
        self.assertTrue(self.systemctl(BACKUP, "restart", "lapse-backup"))
        done = self.run_sh("nodes", error="PERMISSION_DENIED")
        self.assertNotIn("port", done.stderr)
        self.follow_advice(done, user="oncall")
        self.run_until_check()

    @pytest.mark.long
    def test_an_installation_recovers_after_all_certificates_and_roles_have_expired(self):
        self.install(NODES, "--backup", BACKUP, "--agent", f"{WEB}/web/*")
        self.add_second_operator()
        self.reboot_on_day(400)
        self.run_sh("nodes", error="run.sh renew")

        run(self.dir / "run.sh", "renew", env=self.env, check=False)
        self.lapse("cluster", "set-time", "now")
        self.issue("oncall", "oncall-new")
        self.lapse("cluster", "roles", "certify", "user:oncall")
        self.lapse("cluster", "roles", "certify", "user:operator", user="oncall-new")
        self.follow_advice(self.run_sh(error="backup: its role has expired"))
        self.run_until_check()

        self.assertEqual(set(self.expiries()), {"user:operator", "user:oncall", JOB})
        self.assertNotIn("EXPIRED", self.lapse("cluster", "roles", "list", "--standing"))
        for job in "lapse-backup", "lapse-audit-backup":
            self.assertTrue(self.systemctl(BACKUP, "restart", job))
