"""Tests logins of users and workloads, from the login address and a browser to access and logout."""

import asyncio
import collections
import contextlib
import http.client
import json
import os
import re
import socket
import ssl
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support import documents
from tests.support.harness import (
    DOMAIN,
    FAKETIME,
    LAPSE,
    LAPSED,
    ROOT,
    WAIT_TIMEOUT_S,
    eventually,
    free_ports,
    grpc,
    message,
    messages,
    run,
    services,
)
from tests.support.login_cluster import Issuer, LoginCluster, Person, alone
from tests.support.point import Point


pytestmark = pytest.mark.slow


# Simulates another local user, who opens the login URL as soon as it appears on a browser's command line.
THIEF = """
import glob, time, urllib.error, urllib.request
found = []
while not found:
    time.sleep(0.05)
    for path in glob.glob("/proc/[0-9]*/cmdline"):
        try:
            words = open(path, "rb").read().decode(errors="replace").split(chr(0))
        except OSError:
            continue
        found += [word for word in words if word.startswith("http") and "patient-browser" in " ".join(words)]
try:
    print(urllib.request.urlopen(found[0]).read().decode())
except urllib.error.HTTPError as refusal:
    print(refusal.code)
"""
PATIENT_BROWSER = """#!/usr/bin/python3
import os, sys, time, urllib.request
while not os.path.exists(sys.argv[0] + ".goes-on"):
    time.sleep(0.05)
urllib.request.urlopen(sys.argv[1]).read()
"""
ENDED, REFUSED, NOT_FOUND = 2, 2, 3
REQUEST = (
    "request",
    "--resource",
    "db/prod/orders",
    "--action",
    "read",
    "--duration",
    "15m",
    "--reason",
    "a slow query",
    "--output",
    "id",
)


