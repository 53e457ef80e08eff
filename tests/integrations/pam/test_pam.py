"""Tests pam_lapse.so in Debian's pamtester, sudo and sshd, with a real agent and a real cluster.

The test runs in its own mount namespace with a private /etc/pam.d and /etc/sudoers, so it cannot change the machine's
configuration even if it crashes. This requires root."""

import contextlib
import functools
import json
import os
import pathlib
import pwd
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest

import grpc
import pytest

from tests.support import documents, harness
from tests.support.harness import BUILD, LAPSE, Cluster, as_user, eventually, free_ports, read_threads
from tests.integrations.common.mariadb import Mariadb, is_installed
from tests.integrations.probe.prober import FAULT, RIGHT, Prober
from tests.support.proxies import Process
from tests.support.steady import steady_requests


@contextlib.contextmanager
def private_mounts():
    """A mount namespace with a private /etc/pam.d and /etc/sudoers."""
    for program in ("pamtester", "sudo", "/usr/sbin/sshd", "unshare", "setpriv", "tmux"):
        if shutil.which(program) is None:
            raise unittest.SkipTest(f"{program} is not installed")
    if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "true"], stderr=subprocess.DEVNULL).returncode != 0:
        raise unittest.SkipTest("private mounts of /etc/pam.d and /etc/sudoers require root (CAP_SYS_ADMIN)")
    script = (
        "mount -t tmpfs -o mode=755 lapse-test /etc/pam.d && install -m 440 /dev/null /etc/pam.d/sudoers && "
        'touch -a /etc/sudoers && mount --bind /etc/pam.d/sudoers /etc/sudoers && mkdir -p /run/sshd && exec "$@"'
    )
    yield ["unshare", "--mount", "--propagation", "private", "sh", "-c", script, "sh"]


pytestmark = [pytest.mark.isolated(by=private_mounts), pytest.mark.slow]

MODULE = BUILD / "client/integrations/pam/pam_lapse.so"
RECEIVED_WAIT, ENFORCED_WAIT = 1, 2
ENFORCED, FAILED, LEASE_EXPIRED = 1, 2, 3
TOOL, TOOL_RUNS_ON = "lapse-test-tool", "lapse-test-runs-on"
USER = "nobody"  # The user that invokes sudo. It exists on every system.
BYSTANDER = "lp"  # A second user of sudo, whom the revocations of other users must not affect.

# A command prefix that denies the agent write access to cgroups, as in most containers.
WITHOUT_CGROUPS = (
    "unshare",
    "--mount",
    "--propagation",
    "private",
    "sh",
    "-c",
    "for tree in /sys/fs/cgroup /sys/fs/cgroup/unified; do ! mountpoint -q $tree || mount -o remount,bind,ro $tree; "
    'done; exec "$@"',
    "sh",
)

# A program that forks repeatedly after it is signalled, with each parent exiting at once. It appends to a file for as
# long as it runs.
HOPPER = """
import os, signal, sys, time
told = []
for sig in signal.SIGHUP, signal.SIGTERM:
    signal.signal(sig, lambda *_: told.append(1))
os.setsid()
out = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND)
os.write(out, b".")
while not told:
    time.sleep(0.01)
until = time.monotonic() + 10
while time.monotonic() < until:
    if os.fork():
        os._exit(0)
    os.write(out, b".")
"""

# A shell with several kinds of children: ordinary, in another session, and orphaned with signals ignored. Each process
# writes its pid.
SESSION = """
echo $$ >>{pids}
sh -c 'echo $$ >>{pids}; exec sleep 1000' &
setsid sh -c 'echo $$ >>{pids}; exec sleep 1000' &
(setsid sh -c 'trap "" HUP TERM; echo $$ >>{pids}; while :; do sleep 1; done' &)
wait
"""


def is_alive(pid):
    """Returns whether the process exists and is not a zombie."""
    try:
        stat = pathlib.Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False
    return stat.rpartition(")")[2].split()[0] not in "ZX"


class HostAgent(Process):
    """An agent that serves only pam_lapse, on its local socket."""

    def __init__(self, cluster):
        super().__init__("agent", cluster.dir, ready_port=free_ports(1)[0])
        self.cluster, self.dir = cluster, cluster.dir
        self.socket, self.state = self.dir / "local.sock", self.dir / "sessions"
        self.write_config()

    def write_config(self, lease_ms=10000, more=""):
        certificate, key, ca = self.cluster.pki.files("proxy1")
        (self.dir / "agent.conf").write_text(
            f"""
[cluster]
endpoints = {",".join(node.endpoint for node in self.cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = host1
scope = host/*
lease-ms = {lease_ms}
termination = sessions
[metrics]
listen = 127.0.0.1:{self.ready_port}
[local]
listen = unix:{self.socket}
state = {self.state}
{more}
"""
        )

    def start(self, *prefix):
        self.args = [*prefix, LAPSE, "agent", "--config", self.dir / "agent.conf"]
        return super().start()

    def stop(self, sig=signal.SIGTERM):
        code = super().stop(sig)
        assert sig != signal.SIGTERM or not code, f"the agent exited {code}:\n{self.log()[-4000:]}"

    def request(self, text):
        """Sends one datagram to the agent and returns the response."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as s:
            s.settimeout(60)
            s.connect(str(self.socket))
            s.send(text if isinstance(text, bytes) else json.dumps(text).encode())
            return json.loads(s.recv(65536))


class Session:
    """A program that runs in a PAM session, with its child processes."""

    def __init__(self, test, name, *args, **kwargs):
        self.test = test
        self.pids_path = test.cluster.dir / f"pids-{name}"
        self.pids_path.write_text("")
        self.pids_path.chmod(0o666)
        script = SESSION.format(pids=self.pids_path)
        self.process = subprocess.Popen(
            [*args, script],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            **kwargs,
        )
        test.addCleanup(self.clean)
        eventually("the session runs", self.runs)

    def runs(self):
        assert self.process.poll() is None, self.process.communicate()[0]
        return len(self.pids()) == 4

    def pids(self):
        return [int(line) for line in self.pids_path.read_text().split()]

    def alive(self):
        return [pid for pid in self.pids() if is_alive(pid)]

    def clean(self):
        for pid in self.alive():
            os.kill(pid, signal.SIGKILL)
        self.process.stdout.close()
        self.process.wait(harness.WAIT_TIMEOUT_S)


def with_bystander(test):
    """Runs a test that does not restart the agent within PamTest.bystander."""

    @functools.wraps(test)
    def run(self):
        with self.bystander():
            test(self)

    return run


class PamTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster().__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        cls.cluster.dir.chmod(0o755)
        cls.agent = HostAgent(cls.cluster)
        cls.addClassCleanup(cls.agent.stop)
        cls.addClassCleanup(lambda: os.environ.get("LAPSE_LOGS") and print(cls.agent.log(), file=sys.stderr))
        cls.write_services()
        cls.agent.start()

    @classmethod
    def write_services(cls):
        def line(kind, user, resource, action, more=""):
            return (
                f"{kind} required {MODULE} socket={cls.agent.socket} subject=user:{user} resource={resource} "
                f"action={action} {more}\n"
            )

        def service(name, user, resource, action, more="", head=""):
            lines = [line(kind, user, resource, action, more) for kind in ("account", "session")]
            pathlib.Path("/etc/pam.d", name).write_text(head + "auth required pam_permit.so\n" + "".join(lines))

        service(TOOL, "%u", "host/%h", "login")
        service("lapse-test-domain", "%u@partner.example", "host/%h", "login")
        service(TOOL_RUNS_ON, "%i", "host/runs-on", "sudo", "terminate_sessions=no")
        service("lapse-test-sudo", "%i", "host/web1", "sudo")
        service("lapse-test-counted", "%i", "host/counted", "sudo")
        service("lapse-test-bystander", "%i", "host/web1", "sudo")
        service("lapse-test-wrong", "%u", "host/%h", "login", "end_session=yes")
        service("sshd", "%u", "host/ssh", "ssh")
        pathlib.Path("/etc/pam.d/lapse-test-account").write_text(
            "auth required pam_permit.so\n"
            + line("account", "%i", "host/account", "sudo")
            + "session required pam_permit.so\n"
        )
        pathlib.Path("/etc/pam.d/lapse-test-token").write_text(line("auth", "%u", "host/%h", "login"))
        # Each PAM service has its own sudo user.
        pathlib.Path("/etc/sudoers").write_text(
            f"""
