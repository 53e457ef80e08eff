"""Conveniences of the command line: id suffixes, login URLs, the approver's list, and `lapse` without arguments."""

import concurrent.futures
import unittest

import pytest

from tests.support.harness import LAPSE, Cluster, free_ports, run

pytestmark = pytest.mark.no_sanitizer

PAGE_SIZE = 1000


class CommandLine(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=1))

    def request(self, resource):
        return self.cluster.lapse(
            "dev1",
            "request",
            "--resource",
            resource,
            "--action",
            "read",
            "--duration",
            "15m",
            "--reason",
            "order is stuck",
            "--output",
            "id",
        ).stdout.strip()

    def test_a_suffix_selects_a_grant_and_the_full_id_is_printed(self):
        grant = self.request("db/prod/suffix")
        result = self.cluster.lapse("oncall", "approve", grant[-8:].lower())
        self.assertIn(f"{grant[-8:].lower()} is {grant}", result.stderr)
        self.assertIn("ACTIVE", self.cluster.lapse("dev1", "get", grant).stdout)
        self.assertIn(grant, self.cluster.lapse("dev1", "audit", "query", "--grant", grant[-12:]).stdout)
        export = self.cluster.dir / "export.jsonl"
        export.write_text(self.cluster.lapse("operator", "audit", "export").stdout)
        self.assertIn(
            grant, self.cluster.lapse("operator", "audit", "query", "--export", export, "--grant", grant[-8:]).stdout
        )

    def test_a_short_suffix_or_a_prefix_selects_nothing(self):
        grant = self.request("db/prod/short")
        self.assertIn("at least the last 8", self.cluster.output("oncall", "deny", grant[-7:], code=1))
        self.assertIn("no id that you may see", self.cluster.output("oncall", "deny", grant[:12], code=3))
        self.assertIn("PENDING", self.cluster.lapse("dev1", "get", grant).stdout)

    def test_a_suffix_does_not_reveal_the_grant_of_another_user(self):
        grant = self.request("db/prod/hidden")
        for command in "get", "revoke", "evidence":
            with self.subTest(command):
                output = self.cluster.output("dev2", command, grant[-8:], code=3)
                self.assertIn("no id that you may see", output)
                self.assertNotIn(grant, output)

    def test_a_suffix_is_found_beyond_the_first_page(self):
        def request_and_cancel(_):
            grant = self.cluster.grants(
                "dev1", "Request", resource="db/prod/many", actions=["read"], duration_ms=600_000, justification="many"
            ).grant
            self.cluster.grants("dev1", "Cancel", grant_id=grant.id)

        request_and_cancel(0)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(request_and_cancel, range(PAGE_SIZE)))
        last = self.cluster.lapse("dev1", "list", "--output", "id").stdout.split()[PAGE_SIZE]
        self.assertEqual(self.cluster.lapse("dev1", "get", last[-8:], "--output", "id").stdout.strip(), last)

    def test_the_list_of_pending_grants_shows_what_an_approver_needs(self):
        grant = self.request("db/prod/pending")
        titles, row = self.cluster.lapse(
            "oncall", "list", "--state", "pending", "--resource", "db/prod/pending"
        ).stdout.splitlines()
        self.assertEqual(titles.split(), "ID REQUESTER SUBJECT RESOURCE ACTIONS DURATION AGE APPROVALS REASON".split())
        self.assertRegex(
            row, rf"^{grant} +\S*dev1 +\S*dev1 +db/prod/pending +read +15m +\d\w+ +0 of 1 +order is stuck$"
        )
        self.assertIn("not one of", self.cluster.output("oncall", "list", "--state", "waiting", code=64))

    def test_login_accepts_only_an_https_url_without_a_path(self):
        (port,) = free_ports(1)
        environment = {"HOME": str(self.cluster.dir), "XDG_CONFIG_HOME": str(self.cluster.dir)}
        by_address, by_url = (
            run(LAPSE, "login", address, env=environment, check=False)
            for address in (f"127.0.0.1:{port}", f"https://127.0.0.1:{port}/")
        )
        self.assertEqual((by_address.returncode, by_url.returncode), (4, 4), by_url.stderr)
        self.assertIn(f"127.0.0.1:{port}", by_url.stderr)
        for url in (
            "http://login.example.invalid",
            "https://login.example.invalid/login",
            "https://",
            "https://dev1@login.example.invalid",
        ):
            with self.subTest(url):
                result = run(LAPSE, "login", url, env=environment, check=False)
                self.assertEqual(result.returncode, 64)
                self.assertIn("https://HOST[:PORT]", result.stderr)

    def test_lapse_without_arguments_prints_help(self):
        self.assertEqual(run(LAPSE).stdout, run(LAPSE, "--help").stdout)
