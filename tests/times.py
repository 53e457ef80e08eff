#!/usr/bin/python3
"""Usage: tests/times.py [BUILD_DIR...]

Prints where the time of scripts/test went, as a table in Markdown: for each build directory (without arguments: build*/) its build, and its
tests by kind, with the five that took longest. It reads what a run leaves there: .ninja_log and meson-logs/*.json.

The figures are a whole run's only if it began without these directories: what was built or tested there by hand counts, too. Kinds of
tests run side by side, and so do builds: rows add up to more than the last one, "all".
"""

import collections
import json
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
KINDS = {"unit": "unit and fuzz", "fuzz": "unit and fuzz", "sim": "simulator"}
SLOWEST = 5


def duration(spans):
    """How long at least one of them lasted."""
    total, until = 0, 0
    for begin, took, _ in sorted(spans):
        total += max(0, begin + took - max(begin, until))
        until = max(until, begin + took)
    minutes, seconds = divmod(round(total), 60)
    return f"{minutes} min {seconds:02} s" if minutes else f"{seconds} s"


def build_steps(directory):
    """Begin, seconds and output of each. One with several outputs has several lines; the third field is the moment at which it began."""
    steps = {}
    for line in (directory / ".ninja_log").read_text(encoding="utf-8").splitlines()[1:]:
        begin_ms, end_ms, began_ns, output, command = line.split("\t")
        steps[began_ns, command] = int(began_ns) / 1e9, (int(end_ms) - int(begin_ms)) / 1000, output
    return list(steps.values())


def tests_by_kind(directory):
    """The same of each test."""
    kinds = collections.defaultdict(list)
    for log in sorted(directory.glob("meson-logs/*.json")):
        for line in log.read_text(encoding="utf-8").splitlines():
            try:
                test = json.loads(line)
            except ValueError:
                sys.exit(f"times.py: {log} has a line that isn't whole: do tests run just now?")
            suites, _, name = test["name"].rpartition(" / ")
            kind = next((KINDS[suite] for suite in suites.partition(":")[2].split("+") if suite in KINDS), "end to end, and others")
            kinds[kind].append((test["starttime"], test["duration"], name))
    return sorted(kinds.items(), reverse=True)


def rows(directory):
    """Each with its spans: part, spans, what takes it."""
    steps = build_steps(directory)
    in_tests = sum(took for _, took, output in steps if output.startswith("tests/"))
    yield f"`{directory.name}/`: build", steps, f"{len(steps)} steps; tests {100 * in_tests / max(1, sum(took for _, took, _ in steps)):.0f} %"
    for kind, tests in tests_by_kind(directory):
        slowest = sorted(tests, key=lambda test: -test[1])[:SLOWEST]
        yield (f"its {len(tests)} tests: {kind}", tests,
               f"{sum(took for _, took, _ in tests):,.0f} s in all: {', '.join(f'{name} {took:.0f}' for _, took, name in slowest)}")


def main(*names):
    directories = [pathlib.Path(name).resolve() for name in names] or sorted(ROOT.glob("build*/"))
    directories = [directory for directory in directories if (directory / ".ninja_log").exists()]
    if not any(log for directory in directories for log in directory.glob("meson-logs/*.json")):
        sys.exit(f"times.py: no tests have run in {' or '.join(names) or ROOT / 'build*'}: run scripts/test first")
    print("| part | wall | what takes it |\n|---|---|---|")
    whole = []
    for part, spans, what in (row for directory in directories for row in rows(directory)):
        print(f"| {part} | {duration(spans)} | {what} |")
        whole += spans
    print(f"| all | {duration(whole)} | |")


if __name__ == "__main__":
    if set(sys.argv) & {"--help", "-h"}:
        print(__doc__.strip())
    else:
        main(*sys.argv[1:])
