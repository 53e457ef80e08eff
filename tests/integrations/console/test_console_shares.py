"""Floods each route of a shared console as one user. That user must stay within a share of the console's connections
and memory, and another user must be served meanwhile (G8).

The routes come from the console's route table and from the API's schema, so a new route needs no entry here. A sample
runs by default, and every combination with LAPSE_LONG=1."""

import contextlib
import itertools
import pathlib
import re

import pytest

from tests.fault.request_client import list_methods
from tests.integrations.console.shared_console import Browser, SharedConsole
from tests.support.floods import Flood, encode_request, raise_descriptor_limit
from tests.support.harness import BULK_REQUESTERS, IS_LONG, ROOT, eventually, run

pytestmark = pytest.mark.no_sanitizer

MIB = 1024 * 1024
SLOTS = 256  # LIMIT_CONSOLE_SLOTS_PER_SUBJECT
OUTPUT_SHARE = 256 * MIB  # Half of LIMIT_CONSOLE_OUTPUT_BYTES.
FLOOD_SIZE = 300
LARGE_BODY = {"padding": "x" * 500_000}
WATCH, LIST, LOGOUT = "/lapse.v1.Grants/Watch", "/lapse.v1.Grants/List", "/console/logout"
ACCESS = {"resource": "web/reports", "actions": ["read"], "justification": "order 4711", "duration_ms": 3_600_000}


def list_routes(*sample):
    """Returns the method and the path of each route. Without LAPSE_LONG, it returns only the paths in `sample`."""
    source = (ROOT / "client/integrations/console/routes.c").read_text()
    table = re.search(r"routes\[\] = \{(.*?)\n\};", source, re.S)[1]
    rows = re.findall(r'\{(?:MHD_HTTP_METHOD_(\w+)|NULL), "([^"]+)"', table)
    assert len(rows) == table.count("{")
    routes = [("GET", "/")]
    for method, path in rows:
        suffixes = [name for name in list_methods() if "." not in name] if path.endswith(".") else [""]
        routes += [(method or "POST", path + suffix) for suffix in suffixes]
    assert set(sample) <= {path for _, path in routes}
    return [(method, path) for method, path in routes if IS_LONG or path in sample]


