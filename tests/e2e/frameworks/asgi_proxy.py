"""Usage: asgi_proxy.py PORT UPSTREAM-PORT

An HTTP proxy behind the ASGI middleware, on uvicorn, for scripts/conformance."""

import asyncio
import sys

import uvicorn
from lapse_session.asgi import Middleware


async def forward(scope, receive, send):
    if scope["type"] != "http":
        return
    reader, upstream = await asyncio.open_connection("127.0.0.1", sys.argv[2])
    scope["lapse_session"].attach(upstream)
    head = b"%b %b?%b HTTP/1.1\r\n" % (scope["method"].encode(), scope["raw_path"], scope["query_string"])
    upstream.write(head + b"".join(b"%b: %b\r\n" % header for header in scope["headers"]) + b"\r\n")

    async def copy_request():
        while (message := await receive())["type"] == "http.request":
            upstream.write(message["body"])
        response.cancel()

    async def copy_response():
        status_line = (await reader.readuntil(b"\r\n\r\n")).split()
        await send({"type": "http.response.start", "status": int(status_line[1])})
        while data := await reader.read(65536):
            await send({"type": "http.response.body", "body": data, "more_body": True})
        await send({"type": "http.response.body"})

    async with asyncio.TaskGroup() as tasks:
        response = tasks.create_task(copy_response())
        tasks.create_task(copy_request())


app = Middleware(forward, program="asgi_proxy", access={"resource": "web/reports", "action": "read"})
uvicorn.run(app, port=int(sys.argv[1]), access_log=False, timeout_graceful_shutdown=1)
