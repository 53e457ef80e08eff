"""Tests that the pages for requesters and approvers show the cluster's present state, and name the user that a result
concerns."""

import pytest
from selenium.webdriver.common.action_chains import ActionChains

from tests.integrations.console.pages.case import Pages, write_policy
from tests.support.harness import LONG_LEASES, eventually, messages, principal

pytestmark = pytest.mark.external

REASON = "order 4711 hangs"
COUNT_CALLS = """window.calls = 0;
const send = fetch;
window.fetch = (path, options) => { calls += path.startsWith('/lapse.v1.'); return send(path, options); };
window.polls = () => performance.getEntriesByName(location.origin + '/console/info').length;"""


class WithCluster(Pages):
    def setUp(self):
        self.cluster = self.cluster_of(1, settings=LONG_LEASES)

    def request(self, resource="db/prod/orders", user="dev1", **fields):
        common = {"subject": principal(user), "actions": ["read"], "justification": REASON, "duration_ms": 3600_000}
        return self.cluster.grants(user, "Request", resource=resource, **common | fields).grant

    def state_of(self, grant):
        state = self.cluster.grants("operator", "Get", grant_id=grant.id).grant.state
        return messages("grant").GrantState.Name(state)

    def sees_also_after_a_reload(self, visitor, *strings):
        visitor.sees(*strings)
        visitor.browser.refresh()
        visitor.sees(*strings)


class Locks(WithCluster):
    def lock(self, kind, target, reason):
        self.cluster.lapse("operator", "lock", kind, target, "--reason", reason, "--yes")

    def unlock(self, name):
        self.cluster.lapse("operator", "unlock", name, "--reason", "all is well")

    def test_a_locked_resource_is_not_shown_as_usable(self):
        grant = self.cluster.request_active(resource="k8s/prod")
        self.cluster.request_active(resource="k8s/staging")
        dev = self.visitor(self.cluster, "dev1")
        dev.press("Connect", beside="k8s/prod")
        dev.sees("You have access until")
        self.lock("resource", "k8s/prod", "restoring a backup")
        dev.sees_no_more("You have access until")
        self.sees_also_after_a_reload(dev, "k8s/prod is locked: restoring a backup")
        self.assertEqual(dev.text().count("Connect\n"), 1)
        self.assertEqual(dev.browser.execute_script("return document.querySelectorAll('.countdown').length"), 1)
        self.nothing_serious(dev, "locked resource")
        dev.go(f"request/{grant.id}")
        dev.sees("Active, but locked", "restoring a backup")
        self.nothing_serious(dev, "locked grant")
        dev.go("")
        dev.sees("k8s/staging", "restoring a backup")
        self.unlock("resource:k8s/prod")
        dev.sees_no_more("restoring a backup")
        dev.finds("Connect", beside="k8s/prod")

    def test_an_operator_sees_each_kind_of_lock_on_the_page_of_a_grant(self):
        grant, operator = self.cluster.request_active(), self.visitor(self.cluster, "operator")
        operator.go(f"request/{grant.id}")
        for kind, target, name in (("resource", "db/*", "db/*"), ("subject", "user:dev1", "dev1")):
            self.lock(kind, target, "an incident")
            self.sees_also_after_a_reload(operator, "Active, but locked", f"{name} is locked: an incident")
            self.unlock(f"{kind}:{target}")
            operator.sees_no_more("locked")

    def test_a_locked_user_sees_the_lock_and_then_the_grants_again(self):
        self.cluster.request_active()
        dev = self.visitor(self.cluster, "dev1")
        dev.sees("db/prod/orders")
        self.lock("subject", "user:dev1", "laptop stolen")
        dev.sees("Your access is locked")
        page = dev.text()
        self.sees_also_after_a_reload(dev, page)
        # The cluster withholds the reason from a locked user, who may be an attacker.
        for absent in ("`", "db/prod/orders", "laptop stolen"):
            self.assertNotIn(absent, page)
        self.nothing_serious(dev, "locked user")
        dev.browser.execute_script(COUNT_CALLS)
        polls = dev.browser.execute_script("return polls()")
        eventually("the page polls twice", lambda: dev.browser.execute_script("return polls()") >= polls + 2)
        self.assertEqual(dev.browser.execute_script("return calls"), 0)
        self.unlock("subject:user:dev1")
        dev.sees("db/prod/orders", "Live")
        self.assertNotIn("locked", dev.text())
        self.request("db/prod/stock")
        dev.sees("db/prod/stock")

        dev.go("request")
        dev.types("Reason", "typed before the lock")
        self.lock("subject", "user:dev1", "laptop stolen")
        dev.sees("Your access is locked")
        self.unlock("subject:user:dev1")
        self.assertEqual(dev.typed(), "typed before the lock")


