"""Usage: /usr/bin/python3 -m bench.packages OLD NEW [--only LANGUAGE] [--rounds N] [--requests N]

Compares the session packages of two built source trees. Each tree runs one node, one agent on a loopback port, and a
minimal HTTP server for each package. ApacheBench sends requests with a grant's token on persistent connections, first
one at a time and then 16 at a time. The same server is also measured without Lapse.

The tables have the median CPU time per request, in microseconds. The trees alternate in each round. The script requires
ab (Debian's apache2-utils), Go and Node.js, and takes the `lapse` command from LAPSE_BUILD, or else from ./build.

The exit code is 1 if a request fails.
"""

import argparse
import collections.abc
import contextlib
import dataclasses
import pathlib
import re
import signal
import sys
import time
import unittest.mock

from bench.browsing import Figures, find_pid, print_medians
from bench.offboardings import read_cpu_ms
from tests.support import harness
from tests.support.harness import Cluster, eventually, free_ports, run
from tests.support.proxies import Process, fetch

Command = list[str | pathlib.Path]

CONCURRENCIES = 1, 16
WARM_UP_REQUESTS = 4000
CONFIRMATION_S = 0.1  # A package confirms its last sessions within this time.
AGENT_SETTINGS = """[cluster]
endpoints = {endpoint}
certificate = {files[0]}
key = {files[1]}
ca-file = {files[2]}
[point]
id = web1
scope = web/*
lease-ms = 15000
termination = sessions
state-directory = {directory}/state
[http]
listen = 127.0.0.1:{port}
"""

# Each server takes its port, and then the name of its program, which is empty for a server without Lapse.
GO_SERVER = r"""package main

import ("context"; "lapse"; "log"; "net/http"; "os")

func main() {
    var handler http.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
        w.Write([]byte("ok\n"))
    })
    if os.Args[2] != "" {
        agent, err := lapse.Connect(context.Background(), lapse.Config{Program: os.Args[2]})
        if err != nil {
            log.Fatal(err)
        }
        handler = agent.Middleware(func(*http.Request) lapse.Request {
            return lapse.Request{Resource: "web/reports", Action: "read"}
        })(handler)
    }
    server := &http.Server{Addr: "127.0.0.1:" + os.Args[1], Handler: handler, ConnContext: lapse.ConnContext}
    log.Fatal(server.ListenAndServe())
}
"""
NODEJS_SERVER = r"""import http from "node:http";
import { connect, protectServer } from "@lapse/session";

const [port, program] = process.argv.slice(2);
const server = http.createServer((request, response) => response.setHeader("Content-Length", 3).end("ok\n"));
if (program) protectServer(await connect({ program }), { resource: "web/reports", action: "read" }, server);
server.listen(port, "127.0.0.1");
"""
PYTHON_SERVER = r"""import asyncio, contextlib, sys, lapse_session

async def main(port, program):
    async def serve(reader, writer):
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while head := await reader.readuntil(b"\r\n\r\n"):
                token = head.partition(b"Bearer ")[2].split()[0].decode()
                async with agent.session(token=token, resource="web/reports", action="read") if program else nothing:
                    writer.write(b"HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: 3\r\n\r\nok\n")
        writer.close()

    nothing = contextlib.nullcontext()
    async with lapse_session.Agent(program) if program else nothing as agent:
        await (await asyncio.start_server(serve, "127.0.0.1", port)).serve_forever()

asyncio.run(main(*sys.argv[1:]))
"""


def prepare_go(tree: pathlib.Path, directory: pathlib.Path) -> Command:
    (directory / "main.go").write_text(GO_SERVER)
    run("go", "mod", "init", "server", cwd=directory)
    run("go", "mod", "edit", "-require=lapse@v0.0.0", f"-replace=lapse={tree}/client/go", cwd=directory)
    run("go", "build", "-buildvcs=false", cwd=directory)
    return [directory / "server"]


def prepare_nodejs(tree: pathlib.Path, directory: pathlib.Path) -> Command:
    (directory / "server.mjs").write_text(NODEJS_SERVER)
    (directory / "node_modules/@lapse").mkdir(parents=True)
    (directory / "node_modules/@lapse/session").symlink_to(tree / "client/nodejs")
    return ["node", directory / "server.mjs"]


