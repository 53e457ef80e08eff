"""Measures the time until a revocation of one open connection returns ENFORCED, for each shipped enforcement path.

The examples of the Python client and of the Go and Node.js packages run as proxies, one at a time, with one agent and
three nodes. Their revocations alternate with those at docs/examples/guard_server.c, which embeds the guard. The rows
of nginx, which requires root, and of the PostgreSQL proxy come from the scenarios `agent` and `database`.

The exit code is 8 if the Python client's median exceeds the guard's by more than --margin-ms. It is 1 if a connection
outlived its revocation, or if a step failed. Lapse is taken from LAPSE_BUILD (default: build/)."""

import argparse
import contextlib
import json
import random
import select
import socket
import sys
import time

from bench.reverse_proxy import percentile
from tests.e2e.agent.conformance import Application
from tests.e2e.agent.packages import EXAMPLES, NODEJS, build_go_example, build_guard_example
from tests.support.harness import BUILD, LAPSE, WAIT_TIMEOUT_S, Cluster, eventually, free_ports, run
from tests.support.proxies import Process

SUBSCRIBERS = {
    "python": ("Python client", lambda _: [sys.executable, EXAMPLES / "http_proxy.py"]),
    "go": ("Go package", lambda directory: [build_go_example("httpproxy", directory)]),
    "nodejs": ("Node.js package", lambda _: ["node", NODEJS / "examples/http-proxy.js"]),
}
PATHS = [*SUBSCRIBERS, "nginx", "postgresql"]
HTTP_REQUEST = "GET /stream/ HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\n\r\n"
# The pause before a revocation is random, so that it has no fixed phase against a timer.
PAUSE_S = 0.02, 0.04


class DefaultCluster(Cluster):
    timing = {}


@contextlib.contextmanager
def start_process(cluster, name, *command):
    """Runs a program with the enforcer's credentials and the agent's address."""
    variables = cluster.environment("proxy1") | {"LAPSE_AGENT": f"unix:{cluster.dir}/agent.sock"}
    assignments = [f"{key}={value}" for key, value in variables.items() if key.startswith("LAPSE_")]
    process = Process(name, cluster.dir, "env", *assignments, *command).start()
    try:
        yield
    except Exception:
        print(f"The log of {name} ends with:\n{process.log()[-2000:]}", file=sys.stderr)
        raise
    finally:
        process.stop()


def write_agent_config(cluster):
    certificate, key, ca = cluster.pki.files("proxy1")
    path = cluster.dir / "agent.conf"
    path.write_text(
        f"[cluster]\nendpoints = {','.join(node.endpoint for node in cluster.nodes)}\n"
        f"certificate = {certificate}\nkey = {key}\nca-file = {ca}\n"
        "[point]\nid = agent\nscope = web/reports\nlease-ms = 15000\n"  # guard_server.c has the same lease.
        f"termination = sessions\nstate-directory = {cluster.dir}/agent\n"
        f"[http]\nlisten = unix:{cluster.dir}/agent.sock\n"
    )
    return path


def connect(port, request, expected):
    """Returns a connection whose response starts with `expected`, or None."""
    with socket.socket() as client, contextlib.suppress(ConnectionError):
        client.settimeout(WAIT_TIMEOUT_S)
        # With these small buffers, the guard's endless feed blocks before the revocation and uses no CPU time.
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1024)
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)
        client.connect(("127.0.0.1", port))
        client.sendall(request.encode())
        if client.recv(len(expected)) == expected:
            return client.dup()
    return None


def is_closed(client):
    poller = select.poll()
    poller.register(client, select.POLLRDHUP)
    return bool(poller.poll(0))


def measure_revocation(cluster, resource, port, request, expected):
    """Opens a connection under a new grant, and returns the milliseconds that its revocation takes."""
    leader = cluster.leader()
    grant = cluster.request_active(leader, resource=resource, actions=["read"]).id
    token = cluster.output("dev1", "token", grant).strip()
    with eventually("the connection is allowed", lambda: connect(port, request.format(token), expected)) as client:
        time.sleep(random.uniform(*PAUSE_S))
        assert not is_closed(client), "a connection was closed before its revocation"
        started = time.perf_counter()
        barrier = cluster.grants("oncall", "Revoke", leader, grant_id=grant, reason="measured", wait="ENFORCED").barrier
        elapsed = time.perf_counter() - started
        assert is_closed(client), "a connection outlived its revocation"
    assert (barrier.points, barrier.enforced, barrier.exposures) == (1, 1, 0), barrier
    return elapsed * 1000


