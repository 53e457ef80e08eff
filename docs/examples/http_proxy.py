#!/usr/bin/env python3
"""Usage: http_proxy.py LISTEN-ADDRESS TARGET-ADDRESS

A streaming HTTP proxy for clients that present the token of a grant to read web/reports. Each address is HOST:PORT."""
import asyncio
import sys

import lapse_session

if len(sys.argv) != 3:
    sys.exit(__doc__)
listen, target = (address.rsplit(":", 1) for address in sys.argv[1:])


def identify(authorization):
    return {"token": authorization.removeprefix("Bearer ")}


def encode_denial(error):
    """A load balancer stops using a server that closes a connection without a response."""
    status = b"503 Service Unavailable" if error.is_outage else b"403 Forbidden"
    return b"HTTP/1.1 %b\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % status


async def forward(agent, reader, writer):
    lines = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")[:-2]
    authorization = next((line[14:].strip() for line in lines if line.lower().startswith("authorization:")), "")
    # The target receives no credential, and closes the connection after one response.
    lines = [line for line in lines if not line.lower().startswith(("authorization:", "connection:", "upgrade:"))]
    head = "\r\n".join([*lines, "Connection: close", "", ""]).encode("latin-1")
    access = {"resource": "web/reports", "action": "read", "address": writer.get_extra_info("peername")[0]}
    try:
        async with agent.session(**access, **identify(authorization)) as session:
            await session.relay(reader, writer, *target, preface=head, denial=encode_denial)
    except lapse_session.Error as error:
        if not writer.is_closing():  # A termination has already closed the connection of a relay.
            writer.write(encode_denial(error))


asyncio.run(lapse_session.serve("http_proxy", forward, *listen))
