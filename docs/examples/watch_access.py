#!/usr/bin/python3
"""Follows one access with Grants.Watch, and prints "allow" or "deny" whenever the decision changes. See
docs/guides/integrate-a-proxy.md.

    watch_access.py SUBJECT RESOURCE ACTION

The subject must be a canonical name, such as user:dev1. The environment variables LAPSE_ENDPOINTS, LAPSE_CERTIFICATE,
LAPSE_KEY and LAPSE_CA_FILE configure the client. The package lapse.v1 is generated from proto/lapse/v1."""
import itertools, os, pathlib, queue, sys, threading, time

import grpc
from lapse.v1 import grant_pb2, grants_pb2, grants_pb2_grpc, objects_pb2

SUBJECT, RESOURCE, ACTION = sys.argv[1:]
PROGRESS_MS = 1000
TOLERANCE_S = 5  # Access is denied if the cache may lack an event that is older than this.
DRIFT = 1.125  # Cluster time may run this much faster than the local clock, which a time service can slow by a tenth.


def now():
    """Returns the local time in seconds. Unlike time.monotonic, this clock continues while the machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def covers(pattern, resource):
    return pattern in (resource, "*") or (pattern.endswith("/*") and resource.startswith(pattern[:-1]))


class Cache:
    """The grants and locks that the watch has delivered."""

    def __init__(self):
        self.grants, self.locks = {}, {}
        self.epoch = self.revision = 0  # The position. It is 0 until a snapshot is complete.
        # The local time and the cluster time of the newest checkpoint that the position has reached.
        self.verified_at, self.verified_ms = float("-inf"), 0

    def verify(self, checkpoint, sent_at):
        """Returns whether the position has reached the checkpoint. If so, the cache is current as of `sent_at`."""
        is_reached = self.epoch == checkpoint.epoch and self.revision >= checkpoint.revision
        if is_reached:
            self.verified_at, self.verified_ms = sent_at, checkpoint.time_ms
        return is_reached

    def apply(self, message):
        kind, event = message.WhichOneof("kind"), message.event
        if kind in ("event", "progress", "snapshot_end"):
            self.epoch, self.revision = message.epoch, getattr(message, kind).revision
        if kind == "resync":
            self.__init__()
        elif kind == "snapshot_grant" or event.HasField("grant"):
            grant = event.grant if kind == "event" else message.snapshot_grant
            if grant.revision >= self.grants.get(grant.id, grant).revision:
                self.grants[grant.id] = grant
            if self.grants[grant.id].state != grant_pb2.ACTIVE:
                del self.grants[grant.id]
        elif kind == "snapshot_lock":
            self.locks[message.snapshot_lock.name] = message.snapshot_lock
        elif event.type == grant_pb2.EVENT_LOCKED:
            self.locks[event.lock.name] = event.lock
        elif (
            event.type == grant_pb2.EVENT_UNLOCKED
            and event.revision >= self.locks.get(event.lock.name, event.lock).revision
        ):
            self.locks.pop(event.lock.name, None)

    def is_locked(self):
        return any(
            covers(lock.target, RESOURCE)
            if lock.kind == objects_pb2.LOCK_RESOURCE
            else lock.kind == objects_pb2.LOCK_SUBJECT and SUBJECT in (lock.target, *lock.other_names)
            for lock in self.locks.values()
        )

    def allows(self):
        age_s = (now() - self.verified_at) * DRIFT
        if age_s > TOLERANCE_S or self.is_locked():
            return False
        now_ms = self.verified_ms + 1000 * age_s
        # This example cannot verify a binding or count uses, so it ignores grants that have either.
        return any(
            grant.subject == SUBJECT
            and covers(grant.resource, RESOURCE)
            and ACTION in grant.actions
            and now_ms < grant.deadline_ms
            and not grant.binding.ListFields()
            and not grant.max_uses
            for grant in self.grants.values()
        )


def receive(stream, messages):
    try:
        for message in stream:
            messages.put(message)
    except grpc.RpcError as error:
        print("the watch has failed:", error.details(), file=sys.stderr)
    messages.put(None)


def decide_from(stub, cache):
    """Yields the current decision at least ten times a second, until the stream fails, is silent or is stale."""
    start = {"epoch": cache.epoch, "revision": cache.revision} if cache.epoch else {"snapshot": True}
    stream = stub.Watch(grants_pb2.WatchRequest(scope={"resource": RESOURCE}, progress_ms=PROGRESS_MS, **start))
    messages = queue.Queue()
    threading.Thread(target=receive, args=(stream, messages), daemon=True).start()
    # A checkpoint is the response to a linearizable read. Only its position and time are used.
    preview = grants_pb2.PreviewRequest(items=[{"resource": "checkpoint", "action": "read"}])
    read, sent_at = None, float("-inf")
    received_at = positioned_at = now()
    while now() - received_at < 3 * PROGRESS_MS / 1000:
        try:
            if (message := messages.get(timeout=0.1)) is None:
                return
            cache.apply(message)
            received_at = now()
        except queue.Empty:
            pass
        if read and read.done():
            if read.exception():
                print("the checkpoint has failed:", read.details(), file=sys.stderr)
            if read.exception() or cache.verify(read.result(), sent_at):
                read = None
        if not cache.epoch:
            read, positioned_at = None, now()  # A snapshot has no time limit, because it cannot be resumed.
        elif now() - max(cache.verified_at, positioned_at) > TOLERANCE_S:
            print("the watch is stale: resuming at the next node", file=sys.stderr)
            return
        elif not read and now() - sent_at >= PROGRESS_MS / 2000:
            sent_at = now()
            read = stub.Preview.future(preview, timeout=TOLERANCE_S)
        yield cache.allows()
    print("the watch is silent: resuming at the next node", file=sys.stderr)


def decide():
    files = (
        pathlib.Path(os.environ[name]).read_bytes() for name in ("LAPSE_CA_FILE", "LAPSE_KEY", "LAPSE_CERTIFICATE")
    )
    credentials = grpc.ssl_channel_credentials(*files)
    cache = Cache()
    for endpoint in itertools.cycle(os.environ["LAPSE_ENDPOINTS"].split(",")):
        with grpc.secure_channel(endpoint, credentials) as channel:
            yield from decide_from(grants_pb2_grpc.GrantsStub(channel), cache)
        if not cache.epoch:
            cache = Cache()  # Discard an incomplete snapshot.
        yield cache.allows()
        time.sleep(0.1)


for is_allowed, _ in itertools.groupby(decide()):
    print("allow" if is_allowed else "deny", flush=True)