class EventSource(Application):
    @staticmethod
    def open_stream(connection, is_websocket, streams):
        """Also sends an event, without which a proxy may withhold the header, and waits until the proxy disconnects."""
        Application.open_stream(connection, is_websocket, streams)
        with streams.get() as stream:
            stream.sendall(b":\n\n")
            stream.recv(1)


def measure_subscribers(options):
    """Returns the milliseconds of the guard's revocations and of the subscriber's, for each selected subscriber."""
    results, upstream = {}, EventSource()
    with DefaultCluster() as cluster, contextlib.ExitStack() as stack:
        guard_port, *ports = free_ports(1 + len(SUBSCRIBERS))
        config = write_agent_config(cluster)
        stack.enter_context(start_process(cluster, "agent", LAPSE, "agent", "--config", config))
        stack.enter_context(start_process(cluster, "guard", build_guard_example(cluster.dir), guard_port))
        eventually("the agent listens", (cluster.dir / "agent.sock").exists)
        for (name, (_, build_command)), port in zip(SUBSCRIBERS.items(), ports):
            if name not in options.paths:
                continue
            addresses = f"127.0.0.1:{port}", f"127.0.0.1:{upstream.port}"
            targets = ("web/feed", guard_port, "{}\n", b"order"), ("web/reports", port, HTTP_REQUEST, b"HTTP/1.1 200")
            with start_process(cluster, name, *build_command(cluster.dir), *addresses):
                _warm_up, *pairs = [
                    [measure_revocation(cluster, *target) for target in targets] for _ in range(1 + options.revocations)
                ]
            results[name] = list(zip(*pairs))
    return results


def run_scenario(*args):
    """Returns the samples of a scenario of lapse-bench."""
    return json.loads(run(BUILD / "bench/lapse-bench", *args, "--json", "-").stdout)["samples"]


def summarize(samples):
    return {"n": len(samples), "p50": percentile(samples, 50), "p90": percentile(samples, 90), "max": max(samples)}


def print_row(label, summary, above="-"):
    print("| {} | {n} | {p50:.1f} / {p90:.1f} / {max:.1f} | {} |".format(label, above, **summary), flush=True)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--paths", nargs="+", choices=PATHS, default=PATHS, help="must include python; default all")
    parser.add_argument("--revocations", type=int, default=50, help="per path except nginx; default %(default)s")
    parser.add_argument("--margin-ms", type=float, default=3, help="default %(default)s")
    options = parser.parse_args()
    if not 1 <= options.revocations <= 1000:
        sys.exit("--revocations must be from 1 to 1000")
    if "python" not in options.paths:
        sys.exit("--paths must include python, to which the margin applies")
    return options


def main():
    options = parse_options()
    results = measure_subscribers(options)
    above = {name: percentile(own, 50) - percentile(guard, 50) for name, (guard, own) in results.items()}
    print("| Path | Revocations | Until `ENFORCED`, ms: p50 / p90 / max | Median above the guard, ms |")
    print("|---|---|---|---|")
    print_row("C guard, embedded", summarize([ms for guard, _ in results.values() for ms in guard]))
    for name, (_, own) in results.items():
        print_row(f"{SUBSCRIBERS[name][0]} and agent", summarize(own), f"{above[name]:+.1f}")
    if "nginx" in options.paths:
        samples = run_scenario("agent", "--duration", "1s")
        if "enforced" not in samples:
            sys.exit("cannot measure nginx, because the agent may not close connections: run the script as root")
        print_row("nginx and agent", samples["enforced"])
    if "postgresql" in options.paths:
        samples = run_scenario("database", "--connections", 1, "--writes", options.revocations)
        assert samples["enforced_1"]["n"] == options.revocations, "a revocation did not return ENFORCED"
        print_row("PostgreSQL proxy", samples["enforced_1"])
    has_passed = above["python"] <= options.margin_ms
    print(f"\nVerdict: {'pass' if has_passed else 'fail'}. The agent and the Python client add", end=" ")
    print(f"{above['python']:.1f} ms to the guard's median, and the limit is {options.margin_ms:g} ms.")
    return 0 if has_passed else 8


if __name__ == "__main__":
    sys.exit(main())
