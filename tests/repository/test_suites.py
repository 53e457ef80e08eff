"""Tests scripts/test and .ci/run.

Most cases run copies of them in a tiny project with its own suites, so Lapse is not built."""

import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest
from unittest import mock

from tests.support.harness import ROOT, eventually

SCRIPTS = {
    "scripts/setup": "echo $1 >>installed",
    "scripts/package": "echo run >>packaged; [ ! -e broken ]",
    "passes": "true",
    "records": 'build=$1; shift; echo "${build##*/} $*" >>"$build/../recorded"',
    "fails": "exit 5",
    "fails-again": 'echo "  replay: sim --seed $4"; mkdir once',
    "fails-twice": 'echo >>"$0.runs"; n=$(wc -l <"$0.runs"); echo "output $n"; [ "$n" -eq 2 ]',
    "rejects-systemd": "! printenv NOTIFY_SOCKET",
    "skips": "echo 'skipped: frobnicator is missing'; exit 77",
    "skips-a-case": "echo 'SKIPPED [1] test_a.py:3: frobnicator is missing'",
}
MESON_OPTIONS = "".join(
    f"option('{name}', type: 'feature')\n"
    for name in re.findall(r"option\('(\w+)', type: 'feature'", (ROOT / "meson_options.txt").read_text())
)


def run(program, *arguments):
    env = {name: value for name, value in os.environ.items() if not name.startswith("LAPSE_")}
    return subprocess.run(
        [program, *arguments], env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False
    )


class Arguments(unittest.TestCase):
    def test_the_list_has_every_suite_and_explains_what_it_needs(self):
        result = run(ROOT / "scripts/test", "--list")
        self.assertEqual(result.returncode, 0, result.stdout)
        declared = re.findall(
            r"^suite (\S+) +(\S+) +'(.*?)' +'(.*?)' ?(.*)$", (ROOT / "tests/suites.sh").read_text(), re.M
        )
        self.assertIn("unit", [suite[0] for suite in declared])
        for name, runs_in, needs, description, script in declared:
            self.assertIn(runs_in, ("default", "--full", "--all"))
            self.assertRegex(result.stdout, rf"(?m)^{name} +{runs_in} +{needs or '-'} +{re.escape(description)}$")
            for need in needs.split():
                self.assertRegex(result.stdout, rf"(?m)^  {need} ")
            is_pytest = pathlib.Path(script).match("test_*.py")
            self.assertTrue(not script or os.access(ROOT / script, os.R_OK if is_pytest else os.X_OK), script)

    def test_wrong_arguments_are_rejected(self):
        for arguments, error in {
            "--suite unti": 'unknown suite "unti"; the suites are: quick unit ',
            "--suite @": 'unknown suite "@"',
            "--suite": "--suite requires a name",
            "--suite --full": "--suite requires a name",
            "--all --full": "--all cannot be combined",
            "--full --core": "--core cannot be combined",
            "--suite unit --all": "--all cannot be combined",
            "--suite unit --full": "--full cannot be combined",
            "--except quick": "--except leaves no suite",
            "--full --except unti": 'unknown suite "unti"',
            "--fast": 'unknown argument "--fast"',
            "--repeat": "--repeat requires a positive number",
            "--repeat 0": "--repeat requires a positive number",
            "--list --all": "--list cannot be combined",
            "unit": 'unknown argument "unit"',
            "tests/test_missing.c": "does not exist",
            f"{ROOT}/tests/run.py": "is not a test file",
            f"{ROOT}/tests/unit": "is not a test file",
            f"--full {__file__}": "cannot be combined",
        }.items():
            with self.subTest(arguments):
                result = run(ROOT / "scripts/test", *arguments.split())
                self.assertEqual(result.returncode, 1)
                self.assertIn(error, result.stdout)


