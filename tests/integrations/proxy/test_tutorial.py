"""Runs the commands of the PostgreSQL tutorial with Debian's server, up to the revocation of a psql session. Then runs
the commands of docs/guides/databases.md for other clients and for records.

The test runs in its own network and PID namespaces, with private /etc, /run, /var/log, /var/lib/postgresql and
/usr/local/bin. It leaves nothing on the host. It requires root."""

import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

import pytest

from tests.support import documents
from tests.support.harness import BUILD, eventually, run
from tests.support.reader import Reader

VERSIONS = [int(path.parts[-3]) for path in pathlib.Path("/usr/lib/postgresql").glob("*/bin/initdb")]
PRIVATE = """
set -e
mount --make-rprivate /
ip link set lo up
cp -a /etc "$0/etc" && rm -rf "$0/etc/postgresql" && mount --bind "$0/etc" /etc
for place in /var/lib /var/log /run /usr/local/bin; do mount -t tmpfs -o mode=755 lapse-test $place; done
install -d -o postgres -g postgres /etc/postgresql /run/postgresql /var/log/postgresql /var/lib/postgresql
exec "$@"
"""


@contextlib.contextmanager
def private_machine():
    """New namespaces, in which the tests run as PID 1."""
    unshare = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if shutil.which("pg_createcluster") is None or not VERSIONS:
        raise unittest.SkipTest("PostgreSQL is not installed: install postgresql")
    if os.geteuid() != 0 or subprocess.run([*unshare, "true"], stderr=subprocess.DEVNULL).returncode != 0:
        raise unittest.SkipTest("creating the private namespaces requires root (CAP_SYS_ADMIN)")
    with tempfile.TemporaryDirectory(prefix="lapse-tutorial-") as directory:
        yield [*unshare, "bash", "-c", PRIVATE, directory]


pytestmark = [pytest.mark.isolated(by=private_machine), pytest.mark.no_sanitizer]

TUTORIAL, SECTION, PAGE = "docs/guides/tutorial-postgresql.md", "## Protect the database", "docs/guides/databases.md"
# Substitutions for the tutorial's commands. The test has no packages and no systemd, and uses the cluster of
# scripts/dev-cluster.
HERE = {
    "apt-get install --yes ./lapse-proxy_*.deb postgresql": "useradd --system lapse-proxy",
    "example.org": "dev.lapse",
    "systemctl enable --now lapse-proxy": "runuser -u lapse-proxy -- lapse proxy --config /etc/lapse/proxy.conf",
}


