"""Follows the migration steps of CHANGELOG.md with export-0.4/, the unmodified output of `lapse export` of release
0.4.0."""

import datetime
import json
import os
import pathlib
import re
import shutil
import unittest

import pytest

from tests.support import documents
from tests.support.harness import LAPSE, Cluster, run

pytestmark = pytest.mark.no_sanitizer

EXPORT = pathlib.Path(__file__).with_name("export-0.4")
EXPORTED_AT = datetime.datetime(2026, 12, 26, 15, 55, tzinfo=datetime.timezone.utc)
ROLES = {
    "group:dba": ["requester"],
    "spiffe://example.org/ci/*": ["requester"],
    "spiffe://example.org/workload/orders-db": ["enforcer"],
    "spiffe://example.org/workload/probe": ["requester", "prober"],
    "spiffe://example.org/workload/proxy1": ["enforcer"],
    "user:auditor": ["auditor"],
    "user:dev1": ["requester"],
    "user:dev2": ["requester"],
    "user:lead1": ["requester", "approver"],
    "user:oncall": ["approver"],
    "user:operator": ["operator"],
}


def read_files(directory):
    return {str(path.relative_to(directory)): path.read_text() for path in directory.rglob("*.yaml")}


def copy_export(directory):
    """Copies the export and advances its expiry dates by its age, because `lapse apply` skips expired entries."""
    # Only complete days count. Otherwise the operator's role would outlast the one in the new cluster, and operators
    # cannot extend their own roles.
    age = datetime.timedelta(days=(datetime.datetime.now(datetime.timezone.utc) - EXPORTED_AT).days)
    shutil.copytree(EXPORT, directory)
    for name, text in read_files(directory).items():
        (directory / name).write_text(
            re.sub(r'(?<=until: ")\d{4}-\d\d-\d\d', lambda day: str(datetime.date.fromisoformat(day[0]) + age), text)
        )


class Migration(unittest.TestCase):
    def test_an_export_of_0_4_is_applied_completely(self):
        with Cluster(nodes=1, roles=False, starter=True) as cluster:

            def query(*command):
                return [
                    json.loads(line) for line in cluster.output("operator", *command, "--output", "json").splitlines()
                ]

            access = cluster.dir / "access"
            copy_export(access)
            cluster.lapse("operator", "diff", access, "--prune", "--yes", "--exit-code", code=8)
            env = {**cluster.environment("operator"), "PATH": f"{LAPSE.parent}:{os.environ['PATH']}"}
            _, *steps = documents.blocks("CHANGELOG.md", "sh")  # The first block runs against the old cluster.
            for step in steps:
                run("bash", "-ec", step, env=env, cwd=cluster.dir)

            self.assertEqual(
                cluster.output("operator", "diff", access, "--prune", "--yes", "--exit-code"), "Nothing to change.\n"
            )
            self.assertEqual(
                {binding["member"]: binding["roles"] for binding in query("cluster", "roles", "list")}, ROLES
            )
            self.assertEqual(
                {entry["name"]: entry["member"] for entry in query("eligibility", "list")},
                {"dba": "group:dba", "orders-dev1": "user:dev1"},
            )
            self.assertEqual(
                {policy["name"]: len(policy["rules"]) for policy in query("policy", "list")},
                {"agents": 3, "production": 4, "starter": 1},
            )
            self.assertEqual(
                {issuer["name"] for issuer in query("issuer", "list")}, {"ci", "corp", "partner", "releases"}
            )
            self.assertIn("corp.example", cluster.output("operator", "cluster", "domains", "list"))
            self.assertEqual(
                {account["id"]: account["person"] for account in query("account", "list")},
                {"00u1abcd": "user:dev1", "user:operator2": "user:oncall"},
            )
            self.assertEqual({lock["target"] for lock in query("locks")}, {"user:dev2", "user:lead1", "db/staging/*"})

            # A new export shows that every field arrived, including scopes, owners and expiry times.
            cluster.lapse("operator", "export", cluster.dir / "again")
            self.assertEqual(read_files(cluster.dir / "again"), read_files(access))

            request = (
                "request",
                "--resource",
                "web/wiki",
                "--action",
                "read",
                "--duration",
                "5m",
                "--reason",
                "after the migration",
            )
            self.assertIn("PENDING", cluster.output("dev1", *request))
            self.assertIn("user:dev2 is locked", cluster.output("dev2", *request, code=2))
