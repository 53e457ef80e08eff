"""Tests that the pages for operators and auditors show the present state, and the true result of a command."""

import os

import pytest

from tests.integrations.console.pages.case import Pages, write_policy
from tests.support.harness import BULK_REQUESTERS, LONG_LEASES, eventually, messages
from tests.support.point import Point

pytestmark = pytest.mark.external

HOUR = 3600_000
AUTOMATIC = {"requesters": ["*"], "subjects": ["*"], "approval": {"automatic": True}}
POLICY = {
    "policy": "load",
    "rules": [
        {"name": "task", "resources": ["mcp/db/*"], "responsible": ["user:dev1"], "budget": {"time": "1h"}} | AUTOMATIC,
        {"name": "load", "resources": ["db/load/*"]} | AUTOMATIC,
        {"name": "manual", "requesters": ["*"], "subjects": ["*"], "resources": ["db/*"]},
    ],
}
# Counts the bytes of the responses that list or return grants, tasks and locks.
TRAFFIC = """const send = fetch; window.traffic = 0;
fetch = async (path, options) => {
  const response = await send(path, options);
  if (/(Grants|Tasks|Locks)\\/(List|Get)$/.test(path)) {
    const text = await response.clone().text();
    traffic += text.length;
  }
  return response; }"""
# Returns the names in the approval queue that do not fit their cell.
CUT_NAMES = """return [...document.querySelectorAll('.line > b')]
  .filter(name => name.scrollWidth > name.clientWidth || name.scrollHeight > name.clientHeight + 1)
  .map(name => name.innerText)"""


class Operators(Pages):
    def start(self, name="operator", settings=LONG_LEASES):
        self.cluster = self.cluster_of(1, settings=settings)
        self.cluster.output("operator", "policy", "apply", write_policy(self.cluster, POLICY))
        return self.visitor(self.cluster, name)

    def point(self, name="edge-1", **options):
        return self.enterContext(Point(self.cluster, name, lease_ms=60000, **options))

    def open_session(self, point, grant, description):
        point.send(session_started={"session": os.urandom(16), "grant_id": grant.id, "description": description})
        listed = lambda: [
            each.description for each in self.cluster.call("operator", "Enforcement", "ListSessions").sessions
        ]
        eventually("the session is listed", lambda: description in listed())

    def lose_point(self, grant, description, scope=("db/*",)):
        """Starts an enforcement point that stops without terminating its session under `grant`."""
        with Point(
            self.cluster, "edge-1", scope, lease_ms=60000, ends="SESSIONS", locations=["db1:/var/lib/lapse"]
        ) as point:
            self.open_session(point, grant, description)
            point.deregister(not_ended=True)
            eventually("the point has left", lambda: not point.reader.is_alive())

    def start_task(self, agent, description):
        terms = {"resource": "mcp/db/query", "actions": ["call"], "duration_ms": HOUR, "justification": description}
        return self.cluster.grants("dev2", "Request", subject=f"spiffe://example.org/{agent}", **terms).grant

    def sees_after_reload_too(self, visitor, *strings):
        visitor.sees(*strings)
        visitor.browser.refresh()
        visitor.sees(*strings)

    def rows(self, visitor, selector=".grant-row"):
        script = "return [...document.querySelectorAll(arguments[0])].map(row => row.innerText.replace(/\\s+/g, ' '))"
        return visitor.browser.execute_script(script, selector)


