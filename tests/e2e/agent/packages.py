"""The setup for the tests of the Go and Node.js packages."""

import os
import unittest

from tests.e2e.agent.programs import ProgramsCase
from tests.support import documents, harness
from tests.support.harness import BUILD, LAPSE, ROOT, Cluster, free_ports, run
from tests.support.proxies import Process

GO, NODEJS, EXAMPLES = ROOT / "client/go", ROOT / "client/nodejs", ROOT / "docs/examples"
PYTHON = ROOT / "client/python"


def build_go_example(name, directory, source=GO):
    """Builds an example of the Go package into `directory`, and returns the path of the executable."""
    path = directory / f"go-{name}"
    environment = os.environ | {"GOCACHE": str(BUILD / "tests/go-cache")}  # Go's default requires a home directory.
    run("go", "build", "-buildvcs=false", "-o", path, f"./examples/{name}", cwd=source, env=environment)
    return path


def build_guard_example(directory):
    """Builds guard_server.c below `directory` with the guide's commands, and returns the path of the executable."""
    tree = directory / "guard-example"
    tree.mkdir()
    (tree / "build").symlink_to(BUILD)
    (tree / "docs").symlink_to(ROOT / "docs")
    run("sh", "-ec", documents.block("docs/guides/integrate-a-proxy.md", "guard_server.c"), cwd=tree)
    return tree / "guard_server"


class AgentCase(ProgramsCase, unittest.TestCase):
    """A cluster and an agent on a Unix socket. The tests of programs.py use a TCP port."""

    point_settings = "lease-ms = 60000\nscope = web/*"

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(settings=harness.LONG_LEASES))
        (cls.agent_port,) = free_ports(1)
        config, address = cls.write_agent_config(), f"unix:{cls.cluster.dir}/agent.sock"
        config.write_text(config.read_text().replace(f"listen = 127.0.0.1:{cls.agent_port}", f"listen = {address}"))
        with config.open("a") as file:
            file.write("record-after-ms = 60000\n")  # A request stays short, however busy the machine is.
        cls.agent = Process("agent", cls.cluster.dir, LAPSE, "agent", "--config", config).start()
        cls.addClassCleanup(cls.agent.stop)
        cls.environment = cls.cluster.environment("proxy1") | {
            "LAPSE_AGENT": address,
            "LAPSE_TEST_PKI": str(cls.cluster.pki.dir),
        }

    def confirm_exits(self, *programs):
        """Confirms that these programs have exited, which resolves the exposures of their failed sessions."""
        curl = "curl", "--silent", "--max-time", 1, "--unix-socket", self.cluster.dir / "agent.sock"

        def is_confirmed(program):
            return (
                'program":'
                in run(*curl, f"http://localhost/v1/connections?version=2&program={program}", check=False).stdout
            )

        for program in programs:
            harness.eventually(f"a new run of {program} has started", lambda: is_confirmed(program))
        self.wait_resolved()

    @classmethod
    def run_in(cls, directory, *command):
        return run(*command, cwd=directory, env=cls.environment, timeout=2 * harness.WAIT_TIMEOUT_S).stdout
