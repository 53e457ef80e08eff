"""A temporary Git repository with a copy of scripts/lint."""

import os
import pathlib
import re
import shutil
import subprocess

from tests.support.harness import ROOT

SCRIPTS = "lint", "lib.sh", "new-files", "lint_c.py", "lint_go.py", "eslint.config.cjs"
SETTINGS = ".clang-format", ".clang-tidy", ".prettierrc.yaml", ".shellcheckrc", "pyproject.toml"
GIT_ENVIRONMENT = {"GIT_CONFIG_GLOBAL": "/dev/null"} | {
    f"GIT_{role}_{field}": "dev1" for role in ("AUTHOR", "COMMITTER") for field in ("NAME", "EMAIL")
}


class Repository:
    """The first commit has the old files, and takes the place of the release in scripts/new-files."""

    def __init__(self, directory, old_files):
        self.dir = pathlib.Path(directory)
        (self.dir / "scripts").mkdir()
        for name in *SETTINGS, *(f"scripts/{script}" for script in SCRIPTS):
            shutil.copy(ROOT / name, self.dir / name)
        # Every release of black formats the tests' files alike, so they also run on a system with another release.
        installed = re.search(r"[\d.]+", subprocess.getoutput("black --version 2>/dev/null") or "0")[0]
        self.set_variable("scripts/lint", "black_version=", installed)
        # Share the installed linters with the source tree.
        (ROOT / "build/linters").mkdir(parents=True, exist_ok=True)
        (self.dir / "build").mkdir()
        (self.dir / "build/linters").symlink_to(ROOT / "build/linters")
        self.write({".gitignore": "/build\n/scripts\n/ignored.c\n", "ignored.c": "int  a;\n", **old_files})
        self.git("init", "--quiet", "--initial-branch=main")
        self.commit()
        self.set_variable("scripts/new-files", "BASELINE = ", repr(self.git("rev-parse", "HEAD").strip()))

    def set_variable(self, script, assignment, value):
        path = self.dir / script
        path.write_text(re.sub(rf"(?m)^{assignment}.*", assignment + value, path.read_text()))

    def write(self, files):
        for name, content in files.items():
            (self.dir / name).parent.mkdir(parents=True, exist_ok=True)
            (self.dir / name).write_text(content, encoding="utf-8")

    def move(self, source, destination):
        """Moves a file or a directory without Git."""
        (self.dir / destination).parent.mkdir(parents=True, exist_ok=True)
        (self.dir / source).rename(self.dir / destination)

    def git(self, *args):
        return subprocess.check_output(["git", *args], cwd=self.dir, env=os.environ | GIT_ENVIRONMENT, text=True)

    def commit(self):
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message=change")

    def run(self, script, *args):
        environment = {**os.environ, "PATH": f"{self.dir}/scripts:{os.environ['PATH']}"}
        return subprocess.run([self.dir / "scripts" / script, *args], env=environment, capture_output=True, text=True)

    def lint(self, *args):
        return self.run("lint", *args)
