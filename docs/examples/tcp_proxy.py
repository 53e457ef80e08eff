#!/usr/bin/env python3
"""Usage: tcp_proxy.py PORT TARGET-HOST TARGET-PORT RESOURCE CERTIFICATE KEY CA-FILE

A TCP proxy for clients that authenticate with TLS certificates, and have a grant to connect to RESOURCE."""
import asyncio
import ssl
import sys

import lapse_session

if len(sys.argv) != 8:
    sys.exit(__doc__)
port, target_host, target_port, resource, certificate, key, ca_file = sys.argv[1:]


async def forward(agent, reader, writer):
    client = ssl.DER_cert_to_PEM_cert(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))
    address = writer.get_extra_info("peername")[0]
    async with agent.session(certificate=client, address=address, resource=resource, action="connect") as session:
        await session.record()  # The audit log then has every connection, and not only the long ones.
        await session.relay(reader, writer, target_host, target_port)


tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=ca_file)
tls.load_cert_chain(certificate, key)
tls.verify_mode = ssl.CERT_REQUIRED
asyncio.run(lapse_session.serve("tcp_proxy", forward, "127.0.0.1", port, ssl=tls))
