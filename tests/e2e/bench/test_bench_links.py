"""Tests lapse-bench's NATS client with real NATS servers: the measurements, a node failure during a run, and
existing servers."""

import json
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import time
import unittest

import pytest

from tests.support.harness import BUILD, free_ports

pytestmark = [pytest.mark.suite("peers"), pytest.mark.slow]

BENCH = BUILD / "bench/lapse-bench"


def is_installed(system):
    listed = subprocess.run([BENCH, "--list"], capture_output=True, text=True, check=True).stdout
    return any(line.split()[:2] == [system, "installed;"] for line in listed.splitlines())


def children(pid):
    return [int(child) for child in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


class Nats(unittest.TestCase):
    system = "nats"

    def setUp(self):
        if not is_installed(self.system):
            self.skipTest(f"no {self.system} here")
        self.dir = pathlib.Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.dir)
        self.json = self.dir / "report.json"

    def start(self, scenario, *flags):
        command = [BENCH, scenario, "--system", self.system, "--json", self.json, *flags]
        return subprocess.Popen(
            command,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env={**os.environ, "TMPDIR": str(self.dir)},
        )

    def measure(self, scenario, *flags):
        process = self.start(scenario, "--brief", *flags)
        out, err = process.communicate()
        self.assertEqual(process.returncode, 0, out + err)
        report = json.loads(self.json.read_text())
        self.assertIsNone(report["partial"])
        return report

    def test_every_watcher_receives_every_revocation(self):
        report = self.measure("revocation", "--subscribers", "60")
        samples = report["samples"]
        self.assertEqual(samples["last"]["n"], report["settings"]["writes"])
        self.assertLessEqual(samples["first"]["p50"], samples["last"]["p50"])
        self.assertEqual(report["notes"], [])

    def test_writes_continue_when_the_leader_dies(self):
        flags = "--brief", "--tuning", "default", "--faults", "leader-killed", "--html", self.dir / "report.html"
        process = self.start("report", *flags)
        output = "".join(process.communicate())
        self.assertEqual(process.returncode, 0, output)
        (row,) = json.loads(self.json.read_text())["rows"]
        self.assertGreater(row["first"]["n"], 0)
        self.assertEqual(row["incomplete"], 0, "the dead node's subscriber resumes at another node")

    def test_a_node_failure_produces_a_partial_report(self):
        process = self.start("revocation", "--writes", "1000", "--rate", "50")
        deadline = time.monotonic() + 120
        while time.monotonic() < deadline and "revoking items" not in (line := process.stderr.readline()):
            self.assertNotEqual(line, "", "the benchmark exited early")
        time.sleep(1)
        os.kill(children(process.pid)[-1], signal.SIGKILL)
        out, err = process.communicate()
        self.assertEqual(process.returncode, 1, out + err)
        self.assertRegex(err, self.system + " [123] exited with signal 9")
        self.assertIsNotNone(json.loads(self.json.read_text())["partial"])

    def test_the_expiry_scenario_is_rejected_as_unsupported(self):
        process = self.start("expiry", "--brief")
        out, err = process.communicate()
        self.assertNotEqual(process.returncode, 0)
        self.assertIn("nats", err)

    def start_server(self, port, *flags):
        program = shutil.which("nats-server", path=os.environ["PATH"] + ":/usr/sbin")
        command = [program, "-js", "-a", "127.0.0.1", "-p", str(port), "-sd", self.dir / str(port), *flags]
        server = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        return server

    def test_an_existing_server_is_measured_and_left_running(self):
        (port,) = free_ports(1)
        server = self.start_server(port)
        report = self.measure("revocation", "--endpoints", f"127.0.0.1:{port}")
        self.assertEqual(report["system"]["nodes"], 1)
        self.assertIsNone(server.poll(), "the benchmark terminated a server that it did not start")

    def test_a_cluster_that_already_has_the_bucket_is_measured(self):
        """The bucket also exists if the benchmark retries its creation after a timeout."""
        ports, routes = free_ports(3), [f"nats://127.0.0.1:{port}" for port in free_ports(3)]
        cluster = "--cluster_name", "bench", "--routes", ",".join(routes)
        for port, route in zip(ports, routes):
            self.start_server(port, "--name", f"n{port}", "--cluster", route, *cluster)
        for _ in range(2):
            report = self.measure("revocation", "--endpoints", ",".join(f"127.0.0.1:{port}" for port in ports))
            self.assertEqual(report["samples"]["last"]["n"], report["settings"]["writes"])
