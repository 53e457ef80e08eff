"""Tests the archive's programs on another system. run.sh prepares that system and runs this file.

The programs in LAPSE_BUILD change their root directory to ARCHIVE_SYSTEM, and start those of ARCHIVE_TREE through a
symbolic link. Only /tmp is shared with this process. A DNS server resolves every name below example.org to the loopback
address."""

import contextlib
import ctypes
import errno
import os
import pathlib
import re
import shutil
import ssl
import struct
import threading
import unittest
import urllib.request

import pytest

from tests.integrations.mcp.gateway import Gateway, Raw
from tests.integrations.console.console import Console
from tests.support.harness import LAPSE, LONG_LEASES, eventually, run
from tests.support.login_cluster import Issuer, LoginCluster, Person

HERE = pathlib.Path(__file__).resolve().parent


pytestmark = pytest.mark.external

SYSTEM = pathlib.Path(os.environ.get("ARCHIVE_SYSTEM", "ARCHIVE_SYSTEM is not set"))
TREE = os.environ.get("ARCHIVE_TREE", "ARCHIVE_TREE is not set")
CA_BUNDLES = (
    "etc/ssl/certs/ca-certificates.crt",
    "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "etc/ssl/ca-bundle.pem",
    "etc/ssl/cert.pem",
)
LAST_SYSCALL_OF_LINUX_5_9 = 439


@pytest.fixture(scope="module", autouse=True)
def disable_newer_syscalls():
    """Installs a seccomp filter with which the system calls that Linux 5.9 lacks fail with ENOSYS, in this process and
    its descendants."""
    load_number, jump_if_greater, finish, allow, fail = 0x20, 0x25, 0x06, 0x7FFF0000, 0x00050000
    set_no_new_privs, set_seccomp, mode_filter = 38, 22, 2
    steps = (
        (load_number, 0, 0, 0),
        (jump_if_greater, 0, 1, LAST_SYSCALL_OF_LINUX_5_9),
        (finish, 0, 0, fail | errno.ENOSYS),
        (finish, 0, 0, allow),
    )
    program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    libc = ctypes.CDLL(None, use_errno=True)
    assert libc.prctl(set_no_new_privs, 1, 0, 0, 0) == 0
    assert libc.prctl(set_seccomp, mode_filter, struct.pack("HP", len(steps), ctypes.addressof(program))) == 0
    assert libc.syscall(LAST_SYSCALL_OF_LINUX_5_9 + 1, -1) == -1 and ctypes.get_errno() == errno.ENOSYS


def read_process(pid, name):
    return pathlib.Path(f"/proc/{pid}/{name}").read_text()


def loaded_libraries(pid):
    return {path.removeprefix(str(SYSTEM)) for path in re.findall(r"(?m) (/.*\.so[.\d]*)$", read_process(pid, "maps"))}