class MyAccess(WithCluster):
    def test_a_grant_for_another_user_names_that_user(self):
        rule = {"name": "any", "requesters": ["*"], "resources": ["db/*"], "subjects": ["*"]}
        self.cluster.lapse("operator", "policy", "apply", write_policy(self.cluster, {"policy": "p", "rules": [rule]}))
        dev = self.visitor(self.cluster, "dev1")
        dev.go("request?resource=db/forother&actions=read&subject=user:dev2&justification=order+4711")
        dev.press("Request access")
        dev.sees("dev2 will have access", "db/forother read for dev2")
        (grant,) = self.cluster.grants("dev1", "List").grants
        self.cluster.grants("oncall", "Approve", grant_id=grant.id)
        self.sees_also_after_a_reload(dev, "db/forother read for dev2", "End access")
        self.assertNotIn("Connect\n", dev.text())
        self.nothing_serious(dev, "for another user")
        dev.press("End access")
        dev.sees("dev2's access to db/forother will end now")
        dev.press("End access")
        dev.sees("dev2's grant for db/forother has ended", "Recently ended", "for dev2")
        self.assertEqual(self.state_of(grant), "COMPLETED")

    def test_comments_and_extensions_are_shown_with_the_grant(self):
        grant, dev = self.request("db/e"), self.visitor(self.cluster, "dev1")
        self.cluster.grants("oncall", "Approve", grant_id=grant.id, comment="ONLY table orders")
        self.sees_also_after_a_reload(dev, "oncall: ONLY table orders")
        dev.go(f"request/{grant.id}")
        dev.sees("Evidence", "oncall: ONLY table orders")
        dev.go("")

        extend = {"extends": grant.id, "duration_ms": 900_000, "justification": REASON}
        denied = self.cluster.grants("dev1", "Request", **extend).grant
        self.cluster.grants("oncall", "Deny", grant_id=denied.id)
        dev.sees("Extension of db/e", "Denied by oncall")
        withdrawn = self.cluster.grants("dev1", "Request", **extend).grant
        dev.sees("15 min extension is waiting for approval")
        self.nothing_serious(dev, "comment and extension")
        dev.press("Withdraw")
        dev.sees("will not be extended")
        dev.press("Withdraw")
        dev.sees_no_more("is waiting for approval")
        self.assertEqual([self.state_of(grant), self.state_of(withdrawn)], ["ACTIVE", "CANCELLED"])

    def test_the_extend_dialog_keeps_its_input(self):
        grant, dev = self.cluster.request_active(), self.visitor(self.cluster, "dev1")
        dev.press("Extend")
        dev.types("Reason", "the import is slow")
        field = dev.finds("Reason", "textarea")
        ActionChains(dev.browser).click_and_hold(field).move_by_offset(-500, 0).release().perform()
        self.cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="enough")
        dev.sees("You have no access at the moment", "can no longer be extended")
        self.assertEqual(dev.finds("Reason", "textarea").get_property("value"), "the import is slow")
        self.nothing_serious(dev, "extend after the end")
        dev.press("Request again")
        self.assertIn("the import is slow", dev.typed())

        self.cluster.request_active(resource="db/prod/stock")
        dev.go("")
        dev.press("Extend")
        ActionChains(dev.browser).move_to_element(dev.finds("Reason", "textarea")).move_by_offset(
            -500, 0
        ).click().perform()
        dev.sees_no_more("Extend access")

    def test_a_grant_that_expires_leaves_its_dialog_open_on_the_page_of_a_link(self):
        dev = self.visitor(self.cluster, "dev1")
        self.cluster.request_active(duration_ms=15_000)
        dev.go("request?resource=db/prod/orders")
        dev.sees("Your request is approved")
        dev.press("Extend")
        dev.types("Reason", "the import is slow")
        dev.sees("Recently ended", "(expired)")
        self.assertEqual(dev.finds("Reason", "textarea").get_property("value"), "the import is slow")


