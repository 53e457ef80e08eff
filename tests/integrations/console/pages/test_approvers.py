"""Tests the "Waiting for me" page, which lists an approver's pending requests."""

import statistics
import time

import pytest
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.keys import Keys

from tests.integrations.console.pages.case import Pages, is_machine_quiet, write_policy
from tests.integrations.console.pages.visitor import NARROW
from tests.support.harness import LONG_LEASES, eventually, messages, principal
from tests.support.point import Point

pytestmark = pytest.mark.external

HOUR = 3600_000
RULE = {"requesters": ["*"], "resources": ["db/*"]}
TOGETHER = {
    "policy": "databases",
    "rules": [
        {"name": "read", "description": "Look at the ticket first", "actions": ["read"], "approval": {"together": True}}
        | RULE,
        {"name": "change"} | RULE,
    ],
}
REASONS = [
    "order 4711 hangs",
    "check the nightly import",
    "a slow query in the list of invoices",
    "a customer can't log in",
    "verify the migration of last week",
]
# Records for each key press the time until the next frame was drawn, and whether that frame showed a change.
# Requests that start after that frame wait for resumeRequests(), so that the key's CPU time does not include them.
KEYS = """window.presses = []; window.onPress = () => {};
const send = fetch;
let paused = null;
window.fetch = (...request) => paused ? paused.then(() => send(...request)) : send(...request);
const look = () => document.querySelector('main').innerHTML + document.activeElement.outerHTML
  + document.querySelector('[type=search]').value
  + document.querySelectorAll(':checked').length;
let before = look();
addEventListener('keydown', ({ key, timeStamp }) => key === 'Shift' || requestAnimationFrame(() => setTimeout(() => {
  const ms = performance.now() - timeStamp;
  presses.push({ key, ms, shows: before !== (before = look()) });
  paused = new Promise(resume => { window.resumeRequests = () => { paused = null; resume(); }; });
  onPress();
})), true);"""


