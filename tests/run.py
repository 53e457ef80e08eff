#!/usr/bin/python3
"""Usage: tests/run.py BUILD_DIR LOGBASE [--rebuild] [MESON-TEST-ARGUMENT...]

Runs `meson test`, and summarizes the results. No test is retried. During the run, machine-pauses (tests/pauses/)
records when the machine was not running, and the summary lists the pauses during each failed test.

With --rebuild, Meson first builds the programs that the selected tests need.

The last line is "N passed, N failed, N skipped". The lines before it name the failed and the skipped tests, and give
a command that reruns each failed case. A Python test file that skips any of its cases counts as skipped, and one that
runs no case has failed. Exit code:

  0  nothing failed
  1  a test failed, or the tests could not be run
  3  a failure occurred that a pause of the machine cannot explain:
       - a unit, simulator, fuzz or chaos test, or a test of the suite "quick"
       - a test of a guarantee: it is named after one (test_G5_...), is listed in tests/guarantees.md, or prints
         "G5: ..." or "G5 broken: ..."
       - a crash or a sanitizer finding

Logs are in BUILD_DIR/meson-logs/: LOGBASE.json, .txt and .pauses. The summary names the directory with the logs of a
failed test's processes.
"""

import collections
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys
import time

GUARANTEES = pathlib.Path(__file__).resolve().with_name("guarantees.md")
REAL_TIME_SUITES = {"e2e", "integrations", "fault", "repository", "peers"}
# Matches the output of a failed check of a guarantee, a failed CHECK (base/check.h), a sanitizer, or
# tests/support/harness.py when a process died of a signal other than SIGKILL and SIGTERM.
SEVERE = re.compile(r"\bG\d+( broken)?: |can't happen: |Sanitizer|runtime error: |exited -(?!9\b|15\b)")
PASSED, SKIPPED = {"OK", "EXPECTEDFAIL"}, {"SKIP"}
# These match the summary that pytest prints with -rfEs. It exits with 0 after it has skipped cases.
SKIPPED_CASES = re.compile(r"^SKIPPED \[\d+\] \S+ (.*)", flags=re.M)
FAILED_CASES = re.compile(r"^(?:FAILED|ERROR|(?:[\[(].* )?SUBFAIL.*?) \S+\.py::(\S+)", flags=re.M)
# The environment variables that change what a test does.
TEST_VARIABLES = re.compile(r"LAPSE_(LONG|FEW|CHAOS_\w+|WAIT_TIMEOUT_S)|(A|UB)SAN_OPTIONS")
RERUN_COMMANDS_MAX = 5  # For each failed test.

Pause = collections.namedtuple("Pause", "begin length processor")


class Test:
    """One test result, from a line of meson's LOGBASE.json. Names in that file have the form "lapse:e2e / upgrade"."""

    def __init__(self, line):
        self.noted = json.loads(line)
        self.result, self.begin = self.noted["result"], self.noted["starttime"]
        self.end = self.begin + self.noted["duration"]
        suites, _, self.name = self.noted["name"].rpartition(" / ")
        self.suites = set(suites.partition(":")[2].split("+"))
        self.output = self.noted.get("stdout", "") + self.noted.get("stderr", "")
        if self.result == "OK" and SKIPPED_CASES.search(self.output):
            self.result = "SKIP"

    def skip_reason(self):
        """Returns the reasons that the test printed, or else its last line of output."""
        reasons = SKIPPED_CASES.findall(self.output) or re.findall(r"\bskipped[:,]? (.+)", self.output)
        return "; ".join(dict.fromkeys(reasons)) or self.output.strip().rpartition("\n")[2]

    def is_severe(self):
        """Returns whether the failure is one that a pause of the machine cannot explain."""
        failed = [case.partition("[")[0].rpartition("::")[2] for case in FAILED_CASES.findall(self.output)]
        page = GUARANTEES.read_text(encoding="utf-8")
        return (
            self.suites.isdisjoint(REAL_TIME_SUITES)
            or SEVERE.search(self.output) is not None
            or any(SEVERE.search(log) for log in self.read_process_logs())
            or any(name.startswith("test_G") or f"`{name}`" in page for name in failed)
        )

    def read_process_logs(self):
        for directory in set(re.findall(r"^process logs: (.+)", self.output, flags=re.M)):
            for path in filter(pathlib.Path.is_file, pathlib.Path(directory).rglob("*.log")):
                yield path.read_text(encoding="utf-8", errors="replace")

    def failed_cases(self):
        """Returns, for each failed case, the argument with which Criterion or pytest selects it."""
        if "pytest" in self.noted["command"]:
            cases = [f'-k "{case.replace("::", " and ")}"' for case in FAILED_CASES.findall(self.output)]
        else:
            cases = re.findall(r"^\[FAIL\] (\w+)::(\w+)", self.output, flags=re.M)
            cases = [f"--filter={suite}/{name}" for suite, name in cases]
        return list(dict.fromkeys(cases))

    def rerun_commands(self, build, args):
        """Returns shell commands that rebuild and rerun each failed case, or the whole test if it has no cases."""
        variables = [
            f"{name}={shlex.quote(value)}" for name, value in os.environ.items() if TEST_VARIABLES.fullmatch(name)
        ]
        # Tests in different suites can have the same name.
        suite = min(self.suites - {"no-sanitizer", "long"} or self.suites)
        command = ["meson", "test", "-v", "-t0", "-C", os.path.relpath(build), f"--suite={suite}", self.name]
        selections = [[f"--test-args={case}"] for case in self.failed_cases()[:RERUN_COMMANDS_MAX]]
        selections = selections or [[arg for arg in args if arg.startswith("--test-args=")]]
        return [" ".join([*variables, shlex.join(command + selection)]) for selection in selections]

    def evidence(self):
        """Returns the lines that name the logs of the test's processes, or replay a simulator's failed seeds."""
        lines = re.findall(r"^ *((?:process logs|replay): .*)", self.output, flags=re.M)
        return list(dict.fromkeys(lines))[:RERUN_COMMANDS_MAX]

    def describe_pauses(self, pauses):
        """Yields a line for each of the pauses that overlaps the test."""
        for pause in pauses:
            if pause.begin < self.end and pause.begin + pause.length > self.begin:
                start = time.strftime("%H:%M:%S", time.localtime(pause.begin))
                yield f"pause: CPU {pause.processor:.0f} did not run for {pause.length:.1f} s at {start}"


