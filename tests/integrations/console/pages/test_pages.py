"""Tests the console's pages in Chromium, on real clusters. See tests/integrations/console/pages/run.sh."""

import contextlib
import functools
import subprocess
import threading

import pytest
from selenium.common.exceptions import WebDriverException
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.keys import Keys

from tests.integrations.console.pages.attacker import AttackerPage
from tests.integrations.console.pages.case import Accessible, Pages, write_policy
from tests.integrations.console.pages.visitor import NARROW, WIDE, Visitor
from tests.support.harness import (
    LAPSE,
    LONG_LEASES,
    ROOT,
    eventually,
    grpc,
    messages,
    principal,
    refused,
)
from tests.support.login_cluster import Issuer, LoginCluster, Person, alone
from tests.support.point import Point
from tests.integrations.console.shared_console import SharedConsole

pytestmark = pytest.mark.external

NIGHT = {
    "policy": "night",
    "rules": [
        {
            "name": "alone",
            "break_glass": True,
            "requesters": ["user:dev1"],
            "resources": ["db/*"],
            "approval": {"automatic": True},
        }
    ],
}
CHANGES = {
    "policy": "changes",
    "rules": [{"name": "write", "description": "Look at the ticket first", "requesters": ["*"], "resources": ["db/*"]}],
}
# Returns the time of the first paint and the time at which the grant appeared.
SHOWN = """const look = () => {
  const [paint] = performance.getEntriesByType('paint');
  if (paint && document.body.innerText.includes('db/prod/orders')) arguments[0]([paint.startTime, performance.now()]);
  else requestAnimationFrame(look);
}; look()"""
# Finds words in table cells that are broken across lines.
CUT_WORDS = r"""return [...document.querySelectorAll('th, td')].map(cell => cell.firstChild).filter(text => text?.data)
  .flatMap(text =>
  [...text.data.matchAll(/\b[A-Za-z]{2,20}\b/g)].filter(word => {
    const range = new Range();
    range.setStart(text, word.index);
    range.setEnd(text, word.index + word[0].length);
    return new Set([...range.getClientRects()].map(part => part.top)).size > 1;
  }).map(String))"""
# Makes the cluster appear to list no grants, as it does an hour after they have ended.
HIDE_GRANTS = (
    "const ask = fetch; fetch = (path, ...more) => (path.endsWith('Grants/List') ? Promise.resolve(new Response('{}')) "
    ": ask(path, ...more))"
)

# Makes the first event stream resume from an event ID that the cluster never issued. Records where each stream starts.
GAP = """const ask = fetch; window.streams = []; fetch = (path, options) => {
  if (path.endsWith('Grants/Watch')) {
    if (streams.length === 0) options.headers['Last-Event-ID'] = '999-1';
    streams.push(options.headers['Last-Event-ID'] ?? 'now');
  }
  return ask(path, options); }"""


