"""The oracle. It compares what the sockets have observed with a model of the grants, and performs no I/O.

The test knows only the interval in which each event has happened. The oracle therefore derives two bounds for each
request: the first time at which it may lose access, and the time by which it must have lost access. If no command waits
for an event, such as an expiry, the next completed barrier proves that the enforcement points have acted on it
(`Barriers`).

Each exception cites the page that states it. All times are from time.monotonic()."""

import bisect
import dataclasses
import math

NEVER = math.inf
# An enforcement point can act on a deadline early, by the round trip of its last lease renewal (G3). The oracle
# estimates that time from the slowest barrier within RENEWAL_AGE_S, and keeps the estimate within these limits.
CLOCK_UNCERTAINTY_S, CLOCK_UNCERTAINTY_MAX_S, RENEWAL_AGE_S = 0.5, 2, 6
# During a restart, checks and revocations wait this long, and sessions can expire this much earlier
# (docs/operations/upgrade.md#restart-an-agent).
RESTART_PAUSE_S = 3
# No barrier reaches a partitioned enforcement point, so its deadlines need the oracle's only time limit. This is the
# default of Disturbance.late_s.
PARTITION_DELAY_S = 4
TASK_USES = 12


def covers(pattern, resource):
    return resource.startswith(pattern[:-1]) if pattern.endswith("*") else pattern == resource


def record(cls):
    """Declares a mutable record that is compared by identity."""
    return dataclasses.dataclass(cls, eq=False, repr=False, kw_only=True)


def new_list():
    return dataclasses.field(default_factory=list)


@record
class Disturbance:
    """An operation on an enforcement point, or a fault."""

    name: str
    began: float
    ended: float = NEVER
    is_restart: bool = False  # The agent passes its sessions to a new process.
    is_outage: bool = False  # The enforcement point may deny access, and may fail commands.
    is_partition: bool = False
    closes_sessions: bool = False
    closes_idle_connections: bool = False
    leaves_buffered_data: bool = False  # Limit 5 of G5 applies.
    early_s: float = 0  # Sessions can expire this much earlier than usual.
    late_s: float = PARTITION_DELAY_S  # During a partition, a session must be closed this long after its deadline.


@record
class Ending:
    """An attempt to end access. `done` is the time at which it has reported success, or NEVER."""

    name: str
    began: float
    returned: float = NEVER
    done: float = NEVER
    is_drop: bool = False  # Nothing waits for a drop, and its sessions can move to another grant.
    target: "Grant" = None  # The grant that the command has named.


@record
class Lock:
    """A lock on a user or on resources, or the logout of a certificate."""

    ending: Ending
    user: str = None
    resource: str = None
    certificate: "Certificate" = None
    lifted_from: float = NEVER
    lifted_by: float = NEVER


@record
class Termination:
    """The termination of the session that represents a client's connections to a reverse proxy."""

    ending: Ending
    grant: "Grant"
    key: tuple  # As in Request.session_key.


@record
class Certificate:
    user: str
    spiffe_id: str
    pem: str = ""
    sha256: bytes = b""
    key_sha256: bytes = b""


@record
class Grant:
    id: str
    name: str
    requester: str
    subject: str
    resource: str
    actions: list
    options: frozenset = frozenset()
    presenter: str = ""  # This and the next two members are the binding.
    certificate_sha256: bytes = b""
    address: str = ""
    max_uses: int = 0
    parent: "Grant" = None
    extends: "Grant" = None
    task: "Grant" = None  # The first grant of the task.
    active_from: float = NEVER  # The cluster has activated the grant between these two times.
    active_by: float = NEVER
    deadline_from: float = NEVER
    deadline_by: float = NEVER
    exhausted_from: float = NEVER
    exhausted_by: float = NEVER
    token: str = None
    token_by: float = NEVER
    token_certificate: Certificate = None  # The certificate with which the token was set.
    endings: list = new_list()

    def lineage(self):
        """Returns this grant and the grants from which it is derived."""
        return [self, *(self.parent.lineage() if self.parent else [])]

    def predecessors(self):
        """Returns the grants that this one extends, directly or indirectly."""
        return [self.extends, *self.extends.predecessors()] if self.extends else []

    def first_of_series(self):
        return self.extends.first_of_series() if self.extends else self


