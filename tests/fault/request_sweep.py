"""Sends the variants of example requests to a real node, and collects the violations.

    example --fill placeholders--> valid request --replace one field--> each caller and encoding --> check the status
       ^                                                                                                  |
       '------------------------------------------- undo, if accepted <-----------------------------------'

The sweep restarts a node that has exited, so that one run reports all violations."""

import collections
import contextlib
import http.client
import itertools
import json
import os
import re
import reprlib
import ssl
import time

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.fault import request_variants as variants
from tests.fault.request_client import CODES, Call, Connection, list_methods, parse_json_status
from tests.support.harness import BULK_REQUESTERS, LAPSED, LONG_LEASES, WAIT_TIMEOUT_S, eventually, run
from tests.support.login_cluster import Issuer, LoginCluster
from tests.support.point import Point
from tests.support.request_examples import (
    ACCESS,
    DOMAIN_CHANGES,
    EXAMPLES,
    HOUR_MS,
    LISTS,
    PERSON,
    RULE,
    WORKLOAD,
    Example,
)

NO_ROLE, LOCKED = "outsider", "dev2"
CLIENT_STREAMS = "Enforcement/Subscribe", "Enforcement/OpenSecondStream"
SILENT_STREAM_MS = 30  # The deadline of a stream that may stay open without any response.
# These streams respond at once, and then stay open.
OPEN_STREAMS = "Grants/Watch", "grpc.health.v1.Health/Watch"
NEEDS_NO_ROLE = "Cluster/Standby", "Cluster/ListMembers", "grpc."
BYSTANDER = {"subject": "user:auditor", "resource": "db/orders", "action": "read"}


@contextlib.contextmanager
def open_sweep():
    cluster = LoginCluster(settings=LONG_LEASES | BULK_REQUESTERS)
    with Issuer() as issuer, cluster, contextlib.closing(Sweep(cluster, issuer)) as sweep:
        sweep.populate()
        yield sweep


class Placeholders:
    """Each method returns a new value for the placeholder of its name."""

    def __init__(self, sweep):
        self.sweep, self.numbers = sweep, itertools.count(100)

    def fill(self, value):
        if isinstance(value, dict):
            return {name: self.fill(each) for name, each in value.items()}
        if isinstance(value, list):
            return [self.fill(each) for each in value]
        return getattr(self, value[1:])() if isinstance(value, str) and value.startswith("$") else value

    def number(self):
        return next(self.numbers)

    def name(self):
        return f"name{self.number()}"

    def id(self):
        return os.urandom(16)

    def hash(self):
        return os.urandom(32)

    def now(self):
        return int(time.time() * 1000)

    def revision(self):
        return self.sweep.require("Locks/List", {"page_size": 1}).revision

    def pending(self, **fields):
        return self.sweep.require("Grants/Request", {**ACCESS, **fields}, "dev1").grant.id

    def active(self, **fields):
        return self.sweep.require("Grants/Approve", {"grant_id": self.pending(**fields)}, "oncall").grant.id

    def counted(self):
        return self.active(max_uses=1000)

    def revoked(self):
        return self.sweep.require("Grants/Revoke", {"grant_id": self.active(), "reason": "done", "wait": 0}).grant.id

    def break_glass(self):
        return self.pending(resource="web/emergency", break_glass=True)

    def point(self):
        return self.sweep.point.name

    def instance(self):
        return self.sweep.point.instance

    def position(self):
        record = self.sweep.require("Audit/Query", {"page_size": 1, "descending": True}).records[0]
        cluster = self.sweep.require("Cluster/ListMembers", {}).cluster
        return {"epoch": record.epoch, "revision": record.revision, "hash": record.hash, "cluster": cluster}

    def csr(self):
        builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
        request = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
        return request.public_bytes(serialization.Encoding.DER)

    def token(self):
        return self.sweep.issuer.job_token("job", jti=self.name())

    def device_code(self):
        name = self.name()
        self.sweep.issuer.people[name] = {"preferred_username": name, "groups": []}
        self.sweep.issuer.devices[name] = {"user_code": name, "who": name}
        return name

    def renewal(self):
        request = {"issuer": "corp", "request": self.csr(), "device_code": self.device_code()}
        login = json.loads(self.sweep.post_login("Authentication/LogIn", request)[1])
        return {"login": login["login"]["name"], "request": request["request"], "refresh_token": login["refresh_token"]}