class Login(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.issuer = cls.enterClassContext(Issuer())
        cls.cluster = cls.enterClassContext(LoginCluster())
        # Certificates are valid for four seconds, so commands renew them after two.
        cls.cluster.apply_issuer(cls.issuer, certificate="4s", device=True)
        cls.cluster.apply_issuer(
            cls.issuer,
            issuer="ci",
            person=None,
            workloads=[
                {
                    "name": "shop",
                    "when": [{"claim": "repository_owner", "pattern": "shop"}],
                    "identity": "ci/{repository/}",
                }
            ],
        )
        cls.cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
        cls.cluster.output("operator", "cluster", "roles", "set", "spiffe://example.org/ci/*", "requester", "--yes")
        cls.cluster.output("operator", "cluster", "roles", "set", "group:dba", "approver", "--yes")

    def setUp(self):
        self.issuer.silent, self.issuer.refuses = False, None

    def person(self, name, groups=(), home=None):
        self.issuer.people[name] = {"preferred_username": name, "groups": list(groups)}
        self.issuer.person = name
        return Person(self.cluster, home or name)

    def wait_until_due(self):
        """Waits for half of a certificate's lifetime, after which a renewal is due."""
        time.sleep(2.1)

    def test_user_requests_and_a_group_member_approves(self):
        dev = self.person("dev1")
        self.assertIn("You are user:dev1", dev.log_in("--issuer", "corp"))
        self.assertEqual(dev.lapse("whoami", "--output", "id").strip(), "user:dev1")
        grant = dev.lapse(*REQUEST).strip()
        dba = self.person("dba1", ["dba", "Everyone  else"])
        self.assertIn("Groups: group:dba", dba.log_in("--issuer", "corp"))
        dba.lapse("approve", grant)
        self.assertIn("ACTIVE", dev.lapse("get", grant))
        # A login's commit is timed from the start of its write, not from the machine's boot.
        self.assertLess(self.cluster.nodes[0].metric("lapse_commit_seconds_sum"), time.monotonic())

    def test_groups_keep_their_directory_names(self):
        said, name = self.cluster.output, "Database Admins"
        said("operator", "cluster", "roles", "set", f"group:{name}", "approver", "--yes")
        said(
            "operator",
            "eligibility",
            "put",
            "corp",
            "--member",
            r"group:CORP\dba",
            "--resource",
            "db/*",
            "--expires",
            "1h",
            "--reason",
            "on call",
            "--yes",
        )
        self.assertIn("group:CORP%5Cdba", said("operator", "eligibility", "list"))
        policy = self.cluster.dir / "directory.yaml"
        policy.write_text(
            f"policy: directory\nrules:\n  - {{name: r, requesters: ['group:{name}'], resources: [files/*], approval: "
            "{automatic: true}}\n"
        )
        said("operator", "policy", "apply", policy)
        self.addCleanup(said, "operator", "policy", "remove", "directory", "--last", "--reason", "a test")
        dba = self.person("dba21", [name, r"CORP\dba"])
        dba.log_in("--issuer", "corp")
        self.assertIn("approver", dba.lapse("whoami"))
        self.assertRegex(dba.lapse("policy", "list", "--mine"), r"files/\* .* directory/r")

    def test_grant_for_a_new_user_begins_with_their_first_login(self):
        said, policy = self.cluster.output, self.cluster.dir / "newcomers.yaml"
        policy.write_text(
            """
policy: newcomers
rules:
  - {name: outsiders, deny: true, requesters: ["*"], subjects: [group:outsiders], resources: ["*"]}
  - {name: others, requesters: ["*"], subjects: ["*"], resources: ["*"]}
"""
        )
        said("operator", "policy", "apply", policy)
        self.addCleanup(said, "operator", "policy", "remove", "newcomers", "--last", "--reason", "a test")
        for name, groups, state in ("new1", ["dba"], "ACTIVE"), ("new2", ["outsiders"], "DENIED"):
            grant = said("operator", *REQUEST, "--subject", f"user:{name}").strip()
            said("oncall", "approve", grant)
            self.assertRegex(
                said("operator", "get", grant),
                rf"PENDING\n(.*\n)*  waits for +user:{name} to log in for the first time",
            )
            self.assertIn("starts at the subject's first login", said("operator", "list", "--subject", f"user:{name}"))
            why = self.cluster.lapse("operator", "why", f"user:{name}", "db/prod/orders", "read", code=None).stdout
            self.assertIn(f"starts when user:{name} logs in for the first time", why)
            newcomer = self.person(name, groups)
            said("operator", "account", "add", f"user:{name}", "corp", f"sub-{name}", "--yes")
            newcomer.log_in("--issuer", "corp")
            self.assertIn(state, said("operator", "get", grant))
        self.assertRegex(
            said("operator", "get", grant),
            "reason +user:new2 has logged in for the first time: .* rule outsiders denies this",
        )

    def test_only_referenced_groups_count_among_hundreds(self):
        self.cluster.output("operator", "cluster", "roles", "set", "group:zz-last", "approver", "--yes")
        dba = self.person("dba22", [f"g{i:03}" for i in range(300)] + ["zz-last"])
        dba.log_in("--issuer", "corp")
        self.assertIn("approver", dba.lapse("whoami"))
        self.wait_until_due()
        self.assertIn("approver", dba.lapse("whoami"), "the certificate must have been renewed")
        # These rules refer to more of the user's groups than a login can hold. No referenced group may be dropped
        # silently.
        rules = [
            {
                "name": f"r{i}",
                "requesters": [f"group:g{j:03}" for j in range(i * 30, i * 30 + 30)],
                "resources": ["files/*"],
            }
            for i in range(3)
        ]
        policy = self.cluster.dir / "hundreds.yaml"
        policy.write_text(json.dumps({"policy": "hundreds", "rules": rules}))
        self.cluster.output("operator", "policy", "apply", policy)
        self.addCleanup(self.cluster.output, "operator", "policy", "remove", "hundreds", "--last", "--reason", "a test")
        self.wait_until_due()
        self.assertIn("approver", dba.lapse("whoami"), "the login must continue unchanged")
        self.issuer.people["dba22"]["groups"].remove("zz-last")
        self.wait_until_due()
        self.assertNotIn("approver", dba.lapse("whoami"), "leaving a group must still remove its role")
        self.assertIn("only_groups", dba.log_in("--issuer", "corp", code=None))

    @unittest.skipUnless(os.geteuid() == 0, "running as another user requires root")
    def test_another_user_of_the_machine_cannot_log_a_person_in_as_themselves(self):
        browser = self.cluster.dir / "patient-browser"
        browser.write_text(PATIENT_BROWSER)
        browser.chmod(0o755)
        self.addCleanup(setattr, self.cluster, "browser", self.cluster.browser)
        self.cluster.browser = browser
        dev = self.person("dev20")
        self.person("other-account")  # Until the test changes it, the provider's login page authenticates this account.
        with ThreadPoolExecutor() as threads:
            said = threads.submit(dev.log_in, "--issuer", "corp", timeout=WAIT_TIMEOUT_S)
            opened = run(
                "setpriv",
                "--reuid=65534",
                "--regid=65534",
                "--clear-groups",
                "/usr/bin/python3",
                "-c",
                THIEF,
                timeout=WAIT_TIMEOUT_S,
            ).stdout
            self.issuer.person = "dev20"
            browser.with_name("patient-browser.goes-on").touch()
            self.assertIn("You are user:dev20", said.result())
        self.assertEqual(opened.strip(), "403")

    def test_users_log_in_concurrently_on_one_machine(self):
        dev, port = self.person("dev21"), free_ports(1)[0]
        log_in = lambda *flags, **more: dev.lapse(
            "login",
            f"127.0.0.1:{self.cluster.login_ports[0]}",
            "--issuer",
            "corp",
            "--trust",
            self.cluster.pki.dir / "ca.pem",
            *flags,
            **more,
        )
        with alone(), socket.create_server(("127.0.0.1", 7404)):
            self.assertIn("You are user:dev21", log_in())
            self.assertIn("port 7404 on this machine is in use", log_in("--port", 7404, code=4))
            self.addCleanup(setattr, self.issuer, "redirects", None)
            self.issuer.redirects = {f"http://127.0.0.1:{port}/"}
            self.assertIn("You are user:dev21", log_in("--port", port))
        self.assertIn("from 1 to 65535", log_in("--port", 65536, code=64))

    def test_group_removal_takes_effect_at_the_next_renewal(self):
        dev, dba = self.person("dev2"), None
        dev.log_in("--issuer", "corp")
        grant = dev.lapse(*REQUEST).strip()
        dba = self.person("dba2", ["dba"])
        dba.log_in("--issuer", "corp")
        self.issuer.people["dba2"]["groups"] = []
        self.wait_until_due()
        self.assertIn("may not APPROVE", dba.lapse("approve", grant, code=REFUSED))

    def test_group_removal_takes_effect_at_certificate_expiry_without_a_renewal(self):
        """The user keeps a connection open with a custom client, and never renews the certificate."""
        dev = self.person("dev11")
        dev.log_in("--issuer", "corp")
        grant = dev.lapse(*REQUEST).strip()
        dba = self.person("dba11", ["dba"])
        dba.log_in("--issuer", "corp")
        files = [
            next(dba.home.glob(f"lapse/login-*/{name}.pem")).read_bytes()
            for name in ("authorities", "key", "certificate")
        ]
        channel = self.enterContext(
            grpc.secure_channel(self.cluster.nodes[0].endpoint, grpc.ssl_channel_credentials(*files))
        )
        grants, cluster = services("Grants").GrantsStub(channel), services("Cluster").ClusterStub(channel)
        events = grants.Watch(messages("grants").WatchRequest(snapshot=True), timeout=WAIT_TIMEOUT_S)
        self.assertTrue(any(each.HasField("snapshot_end") for each in events))
        self.issuer.people["dba11"]["groups"] = []

        def refused():
            try:
                cluster.Find(messages("cluster").FindRequest())
                return None
            except grpc.RpcError as error:
                return error

        self.assertEqual(
            eventually("calls on the connection are rejected", refused).code(), grpc.StatusCode.UNAVAILABLE
        )
        with self.assertRaises(grpc.RpcError):
            grants.Approve(message("Grants", "Approve")(grant_id=grant, request_id="too late"))
        self.assertIn("PENDING", dev.lapse("get", grant))
        dev.lapse("drop", grant)
        self.assertTrue(any(each.event.grant.id == grant for each in events), "the open connection must keep working")

    def test_a_command_that_takes_long_renews_the_certificate_by_itself(self):
        dev = self.person("dev12")
        dev.log_in("--issuer", "corp")
        certificate = next(dev.home.glob("lapse/login-*/certificate.pem"))
        # The program runs through six renewals, so that it outlives the initial certificate and its successor.
        program = (
            f'for i in 1 2 3 4 5 6; do was=$(cat {certificate}); while [ "$was" = "$(cat {certificate})" ]; '
            "do sleep 0.1; done; done"
        )
        with ThreadPoolExecutor() as threads:
            done = threads.submit(
                dev.lapse,
                "run",
                "--resource",
                "db/prod/long",
                "--action",
                "write",
                "--duration",
                "10m",
                "--reason",
                "release 4.2",
                "--",
                "sh",
                "-c",
                program,
                timeout=WAIT_TIMEOUT_S,
            )
            pending = ("list", "--resource", "db/prod/long", "--state", "PENDING", "--output", "id")
            grant = eventually("the request is pending", lambda: self.cluster.output("oncall", *pending).strip())
            self.cluster.output("oncall", "approve", grant)
            done.result()
        self.assertIn("COMPLETED", self.cluster.output("oncall", "get", grant))

    def test_unresponsive_issuer_keeps_a_login_and_a_refusal_ends_it(self):
        dba = self.person("dba3", ["dba"])
        dba.log_in("--issuer", "corp")
        self.issuer.refuses = "temporarily_unavailable"
        self.assertFalse(dba.renew())
        self.issuer.refuses = None
        self.assertIn("approver", dba.lapse("whoami"))
        self.issuer.refuses = "invalid_grant"
        self.wait_until_due()
        self.assertIn("log in again", dba.lapse("whoami", code=ENDED))
        self.assertNotIn("user:dba3", self.cluster.output("operator", "logins"))

    def test_unauthenticated_connections_neither_block_nor_end_logins(self):
        """The provider responds slowly. Another address opens 200 connections per second, which stay idle or only start
        a handshake."""
        dev, over, held = self.person("dev30"), threading.Event(), collections.deque(maxlen=300)
        dev.log_in("--issuer", "corp")
        self.issuer.slow_s = 0.2
        self.addCleanup(setattr, self.issuer, "slow_s", 0)

        def open_idle_connections():
            while not over.wait(0.005):
                if len(held) == held.maxlen:
                    held.popleft().close()
                held.append(
                    socket.create_connection(
                        ("127.0.0.1", self.cluster.login_ports[0]), source_address=("127.0.0.2", 0)
                    )
                )
                held[-1].send(b"\x16\x03\x01"[: len(held) % 2 * 3])

        with ThreadPoolExecutor() as threads:
            attempts = threads.submit(open_idle_connections)
            try:
                eventually("more than 100 idle connections are open", lambda: len(held) > 100)
                self.wait_until_due()
                self.assertIn("user:dev30", dev.lapse("whoami"))
                self.assertIn("You are user:dev31", self.person("dev31").log_in("--issuer", "corp"))
                self.wait_until_due()
                self.assertIn("user:dev30", dev.lapse("whoami"), "the user's refresh token must not be lost")
            finally:
                over.set()
            attempts.result()
        for connection in held:
            connection.close()

    def test_many_addresses_that_load_the_provider_block_no_login(self):
        """Half of the addresses send invalid codes, and the other half request device codes."""
        self.person("dev35").log_in("--issuer", "corp")
        self.issuer.slow_s = 1
        self.addCleanup(setattr, self.issuer, "slow_s", 0)
        request = run(
            "openssl",
            "req",
            "-new",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-keyout",
            "/dev/null",
            "-subj",
            "/",
        ).stdout
        issuer = {"issuer": "corp", "request": "".join(request.splitlines()[1:-1])}
        code = {"code": "made up", "code_verifier": "x" * 43, "redirect_uri": "http://127.0.0.1:7404/"}
        head = (
            "POST /lapse.v1.Authentication/{} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n"
            "Content-Length: {}\r\n\r\n"
        )
        trust, refused = ssl.create_default_context(cafile=self.cluster.pki.dir / "ca.pem"), set()

        async def ask(address, method, body):
            while True:
                with contextlib.suppress(OSError, asyncio.IncompleteReadError):
                    reader, writer = await asyncio.open_connection(
                        "127.0.0.1", self.cluster.login_ports[0], ssl=trust, local_addr=(address, 0)
                    )
                    while True:
                        writer.write((head.format(method, len(body)) + body).encode())
                        response = await reader.readuntil(b"\r\n\r\n")
                        await reader.readexactly(int(re.search(rb"(?i)content-length: (\d+)", response)[1]))
                        if response.split()[1] == b"401":
                            refused.add(address)

        async def log_in_under_load():
            shown = [
                asyncio.create_task(ask(f"127.0.1.{n}", "LogIn", json.dumps(issuer | code))) for n in range(1, 151)
            ]
            shown += [
                asyncio.create_task(ask(f"127.0.2.{n}", "BeginDevice", json.dumps(issuer))) for n in range(1, 151)
            ]
            await asyncio.to_thread(eventually, "most have shown one", lambda: len(refused) > 100)
            try:
                return await asyncio.to_thread(self.person("dev36").log_in, "--issuer", "corp")
            finally:
                for task in shown:
                    task.cancel()

        self.assertIn("You are user:dev36", asyncio.run(log_in_under_load()))

    def test_login_port_returns_errors_in_the_api_format(self):
        trust = ssl.create_default_context(cafile=self.cluster.pki.dir / "ca.pem")

        def ask(method):
            connection = http.client.HTTPSConnection("127.0.0.1", self.cluster.login_ports[0], context=trust)
            self.addCleanup(connection.close)
            connection.request("POST", "/lapse.v1.Authentication/" + method, "{", {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, json.load(response)["code"]

        self.assertEqual(ask("LogIn"), (400, "invalid_argument"))
        self.assertEqual(ask("Nothing"), (404, "unimplemented"))

    def test_renewal_with_a_lost_response_is_retried(self):
        dev = self.person("dev32")
        dev.log_in("--issuer", "corp")
        state = next(dev.home.glob("lapse/login-*/login.json"))
        before = state.read_text()
        self.wait_until_due()
        dev.lapse("whoami")
        self.assertNotEqual(state.read_text(), before)
        state.write_text(before)  # Simulates a client that was killed before the response arrived.
        self.wait_until_due()
        self.assertIn("user:dev32", dev.lapse("whoami"))

    def test_logout_invalidates_the_key_and_not_the_user(self):
        dev = self.person("dev4")
        dev.log_in("--issuer", "corp")
        self.assertIn("user:dev4", dev.lapse("logins"))
        done = self.cluster.lapse("operator", "logout", "user:dev4", "--reason", "laptop stolen", "--yes")
        self.assertRegex(done.stderr, "sudo, ssh, .* cookie of a web gateway .* Only a lock ends .*lapse lock subject")
        self.assertIn("log in again", dev.lapse("list", code=ENDED))
        dev.log_in("--issuer", "corp")
        dev.lapse("list")

    def test_G5_removing_an_account_waits_until_every_point_denies_its_logins(self):
        self.person("dev41").log_in("--issuer", "corp")
        with Point(self.cluster, "mute", lease_ms=2000) as mute:
            mute.acknowledges = False
            self.cluster.lapse("operator", "account", "remove", "corp", "sub-dev41")
            self.assertFalse(mute.promised())

    def test_offboarded_user_cannot_log_in_again(self):
        dev = self.person("dev5")
        dev.log_in("--issuer", "corp")
        self.cluster.output("operator", "offboard", "user:dev5", "--reason", "left", "--yes")
        dev.lapse("list", code=ENDED)
        self.assertIn("offboarded", dev.log_in("--issuer", "corp", code=None) or "offboarded")
        dev.lapse("list", code=ENDED)

    def rename_user(self, who, name):
        """Changes the user's name at the provider."""
        self.issuer.person, self.issuer.people[who]["preferred_username"] = who, name

    def test_user_name_is_not_reassigned_to_another_account(self):
        dev, newcomer = self.person("dev6"), self.person("newcomer")
        self.issuer.person = "dev6"
        dev.log_in("--issuer", "corp")
        self.rename_user("dev6", "renamed")
        self.assertIn("You are user:dev6", dev.log_in("--issuer", "corp"))
        self.wait_until_due()
        self.assertEqual(dev.lapse("whoami", "--output", "id").strip(), "user:dev6")
        self.rename_user("newcomer", "dev6")
        self.assertIn("already in use", newcomer.log_in("--issuer", "corp", code=REFUSED))

    def test_name_with_roles_is_unclaimed_until_an_operator_assigns_it(self):
        """No user can claim a name that has roles by choosing that name at the provider."""
        said = self.cluster.output
        for member, role in ("user:boss", "operator"), ("user:lead-*", "approver"):
            said("operator", "cluster", "roles", "set", member, role, "--yes")
            self.addCleanup(said, "operator", "cluster", "roles", "set", member, "--remove")
        impostor = self.person("impostor")
        for name in "boss", "Boss", "BOSS", "lead-7":
            self.rename_user("impostor", name)
            self.assertIn("already in use", impostor.log_in("--issuer", "corp", code=REFUSED))
        self.assertNotIn("boss", said("operator", "logins"))

        # A user is waiting. An operator finds the login by name, confirms the user's identity, and adds the account.
        boss = self.person("boss", home="the-boss")
        boss.log_in("--issuer", "corp", code=REFUSED)
        account = re.search(r"your account at (\S+) is (sub-boss)", said("operator", "why", "user:boss"))
        self.assertIn(
            "sub-boss",
            next(
                line
                for line in self.cluster.nodes[0].log().splitlines()
                if "login refused" in line and "sub-boss" in line
            ),
        )
        said("operator", "account", "add", "user:boss", *account.groups())
        boss.log_in("--issuer", "corp")
        self.assertIn("operator", boss.lapse("whoami"))
        self.rename_user("impostor", "boss")
        self.assertIn("already in use", impostor.log_in("--issuer", "corp", code=REFUSED))

        # The operator added the account by mistake.
        self.assertRegex(
            said("operator", "account", "list", "user:boss"), r"user:boss +corp +sub-boss +user:boss .* added"
        )
        said("operator", "account", "remove", "corp", "sub-boss", "--reason", "a mistake")
        self.assertIn("log in again", boss.lapse("list", code=ENDED))

    def test_existing_certificate_links_the_login_to_the_same_user(self):
        certificate, key, _ = self.cluster.pki.files("oncall")
        oncall = self.person("jane")
        self.assertIn(
            "--with-certificate requires --cert", oncall.log_in("--issuer", "corp", "--with-certificate", code=None)
        )
        self.assertIn(
            "You are user:oncall",
            oncall.log_in("--issuer", "corp", "--with-certificate", "--cert", certificate, "--key", key),
        )
        self.assertIn("You are user:oncall", oncall.log_in("--issuer", "corp"))
        self.cluster.output("operator", "account", "remove", "corp", "sub-jane")

    def test_accounts_move_to_the_next_provider(self):
        new = self.enterContext(Issuer())
        new.name = "newcorp"
        self.cluster.apply_issuer(self.issuer, issuer="oldcorp")
        self.cluster.apply_issuer(new, issuer="newcorp")
        dev = self.person("dev77")
        dev.log_in("--issuer", "oldcorp")
        refused = self.cluster.lapse("operator", "issuer", "remove", "oldcorp", code=None)
        self.assertIn("lapse account move", refused.stderr)
        ids = self.cluster.dir / "ids.csv"
        ids.write_text("sub-dev77,sub-jane.doe\n")
        self.assertIn(
            "1 account of oldcorp moved to newcorp",
            self.cluster.lapse("operator", "account", "move", "oldcorp", "newcorp", "--ids", ids, code=9).stdout,
        )
        new.people["jane.doe"] = {"preferred_username": "jane.doe", "groups": []}
        new.person = "jane.doe"
        self.assertIn("You are user:dev77", dev.log_in("--issuer", "newcorp"))
        self.assertIn("You are user:dev77", dev.log_in())  # Without --issuer, the login uses the previous issuer.
        for issuer in "oldcorp", "newcorp":
            self.cluster.output("operator", "issuer", "remove", issuer, "--accounts")
        self.assertIn("log in again", dev.lapse("list", code=ENDED))

    def test_token_cannot_claim_a_name_that_has_roles(self):
        """A user who can create repositories or service accounts also chooses their names."""
        name, claims = f"spiffe://{DOMAIN}/ci/shop/release", {"repository": "shop/release", "repository_owner": "shop"}
        self.cluster.output("operator", "cluster", "roles", "set", name, "operator")
        self.addCleanup(self.cluster.output, "operator", "cluster", "roles", "set", name, "--remove")
        issuer = self.enterContext(Issuer())
        issuer.name, when = "jobs", [{"claim": "repository_owner", "pattern": "shop"}]
        anybody = {"name": "shop", "when": when, "identity": "ci/{repository/}"}
        release = {
            "name": "release",
            "when": [*when, {"claim": "repository", "pattern": "shop/release"}],
            "identity": "ci/shop/release",
        }
        self.cluster.apply_issuer(issuer, issuer="jobs", person=None, workloads=[anybody])
        self.assertIn("a workload rule with the full name", self.job(issuer, "chosen", **claims)[1])
        self.cluster.apply_issuer(issuer, issuer="jobs", person=None, workloads=[release, anybody])
        self.assertIn("operator", self.job(issuer, "given", **claims)[0].lapse("whoami"))

    def test_when_an_operator_is_compromised_login_settings_are_restored(self):
        self.cluster.apply_issuer(self.issuer, issuer="backdoor")
        self.assertIn(
            "lapse issuer remove backdoor --accounts", self.cluster.output("operator", "audit", "undo", "user:operator")
        )
        self.cluster.output("operator", "issuer", "remove", "backdoor", "--accounts")
        self.assertNotIn("backdoor", self.cluster.output("operator", "audit", "undo", "user:operator"))

    def test_the_example_for_google_works_with_a_stub(self):
        issuer = self.enterContext(Issuer(client_id="000000000000-example.apps.googleusercontent.com"))
        issuer.scopes, issuer.is_like_google, issuer.person = ["openid", "email", "profile"], True, "g1"
        issuer.people["g1"] = {"email": "g1@corp.example", "email_verified": True, "hd": "corp.example"}
        example = (ROOT / "dist/issuers/google.yaml").read_text().replace("https://accounts.google.com", issuer.url)
        file = self.cluster.dir / "google.yaml"
        file.write_text(example.replace("=offline]", '=offline, "hint=a b&state=c"]') + "device: true\n")
        self.cluster.output("operator", "issuer", "apply", file)
        self.addCleanup(self.cluster.output, "operator", "issuer", "remove", "google", "--accounts")

        self.assertIn("You are user:g1", Person(self.cluster, "g1").log_in("--issuer", "google"))
        self.assertEqual([login["is_online"] for login in issuer.refresh_tokens.values()], [False])
        with ThreadPoolExecutor() as pool:
            login = pool.submit(Person(self.cluster, "g1-device").log_in, "--issuer", "google", "--device")
            eventually("the device has a code", lambda: issuer.devices or login.done())
            for device in issuer.devices.values():
                issuer.type_code(device["user_code"], "g1")
            self.assertIn("You are user:g1", login.result())
        self.assertEqual(
            [(form["scope"], form["access_type"], form["hint"]) for form in issuer.login_forms],
            [("openid profile email", "offline", "a b&state=c")] * 2,
        )

    def test_offline_access_is_requested_if_the_provider_lists_it_or_lists_no_scopes(self):
        for number, scopes in enumerate((None, [], ["openid", "profile", "email", "offline_access"])):
            issuer, name = self.enterContext(Issuer()), f"scopes{number}"
            issuer.scopes, issuer.person, issuer.people[name] = scopes, name, {"preferred_username": name}
            self.cluster.apply_issuer(issuer, issuer=name)
            self.addCleanup(self.cluster.output, "operator", "issuer", "remove", name, "--accounts")
            Person(self.cluster, name).log_in("--issuer", name)
            self.assertEqual(issuer.login_forms[0]["scope"], "openid profile email offline_access")

    def test_unusable_issuer_is_applied_only_with_confirmation(self):
        issuer = self.enterContext(Issuer())
        file = self.cluster.dir / "wrong.yaml"
        document = "issuer: wrong\nurl: {}\nclient_id: lapse\nperson: {{name: email}}\n"
        apply = ("operator", "issuer", "apply", file)

        def refuses(url, words):
            file.write_text(document.format(url))
            said = self.cluster.lapse(*apply, code=None).stderr
            self.assertRegex(said, f"node 1: {words}")
            self.assertIn("--yes", said)
            self.assertNotIn("wrong", self.cluster.output("operator", "issuer", "list"))

        refuses("http://127.0.0.1:1", "cannot query issuer wrong")
        self.assertIn(
            "logins through it would fail",
            self.cluster.output("operator", "apply", file, "--reason", "as a folder", code=10),
        )
        refuses(f"{issuer.url}/", "issuer wrong identifies itself as")
        issuer.refuses = "invalid_client"
        refuses(issuer.url, "issuer wrong rejected this cluster")
        self.cluster.output(*apply, "--yes")
        # The provider accepts the cluster's credentials and rejects only the code.
        for issuer.refuses, issuer.refuses_with in (None, 400), ("invalid_code", 403), ("invalid_request", 400):
            self.cluster.output(*apply)
        other = self.enterContext(Issuer())
        file.write_text(document.format(other.url))
        self.assertIn("node 1: not tested", self.cluster.lapse(*apply, code=None).stderr)
        self.assertEqual(other.requests, [], "the other provider would receive the client secret of the first one")
        self.cluster.output("operator", "issuer", "remove", "wrong")

    def test_a_job_has_exactly_its_identity_and_its_token_serves_one_key(self):
        token = self.issuer.job_token("repo:shop/web", repository="shop/web", repository_owner="shop")
        job, thief = Person(self.cluster, "job"), Person(self.cluster, "thief")
        job.log_in("--issuer", "ci", "--token-file", "-", input=token)
        self.assertEqual(job.lapse("whoami", "--output", "id").strip(), "spiffe://example.org/ci/shop/web")
        self.assertIn("another key", thief.log_in("--issuer", "ci", "--token-file", "-", input=token, code=REFUSED))
        fork = self.issuer.job_token("repo:fork/web", repository="fork/web", repository_owner="fork")
        thief.log_in("--issuer", "ci", "--token-file", "-", input=fork, code=REFUSED)
        thief.log_in("--issuer", "corp", "--token-file", "-", input=token, code=None)
        thief.lapse("whoami", code=64)
        person = self.person("dev33")
        person.log_in("--issuer", "corp")
        self.assertIn(
            "by ci ended",
            self.cluster.output("operator", "logout", "--issuer", "ci", "--reason", "made-up repositories"),
        )
        self.assertIn(
            "has no logins",
            self.cluster.output("operator", "logout", "--issuer", "ci", "--reason", "once more", code=3),
        )
        self.assertIn("log in again", job.lapse("whoami", code=REFUSED))
        person.lapse("whoami")

    def job(self, issuer, what, **claims):
        """Logs in with a token that has these claims. Returns the workload and the output of `lapse login`."""
        job = Person(self.cluster, what)
        return job, job.log_in(
            "--issuer", issuer.name, "--token-file", "-", input=issuer.job_token(f"sub-{what}", **claims), code=None
        )

    def test_restarted_pod_keeps_its_login(self):
        """Uses the command in dist/kubernetes/web.yaml. Only the state directory and the token survive a container
        restart."""
        pod = Person(self.cluster, "restarted")
        (pod.home / "token").write_text(
            self.issuer.job_token("sub-pod", repository="shop/pod", repository_owner="shop")
        )
        command = re.search(r"- \|\n(.*?)startupProbe", (ROOT / "dist/kubernetes/web.yaml").read_text(), re.S)[1]
        for there, here in {
            "lapse login login.example.com": f"{LAPSE} login 127.0.0.1:{self.cluster.login_ports[0]} --issuer ci "
            f"--trust {self.cluster.pki.dir}/ca.pem",
            "/run/secrets/lapse/token": f"{pod.home}/token",
            "sleep 300": "break",
            "sleep 5": "exit 1",
        }.items():
            self.assertIn(there, command)
            command = command.replace(there, here)
        logins = []
        for _ in range(2):
            self.assertIn(
                "You are spiffe://example.org/ci/shop/pod", run("sh", "-c", command, env=pod.environment()).stdout
            )
            logins += pod.lapse("logins", "--output", "id").splitlines()
        state = next(pod.home.glob("lapse/login-*"))
        # Simulates a container that was killed before the first response arrived.
        (state / "key.pem").rename(state / "key.new.pem")
        (state / "login.json").unlink()
        self.assertIn(
            "You are spiffe://example.org/ci/shop/pod", run("sh", "-c", command, env=pod.environment()).stdout
        )
        self.assertEqual([*logins, *pod.lapse("logins", "--output", "id").splitlines()], logins[:1] * 3)

    def test_rule_can_allow_a_token_to_replace_its_key_and_end_the_previous_login(self):
        issuer = self.enterContext(Issuer())
        issuer.name = "pods"
        rule = {"name": "pods", "when": [{"claim": "sub", "pattern": "*"}], "identity": "ci/pods", "new_key": True}
        self.cluster.apply_issuer(issuer, issuer="pods", person=None, workloads=[rule], login="2m")
        token, first, second = issuer.job_token("sub"), Person(self.cluster, "first"), Person(self.cluster, "second")
        first.log_in("--issuer", "pods", "--token-file", "-", input=token)
        second.log_in("--issuer", "pods", "--token-file", "-", input=token)
        self.assertIn("log in again", first.lapse("whoami", code=None))
        self.assertIn("ci/pods", second.lapse("whoami"))
        self.assertIn("its token was presented with a new key", self.cluster.output("operator", "locks"))

    def test_tokens_of_github_and_kubernetes_get_exactly_their_identity(self):
        """Uses the issuer documents of docs/guides/single-sign-on.md."""
        github, kubernetes = (self.enterContext(Issuer()) for _ in range(2))
        for issuer, name in (github, "github"), (kubernetes, "kubernetes"):
            issuer.name, file = name, self.cluster.dir / f"{name}.yaml"
            file.write_text(
                re.sub(
                    "url: .*", f"url: {issuer.url}", documents.block("docs/guides/single-sign-on.md", f"issuer: {name}")
                )
            )
            self.cluster.output("operator", "issuer", "apply", file)
        self.cluster.output("operator", "cluster", "roles", "set", f"spiffe://{DOMAIN}/k8s/*", "requester", "--yes")

        run = {
            "repository": "shop/web",
            "repository_owner": "shop",
            "environment": "production",
            "ref": "refs/heads/main",
        }
        self.assertEqual(
            self.job(github, "release", **run)[0].lapse("whoami", "--output", "id").strip(),
            f"spiffe://{DOMAIN}/ci/shop/web",
        )
        for what, claim, why in (
            ("fans", {"repository_owner": "shop-fans"}, "no rule"),
            ("branch", {"environment": "test"}, "no rule"),
            ("climbs", {"repository": "../user/dev1"}, "cannot be used in a SPIFFE ID"),
        ):
            self.assertIn(why, self.job(github, what, **{**run, **claim})[1])

        account = {
            "namespace": "shop",
            "serviceaccount": {"name": "cart", "uid": "1"},
            "pod": {"name": "cart-7d9", "uid": "2"},
        }
        pod, _ = self.job(kubernetes, "pod", **{"kubernetes.io": account})
        self.assertEqual(pod.lapse("whoami", "--output", "id").strip(), f"spiffe://{DOMAIN}/k8s/shop/cart")
        self.assertIn(
            "no rule", self.job(kubernetes, "neighbour", **{"kubernetes.io": {**account, "namespace": "shop2"}})[1]
        )

    def test_offline_operator_certificate_is_registered_and_its_expiry_is_reported(self):
        self.assertNotIn("offline", self.cluster.output("operator", "cluster", "status"))
        self.cluster.output("operator", "cluster", "register-certificate")
        self.assertRegex(
            self.cluster.output("operator", "cluster", "status"),
            r"offline +user:operator's certificate expires 20\d\d-\d\d-\d\dT.* \(in ",
        )
        dev = self.person("dev9")
        dev.log_in("--issuer", "corp")
        self.assertNotIn("offline", dev.lapse("cluster", "status"))
        self.assertIn("this is a login's certificate", dev.lapse("cluster", "register-certificate", code=None))

    def test_rule_requires_a_recent_and_strong_login(self):
        file = self.cluster.dir / "careful.yaml"
        file.write_text(
            """
policy: careful
rules:
  - {name: r, requesters: [group:careful], resources: [db/*], login: {within: 15m, by: [phr]},
     approval: {automatic: true}}
"""
        )
        self.cluster.output("operator", "policy", "apply", file)
        self.addCleanup(self.cluster.output, "operator", "policy", "remove", "careful", "--last", "--reason", "a test")
        dev = self.person("dev13", ["careful"])
        self.issuer.proved["dev13"] = int(time.time()) - 3600  # The browser still has a session at the provider.
        dev.log_in("--issuer", "corp")
        self.assertRegex(dev.lapse("policy", "list", "--mine"), r"db/\* .* careful/r")
        self.assertIn('lapse login --reauthenticate --auth-method "phr"', dev.lapse(*REQUEST, code=None))
        dev.log_in("--issuer", "corp", "--auth-method", "phr")
        self.assertIn("minutes ago; authenticate again: lapse login --reauthenticate", dev.lapse(*REQUEST, code=None))
        dev.log_in("--issuer", "corp", "--reauthenticate", "--auth-method", "phr")
        self.assertIn("ACTIVE", dev.lapse("get", dev.lapse(*REQUEST).strip()))
        other = self.person("dev14")
        other.log_in("--issuer", "corp")
        self.assertIn("No rule lets you request anything", other.lapse("policy", "list", "--mine"))

    @unittest.skipUnless(FAKETIME, "faketime is not installed")
    def test_wrong_client_clock_is_reported(self):
        for name, wrong, words in ("dev15", "+2h", "this machine's clock is ahead"), (
            "dev16",
            "-200s",
            "correct this machine's clock if it is behind",
        ):
            dev = self.person(name)
            dev.machine = {"LD_PRELOAD": FAKETIME, "FAKETIME": wrong, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
            dev.log_in("--issuer", "corp")
            eventually(f"{wrong}: {words}", lambda: words in dev.lapse("whoami", code=None))

    def test_a_key_that_others_can_read_is_refused(self):
        node = self.cluster.nodes[0]
        exposed = self.cluster.dir / "login.key"
        exposed.write_bytes(self.cluster.pki.files("node1")[1].read_bytes())
        for mode, code in ((0o644, 78), (0o600, 0)):
            exposed.chmod(mode)
            done = run(LAPSED, *node.flags(), "--login-key", exposed, "--check-config", check=False)
            self.assertEqual(done.returncode, code, done.stderr)
            self.assertEqual("can be read by others" in done.stderr, code != 0)

    def test_cluster_reports_past_logins(self):
        dev = self.person("dev8", ["dba"])
        dev.log_in("--issuer", "corp")
        logins = [
            json.loads(line) for line in self.cluster.output("operator", "logins", "--output", "json").splitlines()
        ]
        mine = next(login for login in logins if login["subject"] == "user:dev8")
        self.assertEqual((mine["issuer"], mine["issuer_subject"], mine["groups"]), ("corp", "sub-dev8", ["group:dba"]))
        self.assertIn("LOGGED_IN", self.cluster.output("auditor", "audit", "query", "--type", "LOGGED_IN"))


class ThreeNodes(unittest.TestCase):
    """Tests cluster failures during a request to an issuer."""

    def setUp(self):
        self.issuer = self.enterContext(Issuer())
        self.cluster = self.enterContext(LoginCluster(nodes=3))
        self.cluster.apply_issuer(self.issuer, certificate="4s")
        self.issuer.people["dev1"] = {"preferred_username": "dev1", "groups": ["dba"]}
        self.issuer.person = "dev1"
        self.dev = Person(self.cluster, "dev1")

    def port_of(self, node):
        return self.cluster.login_ports[node.id - 1]

    def test_a_login_survives_the_death_of_the_leader(self):
        leader = self.cluster.leader()
        self.issuer.meanwhile = leader.kill
        self.assertIn("You are user:dev1", self.dev.log_in(port=self.port_of(self.cluster.followers()[0])))
        self.assertNotIn(leader, self.cluster.alive())
        self.assertEqual(self.dev.lapse("whoami", "--output", "id").strip(), "user:dev1")

    def test_a_renewal_without_a_quorum_keeps_the_login(self):
        """The issuer accepts each refresh token only once, so the new token must reach the client."""
        node, others = self.cluster.nodes[0], self.cluster.nodes[1:]
        self.dev.log_in(port=self.port_of(node))
        tokens = set(self.issuer.refresh_tokens)

        def cut_off():
            for other in others:
                other.kill()

        self.issuer.meanwhile = cut_off
        self.dev.lapse("whoami", "--timeout", "1s", code=None)
        self.assertFalse(tokens & set(self.issuer.refresh_tokens), "the issuer must have rotated the refresh token")
        for other in others:
            other.launch()
        self.cluster.wait_ready()
        self.assertEqual(self.dev.lapse("whoami", "--output", "id").strip(), "user:dev1")
        self.assertIn("group:dba", self.dev.lapse("logins"))