class TutorialTest(unittest.TestCase):
    def setUp(self):
        version = max(VERSIONS)
        run("pg_createcluster", version, "main", "--", "--no-sync", "--auth-local=peer")
        with open(f"/etc/postgresql/{version}/main/postgresql.conf", "a") as file:
            file.write("fsync = off\n")
        run("pg_ctlcluster", "--skip-systemctl-redirect", version, "main", "start")
        self.reader = reader = Reader(self, PAGE, port=7400)
        first = "".join(documents.blocks(TUTORIAL, "bash", SECTION))
        for there, here in HERE.items():
            self.assertIn(there, first)
            first = first.replace(there, here)
        reader.commands = [*documents.commands(first), *reader.commands]
        (reader.work / "pki").symlink_to(reader.dir / "cluster" / "pki")
        for name in "lapse", "lapse-proxy":
            # Copy the programs to a directory where the user lapse-proxy can execute them.
            shutil.copy(BUILD / "client" / name, "/usr/local/bin")
        for name in ("operator", "dev1"):
            reader.shell(
                name,
                f"lapse profile add {name} --endpoints localhost:7400 --ca pki/ca.pem --cert pki/{name}.pem --key "
                f"pki/{name}.key",
            )
        reader.shell("operator", "lapse cluster roles set user:operator operator approver")

    def sessions(self):
        """Returns the server's backend processes that belong to users."""
        return run(
            "runuser",
            "-u",
            "postgres",
            "--",
            "psql",
            "-Atc",
            "SELECT pid FROM pg_stat_activity WHERE usename ~ '^(orders|lapse_session)_'"
            " AND application_name !~ '^lapse proxy: '",
            cwd="/",
        ).stdout.split()

    def typing(self, start, user):
        """Starts an interactive command. Provides its output and a function that types a line."""
        keyboard, hand = os.pipe()
        self.addCleanup(os.close, hand)
        said = self.reader.start_command(start, user, keyboard)
        os.close(keyboard)
        return said, lambda line: os.write(hand, f"{line}\n".encode())

    def test_documented_commands_work(self):
        self.install()
        self.connect_and_revoke()
        self.ask_and_connect()
        self.use_other_clients()
        self.reader.assert_all_commands_ran()

    def install(self):
        reader = self.reader
        reader.run_command("useradd")
        reader.run_command("runuser -u postgres -- psql <<")
        reader.values["HBA"] = reader.shell("operator", reader.take("HBA=") + '; echo "$HBA"').splitlines()[0]
        for command in (
            "cat >>",
            "cat -",
            "cp",
            "runuser -u postgres -- psql -c",
            "lapse pki issue",
            "lapse cluster roles set",
            "install -D",
            "install -m",
            "install -m",
            "install -d",
            "lapse proxy --example",
            '[ "$(runuser',
        ):
            reader.run_command(command)
        for way in ("user=orders_read", "user=orders_read host=localhost", "user=postgres host=localhost"):
            past = run("runuser", "-u", "postgres", "--", "psql", f"dbname=orders {way}", check=False, cwd="/").stderr
            self.assertRegex(past, "Peer authentication failed|pg_hba.conf rejects", way)
        choice = f"\nsession-roles = {'yes' if max(VERSIONS) >= 16 else 'no'}\n"
        self.assertIn(choice, pathlib.Path("/etc/lapse/proxy.conf").read_text())
        self.assertIn("the servers are ready", reader.run_command("runuser -u lapse-proxy -- lapse proxy --check"))
        run("install", "-d", "-o", "lapse-proxy", "/var/lib/lapse-proxy")  # The unit's StateDirectory.
        log = reader.start_command("runuser -u lapse-proxy -- lapse proxy")
        eventually("the proxy is ready", lambda: " deciding " in log() and "ready to terminate sessions" in log())
        self.assertTrue(os.listdir("/var/lib/lapse-proxy"))

    def connect_and_revoke(self):
        reader = self.reader
        reader.values["GRANT"] = reader.shell("dev1", reader.take("GRANT=") + "; echo $GRANT").split()[-1]
        reader.run_command("lapse approve")
        connect, question = re.search(
            r"\$ (.*)\n.*?=> (.*)", shown := documents.block(TUTORIAL, "=> SELECT", heading=SECTION)
        ).groups()
        reader.commands.insert(0, connect)
        said, type_line = self.typing("lapse connect", "dev1")
        type_line(question)
        eventually("psql prints the result", lambda: "4711 | new" in said())
        self.assertIn("4711 | new", shown)
        self.assertEqual(len(self.sessions()), 1)
        reader.run_command("lapse revoke")
        self.assertEqual(self.sessions(), [])
        why = documents.block(TUTORIAL, "lapse: access to db", heading=SECTION).strip()
        eventually("psql prints the reason", lambda: why in said())

    def ask_and_connect(self):
        listing = self.reader.take("lapse connect")
        eventually(
            "the database is listed", lambda: re.search(r"db/prod/orders +read", self.reader.shell("dev1", listing))
        )
        said, type_line = self.typing("lapse connect", "dev1")
        grant = eventually(
            "the command prints the pending request", lambda: re.search(r"lapse approve (\w{26})", said())
        )[1]
        self.reader.shell("oncall", f"lapse approve {grant}")
        type_line("SELECT current_user;")
        eventually("psql works", lambda: "orders_read" in said())
        type_line("\\q")
        eventually("the grant ends with psql", lambda: self.reader.state(grant) == "COMPLETED")

    def use_other_clients(self):
        reader = self.reader
        grant = reader.values["GRANT"] = reader.grant("dev1", "db/prod/orders", action="read")
        said, type_line = self.typing("psql", "dev1")
        type_line("SELECT current_user;")
        eventually("psql works", lambda: "orders_read" in said())
        reader.run_command("openssl", "dev1")
        self.assertTrue((reader.work / "dev1.pk8").exists())
        bound = reader.values["GRANT"] = reader.grant(
            "dev1", "db/prod/orders", "--bind-network 127.0.0.1/32 --bind-network ::1/128", action="read"
        )
        by_token, type_token = self.typing("PGPASSWORD=", "dev1")
        type_token("SELECT current_user;")
        eventually("psql works with a token", lambda: "orders_read" in by_token())
        reader.shell("oncall", f"lapse revoke {bound} --reason 'the token is no longer needed'")
        reader.values["GRANT"] = grant

        listens = reader.start_command("lapse connect", "dev1")
        password = eventually("the command prints a password", lambda: re.search(r"password +(\w+)", listens()))[1]
        other = run(
            "psql",
            "-Atc",
            "SELECT current_user",
            "host=localhost port=5433 dbname=db/prod/orders user=read",
            env={**os.environ, "PGPASSWORD": password},
        )
        self.assertEqual(other.stdout, "orders_read\n")

        reader.shell("oncall", f"lapse revoke {grant} --reason 'found it'")
        self.assertEqual(self.sessions(), [])
        type_line("SELECT 1;")
        why = documents.block(PAGE, "FATAL:  your access has ended").split(" (grant ")[0]
        eventually("psql prints the reason", lambda: f"{why} (grant {grant})" in said())
        self.assertIn("SELECT current_user", reader.run_command("grep"))
        self.assertRegex(reader.run_command("lapse evidence", "auditor"), r"statements=\d+ sha256=")
        reader.run_command("lapse audit keys", "auditor")
        reader.run_command("lapse audit export", "auditor")
        self.assertIn("verified as unmodified", reader.run_command("lapse audit verify", "auditor"))
