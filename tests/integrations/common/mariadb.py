"""Runs a real MariaDB server for a test, in a private directory. By default it listens only on a socket in that
directory."""

import os
import shutil
import signal
import subprocess
import sys

from tests.support import harness
from tests.integrations.common.postgres import copy_fresh, private_directory, unprivileged

SETTINGS = [
    "--skip-networking",
    "--innodb-buffer-pool-size=16M",
    "--innodb-log-file-size=4M",
    "--innodb-flush-log-at-trx-commit=0",
    "--skip-log-bin",
]


def is_installed():
    return all(
        shutil.which(program, path=os.environ["PATH"] + ":/usr/sbin")
        for program in ("mariadbd", "mariadb-install-db", "mariadb")
    )


class Mariadb:
    """`user` is the account that runs the server when the test runs as root. `settings` are added to SETTINGS."""

    def __init__(self, user="nobody", settings=()):
        self.user, self.settings = unprivileged(user), [*SETTINGS, *settings]
        self.dir = private_directory("lapse-mariadb-", self.user)
        self.socket, self.log_path, self.process = self.dir / "socket", self.dir / "log", None
        self.places = [f"--datadir={self.dir / 'data'}", f"--tmpdir={self.dir}"]
        try:
            copy_fresh("mariadb", self.user, self._make_data, self.dir / "data")
        except BaseException:
            shutil.rmtree(self.dir, ignore_errors=True)
            raise

    def _make_data(self, directory):
        harness.run(
            *harness.as_user(**self.user),
            "mariadb-install-db",
            "--no-defaults",
            f"--datadir={directory}",
            f"--tmpdir={self.dir}",
            "--auth-root-authentication-method=normal",
            "--skip-test-db",
            *SETTINGS[1:3],
            cwd=self.dir,
        )

    def __enter__(self):
        try:
            with open(self.log_path, "ab") as log:
                self.process = subprocess.Popen(
                    [
                        *harness.as_user(**self.user),
                        "/usr/sbin/mariadbd",
                        "--no-defaults",
                        *self.places,
                        f"--socket={self.socket}",
                        *self.settings,
                    ],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    cwd=self.dir,
                )
            harness.eventually("MariaDB responds", self._responds)
            return self
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise

    def _responds(self):
        assert self.process.poll() is None, f"MariaDB exited {self.process.returncode}:\n{self.log_path.read_text()}"
        return self.query("root", "SELECT 1").returncode == 0

    def __exit__(self, kind, value, trace):
        if kind is not None and self.log_path.exists():
            print(f"--- MariaDB, end of its log\n{self.log_path.read_text()[-3000:]}", file=sys.stderr)
        if self.process is not None:
            self.process.send_signal(signal.SIGKILL)  # The data is discarded, so no clean shutdown is needed.
            self.process.wait(harness.WAIT_TIMEOUT_S)
        shutil.rmtree(self.dir, ignore_errors=True)

    def client(self, user, sql, *options):
        return [
            "mariadb",
            "--no-defaults",
            f"--socket={self.socket}",
            f"--user={user}",
            "--skip-column-names",
            "--batch",
            *options,
            f"--execute={sql}",
        ]

    def query(self, user, sql, *options):
        """Runs the SQL as this user, and returns the finished process."""
        return harness.run(*self.client(user, sql, *options), check=False)

    def sql(self, text):
        """Runs the SQL as root and returns its output. The SQL must succeed."""
        done = self.query("root", text)
        assert done.returncode == 0, f"{text}: {done.stderr}"
        return done.stdout.strip()
