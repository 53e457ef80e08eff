#!/usr/bin/python3
"""Usage: tests/run.py BUILD_DIR LOGBASE [--rebuild] [MESON-TEST-ARGUMENT...]

Runs `meson test`, and distinguishes real failures from those caused by a pause of the machine. During the run,
machine-pauses (tests/pauses/) records when the machine was not running. If exactly one test fails, it uses real
clusters, and the machine paused during it, then that test is retried alone. These failures are never retried:

  - a unit, simulator or fuzz test, whether it runs on virtual or on real time, and any test of the suite "quick"
  - a test of a guarantee: it is named after one (test_G5_...), is listed in tests/guarantees.md, or prints "G5: ..."
    or "G5 broken: ..."
  - a crash or a sanitizer finding

With --rebuild, Meson first builds the programs that the selected tests need.

The last line is "N passed, N failed, N skipped". The lines before it name the failed and the skipped tests, and give
a command that reruns each failed case. A Python test file that skips any of its cases counts as skipped, and one that
runs no case has failed. Exit code:

  0  nothing failed
  1  a test failed, or the tests could not be run
  3  a failure occurred that is never retried

Logs are in BUILD_DIR/meson-logs/: LOGBASE.json and .txt, LOGBASE.pauses, and for a retried test LOGBASE-first.txt
and LOGBASE-again.txt. The summary names the directory with the logs of a failed test's processes.
"""

import argparse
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
RETRYABLE_SUITES = {"e2e", "integrations", "fault", "repository", "peers"}
# Matches the output of a failed check of a guarantee, a failed CHECK (base/check.h), a sanitizer, or
# tests/support/harness.py when a process died of a signal other than SIGKILL and SIGTERM.
FINAL = re.compile(r"\bG\d+( broken)?: |can't happen: |Sanitizer|runtime error: |exited -(?!9\b|15\b)")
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

    def is_final(self):
        """Returns whether the failure must not be retried, because a pause of the machine cannot explain it."""
        failed = [case.partition("[")[0].rpartition("::")[2] for case in FAILED_CASES.findall(self.output)]
        page = GUARANTEES.read_text(encoding="utf-8")
        return (
            self.suites.isdisjoint(RETRYABLE_SUITES)
            or FINAL.search(self.output) is not None
            or any(FINAL.search(log) for log in self.read_process_logs())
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

    def pauses(self, pauses):
        return [pause for pause in pauses if pause.begin < self.end and pause.begin + pause.length > self.begin]


class Run:
    def __init__(self, build, logbase):
        self.build, self.logbase = build, logbase
        self.logs = pathlib.Path(build, "meson-logs")

    def log(self, end):
        return self.logs / (self.logbase + end)

    def meson(self, logbase, *args):
        """Runs tests. Returns their results, and whether meson exited with 0."""
        noted = self.logs / f"{logbase}.json"
        noted.unlink(missing_ok=True)
        options = [] if "--rebuild" in args else ["--no-rebuild"]
        options += ["--print-errorlogs", "--logbase", logbase, *(arg for arg in args if arg != "--rebuild")]
        code = subprocess.call(["meson", "test", "-C", self.build, *options])
        return [
            Test(line) for line in noted.read_text(encoding="utf-8").splitlines()
        ] if noted.exists() else [], code == 0

    def run_recording_pauses(self, args):
        """Runs tests like meson(), and also returns the machine's pauses during the run."""
        self.logs.mkdir(exist_ok=True)
        for end in "-first.txt", "-again.json", "-again.txt":
            self.log(end).unlink(missing_ok=True)
        # If machine-pauses cannot run, it prints the reason, and no test is retried.
        with open(self.log(".pauses"), "w", encoding="utf-8") as file:
            meter = subprocess.Popen(
                ["sh", "-c", 'exec "$0"', f"{self.build}/tests/pauses/machine-pauses"],
                stdin=subprocess.DEVNULL,
                stdout=file,
            )
        try:
            tests, content = self.meson(self.logbase, *args)
        finally:
            meter.terminate()
            meter.wait()
        return (
            tests,
            content,
            [Pause(*map(float, line.split())) for line in self.log(".pauses").read_text(encoding="utf-8").splitlines()],
        )

    def retry(self, test, pauses, args):
        """Retries a test alone, prints the outcome, and returns whether it passed."""
        self.log("-first.txt").write_text(test.output, encoding="utf-8")
        options = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
        options.add_argument("-t", "--timeout-multiplier", default="1")
        multiplier = options.parse_known_args(args)[0].timeout_multiplier
        suites = [f"--suite={suite}" for suite in test.suites]
        tests, content = self.meson(f"{self.logbase}-again", f"--timeout-multiplier={multiplier}", *suites, test.name)
        passed = content and [test.result for test in tests] == ["OK"]
        outcome = "passed" if passed else "failed again"
        print(f'\nRetried: "{test.name}" failed while the machine was paused, and {outcome} alone.')
        for pause in pauses:
            start = time.strftime("%H:%M:%S", time.localtime(pause.begin))
            print(f"  {start}: CPU {pause.processor:.0f} was paused for {pause.length:.1f} s")
        print(f"  logs: {self.log('-first.txt')}, {self.log('-again.txt')}")
        for line in test.evidence():
            print(f"  {line}")
        return passed


def main(build, logbase, *args):
    run = Run(build, logbase)
    tests, content, pauses = run.run_recording_pauses(args)
    failed = [test for test in tests if test.result not in PASSED | SKIPPED]
    skipped = [test for test in tests if test.result in SKIPPED]
    passed = len(tests) - len(failed) - len(skipped)
    final = any(test.is_final() for test in failed)
    # Retry only a test that reported its own failure. The cause of a timeout or a kill is unknown.
    if len(failed) == 1 and not final and failed[0].noted["returncode"] == 1 and failed[0].pauses(pauses):
        if run.retry(failed[0], failed[0].pauses(pauses), args):
            failed, passed, content = [], passed + 1, True
    # If meson failed but no test did, it could not run. That counts as a failure, and so does a run without tests.
    n_failed = len(failed) or int(not content or not tests)
    print(f"Results in {run.log('.txt')}:")
    for test in failed:
        print(f"FAILED: {test.name} (log: {run.log('.txt')})")
        for command in test.rerun_commands(build, args):
            print(f"  rerun: {command}")
        for line in test.evidence():
            print(f"  {line}")
    if n_failed and not failed:
        print(f"FAILED: meson test found no test in {build}, or could not build or run it")
    for test in skipped:
        print(f"SKIPPED: {test.name}: {test.skip_reason()}")
    print(f"{passed} passed, {n_failed} failed, {len(skipped)} skipped")
    return 3 if final else int(n_failed > 0)


if __name__ == "__main__":
    if len(sys.argv) < 3 or sys.argv[1].startswith("-"):
        print(__doc__.strip())
        sys.exit(0 if sys.argv[1:] in (["--help"], ["-h"]) else 2)
    sys.exit(main(*sys.argv[1:]))
