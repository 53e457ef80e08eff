"""Takes a site with continuous traffic through docs/guides/rollout.md, with the guide's commands.

test_rollout.py runs nginx, and test_rollout_current.py runs the other proxies. Requires CAP_NET_ADMIN."""

import collections
import contextlib
import http.client
import json
import os
import queue
import random
import re
import signal
import socket
import threading
import time

from tests.e2e.agent import conformance, path_spellings
from tests.e2e.agent.conformance import EXIT_NOT_ENDED, is_stream_open
from tests.support import documents, stages
from tests.support.harness import WAIT_TIMEOUT_S, Cluster, eventually, rounds
from tests.support.proxies import Application, fetch, replace, user
from tests.support.stages import GUIDE, SITE

RESET = "reset"
# A pause of the agent that is well below the one second for which the proxies wait for a marked check.
PAUSE_S = 0.25
# A pause after which the proxies have abandoned their checks.
LONG_PAUSE_S = 1.3
# More checks than any proxy leaves pending.
BURST = 300
# These requests are sent once while the site is observed, and once while it is enforced.
SAMPLE = (
    *(("dev3", "GET", path) for path in ("/", "/admin", "/cart;jsessionid=1A")),
    ("dev3", "POST", "/files/a%2Fb"),
    ("dev4", "GET", "/admin"),
    ("dev1", "GET", "/admin"),
    ("dev1", "GET", "/files/..%2Fb"),
)


def credentials(name):
    return user(name) | {"Host": SITE}


class StreamingApplication(Application):
    """Also opens an event stream for each path that ends in /stream, and records the targets of dev3."""

    class Handler(Application.Handler):
        def parse_request(self):
            """Keeps the target, which the base class would split at Unicode spaces and normalize."""
            method, self.target, _ = self.raw_requestline.decode("latin1").split(" ")
            self.raw_requestline = f"{method} / HTTP/1.1\r\n".encode()
            return super().parse_request()

        def do_GET(self):
            self.server.identities.update(self.headers.get_all("X-Lapse-Subject", []))
            if self.headers["X-Forwarded-User"] == "dev3":
                self.server.requests.append((self.target, self.headers.items()))
            if not self.target.endswith("/stream"):
                return super().do_GET()
            self.close_connection = True
            conformance.Application.open_stream(self.connection, False, self.server.streams)
            while not self.server.is_stopping.wait(5):  # The proxies close an idle stream.
                self.connection.sendall(b": ping\n\n")
            return None

        def do_HEAD(self):
            """Sends no body, which a proxy would read as the response to the connection's next request."""
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        do_POST = do_OPTIONS = do_CONNECT = do_GET

    request_queue_size = 2 * BURST

    def __init__(self):
        self.requests, self.identities, self.is_stopping = [], set(), threading.Event()
        self.streams = queue.Queue()
        super().__init__()


class Client:
    """Repeats one request until `close` is called, and records each status or error."""

    def __init__(self, port, name, method, path, keeps_alive=False):
        self.label, self.outcomes, self.is_stopping = f"{name} {method} {path}", [], threading.Event()
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_TIMEOUT_S)
        self.request = method, path, "order" if method == "POST" else None, credentials(name)
        self.keeps_alive = keeps_alive
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while not self.is_stopping.wait(0.04):
            is_reused = self.connection.sock is not None
            outcome = self.send_request()
            # Like a browser, retry if the proxy has closed an idle connection, which it does in a reload.
            self.outcomes.append(self.send_request() if outcome == RESET and is_reused else outcome)

    def send_request(self):
        try:
            self.connection.request(*self.request)
            response = self.connection.getresponse()
            body = response.read()
            is_complete = response.status != 200 or json.loads(body).get("taken", 0) == len(self.request[2] or "")
            outcome = response.status if is_complete else "lost body"
        except (OSError, http.client.HTTPException) as error:
            is_reset = isinstance(error, (ConnectionResetError, BrokenPipeError, http.client.IncompleteRead))
            outcome = RESET if is_reset else repr(error)
        if outcome != 200 or not self.keeps_alive:
            self.connection.close()
        return outcome

    def close(self):
        self.is_stopping.set()
        self.thread.join()
        self.connection.close()


