#!/usr/bin/python3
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


async def forward(agent, reader, writer):
    lines = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")[:-2]
    authorization = next((line[14:].strip() for line in lines if line.lower().startswith("authorization:")), "")
    # The target receives no credential, and closes the connection after one response.
    lines = [line for line in lines if not line.lower().startswith(("authorization:", "connection:", "upgrade:"))]
    head = "\r\n".join([*lines, "Connection: close", "", ""]).encode("latin-1")
    access = {"resource": "web/reports", "action": "read", "address": writer.get_extra_info("peername")[0]}
    try:
        async with agent.session(**access, **identify(authorization)) as session:
            await session.relay(reader, writer, *target, preface=head)
    except lapse_session.Denied:
        writer.write(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
    except lapse_session.Unavailable:
        writer.write(b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")


asyncio.run(lapse_session.serve("http_proxy", forward, *listen))
