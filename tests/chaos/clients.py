"""One user's access to one resource, as the resource sees it. Nothing in this module queries Lapse.

Each subclass of Access implements two observations:

    open_session()  makes one attempt to start a long-running session, and returns whether the resource admitted it
    is_open()       returns whether any admitted session still exists at the resource

Both return True only on evidence that was produced after the call began. A slow observer can therefore miss a
violation, but cannot invent one. """

import contextlib
import http.client
import pathlib
import re
import threading

from tests.chaos.containers import Container, list_descendants
from tests.integrations.mcp.gateway import Raw
from tests.integrations.mcp.peers import is_alive
from tests.integrations.common import postgres
from tests.support.harness import eventually
from tests.support.streams import Application, Client

# The harness's clients raise these when a connection is refused, reset or closed early.
REFUSED = (OSError, http.client.HTTPException, AssertionError, IndexError, ValueError)


class Access:
    action = "read"
    needs_token = False
    is_audited = True  # The enforcement point reports this kind of session to the audit log.

    def __init__(self, deployment, point, user):
        self.deployment, self.point, self.user = deployment, point, user
        # Client connections and accounts that are released when the user's visit (see workload.py) finishes.
        self.resources = contextlib.ExitStack()
        self.resource, self.grant, self.token = point.resource, None, None
        self.expired_by = None  # For a short grant: a time at which its deadline has certainly passed.
        self.is_revoked = False
        self.is_enforced = False  # True after a command that revokes the grant has exited with 0.
        self.was_attempted = False
        self.first_process = None  # The enforcement point's process at the time of the first attempt to open a session.
        self.admitted_by = None  # The process of the enforcement point that admitted the session.

    def __repr__(self):
        return f"{self.user} at {self.point.name} (grant {self.grant})"

    def attempt(self):
        """Calls `open_session` in the point's network namespace."""
        if not self.was_attempted:
            self.was_attempted, self.first_process = True, self.point.process
        with self.point.place.entered():
            return self.open_session()

    def disconnect(self):
        """Closes the sessions that the enforcement point is not expected to terminate."""


class WebAccess(Access):
    """A WebSocket through nginx. It is open while newly sent bytes are echoed."""

    # The audit log has no session records for this access, because the agent reports web requests only as uses of a
    # grant.
    is_audited = False

    def __init__(self, deployment, point, user):
        super().__init__(deployment, point, user)
        self.resource, self.clients = f"{point.name}/{user}", []
        with open(deployment.web_users, "a") as users:
            users.write(f"{user}:{{PLAIN}}pw\n")

    def open_session(self):
        with contextlib.suppress(*REFUSED):
            client = Client(self.deployment.web_port, self.user)
            self.resources.enter_context(client.socket)
            if client.websocket(f"/{self.user}") == 101:
                self.clients.append(client)
                return True
        return False

    def is_open(self):
        return any(client.echoes() for client in self.clients)

    def is_request_admitted(self):
        """Opens another WebSocket and closes it immediately."""
        if not self.attempt():
            return False
        self.clients.pop().socket.close()
        return True


class CheckedWebAccess(WebAccess):
    """A WebSocket behind a check-only agent. Only its client closes it."""

    def disconnect(self):
        for client in self.clients:
            client.socket.close()


class NodejsAccess(Access):
    """A chunked POST through the Node.js example. It is open while newly sent chunks are echoed."""

    needs_token = True
    CHUNK = b"5\r\nhello\r\n"

    def __init__(self, deployment, point, user):
        super().__init__(deployment, point, user)
        self.resource, self.sockets = "web/reports", []

    def open_session(self):
        head = f"POST / HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer {self.token}\r\nTransfer-Encoding: chunked\r\n\r\n"
        with contextlib.suppress(*REFUSED):
            connection = self.resources.enter_context(Client(self.deployment.web_port).socket)
            connection.sendall(head.encode() + self.CHUNK)
            if Application.read_head(connection).split()[1] == b"200" and self.read_echo(connection):
                self.sockets.append(connection)
                return True
        return False

    def read_echo(self, connection):
        return connection.makefile("rb").read(len(self.CHUNK)) == self.CHUNK

    def is_open(self):
        for connection in self.sockets:
            with contextlib.suppress(OSError):
                connection.sendall(self.CHUNK)
                if self.read_echo(connection):
                    return True
        return False


