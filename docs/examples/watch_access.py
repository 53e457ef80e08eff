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
TOLERANCE_S = 3  # Access is denied if the last progress message is older than this.


def covers(pattern, resource):
    return pattern in (resource, "*") or (pattern.endswith("/*") and resource.startswith(pattern[:-1]))


class Cache:
    """The grants and locks that one stream has delivered."""

    def __init__(self):
        self.grants, self.locks, self.is_complete = {}, {}, False
        # The local time and the cluster time of the last progress message.
        self.progress_at, self.progress_ms = (
            None,
            0,
        )

    def apply(self, message):
        kind, event = message.WhichOneof("kind"), message.event
        if kind == "resync":
            self.__init__()
        elif kind == "snapshot_end":
            self.is_complete = True
        elif kind == "progress":
            self.progress_at, self.progress_ms = time.monotonic(), message.progress.time_ms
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
        if (
            not self.is_complete
            or self.progress_at is None
            or time.monotonic() - self.progress_at > TOLERANCE_S
            or self.is_locked()
        ):
            return False
        now_ms = self.progress_ms + 1000 * (time.monotonic() - self.progress_at)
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


def decide_from(channel):
    """Yields the current decision at least ten times a second, until the stream fails or is silent for too long."""
    request = grants_pb2.WatchRequest(scope={"resource": RESOURCE}, snapshot=True, progress_ms=PROGRESS_MS)
    cache, messages, received_at = Cache(), queue.Queue(), time.monotonic()
    threading.Thread(
        target=receive, args=(grants_pb2_grpc.GrantsStub(channel).Watch(request), messages), daemon=True
    ).start()
    while time.monotonic() - received_at < 3 * PROGRESS_MS / 1000:
        try:
            if (message := messages.get(timeout=0.1)) is None:
                return
            cache.apply(message)
            received_at = time.monotonic()
        except queue.Empty:
            pass
        yield cache.allows()


def decide():
    files = (
        pathlib.Path(os.environ[name]).read_bytes() for name in ("LAPSE_CA_FILE", "LAPSE_KEY", "LAPSE_CERTIFICATE")
    )
    credentials = grpc.ssl_channel_credentials(*files)
    for endpoint in itertools.cycle(os.environ["LAPSE_ENDPOINTS"].split(",")):
        with grpc.secure_channel(endpoint, credentials) as channel:
            yield from decide_from(channel)
        yield False
        time.sleep(0.1)


for is_allowed, _ in itertools.groupby(decide()):
    print("allow" if is_allowed else "deny", flush=True)
