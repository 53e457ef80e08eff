"""Measures what short HTTP requests through the Go package cost, with three nodes and one agent.

For each delay between the nodes, one grant serves three phases:

1. One client sends sequential requests. The CPU time includes the work that the cluster does for them afterwards.
2. 16 clients send --requests requests, for the throughput and the number of new audit records.
3. The grant is revoked during the same load, while 1,000 further handlers are running.

The exit code is 1 if a request of the first two phases failed, if the revocation failed, or if a handler outlived it.
To measure another version, set LAPSE_BUILD to its build directory, and --package to its client/go. """

import argparse
import contextlib
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time

from tests.e2e.agent.packages import GO
from tests.support.harness import LAPSE, eventually, free_ports, run
from tests.support.proxies import Process, fetch
from tests.support.regions import Regions

CLIENTS = 16
SLOW_CLIENTS = 1000


def build_program(directory, package):
    """Builds session_requests.go with this copy of the Go package, and returns the executable's path."""
    shutil.copy(pathlib.Path(__file__).with_suffix(".go"), directory)
    (directory / "go.mod").write_text(f"module benchmark\ngo 1.19\nrequire lapse v0.0.0\nreplace lapse => {package}\n")
    run("go", "build", "-buildvcs=false", cwd=directory)
    return directory / "benchmark"


def cpu_seconds(owners):
    """Returns the CPU time of the processes of these nodes or programs."""
    tasks = [task for owner in owners for task in pathlib.Path(f"/proc/{owner.process.pid}/task").iterdir()]
    return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1e9


class Deployment:
    """A grant, an agent and the protected server."""

    def __init__(self, stack, cluster, program, record_after_ms):
        self.cluster, self.program, (self.port,) = cluster, program, free_ports(1)
        self.grant = cluster.request_active(resource="web/reports", actions=["read"], duration_ms=3_600_000).id
        certificate, key, ca = cluster.pki.files("proxy1")
        config, address = cluster.dir / "agent.conf", f"unix:{cluster.dir}/agent.sock"
        config.write_text(
            f"[cluster]\nendpoints = {','.join(node.endpoint for node in cluster.nodes)}\n"
            f"certificate = {certificate}\nkey = {key}\nca-file = {ca}\n"
            f"[point]\nid = benchmark\nscope = web/*\ntermination = sessions\nstate-directory = {cluster.dir}/agent\n"
            f"[http]\nlisten = {address}\n"
            + ("" if record_after_ms is None else f"record-after-ms = {record_after_ms}\n")
        )
        self.agent = Process("agent", cluster.dir, LAPSE, "agent", "--config", config).start()
        stack.callback(self.agent.stop, signal.SIGKILL)
        command = "env", f"LAPSE_AGENT={address}", program, "serve", f"127.0.0.1:{self.port}"
        self.server = Process("server", cluster.dir, *command).start()
        stack.callback(self.server.stop, signal.SIGKILL)
        eventually("the server allows a request", lambda: fetch(self.port, "/")[0] == 200)

    def start_load(self, clients, requests, path="/"):
        command = self.program, "load", f"http://127.0.0.1:{self.port}{path}", str(clients), str(requests)
        return subprocess.Popen(command, stdout=subprocess.PIPE)

    def send(self, clients, requests):
        """Returns the requests per second."""
        started = time.monotonic()
        succeeded = int(self.start_load(clients, requests).communicate()[0])
        if succeeded != requests:
            sys.exit(f"only {succeeded} of {requests} requests succeeded")
        return requests / (time.monotonic() - started)

    def wait_idle(self):
        """Waits until the audit log has stopped growing, and returns the revision of its last record."""
        previous, revision = None, 0
        while revision != previous:
            time.sleep(0.5)
            previous, revision = revision, self.cluster.status(self.cluster.leader()).revision
        return revision

    def measure_cpu(self, requests):
        """Returns the CPU microseconds per sequential request of the program, the agent and the nodes."""
        groups = [self.server], [self.agent], self.cluster.nodes
        before = [cpu_seconds(group) for group in groups]
        self.send(1, requests)
        self.wait_idle()
        return [(cpu_seconds(group) - start) * 1e6 / requests for group, start in zip(groups, before)]

    def read_handlers(self):
        """Returns the number of running handlers, and the Unix time in nanoseconds at which a handler last returned."""
        return [int(word) for word in fetch(self.port, "/handlers")[-1].split()]

    def revoke_under_load(self):
        """Returns the milliseconds that `lapse revoke` took."""
        loads = self.start_load(CLIENTS, 10**9), self.start_load(SLOW_CLIENTS, 10**9, "/work")
        eventually("the slow handlers are running", lambda: self.read_handlers()[0] >= SLOW_CLIENTS)
        started_ns = time.time_ns()
        self.cluster.lapse("oncall", "revoke", self.grant, "--reason", "laptop lost")
        returned_ns = time.time_ns()
        for load in loads:
            load.communicate()
        running, last_return_ns = self.read_handlers()
        if running > 0 or last_return_ns > returned_ns:
            sys.exit("a handler was running after the revocation had succeeded")
        return (returned_ns - started_ns) / 1e6


def measure(program, delay_ms, options):
    """Returns a row of the table."""
    with Regions(delay_ms, election_timeout_ms=1000) as cluster, contextlib.ExitStack() as stack:
        deployment = Deployment(stack, cluster, program, options.record_after_ms)
        cpu = deployment.measure_cpu(options.sequential)
        revision = deployment.wait_idle()
        rate = deployment.send(CLIENTS, options.requests)
        records = deployment.wait_idle() - revision
        return [delay_ms, *cpu, sum(cpu), rate, records, deployment.revoke_under_load()]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--delays", default="0,30", help="one-way delays in milliseconds; default %(default)s")
    parser.add_argument("--sequential", type=int, default=10_000, help="requests of phase 1; default %(default)s")
    parser.add_argument("--requests", type=int, default=100_000, help="requests of phase 2; default %(default)s")
    parser.add_argument("--record-after-ms", type=int, help="the agent's setting; 0 records every request")
    parser.add_argument("--package", type=pathlib.Path, default=GO, help="the Go package; default client/go")
    options = parser.parse_args()

    print("| Delay (ms) | Program (µs) | Agent (µs) | Nodes (µs) | Sum (µs) ", end="")
    print("| Requests/s | Audit records | Revocation (ms) |\n" + "|---" * 8 + "|", flush=True)
    with tempfile.TemporaryDirectory() as directory:
        program = build_program(pathlib.Path(directory), options.package.resolve())
        for delay_ms in map(int, options.delays.split(",")):
            print("|", " | ".join(f"{value:,.0f}" for value in measure(program, delay_ms, options)), "|", flush=True)


if __name__ == "__main__":
    main()
