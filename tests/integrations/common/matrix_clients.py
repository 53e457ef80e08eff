"""The rows of test_matrix.py: one class for each kind of client."""

import concurrent.futures
import http.client
import json
import signal
import subprocess
import tempfile
import threading

from tests.chaos.clients import ACCESS_BY_KIND
from tests.e2e.scim.senders import Okta, Person
from tests.integrations.common.matrix_deployment import RECEIVER_NAME, Machine
from tests.integrations.console.console import Console
from tests.support.harness import LAPSE, WAIT_TIMEOUT_S, eventually
from tests.integrations.probe.prober import Prober

EXIT_UNAVAILABLE = 4
SESSION_USERS = "dev3", "dev4"


def in_background(function, *args):
    """Runs the function in a new thread, and returns a future."""
    return concurrent.futures.ThreadPoolExecutor(1).submit(function, *args)


def empty_cache():
    """Returns the environment in which a command has no cached addresses, so that it must wait for DNS."""
    return {"XDG_CACHE_HOME": tempfile.mkdtemp()}


class Client:
    """For each fault, the test pins the client to the node that will fail, and then calls these methods:

    prepare(fault)   creates what this client needs for the fault while the cluster is healthy
    is_using(fault)  returns whether the client is ready for the fault; a long-running client must prove that it uses
                     the node
    check(fault)     runs during the fault, unpins the client, asserts its behaviour, and returns the outcome in a few
                     words
    """

    needs_lookup = False  # The client has no cached address, so it cannot connect without a DNS query.

    def __init__(self, deployment, place=None):
        self.deployment, self.cluster = deployment, deployment.cluster
        self.machine = Machine(place or deployment.network.add_host(), self.cluster.nodes)

    def pin(self, node):
        self.machine.pin(node)

    def prepare(self, fault):
        pass

    def is_using(self, fault):
        return True

    def has_used_dns(self):
        return self.deployment.dns.clients[self.machine.place.address] > 0

    def start_lapse(self, user, *args):
        environment = self.cluster.environment(user) | empty_cache()
        with self.machine.place.entered():
            return subprocess.Popen(
                [LAPSE, *args],
                env=environment,
                text=True,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
            )


def assert_succeeds(process):
    """Waits for a command, and returns its output."""
    output, errors = process.communicate()
    assert process.returncode == 0, f"{process.args} exited {process.returncode}: {output}{errors}"
    return output


# --- Commands ---------------------------------------------------------------------------------------------------------


class NewCommand(Client):
    """`lapse revoke` starts during the fault and tries the failed node first."""

    name = "command, new"
    needs_lookup = True

    def prepare(self, fault):
        self.grant = fault.grant()

    def check(self, fault):
        assert_succeeds(
            self.machine.unpin_after_attempt(
                lambda: self.start_lapse("oncall", "revoke", self.grant, "--reason", "test")
            )
        )
        assert fault.state_of(self.grant) == "REVOKED"
        return "continues"


class RunningCommand(Client):
    """`lapse request --wait` is waiting at the node when it fails. The request is approved during the fault."""

    name = "command, running"

    def prepare(self, fault):
        resource = f"requests/{fault.number}"
        pending = {"resource": resource, "states": ["PENDING"]}
        self.process = self.start_lapse(
            "dev1",
            "request",
            "--resource",
            resource,
            "--action",
            "read",
            "--duration",
            "1h",
            "--reason",
            "test",
            "--wait",
        )
        self.grant = eventually("the request is pending", lambda: fault.call("oncall", "List", filter=pending).grants)[
            0
        ].id

    def is_using(self, fault):
        return self.machine.connected_nodes() == [fault.node]

    def check(self, fault):
        self.machine.unpin()
        fault.call("oncall", "Approve", grant_id=self.grant)
        assert "ACTIVE" in assert_succeeds(self.process)
        return "continues"


class IsolatedCommand(Client):
    """`lapse get` can reach only the failed node, which has missed the revocation of the grant."""

    name = "command, no other node"
    needs_lookup = True

    def prepare(self, fault):
        self.grant = fault.grant()

    def check(self, fault):
        fault.call("oncall", "Revoke", grant_id=self.grant, reason="test")
        process = self.start_lapse("oncall", "get", self.grant, *([] if fault.is_node_back else ["--timeout", "2s"]))
        process.wait()
        self.machine.unpin()
        if fault.is_node_back:
            assert "REVOKED" in assert_succeeds(process)
            return "continues"
        output, errors = process.communicate()
        assert (process.returncode, output) == (EXIT_UNAVAILABLE, "") and "no response within 2000 ms" in errors, (
            process.returncode,
            output,
            errors,
        )
        return "exit code 4"


