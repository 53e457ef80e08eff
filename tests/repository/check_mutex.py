#!/usr/bin/python3
"""Usage: check_mutex.py BUILD

Checks with Clang's thread safety analysis that the guard holds its mutex wherever its annotations require that, and
releases it on every path. client/lib/guard/README.md describes the rules. BUILD provides the compiler's options and the
generated headers."""

import json
import pathlib
import shlex
import shutil
import subprocess
import sys

GUARD = pathlib.Path(__file__).resolve().parents[2] / "client/lib/guard"
EXIT_SKIPPED = 77


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if not shutil.which("clang"):
        print("skipped: clang is not installed; run scripts/setup --tests")
        sys.exit(EXIT_SKIPPED)
    build = pathlib.Path(sys.argv[1]).resolve()
    entries = json.loads((build / "compile_commands.json").read_text(encoding="utf-8"))
    command = next(entry["command"] for entry in entries if (build / entry["file"]).resolve().is_relative_to(GUARD))
    words = shlex.split(command)
    options = [
        word
        for previous, word in zip(["", *words], words)
        if word.startswith(("-D", "-I", "-iquote", "-isystem", "-std=")) or previous in ("-iquote", "-isystem")
    ]
    sources = sorted(GUARD.rglob("*.c"))
    analysis = ["clang", "-fsyntax-only", "-Wno-everything", "-Werror=thread-safety", *options, *sources]
    if subprocess.run(analysis, cwd=build).returncode != 0:
        sys.exit("Acquire the mutex with guard_mutex_lock, or mark the function with GUARD_NEEDS_MUTEX.")
    print(f"{len(sources)} files follow the rules for the guard's mutex")


if __name__ == "__main__":
    main()
