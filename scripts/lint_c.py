"""Usage: lint_c.py CLANG-TIDY FILE...

Runs clang-tidy in parallel on C files and headers, for scripts/lint. The flags come from build/compile_commands.json.
A finding counts only if it is located in the checked file, so an included file is not linted. An error of the compiler
counts in any file, because it prevents the analysis.
"""

import concurrent.futures
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[1]
BUILD = ROOT / "build"
# Files that the build does not list, such as examples, may include the public headers and those of libpq.
EXTRA_INCLUDES = ROOT / "client/lib/include", BUILD / "client", "/usr/include/postgresql"
# The first line of a diagnostic. Its source lines and its notes follow.
DIAGNOSTIC = re.compile(r"(?m)^(?=(?:\S.*:\d+:\d+: )?(?:warning|error): )")


def generate_headers() -> None:
    """Builds the generated headers. Ninja first updates compile_commands.json if a meson.build has changed."""
    subprocess.run(["ninja", "--quiet", "build.ninja"], cwd=BUILD, check=True)
    targets = subprocess.check_output(["ninja", "-t", "targets", "all"], cwd=BUILD, text=True)
    if headers := re.findall(r"(?m)^(.*\.(?:h|inc)): CUSTOM_COMMAND", targets):
        subprocess.run(["ninja", "--quiet", *headers], cwd=BUILD, check=True)


def read_commands() -> dict[pathlib.Path, str]:
    """Maps each C file of the build to its first compiler command."""
    entries = json.loads((BUILD / "compile_commands.json").read_text())
    return {pathlib.Path(os.path.normpath(BUILD / entry["file"])): entry["command"] for entry in reversed(entries)}


def select_flags(source: pathlib.Path, commands: dict[pathlib.Path, str]) -> list[str]:
    """Returns the preprocessor flags of a file. A file that the build does not list gets those of the nearest one."""
    c_file = source.with_suffix(".c")
    if c_file not in commands:
        c_file = max(commands, key=lambda path: len(os.path.commonpath([path, source])))
    flags, words = [], iter(shlex.split(commands[c_file]))
    for word in words:
        if word in ("-iquote", "-isystem", "-include"):
            flags += [word, next(words)]
        elif word.startswith(("-D", "-U", "-I", "-iquote", "-isystem", "-std=", "-pthread")):
            flags.append(word)
    # The fortified wrappers of glibc would hide the library's functions from the checks.
    return [*flags, "-U_FORTIFY_SOURCE", *(f"-idirafter{directory}" for directory in EXTRA_INCLUDES)]


def check_file(clang_tidy: str, source: pathlib.Path, flags: list[str]) -> str:
    """Returns the findings in a file, or an empty string."""
    command = [clang_tidy, "--quiet", f"--config-file={ROOT}/.clang-tidy", str(source), "--", *flags]
    result = subprocess.run(command, cwd=BUILD, capture_output=True, text=True, errors="replace")
    if result.returncode != 0:
        return f"{result.stdout}{result.stderr}cannot analyze {source}: exit code {result.returncode}\n"
    return "".join(finding for finding in DIAGNOSTIC.split(result.stdout) if finding.startswith(f"{source}:"))


def main(clang_tidy: str, *files: str) -> int:
    try:
        generate_headers()
    except subprocess.CalledProcessError:
        sys.exit("cannot build the generated headers; see the output of ninja above")
    commands = read_commands()
    sources = [ROOT / file for file in files]
    with concurrent.futures.ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        findings = "".join(pool.map(lambda path: check_file(clang_tidy, path, select_flags(path, commands)), sources))
    print(findings.replace(f"{ROOT}/", ""), end="")
    return int(bool(findings))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