class Evidence(Operators):
    def test_the_result_follows_the_cluster_and_search_repeats_it(self):
        auditor = self.start("auditor")
        grant = self.cluster.request_active()
        auditor.go("evidence?resource=db/prod/orders&from=-1d")
        auditor.sees("1 grant", "until")
        self.cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="over")
        self.cluster.request_active(resource="db/*")
        auditor.sees("2 grants", "Revoked by oncall")

        count = "return performance.getEntriesByType('resource').filter(it => it.name.includes('/console/who')).length"
        auditor.browser.execute_script("performance.clearResourceTimings()")
        auditor.press("Search")
        eventually("the search is repeated", lambda: auditor.browser.execute_script(count))

        (node,) = self.cluster.nodes
        node.pause()
        try:
            auditor.sees("No node is responding")
            auditor.press("Search")
            auditor.sees("cannot be generated")
        finally:
            node.resume()
        auditor.sees("2 grants")
        auditor.sees_no_more("cannot be generated")

    def test_a_row_has_the_approver_the_end_and_sessions_that_may_have_outlasted_it(self):
        auditor = self.start("auditor")
        terms = {"actions": ["read"], "duration_ms": HOUR, "justification": "x"}
        automatic = self.cluster.grants("dev2", "Request", subject="user:dev2", resource="db/load/a", **terms).grant
        self.cluster.grants("dev2", "Complete", grant_id=automatic.id, reason="done")
        self.lose_point(grant := self.cluster.request_active(), "sshd pts/3")
        self.cluster.lapse("operator", "revoke", grant.id, "--reason", "laptop stolen", code=7)
        auditor.go("evidence?resource=db/*&from=-1d")
        auditor.sees("Exposure is open")
        exposed, clean = self.rows(auditor, "tbody tr")
        self.assertRegex(exposed, "dev1 .* oncall .* Revoked by operator Exposure is open")
        self.assertRegex(clean, r"dev2 .* policy load automatically .* Completed by dev2 no use")
        self.nothing_serious(auditor, "access history")
        (exposure,) = self.cluster.call("operator", "Enforcement", "ListExposures").exposures
        self.cluster.output("operator", "exposures", "resolve", exposure.id, "--reason", "checked")
        auditor.sees("1 session without a recorded end")


class Exposures(Operators):
    def test_a_stopped_task_keeps_its_warning(self):
        dev = self.start("dev1")
        clean, lost = self.start_task("tidy", "tidy the orders"), self.start_task("lost", "count the orders")
        dev.go("agents")
        dev.press("Stop", beside="tidy the orders")
        dev.sees("No enforcement point had to confirm")
        self.lose_point(lost, "tool call query", scope=["mcp/*"])
        dev.press("Stop", beside="count the orders")
        self.sees_after_reload_too(dev, "Existing sessions may still be open", "No enforcement point had to confirm")
        self.nothing_serious(dev, "stopped tasks")
        operator = self.visitor(self.cluster, "operator")
        operator.go("agents")
        operator.sees("Existing sessions may still be open", "No enforcement point had to confirm")
        (warned,) = [card for card in self.rows(operator, "section > .cards > li") if "may still be open" in card]
        self.assertIn(lost.justification, warned)
        self.assertNotIn(clean.justification, warned)

    def test_an_exposure_names_its_sessions_and_notices_a_restart(self):
        operator = self.start()
        self.lose_point(grant := self.cluster.request_active(), "127.0.0.1 #1")
        self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "laptop stolen", code=7)
        for route, title in (f"revoke/{grant.id}", "Revocation not verified"), ("exposures", "Access that may still"):
            operator.go(route)
            self.sees_after_reload_too(operator, title, "Sessions to check", "127.0.0.1 #1", "Restart the enforcement")
        point = self.point(ends="SESSIONS", locations=["db1:/var/lib/lapse"], scans=False)
        self.open_session(point, self.cluster.request_active(), "a new session")
        self.sees_after_reload_too(operator, "Restarted, not verified", "restart the program", "127.0.0.1 #1")
        self.assertNotRegex(operator.text(), "Enforcement point absent|Restart the enforcement point|a new session")
        self.nothing_serious(operator, "restarted point")
        point.scan()
        operator.sees("No exposure is open")


