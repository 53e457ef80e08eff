"""Tests that the reviewer of break-glass access can read its evidence in the console."""

import pytest

from tests.integrations.console.pages.case import Pages, write_policy
from tests.support.harness import eventually

pytestmark = pytest.mark.external

POLICY = {
    "policy": "night",
    "rules": [
        {
            "name": "alone",
            "break_glass": True,
            "requesters": ["user:dev1"],
            "resources": ["db/*"],
            "approval": {"automatic": True},
            "review": {"reviewers": ["user:oncall"]},
        },
        {"name": "normal", "requesters": ["user:dev1"], "resources": ["db/*"]},
    ],
}


class ReviewEvidence(Pages):
    def shows_document(self, visitor, *strings):
        def has_all():
            document = visitor.browser.execute_script("return document.querySelector('iframe')?.srcdoc ?? ''")
            return all(string in document for string in strings)

        eventually(f"the evidence has {strings}", has_all)

    def test_the_link_of_a_review_opens_the_evidence_of_that_grant_only(self):
        cluster = self.cluster_of(1)
        cluster.output("operator", "policy", "apply", write_policy(cluster, POLICY))
        other = cluster.request_active(resource="db/other")
        access = {"resource": "db/prod/orders", "actions": ["read"], "duration_ms": 600_000}
        grant = cluster.grants("dev1", "Request", break_glass=True, justification="orders are lost", **access).grant
        cluster.output("operator", "lock", "subject", "user:dev1", "--reason", "laptop stolen")
        cluster.output("operator", "unlock", "subject:user:dev1", "--reason", "laptop found")
        oncall = self.visitor(cluster, "oncall")
        oncall.go("waiting")
        oncall.sees("had break-glass access to")
        oncall.browser.execute_script("arguments[0].click()", oncall.finds("Evidence", selector="dd a"))
        self.shows_document(oncall, grant.id, "orders are lost", "Access started")
        oncall.go(f"evidence/{other.id}")
        oncall.sees("you do not have permission to read it")

        auditor = self.visitor(cluster, "auditor")
        auditor.go(f"evidence/{grant.id}")
        self.shows_document(auditor, "Unlocked: subject:user:dev1", "laptop found")
