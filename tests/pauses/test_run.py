"""Checks how tests/run.py reports failures, using fakes of meson and machine-pauses. Also tests the real
machine-pauses."""

import json
import os
import pathlib
import signal
import subprocess
import tempfile
import time
import unittest

from tests.support.harness import BUILD, ROOT

RUN = ROOT / "tests/run.py"
METER = BUILD / "tests/pauses/machine-pauses"
MESON = """#!/bin/sh
# meson test -C BUILD --no-rebuild --print-errorlogs --logbase LOGBASE ...
until [ -e "$3/measured" ]; do sleep 0.01; done
echo "$@" >>"$3/calls"
[ ! -e "$3/$7.json" ] || cp "$3/$7.json" "$3/meson-logs/$7.json"
! grep -qE '"(FAIL|TIMEOUT)"' "$3/$7.json"
"""
PAUSES = """#!/bin/sh
cat "$(dirname "$0")/planted"
touch "$(dirname "$0")/../../measured"
exec sleep 60
"""
BEGIN = 1797912700.0
PAUSE = f"{BEGIN + 30} 0.731 1\n"


def record(
    name,
    result="OK",
    code=None,
    failed="test_a_day",
    error="AssertionError: timed out: a leader",
    begin=BEGIN,
    report="FAILED {} - Ass...",
):
    """Returns meson's log record for a test that ran for one minute."""
    output = (
        ""
        if result == "OK"
        else f"E   {error}\n=== short test summary info ===\n{report.format(f'../test_days.py::Days::{failed}')}\n"
    )
    return {
        "name": f"lapse:{name}",
        "command": ["/usr/bin/python3", "-m", "pytest", "test_days.py"],
        "result": result,
        "starttime": begin,
        "duration": 60.0,
        "returncode": code or int(result != "OK"),
        "stdout": "",
        "stderr": output,
    }


GOOD, BAD = record("unit / store"), record("e2e / pam", "FAIL")


class Runner(unittest.TestCase):
    def setUp(self):
        self.dir = tempfile.TemporaryDirectory(prefix="lapse-run-")
        self.addCleanup(self.dir.cleanup)
        self.build = pathlib.Path(self.dir.name)
        for path, script in ("bin/meson", MESON), ("tests/pauses/machine-pauses", PAUSES):
            (self.build / path).parent.mkdir(parents=True)
            (self.build / path).write_text(script)
            (self.build / path).chmod(0o755)

    def run_tests(self, *tests, pauses=PAUSE):
        """Runs tests/run.py, and returns its exit code and its last line of output."""
        (self.build / "testlog.json").write_text("".join(json.dumps(one) + "\n" for one in tests))
        (self.build / "tests/pauses/planted").write_text(pauses)
        done = subprocess.run(
            [RUN, self.build, "testlog", "--num-processes", "4", "-t", "5"],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env={**os.environ, "PATH": f"{self.build}/bin:{os.environ['PATH']}"},
        )
        self.output = done.stdout
        self.calls = (self.build / "calls").read_text().splitlines()
        return done.returncode, self.output.splitlines()[-1]

    def assert_fails(self, code, *tests, **fields):
        n = sum(one["result"] != "OK" for one in tests)
        self.assertEqual(
            self.run_tests(*tests, **fields), (code, f"{len(tests) - n} passed, {n} failed, 0 skipped"), self.output
        )
        self.assertEqual(len(self.calls), 1, "nothing is run again")

    def test_a_skipped_test_is_counted_separately(self):
        self.assertEqual(self.run_tests(GOOD, record("e2e / audit", "SKIP")), (0, "1 passed, 0 failed, 1 skipped"))

    def test_a_pause_during_a_failed_test_is_reported(self):
        self.assert_fails(1, GOOD, BAD)
        self.assertIn("  pause: CPU 1 did not run for 0.7 s at ", self.output)

    def test_other_pauses_are_not_reported(self):
        self.assert_fails(1, GOOD, BAD, pauses=f"{BEGIN - 5} 0.9 0\n{BEGIN + 61} 0.9 0\n")
        self.assertNotIn("pause:", self.output)

    def test_two_failures_are_counted(self):
        self.assert_fails(1, GOOD, BAD, record("fault / fault nodes", "FAIL"))

    def test_a_failure_without_a_cluster_is_severe(self):
        for suite in "unit", "fuzz", "sim":
            with self.subTest(suite=suite):
                self.assert_fails(3, GOOD, record(f"{suite} / store", "FAIL"))
                (self.build / "calls").unlink()

    def test_a_broken_guarantee_is_severe(self):
        for fields in (
            {"failed": "test_G5_no_check_begun_after_the_return_permits"},
            {"failed": "test_a_download_ends_with_its_grant"},
            {"failed": "test_G5_in_a_subtest", "report": "SUBFAIL {} - Ass..."},
            {"failed": "test_G5_in_a_subtest", "report": "[leader] (round=2) SUBFAIL {}"},
            {"failed": "test_G5_in_a_fixture[leader]", "report": "ERROR {}"},
            {"error": "AssertionError: 200 != 403 : G5: a request after an enforced revocation passed"},
            {"error": "AssertionError: G2 broken: digests {1, 2} at revision 7"},
        ):
            with self.subTest(**fields):
                self.assert_fails(3, GOOD, record("e2e / pam", "FAIL", **fields))
                (self.build / "calls").unlink()

    def test_a_crash_in_a_kept_log_is_severe(self):
        (self.build / "node1.log").write_text("==7==ERROR: AddressSanitizer: heap-use-after-free")
        self.assert_fails(3, GOOD, record("e2e / pam", "FAIL", error=f"timed out\nprocess logs: {self.build}\n"))
        self.assertIn(f"\n  process logs: {self.build}\n", self.output)

    def test_a_crash_is_severe(self):
        for output in (
            "node 2 exited -11",
            "lapse: can't happen: n > 0 (store/store.c:7)",
            "==7==ERROR: AddressSanitizer: heap-use-after-free",
        ):
            with self.subTest(error=output):
                self.assert_fails(3, GOOD, record("e2e / pam", "FAIL", error=output))
                (self.build / "calls").unlink()

    def test_a_test_that_hangs_has_failed(self):
        self.assert_fails(1, GOOD, record("e2e / pam", "TIMEOUT", code=-15))

    def test_a_run_that_meson_refused_has_failed(self):
        (self.build / "bin/meson").write_text('#!/bin/sh\necho no >"$3/calls"\nexit 1\n')
        self.assertEqual(self.run_tests(GOOD), (1, "0 passed, 1 failed, 0 skipped"), self.output)

    def test_a_run_that_tests_nothing_has_failed(self):
        self.assertEqual(self.run_tests(), (1, "0 passed, 1 failed, 0 skipped"), self.output)


class Meter(unittest.TestCase):
    def test_a_pause_is_recorded_with_its_start_and_duration(self):
        meter = subprocess.Popen([METER], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.addCleanup(meter.communicate)
        self.addCleanup(meter.kill)
        time.sleep(0.3)
        if meter.poll() == 77:
            self.skipTest(meter.stderr.read())
        stopped = time.time()
        meter.send_signal(signal.SIGSTOP)
        time.sleep(0.6)
        meter.send_signal(signal.SIGCONT)
        begin, length, _ = map(float, meter.stdout.readline().split())
        self.assertAlmostEqual(begin, stopped, delta=0.5)
        self.assertGreater(length, 0.5)
