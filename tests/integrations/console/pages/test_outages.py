"""Tests the pages while the cluster or an enforcement point is unresponsive."""

import time
import uuid

import pytest

from tests.integrations.console.pages.case import GREEN, Pages, is_machine_quiet
from tests.support.harness import LONG_LEASES, eventually, messages, principal
from tests.support.point import Point

pytestmark = pytest.mark.external


# Records the time at which the page first contains the given text.
NOTE = """const [words] = arguments; window.seen = null;
new MutationObserver(() => { if (document.body.textContent.includes(words)) seen ??= Date.now(); })
  .observe(document.body, { subtree: true, childList: true, characterData: true })"""


class Outages(Pages):
    def within(self, limit_s, visitor, words, cause):
        """Asserts that the page shows `words` within `limit_s` seconds after `cause` returns. A busy machine gets more
        time, but far less than the timeout of an API call."""
        visitor.browser.execute_script(NOTE, words)
        cause()
        began = time.time()
        visitor.sees(words)
        took_s = visitor.browser.execute_script("return seen") / 1000 - began
        print(f'"{words}" after {took_s:.1f} s')
        self.assertLess(took_s, limit_s if is_machine_quiet() else limit_s + 10)

    def test_the_cluster_page_names_a_node_that_does_not_respond(self):
        cluster = self.cluster_of(3)
        frozen = cluster.nodes[2]
        operator = self.visitor(cluster, "operator")
        operator.go("cluster")
        operator.sees("Longest pause", "Round trip")
        # A node reports its sync latency only after several recent writes.
        eventually(
            "the page shows the sync latency",
            lambda: cluster.request_active() and "Disk sync" in operator.text(),
            pause_s=0.5,
        )
        frozen.pause()
        self.addCleanup(frozen.resume)
        operator.sees("Node 3 has not responded for")
        self.assertNotIn("All is well", operator.text())

    def test_without_a_quorum_a_banner_lists_the_unreachable_nodes_and_no_button_hangs(self):
        cluster = self.cluster_of(3)
        cluster.request_active(resource="db/prod/stock")
        cluster.call(
            "operator",
            "Cluster",
            "SetRoles",
            binding={"member": principal("oncall"), "roles": ["approver", "operator"]},
        )
        grant = cluster.grants(
            "dev1",
            "Request",
            subject=principal("dev1"),
            resource="db/prod/orders",
            actions=["read"],
            justification="order 4711 hangs",
            duration_ms=60000,
        ).grant
        oncall = self.visitor(cluster, "oncall")
        oncall.sees("dev1 requests read on db/prod/orders", "Live")
        away = cluster.followers()
        self.within(2, oncall, "No quorum", lambda: [node.kill() for node in away])
        oncall.sees(
            *(f"{node.id} (127.0.0.1:{node.peer_port})" for node in away),
            "Grants still expire on time",
            "lapse cluster status --stale",
            "Not live",
        )
        self.within(2, oncall, "Nothing was sent", lambda: oncall.press("Deny"))
        self.nothing_serious(oncall, "no quorum")
        oncall.go("revoke")
        oncall.sees("db/prod/stock")  # The remaining node serves the list.
        oncall.go("cluster")
        oncall.sees("Unreachable", "may be out of date")
        self.assertNotIn("All is well", oncall.text())
        self.assertEqual(oncall.browser.execute_script(GREEN), [])
        self.nothing_serious(oncall, "no quorum, cluster")
        oncall.go("waiting")
        oncall.browser.refresh()
        oncall.sees("No quorum", "dev1 requests read on db/prod/orders")
        for node in away:
            node.launch()
        oncall.sees("Live")
        oncall.sees_no_more("No quorum")
        self.assertEqual(
            cluster.grants("operator", "Get", grant_id=grant.id).grant.state,
            messages("grant").PENDING,
            "no request may have been sent",
        )
        oncall.press("Deny")
        oncall.sees("No decisions are pending")

    def test_unresponsive_cluster_is_detected_and_an_in_flight_request_runs_once(self):
        """Frozen nodes close no connections, which resembles a network partition."""
        cluster = self.cluster_of(3)
        dev = self.visitor(cluster, "dev1")
        dev.go("request")
        for label, text in ("Resource", "db/prod/orders"), ("Action", "read"), ("Reason", "order 4711 hangs"):
            dev.types(label, text)
        away = [cluster.leader(), cluster.followers()[0]]
        self.within(2, dev, "No quorum", lambda: [node.pause() for node in away])
        for node in away:
            node.resume()
        dev.sees("Live")
        # The cluster accepts the request, but all nodes become unreachable before the response arrives.
        dev.browser.execute_script(
            """const ask = fetch; window.isCut = false; fetch = async (path, options) => {
          const answer = !isCut && await ask(path, options);
          isCut ||= path.endsWith('Grants/Request') && !window.wasCut;
          if (isCut) throw new TypeError('cut'); return answer; }"""
        )
        self.within(4, dev, "may still apply this change", lambda: dev.press("Request access"))
        dev.sees("The console is not responding")
        dev.browser.execute_script("isCut = false; wasCut = true")
        dev.sees("Live")
        dev.press("Request access")
        dev.sees("Waiting for approval")
        self.assertEqual(len(cluster.grants("dev1", "List").grants), 1)

        self.within(2, dev, "No node is responding", lambda: [node.kill() for node in cluster.nodes])
        self.within(2, dev, "The console is not responding", dev.console.process.kill)
        self.nothing_serious(dev, "no console")

    def test_a_refused_retry_of_an_unanswered_change_has_an_unknown_outcome(self):
        operator = self.visitor(self.cluster_of(1), "operator")
        operator.sees("Live")
        unlock = """let [name, losses, done] = arguments; const ask = fetch;
          fetch = (path, options) =>
            path.endsWith('Locks/Unlock') && losses-- > 0 ? Promise.reject(new TypeError('cut')) : ask(path, options);
          import(new URL('api.js', document.querySelector('script[type=module]').src))
            .then(api => api.change('Locks/Unlock', { name, reason: 'reset' }, { revision: 1 }))
            .catch(error => done([error.code, error.message]))"""

        def get_refusal_code(losses):
            code, text = operator.browser.execute_async_script(unlock, f"resource:db/{uuid.uuid4()}", losses)
            return "lock not found" in text and code

        self.assertEqual(eventually("the retry is refused", lambda: get_refusal_code(losses=1)), "unknown")
        eventually("the refusal of a first attempt is final", lambda: get_refusal_code(losses=0) == "not_found")

    def test_one_frozen_node_does_not_affect_the_console(self):
        cluster = self.cluster_of(3)
        dev = self.visitor(cluster, "dev1")
        for i, node in enumerate(cluster.nodes):  # The console is connected to one of these nodes.
            node.pause()
            cluster.request_active(node=cluster.nodes[i - 1], resource=f"db/prod/orders-{i}")
            dev.sees(f"db/prod/orders-{i}", "Live")
            node.resume()

    def test_unresponsive_point_times_out_and_only_a_confirmed_point_is_green(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        self.enterContext(Point(cluster, "edge-1", lease_ms=60000))
        self.enterContext(Point(cluster, "checks-only", lease_ms=60000, ends="NOTHING", scope=["db/test/*"]))
        grant, other = cluster.request_active(), cluster.request_active(resource="db/test/orders")
        operator = self.visitor(cluster, "operator")
        operator.go(f"request/{grant.id}")
        operator.sees("Active", "oncall approved")
        self.assertEqual(operator.browser.execute_script(GREEN), [])
        silent = self.enterContext(Point(cluster, "edge-2", lease_ms=5000))
        silent.acknowledges = False
        cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="laptop stolen")
        operator.go(f"revoke/{grant.id}")
        # The sessions of edge-2 cannot continue without that point.
        operator.sees("1 of 2 enforcement points confirmed, 1 timed out", "Access has ended everywhere in")
        self.assertEqual({(text or "edge-1").split()[0] for text in operator.browser.execute_script(GREEN)}, {"edge-1"})
        self.nothing_serious(operator, "timed out")
        eventually(
            "the evidence also shows the expired lease",
            lambda: "1 of 2 confirmed, 1 with an expired lease"
            in cluster.lapse("auditor", "evidence", grant.id, code=None).stdout,
        )
        cluster.grants("oncall", "Revoke", grant_id=other.id, reason="laptop stolen")
        operator.go(f"revoke/{other.id}")
        operator.sees("1 can only deny", "Existing sessions may still be open")
        self.assertNotIn("checks-only", str(operator.browser.execute_script(GREEN)))
