"""Tests the memory that anonymous clients can occupy at a node's login, SCIM and metrics ports."""

import contextlib
import pathlib
import socket
import ssl
import time
import unittest

from tests.support.harness import free_ports
from tests.support.login_cluster import Issuer, LoginCluster, Person

SOCKET_BYTES_MAX = 384 * 1024
N_REQUESTS = 20000


def count_queued_bytes(port):
    """Returns the size of the queues of the node's sockets at `port`, including those that it has closed."""
    rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return sum(int(size, 16) for row in rows if row[1].endswith(f":{port:04X}") for size in row[4].split(":"))


class HttpPorts(unittest.TestCase):
    def send_without_reading(self, port, request, context=None):
        """Pipelines requests on one connection, and returns the size at which the node's queues stop growing."""
        client = self.enterContext(socket.create_connection(("127.0.0.1", port)))
        client = self.enterContext(context.wrap_socket(client)) if context else client
        client.settimeout(0.2)
        with contextlib.suppress(OSError):
            client.sendall(request.encode() * N_REQUESTS)
        largest = -1
        while (queued := count_queued_bytes(port)) > largest:
            largest = queued
            time.sleep(0.2)
        return largest

    def test_G8_unread_responses_occupy_little_socket_memory(self):
        (scim_port,) = free_ports(1)
        cluster = self.enterContext(LoginCluster(settings={"listen-scim": f"127.0.0.1:{scim_port}"}))
        issuer = self.enterContext(Issuer())
        issuer.person, issuer.people["dev1"] = "dev1", {"preferred_username": "dev1", "groups": []}
        cluster.apply_issuer(issuer)
        context = ssl.create_default_context(cafile=cluster.pki.dir / "ca.pem")
        context.check_hostname = False
        post = "POST /lapse.v1.Authentication/Describe HTTP/1.1\r\nHost: lapse\r\nContent-Type: application/json\r\n"
        floods = {
            "login": (cluster.login_ports[0], post + "Content-Length: 2\r\n\r\n{}", context),
            "SCIM": (scim_port, "GET /scim/v2/Schemas HTTP/1.1\r\nHost: lapse\r\n\r\n", context),
            "metrics": (cluster.nodes[0].http_port, "GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"),
        }
        queued = {name: self.send_without_reading(*flood) for name, flood in floods.items()}
        print(f"bytes queued for one connection: {queued}")
        self.assertLess(max(queued.values()), SOCKET_BYTES_MAX, queued)
        Person(cluster, "dev1").log_in()
        self.assertTrue(cluster.nodes[0].is_ready())
