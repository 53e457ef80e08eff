#!/usr/bin/python3
"""Checks that each guarantee in docs/guarantees.md lists its tests, and that each test exists in the listed file.
Also checks that docs/internals/libraft.md lists exactly the tests of libraft."""

import pathlib
import re
import sys

ROOT = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else __file__).resolve()
ROOT = ROOT if ROOT.is_dir() else ROOT.parents[2]
PAGE = "docs/guarantees.md"


def faults(text):
    for section in re.split(r"^## (?=G\d)", text, flags=re.M)[1:]:
        guarantee = section.split()[0]
        shown = re.findall(r"^Shown by (.*)$", section, flags=re.M)
        if not shown and "**Not kept" not in section:
            yield f'{PAGE}: {guarantee} names no test: add a line that begins with "Shown by"'
        for part in "; ".join(shown).split("; "):
            file, *tests = re.findall(r"`([^`]+)`", part) or [None]
            if file is None:
                continue
            if not tests or not (ROOT / file).is_file():
                yield f"{PAGE}: {guarantee}: {file} does not exist, or none of its tests is listed"
                continue
            code = (ROOT / file).read_text(encoding="utf-8")
            yield from (
                f"{PAGE}: {guarantee}: {file} has no test {test}"
                for test in tests
                if not re.search(rf"(def |Test\(\w+, |'){re.escape(test)}\b", code)
            )


found = (ROOT / PAGE).read_text(encoding="utf-8")
wrong = list(faults(found))
if len(re.findall(r"^## G\d", found, flags=re.M)) != 11:
    wrong.append(f"{PAGE} must have a section for each of G1 to G11")
libraft = set(re.findall(r"`(\w+)` \|$", (ROOT / "docs/internals/libraft.md").read_text(encoding="utf-8"), flags=re.M))
tested = set(re.findall(r"Test\(libraft, (\w+)", (ROOT / "tests/unit/raft/test_libraft.c").read_text(encoding="utf-8")))
wrong += [
    f"docs/internals/libraft.md and tests/unit/raft/test_libraft.c: {name} is only in one of them"
    for name in sorted(libraft ^ tested)
]
print("\n".join(wrong) or "each guarantee's tests exist")
sys.exit(1 if wrong else 0)