def prepare_python(tree: pathlib.Path, directory: pathlib.Path) -> Command:
    (directory / "server.py").write_text(PYTHON_SERVER)
    # The client of 1.0.0-rc.4 is a file among the examples.
    path = f"PYTHONPATH={tree}/client/python:{tree}/docs/examples"
    return [path, sys.executable, "-B", directory / "server.py"]


LANGUAGES = {"go": prepare_go, "python": prepare_python, "nodejs": prepare_nodejs}


@dataclasses.dataclass
class Site:
    tree: pathlib.Path
    directory: pathlib.Path
    agent: Process
    token: str

    def prepare(self, language: str) -> Command:
        """Builds the server of a language, and returns its command."""
        (self.directory / language).mkdir()
        command = LANGUAGES[language](self.tree, self.directory / language)
        return ["env", f"LAPSE_AGENT=http://127.0.0.1:{self.agent.ready_port}", *command]

    def send_requests(self, port: int, n: int, concurrency: int) -> None:
        header, url = f"Authorization: Bearer {self.token}", f"http://127.0.0.1:{port}/"
        report = run("ab", "-q", "-k", "-n", n, "-c", concurrency, "-H", header, url).stdout
        if "Non-2xx" in report or not re.search(r"Failed requests: +0\n", report):
            sys.exit(f"a request has failed:\n{report}")
        time.sleep(CONFIRMATION_S)

    def measure_server(self, command: Command, program: str, n: int) -> dict[int, tuple[float, float]]:
        """Returns the CPU time per request of the server and the agent, in microseconds, for each concurrency."""
        (port,) = free_ports(1)
        server = Process("server", self.directory, *command, port, program).start()
        try:
            eventually("the server responds", lambda: fetch(port, "/", {"Authorization": f"Bearer {self.token}"})[2])
            self.send_requests(port, WARM_UP_REQUESTS, max(CONCURRENCIES))
            pids, costs = (find_pid(server), find_pid(self.agent)), {}
            for concurrency in CONCURRENCIES:
                before = list(map(read_cpu_ms, pids))
                self.send_requests(port, n, concurrency)
                server_us, agent_us = ((read_cpu_ms(pid) - cpu_ms) * 1000 / n for pid, cpu_ms in zip(pids, before))
                costs[concurrency] = server_us, agent_us
            return costs
        finally:
            server.stop(signal.SIGKILL)

    def measure(self, command: Command, program: str, n: int) -> Figures:
        plain, protected = self.measure_server(command, "", n), self.measure_server(command, program, n)
        return {
            f"{concurrency} at a time: {name}": cpu_us
            for concurrency, (server_us, agent_us) in protected.items()
            for name, cpu_us in {
                "server without Lapse": plain[concurrency][0],
                "server": server_us,
                "agent": agent_us,
                "server and agent": server_us + agent_us,
            }.items()
        }


@contextlib.contextmanager
def running_site(tree: pathlib.Path) -> collections.abc.Iterator[Site]:
    with contextlib.ExitStack() as stack:
        with unittest.mock.patch.object(harness, "LAPSED", tree / "build/node/lapsed"):
            cluster = stack.enter_context(Cluster(nodes=1))
        grant = cluster.request_active(duration_ms=3_600_000, resource="web/reports", actions=["read"])
        token = cluster.output("dev1", "token", grant.id).strip()
        (port,) = free_ports(1)
        config = cluster.dir / "agent.conf"
        values = {"endpoint": cluster.nodes[0].endpoint, "files": cluster.pki.files("proxy1"), "port": port}
        config.write_text(AGENT_SETTINGS.format(directory=cluster.dir, **values))
        agent = Process("agent", cluster.dir, tree / "build/client/lapse-agent", "--config", config, ready_port=port)
        stack.callback(agent.start().stop)
        yield Site(tree, cluster.dir, agent, token)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old", type=pathlib.Path)
    parser.add_argument("new", type=pathlib.Path)
    parser.add_argument("--only", choices=LANGUAGES)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--requests", type=int, default=10_000, help="the number of requests in each measurement")
    args = parser.parse_args()
    with running_site(args.old.absolute()) as old, running_site(args.new.absolute()) as new:
        for language in [args.only] if args.only else LANGUAGES:
            servers = [(site, site.prepare(language)) for site in (old, new)]
            samples = [
                [site.measure(command, language, args.requests) for site, command in servers]
                for _ in range(args.rounds)
            ]
            print_medians(f"{language}: CPU time per request (us)", samples)


if __name__ == "__main__":
    main()