class Project(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="lapse-suites-")))
        for path in "scripts/test scripts/lib.sh .ci/run tests/run.py tests/guarantees.md pyproject.toml".split():
            (self.root / path).parent.mkdir(exist_ok=True)
            shutil.copy(ROOT / path, self.root / path)
        for path, body in SCRIPTS.items():
            (self.root / path).write_text(f"#!/bin/sh\n{body}\n")
            (self.root / path).chmod(0o755)

    def declare(self, *suites):
        (self.root / "tests/suites.sh").write_text("".join(f"suite {suite}\n" for suite in suites))

    def expect(self, command, status, last_line, *notes):
        program, *arguments = command.split()
        result = run(self.root / program, *arguments)
        self.assertEqual((result.returncode, result.stdout.splitlines()[-1]), (status, last_line), result.stdout)
        for note in notes:
            self.assertRegex(result.stdout.partition("== summary")[2], note)
        return result.stdout


class ScriptSuites(Project):
    def test_suites_are_selected(self):
        self.declare("a default '' A passes", "b --full '' B passes", "c --all '' C fails")
        self.expect("scripts/test --full", 0, "2 passed, 0 failed, 0 skipped")
        self.expect("scripts/test --all --except c", 0, "2 passed, 0 failed, 0 skipped")
        self.expect("scripts/test", 0, "1 passed, 0 failed, 0 skipped")
        self.expect("scripts/test --suite b --suite a --suite b", 0, "2 passed, 0 failed, 0 skipped")
        self.expect(
            "scripts/test --all",
            1,
            "2 passed, 1 failed, 0 skipped",
            "FAILED: c: fails exited with 5 .*\n  rerun: .*scripts/test --suite c",
        )

    def test_a_suite_does_not_inherit_the_notification_socket_of_systemd(self):
        self.declare("a default '' A rejects-systemd")
        with mock.patch.dict(os.environ, NOTIFY_SOCKET="/run/host/notify"):
            self.expect("scripts/test", 0, "1 passed, 0 failed, 0 skipped")

    def test_a_skip_is_named_and_fails_only_in_ci_and_with_all(self):
        for script in "skips", "skips-a-case":
            self.declare("a default '' A passes", f"b default '' B {script}")
            self.expect("scripts/test", 0, "1 passed, 0 failed, 1 skipped", "SKIPPED: b: .*frobnicator is missing")
            for command in "scripts/test --all", ".ci/run":
                self.expect(command, 1, "1 passed, 1 failed, 0 skipped", "SKIPPED: b: .*frobnicator is missing")

    def test_a_python_test_file_runs_under_pytest(self):
        self.declare("a default '' A tests/test_a.py")
        for body, status, last_line, note in (
            ("def test_a(): pass", 0, "1 passed, 0 failed, 0 skipped", "1 passed"),
            ("def test_a(): pytest.skip('no frobnicator')", 0, "0 passed, 0 failed, 1 skipped", "a: no frobnicator"),
            ("def test_a(): assert False", 1, "0 passed, 1 failed, 0 skipped", "exited with 1"),
            ("def no_test(): pass", 1, "0 passed, 1 failed, 0 skipped", "exited with 5"),
        ):
            (self.root / "tests/test_a.py").write_text(f"import pytest\n{body}\n")
            self.expect("scripts/test", status, last_line, note)

    def test_a_prerequisite_is_built_once(self):
        self.declare("a default debs A passes", "b default debs B passes")
        self.expect("scripts/test", 0, "2 passed, 0 failed, 0 skipped")
        self.assertEqual((self.root / "packaged").read_text(), "run\n")

    def test_a_failed_prerequisite_fails_only_the_suites_that_need_it(self):
        self.declare("a default debs A passes", "b default '' B passes")
        (self.root / "broken").touch()
        self.expect("scripts/test", 1, "1 passed, 1 failed, 0 skipped", 'FAILED: a: its prerequisite "debs" failed')


