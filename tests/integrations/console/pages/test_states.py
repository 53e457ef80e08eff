"""Tests the pages with every grant state, revocation outcome and supervised unit of the schema."""

import os
import re
import time

import pytest

from tests.integrations.console.pages.case import Pages
from tests.support.harness import LONG_LEASES, eventually, messages
from tests.support.point import Point

pytestmark = pytest.mark.external

DAY_MS = 86400_000
REASON = "order 4711 hangs"
# For each state: its label, and the text on the grant's Revoke page.
STATES = {
    "PENDING": ("Waiting", "The request is waiting for approval"),
    "APPROVED": ("Starts later", "will have access"),
    "ACTIVE": ("Active", "has access"),
    "EXPIRED": ("Expired", "can no longer be revoked"),
    "REVOKED": ("Revoked", "No enforcement point had to confirm"),
    "COMPLETED": ("Completed", "can no longer be revoked"),
    "EXHAUSTED": ("Used up", "can no longer be revoked"),
    "DENIED": ("Denied", "The access never started"),
    "CANCELLED": ("Withdrawn", "The access never started"),
    "TIMED_OUT": ("Timed out", "The access never started"),
}
# For each outcome: the page's title, the values of its progress bars, and whether it shows an alarm.
OUTCOMES = {
    "OUTCOME_PENDING": ["Revocation in progress", [0], False],
    "OUTCOME_ENFORCED": ["Revocation enforced", [1], False],
    "OUTCOME_NOT_ENDED": ["Revocation not verified", [], True],
    "OUTCOME_FAILED": ["Revocation failed", [], True],
}
APPEARANCE = """return [document.querySelector('h1').innerText,
  [...document.querySelectorAll('progress')].map(bar => bar.position),
  getComputedStyle(document.querySelector('.outcome')).backgroundColor !== 'rgba(0, 0, 0, 0)']"""