class ConsoleShares(SharedConsole):
    cluster_options = {"settings": BULK_REQUESTERS}
    numbers = itertools.count()

    @classmethod
    def setUpClass(cls):
        raise_descriptor_limit()
        super().setUpClass()

    def setUp(self):
        """Restarts the console, because a test could reuse the memory that an earlier one has freed."""
        self.assertEqual(self.console.stop(), 0)
        type(self).console = self.start_console()
        self.bystander = self.log_in("dev2")

    def log_in(self, name):
        """Logs in from a new address, because nginx limits the logins of each address."""
        return Browser(self, f"127.0.1.{next(self.numbers) % 250 + 1}").log_in(name)

    def encode(self, browser, method, path, body):
        """Returns a request as the reverse proxy sends it. The floods bypass nginx, which has its own limits."""
        headers = {"Host": self.url.removeprefix("https://"), "Cookie": browser.cookie, "Connect-Timeout-Ms": 3_600_000}
        return encode_request(method, f"{path}{'x' if path[1:].endswith('/') else ''}?resource=web/a", headers, body)

    def read_peak_memory(self):
        status = pathlib.Path(f"/proc/{self.console.process.pid}/status").read_text()
        return 1024 * int(re.search(r"VmHWM:\s*(\d+)", status)[1])

    def read_socket_queues(self, side="sport"):
        """Returns the numbers of unread and of unsent bytes in the console's sockets, or in its clients' sockets."""
        rows = [line.split() for line in run("ss", "-Htn", f"{side} = :{self.http_port}").stdout.splitlines()]
        return sum(int(row[1]) for row in rows), sum(int(row[2]) for row in rows)

    def assert_bystander_is_served(self):
        self.assertEqual(Browser(self).ask("GET", "/")[0], 200)
        with self.bystander.send("POST", WATCH, {}, Connection="close") as events:
            self.assertEqual(events.status, 200)
            status, response = self.bystander.call("Grants/Request", **ACCESS)
            self.assertEqual(status, 200, response)
            self.assertTrue(any(response["grant"]["id"].encode() in line for line in events))

    @contextlib.contextmanager
    def pause_cluster(self):
        self.cluster.nodes[0].pause()
        try:
            yield
        finally:
            self.cluster.nodes[0].resume()

    @pytest.mark.enumeration(has_sample=True)
    def test_G8_the_waiting_requests_of_all_logins_of_a_user_have_one_share(self):
        for method, path in list_routes(WATCH, LIST):
            name = f"flooder{next(self.numbers)}"
            with self.subTest(path=path):
                browsers = self.log_in(name), self.log_in(name)
                with Flood() as flood:
                    with self.pause_cluster():
                        for browser in browsers * (FLOOD_SIZE // 2):
                            flood.send(self.http_port, self.encode(browser, method, path, {}))
                        eventually("the console rejects the excess", lambda: flood.count_open() <= SLOTS)
                    self.assert_bystander_is_served()
                self.assert_bystander_is_served()  # The console may still work on the abandoned requests.
                for browser in browsers:
                    self.assertEqual(browser.ask("POST", LOGOUT, {})[0], 401 if path == LOGOUT else 200)

    @pytest.mark.enumeration(has_sample=True)
    def test_G8_unfinished_requests_take_little_memory(self):
        user, before = self.log_in("dev1"), self.read_peak_memory()
        # The console routes a request only when it is complete, so one RPC represents the others.
        cases = [(user, method, path) for method, path in list_routes(LIST) if path == LIST or "." not in path]
        cases += [(Browser(self), "POST", "/console/session")] * IS_LONG
        for browser, method, path in cases:
            with self.subTest(path=path), Flood() as flood:
                request = self.encode(browser, method, path, LARGE_BODY)[:-1]
                for _ in range(FLOOD_SIZE):
                    flood.send(self.http_port, request)
                eventually(
                    "the console has read the bodies",
                    lambda: self.read_socket_queues("dport")[1] + self.read_socket_queues()[0] == 0,
                )
                self.assertLess(self.read_peak_memory() - before, FLOOD_SIZE * len(request) / 2)
                self.assert_bystander_is_served()
        eventually("the user's share is free again", lambda: user.call("Grants/List")[0] == 200)

    def test_a_rejected_user_is_logged_and_can_log_out(self):
        user = self.log_in("dev1")
        with Flood() as flood:
            for _ in range(SLOTS):
                client = flood.send(self.http_port, self.encode(user, "POST", WATCH, {}))
                self.assertEqual(client.recv(12), b"HTTP/1.1 200")
            status, error = user.call("Grants/List")
            self.assertEqual((status, error.get("code")), (429, "resource_exhausted"))
            eventually("the log names the user", lambda: re.search("share.*user:dev1.*requests", self.console.log()))
            self.assertEqual(user.ask("POST", LOGOUT, {}), (200, {}))
            eventually("the logout closes the streams", lambda: flood.count_open() == 0)

    def assert_unread_output_is_bounded(self, path, message, n_requests):
        """Sends requests whose output of about 10 MB each is never read."""
        user = self.log_in(f"flooder{next(self.numbers)}")
        labels = [{"key": f"label{i}", "value": '"' * 255} for i in range(16)]
        for _ in range(1000):
            status, response = user.call("Grants/Request", **ACCESS | {"labels": labels, "justification": '"' * 1024})
            self.assertEqual(status, 200, response)
        before = self.read_peak_memory()
        with Flood() as flood:
            for _ in range(n_requests):
                flood.send(self.http_port, self.encode(user, "POST", path, message)).recv(1)
            eventually("the user exhausts the share", lambda: re.search("share.*flooder.*memory", self.console.log()))
            self.assert_bystander_is_served()
            self.assertLess(self.read_peak_memory() - before + self.read_socket_queues()[1], 1.5 * OUTPUT_SHARE)

    @pytest.mark.enumeration
    def test_G8_unread_responses_stay_within_the_share(self):
        self.assert_unread_output_is_bounded(LIST, {"page_size": 1000}, 150)

    @pytest.mark.enumeration
    def test_G8_unread_events_stay_within_the_share(self):
        self.assert_unread_output_is_bounded(WATCH, {"snapshot": True}, 60)
