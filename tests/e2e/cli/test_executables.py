"""`lapse` starts without the libraries of servers and databases, and runs some commands in their own executables."""

import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

import pytest

from tests.support.harness import LAPSE, is_built

pytestmark = pytest.mark.no_sanitizer

INTEGRATIONS = "console", "mcp", "probe", "proxy"
COMMANDS = "agent", "login", *filter(is_built, INTEGRATIONS)


def execute(*command):
    return subprocess.run(command, capture_output=True, text=True, timeout=120)


def loaded_libraries(name):
    return set(re.findall(r"^\s*lib([\w-]+)\.so", execute("ldd", LAPSE.with_name(name)).stdout, re.M))


class Executables(unittest.TestCase):
    def test_each_executable_loads_only_the_large_libraries_that_it_uses(self):
        large = {"curl", "microhttpd", "pq", "systemd"}
        self.assertIn("ssl", loaded_libraries("lapse"))
        self.assertEqual(
            loaded_libraries("lapse") & large, set(), "a libcurl function may be missing in client/cli/curl_loader.c"
        )
        self.assertEqual(loaded_libraries("lapse-agent") & large, {"microhttpd", "systemd"})
        if is_built("proxy"):
            self.assertEqual(loaded_libraries("lapse-proxy") & large, {"microhttpd", "pq", "systemd"})

    def test_the_agent_contains_no_code_of_other_programs(self):
        """The agent for PAM runs as root, so it must contain no unneeded code. To validate each symbol prefix, the test
        also finds it in the program that owns it."""

        def symbols(name):
            return execute("nm", "--defined-only", "--format=just-symbols", LAPSE.with_name(name)).stdout

        for prefix, owner in {
            "mcp_": "lapse-mcp",
            "pg_": "lapse-proxy",
            "cmd_revoke": "lapse",
        }.items():
            if LAPSE.with_name(owner).exists():
                self.assertRegex(symbols(owner), f"(?m)^{prefix}")
            self.assertEqual(re.findall(f"(?m)^{prefix}.*", symbols("lapse-agent")), [])

    def test_an_executable_behaves_like_its_command(self):
        for command in COMMANDS:
            for argument, code in ("--help", 0), ("--no-such-flag", 64):
                with self.subTest(command=command, argument=argument):
                    direct, through_lapse = execute(LAPSE.with_name(f"lapse-{command}"), argument), execute(
                        LAPSE, command, argument
                    )
                    self.assertEqual(
                        (direct.returncode, direct.stdout, direct.stderr),
                        (code, through_lapse.stdout, through_lapse.stderr),
                    )
        self.assertIn("[point]", execute(LAPSE.with_name("lapse-agent"), "--example").stdout)

    def test_each_executable_prints_its_version(self):
        version = execute(LAPSE, "version").stdout.removeprefix("lapse ")
        for command in COMMANDS:
            result = execute(LAPSE.with_name(f"lapse-{command}"), "--version")
            self.assertEqual((result.returncode, result.stdout), (0, f"lapse-{command} {version}"))

    def test_the_executable_is_found_through_a_link_and_is_named_when_it_is_missing(self):
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        (directory / "link").symlink_to(LAPSE.resolve())
        self.assertIn("[point]", execute(directory / "link", "agent", "--example").stdout)
        self.assertNotIn("not installed", execute(LAPSE, "agent", "--help").stdout)
        alone = shutil.copy(LAPSE, directory)
        hints = {name: f"lapse-{name}, or build with the Meson option -D{name}=enabled." for name in INTEGRATIONS}
        for command, hint in (hints | {"agent": "lapse-agent.", "login": "lapse-client."}).items():
            with self.subTest(command):
                for words in [command], [command, "--no-such-flag"], [command, "--help"], ["help", command]:
                    result = execute(alone, *words)
                    self.assertIn(f"Install the Debian package {hint}", result.stdout + result.stderr)
        result = execute(alone, "proxy", "--example")
        self.assertEqual(result.returncode, 1)
        self.assertIn(f"cannot execute {directory}/lapse-proxy: No such file or directory", result.stderr)
