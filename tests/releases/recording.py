"""The layout of a release's recordings, and the node on which record.py writes them and test_recordings.py checks
them."""

import contextlib
import json
import math
import os
import pathlib
import re
import shutil
import signal
import tarfile
import time
import unittest.mock

from tests.support.harness import FAKETIME, LAPSE, LAPSED, LONG_LEASES, Cluster, Node, Pki, eventually, free_ports, run
from tests.support.proxies import Process, fetch

HERE = pathlib.Path(__file__).resolve().parent


def rank_version(version):
    """Returns the sort key of a version. A candidate, such as 1.0.0~rc.4, precedes its release."""
    release, _, candidate = version.removesuffix("~dev").partition("~rc.")
    return [*map(int, release.split(".")), int(candidate) if candidate else math.inf]


RELEASES = sorted((path for path in HERE.glob("[0-9]*") if path.is_dir()), key=lambda path: rank_version(path.name))
# The releases whose stored data the current version opens. The earlier ones keep only a raised data directory.
SUPPORTED_RELEASES = [release for release in RELEASES if rank_version(release.name) >= rank_version("1.0.0~rc.3")]
PREVIOUS_VERSION = re.search(r"^previous_version=(.*)$", (HERE / "previous.sh").read_text(), re.M)[1]
# The releases that may run beside the current version: the previous one, and the current one once it is recorded.
ADJACENT_RELEASES = [release for release in RELEASES if rank_version(release.name) >= rank_version(PREVIOUS_VERSION)]
# Twenty minutes after the generated commands (T0 in tests/unit/store/store_fixture.h). Their short deadlines have
# passed, so the state is stable.
START_S = 1767225600 + 20 * 60
# The peer addresses are part of the recorded Raft configuration, so they cannot be chosen for each run. The nodes
# listen on other ports.
PEER_ADDRESSES = {1: ("127.0.0.1", 19401), 2: ("127.0.0.1", 19402)}
USERS = {"ops": "user/ops", "requester1": "user/requester1", "oncall": "user/oncall", "proxy1": "workload/proxy1"}
ROLES = {
    "user:requester1": ["requester"],
    "user:oncall": ["approver"],
    "spiffe://example.org/workload/proxy1": ["enforcer", "--scope", "*"],
}
SETTINGS = {**LONG_LEASES, "raft-segment-bytes": "4MiB", "raft-disk-reserve-bytes": 0, "audit-reserve-bytes": 0}

AGENT_CONFIG = """
[cluster]
endpoints = {endpoint}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = web1
scope = recorded/*
lease-ms = 60000
termination = none
state-directory = {state}
[http]
listen = 127.0.0.1:{port}
"""


