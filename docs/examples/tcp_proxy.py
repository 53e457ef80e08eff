#!/usr/bin/python3
"""A proxy that lets in whom Lapse allows, and cuts them off when their access ends: docs/guides/custom-proxies.md.

    tcp_proxy.py PORT TARGET-HOST TARGET-PORT RESOURCE CERTIFICATE KEY AUTHORITIES

Clients connect with TLS; their certificates say who they are. The agent listens at LAPSE_AGENT."""
import asyncio, json, os, socket, ssl, struct, sys, urllib.request

PORT, HOST, TARGET_PORT, RESOURCE, CERTIFICATE, KEY, AUTHORITIES = sys.argv[1:]
AGENT = os.environ.get("LAPSE_AGENT", "http://127.0.0.1:7480")
program = {}      # {"program": the id that the agent knows us by}, while its stream is open
connections = {}  # by name: the sides of client and target

async def ask(path, question):
    body = json.dumps(program | question).encode()
    request = urllib.request.Request(AGENT + path, body, {"Content-Type": "application/json"})
    return json.load(await asyncio.to_thread(urllib.request.urlopen, request, timeout=10))

def cut(name):
    for side in connections.get(name, []):  # at once: what the kernel has still to send is dropped, too
        side.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        side.transport.abort()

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
            print("the agent is away:", error, file=sys.stderr)
        program.clear()
        before = list(connections)  # nobody would tell us when their access ends; and a new stream says that there are none
        while any(name in connections for name in before):  # others may try meanwhile: without a stream nobody is let in
            [cut(name) for name in before]
            await asyncio.sleep(0.1)
        await asyncio.sleep(1)

async def pass_on(reader, writer):
    try:
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
    finally:
        writer.close()

async def serve(reader, writer):
    name = "{}:{}".format(*writer.get_extra_info("peername"))
    sides = connections[name] = [writer]  # before the question: access may end before the answer is here
    try:
        who = ssl.DER_cert_to_PEM_cert(writer.get_extra_info("ssl_object").getpeercert(True))
        question = {"connection": name, "certificate": who, "resource": RESOURCE, "action": "connect"}
        if (await ask("/v1/check", question))["permit"]:
            target_reader, target = await asyncio.open_connection(HOST, TARGET_PORT)
            sides.append(target)
            await asyncio.gather(pass_on(reader, target), pass_on(target_reader, writer), return_exceptions=True)
    finally:
        writer.close()
        await asyncio.gather(*(side.wait_closed() for side in sides), return_exceptions=True)
        del connections[name]
        await ask("/v1/connections", {"ended": name})  # only now: the revocation waits for this

async def main():
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=AUTHORITIES)
    tls.load_cert_chain(CERTIFICATE, KEY)
    tls.verify_mode = ssl.CERT_REQUIRED
    # Before the stream, which says that no earlier run goes on: then the port was free.
    server = await asyncio.start_server(serve, "127.0.0.1", PORT, ssl=tls)
    await asyncio.gather(server.serve_forever(), follow_agent())

asyncio.run(main())
