"""Runs the session and the proxy of README.md as written.

The README's first two commands are not run here: test_quickstart.py runs one, and .ci/run the other."""

import re
import socket
import unittest

import pytest

from tests.support import documents, harness
from tests.support.harness import ROOT, eventually, free_ports
from tests.support.reader import Reader

pytestmark = pytest.mark.no_sanitizer

README = "README.md"
GRANT_ID = r"\b[0-9A-Z]{26}\b"


def without_values(text):
    """Returns the lines without their times and revisions."""
    return re.sub(r"\d{4}-\d\d-\d\dT.*|(?<=^revocation )\d+", "N", text, flags=re.M).splitlines()


class Readme(unittest.TestCase):
    def setUp(self):
        self.reader = reader = Reader(self, README)
        (reader.work / "run").mkdir()
        links = {"scripts": ROOT / "scripts", "docs": ROOT / "docs", "run/quickstart": reader.dir / "cluster"}
        for name, target in links.items():
            (reader.work / name).symlink_to(target)
        reader.take("scripts/quickstart ")
        reader.take("scripts/test ")
        # Each command runs in a new shell, so the test passes on the variables and the function.
        output = reader.shell("operator", reader.take("eval") + " && declare -p LAPSE_AGENT GRANT TOKEN")
        self.assertNotIn("warning", output)
        reader.values |= re.findall(r'^declare -x (\w+)="(.+)"$', output, re.M)
        reader.values["BASH_FUNC_lapse_as%%"] = reader.take("lapse_as()").removeprefix("lapse_as")
        reader.assert_all_commands_ran()

    def test_the_session_prints_the_documented_output(self):
        reader = self.reader
        (session,) = documents.blocks(README, "console")
        request, approve, subscribe, revoke = re.findall(r"^\$ (.*)", session, re.M)
        output = reader.shell("dev2", request)
        shown_id, grant = re.search(GRANT_ID, session)[0], re.search(GRANT_ID, output)[0]
        output += reader.shell("dev2", approve.replace(shown_id, grant))

        # A reader needs longer to type the next command than the approval needs to reach the agent.
        def subscribe_if_allowed():
            reader.commands = [subscribe.removesuffix(" &")]
            read_output = reader.start_command("docs/examples/subscribe.py")
            return "NO_GRANT" not in eventually("the subscriber prints", read_output) and read_output

        subscriber = eventually("the agent has received the grant", subscribe_if_allowed)
        revocation = reader.shell("dev2", revoke.replace(shown_id, grant))
        eventually("the subscriber prints the revocation", lambda: "Terminated" in subscriber())

        printed = iter(without_values((output + subscriber() + revocation).replace(grant, shown_id)))
        for line in without_values(re.sub(r"^\$ .*\n", "", session, flags=re.M)):
            self.assertTrue(line in printed, f"{line!r} is missing from:\n{output}{subscriber()}{revocation}")

    def test_a_revocation_resets_the_connections_of_the_proxy(self):
        reader = self.reader
        service = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        service.settimeout(harness.WAIT_TIMEOUT_S)
        (port,) = free_ports(1)
        ports = {"8000": service.getsockname()[1], "8080": port}
        (source,) = documents.blocks(README, "python")
        (reader.work / "proxy.py").write_text(re.sub(r"\b80[08]0\b", lambda shown: str(ports[shown[0]]), source))
        reader.commands = ["PYTHONPATH=docs/examples /usr/bin/python3 proxy.py"]
        log = reader.start_command("PYTHONPATH")

        def connect():
            try:
                client = self.enterContext(socket.create_connection(("127.0.0.1", port), harness.WAIT_TIMEOUT_S))
            except ConnectionRefusedError:
                return None
            client.sendall(reader.values["TOKEN"].encode() + b"\n")
            return client

        client = eventually("the proxy listens", connect)
        upstream = self.enterContext(service.accept()[0])
        upstream.settimeout(harness.WAIT_TIMEOUT_S)
        upstream.sendall(b"x")
        self.assertEqual(client.recv(1), b"x", log())

        self.assertIn("ENFORCED", reader.shell("operator", "lapse revoke $GRANT --reason 'laptop lost'"))
        for connection in client, upstream:
            self.assertRaises(ConnectionResetError, connection.recv, 1)
        self.assertEqual(connect().recv(1), b"")
        eventually("the proxy logs the denial", lambda: "Denied" in log())


class Blocks(unittest.TestCase):
    def test_every_block_is_run_except_for_the_diagram(self):
        languages = re.findall(r"^```(\w*)\n.*?^```$", (ROOT / README).read_text(), re.M | re.S)
        self.assertEqual(languages, ["sh", "sh", "console", "python", ""])