def clock_time(time_ms):
    return time.strftime("%H:%M", time.localtime(time_ms // 1000))


class States(Pages):
    def setUp(self):
        self.cluster = self.cluster_of(1, settings=LONG_LEASES)

    def request(self, resource="db/prod/orders", **fields):
        common = {"subject": "user:dev1", "actions": ["read"], "justification": REASON, "duration_ms": 3600_000}
        return self.cluster.grants("dev1", "Request", resource=resource, **common | fields).grant

    def extend(self, grant, duration_ms):
        extension = self.cluster.grants(
            "dev1", "Request", extends=grant.id, duration_ms=duration_ms, justification="more work"
        )
        return self.cluster.grants("oncall", "Approve", grant_id=extension.grant.id).grant

    def wait_for(self, grant, state):
        read = lambda: self.cluster.grants("operator", "Get", grant_id=grant.id).grant.state
        eventually(f"the grant is {state}", lambda: read() == messages("grant").GrantState.Value(state))

    def create(self, state):
        approve, reason = ("oncall", "Approve", {}), {"reason": "laptop stolen"}
        fields, *calls = {
            "PENDING": [{"duration_ms": 0, "deadline_ms": -DAY_MS}],
            "APPROVED": [{"not_before_ms": -3 * DAY_MS}, approve],
            "ACTIVE": [{}, approve],
            "EXPIRED": [{"duration_ms": 1000}, approve],
            "REVOKED": [{}, approve, ("oncall", "Revoke", reason)],
            "COMPLETED": [{}, approve, ("dev1", "Complete", reason)],
            "EXHAUSTED": [{"max_uses": 1}, approve, ("proxy1", "Use", {"count": 1})],
            "DENIED": [{}, ("oncall", "Deny", {"comment": "use the replica"})],
            "CANCELLED": [{}, ("dev1", "Cancel", reason)],
            "TIMED_OUT": [{"pending_until_ms": -5000}],
        }[state]
        grant = self.request(f"db/production/eu-central/customer-orders/{state.lower()}", ticket=80 * "T", **fields)
        for user, method, more in calls:
            self.cluster.grants(user, method, grant_id=grant.id, **more)
        self.wait_for(grant, state)
        return grant

    def open(self, visitor, route, *strings):
        visitor.go(route)
        visitor.sees(*strings)
        self.assertNotRegex(text := visitor.text(), "undefined|NaN|could not be displayed")
        return text

    def test_every_page_shows_every_grant_state(self):
        grants = {name: self.create(name) for name, number in messages("grant").GrantState.items() if number}
        dev, oncall, operator = (self.visitor(self.cluster, name) for name in ("dev1", "oncall", "operator"))
        live = ["APPROVED", "ACTIVE"]
        for visitor, route, states in (
            (dev, "", STATES),
            (oncall, "waiting", ["PENDING"]),
            (oncall, "revoke", live),
            (operator, "revoke", live),
            (operator, "revoke/lock", live),
            (operator, "evidence?resource=db/*&from=-1d", ["ACTIVE", "EXPIRED", "REVOKED", "COMPLETED", "EXHAUSTED"]),
        ):
            if route == "revoke/lock":
                visitor.go(route)
                visitor.types("User", "user:dev1")
            text = self.open(visitor, route, *(grants[state].resource for state in states))
            self.assertEqual({state for state in grants if grants[state].resource in text}, set(states), route)
            self.nothing_serious(visitor, f"states {route}")
        dev.sees("Revoked by oncall: laptop stolen", "Denied by oncall: use the replica")
        for state, grant in grants.items():
            label, explanation = STATES[state]
            text = self.open(operator, f"revoke/{grant.id}", grant.resource, explanation)
            self.assertEqual("Revoke now" in text, state in live, state)
            text = self.open(operator, f"request/{grant.id}", grant.resource, label, "Ticket")
            self.assertEqual(text.rstrip().endswith("Revoke"), state in live, state)
            title = "Your request is" if state in ["PENDING", *live] else "Choose the shortest duration"
            self.open(dev, f"request?resource={grant.resource}&actions=read", title)
            self.open(dev, "", "Recently ended")

    def test_a_scheduled_grant_is_approved_with_its_start_and_can_be_revoked(self):
        bystander, grant = self.cluster.request_active(resource="db/mail"), self.request(not_before_ms=-3 * DAY_MS)
        oncall, start = self.visitor(self.cluster, "oncall"), clock_time(grant.not_before_ms)
        self.open(oncall, "waiting", "Starts later", f"{start}, not when you approve it")
        self.open(oncall, f"request/{grant.id}", f"{start}, not when you approve it")
        self.nothing_serious(oncall, "scheduled request")
        oncall.press("Approve")
        eventually(
            "the notice has the start", lambda: re.search(f"Approved. Access starts at .*{start}", oncall.text())
        )
        oncall.go("revoke")
        oncall.press("Revoke", beside=grant.resource)
        oncall.types("Reason", "the maintenance is cancelled")
        self.nothing_serious(oncall, "revoke scheduled")
        oncall.press("Revoke now")
        oncall.sees("The access never started")
        self.wait_for(grant, "REVOKED")
        self.wait_for(bystander, "ACTIVE")

    def test_an_expired_grant_leads_to_its_live_extension(self):
        operator = self.visitor(self.cluster, "operator")
        grant = self.cluster.request_active(duration_ms=20_000)
        self.open(operator, f"revoke/{grant.id}", "Revoke now")
        last = self.extend(middle := self.extend(grant, 1000), 3600_000)
        self.wait_for(middle, "EXPIRED")
        operator.sees(f"{clock_time(last.deadline_ms)}.", "An extension continues the access")
        self.nothing_serious(operator, "revoke extended")
        operator.press("Revoke the extension")
        operator.types("Reason", "laptop stolen")
        operator.press("Revoke now")
        self.wait_for(last, "REVOKED")
        self.assertNotIn("continues", self.open(operator, f"revoke/{grant.id}", "Open its last extension"))

    def test_a_denied_extension_leads_to_the_grant_that_is_still_active(self):
        grant, operator = self.cluster.request_active(), self.visitor(self.cluster, "operator")
        extension = self.cluster.grants("dev1", "Request", extends=grant.id, duration_ms=60_000, justification=REASON)
        self.cluster.grants("oncall", "Deny", grant_id=extension.grant.id, comment="long enough")
        self.assertNotIn("The access never started", self.open(operator, f"revoke/{extension.grant.id}", "Denied at"))
        operator.press("Open the extended grant")
        operator.sees("has access", "Revoke now")

    def test_an_extension_warns_only_about_a_token(self):
        grant = self.cluster.request_active()
        self.extend(grant, 3600_000)
        dev = self.visitor(self.cluster, "dev1")
        self.assertNotIn("opens new sessions only until", self.open(dev, "", "more work"))
        self.cluster.grants("dev1", "SetToken", grant_id=grant.id, token_sha256=os.urandom(32))
        dev.sees("opens new sessions only until", clock_time(grant.deadline_ms))
        self.nothing_serious(dev, "extended token")

    def test_an_ended_grant_shows_its_exposures(self):
        point = self.enterContext(Point(self.cluster, "edge-1", lease_ms=60000, ends="SESSIONS"))
        point.fail(grant := self.create("EXPIRED"), "kill: operation not permitted", description="sshd pts/3")
        self.open(self.visitor(self.cluster, "operator"), f"revoke/{grant.id}", "Session not terminated", "sshd pts/3")

    def test_every_outcome_has_its_own_appearance(self):
        operator, units = self.visitor(self.cluster, "operator"), messages("enforcement").SupervisedUnit.values()
        for outcome, number in messages("grant").Outcome.items():
            name, resource = f"edge-{number}", f"db/shard-{number}"
            ends = "NOTHING" if outcome == "OUTCOME_NOT_ENDED" else "SESSIONS"
            point = Point(self.cluster, name, [resource], lease_ms=60000, ends=ends, supervised_units=sum(units))
            self.enterContext(point).acknowledges = False
            grant = self.cluster.request_active(resource=resource)
            barrier = self.cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="over").barrier.id
            if outcome == "OUTCOME_FAILED":
                point.fail(grant, "kill: operation not permitted")
            point.acknowledges = outcome != "OUTCOME_PENDING"
            point.acknowledge()
            for route, marker in (f"revoke/progress/{barrier}", name), (f"revoke/{grant.id}", grant.justification):
                text = self.open(operator, route, marker, name, OUTCOMES[outcome][0])
                self.assertEqual(operator.browser.execute_script(APPEARANCE), OUTCOMES[outcome])
                self.assertEqual(f"Check for open sessions at {name}" in text, OUTCOMES[outcome][2])
            if outcome == "OUTCOME_ENFORCED":
                printed = re.findall(".*upervised: .*", self.cluster.output("operator", "barrier", grant.id))
                self.assertEqual(len(printed), 2 * (len(units) - 1))
                self.assertEqual(re.findall(".*upervised: .*", text), printed)
            self.nothing_serious(operator, outcome.lower())
