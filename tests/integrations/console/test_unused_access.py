"""Tests that reviews, reports, campaigns and the console list unused access first."""

import pytest

from tests.e2e.records.use_case import UseCase
from tests.integrations.console.console import Console
from tests.support.harness import eventually, principal

pytestmark = pytest.mark.no_sanitizer


class UnusedAccess(UseCase):
    def test_review_report_and_campaign_list_unused_access_first(self):
        for name in ("a-used", "b-unasked", "c-unused"):
            self.cluster.lapse(
                "operator",
                "eligibility",
                "put",
                name,
                "--member",
                principal("dev1"),
                "--resource",
                f"shop/{name}",
                "--expires",
                "+90d",
                "--reason",
                "on call",
            )
        self.cluster.lapse(
            "operator",
            "campaign",
            "start",
            "2026-q1",
            "--due",
            "+14d",
            "--resource",
            "shop/*",
            "--reason",
            "each quarter",
        )
        agent = self.agent("shop")
        used, planted = self.grant("shop/a-used"), self.grant("shop/c-unused")
        self.assertIn(
            "shop has not sent its first usage report yet; the result is final by",
            self.use(planted)["summary"],
            "the grant may have been used a moment ago",
        )
        expected = [("NEVER_USED", planted), ("NEVER_USED", "c-unused"), ("NEVER_REQUESTED", "b-unasked")]
        eventually(
            "the agent has reported",
            lambda: self.visit(agent, "/a-used", 1) or self.verdicts("shop/") == expected,
            pause_s=0.5,
        )
        self.assertEqual(self.review("shop/")[0]["grant"], planted)
        self.assertIn("NEVER_USED", self.documented("lapse review --since 7d").splitlines()[1])
        self.assertTrue(self.use(planted)["never_used"])
        self.assertFalse(
            self.use(planted, "dev1")["never_used"],
            "usage must be unknown to a caller who cannot see the enforcement points",
        )
        self.assertIn("no use on record", self.cluster.output("auditor", "get", planted))

        text = self.cluster.lapse("auditor", "report", code=None).stdout
        section = text[text.index("Unused access") : text.index("== Exposures")]
        self.assertIn(f"active grant {planted}: never used, up to", section)
        self.assertNotIn(used, section)

        items = [("NEVER_USED", "c-unused"), ("NEVER_REQUESTED", "b-unasked"), ("USED", "a-used")]
        with Console(self.dir, self.cluster.environment("auditor")) as console:
            console.log_in()
            self.assertEqual(
                [
                    (item["finding"], item["eligibility"])
                    for item in console.ask("/console/campaign/2026-q1?format=json").json["items"]
                ],
                items,
            )
            self.assertRegex(console.ask("/console/campaign/2026-q1").body, "(?s)c-unused.*b-unasked.*a-used")
            self.assertIn("<h2>Usage</h2>", console.ask(f"/console/evidence/{used}").body)
        self.cluster.lapse("operator", "eligibility", "certify", "a-used", "--expires", "+90d")
        self.assertNotIn("a-used", self.documented("lapse campaign show 2026-q1"))
        self.assertIn("no open campaign", self.cluster.lapse("auditor", "campaign", "show", "2026", code=None).stderr)

        # After the point has shut down cleanly, the audit log alone proves that the grant was unused.
        self.cluster.grants("dev1", "Complete", grant_id=planted)
        agent.stop()
        export, keys = self.dir / "audit.jsonl", self.dir / "keys.json"

        def is_proven():
            # Adds a later record to the audit log.
            self.cluster.lapse("operator", "cluster", "roles", "set", principal("dev2"), "requester")
            keys.write_text(self.cluster.output("auditor", "audit", "keys"))
            export.write_text(self.cluster.output("auditor", "audit", "export"))
            return self.use(planted, "auditor", "--export", export, "--keys", keys)["summary"] == "never used"

        eventually("an export proves that the grant was unused", is_proven, pause_s=0.5)
