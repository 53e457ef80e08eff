"""Tests `lapse run`. The grant ends when the program exits, and the program is terminated when the grant ends,
whichever process is killed first."""

import os
import pathlib
import signal
import subprocess
import unittest

import pytest

from tests.support.harness import LAPSE, LONG_LEASES, WAIT_TIMEOUT_S, Cluster, eventually, kill_at_once, principal

DENIED = 2
# A script that writes its pid and runs until it is terminated.
WAITS = "echo $$ >pid.new; mv pid.new pid; exec sleep 1000"


@pytest.fixture(scope="module", autouse=True)
def default_sighup():
    """`lapse run` honours nohup, under which the tests may run."""
    previous = signal.signal(signal.SIGHUP, signal.SIG_DFL)
    yield
    signal.signal(signal.SIGHUP, previous)


def runs(pid):
    """Returns whether the process exists and is not a zombie."""
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"
    except OSError:
        return False


class Run(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(nodes=1, settings=LONG_LEASES)
        cls.cluster.__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)

    def setUp(self):
        self.dir = self.cluster.dir / self.id()
        self.dir.mkdir()

    def start(self, script, duration="10m", **how):
        """Starts `lapse run` with a shell script. Returns the process and the ID of the requested grant."""
        self.resource = f"db/{self.id().rsplit('.')[-1]}"
        run = subprocess.Popen(
            [
                LAPSE,
                "run",
                "--resource",
                self.resource,
                "--action",
                "write",
                "--duration",
                duration,
                "--reason",
                "release 4.2",
                "--",
                "sh",
                "-c",
                script,
            ],
            cwd=self.dir,
            env=self.cluster.environment("dev1"),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            **how,
        )
        self.addCleanup(run.stdout.close)
        self.addCleanup(run.wait)
        self.addCleanup(run.kill)

        def asked():
            self.assertIsNone(run.poll(), run.stdout.read() if run.poll() is not None else "")
            return self.cluster.grants("operator", "List", filter={"resource": self.resource, "states": [1]}).grants

        found = eventually("the request is pending", asked)
        return run, found[0].id

    def approved(self, script, **how):
        run, grant = self.start(script, **how)
        self.cluster.grants("oncall", "Approve", grant_id=grant)
        return run, grant

    def pid(self, name="pid"):
        return int(
            eventually(f"{name} is written", lambda: (self.dir / name).exists() and (self.dir / name).read_text())
        )

    def assert_prints(self, run, text):
        self.assertTrue(any(text in line for line in run.stdout), f"it has ended without {text}")

    def grant(self, grant_id):
        return self.cluster.grants("operator", "Get", grant_id=grant_id).grant

    def ends_as(self, grant_id, state):
        number = {"COMPLETED": 6, "REVOKED": 5, "CANCELLED": 9}[state]
        eventually(f"the grant is {state}", lambda: self.grant(grant_id).state == number)

    def test_the_program_runs_once_it_is_approved_and_its_grant_ends_with_it(self):
        run, grant = self.start("echo $LAPSE_GRANT >grant; exit 7")
        self.assertFalse((self.dir / "grant").exists())
        self.assertEqual(self.grant(grant).binding.spiffe_id, principal("dev1"))
        self.cluster.grants("oncall", "Approve", grant_id=grant)
        output = run.communicate()[0]
        self.assertEqual(run.returncode, 7, output)
        self.assertIn(f"lapse approve {grant}", output)
        self.assertEqual((self.dir / "grant").read_text().strip(), grant)
        self.assertEqual(self.grant(grant).state, 6, "the grant must be completed when the command exits")

    def test_no_grant_is_requested_for_a_missing_program(self):
        done = self.cluster.lapse(
            "dev1",
            "run",
            "--resource",
            "db/typo",
            "--action",
            "write",
            "--duration",
            "1m",
            "--reason",
            "x",
            "--",
            "./migrat",
            code=127,
        )
        self.assertIn("./migrat", done.stderr)
        self.assertFalse(self.cluster.grants("operator", "List", filter={"resource": "db/typo"}).grants)

    def test_nothing_runs_when_access_is_denied(self):
        run, grant = self.start("touch ran")
        self.cluster.grants("oncall", "Deny", grant_id=grant, comment="use the replica")
        output = run.communicate()[0]
        self.assertEqual(run.returncode, DENIED, output)
        self.assertIn("use the replica", output)
        self.assertFalse((self.dir / "ran").exists())

    def test_waiting_continues_while_the_cluster_does_not_respond(self):
        run, grant = self.start("exit 0")
        self.cluster.nodes[0].pause()
        try:
            self.assert_prints(run, "is not responding")
        finally:
            self.cluster.nodes[0].resume()
        self.cluster.grants("oncall", "Approve", grant_id=grant)
        self.assertEqual(run.wait(WAIT_TIMEOUT_S), 0)

    def test_the_program_ends_when_access_is_revoked_and_the_reason_is_printed(self):
        run, grant = self.approved(WAITS)
        pid = self.pid()
        self.cluster.grants("operator", "Revoke", grant_id=grant, reason="laptop lost")
        output = run.communicate()[0]
        self.assertEqual(run.returncode, 128 + signal.SIGTERM, output)
        self.assertIn("REVOKED by user:operator: laptop lost", output)
        self.assertFalse(runs(pid))

    def test_waiting_prints_the_possible_approvers(self):
        policy = self.dir / "steps.yaml"
        policy.write_text(
            'policy: steps\nrules:\n  - name: two\n    requesters: ["*"]\n    resources: ["*"]\n    approval:\n'
            "      steps:\n"
            '        - {count: 1, approvers: ["user:oncall"]}\n'
            '        - {count: 1, approvers: ["user:lead-*", "user:operator"]}\n'
        )
        self.cluster.lapse("operator", "cluster", "roles", "set", "user:lead-1", "approver")
        self.cluster.lapse("operator", "policy", "apply", policy)
        try:
            run, grant = self.start("exit 0")
            self.assert_prints(run, "waiting for 1 approval by user:oncall;")
            self.cluster.grants("oncall", "Approve", grant_id=grant)
            self.assert_prints(run, "waiting for 1 approval by user:lead-* or user:operator;")
            run.terminate()
            self.ends_as(grant, "CANCELLED")
        finally:
            self.cluster.lapse("operator", "policy", "remove", "steps", "--last")

    def test_the_program_ends_when_its_owner_is_locked(self):
        run, _ = self.approved(WAITS)
        pid = self.pid()
        self.cluster.lapse(
            "operator", "lock", "subject", "user:dev1", "--reason", "laptop stolen", "--until", "committed"
        )
        try:
            self.assertIn("user:dev1 is locked", run.communicate()[0])
        finally:
            self.cluster.lapse("operator", "unlock", "subject:user:dev1")
        self.assertFalse(runs(pid))

    def test_the_program_ends_at_the_deadline(self):
        run, _ = self.approved(WAITS, duration="1s")
        self.assertIn("has ended", run.communicate()[0])
        # On a busy machine, the program may not have started.
        self.assertFalse((self.dir / "pid").exists() and runs(self.pid()))

    def test_a_killed_run_leaves_neither_a_process_nor_access(self):
        for sig, kills_supervisor in (
            (signal.SIGTERM, False),
            (signal.SIGHUP, False),
            (signal.SIGKILL, False),
            (signal.SIGKILL, True),
        ):
            with self.subTest(sig.name, kills_supervisor=kills_supervisor):
                (self.dir / "pid").unlink(missing_ok=True)
                (self.dir / "child").unlink(missing_ok=True)
                # An orphaned child in a separate session.
                run, grant = self.approved(
                    "(setsid sh -c 'echo $$ >child.new; mv child.new child; exec sleep 1000' &); " + WAITS
                )
                pid, child = self.pid(), self.pid("child")
                os.kill(
                    int(pathlib.Path(f"/proc/{run.pid}/task/{run.pid}/children").read_text())
                    if kills_supervisor
                    else run.pid,
                    sig,
                )
                run.wait(WAIT_TIMEOUT_S)
                self.ends_as(grant, "COMPLETED")
                self.assertFalse(runs(pid) or runs(child))

    def test_the_program_dies_when_both_processes_are_killed_at_once(self):
        run, grant = self.approved(WAITS)
        pid, both = self.pid(), (run.pid, int(pathlib.Path(f"/proc/{run.pid}/task/{run.pid}/children").read_text()))
        kill_at_once(*reversed(both))
        eventually("the program is dead", lambda: not runs(pid))
        self.cluster.grants("operator", "Revoke", grant_id=grant, reason="nobody was left to complete it")

    def test_when_the_wait_is_interrupted_the_request_is_cancelled(self):
        for sig in signal.SIGINT, signal.SIGKILL:
            with self.subTest(sig.name):
                run, grant = self.start("touch ran")
                run.send_signal(sig)
                run.wait(WAIT_TIMEOUT_S)
                self.ends_as(grant, "CANCELLED")
                self.assertFalse((self.dir / "ran").exists())

    def test_upon_exit_of_the_program_its_remaining_processes_are_terminated(self):
        run, _ = self.approved("setsid sleep 1000 & echo $! >pid; exit 0")
        self.assertEqual(run.wait(WAIT_TIMEOUT_S), 0)
        self.assertFalse(runs(self.pid()))
