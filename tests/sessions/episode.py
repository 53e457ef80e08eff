"""An episode: random steps of two users and an operator, under a policy and on resources of their own. Each episode is
thus a bystander of all others."""

import concurrent.futures
import contextlib
import functools
import hashlib
import json
import random
import re
import secrets
import threading
import time
import urllib.parse

import grpc

from tests.sessions import api_calls, generators
from tests.sessions.model import NEVER, TASK_USES, Ending, Grant, Lock, Model, Request, Termination
from tests.sessions.traffic import Http1Connection, Http2Connection
from tests.sessions.users import User
from tests.support.harness import eventually, message, messages

LONG_MS = 300_000
DURATION_S = 20  # An episode starts no further step after this time.
POLL_INTERVAL_S = 0.05
BYSTANDER_EVERY = 10  # In every tenth episode, grants only expire.
TRACKED_REQUESTS = 1024  # LIMIT_AGENT_EXACT_BINDINGS_PER_CONNECTION
# The weight of each step. Episode.step_NAME implements it.
USER_STEPS = {
    "request_grant": 12,
    "decide": 2,
    "extend": 5,
    "replace_grant": 4,
    "extend_token": 2,
    "send": 28,
    "burst": 6,
    "visit": 6,
    "spend_uses": 3,
    "crawl": 0.3,
    "reuse_port": 6,
    "wait_for_deadline": 3,
    "leave": 9,
    "pause": 12,
}
ENDING_STEPS = {
    "drop": 3,
    "revoke": 4,
    "revoke_by_filter": 1.5,
    "lock": 3,
    "lend_token": 2,
    "lock_second_resource": 2,
    "terminate": 2,
    "terminate_connections": 3,
    "log_out": 2,
    "partition_across_deadline": 1.2,
    "partition_across_lock": 1.2,
}
LAST_STEPS = "offboard", "remove_role", "narrow_policy", "lock", "revoke_by_filter", "revoke"
CHANGES = "cluster roles set", "policy apply", "lifecycle confirm"
USER_LOCKS = "lock subject", "logout", "offboard"
LOCK_DURATION_S = 2

EXPOSURE_OF_RESTART = "the point stopped without verifying"
NOTHING_MATCHED, PARTIAL, REJECTED, NOT_FOUND, TIMED_OUT, FAILED = 6, 9, 10, 3, 4, 5


