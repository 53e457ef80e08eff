"""The oracle for partitions: cuts directed links between three nodes, and compares the displays with a model.

The link (a, b) is the connection that node a opens to the peer port of node b. Two nodes work together only if both of
their links are intact. Each node has an agent that uses no other node, which shows whether the node really serves."""

import concurrent.futures
import contextlib
import itertools
import json
import re

from tests.integrations.common.health.alerts import Alerts
from tests.support.agent import Agent
from tests.support.harness import LAPSE, Cluster, eventually, run
from tests.support.network import Network

IDS = 1, 2, 3
LINKS = list(itertools.permutations(IDS, 2))
POINT_FAILURES = "point_silent", "point_cannot_serve", "point_lost"
OUTAGE_RUNBOOKS = "lapseclusterdown|a-majority-is-gone"


def swap_followers(cuts):
    other = {1: 1, 2: 3, 3: 2}
    return tuple(sorted((other[a], other[b]) for a, b in cuts))


# Node 1 is the leader when the links are cut, so only the followers are interchangeable.
ALL_CUTS = [cuts for n in range(1, 7) for cuts in itertools.combinations(LINKS, n) if cuts <= swap_followers(cuts)]


def name_cuts(cuts):
    return "-".join(f"{a}to{b}" for a, b in cuts)


def until_passes(what, assertions):
    """Waits until `assertions` passes, and raises its last failure after the timeout."""
    failures = []

    def attempt():
        try:
            assertions()
        except AssertionError as failure:
            failures.append(failure)
            return False
        return True

    try:
        eventually(what, attempt, pause_s=1)
    except AssertionError as timeout:
        raise failures[-1] from timeout


def through_each_node(function):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        return list(pool.map(function, IDS))


def list_culprits(findings, field="culprit"):
    """Returns the nodes and links that the findings name."""
    return {each[field] for each in findings if each.get(field, "").startswith(("node ", "link "))}


class Model:
    """The correct diagnosis. Raft may elect any node that works with another, so the leader is an input."""

    def __init__(self, cuts, leaders):
        broken = {tuple(sorted(link)) for link in cuts}
        self.has_quorum = len(broken) < 3
        assert len(leaders) == self.has_quorum, f"the leaders are {leaders}"
        self.leader = leaders[0] if leaders else None
        self.cut_off = {i for i in IDS if not leaders or tuple(sorted((i, self.leader))) in broken}
        self.serving = set(IDS) - self.cut_off
        self.culprits = {f"node {i}" for i in self.cut_off} or {f"link {a}-{b}" for a, b in broken}
        self.innocent = set(IDS) - (self.cut_off or set().union(*broken))


