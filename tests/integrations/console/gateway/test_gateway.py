"""Tests single sign-on to a real Prometheus, as docs/guides/web-applications.md sets it up. See run.sh."""

import contextlib
import http.cookiejar
import re
import shlex
import ssl
import unittest
import urllib.error
import urllib.parse
import urllib.request

import pytest
from selenium.common.exceptions import WebDriverException

from tests.e2e.agent import conformance
from tests.e2e.agent.conformance import CREDENTIALS, require_proxies
from tests.integrations.proxy.login_providers.oidc_provider import OidcProvider
from tests.integrations.console.pages.case import Accessible
from tests.integrations.console.pages.visitor import Visitor
from tests.support import documents, gateways
from tests.support.gateways import GUIDE, HOST
from tests.support.harness import WAIT_TIMEOUT_S, eventually, free_ports
from tests.support.proxies import Process, fetch
from tests.integrations.console.shared_console import SharedConsole

pytestmark = pytest.mark.external

BUILD_INFO = "/api/v1/status/buildinfo"


@pytest.fixture(scope="module", autouse=True)
def installed_proxies():
    require_proxies(gateways.Nginx, gateways.Caddy)


class Client:
    """An HTTP client with cookies, which follows redirects only when it logs in."""

    class NoRedirects(urllib.request.HTTPRedirectHandler):
        def redirect_request(self, *_):
            return None

    def __init__(self, url, ca_file):
        self.url = url
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}),
            urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca_file)),
            urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar()),
            self.NoRedirects,
        )

    def send(self, url, headers=(), form=None):
        """Returns (status, headers, body)."""
        body = form and urllib.parse.urlencode(form).encode()
        request = urllib.request.Request(self.url + url if url.startswith("/") else url, body, dict(headers))
        try:
            response = self.opener.open(request, timeout=WAIT_TIMEOUT_S)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, response.headers, response.read().decode()

    def log_in(self, account, path=BUILD_INFO, headers=()):
        """Opens `path` and completes the provider's forms. Returns the last URL and its status."""
        url, form = self.url + path, None
        while True:
            status, received, body = self.send(url, {"Accept": "text/html", **dict(headers)}, form)
            prompt = re.search(r'name="prompt" value="(\w+)"', body)
            form = prompt and {"prompt": prompt[1], "login": account, "password": "any"}
            if "Location" in received:
                url = urllib.parse.urljoin(url, received["Location"])
                if not url.startswith((self.url, "http://127.0.0.1:")):
                    return url, None
            elif not form:
                return url, status


