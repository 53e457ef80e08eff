"""The official MCP clients work for five minutes with the official `filesystem` and `everything` servers, under grants
of ten seconds. No call may fail, and no server may outlive its client. LAPSE_MCP_SECONDS changes the duration."""

import collections
import concurrent.futures
import itertools
import json
import os
import pathlib
import time
import unittest

import pytest

from tests.integrations.mcp.gateway import Gateway
from tests.integrations.mcp.peers import CLIENTS, Agents, is_alive, node, text_of
from tests.support import npm
from tests.support.harness import DOMAIN, LONG_LEASES, Cluster, eventually, read_threads

pytestmark = [pytest.mark.no_sanitizer, pytest.mark.long]

SECONDS = int(os.environ.get("LAPSE_MCP_SECONDS", 300))
AGENTS = f"spiffe://{DOMAIN}/agent/*"
# A client of the new version first probes the server in a session without a stream, which only the timeout stops.
ACCESS = "[access]\nduration-ms = 10000\n[server]\nidle-ms = 20000\n"
PATHS = (
    "[tool write_file]\nresource-suffix = ${path:path}\n[tool read_multiple_files]\nresource-suffix = ${paths[]:path}\n"
    "[tool move_file]\nresource-suffix = ${source:path}\nresource-suffix = ${destination:path}\n"
)


def file_calls(directory):
    """Yields (tool, arguments, expected text). The pauses between calls vary, so that calls start at all times of a
    grant. The paths repeat, because the gateway restarts a server that has used more than LIMIT_MCP_RETAINED grants."""
    first, second = str(directory / "first"), str(directory / "second")
    for i in itertools.count():
        destination = f"{second}{i % 10}"
        pathlib.Path(destination).unlink(missing_ok=True)
        yield "write_file", {"path": first, "content": f"round {i}"}, "Successfully wrote"
        yield "move_file", {"source": first, "destination": destination}, "Successfully moved"
        yield "read_multiple_files", {"paths": [destination, f"{second}0"]}, f"round {i}"
        time.sleep(i % 5 / 7)


def other_calls(_):
    for i in itertools.count():
        yield "echo", {"message": f"round {i}"}, f"round {i}"
        yield "trigger-long-running-operation", {"duration": (1, 3, 0.2, 7, 2, 23)[i % 6], "steps": 2}, "completed"
        yield "get-sum", {"a": i, "b": 0.5}, str(i + 0.5)


class Soak(unittest.TestCase):
    def start_gateway(self, name, package, *arguments, more=""):
        """The server appends its pid to `self.started`."""
        modules = (
            npm.fetch(
                "mcp-servers",
                [f"@modelcontextprotocol/server-{each}@2026.8.31" for each in ("everything", "filesystem")],
            )
            / "node_modules"
        )
        command = [
            *node("server.mjs")[:-1],
            modules / f"@modelcontextprotocol/server-{package}/dist/index.js",
            *arguments,
        ]
        return self.enterContext(
            Gateway(
                self.cluster,
                name,
                ["sh", "-c", f'echo $$ >>{self.started}; exec "$@"', "-", *command],
                tls=True,
                more=ACCESS + more,
            )
        )

    def connect(self, agents, gateway, version):
        """Starts a task. One client of each gateway presents its certificate, and the others present the task's
        token."""
        user = f"{gateway.name}-{CLIENTS.index(version)}"
        self.cluster.pki.issue(user, f"agent/{user}")
        certificate, key, ca = self.cluster.pki.files(user)
        task = self.cluster.grants(
            user,
            "Request",
            resource=f"mcp/{gateway.name}/*",
            actions=["connect"],
            justification="work",
            duration_ms=3_600_000,
        ).grant.id
        token = self.cluster.lapse(user, "token", task).stdout.strip()
        gateway.catch_up(task, user)
        if version == "old":
            return agents.connect(version, url=gateway.url, tls={"ca": ca, "cert": certificate, "key": key})
        return agents.connect(version, url=gateway.url, tls={"ca": ca}, token=token)

    def work(self, agent, calls, until):
        counts = collections.Counter()
        for tool, arguments, expected in itertools.takewhile(lambda _: time.monotonic() < until, calls):
            began = time.monotonic()
            result = agent.call(tool, **arguments)
            self.assertFalse(result.get("isError"), f"{tool} failed after {time.monotonic() - began:.1f} s: {result}")
            self.assertIn(expected, text_of(result))
            counts[tool] += 1
        return counts

    def test_no_call_fails_and_no_server_is_left(self):
        self.cluster = cluster = self.enterContext(
            Cluster(nodes=1, settings=LONG_LEASES | {"limits-bulk-requesters": AGENTS})
        )
        self.started, files = cluster.dir / "started", (cluster.dir / "files").resolve()
        files.mkdir()
        (cluster.dir / "soak.yaml").write_text(
            json.dumps(
                {
                    "policy": "soak",
                    "rules": [
                        {
                            "name": "begin",
                            "requesters": [AGENTS],
                            "resources": ["mcp/*"],
                            "actions": ["connect"],
                            "approval": {"automatic": True},
                            "budget": {"time": "1h"},
                        },
                        {
                            "name": "tools",
                            "requesters": [AGENTS],
                            "approval": {"automatic": True},
                            "in_task": True,
                            "resources": [
                                "mcp/everything/*",
                                *(
                                    f"mcp/files/{tool}{files}/*"
                                    for tool in ("write_file", "move_file", "read_multiple_files")
                                ),
                            ],
                        },
                    ],
                }
            )
        )
        cluster.lapse("operator", "cluster", "roles", "set", AGENTS, "requester", "--yes")
        cluster.lapse("operator", "policy", "apply", cluster.dir / "soak.yaml")
        gateways = {
            self.start_gateway("files", "filesystem", files, more=PATHS): file_calls,
            self.start_gateway("everything", "everything"): other_calls,
        }

        with Agents() as agents, concurrent.futures.ThreadPoolExecutor(len(gateways) * len(CLIENTS)) as pool:
            workers = []
            for (gateway, calls), version in itertools.product(gateways.items(), CLIENTS):
                (directory := files / f"{gateway.name}-{version}").mkdir()
                workers.append((self.connect(agents, gateway, version), calls(directory)))
            started, until = self.started.read_text(), time.monotonic() + SECONDS
            counts = sum(pool.map(lambda worker: self.work(*worker, until), workers), collections.Counter())
            stops = [line for gateway in gateways for line in gateway.log().splitlines() if "stopping" in line]
            self.assertEqual(self.started.read_text(), started, f"a server was restarted: {stops}")
        for gateway in gateways:
            self.assertNotIn("cannot extend", gateway.log())
        eventually("all servers have exited", lambda: not any(map(is_alive, started.split())), pause_s=0.5)
        for gateway in gateways:
            pid = gateway.process.pid
            eventually("all supervisors have exited", lambda: set(read_threads(pid, "children").values()) == {""})
        print(f"{sum(counts.values())} calls in {SECONDS} s, {len(started.split())} servers: {dict(counts)}")
