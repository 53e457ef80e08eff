"""Tests the session clients without LAPSE_AGENT. Each has its own mount namespace, in which the packaged socket is
absent or belongs to the test's agent."""

import os
import signal
import sys

import pytest

from tests.e2e.agent.packages import EXAMPLES, NODEJS, AgentCase, build_go_example
from tests.support.harness import eventually, free_ports, run
from tests.support.proxies import Process, fetch

pytestmark = pytest.mark.no_sanitizer

UNSHARE = "unshare", "--mount", *(("--map-root-user",) if os.geteuid() else ())
# The first argument is the directory that appears as /run/lapse-agent.
MOUNT = 'mount -t tmpfs none /run && ln -s "$0" /run/lapse-agent && exec env -u LAPSE_AGENT "$@"'


class DefaultAddress(AgentCase):
    def test_a_client_names_the_variable_until_the_packaged_socket_exists(self):
        if run(*UNSHARE, "mount", "-t", "tmpfs", "none", "/run", check=False).returncode:
            self.skipTest("requires a mount namespace")
        commands = {
            "python": (sys.executable, EXAMPLES / "http_proxy.py"),
            "go": (build_go_example("httpproxy", self.cluster.dir),),
            "nodejs": ("node", NODEJS / "examples/http-proxy.js"),
        }
        for language, command in commands.items():
            with self.subTest(language):
                self.assert_uses_packaged_socket(language, command)

    def assert_uses_packaged_socket(self, language, command):
        directory, (port, target) = self.cluster.dir / f"run-{language}", free_ports(2)
        directory.mkdir()
        arguments = "sh", "-c", MOUNT, directory, *command, f"127.0.0.1:{port}", f"127.0.0.1:{target}"
        proxy = Process(language, self.cluster.dir, *UNSHARE, *arguments).start()
        try:
            eventually("the client names the variable", lambda: "set LAPSE_AGENT" in proxy.log())
            self.assertIn("/run/lapse-agent/http.sock", proxy.log())
            (directory / "http.sock").symlink_to(self.cluster.dir / "agent.sock")
            headers = {"Authorization": "Bearer lps_" + "A" * 43}
            eventually("the agent denies an unknown token", lambda: fetch(port, "/", headers)[0] in (401, 403))
        finally:
            proxy.stop(signal.SIGKILL)
