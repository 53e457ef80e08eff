"""Tests which failures of a renewal yield a certificate, which terminate the login, and which do neither."""

import json
import socket
import ssl
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from tests.e2e.login.tcp_service import TcpService, echoes
from tests.support.harness import LONG_LEASES, eventually
from tests.support.login_cluster import Issuer, LoginCluster, Person

UNCONFIRMED, FAILED = (f"lapse_login_renewals_{name}_total" for name in ("unconfirmed", "failed"))
# Each fault is an HTTP status and the member "error". Status 0 closes the connection.
FAULTS = [(0, None), (200, None), (404, None), (503, None), (500, "unknown_error"), (400, None), (403, None)]
FAULTS += [(403, "Forbidden"), (413, None), (429, None), (400, "invalid_request"), (400, "slow_down")]
FAULTS += [(429, "access_denied"), (403, "Access denied"), (401, "blocked"), (401, "invalid_client")]
FAULTS += [(403, "unauthorized_client"), (401, "server_error"), (403, "temporarily_unavailable")]
RULE = {"name": "dba", "requesters": ["group:dba"], "resources": ["db/*"], "approval": {"automatic": True}}


def log_in(cluster, issuer, name, groups=("dba",)):
    issuer.people[name], issuer.person = {"preferred_username": name, "groups": list(groups)}, name
    person = Person(cluster, name)
    person.log_in()
    return person


