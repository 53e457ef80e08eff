"""Tests SCIM deprovisioning with `lapse proxy`. A real PostgreSQL server shows whether access has ended."""

import concurrent.futures
import signal

from tests.e2e.scim.scim_case import ScimCase
from tests.e2e.scim.senders import Entra, Okta
from tests.integrations.common.postgres import Postgres, Session
from tests.integrations.proxy.database_proxy import RESOURCE, SCHEMA, Proxy
from tests.support.harness import eventually, postgres_programs, principal


class Scim(ScimCase):
    server = None

    def start_proxy(self):
        cls = type(self)
        if not postgres_programs():
            self.skipTest("PostgreSQL is not installed: install postgresql")
        if cls.server is None:
            cls.server = cls.enterClassContext(Postgres())
            cls.server.sql(SCHEMA)
            cls.proxy = Proxy(cls).start()
            cls.addClassCleanup(cls.proxy.stop)

    def psql(self, name):
        """Opens a session for this user through the proxy, under a grant that the user has requested."""
        self.start_proxy()
        self.cluster.request_active(resource=RESOURCE, actions=("read",), subject=principal(name))
        eventually(
            "the proxy admits the session", lambda: self.proxy.psql("read", "select 1", person=name).returncode == 0
        )
        session = object.__new__(Session)
        session.open("psql", "-XAtq", self.proxy.conninfo("read", person=name))
        return self.enterContext(session)

    def test_a_disabled_persons_account_at_the_database_is_listed_as_standing_access(self):
        def left():
            self.proxy.send(signal.SIGHUP)
            return [
                (each.account, each.detail)
                for each in self.cluster.call("auditor", "Standing", "ListFindings").findings
                if each.kind == "leaver"
            ]

        self.start_proxy()
        person = self.log_in("retired")
        self.server.sql("CREATE ROLE retired LOGIN")
        okta = self.sender(Okta, "standing")
        user = okta.create("retired")
        okta.set_active(user, False)
        self.assertEqual(
            eventually("the leaver's account is found", left, pause_s=0.3),
            [("retired", "is the account of user:retired, who is disabled")],
        )
        okta.set_active(user, True)
        person.log_in("--issuer", "corp")  # The user counts as disabled until the next login.
        eventually("the account is no longer listed as a leaver's", lambda: not left(), pause_s=0.3)

    def test_a_disable_ends_a_real_psql_with_receipts_although_the_leader_is_killed(self):
        self.log_in("dev2")
        entra, leaver = self.sender(Entra, "psql"), self.psql("dev2")
        self.log_in("dev1")
        stays = self.psql("dev1")
        user, leader = entra.create("dev2"), self.cluster.leader()
        entra = entra.at(self.cluster.scim_ports[self.cluster.followers()[0].id - 1])
        leader.pause()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            requested = pool.submit(entra.set_active, user, False)
            leader.kill()
            response = requested.result()
        leader.launch()
        self.assertEqual(response.status, 200, response.body)
        self.assertEqual(self.leavers()["sub-dev2"], "LEAVER_DISABLED")
        receipts = eventually(
            "the proxy has confirmed", lambda: (got := entra.receipts(response))["access"] != "pending" and got
        )
        self.assertEqual([pid in self.server.backends("orders_read") for pid in (leaver.pid, stays.pid)], [False, True])
        self.assertEqual(
            (receipts["access"], receipts["grants"], [(each["point"], each["level"]) for each in receipts["receipts"]]),
            ("ended", 1, [("proxy", "ENFORCED")]),
        )
        self.assertRegex(self.operator("barrier", "user:dev2"), r"proxy +ENFORCED")
        self.assertIn("is disabled", self.cluster.output("dev2", "list", code=2))
        entra.set_active(user, True)
        self.operator("scim", "enable", "corp", "sub-dev2")
        self.assertNotEqual(
            self.proxy.psql("read", "select 1", person="dev2").returncode, 0, "the grant must stay revoked"
        )
        self.cluster.wait_ready()
        self.cluster.assert_one_history()