bin ALL=(ALL:ALL) NOPASSWD: ALL
{USER} ALL=(ALL:ALL) NOPASSWD: ALL
daemon ALL=(ALL:ALL) NOPASSWD: ALL
games ALL=(ALL:ALL) NOPASSWD: ALL
sys ALL=(ALL:ALL) NOPASSWD: ALL
{BYSTANDER} ALL=(ALL:ALL) NOPASSWD: ALL
Defaults:{BYSTANDER} pam_service=lapse-test-bystander
Defaults:{USER} pam_service=lapse-test-sudo
Defaults:daemon pam_service=lapse-test-counted
Defaults:games pam_service={TOOL_RUNS_ON}
Defaults:sys pam_service=lapse-test-account
"""
        )

    # --- Grants -------------------------------------------------------------------------------------------------------

    def grant(self, user, resource, action, duration_ms=600_000, **fields):
        """Creates an active grant and waits until the agent has received it."""
        asked = self.cluster.grants(
            "dev1",
            "Request",
            subject=f"user:{user}",
            resource=resource,
            actions=[action],
            justification="look at the disk",
            duration_ms=duration_ms,
            **fields,
        )
        grant = self.cluster.grants("oncall", "Approve", grant_id=asked.grant.id, comment="go ahead").grant
        self.agent.request(
            {"op": "check", "subject": "user:x", "resource": resource, "action": action, "revision": grant.revision}
        )
        self.addCleanup(self.revoke_quietly, grant)
        return grant

    def revoke_quietly(self, grant):
        try:
            self.cluster.grants("operator", "Revoke", grant_id=grant.id, reason="the test is over", wait=RECEIVED_WAIT)
        except grpc.RpcError:
            pass  # The grant has already ended.

    def revoke(self, grant, **fields):
        return self.cluster.grants(
            "oncall", "Revoke", grant_id=grant.id, reason="no longer needed", wait=ENFORCED_WAIT, **fields
        ).barrier

    def exposures(self, grant):
        return [
            each for each in self.cluster.exposures("host1") if grant.id in [listed.grant_id for listed in each.grants]
        ]

    def wait_resolved(self, grant):
        self.cluster.wait_replaced("host1")
        eventually("the agent resolves the grant's exposures", lambda: not self.exposures(grant))

    def receipts(self, grant):
        response = self.cluster.call("operator", "Enforcement", "GetBarrier", grant_id=grant.id)
        return {(receipt.point, receipt.level): receipt.reason for receipt in response.receipts}

    # --- Programs -----------------------------------------------------------------------------------------------------

    def pamtester(self, service, user, *operations):
        done = subprocess.run(
            ["pamtester", service, user, *operations],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=harness.WAIT_TIMEOUT_S,
        )
        return done.returncode, done.stdout

    def sudo(self, *command, user=USER):
        done = subprocess.run(
            [*as_user(user, "nogroup"), "sudo", "-n", *command],
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=harness.WAIT_TIMEOUT_S,
        )
        return done.returncode, done.stdout

    def sudo_session(self, name, user=USER, target="root"):
        return Session(self, name, *as_user(user, "nogroup"), "sudo", "-n", "-u", target, "sh", "-c", cwd="/")

    @contextlib.contextmanager
    def bystander(self):
        """A second user has a session and steady logins on the same resource, and is revoked after the block."""
        grant = self.grant(BYSTANDER, "host/web1", "sudo")
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        with subprocess.Popen([*as_user(BYSTANDER, "nogroup"), "sudo", "-n", "cat"], cwd="/", **pipes) as session:

            def work():
                session.stdin.write(b".")
                self.assertEqual(session.stdout.read(1), b".")
                self.assertEqual(self.sudo("id", "-u", user=BYSTANDER), (0, "0\n"))

            with steady_requests(work, pause_s=0.2):
                yield
            done = self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "no longer needed")
            self.assertIn("Supervised: the processes of each ssh or sudo session", done.stdout)
            self.assertFalse(is_alive(session.pid))

    @contextlib.contextmanager
    def agent_of(self, *prefix):
        self.agent.stop()
        self.agent.start(*prefix)
        try:
            yield
        finally:
            self.agent.stop()
            self.agent.start()

    # --- Admission ----------------------------------------------------------------------------------------------------

    def test_without_a_grant_access_is_denied_with_a_reason(self):
        host = socket.gethostname().lower()
        code, output = self.pamtester(TOOL, "dev1", "acct_mgmt")
        self.assertNotEqual(code, 0)
        self.assertIn(f"no active grant for login on host/{host}", output)
        self.assertIn("lapse request", output)
        code, output = self.pamtester(TOOL, "dev1", "open_session")
        self.assertNotEqual(code, 0, "a session was opened without a grant")
        code, output = self.sudo("id", "-u")
        self.assertEqual((code != 0, "no active grant for sudo on host/web1" in output), (True, True), output)

    def test_with_a_grant_only_its_subject_is_admitted(self):
        self.grant("dev1", f"host/{socket.gethostname().lower()}", "login")
        self.assertEqual(self.pamtester(TOOL, "dev1", "acct_mgmt", "open_session", "close_session")[0], 0)
        for user in ("dev2", "dev1/x", "../dev1", "dev1 ", "*", "host:dev1"):
            self.assertNotEqual(self.pamtester(TOOL, user, "acct_mgmt")[0], 0, user)

    def test_a_login_is_one_use_of_its_grant(self):
        grant = self.grant("dev1", f"host/{socket.gethostname().lower()}", "login")
        self.assertEqual(self.pamtester(TOOL, "dev1", "acct_mgmt", "open_session", "close_session")[0], 0)
        self.agent.stop()
        self.agent.start()
        self.assertEqual(self.cluster.grants("auditor", "Get", grant_id=grant.id).grant.times_used, 1)

    def logged(self, *command):
        """Runs the command with a private /dev/log, and returns its exit code, its output and its syslog messages."""
        directory = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.dir))
        (directory / "dev").mkdir()
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as log:
            log.bind(str(directory / "log"))
            script = (
                'mount --rbind /dev "$0/dev" && mount -t tmpfs -o mode=755 lapse-test /dev && ln -s "$0"/dev/* /dev/ '
                '&& ln -sf "$0/log" /dev/log && '
                'exec "$@"'
            )
            done = subprocess.run(
                ["unshare", "--mount", "--propagation", "private", "sh", "-c", script, str(directory), *command],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                timeout=harness.WAIT_TIMEOUT_S,
            )
            log.setblocking(False)
            lines = []
            with contextlib.suppress(BlockingIOError):
                while True:
                    lines.append(log.recv(8192).decode())
        return done.returncode, done.stdout, "\n".join(lines)

    def test_people_from_a_directory_service_are_admitted_under_their_directory_names(self):
        host = f"host/{socket.gethostname().lower()}"
        for user in ("dev7@corp.example", "o'dev", "dév"):
            self.assertNotEqual(self.pamtester(TOOL, user, "acct_mgmt")[0], 0, user)
            self.grant(user, host, "login")
            self.assertEqual(self.pamtester(TOOL, user, "acct_mgmt", "open_session", "close_session")[0], 0, user)
        # A name in a local domain refers to the cluster's user of that name.
        self.grant("dev7", host, "login")
        self.assertEqual(self.pamtester(TOOL, f"dev7@{harness.DOMAIN}", "acct_mgmt")[0], 0)

    def test_with_a_denied_name_that_has_an_apostrophe_the_suggested_command_works(self):
        output = self.pamtester(TOOL, "o'ther", "acct_mgmt")[1]
        command = next(line for line in output.splitlines() if "lapse request" in line).partition("Request one: ")[2]
        done = harness.run("bash", "-c", f"{command} --output id", env=self.cluster.environment("dev1"))
        self.assertEqual(self.cluster.grants("dev1", "Get", grant_id=done.stdout.strip()).grant.subject, "user:o'ther")

    def test_a_name_that_is_invalid_is_refused_with_advice(self):
        code, output, log = self.logged("pamtester", TOOL, "CORP\\dev7", "acct_mgmt")
        self.assertNotEqual(code, 0)
        self.assertIn("NAME@DOMAIN", output)
        self.assertIn("user=CORP\\dev7", log)
        self.assertIn("winbind use default domain = yes", log)
        code, output, log = self.logged("pamtester", "lapse-test-domain", "dev7@corp.example", "acct_mgmt")
        self.assertNotEqual(code, 0)
        self.assertIn("subject=user:%u", log)

    def test_the_lines_of_the_manual_page_admit_a_user_with_the_documented_grant(self):
        page = "docs/man/pam_lapse.8"
        for action, who, pam_user in (("sudo", ["-I", "ruser=dev1"], "root"), ("ssh", [], "dev1")):
            lines = documents.block(page, f"action={action}", "session required")
            pathlib.Path("/etc/pam.d/lapse-test-page").write_text(
                lines.replace("pam_lapse.so", f"{MODULE} socket={self.agent.socket}")
            )
            # Use the host name from the manual page.
            try_login = lambda: harness.run(
                "unshare",
                "--uts",
                "sh",
                "-c",
                'hostname web1 && exec "$@"',
                "sh",
                "pamtester",
                *who,
                "lapse-test-page",
                pam_user,
                "acct_mgmt",
                "open_session",
                "close_session",
                check=False,
            ).returncode
            self.assertNotEqual(try_login(), 0, action)
            command = documents.block(page, "lapse request").replace("--action sudo", f"--action {action}")
            grant = harness.run(
                "bash", "-c", f"{command.strip()} --output id", env=self.cluster.environment("dev1")
            ).stdout.strip()
            self.addCleanup(self.revoke_quietly, self.cluster.grants("oncall", "Approve", grant_id=grant).grant)
            eventually(f"the user is admitted for {action}", lambda: try_login() == 0)

    def test_a_grants_token_authenticates_its_subject(self):
        host = f"host/{socket.gethostname().lower()}"
        mine, theirs = self.grant("dev1", host, "login"), self.grant("dev2", host, "login")
        token = {
            grant.id: self.cluster.output(user, "token", grant.id, "--output", "id").strip()
            for user, grant in (("dev1", mine), ("dev2", theirs))
        }
        is_admitted = (
            lambda user, password: subprocess.run(
                ["pamtester", "lapse-test-token", user, "authenticate"],
                input=password + "\n",
                text=True,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                timeout=harness.WAIT_TIMEOUT_S,
            ).returncode
            == 0
        )
        eventually("dev1 is admitted", lambda: is_admitted("dev1", token[mine.id]))
        for user, password in (
            ("dev1", token[theirs.id]),
            ("dev2", token[mine.id]),
            ("dev1", token[mine.id][:-1]),
            ("dev1", "secret"),
            ("dev1", ""),
        ):
            self.assertFalse(is_admitted(user, password), (user, password))
        self.revoke(mine)
        self.assertFalse(is_admitted("dev1", token[mine.id]))

    @unittest.skipUnless(
        is_installed() and pathlib.Path("/usr/lib/mysql/plugin/auth_pam.so").exists(),
        "MariaDB is not installed: install mariadb-server",
    )
    def test_mariadb_takes_a_grants_token_for_a_password(self):
        """Uses the configuration from the manual page."""
        lines = documents.block("docs/man/pam_lapse.8", "auth required", "db/prod/orders")
        pathlib.Path("/etc/pam.d/mariadb").write_text(
            lines.replace("pam_lapse.so", f"{MODULE} socket={self.agent.socket}").replace("db/prod", "host")
        )
        server = self.enterContext(Mariadb("mysql", ["--plugin-load-add=auth_pam"]))
        server.sql("CREATE USER dev1 IDENTIFIED VIA pam USING 'mariadb'")
        grant = self.grant("dev1", "host/orders", "connect")
        token = self.cluster.output("dev1", "token", grant.id).strip()
        enter = lambda password: server.query("dev1", "SELECT CURRENT_USER()", f"--password={password}")
        eventually("dev1 is admitted", lambda: enter(token).stdout == "dev1@%\n")
        self.assertIn("Access denied", enter("secret").stderr)
        self.revoke(grant)
        self.assertIn("Access denied", enter(token).stderr)

    def test_a_wrong_module_argument_denies_all_access(self):
        self.grant("dev1", f"host/{socket.gethostname().lower()}", "login")
        self.assertNotEqual(self.pamtester("lapse-test-wrong", "dev1", "acct_mgmt")[0], 0)
        self.assertNotEqual(self.pamtester("lapse-test-wrong", "dev1", "open_session")[0], 0)

    def test_the_grant_of_the_invoking_user_decides_sudo(self):
        self.grant(USER, "host/web1", "sudo")
        self.assertEqual(self.sudo("id", "-u"), (0, "0\n"))
        self.assertEqual(self.sudo("-u", "daemon", "id", "-un"), (0, "daemon\n"))

    def test_the_tutorials_lines_leave_no_other_way_to_root(self):
        """Uses Debian's PAM files, but accepts every password."""
        services = pathlib.Path("/etc/pam.d")
        before = {path: path.read_text() for path in services.iterdir()}
        self.addCleanup(
            lambda: [path.write_text(before[path]) if path in before else path.unlink() for path in services.iterdir()]
        )
        debians = pathlib.Path(f"/proc/{os.getppid()}/root/etc/pam.d")  # The host's files, outside the private mount.
        for name in (
            "sudo",
            "sudo-i",
            "su",
            "su-l",
            "common-account",
            "common-session",
            "common-session-noninteractive",
            "common-password",
        ):
            shutil.copy(debians / name, services)
        (services / "common-auth").write_text("auth required pam_permit.so\n")
        ways = {
            "sudo": ["sudo", "-n", "id", "-u"],
            "sudo-i": ["sudo", "-n", "-i", "id", "-u"],
            "su": ["su", "-c", "id -u"],
            "su-l": ["su", "-", "-c", "id -u"],
            "polkit-1": ["true"],
        }

        def lead_to_root():
            for name, command in ways.items():
                done = subprocess.run(
                    [*as_user("bin", "nogroup"), *command],
                    cwd="/",
                    stdin=subprocess.DEVNULL,
                    capture_output=True,
                    text=True,
                    timeout=harness.WAIT_TIMEOUT_S,
                )
                if done.stdout.endswith("0\n") or (
                    name == "polkit-1" and self.pamtester(name, "bin", "authenticate", "acct_mgmt")[0] == 0
                ):
                    yield name

        def named():
            """Returns the services in `ways` that `lapse agent --check` reports."""
            done = harness.run(LAPSE, "agent", "--config", self.agent.dir / "agent.conf", "--check", check=False)
            services = {line.partition(":")[0] for line in done.stdout.splitlines()} & set(ways)
            self.assertFalse(services and done.returncode == 0, done.stdout)
            return services

        self.assertLessEqual({"sudo", "sudo-i", "su", "su-l"}, set(lead_to_root()))
        self.assertLessEqual({"sudo", "sudo-i", "su", "su-l"}, named())
        sshd, sudo, *others = documents.commands(
            "\n".join(
                text
                for text in documents.blocks("docs/guides/tutorial-ssh.md", "bash", "## Protect ssh and sudo")
                if "/etc/pam.d/" in text
            )
        )
        ours = lambda command: command.replace("pam_lapse.so", f"{MODULE} socket={self.agent.socket}")
        for command in sshd, sudo:
            harness.run("bash", "-c", ours(command))
        self.assertLessEqual({"su", "su-l"}, named())
        for command in others:
            harness.run("bash", "-c", ours(command))
        self.assertEqual((list(lead_to_root()), named()), ([], set()))

        self.grant("bin", "host/web1", "sudo")
        self.assertLessEqual({"sudo", "sudo-i"}, set(lead_to_root()))
        self.assertEqual(
            harness.run("su", "-c", "id -u", "daemon", "-s", "/bin/sh").stdout,
            f"{pwd.getpwnam('daemon').pw_uid}\n",
            "su must still work for root",
        )

    def test_a_counted_grant_is_spent_once_for_account_and_session(self):
        grant = self.grant("daemon", "host/counted", "sudo", max_uses=3)
        for _ in range(3):
            self.assertEqual(self.sudo("id", "-u", user="daemon"), (0, "0\n"))
        self.assertNotEqual(self.sudo("true", user="daemon")[0], 0)
        exhausted = harness.messages("grant").EXHAUSTED
        eventually(
            "the grant is exhausted",
            lambda: self.cluster.grants("dev1", "Get", grant_id=grant.id).grant.state == exhausted,
        )

    def test_G5_the_last_use_allows_one_ssh_session_which_a_revocation_terminates(self):
        ssh, grant = self.sshd(), self.grant("root", "host/ssh", "ssh", max_uses=1)
        session = Session(self, "last-use", *ssh)
        begin = {"op": "session_begin", "subject": "user:root", "resource": "host/ssh", "action": "ssh"}
        self.assertEqual(self.agent.request(begin | {"grant": grant.id, "end_processes": False})["reason"], "USED_UP")
        self.assertEqual(session.alive(), session.pids())
        self.revoke(grant)
        self.assertEqual(session.alive(), [])

    def test_without_the_agent_all_access_is_denied(self):
        self.grant(USER, "host/web1", "sudo")
        self.agent.stop(signal.SIGKILL)
        try:
            code, output = self.sudo("id", "-u")
            self.assertNotEqual(code, 0)
            self.assertIn("the access check failed", output)
        finally:
            self.agent.start()
        self.assertEqual(self.sudo("id", "-u"), (0, "0\n"))

    def test_an_agent_that_hangs_causes_all_access_to_be_denied(self):
        self.grant(USER, "host/web1", "sudo")
        self.agent.process.send_signal(signal.SIGSTOP)
        pid = self.agent.process.pid
        eventually(
            "all threads of the agent are stopped",
            lambda: {stat.rpartition(")")[2].split()[0] for stat in read_threads(pid, "stat").values()} == {"T"},
        )
        try:
            self.assertNotEqual(self.sudo("id", "-u")[0], 0)
        finally:
            self.agent.process.send_signal(signal.SIGCONT)
        eventually("the agent decides again", self.agent.is_ready)

    # --- Termination --------------------------------------------------------------------------------------------------

    @with_bystander
    def test_an_enforced_revocation_leaves_no_process_of_the_session(self):
        grant = self.grant(USER, "host/web1", "sudo")
        session = self.sudo_session("revoked")
        began = time.monotonic()
        barrier = self.revoke(grant)
        left = session.alive()
        took = time.monotonic() - began
        self.assertEqual(left, [], "the revocation was enforced, but processes of the session are still running")
        self.assertEqual((barrier.enforced, barrier.failed), (barrier.points, 0))
        self.assertEqual(set(self.receipts(grant)), {("host1", ENFORCED)})
        session.process.wait(harness.WAIT_TIMEOUT_S)
        self.assertNotEqual(self.sudo("id", "-u")[0], 0)
        print(f"revoked; a session with a process that ignores signals was gone after {took:.2f} s", flush=True)

    @with_bystander
    def test_a_session_ends_fast_when_its_processes_obey_signals(self):
        grant = self.grant(USER, "host/web1", "sudo")
        ready, writer = os.pipe()
        process = subprocess.Popen(
            [*as_user(USER, "nogroup"), "sudo", "-n", "sh", "-c", "echo; exec sleep 1000"],
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=writer,
        )
        self.addCleanup(process.wait)
        os.close(writer)
        os.read(ready, 1)
        os.close(ready)
        began = time.monotonic()
        self.revoke(grant)
        print(f"revoked; a session of sleep was gone after {(time.monotonic() - began) * 1000:.0f} ms", flush=True)
        self.assertIsNotNone(process.wait(harness.WAIT_TIMEOUT_S))

    def test_one_session_is_terminated_and_another_under_the_same_grant_continues(self):
        self.grant(USER, "host/web1", "sudo")
        stays = self.sudo_session("stays")
        others = self.cluster.session_ids("operator")
        ends = self.sudo_session("ends")

        def new():
            return set(self.cluster.session_ids("operator")) - set(others)

        self.cluster.lapse(
            "operator",
            "sessions",
            "terminate",
            eventually("the session is reported", new).pop(),
            "--reason",
            "a restart at noon",
        )
        self.assertEqual(
            ends.alive(), [], "the session was reported as terminated, but its processes are still running"
        )
        self.assertEqual(len(stays.alive()), 4)
        self.assertIn("a restart at noon", self.agent.log())
        self.assertEqual(self.sudo("id", "-u"), (0, "0\n"))

    def client(self, user, resource, then, prefix=()):
        """Starts a Python client that begins a session and then runs the code in `then`."""
        begin = {
            "op": "session_begin",
            "subject": f"user:{user}",
            "resource": resource,
            "action": "login",
            "end_processes": True,
        }
        code = (
            "import json, os, socket, sys, time; s = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET); "
            "s.connect(sys.argv[1]); "
            "s.send(sys.argv[2].encode()); answer = json.loads(s.recv(4096)); print(answer['permit'], flush=True); "
            f"{then}"
        )
        process = subprocess.Popen(
            [*prefix, sys.executable, "-c", code, str(self.agent.socket), json.dumps(begin)],
            stdout=subprocess.PIPE,
            text=True,
        )
        self.addCleanup(process.stdout.close)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.assertEqual(process.stdout.readline(), "True\n")
        return process

    @with_bystander
    def test_a_client_that_has_started_nothing_yet_is_terminated(self):
        """If the PAM client were left running, it could start its shell after the revocation had been enforced."""
        grant = self.grant("dev1", "host/early", "login")
        process = self.client("dev1", "host/early", "time.sleep(1000)")
        self.assertEqual(self.revoke(grant).failed, 0)
        self.assertFalse(
            is_alive(process.pid), "the revocation was enforced, but the session's client is still running"
        )

    def revoked_after_closing(self):
        """Revokes the grant of a closed session. Returns the number of failed points, and whether the client is still
        running."""
        grant = self.grant("dev1", "host/closed", "login")
        process = self.client(
            "dev1",
            "host/closed",
            "s.send(json.dumps({'op': 'session_end', 'session': answer['session']}).encode()); "
            "print(s.recv(4096), flush=True); time.sleep(1000)",
        )
        self.assertIn("ended", process.stdout.readline())
        return self.revoke(grant).failed, is_alive(process.pid)

    @with_bystander
    def test_a_client_that_has_closed_its_session_is_terminated(self):
        """sudoedit closes its session before it writes the edited files, and a user can delay that by making them
        large."""
        self.assertEqual(self.revoked_after_closing(), (0, False))

    @with_bystander
    def test_a_client_that_starts_a_child_during_termination_is_terminated_with_it(self):
        grant = self.grant("dev1", "host/late", "login")
        process = self.client(
            "dev1",
            "host/late",
            "time.sleep(0.3); p = os.spawnlp(os.P_NOWAIT, 'sleep', 'sleep', '1000'); print(p, flush=True); "
            "time.sleep(1000)",
        )
        self.assertEqual(self.revoke(grant).failed, 0)
        child = process.stdout.readline().strip()
        self.assertFalse(
            child and is_alive(child), "the revocation was enforced, but a process of the session is still running"
        )
        self.assertFalse(is_alive(process.pid))

    @with_bystander
    def test_a_session_that_starts_processes_continuously_is_terminated(self):
        grant = self.grant("dev1", "host/busy", "login")
        marker = f"{1000 + os.getpid()}.5"
        loop = f"trap '' HUP TERM; while :; do sleep {marker} & sleep 0.05; done"
        self.addCleanup(self.kill_all, marker)  # A surviving process would keep the test's output open.
        self.client("dev1", "host/busy", f"os.spawnlp(os.P_NOWAIT, 'sh', 'sh', '-c', \"{loop}\"); time.sleep(1000)")
        eventually("the session starts processes", lambda: self.running(marker) > 3)
        self.assertEqual(self.revoke(grant).failed, 0)
        self.assertEqual(self.running(marker), 0)

    @staticmethod
    def with_argument(word):
        """Yields the pids of the processes that have this argument."""
        for path in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):  # The process has exited.
                if word.encode() in (path / "cmdline").read_bytes().split(b"\0"):
                    yield int(path.name)

    def running(self, word):
        return len(list(self.with_argument(word)))

    def kill_all(self, word):
        for pid in self.with_argument(word):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def test_where_proc_hides_processes_an_empty_scan_is_not_evidence(self):
        rights = "setpriv", "--bounding-set", "-sys_ptrace,-net_admin", "--inh-caps", "-sys_ptrace,-net_admin"
        hidden = (
            "unshare",
            "--mount",
            "--propagation",
            "private",
            "sh",
            "-c",
            'mount -t proc -o hidepid=2,gid=12345 proc /proc; exec "$@"',
            "sh",
        )
        with self.agent_of(*WITHOUT_CGROUPS, *hidden, *rights):
            grant = self.grant("dev1", "host/hidden", "login")
            start = (
                "import subprocess; print(subprocess.Popen(['sleep', '1000'], user='games').pid, flush=True); "
                "time.sleep(1000)"
            )
            child = int(self.client("dev1", "host/hidden", start, rights).stdout.readline())
            self.addCleanup(os.kill, child, signal.SIGKILL)
            with self.assertRaises(grpc.RpcError):
                self.revoke(grant)
            self.assertTrue(is_alive(child))
            self.assertIn("hidepid", self.receipts(grant)["host1", FAILED])

    @with_bystander
    def test_a_session_ends_at_the_grants_deadline(self):
        self.grant(USER, "host/web1", "sudo", duration_ms=5000)
        session = self.sudo_session("expired")
        eventually("the session is gone", lambda: not session.alive())

    @with_bystander
    def test_other_processes_are_not_terminated(self):
        grant = self.grant(USER, "host/web1", "sudo")
        bystander = subprocess.Popen([*as_user(USER), "sleep", "1000"])
        self.addCleanup(bystander.wait)
        self.addCleanup(bystander.kill)
        self.grant("games", "host/runs-on", "sudo")
        other = self.sudo_session("other", user="games")
        self.sudo_session("ending")
        self.revoke(grant)
        self.assertIsNone(bystander.poll())
        self.assertEqual(len(other.alive()), 4)

    def test_a_closed_session_is_recorded_as_ended(self):
        grant = self.grant(USER, "host/web1", "sudo")
        self.assertEqual(self.sudo("true")[0], 0)
        eventually("no session is known", lambda: not list(self.agent.state.glob("*.json")))
        self.assertEqual(self.revoke(grant).failed, 0)

    def revoked_while_something_hops(self, name):
        """Revokes the grant of a program that keeps forking. Returns whether the revocation succeeded, and whether the
        program still runs afterwards."""
        grant = self.grant(USER, "host/web1", "sudo")
        marker = self.cluster.dir / f"hops-{name}"
        marker.write_text("")
        marker.chmod(0o666)
        hopper = shlex.join([sys.executable, "-c", HOPPER, str(marker)])
        process = subprocess.Popen(
            [*as_user(USER, "nogroup"), "sudo", "-n", "-u", "daemon", "sh", "-c", f"{hopper} & exec sleep 1000"],
            cwd="/",
            stdin=subprocess.DEVNULL,
        )
        self.addCleanup(process.wait)
        eventually("the program is running", marker.read_text)
        try:
            enforced = self.revoke(grant).failed == 0
        except grpc.RpcError:
            enforced = False
        size = marker.stat().st_size
        time.sleep(0.5)
        return enforced, marker.stat().st_size > size

    def test_more_processes_than_the_agent_has_descriptors_are_ended_while_it_serves_others(self):
        with self.agent_of("prlimit", "--nofile=96"):
            grant, marker = self.grant(USER, "host/web1", "sudo"), "many-processes"
            self.grant("games", "host/runs-on", "sudo")
            self.addCleanup(self.kill_all, marker)
            spawner = f"trap '' HUP TERM; for i in $(seq 100); do sh -c 'sleep 1000; :' {marker} & done; wait"
            process = subprocess.Popen(
                [*as_user(USER, "nogroup"), "sudo", "-n", "-u", "daemon", "sh", "-c", spawner],
                cwd="/",
                stdin=subprocess.DEVNULL,
            )
            self.addCleanup(process.wait)
            eventually("all processes are running", lambda: self.running(marker) == 100)
            self.cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="no longer needed", wait=RECEIVED_WAIT)
            while process.poll() is None:
                self.assertEqual(self.sudo("id", "-u", user="games"), (0, "0\n"))
            eventually("all processes have exited", lambda: not self.running(marker))

    def test_a_process_that_keeps_forking_after_its_shell_exits_does_not_escape(self):
        self.assertEqual(self.revoked_while_something_hops("cgroup"), (True, False))
        with self.agent_of(*WITHOUT_CGROUPS):
            self.assertEqual(self.revoked_while_something_hops("reaper"), (True, False))

    def test_when_a_closed_session_leaves_processes_they_are_reported(self):
        """A process that outlives its session may be a manually started service, so it is not terminated. The
        revocation must not report success."""

        def check(name):
            grant = self.grant(USER, "host/web1", "sudo")
            word = f"left-{name}"
            self.addCleanup(self.kill_all, word)
            self.assertEqual(
                self.sudo(
                    "-u", "daemon", "sh", "-c", f"(setsid sh -c 'while sleep 0.2; do :; done' {word} >/dev/null 2>&1 &)"
                )[0],
                0,
            )
            self.assertEqual(self.running(word), 1)
            with self.assertRaises(grpc.RpcError):
                self.revoke(grant)
            self.assertEqual(self.running(word), 1)
            return self.receipts(grant)["host1", FAILED]

        with self.bystander():
            self.assertRegex(
                check("cgroup"), "kept running after the session was closed, including .*(setsid|sh|sleep)"
            )
        with self.agent_of(*WITHOUT_CGROUPS), self.bystander():
            self.assertIn("left running, because it had no cgroup of its own", check("reaper"))

    @with_bystander
    def test_G8_the_process_table_is_not_read_for_each_leftover_session(self):
        """The agent needs one read call for each row of the table, which has at least the sessions' processes."""

        def count_reads():
            io = pathlib.Path(f"/proc/{self.agent.process.pid}/io").read_text()
            return int(io.partition("syscr:")[2].split()[0])

        def count_left():
            count = 0
            for path in self.agent.state.glob("*.json"):
                with contextlib.suppress(FileNotFoundError):  # The bystander's sessions end at any time.
                    count += json.loads(path.read_text()).get("left", False)
            return count

        sessions, word = 60, "left-many"
        grant = self.grant(USER, "host/web1", "sudo")
        self.addCleanup(self.kill_all, word)
        job = f"(setsid bash -c 'exec -a {word} sleep 1000' >/dev/null 2>&1 &);"
        for _ in range(sessions):
            self.assertEqual(self.sudo("sh", "-c", job * 5)[0], 0)
        eventually("all sessions are closed", lambda: count_left() >= sessions)
        before = count_reads()
        with self.assertRaises(grpc.RpcError):
            self.revoke(grant)
        reads, rows = count_reads() - before, len(list(pathlib.Path("/proc").glob("[0-9]*")))
        self.assertLess(reads, rows * sessions // 3)
        self.kill_all(word)
        self.wait_resolved(grant)

    def test_when_the_users_systemd_has_started_processes_they_are_reported(self):
        """The client moves to a login cgroup, as pam_systemd would arrange. The user's services run in a sibling
        cgroup."""
        tree = next(
            path
            for path in (pathlib.Path("/sys/fs/cgroup/unified"), pathlib.Path("/sys/fs/cgroup"))
            if (path / "cgroup.procs").exists()
        )
        uid = os.getpid()
        slice_ = tree / f"user-{uid}.slice"
        login, manager = slice_ / "session-1.scope", slice_ / f"user@{uid}.service"
        move = f"""
import os, pathlib, subprocess, time
for path in {str(login)!r}, {str(manager / "app.slice")!r}, {str(manager / "init.scope")!r}:
    pathlib.Path(path).mkdir(parents=True)
service = subprocess.run("sleep 1000 >/dev/null & echo $!", shell=True, stdout=subprocess.PIPE, text=True).stdout
pathlib.Path({str(manager)!r}, "app.slice", "cgroup.procs").write_text(service)
pathlib.Path({str(login)!r}, "cgroup.procs").write_text(str(os.getpid()))
print(service, end="", flush=True)
time.sleep(1000)
"""
        grant = self.grant("dev1", "host/lingers", "login")
        self.addCleanup(
            lambda: [
                eventually("the cgroup is empty", lambda path=path: path.rmdir() is None)
                for path in (login, manager / "app.slice", manager / "init.scope", manager, slice_)
                if path.exists()
            ]
        )
        process = self.client("dev1", "host/lingers", f"exec({move!r})")
        service = int(process.stdout.readline())
        try:
            with self.assertRaises(grpc.RpcError):
                self.revoke(grant)
            self.assertEqual((is_alive(process.pid), is_alive(service)), (False, True))
            self.assertIn(
                f"process {service} (sleep), started by the user's systemd", self.receipts(grant)["host1", FAILED]
            )
        finally:
            os.kill(service, signal.SIGKILL)
        eventually("no session is known", lambda: not list(self.agent.state.glob("*.json")))

    def test_when_a_closed_session_leaves_a_process_it_may_exit_by_itself(self):
        grant = self.grant(USER, "host/web1", "sudo")
        self.assertEqual(self.sudo("sh", "-c", "(setsid sleep 3 >/dev/null 2>&1 &)")[0], 0)
        self.assertTrue(
            list(self.agent.state.glob("*.json")), "the session was forgotten while a process was still running"
        )
        eventually("no session is known", lambda: not list(self.agent.state.glob("*.json")))
        self.assertEqual(self.revoke(grant).failed, 0)

    def test_a_session_whose_client_was_killed_is_ended(self):
        for missed in False, True:
            with self.subTest(missed=missed):
                grant = self.grant(USER, "host/web1", "sudo")
                session = self.sudo_session(f"orphaned-{missed}")
                if missed:
                    self.agent.stop(signal.SIGKILL)
                session.process.send_signal(signal.SIGKILL)
                session.process.wait(harness.WAIT_TIMEOUT_S)
                if missed:
                    self.agent.start()
                    self.wait_resolved(grant)
                self.assertEqual((self.revoke(grant).failed, session.alive()), (0, []))

    def test_a_session_whose_client_was_killed_is_reported_as_failed_without_cgroups(self):
        """The client was the subreaper, so the processes that it had adopted cannot be identified."""
        with self.agent_of(*WITHOUT_CGROUPS):
            grant = self.grant(USER, "host/web1", "sudo")
            session = self.sudo_session("unseen")
            session.process.send_signal(signal.SIGKILL)
            session.process.wait(harness.WAIT_TIMEOUT_S)
            with self.assertRaises(grpc.RpcError):
                self.revoke(grant)
            self.assertIn("left running, because it had no cgroup of its own", self.receipts(grant)["host1", FAILED])

    def test_sessions_end_without_cgroups(self):
        with self.agent_of(*WITHOUT_CGROUPS):
            grant = self.grant(USER, "host/web1", "sudo")
            self.assertEqual(self.sudo("true")[0], 0)
            eventually("no session is known", lambda: not list(self.agent.state.glob("*.json")))
            self.assertEqual(self.revoked_after_closing(), (0, False))
            session = self.sudo_session("reaper")
            inner = Session(
                self,
                "inner",
                *as_user(USER, "nogroup"),
                "sudo",
                "-n",
                "-u",
                USER,
                "sudo",
                "-n",
                "sh",
                "-c",
                cwd="/",
            )
            self.assertEqual((self.revoke(grant).failed, session.alive(), inner.alive()), (0, [], []))
            ssh = self.sshd()
            grant = self.grant("root", "host/ssh", "ssh")
            self.assertEqual(harness.run(*ssh, "id -u").stdout, "0\n")
            eventually("no session is known", lambda: not list(self.agent.state.glob("*.json")))
            session = Session(self, "ssh-reaper", *ssh)
            # A nested session under a separate grant.
            inner_grant = self.grant(USER, "host/web1", "sudo")
            marker = self.cluster.dir / "inner-ssh"
            inner = subprocess.Popen(
                [
                    *ssh,
                    f'setpriv --reuid {USER} --clear-groups sudo -n sh -c \'trap "" HUP TERM; echo $$ >{marker}; '
                    "while :; do sleep 1; done'",
                ],
                stdin=subprocess.DEVNULL,
            )
            self.addCleanup(inner.wait)
            eventually("the program is running", lambda: marker.exists() and marker.read_text())
            self.assertEqual(
                (self.revoke(grant).failed, session.alive(), is_alive(int(marker.read_text()))), (0, [], False)
            )
            eventually("no session is known", lambda: not list(self.agent.state.glob("*.json")))
            self.assertEqual(self.revoke(inner_grant).failed, 0)

    def test_a_nested_session_that_is_revoked_during_the_termination_of_its_outer_session_is_verified(self):
        """Without cgroups, the outer termination makes the inner client exit, and the outer sudo adopts its orphans.
        The same order can occur within one revocation, because the guard reports the sessions one by one."""
        code = """
import signal, subprocess
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP, signal.SIGTERM])  # The orphan inherits the mask.
print(os.getpid(), subprocess.Popen(["sleep", "1000"], stdout=subprocess.DEVNULL).pid, flush=True)
signal.sigwait([signal.SIGTERM])
if {closes}:
    s.send(json.dumps(dict(op="session_end", session=answer["session"], left=True)).encode())
    s.recv(4096)
"""
        sudo = "setpriv", "--reuid", USER, "--clear-groups", "sudo", "-n"
        with self.agent_of(*WITHOUT_CGROUPS):
            for closes in False, True:
                with self.subTest(closes=closes):
                    outer, inner = self.grant(USER, "host/web1", "sudo"), self.grant("dev1", "host/nested", "login")
                    process = self.client("dev1", "host/nested", f"exec({code.format(closes=closes)!r})", sudo)
                    client, orphan = process.stdout.readline().split()
                    self.cluster.grants("oncall", "Revoke", grant_id=outer.id, reason="done", wait=RECEIVED_WAIT)
                    eventually("the inner client has exited", lambda: not is_alive(client))
                    self.assertEqual((self.revoke(inner).failed, is_alive(orphan)), (0, False))

    @with_bystander
    def test_a_shared_tmux_server_belongs_to_the_session_that_started_it(self):
        """This is a stated limit of G5, in both directions."""
        first, second = self.grant(USER, "host/web1", "sudo"), self.grant("daemon", "host/counted", "sudo")
        tmux = ["tmux", "-f", "/dev/null", "-S", str(self.cluster.dir / "tmux.socket")]
        self.addCleanup(harness.run, *tmux, "kill-server", check=False)
        start_job = [*tmux, "new-session", "-d", "-P", "-F", "#{pane_pid}", "sleep", "1000"]
        owner = subprocess.Popen(
            [*as_user(USER, "nogroup"), "sudo", "-n", "sh", "-c", f"{shlex.join(start_job)}; exec sleep 1000"],
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
        )
        for cleanup in owner.stdout.close, owner.wait, owner.terminate:
            self.addCleanup(cleanup)
        jobs = int(owner.stdout.readline()), int(self.sudo(*start_job, user="daemon")[1])
        done = self.cluster.lapse("oncall", "revoke", second.id, "--reason", "no longer needed")
        self.assertRegex(done.stdout, "Not supervised: .* shared tmux server")
        self.assertEqual([is_alive(job) for job in jobs], [True, True])
        self.assertEqual(self.revoke(first).failed, 0)
        self.assertEqual([is_alive(job) for job in jobs], [False, False])

    def test_when_background_processes_exit_they_leave_no_zombies(self):
        """sshd does not reap orphans, so any that it adopted would count towards ulimit -u. The test logs in as a user
        other than root, for whom sshd runs a separate process."""
        passwd = self.cluster.dir / "passwd"
        passwd.write_text(
            pathlib.Path("/etc/passwd").read_text().replace("games:/usr/games:/usr/sbin/nologin", "games:/:/bin/sh")
        )
        harness.run("mount", "--bind", passwd, "/etc/passwd")
        self.addCleanup(harness.run, "umount", "/etc/passwd")
        self.grant("games", "host/ssh", "ssh")
        *ssh, _ = self.sshd()
        process = subprocess.Popen(
            [*ssh, "games@127.0.0.1", "(true & true &); sleep 0.3; echo $PPID; exec cat"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        for cleanup in process.stdout.close, process.wait, process.stdin.close:
            self.addCleanup(cleanup)
        users = int(process.stdout.readline())
        monitor = pathlib.Path(f"/proc/{users}/stat").read_text().rpartition(")")[2].split()[1]
        children = pathlib.Path(f"/proc/{monitor}/task/{monitor}/children").read_text().split()
        self.assertEqual(children, [str(users)])

    @with_bystander
    def test_a_session_that_is_left_running_is_reported_as_failed(self):
        grant = self.grant("games", "host/runs-on", "sudo")
        session = self.sudo_session("left", user="games")
        with self.assertRaises(grpc.RpcError) as caught:
            self.revoke(grant)
        self.assertEqual(caught.exception.code(), grpc.StatusCode.ABORTED)
        self.assertIn("terminate_sessions=no", self.receipts(grant)["host1", FAILED])
        self.assertEqual(len(session.alive()), 4)
        session.clean()
        self.wait_resolved(grant)

    def test_a_service_that_lacks_the_session_line_is_reported_as_failed(self):
        """The failure is also reported after the agent restarts. `lapse agent --check` names the PAM service."""
        for restarted in False, True:
            with self.subTest(restarted=restarted):
                grant = self.grant("sys", "host/account", "sudo")
                session = self.sudo_session(f"account-{restarted}", user="sys")
                if restarted:
                    self.agent.stop()
                    self.agent.start()
                    self.wait_resolved(grant)
                with self.assertRaises(grpc.RpcError):
                    self.revoke(grant)
                self.assertTrue(session.alive())
                self.assertIn("was allowed but opened no PAM session", self.receipts(grant)["host1", FAILED])
        done = harness.run(LAPSE, "agent", "--config", self.agent.dir / "agent.conf", "--check", check=False)
        self.assertIn("lapse-test-account: its sessions are not terminated", done.stdout)

    def test_processes_that_cannot_be_terminated_are_reported_as_failed(self):
        sessions = []

        def failure_reason():
            grant = self.grant(USER, "host/web1", "sudo")
            sessions.append(self.sudo_session(f"unkillable-{len(sessions)}", target="daemon"))
            with self.assertRaises(grpc.RpcError) as caught:
                self.revoke(grant)
            self.assertEqual(caught.exception.code(), grpc.StatusCode.ABORTED)
            self.assertTrue(sessions[-1].alive())
            reason = self.receipts(grant)["host1", FAILED]
            # On a busy machine, the guard's timeout may expire before the agent has reported the reason.
            return None if "was not terminated in time" in reason else reason

        # In its own user namespace, the agent's CAP_KILL does not apply to the processes of the sessions.
        with self.agent_of(*WITHOUT_CGROUPS, "unshare", "--map-root-user"):
            self.assertIn(
                "could not be terminated: Operation not permitted", eventually("the reason is reported", failure_reason)
            )
        eventually(
            "an agent with CAP_KILL terminates the processes", lambda: not any(session.alive() for session in sessions)
        )

    def test_G5_an_agent_without_the_capability_to_terminate_sessions_does_not_start(self):
        command = "setpriv", "--bounding-set", "-kill", LAPSE, "agent", "--config", self.agent.dir / "agent.conf"
        done = harness.run(*command, check=False)
        self.assertEqual(done.returncode, 5, done.stderr)
        self.assertIn("CAP_KILL is missing", done.stderr)

    def test_a_second_grant_keeps_the_session_open(self):
        first = self.grant(USER, "host/web1", "sudo", duration_ms=5000)
        session = self.sudo_session("continued")
        second = self.grant(USER, "host/web1", "sudo")
        eventually(
            "the session has moved to the second grant",
            lambda: "session continues under another grant" in self.agent.log(),
        )
        for grant, words in ((first, f"continues under grant {second.id}"), (second, f"moved from grant {first.id}")):
            evidence = lambda: harness.run(
                LAPSE, "evidence", grant.id, env=self.cluster.environment("auditor"), check=False
            ).stdout
            eventually(f"the evidence says: {words}", lambda: words in evidence())
        self.assertEqual(len(session.alive()), 4)
        self.assertEqual((self.revoke(second).failed, session.alive()), (0, []))

    # --- Agent restarts -----------------------------------------------------------------------------------------------

    def test_a_session_outlives_the_agent_and_is_ended_by_the_next_one(self):
        grant = self.grant(USER, "host/web1", "sudo")
        session = self.sudo_session("adopted")
        self.agent.stop(signal.SIGKILL)
        with harness.refused(self, grpc.StatusCode.ABORTED, "NOT ENDED: host1"):
            self.revoke(grant)
        self.assertEqual(len(session.alive()), 4, "no agent was running to terminate the session")
        self.agent.start()
        self.wait_resolved(grant)
        self.assertEqual(session.alive(), [])

    def test_G5_a_session_that_the_next_agent_cannot_terminate_stays_an_exposure_until_it_exits(self):
        grant, other = self.grant("games", "host/runs-on", "sudo"), self.grant(USER, "host/web1", "sudo")
        session = self.sudo_session("found", user="games")
        self.agent.stop()
        self.cluster.grants("oncall", "Revoke", grant_id=grant.id, reason="no longer needed", wait=RECEIVED_WAIT)
        self.agent.start()
        self.wait_resolved(other)

        def is_reported():
            exposures = self.exposures(grant)
            self.assertTrue(exposures, "G5 broken: no exposure covers the session")
            return len(exposures) == 1 and "terminate_sessions=no" in exposures[0].reason

        eventually("the agent's report replaces the exposure of its absence", is_reported)
        self.assertEqual(len(session.alive()), 4)
        session.clean()
        self.wait_resolved(grant)

    def test_G5_the_next_agent_applies_a_lifted_lock_only_to_the_sessions_from_before_it(self):
        grant = self.grant(USER, "host/web1", "sudo")
        earlier = self.sudo_session("before-lock")
        self.agent.stop()
        self.cluster.lapse("operator", "lock", "resource", "host/web1", "--reason", "intrusion", "--until", "committed")
        self.cluster.lapse("operator", "unlock", "resource:host/web1")
        self.agent.start()
        self.wait_resolved(grant)
        self.assertEqual(earlier.alive(), [])
        later = self.sudo_session("after-lock")
        self.agent.stop(signal.SIGKILL)
        self.agent.start()
        self.wait_resolved(grant)
        self.assertEqual(len(later.alive()), 4)

    def test_G11_a_restart_denies_no_login_and_passes_the_sessions_on(self):
        grant = self.grant(USER, "host/web1", "sudo")
        sessions = [self.sudo_session("before-restart")]
        before = self.agent.log().count("kept_sessions=")
        for i in range(2):
            self.agent.process.send_signal(signal.SIGUSR2)
            sessions.append(self.sudo_session(f"during-restart-{i}"))
            eventually("the agent has restarted", lambda: self.agent.log().count("kept_sessions=") > before + i)
        self.wait_resolved(grant)
        self.assertEqual([len(session.alive()) for session in sessions], [4] * 3)
        self.assertEqual(self.revoke(grant).failed, 0)
        self.assertEqual([session.alive() for session in sessions], [[]] * 3)

    def test_a_session_is_adopted_by_the_next_agent(self):
        grant = self.grant(USER, "host/web1", "sudo")
        for i, sig in enumerate((signal.SIGKILL, signal.SIGTERM)):
            session = self.sudo_session(f"adopted-{i}")
            self.agent.stop(sig)
            self.agent.start()
            self.wait_resolved(grant)
            self.assertEqual(len(session.alive()), 4)
        barrier = self.revoke(grant)
        self.assertEqual((session.alive(), barrier.failed), ([], 0))

    # --- sshd ---------------------------------------------------------------------------------------------------------

    def sshd(self):
        """Starts Debian's sshd with new keys on a free port, and returns the ssh command for it."""
        home, (port,) = pathlib.Path(tempfile.mkdtemp(prefix="ssh-", dir=self.cluster.dir)), free_ports(1)
        home.chmod(0o755)  # The key files remain private.
        for name in ("host", "user"):
            harness.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home / name)
        config = home / "sshd_config"
        config.write_text(
            f"""
Port {port}
ListenAddress 127.0.0.1
HostKey {home}/host
PidFile none
UsePAM yes
StrictModes no
PermitRootLogin prohibit-password
AuthorizedKeysFile {home}/user.pub
PasswordAuthentication no
KbdInteractiveAuthentication no
PrintMotd no
UseDNS no
"""
        )
        # Since OpenSSH 9.8, a few denied logins block their address.
        if "persourcepenalties" in harness.run("/usr/sbin/sshd", "-T", "-f", config).stdout:
            config.write_text(config.read_text() + "PerSourcePenaltyExemptList 127.0.0.1\n")
        log = open(home / "log", "ab")
        self.addCleanup(log.close)
        process = subprocess.Popen(
            ["/usr/sbin/sshd", "-D", "-e", "-f", str(config)], stdin=subprocess.DEVNULL, stdout=log, stderr=log
        )
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        ssh = [
            "ssh",
            "-F",
            "none",
            "-p",
            str(port),
            "-i",
            str(home / "user"),
            "-o",
            "BatchMode=yes",
            "-o",
            "StrictHostKeyChecking=no",
            "-o",
            f"UserKnownHostsFile={home}/known",
            "-o",
            "IdentitiesOnly=yes",
            "root@127.0.0.1",
        ]

        def listens():
            with socket.socket() as s:
                return s.connect_ex(("127.0.0.1", port)) == 0

        eventually("sshd listens", listens)
        return ssh

    @with_bystander
    def test_ssh_admits_a_user_with_a_grant_and_is_terminated_by_the_revocation(self):
        ssh = self.sshd()
        done = harness.run(*ssh, "id -u", check=False)
        self.assertNotEqual(done.returncode, 0, "the user was admitted without a grant")
        self.assertIn("no active grant for ssh on host/ssh", done.stderr)
        grant = self.grant("root", "host/ssh", "ssh")
        self.assertEqual(harness.run(*ssh, "id -u").stdout, "0\n")
        session = Session(self, "ssh", *ssh)
        began = time.monotonic()
        barrier = self.revoke(grant)
        self.assertEqual(
            session.alive(), [], "the revocation was enforced, but processes of the session are still running"
        )
        self.assertEqual(barrier.failed, 0)
        print(f"revoked; an ssh session was gone after {time.monotonic() - began:.2f} s", flush=True)
        session.process.wait(harness.WAIT_TIMEOUT_S)
        self.assertNotEqual(harness.run(*ssh, "id -u", check=False).returncode, 0)

    def test_while_ssh_is_terminated_the_user_sees_the_reason(self):
        *ssh, host = self.sshd()
        grant = self.grant("root", "host/ssh", "ssh")
        process = subprocess.Popen(
            [*ssh, "-tt", host, "echo inside; sleep 1000"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True
        )
        self.addCleanup(process.kill)
        self.assertIn("inside", process.stdout.readline())
        self.assertEqual(self.revoke(grant).failed, 0)
        output = process.communicate(timeout=harness.WAIT_TIMEOUT_S)[0]
        self.assertIn("your access to host/ssh (ssh) has ended: it was revoked: no longer needed", output)

    # --- lapse probe --------------------------------------------------------------------------------------------------

    def probed(self, identity, target):
        """Probes the target once as `identity`, which is also the Unix user name. Returns the exit code and the
        output."""
        prober = Prober(
            self.cluster, {"target": {**target, "access-ms": 60000, "timeout-ms": 30000}}, identity=identity
        )
        self.addCleanup(self.cluster.lapse, "operator", "policy", "remove", "probe", "--last", code=None)
        self.cluster.pki.dir.chmod(0o755)
        shutil.chown(self.cluster.pki.dir / f"{identity}.key", identity)
        return prober.once([] if identity == "root" else as_user(identity, "nogroup"), cwd="/")

    def test_a_service_of_pam_that_omits_the_module_is_found_by_a_prober(self):
        service = pathlib.Path("/etc/pam.d/sshd")
        lines = service.read_text()
        self.addCleanup(service.write_text, lines)
        ssh = {"kind": "ssh", "resource": "host/ssh", "action": "ssh", "server": " ".join(self.sshd()[1:])}
        code, output = self.probed("root", ssh)
        self.assertEqual(code, RIGHT, output)
        service.write_text(
            "".join(line for line in lines.splitlines(True) if str(MODULE) not in line)
            + "account required pam_permit.so\nsession required pam_permit.so\n"
        )
        code, output = self.probed("root", ssh)
        self.assertEqual((code, "FAULT: the target is accessible without a grant" in output), (FAULT, True), output)

    def test_another_sudo_service_that_bypasses_lapse_is_found_by_a_prober(self):
        other = pathlib.Path("/etc/pam.d/sudo-i")
        self.addCleanup(other.unlink, missing_ok=True)
        other.write_text(other.with_name("lapse-test-sudo").read_text())
        sudo = {"kind": "sudo", "resource": "host/web1", "action": "sudo", "bypass.login-shell": "-i"}
        code, output = self.probed(USER, sudo)
        self.assertEqual(code, RIGHT, output)
        other.write_text("".join(f"{kind} required pam_permit.so\n" for kind in ("auth", "account", "session")))
        code, output = self.probed(USER, sudo)
        self.assertEqual((code, "FAULT: login-shell is accessible without a grant" in output), (FAULT, True), output)

    # --- The socket ---------------------------------------------------------------------------------------------------

    def test_the_socket_is_accessible_only_to_root(self):
        self.assertEqual(self.agent.socket.stat().st_mode & 0o777, 0o600)
        code = (
            "import socket,sys; s=socket.socket(socket.AF_UNIX,socket.SOCK_SEQPACKET); "
            "sys.exit(s.connect_ex(sys.argv[1])!=0)"
        )
        done = subprocess.run([*as_user(USER), sys.executable, "-c", code, str(self.agent.socket)], cwd="/")
        self.assertNotEqual(done.returncode, 0)
        # The agent rejects other users even if the file mode allows them to connect.
        self.agent.socket.chmod(0o666)
        code = (
            "import socket,sys; s=socket.socket(socket.AF_UNIX,socket.SOCK_SEQPACKET); s.connect(sys.argv[1]); "
            "print(s.recv(4096).decode())"
        )
        done = subprocess.run(
            [*as_user(USER), sys.executable, "-c", code, str(self.agent.socket)],
            cwd="/",
            stdout=subprocess.PIPE,
            text=True,
        )
        self.agent.socket.chmod(0o600)
        self.assertEqual(json.loads(done.stdout)["error"], "PERMISSION_DENIED")

    def test_nonsensical_requests_get_specific_errors(self):
        check = {"op": "check", "subject": "user:x", "resource": "host/web1", "action": "sudo"}
        for output, hint in (
            (b"{", "not a JSON object"),
            (b"[]", "not a JSON object"),
            ({}, "op must be"),
            ({**check, "op": "nothing"}, "op must be"),
            ({**check, "other": 1}, 'unknown field "other"'),
            ({**check, "address": "here"}, "IP address"),
            ({**check, "op": "session_begin"}, "end_processes"),
            ({**check, "op": "session_begin", "end_processes": "yes"}, "end_processes"),
            ({**check, "op": "session_begin", "end_processes": True, "description": "x\ny"}, "one line"),
            ({"op": "session_end"}, "session"),
            ({"op": "session_end", "session": "0" * 32}, "no session"),
            (b'{"op": "check", "op": "session_end"}', "duplicate"),
            (b"x" * 5000, "the limit is 4096 bytes"),
        ):
            response = self.agent.request(output)
            self.assertIn("error", response, output)
            self.assertIn(hint, response["message"], output)
        response = self.agent.request(check)
        self.assertEqual((response["permit"], response["reason"]), (False, "NO_GRANT"))

    def test_one_process_has_one_session(self):
        self.grant("dev1", "host/one", "login")
        begin = {
            "op": "session_begin",
            "subject": "user:dev1",
            "resource": "host/one",
            "action": "login",
            "end_processes": False,
        }
        first = self.agent.request(begin)
        self.assertTrue(first["permit"], first)
        second = self.agent.request({**begin, "end_processes": True})
        self.assertEqual((second["permit"], second["reason"]), (False, "SESSION_REFUSED"), second)
        self.assertIn("already has a session", second["detail"])
        self.assertEqual(self.agent.request({"op": "session_end", "session": first["session"]}), {"ended": True})

    def test_while_one_user_is_at_the_session_limit_others_are_admitted(self):
        begin = {"op": "session_begin", "resource": "host/full", "action": "login", "end_processes": False}
        for user in "dev1", "dev2":
            self.grant(user, "host/full", "login")
        responses = [self.agent.request({**begin, "subject": "user:dev1"})]
        while responses[-1]["permit"] and len(responses) < 600:
            responses.append(self.agent.request({**begin, "subject": "user:dev1"}))
        refused = responses.pop()
        responses.append(self.agent.request({**begin, "subject": "user:dev2"}))
        for response in responses:
            self.agent.request({"op": "session_end", "session": response.get("session", "")})
        self.assertTrue(responses[-1]["permit"], responses[-1])
        self.assertIn("user:dev1 has reached the limit of 512 sessions", refused.get("detail", ""))

    def test_clients_that_stay_idle_do_not_block_others_for_long(self):
        check = {"op": "check", "subject": "user:x", "resource": "host/web1", "action": "sudo"}
        idle = [socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) for _ in range(300)]
        try:
            for s in idle:
                s.connect(str(self.agent.socket))

            def served():
                try:
                    return self.agent.request(check).get("reason") == "NO_GRANT"
                except OSError:
                    return False

            eventually("the agent answers", served)
        finally:
            for s in idle:
                s.close()