# --- Logins -----------------------------------------------------------------------------------------------------------


class Login(Client):
    """A user has only ever logged in at the node that fails, and runs `lapse login` with the address of that node
    again."""

    name = "login"
    needs_lookup = True

    def __init__(self, deployment):
        super().__init__(deployment)
        deployment.serve_issuer(self.machine.place)

    def prepare(self, fault):
        self.person = Person(self.cluster, f"{self.name}{fault.number}")
        with self.machine.place.entered():
            self.deployment.log_in(self.person, fault.node)

    def obtain_certificate(self, fault):
        self.deployment.log_in(self.person, fault.node)
        assert self.certificate.exists()

    def check(self, fault):
        self.machine.unpin()
        (self.certificate,) = self.person.home.glob("lapse/login-*/certificate.pem")
        self.certificate.unlink()  # A missing certificate counts as expired.
        self.person.machine = empty_cache()
        with self.machine.place.entered():
            self.obtain_certificate(fault)
            assert (
                self.person.lapse("whoami", "--output", "id", "--timeout", f"{WAIT_TIMEOUT_S}s").strip()
                == f"user:{self.person.name}"
            )
        return "continues"


class Renewal(Login):
    name = "renewal"

    def obtain_certificate(self, fault):
        """The next command renews the certificate."""


# --- Subscribers ------------------------------------------------------------------------------------------------------


class Subscriber(Client):
    """Follows all events through all faults. `follow` receives the messages of Grants.Watch in their JSON form."""

    def __init__(self, deployment):
        super().__init__(deployment)
        self.events = []

    def follow(self, responses):
        for response in responses:
            if "event" in response:
                self.events.append(response["event"])

    def has_received(self, kind, grant):
        assert not self.reader.done(), f"the stream is closed: {self.reader.exception()}"
        return any(
            event["type"] == f"EVENT_{kind}" and event.get("grant", {}).get("id") == grant for event in self.events
        )

    def prepare(self, fault):
        self.grant = fault.grant()

    def is_using(self, fault):
        return self.has_received("REVOKED", fault.marker) and self.machine.connected_nodes() == [fault.node]

    def check(self, fault):
        self.machine.unpin()
        self.revoke(fault, self.grant)
        granted = fault.grant()
        eventually(
            "the events arrive",
            lambda: self.has_received("REVOKED", self.grant) and self.has_received("APPROVED", granted),
        )
        revisions = [int(event["revision"]) for event in self.events]
        assert revisions == list(
            range(revisions[0], revisions[-1] + 1)
        ), f"G7: an event is missing or repeated: {revisions}"
        return "continues"

    def revoke(self, fault, grant):
        fault.call("oncall", "Revoke", grant_id=grant, reason="test")


class Watch(Subscriber):
    name = "watch"

    def __init__(self, deployment):
        super().__init__(deployment)
        responses = map(json.loads, self.start_lapse("operator", "watch", "--snapshot", "--output", "json").stdout)
        next(response for response in responses if "snapshot_end" in response)
        self.reader = in_background(self.follow, responses)


class AuditFollower(Subscriber):
    name = "audit query --follow"

    def __init__(self, deployment):
        super().__init__(deployment)
        lines = map(
            json.loads,
            self.start_lapse(
                "auditor", "audit", "query", "--follow", "--from-revision", "2", "--output", "json"
            ).stdout,
        )
        self.reader = in_background(
            self.follow, ({"event": line["record"]["readable"]} for line in lines if "record" in line)
        )


class WebConsole(Subscriber):
    """A browser follows the feed of `lapse console`, and revokes a grant through it."""

    name = "console"

    def __init__(self, deployment):
        super().__init__(deployment)
        with self.machine.place.entered():
            self.console = Console(deployment.dir, self.cluster.environment("operator")).__enter__().log_in()
            responses = (data for _, _, data in self.console.events("Grants/Watch"))
            next(responses)
        self.reader = in_background(self.follow, responses)

    def revoke(self, fault, grant):
        with self.machine.place.entered():
            self.console.call("Grants/Revoke", grant_id=grant, reason="test", wait="COMMITTED")
            assert self.console.call("Grants/Get", grant_id=grant)["grant"]["state"] == "REVOKED"


# --- Enforcement points -----------------------------------------------------------------------------------------------


