"""`lapse probe` reports only what it has observed: a route is closed after an explicit rejection, and a violation lasts
until the target closes."""

import http.server
import os
import socket
import ssl
import threading
import time
import unittest

from tests.integrations.probe.probe_targets import LyingPoint, WebPoint
from tests.support.harness import LONG_LEASES, Cluster, eventually, free_ports
from tests.integrations.probe.prober import FAULT, NOT_KNOWN, RIGHT, Prober

ENFORCED = 1


class CachingPoint(WebPoint):
    """Allows a fixed number of requests after the cluster has confirmed the revocation. They take longer than the
    prober's minimum observation."""

    n_stale, is_confirmed = 100, False

    def __init__(self, cluster, *args, **options):
        self.barrier_of = lambda grant: cluster.call("operator", "Enforcement", "GetBarrier", grant_id=grant).barrier
        super().__init__(cluster, *args, **options)

    def allows_access(self):
        if self.seen_grants and not self.grants:
            self.is_confirmed = self.is_confirmed or self.barrier_of(max(self.seen_grants)).outcome == ENFORCED
            self.n_stale -= self.is_confirmed
            return self.n_stale >= 0
        return bool(self.grants)


class StreamingPoint(WebPoint):
    """Sends an endless response while the grant is active."""

    def send_body(self, out):
        while self.continues_streams():
            out.write(b"order 4711\n" * 10_000)  # The total soon exceeds the prober's limit for a page.
            time.sleep(0.02)

    def continues_streams(self):
        return self.allows_access()


class LeakingPoint(StreamingPoint):
    """Denies new requests after a revocation and confirms it, but continues its open responses."""

    def continues_streams(self):
        return True


class StallingPoint(StreamingPoint):
    """Sends no body, and does not close its open responses."""

    def send_body(self, out):
        self.reader.join()


class TimingOutPoint(StreamingPoint):
    """Sends no body, and closes its open responses only some time after a revocation."""

    delay_s = 1

    def send_body(self, out):
        while self.allows_access():
            time.sleep(0.02)
        time.sleep(self.delay_s)


class StatusHandler(http.server.BaseHTTPRequestHandler):
    """Responds to /NNN with the status NNN."""

    def do_GET(self):
        self.send_response(int(self.path[1:]))
        self.send_header("Location", "/200")
        self.end_headers()

    def log_message(self, *_):
        pass


