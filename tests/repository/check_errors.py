#!/usr/bin/python3
"""Checks that docs/reference/errors.md lists every error code, exit code and denial reason, and no obsolete log
message. Also checks that every denial reason has an explanation in proto/grant/reasons.c."""

import pathlib
import re
import sys

ROOT = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else __file__).resolve()
ROOT = ROOT if ROOT.is_dir() else ROOT.parents[2]
PAGE = "docs/reference/errors.md"
TEXT = r'((?:"(?:[^"\\]|\\.)*"\s*)+)'
LOGGED = [
    re.compile(call + TEXT)
    for call in (
        r"\blog_(?:warn|error)\(\s*",
        r"\blog_(?:access|format_line)\(LOG_(?:WARN|ERROR),\s*",
        # This function passes its string to the log.
        r"\bpoint_complain\(\w+,\s*",
    )
]


def read(path):
    return (ROOT / path).read_text(encoding="utf-8")


def join_literals(literals):
    return "".join(re.findall(r'"((?:[^"\\]|\\.)*)"', literals)).replace('\\"', '"')


def find_log_messages():
    for path in [path for top in ("base", "net", "node", "client") for path in ROOT.glob(f"{top}/**/*.c")]:
        code = path.read_text(encoding="utf-8")
        yield from (join_literals(found) for pattern in LOGGED for found in pattern.findall(code))


def find_codes():
    yield from (f"`{code}`" for code in re.findall(r"LAPSE_(\w+) = [1-9]", read("base/result.h")))
    reasons = re.search(r"names\[\] = \{(.*?)\}", read("client/point/counters.c"), re.S)[1]
    yield from (f"`{reason}`" for reason in re.findall(r'"(\w+)"', reasons))
    yield from (f"| {code} |" for code in re.findall(r"CLI_\w+ = (\d+)", read("client/cli/cli.h")))


page = read(PAGE)
logged = {f"| `{message}` |" for message in find_log_messages()}
rows = re.findall(r"^\| `.*?` \|", page[page.index("## Log messages") :], re.M)
wrong = [f"{PAGE} lacks {entry}: document its meaning and the next step" for entry in find_codes() if entry not in page]
wrong += [
    f"{PAGE} has {row}, which no longer occurs in the source; remove the row" for row in rows if row not in logged
]
table = read("proto/grant/reasons.c")
reported = {
    *re.findall(r'"(\w+)"', re.search(r"names\[\] = \{(.*?)\}", read("client/point/counters.c"), re.S)[1]),
    *(
        code
        for path in ROOT.glob("client/**/*.c")
        for code in re.findall(r'(?:verdict = |reason = |refuse\(\w+, )"([A-Z_]+)"', path.read_text(encoding="utf-8"))
    ),
}
wrong += [
    f"proto/grant/reasons.c lacks {code}: add an explanation and the next step"
    for code in sorted(reported - {"ALLOWS", "PUBLIC"})
    if f'{{"{code}",' not in table
]
print("\n".join(wrong) or "every error is documented")
sys.exit(1 if wrong else 0)
