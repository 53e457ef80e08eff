"""Tests the states of enforcement points, and the findings that `cluster status` and `cluster check` share."""

import json
import re
import signal
import time
import unittest

import pytest

from tests.support import documents
from tests.support.agent import Agent
from tests.support.harness import FAKETIME, LONG_LEASES, Cluster, eventually, free_ports, principal
from tests.support.point import Point
from tests.support.proxies import fetch
from tests.support.rebooting_cluster import RebootingCluster

LEASE_S = 3


class Health(unittest.TestCase):
    def findings(self, node, user="operator"):
        response = self.cluster.call(user, "Cluster", "Status", node)
        return {(finding.name, finding.culprit): finding for finding in response.findings}

    def wait_for_finding(self, name, culprit, is_present=True):
        for node in self.cluster.alive():
            eventually(
                f"node {node.id} {'reports' if is_present else 'no longer reports'} {name} of {culprit}",
                lambda: ((name, culprit) in self.findings(node)) == is_present,
            )

    def wait_for_point(self, name, **fields):
        def matches(node):
            points = self.cluster.call("operator", "Enforcement", "ListPoints", node).points
            return any(p.id == name and all(getattr(p, key) == fields[key] for key in fields) for p in points)

        for node in self.cluster.alive():
            eventually(f"node {node.id} lists {name} with {fields}", lambda: matches(node))

    def failures(self):
        lines = self.cluster.lapse("operator", "cluster", "check", "--output", "json", code=1).stdout.splitlines()
        return [(each.get("finding"), each["target"]) for each in map(json.loads, lines) if each["result"] == "failed"]

    def test_a_frozen_agent_is_silent_at_every_node_without_a_write(self):
        cluster = self.cluster = self.enterContext(Cluster(nodes=3))
        agent = Agent(cluster, "web", cluster.nodes[1:2], settings="discover-endpoints = no").start()
        self.addCleanup(agent.stop)
        agent.wait_for("NO_GRANT")
        self.wait_for_point("web", state="connected", node_id=2, can_serve=True)

        agent.process.send_signal(signal.SIGSTOP)
        self.addCleanup(agent.process.send_signal, signal.SIGCONT)
        self.wait_for_point("web", state="silent", node_id=2, can_serve=False)
        self.wait_for_finding("point_silent", "point web")
        self.assertRegex(cluster.output("operator", "points"), r"\nweb .* silent +2 +\S+ ago .* no\n")
        self.assertRegex(
            cluster.output("operator", "cluster", "status", "--voters", "3", "--timeout", "2m"),
            r"(?s)\nCRITICAL +point web has been silent .*\ndegraded: [^\n]*point web has been silent",
        )
        self.assertIn(("point_silent", "point web"), self.failures())
        self.assertEqual(cluster.nodes[0].metric('lapse_point_unhealthy{point="web",condition="silent"}'), 1)
        self.assertEqual(cluster.nodes[2].metric("lapse_points_silent"), 1)
        silent = 'lapse_findings{kind="point_silent",severity="critical"}'
        eventually("the finding is counted", lambda: all(node.metric(silent) == 1 for node in cluster.nodes))
        for_requester = cluster.output("dev1", "cluster", "status")
        self.assertNotIn("web", for_requester)
        self.assertRegex(for_requester, r"\ndegraded: .*only operators and auditors may read")

        agent.process.send_signal(signal.SIGCONT)
        self.wait_for_point("web", state="connected", can_serve=True)
        self.wait_for_finding("point_silent", "point web", False)
        eventually("the count is reset", lambda: all(node.metric(silent) == 0 for node in cluster.nodes))

    def test_an_agent_counts_the_outages_that_no_scrape_has_observed(self):
        cluster = self.cluster = self.enterContext(Cluster(nodes=1))
        (port,) = free_ports(1)
        agent = Agent(cluster, "web", cluster.nodes, settings=f"[metrics]\nlisten = 127.0.0.1:{port}").start()
        self.addCleanup(agent.stop)
        agent.wait_for("NO_GRANT")
        names = re.findall(
            r"lapse_\w+", documents.block("docs/operations/monitoring.md", "increase(lapse_guard_outages")
        )

        def count_outages():
            page = fetch(port, "/metrics")[2]
            return [float(re.search(rf"(?m)^{name} (.*)", page)[1]) for name in names]

        for frozen in cluster.nodes[0].process, agent.process:
            began, (n, seconds) = time.monotonic(), count_outages()
            frozen.send_signal(signal.SIGSTOP)
            self.addCleanup(frozen.send_signal, signal.SIGCONT)
            time.sleep(LEASE_S + 1)
            frozen.send_signal(signal.SIGCONT)
            agent.wait_for("NO_GRANT")
            later_n, later_seconds = count_outages()
            self.assertGreater(later_n, n)
            self.assertTrue(0.5 < later_seconds - seconds < time.monotonic() - began, (seconds, later_seconds))

        def is_steady():
            before = count_outages()
            time.sleep(LEASE_S / 2)
            return count_outages() == before

        eventually("a renewal is no outage", is_steady)

    def test_a_point_reports_that_it_cannot_serve_without_a_write(self):
        cluster = self.cluster = self.enterContext(Cluster(nodes=3, settings=LONG_LEASES))
        point = self.enterContext(Point(cluster, "db-1", node=cluster.nodes[2], lease_ms=60000))
        self.wait_for_point("db-1", can_serve=True)
        eventually("the point's first report is committed", lambda: point.in_flight is None and not point.wants_report)
        revision = cluster.call("operator", "Enforcement", "ListPoints").revision
        for sent, shown in ("the database is down",) * 2, ("a\nb", "the reported reason is not one line of text"):
            point.problem = sent
            self.wait_for_point("db-1", state="connected", node_id=3, can_serve=False, problem=shown)
            self.wait_for_finding("point_cannot_serve", "point db-1")
            self.assertIn(f"no: {shown}", cluster.output("operator", "points"))
        self.assertEqual(cluster.call("operator", "Enforcement", "ListPoints").revision, revision)
        self.assertIn(("point_cannot_serve", "point db-1"), self.failures())
        point.problem = ""
        self.wait_for_finding("point_cannot_serve", "point db-1", False)

    def test_the_deregistration_of_a_silent_point_does_not_clear_its_finding(self):
        cluster = self.cluster = self.enterContext(Cluster(nodes=1))
        grant = cluster.request_active()
        for name, mode in ("db-1", "ALWAYS"), ("db-2", "SESSIONS"):
            point = self.enterContext(Point(cluster, name, lease_ms=2000, ends=mode))
            point.pings = point.acknowledges = False
        cluster.lapse("oncall", "revoke", grant.id, "--reason", "incident", "--timeout", "2m", code=7)
        self.wait_for_finding("point_silent", "point db-1", False)
        self.assertLessEqual({("point_lost", "point db-1"), ("exposure_open", "point db-2")}, set(self.failures()))
        self.enterContext(Point(cluster, "db-1"))
        self.wait_for_finding("point_lost", "point db-1", False)

    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_a_needed_point_and_an_old_audit_backup_are_reported_hours_after_a_reboot(self):
        cluster = self.cluster = self.enterContext(RebootingCluster(nodes=1, recovery_key=True))
        node, backup = cluster.nodes[0], ("operator", "audit", "backup", cluster.dir / "audit")
        self.assertNotIn(("no_recovery_key", ""), self.findings(node))
        self.assertIn(("audit_backup_missing", "audit log"), self.findings(node))
        cluster.lapse(*backup)
        cluster.lapse(*backup, "--confirm")
        self.assertNotIn("audit log", [culprit for _, culprit in self.findings(node)])
        cluster.request_active(resource="web/reports", duration_ms=24 * 3600_000)
        grant = cluster.request_active()
        for name, scope in ("needed", ["db/*", "web/*"]), ("idle", ["db/*"]):
            point = self.enterContext(Point(cluster, name, scope=scope, lease_ms=2000, ends="ALWAYS"))
            point.pings = point.acknowledges = False
        cluster.lapse("oncall", "revoke", grant.id, "--reason", "incident", code=None)
        self.wait_for_finding("point_lost", "point idle")
        self.wait_for_finding("point_lost", "point needed")
        eventually("the files are saved", lambda: all((node.dir / name).exists() for name in ("backup", "lost-points")))

        cluster.reboot("+3h")
        self.wait_for_finding("audit_backup_old", "audit log")
        self.wait_for_finding("point_lost", "point idle", False)
        self.assertIn(("point_lost", "point needed"), self.failures())
        self.enterContext(Point(cluster, "successor", scope=["web/*"]))
        self.wait_for_finding("point_lost", "point needed", False)

    def test_a_check_only_point_is_a_notice(self):
        cluster = self.cluster = self.enterContext(Cluster(nodes=1))
        self.enterContext(Point(cluster, "web", ends="NOTHING"))
        self.wait_for_finding("point_check_only", "point web")
        self.assertEqual(self.findings(cluster.nodes[0])["point_check_only", "point web"].severity, "notice")

    @pytest.mark.long
    def test_G8_a_point_that_confirms_nothing_is_named_and_an_idle_agent_is_not(self):
        cluster = self.cluster = self.enterContext(Cluster(settings=LONG_LEASES))
        agent = Agent(cluster, "idle", cluster.nodes[1:2], point="lease-ms = 60000").start()
        self.addCleanup(agent.stop)
        agent.wait_for("NO_GRANT")
        stuck = self.enterContext(Point(cluster, "stuck", scope=["web/*"], lease_ms=60000))
        stuck.acknowledges = False
        cluster.grants("dev1", "Complete", grant_id=cluster.request_active(resource="other/a").id)
        time.sleep(170)  # The finding needs three minutes (POINT_STATES_UNCONFIRMED_MS).
        self.wait_for_finding("point_blocks_retention", "point stuck")
        self.assertNotIn(("point_blocks_retention", "point idle"), self.findings(cluster.nodes[0]))
        stuck.acknowledges = True
        cluster.request_active(resource="web/a")
        self.wait_for_finding("point_blocks_retention", "point stuck", False)

    def test_an_expired_role_is_reported_until_an_operator_decides(self):
        cluster = self.cluster = self.enterContext(Cluster(nodes=1))
        node, backup, approver = cluster.nodes[0], principal("proxy1"), principal("oncall")
        cluster.lapse("operator", "cluster", "roles", "set", backup, "operator")
        cluster.lapse("operator", "campaign", "start", "q1", "--resource", "lapse/roles/*", "--due", "3s")
        self.wait_for_finding("role_expired", approver)
        self.assertLessEqual({("role_expired", backup), ("role_expired", approver)}, set(self.failures()))
        self.assertEqual(node.metric("lapse_admin_roles_expiring"), 0)
        self.assertGreaterEqual(node.metric("lapse_admin_roles_expired"), 2)
        cluster.lapse("operator", "cluster", "roles", "set", approver, "approver")
        self.wait_for_finding("role_expired", approver, False)
        cluster.lapse("operator", "cluster", "roles", "set", backup, "--remove")
        self.wait_for_finding("role_expired", backup, False)
