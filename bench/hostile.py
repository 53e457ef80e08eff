"""Usage: /usr/bin/python3 -m bench.hostile [--rounds N] [--attack writes|list|none] [--rate N]

Measures how much a hostile requester slows down the revocations of other users.

Two clusters run on this machine. An operator revokes grants in the first one, at --rate per second (default: 200). The
attacker keeps calls in flight on all nodes, and sends a new call as soon as one returns. The attacks are:

  writes   1,500 requests, which a program approves, and their revocations (default)
  list     16 List calls on each node, for pages of 1,000 grants
  none     no attack: shows how much two equal measurements differ on this machine

Half of the measurements attack the first cluster, and the other half attack the second. The load on the machine is the
same in both cases, so the difference shows how much one principal can affect another within a cluster.

Prints the median and the 99th percentile of each measurement, and how much the attack adds to the 99th percentile
(the median over the rounds). The exit code is 1 if it adds 50 % or more.
"""

import argparse
import concurrent.futures
import contextlib
import json
import shutil
import statistics
import subprocess
import sys
import threading

from tests.support.harness import BUILD, Cluster, generated, messages, principal

BENCH = BUILD / "bench" / "lapse-bench"
ATTACKERS, IN_FLIGHT = 3, 500  # The four connections of one attacker allow 512 concurrent calls.
LISTS_IN_FLIGHT, PAGE = 16, 1000
SECONDS = 5


def bench(cluster, credentials, *args, **kwargs):
    endpoints = ",".join(node.endpoint for node in cluster.nodes)
    command = [BENCH, *args, "--endpoints", endpoints, "--credentials", credentials]
    return subprocess.Popen(
        [str(part) for part in command], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, **kwargs
    )


def hostile_credentials(cluster):
    """Creates a credentials directory with which lapse-bench acts as dev2, both as requester and as operator."""
    directory = cluster.dir / "hostile"
    shutil.copytree(cluster.pki.dir, directory)
    for name in ("dev1", "operator"):
        for end in ("pem", "key"):
            shutil.copyfile(directory / f"dev2.{end}", directory / f"{name}.{end}")
    return directory


def revocations(cluster, rate):
    """Returns the percentiles of the time until a revocation is acknowledged, in milliseconds."""
    process = bench(
        cluster,
        cluster.pki.dir,
        "revocation",
        "--rate",
        rate,
        "--writes",
        rate * SECONDS,
        "--warmup",
        rate // 2,
        "--json",
        "-",
    )
    report = json.loads(process.communicate()[0])
    assert process.returncode == 0 and report["partial"] is None, report["partial"]
    return report["samples"]["ack"]


@contextlib.contextmanager
def flood_writes(cluster):
    attackers = [
        bench(cluster, cluster.dir / "hostile", "throughput", "--in-flight", IN_FLIGHT, "--duration", "600s")
        for _ in range(ATTACKERS)
    ]
    try:
        yield
    finally:
        for process in attackers:
            has_exited = process.poll() is not None
            process.kill()
            errors = process.communicate()[1]
            assert not has_exited, f"the attacker exited early: {errors[-500:]}"


def list_until(stop, channel):
    """Lists grants until `stop` is set. The responses are not decoded, so that the attacker needs little CPU time."""
    call = channel.unary_unary("/lapse.v1.Grants/List")
    request = messages("grants").ListRequest(page_size=PAGE).SerializeToString()
    while not stop.is_set():
        assert len(call(request, timeout=60)) > 100 * PAGE, "the page is not full"


@contextlib.contextmanager
def flood_lists(cluster):
    stop = threading.Event()
    channels = [cluster.channel("dev2", node) for node in cluster.nodes] * LISTS_IN_FLIGHT
    with concurrent.futures.ThreadPoolExecutor(len(channels)) as pool:
        attackers = [pool.submit(list_until, stop, channel) for channel in channels]
        try:
            yield
        finally:
            stop.set()
        for attacker in attackers:
            attacker.result()


ATTACKS = {"writes": flood_writes, "list": flood_lists, "none": contextlib.nullcontext}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--attack", choices=ATTACKS, default="writes")
    parser.add_argument("--rate", type=int, default=200)
    args = parser.parse_args()
    generated()
    added = []
    with Cluster(name="first") as first, Cluster(name="second") as second:
        for cluster in first, second:
            hostile_credentials(cluster)
            for i in range(PAGE if args.attack == "list" else 0):
                cluster.grants(
                    "dev2",
                    "Request",
                    request_id=f"page-{i}",
                    subject=principal("dev2"),
                    resource=f"db/page/{i}",
                    actions=["read"],
                    duration_ms=3_600_000,
                    justification="fills a page",
                )
        revocations(first, args.rate)  # Warm up caches and connections.
        for i in range(args.rounds):
            acks = {}
            for cluster in (first, second) if i % 2 == 0 else (second, first):
                with ATTACKS[args.attack](cluster):
                    acks[cluster.name] = revocations(first, args.rate)
            added.append(acks["first"]["p99"] / acks["second"]["p99"] - 1)
            attacked, other = (f"{acks[name]['p50']:.2f}; {acks[name]['p99']:.2f}" for name in ("first", "second"))
            print(
                f"p50; p99 of a revocation, ms: {attacked} if its cluster is attacked, {other} if the other one is",
                flush=True,
            )
    print(
        f"the attack adds {100 * statistics.median(added):+.0f} % [{100 * min(added):+.0f} .. {100 * max(added):+.0f}]"
    )
    return statistics.median(added) >= 0.5


if __name__ == "__main__":
    sys.exit(main())
