"""The PostgreSQL servers of a deployment, and the test's own connections to them."""

import contextlib
import threading

import psycopg2

from tests.support import network
from tests.support.harness import eventually
from tests.integrations.common.postgres import TRUST, Postgres, Standby

# With "mmap", a killed server leaves nothing in /dev/shm.
SETTINGS = {"dynamic_shared_memory_type": "mmap"}
REPLICATION_SETTINGS = SETTINGS | {
    "listen_addresses": f"127.0.0.1,{network.BRIDGE}",
    "wal_keep_size": "64MB",
    "full_page_writes": "on",  # A base backup of a standby requires it.
    "wal_retrieve_retry_interval": "500ms",
    "hot_standby_feedback": "on",  # Otherwise, a long statement on the standby can delay the replay.
}
REPLICATION_HBA = TRUST + "host replication all 127.0.0.1/32 trust\nhostssl all all samenet trust\n"


class Database:
    """One server."""

    def __init__(self, settings=SETTINGS, hba=TRUST):
        self.servers = [Postgres(settings, hba).start()]
        self.primary = self.servers[0]
        self.primary_lock = threading.Lock()  # Held during a statement on the primary, and while there is no primary.
        self.connections, self.connections_lock = {}, threading.Lock()

    def query(self, server, statement, *parameters):
        """Runs a statement as the superuser and returns the first column of its result."""
        with self.connections_lock:
            if server not in self.connections or self.connections[server].closed:
                self.connections[server] = psycopg2.connect(server.conninfo())
                self.connections[server].autocommit = True
            with self.connections[server].cursor() as cursor:
                cursor.execute(statement, parameters or None)
                return [row[0] for row in cursor] if cursor.description else []

    def query_primary(self, statement, *parameters):
        with self.primary_lock:
            return self.query(self.primary, statement, *parameters)

    def query_all(self, statement, *parameters):
        """Returns the results from all servers that accept connections."""
        rows = []
        for server in self.servers:
            with contextlib.suppress(psycopg2.OperationalError):
                rows += self.query(server, statement, *parameters)
        return rows


class ReplicatedDatabase(Database):
    """A primary and a standby, which exchange their roles in a switchover, and a replica that is never promoted. The
    replica streams from the second server. All servers accept TLS connections from all network namespaces."""

    def __init__(self, pki):
        super().__init__(REPLICATION_SETTINGS | {"cluster_name": "first"}, REPLICATION_HBA)
        pki.issue("postgres", "workload/postgres", [network.BRIDGE])
        self.primary.enable_tls(pki)
        self.standby = self.add_standby("second")
        self.primary.configure({"primary_conninfo": self.standby.conninfo(host="127.0.0.1")})
        self.start_standby()
        self.replica = self.add_standby("third").start()
        self.lock = threading.Lock()  # Held by the operation that controls the servers.

    def add_standby(self, name):
        settings = REPLICATION_SETTINGS | {"cluster_name": name}
        self.servers.append(Standby(self.servers[-1], settings=settings, hba=REPLICATION_HBA))
        return self.servers[-1]

    def stop(self, server):
        server.stop()
        with self.connections_lock:
            if connection := self.connections.pop(server, None):
                connection.close()

    def start_standby(self):
        self.standby.start()
        streaming = "SELECT 1 FROM pg_stat_replication WHERE state = 'streaming' AND application_name <> 'third'"
        eventually("the standby is streaming", lambda: self.query_primary(streaming))

    def promote_standby(self):
        """Shuts the primary down and promotes the standby. The old primary becomes the standby, and stays stopped."""
        with self.primary_lock:
            self.stop(self.primary)
            self.query(self.standby, "SELECT pg_promote(wait => false)")
            eventually("the promotion completes", lambda: not self.query(self.standby, "SELECT pg_is_in_recovery()")[0])
            self.primary, self.standby = self.standby, self.primary
        (self.standby.data / "standby.signal").touch()
