"""Tests requests for several resources, and approvals that shorten a request."""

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

    def expect(self, state, *resources):
        eventually(f"{resources} are {state}", lambda: tuple(each.resource for each in self.grants(state)) == resources)


class Bundles(WithPolicy):
    def test_several_resources_are_requested_approved_extended_and_dropped_together(self):
        dev, oncall = self.visitor(self.cluster, "dev1"), self.visitor(self.cluster, "oncall")
        dev.go("request")
        dev.types("Resource", "db/orders")
        dev.types("Action", "read")
        dev.types("Reason", "order 4711 hangs")
        for number, resource in enumerate(("k8s/prod", "db/secrets", "web/wiki"), 2):
            dev.press("Add another resource")
            dev.types(f"Resource {number}", resource)
        dev.types("Action 2", "exec")
        dev.sees("db/secrets\n\nNot allowed")
        self.assertFalse(dev.finds("Request access", "button").is_enabled())
        dev.browser.find_element("css selector", "[aria-label='Remove resource 3']").click()
        dev.sees_no_more("Not allowed")
        self.nothing_serious(dev, "bundle form")
        dev.press("Request access")
        dev.sees("3 resources", "db/orders read", "k8s/prod exec", "web/wiki read", "Needs one approver")
        self.expect("PENDING", "db/orders", "k8s/prod")
        self.nothing_serious(dev, "bundle partly approved")

        oncall.go("waiting")
        oncall.sees("1 decision to make", "read on db/orders", "exec on k8s/prod")
        self.nothing_serious(oncall, "bundle in the queue")
        oncall.types("Comment", "only table orders")
        oncall.press("Approve")
        self.expect("ACTIVE", "db/orders", "k8s/prod", "web/wiki")
        self.sees_also_after_a_reload(dev, "3 resources", "oncall: only table orders")
        self.assertEqual(dev.text().count("only table orders"), 1)

        dev.press("Extend")
        dev.types("Reason", "the import is slow")
        dev.press("Request extension")
        dev.sees("extension of db/orders and k8s/prod is waiting for approval")
        dev.press("Withdraw")
        dev.sees("will not be extended")
        dev.press("Withdraw")
        self.expect("CANCELLED", "db/orders", "k8s/prod")
        dev.sees_no_more("is waiting for approval")
        dev.press("I'm done")
        dev.press("I'm done")
        dev.sees("You have no access at the moment")
        self.expect("ACTIVE")

    def test_an_extension_of_a_bundle_is_one_decision(self):
        grant = self.request("db/orders", more=[{"resource": "k8s/prod"}])
        dev, oncall = self.visitor(self.cluster, "dev1"), self.visitor(self.cluster, "oncall")
        oncall.go(f"request/{grant.id}")
        oncall.sees("2 resources")
        self.nothing_serious(oncall, "bundle page")
        oncall.press("Approve")
        oncall.sees("Requested together with", "k8s/prod")
        dev.press("Extend")
        dev.types("Reason", "the import is slow")
        dev.press("Request extension")
        oncall.go("waiting")
        oncall.sees("1 decision to make", "the import is slow")
        oncall.press("Approve")
        self.expect("ACTIVE", "db/orders", "db/orders", "k8s/prod", "k8s/prod")
        dev.sees_no_more("is waiting for approval")
        self.assertEqual(dev.text().count("2 resources"), 1)
        self.nothing_serious(dev, "bundle active")
        dev.press("I'm done")
        dev.sees("access to db/orders and k8s/prod will end now")
        dev.press("I'm done")
        self.expect("ACTIVE")

    def test_a_decision_covers_only_the_members_of_the_approver(self):
        approver = {"member": principal("dev2"), "roles": ["approver"]}
        self.cluster.call("operator", "Cluster", "SetRoles", binding=approver)
        self.request("db/orders", more=[{"resource": "vault/root"}])
        self.request("db/stock", more=[{"resource": "k8s/prod"}])
        self.request("db/users", more=[{"resource": "k8s/staging"}])
        dev, oncall = self.visitor(self.cluster, "dev1"), self.visitor(self.cluster, "oncall")
        oncall.sees("3 decisions to make", "vault/root\nNot your decision")
        oncall.press("Approve")
        self.expect("ACTIVE", "db/orders")
        oncall.sees("2 decisions to make")
        oncall.keys("j")
        oncall.sees("read on db/stock")
        oncall.press("Deny")
        self.expect("DENIED", "db/stock", "k8s/prod")
        oncall.sees("1 decision to make")
        oncall.press("Select routine")
        oncall.press("Decide 1")
        oncall.press("Approve 1")
        self.expect("ACTIVE", "db/orders", "db/users", "k8s/staging")
        self.expect("PENDING", "vault/root")

        dev.press("I'm done", beside="vault/root")
        dev.sees("The request for vault/root will be withdrawn")
        dev.press("I'm done")
        self.expect("PENDING")
        self.expect("ACTIVE", "db/users", "k8s/staging")
        dev.press("Request again", beside="db/stock")
        self.assertEqual(dev.typed(), "db/stockreadk8s/prodreadorder 4711 hangs")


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
