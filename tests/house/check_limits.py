#!/usr/bin/python3
"""Usage: check_limits.py [--write]

Checks that every LIMIT_ macro has its own comment and that docs/reference/limits.md matches the headers.
With --write, regenerates docs/reference/limits.md."""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/reference/limits.md"
DIRECTORIES = "base", "net", "proto", "store", "raft", "node", "client", "bench"
LIMIT = re.compile(r"^(?:/\*((?:(?!\*/).)*)\*/\n)?#define (LIMIT_\w+) +([^\n]*)", re.M | re.S)
INTRODUCTION = """# Limits

Every queue, message, string and connection count has a named limit ([guarantee G8](../guarantees.md)). Limits are
compile-time constants. Sizes are in bytes and exclude the terminating NUL. A name that contains `_MS`, `_NS` or `_S` is
a time in milliseconds, nanoseconds or seconds.

`tests/house/check_limits.py --write` generates this page from the headers.
"""


def format_value(expression):
    """Returns a C constant expression without integer suffixes and enclosing parentheses."""
    return re.sub(r"^\((.*)\)$", r"\1", re.sub(r"(?<=\d)(ull|u|LL)\b", "", expression))


def format_description(comment):
    return re.sub(r"\bLIMIT_\w+", r"`\g<0>`", " ".join(comment.replace("\n *", " ").split()))


def main():
    page, errors = INTRODUCTION, []
    for path in (path for directory in DIRECTORIES for path in sorted((ROOT / directory).rglob("*.[ch]"))):
        header, limits = path.relative_to(ROOT), LIMIT.findall(path.read_text(encoding="utf-8"))
        if limits:
            page += f"\n## `{header}`\n\n| Name | Value | Description |\n|---|---|---|\n"
        for comment, name, value in limits:
            page += f"| `{name}` | `{format_value(value)}` | {format_description(comment)} |\n"
            if not comment.strip():
                errors.append(f"{header}: {name} has no comment; describe the limit on the line above it")
    if sys.argv[1:] == ["--write"]:
        PAGE.write_text(page, encoding="utf-8")
    elif PAGE.read_text(encoding="utf-8") != page:
        errors.append("docs/reference/limits.md does not match the headers; run tests/house/check_limits.py --write")
    if errors:
        sys.exit("\n".join(errors))
    print("docs/reference/limits.md matches the headers")


if __name__ == "__main__":
    main()
