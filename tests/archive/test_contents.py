"""Checks the files of the unpacked archive in ARCHIVE_TREE, and the errors of its launcher. run.sh runs this file."""

import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

import pytest

pytestmark = pytest.mark.external

TREE = pathlib.Path(os.environ.get("ARCHIVE_TREE", "ARCHIVE_TREE is not set"))


def execute(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, timeout=120, **options)


def checksums(directory):
    return {
        str(path.relative_to(TREE)): hashlib.sha256(path.read_bytes()).hexdigest()
        for path in directory.rglob("*")
        if path.is_file()
    }


def query(package, fields):
    return execute("dpkg-query", "--show", f"--showformat={fields}", package).stdout


class Contents(unittest.TestCase):
    def test_every_file_has_a_checksum(self):
        listed = {path: checksum for checksum, path in map(str.split, (TREE / "SHA256SUMS").read_text().splitlines())}
        self.assertEqual(listed, {path: checksum for path, checksum in checksums(TREE).items() if path != "SHA256SUMS"})

    def test_every_library_has_an_sbom_entry_a_licence_and_a_source(self):
        packages = json.loads((TREE / "sbom.cdx.json").read_text())["components"]
        self.assertEqual(
            {file["name"]: file["hashes"][0]["content"] for package in packages for file in package["components"]},
            checksums(TREE / "lib"),
        )
        for name in ("libnanopb-dev", "libraft-dev", "uthash-dev"):
            self.assertIn(name, [package["name"] for package in packages], "statically linked code must be listed too")
        for package in packages:
            name = package["name"]
            self.assertEqual(package["version"], query(name, "${Version}"))
            source = query(name, "${source:Package}=${source:Version}")
            self.assertRegex((TREE / "SOURCES").read_text(), f"(?m)^{re.escape(source)} .* {re.escape(name)}$")
            self.assertRegex((TREE / "licenses" / name).read_text(errors="replace"), "(?i)copyright")

    def test_the_lgpl_sources_are_marked(self):
        marked = set(re.findall(r"(?m)^(\S+)=\S+ +yes ", (TREE / "SOURCES").read_text()))
        self.assertLessEqual({"glibc", "gnutls28", "libmicrohttpd", "liburcu", "raft"}, marked)
        self.assertNotIn("zlib", marked)
        self.assertIn("GNU LESSER GENERAL PUBLIC LICENSE", (TREE / "licenses/common-licenses/LGPL-2.1").read_text())

    def test_the_pam_module_is_left_out(self):
        self.assertEqual(list(TREE.rglob("*pam*")), [])


class Launcher(unittest.TestCase):
    def setUp(self):
        self.dir = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def assert_refused(self, program, words):
        result = execute(program, "version")
        self.assertEqual(result.returncode, 127, result.stderr)
        self.assertIn(words, result.stderr)

    def test_a_copy_of_one_program_reports_how_to_install_it(self):
        self.assert_refused(shutil.copy(TREE / "bin/lapse", self.dir), "link to a program instead of copying it")

    def test_a_path_that_the_loader_would_split_is_refused(self):
        self.assert_refused(shutil.copytree(TREE / "bin", self.dir / "a:b/bin") / "lapse", "Move the directory")

    def test_a_truncated_loader_is_reported(self):
        copy = shutil.copytree(TREE, self.dir / "copy")
        os.truncate(copy / "lib/ld-linux-x86-64.so.2", 8192)
        self.assert_refused(copy / "bin/lapse", "is damaged")

    def test_the_library_path_of_the_user_is_ignored(self):
        (self.dir / "libssl.so.3").write_text("not a library")
        self.assertEqual(execute(TREE / "bin/lapse", "version", env={"LD_LIBRARY_PATH": self.dir}).returncode, 0)

    def test_any_number_of_arguments_reaches_the_program(self):
        for n in 0, 1, 2, 50000:
            result = execute(TREE / "bin/lapse", "version", *["--no-such-flag"] * n, env={})
            self.assertEqual(result.returncode, 64 if n else 0, result.stderr)
