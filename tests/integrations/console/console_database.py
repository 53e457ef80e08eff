"""A shared console with a proxy for PostgreSQL, and a user's machine that has only psql."""

import os
import pathlib
import subprocess
import tempfile
import unittest

from tests.integrations.proxy.database_proxy import SCHEMA, Proxy
from tests.support.harness import eventually, postgres_programs
from tests.integrations.common.postgres import Postgres, Session
from tests.integrations.console.shared_console import SharedConsole


class Laptop:
    """A machine that has only psql, and a directory for the CA certificate."""

    def __init__(self, test, command, password, ca_certificate):
        self.test, self.command = test, command
        directory = test.enterContext(tempfile.TemporaryDirectory())
        pathlib.Path(directory, "lapse-ca.pem").write_text(ca_certificate)
        self.how = {"cwd": directory, "env": {"PATH": os.environ["PATH"], "HOME": directory, "PGPASSWORD": password}}

    def psql(self):
        """Runs one statement, and returns its output or the error."""
        done = subprocess.run(
            f"{self.command} -XAtqc 'select current_user'",
            shell=True,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            **self.how,
        )
        return (done.stdout + done.stderr).strip()

    def session(self):
        eventually("the proxy admits the password", lambda: self.psql() == "orders_read")
        session = object.__new__(Session)
        session.open("sh", "-c", f"exec {self.command} -XAtq", **self.how)
        self.test.assertIn(session.pid, self.test.backends())
        return self.test.enterContext(session)


@unittest.skipUnless(postgres_programs(), "PostgreSQL is not installed: install postgresql")
class WithDatabase(SharedConsole):
    """Adds PostgreSQL and a proxy. The cluster has the starter policy, which allows a token only for a bound grant."""

    cluster_options = {"starter": True}
    console_flags = ("--proxies", "::1,127.0.0.1")

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.server = cls.enterClassContext(Postgres())
        cls.server.sql(SCHEMA)
        cls.cluster.pki.issue("named-proxy", "workload/proxy1", ["localhost"])
        cls.proxy = Proxy(cls, identity="named-proxy", is_advertised=True).start()
        cls.addClassCleanup(cls.proxy.stop)
        eventually("the proxy is checking access", lambda: "no access" in cls.proxy.psql("read", "select 1").stderr)

    def backends(self):
        return self.server.backends("orders_read")