class Jobs(Project):
    """scripts/test fails if a test is in no suite, so a test is in a job if its suite is."""

    def setUp(self):
        super().setUp()
        declared = re.findall(r"^suite (\S+) +(\S+)", (ROOT / "tests/suites.sh").read_text(), re.M)
        self.declare(*(f"{name} {runs_in} '' A passes" for name, runs_in in declared))

    def list_suites(self, program, *arguments):
        result = run(self.root / program, *arguments)
        self.assertEqual(result.returncode, 0, result.stdout)
        return re.findall(r"^== suite (\S+):", result.stdout, re.M)

    def test_each_suite_of_the_full_run_is_in_exactly_one_job_of_the_workflow(self):
        workflow = (ROOT / ".github/workflows/ci.yml").read_text()
        scheduled, jobs = map(json.loads, re.findall(r"'(\[.*?\])'", workflow))
        full = self.list_suites("scripts/test", "--full")
        self.assertEqual(full[0], "quick")
        self.assertEqual(self.list_suites(".ci/run"), full)
        self.assertCountEqual([suite for job in jobs for suite in self.list_suites(".ci/run", job)], full)
        self.assertEqual(
            self.list_suites(".ci/run", *scheduled),
            ["seeds", "libfuzzer", "enumerations", "linearizability", "sessions-long"]
            + 2 * ["e2e", "integrations", "fault"],
        )

    def test_wrong_arguments_are_rejected(self):
        self.expect(".ci/run cor", 1, 'run: unknown job "cor"; see .ci/run --help')
        self.expect(".ci/run core nightly", 1, "run: expected at most one job, but got 2; see .ci/run --help")


