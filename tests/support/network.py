"""A private network for a test. Each node and each enforcement point runs in its own network namespace, with one
address on a bridge. Traffic between any two can be cut in either direction. The network is invisible from outside, and
is removed when the test exits.

A cut is silent, like a real network failure: packets go to a link-layer address that no host has. The sender gets no
error, and connections stay open."""

import contextlib
import ctypes
import fcntl
import os
import socket
import struct
import subprocess
import threading
import time
from queue import SimpleQueue

from tests.support.namespaces import require_own_network

BRIDGE = "10.77.0.254"
UNUSED = "10.77.0.253"
NOBODY = "02:00:00:00:00:01"
HERE, FAR = "10.78.0.1", "10.78.0.2"
TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001


def ip(*args, place=()):
    subprocess.run([*place, "ip", *args], check=True)


def set_namespace(file):
    """Moves the calling thread to the network namespace that `file` refers to."""
    if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), 0) != 0:
        raise OSError(ctypes.get_errno(), f"cannot enter the network namespace {file.name}")


def add_distant_address(delay_s):
    """Forwards each packet that is sent to FAR to HERE, after `delay_s` and with FAR as its source. Swapping the two
    addresses keeps all checksums valid."""
    tun, packets = os.open("/dev/net/tun", os.O_RDWR), SimpleQueue()
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN_NO_PI))
    ip("address", "add", f"{HERE}/24", "dev", "far")
    for device in ("lo", "far"):
        ip("link", "set", device, "up")

    def receive():
        while packet := os.read(tun, 65536):
            if packet[0] >> 4 == 4:
                packets.put((time.monotonic() + delay_s, packet[:12] + packet[16:20] + packet[12:16] + packet[20:]))

    def deliver():
        for due, packet in iter(packets.get, None):
            time.sleep(max(0, due - time.monotonic()))
            os.write(tun, packet)

    for work in (receive, deliver):
        threading.Thread(target=work, daemon=True).start()


class SlowLink:
    """Forwards the connections to a node's peer port at a limited rate, and counts the bytes towards the node."""

    def __init__(self, port, target_port):
        self.bytes_per_second, self.carried, self.target_port = float("inf"), 0, target_port
        self.listener = socket.create_server(("127.0.0.1", port))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, outside):
        with outside, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.target_port)) as node:
            threading.Thread(target=self.forward, args=(node, outside, False), daemon=True).start()
            self.forward(outside, node, True)

    def forward(self, source, target, is_limited):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(16384):
                if is_limited:
                    self.carried += len(data)
                    time.sleep(len(data) / self.bytes_per_second)
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class Host:
    """A network namespace that represents one host."""

    def __init__(self, number):
        self.address, self.port = f"10.77.0.{number}", f"port{number}"
        self.holder = subprocess.Popen(["unshare", "--net", "sleep", "infinity"])
        self.command = ["nsenter", f"--target={self.holder.pid}", "--net"]
        while os.readlink(f"/proc/{self.holder.pid}/ns/net") == os.readlink("/proc/self/ns/net"):
            time.sleep(0.001)
        ip("link", "add", self.port, "type", "veth", "peer", "name", "eth0", "netns", str(self.holder.pid))
        ip("link", "set", self.port, "master", "br0", "up")
        ip("link", "set", "lo", "up", place=self.command)
        ip("address", "add", f"{self.address}/24", "dev", "eth0", place=self.command)
        ip("link", "set", "eth0", "up", place=self.command)
        self.cut_from = set()

    def cut(self, other):
        """Drops all packets from this host to the other one from now on."""
        ip("neigh", "replace", other.address, "lladdr", NOBODY, "nud", "permanent", "dev", "eth0", place=self.command)
        self.cut_from.add(other)

    def reconnect(self, other):
        """Reverts `cut` for one destination."""
        ip("neigh", "del", other.address, "dev", "eth0", place=self.command)
        self.cut_from.remove(other)

    @contextlib.contextmanager
    def blocked(self, other, port):
        """Drops the packets from this host to one TCP port of the other host for the duration of the block."""
        rule = "to", other.address, "ipproto", "tcp", "dport", str(port), "table", "100"
        ip("neigh", "replace", UNUSED, "lladdr", NOBODY, "nud", "permanent", "dev", "eth0", place=self.command)
        ip("route", "replace", "default", "via", UNUSED, "table", "100", place=self.command)
        ip("rule", "add", *rule, place=self.command)
        try:
            yield
        finally:
            ip("rule", "del", *rule, place=self.command)

    def heal(self):
        for other in list(self.cut_from):
            self.reconnect(other)

    @contextlib.contextmanager
    def entered(self):
        """Sockets, threads and processes that the calling thread creates in the block belong to this namespace."""
        with open("/proc/thread-self/ns/net") as previous, open(f"/proc/{self.holder.pid}/ns/net") as namespace:
            set_namespace(namespace)
            try:
                yield
            finally:
                set_namespace(previous)

    def close(self):
        ip("link", "del", self.port)
        self.holder.kill()
        self.holder.wait()


class Network:
    def __init__(self, places):
        require_own_network()
        if subprocess.run(["ip", "link", "show", "br0"], capture_output=True).returncode != 0:
            ip("link", "add", "br0", "type", "bridge")
            ip("address", "add", f"{BRIDGE}/24", "dev", "br0")
            ip("link", "set", "br0", "up")
        self.places = [Host(i + 1) for i in range(places)]

    def add_host(self):
        self.places.append(Host(len(self.places) + 1))
        return self.places[-1]

    def cut(self, some, others, there=True, back=True):
        for a in some:
            for b in others:
                if there:
                    a.cut(b)
                if back:
                    b.cut(a)
        return time.monotonic_ns()

    def heal(self):
        for place in self.places:
            place.heal()

    def close(self):
        for place in self.places:
            place.close()