class Programs(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        places = [(f"lapse{id}.example.org", ()) for id in (1, 2, 3)]
        cls.cluster = cls.enterClassContext(LoginCluster(nodes=3, places=places, settings=LONG_LEASES))

    @contextlib.contextmanager
    def system_file(self, name, text):
        """Replaces a file of the other system temporarily."""
        path = SYSTEM / name
        previous = path.read_bytes() if path.exists() else None
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        try:
            yield
        finally:
            path.unlink() if previous is None else path.write_bytes(previous)

    def test_a_cluster_with_dns_names_survives_the_loss_of_its_leader(self):
        grant, leader = self.cluster.request_active(resource="db/prod/failover"), self.cluster.leader()
        leader.kill()
        self.cluster.lapse("oncall", "revoke", grant.id, "--reason", "done")
        leader.start()
        self.cluster.assert_one_history()
        self.assertIn("REVOKED", self.cluster.output("dev1", "get", grant.id, node=leader))

    def test_a_node_has_its_own_name_and_only_bundled_libraries(self):
        pid = self.cluster.nodes[0].process.pid
        self.assertEqual(read_process(pid, "comm"), "lapsed\n")
        self.assertTrue(read_process(pid, "cmdline").startswith("/usr/local/bin/lapsed\0--node-id=1\0"))
        self.assertIn(f"{TREE}/lib/libc.so.6", loaded_libraries(pid))
        self.assertEqual(
            [path for path in loaded_libraries(pid) if not path.startswith(TREE) and "/libnss_" not in path], []
        )

    def test_every_command_finds_its_executable(self):
        for command in "agent", "mcp", "probe", "proxy":
            self.assertIn("[cluster]", run(LAPSE, command, "--example").stdout)

    def test_the_cluster_check_finds_lapsed_outside_the_path(self):
        environment = self.cluster.environment("operator") | {"PATH": "/usr/bin"}
        self.assertRegex(run(LAPSE, "cluster", "check", check=False, env=environment).stdout, "restored it into memory")

    def test_the_console_creates_reports(self):
        grant = self.cluster.request_active(resource="db/prod/evidence")
        console = self.enterContext(Console(self.cluster.dir, self.cluster.environment("operator"))).log_in()
        for path in f"/console/evidence/{grant.id}", "/console/report?from=-1h":
            page = console.ask(path)
            self.assertEqual(page.status, 200, page.body)
            self.assertIn("db/prod/evidence", page.body)

    def test_an_mcp_server_inherits_nothing_and_is_terminated_by_a_revocation(self):
        server = shutil.copy(HERE / "mcp_server.sh", self.cluster.dir)
        gateway = self.enterContext(Gateway(self.cluster, "shell", ["/bin/sh", server]))
        self.assertEqual(Raw(gateway, None).request("tools/call", name="pid", arguments={}).status, 401)
        grant, token = gateway.token()
        pid = (
            Raw(gateway, token)
            .initialize()
            .request("tools/call", name="pid", arguments={})
            .result["content"][0]["text"]
        )
        self.assertIn(server, read_process(pid, "cmdline"))
        self.assertNotIn(TREE, read_process(pid, "maps"))
        inherited = set(read_process(pid, "environ").split("\0"))
        self.assertLessEqual(inherited, {f"{name}={value}" for name, value in os.environ.items()} | {"PWD=/tmp", ""})
        self.cluster.lapse("oncall", "revoke", grant, "--reason", "done")
        eventually("the server has exited", lambda: not os.path.exists(f"/proc/{pid}"))

    def log_in(self, person, **expected):
        """Runs `lapse login` without --trust. The browser is a script that passes its URL to this process."""
        fifo = self.cluster.dir / "url"
        fifo.unlink(missing_ok=True)
        os.mkfifo(fifo)
        self.cluster.browser.write_text(f'#!/bin/sh\necho "$1" >{fifo}\n')
        threading.Thread(target=lambda: self.browser.open(fifo.read_text()).read(), daemon=True).start()
        return person.lapse("login", f"lapse1.example.org:{self.cluster.login_ports[0]}", timeout=120, **expected)

    def test_a_login_uses_the_ca_certificates_of_each_distribution(self):
        pki, issuer = self.cluster.pki, self.enterContext(Issuer())
        pki.issue("provider", "workload/provider", ["login.example.org"])
        certificate, key, ca = pki.files("provider")
        issuer.at(f"login.example.org:{issuer.server.server_port}", certificate, key)
        issuer.people["dev1"], issuer.person = {"preferred_username": "dev1"}, "dev1"
        self.browser = urllib.request.build_opener(
            urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca))
        )
        self.assertRegex(self.log_in(Person(self.cluster, "untrusting"), code=4), "--trust")
        (SYSTEM / CA_BUNDLES[0]).unlink(missing_ok=True)
        for i, bundle in enumerate(CA_BUNDLES):
            with self.subTest(bundle), self.system_file(bundle, ca.read_text()):
                for node in self.cluster.nodes:  # A node selects the file when it starts.
                    node.kill()
                    node.launch()
                self.cluster.wait_ready()
                self.cluster.apply_issuer(issuer)
                person = Person(self.cluster, f"dev1-{i}")
                self.log_in(person)
                self.assertIn("user:dev1", person.lapse("whoami"))
        with self.system_file(CA_BUNDLES[1], (pki.dir / "login-ca.pem").read_text()):
            self.assertIn("--trust", self.log_in(Person(self.cluster, "other-ca"), code=4))

    def test_name_service_modules_of_other_distributions_do_not_prevent_lookups(self):
        for modules in "files myhostname resolve [!UNAVAIL=return] dns", "files mdns4_minimal [NOTFOUND=return] dns":
            with self.subTest(modules), self.system_file(
                "etc/nsswitch.conf", f"passwd: compat systemd\nhosts: {modules}\n"
            ):
                self.assertIn("user:dev1", self.cluster.output("dev1", "whoami"))

    def test_the_openssl_configuration_of_a_newer_release_does_not_prevent_tls(self):
        self.assertNotIn("OPENSSL_CONF", os.environ)
        with self.system_file("etc/ssl/openssl.cnf", (HERE / "openssl.cnf").read_text()):
            self.assertIn("user:dev1", self.cluster.output("dev1", "whoami"))
