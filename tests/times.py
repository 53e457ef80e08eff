#!/usr/bin/python3
"""Usage: tests/times.py [BUILD_DIR...]

Prints a Markdown table of how long the parts of scripts/test took. For each build directory (default: build*/), it
lists the build and each kind of test, with the five slowest tests. It reads .ninja_log and meson-logs/*.json.

The figures describe one complete run only if the run started without build directories, because earlier builds and
tests are also counted. Builds and kinds of tests run in parallel, so the rows add up to more than the total.
"""

import collections
import json
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
KINDS = {"unit": "unit and fuzz", "fuzz": "unit and fuzz", "sim": "simulator"}
SLOWEST = 5


def duration(spans):
    """Returns the total time during which at least one of the spans was running, formatted in minutes and seconds."""
    total, until = 0, 0
    for begin, took, _ in sorted(spans):
        total += max(0, begin + took - max(begin, until))
        until = max(until, begin + took)
    minutes, seconds = divmod(round(total), 60)
    return f"{minutes} min {seconds:02} s" if minutes else f"{seconds} s"


def build_steps(directory):
    """Returns (start time, seconds, output) for each build step. A step with several outputs has several lines in
    .ninja_log, which share the start time in their third field."""
    steps = {}
    for line in (directory / ".ninja_log").read_text(encoding="utf-8").splitlines()[1:]:
        begin_ms, end_ms, began_ns, output, command = line.split("\t")
        steps[began_ns, command] = int(began_ns) / 1e9, (int(end_ms) - int(begin_ms)) / 1000, output
    return list(steps.values())


def tests_by_kind(directory):
    """Returns (kind, tests) pairs, with (start time, seconds, name) for each test."""
    kinds = collections.defaultdict(list)
    for log in sorted(directory.glob("meson-logs/*.json")):
        for line in log.read_text(encoding="utf-8").splitlines():
            try:
                test = json.loads(line)
            except ValueError:
                sys.exit(
                    f"times.py: cannot parse {log}, because a line is incomplete; wait until the tests have finished"
                )
            suites, _, name = test["name"].rpartition(" / ")
            kind = next(
                (KINDS[suite] for suite in suites.partition(":")[2].split("+") if suite in KINDS),
                "cluster and repository",
            )
            kinds[kind].append((test["starttime"], test["duration"], name))
    return sorted(kinds.items(), reverse=True)


def rows(directory):
    """Yields (title, spans, details) for each row of the table."""
    steps = build_steps(directory)
    in_tests = sum(took for _, took, output in steps if output.startswith("tests/"))
    share = 100 * in_tests / max(1, sum(took for _, took, _ in steps))
    yield f"`{directory.name}/`: build", steps, f"{len(steps)} steps; tests take {share:.0f} % of the time"
    for kind, tests in tests_by_kind(directory):
        slowest = sorted(tests, key=lambda test: -test[1])[:SLOWEST]
        yield (
            f"`{directory.name}/`: {len(tests)} {kind} tests",
            tests,
            f"{sum(took for _, took, _ in tests):,.0f} s in total; the slowest: "
            + ", ".join(f"{name} ({took:.0f} s)" for _, took, name in slowest),
        )


def main(*names):
    directories = [pathlib.Path(name).resolve() for name in names] or sorted(ROOT.glob("build*/"))
    directories = [directory for directory in directories if (directory / ".ninja_log").exists()]
    if not any(log for directory in directories for log in directory.glob("meson-logs/*.json")):
        sys.exit(f"times.py: no tests have run in {' or '.join(names) or ROOT / 'build*'}; run scripts/test first")
    print("| Part | Elapsed time | Details |\n|---|---|---|")
    whole = []
    for part, spans, details in (row for directory in directories for row in rows(directory)):
        print(f"| {part} | {duration(spans)} | {details} |")
        whole += spans
    print(f"| Total | {duration(whole)} | |")


if __name__ == "__main__":
    if set(sys.argv) & {"--help", "-h"}:
        print(__doc__.strip())
    else:
        main(*sys.argv[1:])
