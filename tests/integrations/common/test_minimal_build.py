"""The build without optional features, which scripts/quickstart uses. It must link, and must reject a configuration
that needs a feature."""

import os
import pathlib
import re
import subprocess
import tempfile
import unittest

import pytest

from tests.support.harness import ROOT

pytestmark = [pytest.mark.no_sanitizer, pytest.mark.long]


def run(*command, **environment):
    return subprocess.run(
        command, env=os.environ | environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=1500
    )


class MinimalBuildTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.dir = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="lapse-minimal-")))
        build = cls.dir / "build"
        cls.lapse, cls.lapsed = build / "client/lapse", build / "node/lapsed"
        for command in (
            [
                "meson",
                "setup",
                build,
                ROOT,
                "-Dauto_features=disabled",
                "-Dprovisioner=enabled",
                "-Dprobe=enabled",
                "-Dbuildtype=debug",
                "-Dc_args=-g0",
                "-Dwerror=true",
            ],
            ["ninja", "-C", build, "node/lapsed", "client/lapse"],
        ):
            result = run(*command)
            assert result.returncode == 0, result.stdout[-4000:]

    def assert_rejected(self, result, option):
        self.assertNotEqual(result.returncode, 0, result.stdout)
        self.assertIn(option, result.stdout)

    def test_the_programs_link_no_optional_library(self):
        libraries = run(
            "readelf",
            "--dynamic",
            self.lapse,
            self.lapsed,
            *filter(pathlib.Path.is_file, self.lapse.parent.glob("lapse-*")),
        ).stdout
        self.assertIn("libuv", libraries)
        self.assertNotRegex(libraries, "libsystemd|libmariadb|libpam")

    def test_a_mariadb_configuration_is_rejected(self):
        for command in "provisioner", "probe":
            with self.subTest(command):
                config = self.dir / f"{command}.conf"
                config.write_text(
                    re.sub(r"(?m)^kind = .*", "kind = mariadb", run(self.lapse, command, "--example").stdout)
                )
                self.assert_rejected(run(self.lapse, command, "--config", config), "-Dmariadb=enabled")

    def test_a_node_that_systemd_expects_notifications_from_does_not_start(self):
        result = run("timeout", "30", self.lapsed, "--dev", "--dir", self.dir / "node", NOTIFY_SOCKET="@lapse-test")
        self.assert_rejected(result, "-Dsystemd=enabled")
