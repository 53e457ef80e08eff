"""Tests the proxy's rules in the check that precedes an upgrade (debian/lapse-client.preinst), with a real server.

The installed proxy is that of this build, or of the build directory LAPSE_PREVIOUS_BUILD."""

import os
import pathlib
import re
import shutil
import signal

import pytest

from tests.integrations.common.postgres import major_version
from tests.integrations.proxy.database_proxy import Proxy, ProxyCase
from tests.support.harness import BUILD, ROOT, eventually, run

pytestmark = [pytest.mark.no_sanitizer, pytest.mark.skipif(os.geteuid() != 0, reason="requires root")]

INSTALLED = pathlib.Path(os.environ.get("LAPSE_PREVIOUS_BUILD", BUILD)) / "client/lapse-proxy"


class Upgrade(ProxyCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.root = cls.cluster.dir / "root"
        (cls.root / "usr/bin").mkdir(parents=True)
        cls.installed = Proxy(cls, "installed")
        cls.installed.args = [shutil.copy(INSTALLED, cls.root / "usr/bin"), *cls.installed.args[-2:]]
        cls.installed.launch()  # The previous release never becomes ready in this cluster.
        cls.addClassCleanup(cls.installed.stop, signal.SIGINT)
        eventually("the installed proxy runs", lambda: "listening for clients" in cls.installed.log())

    def setUp(self):
        self.installed.write("installed", {})

    def check(self, **variables):
        """Returns the script's error output, which must be empty exactly if the script succeeds."""
        environment = os.environ | {"DPKG_ROOT": str(self.root)} | variables
        done = run(ROOT / "debian/lapse-client.preinst", "upgrade", env=environment, check=False)
        self.assertEqual((done.returncode, done.stdout), (1 if done.stderr else 0, ""), done.stderr)
        return done.stderr

    def test_G11_each_database_needs_a_choice(self):
        self.assertEqual(self.check(), "")
        path = self.installed.write("installed", {"session-roles": None})
        other = (
            f"resource = db/other\nserver = unix:{self.server.socket}\ndatabase = postgres\nrole.read = orders_read\n"
        )
        path.write_text(f"{path.read_text()}#session-roles = no\n[database other]\r\n session-roles: off\r\n{other}")
        ((section, remedy),) = re.findall(r"section (\[.*\]):\s+(.*)", self.check())
        self.assertEqual(section, "[database orders]")
        self.assertIn(
            "session-roles must be set", run(*self.proxy.args[:-1], path, "--check-config", check=False).stderr
        )
        path.write_text(path.read_text().replace(section, f"{section}\n{remedy}"))
        self.assertEqual(self.check(), "")
        run(*self.proxy.args[:-1], path, "--check-config")

    def test_G11_the_remedies_make_the_new_proxy_accept_the_server(self):
        self.grant()
        bystander = self.session()
        self.server.sql(
            'revoke temporary on database postgres from orders_read; create schema "a b";'
            'grant create on schema public, "a b" to public; grant temporary, create on database postgres to public;'
            "grant create on schema public to orders_write"
        )
        self.assertIn("through PUBLIC", self.proxy.psql("read", "").stderr)
        self.server.sql("".join(re.findall("(?m)^ +(REVOKE .*)", self.check())))
        self.assertEqual(self.check(), "")  # The privileges of orders_write are its own.
        self.assertEqual(self.proxy.psql("read", "select 1").stdout, "1\n")
        self.assertEqual(bystander.ask("select 1"), "1")

    def test_G11_a_restrictive_policy_stops_the_upgrade_if_the_new_proxy_rejects_it(self):
        self.server.sql("create policy hidden on orders as restrictive to orders_read using (true)")
        self.addCleanup(self.server.sql, "drop policy hidden on orders")
        refusal = self.check()
        self.assertEqual("policy hidden on table" in refusal, major_version() >= 18, refusal)
        self.assertEqual(self.check(LAPSE_ROW_POLICIES_CHECKED="yes"), "")

    def test_G11_settings_that_session_roles_have_ignored_stop_the_upgrade(self):
        self.installed.write("installed", {"session-roles": "yes"})
        self.server.sql("alter role orders_read set log_statement = 'all'")
        self.addCleanup(self.server.sql, "alter role orders_read reset all")
        ignores_settings = re.search(r"rc\.[34]", run(INSTALLED, "--version").stdout) is not None
        self.assertEqual("log_statement=all" in self.check(), ignores_settings)

    def test_a_server_that_cannot_be_checked_stops_the_upgrade(self):
        self.installed.write("installed", {"server": f"unix:{self.root}/.s.PGSQL.5432"})
        self.assertRegex(self.check(), "(?s)cannot check the server of the database orders.*No such file")

    def test_a_file_that_both_releases_reject_is_refused(self):
        self.installed.write("installed", {"nonsense": 1})
        self.assertIn("nonsense: unknown setting", self.check())