class Sweep:
    def __init__(self, cluster, issuer):
        self.cluster, self.node, self.issuer = cluster, cluster.nodes[0], issuer
        self.placeholders, self.connections, self.point = Placeholders(self), {}, None
        self.login_tls = ssl.create_default_context(cafile=cluster.pki.dir / "ca.pem")
        self.violations, self.statuses = [], collections.Counter()
        self.valid = None  # The current example with its placeholders filled.

    def populate(self):
        roles = {"user:auditor": ["requester", "prober"], "user:dev2": ["operator"]}
        for member in roles:
            self.require("Cluster/SetRoles", {"binding": {"member": member, "roles": roles[member]}})
        self.require(
            "Locks/Lock", {"lock": {"kind": 1, "target": f"user:{LOCKED}", "reason": "stolen laptop"}, "wait": 0}
        )
        issuer = {"url": self.issuer.url, "client_id": self.issuer.client_id}
        self.require("Logins/PutIssuer", {"issuer": {**issuer, "name": "corp", "person": PERSON, "device": True}})
        self.require("Logins/PutIssuer", {"issuer": {**issuer, "name": "ci", "workloads": [WORKLOAD]}})
        rule = {**RULE, "requesters": ["user:*"], "resources": ["web/*", "db/*"], "max_duration_ms": 8 * HOUR_MS}
        emergency = {**RULE, "name": "emergency", "break_glass": True, "automatic": True, "steps": []}
        self.require("Policies/Apply", {"policy": {"name": "base", "rules": [rule, emergency]}})
        grant = self.require("Grants/Request", {**ACCESS, "resource": BYSTANDER["resource"]}, "auditor").grant
        self.bystander_grant = self.require("Grants/Approve", {"grant_id": grant.id}, "oncall").grant.id
        self.open_point()

    def open_point(self):
        self.cluster.renew("proxy1", self.node)
        self.point = Point(self.cluster, self.placeholders.name(), lease_ms=60_000).__enter__()

    def close(self):
        while self.connections:
            self.connections.popitem()[1].tls.close()
        if self.point:
            self.point.silence()

    def restart_node(self):
        self.node.kill()
        self.close()
        self.node.start()
        self.cluster.wait_ready()
        self.open_point()

    # --- Calls --------------------------------------------------------------------------------------------------------

    def open_call(self, method, caller, is_json=False, may_be_silent=False):
        needs_standby = method == "Enforcement/OpenSecondStream"
        if not (connection := self.connections.get((caller, needs_standby))):
            connection = self.connections[caller, needs_standby] = Connection(self.cluster, caller)
            if needs_standby:
                Call(connection, "Cluster/Standby", False, HOUR_MS).send({"primary_node": 2}, is_last=True)
        timeout_ms = SILENT_STREAM_MS if may_be_silent else WAIT_TIMEOUT_S * 1000
        return Call(connection, method, is_json, timeout_ms)

    def require(self, method, request, caller="operator"):
        """Sends a unary request that must succeed, and returns its response."""
        call = self.open_call(method, caller)
        call.send(request, is_last=True)
        assert call.finish() == ("OK", ""), (method, call.finish(), self.violations)
        return call.receive()

    def post_login(self, method, request):
        address = f"localhost:{self.cluster.login_ports[0]}"
        with contextlib.closing(
            http.client.HTTPSConnection(address, timeout=WAIT_TIMEOUT_S, context=self.login_tls)
        ) as port:
            port.request(
                "POST", f"/lapse.v1.{method}", variants.encode_json(request), {"Content-Type": "application/json"}
            )
            response = port.getresponse()
            return response.status, response.read()

    def send_on_stream(self, call, example, request, is_padded):
        if example.first:
            call.send(self.placeholders.fill(example.first), is_last=False)
            call.receive()
        call.send(request, is_last=False, is_padded=is_padded)
        if not example.first:
            call.receive()
        # The end of a stream would discard its queued reports. A report of a session has a result only if it has a
        # sequence number.
        session = request.get("session_started") or request.get("session_ended") or {}
        result = None
        if session.get("sequence") or request.keys() & {"use", "use_batch", "exposures"}:
            result = next(
                (each.write_result for each in iter(call.receive, None) if each.HasField("write_result")), None
            )
        call.send({"goodbye": {}} if example.method == "Enforcement/Subscribe" else {}, is_last=True)
        status = call.finish()
        return (CODES[result.code], result.message) if result else status

    def send(self, example, request, caller, encoding="grpc"):
        """Sends a request in the encoding "grpc", "padded" or "json", and returns its status and error message."""
        if example.method.startswith("Authentication/"):
            return parse_json_status(*self.post_login(example.method, request))
        may_be_silent = example.method == "Cluster/Standby" or (
            example.method == "Audit/Tail" and request != self.valid
        )
        call = self.open_call(example.method, caller, encoding == "json", may_be_silent)
        if example.method in CLIENT_STREAMS:
            return self.send_on_stream(call, example, request, encoding == "padded")
        call.send(request, is_last=True, is_padded=encoding == "padded")
        while not call.is_finished:
            if example.method in OPEN_STREAMS and call.body and call.headers[b":status"] == b"200":
                call.cancel()
                return "OK", ""
            call.poll()
        return call.finish()

    def send_reconnecting(self, example, request, caller, encoding):
        """A node limits the lifetime of a connection without a role. If the node has exited, both attempts fail."""
        if caller in (NO_ROLE, LOCKED):
            with contextlib.suppress(ConnectionError, ssl.SSLError):
                return self.send(example, request, caller, encoding)
            for key in [key for key in self.connections if key[0] == caller]:
                self.connections.pop(key).tls.close()
        return self.send(example, request, caller, encoding)

    # --- Variants -----------------------------------------------------------------------------------------------------

    def prepare(self, example):
        if example.before:
            self.send(example.before, self.placeholders.fill(example.before.request), example.before.caller)
        self.valid = self.placeholders.fill(example.request)

    def undo(self, example, request):
        if example.undo:
            undo = example.undo(request)
            revision = {"revision": self.placeholders.revision()} if "revision" in undo.request else {}
            self.send(undo, undo.request | revision, undo.caller)

    def send_variant(self, example, edits, caller, encoding):
        """Sends the valid request with the (path, value) pairs of `edits`. Returns the status and error message."""
        request = self.valid
        for path, value in edits:
            request = variants.replace_value(request, path, value)
        problem = None
        try:
            code, message = self.send_reconnecting(example, request, caller, encoding)
            if code == "OK" and caller == example.caller:
                self.undo(example, request)
                self.prepare(example)
        except OSError as error:
            code, message = None, repr(error)
        if code is None:
            problem = "".join(re.findall(r"can't happen: .*", self.node.log())[-1:]) or message
        elif code in ("INTERNAL", "UNKNOWN", "DATA_LOSS") or (code != "OK" and not message):
            problem = f"the status {code} {message!r} does not explain the refusal"
        elif code == "OK" and caller != example.caller and not example.method.startswith(NEEDS_NO_ROLE):
            problem = "an unauthorized request succeeded"
        self.statuses[code] += 1
        if problem:
            fields = {".".join(field.name for field in path): reprlib.repr(value) for path, value in edits}
            self.violations.append(f"{example.method} {fields} by {caller} over {encoding}: {problem}")
            print(self.violations[-1])
        if code is None:
            self.restart_node()
            self.prepare(example)
        return code, message

    def begin_example(self, example):
        """Checks that the example is valid, without which its variants would test little. Returns its paths."""
        self.prepare(example)
        status = self.send_variant(example, [], example.caller, "grpc")
        if status[0] != example.code:
            self.violations.append(f"the example of {example.method} returned {status}")
        return list(variants.list_paths(list_methods()[example.method].input_type, self.valid))

    def finish_example(self, example):
        if example.before:
            self.undo(example.before, example.before.request)
        self.check_bystander(example)

    def send_sample(self, example):
        """Sends two values of each field in the example's messages. Each value has two senders, in rotation."""
        senders = list_senders(example)
        rotation = itertools.cycle(senders)
        for path in self.begin_example(example):
            if variants.get_value(self.valid, path[:-1]) is not None:
                for value in variants.list_values(path[-1], variants.get_value(self.valid, path), is_sample=True):
                    for sender in itertools.islice(rotation, min(2, len(senders))):
                        self.send_variant(example, [(path, value)], *sender)
        self.finish_example(example)

    def send_all(self, example):
        paths = [path for path in self.begin_example(example) if not has_better_example(example, path)]
        for path in paths:
            for value in variants.list_values(path[-1], variants.get_value(self.valid, path)):
                for sender in list_senders(example):
                    self.send_variant(example, [(path, value)], *sender)
        self.send_largest(example, paths)
        self.finish_example(example)

    def send_largest(self, example, paths):
        """Enlarges one string or list after the other, and keeps each change that the node accepts. The result tests
        the buffers whose size is a sum of limits. Returns the largest request."""
        edits, request = [], self.valid

        def keep_if_accepted(path, values):
            nonlocal request
            for value in values:
                if self.send_variant(example, [*edits, (path, value)], example.caller, "grpc")[0] == "OK":
                    edits.append((path, value))
                    request = variants.replace_value(request, path, value)

        for path in reversed(paths):  # The fields of an element come before its list.
            if path[-1].name != "request_id":  # With a constant ID, all later requests would be retries.
                keep_if_accepted(path, variants.list_largest(path[-1], variants.get_value(request, path)))
            if variants.is_list(path[-1]) and (element := variants.get_value(request, path)):
                keep_if_accepted(path, (variants.repeat_element(element, n) for n in variants.max_counts(path[-1])))
        for sender in *list_senders(example), (example.caller, "padded"):
            self.send_variant(example, edits, *sender)
        return request

    # --- Oracle -------------------------------------------------------------------------------------------------------

    def check_bystander(self, example):
        assert self.require("Grants/Check", BYSTANDER, "proxy1").allowed, example
        if example in DOMAIN_CHANGES:  # Every point must reconnect when an operator changes the local domains.
            self.point.silence()
            self.open_point()
        assert self.point.error is None and self.point.ended is None, (example, self.point.error, self.point.ended)
        eventually(
            "the point has the grant", lambda: self.point.promised() and self.bystander_grant in self.point.grants
        )

    def verify(self):
        """Asserts that there was no violation, and that the node can read the resulting log and snapshot."""
        print(f"{self.statuses.total()} requests: {dict(self.statuses)}")
        assert not self.violations, "\n".join(self.violations)
        self.restart_node()
        self.check_bystander("after a restart")
        for method in LISTS:
            assert self.send(Example(method), {}, "operator", "json") == ("OK", ""), method
        self.cluster.output("operator", "cluster", "backup", self.cluster.dir / "backup")
        run(LAPSED, "inspect", self.cluster.dir / "backup")


def has_better_example(example, path):
    """Returns whether the field is inside a message that this example lacks and another one of its method has."""
    requests = [other.request for other in EXAMPLES if other.method == example.method and other is not example]
    lacking = (path[:n] for n in range(1, len(path)) if variants.get_value(example.request, path[:n]) is None)
    return any(variants.get_value(request, outer) for outer in lacking for request in requests)


def list_senders(example):
    """Returns the pairs of a caller and an encoding that can deliver the example."""
    if example.method.startswith("Authentication/"):  # The login port has only JSON and anonymous callers.
        return [(example.caller, "json")]
    callers = [example.caller] if example.first else [example.caller, LOCKED, NO_ROLE]
    encodings = ["grpc"] if example.method.startswith((*CLIENT_STREAMS, "grpc.")) else ["grpc", "json"]
    return [(caller, encoding) for encoding in encodings for caller in callers]
