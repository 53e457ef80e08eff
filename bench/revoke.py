#!/usr/bin/python3
"""Measures the time from a node failure until `lapse revoke` has returned with the confirmations of nine agents.

Three nodes run with default settings, and each serves three `lapse agent` processes. In each round a node fails, and
the command starts at once at a node that has not failed. The time includes the start of the command. Prints a table in
milliseconds. The build is that of LAPSE_BUILD, otherwise build/.
"""

import argparse
import contextlib
import math
import pathlib
import signal
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tests" / "e2e"))
from harness import Cluster, eventually  # noqa: E402
from test_discovery import Agent  # noqa: E402

# A killed node restarts with a longer timeout for a silent leader, so the freezes come first.
FAULTS = "none", "freeze-follower", "freeze-leader", "kill-follower", "kill-leader"
AGENTS_PER_NODE = 3
# Followers detect a silent leader sooner after their first minute.
WARM_UP_S = 65
# A shorter freeze would count as a normal pause of this machine, and lengthen the followers' timeout.
FREEZE_S = 0.3


def percentile(samples, percent):
    """Returns the percentile by nearest rank."""
    return sorted(samples)[math.ceil(len(samples) * percent / 100) - 1]


def start_agents(agents):
    """Starts the agents that are not running. Each is configured with one node, so it connects to that node."""
    for agent in agents:
        if agent.process is None:
            agent.start()
    for agent in agents:
        agent.wait_for("NO_GRANT")


def measure_round(cluster, agents, fault):
    """Returns the milliseconds until the revocation is enforced. `agents` maps each node to its agents."""
    everyone = [agent for group in agents.values() for agent in group]
    start_agents(everyone)
    eventually(
        "each agent has a standby connection",
        lambda: sum(node.metric("lapse_standby_connections") for node in cluster.nodes) >= len(everyone),
    )
    action, _, role = fault.partition("-")
    victim = cluster.leader() if role == "leader" else cluster.followers()[0]
    entry = next(node for node in cluster.followers() if node is not victim)
    assert victim.metric("lapse_point_streams") > 0, "no agent is connected to the node that fails"
    grant = cluster.request_active(node=entry)
    for agent in everyone:
        agent.wait_for("ALLOWS")

    started = time.monotonic()
    if action != "none":
        victim.process.send_signal(signal.SIGSTOP if action == "freeze" else signal.SIGKILL)
    # Exit code 7: these agents only answer checks, and cannot terminate sessions.
    done = cluster.lapse(
        "operator", "revoke", grant.id, "--reason", "benchmark", "--endpoints", entry.endpoint, code=None
    )
    elapsed = time.monotonic() - started
    assert done.returncode in (0, 7), done.stdout + done.stderr
    assert all(
        agent.verdict() == "NO_GRANT" for agent in everyone
    ), "an agent still permits the grant, or has lost its lease"

    if action == "freeze":
        time.sleep(max(FREEZE_S - elapsed, 0))
        victim.resume()
    elif action == "kill":
        victim.wait_exit()
        victim.start()
    if action != "none":
        cluster.wait_ready()
        for agent in agents[victim]:
            agent.stop()
    return 1000 * elapsed


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=20, help="rounds for each fault (default: %(default)s)")
    parser.add_argument(
        "--faults", nargs="+", choices=FAULTS, default=FAULTS, help="the faults to measure (default: all)"
    )
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    Cluster.timing = {}
    with Cluster() as cluster, contextlib.ExitStack() as stack:
        started = time.monotonic()
        agents = {
            node: [Agent(cluster, f"agent{node.id}-{i}", [node]) for i in range(AGENTS_PER_NODE)]
            for node in cluster.nodes
        }
        for group in agents.values():
            for agent in group:
                stack.callback(agent.stop, signal.SIGKILL)
        print("| Failure | Rounds | p50 | p99 | Maximum |\n|---|---|---|---|---|")
        for fault in (fault for fault in FAULTS if fault in options.faults):
            if fault == "freeze-leader":
                time.sleep(max(WARM_UP_S - (time.monotonic() - started), 0))
            samples = [measure_round(cluster, agents, fault) for _ in range(options.rounds)]
            print(
                f"| {fault} | {len(samples)} | {percentile(samples, 50):.0f} | {percentile(samples, 99):.0f} | "
                f"{max(samples):.0f} |",
                flush=True,
            )


if __name__ == "__main__":
    main()