class EnforcementPoint(Client):
    """Has two sessions when the fault begins. One must survive all faults. The other is revoked, and then opened again
    under a new grant."""

    def __init__(self, deployment, name, point):
        super().__init__(deployment, point.place)
        self.name = name
        eventually(f"{point} decides", lambda: "state=DECIDING" in point.program.log(), pause_s=0.1)
        self.bystander, self.access = (ACCESS_BY_KIND[point.kind](deployment, point, user) for user in SESSION_USERS)

    def connect(self, fault, access):
        """Creates a grant, and opens a session under it."""
        access.grant = fault.grant(subject=f"user:{access.user}", resource=access.resource, actions=[access.action])
        if access.needs_token:
            access.token = self.cluster.lapse(
                "dev1", "token", access.grant, "--endpoints", fault.healthy.address
            ).stdout.strip()
        eventually(f"a session of {access} is admitted", access.attempt, pause_s=0.2)

    def prepare(self, fault):
        if self.bystander.grant is None:
            self.connect(fault, self.bystander)
            self.connect(fault, self.access)

    def is_using(self, fault):
        """Returns whether the point is connected only to the node that will fail. It has then confirmed the revocation
        of Fault.revoke_marker through that node."""
        return self.machine.connected_nodes() == [fault.node]

    def check(self, fault):
        self.machine.unpin()
        assert self.access.is_open()
        fault.revoke(self.access.grant)
        assert not self.access.is_open(), f"G5: the session of {self.access} is open after its revocation"
        assert not self.access.attempt(), f"G5: {self.access} is admitted after its revocation"
        self.connect(fault, self.access)
        assert self.bystander.is_open(), f"the session of {self.bystander} was terminated"
        return "continues"


# --- Other clients ----------------------------------------------------------------------------------------------------


class Probe(Client):
    """`lapse probe` connects again for each test. It starts during the fault, and must complete a test without a false
    alarm."""

    name = "probe"
    TARGET_SCRIPT = """
    while read -r line; do
      case $(curl --silent --output /dev/null --write-out '%{http_code}' --user probe:pw "127.0.0.1:$1/probe") in
      200) echo "$line" ;;
      403) exit 77 ;;
      *) exit 1 ;;
      esac
    done"""

    def __init__(self, deployment):
        super().__init__(deployment)
        agent, script = deployment.agents[0], deployment.dir / "probe-target"
        with open(deployment.web_users, "a") as users:
            users.write("probe:{PLAIN}pw\n")
        script.write_text(self.TARGET_SCRIPT)
        # The script runs in the agent's network namespace, so the probe's only TCP connections are to nodes.
        target = {
            "kind": "exec",
            "resource": f"{agent.name}/probe",
            "action": "read",
            "command": " ".join(map(str, [*agent.place.command, "sh", script, deployment.web_port])),
            "bound": "no",
            "access-ms": 600_000,
            "timeout-ms": 60_000,
            "pause-ms": 200,
        }
        self.prober = Prober(self.cluster, {"web": target}, interval_s=600)

    def start(self):
        self.prober.log_path.unlink(missing_ok=True)
        with self.machine.place.entered():
            self.prober.start()

    def has_passed(self):
        """Waits for the result of the first test, and stops the probe. Returns False if the result is unknown, and
        fails on an alarm."""

        def results():
            return [
                line
                for line in self.prober.lines("debug", "warn", "error")
                if line["message"].startswith(("probe passed", "probe failed", "probe inconclusive"))
            ]

        result = eventually("the probe completes a test", results, pause_s=0.1)[0]
        self.prober.stop(signal.SIGKILL)
        assert result["level"] != "error", f"false alarm: {result}"
        return result["message"] == "probe passed"

    def check(self, fault):
        self.machine.unpin_after_attempt(self.start)
        if self.has_passed():
            return "continues"
        self.start()
        assert self.has_passed(), self.prober.log()
        return "unknown, retry"


