"""One user's access to one resource, as the resource sees it. Nothing in this module queries Lapse.

Each subclass of Access implements two observations:

    open_session()  makes one attempt to start a long-running session, and returns whether the resource admitted it
    is_open()       returns whether any admitted session still exists at the resource

Both return True only on evidence that was produced after the call began. A slow observer can therefore miss a
violation, but cannot invent one. """

import contextlib
import http.client
import threading

import postgres
import test_connections
from gateway import Raw
from harness import eventually
from peers import is_alive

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
        self.grant = self.token = None
        self.expired_by = None  # For a short grant: a time at which its deadline has certainly passed.
        self.is_revoked = False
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
            client = test_connections.Client(self.deployment.web_port, self.user)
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


class Psql(postgres.Session):
    def __init__(self, conninfo, resources):
        resources.push(self)
        self.open("psql", "-XAtq", conninfo)


class DatabaseAccess(Access):
    """A login that runs a long statement. It is open while pg_stat_activity lists its backend."""

    def __init__(self, deployment, point, user):
        super().__init__(deployment, point, user)
        self.pids = []

    def open_session(self):
        try:
            psql = Psql(self.conninfo(), self.resources)
        except REFUSED:
            return False
        self.pids.append(psql.pid)
        with contextlib.suppress(BrokenPipeError):
            psql.send("SELECT pg_sleep(3600)")
        query = "SELECT 1 FROM pg_stat_activity WHERE pid = %s AND query NOT LIKE '%%pg_sleep%%'"
        eventually(f"the statement of {self} starts", lambda: not self.deployment.sql(query, psql.pid))
        return True

    def is_open(self):
        return bool(self.deployment.sql("SELECT 1 FROM pg_stat_activity WHERE pid = ANY(%s)", self.pids))


class ProxyAccess(DatabaseAccess):
    resource = "db/prod/orders"
    needs_token = True

    def conninfo(self):
        return (
            f"host=127.0.0.1 port={self.point.program.port} user=read dbname=orders sslmode=require "
            f"password={self.token}"
        )


class ProvisionedAccess(DatabaseAccess):
    resource = "db/prod/stock"

    def __init__(self, deployment, point, user):
        super().__init__(deployment, point, user)
        deployment.sql(f"CREATE ROLE {user} LOGIN")
        self.resources.callback(deployment.sql, f"DROP ROLE {user}")

    def conninfo(self):
        return self.deployment.server.conninfo(self.user, "stock")


class ToolAccess(Access):
    """A call of a tool that never returns and ignores cancellation. It is open while the process table lists its
    server."""

    resource = "mcp/tools/*"
    action = "call"
    needs_token = True

    def __init__(self, deployment, point, user):
        super().__init__(deployment, point, user)
        self.pids, self.attempts = [], 0

    def open_session(self):
        self.attempts += 1
        tag = f"{self.user}-{self.attempts}"
        try:
            client = Raw(self.deployment.mcp, self.token).initialize()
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
        self.pids += [call["pid"] for call in calls]
        return bool(calls)

    def is_open(self):
        return any(map(is_alive, self.pids))


ACCESS_BY_KIND = {"agent": WebAccess, "proxy": ProxyAccess, "provisioner": ProvisionedAccess, "gateway": ToolAccess}
