#!/usr/bin/python3
"""Checks that all tracked C files match .clang-format. Lists the files that do not, and the command that formats them."""

import pathlib
import shutil
import subprocess
import sys

ROOT = pathlib.Path(sys.argv[1] if len(sys.argv) > 1 else __file__).resolve()
ROOT = ROOT if ROOT.is_dir() else ROOT.parents[2]
# The major version is fixed, because each one formats differently. Debian 12's package clang-format provides it.
FORMATTER = "clang-format-19"

for missing, why in [
    (shutil.which(FORMATTER) is None, f"{FORMATTER} is not installed; Debian 13 has later versions only"),
    (not (ROOT / ".git").exists(), f"{ROOT} is not a git checkout"),
]:
    if missing:
        print(f"skipped: {why}")
        sys.exit(77)

tracked = subprocess.run(["git", "ls-files", "*.c", "*.h"], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True)
files = [name for name in tracked.stdout.splitlines() if (ROOT / name).exists()]
checked = subprocess.run([FORMATTER, "--dry-run", "-Werror", *files], cwd=ROOT, stderr=subprocess.PIPE, text=True)
if checked.returncode == 0:
    print(f"{len(files)} files are formatted")
    sys.exit(0)
wrong = sorted({line.split(":")[0] for line in checked.stderr.splitlines() if "-Wclang-format-violations" in line})
if wrong:
    print("Not formatted:", *wrong, sep="\n  ")
    print(f"To format them: cd {ROOT} && {FORMATTER} -i {' '.join(wrong)}")
else:
    print(checked.stderr)
sys.exit(1)