class Scim(Client):
    """An identity provider disables a user. Its connection to the failed node must report an error, and the retry at
    another node must revoke the grant."""

    name = "SCIM"
    FROZEN_TIMEOUT_S = 2

    def __init__(self, deployment):
        self.deployment, self.cluster = deployment, deployment.cluster
        self.sender = self.cluster.sender(Okta, "directory")

    def pin(self, node):
        """Does nothing, because a SCIM client chooses the node for each request itself."""

    def connect(self, node):
        sender = self.sender.at(self.cluster.scim_ports[node.id - 1])
        self.run_at(node, eventually, "the node accepts the token", lambda: sender.send("GET", "/Users").status == 200)
        return sender

    def run_at(self, node, function, *args):
        """Calls the function in the node's namespace, where the SCIM port listens on loopback."""
        with self.deployment.nodes[node.id - 1].place.entered():
            return function(*args)

    def prepare(self, fault):
        name = f"leaver{fault.number}"
        self.deployment.log_in(Person(self.cluster, name), fault.node)
        self.grant = fault.grant(subject=f"user:{name}")
        self.writer, self.reader, self.retrier = (
            self.connect(fault.node),
            self.connect(fault.node),
            self.connect(fault.healthy),
        )
        self.user = self.run_at(fault.node, self.writer.create, name)

    def send_to_failed_node(self, fault, sender, function, *args):
        """Returns a description of the error."""
        if fault.kind == "frozen":
            sender.connection.sock.settimeout(self.FROZEN_TIMEOUT_S)
            sender.connect = lambda: http.client.HTTPSConnection(
                "localhost", sender.port, timeout=self.FROZEN_TIMEOUT_S, context=sender.tls
            )
        try:
            response = self.run_at(fault.node, function, *args)
        except ConnectionError:
            return "refused"
        except TimeoutError:
            return "timeout"
        assert response.status == 503 and response.headers["Retry-After"] and response.body["detail"], response
        return "503"

    def check(self, fault):
        if fault.is_node_back:
            fault.wait_ready()
            assert self.run_at(fault.node, self.writer.set_active, self.user, False).status == 200
            eventually("the grant is revoked", lambda: fault.state_of(self.grant) == "REVOKED")
            return "continues"
        write = in_background(self.send_to_failed_node, fault, self.writer, self.writer.set_active, self.user, False)
        response = self.run_at(fault.healthy, self.retrier.set_active, self.user, False)
        assert response.status == 200, response
        errors = {
            self.send_to_failed_node(fault, self.reader, self.reader.send, "GET", f"/Users/{self.user}"),
            write.result(),
        }
        assert errors == {{"killed": "refused", "frozen": "timeout", "partitioned": "503"}[fault.kind]}, errors
        assert (
            fault.kind != "partitioned" or fault.node.http("/readyz")[0] == 503
        ), "a load balancer would continue to use the node"
        eventually(
            "the receipt is complete",
            lambda: self.run_at(fault.healthy, self.retrier.receipts, response)["access"] == "ended",
            pause_s=0.1,
        )
        assert fault.state_of(self.grant) == "REVOKED"
        return f"{errors.pop()}, retry"


class Webhook(Client):
    """The leader is waiting for the receiver's response when the fault begins. That delivery fails, and must be
    repeated."""

    name = "webhook delivery"
    needs_lookup = True

    def __init__(self, deployment):
        self.deployment, self.cluster, self.receiver = deployment, deployment.cluster, deployment.cluster.receiver
        self.accepted = set()  # The IDs of the revoked grants.
        self.blocked_paths, self.is_open = set(), threading.Event()
        self.receiver.answer = self.respond

    def respond(self, path, attempt):
        if not self.is_open.is_set():
            self.blocked_paths.add(path)
            self.is_open.wait()
            return 503
        self.accepted.add(self.receiver.events(path)[attempt]["subject"])
        return 204

    def pin(self, node):
        self.blocked_paths.clear()
        self.is_open.clear()

    def has_used_dns(self):
        return self.deployment.dns.lookups[RECEIVER_NAME] > 0

    def prepare(self, fault):
        self.grant = fault.grant()

    def is_using(self, fault):
        """Returns whether a delivery is waiting for the receiver. Only the leader delivers, so a follower has no
        delivery of its own."""
        return f"/{fault.node.id}" in self.blocked_paths if fault.is_leader else bool(self.blocked_paths)

    def check(self, fault):
        self.is_open.set()
        if fault.is_node_back:
            fault.wait_ready()
            eventually(
                "the restarted node, which has never resolved the receiver's name, is the leader", fault.ensure_role
            )
        fault.call("oncall", "Revoke", grant_id=self.grant, reason="test")
        eventually("the receiver accepts both revocations", lambda: {fault.marker, self.grant} <= self.accepted)
        return "continues"


def start_clients(deployment):
    for user in SESSION_USERS:  # A user's grants become usable only after the user's first login.
        deployment.log_in(Person(deployment.cluster, user), deployment.cluster.nodes[0])
    points = {
        "agent": deployment.agents[0],
        "proxy": deployment.proxy,
        "MCP gateway": deployment.gateway,
    }
    return [
        *(
            kind(deployment)
            for kind in (NewCommand, RunningCommand, IsolatedCommand, Login, Renewal, Watch, AuditFollower, WebConsole)
        ),
        *(EnforcementPoint(deployment, name, point) for name, point in points.items()),
        *(kind(deployment) for kind in (Probe, Scim, Webhook)),
    ]
