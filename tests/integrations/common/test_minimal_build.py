"""Builds with few features. Each must link, and must reject a configuration that needs another feature."""

import os
import pathlib
import re
import subprocess
import tempfile
import unittest

import pytest

from tests.support.harness import ROOT

pytestmark = [pytest.mark.no_sanitizer, pytest.mark.long]

INTEGRATIONS = "console", "proxy", "mcp", "pam", "probe"


def run(*command, **environment):
    return subprocess.run(
        command, env=os.environ | environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=1500
    )


def check(*command):
    result = run(*command)
    assert result.returncode == 0, result.stdout[-4000:]


class MinimalBuildTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.dir = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="lapse-minimal-")))
        cls.build_dir = cls.dir / "build"
        cls.lapse, cls.lapsed = cls.build_dir / "client/lapse", cls.build_dir / "node/lapsed"
        options = "-Dauto_features=disabled", "-Dbuildtype=debug", "-Dc_args=-g0", "-Dwerror=true"
        check("meson", "setup", cls.build_dir, ROOT, *options)

    def build(self, *features):
        """Builds the core and only these integrations."""
        options = (f"-D{name}={'enabled' if name in features else 'disabled'}" for name in INTEGRATIONS)
        check("meson", "configure", self.build_dir, *options)
        check("ninja", "-C", self.build_dir)

    def assert_rejected(self, result, option):
        self.assertNotEqual(result.returncode, 0, result.stdout)
        self.assertIn(option, result.stdout)

    def test_each_integration_builds_alone(self):
        for name in INTEGRATIONS:
            with self.subTest(name):
                self.build(name)
                files = run("meson", "introspect", "--installed", self.build_dir).stdout
                self.assertEqual(
                    {each for each in INTEGRATIONS if re.search(f"lapse-{each}|{each}_lapse", files)}, {name}
                )

    def test_the_programs_link_no_optional_library(self):
        self.build("console", "probe")
        libraries = run(
            "readelf",
            "--dynamic",
            self.lapse,
            self.lapsed,
            *filter(pathlib.Path.is_file, self.lapse.parent.glob("lapse-*")),
        ).stdout
        self.assertIn("libuv", libraries)
        self.assertNotRegex(libraries, "libsystemd|libpam|libpq|libhttp_parser")

    def test_a_configuration_for_a_missing_database_client_is_rejected(self):
        self.build("probe")
        config = self.dir / "probe.conf"
        config.write_text(re.sub(r"(?m)^kind = .*", "kind = postgresql", run(self.lapse, "probe", "--example").stdout))
        self.assert_rejected(run(self.lapse, "probe", "--config", config), "-Dpostgresql=enabled")

    def test_a_node_that_systemd_expects_notifications_from_does_not_start(self):
        self.build()
        result = run("timeout", "30", self.lapsed, "--dev", "--dir", self.dir / "node", NOTIFY_SOCKET="@lapse-test")
        self.assert_rejected(result, "-Dsystemd=enabled")
