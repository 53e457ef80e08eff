"""Plants findings in new and in moved files, and runs scripts/lint with the real linters and type checkers."""

import re
import subprocess

import pytest

from tests.repository.lint_repository import Repository

pytestmark = pytest.mark.external

# Each of these files has a finding, which only the named check reports.
PLANTED = {
    "leak.c": (
        "clang-tidy",
        "#include <stdlib.h>\n\nint leak(void)\n{\n    int *p = malloc(4);\n    return !p;\n}\n",
    ),
    "same.h": ("clang-tidy", "static inline int same(int a)\n{\n    return a == a;\n}\n"),
    "default.py": ("ruff", "def append(items: list[int] = []) -> None:\n    items.append(1)\n"),
    "untyped.py": ("mypy", "def double(number):\n    return 2 * number\n"),
    "go/assign.go": ("go-vet", "package p\n\nfunc NAMEAssign(a int) int {\n\ta = a\n\treturn a\n}\n"),
    "go/assign_386.go": ("go-vet", "package p\n\nfunc NAMEAssign386(a int) int {\n\ta = a\n\treturn a\n}\n"),
    "undefined.js": ("eslint", "export const value = missing;\n"),
    "implicit.d.ts": ("tsc", "export function double(value): number;\n"),
}
# These files pass, although they use moved files with findings. The C file needs the build's flags and headers.
USERS = {
    "user.c": '#include "generated.h"\n#include "moved_same.h"\n\nint use(void)\n{\n    return same(FROM_FLAGS);\n}\n',
    "user.py": "from moved_untyped import double\n\nprint(double(1))\n",
    "go/user.go": "package p\n\nvar User = oldAssign(1)\n",
    "user.js": 'export { value } from "./moved_undefined.js";\n',
    "user.d.ts": 'export { double } from "./moved_implicit.js";\nexport type { Socket } from "node:net";\n',
    "tests/untyped.py": "def triple(number):\n    return 3 * number\n",
}
PROJECT = {
    "go/go.mod": "module p\n\ngo 1.27\n",
    "main.c": "int main(void)\n{\n    return 0;\n}\n",
    "meson.build": """project('p', 'c')
custom_target(output: 'generated.h', command: 'true', capture: true)
executable('main', 'main.c', c_args: ['-DFROM_FLAGS=1', '-fanalyzer'])
""",
}


def add_prefix(prefix, file):
    return re.sub(r"[^/]+$", rf"{prefix}_\g<0>", file)


def plant(prefix):
    return {add_prefix(prefix, file): content.replace("NAME", prefix) for file, (_, content) in PLANTED.items()}


@pytest.fixture
def repository(tmp_path):
    repository = Repository(tmp_path, PROJECT | plant("old"))
    for file in PLANTED:
        repository.move(add_prefix("old", file), add_prefix("moved", file))
    repository.commit()
    subprocess.run(["meson", "setup", "build"], cwd=tmp_path, check=True, stdout=subprocess.DEVNULL)
    return repository


def lint(repository, code):
    """Returns the output of scripts/lint, which must exit with the given code."""
    result = repository.lint()
    if skipped := re.search(r"(?m)^skipped: (.*)", result.stdout):
        pytest.skip(skipped[1])
    assert result.returncode == code, result.stdout + result.stderr
    return result.stdout


def test_findings_in_moved_files_pass_even_if_new_files_use_them(repository):
    repository.write(USERS)
    output = lint(repository, code=0)
    for check, _ in PLANTED.values():
        assert f"passed: {check} " in output


def test_the_same_findings_in_new_files_fail(repository):
    repository.write(plant("new") | {"tests/new_test.py": PLANTED["default.py"][1]})
    output = lint(repository, code=1)
    reports = {check: report for report, check in re.findall(r"(?ms)(.*?)^failed: (\S+)", output)}
    assert reports.keys() == {check for check, _ in PLANTED.values()}, output
    for file, (check, _) in PLANTED.items():
        assert add_prefix("new", file) in reports[check], output
    assert "tests/new_test.py" in reports["ruff"]
    assert "moved_" not in output
    assert "cannot analyze" not in output
