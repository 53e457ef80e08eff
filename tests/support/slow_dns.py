"""A DNS server that a test can make slow, silent or failing. Programs reach it through the C library's own resolver.

    pytestmark = pytest.mark.isolated(by=namespaces.mounts)

    with slow_dns.NameServer({"lapse1.example.org": ["127.0.1.1"]}) as dns:
        dns.delay_s = 5                   # every lookup now succeeds after 5 s, as when the first of two servers is
                                          down

The test runs in private mount and network namespaces, so neither the server nor its /etc/resolv.conf is visible
outside. For processes in a network.Host, pass address=network.BRIDGE after the Network has been created.
"""

import collections
import ipaddress
import os
import select
import socket
import struct
import subprocess
import tempfile
import threading
import time

from tests.support.namespaces import require_own_network

HEADER_SIZE = 12
TYPE_OF_IP_VERSION = {4: 1, 6: 28}  # A, AAAA
NO_ERROR, SERVER_FAILURE, NO_SUCH_NAME = 0, 2, 3
# The resolver's largest timeout, so that the server alone determines how long a lookup takes.
RESOLVER_OPTIONS = "timeout:30 attempts:5"


def parse_question(query):
    """Returns the name, the record type and the encoded question of a query."""
    labels, offset = [], HEADER_SIZE
    while length := query[offset]:
        labels.append(query[offset + 1 : offset + 1 + length].decode())
        offset += 1 + length
    return ".".join(labels).lower(), struct.unpack_from(">H", query, offset + 1)[0], query[HEADER_SIZE : offset + 5]


class NameServer:
    """A test may change these attributes at any time. They also apply to queries that are already waiting.

    zone       maps each name to a list of IPv4 and IPv6 addresses
    delay_s    how long each query waits for its response; math.inf holds all responses until the value is lowered
    is_failing responds with SERVFAIL
    lookups    counts the queries of type A for each name
    clients    counts the queries from each source address
    """

    def __init__(self, zone, address="127.0.0.53"):
        self.zone, self.address = dict(zone), address
        self.delay_s, self.is_failing = 0, False
        self.lookups, self.clients = collections.Counter(), collections.Counter()

    def __enter__(self):
        require_own_network()
        assert os.environ.get("LAPSE_IN_MOUNT_NAMESPACE"), "the test must run in its own mount namespace"
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((self.address, 53))
        self.files = {
            "/etc/resolv.conf": f"nameserver {self.address}\noptions {RESOLVER_OPTIONS}\n",
            "/etc/nsswitch.conf": "hosts: files dns\n",
        }
        for path, content in self.files.items():
            with tempfile.NamedTemporaryFile("w", prefix="lapse-dns-") as file:
                file.write(content)
                file.flush()
                os.chmod(file.name, 0o644)
                subprocess.run(["mount", "--bind", file.name, path], check=True)
        self.is_stopping = False
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()
        return self

    def __exit__(self, *exception):
        self.is_stopping = True
        self.thread.join()
        self.socket.close()
        for path in self.files:
            subprocess.run(["umount", "--lazy", path], check=True)

    def serve(self):
        waiting = collections.deque()
        while not self.is_stopping:
            if select.select([self.socket], [], [], 0.02)[0]:
                query, client = self.socket.recvfrom(512)
                name, record_type, _ = parse_question(query)
                self.lookups[name] += record_type == TYPE_OF_IP_VERSION[4]
                self.clients[client[0]] += 1
                waiting.append((time.monotonic(), query, client))
            while waiting and time.monotonic() - waiting[0][0] >= self.delay_s:
                _, query, client = waiting.popleft()
                self.socket.sendto(self.build_response(query), client)

    def build_response(self, query):
        name, record_type, question = parse_question(query)
        code = SERVER_FAILURE if self.is_failing else NO_ERROR if name in self.zone else NO_SUCH_NAME
        addresses = [ipaddress.ip_address(address) for address in self.zone.get(name, ())] if code == NO_ERROR else []
        # Each record refers to the name in the question, has class IN and a TTL of 0.
        records = [
            struct.pack(">HHHIH", 0xC000 | HEADER_SIZE, record_type, 1, 0, len(address.packed)) + address.packed
            for address in addresses
            if TYPE_OF_IP_VERSION[address.version] == record_type
        ]
        return query[:2] + struct.pack(">HHHHH", 0x8580 | code, 1, len(records), 0, 0) + question + b"".join(records)
