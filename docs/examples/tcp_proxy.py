#!/usr/bin/python3
"""A TCP proxy that checks each connection with Lapse, and closes it when its grant expires or is revoked. See
docs/guides/custom-proxies.md.

    tcp_proxy.py PORT TARGET-HOST TARGET-PORT RESOURCE CERTIFICATE KEY CA-FILE

Clients authenticate with TLS certificates. The environment variable LAPSE_AGENT contains the agent's URL."""
import asyncio, json, os, socket, ssl, struct, sys, urllib.request

PORT, HOST, TARGET_PORT, RESOURCE, CERTIFICATE, KEY, CA_FILE = sys.argv[1:]
AGENT = os.environ.get("LAPSE_AGENT", "http://127.0.0.1:7480")
program = {}  # Contains {"program": ID of this run} while the event stream is open.
connections = {}  # Maps a connection's name to its client and target streams.


async def ask(path, question):
    body = json.dumps(program | question).encode()
    request = urllib.request.Request(AGENT + path, body, {"Content-Type": "application/json"})
    return json.load(await asyncio.to_thread(urllib.request.urlopen, request, timeout=10))


def cut(name):
    for side in connections.get(name, []):
        sock = side.get_extra_info("socket")
        if sock is not None and sock.fileno() != -1:  # One side may already be closed.
            # Discard the kernel's send buffer.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            side.transport.abort()


def close(side):
    if not side.is_closing():  # After a second close(), asyncio can no longer abort a TLS connection.
        side.close()


async def follow_agent():
    while True:
        try:
            url = AGENT + "/v1/connections?program=tcp_proxy"
            with await asyncio.to_thread(urllib.request.urlopen, url, timeout=5) as stream:
                while line := await asyncio.to_thread(stream.readline):
                    if line.startswith(b"data: "):
                        event = json.loads(line[6:])
                        program.update(event) if "program" in event else cut(event["connection"])
        except OSError as error:
            print("lost the connection to the agent:", error, file=sys.stderr)
        program.clear()
        before = list(connections)  # Close the existing connections, because a new stream confirms that none are open.
        # The agent denies new connections until the stream is reopened.
        while any(name in connections for name in before):
            [cut(name) for name in before]
            await asyncio.sleep(0.1)
        await asyncio.sleep(1)


async def pass_on(reader, writer):
    try:
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
    finally:
        close(writer)


async def serve(reader, writer):
    name = "{}:{}".format(*writer.get_extra_info("peername"))
    # Record the connection first, because a close event can precede the response to the check.
    sides = connections[name] = [writer]
    try:
        who = ssl.DER_cert_to_PEM_cert(writer.get_extra_info("ssl_object").getpeercert(True))
        question = {"connection": name, "certificate": who, "resource": RESOURCE, "action": "connect"}
        if (await ask("/v1/check", question))["permit"]:
            await ask("/v1/connections", {"record": name})  # Record the session, even if it is short.
            target_reader, target = await asyncio.open_connection(HOST, TARGET_PORT)
            sides.append(target)
            await asyncio.gather(pass_on(reader, target), pass_on(target_reader, writer), return_exceptions=True)
    finally:
        close(writer)
        await asyncio.gather(*(side.wait_closed() for side in sides), return_exceptions=True)
        del connections[name]
        # Report only after both sockets are closed, because a revocation waits for this.
        await ask("/v1/connections", {"ended": name})


async def main():
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=CA_FILE)
    tls.load_cert_chain(CERTIFICATE, KEY)
    tls.verify_mode = ssl.CERT_REQUIRED
    # Bind the port before opening the stream. A new stream confirms that the previous run has exited, and a free port
    # proves it.
    server = await asyncio.start_server(serve, "127.0.0.1", PORT, ssl=tls)
    await asyncio.gather(server.serve_forever(), follow_agent())


asyncio.run(main())
