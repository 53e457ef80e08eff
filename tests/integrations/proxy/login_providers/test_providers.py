"""Tests logins through real identity providers with a real browser. A user's access ends when the provider withdraws
it.

tests/integrations/proxy/login_providers/run.sh installs the dependencies and runs this file."""

import json
import pathlib
import signal
import tempfile
import unittest

import pytest

from tests.integrations.proxy.login_providers.workstation import Workstation
from tests.integrations.proxy.login_providers.glewlwyd import Glewlwyd
from tests.integrations.proxy.login_providers.oidc_provider import OidcProvider
from tests.support.harness import LAPSE, eventually, free_ports
from tests.support.login_cluster import LoginCluster
from tests.integrations.common.postgres import Postgres, Session
from tests.support.proxies import Process

pytestmark = pytest.mark.external

RESOURCE = "db/prod/orders"
SCHEMA = """
CREATE ROLE lapse_proxy LOGIN; GRANT pg_signal_backend, pg_read_all_stats TO lapse_proxy;
CREATE ROLE orders_read LOGIN VALID UNTIL '1970-01-01';
REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC;
"""
SETTINGS = """[cluster]
endpoints = {endpoint}
certificate = {certificate}
key = {key}
ca-file = {authorities}
[point]
id = orders
[proxy]
listen = 127.0.0.1:{port}
address = postgresql://127.0.0.1:{port}
[database orders]
resource = {resource}
server = unix:{socket}
database = postgres
session-roles = no
role.read = orders_read
"""


class Connected(Session):
    """Runs `lapse connect` with a persistent psql session."""

    def __init__(self, workstation):
        self.open(LAPSE, "connect", RESOURCE, "--action", "read", "--", "-XAtq", env=workstation.environment())


class Scenario(unittest.TestCase):
    def setUp(self):
        self.dir = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="lapse-login-")))
        # Glewlwyd accepts each refresh token only once, so a response that exceeds the node's timeout would terminate
        # the login.
        (issuers := self.dir / "issuers.conf").write_text("[corp]\ntimeout = 60s\n")
        self.cluster = self.enterContext(LoginCluster(settings={"login-issuers": issuers}))
        self.server = self.enterContext(Postgres())
        self.server.sql(SCHEMA)
        self.cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
        self.cluster.output("operator", "cluster", "roles", "set", "group:dba", "approver", "--yes")
        self.start_proxy()

    def start_proxy(self):
        certificate, key, ca_file = self.cluster.pki.files("proxy1")
        file = self.dir / "proxy.conf"
        file.write_text(
            SETTINGS.format(
                endpoint=self.cluster.nodes[0].endpoint,
                certificate=certificate,
                key=key,
                authorities=ca_file,
                port=free_ports(1)[0],
                resource=RESOURCE,
                socket=self.server.socket,
            )
        )
        proxy = Process("proxy", self.dir, LAPSE, "proxy", "--config", file).start()
        self.addCleanup(proxy.stop, signal.SIGINT)
        eventually("the watchdog is ready", lambda: "ready to terminate sessions" in proxy.log())
        eventually("the proxy is registered", lambda: "orders" in self.cluster.output("operator", "points"))

    def certificate_options(self, name):
        """Returns the login options for a user who already has a certificate."""
        certificate, key, _ = self.cluster.pki.files(name)
        return "--with-certificate", "--cert", certificate, "--key", key

    def request(self, workstation):
        return workstation.lapse(
            "request",
            "--resource",
            RESOURCE,
            "--action",
            "read",
            "--duration",
            "1h",
            "--reason",
            "order 4711 hangs",
            "--output",
            "id",
        ).strip()

    def groups(self, workstation):
        """Returns the user's groups as the cluster records them. Any command renews a certificate that has passed half
        of its lifetime."""
        return json.loads(workstation.lapse("logins", "--output", "json").splitlines()[-1]).get("groups", [])

    def ended(self, session):
        eventually("the backend process has exited", lambda: session.pid not in self.server.backends("orders_read"))

    def run_scenario(self, provider, sends_error_code=True, **more):
        """Runs the scenario with this provider. `more` has additional fields of the issuer document."""
        self.cluster.apply_issuer(provider, certificate="10s", **more)
        for name, groups in {"dev1": [], "dba1": ["dba"]}.items():
            provider.put_person(name, groups)
        dev, dba = (self.enterContext(Workstation(self.cluster, name)) for name in ("dev1", "dba1"))
        self.assertIn("You are user:dev1", dev.log_in_at(provider, *self.certificate_options("dev1")))
        self.assertIn("Groups: group:dba", dba.log_in_at(provider))
        grant = self.request(dev)
        dba.lapse("approve", grant)

        session = self.enterContext(Connected(dev))
        self.stays_open_over_three_renewals(dev, session)
        self.leaves_the_group(provider, dev, dba)

        self.cluster.output("operator", "logout", "user:dev1", "--reason", "laptop stolen")
        self.assertNotIn(session.pid, self.server.backends("orders_read"))
        self.assertIn("log in again", dev.lapse("whoami", code=None))

        dev.log_in_at(provider)
        session = self.enterContext(Connected(dev))
        provider.remove_person("dev1")
        eventually("the login is not renewed", lambda: "log in again" in dev.lapse("whoami", code=None))
        if not sends_error_code:  # A firewall could have sent the same response, so it terminates no session.
            self.assertFalse(dev.renew())
            self.assertEqual(session.ask("SELECT current_user"), "orders_read")
            self.cluster.output("operator", "offboard", "user:dev1", "--reason", "has left", "--yes")
        self.ended(session)

    def stays_open_over_three_renewals(self, workstation, session):
        file, seen = next(workstation.home.glob("lapse/login-*/certificate.pem")), set()

        def renewed():
            workstation.lapse("whoami")
            seen.add(file.read_text())
            return len(seen) == 4

        eventually("the certificate is renewed three times", renewed, pause_s=0.5)
        self.assertEqual(session.ask("SELECT current_user"), "orders_read")

    def leaves_the_group(self, provider, dev, dba):
        grant = self.request(dev)
        provider.change_groups("dba1", [])
        eventually("the next renewal removes the group", lambda: self.groups(dba) == [])
        self.assertIn("approver", dba.lapse("approve", grant, code=None))
        self.assertIn("PENDING", dev.lapse("get", grant))

    def test_glewlwyd_logins_give_access_until_it_is_removed(self):
        self.run_scenario(self.enterContext(Glewlwyd(self.dir)), sends_error_code=False)

    def test_oidc_provider_logins_give_access_until_it_is_removed(self):
        self.run_scenario(self.enterContext(OidcProvider(self.dir)), consent=True)

    def test_device_code_login_gives_access(self):
        provider = self.enterContext(OidcProvider(self.dir))
        provider.put_person("dev1", ["dba"])
        self.cluster.apply_issuer(provider, certificate="4s", consent=True, device=True)
        dev = self.enterContext(Workstation(self.cluster, "dev1"))
        self.assertIn("You are user:dev1", dev.log_in_by_code(provider, *self.certificate_options("dev1")))
        provider.change_groups("dev1", [])
        eventually("the login is renewed", lambda: self.groups(dev) == [])
