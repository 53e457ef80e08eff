"""Runs scripts/quickstart, which demonstrates the core, the console and the PostgreSQL proxy."""

import os
import pathlib
import re
import signal
import subprocess
import tempfile
import unittest

import pytest

from tests.support import documents, harness
from tests.support.harness import ROOT, postgres_programs
from tests.support.reader import DEV_CLUSTER, ports_in_a_row

pytestmark = pytest.mark.no_sanitizer


class Quickstart(unittest.TestCase):
    def test_the_quickstart_closes_an_open_connection_and_its_evidence_reports_enforced(self):
        work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="lapse-e2e-")))
        work.chmod(0o755)
        env = {
            **os.environ,
            "LAPSE_BUILD": str(harness.BUILD),
            "LAPSE_PORT": str(ports_in_a_row()),
            "LAPSE_TIMEOUT": f"{harness.WAIT_TIMEOUT_S}s",
            "XDG_CONFIG_HOME": str(work),
        }
        self.addCleanup(harness.run, DEV_CLUSTER, "stop", work / "cluster", env=env, check=False)
        done = harness.run(ROOT / "scripts/quickstart", "--dir", work / "cluster", env=env)
        output = done.stdout
        self.assertNotIn("no enforcement point covers", done.stderr)
        self.assertRegex(
            output,
            r"(?s)connections at the service: 1\n.*is enforced in \d+ ms.*connections at the service: 0\n",
        )
        evidence = (work / "cluster/evidence.txt").read_text()
        self.assertRegex(evidence, r"(?s)orders-feed: ENFORCED.*Enforcement +PRESENT")
        self.assertNotRegex(output + evidence, "NOT.ENDED")
        if postgres_programs():
            self.assertRegex(output, r"Sessions at the server: 1\n.*Sessions at the server: 0\n")
        self.assertLessEqual(
            len(output.splitlines()), 45, "the limit is 60 lines, and a first run needs up to 15 to install and build"
        )

        def without_values(text):
            return re.sub(r"\b[0-9A-Z]{26}\b|\d+|(?<=curl: ).*", "N", text).splitlines()

        for line in without_values(documents.block("docs/getting-started/tutorial.md", "== A revocation closes")):
            self.assertIn(line, without_values(output), "the tutorial's transcript is out of date")

        *_, open_console, _, stop_cluster = output.splitlines()
        with subprocess.Popen(
            ["bash", "-c", f"{open_console} --no-browser --listen 127.0.0.1:0"],
            env=env,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        ) as console:
            try:
                address = re.search(r"http://\S+", console.stderr.readline())[0]
                self.assertIn("<title>", harness.run("curl", "-fsS", "--noproxy", "*", address).stdout)
            finally:
                os.killpg(console.pid, signal.SIGTERM)
        harness.run("bash", "-c", stop_cluster, env=env)
        status = harness.run(
            DEV_CLUSTER, "status", work / "cluster", env=env | {"LAPSE_TIMEOUT": "100ms"}, check=False
        ).stdout
        self.assertEqual(status.count("not running"), 3)
