#!/usr/bin/python3
"""Checks a Spin model in docs/model: its property holds with all rules, and is violated without any one of them.

usage: check_model.py MODEL
"""

import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

MODEL = pathlib.Path(sys.argv[1]).resolve() if len(sys.argv) == 2 else sys.exit(__doc__)


def run(folder, *command):
    return subprocess.run(
        command, cwd=folder, check=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ).stdout


def build(folder):
    """Builds one verifier for all searches, because compiling is slower than searching. The variable LEFT_OUT selects
    the omitted rule."""
    run(folder, "spin", "-a", MODEL)
    code = pathlib.Path(folder, "pan.c").read_text(encoding="utf-8")
    changed = re.sub(r"now\.left_out = 0;", 'now.left_out = atoi(getenv("LEFT_OUT"));', code)
    assert changed != code, "cannot patch pan.c: the code that Spin generates has changed"
    pathlib.Path(folder, "pan.c").write_text(changed, encoding="utf-8")
    run(folder, "gcc", "-w", "-O1", "-DSAFETY", "-DNOREDUCE", "-o", "pan", "pan.c")


def search(folder, rule):
    """Returns the output of Spin's search with the given rule omitted. Rule 0 omits nothing."""
    return run(folder, "env", f"LEFT_OUT={rule}", "./pan", "-m5000", "-w20")


def main():
    if shutil.which("spin") is None:
        print("skipped: spin is not installed; run scripts/setup --tests")
        return 77
    rules = re.findall(r"^#define ([PE]\d\w*) (\d+) ", MODEL.read_text(encoding="utf-8"), re.M)
    wrong = []
    with tempfile.TemporaryDirectory() as folder:
        build(folder)
        whole = search(folder, 0)
        # The search must be exhaustive, and every statement of the model must be reachable.
        has_dead_code = "unreached in" not in whole or re.search(r', state \d+, "(?!-end-")', whole)
        if "errors: 0" not in whole or has_dead_code or "too small" in whole or "not completed" in whole:
            wrong.append(f"with every rule:\n{whole}")
        for rule, number in rules:
            is_missed = "assertion violated" in search(folder, number)
            print(f"without {rule}: {'the property is violated' if is_missed else 'no violation'}")
            if not is_missed:
                wrong.append(f"no violation without {rule}: the rule is unnecessary, or the model is incomplete")
    print("\n".join(wrong) or f"{MODEL.name}: the property holds with all {len(rules)} rules")
    return 1 if wrong or not rules else 0


if __name__ == "__main__":
    sys.exit(main())
