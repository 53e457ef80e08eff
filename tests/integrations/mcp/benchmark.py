"""Measures the latency that `lapse mcp` adds to a tool call.

The setup has three nodes and the official MCP client and server. The client calls the tool "echo" in three ways,
alternating after each call: directly, through the gateway with a plain grant, and through the gateway with a grant that
counts its uses.

Prints a table of medians over the rounds, in milliseconds. "added" is the difference from the direct calls of the same
round, followed by its minimum and maximum. The programs are taken from LAPSE_BUILD (default: build/).
"""

import argparse
import math
import statistics

from tests.integrations.mcp.gateway import Gateway
from tests.integrations.mcp.peers import Agents, Server
from tests.support.harness import LONG_LEASES, Cluster

WAYS = "direct", "gateway", "gateway, counts uses"


def percentile(samples, percent):
    """Returns the percentile by nearest rank."""
    return sorted(samples)[math.ceil(len(samples) * percent / 100) - 1]


def measure(cluster, server, agents, version, options):
    """Returns the call durations in milliseconds, for each round and each of WAYS."""
    calls = options.calls * (1 + options.rounds)
    with Gateway(cluster, version, server.url(version)) as gateway:
        _, plain = gateway.token("echo")
        counted, counting = gateway.token("echo", user="dev2", subject="user:dev2", max_uses=calls + 1)
        clients = [agents.connect(version, url=server.url(version))] + [
            agents.connect(version, url=gateway.url, token=token) for token in (plain, counting)
        ]
        _warm_up, *rounds = [
            agents.order("time", names=[client.name for client in clients], calls=options.calls).result()
            for _ in range(1 + options.rounds)
        ]
        uses = cluster.grants("dev2", "Get", grant_id=counted).grant.uses
        assert uses == calls, f"{calls} calls were counted as {uses} uses"
        for client in clients:
            client.close()
    return rounds


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--rounds", type=int, default=5, help="number of rounds after the warm-up round; default %(default)s"
    )
    parser.add_argument("--calls", type=int, default=200, help="calls per route and round; default %(default)s")
    options = parser.parse_args()
    if min(options.rounds, options.calls) < 1:
        parser.error("--rounds and --calls must be at least 1")

    print("| version | route | p50 | p99 | p50 added | p99 added |\n|---|---|---|---|---|---|")
    with Cluster(settings=LONG_LEASES) as cluster, Server(cluster.dir) as server, Agents() as agents:
        for version in "old", "new":
            rounds = measure(cluster, server, agents, version, options)
            for i, way in enumerate(WAYS):
                took = [
                    f"{statistics.median(percentile(each[i], percent) for each in rounds):.2f}" for percent in (50, 99)
                ]
                more = [
                    [percentile(each[i], percent) - percentile(each[0], percent) for each in rounds]
                    for percent in (50, 99)
                ]
                more = [
                    f"{statistics.median(each):.2f} ({min(each):.2f} to {max(each):.2f})" if i > 0 else ""
                    for each in more
                ]
                print("|", " | ".join([version, way, *took, *more]), "|", flush=True)


if __name__ == "__main__":
    main()
