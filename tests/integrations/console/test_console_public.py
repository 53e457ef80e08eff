"""Tests `lapse console --public` behind the shipped nginx configuration. Each user logs in through the browser and acts
only under their own identity."""

import re

import pytest

from tests.support.harness import ROOT, eventually
from tests.integrations.console.shared_console import Browser, SharedConsole

pytestmark = pytest.mark.no_sanitizer

REQUEST = {
    "subject": "user:dev1",
    "resource": "db/prod/orders",
    "actions": ["read"],
    "justification": "order 4711 hangs",
    "duration_ms": 600_000,
}


class PublicConsole(SharedConsole):
    lifetimes = {"certificate": "10s"}  # The certificate is renewed after five seconds.
    # Use the default of the systemd unit, so that the console must accept that value.
    console_flags = (
        "--proxies",
        re.search("^Environment=CONSOLE_PROXIES=(.*)", (ROOT / "dist/lapse-console.service").read_text(), re.M)[1],
    )

    def test_forwarded_address_is_ignored_unless_proxies_are_listed(self):
        dev = Browser(self).log_in("dev1")
        self.assertIsNone(dev.ask("GET", "/console/info")[1]["network"])
        status, refusal = dev.call("Grants/Request", **REQUEST, binding={"networks": ["127.0.0.1/32"]})
        self.assertEqual(status, 400)
        self.assertIn("not a listed reverse proxy", refusal["message"])

    def test_each_user_acts_under_their_own_identity(self):
        dev, dba = Browser(self).log_in("dev1"), Browser(self).log_in("dba1", ["dba"])
        info = eventually(
            "the console returns the user's name",
            lambda: (reported := dev.ask("GET", "/console/info")[1]) and "name" in reported and reported,
        )
        self.assertEqual((info["name"], info["can_log_out"]), ("user:dev1", True))
        grant = dev.call("Grants/Request", **REQUEST)[1]["grant"]["id"]
        self.assertEqual(dev.call("Grants/Approve", grant_id=grant)[0], 403)
        events = self.enterContext(dba.send("GET", "/lapse.v1.Grants/Watch", Connection="close"))
        self.assertIn(b"created", events.readline() + events.readline())
        self.assertEqual(dba.call("Grants/Approve", grant_id=grant)[0], 200)
        while grant.encode() not in events.readline():  # The events arrive through nginx without buffering.
            pass
        self.assertEqual(dev.call("Grants/Get", grant_id=grant)[1]["grant"]["approvals"][0]["approver"], "user:dba1")
        self.assertIn(grant, dev.ask("GET", f"/console/evidence/{grant}")[1])

    def test_login_completes_only_in_the_browser_that_started_it(self):
        victim, thief = Browser(self), Browser(self)
        brought = thief.begin("dev2")
        before = thief.cookie
        self.assertEqual(
            victim.ask("POST", "/console/session", brought)[0],
            401,
            "another user's login response must be rejected when it is sent as a link",
        )
        victim.begin("dev3")
        self.assertEqual(victim.ask("POST", "/console/session", brought)[0], 401)
        self.assertEqual(thief.ask("GET", "/console/info")[0], 401, "the browser must not be logged in yet")
        self.assertEqual(thief.ask("POST", "/console/session", brought), (200, {}))
        self.assertNotEqual(thief.cookie, before)
        self.assertEqual(
            thief.ask("POST", "/console/session", brought)[0], 401, "the login response must work only once"
        )
        thief.cookie = before
        self.assertEqual(thief.ask("GET", "/console/info")[0], 401)

    def test_tabs_log_in_concurrently_and_a_stale_tab_ends_no_session(self):
        dev = Browser(self)
        self.assertEqual(dev.ask("GET", "/console/info", Sec_Fetch_Site="same-origin")[0], 401)
        given = dev.cookie
        brought = [dev.begin("dev4") for _ in range(2)]
        self.assertEqual(dev.cookie, given, "all tabs must share the cookie that the first page set")
        for each in brought:
            self.assertEqual(dev.ask("POST", "/console/session", each), (200, {}))
            self.assertEqual(dev.ask("GET", "/console/info")[0], 200)
        left = dev.begin("dev5")
        self.assertEqual(dev.ask("GET", "/console/info")[0], 200, "starting another login must not end the session")
        for _ in range(8):
            dev.begin("dev5")
        self.assertEqual(
            dev.ask("POST", "/console/session", left)[0], 401, "the oldest of many pending logins must be evicted"
        )
        self.assertEqual(dev.ask("GET", "/console/info")[0], 200)

    def test_external_link_opens_the_page_and_a_cross_origin_request_is_rejected(self):
        dev = Browser(self).log_in("dev1")
        for headers in (
            {"Origin": "https://evil.example"},
            {"Origin": None, "Sec_Fetch_Site": "cross-site"},
            {"Origin": None, "Sec_Fetch_Site": "same-site"},
            {"Origin": f"http://localhost:{self.http_port}"},
            {"Host": "evil.example"},
            {"Host": f"127.0.0.1:{self.http_port}"},
        ):
            self.assertEqual(dev.ask("POST", "/lapse.v1.Grants/List", {}, **headers)[0], 403, headers)
        self.assertEqual(dev.ask("GET", "/lapse.v1.Grants/Watch", cookie=False)[0], 401)
        refused = self.enterContext(dev.send("GET", "/console/info", cookie=False, Connection="close"))
        self.assertEqual((refused.status, refused.headers["WWW-Authenticate"]), (401, "Login"))

    def test_logout_ends_the_session_and_deletes_its_key(self):
        before = set(self.files.glob("sessions/*"))
        dev = Browser(self).log_in("dev4")
        (key,) = (path for path in set(self.files.glob("sessions/*")) - before if (path / "key.pem").exists())
        self.assertEqual(dev.ask("POST", "/console/logout", {}), (200, {}))
        self.assertEqual(dev.ask("GET", "/console/info")[0], 401)
        eventually("the key is deleted", lambda: not key.exists())

    def test_a_session_lasts_as_long_as_its_login(self):
        dev = Browser(self).log_in("dev5")
        ends = dev.ask("GET", "/console/info")[1]["certificate_expires_ms"]
        eventually(
            "the certificate is renewed", lambda: dev.ask("GET", "/console/info")[1]["certificate_expires_ms"] > ends
        )
        self.cluster.output("operator", "logout", "user:dev5", "--reason", "laptop stolen", "--yes")
        eventually("the session has ended", lambda: dev.call("Grants/List")[0] == 401)
        self.assertEqual(dev.log_in("dev5").call("Grants/List")[0], 200)

    def test_restarted_console_has_no_sessions_and_leaves_no_key(self):
        dev = Browser(self).log_in("dev6")
        self.assertEqual(self.console.stop(), 0)
        self.assertEqual(list(self.files.iterdir()), [])
        type(self).console = self.start_console()
        self.assertEqual(dev.ask("GET", "/console/info")[0], 401)
        dev.log_in("dev6")

    def test_invalid_usage_is_explained(self):
        for flags, words in (
            (["--public", "http://console.example.org"], "https://console.example.org"),
            (["--public", "https://a/b"], "without a path"),
            (["--public", "https://console.example.org"], "--login"),
            (["--login", "login.example.org"], "--public"),
            (["--public", "https://a", "--login", "b", "--proxies", "127.0.0.1,nginx"], "expected IP addresses"),
        ):
            self.assertIn(words, self.cluster.output("dev1", "console", *flags, code=64))
