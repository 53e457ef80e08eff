#!/usr/bin/python3
"""Usage: tests/analysis/analyzer.py [PATH...]

Runs the Clang Static Analyzer on the C files of the product, or on those below the given paths, with the flags of
build/. It fails on each finding that false_positives.txt does not list, and on each entry of that file that no longer
occurs. Findings differ between versions of Clang, so the check is skipped without Debian 12's version.
"""

import collections
import concurrent.futures
import json
import os
import pathlib
import plistlib
import shlex
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = ROOT / "build"
PRODUCT = [ROOT / name for name in ("base", "net", "proto", "store", "raft", "node", "client")]
FALSE_POSITIVES = pathlib.Path(__file__).with_name("false_positives.txt")
CLANG = "clang-14"
GCC_ONLY_FLAGS = {"-fzero-init-padding-bits=all"}


def analyze(source, command):
    """Returns ((file, function, checker), message) for each finding in one translation unit."""
    words = [word for word in shlex.split(command) if word not in GCC_ONLY_FLAGS]
    flags = words[next(i for i, word in enumerate(words) if word.startswith("-")) : words.index("-MD")]
    done = subprocess.run(
        [CLANG, "--analyze", *flags, "-w", "-o", "-", source], cwd=BUILD, capture_output=True, check=False
    )
    if done.returncode != 0:
        sys.exit(f"{CLANG} cannot analyze {source}:\n{done.stderr.decode()}")
    report, findings = plistlib.loads(done.stdout), []
    for finding in report["diagnostics"]:
        key = str(source.relative_to(ROOT)), finding.get("issue_context", "-"), finding["check_name"]
        path = os.path.relpath(BUILD / report["files"][finding["location"]["file"]])
        findings.append((key, f"{path}:{finding['location']['line']}: {finding['description']}"))
    return findings


def main(*arguments):
    if shutil.which(CLANG) is None:
        print(f"skipped: {CLANG} is not installed")
        return 77
    if not (BUILD / "compile_commands.json").exists():
        sys.exit(f"{BUILD} has no compile_commands.json; run scripts/build")
    paths = [pathlib.Path(argument).resolve() for argument in arguments] or PRODUCT
    commands = {}
    for entry in json.loads((BUILD / "compile_commands.json").read_text()):
        source = (BUILD / entry["file"]).resolve()
        if any(map(source.is_relative_to, paths)):
            commands.setdefault(source, entry["command"])
    for path in paths:
        if not any(source.is_relative_to(path) for source in commands):
            sys.exit(f"the build has no C file in {path}; see tests/analysis/analyzer.py --help")

    entries = (tuple(line.partition("#")[0].split()) for line in FALSE_POSITIVES.read_text().splitlines())
    expected = collections.Counter(key for key in entries if key and any(map((ROOT / key[0]).is_relative_to, paths)))
    n_listed, n_new = expected.total(), 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        for findings in pool.map(analyze, commands, commands.values()):
            for key, message in findings:
                expected[key] -= 1
                if expected[key] < 0:
                    n_new += 1
                    print(f"{message} [{' '.join(key)}]", flush=True)
    obsolete = list(expected.elements())
    for key in obsolete:
        print(f"This finding no longer occurs; remove it from {FALSE_POSITIVES.name}: {' '.join(key)}")
    print(f"{len(commands)} files: {n_new} new findings, {n_listed - len(obsolete)} known false positives")
    return int(bool(n_new or obsolete))


if __name__ == "__main__":
    if {"--help", "-h"} & set(sys.argv):
        print(__doc__.strip())
    else:
        sys.exit(main(*sys.argv[1:]))
