"""Runs a real PostgreSQL server for a test. It has a private directory, a free loopback port, and a socket in that
directory.

    with Postgres() as server:
        server.sql("CREATE ROLE orders_read")
        done = server.psql("dev1", "SELECT 1")          # the finished process
        with server.session("dev1") as session:         # a persistent psql, controlled through pipes
            ...

When the test runs as root, the server runs as an unprivileged user, because PostgreSQL refuses to run as root. The
server never syncs to disk, so it starts in about a second."""

import contextlib
import os
import pathlib
import pwd
import re
import shutil
import signal
import subprocess
import sys
import tempfile

from tests.support import harness

SUPERUSER = "postgres"
# By default the server trusts every client. A test that depends on authentication passes its own `hba`.
TRUST = "local all all trust\nhost all all 127.0.0.1/32 trust\n"
SETTINGS = {
    "fsync": "off",
    "synchronous_commit": "off",
    "full_page_writes": "off",
    "shared_buffers": "16MB",
    "max_connections": 200,
    "autovacuum": "off",
    "log_min_duration_statement": -1,
    "log_connections": "on",
}


def major_version():
    return int(re.search(r"\d+", harness.run(harness.postgres_programs() / "postgres", "--version").stdout)[0])


def unprivileged(name="nobody"):
    """Returns the arguments of `harness.as_user` that select the user who runs the servers."""
    if os.getuid() != 0:
        return {}
    user = pwd.getpwnam(name)
    return {"user": user.pw_uid, "group": user.pw_gid}


def private_directory(prefix, user):
    """Creates a directory that belongs to `user`, which is a result of `unprivileged`."""
    directory = pathlib.Path(tempfile.mkdtemp(prefix=prefix))
    if user:
        os.chown(directory, user["user"], user["group"])
    return directory


def copy_fresh(name, user, make, where):
    """Copies a new server's data to `where`. `make(directory)` creates the data once for all tests."""

    def make_as_user(made):
        directory = private_directory(name, user)
        try:
            make(directory / "data")
            harness.run("cp", "-a", directory / "data", made)
        finally:
            shutil.rmtree(directory)

    harness.run("cp", "-a", harness.cached_directory(f"{name}-{user.get('user', 'own')}", make_as_user) / "data", where)


class Session:
    """A persistent psql session, which runs statements on demand and returns their output."""

    def __init__(self, server, user, database="postgres"):
        self.open("psql", "-XAtq", server.conninfo(user, database))

    def open(self, *command, **how):
        self.process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            bufsize=1,
            **how,
        )
        # The command that starts psql may have printed other lines first.
        self.pid = int(self.ask("SELECT pg_backend_pid()").splitlines()[-1])

    def send(self, sql):
        """Sends the SQL without waiting for its result."""
        self.process.stdin.write(f"{sql};\n")

    def ask(self, sql):
        """Returns the output of a statement. Raises AssertionError if the connection is closed."""
        self.send(sql)
        self.process.stdin.write("\\echo =done=\n")
        lines = []
        for line in self.process.stdout:
            if line.strip() == "=done=":
                return "\n".join(lines)
            lines.append(line.strip())
        raise AssertionError(f"the session has ended: {lines}")

    def wait_ended(self):
        """Waits until the server has terminated the session, and returns psql's last output."""

        def has_ended():
            try:
                self.send("SELECT 1")  # An idle psql does not notice a closed connection.
            except OSError:
                pass
            return self.process.poll() is not None

        harness.eventually(f"session {self.pid} ends", has_ended)
        return self.process.stdout.read()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        self.process.stdout.close()
        with contextlib.suppress(OSError):  # psql may have exited without reading its remaining input.
            self.process.stdin.close()