class MesonSuites(Project):
    def declare_tests(self, *tests, project="project('lapse')\n"):
        (self.root / "meson_options.txt").write_text(MESON_OPTIONS)
        (self.root / "meson.build").write_text(
            project
            + "".join(f"test('{script}', find_program('./{script}'), suite: {suites})\n" for script, suites in tests)
        )

    def test_suites_are_selected_and_skips_are_counted(self):
        self.declare("e2e default build A", "repository default build B", "peers --all build C")
        self.declare_tests(
            ("passes", ["e2e", "no-sanitizer"]),
            ("skips", ["repository"]),
            ("skips-a-case", ["repository"]),
            ("fails", ["peers"]),
            ("fails", ["e2e", "long"]),
        )
        self.expect(
            "scripts/test",
            0,
            "1 passed, 0 failed, 2 skipped",
            "SKIPPED: skips: .*frobnicator",
            "SKIPPED: skips-a-case: .*frobnicator",
        )
        self.expect(".ci/run", 1, "1 passed, 2 failed, 0 skipped")
        self.expect("scripts/test --suite peers", 1, "0 passed, 1 failed, 0 skipped", "FAILED: fails")

    def test_repeated_rounds_count_the_failures_of_each_test_and_keep_their_logs(self):
        shutil.copy(self.root / "fails-twice", self.root / "script")
        self.declare("e2e default build A", "b default '' B script")
        self.declare_tests(("passes", ["e2e", "no-sanitizer"]), ("fails-twice", ["e2e"]))
        counts = "Failures in 3 rounds:\n +2 fails-twice\n +2 b: script exited with 1\n"
        output = self.expect("scripts/test --repeat 3", 1, "5 passed, 4 failed, 0 skipped", counts)
        logs = map(pathlib.Path, re.findall(r"\(log: (.*)\)", output.partition("== summary")[2]))
        self.assertEqual([re.search(r"output (\d)", log.read_text())[1] for log in logs], list("1133"))
        self.assertEqual(list(self.root.glob("build/meson-logs/*round2*")), [])

    def test_a_busy_run_loads_each_cpu_and_omits_the_tests_that_assume_spare_cpu(self):
        self.declare("e2e default build A", "b default '' B script")
        self.declare_tests(("passes", ["e2e"]), ("fails", ["e2e", "alone"]))
        (self.root / "script").write_text(f"#!/bin/sh\npgrep --runstates R --full {self.root}/scripts/test >busy\n")
        (self.root / "script").chmod(0o755)
        self.expect("scripts/test --busy", 0, "2 passed, 0 failed, 0 skipped")
        pids = (self.root / "busy").read_text().split()
        self.assertGreaterEqual(len(pids), len(os.sched_getaffinity(0)))
        eventually(
            "the busy processes have exited", lambda: not any(os.path.exists(f"/proc/{pid}/cwd") for pid in pids)
        )

    def test_an_empty_suite_and_a_test_without_a_suite_fail(self):
        self.declare("e2e default build A", "repository default build B")
        self.declare_tests(("passes", ["e2e"]), ("fails", ["no-sanitizer"]), ("skips", []))
        self.expect(
            "scripts/test",
            1,
            "1 passed, 2 failed, 0 skipped",
            "FAILED: repository: .* has no tests",
            "belong to no suite.*fails.*skips",
        )

    def test_new_seeds_run_until_one_fails_and_the_summary_replays_it(self):
        self.declare("seeds --all build A")
        self.declare_tests(project="project('lapse')\ntest('sim G1', find_program('./fails-again'), suite: 'sim')")
        self.expect("scripts/test --suite seeds", 3, "1 passed, 1 failed, 0 skipped", r"replay: sim --seed \d+")

    def test_each_tier_uses_the_right_builds(self):
        self.declare(
            "quick default minimal A",
            "unit --full tools A",
            "sim --full build A",
            "e2e --full build A",
            "sim-sanitized --full tools A",
            "seeds --all build A",
            "enumerations --all build A",
        )
        self.declare_tests(
            project="""project('lapse', 'c')
            foreach name : ['checked', 'quick']
              alias_target(name, custom_target(output: name + '.out', command: 'true', capture: true))
            endforeach
            foreach name, suites : {'unit': ['unit', 'quick'], 'sim G1': 'sim', 'e2e': 'e2e',
                                    'plain': ['e2e', 'no-sanitizer'], 'enumeration': 'enumerations',
                                    'long': ['e2e', 'no-sanitizer', 'long'],
                                    'alone': ['e2e', 'no-sanitizer', 'long', 'alone']}
              test(name, find_program('./records'), args: [meson.project_build_root(), name], suite: suites)
            endforeach
            """
        )
        log = self.root / "recorded"
        quick, optimized = ["build unit"], ["build sim G1", "build e2e", "build plain"]
        rest = [*optimized, "build-sanitize unit", "build-sanitize sim G1 --seeds 5"]
        release = [
            *optimized,
            "build unit",
            "build sim G1 --seeds 400",
            "build long",
            "build alone",
            "build enumeration",
        ]
        release += [f"build-sanitize-clang {name}" for name in ("unit", "sim G1 --seeds 5", "e2e")]
        for command, expected in {
            "scripts/test": quick,
            "scripts/test --suite unit": ["build-sanitize unit"],
            "scripts/test --suite sim-sanitized": ["build-sanitize sim G1 --seeds 5"],
            "scripts/test --full": quick + rest,
            ".ci/run": quick + rest,
            "scripts/test --all": quick + release,
            "scripts/test --core": [f"build-core {name}" for name in ("unit", "sim G1", "e2e", "plain")],
        }.items():
            with self.subTest(command):
                log.write_text("")
                self.expect(
                    command, 0, f"{len(rest if command == '.ci/run' else expected)} passed, 0 failed, 0 skipped"
                )
                self.assertCountEqual(re.sub(r" --first \d+", "", log.read_text()).splitlines(), expected)


