"""Follows docs/operations/incidents.md as the on-call engineer would.

Afterwards, the attacker must have no access, and all other users must have the access that they had before."""

import unittest

import pytest

from tests.support import documents
from tests.support.harness import LAPSED, Cluster, eventually, run, spiffe_id
from tests.support.reader import Reader

pytestmark = pytest.mark.no_sanitizer

PAGE = "docs/operations/incidents.md"
ORDERS = ("user:dev1", "db/prod/orders")
POLICY = """policy: usual
rules:
  - {name: anything, requesters: ["user:*"], resources: ["*"]}
"""
THEFT = """set -e
lapse policy remove usual --last
lapse cluster roles set user:intruder operator approver --yes
lapse cluster roles set user:dev2 --remove
lapse cluster roles set user:operator --remove
lapse lock subject user:auditor --reason "it's none of their business" --until committed
lapse cluster domains add corp.example
lapse eligibility put backdoor --member user:intruder --resource 'db/*' --expires +30d --reason 'none'
lapse cluster roles set user:operator operator"""


class OnCall(Reader):
    """Runs the commands for the administration host. tests/machines/test_incidents.sh covers the commands that run
    through ssh."""

    def __init__(self, test):
        super().__init__(test, PAGE, nodes=3)
        commands = [
            command.replace("example.org", "dev.lapse")
            for block in documents.blocks(PAGE, "bash", "# Incidents")
            for command in documents.commands(block)
        ]
        self.commands = [
            command for command in commands if not command.startswith(("ssh ", "for node in ", "./run.sh "))
        ]
        # The nodes and the enforcement point read ca.pem from the cluster's pki directory.
        (self.work / "pki").symlink_to(self.dir / "cluster" / "pki")

    def roles(self):
        return self.shell("operator", "lapse cluster roles list").split()

    def revoked(self, name):
        """Waits until the nodes have loaded the revocation list and reject this certificate."""
        eventually(
            f"{name} is refused",
            lambda: "refused the handshake" in self.shell(name, "lapse whoami --timeout 2s", code=None),
        )


class Incidents(unittest.TestCase):
    def test_the_runbook_recovers_from_stolen_operator_node_and_point_credentials(self):
        reader = OnCall(self)
        point = reader.point()
        (reader.work / "usual.yaml").write_text(POLICY)
        reader.shell(
            "operator",
            "lapse policy apply usual.yaml; lapse cluster roles set user:oncall operator approver; "
            "lapse cluster roles set user:dev2 requester --yes",
        )
        self.stolen_operator(reader, point)
        self.stolen_node(reader, point)
        self.stolen_point(reader, point)
        reader.run_command("lapse cluster status")
        reader.assert_all_commands_ran()

    def stolen_operator(self, reader, point):
        before = [word.replace("approver,operator", "approver") for word in reader.roles()]
        reader.grant("dev2", "db/prod/stock")  # Approved by oncall shortly before the theft.
        reader.shell("oncall", THEFT)
        reader.grant("dev1", ORDERS[1])
        eventually("the attacker's accomplice is admitted", lambda: point.permits(*ORDERS))

        reader.run_command("lapse offboard")
        reader.shell("oncall", "lapse cluster roles list", code=2)
        reader.run_command("lapse audit undo")
        self.assertIn("intruder", (reader.work / "undo.sh").read_text())
        self.assertTrue(point.permits(*ORDERS), "so far nothing was changed")
        reader.run_command("sh undo.sh", code=None)
        self.assertFalse(point.permits(*ORDERS))
        self.assertEqual(reader.shell("operator", "lapse locks --output id").split(), ["subject:user:oncall"])
        reader.shell("operator", "lapse audit undo user:oncall", code=6)
        self.assertIn("anything", reader.shell("operator", "lapse policy show usual"))

        reader.run_command("lapse pki revoke")
        reader.revoked("oncall")
        eventually(
            "a node logs the reason",
            lambda: any(
                "was revoked by its CA" in log.read_text() for log in (reader.dir / "cluster").glob("node*.log")
            ),
        )
        for command in ("lapse pki issue", "lapse unlock", "lapse cluster roles set"):
            reader.run_command(command)
        self.assertEqual(reader.roles(), before)
        reader.take("lapse offboard")  # This command applies when no operator is left, which the next test covers.
        self.assertIn("user:oncall", reader.shell("oncall-new", "lapse whoami"))
        reader.revoked("oncall")

    def stolen_node(self, reader, point):
        reader.shell(
            "dev1",
            "lapse request --resource db/prod/orders --action connect --duration 15m --reason x --output id >asked",
        )
        reader.shell("oncall-new", "lapse approve $(cat asked)")
        eventually("access is permitted", lambda: point.permits(*ORDERS))
        reader.run_command("lapse pki revoke")
        reader.revoked("node3")
        reader.run_command("lapse cluster remove-node")
        eventually("two nodes are left", lambda: reader.shell("operator", "lapse cluster status").count(" voter ") == 2)
        reader.run_command("lapse lock resource")
        self.assertFalse(point.permits(*ORDERS))
        self.assertIn("ROLES_CHANGED", reader.run_command("lapse audit query"))
        reader.run_command("lapse unlock")
        eventually("access is permitted again", lambda: point.permits(*ORDERS))

    def stolen_point(self, reader, point):
        reader.run_command("lapse lock point")
        reader.run_command("lapse cluster roles set")
        eventually("the point's lease is no longer renewed", lambda: point.ask("GET", "/readyz")[0] != 200)
        reader.run_command("lapse revoke", code=None)
        self.assertEqual(reader.shell("operator", "lapse list --state ACTIVE --output id").split(), [])
        reader.run_command("lapse pki revoke")
        reader.revoked("proxy1")
        for command in ("lapse pki issue", "lapse cluster roles set", "lapse unlock"):
            reader.run_command(command)
        point.stop()
        reader.point(user="proxy1-new")

    def test_no_operator_is_left_and_the_runbook_restores_one(self):
        """The attacker has removed the operator role from all other users. An administrator with root on the machines
        recovers the cluster."""
        with Cluster() as cluster:
            cluster.lapse("operator", "cluster", "roles", "set", "user:oncall", "operator", "approver")
            cluster.lapse("oncall", "cluster", "roles", "set", "user:operator", "--remove")
            self.assertIn("has no role", cluster.output("operator", "cluster", "roles", "list", code=2))
            for node in cluster.nodes:
                node.kill()
            node = cluster.nodes[0]
            cluster.nodes = [node]
            # `run.sh restore survivor --sole-operator` runs this command.
            run(LAPSED, "recover", "--yes", "--data-dir", node.dir, "--operator", spiffe_id("operator"))
            node.start()
            cluster.wait_ready()
            self.assertIn("accepts only operators", cluster.output("oncall", "cluster", "roles", "list", code=10))
            cluster.lapse(
                "operator", "offboard", "user:oncall", "--reason", "certificate stolen", "--until", "committed"
            )
            cluster.lapse("operator", "cluster", "open", "--old-nodes-stopped", "--accept-missing-changes")
            self.assertIn("has no role", cluster.output("oncall", "cluster", "roles", "list", code=2))
            self.assertIn("user:operator", cluster.output("operator", "cluster", "roles", "list"))
