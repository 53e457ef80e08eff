"""Tests `lapse proxy` while DNS is slow or silent, with the C library's own resolver."""

import math
import os
import pathlib
import shutil
import signal
import unittest

import pytest

from tests.fault.named_server import SERVER
from tests.integrations.common.postgres import Postgres, Session, unprivileged
from tests.integrations.proxy.database_proxy import RESOURCE, SCHEMA, Proxy
from tests.support import namespaces, slow_dns
from tests.support.harness import LONG_LEASES, Cluster, eventually, postgres_programs

pytestmark = [
    pytest.mark.suite("fault"),
    pytest.mark.isolated(by=namespaces.mounts),
    pytest.mark.no_sanitizer,
]


class ServerByName(unittest.TestCase):
    def setUp(self):
        self.dns = self.enterContext(slow_dns.NameServer({SERVER: ["::1", "127.0.0.1"]}))

    @unittest.skipUnless(postgres_programs(), "there is no PostgreSQL server: install postgresql")
    @unittest.skipIf(
        pathlib.Path("/proc/self/uid_map").read_text().split()[2] == "1",
        "PostgreSQL needs a second user: run the test as root",
    )
    def test_the_proxy_opens_and_terminates_sessions_while_dns_is_silent(self):
        self.cluster = self.enterContext(Cluster(nodes=1, settings=LONG_LEASES))
        self.server = self.enterContext(Postgres())
        self.server.sql(SCHEMA)
        self.cluster.pki.issue("postgres", "workload/postgres", [SERVER])
        certificate, key, ca = self.cluster.pki.files("postgres")
        for path in (certificate, key):
            os.chown(shutil.copy(path, self.server.data), unprivileged()["user"], unprivileged()["group"])
        self.server.configure({"ssl": "on", "ssl_cert_file": certificate.name, "ssl_key_file": key.name})
        self.server.reload()
        proxy = Proxy(self, lease_ms=60000, server=f"{SERVER}:{self.server.port}", ca_file=ca).start()
        self.addCleanup(proxy.stop, signal.SIGINT)
        grant = self.cluster.request_active(resource=RESOURCE, actions=("read",))
        eventually("the proxy admits the user", lambda: proxy.psql("read", "select 1").returncode == 0)

        self.dns.delay_s = math.inf
        self.server.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'lapse_proxy'")
        eventually("the watchdog has reconnected", lambda: proxy.psql("read", "select 1").returncode == 0)
        session = self.enterContext(Session(proxy, "read", "orders"))
        self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "no longer needed")
        self.assertNotIn(session.pid, self.server.backends("orders_read"))
