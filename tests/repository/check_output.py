#!/usr/bin/python3
"""Checks that text which a user may have chosen stays text.

1. A string that is not a literal is printed with output_escaped (base/escaped_output.h), and not with stdio.
2. A string in a suggested command is quoted with SHELL_WORD (base/shell.h), or with shellWord in the console.
3. No program passes a line to a shell.

Usage: check_output.py [SOURCE-ROOT]"""
import pathlib
import re
import sys
from collections.abc import Iterator

DIRECTORIES = ("base", "client", "net", "node", "proto", "raft", "store")
# These files write only the program's own text, a file with its own format, or a string that is escaped later.
NOT_FOR_TERMINALS = re.compile(
    r"""base/(check|cli_flags|escaped_output|html)\.c
    |client/cli/(completion|help|man|plan/plan_write|login/browser)\.c
    |client/integrations/console/entry\.c
    |client/audit/reports/(html_\w+|layout_html|report_probes|undo)\.c
    |client/audit/auditor/audit_event\.c
    |client/agent/(http/denial_page|restart)\.c
    |client/lib/text/output_table\.c
    |.*/examples/.*""",
    re.X,
)
# A stream with this name is a file with its own format, and not a terminal.
FILE_STREAMS = ("file",)
# The program's own text may have several lines: a macro, an example or a help text.
OWN_TEXT = re.compile(r"[A-Z_]+|.*example\w*|.*\.help")
# These values need no quotes: the results of base/shell.h, the IDs that the cluster generates, and the program's text.
SHELL_WORDS = re.compile(
    r"""(.*\?\ )?(SHELL_WORD|SHELL_SLICE|shell_suggest)\(.*|\w*quoted\w*
    |id|.*boot_id|(.*[.>])?(grant|task)((_|\.|->)id)?
    |.*command(->name|->operands)?|flag->\w+|lapse_version\(\)|file_group_hint\(.*""",
    re.X,
)

STRING = r'"(?:[^"\\\n]|\\.)*"'
TOKEN = re.compile(rf"{STRING}|'(?:[^'\\]|\\.)+'|/\*.*?\*/|\w+|\s+|.", re.S)
LITERAL = rf"(?:(?:{STRING}|[A-Z][A-Z_]+|PRI\w+) ?)+"
CONVERSION = re.compile(r"%%|%[-+ #0-9.*$]*(?:hh|h|ll|l|z|j)?[a-zA-Z]")
# A command that has not ended yet. It follows a colon, a backtick or "run", or starts the line.
OPEN_COMMAND = re.compile(
    r"""(?:^|: |`|\\"|\\n *|&& |[Rr]un )(?:sudo )?(?:lapsed?|chmod|chown|systemctl|loginctl|openssl|psql|rm|mv)"""
    r"""(?: (?!and |or |to |is |on |in )[^\s`;\\]*[^\s`;,.:\\])* [^\s`;\\]*$"""
)


def find_calls(source: str) -> Iterator[tuple[int, str, list[str]]]:
    """Yields the line, the name and the arguments of each call."""
    calls: list[tuple[int, str, list[str]]] = []
    line, previous = 1, ""
    for token in TOKEN.findall(source):
        text = " " if token.isspace() or token.startswith("/*") else token
        closed = calls.pop() if text in (")", "}") and calls else None
        if closed is not None and closed[1].isidentifier():
            yield closed[0], closed[1], [" ".join(argument.split()) for argument in closed[2]]
        for call in calls:
            if text == "," and call is calls[-1]:
                call[2].append("")
            else:
                call[2][-1] += text
        if text in ("(", "{"):
            calls.append((line, previous if text == "(" else "", [""]))
        line, previous = line + token.count("\n"), text


def is_literal(expression: str) -> bool:
    """Returns whether the expression is a literal, or a choice between literals."""
    return re.fullmatch(rf"(?:[^?]*\? {LITERAL}: )*{LITERAL}", expression) is not None


def find_strings(arguments: list[str]) -> Iterator[tuple[str, str]]:
    """Yields each string that a format inserts and that is not a literal, with the part of the format before it."""
    for position, argument in enumerate(arguments):
        if not is_literal(argument) or "%" not in argument:
            continue
        text = "".join(part[1:-1] if part[0] == '"' else "d" for part in re.findall(rf"{STRING}|PRI\w+", argument))
        values = iter(arguments[position + 1 :])
        for conversion in CONVERSION.finditer(text):
            consumed = [next(values, '""') for _ in range(conversion[0].count("*") + (conversion[0] != "%%"))]
            if conversion[0].endswith("s") and not is_literal(consumed[-1]):
                yield text[: conversion.start()], consumed[-1]
        return


def prints_raw_string(name: str, arguments: list[str]) -> bool:
    if name in ("puts", "fputs"):
        is_own = is_literal(arguments[0]) or OWN_TEXT.fullmatch(arguments[0])
        return not is_own and arguments[-1] not in FILE_STREAMS
    if name in ("printf", "fprintf", "dprintf"):
        return arguments[0] not in FILE_STREAMS and any(find_strings(arguments))
    return name in ("vprintf", "vfprintf")


def check_c(path: str, source: str) -> Iterator[str]:
    for line, name, arguments in find_calls(source):
        if not NOT_FOR_TERMINALS.fullmatch(path) and prints_raw_string(name, arguments):
            yield f"{path}:{line}: {name} prints a string without escaping it; use output_escaped"
        if name in ("pam_info", "pam_error", "pam_syslog") and any(
            not value.startswith("text_escape(") for _, value in find_strings(arguments)
        ):
            yield f"{path}:{line}: {name} prints a string without escaping it; use text_escape"
        if name in ("system", "popen"):
            yield f"{path}:{line}: {name} passes a line to a shell; pass arguments instead"
        for before, value in find_strings(arguments):
            if OPEN_COMMAND.search(before) and not SHELL_WORDS.fullmatch(value):
                yield f"{path}:{line}: {value} is part of a suggested command; use SHELL_WORD"


def check_javascript(path: str, source: str) -> Iterator[str]:
    for line, text in enumerate(source.splitlines(), 1):
        for command in re.findall(r"`lapse [^`]*`", text):
            if re.search(r"\$\{(?!shellWord\()", command):
                yield f"{path}:{line}: a value is part of a suggested command; use shellWord"


def check_own_rules() -> None:
    for wrong in (
        'fprintf(cli->out, "%" PRIu64 " by %.*s\\n", n, len, name);',
        "fputs(grant->reason, stderr);",
        'printf("%s", n == 1 ? "it" : name);',
        'pam_info(pamh, "lapse: %s", detail);',
        'lapse_fail(error, code, "%u are held; see `lapse lifecycle show %s`", n, hold->name);',
        'output_escaped(out, "To continue, run: lapse lock user %s --reason %s", SHELL_WORD(a, "A"), reason);',
        "system(line);",
    ):
        assert len(list(check_c("client/new.c", wrong))) == 1, wrong
    assert list(check_javascript("new.js", "`lapse lock user ${name}`"))


def main() -> int:
    check_own_rules()
    root = pathlib.Path(sys.argv[1]) if len(sys.argv) > 1 else pathlib.Path(__file__).resolve().parents[2]
    faults = []
    for path in sorted(path for directory in DIRECTORIES for path in (root / directory).rglob("*")):
        check = {".c": check_c, ".js": check_javascript}.get(path.suffix)
        if check is not None and "node_modules" not in path.parts:
            faults += list(check(str(path.relative_to(root)), path.read_text()))
    print("\n".join(faults) or "all printed strings are escaped, and all suggested commands are quoted")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
