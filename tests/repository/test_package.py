"""scripts/package rejects invalid input before it installs, deletes or builds anything.

The suite "packages" tests the files that the script builds."""

import pathlib
import re
import shutil
import tempfile
import unittest

from tests.support.harness import ROOT, run


class Arguments(unittest.TestCase):
    def setUp(self):
        """Copies the script without scripts/setup, so that it stops at its first step after the checks."""
        self.tree = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in "scripts/package", "scripts/lib.sh", "debian/changelog", "meson.build":
            (self.tree / name).parent.mkdir(exist_ok=True)
            shutil.copy(ROOT / name, self.tree / name)

    def assert_stops_with(self, message, *arguments):
        result = run(self.tree / "scripts/package", *arguments, check=False)
        self.assertNotEqual(result.returncode, 0)
        self.assertIn(message, result.stderr)

    def test_valid_arguments_reach_the_installation(self):
        self.assert_stops_with("scripts/setup")
        self.assert_stops_with("scripts/setup", "--url", "https://apt.example.org/lapse", "--key", "Lapse packages")

    def test_invalid_arguments_are_rejected(self):
        self.assert_stops_with("--key requires a value", "--key")
        self.assert_stops_with("--url requires a value", "--key", "ABCD", "--url", "")
        self.assert_stops_with('invalid --url "apt.example.org"', "--url", "apt.example.org")
        self.assert_stops_with('unknown argument "out"', "--key", "ABCD", "out")

    def test_different_versions_are_rejected(self):
        changelog = self.tree / "debian/changelog"
        changelog.write_text(re.sub(r"\(.*?\)", "(0.0.1)", changelog.read_text(), count=1))
        self.assert_stops_with("debian/changelog has version 0.0.1")

    def test_the_help_names_every_kind_of_file(self):
        self.assertRegex(run(self.tree / "scripts/package", "--help").stdout, r"(?s)\.deb.*\.tar\.gz.*SHA256SUMS")
