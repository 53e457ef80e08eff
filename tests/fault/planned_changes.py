"""Runs one planned change in a real cluster with faulty nodes, and compares the result with a model.

A harmless change must be accepted, and any other must be refused without an effect. In both cases, an agent must then
enforce a revocation and allow a bystander."""

import contextlib
import itertools
import json
import signal
import time
import typing
from unittest import mock

from tests.fault import long_log
from tests.support import harness, network
from tests.support.agent import Agent
from tests.support.harness import (
    BUILD,
    BULK_REQUESTERS,
    LAPSED,
    LONG_LEASES,
    Cluster,
    Node,
    eventually,
    free_ports,
    run,
)

ANY_TARGET = "leader", "healthy", "faulty"
# The targets of each command. The target of add-node is the new node.
COMMANDS = {
    "status": ["all"],
    "check": ["all"],
    "upgrade": ["all"],
    "sigterm": ["leader"],
    "remove-node": ANY_TARGET,
    "set-address": ANY_TARGET,
    "transfer": [*ANY_TARGET, "all"],
    "add-node": ["healthy", "faulty"],
}
FAULTS = "none", "dead", "frozen", "hung", "replaying", "one_way", "only_leader", "client_port", "previous"
FAULT_PAIRS = "dead+hung", "only_leader+dead", "one_way+frozen"
NOT_STORING = "dead", "frozen", "hung"


class Case(typing.NamedTuple):
    command: str
    fault: str
    voters: int
    target: str

    def __str__(self):
        return "-".join(map(str, self))

    @property
    def needs_previous_release(self):
        """Only a cluster that an earlier release has created can have a feature level to raise."""
        return self.fault == "previous" or self.command == "upgrade"