class Psql(postgres.Session):
    def __init__(self, conninfo, resources):
        resources.push(self)
        self.open("psql", "-XAtq", conninfo)


class ProxyAccess(Access):
    """A login that runs a long statement. It is open while pg_stat_activity lists its backend."""

    needs_token = True

    def __init__(self, deployment, point, user):
        super().__init__(deployment, point, user)
        self.pids = []

    def open_session(self):
        port = self.point.listener.port
        conninfo = f"host=127.0.0.1 port={port} user=read dbname=orders sslmode=require password={self.token}"
        try:
            psql = Psql(conninfo, self.resources)
        except REFUSED:
            return False
        self.pids.append(psql.pid)
        with contextlib.suppress(BrokenPipeError):
            if self.deployment.has_session_roles and len(self.point.siblings) > 1:
                # The proxy must hand this object over before it can drop the session's role.
                psql.send("SET ROLE NONE; SELECT lo_create(0)")
            # With this setting, the statement continues after the proxy has been killed.
            psql.send("SET client_connection_check_interval = 0; SELECT pg_sleep(3600)")
        query = "SELECT 1 FROM pg_stat_activity WHERE pid = %s AND query NOT LIKE '%%pg_sleep%%'"
        eventually(f"the statement of {self} starts", lambda: not self.deployment.database.query_all(query, psql.pid))
        return True

    def is_open(self):
        return bool(self.deployment.database.query_all("SELECT 1 FROM pg_stat_activity WHERE pid = ANY(%s)", self.pids))


class ToolAccess(Access):
    """A call of a tool that never returns and ignores cancellation. It is open while the process table lists its
    server."""

    action = "call"
    needs_token = True

    def __init__(self, deployment, point, user):
        super().__init__(deployment, point, user)
        self.pids, self.attempts = [], 0

    def open_session(self):
        self.attempts += 1
        tag, process = f"{self.user}-{self.point.name}-{self.attempts}", self.point.process
        try:
            client = Raw(self.point.listener, self.token).initialize()
            connection = client.begin(client.message("tools/call", name="stubborn", arguments={"tag": tag}))
        except REFUSED:
            return False

        def read_response():
            with contextlib.closing(connection), contextlib.suppress(*REFUSED):
                connection.sock.settimeout(None)
                client.finish(connection)

        def started_calls():
            return self.deployment.tool_server.events("began", tag=tag)

        reader = threading.Thread(target=read_response, daemon=True)
        reader.start()
        eventually(f"the tool call of {self} starts or is refused", lambda: not reader.is_alive() or started_calls())
        calls = started_calls()
        pids = [call["pid"] for call in calls]
        if isinstance(self.point.program, Container):
            pids = [pid for pid in list_descendants(process.pid) if read_inner_pid(pid) in pids] if process else []
        self.pids += pids
        return bool(calls)

    def is_open(self):
        return any(map(is_alive, self.pids))


def read_inner_pid(pid):
    """Returns the PID that a process has in its own container, or None if the process has exited."""
    with contextlib.suppress(OSError):
        return int(re.search(r"^NSpid:.*\t(\d+)$", pathlib.Path(f"/proc/{pid}/status").read_text(), re.M)[1])
    return None


ACCESS_BY_KIND = {
    "agent": WebAccess,
    "check-only": CheckedWebAccess,
    "Node.js": NodejsAccess,
    "proxy": ProxyAccess,
    "gateway": ToolAccess,
}