@record
class Request:
    number: int
    kind: str
    connection: object  # A traffic.Connection.
    subject: str
    resource: str
    action: str
    token_of: Grant = None
    certificate: Certificate = None
    name: str = None  # The user's name beside a token, or "" for no name. None stands for the subject.
    sent: float = NEVER
    # The application observes the next four members.
    admitted: float = NEVER
    grant_id: str = None  # PAM does not pass on the grant.
    session: str = None  # The name of a program's session.
    newest_data: float = 0  # When the newest record that has reached the client or the application was created.
    denied: float = NEVER
    denial: str = None
    interrupted: float = NEVER  # When the client saw the end of the response, or its connection was closed.
    terminations: list = new_list()

    @property
    def is_stream(self):
        return self.kind != "short"

    @property
    def point(self):
        return self.connection.point

    @property
    def session_key(self):
        """A reverse proxy lists one session for each grant and each of these keys."""
        return self.point.name, f"connections from {self.connection.source[0]} to {self.resource}"


def find_overlap(disturbances, start, end, attribute):
    """Returns a disturbance with this attribute between the two times, or None."""
    overlapping = (each for each in disturbances if each.began < end and start < each.ended)
    return next((each for each in overlapping if getattr(each, attribute)), None)


class Barriers:
    """The intervals of successful revocations of unrelated grants. One thread adds them, in order."""

    def __init__(self):
        self.intervals = []

    def settled(self, time, point):
        """Returns a time by which the enforcement point has acted on everything that the cluster had done at `time`.
        Barriers skip an enforcement point that is absent or restarting."""
        for index in range(bisect.bisect(self.intervals, (time,)), len(self.intervals)):
            began, done = self.intervals[index]
            if not any(find_overlap(point.disturbances, began, done, kind) for kind in ("is_outage", "is_restart")):
                return done
        return NEVER

    def estimate_clock_uncertainty(self, time):
        first, end = (bisect.bisect(self.intervals, (each,)) for each in (time - RENEWAL_AGE_S, time))
        slowest = max((done - began for began, done in self.intervals[first:end]), default=0)
        return min(max(slowest, CLOCK_UNCERTAINTY_S), CLOCK_UNCERTAINTY_MAX_S)


