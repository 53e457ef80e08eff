"""Runs a real `lapse provisioner` for the database tests."""

import contextlib
import os
import socket
import threading

from tests.support import harness
from tests.support.harness import eventually
from tests.support.proxies import Process


class Relay:
    """A TCP relay to a Unix socket's path, or to a (host, port). It counts the connections."""

    def __init__(self, target):
        self.target, self.connections = target, 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                self.connections += 1
                server = socket.socket(socket.AF_UNIX if isinstance(self.target, str) else socket.AF_INET)
                server.connect(self.target)
                responses = threading.Thread(target=self._forward_responses, args=(server, client), daemon=True)
                responses.start()
                threading.Thread(target=self._forward_requests, args=(client, server, responses), daemon=True).start()

    def _forward_responses(self, server, client):
        with client, server, contextlib.suppress(OSError):
            while data := server.recv(65536):
                with contextlib.suppress(OSError):
                    client.sendall(data)
            client.shutdown(socket.SHUT_RDWR)

    def _forward_requests(self, client, server, responses):
        with contextlib.suppress(OSError):
            while data := client.recv(65536):
                if self._hold(server, data, responses):
                    return
                server.sendall(data)
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_WR)

    def _hold(self, server, data, responses):
        """Returns whether the relay stops forwarding this connection's requests."""
        return False

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class GrantDelay(Relay):
    """A relay to a database server's socket. It holds the first GRANT and keeps that connection open at the server,
    like a network that retransmits a packet after the sender has given up."""

    def __init__(self, server_socket):
        self.held = None
        super().__init__(str(server_socket))

    def _hold(self, server, data, responses):
        if self.held is not None or b"GRANT " not in data or b"SELECT" in data:
            return False
        self.held = server, data, responses
        return True

    def deliver(self):
        """Sends the held GRANT, and returns when the server has closed that connection."""
        server, data, responses = self.held
        with contextlib.suppress(OSError):
            server.sendall(data)
            server.shutdown(socket.SHUT_WR)
        responses.join()


class Provisioner(Process):
    """`databases` has the database sections of its configuration file."""

    def __init__(self, cluster, name, databases, lease_ms=60000):
        certificate, key, ca_file = cluster.pki.files("proxy1")
        self.cluster, self.path = cluster, cluster.dir / f"{name}.conf"
        self.path.write_text(
            f"""
[cluster]
endpoints = {",".join(node.endpoint for node in cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca_file}
[point]
id = {name}
lease-ms = {lease_ms}
{databases}"""
        )
        super().__init__(name, cluster.dir, harness.LAPSE, "provisioner", "--config", self.path)

    def restart_as_container(self, host):
        """Replaces the process with one that has this host name and keeps its state directory, and waits for its
        scan."""
        self.stop()
        state = f"[point]\nstate-directory = {self.path.with_suffix('.state')}\n"
        self.path.write_text(self.path.read_text().replace(state, "[point]\n").replace("[point]\n", state))
        unshare = ["unshare", "--uts", *([] if os.getuid() == 0 else ["--map-root-user"])]
        self.args = [*unshare, "sh", "-c", f'hostname {host} && exec "$@"', "sh", *self.args[-4:]]
        scans = self.log().count("left by earlier processes")
        return self.start().wait_settled(scans + 1)

    def wait_settled(self, times=1):
        """Waits until the provisioner has reconciled the servers with the cluster `times` times. It does so once per
        start."""
        eventually(
            "the provisioner has scanned the servers", lambda: self.log().count("left by earlier processes") >= times
        )
        return self

    def check(self, standing=False):
        """Returns the output and the exit code of `--check`. The lines about standing access are included only if
        `standing` is true."""
        done = harness.run(harness.LAPSE, "provisioner", "--check", "--config", self.path, check=False)
        return (
            "".join(line for line in done.stdout.splitlines(True) if standing or ": standing access: " not in line)
            + done.stderr,
            done.returncode,
        )
