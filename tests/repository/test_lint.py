"""Tests scripts/lint on a small temporary repository."""

import re
import subprocess
import tempfile
import unittest

import pytest

from tests.repository.lint_repository import Repository

UNFORMATTED = {"a.c": "int  a;\n", "a.py": "a=1\n", "a b.js": "let  a\n"}


def create_repository(directory):
    """Returns an empty repository, in which the files of these tests will be old and untracked."""
    names = *UNFORMATTED, "a.h", "first", "second"
    repository = Repository(directory, dict.fromkeys(names, ""))
    repository.git("rm", "--quiet", *names)
    return repository


@pytest.fixture(scope="module", autouse=True)
def installed_linters():
    with tempfile.TemporaryDirectory() as empty:
        probe = create_repository(empty).lint()
    if probe.returncode == 77:
        pytest.skip(" ".join(probe.stdout.split()))


class Lint(unittest.TestCase):
    def setUp(self):
        self.repository = create_repository(self.enterContext(tempfile.TemporaryDirectory()))

    def assert_lint(self, *args, code, failed=()):
        result = self.repository.lint(*args)
        output = result.stdout + result.stderr
        self.assertEqual((result.returncode, re.findall(r"(?m)^failed: (.*)", output)), (code, list(failed)), output)
        return output

    def test_formatters_report_files_and_fix_repairs_them(self):
        self.repository.write(UNFORMATTED)
        subprocess.run(["git", "add", "a.c"], cwd=self.repository.dir, check=True)
        output = self.assert_lint(code=1, failed=["clang-format", "black", "prettier"])
        for name, content in UNFORMATTED.items():
            self.assertIn(name, output)
            self.assertEqual((self.repository.dir / name).read_text(), content)
        self.assert_lint("--fix", code=0)
        self.assert_lint(code=0)

    def test_linters_report_scripts_without_an_extension(self):
        self.repository.write({"first": "#!/usr/bin/python3\nimport os\n", "second": "#!/bin/sh -e\nls $1\n"})
        self.assert_lint(code=1, failed=["pyflakes", "shellcheck"])

    def test_lines_are_limited_to_120_characters(self):
        self.repository.write({"a.h": f"/* {'x' * 115} */\n", "a.py": f"# {'é' * 118}\n# {'x' * 119}\n"})
        output = self.assert_lint(code=1, failed=["line-length"])
        self.assertEqual(re.findall(r"(.*): the line exceeds", output), ["a.h:1", "a.py:2"])

    def test_another_formatter_version_is_skipped_without_hiding_failures(self):
        self.repository.write({"a.py": "a=1\n", "scripts/black": "#!/bin/sh\necho black, 99.1.0\n"})
        (self.repository.dir / "scripts/black").chmod(0o755)
        self.assertIn("skipped: black has version 99.1.0", self.assert_lint(code=77))
        self.repository.write({"a.c": "int  a;\n"})
        self.assert_lint(code=1, failed=["clang-format"])

    def test_a_damaged_repository_does_not_pass(self):
        self.repository.write({".git/index": "damaged"})
        self.assertIn("cannot list the source files", self.assert_lint(code=1))

    def test_a_shallow_clone_does_not_pass(self):
        self.repository.commit()
        self.repository.write({".git/shallow": self.repository.git("rev-parse", "HEAD")})
        self.assertIn("git fetch --unshallow", self.assert_lint(code=1, failed=["new-files"]))

    def test_invalid_arguments_are_rejected(self):
        self.assertIn("invalid arguments", self.assert_lint("--fix", "a.c", code=1))
