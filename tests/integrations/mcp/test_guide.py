"""Types the first section of docs/guides/ai-agents.md into one shell.

Only the directory and the ports differ from the guide, and the short run uses the packages in the build directory. The
process table shows whether the server is still running."""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import unittest

import pytest

from tests.support import documents, npm
from tests.support.harness import BUILD, IS_LONG, ROOT, WAIT_TIMEOUT_S, Cluster, eventually, free_ports
from tests.support.reader import ports_in_a_row

pytestmark = pytest.mark.no_sanitizer

GUIDE, HEADING = "docs/guides/ai-agents.md", "## Quick start"
COMMANDS = [command for block in documents.blocks(GUIDE, "bash", HEADING) for command in documents.commands(block)]
(INSTALL,) = [command for command in COMMANDS if command.startswith("npm install")]


class Guide(unittest.TestCase):
    def setUp(self):
        top = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="lapse-e2e-")))
        self.work, self.output, source, port = top / "agents", top / "output", top / "source", free_ports(1)[0]
        source.mkdir()
        (source / "build").symlink_to(BUILD)
        (source / "scripts").symlink_to(ROOT / "scripts")
        self.commands = [
            command.replace("/tmp/agents", str(self.work)).replace(":7490", f":{port}") for command in COMMANDS
        ]
        env = os.environ | {
            "LAPSE_PORT": str(ports_in_a_row()),
            "LAPSE_TIMEOUT": f"{WAIT_TIMEOUT_S}s",
            "XDG_CONFIG_HOME": str(top / "config"),
        }
        self.shell = self.enterContext(
            subprocess.Popen(
                ["bash"],
                stdin=subprocess.PIPE,
                stdout=self.enterContext(open(self.output, "a")),
                stderr=subprocess.STDOUT,
                cwd=source,
                env=env,
                text=True,
                bufsize=1,
                start_new_session=True,
            )
        )
        self.addCleanup(self.stop)

    def stop(self):
        os.killpg(self.shell.pid, signal.SIGKILL)
        subprocess.run(
            [ROOT / "scripts/dev-cluster", "stop", self.work],
            env=os.environ | {"LAPSE_BUILD": str(BUILD)},
            capture_output=True,
        )

    def type(self, command, code=0):
        """Types a command, and returns the terminal's output up to the next prompt."""
        before = len(self.output.read_text())
        print(f'{command}\necho "[exit $?]"', file=self.shell.stdin)
        output = eventually(command, lambda: re.match(r"(.*)\[exit (\d+)\]", self.output.read_text()[before:], re.S))
        self.assertEqual(int(output[2]), code, f"{command}\n{output[1]}")
        return output[1]

    def until(self, start):
        """Types the guide's commands up to the next one that begins with `start`, and returns that command."""
        while not self.commands[0].startswith(start):
            self.type(self.commands.pop(0))
        return self.commands.pop(0)

    def servers(self):
        found = []
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "cwd").readlink() == self.work and re.match(
                    rb"node\0\S*mcp-server-everything", (process / "cmdline").read_bytes()
                ):
                    found.append(process.name)
        return found

    def test_from_an_empty_directory_the_guide_leads_to_a_stopped_agent(self):
        install = self.until("npm install")
        fetched = npm.fetch("mcp-guide", re.findall(r"@\S+", INSTALL))
        # The test's network namespace cannot reach the registry, so npm uses the cache that the fetch has filled.
        self.type(f"{install} --offline" if IS_LONG else f"ln -s {fetched}/node_modules .")
        self.type(self.until("lapse mcp"))
        eventually("the gateway is ready", lambda: "state=DECIDING" in self.type("cat gateway.log || true"))
        echo = self.until("node agent.mjs")
        # Retries, because the test types faster than a person and the gateway may not have received the token yet.
        eventually("the agent can call echo", lambda: "Echo: hello" in self.type(f"{echo} || true"))
        self.assertIn("rule no-secrets denies this", self.type(self.until("node agent.mjs")))
        sessions = self.until("lapse sessions")
        eventually("the call is shown", lambda: "trigger-long-running-operation" in self.type(sessions), pause_s=0.3)
        self.assertTrue(self.servers())

        self.assertIn("ENFORCED", self.type(self.until("lapse revoke")))
        eventually("the agent prints the reason", lambda: "access has ended" in self.output.read_text())
        eventually("no server is left", lambda: not self.servers())
        (shown,) = documents.blocks(GUIDE, "text", HEADING)
        self.assertRegex(
            " ".join(self.type(self.until("lapse sessions")).split()),
            re.sub(r"01\w{24} \S+|\d+ ms", ".+", " ".join(shown.split())),
        )
        self.assertRegex(
            self.type(self.until("lapse evidence")), r"(?s)Responsible +user:dev1.*mcp/demo/get-env +refused.*ADVISORY"
        )
        self.assertIn("UNKNOWN_TOKEN", self.type(echo, code=1))

        self.type(self.until("scripts/dev-cluster stop"))
        self.assertEqual(self.commands, [])
        self.type("wait")


def test_the_example_policy_allows_the_grant_of_a_token():
    with Cluster(nodes=1) as cluster:
        policy = documents.blocks(GUIDE, "yaml", "## Control access to tools")[0]
        (cluster.dir / "tools.yaml").write_text(policy)
        cluster.pki.issue("agent", "agent/demo")
        cluster.lapse("operator", "cluster", "roles", "set", "spiffe://example.org/agent/*", "requester", "--yes")
        cluster.lapse("operator", "policy", "apply", cluster.dir / "tools.yaml")
        request = "request", "--resource", "mcp/db/*", "--duration", "1h", "--reason", "work", "--output", "id"
        cluster.lapse("agent", "token", cluster.output("agent", *request, "--action", "connect").strip())
        assert cluster.lapse("agent", *request, "--action", "call", code=None).returncode != 0
