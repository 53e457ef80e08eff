#!/usr/bin/python3
"""Usage: check_core_links.py BUILD

Checks that no program or library of the core in BUILD is linked with an integration, or loads a library that only
integrations need. If BUILD has no integration, also checks that no build command names such a library."""

import pathlib
import re
import subprocess
import sys

CORE = "node/lapsed", "client/lapse", "client/lapse-agent", "client/lapse-login", "client/liblapse.so"
# Matches the file name, the linker option and the header directory of each library.
LIBRARY = re.compile(r"(?:\blib|\s-l)(?:pq|pam|http_parser)\b|/include/postgresql\b")
INTEGRATIONS = "client/integrations/"


def check_binary(build, rules, name):
    target = (build / name).resolve().relative_to(build)
    arguments = re.search(rf"^build {re.escape(str(target))}: c_LINKER.*\n LINK_ARGS = (.*)", rules, re.M)[1]
    loaded = subprocess.check_output(["ldd", build / name], text=True)
    if INTEGRATIONS in arguments:
        yield f"{name} is linked with code from {INTEGRATIONS}"
    for library in sorted(set(LIBRARY.findall(arguments + loaded))):
        yield f"{name} is linked with {library.strip()}, which only integrations may use"


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    build = pathlib.Path(sys.argv[1]).resolve()
    rules = (build / "build.ninja").read_text(encoding="utf-8")
    errors = [error for name in CORE for error in check_binary(build, rules, name)]
    has_integrations = f"\nbuild {INTEGRATIONS}" in rules
    if not has_integrations:
        errors += [f"the build has no integration, but uses {name.strip()}" for name in set(LIBRARY.findall(rules))]
    if errors:
        sys.exit("\n".join(errors))
    print("the core links no integration" + ("" if has_integrations else ", and the build contains none"))


if __name__ == "__main__":
    main()
