"""Tests SCIM deprovisioning on three real nodes."""

import concurrent.futures
import contextlib
import json
import re
import shlex
import signal
import socket
import ssl
import unittest

import pytest

from tests.e2e.scim.scim_case import ScimCase
from tests.e2e.scim.senders import GROUP, PROVIDERS, Authentik, Entra, Issuer, Okta, OktaWizard, ScimCluster
from tests.support import documents
from tests.support.harness import FAKETIME, eventually, messages, read_threads, rounds, set_clock
from tests.support.point import Point
from tests.support.subscriber import Subscriber


class Scim(ScimCase):
    def test_each_provider_disables_enables_and_removes_one_member(self):
        for kind in PROVIDERS:
            with self.subTest(kind.__name__):
                name = kind.__name__.lower()
                sender, person = self.sender(kind, name), self.log_in(name, "dba")
                self.assertEqual(sender.must("GET", "/Users", filter='userName eq "f0e1d2"').body["totalResults"], 0)
                user, other, group = sender.create(name), sender.create(f"{name}2"), sender.create_group("dba")
                self.assertEqual(
                    sender.send("POST", "/Users", sender.user(name.upper())).body["scimType"], "uniqueness"
                )
                self.assertLess(sender.join(group, user, other, "somebody unknown").status, 300)
                self.assertEqual(sender.at(self.cluster.scim_ports[2]).members(group), {user, other})

                self.assertIs(sender.set_active(user, False).body["active"], False)
                self.assertIn("is disabled", person.log_in("--issuer", "corp", code=None))
                self.assertEqual(
                    (sender.members(group), sender.must("GET", "/Users").body["totalResults"]), ({user, other}, 2)
                )
                self.assertIs(sender.set_active(user, True).body["active"], True)
                person.log_in("--issuer", "corp")
                person.lapse("list")

                self.assertLess(sender.leave(group, user).status, 300)
                self.assertEqual(sender.members(group), {other})
                sender.join(group, user)
                self.assertIn("has no role", person.lapse("list", code=2))
                self.assertNotIn("1mz050nq", json.dumps(sender.must("GET", f"/Users/{user}").body))
        for file in self.cluster.nodes[0].dir.rglob("*"):
            with contextlib.suppress(IsADirectoryError, FileNotFoundError):
                self.assertNotIn(b"1mz050nq", file.read_bytes(), file)
        self.assertNotIn("@mail.example", self.operator("audit", "query", "--type", "SCIM_CHANGED", "--output", "json"))

    def test_G7_a_watcher_has_a_lock_on_a_person_while_they_are_disabled(self):
        def is_locked(subscriber):
            subscriber.apply_until(self.cluster.call("operator", "Locks", "List").revision)
            return "user:watched" in [
                lock.target for lock in subscriber.locks.values() if lock.kind == messages("objects").LOCK_SUBJECT
            ]

        def subscribe():
            subscriber = Subscriber(self.cluster, "auditor", {"resource": "other/*"})
            self.addCleanup(subscriber.stream.cancel)
            return subscriber

        person, okta, early = self.log_in("watched"), self.sender(Okta, "watched"), subscribe()
        self.assertFalse(is_locked(early))
        user = okta.create("watched")
        okta.set_active(user, False)
        self.assertTrue(is_locked(early))
        self.assertTrue(is_locked(subscribe()))
        self.assertRegex(self.operator("locks"), r"leaver:user:watched +disabled ")
        okta.set_active(user, True)
        self.assertTrue(is_locked(early))
        person.log_in("--issuer", "corp")
        self.assertFalse(is_locked(early))

    def test_the_receipt_agrees_with_a_lock_while_a_point_is_absent(self):
        self.log_in("exposed")
        okta = self.sender(Okta, "exposed")
        self.cluster.request_active(resource="absent/db", subject="user:exposed")
        with Point(self.cluster, "absent", scope=["absent/*"], ends="SESSIONS") as point:
            point.deregister(not_ended=True)
            eventually("the point has disconnected", lambda: not point.reader.is_alive())
        response = okta.set_active(okta.create("exposed"), False)
        self.assertEqual(
            eventually(
                "the barrier is complete", lambda: (access := okta.receipts(response)["access"]) != "pending" and access
            ),
            "not ended",
        )
        self.operator("barrier", "user:exposed", code=7)
        self.operator("lock", "subject", "user:exposed", "--reason", "test", code=7)
        self.operator("exposures", "resolve", "--point", "absent", "--reason", "checked")
        eventually("the receipt has changed", lambda: okta.receipts(response)["access"] == "ended")
        self.operator("lock", "subject", "user:exposed", "--reason", "test")

    def test_leaving_a_group_ends_the_grant_that_depends_on_it(self):
        okta, people = self.sender(Okta, "movers"), {name: self.log_in(name, "dba") for name in ("mover", "stayer")}
        grants = {
            name: person.lapse(
                "request",
                "--resource",
                "db/prod/items",
                "--action",
                "read",
                "--duration",
                "1h",
                "--reason",
                "a test",
                "--output",
                "id",
            ).strip()
            for name, person in people.items()
        }
        for grant in grants.values():
            self.cluster.grants("oncall", "Approve", grant_id=grant)
        group, mover = okta.create_group("dba"), okta.create("mover")
        okta.join(group, mover, okta.create("stayer"))
        okta.leave(group, mover)
        allowed = lambda name: self.cluster.grants(
            "proxy1", "Check", subject=f"user:{name}", resource="db/prod/items", action="read"
        ).allowed
        eventually("the grant has ended", lambda: not allowed("mover"))
        self.assertTrue(allowed("stayer"))

    def test_the_guide_steps_hold_a_mass_revocation_and_find_a_wrong_mapping(self):
        # The guide's issuer "corp" has the accounts of the other tests, so use a separate issuer.
        self.cluster.apply_issuer(self.issuer, issuer="company", person={"name": "preferred_username"})
        commands = [
            shlex.split(command.replace("corp", "company"))[1:]
            for block in documents.blocks("docs/guides/lifecycle.md", "sh", "## Leavers")
            for command in documents.commands(block)
        ]
        add, check, leavers, receipts, limits, holds, show, confirm, enable, rotate, remove = commands
        entra = Entra(
            self.cluster.scim_ports[0],
            self.operator(*add, node=self.cluster.nodes[0]).strip(),
            ssl.create_default_context(cafile=self.cluster.pki.dir / "ca.pem"),
        )
        for name in "dev1", "dev2":
            self.operator("account", "remove", "company", f"sub-{name}")
        names = [f"clerk{i}" for i in range(1, 5)]
        for name in names:
            self.operator("account", "add", f"user:{name}", "company", f"sub-{name}", "--yes")
        # By default, Entra sends mailNickname as the externalId.
        users = [entra.create(name, externalId=name) for name in names]
        self.assertIn("objectId", self.cluster.lapse("operator", *check, code=8).stdout)
        for user, name in zip(users, names):
            entra.patch(f"/Users/{user}", {"op": "Replace", "path": "externalId", "value": f"sub-{name}"})
        self.assertIn("4 of 4", self.operator(*check))

        self.operator(*limits)
        self.operator("lifecycle", "set", limits[2], "2")
        self.addCleanup(self.operator, *limits)
        responses = [entra.set_active(user, False) for user in users]
        self.assertEqual([response.status for response in responses], [200, 200, 503, 503])
        self.assertEqual(entra.set_active(users[3], False).status, 503)
        self.assertEqual(
            [entra.receipts(response)["state"] for response in responses], ["disabled", "disabled", "held", "held"]
        )
        self.assertIn("HELD", self.operator(*leavers))
        self.assertIn("leavers:directory", self.operator(*holds))
        self.assertIn("user:clerk4", self.operator(*show))
        self.operator(*confirm)
        self.assertEqual({self.leavers()[f"sub-{name}"] for name in names}, {"LEAVER_DISABLED"})
        self.assertIs(entra.set_active(users[3], False).body["active"], False)
        eventually("there are receipts", lambda: self.cluster.lapse("operator", *receipts, code=None).returncode == 0)
        self.assertEqual(entra.send("DELETE", f"/Users/{users[0]}").status, 204)
        self.assertEqual(entra.send("GET", f"/Users/{users[0]}").status, 404)
        self.assertEqual(entra.send("POST", "/Users", entra.user("clerk1")).status, 409)
        self.operator(*enable)
        entra.create("clerk1")
        self.operator(*check)

        here = self.cluster.nodes[0]
        second = entra.at(token=self.operator(*rotate, node=here).strip())
        self.assertEqual([each.send("GET", "/Users").status for each in (entra, second)], [200, 200])
        third = entra.at(token=self.operator("scim", "rotate", "directory", "--now", node=here).strip())
        self.assertEqual([each.send("GET", "/Users").status for each in (entra, second, third)], [401, 401, 200])
        self.operator(*remove)
        self.assertEqual(third.send("GET", "/Users").status, 401)

    def test_a_wrong_mapping_fails_each_removal_of_access_and_disables_no_namesake(self):
        def has_finding(severity):
            return re.search(
                rf"\n{severity} .*SCIM client nicknames .* user:mapped", self.operator("cluster", "status")
            )

        sender, person = self.sender(OktaWizard, "nicknames"), self.log_in("mapped", "dba")
        user, newcomer = (sender.create(name, externalId=name) for name in ("mapped", "newcomer"))
        group = sender.create_group("dba", members=[{"value": user}, {"value": newcomer}])
        self.assertTrue(has_finding("WARNING"))
        for _ in range(2):
            for response in (
                sender.put(f"/Groups/{group}", members=None),
                sender.send("DELETE", f"/Groups/{group}"),
                sender.set_active(user, False),
                sender.send("DELETE", f"/Users/{user}"),
            ):
                self.assertEqual(response.status, 400)
                self.assertIn("lapse scim check nicknames", response.body["detail"])
        self.assertEqual((sender.members(group), sender.receipts(response)["access"]), ({user}, "active"))
        self.assertTrue(has_finding("CRITICAL"))
        person.lapse("list")
        self.assertEqual(sender.set_active(newcomer, False).status, 200)
        self.assertEqual(sender.send("DELETE", f"/Users/{newcomer}").status, 204)

        self.assertEqual(sender.put(f"/Users/{user}", externalId="sub-mapped").status, 200)
        self.assertIn("is disabled", person.log_in("--issuer", "corp", code=None))
        self.assertEqual(
            [sender.send("DELETE", path).status for path in (f"/Groups/{group}", f"/Users/{user}")], [204] * 2
        )
        self.assertNotIn("nicknames", self.operator("cluster", "status"))

    def test_a_held_leaver_fails_until_the_dismissal_and_then_opens_no_new_hold(self):
        sender, names = self.sender(Entra, "dismissed"), ("first", "deactivated", "deleted")
        people, users = [self.log_in(name, "dba") for name in names], [sender.create(name) for name in names]
        self.operator("lifecycle", "set", "--leavers", "1")
        self.addCleanup(self.operator, "lifecycle", "set", "--leavers", "10")

        def send_both():
            return sender.set_active(users[1], False).status, sender.send("DELETE", f"/Users/{users[2]}").status

        self.assertEqual(sender.set_active(users[0], False).status, 200)
        self.assertEqual([send_both(), send_both()], [(503, 503)] * 2)
        self.operator("lifecycle", "dismiss", "leavers:dismissed")
        eventually("the hold is processed", lambda: "LEAVER_HELD" not in self.leavers().values())
        self.assertEqual([send_both(), send_both()], [(200, 204), (200, 404)])
        self.assertNotIn("leavers:dismissed", self.operator("lifecycle", "show"))
        for person in people[1:]:
            person.lapse("list")

    def test_roles_are_removed_after_the_configured_delay_with_an_audit_record(self):
        okta = self.sender(Okta, "retires")
        self.operator("account", "add", "user:retiree", "corp", "sub-retiree", "--yes")
        self.operator("cluster", "roles", "set", "user:retiree", "requester", "--yes")
        self.operator("lifecycle", "set", "--keep-leavers", "1s")
        self.addCleanup(self.operator, "lifecycle", "set", "--keep-leavers", "30d")
        okta.set_active(okta.create("retiree"), False)
        eventually(
            "the removal is recorded",
            lambda: "RETIRED"
            in self.cluster.lapse(
                "operator", "audit", "query", "--subject", "user:retiree", "--type", "RETIRED", code=None
            ).stdout,
        )
        self.assertNotIn("user:retiree", self.operator("cluster", "roles", "list"))

    def test_the_last_operator_is_not_disabled_and_this_is_reported(self):
        sender, node = self.sender(Authentik, "last"), self.cluster.nodes[0]
        self.operator("account", "add", "user:operator", "corp", "sub-operator")
        user = sender.create("operator")
        response = sender.set_active(user, False)
        self.assertEqual((response.status, sender.receipts(response)["state"]), (503, "last operator"))
        self.assertIn("LAST OPERATOR", self.operator("scim", "leavers"))
        eventually(
            "the log and the metric report the last operator",
            lambda: node.metric("lapse_scim_last_operator_accounts") == 1
            and "disabled the last operator" in node.log(),
        )
        self.assertRegex(self.operator("cluster", "status"), r"\nCRITICAL .* has disabled the last operator")
        sender.set_active(user, True)
        self.assertNotIn("disabled the last operator", self.operator("cluster", "status"))
        self.assertNotIn("sub-operator", self.leavers())

    def test_large_groups_pages_and_filters(self):
        okta, n = self.sender(OktaWizard, "large"), rounds(270, 20000)

        def create(first):
            own = okta.at()
            return [own.create(f"many{i}") for i in range(first, n, 10)]

        with concurrent.futures.ThreadPoolExecutor(10) as pool:
            users = {user for some in pool.map(create, range(10)) for user in some}
        group = okta.create_group("everybody")
        unknown = [f"not one of ours, {i}" for i in range(30000)]
        body = {
            "schemas": [GROUP],
            "displayName": "everybody",
            "members": [{"value": user} for user in [*unknown, *users]],
        }
        self.assertEqual(len(okta.must("PUT", f"/Groups/{group}", body).body["members"]), n)
        pages = [okta.must("GET", "/Users", startIndex=first, count=100).body for first in range(1, n + 101, 100)]
        self.assertEqual(
            (
                {page["totalResults"] for page in pages},
                sorted(user["id"] for page in pages for user in page["Resources"]),
            ),
            ({n}, sorted(users)),
        )
        for text, found in (
            ('emails[type eq "work"].value eq "many7@mail.example"', 1),
            ('userName eq "MANY7@corp.example" and active eq true', 1),
            ("externalId eq sub-many7", 1),
            ('externalId eq "SUB-many7"', 0),
            ('userName sw "many"', n),
        ):
            self.assertEqual(okta.must("GET", "/Users", filter=text, count=0).body["totalResults"], found, text)
        self.assertNotIn(
            "members",
            okta.must("GET", "/Groups", filter='displayName eq "everybody"', excludedAttributes="members").body[
                "Resources"
            ][0],
        )
        self.assertEqual(
            okta.must("GET", "/Groups", filter=f'id eq "{group}" and members eq "{min(users)}"', attributes="id").body[
                "totalResults"
            ],
            1,
        )
        self.assertEqual(okta.send("GET", "/Users", filter="userName is 7").body["scimType"], "invalidFilter")
        for i in range(8192 // n + 1):  # A node produces only one response with more than 8192 group members at a time.
            okta.create_group(f"copy{i}", members=sorted(users))
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            for response in pool.map(lambda own: own.must("GET", "/Groups"), [okta.at() for _ in range(3)]):
                self.assertEqual({len(each["members"]) for each in response.body["Resources"]}, {n})
        self.assertEqual([okta.send(method, f"/Groups/{group}").status for method in ("DELETE", "GET")], [204, 404])

    def test_scim_clients_are_isolated_and_unauthenticated_connections_use_no_capacity(self):
        one, two, node = self.sender(Entra, "one"), self.sender(Okta, "two"), self.cluster.nodes[0]
        user = one.create("private")
        response = one.set_active(user, False)
        self.assertEqual([two.send(method, f"/Users/{user}").status for method in ("GET", "DELETE")], [404, 404])
        self.assertEqual(
            (
                two.must("GET", "/Users").body["Resources"],
                two.send("GET", "/Receipts", externalId="sub-private").status,
            ),
            ([], 404),
        )
        self.assertEqual(one.receipts(response)["access"], "no account")
        self.assertEqual(
            [
                one.send(*request).status
                for request in (("POST", "/Users", "{"), ("PUT", "/Users"), ("POST", "/Bulk"), ("GET", "/Nothing"))
            ],
            [400, 405, 501, 404],
        )
        self.assertTrue(one.must("GET", "/ServiceProviderConfig").body["patch"]["supported"])
        self.assertEqual(
            [each["endpoint"] for each in one.must("GET", "/ResourceTypes").body["Resources"]], ["/Users", "/Groups"]
        )

        def announce(sender, length=1000):
            """Starts a request whose body never arrives."""
            connection = sender.connect()
            self.addCleanup(connection.close)
            connection.request(
                "POST",
                "/scim/v2/Groups",
                None,
                {"Authorization": sender.authorization(), "Content-Length": str(length)},
            )
            return connection

        self.assertEqual(announce(one.at(token="guessed")).getresponse().status, 401)
        self.assertEqual(announce(one, 1 << 30).getresponse().status, 413)
        self.assertGreater(node.metric("lapse_scim_unauthenticated_requests_total"), 0)

        def is_full():
            announce(one)
            return one.at().send("GET", "/Schemas").status == 429

        eventually("a greedy SCIM client has used all its slots", is_full, pause_s=0)
        for _ in range(400):
            self.enterContext(socket.create_connection(("127.0.0.1", two.port), source_address=("127.0.0.2", 0)))
        for version in ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3:
            two.tls.minimum_version = two.tls.maximum_version = version
            two.at().must("GET", "/Users")

    def test_no_user_supplied_attribute_prevents_disabling(self):
        sender = self.sender(Authentik, "tricks")
        sender.create("taken")
        tricks = {
            "namesake": {"userName": "TAKEN@corp.example"},
            "long": {"userName": "x" * 300},
            "tab": {"userName": "a\tb"},
            "nameless": {"userName": ""},
            "nul": {"displayName": "a\0b"},
            "half": {"displayName": "\ud83d"},
            "latin": {"displayName": "LATIN"},
            "huge": {"displayName": "x" * 2_000_000},
            "number": {"employeeNumber": 10**30},
        }
        for name, trick in tricks.items():
            with self.subTest(name):
                user = sender.create(name)
                # The body is sent in Latin-1.
                body = json.dumps(sender.user(name) | trick | {"active": False}).replace("LATIN", "\xe9")
                self.assertIs(sender.must("PUT", f"/Users/{user}", body).body["active"], False)
                self.assertEqual(sender.must("GET", "/Receipts", externalId=f"sub-{name}").body["state"], "disabled")
        user = sender.create("patched")
        nonsense, disable = {"op": "replace", "path": "emails[", "value": "x"}, {
            "op": "replace",
            "path": "active",
            "value": False,
        }
        self.assertEqual(sender.patch(f"/Users/{user}", nonsense).status, 400)
        self.assertIs(sender.patch(f"/Users/{user}", nonsense, disable).body.get("active"), False)
        self.assertEqual(
            sender.patch(f"/Users/{user}", nonsense, disable).status, 200, "the request must be idempotent"
        )
        self.assertEqual(
            sender.patch(f"/Users/{user}", disable | {"value": True}, nonsense).status,
            400,
            "only a completely valid request may enable a user",
        )
        self.assertEqual(
            sender.send("POST", "/Users", sender.user("other") | {"externalId": "sub-patched\0"}).status, 400
        )

    def test_a_stolen_token_cannot_fill_memory_or_keep_connection_slots_after_a_rotation(self):
        thief, node = self.sender(Entra, "stolen"), self.cluster.nodes[0]
        self.assertEqual(
            thief.send("POST", "/Groups", '{"displayName":"wide","x":[' + "{}," * 2_700_000 + "{}]}").status, 413
        )
        self.assertEqual(thief.send("POST", "/Groups", '{"x":' + "[" * 100_000).status, 400)

        def is_full():
            connection = thief.connect()
            self.addCleanup(connection.close)
            connection.request(
                "POST", "/scim/v2/Users", None, {"Authorization": thief.authorization(), "Content-Length": "1000"}
            )
            return thief.at().send("GET", "/Schemas").status == 429

        eventually("the stolen token has used all slots", is_full, pause_s=0)
        entra = thief.at(token=self.operator("scim", "rotate", "stolen", "--now", node=node).strip())
        self.assertEqual(entra.send("POST", "/Users", entra.user("after")).status, 201)

    def test_a_node_stops_cleanly_while_requests_wait_for_a_leader_and_reloads_its_certificate(self):
        okta, (node, *others) = self.sender(Okta, "stops"), self.cluster.nodes
        user = okta.create("waits")

        def threads():
            return list(read_threads(node.process.pid, "comm").values()).count("scim request")

        with concurrent.futures.ThreadPoolExecutor(8) as pool, contextlib.ExitStack() as paused:
            for other in others:
                other.pause()
                paused.callback(other.resume)
            for _ in range(8):
                pool.submit(okta.at().set_active, user, False)
            eventually("each request has a thread", lambda: threads() == 8)
            self.assertEqual(node.kill(signal.SIGTERM), 0)
        node.start()
        self.cluster.wait_ready()
        self.assertEqual(okta.set_active(user, False).status, 200)
        eventually("no thread is left", lambda: threads() == 0)

        def shown():
            with contextlib.closing(okta.connect()) as connection:
                connection.connect()
                return connection.sock.getpeercert()["serialNumber"]

        before = shown()
        self.cluster.pki.issue("renewed", f"lapse/node/{node.id}", (node.host, "localhost"))
        for new, old in zip(self.cluster.pki.files("renewed")[:2], self.cluster.pki.files(f"node{node.id}")):
            new.replace(old)
        node.process.send_signal(signal.SIGHUP)
        eventually("the port presents the new certificate", lambda: shown() != before)


@pytest.mark.no_sanitizer
@unittest.skipUnless(FAKETIME, "faketime is not installed")
class PausedNode(unittest.TestCase):
    def test_a_request_that_waited_during_a_long_pause_is_not_applied(self):
        with Issuer() as issuer, ScimCluster() as cluster:
            cluster.apply_issuer(issuer)
            node, clock = cluster.nodes[0], cluster.dir / "clock"
            set_clock(clock, "+0")
            node.kill()
            node.place = ["env", f"LD_PRELOAD={FAKETIME}", f"FAKETIME_TIMESTAMP_FILE={clock}", "FAKETIME_NO_CACHE=1"]
            node.start()
            cluster.wait_ready()
            okta = cluster.sender(Okta, "okta")
            user = okta.create("dev1")
            self.assertEqual(okta.set_active(user, False).status, 200)

            node.pause()
            body = json.dumps(okta.user("dev1"))
            headers = {"Authorization": okta.authorization(), "Content-Type": okta.content_type}
            okta.connection.request("PUT", f"/scim/v2/Users/{user}", body, headers)
            set_clock(clock, "+600")
            node.resume()
            # The idle timeout may close the connection first.
            with contextlib.suppress(OSError):
                self.assertEqual(okta.connection.getresponse().status, 503)
            okta.close()
            self.assertFalse(okta.must("GET", f"/Users/{user}").body["active"])
            self.assertTrue(okta.must("PUT", f"/Users/{user}", body).body["active"])
