"""scripts/package copies the same files from a source archive as from a clone (copy_sources in scripts/lib.sh)."""

import pathlib
import subprocess
import tempfile
import unittest

from tests.support.harness import ROOT


def copy_sources(tree, target):
    """Returns the names of the copied files."""
    target.mkdir(parents=True)
    subprocess.run(["bash", "-euc", '. "$1/scripts/lib.sh"; copy_sources "$2"', "-", tree, target], check=True)
    return {str(path.relative_to(target)) for path in target.rglob("*") if not path.is_dir()}


class Sources(unittest.TestCase):
    def setUp(self):
        self.dir = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.tree = self.dir / "ignored/source tree"
        self.files = copy_sources(ROOT, self.tree)
        for generated in "build/lapse", "run/pki/ca.key", "tests/__pycache__/run.pyc":
            (self.tree / generated).parent.mkdir(parents=True)
            (self.tree / generated).touch()

    def test_a_tree_without_a_repository_is_copied_without_generated_files(self):
        self.assertLessEqual({"meson.build", "tests/README.md", ".gitignore"}, self.files)
        self.assertEqual(copy_sources(self.tree, self.tree / "build-packages/source"), self.files)
        self.assertFalse((self.tree / ".git").exists())

    def test_an_enclosing_repository_has_no_effect(self):
        subprocess.run(["git", "init", "--quiet", self.dir], check=True)
        (self.dir / ".gitignore").write_text("ignored/\n")
        self.assertEqual(copy_sources(self.tree, self.dir / "copy"), self.files)
