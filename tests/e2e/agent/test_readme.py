"""Runs the sessions, the proxy and the benchmark of README.md as written.

The commands that build Lapse are not run here: test_quickstart.py runs the quickstart, and .ci/run the tests."""

import json
import pathlib
import re
import tempfile
import unittest

import pytest

from tests.support import documents, harness, pypi
from tests.support.harness import ROOT, eventually, free_ports
from tests.support.reader import Reader

pytestmark = pytest.mark.no_sanitizer

README = "README.md"
SHORT_RUN = "--brief --faults none --rate 20 --lease 12s".split()
GRANT_ID = r"\b[0-9A-Z]{26}\b"


def without_values(text):
    """Returns the lines without their times and revisions."""
    return re.sub(r"\d{4}-\d\d-\d\dT.*|(?<=^revocation )\d+", "N", text, flags=re.M).splitlines()


def read_session(word):
    """Returns the commands of the session that contains `word`, and the output that it shows."""
    session = documents.block(README, word)
    command = re.compile(r"^\$ ((?:.*\\\n)*.*)\n", re.M)
    return command.findall(session), command.sub("", session)


class Readme(unittest.TestCase):
    def start_cluster(self, nodes=1):
        self.reader = reader = Reader(self, README, nodes, heading="## Request, approve, revoke")
        (reader.work / "run").mkdir()
        links = {name: ROOT / name for name in ("scripts", "docs", "client")} | {
            "run/quickstart": reader.dir / "cluster"
        }
        for name, target in links.items():
            (reader.work / name).symlink_to(target)
        # Each command runs in a new shell, so the test passes on the variables and the function.
        self.run_and_keep(reader.take("eval"), "LAPSE_AGENT")
        reader.values["BASH_FUNC_lapse_as%%"] = reader.take("lapse_as()").removeprefix("lapse_as")
        reader.assert_all_commands_ran()
        return reader

    def run_and_keep(self, command, variables):
        output = self.reader.shell("dev2", f"{command} && declare -p {variables}")
        self.assertNotIn("warning", output)
        self.reader.values |= re.findall(r'^declare -. (\w+)="(.+)"$', output, re.M)

    def assert_is_excerpt(self, shown, output):
        printed = iter(without_values(output))
        for line in without_values(shown):
            self.assertTrue(line in printed, f"{line!r} is missing from:\n{output}")

    def test_the_session_prints_the_documented_output(self):
        reader = self.start_cluster()
        (request, approve, subscribe, revoke), shown = read_session("subscribe.py")
        output = reader.shell("dev2", request)
        shown_id, grant = re.search(GRANT_ID, shown)[0], re.search(GRANT_ID, output)[0]
        output += reader.shell("dev2", approve.replace(shown_id, grant))

        # A reader needs longer to type the next command than the approval needs to reach the agent.
        def subscribe_if_allowed():
            reader.commands = [subscribe.removesuffix(" &")]
            read_output = reader.start_command("docs/examples/subscribe.py")
            return "NO_GRANT" not in eventually("the subscriber prints", read_output) and read_output

        subscriber = eventually("the agent has received the grant", subscribe_if_allowed)
        revocation = reader.shell("dev2", revoke.replace(shown_id, grant))
        eventually("the subscriber prints the revocation", lambda: "Terminated" in subscriber())

        self.assert_is_excerpt(shown, (output + subscriber() + revocation).replace(grant, shown_id))

    def test_a_revocation_resets_the_connections_of_the_proxy(self):
        reader = self.start_cluster()
        ports = dict(zip(("8000", "8080"), free_ports(2)))

        def with_free_ports(text):
            return re.sub(r"\b80[08]0\b", lambda port: str(ports[port[0]]), text)

        (source,) = documents.blocks(README, "python")
        (reader.work / "proxy.py").write_text(with_free_ports(source))
        commands, shown = read_session("proxy.py")
        reader.commands = [with_free_ports(command).removesuffix(" &") for command in commands]
        pypi.run_online("bash", "-c", reader.take("python3 -m venv"), cwd=reader.work)
        reader.start_command("docs/examples/order_feed.py")
        log = reader.start_command("run/venv/bin/python")
        self.run_and_keep(reader.take("GRANT="), "GRANT")
        reader.run_command("lapse_as oncall approve")
        self.run_and_keep(reader.take("TOKEN="), "TOKEN")
        connect, revoke, read = reader.commands
        eventually("the proxy admits the token", lambda: "order" in reader.shell("dev2", connect, code=None))

        # These commands share the client's socket, so they run in one shell.
        count = f"echo at the service: $(ss -Htn state established sport = :{ports['8000']} | wc -l)"
        output = reader.shell("dev2", f"{connect} && {revoke} && {count} && LC_ALL=C {read}", code=1)
        self.assert_is_excerpt(shown, output)
        self.assertIn("at the service: 0\n", output)
        denials = log().count("Denied")
        self.assertEqual(reader.shell("dev2", connect, code=1), "")
        eventually("the proxy logs the denial", lambda: log().count("Denied") > denials)

    def test_the_status_shows_the_failed_node(self):
        reader = self.start_cluster(nodes=3)
        commands, shown = read_session("cluster status")
        # dev-cluster recognizes a node by the path with which it was started, and not by a link to it.
        kill, status, restart = (command.replace("run/quickstart", str(reader.dir / "cluster")) for command in commands)

        def without_details(text):
            """Removes the ports, the columns that the README omits, and which node responds or leads."""
            text = re.sub(r":\d+|(?<=LEADER).*|(?<=unreachable)  .*", "", text)
            # An overloaded machine adds findings about the other nodes to the verdict.
            text = re.sub(r"(?<=degraded: ).*(node 3 is unreachable).*;", r"\1;", text)
            return re.sub(r" +", " ", re.sub(r"  (self|connected)\b.*", " reachable", text))

        def read_status_if_degraded():
            output = without_details(reader.shell("dev2", status, code=None))
            return shown.splitlines()[-1] in output and output

        reader.shell("dev2", kill)
        output = eventually("the status reports the failure", read_status_if_degraded)
        self.assert_is_excerpt(without_details(shown), output)
        self.assertEqual(reader.state(reader.grant("dev1", "db/orders")), "ACTIVE")
        reader.shell("dev2", restart)
        eventually("the node has rejoined", lambda: reader.shell("dev2", status, code=None).count("  connected") == 2)

    def test_the_benchmark_command_repeats_the_published_run(self):
        build, command = documents.commands(documents.block(README, "lapse-bench report"))
        program, *arguments = command.removeprefix("build/").split()
        self.assertEqual(build.split()[-1], program)
        published = json.loads((ROOT / "docs/reference/performance-agents.json").read_text())
        self.assertEqual(arguments, published["command"].split()[1:])
        with tempfile.TemporaryDirectory() as directory:
            harness.run(harness.BUILD / program, *arguments, *SHORT_RUN, cwd=directory)
            self.assertIn("Agents profile", pathlib.Path(directory, "lapse-bench-report.html").read_text())

    def test_every_block_is_run_except_for_the_diagram(self):
        languages = re.findall(r"^```(\w*)\n.*?^```$", (ROOT / README).read_text(), re.M | re.S)
        self.assertEqual(languages, ["sh", "sh", "console", "python", "console", "console", "sh", ""])