class ProviderFaults(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.issuer = cls.enterClassContext(Issuer())
        cls.cluster = cls.enterClassContext(LoginCluster(settings=LONG_LEASES))
        cls.node = cls.cluster.nodes[0]
        cls.cluster.apply_issuer(cls.issuer)
        cls.cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
        (policy := cls.cluster.dir / "work.yaml").write_text(json.dumps({"policy": "work", "rules": [RULE]}))
        cls.cluster.output("operator", "policy", "apply", policy)
        cls.service = TcpService(cls.cluster, cls.addClassCleanup)
        cls.bystander = cls.start_work("bystander")

    def tearDown(self):
        self.assertTrue(self.bystander.renew() and echoes(self.bystander.connection))

    @classmethod
    def start_work(cls, name):
        return cls.service.open_session(log_in(cls.cluster, cls.issuer, name))

    def inject(self, status, error, only_token=None):
        """Makes the token endpoint fail for all requests, or only for those with one refresh token."""
        original = self.issuer.token

        def respond(request, form):
            if only_token not in (None, form.get("refresh_token")):
                return original(request, form)
            if status:
                self.issuer.reply(request, status, json.dumps({"error": error}).encode() if error else b"")

        return mock.patch.object(self.issuer, "token", respond)

    def test_a_disabled_user_gains_nothing_by_causing_a_failure(self):
        """The second kind of failure is that of a rate limit, which the user can exhaust for the whole node."""
        leaver = self.start_work("leaver")
        del self.issuer.people["leaver"]
        for only_token in leaver.refresh_token(), None:
            for fault in FAULTS:
                with self.inject(*fault, only_token):
                    self.assertFalse(leaver.renew(), fault)
        self.assertTrue(echoes(leaver.connection))
        self.assertFalse(leaver.renew())
        eventually("the explicit rejection closes the session", lambda: not echoes(leaver.connection))

    def test_no_fault_yields_a_certificate_or_closes_a_session(self):
        dev = self.start_work("dev3")
        before = {name: self.node.metric(name) for name in (UNCONFIRMED, FAILED)}
        dev.login_file("certificate.pem").unlink()
        for fault in FAULTS:
            with self.inject(*fault):
                self.assertIn("issuer corp", dev.lapse("whoami", code=None), fault)
            self.assertFalse(dev.login_file("certificate.pem").exists(), fault)
        self.assertTrue(dev.renew() and echoes(dev.connection))
        self.assertEqual([self.node.metric(name) - before[name] for name in before], [0, len(FAULTS)])
        self.assertEqual(self.node.log().count('not renewed","principal":"user:dev3'), len(FAULTS))

    def test_a_valid_certificate_works_during_an_outage(self):
        """A certificate is backdated by a minute, so one of 59 s is due for renewal at once."""
        self.cluster.apply_issuer(self.issuer, certificate="59s")
        self.addCleanup(self.cluster.apply_issuer, self.issuer)
        dev, n_failed = log_in(self.cluster, self.issuer, "dev8"), self.node.metric(FAILED)
        certificate = dev.login_file("certificate.pem").read_text()
        with self.inject(503, None):
            self.service.open_session(dev)
            self.assertGreater(self.node.metric(FAILED), n_failed)
            self.assertEqual(dev.login_file("certificate.pem").read_text(), certificate)

    def test_a_failed_renewal_delivers_the_rotated_token(self):
        dev, claims = self.start_work("dev4"), self.issuer.claims
        for fault in (
            {"foreign_keys": True},
            {"short_tokens": True, "userinfo_refuses": True},
            {"claims": lambda *args, **more: claims(*args, **more) | {"aud": "another-client"}},
        ):
            spent = dev.refresh_token()
            with mock.patch.multiple(self.issuer, **fault):
                self.assertFalse(dev.renew(), fault)
            self.assertNotIn(spent, self.issuer.refresh_tokens)
            self.assertIn(dev.refresh_token(), self.issuer.refresh_tokens)
        self.assertTrue(dev.renew() and echoes(dev.connection))

    def test_a_logout_revokes_the_refresh_token(self):
        dev = self.start_work("dev5")
        self.cluster.output("operator", "cluster", "roles", "set", "user:dev5", "operator")
        log_in(self.cluster, self.issuer, "dev6")
        dev.lapse("logout", "user:dev6")
        self.assertIn(dev.refresh_token(), self.issuer.refresh_tokens)
        dev.lapse("logout")
        eventually("the token is revoked", lambda: dev.refresh_token() not in self.issuer.refresh_tokens)

    def test_a_logout_succeeds_while_the_provider_does_not_respond(self):
        dev = self.start_work("dev7")
        with mock.patch.object(self.issuer, "silent", True):
            self.assertRegex(dev.lapse("logout", code=None), "you are logged out, but your refresh token .*timed out")
        self.assertFalse(echoes(dev.connection))

    def test_the_login_port_accepts_only_aead_cipher_suites(self):
        def connect(is_aead):
            context = ssl.create_default_context(cafile=self.cluster.pki.dir / "ca.pem")
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            context.set_ciphers("ALL")
            context.set_ciphers(":".join(each["name"] for each in context.get_ciphers() if each["aead"] == is_aead))
            with socket.create_connection(("127.0.0.1", self.cluster.login_ports[0])) as connection:
                context.wrap_socket(connection, server_hostname="localhost").close()

        connect(True)
        self.assertRaises((ssl.SSLError, ConnectionError), connect, False)


def test_an_uncommitted_renewal_yields_a_certificate_only_for_unchanged_groups():
    many = [f"g{i:03}" for i in range(100)]
    changes = {
        "same": (["dba"], ["dba"]),
        "left": (["dba"], []),
        "joined": (["dba"], ["dba", "vendors"]),
        "same-of-many": ([*many, "sre"], [*many, "sre"]),
        "left-of-many": ([*many, "sre"], many),
    }
    with Issuer() as issuer, LoginCluster(nodes=3) as cluster, ThreadPoolExecutor(len(changes)) as threads:
        cluster.apply_issuer(issuer)
        cluster.output("operator", "cluster", "roles", "set", "group:sre", "approver", "--yes")
        people = [log_in(cluster, issuer, name, before) for name, (before, _) in changes.items()]
        for person in people:
            issuer.people[person.name]["groups"] = changes[person.name][1]
            state = person.login_file("login.json")  # The client forgets the nodes that will be killed.
            state.write_text(json.dumps(json.loads(state.read_text()) | {"nodes": None}))
        issuer.token_barrier = threading.Barrier(len(people), lambda: [node.kill() for node in cluster.nodes[1:]])
        assert list(threads.map(Person.renew, people)) == [before == after for before, after in changes.values()]
        assert cluster.nodes[0].metric(UNCONFIRMED) == 2
        assert {person.refresh_token() for person in people} == set(issuer.refresh_tokens)
