"""The base class of tests with a provisioner for a real MariaDB server."""

import socket
import struct
import unittest

from tests.support import documents
from tests.support.harness import LONG_LEASES, Cluster, eventually, free_ports
from tests.integrations.common.mariadb import Mariadb, is_installed
from tests.integrations.provisioner.provisioner import Provisioner

MARIADB = """
CREATE ROLE orders_read; CREATE ROLE orders_write; CREATE USER dev1 ACCOUNT LOCK; CREATE USER dev1@'10.%' ACCOUNT LOCK;
CREATE USER app; CREATE USER shop; CREATE USER copier;
CREATE DATABASE orders; CREATE TABLE orders.lines (id INT); CREATE TABLE orders.notes (id INT);
GRANT SELECT, INSERT, EXECUTE ON orders.* TO orders_read; GRANT SELECT ON orders.* TO app;
GRANT REPLICATION SLAVE ON *.* TO copier;
CREATE PROCEDURE orders.report(seconds INT) SELECT SLEEP(seconds);
CREATE TRIGGER orders.slow BEFORE INSERT ON orders.notes FOR EACH ROW SET NEW.id = SLEEP(600);
GRANT orders_read TO shop; SET DEFAULT ROLE orders_read FOR shop; GRANT ALL ON orders.* TO orders_write;
"""
READ = "SELECT COUNT(*) FROM orders.lines"


class RawConnection(socket.socket):
    """A client that can stop in the middle of an authentication. The accounts have no passwords."""

    PROTOCOL_41, SECURE_CONNECTION, PLUGIN_AUTH = 0x200, 0x8000, 0x80000
    OK, ERROR, AUTH_SWITCH = 0, 0xFF, 0xFE

    def __init__(self, server):
        super().__init__(socket.AF_UNIX)
        self.connect(str(server.socket))
        self.id = struct.unpack_from("<I", self.receive().split(b"\0", 1)[1])[0]

    def receive(self):
        return self.recv(int.from_bytes(self.recv(4, socket.MSG_WAITALL)[:3], "little"), socket.MSG_WAITALL)

    def exchange(self, sequence, payload):
        """Returns the type of the response."""
        self.sendall(struct.pack("<I", len(payload) | sequence << 24) + payload)
        return self.receive()[0]

    def log_in(self, user, plugin=b"mysql_native_password"):
        flags = self.PROTOCOL_41 | self.SECURE_CONNECTION | self.PLUGIN_AUTH
        return self.exchange(1, struct.pack("<IIB23x", flags, 1 << 20, 45) + user + b"\0\0" + plugin + b"\0")

    def begin_change_of_user(self, user):
        return self.exchange(0, b"\x11" + user + b"\0\0\0" + struct.pack("<H", 45) + b"other_plugin\0")


@unittest.skipUnless(is_installed(), "MariaDB is not installed: install the package mariadb-server")
class OnMariadb(unittest.TestCase):
    (port,) = free_ports(1)
    settings = [
        "--performance-schema=ON",
        "--log-bin=binlog",
        "--server-id=1",
        "--skip-networking=0",
        "--bind-address=127.0.0.1",
        f"--port={port}",
    ]

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=1, settings=LONG_LEASES))
        cls.server = cls.enterClassContext(Mariadb(settings=cls.settings))
        cls.create_accounts(cls.server)

    @staticmethod
    def create_accounts(server):
        rights = documents.block("docs/man/lapse-provisioner.5", "CREATE USER lapse_provisioner")
        server.sql(
            MARIADB
            + rights.replace(" IDENTIFIED VIA unix_socket", "")
            + "GRANT CREATE USER ON *.* TO lapse_provisioner;"  # The additional privilege is required for login = yes.
            "GRANT orders_write TO lapse_provisioner WITH ADMIN OPTION;"
        )

    def reach(self, server, name):
        """Writes the option file that the provisioner uses to connect to the server, and returns its path."""
        options = self.cluster.dir / f"{name}.cnf"
        options.write_text(f"[lapse]\nsocket = {server.socket}\nuser = lapse_provisioner\n")
        return options

    def setUp(self):
        self.start_provisioner()

    def start_provisioner(self, more="", options=None):
        name = self._testMethodName[-30:].strip("_") + "2" * bool(more or options)
        # Each test has its own resource, so that no revocation waits for a provisioner that another test has killed.
        self.resource = f"db/prod/{name}"
        self.provisioner = (
            Provisioner(
                self.cluster,
                name,
                f"[database orders]\nkind = mariadb\nresource = {self.resource}\n"
                f"server = {options or self.reach(self.server, 'orders')}\nrole.read = orders_read\n"
                f"role.write = orders_write\nlogin = yes\n{more}",
            )
            .start()
            .wait_settled()
        )
        self.addCleanup(self.provisioner.stop)

    def grant(self):
        self.assertIn("account is locked", self.server.query("dev1", READ).stderr)
        grant = self.cluster.request_active(resource=self.resource, actions=["read"])
        eventually("dev1 may read", lambda: self.server.query("dev1", READ).stdout == "0\n")
        return grant

    def revoke(self, grant, code=0):
        return self.cluster.lapse("operator", "revoke", grant.id, "--reason", "over", code=code).stderr

    def begin(self, user, sql, text):
        """Starts a statement and waits until it runs. Returns the server's ID of its connection."""
        process = self.server.begin(user, sql)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        find = (
            f"SELECT id FROM information_schema.processlist WHERE info LIKE '%{text}%' AND info NOT LIKE "
            "'%processlist%'"
        )
        eventually("the statement is running", lambda: self.server.sql(find) != "")
        return self.server.sql(find)

    def is_running(self, number):
        return self.server.sql(f"SELECT COUNT(*) FROM information_schema.processlist WHERE id = {number}") == "1"

    def hide_in_change_of_user(self):
        """Returns a connection of dev1 that claims to become app. It regains dev1's role if that fails."""
        hidden = self.enterContext(RawConnection(self.server))
        self.assertEqual((hidden.log_in(b"dev1"), hidden.begin_change_of_user(b"app")), (hidden.OK, hidden.AUTH_SWITCH))
        self.assertEqual(self.server.connections("dev1"), "0")
        return hidden
