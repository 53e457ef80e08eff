"""An enforcement point in Python, for tests. It registers through Enforcement.Subscribe, sends pings and acknowledges
revisions.

A test can make it misbehave in each of these steps. It makes no access decisions; those are tested with liblapse's
guard. Its default lease outlasts the pauses of a busy machine, so a test that waits for the lease to expire must
request a shorter one.

It reports exposures as docs/design/exposures.md requires. `fail` adds a session to its set of unverified sessions, and
`terminate` removes it. A point with `locations` completes each scan at once and finds nothing, unless `scans` is
false."""

import queue
import threading
import time
import uuid

from tests.support.harness import eventually, grpc, messages

PING_S = 0.2
# This point claims to support every feature level, which is safe because it reads only the fields that it needs.
EVERY_LEVEL = 1000
REPORT_ID = "exposure report"

TERMINATION = {
    "NOTHING": "TERMINATION_NONE",
    "SESSIONS": "TERMINATION_WHILE_RUNNING",
    "ALWAYS": "TERMINATION_ALWAYS",
    "ASKS": "TERMINATION_CANCEL_ONLY",
}


class Point:
    def __init__(
        self,
        cluster,
        name,
        scope=("db/*",),
        user="proxy1",
        node=None,
        lease_ms=15000,
        ends="ALWAYS",
        grace_ms=0,
        address="",
        locations=(),
        process=b"",
        max_work_ms=0,
        scans=True,
        confined=False,
        supervised_units=0,
    ):
        """`locations` names the places, such as database servers, that the point scans for sessions. Each applies to
        the whole scope."""
        self.cluster, self.name, self.scope, self.user, self.lease_ms = cluster, name, list(scope), user, lease_ms
        self.ends, self.grace_ms, self.address, self.confined = ends, grace_ms, address, confined
        self.supervised_units = supervised_units
        self.locations, self.process, self.max_work_ms, self.scans = list(locations), process, max_work_ms, scans
        self.node = node or cluster.nodes[0]
        self.instance = uuid.uuid4().bytes
        self.m = messages("enforcement")
        self.to_send = queue.Queue()
        self.seen, self.registered, self.ended = 0, None, None
        self.grants, self.promised_until, self.error = {}, 0.0, None
        self.acknowledges, self.enforces, self.pings = True, True, True
        self.problem = ""  # Why the point cannot serve.
        self.lock = threading.RLock()  # Protects the members below, which track exposure reports.
        self.unverified, self.version = {}, 1
        self.settled, self.wants_report = 0, False
        self.in_flight, self.committed = None, messages("grant").ExposureReport(version=1)
        self.open()

    def open(self):
        registration = self.m.Registration(
            id=self.name,
            instance=self.instance,
            scope=self.scope,
            lease_ms=self.lease_ms,
            termination=TERMINATION[self.ends],
            grace_ms=self.grace_ms,
            address=self.address,
            level=EVERY_LEVEL,
            locations="\n".join(f"{pattern} {name}" for pattern in self.scope for name in self.locations),
            process=self.process,
            max_work_ms=self.max_work_ms,
            confined=self.confined,
            supervised_units=self.supervised_units,
        )
        self.send(registration=registration)
        self.stream = self.cluster.stub(self.user, "Enforcement", self.node).Subscribe(iter(self.to_send.get, None))
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.pinger = threading.Thread(target=self.ping, daemon=True)
        self.reader.start()
        self.pinger.start()

    def __enter__(self):
        eventually(
            f"{self.name} is registered and has a lease",
            lambda: self.error or (self.registered and self.promised_until),
        )
        assert self.error is None, self.error
        return self

    def __exit__(self, kind, value, trace):
        """Deregisters cleanly, so that no revocation has to wait for its lease to expire."""
        if kind is None and self.reader.is_alive():
            self.deregister()
            eventually(f"{self.name} has left", lambda: self.ended is not None or not self.reader.is_alive())
        self.silence()

    def silence(self):
        """Drops the stream without deregistering, which looks like a crash to the cluster."""
        self.pings = False
        self.to_send.put(None)
        self.stream.cancel()
        self.reader.join()
        self.pinger.join()

    def send(self, **kind):
        self.to_send.put(self.m.SubscribeRequest(**kind))

    def deregister(self, not_ended=False):
        self.pings = False
        self.send(goodbye=self.m.Goodbye(not_ended=not_ended))

    def fail(self, grant, reason, description="pts/3", abandoned=False):
        """Reports a session under `grant` whose termination is not verified. Returns the session's ID."""
        session = messages("grant").UnverifiedSession(
            id=uuid.uuid4().bytes,
            grants=[{"grant_id": grant.id}],
            subject=grant.subject,
            resource=grant.resource,
            description=description,
            reason=reason,
            abandoned=abandoned,
        )
        with self.lock:
            self.unverified[session.id] = session
            self.version += 1
            self.send_exposures()
        return session.id

    def terminate(self, session):
        """Reports that the termination of a failed session is verified."""
        with self.lock:
            del self.unverified[session]
            self.version += 1
            self.send_exposures()

    def scan(self):
        """Reports a completed scan for sessions now, and makes every later scan complete immediately."""
        with self.lock:
            self.scans = self.wants_report = True
            self.send_exposures()

    def is_reported(self):
        """Returns True if the cluster has committed the current set of unverified sessions, and no other report is
        due."""
        with self.lock:
            return self.committed.version == self.version and self.in_flight is None and not self.wants_report

    def send_exposures(self):
        with self.lock:
            has_evidence = self.wants_report and self.settled == self.seen
            if (
                self.ends == "NOTHING"
                or self.in_flight is not None
                or not (has_evidence or self.committed.version != self.version)
            ):
                return
            self.wants_report = self.wants_report and not has_evidence
            self.in_flight = messages("grant").ExposureReport(
                version=self.version,
                revision=self.settled,
                sessions=self.unverified.values(),
                scan_revision=self.settled if self.scans and self.locations else 0,
            )
            self.send(exposures=self.in_flight)

    def acknowledge(self):
        """Confirms a revision as enforced only if the cluster has committed the current set of unverified sessions
        (rule E2 of docs/design/exposures.md)."""
        with self.lock:
            if self.acknowledges and self.seen > 0:
                self.settled = self.seen if self.enforces else self.settled
                enforced = self.settled if self.committed.version == self.version else self.committed.revision
                self.send(ack=self.m.Ack(received=self.seen, enforced=enforced if self.enforces else 0))
            self.send_exposures()

    def promised(self):
        return time.monotonic() < self.promised_until

    # --- Threads ------------------------------------------------------------------------------------------------------

    def ping(self):
        self.sent = {}
        sequence = 0
        while self.error is None and self.ended is None:
            if self.pings and self.registered:
                sequence += 1
                self.sent[sequence] = time.monotonic()
                self.send(ping=self.m.Ping(sequence=sequence, problem=self.problem))
                self.send_exposures()  # This retries an exposure report that failed.
            time.sleep(PING_S)
            if not self.reader.is_alive():
                return

    def read(self):
        try:
            for message in self.stream:
                self.take(message)
        except grpc.RpcError as error:
            self.error = error

    def take(self, message):
        kind = message.WhichOneof("kind")
        if kind == "registered":
            self.registered = message.registered
        elif kind == "pong":
            sent = self.sent.get(message.pong.sequence, 0)
            self.promised_until = max(self.promised_until, sent + message.pong.ttl_ms / 1000)
        elif kind == "snapshot_grant":
            self.grants[message.snapshot_grant.id] = message.snapshot_grant
        elif kind == "ended":
            self.ended = message.ended
        elif kind == "event":
            if message.event.grant.state == messages("grant").ACTIVE:
                self.grants[message.event.grant.id] = message.event.grant
            elif message.event.HasField("grant"):
                self.grants.pop(message.event.grant.id, None)
            self.saw(message.event.revision, self.needs_evidence(message.event))
        elif kind in ("progress", "snapshot_end"):
            self.saw(getattr(message, kind).revision, kind == "snapshot_end")
        elif kind == "write_result" and message.write_result.request_id == REPORT_ID:
            self.conclude_report(message.write_result.code == 0)

    def needs_evidence(self, event):
        types = messages("grant")
        return event.type == types.EVENT_EXPOSURE_OPENED or (
            event.type == types.EVENT_POINT_ENDED and event.point.instance != self.instance
        )

    def conclude_report(self, is_committed):
        with self.lock:
            report, self.in_flight = self.in_flight, None
            if is_committed and report is not None:
                self.committed = report
                self.acknowledge()
            else:
                self.wants_report = True

    def saw(self, revision, wants_report=False):
        with self.lock:
            self.seen = max(self.seen, revision)
            self.wants_report = self.wants_report or wants_report
            self.acknowledge()