class Postgres:
    """`settings` are added to SETTINGS in postgresql.conf. `hba` is the content of pg_hba.conf."""

    def __init__(self, settings=None, hba=TRUST):
        self.programs = harness.postgres_programs()
        assert self.programs is not None, "PostgreSQL is not installed: install postgresql"
        self.dir = private_directory("lapse-postgres-", unprivileged())
        self.data, self.log_path = self.dir / "data", self.dir / "log"
        self.port = harness.free_ports(1)[0]
        self.process = None
        try:
            self._make_data()
            self.configure(
                {
                    **SETTINGS,
                    "port": self.port,
                    "listen_addresses": "127.0.0.1",
                    "unix_socket_directories": self.dir,
                    **(settings or {}),
                }
            )
            self.set_hba(hba)
        except BaseException:
            shutil.rmtree(self.dir, ignore_errors=True)
            raise

    def _make_data(self):
        copy_fresh(
            f"postgres-{major_version()}",
            unprivileged(),
            lambda directory: self._run(
                "initdb",
                "--no-sync",
                "--auth=trust",
                "--encoding=UTF8",
                "--locale=C",
                "--username",
                SUPERUSER,
                "--pgdata",
                directory,
            ),
            self.data,
        )

    def _run(self, program, *args):
        return harness.run(*harness.as_user(**unprivileged()), self.programs / program, *args, cwd=self.dir)

    # --- server -------------------------------------------------------------------------------------------------------

    def configure(self, settings):
        with open(self.data / "postgresql.conf", "a") as file:
            file.writelines(f"{name} = '{value}'\n" for name, value in settings.items())

    def share_port(self, other):
        """Gives the stopped server the port number of `other`. It then listens only on its socket."""
        self.port = other.port
        self.configure({"port": self.port, "listen_addresses": ""})
        return self

    def set_hba(self, text):
        (self.data / "pg_hba.conf").write_text(text)

    def enable_tls(self, pki):
        """Gives the running server a certificate for localhost from `pki`, whose CA also verifies clients."""
        if not (pki.dir / "postgres.pem").exists():
            pki.issue("postgres", "workload/postgres", ["localhost"])
        for name, mode in ("postgres.pem", 0o644), ("postgres.key", 0o600), ("ca.pem", 0o644):
            copy = shutil.copy(pki.dir / name, self.data)
            os.chmod(copy, mode)
            if unprivileged():
                os.chown(copy, unprivileged()["user"], unprivileged()["group"])
        self.configure(
            {"ssl": "on", "ssl_cert_file": "postgres.pem", "ssl_key_file": "postgres.key", "ssl_ca_file": "ca.pem"}
        )
        self.reload()

    def reload(self):
        self.process.send_signal(signal.SIGHUP)

    def start(self):
        assert self.process is None
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                [*harness.as_user(**unprivileged()), self.programs / "postgres", "-D", self.data],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.dir,
            )
        harness.eventually("PostgreSQL responds", self._responds)
        return self

    def _responds(self):
        assert self.process.poll() is None, f"PostgreSQL exited {self.process.returncode}:\n{self.log()}"
        return self.psql(SUPERUSER, "SELECT 1").returncode == 0

    def stop(self, sig=signal.SIGINT):
        """Stops the server. SIGINT requests a fast shutdown, and SIGQUIT simulates a crash."""
        if self.process is not None:
            self.process.send_signal(sig)
            self.process.wait(harness.WAIT_TIMEOUT_S)
            self.process = None

    def log(self):
        return self.log_path.read_text() if self.log_path.exists() else ""

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise

    def __exit__(self, kind, value, trace):
        if kind is not None:
            print(f"--- PostgreSQL, end of its log\n{self.log()[-3000:]}", file=sys.stderr)
        self.stop()
        shutil.rmtree(self.dir, ignore_errors=True)

    # --- clients ------------------------------------------------------------------------------------------------------

    @property
    def socket(self):
        return self.dir / f".s.PGSQL.{self.port}"

    def conninfo(self, user=SUPERUSER, database="postgres", host=None):
        """Returns a connection string, which uses the socket unless a host is given."""
        return f"host={host or self.dir} port={self.port} user={user} dbname={database}"

    def psql(self, user, sql, database="postgres"):
        """Runs psql and returns the finished process, with `returncode`, `stdout` (values only) and `stderr`."""
        return harness.run("psql", "-XAtqv", "ON_ERROR_STOP=1", self.conninfo(user, database), "-c", sql, check=False)

    def sql(self, text, database="postgres"):
        """Runs the SQL as the superuser and returns its output. The SQL must succeed."""
        done = self.psql(SUPERUSER, text, database)
        assert done.returncode == 0, f"{text}: {done.stderr}"
        return done.stdout.strip()

    def session(self, user, database="postgres"):
        return Session(self, user, database)

    def started_at(self):
        """Returns a value that changes when the server or all its backends are restarted."""
        return self.sql("SELECT pg_postmaster_start_time()")

    def backends(self, user):
        """Returns the backend PIDs of this user's connections, as the server lists them. It omits the short connections
        that a proxy opens as the user for its own queries, because they can occur at any time."""
        own = "application_name ~ '^lapse proxy: (scan|readiness|rollback|settings|unused roles)$'"
        pids = self.sql(f"SELECT pid FROM pg_stat_activity WHERE usename = '{user}' AND NOT {own}")
        return [int(pid) for pid in pids.split()]


class Standby(Postgres):
    """A read-only standby of `primary`, whose pg_hba.conf must have a "replication" line. `promote` turns the standby
    into a primary."""

    def __init__(self, primary, **more):
        self.primary = primary
        super().__init__(**more)

    def _make_data(self):
        # Otherwise a checkpoint, such as that of a later base backup, removes WAL that this standby still needs.
        self.primary.configure({"wal_keep_size": "256MB"})
        self.primary.reload()
        self._run(
            "pg_basebackup",
            "--no-sync",
            "--checkpoint=fast",
            "--write-recovery-conf",
            "--dbname",
            self.primary.conninfo(host="127.0.0.1"),
            "--pgdata",
            self.data,
        )

    def __enter__(self):
        super().__enter__()
        # The standby accepts queries before it has connected to its primary.
        harness.eventually(
            "the standby is streaming", lambda: self.sql("SELECT status FROM pg_stat_wal_receiver") == "streaming"
        )
        harness.eventually(
            "the primary lists the standby",
            lambda: self.primary.sql("SELECT 1 FROM pg_stat_replication WHERE state = 'streaming'"),
        )
        return self

    def promote(self):
        self.sql("SELECT pg_promote()")