class SingleSignOn:
    """The cases. A subclass sets `gateway_class`."""

    lifetimes = {"person": {"name": "email", "groups": "groups"}}

    @classmethod
    def start_issuer(cls):
        cls.gateway_port, cls.prometheus_port = free_ports(2)
        cls.application = f"https://{HOST}:{cls.gateway_port}"
        file = cls.cluster.dir / "applications.conf"
        file.write_text(
            documents.block(GUIDE, "[application ").replace("https://prometheus.example.org", cls.application)
        )
        cls.console_flags = "--applications", file
        clients = [
            {"client_id": "lapse", "token_endpoint_auth_method": "none", "redirect_uris": [f"{cls.url}/"]},
            {
                "client_id": "prometheus",
                "client_secret": "secret",
                "redirect_uris": [f"{cls.application}/oauth2/callback"],
            },
        ]
        return cls.enterClassContext(OidcProvider(cls.cluster.dir, clients))

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.output("operator", *shlex.split(documents.block(GUIDE, "domains add"))[1:])
        cls.cluster.pki.issue("gateway", "web/gateway", [HOST])
        config = cls.cluster.dir / "prometheus.yml"
        config.write_text("global: {}\n")
        prometheus = Process(
            "prometheus",
            cls.cluster.dir,
            "prometheus",
            f"--config.file={config}",
            f"--storage.tsdb.path={cls.cluster.dir}/prometheus",
            f"--web.listen-address=127.0.0.1:{cls.prometheus_port}",
        ).start()
        cls.addClassCleanup(prometheus.stop)
        cls.gateway = cls.enterClassContext(cls.gateway_class(cls.cluster, cls.prometheus_port, cls))
        eventually("Prometheus is ready", lambda: fetch(cls.prometheus_port, "/-/ready")[0] == 200)
        cls.grant_access("dev1")
        cls.bystander = cls.log_in("dev1")

    def tearDown(self):
        self.assertEqual(self.bystander.send(BUILD_INFO)[0], 200)

    @classmethod
    def add_account(cls, name, groups=(), **claims):
        """Returns the ID of a new account at the provider. The ID differs from the user's name."""
        defaults = {"email": f"{name}@corp.example", "email_verified": True}
        cls.issuer.put_person(f"sub-{name}", list(groups), **defaults | claims)
        return f"sub-{name}"

    @classmethod
    def new_client(cls):
        return Client(cls.application, cls.cluster.pki.dir / "ca.pem")

    @classmethod
    def log_in(cls, name, status=200):
        client, account = cls.new_client(), cls.add_account(name)
        eventually(f"{name} receives the status {status}", lambda: client.log_in(account)[1] == status)
        return client

    @classmethod
    def grant_access(cls, name):
        flags = "--resource", "web/prometheus", "--action", "use", "--duration", "1h", "--reason", "a slow query"
        grant = cls.cluster.output(name, "request", *flags, "--output", "id").strip()
        cls.cluster.output("oncall", "approve", grant)

    # --- Identity -----------------------------------------------------------------------------------------------------

    def test_a_client_without_a_login_cannot_claim_a_name(self):
        names = "X-Forwarded-User", "X-Auth-Request-Email", "X-Auth-Request-User", "X-Lapse-Subject"
        forged = {name: "dev1@corp.example" for name in names} | {"Authorization": "Basic ZGV2MTp3cm9uZw=="}
        self.assertEqual(self.new_client().send(BUILD_INFO, forged)[0], 401)
        self.assertEqual(self.log_in("dev4", 403).send(BUILD_INFO, forged)[0], 403)

    def test_a_user_cannot_choose_the_name_of_another_user(self):
        for name, claims, rejected_at in (
            ("renamed", {"preferred_username": "dev1"}, BUILD_INFO),
            ("unverified", {"email": "dev1@corp.example", "email_verified": False}, "/oauth2/callback"),
            ("unknown", {"email": "dev1@corp.example", "email_verified": None}, "/oauth2/callback"),
            ("foreign", {"email": "dev1@notcorp.example"}, "/oauth2/callback"),
            ("bare", {"email": "dev1"}, "/oauth2/callback"),
        ):
            with self.subTest(name):
                client = self.new_client()
                url, _ = client.log_in(self.add_account(name, **claims))
                self.assertEqual(urllib.parse.urlsplit(url).path, rejected_at)
                self.assertIn(client.send(BUILD_INFO)[0], (401, 403))

    def test_a_login_returns_only_to_the_application(self):
        account, query = self.add_account("dev1"), "/api/v1/query?query=1%2B1&timeout=1m"
        self.assertEqual(self.new_client().log_in(account, query), (self.application + query, 200))
        for target in "https://evil.example/", "//evil.example/", "/\\evil.example/":
            for path, headers in (
                (f"/oauth2/start?rd={urllib.parse.quote(target)}", {}),
                (f"/oauth2/sign_out?rd={urllib.parse.quote(target)}", {}),
                ("/oauth2/start", {"X-Auth-Request-Redirect": target, "X-Forwarded-Host": "evil.example"}),
                (f"/{target}", {}),
            ):
                url, _ = self.new_client().log_in(account, path, headers)
                self.assertTrue(url.startswith(f"{self.application}/"), (path, headers, url))
                self.assertNotIn("\\", url)

    def test_a_login_returns_to_a_long_link(self):
        for size in 2600, 5000:
            link = f"{BUILD_INFO}?expr={'a' * size}"
            self.assertEqual(self.new_client().log_in(self.add_account("dev1"), link), (self.application + link, 200))

    def test_requests_are_rejected_while_oauth2_proxy_is_down(self):
        self.gateway.login.stop()
        try:
            self.assertIn(self.bystander.send(BUILD_INFO)[0], (500, 502))
        finally:
            self.gateway.start_login()

    def test_the_cookie_survives_a_logout_but_not_a_new_secret(self):
        self.grant_access("dev2")
        thief, dev = self.log_in("dev2"), self.enterContext(Visitor("dev2"))
        self.open_console(dev, "sub-dev2")
        self.cluster.output("operator", "lock", "subject", "user:dev2", "--reason", "laptop stolen")
        status, _, page = thief.send(BUILD_INFO, {"Accept": "text/html"})
        self.assertEqual((status, "(LOCKED)" in page, "href" in page), (403, True, False))
        logout = self.cluster.lapse("operator", "logout", "user:dev2", "--reason", "laptop stolen")
        self.assertIn("cookie of a web gateway", logout.stderr)
        self.cluster.output("operator", "unlock", "subject:user:dev2")
        eventually("the cookie works again", lambda: thief.send(BUILD_INFO)[0] == 200)

        self.gateway.login.stop()
        self.gateway.create_cookie_secret()
        self.gateway.start_login()
        self.assertEqual(thief.send(BUILD_INFO)[0], 401)
        self.bystander.log_in("sub-dev1")

    # --- Denials ------------------------------------------------------------------------------------------------------

    def test_a_browser_receives_the_page_and_a_program_receives_text(self):
        client = self.log_in("dev5", 403)
        for form in None, {"query": "up"}:
            status, headers, page = client.send("/api/v1/query", {"Accept": "text/html"}, form)
            self.assertEqual((status, headers.get_content_type()), (403, "text/html"))
            self.assertIn("default-src 'none'", headers["Content-Security-Policy"])
            self.assertIn(f'href="{self.url}/#/request?resource=web%2Fprometheus&amp;actions=use"', page)
            status, headers, text = client.send("/api/v1/query.html", {}, form)
            self.assertEqual((status, headers.get_content_type()), (403, "text/plain"))
            self.assertIn("(NO_GRANT)", text)

    # --- In Chromium --------------------------------------------------------------------------------------------------

    def complete_login(self, visitor, account, *expected):
        def advance():
            with contextlib.suppress(WebDriverException):  # The page may just have been replaced.
                if visitor.browser.current_url.startswith(self.issuer.url):
                    self.issuer.type_into(visitor.browser, account)
                return all(text in visitor.text() for text in expected)
            return False

        eventually(f"{visitor.name} has logged in", advance, pause_s=0.2)

    def open_console(self, visitor, account):
        visitor.browser.get(self.url)
        visitor.press("Log in")
        self.complete_login(visitor, account, "Log out")

    def test_a_user_is_denied_requests_access_returns_and_loses_it_without_a_terminal(self):
        dev, dba = self.enterContext(Visitor("dev3")), self.enterContext(Visitor("dba1"))
        account = self.add_account("dev3")
        dev.browser.get(self.application)
        self.complete_login(dev, account, "Access denied", "dev3@corp.example", "web/prometheus", "(NO_GRANT)")
        self.nothing_serious(dev, "denied")
        dev.press("Request access")
        dev.press("Log in")
        self.complete_login(dev, account, "Request access", "Needs approval")
        self.assertEqual(dev.typed(), "web/prometheususe")
        dev.types("Reason", "the checkout is slow")
        self.nothing_serious(dev, "prefilled form")
        dev.press("Request access")
        dev.sees("Waiting for approval", "Applications", "Prometheus")
        self.nothing_serious(dev, "waiting")

        # The user tries again, and finds the same request. The link cannot choose where the console leads afterwards.
        dev.browser.get(self.application)
        link = dev.finds("Request access").get_attribute("href")
        dev.browser.get(f"{link}&url=https://evil.example/&return=https://evil.example/")
        dev.sees("Your request is waiting for approval", "the checkout is slow")
        self.nothing_serious(dev, "pending request")

        self.open_console(dba, self.add_account("dba1", ["dba"]))
        dba.go("waiting")
        dba.sees("the checkout is slow")
        dba.press("Approve")
        self.assertEqual(dev.finds("Open Prometheus").get_attribute("href"), f"{self.application}/")
        self.nothing_serious(dev, "approved")
        grant = dev.finds("web/prometheus").get_attribute("href").rpartition("/")[2]
        dev.go("")
        dev.finds("Open", beside="Prometheus")
        self.nothing_serious(dev, "applications")
        dev.press("Open Prometheus")
        eventually("Prometheus appears", lambda: "Prometheus Time Series" in dev.browser.title)
        dev.sees("Alerts", "Graph", "Status")

        dba.go(f"request/{grant}")
        dba.sees("Evidence")
        dba.browser.find_element("css selector", "main a.danger").click()  # The menu has a link with the same text.
        dba.types("Reason", "the incident is resolved")
        dba.press("Revoke now")
        dba.sees(self.gateway.name, "confirmed", "No exposure matches")
        dev.browser.refresh()
        dev.sees("Access denied", "(NO_GRANT)")


class WithNginx(SingleSignOn, SharedConsole, Accessible):
    gateway_class = gateways.Nginx


class WithCaddy(SingleSignOn, SharedConsole, Accessible):
    gateway_class = gateways.Caddy


class Conformance(conformance.Conformance):
    def test_a_client_cannot_send_the_identity_headers_of_oauth2_proxy(self):
        for prefix in "X-Forwarded", "X-Auth-Request":
            for name in "User", "Email", "Groups", "Preferred-Username", "Access-Token":
                fetch(self.proxy.port, "/start", CREDENTIALS | {f"{prefix}-{name}": "forged"})
        self.assertEqual(len(self.application.requests), 10)
        self.assertEqual([line for lines in self.application.requests for line in lines if "forged" in line], [])


class NginxConformance(Conformance, unittest.TestCase):
    proxy_class = gateways.Nginx


class CaddyConformance(Conformance, unittest.TestCase):
    proxy_class = gateways.Caddy
