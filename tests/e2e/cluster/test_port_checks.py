"""Tests that TCP checks and certificate monitors are neither counted nor logged as failures."""

import contextlib
import itertools
import socket
import ssl
import struct

from tests.support.harness import LAPSE, WAIT_TIMEOUT_S, Cluster, eventually, run


def check_port(address, n_flights, resets, identity=None):
    """Sends the client's first `n_flights` of the TLS handshake, and disconnects with a FIN or a reset."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if identity:
        context.load_cert_chain(*identity)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing)
    with socket.create_connection(address, WAIT_TIMEOUT_S) as connection:
        while n_flights > 0:
            with contextlib.suppress(ssl.SSLWantReadError):
                tls.do_handshake()
            n_flights -= outgoing.pending > 0
            connection.sendall(outgoing.read())
            assert incoming.write(connection.recv(65536)) > 0, "the node has not responded"
        if resets:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def test_only_a_client_with_a_wrong_certificate_is_counted_and_logged(tmp_path):
    run(LAPSE, "pki", "init", "--domain", "example.org", "--dir", tmp_path / "pki")
    run(LAPSE, "pki", "issue", "user/dev1", "--name", "dev1", "--dir", tmp_path / "pki")
    untrusted = tmp_path / "pki/dev1.pem", tmp_path / "pki/dev1.key"
    with Cluster(nodes=1) as cluster:
        (node,) = cluster.nodes
        for port, message in (node.client_port, "connection refused"), (node.peer_port, "peer connection lost"):
            for n_flights, resets in itertools.product(range(3), (False, True)):
                check_port((node.host, port), n_flights, resets)
            check_port((node.host, port), 2, False, untrusted)
            lines = eventually("a failure is logged", lambda: [x for x in node.log().splitlines() if message in x])
            assert len(lines) == 1 and "untrusted CA" in lines[0], lines
        assert node.metric("lapse_connections_refused_total") == 1