class Locks(Operators):
    def lock(self, operator, kind, label, target, until, reason):
        operator.go("revoke/lock")
        operator.press(kind)
        operator.types(label, target)
        operator.press(until)
        operator.types("Reason", reason)

    def test_the_preview_follows_new_sessions_and_the_result_names_the_user(self):
        operator = self.start()
        point, grant = self.point(), self.cluster.request_active()
        self.lock(operator, "A user", "User", "user:dev1", "Lifted", "laptop stolen")
        operator.sees("No open connection is reported")
        self.open_session(point, grant, "sshd pts/3")
        operator.sees("1 open connection will be terminated", "sshd pts/3")
        operator.press("Lock now")
        self.sees_after_reload_too(operator, "Lock enforced", "operator locked dev1", "laptop stolen", "until lifted")
        self.assertNotIn("existing lock", operator.text())
        self.nothing_serious(operator, "lock result")
        operator.press("Lift")
        operator.types("Reason", "laptop found")
        operator.press("Lift")
        self.sees_after_reload_too(operator, "Lock no longer in force", "was lifted or has expired")
        self.assertNotIn("Access has ended", operator.text())
        self.assertEqual(len(self.cluster.call("operator", "Locks", "List").locks), 0)

        self.start_task("tidy", "tidy the orders")  # The lock is now followed by a bulk revocation.
        self.lock(operator, "A user", "User", "user:dev1", "In 1 h", "phishing")
        operator.press("Lock now")
        operator.sees("Lock enforced", "operator locked dev1", "phishing")

        operator.go("revoke/offboard")
        operator.types("User", "user:dev2")
        operator.types("Reason", "has left")
        operator.press("Offboard now")
        self.sees_after_reload_too(operator, "Offboarding enforced", "operator offboarded dev2", "has left", "Lift")

    def test_a_shorter_lock_reports_that_the_existing_one_stays(self):
        operator = self.start()
        self.cluster.request_active()
        self.cluster.output("operator", "lock", "resource", "db/prod/orders", "--reason", "restoring a backup")
        self.lock(operator, "A resource", "Resource", "db/prod/orders", "In 1 h", "just a moment")
        operator.sees("Already locked until lifted")
        self.nothing_serious(operator, "lock form")
        operator.press("Lock now")
        self.sees_after_reload_too(operator, "The existing lock stayed in force", "restoring a backup", "until lifted")
        self.nothing_serious(operator, "kept lock")

    def test_the_list_of_grants_marks_locks_until_they_are_lifted(self):
        operator = self.start()
        grant = self.cluster.request_active()
        self.cluster.request_active(resource="db/mail", subject="user:dev3")
        self.cluster.request_active(resource="db/wiki")
        locked = lambda: sorted(row.split()[1] for row in self.rows(operator) if "Locked" in row)
        operator.go("revoke")
        operator.sees("3 grants")
        self.cluster.output("operator", "lock", "resource", "db/prod/*", "--reason", "restoring a backup")
        eventually("the resource is locked", lambda: locked() == ["db/prod/orders"])
        for i in range(120):  # These locks fill the first page of the list of locks.
            lock = {"kind": "LOCK_SUBJECT", "target": f"user:a{i}", "reason": "x"}
            self.cluster.call("operator", "Locks", "Lock", lock=lock)
        self.cluster.output("operator", "lock", "subject", "user:dev3", "--reason", "laptop stolen")
        eventually("the user is locked", lambda: locked() == ["db/mail", "db/prod/orders"])
        self.nothing_serious(operator, "locked grants")
        operator.go(f"revoke/{grant.id}")
        operator.sees("db/prod/* is locked: restoring a backup")
        self.cluster.output("operator", "unlock", "resource:db/prod/*")
        operator.sees("dev1 has access")

        operator.go("revoke/lock")
        operator.sees("Show more")
        self.assertNotIn("laptop stolen", operator.text())
        operator.types("User", "user:dev3")
        operator.press("Lift", beside="laptop stolen")
        operator.types("Reason", "laptop found")
        operator.press("Lift")
        operator.sees("Lifted the lock on user:dev3")
        operator.go("revoke")
        operator.sees("3 grants")
        self.assertEqual(locked(), [])


