"""Tests the database passwords of a shared console, with nginx, `lapse proxy`, PostgreSQL and a psql that has nothing
of Lapse.

The tests read pg_stat_activity to find out whether a session was terminated."""

import contextlib
import http.client
import json
import os
import shlex
import signal

import psycopg2
import pytest

from tests.integrations.proxy import database_proxy
from tests.integrations.console.console_database import Laptop, WithDatabase
from tests.support.harness import eventually
from tests.support.login_cluster import Person
from tests.support.point import Point
from tests.integrations.console.shared_console import Browser

pytestmark = [pytest.mark.no_sanitizer, pytest.mark.slow]

RESOURCE = database_proxy.RESOURCE
LOCAL = {"networks": ["127.0.0.1/32"]}


class ConnectCase(WithDatabase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        rules = [
            {"name": name, "requesters": ["user:*"], "resources": ["db/*"], "actions": [name], **more}
            for name, more in (
                ("no-token", {"token": "forbidden"}),
                ("own-key", {"binding": ["spiffe_id"]}),
                ("for-others", {"subjects": ["user:*"]}),
                ("read", {"token": "bound"}),
            )
        ]
        file = cls.cluster.dir / "policy.yaml"
        file.write_text(json.dumps({"policy": "databases", "rules": rules}))
        cls.cluster.output("operator", "policy", "apply", file)
        cls.issuer.redirects = None  # Also accept the redirect URI of `lapse login`.

    def log_in(self, name, groups=(), **options):
        browser = Browser(self, **options).log_in(name, groups)
        browser.name = f"user:{name}"
        return browser

    def grant(self, browser, **fields):
        """Requests a grant in the console, and has it approved."""
        request = {
            "subject": browser.name,
            "resource": RESOURCE,
            "actions": ["read"],
            "justification": "order 4711 hangs",
            "duration_ms": 600_000,
            "binding": LOCAL,
        }
        status, response = browser.call("Grants/Request", **request | fields)
        self.assertEqual(status, 200, response)
        return self.cluster.grants("oncall", "Approve", grant_id=response["grant"]["id"]).grant.id

    def connect(self, browser, grant, **fields):
        status, response = browser.ask(
            "POST", "/console/connect", {"grant_id": grant, "create_password": True, **fields}
        )
        self.assertEqual(status, 200, response)
        return response

    def laptop(self, connection):
        return Laptop(self, connection["psql"], connection["password"], connection["ca_certificate"])

    def open_session(self, name, **fields):
        """Logs a user in, and opens psql with a new grant. Returns the browser, the grant, the laptop and the
        session."""
        browser = self.log_in(name)
        grant = self.grant(browser, **fields)
        laptop = self.laptop(self.connect(browser, grant))
        return browser, grant, laptop, laptop.session()

    def assert_refused(self, browser, grant, status, words, headers=None, **fields):
        """Asserts that the console refuses to create a password, and that the grant has none."""
        got, refusal = browser.ask(
            "POST", "/console/connect", {"grant_id": grant, "create_password": True, **fields}, **headers or {}
        )
        self.assertEqual(got, status, refusal)
        self.assertIn(words, refusal["message"])
        self.assertEqual(self.cluster.grants("operator", "Get", grant_id=grant).grant.token_sha256, b"")

    def assert_terminated(self, laptop, session):
        self.assertNotIn(session.pid, self.backends())
        self.assertIn("no access to db/prod/orders", laptop.psql())

    @contextlib.contextmanager
    def frozen(self, pid):
        os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(pid, signal.SIGCONT)


class Passwords(ConnectCase):
    def test_password_is_returned_once_and_stored_nowhere(self):
        dev = self.log_in("once")
        grant = self.grant(dev)
        self.assertNotIn("password", self.connect(dev, grant, create_password=False))
        with dev.send(
            "POST", "/console/connect", {"grant_id": grant, "create_password": True}, Connection="close"
        ) as response:
            self.assertEqual(response.headers["Cache-Control"], "no-store")
            connection = json.load(response)
        self.assertEqual(self.laptop(connection).session().ask("select count(*) from orders"), "100")
        password, server = connection.pop("password"), f"localhost:{self.proxy.port}/db%2Fprod%2Forders"
        self.assertEqual(
            connection,
            {
                "psql": f'psql "postgresql://read@{server}?sslmode=verify-full&sslrootcert=lapse-ca.pem"',
                "jdbc": f"jdbc:postgresql://{server}?user=read&sslmode=verify-full&sslrootcert=lapse-ca.pem",
                "host": "localhost",
                "port": str(self.proxy.port),
                "database": RESOURCE,
                "user": "read",
                "ca_file": "lapse-ca.pem",
                # Java cannot load a file that contains the login CA.
                "ca_certificate": (self.cluster.pki.dir / "ca.pem")
                .read_text()
                .removesuffix((self.cluster.pki.dir / "login-ca.pem").read_text()),
                "expires_ms": self.cluster.grants("operator", "Get", grant_id=grant).grant.deadline_ms,
            },
        )
        status, refusal = dev.ask("POST", "/console/connect", {"grant_id": grant, "create_password": True})
        self.assertEqual((status, "already has a token" in refusal["message"]), (400, True))
        files = [path for path in self.cluster.dir.rglob("*") if path.is_file()]
        self.assertIn(self.proxy.statements, files)
        for path in files:  # These are the logs of all programs, the node's data and the console's files.
            with contextlib.suppress(FileNotFoundError):
                self.assertNotIn(password.encode(), path.read_bytes(), path)

    def test_only_the_subject_obtains_the_password(self):
        subject, requester = self.log_in("subject"), self.log_in("requester")
        approver, operator = self.log_in("dba1", ["dba"]), self.log_in("admin1")
        self.cluster.output("operator", "cluster", "roles", "set", operator.name, "operator", "--yes")
        grant = self.grant(requester, subject=subject.name, actions=["for-others"])
        for browser in requester, approver, operator:
            self.assert_refused(browser, grant, 403, "only the grant's subject")
        self.assert_refused(self.log_in("other"), grant, 404, "")
        self.assert_refused(Browser(self), grant, 401, "log in first")
        self.assertEqual(requester.call("Grants/SetToken", grant_id=grant, token_sha256="A" * 43 + "=")[0], 403)
        self.assertIn("password", self.connect(subject, grant))

    def test_another_site_cannot_create_the_password(self):
        dev = self.log_in("csrf")
        grant = self.grant(dev)
        self.assert_refused(dev, grant, 403, "another site", {"Origin": "https://evil.example"})
        self.assert_refused(dev, grant, 403, "another site", {"Origin": None, "Sec_Fetch_Site": "same-site"})
        self.assert_refused(dev, grant, 415, "Content-Type", {"Content_Type": "text/plain"})
        self.assertEqual(dev.ask("GET", f"/console/connect?grant_id={grant}")[0], 405)

    def test_grant_that_requires_a_key_or_a_binding_is_refused(self):
        dev = self.log_in("keys")
        self.assert_refused(dev, self.grant(dev, actions=["no-token"]), 400, "the policy forbids passwords")
        self.assert_refused(dev, self.grant(dev, actions=["own-key"]), 400, "requires its private key")
        self.assert_refused(
            dev, self.grant(dev, binding={"certificate_sha256": "A" * 43 + "="}), 400, "requires its private key"
        )
        self.assert_refused(dev, self.grant(dev, binding={}), 400, "only for a grant that is bound to an address")

    def test_grant_that_is_not_usable_is_refused(self):
        dev = self.log_in("unusable")
        pending = dev.call(
            "Grants/Request",
            subject=dev.name,
            resource=RESOURCE,
            actions=["read"],
            justification="x",
            duration_ms=60_000,
            binding=LOCAL,
        )
        self.assert_refused(dev, pending[1]["grant"]["id"], 400, "PENDING")
        self.assert_refused(dev, self.grant(dev, resource="db/unserved"), 404, "no database proxy")
        grant = self.grant(dev)
        self.assert_refused(dev, grant, 400, "does not include this action", action="write")
        self.assert_refused(dev, grant, 400, "specify a resource that it covers", resource="db/prod/billing")
        self.assert_refused(dev, grant, 400, "invalid request", address="127.0.0.1")

    def test_password_works_only_from_the_address_of_the_browser(self):
        dev = self.log_in("remote", address="127.0.0.5")
        self.assertEqual(dev.ask("GET", "/console/info", X_Forwarded_For="127.0.0.1")[1]["network"], "127.0.0.5/32")
        for networks in ["127.0.0.1/32"], ["127.0.0.0/8"], ["127.0.0.5/32", "127.0.0.1/32"]:
            request = {
                "subject": dev.name,
                "resource": RESOURCE,
                "actions": ["read"],
                "justification": "x",
                "duration_ms": 60_000,
                "binding": {"networks": networks},
            }
            status, refusal = dev.ask("POST", "/lapse.v1.Grants/Request", request, X_Forwarded_For="127.0.0.1")
            self.assertEqual((status, "only to your current address" in refusal["message"]), (403, True))
        grant = self.grant(dev, binding={"networks": ["127.0.0.5/32"]})
        thief = Browser(self, address="127.0.0.6")
        thief.cookie = dev.cookie
        self.assert_refused(
            thief, grant, 403, "does not contain your address, 127.0.0.6/32", {"X_Forwarded_For": "127.0.0.5"}
        )
        laptop = self.laptop(self.connect(dev, grant))
        eventually("the proxy denies psql, which connects from 127.0.0.1", lambda: "BINDING_MISSING" in laptop.psql())

    def test_only_the_last_address_from_a_listed_proxy_is_accepted(self):
        dev = self.log_in("direct")

        def send(peer, forwarded, path="/console/info", body=None):
            """Bypasses nginx."""
            with contextlib.closing(
                http.client.HTTPConnection("127.0.0.1", self.http_port, source_address=(peer, 0))
            ) as connection:
                connection.putrequest("POST" if body else "GET", path, skip_host=True)
                for name, value in (
                    ("Host", f"localhost:{self.https_port}"),
                    ("Cookie", dev.cookie),
                    ("Content-Type", "application/json"),
                    ("Content-Length", len(body or b"")),
                    *(("X-Forwarded-For", each) for each in forwarded),
                ):
                    connection.putheader(name, value)
                connection.endheaders(body)
                return json.load(connection.getresponse())

        for forwarded, network in (
            (["192.0.2.1, 192.0.2.2"], "192.0.2.2/32"),
            (["192.0.2.1", "2001:DB8::0:1"], "2001:db8::1/128"),
            (["::ffff:192.0.2.3"], "192.0.2.3/32"),
            (["192.0.2.1, 127.0.0.1"], "127.0.0.1/32"),
            (["192.0.2.1,"], None),
            (["0.0.0.0/0"], None),
            ([], None),
        ):
            self.assertEqual(send("127.0.0.1", forwarded)["network"], network, forwarded)
        body = json.dumps({"grant_id": self.grant(dev), "create_password": True}).encode()
        self.assertIn(
            "127.0.0.2, which is not a listed reverse proxy",
            send("127.0.0.2", ["127.0.0.1"], "/console/connect", body)["message"],
        )

    def test_values_cannot_change_the_meaning_of_a_connection_string(self):
        dev = self.log_in("quoting")
        grant, resource = self.grant(dev, resource="db/odd/*"), "db/odd/a@b:1=c+d%20~"
        self.assert_refused(dev, grant, 400, "resource")
        self.assert_refused(dev, grant, 400, "resource", resource='db/odd/"$(id)"')
        for i, server in enumerate(
            (
                "$(id):1",
                'a":1',
                "a:1?sslmode=disable",
                "a:1,b:2",
                "u@a:1",
                "a:1/b",
                "a:",
                ":1",
                "a:65536",
                "[::1:1",
                "%2Ftmp:1",
            )
        ):
            self.enterContext(Point(self.cluster, f"bad-{i}", scope=["db/odd/*"], address=f"postgresql://{server}"))
        self.assert_refused(dev, grant, 404, "no database proxy with a valid address", resource=resource)
        for i, server in enumerate(("[::1]:1", "db.example.org:2", "[::1]:1")):
            self.enterContext(Point(self.cluster, f"good-{i}", scope=["db/odd/*"], address=f"postgresql://{server}"))
        self.enterContext(
            Point(self.cluster, "sibling", scope=["db/odd/other"], address="postgresql://other.example.org:3")
        )
        connection = self.connect(dev, grant, resource=resource)
        parsed = psycopg2.extensions.parse_dsn(shlex.split(connection["psql"])[1])
        self.assertEqual(
            sorted(zip(parsed.pop("host").split(","), parsed.pop("port").split(","))),
            [("::1", "1"), ("db.example.org", "2")],
        )
        self.assertEqual(
            parsed, {"dbname": resource, "user": "read", "sslmode": "verify-full", "sslrootcert": "lapse-ca.pem"}
        )


class Termination(ConnectCase):
    def test_revocation_terminates_the_session(self):
        _, grant, laptop, session = self.open_session("revoked")
        self.cluster.output("oncall", "revoke", grant, "--reason", "seen enough")
        self.assert_terminated(laptop, session)

    def test_expiry_of_the_grant_terminates_the_session(self):
        _, _, laptop, session = self.open_session("expired", duration_ms=10_000)
        eventually("the backend process has exited", lambda: session.pid not in self.backends())
        self.assert_terminated(laptop, session)

    def test_lock_terminates_the_session_and_prevents_a_new_password(self):
        dev, _, laptop, session = self.open_session("locked")
        second = self.grant(dev)
        self.cluster.output("operator", "lock", "subject", dev.name, "--reason", "laptop stolen", "--yes")
        self.assert_terminated(laptop, session)
        self.assert_refused(dev, second, 403, "locked")
        # The cluster rejects the logout of a locked user, so the console must complete it after the unlock.
        self.assertIn("has not confirmed the logout", dev.ask("POST", "/console/logout", {})[1]["warning"])
        self.cluster.output("operator", "unlock", f"subject:{dev.name}")
        self.open_session("locked")  # This proves that the proxy has received the unlock.
        eventually("the password is invalid", lambda: "no access" in laptop.psql())

    def test_G5_console_logout_terminates_all_console_logins_of_its_user_and_no_others(self):
        _, grant, forgotten_laptop, forgotten_session = self.open_session("twice")
        self.console.stop()
        type(self).console = self.start_console()
        other_browser, _, other_laptop, other_session = self.open_session("twice")
        bystander_session = self.open_session("bystander")[3]
        dev, _, laptop, session = self.open_session("twice")
        person = Person(self.cluster, "twice")
        person.log_in()
        token_grant = self.grant(dev)
        token = {"password": person.lapse("token", token_grant).strip()}
        token_session = self.laptop(self.connect(dev, token_grant, create_password=False) | token).session()

        self.assertEqual(dev.ask("POST", "/console/logout", {}), (200, {}))
        for each in (laptop, session), (other_laptop, other_session), (forgotten_laptop, forgotten_session):
            self.assert_terminated(*each)
        self.assertEqual(other_browser.call("Grants/Get", grant_id=grant)[0], 401)
        self.assertEqual([each.ask("select 1") for each in (bystander_session, token_session)], ["1", "1"])
        person.lapse("get", grant)
        # The grant is still active, and can have a new password.
        self.laptop(self.connect(self.log_in("twice"), grant)).session()
        self.assertIn("no access", forgotten_laptop.psql())

    def test_login_that_replaces_another_terminates_its_sessions(self):
        """A second tab completes its login late. The browser then no longer has the login that obtained the
        password."""
        for first, second in ("tabs", "tabs"), ("before", "after"):
            with self.subTest(second):
                dev = self.log_in(first)
                late = dev.begin(second)
                laptop = self.laptop(self.connect(dev, self.grant(dev)))
                session = laptop.session()
                self.assertEqual(dev.ask("POST", "/console/session", late), (200, {}))
                eventually("the backend process has exited", lambda: session.pid not in self.backends())
                self.assert_terminated(laptop, session)
                self.assertEqual(dev.ask("POST", "/console/logout", {}), (200, {}))

    def test_lapse_logout_terminates_the_sessions_of_the_console_and_of_lapse_token(self):
        dev, _, laptop, session = self.open_session("cli")
        person, grant = Person(self.cluster, "cli"), self.grant(dev)
        person.log_in()
        second = self.laptop(
            self.connect(dev, grant, create_password=False) | {"password": person.lapse("token", grant).strip()}
        )
        second_session = second.session()
        self.assertIn("is logged out", person.lapse("logout"))
        self.assert_terminated(laptop, session)
        self.assert_terminated(second, second_session)

    def test_logout_does_not_report_success_while_the_session_runs(self):
        """A frozen backend process cannot exit, so the proxy cannot terminate it."""
        for name in "stuck", "stuck-earlier":
            dev, _, laptop, session = self.open_session(name)
            browser = dev if name == "stuck" else self.log_in(name)
            with self.subTest(name), self.frozen(session.pid):
                self.assertIn(
                    "has not confirmed that it terminated your sessions",
                    browser.ask("POST", "/console/logout", {})[1].get("warning", ""),
                )
                self.assertIn(session.pid, self.backends())
                self.assertIn("no access", laptop.psql())
            eventually("the backend process has exited", lambda: session.pid not in self.backends())

    def test_lapse_logout_fails_while_the_session_runs(self):
        _, _, _, session = self.open_session("stuck-cli")
        person = Person(self.cluster, "stuck-cli")
        person.log_in()
        with self.frozen(session.pid):
            self.assertIn("existing sessions may be open", person.lapse("logout", code=5))
            self.assertIn(session.pid, self.backends())
        eventually("the backend process has exited", lambda: session.pid not in self.backends())


class Outage(ConnectCase):
    def test_logout_during_an_outage_warns_and_is_retried(self):
        earlier_laptop = self.open_session("outage")[2]
        dev, _, laptop, _ = self.open_session("outage")
        node = self.cluster.nodes[0]
        node.kill()
        self.assertIn("has not confirmed the logout", dev.ask("POST", "/console/logout", {})[1]["warning"])
        self.assertEqual(dev.ask("GET", "/console/info")[0], 401)
        node.launch()
        eventually("the proxy denies the password because of the logout", lambda: "LOCKED" in laptop.psql())
        self.assertIn("LOCKED", earlier_laptop.psql())


class LongOutage(ConnectCase):
    lifetimes = {"certificate": "10s"}

    def test_logout_is_retried_after_the_certificate_has_expired(self):
        dev, _, laptop, _ = self.open_session("long-outage")
        node = self.cluster.nodes[0]
        (certificate,) = self.files.rglob("certificate.pem")
        before = certificate.read_text()
        eventually("a renewal has completed, so the outage interrupts none", lambda: certificate.read_text() != before)
        node.kill()
        # The logout times out after 15 seconds, so the certificate has expired when the node starts.
        self.assertIn("retries the logout", dev.ask("POST", "/console/logout", {})[1]["warning"])
        node.launch()
        eventually("the proxy denies the password because of the logout", lambda: "LOCKED" in laptop.psql())


class InterruptedRenewal(ConnectCase):
    lifetimes = {"certificate": "10s"}

    def test_logout_that_cannot_be_retried_is_logged(self):
        """The node fails after the issuer has redeemed the refresh token, so the console can never renew the login."""
        dev, _, laptop, _ = self.open_session("interrupted")
        node = self.cluster.nodes[0]
        self.issuer.meanwhile = node.kill
        eventually("the node has failed during a renewal", lambda: node.process is None)
        self.assertIn("may still work", dev.ask("POST", "/console/logout", {})[1]["warning"])
        node.launch()
        eventually(
            "the console reports the abandoned logout", lambda: "a logout is no longer retried" in self.console.log()
        )
        eventually("the password is still valid", lambda: laptop.psql() == "orders_read")


class Shutdown(ConnectCase):
    def test_logout_that_is_pending_at_shutdown_is_logged(self):
        dev, _, laptop, _ = self.open_session("shutdown")
        node = self.cluster.nodes[0]
        node.kill()
        self.assertIn("retries the logout", dev.ask("POST", "/console/logout", {})[1]["warning"])
        self.console.stop()
        self.assertIn("a logout is no longer retried", self.console.log())
        node.launch()
        eventually("the password is still valid", lambda: laptop.psql() == "orders_read")


class ShortLogins(ConnectCase):
    lifetimes = {"login": "20s"}

    def test_password_expires_with_its_login(self):
        dev = self.log_in("brief")
        grant = self.grant(dev)
        connection = self.connect(dev, grant)
        self.assertAlmostEqual(
            connection["expires_ms"], dev.ask("GET", "/console/info")[1]["login_ends_ms"], delta=2000
        )
        laptop = self.laptop(connection)
        session = laptop.session()
        eventually("the backend process has exited", lambda: session.pid not in self.backends(), pause_s=0.5)
        self.assert_terminated(laptop, session)
