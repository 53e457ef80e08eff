#!/usr/bin/python3
"""Prints the `lapse` commands that are suggested in messages, help, the console, alerts and the prose of documents.
tests/unit/client/cli/test_suggested_commands.c passes each one to the parser. With the argument "lapsed", prints the
commands of that program.

Each line contains the file, a kind and the command's words, separated by tabs. "?" is a value that the program or the
reader fills in. The kinds are:
  whole   after a colon: the reader will paste the command, so it must be complete
  part    in backticks, quotes or parentheses: the command may be incomplete, but its words must be valid
  prose   elsewhere: the sentence may continue after the command, and "lapse" may be a verb"""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
PROGRAM = sys.argv[1] if len(sys.argv) > 1 else "lapse"
STRING = r'"(?:[^"\\\n]|\\.)*"'
# Comments and character literals are matched only to skip them. A string continues across macros; those other than PRI*
# count as values.
C_PARTS = re.compile(rf"/\*.*?\*/|'(?:[^'\\]|\\.)'|({STRING}(?:[\s\\]*(?:[A-Z][A-Za-z0-9_]*[\s\\]*)?{STRING})*)", re.S)
# A command ends at the end of the string, the line, the quotation or the clause.
COMMAND = re.compile(
    rf"""(: +|[`("]|^ *|\$ |(?<= )){PROGRAM} ((?=[a-z]|--)(?:'[^'\n]*'|(?<=\s)"[^"\n]*"|(?![.,:?](?:\s|$))[^`()"""
    r"""";\n|<>&#\\])*)""",
    re.M,
)
MACRO = re.compile(rf"^#define (\w+) ({STRING})$", re.M)


def find_strings():
    for directory in "base", "net", "proto", "store", "raft", "node", "client":
        for path in sorted((ROOT / directory).rglob("*.[ch]")):
            code = path.read_text(encoding="utf-8")
            if f"{PROGRAM} " not in code:
                continue
            code = re.sub(r"EXAMPLES\(\w+\) =.*?NO_EXAMPLES", "", code, flags=re.S)  # test_lapse_cli.sh runs them
            macros = dict(MACRO.findall(code))
            code = re.sub(r'(?<=" )[A-Z_]+', lambda name: macros.get(name[0], name[0]), code)
            for strings in filter(None, C_PARTS.findall(code)):
                parts = re.findall(rf"{STRING}|\w+", strings)
                text = "".join(
                    part[1:-1] if part[0] == '"' else "u" if part.startswith("PRI") else "%s" for part in parts
                )
                yield path, text.replace('\\"', '"').replace("\\n", "\n").replace("\\r", "\n")
    for path in sorted((ROOT / "client/integrations/console/pages").glob("*.js")):
        code = re.sub(r"^\s*(//|/?\*).*", "", path.read_text(encoding="utf-8"), flags=re.M)
        yield path, re.sub(r"\$\{[^{}]*\}", "%s", code).replace("<code>", "`").replace("'lapse ", "`lapse ").replace(
            "'", "`"
        )
    yield ROOT / "dist/monitoring/lapse-alerts.yml", (ROOT / "dist/monitoring/lapse-alerts.yml").read_text(
        encoding="utf-8"
    )
    for path in [ROOT / "README.md", *sorted(set(ROOT.glob("docs/**/*.md")) - set(ROOT.glob("docs/design/*.md")))]:
        # Other tests run the code blocks of the documents.
        yield path, "\n".join(re.findall(r"`lapsed? [^`\n]*`", path.read_text(encoding="utf-8")))


for source, content in find_strings():
    for before, command in COMMAND.findall(content):
        kind = "whole" if before.startswith(":") else "part" if before in ("`", "(", '"') else "prose"
        words = [word.strip("'\"") for word in re.findall(r"""'[^']*'|"[^"]*"|\S+""", command.removesuffix("..."))]
        words = [
            word.split("%")[0]
            if re.match(r"--[a-z]", word)
            else "?"
            if re.search(r"%|\.\.|[$]|^[A-Z{]", word)
            else word
            for word in words
        ]
        print(source.relative_to(ROOT), kind, *words, sep="\t")