class Addresses(WithCluster):
    def test_the_link_of_a_restarted_console_logs_in_the_old_tab(self):
        dev = self.visitor(self.cluster, "dev1")
        dev.console.end()
        dev.console.__enter__()
        dev.sees("You are not logged in")
        dev.browser.get(f"http://{dev.console.host}/#login={dev.console.code()}")
        dev.sees("My access", "Live")

    def test_invalid_durations_and_addresses_are_reported(self):
        dev = self.visitor(self.cluster, "dev1")
        dev.go("request")
        dev.press("Other")
        for text, hint in (("500ms", "500 ms"), ("1 month", "For example 45m"), ("1 week 2 hours", "7 d 2 h")):
            dev.types("Custom duration", text)
            dev.sees(hint)
        dev.go("request/100%")
        dev.browser.refresh()
        dev.sees("My access", "Request\n")
        eventually("an error appears", lambda: dev.browser.find_elements("css selector", "main .failure"))

    def test_an_auditor_gets_no_form_that_the_cluster_would_reject(self):
        auditor = self.visitor(self.cluster, "auditor")
        for route, role in (
            ("waiting", "approver,"),
            ("revoke/lock", "operator,"),
            ("revoke", "operator or approver,"),
            ("revoke/offboard", "operator,"),
        ):
            auditor.go(route)
            auditor.sees(f"It requires the role {role}")
        self.nothing_serious(auditor, "missing role")


class Approvers(WithCluster):
    def test_the_queue_shows_whole_names_and_the_outcome_of_a_decided_request(self):
        self.cluster.call(
            "operator", "Cluster", "SetRoles", binding={"member": principal("dev2"), "roles": ["approver"]}
        )
        first = self.request()
        self.request("db/production/eu-central/customer-orders/replica", justification=10 * f"{REASON} ")
        oncall = self.visitor(self.cluster, "oncall")
        oncall.sees("2 decisions to make", "Needs one approver")
        self.nothing_serious(oncall, "queue")
        # The test certificates have only short names.
        is_cut = """return [...document.querySelectorAll('.line > b')].map(name => {
          name.querySelector('bdi').firstChild.data = 'alexandra.peterson@engineering.example.com';
          return name.scrollWidth > name.clientWidth; })"""
        self.assertEqual(oncall.browser.execute_script(is_cut), [False, False])

        # Hold back the approval until another approver has denied the request.
        oncall.browser.execute_script(
            """const send = fetch, held = new Promise(resume => { window.resume = resume; });
            window.fetch = (path, options) => path.endsWith('/Approve')
              ? held.then(() => send(path, { ...options, signal: null })) : send(path, options)"""
        )
        oncall.press("Approve")
        self.cluster.grants("dev2", "Deny", grant_id=first.id, comment="use the replica")
        oncall.sees("Denied by dev2: use the replica")
        self.assertNotIn("Needs one approver", oncall.text())
        oncall.browser.execute_script("resume()")
        warning = "Your decision on dev1's request for db/prod/orders was not applied"
        oncall.sees(warning)
        oncall.keys("j")
        oncall.sees("Needs one approver")
        oncall.press("Approve")
        oncall.sees("Access starts now for dev1")
        oncall.sees_no_more("Access starts now")
        oncall.sees(warning)
        self.nothing_serious(oncall, "decision not applied")
        oncall.press("Dismiss")
        oncall.sees_no_more(warning)