class Queue(Pages):
    def asks(self, cluster, name, who="dev1", **more):
        time.sleep(0.002)  # Requests created in the same millisecond have no defined order.
        terms = {
            "resource": f"db/prod/{name}",
            "actions": ["read"],
            "justification": f"a look at {name}, please",
            "duration_ms": HOUR,
        } | more
        return cluster.grants(who, "Request", subject=f"user:{who}", **terms).grant.id

    def states(self, cluster, grants):
        return {
            name: messages("grant").GrantState.Name(cluster.grants("operator", "Get", grant_id=grant).grant.state)
            for name, grant in grants.items()
        }

    def lines(self, visitor, selector=".queue-row"):
        return visitor.browser.execute_script(
            "return [...document.querySelectorAll(arguments[0])].map(row => row.querySelector('.what bdi').innerText)",
            selector,
        )

    def test_with_500_requests_each_key_shows_its_effect_within_100_ms(self):
        cluster = self.cluster_of(1)
        cluster.output("operator", "policy", "apply", write_policy(cluster, TOGETHER))
        cluster.call("operator", "Cluster", "SetRoles", binding={"member": "user:dev*", "roles": ["requester"]})
        for n in range(3, 26):  # Each user makes 20 requests, because more would be flagged as unusual.
            cluster.pki.issue(f"dev{n}", f"user/dev{n}")
        odd = {
            3: {"resource": "db/prod/*", "duration_ms": 8 * HOUR, "justification": "?"},
            8: {"justification": "test"},
            5: {"actions": ["read", "write"]},
        }
        for i in range(500):
            self.asks(
                cluster,
                f"{('orders', 'billing', 'stock')[i % 3]}-{i:03}",
                f"dev{i % 25 + 1}",
                **{"justification": REASONS[i // 2 % 5]} | odd.get(i, {}),
            )
        oncall = self.visitor(cluster, "oncall")
        oncall.sees("500 decisions to make", "Routine 497")
        self.assertLess(
            oncall.browser.execute_script("return document.body.scrollHeight"),
            500 * 42,
            "each request must take one line",
        )
        oncall.browser.execute_script(KEYS)
        work = []
        for key in [
            *"jjkx**",
            Keys.END,
            "k",
            Keys.HOME,
            *"jadc",
            Keys.ESCAPE,
            "/",
            *"bil dev7",
            *[Keys.BACKSPACE] * 8,
            Keys.ESCAPE,
            "x",
            "t",
        ]:
            before = oncall.worked_ms()
            ActionChains(oncall.browser).send_keys(key).perform()
            oncall.browser.execute_async_script(
                "const [n, done] = arguments; onPress = () => presses.length > n && done(); onPress()", len(work)
            )
            work.append(oncall.worked_ms() - before)
            oncall.browser.execute_script("resumeRequests()")
        presses = oncall.browser.execute_script("return presses")
        took = [press["ms"] for press in presses]
        print(
            f"{len(took)} keys with 500 requests: drawn after {statistics.median(took):.0f} ms, "
            f"{max(took):.0f} at most; "
            f"{statistics.median(work):.0f} ms of CPU time, {max(work):.0f} at most"
        )
        self.assertEqual(
            [press["key"] for press in presses if not press["shows"]],
            [],
            "the next frame did not show the effect of these keys",
        )
        self.assertLess(max(took if is_machine_quiet() else work), 100)
        oncall.press("Close")
        ActionChains(oncall.browser).send_keys(Keys.HOME, "x", "j", "x", "j", "j").perform()
        oncall.sees("including resources that are added later")
        self.nothing_serious(oncall, "500 requests")
        ActionChains(oncall.browser).send_keys("t").perform()
        self.nothing_serious(oncall, "together")

    def test_unusual_requests_are_explained_and_only_routine_ones_are_decided_in_bulk(self):
        cluster = self.cluster_of(1)
        cluster.call("operator", "Cluster", "SetRoles", binding={"member": principal("dev2"), "roles": ["approver"]})
        cluster.output(
            "operator",
            "policy",
            "apply",
            write_policy(
                cluster,
                {**TOGETHER, "rules": [{"name": "read", "actions": ["read"]} | RULE, {"name": "change"} | RULE]},
            ),
        )
        grants = {
            "*": self.asks(cluster, "*", duration_ms=8 * HOUR, justification="?"),
            "write": self.asks(cluster, "write", actions=["write"]),
            "thin": self.asks(cluster, "thin", justification="aaaaaaaaaaaa"),
        } | {name: self.asks(cluster, name) for name in "abc"}
        oncall = self.visitor(cluster, "oncall")
        oncall.sees(
            "6 decisions to make",
            "Unusual 2",
            "Routine 0",
            "The request covers everything below db/prod/",
            "The access lasts 8 h",
            "The reason contains almost no information",
        )
        cluster.output("operator", "policy", "apply", write_policy(cluster, TOGETHER))
        oncall.press("Unusual 2")
        eventually("only the unusual requests remain", lambda: self.lines(oncall) == ["db/prod/*", "db/prod/thin"])
        oncall.press("All 6")
        oncall.sees("Routine 3")
        ActionChains(oncall.browser).send_keys("xjxjx*t").perform()
        oncall.sees("Decide 3 requests together")
        grants["late"] = self.asks(cluster, "late")
        cluster.grants("dev2", "Deny", grant_id=grants["b"])
        oncall.sees("db/prod/late")
        oncall.types("Comment", "as each morning")
        oncall.press("Approve 3")
        oncall.sees("Approved 2 of 3 requests", "db/prod/b:")
        self.assertEqual(
            self.states(cluster, grants),
            dict.fromkeys(grants, "PENDING") | {"a": "ACTIVE", "b": "DENIED", "c": "ACTIVE"},
        )
        self.assertEqual(
            cluster.grants("operator", "Get", grant_id=grants["c"]).grant.approvals[0].comment, "as each morning"
        )
        oncall.press("Close")
        oncall.go(f"request/{grants['*']}")
        oncall.sees("Request", "The request covers everything below db/prod/")

    def test_no_click_or_key_decides_an_unintended_request(self):
        """Other users decide and add requests, so the list changes under a pointer or keyboard focus that does not
        move."""
        cluster = self.cluster_of(1)
        cluster.call("operator", "Cluster", "SetRoles", binding={"member": principal("dev2"), "roles": ["approver"]})
        grants = {name: self.asks(cluster, name) for name in "abcdef"}
        oncall = self.visitor(cluster, "oncall")
        oncall.sees("6 decisions to make")
        does = lambda: ActionChains(oncall.browser)
        does().move_to_element(oncall.finds("Approve")).double_click().perform()
        oncall.sees("5 decisions to make")
        does().click().send_keys("a", Keys.ENTER, Keys.SPACE).perform()
        # Letter keys alone must not decide a request.
        does().send_keys("j", "dada", "c", "no, use the replica", Keys.ENTER, Keys.TAB, Keys.ENTER).perform()
        oncall.sees("4 decisions to make")
        does().send_keys("ja").perform()
        does().move_to_element(oncall.finds("Approve")).perform()
        cluster.grants("dev2", "Deny", grant_id=grants["c"])
        cluster.grants("dev1", "Cancel", grant_id=grants["d"], reason="not needed")
        grants["g"] = self.asks(cluster, "g")
        oncall.sees("db/prod/g", "3 decisions to make", "Withdrawn")
        does().send_keys(Keys.ENTER).click().send_keys("a", Keys.ENTER).perform()
        does().send_keys("jja").perform()
        held = {"type": "keyDown", "key": "Enter", "text": "\r", "windowsVirtualKeyCode": 13, "autoRepeat": True}
        oncall.browser.execute_cdp_cmd("Input.dispatchKeyEvent", held)
        does().send_keys("ja", Keys.ENTER).perform()
        oncall.sees("2 decisions to make")
        self.assertEqual(
            self.states(cluster, grants),
            {
                "a": "ACTIVE",
                "b": "DENIED",
                "c": "DENIED",
                "d": "CANCELLED",
                "e": "PENDING",
                "f": "ACTIVE",
                "g": "PENDING",
            },
        )
        self.assertEqual(self.lines(oncall), [f"db/prod/{name}" for name in grants])
        does().send_keys("r").perform()
        eventually("the decided requests have disappeared", lambda: self.lines(oncall) == ["db/prod/e", "db/prod/g"])

        oncall.look(NARROW, dark=False)
        oncall.press("dev1", beside="db/prod/g")
        self.nothing_serious(oncall, "chosen")
        oncall.look(NARROW, dark=False)
        oncall.press("Approve")
        oncall.sees("1 decision to make")
        self.assertEqual(self.states(cluster, grants)["g"], "ACTIVE")

    def test_the_heading_names_the_actions_and_warns_if_no_point_covers_the_resource(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        cluster.output("operator", "policy", "apply", write_policy(cluster, TOGETHER))
        self.enterContext(Point(cluster, "orders", scope=["db/prod/orders"], lease_ms=60000))
        self.asks(cluster, "order")
        self.asks(cluster, "orders", actions=["read", "write"])
        warning = "No enforcement point covers this resource"
        oncall = self.visitor(cluster, "oncall")
        oncall.sees("dev1 requests read on db/prod/order\n", warning)
        ActionChains(oncall.browser).send_keys("a").perform()  # On a narrow screen, this opens the request.
        self.nothing_serious(oncall, "uncovered request")
        ActionChains(oncall.browser).send_keys("j").perform()
        oncall.sees("dev1 requests read, write on db/prod/orders")
        oncall.sees_no_more(warning)
        self.nothing_serious(oncall, "covered request")
        ActionChains(oncall.browser).send_keys("*t").perform()
        oncall.sees("Decide 1 request together", warning)

    def test_approvers_start_on_their_pending_requests(self):
        cluster = self.cluster_of(1)
        cluster.call(
            "operator", "Cluster", "SetRoles", binding={"member": principal("dev2"), "roles": ["requester", "approver"]}
        )
        dev = self.visitor(cluster, "dev2")
        dev.sees("You have no access")
        self.asks(cluster, "orders")
        dev.browser.get(f"http://{dev.console.host}/")
        dev.sees("dev1 requests read on db/prod/orders")
        dev.press("My access")
        dev.browser.refresh()
        dev.sees("You have no access")
