"""Tests the Connect dialog of a shared console, from the login to a psql that has nothing of Lapse."""

import pathlib
import tempfile

import pytest

from tests.integrations.console.pages.case import Accessible
from tests.integrations.console.pages.visitor import NARROW, Visitor
from tests.integrations.console.console_database import Laptop, WithDatabase
from tests.support.harness import eventually

pytestmark = pytest.mark.external


# Returns everything that the browser has stored or requested for this site.
TRACES = """Promise.all([indexedDB.databases(), caches.keys()]).then(stores => arguments[0](JSON.stringify(
  [stores, {...sessionStorage}, {...localStorage}, location.href, history.state,
   performance.getEntries().map(entry => entry.name)])))"""


class Connect(WithDatabase, Accessible):
    def log_in(self, name, groups=()):
        visitor = self.enterContext(Visitor(name))
        self.issuer.people[name], self.issuer.person = {"preferred_username": name, "groups": list(groups)}, name
        visitor.browser.get(self.url)
        visitor.press("Log in")
        visitor.sees("Log out")
        return visitor

    def request(self, dev):
        dev.go("request")
        dev.sees("db/prod/orders")
        dev.types("Resource", "db/prod/orders")
        dev.press("read")
        dev.types("Reason", "order 4711 hangs")

    def copy(self, visitor, start):
        """Presses the Copy button of the text that begins with `start`, and returns the content of the clipboard."""
        find = (
            "return [...document.querySelectorAll('dialog .command')].find(it => "
            "it.innerText.startsWith(arguments[0]))?.querySelector('button')"
        )
        visitor.browser.execute_cdp_cmd(
            "Browser.grantPermissions", {"permissions": ["clipboardReadWrite", "clipboardSanitizedWrite"]}
        )
        eventually(f"the dialog shows {start}", lambda: visitor.browser.execute_script(find, start)).click()
        return eventually(
            "the text is copied",
            lambda: (
                text := visitor.browser.execute_async_script("navigator.clipboard.readText().then(arguments[0])")
            ).startswith(start)
            and text,
        )

    def download(self, visitor, name):
        file = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), name)
        visitor.browser.execute_cdp_cmd(
            "Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(file.parent)}
        )
        visitor.press(f"Download {name}")
        return eventually("the file is downloaded", lambda: file.exists() and file.read_text())

    def test_plain_psql_connects_with_the_copied_string_until_the_revocation(self):
        dev, dba = self.log_in("dev3"), self.log_in("dba1", ["dba"])
        self.request(dev)
        self.nothing_serious(dev, "request with a binding")
        dev.press("Request access")
        dba.press("Waiting for me")
        dba.sees("order 4711 hangs", "Bound to", "127.0.0.1/32")
        dba.press("Approve")
        dev.press("Connect")
        ca_certificate, command = self.download(dev, "lapse-ca.pem"), self.copy(dev, "psql")
        dev.press("Show password")
        password = self.copy(dev, "lps_")
        self.nothing_serious(dev, "connect")
        for client, words in ("JDBC, DBeaver, DataGrip", "jdbc:postgresql://localhost"), (
            "pgAdmin and others",
            "Root certificate",
        ):
            dev.press(client)
            dev.sees(words, "verify-full")
        self.nothing_serious(dev, "connect with other clients")
        session = Laptop(self, command, password, ca_certificate).session()
        self.assertEqual(session.ask("select count(*) from orders"), "100")

        dev.press("Close")
        dev.press("Connect")
        dev.press("Show password")
        dev.sees("already has a token")
        self.assertNotIn(
            password,
            command
            + dev.browser.page_source
            + dev.browser.execute_async_script(TRACES)
            + str(dev.browser.get_cookies()),
        )

        grant = dev.browser.execute_script("return document.querySelector('.card h3 a').hash.split('/').pop()")
        self.cluster.output("operator", "revoke", grant, "--reason", "seen enough")
        self.assertNotIn(session.pid, self.backends())
        self.assertIn("REVOKED: seen enough", session.wait_ended())
        dev.sees("You have no access at the moment", "Revoked by operator: seen enough")

    def test_logging_out_terminates_the_session_and_invalidates_the_password(self):
        dev = self.log_in("dev6")
        self.request(dev)
        dev.press("Request access")
        dev.sees("Waiting for approval")
        (grant,) = self.cluster.grants("operator", "List", filter={"subject": "user:dev6"}).grants
        self.cluster.grants("oncall", "Approve", grant_id=grant.id)
        dev.press("Connect")
        ca_certificate, command = self.download(dev, "lapse-ca.pem"), self.copy(dev, "psql")
        dev.press("Show password")
        laptop = Laptop(self, command, self.copy(dev, "lps_"), ca_certificate)
        session = laptop.session()
        dev.press("Close")
        dev.press("Log out")
        dev.finds("Log in")
        self.assertNotIn(session.pid, self.backends())
        self.assertNotIn("has not confirmed", dev.text())
        self.assertIn("FATAL", laptop.psql())
        dev.browser.refresh()
        dev.press("Log in")
        dev.press("Connect")
        dev.press("Show password")
        Laptop(self, command, self.copy(dev, "lps_"), ca_certificate).session()
        self.assertIn("FATAL", laptop.psql())

    def test_logout_warns_if_the_console_has_lost_the_login(self):
        dev = self.log_in("dev5")
        # Omit the cookie only from the logout. After a real restart, the page could show the login form before the
        # button is pressed.
        dev.browser.execute_script(
            """const send = fetch;
          window.fetch = (path, options) =>
            send(path, path === '/console/logout' ? { ...options, credentials: 'omit' } : options)"""
        )
        dev.look(NARROW, dark=False)
        dev.sees("dev5")
        dev.press("Log out")
        dev.sees("Log in", "has not confirmed the logout")

    def test_refusal_is_explained(self):
        dev = self.log_in("dev4")
        self.request(dev)
        dev.press("Bind to my IP address")  # The starter policy has selected the checkbox, so this clears it.
        dev.press("Request access")
        dev.sees("Waiting for approval")
        self.cluster.grants(
            "oncall",
            "Approve",
            grant_id=dev.browser.execute_script("return document.querySelector('.card h3 a').hash.split('/').pop()"),
        )
        dev.press("Connect")
        dev.sees("only for a grant that is bound to an address", "lapse connect db/prod/orders --action read")
        self.assertNotIn("Show password", dev.text())
        self.nothing_serious(dev, "connect refused")