class Run:
    def __init__(self, build, logbase):
        self.build, self.logbase = build, logbase
        self.logs = pathlib.Path(build, "meson-logs")

    def log(self, end):
        return self.logs / (self.logbase + end)

    def meson(self, args):
        """Runs tests. Returns their results, and whether meson exited with 0."""
        noted = self.log(".json")
        noted.unlink(missing_ok=True)
        options = [] if "--rebuild" in args else ["--no-rebuild"]
        options += ["--print-errorlogs", "--logbase", self.logbase, *(arg for arg in args if arg != "--rebuild")]
        code = subprocess.call(["meson", "test", "-C", self.build, *options])
        return [
            Test(line) for line in noted.read_text(encoding="utf-8").splitlines()
        ] if noted.exists() else [], code == 0

    def run_recording_pauses(self, args):
        """Runs tests like meson(), and also returns the machine's pauses during the run."""
        self.logs.mkdir(exist_ok=True)
        # If machine-pauses cannot run, it prints the reason, and the tests run without it.
        with open(self.log(".pauses"), "w", encoding="utf-8") as file:
            meter = subprocess.Popen(
                ["sh", "-c", 'exec "$0"', f"{self.build}/tests/pauses/machine-pauses"],
                stdin=subprocess.DEVNULL,
                stdout=file,
            )
        try:
            tests, content = self.meson(args)
        finally:
            meter.terminate()
            meter.wait()
        return (
            tests,
            content,
            [Pause(*map(float, line.split())) for line in self.log(".pauses").read_text(encoding="utf-8").splitlines()],
        )


def main(build, logbase, *args):
    run = Run(build, logbase)
    tests, content, pauses = run.run_recording_pauses(args)
    failed = [test for test in tests if test.result not in PASSED | SKIPPED]
    skipped = [test for test in tests if test.result in SKIPPED]
    passed = len(tests) - len(failed) - len(skipped)
    # If meson failed but no test did, it could not run. That counts as a failure, and so does a run without tests.
    n_failed = len(failed) or int(not content or not tests)
    print(f"Results in {run.log('.txt')}:")
    for test in failed:
        print(f"FAILED: {test.name} (log: {run.log('.txt')})")
        for command in test.rerun_commands(build, args):
            print(f"  rerun: {command}")
        for line in *test.evidence(), *test.describe_pauses(pauses):
            print(f"  {line}")
    if n_failed and not failed:
        print(f"FAILED: meson test found no test in {build}, or could not build or run it")
    for test in skipped:
        print(f"SKIPPED: {test.name}: {test.skip_reason()}")
    print(f"{passed} passed, {n_failed} failed, {len(skipped)} skipped")
    return 3 if any(test.is_severe() for test in failed) else int(n_failed > 0)


if __name__ == "__main__":
    if len(sys.argv) < 3 or sys.argv[1].startswith("-"):
        print(__doc__.strip())
        sys.exit(0 if sys.argv[1:] in (["--help"], ["-h"]) else 2)
    sys.exit(main(*sys.argv[1:]))