class QuickSuite(Project):
    """The tiny project has a Criterion program and a Python file, each with one case that fails if "broken" exists."""

    FILES = {
        "meson_options.txt": MESON_OPTIONS,
        "meson.build": """project('lapse', 'c')
program = executable('cases', 'cases.c', dependencies: dependency('criterion'))
alias_target('quick', program)
test('c cases', program, suite: 'quick')
test('python cases', find_program('/usr/bin/python3'), args: ['-m', 'pytest', files('cases.py')], suite: 'quick')
test('another suite', program, suite: 'e2e')
""",
        "cases.c": """#include <criterion/criterion.h>
#include <unistd.h>
Test(cases, good) {}
Test(cases, bad) { cr_assert(access("../broken", F_OK) != 0, "planted in C"); }
""",
        "cases.py": """import os, unittest
class Cases(unittest.TestCase):
    def test_good(self): pass
    def test_bad(self): assert not os.path.exists("../broken"), "planted in Python"
""",
    }

    def setUp(self):
        super().setUp()
        self.declare("quick default minimal A", "e2e --full build B")
        for name, content in self.FILES.items():
            (self.root / name).write_text(content)

    def test_it_reuses_the_objects_of_the_quickstart_and_prints_only_its_steps(self):
        run("bash", "-c", f"cd {self.root} && . scripts/lib.sh && configure_minimal && ninja -C build")
        (compiled,) = self.root.glob("build/*.p/*.o")
        compiled_at = compiled.stat().st_mtime_ns
        output = self.expect("scripts/test", 0, "2 passed, 0 failed, 0 skipped")
        self.assertEqual(len(output.splitlines()), 5, output)
        self.assertEqual(compiled.stat().st_mtime_ns, compiled_at)
        self.assertEqual((self.root / "installed").read_text(), "--quick-tests\n")

    def test_a_failure_prints_its_output_and_a_command_that_reruns_only_its_case(self):
        (self.root / "broken").touch()
        output = self.expect("scripts/test", 3, "0 passed, 2 failed, 0 skipped")
        self.assertIn("planted in C", output)
        self.assertIn("planted in Python", output)
        commands = re.findall(r"(?m)^  rerun: (.*)", output)
        self.assertEqual(len(commands), 2, output)
        for command in commands:
            result = run("sh", "-c", f"cd {self.root} && {command}")
            self.assertNotEqual(result.returncode, 0)
            self.assertRegex(result.stdout, r"Tested: 1 \| Passing: 0| 1 failed, 1 deselected ")

    def test_one_file_is_built_and_run_alone(self):
        source = self.root / "tests/test_one.c"
        with open(self.root / "meson.build", "a") as file:
            file.write("test('test_one.c', executable('one', 'tests/test_one.c'), suite: ['e2e', 'quick'])\n")
        for body, status, counts in ("0", 0, "1 passed, 0"), ("oops", 1, "0 passed, 1"), ("1", 1, "0 passed, 1"):
            source.write_text(f"int main(void) {{ return {body}; }}")
            self.expect(f"scripts/test {source}", status, f"{counts} failed, 0 skipped")
        self.expect(f"scripts/test {source} --repeat 2", 1, "0 passed, 2 failed, 0 skipped", " 2 test_one.c")
        self.assertFalse((self.root / "build/cases").exists())
        self.assertEqual((self.root / "installed").read_text(), "--tests\n")

    def test_a_compiler_error_is_printed(self):
        (self.root / "cases.c").write_text("#error planted\n")
        self.assertIn("#error planted", self.expect("scripts/test", 1, "0 passed, 1 failed, 0 skipped"))


class Libraft(Project):
    def test_a_tarball_with_another_checksum_is_rejected(self):
        (self.root / "raft.tar.gz").write_text("another file")
        url = f"LAPSE_LIBRAFT_URL=file://{self.root}/raft.tar.gz"
        result = run("env", url, ROOT / "scripts/build-libraft", self.root / "libraft")
        self.assertEqual(result.returncode, 1)
        self.assertRegex(result.stdout, r"rejected, because its SHA-256 checksum .*\n.*cannot download libraft")
        self.assertEqual(list((self.root / "libraft").iterdir()), [])
