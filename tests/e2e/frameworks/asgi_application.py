"""The same ASGI application in each framework, which the variable FRAMEWORK selects. It writes to the directory WORK.

The header X-Resource names the resource of a request, and X-User stands for the application's own login.

/healthz    is public, and returns whether it has a session.
/identity   returns the session's subject and deadline, the process ID, and the header Authorization.
/stream     sends data until it is cancelled.
/sized      sends a body with a Content-Length, and completes the response after X-Linger seconds.
/download   sends 64 MiB in one piece.
/wait       creates the file NAME.started, and sends nothing until it is cancelled.
/thread     awaits a thread that creates NAME.started, and runs until NAME.released exists.
/function   does the same as a synchronous handler.
/abandoned  does the same in a thread that the framework's library leaves running after a cancellation.
/socket     is a WebSocket that sends data until it is cancelled.
/message    is a WebSocket that sends one message of 8 MiB, and returns.
"""

import asyncio
import json
import os
import pathlib
import time

import lapse_session
from lapse_session.asgi import Middleware

FRAMEWORK, WORK = os.environ["FRAMEWORK"], pathlib.Path(os.environ["WORK"])


async def describe_access(scope):
    headers = {name.decode(): value.decode() for name, value in scope["headers"]}
    if "x-resource" not in headers:
        raise lapse_session.Denied("NO_RESOURCE")
    return {"resource": headers["x-resource"], "action": "read", "subject": headers.get("x-user")}


OPTIONS = dict(program=os.environ["PROGRAM"], access=describe_access, public=["/healthz"])


def describe_session(request):
    session = lapse_session.current_session()
    fields = {"subject": session.subject, "deadline": session.deadline.timestamp()} if session else {}
    assert session is request.scope.get("lapse_session")
    return json.dumps(fields | {"pid": os.getpid(), "authorization": request.headers.get("authorization")})


async def generate():
    while True:
        yield bytes(16384)
        await asyncio.sleep(0.002)


def mark(request, event):
    (WORK / f"{request.headers['x-name']}.{event}").touch()


def work(request):
    mark(request, "started")
    while WORK.exists() and not (WORK / f"{request.headers['x-name']}.released").exists():
        time.sleep(0.02)
    if lapse_session.current_session().termination:
        mark(request, "noticed")


def create_handlers(response, streaming_response, run_abandonable):
    async def identity(request):
        await asyncio.sleep(0)  # Hypercorn 0.19 logs an error of its own if a handler never suspends.
        return response(describe_session(request))

    async def stream(request):
        return streaming_response(generate())

    async def sized(request):
        async def generate_and_linger():
            yield bytes(100_000)
            await asyncio.sleep(float(request.headers.get("x-linger", 0.02)))

        return streaming_response(generate_and_linger(), headers={"Content-Length": "100000"})

    async def download(request):
        return response(bytes(64 << 20))

    async def wait(request):
        mark(request, "started")
        await asyncio.Event().wait()

    async def thread(request):
        await asyncio.to_thread(work, request)
        return response("done")

    def function(request):
        work(request)
        return response("done")

    async def abandoned(request):
        await run_abandonable(work, request)
        return response("done")

    handlers = identity, stream, sized, download, wait, thread, function, abandoned
    return {handler.__name__: handler for handler in handlers} | {"healthz": identity}


async def serve_websocket(scope, receive, send):
    await receive()
    await send({"type": "websocket.accept"})
    if scope["path"] == "/message":
        await send({"type": "websocket.send", "bytes": bytes(8 << 20)})
        return
    async for data in generate():
        await send({"type": "websocket.send", "bytes": data})


def create_starlette():
    from anyio.to_thread import run_sync  # This name is bound before the package installs its wrappers.
    from starlette.applications import Starlette
    from starlette.requests import Request
    from starlette.responses import Response, StreamingResponse

    async def websocket(socket):
        await serve_websocket(socket.scope, socket.receive, socket.send)

    handlers = create_handlers(Response, StreamingResponse, lambda *call: run_sync(*call, abandon_on_cancel=True))
    if FRAMEWORK == "starlette":
        from starlette.routing import Route, WebSocketRoute

        routes = [Route(f"/{name}", handler) for name, handler in handlers.items()]
        routes += [WebSocketRoute(path, websocket) for path in ("/socket", "/message")]
        return Middleware(Starlette(routes=routes), **OPTIONS)

    from fastapi import FastAPI, WebSocket
    from fastapi.middleware.cors import CORSMiddleware

    api = FastAPI()
    websocket.__annotations__ = {"socket": WebSocket}
    for name, handler in handlers.items():
        handler.__annotations__ = {"request": Request}
        api.get(f"/{name}")(handler)
    for path in "/socket", "/message":
        api.websocket(path)(websocket)
    api.add_middleware(Middleware, **OPTIONS)
    api.add_middleware(CORSMiddleware, allow_origins=["*"])  # It runs first, and wraps the server's `send`.
    if os.environ.get("OUTER") == "queue":
        api.middleware("http")(lambda request, call_next: call_next(request))
    if os.environ.get("OUTER") == "opaque":

        async def hide_socket(scope, *functions):
            await api(scope, lambda: functions[0](), lambda message: functions[1](message))

        return hide_socket
    return api


def create_django():
    from asgiref.sync import sync_to_async
    from django.conf import settings
    from django.core.asgi import get_asgi_application
    from django.http import HttpResponse, StreamingHttpResponse
    from django.urls import path

    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
    handlers = create_handlers(
        HttpResponse,
        StreamingHttpResponse,
        lambda function, request: sync_to_async(function, thread_sensitive=False)(request),
    )
    urlpatterns.extend(path(name, handler) for name, handler in handlers.items())
    django = get_asgi_application()

    async def route(scope, receive, send):
        await (serve_websocket if scope["type"] == "websocket" else django)(scope, receive, send)

    return Middleware(route, **OPTIONS)


urlpatterns = []
app = create_django() if FRAMEWORK == "django" else create_starlette()
