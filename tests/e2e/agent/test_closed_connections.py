"""Tests revocations for connections that the proxy has already closed, on this kernel and on a simulated Linux 5.15.

The test is the proxy itself, so that it controls the state of each socket."""

import contextlib
import socket
import subprocess

import pytest

from tests.support.harness import BUILD, LAPSE, WAIT_TIMEOUT_S, Cluster, eventually, free_ports, principal
from tests.support.proxies import Process, fetch

FIN_WAIT1, FIN_WAIT2 = 4, 5
CONFIG = """
[cluster]
endpoints = {endpoint}
certificate = {files[0]}
key = {files[1]}
ca-file = {files[2]}
[point]
id = web1
scope = web/*
state-directory = {directory}/agent
[http]
listen = 127.0.0.1:{agent_port}
proxy = haproxy
[connections]
ports = {port}
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = web/${{path}}
action = read
"""


@pytest.fixture(scope="module")
def cluster():
    if subprocess.run(["capsh", "--has-p=cap_net_admin"], stderr=subprocess.DEVNULL, check=False).returncode:
        pytest.skip("requires CAP_NET_ADMIN")
    with Cluster(nodes=1) as started:
        yield started


def read_state(client):
    """Returns the TCP state of the proxy's end of the connection."""
    with open("/proc/net/tcp") as table:
        ends = [f"0100007F:{end[1]:04X}" for end in (client.getpeername(), client.getsockname())]
        return next((int(row[3], 16) for row in map(str.split, table) if row[1:3] == ends), None)


@pytest.mark.parametrize("is_old", [False, True], ids=["this kernel", "Linux 5.15"])
def test_G5_G11_a_revocation_succeeds_once_a_closed_connection_carries_no_data(cluster, is_old):
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        (agent_port,), port = free_ports(1), listener.getsockname()[1]
        settings = {"endpoint": cluster.nodes[0].endpoint, "files": cluster.pki.files("proxy1")}
        config = cluster.dir / "agent.conf"
        config.write_text(CONFIG.format(directory=cluster.dir, agent_port=agent_port, port=port, **settings))
        preload = ["env", f"LD_PRELOAD={BUILD}/tests/e2e/libold-kernel.so"] if is_old else []
        agent = Process("agent", cluster.dir, *preload, LAPSE, "agent", "--config", config, ready_port=agent_port)
        stack.callback(agent.start().stop)

        def connect(name, user="dev1"):
            path = f"{name}-{port}"
            grant = cluster.request_active(resource=f"web/{path}", subject=principal(user), actions=["read"])
            client = stack.enter_context(socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT_S))
            server = stack.enter_context(listener.accept()[0])
            headers = {
                "X-Original-URI": f"/{path}",
                "X-Original-Method": "GET",
                "X-Forwarded-User": user,
                "X-Client-Connection": f"127.0.0.1 {client.getsockname()[1]} 127.0.0.1 {port} HTTP/1.1",
            }
            eventually("the request is admitted", lambda: fetch(agent_port, "/auth", headers)[0] == 200)
            return grant, client, server

        def revoke_in_state(grant, client, state):
            eventually("the socket has its state", lambda: read_state(client) == state)
            cluster.lapse("operator", "revoke", grant.id, "--reason", "test")

        _, bystander, bystander_server = connect("bystander", "dev2")

        grant, client, server = connect("closed")
        server.close()
        revoke_in_state(grant, client, FIN_WAIT2)

        grant, client, server = connect("half-closed")  # The proxy could still receive an upload.
        server.shutdown(socket.SHUT_WR)
        revoke_in_state(grant, client, FIN_WAIT2)
        with pytest.raises(ConnectionAbortedError):
            server.recv(1, socket.MSG_DONTWAIT)

        grant, client, server = connect("unread")  # The kernel would still deliver the rest of a download.
        sent = server.send(bytes(10_000_000), socket.MSG_DONTWAIT)
        server.close()
        revoke_in_state(grant, client, FIN_WAIT1)
        if not is_old:  # The simulation cannot discard the queued data, as the real Linux 5.15 does.
            received = 0
            with contextlib.suppress(ConnectionError, BlockingIOError):
                client.setblocking(False)
                while data := client.recv(65536):
                    received += len(data)
            assert received < sent

        bystander.sendall(b"x")
        assert bystander_server.recv(1) == b"x"
