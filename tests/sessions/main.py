"""Runs random sessions at real agents, and checks at the sockets that each stream ends when its access ends, and not
before. docs/internals/testing.md#random-sessions describes the test. It requires root, and scripts/build."""

import argparse
import collections
import concurrent.futures
import itertools
import random
import re
import resource
import signal
import threading
import time
import traceback
import uuid

import grpc

from tests.sessions import generators
from tests.sessions.episode import EXPOSURE_OF_RESTART, Episode
from tests.sessions.model import RESTART_PAUSE_S, Barriers, Disturbance, find_overlap
from tests.sessions.modes import play_modes
from tests.sessions.points import Program, create_private_points, start_points
from tests.sessions.traffic import Application
from tests.support import sandbox
from tests.support.harness import WAIT_TIMEOUT_S, eventually, message
from tests.support.login_cluster import Issuer, LoginCluster

DEFAULT_SECONDS = 50  # The last episodes take about 10 s more.
DEFAULT_SEED = 1
EPISODES_AT_ONCE = 8
EPISODES_FOR_ALL_FIELDS = 40
BARRIER_INTERVAL_S = 0.1
EXPOSURES_INTERVAL_S = 0.5
RETRIED_CODES = grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.UNKNOWN, grpc.StatusCode.DEADLINE_EXCEEDED
POLICY = """policy: barriers
rules:
  - {name: all, requesters: ["user:dev1"], resources: ["web/barriers/*"], approval: {automatic: true}}
"""


class Nodes:
    """Fails one node at a time. G11 allows no effect on any session, check or command."""

    name = "cluster"

    def __init__(self, cluster):
        self.cluster, self.disturbances, self.failed = cluster, [], None

    def disturb(self, name, choices):
        leaders = [each for each in self.cluster.nodes if each.metric("lapse_is_leader")]
        node = choices.choice(leaders if leaders and choices.random() < 0.6 else self.cluster.nodes)
        self.disturbances.append(disturbance := Disturbance(name=f"{name} node {node.id}", began=time.monotonic()))
        self.failed = node
        if name == "transfer":
            self.cluster.lapse("operator", "cluster", "transfer", code=None)
        else:
            node.kill() if name == "kill" else node.pause()
            time.sleep(choices.uniform(0.2, 8))
            node.launch() if name == "kill" else node.resume()
        self.cluster.wait_ready()
        self.failed, disturbance.ended = None, time.monotonic()


