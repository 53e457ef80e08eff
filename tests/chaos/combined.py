"""The faults of one round of `main.py --combined`. A majority of the voters always runs, so G11 applies throughout.

    one node      flooded by a requester -------------------------------------------
    another node    frozen
    the third                frozen and removed    replaced, and frozen while it joins
    the agents    restarted with their sessions, again and again -------------------
"""

import contextlib
import itertools
import os
import re
import shutil
import struct
import threading
import time

from tests.chaos.deployment import Deployment
from tests.chaos.faults import DURATIONS_S, suspended
from tests.fault import flood
from tests.fault.hostile import literal
from tests.support import harness
from tests.support.harness import LAPSED, Node, eventually, message, principal, spiffe_id

FLOODER = "dev2"
# The rounds use these floods in rotation. The first one creates the access requests that the others read.
FLOOD_REQUESTS = {
    "Request": dict(
        request_id=flood.UNIQUE.decode(),
        subject=principal(FLOODER),
        resource="web1/flood",
        actions=["read"],
        justification="flood",
        duration_ms=600_000,
    ),
    "List": dict(page_size=1000),
    "Watch": dict(snapshot=True),
}
RESTART_PAUSE_MAX_S = 2
COVERAGE = {step: f"{step} during an agent restart and a rejected flood" for step in ("freezes", "removals", "joins")}


class DefaultTimingDeployment(Deployment):
    def create_cluster(self, places):
        cluster = super().create_cluster(places)
        cluster.settings.clear()
        return cluster


class CombinedFaults:
    def __init__(self, run, random, round_number):
        self.run, self.faults, self.timeline, self.cluster = run, run.faults, run.timeline, run.deployment.cluster
        self.flooded, self.frozen, self.replaced = random.sample(run.deployment.nodes, 3)
        self.durations_s = iter(random.choices(DURATIONS_S, k=3))
        self.method = list(FLOOD_REQUESTS)[(round_number - 1) % len(FLOOD_REQUESTS)]
        self.random = random  # From here on, only `restart_agents` uses it.
        self.restarts, self.finished = 0, threading.Event()

    def inject(self):
        with self.timeline.span("fault", "flood", [self.flooded], self.method), flood.running(self.plan_flood()):
            restarter = self.run.spawn(self.restart_agents)
            with self.faults.freeze(self.frozen), self.counting_overlap("freezes"):
                self.pause()
            self.operate("cluster", "status", "--voters", 3)
            self.replace_node(self.replaced)
            self.finished.set()
            restarter.join()

    def pause(self):
        time.sleep(next(self.durations_s))

    def operate(self, *args):
        with self.timeline.span("command", " ".join(map(str, args))):
            self.cluster.lapse("operator", *args)

    def plan_flood(self):
        fields = {":method": "POST", ":scheme": "https", ":path": f"/lapse.v1.Grants/{self.method}"}
        fields |= {":authority": "lapse", "content-type": "application/grpc", "te": "trailers"}
        fields["grpc-timeout"] = "1S"  # A write beyond the share waits, and is rejected only before its deadline.
        body = message("Grants", self.method)(**FLOOD_REQUESTS[self.method]).SerializeToString()
        return flood.Plan(
            host=self.flooded.program.host,
            port=self.flooded.program.client_port,
            credentials=tuple(map(str, self.cluster.pki.files(FLOODER))),
            headers=b"".join(itertools.starmap(literal, fields.items())),
            bodies=[struct.pack(">BI", 0, len(body)) + body],
            behaviour="read",
            is_http2=True,
            is_client_stream=False,
        )

    def restart_agents(self):
        while not self.finished.wait(self.random.uniform(0, RESTART_PAUSE_MAX_S)):
            agent = self.random.choice(self.run.deployment.agents)
            before = agent.program.log().count("kept_sessions")
            with self.faults.hand_over(agent, None):
                eventually(f"{agent} keeps its sessions", lambda: agent.program.log().count("kept_sessions") > before)
            self.restarts += 1
            self.run.oracles.count("agent restarts")

    def replace_node(self, member):
        """Follows docs/operations/replace-node.md. The new node reuses the machine, so the endpoints stay valid. All
        programs share one CA file."""
        cluster, old = self.cluster, member.program
        others = [node for node in cluster.nodes if node is not old]
        join = "LAPSED_NODE_JOIN=" + ",".join(f"{node.id}={node.host}:{node.peer_port}" for node in others)
        new_id, ports = max(node.id for node in cluster.nodes) + 1, (old.client_port, old.peer_port, old.http_port)
        new = Node(cluster, new_id, ports, old.host, [*member.place.command, "env", join])
        with self.faults.controlling(f"replace node {old.id} with {new.id}", [member]):
            with suspended([member.pid]), self.counting_overlap("removals"):
                self.pause()
                self.operate("cluster", "remove-node", old.id)
            code = old.wait_exit()
            assert code == os.EX_CONFIG, f"the removed node {old.id} exited {code}"
            shutil.rmtree(old.dir)
            self.operate("pki", "revoke", cluster.pki.files(f"node{old.id}")[0], "--dir", cluster.pki.dir)
            cluster.pki.issue(f"node{new.id}", f"lapse/node/{new.id}", [new.host, "localhost"])
            cluster_id = cluster.call("operator", "Cluster", "Status", others[0]).cluster
            harness.run(LAPSED, "join", "--cluster", cluster_id, "--node-id", new.id, "--data-dir", new.dir)
            member.program = cluster.nodes[cluster.nodes.index(old)] = new.launch()
        with self.counting_overlap("joins"):
            self.operate("cluster", "add-node", new.id, f"{new.host}:{new.peer_port}")
            with self.faults.freeze(member):  # The node may still be fetching the audit log.
                self.pause()
            self.operate("cluster", "status", "--voters", 3)
        self.run.oracles.count("node replacements")

    def count_rejections(self):
        status, page = self.flooded.program.http("/metrics")
        assert status == 200, f"the flooded node responded to /metrics with {status}"
        return sum(map(float, re.findall(r"^lapse_share_rejections_total\S* (\S+)$", page, re.M)))

    @contextlib.contextmanager
    def counting_overlap(self, step):
        """Counts the step as coverage if an agent completed a restart and the flood was rejected during the block."""
        restarts, rejections = self.restarts, self.count_rejections()
        yield
        restarts, rejections = self.restarts - restarts, self.count_rejections() - rejections
        self.timeline.add("observed", step, detail=f"with {restarts} agent restarts and {rejections:.0f} rejections")
        # The metric has no label for the principal, but the log names it.
        rejected = set(re.findall(r'"share exhausted".*?"principal":"(.*?)"', self.flooded.program.log()))
        assert rejected <= {principal(FLOODER), spiffe_id(FLOODER)}, f"the flooded node rejected {rejected}"
        self.run.oracles.count("faults")
        if restarts and rejections and rejected:
            self.run.oracles.count(COVERAGE[step])