class Rollout:
    """The steps of the test. dev1 has a grant from the start, and dev2 receives one before all paths are enforced. dev3
    has none, and the grant of dev4 is bound to another network."""

    def __init__(self, stack, proxy_class):
        conformance.require_proxies(proxy_class)
        self.stack, self.application = stack, StreamingApplication()
        stack.callback(self.application.is_stopping.set)
        self.cluster = stack.enter_context(Cluster())
        self.proxy = stages.add_stages(proxy_class, stages.Observed)(self.cluster, self.application.server_port)
        self.agent, self.port = self.proxy.agent, self.proxy.port
        stack.push(self.proxy)
        self.unused_blocks = documents.blocks(GUIDE, "bash")
        self.grant("dev1")
        self.grant("dev4", binding={"networks": ["192.0.2.0/24"]})
        self.proxy.proxy.start()
        eventually("the proxy serves the site without an agent", self.is_serving)
        self.clients = [
            self.start_client("dev2", "GET", "/cart;jsessionid=1A"),
            self.start_client("dev2", "POST", "/files/a%2Fb"),
            self.start_client("dev2", "GET", "/", keeps_alive=True),
        ]
        self.admin = self.start_client("dev1", "GET", "/admin")

    # --- Helpers ------------------------------------------------------------------------------------------------------

    def is_serving(self):
        assert self.proxy.proxy.process.poll() is None, self.proxy.proxy.log()[-3000:]
        return self.fetch_status("dev2", "/") == 200

    def start_client(self, *arguments, **options):
        return self.stack.enter_context(contextlib.closing(Client(self.port, *arguments, **options)))

    def grant(self, name, **fields):
        return self.cluster.request_active(
            self.cluster.leader(), subject=f"user:{name}", resource="web/reports", actions=["access"], **fields
        )

    def revoke(self, grant, code):
        self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "done", *([] if code else ["--wait"]), code=code)

    def fetch_status(self, name, path, method="GET"):
        return fetch(self.port, path, credentials(name), method)[0]

    def follow(self, heading, *words, changes=None):
        """Runs the only block of the guide's section that has all of `words`, and returns its output."""
        block = documents.block(GUIDE, *words, heading=heading)
        self.unused_blocks = [each for each in self.unused_blocks if each != block]
        block = replace(block, changes or {})
        block = block.replace("--user dev2", f"--silent --noproxy '*' --user dev3:pw --header 'Host: {SITE}'")
        return self.proxy.run_commands(
            block.replace("reports.example.org", "127.0.0.1").replace("8080", str(self.port))
        )

    def assert_served(self, phase, resets=0, includes_admin=True):
        """Waits for further requests of every client, and checks all outcomes since the last call."""
        marks = {client: len(client.outcomes) for client in (*self.clients, self.admin)}
        if not includes_admin:
            del marks[self.admin]
        eventually(f"requests complete: {phase}", lambda: all(len(c.outcomes) >= n + 3 for c, n in marks.items()))
        for client in marks:
            outcomes = [client.outcomes.pop(0) for _ in range(len(client.outcomes))]
            failures = [outcome for outcome in outcomes if outcome != 200]
            assert failures in ([RESET] * n for n in range(resets + 1)), f"{phase}: {client.label}: {outcomes}"

    def wait_for_admin(self):
        """Waits until the enforced path is served again, and discards its earlier outcomes."""
        self.admin.outcomes.clear()
        eventually("the enforced path is served", lambda: self.admin.outcomes[-3:] == [200] * 3)
        self.admin.outcomes.clear()

    def open_stream(self, name, path):
        """Returns the sockets of the client and of the application."""
        client = self.stack.enter_context(socket.create_connection(("127.0.0.1", self.port), WAIT_TIMEOUT_S))
        client.sendall(conformance.encode_http1(f"GET {path} HTTP/1.1", credentials(name).items()))
        return client, self.stack.enter_context(self.application.streams.get(timeout=WAIT_TIMEOUT_S))

    def count_checks(self, reason=r"\w+"):
        metrics = fetch(self.proxy.agent_port, "/metrics")[2]
        return sum(map(int, re.findall(rf'(?m)^lapse_guard_decisions_total{{.*reason="{reason}".*}} (\d+)', metrics)))

    def wait_for_checks(self, reason):
        before = self.count_checks(reason)
        eventually(f"the agent counts {reason}", lambda: self.count_checks(reason) >= before + 3)

    def list_denials(self, is_observed):
        """Returns the counts of `lapse denials` for SAMPLE. It omits the clients, whose denials are outages."""
        rows = json.loads(self.cluster.output("operator", "denials", "--output", "json"))["denials"]
        counts = collections.Counter()
        for row in rows:
            if row["observed"] == is_observed and row["subject"] not in ("user:dev1", "user:dev2"):
                counts[row["subject"], row["resource"], row["action"], row["reason"]] += row["denied"]
        return +counts

    def send_sample(self):
        """Returns the number of denials by reason."""
        responses = [fetch(self.port, path, credentials(name), method) for name, method, path in SAMPLE]
        return collections.Counter(headers["X-Lapse-Reason"] for status, headers, _ in responses if status != 200)

    def send_raw(self, target, *headers, method="GET"):
        """Sends a request as dev3, and returns the requests that the application has received."""
        self.application.requests.clear()
        with socket.create_connection(("127.0.0.1", self.port), WAIT_TIMEOUT_S) as client:
            fields = *credentials("dev3").items(), *headers
            client.sendall(conformance.encode_http1(f"{method} {target} HTTP/1.1", fields))
            with client.makefile("rb") as file, contextlib.suppress(ConnectionError):
                conformance.read_http1_response(file)
        return list(self.application.requests)

    def assert_login_is_required(self):
        for method in "GET", "OPTIONS":
            assert fetch(self.port, "/", {"Host": SITE, "X-Forwarded-User": "dev1"}, method)[0] == 401, method
        forged = [(name, "forged") for name in ("X-Original-URL", "X-Lapse-Subject", "X-Lapse-Grant")]
        ((_, headers),) = self.send_raw("/", *forged)
        assert not re.search("forged|Basic |{", str(headers)), headers

    # --- Steps --------------------------------------------------------------------------------------------------------

    def observe_through_outages(self):
        stream, config = self.open_stream("dev2", "/stream"), self.proxy.dir / "agent.conf"
        self.assert_served("no agent")
        self.assert_login_is_required()
        long_lease = config.read_text()
        config.write_text(replace(long_lease, {"lease-ms = 15000": "lease-ms = 1000"}))
        self.follow("## 1. Start an observing agent", "enable")
        eventually("the agent observes", lambda: "observ" in self.cluster.output("operator", "points").lower())
        self.wait_for_checks("NO_GRANT")
        self.assert_served("observing")

        for node in self.cluster.nodes[1:]:
            node.pause()
        self.wait_for_checks("STALE")
        self.assert_served("lost quorum")
        for node in self.cluster.nodes[1:]:
            node.resume()
        self.wait_for_checks("NO_GRANT")
        self.lose_checks()

        self.agent.send(signal.SIGSTOP)
        self.assert_served("frozen agent")
        self.agent.stop(signal.SIGKILL)
        self.assert_served("killed agent")
        config.write_text(long_lease)
        self.agent.start()
        self.wait_for_checks("NO_GRANT")
        assert self.application.identities <= {"", "user:dev1"}, "only a verified subject reaches the application"
        self.revoke(self.grant("dev2"), EXIT_NOT_ENDED)
        self.assert_served("restarted agent")
        assert is_stream_open(*stream)

    def predict_denials(self):
        """Returns the would-be denials of SAMPLE. A short pause of the agent must not lose any check."""
        # HAProxy retries a check for 3 s, so the agent can receive the one that dev3 caused before its first start.
        # lose_checks has caused the rows of dev4, and those of callers that had closed their TCP connection.
        before = self.list_denials(True)
        others = [key[0] for key in before.elements() if key[0] != "user:dev4" and key[-1] != "FOREIGN_CALLER"]
        assert others in ([], ["user:dev3"]), before
        self.agent.send(signal.SIGSTOP)
        threading.Timer(PAUSE_S, self.agent.send, [signal.SIGCONT]).start()
        assert not self.send_sample()
        denied = len(SAMPLE) - 1
        eventually("the denials are listed", lambda: (self.list_denials(True) - before).total() >= denied, pause_s=0.2)
        assert "user:dev3" in self.follow("## 3. Find the users who would be denied", "denials")
        return self.list_denials(True) - before

    def lose_checks(self):
        """Sends a burst of requests as dev4, and one during a long pause. Each must be counted, or be in a gap."""
        for n_requests, pause_s in (BURST, 0), (1, LONG_PAUSE_S):
            before, began_ms = self.list_denials(True).total(), time.time() * 1000
            with contextlib.ExitStack() as stack:
                address = "127.0.0.1", self.port
                clients = [stack.enter_context(socket.create_connection(address)) for _ in range(n_requests)]
                request = conformance.encode_http1("GET / HTTP/1.1", credentials("dev4").items())
                self.agent.send(signal.SIGSTOP)
                for client in clients:
                    client.sendall(request)
                time.sleep(max(pause_s, PAUSE_S))
                self.agent.send(signal.SIGCONT)

                def is_accounted_for(expected=before + n_requests, began_ms=began_ms):
                    gaps = json.loads(self.cluster.output("operator", "denials", "--output", "json"))["gaps"]
                    is_lost = any(gap["cause"] == "CHECKS_LOST" and gap["until_ms"] > began_ms for gap in gaps)
                    return is_lost or self.list_denials(True).total() >= expected

                eventually(f"{n_requests} checks are counted or lost", is_accounted_for, pause_s=0.2)
            self.assert_served("checks are lost")

    def enforce_one_path(self):
        heading, stream = "## 4. Enforce one path", self.open_stream("dev2", "/admin/stream")
        self.follow(heading, "stage ")
        self.wait_for_stage(lambda: self.count_checks("NO_GRANT"))
        self.assert_served("the proxy is switched")
        self.follow(heading, "restart")
        other = self.open_stream("dev2", "/stream")
        eventually("the old stream is closed", lambda: not is_stream_open(*stream))
        self.wait_for_admin()
        self.assert_served("the agent is switched", resets=1)
        assert re.findall(r"(?m)^HTTP/1.1 (\d+)", self.follow(heading, "curl")) == ["403", "200"]

        grant = self.grant("dev2")
        eventually("dev2 has access", lambda: self.fetch_status("dev2", "/admin") == 200)
        enforced = self.open_stream("dev2", "/admin/stream")
        self.revoke(grant, 0)
        assert (is_stream_open(*enforced), is_stream_open(*other)) == (False, True)
        self.assert_served("one path is enforced")
        self.assert_login_is_required()

    def wait_for_stage(self, count):
        """Waits until a counter of the agent stays constant during several requests of every client."""

        def is_constant():
            before = count()
            self.assert_served("the proxy is switching")
            return count() == before

        eventually("the proxy has switched", is_constant)

    def add_paths(self):
        """Switches the stage during a request with a grant, which a reloading proxy checks in its old process."""
        request = conformance.encode_http1("GET /admin HTTP/1.1", credentials("dev1").items())
        with socket.create_connection(("127.0.0.1", self.port), WAIT_TIMEOUT_S) as client:
            client.sendall(request[:-2])
            self.proxy.run_commands(f"stage enforce-path {' '.join(path_spellings.PROTECTED)}")
            eventually("all paths are enforced", lambda: self.fetch_status("dev3", path_spellings.PROTECTED[-1]) == 403)
            eventually("all workers have switched", lambda: not any(self.send_raw("/api/v1/keys") for _ in range(20)))
            client.sendall(request[-2:])
            response = http.client.HTTPResponse(client)
            with contextlib.closing(response):
                response.begin()
                assert response.status == 200, response.headers["X-Lapse-Reason"]

    def try_spellings(self):
        for target in path_spellings.OTHERS:
            assert self.send_raw(target), target
        for target in path_spellings.DISGUISES:
            for received, _ in self.send_raw(target):
                # Traefik normalizes some paths before it selects a router.
                is_normalized = self.proxy.name == "traefik" and received != target
                assert is_normalized and not path_spellings.can_mean_protected_path(received), target[:100]
        assert not self.send_raw("/shop", method="CONNECT")
        seed = int(os.environ.get("LAPSE_SEED", "1"))
        generator = random.Random(seed)
        for _ in range(rounds(200, 3000)):
            target = path_spellings.draw_target(generator)
            for received, _ in self.send_raw(target):
                assert not path_spellings.can_mean_protected_path(received), f"seed {seed}: {target} as {received}"

    def survive_outages_outside_the_path(self):
        self.assert_served("before the outage")
        stream = self.open_stream("dev2", "/stream")
        self.agent.send(signal.SIGSTOP)
        self.assert_served("frozen agent", includes_admin=False)
        self.agent.send(signal.SIGCONT)
        self.agent.stop()
        assert self.fetch_status("dev1", "/admin") != 200
        self.assert_served("stopped agent", includes_admin=False)
        self.agent.start()
        self.wait_for_admin()
        self.assert_served("restarted agent")
        assert is_stream_open(*stream)

    def enforce_all_paths(self, predicted):
        heading, stream = "## 5. Enforce all paths", self.open_stream("dev3", "/stream")
        self.grant("dev2")
        eventually("dev2 has access", lambda: self.fetch_status("dev2", "/admin") == 200)
        self.follow(heading, "stage ")
        eventually("the site is enforced", lambda: all(self.fetch_status("dev3", "/") == 403 for _ in range(10)))
        self.assert_served("all paths are enforced")
        self.follow(heading, "ss --kill")
        assert not is_stream_open(*stream)
        self.assert_served("the connections are reset", resets=1)

        expected, before = collections.Counter(), self.list_denials(False)
        for (*_, reason), count in predicted.items():
            expected[reason] += count
        assert (denied := self.send_sample()) == expected, f"denied {denied}, but predicted {predicted}"
        eventually("the real denials equal the prediction", lambda: self.list_denials(False) - before == predicted, 0.2)

    def roll_back(self):
        heading, stream = "## Roll back", self.open_stream("dev2", "/stream")
        self.follow(heading, "stage observe")
        eventually("dev3 has access", lambda: all(self.fetch_status("dev3", "/admin") == 200 for _ in range(10)))
        self.revoke(self.grant("dev3"), EXIT_NOT_ENDED)
        self.assert_served("only the proxy observes")
        assert is_stream_open(*stream)
        self.follow(heading, "restart")
        self.assert_served("the agent is switched", resets=1)
        stream = self.open_stream("dev2", "/stream")
        self.revoke(self.grant("dev3"), EXIT_NOT_ENDED)
        self.assert_served("the agent observes")
        self.follow(heading, "stage off")
        self.assert_served("Lapse is removed")
        self.assert_login_is_required()
        assert is_stream_open(*stream)
        (exposure,) = self.cluster.exposures(self.proxy.name)
        self.follow(heading, "exposures resolve", changes={"4711": str(exposure.id)})
        assert not self.cluster.exposures(self.proxy.name)


def roll_out(proxy_class):
    """Runs all steps with one proxy."""
    with contextlib.ExitStack() as stack:
        rollout = Rollout(stack, proxy_class)
        rollout.observe_through_outages()
        predicted = rollout.predict_denials()
        rollout.enforce_one_path()
        rollout.add_paths()
        rollout.try_spellings()
        rollout.survive_outages_outside_the_path()
        rollout.enforce_all_paths(predicted)
        rollout.roll_back()
        # tests/support/stages.py runs the blocks of step 2.
        assert rollout.unused_blocks == documents.blocks(GUIDE, "bash", heading="## 2. Observe the site")
