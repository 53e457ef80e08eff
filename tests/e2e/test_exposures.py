#!/usr/bin/python3
"""Exposures in the CLI: the list, attestations, exit codes, the evidence and the report (docs/revocations.md)."""

import json
import unittest

from harness import LONG_LEASES, Cluster, eventually, principal
from point import Point


class Exposures(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(settings=LONG_LEASES))

    def lapse(self, *args, code=0, user="operator"):
        return self.cluster.lapse(user, *args, code=code)

    def exposures(self, *selector):
        return [json.loads(line) for line in self.lapse("exposures", *selector, "--output", "json").stdout.splitlines()]

    def abandon(self, name):
        """Stops the point `name`, which guards `name`/*, with sessions left open. Returns the ID of its exposure."""
        with Point(self.cluster, name, scope=[f"{name}/*"], ends="SESSIONS") as point:
            point.goodbye(not_ended=True)
            eventually(f"{name} has ended", lambda: not point.reader.is_alive())
        return eventually(f"{name} has an exposure", lambda: self.exposures("--point", name))[0]["id"]

    def test_an_operator_lists_an_exposure_and_attests_it_by_id(self):
        grant = self.cluster.request_active(resource="listed/db")
        exposure = self.abandon("listed")
        self.assertRegex(self.lapse("exposures", "--grant", grant.id, user="auditor").stdout,
                         rf"\n{exposure} +ABSENT +listed +listed/\* +user:dev1 .* ago\).*stopped without verifying.*"
                         rf"restart the point at the same location; or .*lapse exposures resolve {exposure} ")
        self.assertEqual(self.lapse("exposures", "--resource", "listed/*", "--output", "id").stdout, f"{exposure}\n")
        self.assertEqual(self.exposures("--resource", "other/*"), [])

        self.lapse("exposures", user="dev1", code=2)
        for user in ("dev1", "auditor"):
            self.lapse("exposures", "resolve", exposure, "--reason", "checked", user=user, code=2)
        self.assertIn(f"exposure {exposure} is attested", self.lapse("exposures", "resolve", exposure, "--reason", "checked").stdout)
        self.assertEqual(self.exposures("--point", "listed"), [])
        self.lapse("exposures", "resolve", exposure, "--reason", "checked", code=3)

    def test_a_selector_attests_only_its_part(self):
        first, second = (self.cluster.request_active(resource=f"divided/{name}") for name in ("a", "b"))
        self.abandon("divided")
        self.lapse("exposures", "resolve", "--grant", first.id, "--reason", "checked a")
        rest, = self.exposures("--point", "divided")
        self.assertEqual([grant["grant_id"] for grant in rest["grants"]], [second.id])
        self.lapse("exposures", "resolve", "--grant", first.id, "--reason", "checked a", code=6)
        self.lapse("exposures", "resolve", "--subject", principal("dev1"), "--point", "divided", "--reason", "checked b")
        self.assertEqual(self.exposures("--point", "divided"), [])

    def test_wrong_use_attests_nothing(self):
        self.cluster.request_active(resource="kept/db")
        exposure = self.abandon("kept")
        for args, message in (([], "either exposure IDs or a selector"),
                              ([exposure, "--point", "kept"], "either exposure IDs or a selector"),
                              ([exposure, "x1"], "not an exposure ID"),
                              (["--point", ""], "--point"),
                              (["--subject", "user:dev1", "--resource", "kept/*"], "at most one of")):
            self.assertIn(message, self.lapse("exposures", "resolve", *args, "--reason", "checked", code=64).stderr)
        self.assertIn("--reason", self.lapse("exposures", "resolve", exposure, code=64).stderr)
        self.lapse("exposures", "resolve", exposure, "--reason", "checked")


if __name__ == "__main__":
    unittest.main()
