"""A cluster on recorded disks, its workload, and the history of what its clients have observed."""

import contextlib
import ctypes
import itertools
import os
import random
import signal
import threading
import time
import uuid

from tests.power.disk import SURVIVORS, libc
from tests.support.audit_segments import start_with_small_segments
from tests.support.harness import LARGE_WRITES, Cluster, eventually, grpc, message, principal, run, services

AUDIT_SEGMENT_RECORDS = 128
# Runs a program with an fsync and an fdatasync that do nothing.
WITHOUT_SYNCS = ["eatmydata"]
POLICY = """policy: all
rules:
  - name: all
    requesters: ["user:*"]
    subjects: ["*"]
    resources: ["*"]
    approval: {automatic: true}
"""
SYNC_FILE_RANGE_WRITE = 2


class History:
    """Observations with their moments. A crash state must agree with those before its moment."""

    def __init__(self):
        self.observations = []

    def add(self, kind, value):
        self.observations.append((time.monotonic(), kind, value))

    def before(self, moment, kind):
        return [value for when, of_kind, value in self.observations if when < moment and of_kind == kind]


class RecordedCluster(Cluster):
    """A cluster with three initial members. Node N uses disk N, and a fourth node may join later."""

    timing = {"raft-election-timeout-ms": 300, "raft-heartbeat-ms": 30}

    def __init__(self, disks, n_nodes=3, settings=None):
        super().__init__(n_nodes, settings={**LARGE_WRITES, "raft-segment-bytes": "4MiB", **(settings or {})})
        self.disks, self.history, self.numbers, self.agent = disks, History(), itertools.count(), None
        self.active, self.maybe_revoked = [], set()
        for node, disk in zip(self.nodes, disks):
            node.disk, node.dir = disk, disk.data

    def __enter__(self):
        """Unlike the base class, it neither initializes nor starts the nodes."""
        self.pki = self.issued().copy(self.dir / "pki")
        self.reboot()
        run("mount", "--bind", self.dir / "boot-id", "/proc/sys/kernel/random/boot_id")
        return self

    def __exit__(self, *error):
        run("umount", "/proc/sys/kernel/random/boot_id")
        super().__exit__(*error)

    # --- Nodes --------------------------------------------------------------------------------------------------------

    @property
    def members(self):
        return ",".join(f"{node.id}={node.host}:{node.peer_port}" for node in self.nodes[:3])

    def make(self):
        for node in self.nodes[:3]:
            self.init(node)
            self.history.add("created", node.id)
            node.disk.watch_names()

    def apply_policy(self):
        (self.dir / "policy.yaml").write_text(POLICY)
        self.lapse("operator", "policy", "apply", self.dir / "policy.yaml")

    def prepare(self):
        """Creates a stopped cluster with roles, a policy and small audit segments. All of its data is durable."""
        with self.mounted():
            start_with_small_segments(self, AUDIT_SEGMENT_RECORDS)
            self.apply_policy()
            self.stop(sig=signal.SIGTERM)

    def reboot(self):
        """Gives the processes that start from now on a new boot ID."""
        (self.dir / "boot-id").write_text(f"{uuid.uuid4()}\n")

    def start_nodes(self, nodes=None):
        for node in nodes or self.nodes:
            node.launch()

    def stop(self, nodes=None, sig=signal.SIGKILL):
        for node in nodes or self.alive():
            node.kill(sig)
            self.renew("operator", node)

    @contextlib.contextmanager
    def mounted(self, record=False):
        """Mounts all disks, and kills all processes before it unmounts them."""
        with contextlib.ExitStack() as stack:
            for disk in self.disks:
                stack.enter_context(disk.mounted(record))
            stack.callback(self.stop)
            stack.callback(lambda: self.agent and self.agent.stop(signal.SIGKILL))
            for disk in self.disks:
                stack.callback(disk.restore_power)  # A process cannot exit while it waits for a flush.
            stack.callback(self.begin_phase, None)
            yield

    def begin_phase(self, name):
        """Names the flushes from now on. The flushes of the phase None are not checked."""
        self.history.add("phase", name)

    def leader(self):
        """Waits until a node serves as the leader, and returns it."""

        def attempt():
            running = [node for node in self.alive() if node.process.poll() is None]
            logs = "\n".join(node.log()[-600:] for node in self.alive() if node not in running)
            assert len(running) > len(self.alive()) // 2, f"most nodes have exited:\n{logs}"
            for node in running:
                if node.http("/readyz")[0] == 200 and (status := self.try_status(node)) and status.state == "leader":
                    self.history.add("elected", (status.term, node.id))
                    return node
            return None

        return eventually("a leader", attempt)

    def cut_power(self, node, n_flushes, after=b"", starts=False):
        """Cuts the power of one node, and mounts its crash state. The arguments are those of the PowerSwitch. An idle
        node may not reach that flush, so the power fails after a few seconds at the latest."""
        disk, deadline = node.disk, time.monotonic() + (20 if after else 3)
        disk.switch.after, disk.switch.n_flushes = after, n_flushes
        if starts:
            self.reboot()
            node.launch()
        eventually("the power cut", lambda: disk.switch.is_cut or time.monotonic() > deadline)
        assert node.process.poll() is None, f"node {node.id} has exited:\n{node.log()[-2000:]}"
        node.process.kill()
        moment = time.monotonic()
        disk.restore_power()
        self.stop([node])
        disk.unmount()
        disk.crash(moment, random.choice(SURVIVORS))
        disk.mount(record=True)
        self.reboot()

    # --- The workload -------------------------------------------------------------------------------------------------

    def write(self, node, n_grants=3, n_revocations=2, reason_bytes=30, timeout_s=3):
        """Concurrently requests grants, revokes earlier grants and sets a lock. The history gets each acknowledged
        write, under the type of its audit event. Failures are ignored."""
        revoked, self.active = self.active[:n_revocations], self.active[n_revocations:]
        self.maybe_revoked.update(revoked)
        leaver = f"user:leaver{next(self.numbers)}"
        terms = dict(
            subject=principal("dev1"), actions=["read"], duration_ms=7200_000, justification="x" * reason_bytes
        )

        def send(channel, service, method, **fields):
            stub = getattr(services(service), f"{service}Stub")(channel)
            return getattr(stub, method).future(message(service, method)(**fields), timeout=timeout_s)

        def receive(call, kind, key=None):
            with contextlib.suppress(grpc.RpcError):
                response = call.result()
                self.history.add(kind, key or response.grant.id)
                return response

        with self.channel("dev1", node) as user, self.channel("operator", node) as operator:
            resources = (f"db/table{next(self.numbers)}" for _ in range(n_grants))
            requests = [send(user, "Grants", "Request", resource=resource, **terms) for resource in resources]
            revocations = {
                id: send(operator, "Grants", "Revoke", grant_id=id, reason="incident", wait="COMMITTED")
                for id in revoked
            }
            lock = send(
                operator,
                "Locks",
                "Lock",
                lock=dict(kind="LOCK_SUBJECT", target=leaver, reason="incident"),
                wait="COMMITTED",
            )
            self.active += [response.grant.id for call in requests if (response := receive(call, "EVENT_ACTIVATED"))]
            for id, call in revocations.items():
                receive(call, "EVENT_REVOKED", id)
            receive(lock, "EVENT_LOCKED", leaver)

    def write_back_some_file(self):
        """Starts to write a random part of a random file to its disk, as the kernel may at any time."""
        with contextlib.suppress(OSError, IndexError):
            with open(random.choice([path for path in random.choice(self.disks).data.rglob("*.*")]), "rb") as file:
                offset = ctypes.c_long(random.randint(0, os.fstat(file.fileno()).st_size))
                libc.sync_file_range(file.fileno(), offset, ctypes.c_long(1 << 16), SYNC_FILE_RANGE_WRITE)

    @contextlib.contextmanager
    def load(self, pause_s=0.03, **options):
        """Calls `write` for random nodes in the background."""
        is_stopped = threading.Event()

        def work():
            while not is_stopped.wait(pause_s):
                self.write(random.choice(self.nodes), **options)
                self.write_back_some_file()

        thread = threading.Thread(target=work)
        thread.start()
        try:
            yield
        finally:
            is_stopped.set()
            thread.join()

    def await_writes(self, n):
        wanted = len(self.history.observations) + n
        eventually(f"{n} more writes are acknowledged", lambda: len(self.history.observations) >= wanted)
