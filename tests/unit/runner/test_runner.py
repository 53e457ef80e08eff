"""Checks that a unit test program fails when one of its tests has a fault (tests/unit/unit.c, planted_faults.c)."""

import os
import subprocess
import unittest

import pytest

from tests.support.harness import BUILD

PROGRAM = BUILD / "tests/unit/planted-faults"


def run(pattern, *options):
    """Runs the matching tests without sanitizer options, as a developer's shell would."""
    env = {name: value for name, value in os.environ.items() if not name.endswith("SAN_OPTIONS")}
    if "detect_leaks=0" in os.environ.get("ASAN_OPTIONS", ""):
        env["ASAN_OPTIONS"] = "detect_leaks=0"
    return subprocess.run(
        [PROGRAM, "--filter", pattern, *options],
        env=env,
        text=True,
        timeout=120,
        check=False,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )


class Case(unittest.TestCase):
    def expect(self, pattern, status, output, *options):
        with self.subTest(pattern):
            result = run(pattern, *options)
            self.assertEqual(result.returncode, status, result.stdout)
            self.assertRegex(result.stdout, output)


class Runner(Case):
    def test_a_correct_test_passes(self):
        self.expect("control/passes", 0, "Passing: 1 ")

    def test_a_skip_is_reported_in_the_exit_code(self):
        self.expect("control/*", 77, "skipped: control/skips: planted skip")

    def test_a_skip_does_not_hide_a_failure(self):
        self.expect("@(control/skips|expectation/in_body)", 1, "planted failure")

    def test_a_file_that_meson_would_not_select_fails(self):
        result = subprocess.run([PROGRAM, "--file=tests/unit/test_other.c"], capture_output=True, text=True)
        self.assertEqual(result.returncode, 1)
        self.assertIn("planted_faults.c would never run", result.stderr)

    def test_a_filter_that_matches_nothing_fails(self):
        self.expect("control/misspelled", 1, "no test matches")

    def test_a_failed_expectation_fails_wherever_it_is(self):
        for where in "body", "init", "fini", "thread", "child":
            self.expect(f"expectation/in_{where}", 1, r"(?s)planted_faults.c:\d+: .*1 \+ 1 == 3 .*: planted failure")

    def test_a_failed_comparison_prints_both_values(self):
        self.expect("values/of_signed_integers", 1, r"\+\+calls > \+\+calls \(left: -2, right: -1\)")
        self.expect("values/of_unsigned_integers", 1, r"UINT64_MAX <= 42 \(left: 18446744073709551615, right: 42\)")
        self.expect("values/of_fractions", 1, r"\(left: 0.5, right: 1\)")
        self.expect("values/of_pointers", 1, r"\(left: 0x10, right: \(nil\)\)")
        self.expect("values/of_arrays", 1, r"offset 2 of 3 bytes differs \(left: 0x63, right: 0x64\)")

    def test_an_unexpected_exit_fails(self):
        self.expect("exits/in_body", 1, "exited before the end")
        self.expect("exits/without_handlers", 1, "exited before the end")
        self.expect("exits/in_init", 1, "exited during its setup or teardown")
        self.expect("exits/in_fini", 1, "exited during its setup or teardown")

    def test_a_missing_exit_fails(self):
        self.expect("exits/not_at_all", 1, "Failing: 1 ")

    def test_every_test_has_a_timeout(self):
        self.expect("hangs/with_own_timeout", 1, "Timed out")
        self.expect("hangs/*", 1, "(?s)with_default_timeout: Timed out.*with_own_timeout: Timed out", "--timeout=1")

    def test_parallel_jobs_are_rejected(self):
        self.expect("control/passes", 1, "omit --jobs", "--jobs=2")


@pytest.mark.sanitizer_only
class Sanitizers(Case):
    def test_a_leak_fails(self):
        if "detect_leaks=0" in os.environ.get("ASAN_OPTIONS", ""):
            self.skipTest("leak detection is disabled")
        self.expect("sanitizer/leak", 1, "LeakSanitizer: detected memory leaks")

    def test_undefined_behaviour_fails(self):
        self.expect("sanitizer/undefined_behaviour", 1, "runtime error: signed integer overflow")