class SharedServices:
    """The cluster, the enforcement points and the application, which all episodes share."""

    def __init__(self, options, cluster, issuer):
        self.options, self.seed, self.cluster, self.issuer = options, options.seed, cluster, issuer
        # Without faults, the lease outlasts the pauses of a busy machine.
        self.lease_s = 6 if options.faults else 15
        self.nodes, self.barriers, self.numbers = Nodes(cluster), Barriers(), itertools.count(1)
        self.covered, self.failures = collections.defaultdict(collections.Counter), []
        self.lock, self.change_lock, self.is_done = threading.RLock(), threading.Lock(), threading.Event()
        cluster.apply_issuer(issuer)
        (cluster.dir / "barriers.yaml").write_text(POLICY)
        cluster.lapse("operator", "policy", "apply", cluster.dir / "barriers.yaml")
        self.application = Application()
        self.private_points, self.points = create_private_points(self), start_points(self)
        self.began = time.monotonic()

    def cover(self, section, *names):
        with self.lock:
            self.covered[section].update(names)

    def fail(self, text):
        with self.lock:
            self.failures.append(text)
            print(f"\nFAILED after {time.monotonic() - self.began:.0f} s: {text}", flush=True)

    @staticmethod
    def now_ms():
        """Returns an estimate of cluster time, for the times in a request."""
        return int(time.time() * 1000)

    # --- Calls --------------------------------------------------------------------------------------------------------

    def pick_node(self):
        return random.choice([each for each in self.cluster.nodes if each is not self.nodes.failed])

    def call(self, credentials, method, request, service="Grants"):
        """Sends a request to a running node, and retries it while its outcome is unknown."""
        if "request_id" in request.DESCRIPTOR.fields_by_name:
            request.request_id = str(uuid.uuid4())
        until = time.monotonic() + WAIT_TIMEOUT_S
        while True:
            with self.lock:
                stub = self.cluster.stub(credentials, service, self.pick_node())
            try:
                return getattr(stub, method)(request, timeout=10)
            except grpc.RpcError as error:
                if error.code() not in RETRIED_CODES or time.monotonic() > until:
                    raise
                time.sleep(0.05)

    def list_records(self, method, field):
        """Returns the first page of a list of the service Enforcement."""
        return getattr(self.call("operator", method, message("Enforcement", method)(), "Enforcement"), field)

    def close_channels(self, credentials):
        with self.lock:
            for node in self.cluster.nodes:
                self.cluster.renew(credentials, node)

    def log_in(self, person):
        """Logs the person in. The login is repeated while the person is locked, or if its node fails."""

        def attempt():
            try:
                person.log_in("--issuer", "corp", port=self.cluster.login_ports[self.pick_node().id - 1])
                return True
            except AssertionError as error:
                if not self.options.faults and "is locked" not in str(error):
                    raise
                return False

        eventually(f"{person.name} has logged in", attempt)

    def excuses_command(self, began, returned):
        """Returns whether a command may fail in this interval. It waits only for the first seconds of a restart."""
        restarts = (each for point in self.points for each in point.disturbances if each.is_restart)
        return self.is_disturbed(began, returned, "is_outage") or any(
            each.ended > began and min(each.ended, returned) - each.began >= RESTART_PAUSE_S for each in restarts
        )

    def names_private_point(self, output, began, returned):
        """Returns whether a command's output names a private enforcement point that has run during the command."""
        named = (point for point in self.private_points if point.name in output)
        return any(find_overlap(point.disturbances, began, returned, "is_outage") for point in named)

    def is_disturbed(self, start, end, attribute):
        return any(find_overlap(point.disturbances, start, end, attribute) for point in self.points)

    def wait_for_barrier(self):
        """Waits until all enforcement points have acted on everything that has happened so far."""
        now = time.monotonic()
        eventually(
            "a revocation succeeds at every enforcement point",
            lambda: all(self.barriers.settled(now, point) < time.monotonic() for point in self.points),
        )

    # --- Threads ------------------------------------------------------------------------------------------------------

    def revoke_unrelated_grants(self):
        """Provides the oracle's barriers. These revocations are also a bystander of all episodes."""
        while not self.is_done.wait(BARRIER_INTERVAL_S):
            fields = {"subject": "user:dev1", "resource": f"web/barriers/{next(self.numbers)}", "actions": ["read"]}
            request = message("Grants", "Request")(justification="order 4711 hangs", duration_ms=600_000, **fields)
            grant = self.call("dev1", "Request", request).grant
            began = time.monotonic()
            try:
                self.call(
                    "operator", "Revoke", message("Grants", "Revoke")(grant_id=grant.id, reason="done", wait="ENFORCED")
                )
                self.barriers.intervals.append((began, time.monotonic()))
            except grpc.RpcError as error:
                self.check_failed_revocation(error.details(), began, time.monotonic())

    def check_failed_revocation(self, text, began, returned):
        """Unlike a command, a call of the API does not wait for a restarting agent, so this function does."""
        if self.excuses_command(began, returned):
            return
        barrier = re.search(r"lapse barrier (\d+)", text)
        if barrier and EXPOSURE_OF_RESTART in text and self.is_disturbed(began, returned, "is_restart"):
            eventually(
                f"barrier {barrier[1]} is enforced",
                lambda: not self.cluster.lapse("operator", "barrier", barrier[1], code=None).returncode,
                0.2,
            )
        else:
            self.fail(f"an unrelated revocation has failed, although all agents were healthy: {text}")

    def check_exposures(self):
        """A healthy enforcement point has no exposure, not even briefly."""
        points, reported = {point.name: point for point in self.points + self.private_points}, set()
        while not self.is_done.wait(EXPOSURES_INTERVAL_S):
            began = time.monotonic()
            for exposure in self.list_records("ListExposures", "exposures"):
                disturbances, now = points[exposure.point].disturbances, time.monotonic()
                is_excused = any(find_overlap(disturbances, began, now, kind) for kind in ("is_outage", "is_restart"))
                if not is_excused and exposure.id not in reported:
                    reported.add(exposure.id)
                    self.fail(f"a healthy enforcement point has an exposure:\n{exposure}")

    def disturb_repeatedly(self, target, names, interval_s):
        choices = random.Random(f"{self.seed}/{target.name}")
        while not self.is_done.wait(choices.uniform(0, 2 * interval_s)):
            self.cover(
                "disturbances", f"{'node' if target is self.nodes else 'point'} {(name := choices.choice(names))}"
            )
            target.disturb(name, choices)

    def play_episodes(self, names):
        while time.monotonic() < self.began + self.options.seconds and (self.options.keep_going or not self.failures):
            name = next(names)
            episode = Episode(self, self.options.episode or name, name)
            try:
                episode.play()
            except Exception:  # The steps may explain it.
                episode.failures.append(traceback.format_exc())
            self.cover("steps", "(episodes)")
            if episode.failures:
                options = ["--seed", self.seed, "--episode", episode.number, *(["--faults"] * self.options.faults)]
                replay = f"replay: {sandbox.command('tests.sessions.main', *options)}"
                self.fail("\n".join([f"episode {episode.number}", *episode.failures, episode.describe(), replay]))

    def run(self):
        def report_exception(function, *arguments):
            try:
                function(*arguments)
            except Exception:
                self.fail(traceback.format_exc())

        work = [
            (self.revoke_unrelated_grants,),
            (self.check_exposures,),
            (play_modes, self.seed, self.cover, self.is_done),
        ]
        for point in self.points:
            # Outages are rare enough that all enforcement points are healthy for most of the time.
            names = [*point.OPERATIONS * 4, *(["freeze", *point.OUTAGES] if self.options.faults else [])]
            work.append((self.disturb_repeatedly, point, names, 8))
        if self.options.faults:
            work.append((self.disturb_repeatedly, self.nodes, ["kill", "freeze", "transfer"], 15))
        with concurrent.futures.ThreadPoolExecutor(len(work) + EPISODES_AT_ONCE) as pool:
            for each in work:
                pool.submit(report_exception, *each)
            names = itertools.count(1)
            concurrent.futures.wait(
                [pool.submit(report_exception, self.play_episodes, names) for _ in range(EPISODES_AT_ONCE)]
            )
            self.is_done.set()
        for point in self.points:
            report_exception(point.wait_healthy)

    def report_coverage(self):
        logs = "".join(point.server.log() for point in self.points if isinstance(point, Program))
        self.cover("reasons at programs", *re.findall(r"^terminated: (\w+)$", logs, re.M))
        if unknown := set(self.covered["reasons at programs"]) - generators.list_reasons() - {"AGENT_LOST"}:
            self.fail(f"a program has received undocumented reasons: {sorted(unknown)}")
        for section, counts in sorted(self.covered.items()):
            print(f"{section}: " + ", ".join(f"{name} {n}" for name, n in sorted(counts.items(), key=str)))
        fields = generators.list_request_fields() - {*generators.EXEMPT_FIELDS, *self.covered["fields"]}
        reasons = generators.REASONS.keys() - self.covered["reasons at programs"].keys()
        proxies = {"envoy"} - {point.name for point in self.points}
        print(f"not covered in this run: {', '.join(sorted(fields | reasons | proxies)) or 'nothing'}")
        # The cluster may reject any request, but such a run would test nothing. Few episodes have a task.
        if self.covered["steps"]["(episodes)"] >= EPISODES_FOR_ALL_FIELDS and not self.options.episode:
            if fields := fields - {"task_id"}:
                self.fail(f"the cluster has accepted no request with these fields: {sorted(fields)}")

    def stop(self):
        for point in self.points + self.private_points:
            point.server.stop(signal.SIGKILL)
            point.agent.stop()


