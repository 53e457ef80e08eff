"""Usage: /usr/bin/python3 -m bench.offboardings [--offboardings N] [--rounds N] [--distant-points N]

Measures what offboardings cost an enforcement point, which stores the locks of all of them.

The setup has one node, and a point that runs during all offboardings. Before and after them, the script starts further
points, and locks a user with `lapse lock`.

With --distant-points, the script instead starts that many points at once, with a round trip of 200 ms to three nodes.
That requires root.

Prints a table of medians. The exit code is 1 if a point does not deny an offboarded user, or has lost its lease.
"""

import argparse
import concurrent.futures
import contextlib
import ctypes
import pathlib
import re
import statistics
import sys
import time
import types

from tests.support import network
from tests.support.harness import Cluster, principal
from tests.support.offboardings import UNTHROTTLED, former_user, offboard_many
from tests.support.probe import Probe

LEASE_MS = 3000
ONE_WAY_S = 0.1
CLONE_NEWNET = 0x40000000


def read_number(pid, file, name):
    return int(re.search(rf"{name}:\s*(\d+)", pathlib.Path(f"/proc/{pid}/{file}").read_text())[1])


def read_cpu_ms(pid):
    return sum(int(path.read_text().split()[0]) for path in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e6


def expect_locked(probe, number):
    if probe.ask("check", former_user(number), "db/prod/orders", "read")["verdict"] != "LOCKED":
        sys.exit(f"the point does not deny {former_user(number)}")


def measure_start(cluster, n_offboardings, checks_all):
    """Starts a point, and returns its costs until it is ready."""
    node = cluster.nodes[0].process.pid
    began, node_cpu_ms = time.monotonic(), read_cpu_ms(node)
    with Probe(cluster, "new") as probe:
        probe.ask("wait", 1, 60_000)
        probe.wait_deciding()
        pid = probe.process.pid
        costs = {
            "time until a new point is ready (ms)": (time.monotonic() - began) * 1000,
            "CPU time of that point (ms)": read_cpu_ms(pid),
            "CPU time of its node (ms)": read_cpu_ms(node) - node_cpu_ms,
            "data that the point reads (MB)": read_number(pid, "io", "rchar") / 1e6,
            "resident memory of the point (MB)": read_number(pid, "status", "VmRSS") * 1024 / 1e6,
        }
        for i in range(n_offboardings if checks_all else 0):
            expect_locked(probe, i)
        probe.quit()
    return costs


def measure_lock(cluster, running):
    began, cpu_ms = time.monotonic(), read_cpu_ms(running.process.pid)
    cluster.lapse("operator", "lock", "subject", principal("dev2"), "--reason", "laptop stolen", "--yes")
    costs = {
        "duration of `lapse lock` (ms)": (time.monotonic() - began) * 1000,
        "CPU time of a point for that lock (ms)": read_cpu_ms(running.process.pid) - cpu_ms,
    }
    cluster.lapse("operator", "unlock", f"subject:{principal('dev2')}")
    return costs


def measure(cluster, running, n_offboardings, rounds):
    samples = [measure_start(cluster, n_offboardings, i == 0) | measure_lock(cluster, running) for i in range(rounds)]
    return {name: statistics.median(sample[name] for sample in samples) for name in samples[0]}


def measure_distant_start(cluster, n_points, n_offboardings):
    """Starts distant points, and returns the seconds until all of them are ready."""
    nodes = [types.SimpleNamespace(endpoint=f"{network.FAR}:{node.client_port}") for node in cluster.nodes]
    began = time.monotonic()
    with contextlib.ExitStack() as stack:
        probes = [
            stack.enter_context(Probe(cluster, f"distant{i}", nodes=nodes, pause_us=500_000)) for i in range(n_points)
        ]
        for probe in probes:
            probe.wait_deciding()
        seconds = time.monotonic() - began
        for probe in probes if n_offboardings else ():
            expect_locked(probe, n_offboardings - 1)
        with concurrent.futures.ThreadPoolExecutor(n_points) as pool:
            list(pool.map(Probe.quit, probes))
    return seconds


def report_distant_starts(args):
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        sys.exit("cannot create a network namespace for --distant-points; run the script as root")
    network.add_distant_address(ONE_WAY_S)
    settings = {**UNTHROTTLED, "limits-connections-per-principal": 10 * args.distant_points}
    with Cluster(places=[(network.HERE, ())] * 3, settings=settings) as cluster:
        for n in 0, args.offboardings:
            offboard_many(cluster, range(n))
            samples = [measure_distant_start(cluster, args.distant_points, n) for _ in range(args.rounds)]
            print(f"{n} offboardings: all points are ready after {statistics.median(samples):.1f} s")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--offboardings", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--distant-points", type=int)
    args = parser.parse_args()
    if args.distant_points:
        report_distant_starts(args)
        return
    with Cluster(nodes=1, settings=UNTHROTTLED) as cluster, Probe(cluster, "running", lease_ms=LEASE_MS) as running:
        running.wait_deciding()
        before = measure(cluster, running, 0, args.rounds)
        offboard_many(cluster, range(args.offboardings))
        after = measure(cluster, running, args.offboardings, args.rounds)
        has_kept_lease = not running.received("state", state="STALE")
    print(f"{'offboardings':<42}{0:>10}{args.offboardings:>10}")
    for name in before:
        print(f"{name:<42}{before[name]:>10.1f}{after[name]:>10.1f}")
    if not has_kept_lease:
        sys.exit("the running point has lost its lease")


if __name__ == "__main__":
    main()
