"""scripts/package rejects invalid input before it installs, deletes or builds anything, and the session packages have
the release's version and licence.

The suites "packages" and "clients" test the files that the script builds."""

import json
import pathlib
import re
import shutil
import tempfile
import tomllib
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
        self.assertRegex(
            run(self.tree / "scripts/package", "--help").stdout, r"(?s)\.deb.*\.tar\.gz.*\.whl.*\.tgz.*SHA256SUMS"
        )


class SessionPackages(unittest.TestCase):
    def setUp(self):
        self.manifest = json.loads((ROOT / "client/nodejs/package.json").read_text())

    def test_the_versions_are_those_of_the_release(self):
        pattern = r" version: '([\d.]+)(?:~rc\.(\d+))?(~dev)?'"
        release, candidate, is_development = re.search(pattern, (ROOT / "meson.build").read_text()).groups()
        python = release + (f"rc{candidate}" if candidate else "") + (".dev0" if is_development else "")
        if candidate:
            npm = f"{release}-rc.{int(candidate) - 1}.dev" if is_development else f"{release}-rc.{candidate}"
        else:
            npm = f"{release}-dev" if is_development else release
        project = tomllib.loads((ROOT / "client/python/pyproject.toml").read_text())["project"]
        self.assertEqual((project["version"], self.manifest["version"]), (python, npm))

    def test_the_manifest_for_git_describes_the_nodejs_package(self):
        outer = json.loads((ROOT / "package.json").read_text())
        for field in "name", "description", "version", "license", "engines", "os", "dependencies":
            self.assertEqual(outer.get(field), self.manifest.get(field), field)
        exports = {kind: path.replace("./", "./client/nodejs/") for kind, path in self.manifest["exports"].items()}
        self.assertEqual(outer["exports"], exports)

    def test_each_package_has_the_licence(self):
        for language in "go", "nodejs", "python":
            self.assertEqual((ROOT / "client" / language / "LICENSE").read_text(), (ROOT / "LICENSE").read_text())
