#!/usr/bin/python3
"""Checks that every LIMIT_ macro has its own comment, and that the values in docs/reference/limits.md match the macros.
On that page, a comment after each value names its macro, as in "64 KiB <!--LIMIT_MESSAGE_IN-->"."""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
PAGE = "docs/reference/limits.md"
DIRECTORIES = "base", "net", "proto", "store", "raft", "node", "client", "bench"
MACRO = re.compile(r"^(?:/\*((?:(?!\*/).)*)\*/\n)?#define (LIMIT_\w+) +([^\n]*)", re.M | re.S)
VALUE = re.compile(r"(\d[\d,]*)(?: (\w+))? <!--(LIMIT_\w+)-->")
SIZE_UNITS = {"": 1, "bytes": 1, "KiB": 1 << 10, "MiB": 1 << 20}
TIME_UNITS = {"ms": 1, "s": 1000, "minutes": 60_000, "hour": 3_600_000, "hours": 3_600_000, "days": 86_400_000}


def evaluate(name, expressions):
    """Returns the value of a macro whose expression consists of integers and other LIMIT_ macros."""
    expression = re.sub(r"LIMIT_\w+", lambda found: str(evaluate(found[0], expressions)), expressions[name])
    return eval(re.sub(r"(?<=\d)(ull|u|LL)\b", "", expression).replace("/", "//"), {"__builtins__": {}})


def line_faults(line, expressions):
    for number, unit, name in VALUE.findall(line):
        units = TIME_UNITS if "MS" in name.split("_") else SIZE_UNITS
        if name not in expressions:
            yield f"{name} is not defined"
        elif unit not in units:
            yield f'"{unit}" is not a unit for {name}; use one of {list(units)}'
        elif int(number.replace(",", "")) * units[unit] != (value := evaluate(name, expressions)):
            yield f"{name} is {value}, but the page has {number} {unit}".rstrip()
    unverified = VALUE.sub("", line)
    if "<!--" in unverified or (line.startswith("|") and re.search(r"\d", unverified.split("|")[2])):
        yield "each value must be a number with an optional unit, followed by a comment that names its macro"


def main():
    expressions, errors = {}, []
    for path in (path for directory in DIRECTORIES for path in sorted((ROOT / directory).rglob("*.[ch]"))):
        for comment, name, expression in MACRO.findall(path.read_text(encoding="utf-8")):
            expressions[name] = expression
            if not comment.strip():
                errors.append(f"{path.relative_to(ROOT)}: {name} has no comment; describe it on the line above")
    for number, line in enumerate((ROOT / PAGE).read_text(encoding="utf-8").splitlines(), 1):
        errors += [f"{PAGE}:{number}: {fault}" for fault in line_faults(line, expressions)]
    if errors:
        sys.exit("\n".join(errors))
    print(f"{PAGE} matches the headers")


if __name__ == "__main__":
    main()
