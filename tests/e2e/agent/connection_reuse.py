"""Counts the connections that a reverse proxy opens to the agent. `pytest-3 -s` prints the counts."""

import concurrent.futures
import contextlib
import http.client
import selectors
import socket
import threading

from tests.e2e.agent.conformance import CREDENTIALS, Application, require_proxies
from tests.support import reverse_proxies
from tests.support.harness import Cluster


class CountingRelay:
    """Forwards TCP connections to `target_port`, and counts them."""

    def __init__(self):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port, self.target_port, self.count = self.listener.getsockname()[1], None, 0
        self.count_lock = threading.Lock()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.forward, args=(self.listener.accept()[0],), daemon=True).start()

    def forward(self, client):
        with client, contextlib.suppress(OSError), selectors.DefaultSelector() as selector:
            with socket.create_connection(("127.0.0.1", self.target_port)) as server:
                selector.register(client, selectors.EVENT_READ, server)
                selector.register(server, selectors.EVENT_READ, client)
                # HAProxy's health checks also open connections.
                if not client.recv(12, socket.MSG_PEEK).startswith(b"GET /healthz"):
                    with self.count_lock:
                        self.count += 1
                while (ready := selector.select()[0][0]) and (data := ready.fileobj.recv(65536)):
                    ready.data.sendall(data)


class ConnectionReuse:
    """The case. A subclass sets `proxy_class`."""

    REQUESTS = 400
    # The number of concurrent clients up to which the proxy reuses its connections.
    reuses_up_to = 8

    def count_connections(self, path, status, clients):
        """Sends REQUESTS requests from concurrent clients, and returns the new connections per request."""

        def send(_):
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.proxy.port)) as connection:
                for _ in range(self.REQUESTS // clients):
                    connection.request("GET", path, headers=CREDENTIALS)
                    response = connection.getresponse()
                    self.assertEqual(response.status, status, response.read())

        before = self.relay.count
        with concurrent.futures.ThreadPoolExecutor(clients) as pool:
            list(pool.map(send, range(clients)))
        return (self.relay.count - before) / self.REQUESTS

    def test_the_proxy_reuses_its_connections_to_the_agent_if_that_is_safe(self):
        require_proxies(self.proxy_class)
        self.relay = CountingRelay()
        self.proxy = self.proxy_class(self.enterContext(Cluster()), Application().port, check_port=self.relay.port)
        self.relay.target_port = self.proxy.agent_port
        self.enterContext(self.proxy).grant("/start")
        for path, status in ("/start", 200), ("/other", 403):
            for clients in 1, 8:
                rate = self.count_connections(path, status, clients)
                print(f"{self.proxy.name}, status {status}, {clients} clients: {rate:.3f} connections per request")
                with self.subTest(status=status, clients=clients):
                    self.assertGreater(self.relay.count, 0)
                    if isinstance(self.proxy, reverse_proxies.Caddy):
                        self.assertEqual(rate, 1, "a connection in Caddy's pool can lead to the application")
                    elif clients <= self.reuses_up_to:
                        self.assertLess(rate, 0.1)
