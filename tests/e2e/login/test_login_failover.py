"""Users, workloads and the console know one login address, and continue at another node when that node fails."""

import contextlib
import http.client
import http.server
import json
import os
import pathlib
import queue
import signal
import ssl
import threading
import unittest

import grpc

from tests.support.harness import DOMAIN, LAPSE, WAIT_TIMEOUT_S, eventually, free_ports, is_built
from tests.support.login_cluster import Issuer, LoginCluster, Person
from tests.support.proxies import Process

EXIT_UNAUTHENTICATED, EXIT_UNAVAILABLE = 2, 4


def renew(person, code=0):
    """Runs a command that must renew the certificate first. A missing certificate counts as expired."""
    person.login_file("certificate.pem").unlink(missing_ok=True)
    return person.lapse("whoami", "--timeout", f"{WAIT_TIMEOUT_S}s", code=code)


def open_files(node):
    for file in pathlib.Path(f"/proc/{node.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            yield os.readlink(file)


class Failover(unittest.TestCase):
    def start_cluster(self, prepare=lambda cluster: None):
        self.issuer = self.enterContext(Issuer())
        self.issuer.people["dev1"], self.issuer.person = {"preferred_username": "dev1", "groups": []}, "dev1"
        self.cluster = LoginCluster(nodes=3)
        self.deny_list = self.cluster.settings["tls-deny-list"] = self.cluster.dir / "denied"
        self.deny_list.touch()
        prepare(self.cluster)
        self.enterContext(self.cluster)
        self.cluster.apply_issuer(self.issuer)
        self.addresses = [f"127.0.0.1:{port}" for port in self.cluster.login_ports]
        self.dev = Person(self.cluster, "dev1")
        self.wait_connected()

    def wait_connected(self):
        self.cluster.wait_ready()
        statuses = lambda: map(self.cluster.try_status, self.cluster.nodes)
        eventually(
            "all nodes are connected",
            lambda: all(status and all(node.link != "unreachable" for node in status.nodes) for status in statuses()),
        )

    def serve_as(self, name):
        """Starts an HTTPS server with this certificate. Returns its address, and the list of paths that it is sent."""
        requests = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                requests.append(self.path)

        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Handler))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*self.cluster.pki.files(name)[:2])
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.handle_error = lambda *args: None
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        self.addCleanup(server.shutdown)
        return f"127.0.0.1:{server.server_port}", requests

    def deny(self, identity):
        self.deny_list.write_text(identity)
        for node in self.cluster.nodes[1:]:
            node.process.send_signal(signal.SIGHUP)

    def test_a_removed_node_neither_signs_for_a_login_nor_receives_its_credentials(self):
        self.start_cluster()
        self.dev.log_in()
        self.dev.lapse("whoami")
        before = self.dev.login_file("certificate.pem").read_text()
        (signer,) = (node for node in self.cluster.nodes if self.cluster.signer(node, "pem").read_text() in before)
        signer.kill()
        self.cluster.lapse("operator", "cluster", "remove-node", signer.id)
        self.cluster.nodes.remove(signer)
        eventually(
            "the removal is applied",
            lambda: all(
                len(self.cluster.call("operator", "Cluster", "ListMembers", node).members) == 2
                for node in self.cluster.nodes
            ),
        )
        self.assertIn("user:dev1", self.dev.lapse("whoami", "--timeout", f"{WAIT_TIMEOUT_S}s"))
        self.assertNotIn(
            self.cluster.signer(signer, "pem").read_text(), self.dev.login_file("certificate.pem").read_text()
        )

        address, requests = self.serve_as(f"node{signer.id}")
        file = self.dev.login_file("login.json")
        file.write_text(json.dumps(json.loads(file.read_text()) | {"address": address, "nodes": None}))
        self.assertIn(f"{address}: the node was removed", renew(self.dev, code=EXIT_UNAVAILABLE))
        self.assertEqual(requests, [])

    def test_removing_a_node_ends_the_open_watches_of_its_signer(self):
        self.start_cluster()
        self.dev.log_in()
        self.cluster.lapse("operator", "cluster", "roles", "set", "user:dev1", "auditor", "--yes")
        for name, copy in zip(("certificate.pem", "key.pem"), self.cluster.pki.files("login")):
            copy.write_text(self.dev.login_file(name).read_text())
        chain = self.dev.login_file("certificate.pem").read_text()
        (signer,) = (node for node in self.cluster.nodes if self.cluster.signer(node, "pem").read_text() in chain)
        signer.kill()
        self.cluster.nodes.remove(signer)

        def is_delivering(watch):
            with contextlib.suppress(grpc.RpcError):
                return next(watch) is not None

        def open_watch():
            watch = self.cluster.watch("login", self.cluster.leader(), progress_ms=500)
            return watch if is_delivering(watch) else None

        watch = eventually("the watch is open", open_watch)
        self.cluster.lapse("operator", "cluster", "remove-node", signer.id)
        eventually("the watch ends", lambda: not is_delivering(watch))
        self.assertEqual(watch.code(), grpc.StatusCode.UNAVAILABLE)

    def start_console(self):
        """Starts a shared console that knows only the first node, and returns its port."""
        port = free_ports(1)[0]
        console = Process(
            "console",
            self.cluster.dir,
            "env",
            f"RUNTIME_DIRECTORY={self.dev.home}",
            LAPSE,
            "console",
            "--listen",
            f"127.0.0.1:{port}",
            "--public",
            "https://console.example.org",
            "--login",
            self.addresses[0],
            "--trust",
            self.cluster.pki.dir / "ca.pem",
        ).start()
        self.addCleanup(console.stop)
        eventually("the console is ready", lambda: "the console is ready" in console.log())
        return port

    def begin_console_login(self, port):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_TIMEOUT_S)) as browser:
            browser.request(
                "POST",
                "/console/login",
                "{}",
                {
                    "Host": "console.example.org",
                    "Origin": "https://console.example.org",
                    "Content-Type": "application/json",
                },
            )
            return browser.getresponse().read().decode()

    def test_logins_and_renewals_continue_when_the_known_node_is_frozen_partitioned_or_killed(self):
        self.start_cluster()
        self.cluster.apply_issuer(
            self.issuer,
            issuer="ci",
            person=None,
            workloads=[{"name": "all", "when": [{"claim": "sub", "pattern": "*"}], "identity": "ci/job"}],
        )
        first, job = self.cluster.nodes[0], Person(self.cluster, "job")

        def log_in_job(name):
            return job.log_in("--token-file", "-", input=self.issuer.job_token(name))

        def partition():
            self.deny(f"spiffe://{DOMAIN}/lapse/node/1")
            eventually("node 1 has lost its quorum", lambda: not first.is_ready())

        def prefer_first_node(person):
            file = person.login_file("login.json")
            state = json.loads(file.read_text())
            state["nodes"] |= {"preferred": self.addresses[0]}
            file.write_text(json.dumps(state))

        self.dev.log_in()
        log_in_job("first")
        console_port = self.start_console() if is_built("console") else None

        for fault, begin, repair in (
            ("frozen", first.pause, first.resume),
            ("partitioned", partition, lambda: self.deny("")),
            ("killed", first.kill, None),
        ):
            with self.subTest(fault):
                begin()
                self.wait_for_leader_among(self.cluster.nodes[1:])
                if console_port:
                    self.assertIn(self.issuer.url, self.begin_console_login(console_port))
                prefer_first_node(self.dev)
                self.assertIn("user:dev1", renew(self.dev))
                prefer_first_node(self.dev)
                self.assertIn("You are user:dev1", self.dev.log_in())
                prefer_first_node(job)
                self.assertIn("ci/job", log_in_job(fault))
            if repair:
                repair()
                self.wait_connected()

        newcomer = Person(self.cluster, "newcomer")
        self.assertIn(
            "ci/job",
            newcomer.lapse(
                "login",
                ",".join(self.addresses),
                "--trust",
                self.cluster.pki.dir / "ca.pem",
                "--token-file",
                "-",
                input=self.issuer.job_token("newcomer"),
            ),
        )

        self.cluster.nodes[1].kill()
        eventually("node 3 has lost its quorum", lambda: not self.cluster.nodes[2].is_ready())
        error = renew(self.dev, code=EXIT_UNAVAILABLE)
        for address, reason in zip(self.addresses, ("cannot connect", "cannot connect", "no (leader|quorum)")):
            self.assertRegex(error, rf"{address}(, [\d.:]+)?: {reason}")

    def wait_for_leader_among(self, nodes):
        eventually(
            "the other nodes have a leader",
            lambda: any(status and status.state == "leader" for status in map(self.cluster.try_status, nodes)),
        )

    def kill_calling_node(self):
        """Kills the node that is waiting for the provider's token endpoint."""
        rows = (line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:])
        sockets = {f"socket:[{row[9]}]" for row in rows if row[1] == f"0100007F:{self.issuer.token_client_port:04X}"}
        victim = next(node for node in self.cluster.nodes if sockets & set(open_files(node)))
        victim.kill()
        self.victims.put(victim)

    def restart_victim(self):
        self.victims.get(timeout=WAIT_TIMEOUT_S).launch()
        self.wait_connected()

    def test_a_node_dies_after_it_has_used_a_code_or_a_refresh_token(self):
        self.start_cluster(
            lambda cluster: cluster.settings.update(
                {"listen-advertise-client": lambda node: f"localhost:{node.client_port}"}
            )
        )
        self.victims = queue.Queue()
        self.issuer.requests.clear()
        self.issuer.meanwhile = self.kill_calling_node
        self.assertIn("run the command again", self.dev.log_in(code=EXIT_UNAVAILABLE))
        self.assertEqual(self.issuer.requests.count("/token"), 1, "the code is sent only once")
        self.restart_victim()

        # If the provider accepts the refresh token again, the same command succeeds at another node.
        self.dev.log_in()
        learned = json.loads(self.dev.login_file("login.json").read_text())["nodes"]["login_addresses"]
        self.assertCountEqual(learned.split(","), [f"localhost:{port}" for port in self.cluster.login_ports])
        tokens = dict(self.issuer.refresh_tokens)
        self.issuer.meanwhile = lambda: (self.issuer.refresh_tokens.update(tokens), self.kill_calling_node())
        self.assertIn("user:dev1", renew(self.dev))
        self.restart_victim()

        # If the provider rejects the reused refresh token, no certificate is issued, the login is not terminated, and
        # the token is not presented again.
        certificate = self.dev.login_file("certificate.pem").read_text()
        self.issuer.meanwhile = self.kill_calling_node
        self.assertIn("after a renewal was interrupted; log in again", renew(self.dev, code=EXIT_UNAUTHENTICATED))
        self.victims.get(timeout=WAIT_TIMEOUT_S)
        n_requests = len(self.issuer.requests)
        renew(self.dev, code=EXIT_UNAUTHENTICATED)
        self.assertEqual(len(self.issuer.requests), n_requests)
        self.dev.login_file("certificate.pem").write_text(certificate)
        self.assertIn("user:dev1", self.dev.lapse("logins", "--timeout", f"{WAIT_TIMEOUT_S}s"))

    def test_a_learned_address_must_present_a_node_certificate_or_one_for_the_given_name(self):
        """The user gives the name localhost. Only the certificate that nodes 1 and 2 share is valid for it."""

        def prepare(cluster):
            def make():
                LoginCluster.make(cluster)
                cluster.pki.issue("shared", "web/login", ["localhost"])
                cluster.pki.issue("own", "lapse/node/3", ["127.0.0.1"])
                cluster.pki.issue("impostor", "web/impostor", ["127.0.0.1"])

            cluster.make = make
            for i, setting in enumerate(("login-certificate", "login-key")):
                cluster.settings[setting] = lambda node, i=i: cluster.pki.files("own" if node.id == 3 else "shared")[i]

        self.start_cluster(prepare)
        self.cluster.login_host = "localhost"
        self.dev.log_in()
        self.cluster.nodes[0].kill()
        self.wait_for_leader_among(self.cluster.nodes[1:])
        file = self.dev.login_file("login.json")

        def keep_only(address):
            state = json.loads(file.read_text())
            state["nodes"] |= {"login_addresses": address}
            file.write_text(json.dumps(state))

        for address in self.addresses[1:]:
            keep_only(address)
            self.assertIn("user:dev1", renew(self.dev))

        address, requests = self.serve_as("impostor")
        keep_only(address)
        self.assertIn(f"{address}: certificate not trusted", renew(self.dev, code=EXIT_UNAVAILABLE))
        self.assertEqual(requests, [])
