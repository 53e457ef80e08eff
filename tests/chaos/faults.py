"""Faults, and the random choice among them. A fault is a context manager: it is in effect during the block, and is
repaired afterwards."""

import collections
import contextlib
import os
import signal
import threading
import time

from tests.support.harness import eventually

# Some faults are shorter than a lease (3 s). The longest ones outlast a lease plus the time that a point has to
# terminate sessions (3 s).
DURATIONS_S = (0.1, 0.5, 1.5, 4, 4, 7)
PAUSE_MAX_S = 7


@contextlib.contextmanager
def suspended(pids):
    def send(number):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    send(signal.SIGSTOP)
    yield
    send(signal.SIGCONT)


def handles_signal(pid, number):
    with open(f"/proc/{pid}/status") as status:
        return any(int(line.split()[1], 16) >> (number - 1) & 1 for line in status if line.startswith("SigCgt:"))


class Faults:
    def __init__(self, deployment, timeline, oracles):
        self.deployment, self.timeline, self.oracles = deployment, timeline, oracles
        # Maps (source, destination) to the number of active partitions that drop packets in that direction.
        self.cuts = collections.Counter()
        self.cuts_lock = threading.Lock()

    @contextlib.contextmanager
    def controlling(self, kind, members):
        """Waits until no other fault controls the members' processes, and records the fault."""
        with contextlib.ExitStack() as stack:
            for member in sorted(members, key=repr):
                stack.enter_context(member.lock)
                self.oracles.check_running(member)
            with self.timeline.span("fault", kind, members):
                yield

    def terminate(self, member, number):
        self.oracles.check_exit(member, number, member.stop(number))

    # --- Faults of nodes and enforcement points -----------------------------------------------------------------------

    @contextlib.contextmanager
    def kill(self, *members):
        with self.controlling("kill", members):
            for member in members:
                self.terminate(member, signal.SIGKILL)
            yield
            for member in members:
                member.start()

    @contextlib.contextmanager
    def stop(self, member):
        """Shuts the member down cleanly."""
        with self.controlling("stop", [member]):
            self.terminate(member, member.stop_signal)
            yield
            member.start()

    @contextlib.contextmanager
    def freeze(self, *members):
        with self.controlling("freeze", members), suspended([member.pid for member in members]):
            yield

    @contextlib.contextmanager
    def partition(self, some, others, direction="both"):
        """Silently drops the packets between two groups of members. `direction` is "out" (packets from `some`), "in"
        (packets to `some`) or "both"."""
        outgoing = [(a.place, b.place) for a in some for b in others]
        incoming = [(b, a) for a, b in outgoing]
        routes = {"both": outgoing + incoming, "out": outgoing, "in": incoming}[direction]
        with self.timeline.span("fault", "partition", some, f"from {others}, direction {direction}"):
            self.count_cuts(routes, +1)
            yield
            self.count_cuts(routes, -1)

    def count_cuts(self, routes, change):
        with self.cuts_lock:
            for source, destination in routes:
                self.cuts[source, destination] += change
                if self.cuts[source, destination]:
                    source.cut(destination)
                else:
                    source.reconnect(destination)

    # --- Faults of enforcement points only ----------------------------------------------------------------------------

    @contextlib.contextmanager
    def restart_twice(self, point, uptime_s):
        """Kills the enforcement point and restarts it. Stops the new process after `uptime_s`, possibly before it has
        cleaned up the killed process's sessions."""
        with self.controlling("restart twice", [point]):
            self.terminate(point, signal.SIGKILL)
            point.start()
            time.sleep(uptime_s)
            self.terminate(point, point.stop_signal)
            yield
            point.start()

    @contextlib.contextmanager
    def hand_over(self, agent, lifetime_s):
        """Restarts the agent with its sessions. Unless `lifetime_s` is None, kills it that long after the signal."""
        with self.controlling("hand over", [agent]):
            eventually("the agent handles SIGUSR2", lambda: handles_signal(agent.pid, signal.SIGUSR2))
            count_starts = lambda: agent.program.log().count("listening for checks") + agent.program.log().count(
                "cannot pass"
            )
            before = count_starts()
            os.kill(agent.pid, signal.SIGUSR2)
            if lifetime_s is None:
                eventually("the successor runs", lambda: count_starts() > before)
            else:
                time.sleep(lifetime_s)
                self.terminate(agent, signal.SIGKILL)
                agent.start()
            yield

    @contextlib.contextmanager
    def freeze_container(self, point):
        """Freezes the point together with its helper processes, as `docker pause` does. The resource continues to
        run."""
        with self.controlling("freeze container", [point]), suspended([point.pid]), suspended(point.helper_pids()):
            yield

    @contextlib.contextmanager
    def freeze_backends(self, point):
        """Freezes the PostgreSQL backends of the proxy's current sessions, so that they cannot be terminated."""
        with self.timeline.span("fault", "freeze backends", [point]) as entry:
            pids = self.deployment.database.query_all("SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
            entry.detail = f"pids {pids}"
            with suspended(pids):
                yield

    @contextlib.contextmanager
    def change_scope(self, agent):
        """Kills the agent, and starts it with another scope. The final configuration has both scopes, because the
        idle grants can cause an exposure for either."""
        own, other = f"{agent.name}/*", f"{agent.name}-archive/*"

        def restart_with(number, *scopes):
            self.terminate(agent, number)
            self.deployment.configure_agent(agent.name, *scopes)
            agent.start()

        with self.controlling("change scope", [agent]):
            restart_with(signal.SIGKILL, other)
            yield
            restart_with(agent.stop_signal, own, other)

    # --- Random faults ------------------------------------------------------------------------------------------------

    def draw(self, random):
        """Returns a random fault. The choice depends only on the generator `random`, never on the state of the
        deployment."""
        deployment = self.deployment
        nodes = random.sample(deployment.nodes, 3)
        point = random.choice(deployment.points)
        direction = random.choice(["both", "both", "out", "in"])
        choices = [
            (2, self.kill(nodes[0])),
            (2, self.stop(nodes[0])),
            (2, self.freeze(nodes[0])),
            (3, self.partition(nodes[:1], nodes[1:], direction)),
            (1, self.partition([nodes[0], point], nodes[1:], direction)),
            (0.5, self.kill(*nodes[:2])),
            (0.5, self.freeze(*nodes[:2])),
            (0.5, self.kill(*nodes)),
            (3, self.kill(point)),
            (3, self.stop(point)),
            (3, self.freeze(point)),
            (3, self.partition([point], nodes[: random.randint(2, 3)], direction)),
            (2, self.restart_twice(point, random.uniform(0, 1))),
            (4, self.hand_over(random.choice(deployment.agents), random.choice([None, None, random.uniform(0, 0.3)]))),
            (2, self.freeze_container(point)),
            (3, self.freeze_backends(deployment.proxy)),
            (0.5, self.change_scope(random.choice(deployment.agents))),
        ]
        weights, faults = zip(*choices)
        return random.choices(faults, weights)[0]

    def draw_for(self, random, member):
        """Returns a random fault that affects only this node or enforcement point."""
        other_nodes = [node for node in self.deployment.nodes if node is not member]
        partition = self.partition([member], other_nodes, random.choice(["both", "out", "in"]))
        return random.choice([self.kill(member), self.stop(member), self.freeze(member), partition])

    def inject_randomly(self, random, seconds, member=None):
        """Injects one fault after another, only into `member` if it is given. Pauses and durations add up to about
        `seconds`, so the sequence does not depend on the machine's speed."""
        while (pause_s := random.uniform(0, PAUSE_MAX_S)) < seconds:
            duration_s = random.choice(DURATIONS_S)
            time.sleep(pause_s)
            with self.draw_for(random, member) if member else self.draw(random):
                time.sleep(duration_s)
            self.oracles.count("faults")
            seconds -= pause_s + duration_s