def read_steps(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


def write_json(path, value):
    path.write_text(json.dumps(value, indent=1) + "\n")


def describe_clock(time_s):
    """Returns the environment variables that set the clock of a program to `time_s` (Unix time) as of now."""
    assert FAKETIME, "faketime is not installed; run scripts/setup --tests"
    return {
        "LD_PRELOAD": FAKETIME,
        "FAKETIME": f"{int(time_s - time.time()):+}",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        "FAKETIME_FORCE_MONOTONIC_FIX": "0",  # Otherwise timed waits return at once, and an idle node uses a whole CPU.
    }


class RecordedCluster(Cluster):
    """Node 1 with new certificates and without data. Within the `with` block, the clocks of all programs start at
    `time_s` (Unix time).

    The simulated clock makes the results independent of the current date, on which all recorded grants have expired."""

    def __init__(self, time_s):
        super().__init__(nodes=1, settings=SETTINGS, roles=False)
        self.time_s, self.node, self.stack = time_s, self.nodes[0], contextlib.ExitStack()

    def make(self):
        self.stack.enter_context(unittest.mock.patch.dict(os.environ, describe_clock(self.time_s)))
        self.create_pki()

    def create_pki(self):
        self.pki = Pki(self.dir / "pki")
        for node_id in PEER_ADDRESSES:
            self.pki.issue(f"node{node_id}", f"lapse/node/{node_id}", ["127.0.0.1"])
        for name, path in USERS.items():
            self.pki.issue(name, path)

    def start(self):
        """Does nothing, because the caller must first provide the data directory."""

    def __exit__(self, *details):
        self.stack.close()
        super().__exit__(*details)

    def unpack(self, release, snapshot=True, name="files"):
        """Extracts the release's files into the cluster's directory. Without `snapshot`, the node must apply its whole
        log."""
        with tarfile.open(release / f"{name}.tar.xz") as archive:
            for member in archive:
                path = self.dir / member.name
                if member.isdir():
                    path.mkdir(mode=0o700)
                elif snapshot or path.suffix != ".snapshot":
                    path.touch(mode=0o600)
                    path.write_bytes(archive.extractfile(member).read())
        shutil.copy(release / "keys.json", self.dir)
        run(LAPSED, "confirm-move", "--data-dir", self.node.dir)

    def start_node(self):
        self.node.launch()
        self.wait_ready()

    def start_restored_node(self):
        """Starts node 1 on a new data directory that is restored from the backup."""
        self.node.dir = self.dir / "restored"
        run(
            LAPSED,
            "restore",
            "--from",
            self.dir / "lapse.backup",
            "--node-id",
            1,
            "--address",
            "{}:{}".format(*PEER_ADDRESSES[1]),
            "--data-dir",
            self.node.dir,
            "--keep-grants",
        )
        self.node.launch()
        eventually("the restored node responds", lambda: self.lapse("ops", "policy", "list", code=None).returncode == 0)

    def start_follower(self, cluster_id):
        """Starts an empty node 2, which waits to be added to the cluster."""
        follower = Node(self, 2, free_ports(3))
        self.nodes.append(follower)
        run(LAPSED, "join", "--cluster", cluster_id, "--node-id", 2, "--data-dir", follower.dir)
        follower.place = ["env", "LAPSED_NODE_JOIN=1={}:{}".format(*PEER_ADDRESSES[1])]
        follower.launch()
        eventually("node 2 listens", lambda: follower.http("/metrics")[0] == 200)
        return follower

    def start_agent(self, endpoint, extra_config=""):
        """Starts an agent on the state directory `agent`, and waits until it is ready. Returns its process and its HTTP
        port."""
        (certificate, key, ca), (port,), config = self.pki.files("proxy1"), free_ports(1), self.dir / "agent.conf"
        config.write_text(
            AGENT_CONFIG.format(
                endpoint=endpoint, certificate=certificate, key=key, ca=ca, state=self.dir / "agent", port=port
            )
            + extra_config
        )
        agent = Process("agent", self.dir, LAPSE, "agent", "--config", config).start()
        self.stack.callback(agent.stop, signal.SIGKILL)

        def is_ready():
            assert agent.process.poll() is None, agent.log()
            return fetch(port, "/readyz")[0] == 200

        eventually("the agent is ready", is_ready)
        return agent, port

    def query(self, *args, user="ops"):
        """Runs `lapse` at node 1, and returns the JSON objects that it prints."""
        return [json.loads(line) for line in self.output(user, *args, "--output", "json", node=self.node).splitlines()]


class SmallCluster(RecordedCluster):
    """A node that record.py creates with `lapsed init`. It uses three ports from `first_port`, which the recorded files
    contain."""

    def __init__(self, time_s, first_port):
        super().__init__(time_s)
        self.node.client_port, self.node.peer_port, self.node.http_port = range(first_port, first_port + 3)

    def create(self, *flags):
        """Creates the data directory, starts the node and assigns the users' roles."""
        identity = "--cluster=recorded", f"--members={self.members}", "--node-id=1", "--data-dir", self.node.dir
        run(LAPSED, "init", *identity, "--operator=spiffe://example.org/user/ops", "--no-policy", *flags)
        self.start_node()
        for member, role in ROLES.items():
            self.lapse("ops", "cluster", "roles", "set", member, *role)

    def resume(self):
        """Starts the node on a data directory that has been unpacked."""
        run(LAPSED, "confirm-move", "--data-dir", self.node.dir)
        self.start_node()

    def grant(self, resource, action="read"):
        """Returns the ID of a new active grant for requester1."""
        terms = "--resource", resource, "--action", action, "--duration", "4h", "--reason", "recording"
        (response,) = self.query("request", *terms, user="requester1")
        self.lapse("oncall", "approve", response["grant"]["id"], "--reason", "recording")
        return response["grant"]["id"]

    def read_time_s(self):
        """Returns a time at which a test can continue the cluster's history."""
        return int(self.query("cluster", "status")[0]["time_ms"]) // 1000 + 10


def is_allowed(port, resource):
    """Returns the agent's decision on whether requester1 may read the resource."""
    body = {
        "subject": {"type": "user", "id": "requester1"},
        "resource": {"type": "database", "id": resource},
        "action": {"name": "read"},
    }
    return json.loads(
        fetch(port, "/access/v1/evaluation", {"Content-Type": "application/json"}, "POST", json.dumps(body))[2]
    )["decision"]
