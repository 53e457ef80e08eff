"""Usage: /usr/bin/python3 -m bench.browsing OLD NEW [--only cpu|audit] [--users N] [--rounds N] [--seconds N]

Compares two built source trees behind nginx. Each runs one node, one agent and its own dist/nginx/lapse.conf, with
default settings. The script requires root, and takes the `lapse` command from LAPSE_BUILD, or else from ./build.

cpu    One client sends requests in turn, on one connection, and then each on a new connection. The table has the median
       CPU time per request of the agent, nginx and the node. The trees alternate in each round.
audit  Each user visits the site once from an own address. A visit loads three pages, 4 s apart, each on two new
       connections, and closes all of them 7 s after the last page. The table has the audit records from the first
       request until the agent has stopped, and the size of their encoded events.

The exit code is 1 if a request fails.
"""

import argparse
import asyncio
import base64
import collections.abc
import concurrent.futures
import contextlib
import dataclasses
import json
import pathlib
import resource
import socket
import statistics
import sys
import time
import unittest.mock

from bench.offboardings import read_cpu_ms
from tests.support import harness
from tests.support.harness import Cluster, Node, eventually, free_ports
from tests.support.offboardings import UNTHROTTLED
from tests.support.proxies import Process, fetch, replace, user, write_nginx

Figures = dict[str, float]

PAGES, CONNECTIONS_PER_PAGE, PAGE_INTERVAL_S, IDLE_S = 3, 2, 4, 7
ARRIVALS_S = 10  # The visits begin within this time.
END_OF_HEAD = b"\r\n\r\n"
AGENT_SETTINGS = """[cluster]
endpoints = {endpoint}
certificate = {files[0]}
key = {files[1]}
ca-file = {files[2]}
[point]
id = web1
scope = web/*
lease-ms = 15000
state-directory = {directory}/state
[metrics]
listen = 127.0.0.1:{metrics_port}
[http]
listen = unix:{directory}/http.sock
proxy = nginx
[connections]
ports = {port}
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = web/reports
action = read
"""


def find_pid(program: Node | Process) -> int:
    if program.process is None:
        raise RuntimeError("a program of the benchmark is not running")
    return int(program.process.pid)


@dataclasses.dataclass
class Site:
    cluster: Cluster
    agent: Process
    nginx: Process
    port: int

    def read_cpu_ms(self) -> Figures:
        master = find_pid(self.nginx)
        workers = pathlib.Path(f"/proc/{master}/task/{master}/children").read_text().split()
        return {
            "agent": read_cpu_ms(find_pid(self.agent)),
            "nginx": sum(map(read_cpu_ms, workers)),
            "node": read_cpu_ms(find_pid(self.cluster.nodes[0])),
        }

    def read_events(self) -> list[bytes]:
        lines = map(json.loads, self.cluster.output("auditor", "audit", "export").splitlines())
        return [base64.b64decode(line["record"]["event"]) for line in lines if "record" in line]


def create_nginx(tree: pathlib.Path, directory: pathlib.Path, port: int, n_users: int) -> Process:
    """Each user has an own password file, because nginx would spend most of its time searching a shared one."""
    for number in range(n_users):
        (directory / f"password-u{number}").write_text(f"u{number}:{{PLAIN}}pw\n")
    changes = {
        "/run/lapse-agent/http.sock": f"{directory}/http.sock",
        "/etc/nginx/users": f"{directory}/password-$remote_user",
        "127.0.0.1:8080": f"127.0.0.1:{port} backlog=4096",
        "127.0.0.1:8081": f"unix:{directory}/application.sock",
    }
    site = replace((tree / "dist/nginx/lapse.conf").read_text(), changes)
    site += f"keepalive_requests 1000000;\nserver {{ listen unix:{directory}/application.sock; return 200; }}\n"
    config = write_nginx(directory, site)
    n = 2 * n_users * PAGES * CONNECTIONS_PER_PAGE + 1024
    limits = f"worker_rlimit_nofile {n};\nevents {{ worker_connections {n}; }}"
    config.write_text(replace(config.read_text(), {"events {}": limits}))
    return Process("nginx", directory, "/usr/sbin/nginx", "-p", directory, "-e", directory / "error.log", "-c", config)


