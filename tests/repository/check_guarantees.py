#!/usr/bin/python3
"""Checks that docs/guarantees.md is short and states each guarantee, that the last table of tests/guarantees.md has
tests for each guarantee, and that each test is in its file.
Also checks that docs/internals/libraft.md lists exactly the tests of libraft."""

import pathlib
import re
import sys

ROOT = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else __file__).resolve()
ROOT = ROOT if ROOT.is_dir() else ROOT.parents[2]
STATEMENT = "docs/guarantees.md"
STATEMENT_WORDS_MAX = 3000
PAGE = "tests/guarantees.md"
LIBRAFT_TESTS = "tests/unit/raft/consensus/test_libraft.c"
GUARANTEES = [f"G{number}" for number in range(1, 12)]


def statement_faults(text):
    if re.findall(r"^## (G\d+) ", text, flags=re.M) != GUARANTEES:
        yield f"{STATEMENT} must have a section for each of G1 to G11"
    if (words := len(text.split())) > STATEMENT_WORDS_MAX:
        yield f"{STATEMENT} has {words} words, and the limit is {STATEMENT_WORDS_MAX}; move details to a reference page"


def table_faults(text):
    untested = set(GUARANTEES)
    for row in text.partition("\n## Tests\n")[2].partition("|---|\n")[2].splitlines():
        cells = re.fullmatch(r"\| (G\d+) \| `([^`]+)` \| (`[^`]+`.*) \|", row)
        if not cells or cells[1] not in GUARANTEES:
            yield f'{PAGE}: a row of the table "Tests" must have a guarantee, a file and its tests: {row}'
            continue
        guarantee, file, tests = cells.groups()
        untested.discard(guarantee)
        if not (ROOT / file).is_file():
            yield f"{PAGE}: {guarantee}: {file} does not exist"
            continue
        code = (ROOT / file).read_text(encoding="utf-8")
        for test in re.findall(r"`([^`]+)`", tests):
            if not re.search(rf"(def |Test\(\w+, |'){re.escape(test)}\b", code):
                yield f"{PAGE}: {guarantee}: {file} has no test {test}"
    for guarantee in sorted(untested):
        yield f'{PAGE}: {guarantee} names no test: add a row to the table "Tests"'


wrong = list(statement_faults((ROOT / STATEMENT).read_text(encoding="utf-8")))
wrong += table_faults((ROOT / PAGE).read_text(encoding="utf-8"))
libraft = set(re.findall(r"`(\w+)` \|$", (ROOT / "docs/internals/libraft.md").read_text(encoding="utf-8"), flags=re.M))
tested = set(re.findall(r"Test\(libraft, (\w+)", (ROOT / LIBRAFT_TESTS).read_text(encoding="utf-8")))
wrong += [
    f"docs/internals/libraft.md and {LIBRAFT_TESTS}: {name} is only in one of them" for name in sorted(libraft ^ tested)
]
print("\n".join(wrong) or "each guarantee's tests exist")
sys.exit(1 if wrong else 0)
