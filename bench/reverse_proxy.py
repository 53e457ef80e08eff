"""Measures the latency that the check with `lapse agent` adds to a request, for each reverse proxy that is installed.

Each proxy runs twice with its configuration from dist/: once unchanged, and once without the check. One client sends
requests to both in turn, first over persistent connections and then over a new connection for each request. Run it as
root, so that the agent tracks connections.

Prints a table of medians over the rounds, in milliseconds. "added" is the difference between the two proxies in the
same round, followed by its minimum and maximum. Caddy and Traefik are taken from PATH, and Lapse from LAPSE_BUILD
(default: build/). """

import argparse
import contextlib
import http.client
import math
import statistics
import sys
import time

from tests.e2e.agent.conformance import CREDENTIALS, Application
from tests.support.harness import Cluster
from tests.support.reverse_proxies import Caddy, DebianCaddy, HAProxy, Nginx, Traefik


def percentile(samples, percent):
    """Returns the percentile by nearest rank."""
    return sorted(samples)[math.ceil(len(samples) * percent / 100) - 1]


def measure_round(proxies, requests, reconnects):
    """Returns the request durations in milliseconds, for each of the proxies."""
    durations = [[] for _ in proxies]
    with contextlib.ExitStack() as stack:
        clients = [
            stack.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", proxy.port)))
            for proxy in proxies
        ]
        for _ in range(requests):
            for client, samples in zip(clients, durations):
                started = time.perf_counter()
                client.request("GET", "/start", headers=CREDENTIALS)
                response = client.getresponse()
                response.read()
                samples.append((time.perf_counter() - started) * 1000)
                assert response.status == 200, f"status {response.status} on port {client.port}"
                if reconnects:
                    client.close()
    return durations


def print_rows(proxies, options):
    name = f"{proxies[0].name} {'.'.join(map(str, proxies[0].version()))}"
    for connection in "persistent", "new":
        _warm_up, *rounds = [
            measure_round(proxies, options.requests, connection == "new") for _ in range(1 + options.rounds)
        ]
        columns = [name, connection, f"{statistics.median(percentile(unchecked, 50) for unchecked, _ in rounds):.2f}"]
        for percent in 50, 99:
            added = [percentile(checked, percent) - percentile(unchecked, percent) for unchecked, checked in rounds]
            columns.append(f"{statistics.median(added):.2f} ({min(added):.2f} to {max(added):.2f})")
        print("|", " | ".join(columns), "|", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--rounds", type=int, default=5, help="number of rounds after the warm-up round; default %(default)s"
    )
    parser.add_argument("--requests", type=int, default=200, help="requests per proxy and round; default %(default)s")
    options = parser.parse_args()
    if min(options.rounds, options.requests) < 1:
        parser.error("--rounds and --requests must be at least 1")

    print("| Proxy | Connection | p50 without the check | p50 added | p99 added |\n|---|---|---|---|---|")
    application = Application()
    with Cluster(nodes=1) as cluster:
        for kind in Nginx, HAProxy, DebianCaddy, Caddy, Traefik:
            if kind.version() < kind.minimum_version:
                print(f"skipped: {kind.requirement()} is not installed", file=sys.stderr)
                continue
            with kind(cluster, application.port, checked=False) as unchecked, kind(
                cluster, application.port
            ) as checked:
                checked.grant("/start")
                print_rows((unchecked, checked), options)


if __name__ == "__main__":
    main()