class Episode:
    """`number` and the site's seed determine the choices. `name` is unique in the run."""

    def __init__(self, site, number, name):
        self.site, self.cluster, self.number, self.name = site, site.cluster, number, f"e{name}"
        self.random, self.began = random.Random(f"{site.seed}/{number}"), time.monotonic()
        self.model, self.connections, self.notes, self.failures = Model(site.barriers), [], [], []
        self.grants, self.pending = self.model.grants, []
        self.counted, self.observed_at = [], self.began  # The live counted grants, and when they were last read.
        self.parent = None  # The parent of the grant that is being requested.
        self.root, self.network = f"web/{self.name}", f"127.{1 + name // 250 % 250}.{name % 250}"
        self.is_bystander = number % BYSTANDER_EVERY == 0
        self.has_task = self.chance(0.12)
        # Each episode omits some options and prefers others, which reaches more combinations than one distribution.
        self.probabilities = {
            option: 0 if self.is_bystander else self.random.choice([0, usual, usual, 0.8])
            for option, (usual, _) in generators.OPTIONS.items()
        }
        # A grant for another user stays pending until that user has logged in.
        logins = {"a": self.chance(0.3), "b": self.probabilities["for_other"] > 0 and self.chance(0.8)}
        self.users = {self.name + each: User(site, self.name + each, logs_in) for each, logs_in in logins.items()}
        self.cluster.lapse("operator", "policy", "apply", self.write_policy("*"), "--until", "committed")

    def chance(self, probability):
        return self.random.random() < probability

    def note(self, text, at=None):
        self.notes.append((at or time.monotonic(), text))

    def other_user(self, name):
        return next(each for each in self.users if each != name)

    def write_policy(self, leaf):
        rule = {"requesters": [f"user:{name}" for name in self.users], "subjects": ["user:*"]}
        rule["resources"] = [f"{self.root}/{leaf}"]
        if self.has_task:
            rule["budget"] = {"time": "5m", "uses": TASK_USES, "helpers": 2}
        else:
            rule["delegation"] = {"depth": 2, "to": ["user:*"]}
        rules = [
            rule | {"name": "manual", "ticket": {"required": True}},
            rule | {"name": "automatic", "approval": {"automatic": True}},
            rule | {"name": "emergency", "break_glass": True, "approval": {"automatic": True}},
        ]
        path = self.cluster.dir / f"{self.name}.yaml"
        path.write_text(json.dumps({"policy": self.name, "on_change": "end", "rules": rules}))
        return path

    # --- The options of a request -------------------------------------------------------------------------------------

    def add_short(self, request):
        request.duration_ms = self.random.randint(1000, 4000)

    def add_counted(self, request):
        request.max_uses = self.random.choice([1, 2, 2, 3, 5, 60])

    def add_pattern(self, request):
        request.resource = f"{self.root}/*"

    def add_actions(self, request):
        request.actions[:] = self.random.choice([["write"], ["read", "write"], ["read", "write"]])

    def add_for_other(self, request):
        request.subject = f"user:{self.other_user(request.subject.removeprefix('user:'))}"

    def add_network(self, request):
        request.binding.networks.append(f"{self.network}.2/32")

    def add_certificate(self, request):
        request.binding.certificate_sha256 = self.users[request.subject.removeprefix("user:")].certificate.sha256

    def add_spiffe_id(self, request):
        request.binding.spiffe_id = self.users[request.subject.removeprefix("user:")].certificate.spiffe_id

    def add_manual(self, request):
        request.ticket, request.pending_until_ms = "OPS-4711", self.site.now_ms() + self.random.choice([2000, LONG_MS])

    def add_break_glass(self, request):
        request.break_glass = True

    def add_described(self, request):
        request.labels.add(key="episode", value=self.name)
        request.task, request.policy = "repair order 4711", self.name
        request.task_id = next((each.task.id for each in self.list_live_grants() if each.task), "")

    def add_scheduled(self, request):
        request.not_before_ms, request.break_glass = self.site.now_ms() + 700, False

    def add_derived(self, request):
        parent = self.parent
        request.parent, request.actions[:], request.break_glass = parent.id, parent.actions, False
        request.resource = request.resource if parent.resource.endswith("*") else parent.resource
        if parent.address:
            request.binding.networks[:] = [f"{parent.address}/32"]
        request.binding.certificate_sha256 = parent.certificate_sha256 or request.binding.certificate_sha256
        request.duration_ms = int(
            max(1, min(request.duration_ms, (parent.deadline_from - time.monotonic() - 1) * 1000))
        )

    def add_deadline(self, request):
        request.deadline_ms = max(request.not_before_ms, self.site.now_ms()) + request.duration_ms
        request.duration_ms = 0

    def add_token(self, request):
        """The token is set when the grant is active."""

    # --- Grants -------------------------------------------------------------------------------------------------------

    def list_live_grants(self):
        now = time.monotonic()
        return self.select(
            lambda each: now < each.deadline_by < NEVER and each.exhausted_by == NEVER and not each.endings
        )

    def pick_grant(self):
        """Usually returns a grant that has not ended."""
        live = self.list_live_grants()
        return self.random.choice(live if live and self.chance(0.9) else self.grants)

    def find_grant(self, grant_id):
        return next((each for each in self.grants if each.id == grant_id), None)

    def select(self, predicate):
        return [each for each in self.grants if predicate(each)]

    def series_of(self, grant):
        return self.select(lambda each: each.first_of_series() is grant.first_of_series())

    def call(self, user, method, request):
        """Calls the service Grants. Returns the response, or None after a rejection."""
        try:
            return self.site.call(user, method, request)
        except grpc.RpcError as error:
            self.note(f"{method} by {user} is rejected: {error.details()}")
            return None

    def obtain(self, requester, request, options):
        """Requests a grant, and returns it or None."""
        request.justification, began = "order 4711 hangs", time.monotonic()
        response = self.call(self.users[requester].credentials, "Request", request)
        if response is None:
            return None
        got = response.grant
        grant = Grant(
            id=got.id,
            name=f"g{len(self.grants)}",
            requester=requester,
            subject=got.subject.removeprefix("user:"),
            resource=got.resource,
            actions=list(got.actions),
            options=frozenset(options | ({"task"} if got.task_id else set())),
            presenter=got.binding.spiffe_id.removeprefix("user:"),
            certificate_sha256=got.binding.certificate_sha256,
            address="".join(got.binding.networks).removesuffix("/32"),
            max_uses=got.max_uses,
            parent=self.find_grant(got.parent),
            extends=self.find_grant(got.extends),
        )
        self.grants.append(grant)
        grant.task = self.find_grant(got.task_id)
        self.site.cover("fields", *generators.list_set_fields(request))
        links = [f"{name}={value.name}" for name in ("parent", "extends", "task") if (value := getattr(grant, name))]
        self.note(
            f"{grant.name} = {grant.id} by {requester} for {grant.subject}: {grant.resource} {grant.actions}, "
            f"uses={grant.max_uses} {' '.join(links + sorted(options))}"
        )
        self.update(grant, response, began)
        if grant in self.pending and self.chance(0.7):
            self.step_decide(grant)
        time.sleep(self.random.choice([0, 0.05, 0.05]))
        return grant

    def update(self, grant, response, began):
        """Records the state of a grant after its request or approval, and sets its token."""
        got, returned = response.grant, time.monotonic()
        if got.state == messages("grant").PENDING:
            self.pending.append(grant)
            return
        start_ms = (
            max(got.not_before_ms, response.time_ms) if got.state != messages("grant").ACTIVE else response.time_ms
        )
        deadline_ms = got.deadline_ms or start_ms + got.duration_ms
        grant.active_from, grant.active_by = (at + (start_ms - response.time_ms) / 1000 for at in (began, returned))
        grant.deadline_from, grant.deadline_by = (
            at + (deadline_ms - response.time_ms) / 1000 for at in (began, returned)
        )
        self.note(f"{grant.name} is active from {self.format(grant.active_by)} to {self.format(grant.deadline_by)}")
        if grant.max_uses:
            self.counted.append(grant)
        if "token" in grant.options:
            token, user = f"lps_{secrets.token_urlsafe(32)}", self.users[grant.requester]
            fields = {"grant_id": grant.id, "token_sha256": hashlib.sha256(token.encode()).digest()}
            if self.call(user.credentials, "SetToken", message("Grants", "SetToken")(**fields)):
                grant.token, grant.token_by, grant.token_certificate = token, time.monotonic(), user.certificate

    def observe_exhaustions(self):
        began, states = time.monotonic(), messages("grant")
        for grant in self.counted.copy():
            state = self.site.call("operator", "Get", message("Grants", "Get")(grant_id=grant.id)).grant.state
            if state == states.EXHAUSTED:
                grant.exhausted_from, grant.exhausted_by = self.observed_at, time.monotonic()
                self.note(f"{grant.name} is exhausted")
            if state not in (states.APPROVED, states.ACTIVE):
                self.counted.remove(grant)
        self.observed_at = began

    def step_request_grant(self, add=frozenset(), omit=frozenset()):
        options = {option for option, probability in self.probabilities.items() if self.chance(probability)}
        options = (options - omit - (set() if self.grants else {"derived"})) | add
        self.parent = self.pick_grant() if "derived" in options else None
        requester = self.parent.subject if self.parent else next(iter(self.users))
        request = message("Grants", "Request")(
            subject=f"user:{requester}",
            resource=f"{self.root}/{self.random.choice('aab')}",
            actions=["read"],
            duration_ms=LONG_MS - 60_000,
        )
        for option in filter(options.__contains__, generators.OPTIONS):
            getattr(self, f"add_{option}")(request)
        return self.obtain(requester, request, options)

    def obtain_plain(self, user, resource, action="read"):
        """Requests a long grant without options, and returns it or None."""
        fields = {"subject": f"user:{user}", "resource": resource, "actions": [action]}
        return self.obtain(user, message("Grants", "Request")(duration_ms=LONG_MS - 60_000, **fields), set())

    def step_decide(self, grant=None):
        """Approves, denies or cancels a request."""
        if not self.pending:
            return
        grant, method = grant or self.random.choice(self.pending), self.random.choice(
            ["Approve"] * 6 + ["Deny", "Cancel"]
        )
        self.pending.remove(grant)
        user, began = self.users[grant.requester].credentials if method == "Cancel" else "oncall", time.monotonic()
        if response := self.call(user, method, message("Grants", method)(grant_id=grant.id)):
            self.site.cover("decisions", method)
            self.update(grant, response, began) if method == "Approve" else self.note(f"{method} {grant.name}")

    def step_extend(self, grant=None):
        grant = grant or self.pick_grant()
        duration_ms = self.random.choice([2000, 3000, LONG_MS])
        request = message("Grants", "Request")(extends=grant.id, duration_ms=duration_ms)
        omitted = {"scheduled", "deadline", *(["token"] if self.chance(0.5) else [])}
        self.obtain(grant.requester, request, grant.options - omitted | {"extension"})

    def step_extend_token(self):
        """Opens streams with the token of a grant that ends soon, and extends that grant."""
        grant = self.step_request_grant({"short", "token"}, {"scheduled", "derived", "counted"})
        if grant is None or grant.token is None:
            return
        points = [each for each in self.site.points if each.passes_tokens]
        streams = [self.step_send(grant, self.connect(grant, points), "download") for _ in range(3)]
        self.step_extend(grant)
        self.step_wait_for_deadline()
        self.cover_streams("the extension of a token's grant", [each for each in streams if each.token_of])

    def step_replace_grant(self):
        """Opens streams under a grant that ends soon, and obtains a grant to which they can move."""
        if grant := self.step_request_grant({"short"}, {"scheduled"}):
            self.step_burst(grant)
            self.step_extend(grant) if self.chance(0.5) else self.step_request_grant({"pattern"}, {"counted"})
            self.step_drop(grant) if self.chance(0.25) and not self.is_bystander else self.step_wait_for_deadline()

    def step_drop(self, grant=None):
        grant = grant or self.pick_grant()
        ending = Ending(name="drop", began=time.monotonic(), is_drop=True)
        for each in self.series_of(grant):
            each.endings.append(ending)
        request = message("Grants", "Complete")(grant_id=grant.id, reason="done")
        response = self.call(self.users[grant.subject].credentials, "Complete", request)
        ending.returned = time.monotonic()
        if response:
            ending.done = ending.returned
            self.note(f"{grant.name} is dropped")

    # --- Requests -----------------------------------------------------------------------------------------------------

    def connect(self, grant, points=None):
        """Connects to a random enforcement point, usually so that the grant's binding can be satisfied."""
        points, is_careful = points or self.site.points, self.chance(0.9)
        if is_careful and (grant.presenter or grant.certificate_sha256):
            points = [each for each in points if each.passes_certificates] or points
        point, host = self.random.choice(points), 2 if is_careful and grant.address else self.random.choice([1, 2])
        protocol = Http2Connection if point.is_reverse_proxy and self.chance(0.4) else Http1Connection
        return self.open(protocol, point, (f"{self.network}.{host}", 0))

    def open(self, protocol, point, source):
        self.connections.append(protocol(point, source))
        return self.connections[-1]

    def step_send(self, grant=None, connection=None, kind=None, is_late=False, name=None):
        """Sends a request that the grant usually allows, and returns it. A `name` is sent beside the grant's token."""
        grant, choose = grant or self.pick_grant(), self.random.choice
        if connection is None:
            usable = [each for each in self.connections if each.is_usable()]
            connection = choose(usable) if usable and self.chance(0.4) else self.connect(grant)
        point, action = connection.point, choose(grant.actions if self.chance(0.95) else ["read", "write"])
        if kind == "upload":  # nginx would read the endless body of a GET request before it sends a denial.
            action = "write"
        kinds = ["short", "short", "download", "download", "download", "unread"] + ["upload"] * 4 * (action == "write")
        has_token = grant.token and point.passes_tokens and (name or self.chance(0.6))
        if has_token and not name:
            name = choose(["", "", grant.subject, grant.subject, self.other_user(grant.subject)])
        is_bound = grant.presenter or grant.certificate_sha256
        presenter = None
        if point.passes_certificates and self.chance(0.9 if is_bound else 0.35):
            presenter = self.other_user(grant.subject) if has_token and self.chance(0.3) else grant.subject
        request = Request(
            number=next(self.site.numbers),
            kind=kind or choose(kinds),
            connection=connection,
            subject=grant.subject,
            resource=grant.resource.replace("*", choose("aab")),
            action=action,
            token_of=grant if has_token else None,
            name=name if has_token else None,
            certificate=presenter and choose(self.users[presenter].certificates[-2:]),
        )
        self.send(request, point.has_late_checks and (is_late or self.chance(0.1)))
        return request

    def send(self, request, is_late):
        headers = {"x-number": str(request.number), "x-user": request.subject}
        details = [f"from {request.connection.source} to {request.point.name}", request.connection.protocol]
        if is_late:
            headers["x-check"] = "_late"
            details.append("late check")
        if request.token_of:
            headers["authorization"] = request.token_of.token
            details.append(f"token of {request.token_of.name}")
        if request.name is not None:
            headers["x-user"] = request.name
            details.append(f"name {request.name!r}")
        if certificate := request.certificate:
            headers["x-certificate"] = urllib.parse.quote(certificate.pem)
            headers |= {"x-spiffe-id": certificate.spiffe_id, "x-key-sha256": certificate.key_sha256.hex()}
            details.append(f"certificate {certificate.sha256[:2].hex()} of {certificate.user}")
        self.site.application.requests[request.number] = request
        self.model.requests.append(request)
        request.connection.send(request, list(headers.items()))
        self.note(
            f"r{request.number}: {request.kind} {request.action} {request.resource} by {request.subject}, "
            + ", ".join(details)
        )

    def wait_briefly(self, request):
        """Waits for the end of a short request, but not for an enforcement point that is unavailable."""
        until = time.monotonic() + 1
        while request.interrupted == NEVER and time.monotonic() < until:
            time.sleep(0.005)
            request.connection.poll()

    def wait_for_decision(self, request):
        """Waits until the request is admitted or rejected, but not for an enforcement point that is unavailable."""
        until = time.monotonic() + 1
        while self.is_waiting(request) and time.monotonic() < until:
            time.sleep(0.005)

    def open_streams(self, grant, point, n):
        """Sends requests for streams, each on its own connection to this enforcement point, and returns them."""
        streams = []
        for _ in range(n):
            kind = self.random.choice(["download", "unread", "upload" if grant.actions == ["write"] else "download"])
            streams.append(self.step_send(grant, self.connect(grant, [point]), kind))
            self.wait_for_decision(streams[-1])
        return streams

    def send_copy(self, request, connection, resource, kind):
        """Sends a request with the same action and credentials as `request`, and returns it."""
        same = {name: getattr(request, name) for name in ("subject", "action", "token_of", "certificate", "name")}
        copy = Request(number=next(self.site.numbers), kind=kind, connection=connection, resource=resource, **same)
        self.send(copy, is_late=False)
        self.wait_for_decision(copy)
        return copy

    def step_burst(self, grant=None, pause_s=0):
        """Uses one grant at several enforcement points at once."""
        grant = grant or self.pick_grant()
        for _ in range(self.random.randint(2, 6)):
            self.step_send(grant, self.connect(grant))
            time.sleep(self.random.uniform(0, pause_s))

    def step_visit(self, grant=None):
        """Completes short requests, each on its own connection."""
        grant = grant or self.pick_grant()
        for _ in range(self.random.randint(1, 3)):
            request = self.step_send(grant, self.connect(grant), "short")
            self.wait_briefly(request)
            request.connection.leave()

    def step_spend_uses(self):
        """Opens streams under a counted grant, and spends its other uses on short requests."""
        if grant := self.step_request_grant({"counted"}, {"scheduled"}):
            for _ in range(self.random.randint(1, 2)):
                self.step_send(grant, self.connect(grant))
            self.step_visit(grant)
            self.step_visit(grant)

    def step_crawl(self):
        """Requests more resources on one connection than the agent tracks individually."""
        grant = self.step_request_grant({"pattern"}, set(generators.OPTIONS))
        if grant is None or self.select(lambda each: each.max_uses and each.resource.endswith("*")):
            return
        connection = self.open(Http2Connection, self.site.points[0], (f"{self.network}.2", 0))
        connection.is_wide = True
        fields = {"number": 0, "kind": "short", "connection": connection, "subject": grant.subject, "action": "read"}
        for page in range(TRACKED_REQUESTS + 25):
            request = Request(resource=f"{self.root}/pages/{page}", **fields)
            connection.send(request, [("x-user", grant.subject)])
            if page % 25 == 0:
                self.wait_briefly(request)
                del connection.requests[1:]  # The model treats all pages alike.
                if not connection.is_usable() or request.interrupted == NEVER:
                    return
        self.note(f"{grant.subject} has requested {page + 1} pages from {connection.source}")
        for kind in "short", "short", "download":
            self.step_send(connection=connection, kind=kind)

    def step_reuse_port(self):
        """Resets a connection whose check is in progress, and opens another one from the same port. The agent can
        attribute that check to the second connection."""
        grant, other = self.pick_grant(), self.chance(0.6) and self.step_request_grant()
        first = self.connect(grant, [each for each in self.site.points if each.has_late_checks])
        self.step_send(grant, first, "short", is_late=True)
        time.sleep(self.random.uniform(0.002, 0.03))
        first.leave()
        second = self.open(type(first), first.point, first.source)
        second.requests += first.requests
        request = self.step_send(other, second, "download")
        if self.chance(0.3) and not self.is_bystander:
            self.step_pause()
            self.step_revoke(self.find_grant(request.grant_id))

    def step_wait_for_deadline(self):
        """Sends requests around the next deadline."""
        now = time.monotonic()
        if due := self.select(lambda each: now < each.deadline_by < now + 3):
            grant = min(due, key=lambda each: each.deadline_by)
            time.sleep(max(0, grant.deadline_by - 0.05 - now))
            self.step_burst(grant, 0.03)

    def step_leave(self):
        if remaining := [each for each in self.connections if each.left_at == NEVER and not each.is_closed]:
            connection, resets = self.random.choice(remaining), self.chance(0.7)
            connection.leave(resets)
            self.note(f"the client {'resets' if resets else 'half-closes'} {connection.source}")

    def step_pause(self):
        time.sleep(self.random.choice([0.1, 0.3, 0.7, 1.2]))

    # --- Commands -----------------------------------------------------------------------------------------------------

    def run(self, name, *arguments, ends=(), target=None, codes=()):
        """Runs the operator's command `name`, sometimes beside a burst of requests, and returns its Ending and its
        output. It revokes the grants `ends`. Healthy agents allow only the exit codes 0 and `codes`."""
        ending = Ending(name=name, began=time.monotonic(), target=target)
        api_call = api_calls.translate(name, arguments) if self.chance(0.3) else None
        # A change through the API reports only on the grants that it revokes itself, and names only one barrier.
        is_api_change = api_call and name == "cluster roles set"
        unreported, ended = Ending(name=name, began=ending.began), self.select(self.may_have_ended)
        for grant in ends:
            grant.endings.append(unreported if is_api_change and grant in ended else ending)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            command = pool.submit(self.run_and_observe, *name.split(), *arguments, api_call=api_call)
            if self.chance(0.3):
                self.step_burst(pause_s=0.02)
        done, returned = command.result()
        ending.returned = unreported.returned = returned
        code, output = done.returncode, done.stdout + done.stderr
        self.note_command(ending, (*arguments, "(through the API)") if api_call else arguments, code, output)
        if code == 0:
            ending.done = returned
        elif code in codes or self.is_documented_rejection(output, code, ending):
            active = [
                each.name for each in ([target] if target else ends) if self.model.is_certainly_active(each, ending)
            ]
            if active and "lifecycle" not in output:
                self.failures.append(f"lapse {name} has exited with {code}, although it applies to {active}")
        elif not self.is_excused(ending, code, output) and not (api_call and self.has_met_restart(ending, output)):
            self.failures.append(f"lapse {name} has exited with {code}, although all agents were healthy")
        # No barrier covers the grants of a hold.
        elif "awaits confirmation" not in output and not is_api_change and self.chance(0.6):
            self.wait_for_barriers(ending, re.findall(r"lapse barrier (\d+)", output))
        return ending, output

    def note_command(self, ending, arguments, code, output):
        self.site.cover("exit codes", f"{ending.name}={code}")
        command = " ".join(map(str, ("lapse", ending.name, *arguments)))
        text = f"{command}, from {self.format(ending.began)}, exits with {code}"
        self.note(text + (f": {output.strip()[-1500:]}" if code else ""), ending.returned)

    def is_excused(self, ending, code, output):
        """Returns whether a disturbance explains the command's failure. Another episode's private point explains only
        two failures (docs/design/exposures.md). A change also checks unrelated revocations, and an UNCONFIRMED exposure
        matches every user who may have presented a bearer token."""
        interval = ending.began, ending.returned
        is_broad = ending.name in CHANGES or (ending.name in USER_LOCKS and code == FAILED)
        return self.site.excuses_command(*interval) or (is_broad and self.site.names_private_point(output, *interval))

    @staticmethod
    def may_have_ended(grant):
        related = grant.lineage() + (grant.task.lineage() if grant.task else [])
        return any(each.endings or each.max_uses for each in related)

    def has_met_restart(self, ending, output):
        """Unlike a command, a call of the API does not wait for the exposure of a restarting agent to be resolved."""
        return EXPOSURE_OF_RESTART in output and self.site.is_disturbed(ending.began, ending.returned, "is_restart")

    def is_documented_rejection(self, output, code, ending):
        """Returns whether a command has correctly failed without waiting. The revocation of an ended grant reports a
        session that is still listed. That command and "sessions terminate" also report a restarting agent at once."""
        is_ended = "cannot REVOKE" in output
        if is_ended and code in (REJECTED, PARTIAL, TIMED_OUT):
            return True
        never_waits = is_ended or ending.name == "sessions terminate"
        return never_waits and self.site.is_disturbed(ending.began, ending.returned, "is_restart")

    def run_and_observe(self, *arguments, api_call=None):
        """Checks the sockets immediately after the command, because G5 allows no delay."""
        done = (
            api_calls.send(self.site, *api_call) if api_call else self.cluster.lapse("operator", *arguments, code=None)
        )
        returned = time.monotonic()
        self.poll()
        return done, returned

    def wait_for_barriers(self, ending, barriers):
        """A failed barrier becomes ENFORCED when its exposures are resolved, which must then be true. A change of roles
        or of a policy can have several barriers."""
        if not barriers:
            return
        for barrier in barriers:
            eventually(
                f"barrier {barrier} is enforced",
                lambda: not self.run_and_observe("barrier", barrier)[0].returncode,
                0.2,
            )
            self.note(f"lapse barrier {barrier} exits with 0")
        ending.done = time.monotonic()
        self.poll()

    def step_revoke(self, grant=None):
        """Usually revokes the grant of an open stream."""
        streams = [each for each in self.model.requests if each.grant_id and each.interrupted == NEVER]
        if grant is None:
            grant = (
                self.find_grant(self.random.choice(streams).grant_id)
                if streams and self.chance(0.7)
                else self.pick_grant()
            )
        ends = self.series_of(grant) + self.select(lambda each: each.task is grant)
        self.run("revoke", grant.id, "--reason", "incident", ends=ends, target=grant)

    def step_revoke_by_filter(self):
        grant = self.pick_grant()
        filters = {
            ("--resource", f"{self.root}/*"): lambda each: True,
            ("--subject", f"user:{grant.subject}"): lambda each: each.subject == grant.subject,
            ("--person", f"user:{grant.requester}"): lambda each: grant.requester in (each.subject, each.requester),
            ("--label", f"episode={self.name}"): lambda each: "described" in each.first_of_series().options,
        }
        flag, predicate = self.random.choice(list(filters.items()))
        self.run("revoke", *flag, "--reason", "incident", ends=self.select(predicate), codes=[NOTHING_MATCHED])

    @contextlib.contextmanager
    def locking(self, run, user=None, resource=None):
        """Locks a user or resources with the function `run`, yields the lock and the command's output, and lifts the
        lock again. One lock in five expires instead."""
        kind, name = ("subject", f"user:{user}") if user else ("resource", resource)
        duration = ["--duration", f"{LOCK_DURATION_S}s"] if self.chance(0.2) else []
        ending, output = run(f"lock {kind}", name, "--yes", "--reason", "incident", *duration)
        self.model.locks.append(lock := Lock(ending=ending, user=user, resource=resource))
        lock.lifted_from, lock.lifted_by = ending.began + LOCK_DURATION_S, time.monotonic() + LOCK_DURATION_S
        yield lock, output
        if not duration:
            lock.lifted_from = NEVER
            for each in self.model.locks:  # The new lock has replaced any earlier one with a duration.
                if (each.user, each.resource) == (lock.user, lock.resource):
                    each.lifted_from = min(each.lifted_from, time.monotonic())
            lock.lifted_by = self.run("unlock", f"{kind}:{name}")[0].done

    def step_lock(self):
        user, resource = self.random.choice(list(self.users)), f"{self.root}/{self.random.choice('ab*')}"
        with self.locking(self.run, **self.random.choice([{"user": user}] * 2 + [{"resource": resource}])):
            if self.chance(0.5):
                self.step_send()
                self.step_pause()

    def step_lock_second_resource(self):
        """Uses two resources on one connection, under one grant or two, and locks the second resource. A bystander's
        connection has the same credentials, but uses only the first resource."""
        omit = {"scheduled", "manual", "short", "derived", "for_other", "counted", "pattern"}
        grant = self.step_request_grant({"pattern"} if self.chance(0.7) else set(), omit)
        if grant is None:
            return
        connection = self.connect(grant, [each for each in self.site.points if each.is_reverse_proxy])
        is_multiplexed = isinstance(connection, Http2Connection)
        first = self.step_send(grant, connection, "download" if is_multiplexed and self.chance(0.5) else "short")
        self.wait_for_decision(first) if first.is_stream else self.wait_briefly(first)
        resource = f"{self.root}/{'b' if first.resource.endswith('a') else 'a'}"
        if not grant.resource.endswith("*"):
            self.obtain_plain(grant.subject, resource, first.action)
        if not connection.is_usable():
            return
        second = self.send_copy(first, connection, resource, self.random.choice(["download", "unread"]))
        bystander = self.open(type(connection), connection.point, (connection.source[0], 0))
        self.send_copy(first, bystander, first.resource, "download")
        with self.locking(self.run, resource=resource):
            self.cover_streams("a lock on a second resource", [second] if first.admitted < NEVER else [])

    def step_lend_token(self):
        """Opens streams with a token beside the name of each user, and locks the user who is not its subject."""
        omit = {"scheduled", "manual", "short", "derived", "counted", "certificate", "spiffe_id"}
        grant = self.step_request_grant({"token"}, omit)
        if grant is None or grant.token is None:
            return
        points = [each for each in self.site.points if each.passes_tokens and each.is_reverse_proxy]
        self.step_pause()
        streams = {
            name: self.step_send(grant, self.connect(grant, points), "download", name=name) for name in self.users
        }
        for stream in streams.values():
            self.wait_for_decision(stream)
        borrower = self.other_user(grant.subject)
        with self.locking(self.run, user=borrower):
            self.cover_streams("a lock on the name beside a token", [streams[borrower]])
            self.step_send(grant, self.connect(grant, points), name=borrower)

    def list_sessions(self):
        request, sessions = message("Enforcement", "ListSessions")(filter={"resource": f"{self.root}/*"}), []
        while True:
            page = self.site.call("operator", "ListSessions", request, "Enforcement")
            sessions += page.sessions
            if not page.next_page_token:
                return sessions
            request.page_token = page.next_page_token

    def find_session(self, stream):
        """Waits until a stream at a reverse proxy is listed exactly once, and returns that session. Returns None if
        the stream is closed first, or if it may have moved to another grant."""
        grant, found = self.find_grant(stream.grant_id), []

        def is_settled():
            listed = (each for each in self.list_sessions() if each.grant_id == grant.id)
            found[:] = [each for each in listed if (each.point, each.description) == stream.session_key]
            return len(found) == 1 or stream.interrupted < NEVER or self.model.find_expiry(grant)[0] < time.monotonic()

        eventually(f"r{stream.number} is listed exactly once", is_settled, 0.1)
        return found[0] if len(found) == 1 else None

    def step_terminate_connections(self):
        """Opens streams at a reverse proxy, and terminates the session of one. The others can have the same or another
        address, resource and grant, and the last one is too young to be listed."""
        grant, point = self.pick_grant(), self.random.choice([x for x in self.site.points if x.is_reverse_proxy])
        streams = self.open_streams(grant, point, 3) + self.open_streams(self.pick_grant(), point, 1)
        streams = [each for each in streams if each.grant_id]
        # A connection with that many requests can exceed its subject's share.
        if not streams or any(each.is_wide for each in self.connections):
            return
        if (session := self.find_session(streams[0])) is None:
            return
        self.open_streams(grant, point, 1)
        ending = self.run("sessions terminate", session.id.hex(), codes=(NOT_FOUND, REJECTED))[0]
        termination = Termination(ending=ending, grant=self.find_grant(session.grant_id), key=streams[0].session_key)
        self.model.terminations.append(termination)
        terminated = [each for each in self.model.requests if self.model.must_terminate(termination, each)]
        self.cover_streams("the termination of their session", terminated)

    def step_terminate(self):
        """Terminates a listed session of a program."""
        for session in self.list_sessions():
            for each in self.model.requests:
                is_named = each.session and session.description.endswith(f": {each.session}")
                # A new process of the program reuses the names.
                if is_named and each.point.name == session.point and each.interrupted == NEVER:
                    each.terminations.append(
                        self.run("sessions terminate", session.id.hex(), codes=(NOT_FOUND, REJECTED))[0]
                    )
                    return

    def step_log_out(self):
        for user in self.users.values():
            if user.logs_in:
                ending = self.run("logout", f"user:{user.name}", "--reason", "laptop lost")[0]
                self.model.locks.append(Lock(ending=ending, certificate=user.certificate))
                user.log_in()

    def step_offboard(self):
        user = self.pick_grant().subject
        ends = self.select(lambda each: user in (each.subject, each.requester))
        ending = self.run("offboard", f"user:{user}", "--yes", "--reason", "left", ends=ends)[0]
        self.model.locks.append(Lock(ending=ending, user=user))

    def step_remove_role(self):
        user = self.pick_grant().requester
        ends = self.select(lambda each: each.requester == user)
        self.change("cluster roles set", f"user:{user}", "--remove", "--yes", ends=ends)

    def step_narrow_policy(self):
        self.change("policy apply", self.write_policy("b"), ends=self.select(lambda each: each.resource[-1] != "b"))

    def change(self, name, *arguments, ends):
        """Changes roles or a policy. Sometimes that affects so many users that an operator must confirm it."""
        if has_guests := self.chance(0.15):
            requester = self.users[ends[0].requester if ends else next(iter(self.users))]
            for guest in range(30):
                fields = {
                    "subject": f"user:{self.name}-guest{guest}",
                    "resource": f"{self.root}/c",
                    "actions": ["read"],
                }
                request = message("Grants", "Request")(justification="order 4711 hangs", duration_ms=LONG_MS, **fields)
                self.call(requester.credentials, "Request", request)
        # The command exits with 9 while any change awaits confirmation, so the episodes take turns.
        with self.site.change_lock:
            change, output = self.run(name, *arguments, ends=ends, codes=[PARTIAL])
            if not (hold := re.search(r"lifecycle (?:show|confirm) '?([\w:/.-]+)", output)):
                return
            ending, output = self.run(
                "lifecycle confirm", hold[1], "--reason", "intended", ends=ends, codes=[NOT_FOUND]
            )
        # A hold closes when its last grant ends.
        if "NOT_FOUND" in output:
            if has_guests or any(self.model.is_certainly_active(each, ending, ignored=change) for each in ends):
                self.failures.append(f"hold {hold[1]} has closed, although one of its grants was active")

    # --- Partitions ---------------------------------------------------------------------------------------------------

    @contextlib.contextmanager
    def using_private_point(self):
        """Yields a private enforcement point, at which the second user has a stream. No partition, deadline or lock of
        the first user may close that stream."""
        points = self.random.sample(self.site.private_points, len(self.site.private_points))
        point = min(points, key=lambda each: each.reservation.locked())
        bystander = self.obtain_plain(list(self.users)[1], f"{self.root}/c")
        with point.serving(self.root):
            try:
                streams = self.open_streams(bystander, point, 1) if bystander else []
                yield point
                point.wait_healthy()
                self.cover_streams("a partition, as bystanders", streams)
            finally:
                for connection in self.connections:
                    if connection.point is point:
                        connection.leave()

    def step_partition_across_deadline(self):
        """Partitions an enforcement point from before a deadline until the streams that must end then are closed, so
        that no event of the cluster can close them."""
        with self.using_private_point() as point:
            grant = self.step_request_grant({"short"}, {"scheduled", "manual", "for_other"})
            if grant is None or grant.deadline_by == NEVER:
                return
            streams = self.open_streams(grant, point, self.random.randint(2, 3))
            with point.partitioned(loses_data=self.chance(0.5)) as partition:
                limit = grant.deadline_by + partition.late_s
                due = [each for each in streams if each.admitted < NEVER and self.model.find_limit(each)[0] <= limit]
                time.sleep(max(0, grant.deadline_by - time.monotonic()))
                eventually(
                    f"the streams under {grant.name} are closed or overdue",
                    lambda: all(each.interrupted < NEVER or each.connection.open_at > limit for each in due),
                )
                self.cover_streams("a deadline in a partition", due if partition.began < grant.deadline_from else [])
                self.step_pause()

    def step_partition_across_lock(self):
        """Partitions an enforcement point from before a lock until after its lifting. The lock's barrier may succeed
        only when the point has returned and has closed the streams."""
        with self.using_private_point() as point:
            grant = self.step_request_grant(omit={"scheduled", "manual", "short", "derived", "for_other"})
            if grant is None:
                return
            streams = self.open_streams(grant, point, self.random.randint(2, 3))
            target = self.random.choice([{"user": grant.subject}, {"resource": streams[-1].resource}])
            # A command that waits outlasts the lease, so the point must then load a snapshot.
            waits = self.chance(0.7)
            with point.partitioned(loses_data=self.chance(0.8)):
                with self.locking(functools.partial(self.run_in_partition, waits=waits), **target) as (lock, output):
                    streams += [] if waits else self.open_streams(grant, point, 1)
                time.sleep(min(max(0, lock.lifted_by - time.monotonic()), LOCK_DURATION_S))
                affected = [each for each in streams if self.model.applies(lock, each) and each.interrupted == NEVER]
            if lock.ending.done == NEVER:
                self.wait_for_barriers(lock.ending, [json.loads(output)["barrier"]["id"]])
            self.cover_streams(f"a lifted lock in a {'long' if waits else 'short'} partition", affected)

    def run_in_partition(self, name, *arguments, waits):
        """Like `run`, for a command that may fail because of the episode's own partition. The output is JSON."""
        ending = Ending(name=name, began=time.monotonic())
        arguments = (*arguments, "--output", "json", *([] if waits else ["--until", "committed"]))
        done, ending.returned = self.run_and_observe(*name.split(), *arguments)
        self.note_command(ending, arguments, done.returncode, done.stderr)
        if waits and done.returncode == 0:
            ending.done = ending.returned
        return ending, done.stdout

    def cover_streams(self, event, requests):
        """Counts the admitted streams at which a step has aimed this event."""
        self.site.cover(f"streams across {event}", *(each.point.name for each in requests if each.admitted < NEVER))

    # --- The episode --------------------------------------------------------------------------------------------------

    def poll(self):
        for connection in list(self.connections):
            connection.poll()

    @contextlib.contextmanager
    def polling(self):
        is_done = threading.Event()

        def repeat():
            while not is_done.wait(POLL_INTERVAL_S):
                self.poll()

        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            poller = pool.submit(repeat)
            try:
                yield
            finally:
                is_done.set()
            poller.result()

    @staticmethod
    def is_waiting(request):
        has_outcome = min(request.admitted, request.interrupted) < NEVER
        return not has_outcome and request.connection.can_respond()

    def take_step(self, step):
        if not self.list_live_grants() and self.chance(0.8):
            self.step_request_grant(omit={"derived"})
        self.site.cover("steps", step)
        getattr(self, f"step_{step}")()
        self.observe_exhaustions()

    def play(self):
        """Plays the episode, and adds its violations to `failures`."""
        weights = USER_STEPS | ({} if self.is_bystander else ENDING_STEPS)
        n_steps = self.random.randint(8, 60 if self.is_bystander else 30)
        with self.polling():
            while not self.grants:
                self.step_request_grant()
            for step in self.random.choices(list(weights), list(weights.values()), k=n_steps):
                if time.monotonic() < self.began + DURATION_S:
                    self.take_step(step)
            if self.chance(0.6):
                now = time.monotonic()
                time.sleep(max([0.7, *(each.deadline_by - now for each in self.grants if each.deadline_by < now + 5)]))
            if not self.is_bystander:
                if self.chance(0.5):
                    self.take_step("burst")
                self.take_step(self.random.choice(LAST_STEPS))
            self.site.wait_for_barrier()
            for request in self.model.requests:
                eventually(f"r{request.number} has an outcome", lambda: not self.is_waiting(request))
            time.sleep(0.3)  # A stream that is still open now passes on new data.
        for connection in self.connections:
            connection.leave()
        self.observe_exhaustions()
        self.failures += self.model.find_violations()
        self.summarize()
        proxies = {each.name for each in self.site.points if each.is_reverse_proxy}
        eventually("no closed connection is listed", lambda: not proxies & {x.point for x in self.list_sessions()}, 0.2)
        self.clean_up()

    def summarize(self):
        for request in self.model.requests:
            name, grant = f"r{request.number}", self.find_grant(request.grant_id)
            if request.denial:
                self.note(f"{name} is denied: {request.denial}", request.denied)
                self.site.cover("denials", request.denial)
            if request.admitted == NEVER:
                continue
            self.note(f"{name} is admitted under {grant.name if grant else 'an unknown grant'}", request.admitted)
            self.site.cover(f"requests at {request.point.name}", f"{request.connection.protocol} {request.kind}")
            if request.is_stream and request.interrupted < request.connection.left_at:
                cause = self.model.find_cause(request)
                what = "connection" if request.connection.is_closed else "response"
                self.note(f"{name} has lost its {what}; possible cause: {cause}", request.interrupted)
                self.site.cover(f"causes at {request.point.name}", cause)
                self.site.cover("options of closed streams", *(grant.options if grant else ()))
            if request.is_stream and grant:
                if request.newest_data > self.site.barriers.settled(self.model.find_expiry(grant)[1], request.point):
                    self.site.cover(f"causes at {request.point.name}", "(moved to another grant)")

    def clean_up(self):
        for request in self.model.requests:
            del self.site.application.requests[request.number]
        committed = "--until", "committed"
        self.cluster.lapse(
            "operator", "revoke", "--resource", f"{self.root}/*", "--reason", "done", *committed, code=None
        )
        self.cluster.lapse("operator", "policy", "remove", self.name, *committed)
        for user in self.users.values():
            user.close()

    def format(self, at):
        return f"{at - self.began:.3f}"

    def describe(self):
        """Returns the steps and observations of the episode, and the disturbances during it."""
        disturbances = [
            (each.began, f"{target.name}: {each.name}, until {self.format(each.ended)}")
            for target in (*self.site.points, *self.site.private_points, self.site.nodes)
            for each in target.disturbances
            if each.ended > self.began
        ]
        return "\n".join(f"{self.format(at):>8} {text}" for at, text in sorted(self.notes + disturbances))
