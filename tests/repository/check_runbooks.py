#!/usr/bin/python3
"""Usage: check_runbooks.py SOURCE_ROOT

Checks that runbook steps fail safely. During an incident, a command may print nothing, and an awaited condition may
never hold. A step must then stop with an error message. The check replaces the programs of each step with ones that
succeed without output."""

import os
import pathlib
import re
import subprocess
import sys
import tempfile
import textwrap

PROGRAMS = ["apt-get", "lapse", "lapsed", "scp", "ssh"]
TOOLS = ["awk", "cat", "grep", "sleep", "tail"]
TIMEOUT_S = 5
LOOP, CAPTURES_OUTPUT = re.compile(r"\b(until|while)\b"), re.compile(rf"^ *\w+=\$\(({'|'.join(PROGRAMS)}) ", re.M)


def steps(document):
    return [
        textwrap.dedent(block) for block in re.findall(r"^ *```bash\n(.*?)^ *```$", document.read_text(), re.M | re.S)
    ]


def fault_of(step, directory):
    """Runs a step. Returns a description of its defect, or None if it has none."""
    shell = subprocess.Popen(
        ["/bin/bash", "-uc", step],
        cwd=directory,
        env={"PATH": str(directory)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    try:
        errors = shell.communicate(timeout=TIMEOUT_S)[1]
    except subprocess.TimeoutExpired:
        os.killpg(shell.pid, 9)
        shell.communicate()
        return "never times out"
    return (
        "continues although a command printed nothing"
        if CAPTURES_OUTPUT.search(step) and (shell.returncode == 0 or not errors)
        else None
    )


def main():
    faults, n = [], 0
    with tempfile.TemporaryDirectory() as temporary:
        for name in PROGRAMS:
            pathlib.Path(temporary, name).symlink_to("/bin/true")
        for name in TOOLS:
            pathlib.Path(temporary, name).symlink_to(f"/usr/bin/{name}")
        for document in sorted(pathlib.Path(sys.argv[1], "docs/operations").glob("*.md")):
            for step in steps(document):
                if LOOP.search(step) or CAPTURES_OUTPUT.search(step):
                    n += 1
                    fault = fault_of(step, pathlib.Path(temporary))
                    faults += [f"{document.name}: this step {fault}:\n{step}"] if fault else []
    if n == 0:
        sys.exit("found no runbook step that loops or captures output; update the patterns in check_runbooks.py")
    sys.exit("\n".join(faults) or 0)


main()