def parse_options():
    parser = argparse.ArgumentParser(prog="tests/sessions/run.sh", description=__doc__)
    parser.add_argument("--seconds", type=int, default=DEFAULT_SECONDS, help="start no episode after this time")
    parser.add_argument(
        "--seed",
        type=int,
        help=f"default: {DEFAULT_SEED}, or a new seed if the run is longer than {DEFAULT_SECONDS} seconds",
    )
    parser.add_argument(
        "--faults",
        action="store_true",
        help="also stop, kill, freeze, lock and partition shared agents, and fail nodes",
    )
    parser.add_argument(
        "--episode", type=int, help="repeat this episode; the seed determines its choices, but not its timing"
    )
    parser.add_argument("--keep-going", action="store_true", help="continue after a failure")
    options = parser.parse_args()
    if options.seed is None:
        options.seed = random.randrange(10**9) if options.seconds > DEFAULT_SECONDS else DEFAULT_SEED
    return options


def main(options):
    assert not generators.find_gaps(), f"tests/sessions/generators.py is incomplete: {generators.find_gaps()}"
    print(f"seed {options.seed}", flush=True)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    settings = {"limits-bulk-requesters": "user:dev1"}
    with Issuer() as issuer, LoginCluster(nodes=3, settings=settings) as cluster:
        site = SharedServices(options, cluster, issuer)
        site.run()
        site.report_coverage()
        site.stop()
    print(f"seed {options.seed}: {len(site.failures)} failures in {time.monotonic() - site.began:.0f} s")
    return 1 if site.failures else 0


if __name__ == "__main__":
    parsed = parse_options()
    sandbox.run(lambda: main(parsed))
