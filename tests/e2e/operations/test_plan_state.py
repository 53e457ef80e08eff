"""Tests how run.sh treats a cluster and machines whose state differs from the plan's records."""

import json
import re

import pytest

from tests.support.harness import eventually, run
from tests.support.planned_machines import NODES, STEPS, PlannedCase

pytestmark = pytest.mark.no_sanitizer

WEB, BACKUP, SPARE = "127.0.0.11", "127.0.0.12", "127.0.0.13"
AGENT = f"spiffe://example.org/proxy/agent-{WEB}"


class PlannedAgent(PlannedCase):
    def setUp(self):
        super().setUp()
        self.install(NODES[:1], "--agent", f"{WEB}/web/*")

    def set_scope(self, *patterns):
        config = self.dir / f"agent-{WEB}/agent.conf"
        config.write_text(
            re.sub(r"(?m)(^scope = .*\n)+", "".join(f"scope = {p}\n" for p in patterns), config.read_text())
        )

    def scope_of_role(self):
        return next((set(r["scope"]) for r in self.list_json("cluster", "roles", "list") if r["member"] == AGENT), None)

    def verdict(self, resource):
        body = json.dumps({"subject": "user:dev1", "resource": resource, "action": "read"})
        socket = self.work / WEB / "run/lapse-agent/http.sock"
        done = run("curl", "-s", "--unix-socket", socket, "--json", body, "http://localhost/v1/check", check=False)
        return json.loads(done.stdout or "{}").get("reason")

    def test_an_agent_is_not_installed_without_the_choice_of_termination(self):
        config = self.dir / f"agent-{WEB}/agent.conf"
        config.write_text(config.read_text().replace("termination = none", "# termination ="))
        self.run_sh("others", error="set point.termination = none")
        self.assertIn("\ntermination = none", (self.work / WEB / "etc/lapse/agent.conf").read_text())

    def test_a_role_keeps_the_old_scope_until_the_agent_has_restarted(self):
        self.set_scope("web/reports", "api/*")
        self.assertIn("has a new scope", self.run_sh("others", error="its role keeps web/*").stdout)
        self.assertEqual(self.scope_of_role(), {"web/*", "web/reports", "api/*"})
        eventually("the agent decides", lambda: self.verdict("web/reports") == "NO_GRANT")
        self.assertIn("has a new scope", self.run_sh("others", error="its role keeps web/*").stdout)

        self.systemctl(WEB, "restart", "lapse-agent")
        self.assertNotIn("systemctl restart", self.run_sh("others").stdout)
        self.assertEqual(self.scope_of_role(), {"web/reports", "api/*"})
        eventually("the agent decides", lambda: self.verdict("api/orders") == "NO_GRANT")

    @pytest.mark.long
    def test_a_role_that_an_operator_has_reduced_or_removed_is_not_restored(self):
        installed = self.work / WEB / "etc/lapse/agent.conf"
        self.set_scope("web/*", "api/*")
        self.lapse("cluster", "roles", "set", AGENT, "enforcer", "--scope=web/reports", "--yes")
        self.run_sh("others", error="its role was changed outside this copy of the plan")
        self.assertEqual(self.scope_of_role(), {"web/reports"})
        self.assertNotIn("api/*", installed.read_text())

        self.lapse("cluster", "roles", "set", AGENT, "--remove")
        self.run_sh("others", error="has expired or was removed")
        with self.copy_without("has-role"):
            self.run_sh("others", error="has expired or was removed")
        self.assertIsNone(self.scope_of_role())

    @pytest.mark.long
    def test_a_part_is_removed_only_with_its_credentials_and_can_be_added_again(self):
        settings = self.dir / "plan.conf"
        original = settings.read_text()
        settings.write_text(re.sub(r"(?m)^agents=.*", "agents=", original))
        self.run_sh("others", error="keeps its role and certificate")
        settings.write_text(original)

        self.plan("--remove", f"agent-{WEB}")
        self.run_sh(*STEPS)
        self.assertIsNone(self.scope_of_role())
        self.assertFalse((self.work / WEB / "etc/lapse/agent.key").exists())
        self.plan("--agent", f"{WEB}/api/*")
        self.run_sh(*STEPS)
        self.assertEqual(self.scope_of_role(), {"api/*"})

    @pytest.mark.long
    def test_a_file_that_was_changed_on_the_machine_is_reported_and_a_deleted_one_is_installed(self):
        installed = self.work / WEB / "etc/lapse/agent.conf"
        original = installed.read_text()
        installed.write_text(original + "# A local change.\n")
        self.assertIn("agent.conf was changed on this machine", self.run_sh("others").stderr)
        self.assertNotEqual(installed.read_text(), original)
        installed.unlink()
        self.run_sh("others")
        self.assertEqual(installed.read_text(), original)


@pytest.mark.long
class Machines(PlannedCase):
    def test_a_copy_of_the_plan_without_its_markers_initialises_no_node_that_has_lost_its_data(self):
        self.install(NODES)
        self.wipe(NODES[2])
        with self.copy_without("initialised", "member", "node3.pem", "login-signer-3.pem"):
            ssh = self.work / "bin/ssh"
            original = ssh.read_text()
            ssh.write_text(original.replace("\n", f'\n[ "$1" = {NODES[2]} ] || exit 255\n', 1))
            self.run_sh("prepare", "sign", "nodes", error="until a majority of the nodes responds")
            ssh.write_text(original)
            self.run_sh("prepare", "sign", "nodes", error="must not rejoin")
        self.assertEqual(list(self.work.glob(f"{NODES[2]}/var/lib/lapse/*")), [])

    def test_a_failing_backup_is_reported_and_a_previous_backup_machine_loses_its_certificate(self):
        self.install(NODES[:1], "--backup", BACKUP)
        backups = self.work / BACKUP / "var/lib/lapse-backup"
        backups.rename(self.work / "backups")
        backups.symlink_to(self.work / "unmounted/backups")
        self.assertFalse(self.systemctl(BACKUP, "restart", "lapse-backup", check=False))
        self.run_sh("others", error="lapse-backup failed")
        backups.unlink()

        previous = self.work / BACKUP / "etc/lapse/backup.pem"
        self.run_until_check("renew", "backup")
        self.assertNotIn("X509 CRL", (self.dir / "pki/ca.pem").read_text())
        settings = self.dir / "plan.conf"
        settings.write_text(settings.read_text().replace(f"backup={BACKUP}", f"backup={SPARE}"))
        self.run_until_check("renew", "backup")
        self.assertTrue(self.is_revoked(previous))
        self.assertFalse(self.is_revoked(self.work / SPARE / "etc/lapse/backup.pem"))
        self.assertIn("X509 CRL", (self.work / NODES[0] / "etc/lapse/authorities.pem").read_text())