class Model:
    """Predicts the result of a case. Node 0 is the leader, the faulty nodes follow, and a new node is the last."""

    def __init__(self, case):
        n, adds = case.voters, case.command == "add-node"
        self.case, self.voters, self.nodes = case, set(range(n)), set(range(n + adds))
        faulty = n if adds and case.target == "faulty" else 1
        self.faults = {} if case.fault == "none" else dict(enumerate(case.fault.split("+"), faulty))
        self.target = n if adds else {"leader": 0, "faulty": 1, "healthy": n - 1}.get(case.target)
        self.cuts = {(a, n - 1) for a in self.having("one_way")}
        self.cuts |= {(a, b) for a in self.having("only_leader") for b in self.nodes - {0, a}}

    def having(self, *faults):
        return {node for node, fault in self.faults.items() if fault in faults}

    def find_electable(self, voters, lost):
        quorums = itertools.combinations(voters - set(lost) - self.having(*NOT_STORING), len(voters) // 2 + 1)
        return {a for quorum in quorums for a in quorum if not any({(a, b), (b, a)} & self.cuts for b in quorum)}

    def serves(self, voters, lost=(), leaders=None):
        winners = self.find_electable(voters, lost) & (leaders or voters)
        return bool(winners) and not winners & self.having("replaying")

    def tolerance(self, voters, lost=()):
        """Returns the number of further voters that may fail, once all replays are complete."""
        if not self.find_electable(voters, lost):
            return -1
        return 1 + min(self.tolerance(voters, {*lost, node}) for node in voters - set(lost))

    def list_removal_results(self):
        """Returns whether the removal is harmless, for each node that may lead when it is requested."""
        voters, target = self.voters, self.target
        leaders = [0] if target != 0 else [node for node in voters - {0} if self.serves(voters, (), {node})]
        return [self.serves(voters - {target}, {target}, {leader}) for leader in leaders] or [False]

    def is_harmless(self):
        voters, target = self.voters, self.target
        leaders = voters if target == 0 else {0}
        match self.case.command:
            case "status":  # The gate also requires that every running voter is healthy.
                required = 1 if len(voters) > 2 else 0
                return set(self.faults) == self.having("dead", "previous") and self.tolerance(voters) >= required
            case "check":
                return self.tolerance(voters, self.having("client_port", "replaying")) >= 1
            case "upgrade":
                return not self.having("previous")
            case "sigterm":
                return any(self.serves(voters, {0}, {node}) for node in voters)
            case "remove-node":
                return all(self.list_removal_results())
            case "set-address":
                return self.serves(voters, {target}, leaders)
            case "transfer":
                return any(self.serves(voters, (), {node}) for node in (voters - {0} if target is None else [target]))
            case "add-node":
                return target not in self.having(*NOT_STORING) and self.tolerance(self.nodes) >= self.tolerance(voters)

    def is_possible(self):
        case = self.case
        return not (
            (case.target == "faulty") != (self.target in self.faults)
            or (len(self.faults) > 1 and (case.voters != 5 or not set(self.faults) <= self.voters))
            or (self.having("one_way", "only_leader") and len(self.nodes) < 3 + (case.command == "add-node"))
            or self.having("replaying") - self.voters  # A new node has no log to replay.
            or (self.tolerance(self.voters) < 0 and case.command not in ("status", "check"))  # There is no quorum.
            or (case.command == "sigterm" and not self.is_harmless())  # A signal cannot be refused.
            or (case.command == "remove-node" and len(set(self.list_removal_results())) > 1)  # The successor decides.
        )


def list_pairwise_cases():
    """Returns cases that cover every possible pair of a command, a fault, a size, a target and an expected result."""
    uncovered, selected = {}, []
    for command, fault, voters in itertools.product(COMMANDS, FAULTS + FAULT_PAIRS, range(2, 6)):
        for model in (Model(Case(command, fault, voters, target)) for target in COMMANDS[command]):
            if model.is_possible():
                uncovered[model.case] = set(itertools.combinations([*model.case, model.is_harmless()], 2))
    # A fault rarely affects the result for two voters, or a transfer to the leader, so other cases win a tie.
    rank = lambda case: (len(uncovered[case]), case.voters > 2, (case.command, case.target) != ("transfer", "leader"))
    while uncovered:
        selected.append(max(uncovered, key=rank))
        covered = uncovered[selected[-1]]
        uncovered = {case: pairs - covered for case, pairs in uncovered.items() if pairs - covered}
    return sorted(selected)


class Inconclusive(Exception):
    """A busy machine has caused an election, or has delayed the command until a replay was complete."""


class ChangeScenario:
    """The cluster and the agent of one case. `nodes` and `hosts` are in the order of the model."""

    def __init__(self, stack, model, previous_lapsed):
        self.model, self.previous_lapsed = model, previous_lapsed
        hosts = stack.enter_context(contextlib.closing(network.Network(len(model.nodes)))).places
        settings = {**LONG_LEASES, **long_log.NO_RATE_LIMITS}
        if model.having("replaying"):  # In such a case, no node runs the previous release.
            settings |= BULK_REQUESTERS
        self.cluster = cluster = Cluster(len(model.voters), settings=settings, places=[(h.address, ()) for h in hosts])
        for node, host in zip(cluster.nodes, hosts):
            self.place(node, host)
        with mock.patch.object(harness, "LAPSED", previous_lapsed or LAPSED):  # This program runs `lapsed init`.
            stack.enter_context(cluster)
        self.repairs = stack.enter_context(contextlib.ExitStack())
        self.bystander, *self.revocable = (cluster.request_active(resource=f"db/{i}") for i in range(8))
        self.agent = Agent(cluster, "agent", cluster.nodes, point="lease-ms = 30000").start()
        stack.callback(self.agent.stop, signal.SIGKILL)
        # A recorded use would be a write, which reveals a hung disk. This check is denied, and records none.
        self.agent.wait_for("NO_GRANT")
        n_peers = len(model.voters) - 1
        eventually("all links are up", lambda: all(node.metric("lapse_peers_up") == n_peers for node in cluster.nodes))
        self.leader = cluster.leader()
        self.nodes = sorted(cluster.nodes, key=lambda node: node is not self.leader)
        if model.nodes != model.voters:
            self.nodes.append(self.start_new_node(hosts[-1]))
        self.hosts = [hosts[node.id - 1] for node in self.nodes]

    def switch(self, node, name):
        """Returns the file that enables a fault of hung_disk.c."""
        return self.cluster.dir / f"{name}-{node.id}"

    def place(self, node, host):
        switches = [f"{name}={self.switch(node, name)}" for name in ("HUNG_DISK", "HUNG_AUDIT", "FAILING_AUDIT")]
        node.place = [*host.command, "env", f"LD_PRELOAD={BUILD}/tests/fault/libhung-disk.so", *switches]

    def start_new_node(self, host):
        cluster = self.cluster
        node = Node(cluster, len(cluster.nodes) + 1, free_ports(3), host.address)
        cluster.pki.issue(f"node{node.id}", f"lapse/node/{node.id}", [node.host])
        run(LAPSED, "join", "--cluster", self.status().cluster, "--node-id", node.id, "--data-dir", node.dir)
        self.place(node, host)
        node.place.append(f"LAPSED_NODE_JOIN={cluster.members}")
        cluster.nodes.append(node.launch())
        eventually("the new node is running", lambda: node.http("/healthz")[0])
        return node

    def status(self):
        return self.cluster.call("operator", "Cluster", "Status", self.leader)

    def has_newest_level(self):
        """An upgrade changes nothing, and is accepted, if the previous release has the current feature level."""
        status = self.status()
        return status.level == max(member.level for member in status.nodes)

    def read_voters(self):
        return {member.id: member.address for member in self.status().nodes if member.role == "voter"}

    def enable(self, switch):
        switch.touch()
        self.repairs.callback(switch.unlink)

    def start_replay(self, node):
        """Restarts the node with a log that overflows its audit queue. The replay waits 5 s for the hung writer."""
        self.switch(node, "FAILING_AUDIT").touch()
        long_log.approve_load_automatically(self.cluster)
        long_log.add_grants(self.cluster, 15_000, "x" * 1000)
        index = self.status().commit_index
        eventually("the node has the log", lambda: node.has_reached("lapse_raft_applied_index", index))
        node.kill()
        self.switch(node, "FAILING_AUDIT").unlink()
        self.enable(self.switch(node, "HUNG_AUDIT"))
        node.launch()
        eventually("the replay has started", lambda: node.has_reached("lapse_raft_applied_index", 1))

    def inject(self, position, fault):
        node, host = self.nodes[position], self.hosts[position]
        match fault:
            case "dead":
                node.kill()
                self.repairs.callback(node.launch)
            case "frozen":
                node.pause()
                self.repairs.callback(lambda: node.process and node.resume())
            case "hung":
                self.enable(self.switch(node, "HUNG_DISK"))
            case "replaying":
                self.start_replay(node)
            case "one_way":
                for _, other in self.model.cuts:
                    self.repairs.enter_context(host.blocked(self.hosts[other], self.nodes[other].peer_port))
            case "only_leader":
                for _, other in self.model.cuts:
                    host.cut(self.hosts[other])
            case "client_port":
                chain = "add table filter; add chain filter input { type filter hook input priority 0; }"
                rule = f"add rule filter input tcp dport {node.client_port} reject with tcp reset"
                run(*host.command, "nft", f"{chain}; {rule}")
            case "previous":
                node.kill()
                node.program = self.previous_lapsed
                node.launch()
                eventually("the old node is ready", lambda: position not in self.model.voters or node.is_ready())

    def wait_for_detection(self):
        """Waits for the faults that a command may miss while they are new."""
        model = self.model

        def wait_for_finding(name, culprit):
            findings = lambda: [(finding.name, finding.culprit) for finding in self.status().findings]
            eventually(f"the leader reports {name} for {culprit}", lambda: (name, culprit) in findings(), pause_s=0.1)

        for ends in model.cuts:
            if set(ends) <= model.voters - model.having(*NOT_STORING):
                wait_for_finding("link_down", "link %d-%d" % tuple(sorted(self.nodes[end].id for end in ends)))
        for position in model.having("hung") if model.case.command in ("status", "check", "sigterm") else ():
            is_stalled = lambda: any(member.condition == "disk_stalled" for member in self.status().nodes)
            eventually(f"the leader reports the idle disk of node {self.nodes[position].id}", is_stalled, pause_s=0.1)

    def lapse(self, *args, code=None):
        return self.cluster.lapse("operator", *args, code=code)

    def list_arguments(self):
        model, command = self.model, self.model.case.command
        if command == "status":
            return ["cluster", command, "--voters", len(model.voters - model.having("dead"))]
        if model.target is None:
            return ["cluster", command]
        node = self.nodes[model.target]
        address = {"set-address": [f"{node.host}:1"], "add-node": [f"{node.host}:{node.peer_port}"]}
        return ["cluster", command, node.id, *address.get(command, [])]

    def assert_serving(self):
        grant = self.revocable.pop()
        self.agent.wait_for("ALLOWS", resource=grant.resource)
        self.lapse("revoke", grant.id, "--reason", "incident", code=7)  # This agent tracks no sessions.
        assert self.agent.verdict(grant.resource) != "ALLOWS"
        assert self.agent.verdict(self.bystander.resource) == "ALLOWS"

    def stop_each_voter(self):
        for position in sorted(self.model.nodes - self.model.having(*NOT_STORING)):
            self.nodes[position].kill()
            self.assert_serving()
            self.nodes[position].launch()

    def check_hand_over(self):
        """The successor starts the next term as a candidate, which a node without a majority does in no other case."""
        term = self.status().term
        assert self.leader.kill(signal.SIGTERM) == 0
        self.assert_serving()
        for position in self.model.voters - {0} - self.model.find_electable(self.model.voters, {0}):
            lines = [json.loads(line) for line in self.nodes[position].log().splitlines() if '"leadership"' in line]
            assert [line["state"] for line in lines if line["term"] > term][:1] != ["candidate"]

    def check_acceptance(self):
        model, command = self.model, self.model.case.command
        if command == "check":  # Its exit code also covers other findings.
            output = lambda: self.lapse(*self.list_arguments(), "--timeout=2s").stdout
            eventually("a failure is tolerated", lambda: "failures tolerated" in output())
        else:
            self.lapse(*self.list_arguments(), code=0)
        if model.having("replaying"):
            self.repairs.close()
        if command in ("remove-node", "set-address") and self.nodes[model.target].process:
            self.nodes[model.target].kill()
        self.assert_serving()
        if command in ("status", "check", "add-node") and model.tolerance(model.nodes) > 0:
            self.stop_each_voter()

    def check_refusal(self):
        model, command = self.model, self.model.case.command
        voters, term, timeouts_s = self.read_voters(), self.status().term, itertools.count(2)
        code = {"status": 4, "add-node": 9}.get(command, 10)

        def attempt():
            """Returns None if a busy machine has made the command time out."""
            done = self.lapse(*self.list_arguments(), f"--timeout={next(timeouts_s)}s")
            is_accepted = "failures tolerated" in done.stdout if command == "check" else done.returncode == 0
            if is_accepted and any(long_log.UNPACED in self.nodes[i].log() for i in model.having("replaying")):
                raise Inconclusive
            assert not is_accepted, done.stdout
            if command == "check":
                return "are available" in done.stdout
            print(done.stderr)
            causes = [f"node {self.nodes[i].id} " for i in itertools.chain(model.faults, *model.cuts)] + [
                "too few other voters"
            ]
            has_cause = command == "upgrade" or any(cause in done.stderr for cause in causes)
            return done.returncode == code and (has_cause or model.tolerance(model.voters) < 0)

        eventually("the command is refused, and names the cause", attempt)
        if command == "add-node":
            time.sleep(2)  # A promotion could also follow the command's timeout.
        assert self.read_voters() == voters
        if model.tolerance(model.voters) < 0:
            self.repairs.close()
        elif self.status().term != term and (command, model.target) != ("remove-node", 0):  # That has a transfer.
            raise Inconclusive
        self.assert_serving()

    def check_change(self):
        for position, fault in self.model.faults.items():
            self.inject(position, fault)
        self.wait_for_detection()
        if self.status().state != "leader" and self.model.tolerance(self.model.voters) >= 0:
            raise Inconclusive
        if self.model.case.command == "sigterm":
            self.check_hand_over()
        elif self.model.is_harmless() or (self.model.case.command == "upgrade" and self.has_newest_level()):
            self.check_acceptance()
        else:
            self.check_refusal()


def check_case(case, previous_lapsed=None):
    """Runs the case, up to three times if it is inconclusive."""
    for _ in range(3):
        with contextlib.suppress(Inconclusive), contextlib.ExitStack() as stack:
            return ChangeScenario(stack, Model(case), previous_lapsed).check_change()
    raise AssertionError("the leader has changed or the replay has completed in each attempt")