class Model:
    """The history of one episode."""

    def __init__(self, barriers):
        self.barriers, self.grants, self.requests, self.locks = barriers, [], [], []
        self.terminations = []

    # --- Matching -----------------------------------------------------------------------------------------------------

    @staticmethod
    def allows(grant, request):
        """Returns whether the grant allows the request while it is active."""
        certificate = request.certificate or Certificate(user=None, spiffe_id=None)
        return (
            grant.subject == request.subject
            and covers(grant.resource, request.resource)
            and request.action in grant.actions
            and request.token_of in (None, grant)
            and (request.name in (None, "", grant.subject) or Model.allows_other_name(grant, request))
            and grant.address in ("", request.connection.source[0])
            and grant.presenter in ("", certificate.user)
            and grant.certificate_sha256 in (b"", certificate.sha256)
        )

    @staticmethod
    def allows_other_name(grant, request):
        """Only a map accepts a token beside another name than the subject's, and a session has only one presenter
        (lapse-agent(5), agent-protocol.md)."""
        presenter = request.certificate.user if request.certificate else request.name
        return request.point.is_reverse_proxy and request.name in (presenter, grant.requester)

    @staticmethod
    def applies(lock, request):
        token_of, certificate = request.token_of, request.certificate
        if lock.certificate:
            return lock.certificate in (certificate, token_of and token_of.token_certificate)
        if lock.resource:
            return covers(lock.resource, request.resource)
        others = request.name, certificate and certificate.user, token_of and token_of.requester
        return lock.user in (request.subject, *others)

    def find_grants(self, request):
        """Returns the grants under which the request was admitted, or may have been."""
        if request.grant_id:
            return [each for each in self.grants if each.id == request.grant_id]
        decided = min(request.admitted, request.interrupted, request.denied)
        return [each for each in self.grants if self.allows(each, request) and each.active_from < decided]

    def find_successors(self, grant, request):
        """Returns the grants to which a session may move when this grant expires or is dropped."""
        first, last = self.find_expiry(grant)
        last = self.barriers.settled(last, request.point)
        return [
            each
            for each in self.grants
            if each is not grant and not each.max_uses
            if (grant in each.predecessors() if request.token_of else self.allows(each, request))
            if each.active_from < last and each.deadline_by > first
        ]

    @staticmethod
    def find_readiness(successor, request):
        """Returns the time from which the successor must accept the session. If another principal can hold the
        token, the extension can need a token of its own (docs/concepts/sessions.md#extensions)."""
        token_of, certificate = request.token_of, request.certificate
        holders = {token_of.requester, request.name, certificate and certificate.user} if token_of else set()
        return successor.token_by if holders - {None, "", request.subject} else successor.active_by

    def find_expiry(self, grant):
        """Returns the interval in which the grant has expired or was dropped."""
        drops = [ending for ending in grant.endings if ending.is_drop]
        earliest = grant.deadline_from - self.barriers.estimate_clock_uncertainty(grant.deadline_from)
        return (
            min([earliest, *(each.began for each in drops)]),
            min([grant.deadline_by, *(each.done for each in drops)]),
        )

    def must_terminate(self, termination, request):
        """Returns whether the request has belonged to the terminated session throughout the command."""
        ending, grant = termination.ending, termination.grant
        return (
            request.grant_id == grant.id
            and request.admitted < ending.began
            and ending.done < self.find_expiry(grant)[0] - RESTART_PAUSE_S
            and request.session_key == termination.key
            and not request.connection.is_wide
        )

    def may_terminate(self, termination, request, time):
        """Returns whether the request may have belonged to the terminated session, possibly after a move."""
        ending, grants = termination.ending, self.find_grants(request)
        if not (ending.began < time and request.sent < self.barriers.settled(ending.returned, request.point)):
            return False
        may_have_moved = any(
            self.find_expiry(each)[0] - RESTART_PAUSE_S < time for each in (termination.grant, *grants)
        )
        return request.session_key == termination.key and (termination.grant in grants or may_have_moved)

    # --- When access must have ended ----------------------------------------------------------------------------------

    def find_limit(self, request):
        """Returns the time by which the request must have lost access, and the cause."""
        known = {}
        limits = [max(self.find_limit_under(grant, request, known) for grant in self.find_grants(request))]
        limits += [(each.done, each.name) for each in request.terminations]
        endings = (each.ending for each in self.terminations if self.must_terminate(each, request))
        limits += [(each.done, each.name) for each in endings]
        for lock in self.locks:
            # Limit 6 of G5: the cluster does not know who has presented a token at an unresponsive point.
            is_unknown = request.token_of and self.is_disturbed(
                request, lock.ending.began, lock.ending.done, "is_outage"
            )
            is_presenter = lock.user != request.subject and not lock.resource
            if (
                self.applies(lock, request)
                and request.admitted < lock.lifted_from
                and not (is_unknown and is_presenter)
            ):
                limits.append((lock.ending.done, lock.ending.name))
        return min(limits)

    def find_limit_under(self, grant, request, known):
        """Returns the limit under this grant and its successors. `known` has the limits that are being computed."""
        if grant in known:
            return known[grant]

        def settled(time):
            return self.barriers.settled(time, request.point)

        first, last = self.find_expiry(grant)
        expiry = settled(last), "drop" if last < grant.deadline_by else "deadline"
        if partition := self.is_disturbed(request, grant.deadline_by, grant.deadline_by, "is_partition"):
            expiry = min(expiry, (grant.deadline_by + partition.late_s, "deadline"))
        # After an expiry, the session may belong to a successor, unless the command has found this grant active.
        ends = [
            (settled(ending.done) if ending.is_drop else ending.done, ending.name)
            for each in grant.lineage()
            for ending in each.endings
            if each is not grant or not ending.is_drop
            if ending.done < first or ending.target is grant
        ]
        ends += [(settled(each.exhausted_by), "exhaustion") for each in grant.lineage() if each.exhausted_by < first]
        known[grant] = min([expiry, *ends])
        successors = [self.find_limit_under(each, request, known) for each in self.find_successors(grant, request)]
        known[grant] = min([max([expiry, *successors]), *ends])
        return known[grant]

    # --- When access may end ------------------------------------------------------------------------------------------

    @staticmethod
    def is_disturbed(request, start, end, attribute):
        return find_overlap(request.point.disturbances, start, end, attribute)

    def may_lack_uses(self, grant, requests):
        """Returns whether these requests may have consumed all uses of the grant or of its task. An enforcement point
        can reserve uses in advance."""

        def count_uses(grants):
            users = (each for each in requests if any(self.may_use(grant, each) for grant in grants))
            return sum(each.point.use_batch_size for each in users)

        if grant.task and count_uses([each for each in self.grants if each.task is grant.task]) >= TASK_USES:
            return True
        return 0 < grant.max_uses <= count_uses([grant])

    def may_use(self, grant, request):
        return request.grant_id in (None, grant.id) and self.allows(grant, request)

    def list_sent(self, time):
        return [each for each in self.requests if each.sent < time]

    def has_last_use(self, request, grant):
        """Returns whether the request's enforcement point must have claimed the grant's last use for this request."""
        earlier = [each for each in self.requests if each.grant_id == grant.id and each.admitted < request.sent]
        may_be_reserved = request.point.use_batch_size > 1 and any(each.point is request.point for each in earlier)
        return request.grant_id == grant.id and len(earlier) == grant.max_uses - 1 and not may_be_reserved

    def find_revocation(self, grant, request, time):
        """Returns what may have ended the request's access under this grant, other than its expiry, or None."""
        for lock in self.locks:
            is_in_force = request.sent < self.barriers.settled(lock.lifted_by, request.point)
            if lock.ending.began < time and is_in_force and self.applies(lock, request):
                return lock.ending.name
        for each in grant.lineage() + (grant.task.lineage() if grant.task else []):
            for ending in each.endings:
                if ending.began < time and (each is not grant or not ending.is_drop):
                    return ending.name
            if each is not grant and min(self.find_expiry(each)[0], each.exhausted_from) < time:
                return "end of a parent or task"
        # The session of the last use keeps its grant active (docs/concepts/sessions.md#use-limits).
        if grant.exhausted_from < time and self.may_lack_uses(grant, self.list_sent(time)):
            return None if self.has_last_use(request, grant) else "exhaustion"
        return None

    def find_cause_under(self, grant, request, time, visited):
        """Returns what may have terminated a session that began under this grant, or None."""
        if cause := self.find_revocation(grant, request, time):
            return cause
        first, last = self.find_expiry(grant)
        if self.is_disturbed(request, first - RESTART_PAUSE_S, min(time, last), "is_restart"):
            first -= RESTART_PAUSE_S
        if disturbance := self.is_disturbed(request, request.sent, time, "early_s"):
            first -= disturbance.early_s
        if time < first:
            return None
        successors = self.find_successors(grant, request)
        must_move = any(
            self.barriers.settled(self.find_readiness(each, request), request.point) < first
            and self.find_expiry(each)[0] > last
            for each in successors
            if each.extends is grant or not request.connection.is_wide  # See lapse-agent(5).
        )
        # An enforcement point that has missed a grant's end terminates its sessions, despite an extension (G11).
        if not must_move or any(self.is_disturbed(request, first, time, kind) for kind in ("is_outage", "is_restart")):
            return "drop" if last < grant.deadline_by else "deadline"
        visited.add(grant)
        causes = (self.find_cause_under(each, request, time, visited) for each in successors if each not in visited)
        return next(filter(None, causes), None)

    def find_cause(self, request):
        """Returns what may have interrupted a stream, or None. A connection closes when any of its requests loses
        access (G11), and a late check can bind it to a request of an earlier connection from the same port."""
        time, connection = request.interrupted, request.connection
        if any(each.began < time for each in request.terminations):
            return "sessions terminate"
        for each in request, *connection.requests:
            if each.denied == NEVER and any(self.may_terminate(other, each, time) for other in self.terminations):
                return "sessions terminate"
            for grant in self.find_grants(each) if each.sent < time and each.denied == NEVER else []:
                if cause := self.find_cause_under(grant, each, time, set()):
                    return cause
        if disturbance := self.is_disturbed(request, request.sent, time, "closes_sessions"):
            return disturbance.name
        # A new lock on any resource of the grant closes a connection with more than 1,024 requests (lapse-agent(5)).
        for lock in self.locks if connection.is_wide else []:
            if lock.resource and lock.ending.began < time and connection.requests[0].sent < lock.ending.returned:
                return lock.ending.name
        return None

    def may_end_between(self, grant, request, start, end):
        """Returns whether the request's enforcement point may have learned of the grant's end between the two times."""
        intervals = []
        for each in grant.lineage():
            intervals += [self.find_expiry(each), (each.exhausted_from, each.exhausted_by)]
            intervals += [(ending.began, ending.returned) for ending in each.endings]
        return any(first < end and start < self.barriers.settled(last, request.point) for first, last in intervals)

    def must_admit(self, request, time):
        """Returns whether a grant has allowed the request from its sending until this time."""
        is_paused = any(
            each.is_restart and each.began + RESTART_PAUSE_S <= time and request.sent < each.ended
            for each in request.point.disturbances
        )
        if is_paused or self.is_disturbed(request, request.sent, time, "is_outage"):
            return False
        # If the check's grant ends before the session has started, only a grant without a use limit can replace it.
        grants = self.find_grants(request)
        if any(self.may_end_between(grant, request, request.sent, time) for grant in grants):
            grants = [each for each in grants if not each.max_uses]
        return any(
            self.barriers.settled(grant.token_by if request.token_of else 0, request.point) < request.sent
            and self.barriers.settled(grant.active_by, request.point) < request.sent
            and time < self.find_expiry(grant)[0]
            and not self.find_revocation(grant, request, time)
            and not self.may_lack_uses(grant, [each for each in self.list_sent(time) if each is not request])
            for grant in grants
        )

    def is_terminated_before_response(self, request):
        """Returns whether the denial may report the termination of the request's own session (agent-protocol.md)."""
        return request.denial == "NO_CONNECTION" and any(
            self.may_end_between(grant, request, request.sent, request.denied)
            and self.find_cause_under(grant, request, request.denied, set())
            for grant in self.find_grants(request)
        )

    # --- The verdict --------------------------------------------------------------------------------------------------

    def check_unadmitted(self, request):
        point, time = request.point.name, request.interrupted
        if request.denied < NEVER:
            # HAProxy itself rejects an incomplete request after the client has half-closed the connection.
            if request.denial == "status 400" and request.kind == "upload" and request.connection.left_at <= time:
                return None
            is_wrong = self.must_admit(request, request.denied) and not self.is_terminated_before_response(request)
            return f"G11: {point} has denied a valid request with {request.denial}" if is_wrong else None
        # A proxy may close a connection after any response, so only the first request of a connection counts.
        if request.connection.requests[0] is not request or time >= request.connection.left_at:
            return None
        if self.is_disturbed(request, request.sent, time, "closes_idle_connections") or self.find_cause(request):
            return None
        return f"G11: {point} has dropped a valid request" if self.must_admit(request, time) else None

    def is_certainly_active(self, grant, ending, ignored=None):
        """Returns whether nothing but this command, or the command `ignored`, can have ended the grant before this
        command returned."""
        related = grant.lineage() + (grant.task.lineage() if grant.task else [])
        return grant.active_by < ending.began and all(
            not each.max_uses
            and ending.returned < self.find_expiry(each)[0]
            and all(other is ending or other is ignored for other in each.endings)
            for each in related
        )

    def check_request(self, request):
        """Returns the violation that the request shows, or None."""
        point, grants = request.point.name, self.find_grants(request)
        if request.admitted == NEVER:
            return self.check_unadmitted(request)
        if not any(self.allows(each, request) and each.active_from < request.admitted for each in grants):
            return f"{point} has admitted a request that no grant allows"
        limit, cause = self.find_limit(request)
        guarantee = "G3" if cause == "deadline" else "G5"
        if max(request.sent, request.newest_data) > limit:
            return f"{guarantee}: {point} has passed on new data after: {cause}"
        if request.is_stream and request.connection.open_at > limit:
            if not self.is_disturbed(request, request.sent, limit, "leaves_buffered_data"):
                return f"{guarantee}: a stream at {point} is open after: {cause}"
        if request.is_stream and request.interrupted < request.connection.left_at and not self.find_cause(request):
            return f"G11: {point} has closed a stream without a cause"
        return None

    def find_violations(self):
        """Returns a sentence for each violation."""
        found = [f"{text} (r{each.number})" for each in self.requests if (text := self.check_request(each))]
        for grant in self.grants:
            admitted = [each for each in self.requests if each.admitted < NEVER and self.find_grants(each) == [grant]]
            if 0 < grant.max_uses < len(admitted):
                found.append(f"{grant.name} has {grant.max_uses} uses, but has admitted {len(admitted)} requests")
            in_task = [each.id for each in self.grants if each.task is grant]
            if sum(each.grant_id in in_task for each in self.requests) > TASK_USES:
                found.append(f"the task {grant.name} has admitted more than {TASK_USES} requests")
        return found
