"""Tests approvals that shorten a request."""

import pytest

from tests.integrations.console.pages import test_requesters
from tests.integrations.console.pages.case import write_policy
from tests.support.harness import eventually, messages, principal

pytestmark = pytest.mark.external

MINUTE_MS = 60_000
RULES = [
    {"name": "secrets", "requesters": ["*"], "resources": ["db/secrets"], "deny": True},
    {"name": "wiki", "requesters": ["*"], "resources": ["web/wiki"], "approval": {"automatic": True}},
    {
        "name": "vault",
        "requesters": ["*"],
        "resources": ["vault/*"],
        "approval": {"steps": [{"approvers": ["user:dev2"]}]},
    },
    {"name": "other", "requesters": ["*"], "resources": ["db/*", "k8s/*"], "approval": {"together": True}},
]


class WithPolicy(test_requesters.WithCluster):
    def setUp(self):
        super().setUp()
        self.cluster.lapse("operator", "policy", "apply", write_policy(self.cluster, {"policy": "p", "rules": RULES}))

    def grants(self, state):
        found = self.cluster.grants("operator", "List", filter={"states": [messages("grant").GrantState.Value(state)]})
        return sorted(found.grants, key=lambda grant: grant.resource)


class Shortening(WithPolicy):
    def test_an_approver_shortens_a_request_and_the_requester_sees_both_durations(self):
        grant = self.request(duration_ms=120 * MINUTE_MS)
        dev, oncall = self.visitor(self.cluster, "dev1"), self.visitor(self.cluster, "oncall")
        oncall.types("Shorten to", "1 month")
        oncall.press("Approve")
        oncall.sees("Nothing was approved")
        oncall.types("Shorten to", "3h")
        oncall.press("Approve for 3 h")
        eventually("the cluster refuses", lambda: "not a duration" not in oncall.text() and self.failures(oncall))
        self.assertEqual(self.state_of(grant), "PENDING")
        oncall.types("Shorten to", "30m")
        self.nothing_serious(oncall, "shorten")
        oncall.press("Approve for 30 min")
        oncall.sees("Approved for 30 min")
        (active,) = self.grants("ACTIVE")
        self.assertEqual(
            (active.subject, active.deadline_ms - active.activated_ms), (principal("dev1"), 30 * MINUTE_MS)
        )
        both = "oncall shortened the request from 2 h to 30 min"
        self.sees_also_after_a_reload(dev, both)
        self.nothing_serious(dev, "shortened")
        dev.go(f"request/{grant.id}")
        dev.sees("Evidence", both)

    def failures(self, visitor):
        return visitor.browser.find_elements("css selector", ".decision .failure")