class Evidence(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=1, settings=LONG_LEASES))

    def target(self, point_type, name, ends="ALWAYS", **settings):
        self.point = self.enterContext(point_type(self.cluster, name, [f"{name}/*"], ends=ends))
        return {
            "kind": "http",
            "resource": f"{name}/probe",
            "action": "read",
            "url": f"http://127.0.0.1:{self.point.server.server_port}/",
            "access-ms": 600000,
            "timeout-ms": 30000,
            "bound": "no",
            **settings,
        }

    def serve(self, scheme="http"):
        """Starts a web server, and returns its URL. The prober does not trust its certificate."""
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), StatusHandler))
        if scheme == "https":
            certificate, key, _ = self.cluster.pki.files("proxy1")
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
            context.load_cert_chain(certificate, key)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        return f"{scheme}://127.0.0.1:{server.server_port}"

    def test_a_route_that_rejects_the_prober_is_closed(self):
        plain = self.serve()
        routes = {
            "bypass.port": f"http://127.0.0.1:{free_ports(1)[0]}/",
            "bypass.login": f"{plain}/401",
            "bypass.forbidden": f"{plain}/403",
        }
        code, output = Prober(self.cluster, {"closed": self.target(WebPoint, "closed", **routes)}).once()
        self.assertEqual(code, RIGHT, output)

    def test_a_route_without_an_explicit_rejection_is_inconclusive(self):
        plain, silent = self.serve(), self.enterContext(socket.create_server(("127.0.0.1", 0)))
        routes = {
            "untrusted": f"{self.serve('https')}/200",
            "redirect": f"{plain}/302",
            "path": f"{plain}/404",
            "overloaded": f"{plain}/503",
            "scheme": plain.replace("http", "htpp"),
            "silent": f"http://127.0.0.1:{silent.getsockname()[1]}/",
        }
        targets = {name: self.target(WebPoint, name, **{"bypass.other": url}) for name, url in routes.items()}
        targets["silent"]["timeout-ms"] = 500
        code, output = Prober(self.cluster, targets).once()
        self.assertEqual(code, NOT_KNOWN, output)
        for name in routes:
            self.assertIn(f"{name}: INCONCLUSIVE: cannot verify that the route other is closed", output)

    def test_a_mistyped_database_route_is_inconclusive(self):
        """libpq connects elsewhere, and the port that it uses by default is closed."""
        (port,) = free_ports(1)
        target = {
            "kind": "postgresql",
            "resource": "db/orders",
            "action": "read",
            "server": f"host=127.0.0.1 port={port}",
            "bypass.direct": "db1.example.org:5432",
            "bound": "no",
            "timeout-ms": 500,
        }
        environment = os.environ | {"PGHOST": "127.0.0.1", "PGPORT": str(port)}
        _, output = Prober(self.cluster, {"orders": target}).once(env=environment)
        self.assertIn("orders: INCONCLUSIVE: cannot verify that the route direct is closed", output)

    def test_an_open_response_that_continues_after_a_confirmed_revocation_is_a_fault(self):
        code, output = Prober(self.cluster, {"leak": self.target(LeakingPoint, "leak")}).once()
        self.assertEqual(code, FAULT, output)
        self.assertIn("leak: FAULT: an open response continued after revocation or expiry", output)

    def test_an_open_response_that_stays_open_without_data_is_inconclusive(self):
        target = self.target(StallingPoint, "stall", **{"timeout-ms": 5000})
        code, output = Prober(self.cluster, {"stall": target}).once()
        self.assertEqual(code, NOT_KNOWN, output)
        self.assertIn("stall: INCONCLUSIVE: cannot verify that an open response was terminated", output)

    def test_an_open_response_that_closes_too_late_is_inconclusive(self):
        target = self.target(TimingOutPoint, "late", **{"max-delay-ms": 0, "timeout-ms": 60000})
        for self.point.delay_s in 2, 8, 32:  # On a busy machine, the prober may not read the response in time.
            code, output = Prober(self.cluster, {"late": target}).once()
            if code != RIGHT:
                break
        self.assertEqual(code, NOT_KNOWN, output)
        self.assertIn("late: INCONCLUSIVE: cannot verify that an open response was terminated: it closed only", output)

    def test_a_passing_result_states_whether_an_open_response_was_tested(self):
        delay = {"max-delay-ms": 60000}
        targets = {
            "stream": self.target(StreamingPoint, "stream", **delay),
            "page": self.target(WebPoint, "page", **delay),
            "check-only": self.target(LeakingPoint, "check-only", ends="NOTHING"),
        }
        expected = {
            "stream": "an open connection was terminated",
            "page": "was not tested, because the response did not stay open",
            "check-only": "was not tested, because the enforcement point does not confirm it",
        }
        prober = Prober(self.cluster, targets, interval_s=3600)
        code, output = prober.once()
        self.assertEqual(code, RIGHT, output)
        self.addCleanup(prober.start().stop)
        eventually("the prober logs its coverage", lambda: prober.log().count("probe coverage") == len(targets))
        logged = {line["target"]: line["coverage"] for line in prober.lines("info") if "coverage" in line}
        for name, message in expected.items():
            self.assertRegex(output, f"(?m)^{name}: OK: .*{message}")
            self.assertIn(message, logged[name])

    def test_a_violation_is_measured_until_the_target_closes(self):
        code, output = Prober(
            self.cluster, {"cache": self.target(CachingPoint, "cache", **{"max-watch-ms": 600000, "pause-ms": 40})}
        ).once()
        self.assertEqual(code, FAULT, output)
        self.assertLess(self.point.n_stale, 0, "the prober stopped while the cache was still open")
        self.assertRegex(output, r"the last \d+ ms after the cluster confirmed enforcement\. ")

    def test_a_target_that_does_not_close_is_reported_as_still_open(self):
        code, output = Prober(self.cluster, {"open": self.target(LyingPoint, "open", **{"max-watch-ms": 2000})}).once()
        self.assertEqual(code, FAULT, output)
        self.assertRegex(
            output,
            r"for at least \d+ ms after the cluster confirmed enforcement, and was still open when the test stopped",
        )