class Revoke(Operators):
    def request_many(self, numbers):
        stub, request = self.cluster.stub("dev2", "Grants"), messages("grants").RequestRequest
        terms = {"actions": ["read"], "justification": "load", "duration_ms": HOUR}
        for each in [
            stub.Request.future(
                request(request_id=str(i), subject=f"user:dev{10 + i % 90}", resource=f"db/load/{i}", **terms)
            )
            for i in numbers
        ]:
            each.result()

    def test_the_search_is_exact_and_back_keeps_it(self):
        operator = self.start()
        self.request_many(range(60))
        grant, ended = self.cluster.request_active(ticket="INC-4711"), self.cluster.request_active(resource="db/mail")
        self.cluster.grants("dev1", "Complete", grant_id=ended.id, reason="done")
        operator.go("revoke")
        operator.sees("50 grants shown")
        self.nothing_serious(operator, "first page of grants")
        operator.press("Show more")
        operator.sees("61 grants")
        for search in "user:dev1", grant.id, grant.id.lower(), "inc-4711", "db/prod/orders", "db/prod/*", "dev1":
            operator.types("Search", "dev")
            operator.sees("No matching grants")
            operator.types("Search", search)
            operator.sees("1 grant")
            self.assertRegex("\n".join(self.rows(operator)), r"\Adev1 db/prod/orders .*\Z", search)
        operator.press("Revoke", beside="db/prod/orders")
        operator.sees("Revoke now")
        operator.browser.back()
        self.sees_after_reload_too(operator, "1 grant", "db/prod/orders")
        self.assertEqual(operator.finds("Search", "input").get_attribute("value"), "dev1")
        self.cluster.request_active(resource="db/wiki")
        self.cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="over")
        operator.sees("db/wiki", "Ended")
        operator.types("Search", ended.id)
        operator.sees("db/mail", "Completed", "Details")
        self.nothing_serious(operator, "grant by ID")

    def test_the_traffic_does_not_grow_with_the_store(self):
        operator = self.start(settings=BULK_REQUESTERS)
        grant = self.cluster.request_active()
        operator.browser.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": TRAFFIC})

        def measure():
            operator.go("revoke")
            operator.browser.refresh()
            operator.sees("50 grants shown")
            for route, text in ("revoke?search=nobody", "No matching"), ("revoke?search=dev1", "1 grant"):
                operator.go(route)
                operator.sees(text)
            operator.go(f"revoke?search={grant.id}")
            eventually(
                "the search is shown", lambda: operator.finds("Search", "input").get_attribute("value") == grant.id
            )
            operator.sees("1 grant")
            return operator.browser.execute_script("return traffic")

        def fill(numbers):
            operator.browser.get(f"http://{operator.console.host}/licences.txt")
            self.request_many(numbers)
            operator.browser.get(f"http://{operator.console.host}/")
            operator.sees("My access")

        fill(range(100))
        small = measure()
        fill(range(100, 10_000))
        large = measure()
        print(f"the Revoke page: {small} bytes with 100 grants, {large} with 10,000 grants")
        # An outage or a reconnection makes the page load its data again, which can happen on a busy machine.
        self.assertLess(large, 3 * small)

    def test_a_missing_revocation_and_a_missing_role_are_reported(self):
        auditor = self.start("auditor")
        auditor.go("revoke/progress/999999")
        auditor.sees("Revocation not found", "no such revocation")
        auditor.go(f"revoke/{self.cluster.request_active().id}")
        auditor.sees("Only an operator or an approver")
        self.assertEqual(self.rows(auditor, "main form"), [])

    def test_the_list_of_tasks_is_loaded_in_pages(self):
        operator = self.start(settings=BULK_REQUESTERS)
        for i in range(251):
            self.start_task(f"agent-{i}", f"job {i}.")
        operator.go("agents")
        operator.sees("Only the oldest 250 tasks are loaded")
        operator.press("Load newer tasks")
        operator.sees("job 250.", "251 tasks")
        self.assertNotIn("Only the oldest", operator.text())

    def test_the_queue_shows_long_names_completely(self):
        oncall = self.start("oncall")
        names = "alexandra.petrova", "alexandra.peterson", "alexandra.petrova-peterson"
        for name in names:
            self.cluster.pki.issue(name, f"user/{name}")
            self.cluster.call(
                "operator", "Cluster", "SetRoles", binding={"member": f"user:{name}", "roles": ["requester"]}
            )
            terms = {"actions": ["read"], "justification": "order 4711 hangs", "duration_ms": HOUR}
            self.cluster.grants(name, "Request", subject=f"user:{name}", resource="db/prod/orders", **terms)
        oncall.go("waiting")
        oncall.sees(*names)
        self.assertEqual(oncall.browser.execute_script(CUT_NAMES), [])
        self.nothing_serious(oncall, "long names")