@contextlib.contextmanager
def running_site(tree: pathlib.Path, n_users: int) -> collections.abc.Iterator[Site]:
    """Yields a site at which the users u0, u1 and so on have a grant."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(unittest.mock.patch.object(harness, "LAPSED", tree / "build/node/lapsed"))
        cluster = stack.enter_context(Cluster(nodes=1, settings=UNTHROTTLED | harness.BULK_REQUESTERS))

        def grant(number: int) -> None:
            cluster.request_active(subject=f"user:u{number}", resource="web/reports", actions=["read"])

        grant(0)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(grant, range(1, n_users)))
        port, metrics_port = free_ports(2)
        config = cluster.dir / "agent.conf"
        values = {"endpoint": cluster.nodes[0].endpoint, "files": cluster.pki.files("proxy1"), "port": port}
        config.write_text(AGENT_SETTINGS.format(directory=cluster.dir, metrics_port=metrics_port, **values))
        program = tree / "build/client/lapse-agent"
        agent = Process("agent", cluster.dir, program, "--config", config, ready_port=metrics_port).start()
        stack.callback(agent.stop)
        nginx = create_nginx(tree, cluster.dir, port, n_users).start()
        stack.callback(nginx.stop)
        eventually("nginx serves the site", lambda: fetch(port, "/", user("u0"))[0] == 200)
        yield Site(cluster, agent, nginx, port)


def format_request(number: int) -> bytes:
    authorization = user(f"u{number}")["Authorization"]
    return f"HEAD /page HTTP/1.1\r\nHost: reports.example.org\r\nAuthorization: {authorization}\r\n\r\n".encode()


def format_address(number: int) -> str:
    return f"127.1.{number // 250 % 250}.{1 + number % 250}"


def check_response(head: bytes) -> None:
    if not head.startswith(b"HTTP/1.1 200 ") or not head.endswith(END_OF_HEAD):
        sys.exit(f"a request has failed: {head!r}")


def measure_requests(site: Site, seconds: float, reconnects: bool) -> Figures:
    """Returns the CPU time of each program for one request, in microseconds."""
    request, before, until, n = format_request(0), site.read_cpu_ms(), time.monotonic() + seconds, 0
    while time.monotonic() < until:
        # One address would run out of ports.
        with socket.create_connection(("127.0.0.1", site.port), source_address=(format_address(n % 250), 0)) as client:
            while time.monotonic() < until:
                client.sendall(request)
                check_response(client.recv(4096))
                n += 1
                if reconnects:
                    break
    return {name: (cpu_ms - before[name]) * 1000 / n for name, cpu_ms in site.read_cpu_ms().items()}


def measure_cpu(tree: pathlib.Path, seconds: float) -> Figures:
    figures = {}
    with running_site(tree, 1) as site:
        for kind, reconnects in ("one connection", False), ("new connections", True):
            for name, cpu_us in measure_requests(site, seconds, reconnects).items():
                figures[f"{kind}: CPU time per request, {name} (us)"] = cpu_us
    return figures


async def visit(port: int, number: int, delay_s: float) -> None:
    await asyncio.sleep(delay_s)
    with contextlib.ExitStack() as stack:
        for page in range(PAGES):
            for _ in range(CONNECTIONS_PER_PAGE):
                reader, writer = await asyncio.open_connection(
                    "127.0.0.1", port, local_addr=(format_address(number), 0)
                )
                stack.callback(writer.close)
                writer.write(format_request(number))
                check_response(await reader.readuntil(END_OF_HEAD))
            await asyncio.sleep(PAGE_INTERVAL_S if page + 1 < PAGES else IDLE_S)


async def visit_all(port: int, n_users: int) -> None:
    await asyncio.gather(*(visit(port, number, ARRIVALS_S * number / n_users) for number in range(n_users)))


def measure_audit(tree: pathlib.Path, n_users: int) -> Figures:
    with running_site(tree, n_users) as site:
        n_before = len(site.read_events())
        asyncio.run(visit_all(site.port, n_users))
        site.agent.stop()  # The agent reports its last uses.
        events = site.read_events()[n_before:]
    return {
        "connections": n_users * PAGES * CONNECTIONS_PER_PAGE,
        "audit records": len(events),
        "audit bytes": sum(map(len, events)),
        "audit bytes per visit": sum(map(len, events)) / n_users,
    }


def print_medians(title: str, samples: list[list[Figures]]) -> None:
    """`samples` has the figures of both trees for each round."""
    print(f"{title:<54}{'old':>12}{'new':>12}")
    for name in samples[0][0]:
        old, new = (statistics.median(pair[side][name] for pair in samples) for side in (0, 1))
        print(f"{name:<54}{old:>12.1f}{new:>12.1f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old", type=pathlib.Path)
    parser.add_argument("new", type=pathlib.Path)
    parser.add_argument("--only", choices=["cpu", "audit"])
    parser.add_argument("--users", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=8, help="the duration of each CPU measurement")
    args = parser.parse_args()
    trees = args.old.absolute(), args.new.absolute()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    if args.only != "audit":
        samples = [[measure_cpu(tree, args.seconds) for tree in trees] for _ in range(args.rounds)]
        print_medians("checks through nginx", samples)
    if args.only != "cpu":
        print_medians(f"{args.users} browsing users", [[measure_audit(tree, args.users) for tree in trees]])


if __name__ == "__main__":
    main()
