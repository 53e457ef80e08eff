"""Two servers that relay each client to the application, and that an agent supervises. The test can kill them.

usage: servers.py program PORT APPLICATION-PORT
       servers.py pam PORT APPLICATION-PORT PAM-DIRECTORY

Both trust the request's headers for the user's identity. The program prints the reason of each termination."""

import asyncio
import contextlib
import ctypes
import hashlib
import os
import pathlib
import signal
import socket
import ssl
import struct
import sys
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "client/python"))
import lapse_session

ACTIONS = {"GET": "read", "POST": "write"}
END_OF_HEAD = b"\r\n\r\n"
PAM_TTY, PAM_RHOST, PAM_RUSER = 3, 4, 8
PAM_SILENT = 0x8000


def parse_head(head):
    """Returns the action, the path and the headers of a request."""
    request_line, *lines = head.decode().strip().split("\r\n")
    method, path, _ = request_line.split()
    return (
        ACTIONS[method],
        path,
        {name.lower(): value.strip() for name, value in (line.split(":", 1) for line in lines)},
    )


def format_denial(reason):
    return f"HTTP/1.1 403 Forbidden\r\nX-Lapse-Reason: {reason}\r\nContent-Length: 0\r\n\r\n".encode()


# --- A program with the Python session client -------------------------------------------------------------------------


def describe_credentials(headers):
    """Returns the fields of a check that identify the user."""
    pem = urllib.parse.unquote(headers.get("x-certificate", ""))
    if "authorization" not in headers:
        return {"certificate": pem} if pem else {"subject": f"user:{headers['x-user']}"}
    fields = {"token": headers["authorization"]} | (
        {"subject": f"user:{headers['x-user']}"} if headers["x-user"] else {}
    )
    if not pem:
        return fields
    return fields | {
        "spiffe_id": headers["x-spiffe-id"],
        "certificate_sha256": hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest(),
        "key_sha256": headers["x-key-sha256"],
    }


def run_program(port, application_port):
    async def relay(agent, reader, writer):
        head = await reader.readuntil(END_OF_HEAD)
        action, path, headers = parse_head(head)
        check = {"resource": f"web{path}", "action": action, "address": writer.get_extra_info("peername")[0]}
        try:
            async with agent.session(**check, **describe_credentials(headers)) as session:
                preface = head[:-2] + f"X-Lapse-Grant: {session.grant}\r\nX-Session: {session.name}\r\n\r\n".encode()
                await session.relay(reader, writer, "127.0.0.1", application_port, preface)
        except lapse_session.Terminated as error:
            print(f"terminated: {error.reason}", flush=True)
        except lapse_session.Error as error:
            writer.write(format_denial(error.reason))

    asyncio.run(lapse_session.serve(f"program-{port}", relay, "127.0.0.1", port))


# --- A service that opens a PAM session for each client, as sshd does -------------------------------------------------


def set_reset_on_close(connection, is_enabled):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", is_enabled, 0))


def relay_in_session(client, head, application_port):
    """Copies data in both directions until one side closes. Unless the response is complete, the kernel then discards
    the data that the client has not received, also if this process is killed."""
    upstream = socket.create_connection(("127.0.0.1", application_port))
    upstream.sendall(head)
    set_reset_on_close(client, True)

    async def copy(source, target):
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):
            while data := await loop.sock_recv(source, 65536):
                await loop.sock_sendall(target, data)

    async def copy_both():
        client.setblocking(False), upstream.setblocking(False)
        tasks = [asyncio.create_task(copy(*pair)) for pair in ((client, upstream), (upstream, client))]
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        set_reset_on_close(client, tasks[0].done())

    asyncio.run(copy_both())


def serve_pam_client(pam, client, application_port, directory):
    """Runs in a process of its own. Only the session's child keeps the client's socket, so that socket shows whether
    the agent has terminated the child."""
    head = b""
    while END_OF_HEAD not in head:
        head += client.recv(65536) or sys.exit()
    action, path, headers = parse_head(head.partition(END_OF_HEAD)[0])
    _, episode, leaf = path.split("/")
    handle = ctypes.c_void_p()
    converse = ctypes.CFUNCTYPE(ctypes.c_int)(lambda: 19)  # PAM_CONV_ERR
    conversation = (ctypes.c_void_p * 2)(ctypes.cast(converse, ctypes.c_void_p))
    user = headers["x-user"].encode()
    assert pam.pam_start_confdir(action.encode(), user, conversation, directory.encode(), ctypes.byref(handle)) == 0
    for item, value in (PAM_RUSER, episode), (PAM_TTY, leaf), (PAM_RHOST, client.getpeername()[0]):
        assert pam.pam_set_item(handle, item, value.encode()) == 0
    if pam.pam_acct_mgmt(handle, PAM_SILENT) != 0 or pam.pam_open_session(handle, PAM_SILENT) != 0:
        client.sendall(format_denial("PAM"))
        return
    if os.fork() == 0:
        relay_in_session(client, head, application_port)
        return
    client.close()
    os.wait()
    pam.pam_close_session(handle, PAM_SILENT)


def run_pam_service(port, application_port, directory):
    pam = ctypes.CDLL("libpam.so.0")
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    with socket.create_server(("127.0.0.1", port), backlog=socket.SOMAXCONN) as listener:
        while True:
            with listener.accept()[0] as client:
                if os.fork() == 0:
                    listener.close()
                    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                    with contextlib.suppress(OSError, SystemExit):
                        serve_pam_client(pam, client, application_port, directory)
                    os._exit(0)


if __name__ == "__main__":
    kind, *arguments = sys.argv[1:]
    {"program": run_program, "pam": run_pam_service}[kind](*map(int, arguments[:2]), *arguments[2:])