class Agents(Pages):
    def test_the_responsible_person_stops_a_task_with_one_click(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        gateway = self.enterContext(Point(cluster, "gateway", scope=["mcp/*"], lease_ms=60000))
        rule = {"requesters": ["*"], "responsible": ["user:dev1"], "approval": {"automatic": True}}
        cluster.output("operator", "cluster", "roles", "set", principal("proxy1"), "enforcer", "requester", "--yes")
        cluster.output(
            "operator",
            "policy",
            "apply",
            write_policy(
                cluster,
                {
                    "policy": "agents",
                    "rules": [
                        {"name": "task", "resources": ["mcp/db/*"], "budget": {"time": "1h", "requests": 10}} | rule,
                        {"name": "plain", "resources": ["mcp/mail/*"], "subjects": ["*"]} | rule,
                    ],
                },
            ),
        )
        dev = self.visitor(cluster, "dev1")
        ask = functools.partial(
            cluster.grants, method="Request", actions=["call"], duration_ms=600_000, justification="tidy the orders"
        )
        other = ask("dev2", subject="spiffe://example.org/mailer", resource="mcp/mail/send").grant.id
        grants = {
            ask("proxy1", subject=principal("proxy1"), resource=f"mcp/db/{tool}").grant.id for tool in ("query", "echo")
        }
        eventually("the gateway has the grants", lambda: grants | {other} <= gateway.grants.keys())
        operator = self.visitor(cluster, "operator")
        operator.finds("AI agents")
        operator.go("revoke/lock")
        operator.types("User", "user:dev1")
        operator.sees("3 grants of their AI agents will be revoked")
        dev.press("AI agents")
        dev.sees("tidy the orders", "1 of 10", "mailer")
        self.nothing_serious(dev, "agents")
        dev.go(f"agents/{min(grants)}")
        dev.sees("mcp/db/echo")
        dev.press("Stop")
        dev.sees("Enforced in", "gateway", "Other access may remain: you may not read")
        self.assertEqual(gateway.grants.keys(), {other})
        dev.press("Full timeline")
        eventually(
            "the evidence is shown",
            lambda: "Evidence of task"
            in dev.browser.execute_script("return document.querySelector('iframe')?.srcdoc ?? ''"),
        )
        dev.go("agents")
        dev.press("Stop", beside="mailer")
        dev.sees("Enforced in")
        self.assertEqual(gateway.grants, {})


class Access(Pages):
    def test_request_approve_and_revoke_while_the_leader_is_killed(self):
        """All pages stay open, and each user's action appears on the other users' pages without a reload."""
        cluster = self.cluster_of(3, settings=LONG_LEASES)
        points = [
            self.enterContext(Point(cluster, f"edge-{i}", node=cluster.nodes[i % 3], lease_ms=60000)) for i in range(4)
        ]
        dev, oncall, operator = (self.visitor(cluster, name) for name in ("dev1", "oncall", "operator"))
        oncall.press("Waiting for me")
        self.ask(dev, "db/prod/orders")
        oncall.sees("dev1 requests connect, read on db/prod/orders", "order 4711 hangs")
        oncall.types("Comment", "go ahead")
        oncall.press("Approve")
        dev.sees_no_more("Waiting for approval")
        dev.press("Connect")
        dev.sees("Use db/prod/orders as usual")
        dev.press("Close")

        operator.press("Revoke")
        operator.press("Revoke", beside="db/prod/orders")
        operator.types("Reason", "laptop stolen")
        leader = cluster.leader()
        points[0].acknowledges = False  # The revocation is then still waiting for one point when the leader is killed.
        operator.press("Revoke now")
        operator.sees("enforcement points confirmed", "edge-0", "Waiting", "at most")
        leader.kill()
        dev.sees("Revoked")
        cluster.leader()
        leader.launch()
        self.reconnect_points(cluster, points)
        operator.sees("Access has ended everywhere in", *[f"edge-{i}" for i in range(4)], "ms")

    def reconnect_points(self, cluster, points):
        """Reconnects the points that were connected to the killed node, and the point that did not acknowledge."""
        for point in points:
            point.acknowledges = True
            if point.error is not None:
                point.node, point.error = cluster.alive()[0], None
                point.open()
            else:
                point.acknowledge()

    def test_form_follows_the_policy(self):
        cluster = self.cluster_of(1)
        cluster.output("operator", "policy", "apply", ROOT / "dist/policies/production.yaml")
        dev = self.visitor(cluster, "dev1")
        dev.go("request")
        dev.types("Resource", "db/test/orders")
        dev.sees("No policy allows this")
        dev.types("Resource", "db/prod/orders")
        dev.press("read")
        dev.types("Reason", "order 4711 hangs")
        dev.sees("Automatic approval", "The request still needs", "A ticket like INC-1234")
        dev.press("1 h")
        dev.types("Ticket", "INC-4711")
        dev.sees_no_more("The request still needs")
        dev.press("Request access")
        dev.sees("You have access until", "Connect")
        (grant,) = cluster.grants("dev1", "List").grants
        self.assertEqual((grant.rule, grant.duration_ms), ("read-databases", 3600_000))

    def test_form_offers_the_served_resources_and_rejects_unknown_ones(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        self.enterContext(Point(cluster, "db-1", scope=["db/prod/*"], lease_ms=60000))
        cluster.call(
            "proxy1",
            "Enforcement",
            "SetCatalog",
            catalog={"point": "db-1", "entries": [{"resource": "db/prod/orders", "actions": ["read", "write"]}]},
        )
        dev = self.visitor(cluster, "dev1")
        dev.go("request")
        dev.sees("You may request db/prod/orders")
        dev.types("Resource", "db/prod/orders")
        dev.press("read")
        dev.types("Resource", "db/prod/order")
        dev.types("Reason", "order 4711 hangs")
        dev.press("Request access")
        dev.sees("did you mean db/prod/orders?")
        self.nothing_serious(dev, "did you mean")
        self.assertEqual(len(cluster.grants("dev1", "List").grants), 0)
        dev.press("Request it anyway")
        dev.press("Request access")
        dev.sees("Waiting for approval")

    def test_locks_and_offboarding_show_a_preview_of_their_effect(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        self.enterContext(Point(cluster, "edge-1", lease_ms=60000))
        cluster.request_active()
        operator = self.visitor(cluster, "operator")
        operator.go("revoke/lock")
        operator.types("User", "user:dev7")
        operator.sees("user:dev7 was not found", "Did you mean user:dev1")
        operator.types("User", "user:dev1")
        operator.sees("1 active grant", "db/prod/orders")
        operator.types("Reason", "laptop stolen")
        operator.press("Lock now")
        operator.sees("Access has ended everywhere in", "edge-1")
        operator.go("revoke/lock")
        operator.press("Lift", beside="laptop stolen")
        operator.types("Reason", "found again")
        operator.press("Lift")
        operator.sees("None.")
        self.assertTrue(
            cluster.grants(
                "operator", "Check", subject=principal("dev1"), resource="db/prod/orders", action="read"
            ).allowed
        )

        operator.press("Offboard")
        operator.types("User", "user:dev1")
        operator.sees("1 active grant", "They lose the role requester", "no longer eligible for anything")
        operator.types("Reason", "has left")
        operator.press("Offboard now")
        operator.sees("Access has ended everywhere in", "edge-1")
        (grant,) = cluster.grants("operator", "List").grants
        self.assertEqual((grant.state, grant.reason), (messages("grant").REVOKED, "has left"))
        operator.press("Cluster")
        operator.sees("median revocation latency in the last hour, until each point confirmed or its lease expired")

    def test_a_revocation_shows_the_access_that_remains(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        self.enterContext(Point(cluster, "edge-1", lease_ms=60000))
        first, second = cluster.request_active(), cluster.request_active(resource="db/prod/*")
        operator = self.visitor(cluster, "operator")
        operator.go(f"revoke/{first.id}")
        operator.types("Reason", "laptop stolen")
        operator.press("Revoke now")
        operator.sees("but access remains", "1 grant still allows access", "db/prod/*", f"lapse revoke {second.id}")
        operator.sees_no_more("Access has ended")
        self.nothing_serious(operator, "remaining")
        cluster.output("operator", "revoke", second.id, "--reason", "laptop stolen")
        operator.sees("Access has ended everywhere in")

    def test_operator_sees_the_affected_users_of_a_hold_and_confirms_it(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        self.enterContext(Point(cluster, "edge-1", lease_ms=60000))
        cluster.output("operator", "lifecycle", "set", "--movers", 1)
        policy = cluster.dir / "held.yaml"
        text = (
            "policy: held\non_change: end\nrules:\n"
            "  - {name: r, requesters: ['*'], resources: [%s/*], approval: {automatic: true}}\n"
        )
        policy.write_text(text % "db")
        cluster.output("operator", "policy", "apply", policy)
        for name in "dev1", "dev2":
            cluster.grants(
                name,
                "Request",
                subject=principal(name),
                resource="db/prod/orders",
                actions=["read"],
                justification="x",
                duration_ms=3600000,
            )
        operator = self.visitor(cluster, "operator")
        operator.go("revoke/held")
        operator.sees("No changes are on hold")
        policy.write_text(text % "dv")
        cluster.output("operator", "policy", "apply", policy, code=9)
        operator.sees("policy:held", "would affect 2 users", "dev2", "db/prod/orders")
        operator.press("Revoke their access")
        operator.sees("Access has ended everywhere in", "edge-1")

    def test_unknown_name_requires_a_second_confirmation(self):
        cluster = self.cluster_of(1)
        cluster.request_active()
        operator = self.visitor(cluster, "operator")
        for page, button in (("lock", "Lock now"), ("offboard", "Offboard now")):
            operator.go(f"revoke/{page}")
            operator.types("Reason", "has left")
            operator.types("User", "user:dev7")
            operator.keys(Keys.ENTER)  # The lookup of the name may not have finished yet.
            operator.sees("user:dev7 was not found. Did you mean user:dev1")
            operator.press(button)
            self.assertEqual(len(cluster.call("operator", "Locks", "List").locks), 0)
        operator.press("The name is correct")
        operator.press("Offboard now")
        operator.sees("No enforcement point had to confirm", "No enforcement point is in scope")
        self.assertEqual([lock.name for lock in cluster.call("operator", "Locks", "List").locks], ["subject:user:dev7"])
        operator.go("evidence?resource=db/prod/ordres&from=-1d")
        operator.sees("No access found", "db/prod/ordres was not found. Did you mean db/prod/orders")

    def test_past_grants_are_shown_after_the_cluster_has_dropped_them(self):
        cluster = self.cluster_of(1)
        grant = cluster.request_active()
        cluster.grants("dev1", "Complete", grant_id=grant.id, reason="done")
        dev = self.visitor(cluster, "dev1")
        dev.browser.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": HIDE_GRANTS})
        dev.browser.refresh()
        dev.sees("You have no access", "Recently ended", "db/prod/orders", "Completed")

    def test_a_role_by_a_grant_opens_its_pages_and_closes_them_again(self):
        cluster = self.cluster_of(1)
        cluster.call(
            "operator",
            "Policies",
            "Apply",
            policy={
                "name": "roles",
                "rules": [{"name": "audit", "requesters": ["*"], "resources": ["lapse/roles/auditor"]}],
            },
        )
        cluster.output(
            "operator", "cluster", "roles", "certify", "user:oncall", "--owner", "user:dev2", "--duration", "10d"
        )
        dev = self.visitor(cluster, "dev1")
        dev.sees("You have no access")
        grant = cluster.request_active(resource="lapse/roles/auditor", actions=["use"])
        dev.press("Cluster")
        dev.sees("Admin roles", "temporary grant", "dev2", "expires soon")
        self.nothing_serious(dev, "power")
        cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="done")
        eventually(
            "the role is gone",
            lambda: not dev.browser.execute_script(
                "return document.querySelector('nav').textContent.includes('Evidence')"
            ),
        )

    def test_usage_is_shown_and_a_campaign_lists_unused_access_first(self):
        cluster = self.cluster_of(1)
        grant = cluster.request_active()
        cluster.output(
            "operator",
            "eligibility",
            "put",
            "spare",
            "--member",
            principal("dev1"),
            "--resource",
            "db/*",
            "--expires",
            "+30d",
            "--reason",
            "on call",
        )
        cluster.output(
            "operator",
            "campaign",
            "start",
            "2026-q1",
            "--due",
            "+14d",
            "--resource",
            "db/*",
            "--reason",
            "each quarter",
        )
        cluster.grants("proxy1", "Check", subject=principal("dev1"), resource="db/prod/orders", action="read")
        eventually("the use is recorded", lambda: cluster.grants("auditor", "Get", grant_id=grant.id).grant.times_used)
        operator = self.visitor(cluster, "operator")
        operator.go(f"request/{grant.id}")
        operator.sees("1 time, last")
        operator.go("evidence?resource=db/prod/orders&from=-1d")
        operator.sees("1 time, last", "Campaign")
        operator.press("2026-q1")
        eventually(
            "the list is shown",
            lambda: "NEVER_REQUESTED"
            in operator.browser.execute_script("return document.querySelector('iframe')?.srcdoc ?? ''"),
        )

    def test_the_menu_lists_a_feature_once_it_is_used(self):
        cluster = self.cluster_of(1)
        cluster.output("operator", "cluster", "roles", "set", principal("dev2"), "prober")
        auditor = self.visitor(cluster, "auditor")
        auditor.sees("Exposures", "You have no access")
        report = {"target": "orders", "kind": "postgresql", "resource": "db/prod/orders", "rounds": 1}
        self.assertNotIn("Probes", auditor.text())
        cluster.call("dev2", "Cluster", "ReportProbe", report=report)
        auditor.sees("Probes")
        self.assertNotRegex(auditor.text(), "AI agents|Standing access")

    def test_probes_page_lists_faults_first(self):
        cluster = self.cluster_of(1)
        cluster.output("operator", "cluster", "roles", "set", principal("dev2"), "prober")
        tested = functools.partial(cluster.call, "dev2", "Cluster", "ReportProbe")
        oncall = self.visitor(cluster, "oncall")
        oncall.go("probes")
        oncall.sees("No probe results")
        tested(
            report={
                "target": "orders",
                "kind": "postgresql",
                "resource": "db/prod/orders",
                "rounds": 60,
                "revoked_ms_max": 9,
            }
        )
        oncall.sees("All tests passed", "Tested 60 times, access ended within 9 ms")
        tested(
            report={
                "target": "web",
                "kind": "http",
                "resource": "web/shop",
                "rounds": 60,
                "unknown": 2,
                "violations": 1,
                "finding": "a page was still shown",
            }
        )
        oncall.sees("Access after revocation or expiry", "a page was still shown", "Inconclusive tests")
        self.assertLess(oncall.text().index("web/shop"), oncall.text().index("db/prod/orders"))

    def test_standing_access_is_escaped_and_unknown_is_not_shown_as_clean(self):
        cluster = self.cluster_of(1)

        def scanned(name, **more):
            cluster.call(
                "proxy1",
                "Standing",
                "Report",
                scan={
                    "resource": f"db/prod/{name}",
                    "program": "proxy",
                    "database": name,
                    "interval_ms": 3600_000,
                    **more,
                },
            )

        auditor = self.visitor(cluster, "auditor")
        auditor.go("standing")
        auditor.sees("No proxy has reported")
        scanned("billing", problem="could not look: PostgreSQL: connection refused")
        auditor.sees("Unknown", "could not look", "Last complete scan: never")
        auditor.go("")
        auditor.sees("You have no access")
        auditor.press("Standing access")
        self.assertNotIn("Nothing unexpected", auditor.text())
        app = {"kind": "login", "account": "app", "detail": "may log in", "expected": True}
        scanned("stock", changes=[app])
        scanned(
            "orders",
            changes=[
                app,
                {
                    "kind": "membership",
                    "account": "<img src=x>",
                    "detail": "is a member of pg_read_all_data through analysts",
                },
                {"kind": "leaver", "account": "dev3", "detail": "is the account of user:dev3, who is offboarded"},
            ],
        )
        auditor.sees("Nothing unexpected", "2 findings", "1 expected finding", "<img src=x>", "First seen")
        self.assertLess(auditor.text().index("dev3"), auditor.text().index("<img src=x>"))
        self.nothing_serious(auditor, "standing")
        oncall = self.visitor(cluster, "oncall")
        oncall.go("standing")
        oncall.sees("only operators and auditors")

    def test_page_restarts_after_an_event_gap_without_loading_all_grants(self):
        cluster = self.cluster_of(1)
        cluster.request_active()
        oncall = self.visitor(cluster, "oncall")
        oncall.browser.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", {"source": GAP})
        oncall.go("waiting")
        oncall.browser.refresh()
        eventually(
            "a new stream starts at the current revision",
            lambda: oncall.browser.execute_script("return streams") == ["999-1", "now"],
        )
        cluster.grants(
            "dev2",
            "Request",
            subject="user:dev2",
            resource="db/prod/orders",
            actions=["read"],
            justification="the site is down",
            duration_ms=60000,
        )
        oncall.sees("1 decision to make", "the site is down")
        eventually("only one watch remains", lambda: cluster.status(cluster.nodes[0]).watchers == 1)

    def test_all_is_well_requires_a_response_from_every_node(self):
        cluster = self.cluster_of(3, starter=True)
        operator = self.visitor(cluster, "operator")
        operator.go("cluster")
        eventually("all nodes have reported their status", lambda: operator.text().count("B free") == 3)
        operator.sees("All is well")
        few = {
            **cluster.environment("operator"),
            "LAPSE_ENDPOINTS": ",".join(node.endpoint for node in cluster.nodes[:2]),
        }
        operator = self.visitor(cluster, "operator", few)
        operator.go("cluster")
        operator.sees("The disk usage of node 3 is unknown")
        self.assertNotIn("All is well", operator.text())

    def test_connect_shows_the_address_for_programs(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        self.enterContext(Point(cluster, "db-1", scope=["db/*"], address="postgresql://127.0.0.1:6432"))
        self.enterContext(Point(cluster, "web-1", scope=["web/*"], address="https://reports.example.org:8443"))
        for resource in ("db/prod/orders", "web/reports"):
            cluster.request_active(resource=resource)
        dev = self.visitor(cluster, "dev1")
        dev.press("Connect", beside="db/prod/orders")
        dev.sees("lapse connect db/prod/orders --action read", "DBeaver")
        command = dev.browser.execute_script("return document.querySelectorAll('.command code')[1].innerText").replace(
            "5432", "0"
        )
        with subprocess.Popen(
            command.split(),
            env=cluster.environment("dev1"),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as connect:
            self.assertIn("access to db/prod/orders", connect.stdout.readline(), "the command on the page must work")
            connect.terminate()
        dev.press("Close")
        dev.press("Connect", beside="web/reports")
        dev.sees("Connect to:", "https://reports.example.org:8443")

    def test_lock_on_an_enforcement_point_shows_a_preview_of_its_effect(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        point = self.enterContext(Point(cluster, "edge-1", lease_ms=60000))
        point.send(
            session_started={"session": b"s" * 16, "grant_id": cluster.request_active().id, "description": "sshd pts/3"}
        )
        operator = self.visitor(cluster, "operator")
        operator.go("revoke/lock")
        operator.press("An enforcement point")
        operator.types("Enforcement point", "edge-1")
        operator.sees("1 open connection at this enforcement point", "sshd pts/3")

    def test_an_approver_sees_the_text_of_the_policy(self):
        cluster = self.cluster_of(1)
        cluster.output("operator", "policy", "apply", write_policy(cluster, CHANGES))
        cluster.grants(
            "dev1",
            "Request",
            subject=principal("dev1"),
            resource="db/prod/orders",
            actions=["write"],
            justification="x",
            duration_ms=60000,
        )
        oncall = self.visitor(cluster, "oncall")
        oncall.press("Waiting for me")
        oncall.sees("dev1 requests write on db/prod/orders", "Look at the ticket first")

    def test_two_approvers_can_decide_concurrently(self):
        cluster = self.cluster_of(1)
        cluster.call("operator", "Cluster", "SetRoles", binding={"member": principal("dev2"), "roles": ["approver"]})
        dev, *approvers = (self.visitor(cluster, name) for name in ("dev1", "oncall", "dev2"))
        for approver in approvers:
            approver.press("Waiting for me")
        self.ask(dev, "db/prod/orders")
        buttons = [approver.finds("Approve") for approver in approvers]
        both = [threading.Thread(target=self.click_if_there, args=[button]) for button in buttons]
        for each in both:
            each.start()
        for each in both:
            each.join()
        for approver in approvers:
            approver.sees("No decisions are pending")
        dev.sees_no_more("Waiting for approval")
        (grant,) = cluster.grants("dev1", "List").grants
        self.assertEqual(len(grant.approvals), 1)

    def click_if_there(self, button):
        """Clicks the button unless the other approver's decision has already removed it."""
        with contextlib.suppress(WebDriverException):
            button.click()

    def test_no_click_revokes_an_unintended_grant(self):
        """Grants end and begin, so the list changes under a pointer that does not move."""
        cluster = self.cluster_of(1)
        grants = {name: cluster.request_active(resource=f"db/prod/{name}").id for name in "acf"}
        operator = self.visitor(cluster, "operator")
        operator.go("revoke")
        operator.sees("3 grants")
        ActionChains(operator.browser).move_to_element(operator.finds("Revoke", "a", beside="db/prod/c")).perform()
        cluster.grants("dev1", "Complete", grant_id=grants["f"], reason="done")
        cluster.request_active(resource="db/prod/g")
        operator.sees("Ended", "db/prod/g")
        ActionChains(operator.browser).click().perform()
        operator.sees("dev1 has access to db/prod/c")

    def test_a_link_from_a_chat_opens_as_long_as_a_tab_is_open(self):
        cluster = self.cluster_of(1)
        grant = cluster.request_active()
        oncall = self.visitor(cluster, "oncall")
        address = f"http://{oncall.console.host}/#/request/{grant.id}"
        first = oncall.browser.current_window_handle
        oncall.browser.switch_to.new_window("tab")
        oncall.browser.get(address)
        oncall.sees("dev1 requested connect, read on db/prod/orders", "oncall approved")
        oncall.browser.switch_to.window(first)
        oncall.browser.get("about:blank")
        with Visitor("somebody else") as other:
            other.browser.get(address)
            other.sees("Open the console from a terminal", "lapse console")

    def test_break_glass_starts_immediately_and_is_reviewed_afterwards(self):
        cluster = self.cluster_of(1)
        cluster.output("operator", "policy", "apply", write_policy(cluster, NIGHT))
        dev, oncall = self.visitor(cluster, "dev1"), self.visitor(cluster, "oncall")
        dev.go("request")
        dev.press("It is an emergency")
        dev.types("Resource", "db/prod/orders")
        dev.types("Action", "read")
        dev.types("Reason", "orders are lost")
        dev.sees("The access is reviewed afterwards")
        dev.press("Request access")
        dev.sees("You have access until")
        oncall.press("Waiting for me")
        oncall.sees("To review", "dev1 had break-glass access to db/prod/orders")
        oncall.types("Comment", "they were")
        oncall.press("Justified")
        oncall.sees("No decisions are pending")

    def test_hostile_strings_are_displayed_and_never_executed(self):
        cluster = self.cluster_of(1)
        with refused(self, grpc.StatusCode.INVALID_ARGUMENT, "justification"):
            cluster.grants(
                "dev1",
                "Request",
                subject=principal("dev1"),
                resource="db/prod/orders",
                actions=["read"],
                justification="\x1b[31mred\x1b[0m",
                duration_ms=60000,
            )
        hostile = (
            "<script>document.title='hacked'</script><img src=x onerror=\"document.title='hacked'\"> \u202egnp.exe "
            "\u200bend\nand a line"
        )
        cluster.grants(
            "dev1",
            "Request",
            subject=principal("dev1"),
            resource="db/prod/orders",
            actions=["read"],
            justification=hostile,
            duration_ms=60000,
        )
        for name, route in (("dev1", ""), ("oncall", "waiting")):
            visitor = self.visitor(cluster, name)
            visitor.go(route)
            visitor.sees(
                "<script>document.title='hacked'</script><img src=x", "<U+202E>gnp.exe <U+200B>end", "and a line"
            )
            self.assertNotIn("hacked", visitor.browser.title)
            self.assertEqual(
                visitor.browser.execute_script("return document.querySelectorAll('main img, main script').length"), 0
            )

    def test_expired_login_loses_no_input(self):
        issuer, cluster = self.enterContext(Issuer()), self.enterContext(LoginCluster())
        cluster.apply_issuer(issuer)
        cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
        issuer.people["dev1"] = {"preferred_username": "dev1"}
        issuer.person, person = "dev1", Person(cluster, "dev1")
        person.log_in()
        dev = self.visitor(cluster, "dev1", person.environment())
        dev.go("request")
        dev.types("Resource", "db/prod/orders")
        dev.types("Action", "read")
        dev.types("Reason", "order 4711 hangs")
        cluster.output("operator", "logout", "user:dev1", "--reason", "a test")
        dev.press("Request access")
        dev.sees("Your login has ended", "lapse login")
        self.assertEqual(len(cluster.grants("operator", "List").grants), 0)
        with alone():
            person.lapse("login", "--profile", "127.0.0.1", "--trust", cluster.pki.dir / "ca.pem")
        dev.sees("Waiting for approval", "order 4711 hangs")
        dev.sees_no_more("Your login has ended")


class BehindNginx(SharedConsole, Accessible):
    """Tests the same pages behind nginx, where users log in through the browser."""

    def test_external_link_reaches_its_target_after_the_login(self):
        self.issuer.people["dev1"], self.issuer.person = {"preferred_username": "dev1"}, "dev1"
        with Visitor("dev1") as dev:
            dev.browser.get(f"{self.url}/#/request?resource=db/prod/orders")
            dev.press("Log in")
            dev.sees("Request access", "Needs approval")
            self.assertEqual(dev.browser.current_url, f"{self.url}/#/request?resource=db/prod/orders")
            dev.browser.switch_to.new_window("tab")
            dev.browser.get(self.url)
            dev.sees("You have no access at the moment")
            dev.press("Log out")
            dev.sees("Log in")
            self.nothing_serious(dev, "log in")

    def log_in(self, visitor, name):
        self.issuer.people[name], self.issuer.person = {"preferred_username": name}, name
        visitor.press("Log in")

    def test_concurrent_logins_succeed_in_all_tabs(self):
        self.issuer.people["dev6"], self.issuer.person = {"preferred_username": "dev6"}, "dev6"
        with Visitor("dev6") as dev:
            tabs = []
            for _ in range(3):
                dev.browser.switch_to.new_window("tab")
                dev.browser.get(self.url)
                tabs.append(dev.browser.current_window_handle)
            for tab in tabs[:2]:
                dev.browser.switch_to.window(tab)
                dev.browser.execute_script("setTimeout(() => arguments[0].click(), 1000)", dev.finds("Log in"))
            for tab in tabs:  # The last tab logs in without a click.
                dev.browser.switch_to.window(tab)
                dev.sees("My access", "dev6", "Log out")
            dev.press("Log out")
            for tab in tabs:
                dev.browser.switch_to.window(tab)
                dev.sees("Log in")

    def type_a_request_and_lose_the_login(self, visitor, name):
        visitor.browser.get(f"{self.url}/#/request")
        self.log_in(visitor, name)
        visitor.types("Resource", "db/prod/orders")
        visitor.types("Action", "read")
        visitor.types("Reason", f"order 4711 of {name} hangs")
        self.cluster.output("operator", "logout", f"user:{name}", "--reason", "a test", "--yes")
        # The form is already gone if one of its lookups was rejected first.
        visitor.browser.execute_script("document.querySelector('form')?.requestSubmit()")
        visitor.sees("Log in")

    def test_a_late_refresh_of_the_identity_does_not_replace_the_login_page(self):
        """The page schedules such a refresh when the cluster terminates its event stream."""
        refresh = """
          import(new URL('session.js', document.querySelector('script[type=module]').src))
            .then(session => session.refreshInfo().then(() => session.state.get()))
            .then(arguments[0])"""
        with Visitor("dev7") as dev:
            self.type_a_request_and_lose_the_login(dev, "dev7")
            self.assertEqual(dev.browser.execute_async_script(refresh), "out")

    def test_expired_login_loses_no_input(self):
        with Visitor("dev2") as dev:
            self.type_a_request_and_lose_the_login(dev, "dev2")
            self.log_in(dev, "dev2")
            dev.press("Request access")
            dev.sees("Waiting for approval", "db/prod/orders", "order 4711 of dev2 hangs")
            dev.press("Request access")
            dev.sees("Required approvals")
            self.assertEqual(dev.typed(), "", "the form must be empty after the request is sent")

    def test_page_on_the_same_host_cannot_use_the_cookie(self):
        """The attacker's page uses another port of the same host, so the browser attaches the cookie to all its
        requests."""
        with Visitor("dev5") as dev:
            dev.browser.get(self.url)
            self.log_in(dev, "dev5")
            # Log in before assigning roles, because a login cannot claim a name that has roles.
            dev.sees("My access", "dev5")
            self.cluster.output("operator", "cluster", "roles", "set", "user:dev5", "requester", "operator", "--yes")
            grant = self.cluster.grants(
                "operator",
                "Request",
                subject="user:dev5",
                resource="db/prod/orders",
                actions=["read"],
                justification="x",
                duration_ms=60000,
            ).grant
            before = self.changes()
            with AttackerPage(self.url, grant.id, self.cluster.pki.files("web")) as attacker:
                self.assertEqual(attacker.open_in(dev.browser), [], "the attacker's page could read a response")
            self.assertEqual(self.changes(), before, "the attacker's page changed the cluster's state")
            dev.browser.get(self.url)
            dev.sees("My access", "dev5")

    def changes(self):
        """Returns the number of changes, excluding logins and certificate renewals."""
        logins = messages("grant").EVENT_LOGGED_IN, messages("grant").EVENT_LOGIN_RENEWED
        # One filter cannot hold all types, so use two queries.
        types = sorted(set(messages("grant").EventType.values()) - {0, *logins})
        return sum(
            len(self.cluster.call("operator", "Audit", "Query", filter={"types": half}, page_size=1000).records)
            for half in (types[::2], types[1::2])
        )

    def test_typed_input_is_hidden_from_the_next_user_of_the_tab(self):
        with Visitor("dev3") as dev:
            self.type_a_request_and_lose_the_login(dev, "dev3")
            self.log_in(dev, "dev4")
            dev.sees("Request access", "dev4")
            self.assertEqual(dev.typed(), "")
            self.assertNotIn("4711", dev.browser.execute_script("return JSON.stringify(sessionStorage)"))


class CrossOrigin(Pages):
    def test_a_page_of_another_origin_cannot_make_any_call(self):
        cluster = self.cluster_of(1)
        grant = cluster.request_active()
        operator = self.visitor(cluster, "operator")
        before = cluster.status(cluster.nodes[0]).revision
        with AttackerPage(f"http://{operator.console.host}", grant.id) as attacker:
            self.assertEqual(attacker.open_in(operator.browser), [], "the attacker's page could read a response")
        self.assertEqual(
            cluster.status(cluster.nodes[0]).revision, before, "the attacker's page changed the cluster's state"
        )


class Appearance(Pages):
    def routes(self, grant, barrier):
        return {
            "dev1": ["", "request", f"request/{grant.id}"],
            "oncall": ["waiting"],
            "operator": [
                "revoke",
                f"revoke/{grant.id}",
                "revoke/lock",
                "revoke/offboard",
                f"revoke/progress/{barrier}",
                "exposures",
                "cluster",
                "probes",
                "evidence?resource=db/prod/*&from=1d",
                f"evidence/{grant.id}",
                "evidence/report?from=-1d",
            ],
        }

    def test_accessibility_checks_pass_on_every_page(self):
        """axe-core finds no violation on any page, in light and dark mode and in a wide and a narrow window."""
        cluster = self.cluster_of(1)
        grant = cluster.request_active()
        cluster.grants(
            "dev1",
            "Request",
            subject=principal("dev1"),
            resource="db/prod/mail",
            actions=["read"],
            justification="resend them",
            duration_ms=60000,
        )
        with Point(cluster, "edge-1"):
            barrier = cluster.grants("oncall", "Revoke", grant_id=cluster.request_active().id, reason="over").barrier.id
            for name, routes in self.routes(grant, barrier).items():
                visitor = self.visitor(cluster, name)
                for route in routes:
                    visitor.go(route)
                    self.nothing_serious(visitor, route)
        with Visitor("somebody else") as other:
            other.browser.get(f"http://{visitor.console.host}")
            other.sees("Open the console from a terminal")
            self.nothing_serious(other, "locked out")

    def test_a_report_truncates_no_word(self):
        cluster = self.cluster_of(1)
        grant = cluster.request_active(resource="db/production/eu-central/orders")
        cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="over")
        with Visitor("auditor") as auditor:
            for command in (["report"], ["evidence", grant.id]):
                page = cluster.dir / f"{command[0]}.html"
                page.write_text(cluster.lapse("auditor", *command, "--format", "html", code=None).stdout)
                auditor.browser.get(page.as_uri())
                for size in WIDE, NARROW:
                    auditor.look(size, dark=False)
                    self.assertEqual(auditor.browser.execute_script(CUT_WORDS), [])
                self.nothing_serious(auditor, f"document {command[0]}")

    def test_the_page_after_a_login_has_the_style_of_the_console(self):
        issuer, cluster = self.enterContext(Issuer()), self.enterContext(LoginCluster())
        cluster.apply_issuer(issuer)
        issuer.people["dev1"], issuer.person = {"preferred_username": "dev1"}, "dev1"
        command = [LAPSE, "login", f"127.0.0.1:{cluster.login_ports[0]}", "--trust", cluster.pki.dir / "ca.pem"]
        environment = {**Person(cluster, "dev1").environment(), "BROWSER": "true"}
        with Visitor("dev1") as dev, alone(), subprocess.Popen(
            command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
        ) as login:
            dev.browser.get(next(line.strip() for line in login.stderr if line.strip().startswith(issuer.url)))
            dev.sees("Go back to the terminal")
            self.assertEqual(
                dev.browser.execute_script("return getComputedStyle(document.querySelector('h1')).fontSize"),
                "22px",
                "the browser must apply the page's style",
            )
            self.nothing_serious(dev, "logged in")
            self.assertEqual(login.wait(), 0)

    def test_by_keyboard_alone_a_user_requests_access(self):
        cluster = self.cluster_of(1)
        dev = self.visitor(cluster, "dev1")
        dev.tabs_to("Request access")
        dev.keys(Keys.ENTER)
        dev.sees("Required approvals")
        for label, text in (
            ("Resource", "db/prod/orders"),
            ("Action", "connect, read"),
            ("Reason", "order 4711 hangs"),
        ):
            dev.tabs_to(label)
            dev.keys(text)
        dev.tabs_to("Request access")
        dev.keys(Keys.ENTER)
        dev.sees("Waiting for approval", "db/prod/orders")
        dev.tabs_to("Withdraw")
        dev.keys(Keys.ENTER)
        dev.sees("Withdraw this request?")
        dev.keys(Keys.ESCAPE)
        dev.sees_no_more("Withdraw this request?")

    def test_first_page_load_time_is_reported(self):
        cluster = self.cluster_of(1)
        cluster.request_active()
        dev = self.visitor(cluster, "dev1")
        times, nothing = [], []
        for _ in range(10):
            dev.browser.get(f"http://{dev.console.host}/licences.txt")
            nothing += eventually(
                "the page is painted",
                lambda: dev.browser.execute_script(
                    "return performance.getEntriesByType('paint').slice(0, 1).map(it => it.startTime)"
                ),
            )
            dev.browser.get(f"http://{dev.console.host}/")
            times.append(dev.browser.execute_async_script(SHOWN))
        paint, shown = (min(each) for each in zip(*times))
        print(
            f"the first page: painted after {paint:.0f} ms (a file of plain text: {min(nothing):.0f} ms), "
            f"with the user's grants after {shown:.0f} ms"
        )

    def request_many(self, cluster, n):
        stub, request = cluster.stub("dev1", "Grants"), messages("grants").RequestRequest
        requested = [
            stub.Request.future(
                request(
                    request_id=str(i),
                    subject="user:dev1",
                    resource=f"db/table-{i:04}",
                    actions=["read"],
                    justification="load",
                    duration_ms=3600_000,
                )
            )
            for i in range(n)
        ]
        for each in requested:
            each.result()

    def test_thousand_requests_of_one_user_hide_no_other_request(self):
        cluster = self.cluster_of(1)
        self.request_many(cluster, 1000)
        oncall = self.visitor(cluster, "oncall")
        oncall.press("Waiting for me")
        oncall.sees("1,000 decisions to make", "The requester has 1,000 requests waiting")
        cluster.grants(
            "dev2",
            "Request",
            subject="user:dev2",
            resource="db/prod/orders",
            actions=["read"],
            justification="the site is down",
            duration_ms=60000,
        )
        oncall.sees("1,001 decisions to make")
        oncall.press("Sort again (1 new)")
        oncall.sees("the site is down")
        oncall.press("Other grants of dev1 in the last hour")
        oncall.sees("999 other grants")
        oncall.types("Search", "table-0345")
        oncall.sees("1 decision", "requests read on db/table-0345")
        oncall.press("Approve")
        oncall.sees("1,000 decisions to make", "Approved")
