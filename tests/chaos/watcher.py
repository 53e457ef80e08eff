"""A subscriber to all events, which resumes its watch on the next node every few seconds and after every error."""

import contextlib
import itertools
import time

import grpc

from tests.support.harness import messages

STREAM_S = 3


class Watcher:
    def __init__(self, cluster, oracles):
        self.cluster, self.oracles = cluster, oracles
        self.epoch = self.revision = 0  # The cursor: every event up to this revision has been received.
        self.is_resyncing = False
        # Maps a revision to (event type, grant ID). An entry is removed once it has been compared with the audit log.
        self.events = {}

    def run(self):
        for node in itertools.cycle(self.cluster.nodes):
            request = messages("grants").WatchRequest(epoch=self.epoch, revision=self.revision, progress_ms=500)
            self.is_resyncing = False
            with contextlib.suppress(grpc.RpcError):
                for response in self.cluster.stub("auditor", "Grants", node).Watch(request, timeout=STREAM_S):
                    self.receive(response)
            self.cluster.renew("auditor", node)
            time.sleep(0.1)

    def receive(self, response):
        kind = response.WhichOneof("kind")
        if kind == "event":
            event = response.event
            self.oracles.check_watch("an event", event.revision, self.revision + 1)
            self.events[event.revision] = (
                event.DESCRIPTOR.fields_by_name["type"].enum_type.values_by_number[event.type].name,
                event.grant.id,
            )
            self.revision = event.revision
        elif kind == "progress" and not self.is_resyncing:
            self.oracles.check_watch("a progress mark", response.progress.revision, self.revision)
            self.revision = response.progress.revision
        elif kind == "resync":
            self.is_resyncing = True
        elif kind == "snapshot_end" or (kind == "created" and not self.epoch):
            self.epoch, self.revision, self.is_resyncing = response.epoch, getattr(response, kind).revision, False