class Partitions(contextlib.ExitStack):
    """`prefix` is a command prefix for node 3. `consoles` may be set to browsers that are logged in as the operator."""

    def __init__(self, prefix=()):
        super().__init__()
        self.agents, self.consoles = {}, []
        with contextlib.ExitStack() as stack:
            self.network = stack.enter_context(contextlib.closing(Network(3)))
            self.hosts = dict(zip(IDS, self.network.places))
            places = [(host.address, [*host.command, *prefix * (i == 3)]) for i, host in self.hosts.items()]
            self.cluster = stack.enter_context(Cluster(places=places))
            self.dir, self.nodes = self.cluster.dir, dict(zip(IDS, self.cluster.nodes))
            self.cluster.request_active(duration_ms=4 * 3600_000)
            for i, node in self.nodes.items():
                self.agents[i] = Agent(self.cluster, f"web{i}", [node], settings="discover-endpoints = no").start()
                stack.callback(self.agents[i].stop)
            self.alerts = stack.enter_context(Alerts(self, "alerts", is_shortened=True))
            self.push(stack.pop_all())

    def list_targets(self):
        labels = {"job": "lapse-nodes", "cluster": "production"}
        return [
            {"targets": [f"{node.host}:{node.http_port}"], "labels": {**labels, "instance": str(i)}}
            for i, node in self.nodes.items()
        ]

    def environment(self, seed):
        """The client has only the address of node `seed`, and no cached membership, so it must start at that node."""
        for cached in self.dir.glob(f"cache{seed}/lapse/members-*"):
            cached.unlink()
        own = {"LAPSE_ENDPOINTS": self.nodes[seed].endpoint, "XDG_CACHE_HOME": str(self.dir / f"cache{seed}")}
        return {**self.cluster.environment("operator"), **own}

    def lapse(self, seed, *arguments):
        return run(LAPSE, *arguments, "--output=json", "--timeout=2s", env=self.environment(seed), check=False)

    def read_status(self, seed, *arguments):
        done = self.lapse(seed, "cluster", "status", *arguments)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def settle(self):
        """Waits until the restart gate passes, node 1 is the leader, and all agents allow access."""
        self.cluster.lapse("operator", "cluster", "status", "--voters=3")
        until_passes("node 1 is the leader", lambda: self.cluster.lapse("operator", "cluster", "transfer", 1))
        for agent in self.agents.values():
            agent.wait_for("ALLOWS")

    @contextlib.contextmanager
    def cut(self, cuts):
        with contextlib.ExitStack() as stack:
            for a, b in cuts:
                stack.enter_context(self.hosts[a].blocked(self.hosts[b], self.nodes[b].peer_port))
            yield

    # --- The displays -------------------------------------------------------------------------------------------------

    def assert_local_views(self, model):
        for i, node in self.nodes.items():
            status, serves = self.cluster.status(node), i in model.serving
            assert node.is_ready() == serves == (self.agents[i].verdict() == "ALLOWS"), f"node {i}: {status.verdict}"
            assert status.node_id == i and status.verdict.startswith("degraded" if serves else "unavailable"), status
            failed = {each.culprit for each in status.findings if each.name in POINT_FAILURES}
            assert not failed & {f"point web{k}" for k in model.serving}, status.verdict
            assert i != model.leader or len(failed) == len(model.cut_off), status.verdict

    def assert_alerts(self, model):
        active = [alert["labels"] for alert in self.alerts.list_active()]
        named = lambda alert, label: {each[label] for each in active if each["alertname"] == alert}
        assert bool(named("LapseClusterDown", "cluster")) != model.has_quorum, active
        assert named("LapseNodeNotReady", "instance") == set(map(str, model.cut_off)), active
        assert named("LapsePeerUnreachable", "instance"), active
        assert not named("LapseNodeDegraded", "member") & set(map(str, model.innocent)), active
        points = named("LapsePointSilent", "point") | named("LapsePointCannotServe", "point")
        assert points == {f"web{i}" for i in model.cut_off if model.has_quorum}, active

    def assert_status(self, model, seed):
        status = self.read_status(seed)
        findings, text = status["findings"], json.dumps(status, indent=1)
        named = lambda name: {each.get("culprit") for each in findings if each["name"] == name}
        assert status["verdict"].startswith("degraded" if model.has_quorum else "unavailable"), text
        assert list_culprits(findings) == model.culprits, text
        assert named("no_quorum") == {f"node {i}" for i in model.cut_off}, text
        assert bool(named("local_view")) == bool(re.search(OUTAGE_RUNBOOKS, text)) != model.has_quorum, text
        assert not model.has_quorum or (status["node_id"] == str(model.leader) and "deny all" not in text), text

    def assert_check(self, model, seed):
        done = self.lapse(seed, "cluster", "check")
        findings = [each for each in map(json.loads, done.stdout.splitlines()) if "finding" in each]
        assert done.returncode == 1 and list_culprits(findings, "target") == model.culprits, done.stdout
        assert bool(re.search(OUTAGE_RUNBOOKS, done.stdout)) != model.has_quorum, done.stdout
        assert "failures tolerated" not in done.stdout, done.stdout

    def assert_console(self, model, console):
        text = console.text()
        assert "All is well" not in text and ("cluster is unavailable" in text) != model.has_quorum, text
        if model.has_quorum:
            blamed = set(map(int, re.findall(r"^(?:Critical|Warning): Node (\d)", text, re.M)))
            assert blamed and not blamed & model.innocent and not re.search(OUTAGE_RUNBOOKS, text), text
            assert all(f"Node {i} reaches" in text for i in model.cut_off) and "only the view" not in text, text

    def expect(self, cuts):
        """Cuts the links, and waits until all displays agree with the model in the same round."""

        def assert_displays():
            model = Model(cuts, [i for i, node in self.nodes.items() if node.metric("lapse_is_leader")])
            self.assert_local_views(model)
            self.assert_alerts(model)
            for console in self.consoles:
                self.assert_console(model, console)
            through_each_node(lambda seed: self.assert_status(model, seed))
            through_each_node(lambda seed: self.assert_check(model, seed))
            self.assert_local_views(model)  # A point becomes silent only after its lease.

        self.settle()
        with self.cut(cuts):
            until_passes("all displays agree with the model", assert_displays)
            for gate in through_each_node(lambda seed: self.lapse(seed, "cluster", "status", "--voters=3")):
                assert gate.returncode == 4, gate.stdout
