"""The layout of a release's recordings, and the node on which record.py writes them and test_recordings.py checks
them."""

import contextlib
import json
import os
import pathlib
import shutil
import signal
import tarfile
import time
import unittest.mock

from tests.support.harness import FAKETIME, LAPSE, LAPSED, LONG_LEASES, Cluster, Node, Pki, eventually, free_ports, run
from tests.support.proxies import Process, fetch

HERE = pathlib.Path(__file__).resolve().parent
RELEASES = sorted(path for path in HERE.glob("[0-9]*") if path.is_dir())
# The releases that may run beside the current version. The others keep only a raised data directory.
SUPPORTED_RELEASES = [release for release in RELEASES if (release / "peer.jsonl").exists()]
# The peer addresses are part of the recorded Raft configuration, so they cannot be chosen for each run. The nodes
# listen on other ports.
PEER_ADDRESSES = {1: ("127.0.0.1", 19401), 2: ("127.0.0.1", 19402)}
USERS = {"ops": "user/ops", "requester1": "user/requester1", "oncall": "user/oncall", "proxy1": "workload/proxy1"}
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
state-directory = {state}
[http]
listen = 127.0.0.1:{port}
"""


def read_steps(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


class RecordedCluster(Cluster):
    """Node 1 with new certificates and without data. Within the `with` block, the clocks of all programs start at
    `time_s` (Unix time).

    The simulated clock makes the results independent of the current date, on which all recorded grants have expired."""

    def __init__(self, time_s):
        super().__init__(nodes=1, settings=SETTINGS, roles=False)
        self.time_s, self.node, self.stack = time_s, self.nodes[0], contextlib.ExitStack()

    def make(self):
        assert FAKETIME, "faketime is not installed; run scripts/setup --tests"
        self.stack.enter_context(
            unittest.mock.patch.dict(
                os.environ,
                LD_PRELOAD=FAKETIME,
                FAKETIME=f"{int(self.time_s - time.time()):+}",
                FAKETIME_DONT_FAKE_MONOTONIC="1",
            )
        )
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
