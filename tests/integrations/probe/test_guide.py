"""Runs the commands of docs/guides/probe.md, as written."""

import unittest

import pytest

from tests.integrations.probe.prober import Web
from tests.support import documents
from tests.support.harness import free_ports
from tests.support.reader import Reader

pytestmark = pytest.mark.no_sanitizer


class Guide(unittest.TestCase):
    def test_probe_commands_work(self):
        reader = Reader(self, "docs/guides/probe.md", nodes=3)
        pki = reader.dir / "cluster" / "pki"
        (reader.work / "pki").symlink_to(pki)
        web = Web(
            reader.dir,
            reader.endpoints,
            [pki / name for name in ("proxy1.pem", "proxy1.key", "ca.pem")],
            self.addCleanup,
        )
        for command in ("lapse pki issue", "lapse cluster roles set", "cat >probe.yaml", "lapse policy apply"):
            reader.run_command(command)
        file = reader.take("cat >probe.conf")
        for there, here in {
            "localhost:7400": reader.endpoints,
            "localhost:8080": f"127.0.0.1:{web.port}",
            ":7483": f":{free_ports(1)[0]}",
        }.items():
            self.assertIn(there, file)
            file = file.replace(there, here)
        reader.shell("operator", file)
        # The reason differs, because the agent of this test closes no connections.
        expected = documents.block(reader.path, "reports: OK").partition(", because")[0]
        self.assertRegex(
            reader.run_command("lapse probe"), expected.replace("2 ms", r"\d+ ms").replace("5 ms", r"\d+ ms")
        )
        self.assertIn("web1", reader.run_command("lapse barrier", code=7))  # The point cannot terminate open sessions.
        output = reader.run_command("revision()")
        print(output, flush=True)
        self.assertRegex(output, r"writes: [1-9]\d?\n")
        reader.grant("dev1", "db/prod/orders")  # The starter policy allows this request.
        head = (reader.work / "probe.conf").read_text().partition("[target")[0]
        for targets in (
            documents.block(reader.path, "[target web1]"),
            documents.block("docs/man/lapse-probe.5", "[target orders]").partition("[target")[2],
        ):
            (reader.work / "others.conf").write_text(head + ("" if targets.startswith("[") else "[target") + targets)
            self.assertIn("is valid", reader.shell("operator", "lapse probe --config others.conf --check-config"))
        reader.assert_all_commands_ran()
