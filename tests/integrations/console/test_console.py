"""Tests `lapse console`: authentication, the calls that it forwards, and its behaviour when nodes fail or a login
expires."""

import base64
import contextlib
import hashlib
import itertools
import json
import os
import shutil
import socket
import stat
import subprocess
import unittest

import pytest

from tests.integrations.console.console import Console
from tests.support.harness import ROOT, Cluster, eventually, free_ports
from tests.support.login_cluster import Issuer, LoginCluster, Person, alone
from tests.support.point import Point

pytestmark = pytest.mark.no_sanitizer

REQUEST = {
    "subject": "user:dev1",
    "resource": "db/prod/orders",
    "actions": ["read"],
    "justification": "order 4711 hangs",
    "duration_ms": 600_000,
}
USAGE = 64


class WithCluster(unittest.TestCase):
    nodes = 1

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(nodes=cls.nodes))

    def console(self, user, *flags):
        """Starts a console in which `user` is logged in."""
        console = Console(
            self.cluster.dir, self.cluster.environment(user), *flags, name=f"console-{user}-{free_ports(1)[0]}"
        )
        return self.enterContext(console).log_in()


class Authentication(WithCluster):
    def test_a_login_code_is_valid_once_and_the_file_has_the_next_one(self):
        console = self.console("dev1")
        self.assertEqual(stat.S_IMODE(os.stat(console.file).st_mode), 0o600)
        code = console.code()
        self.assertEqual(console.ask("/console/session", {"login": code}).json, {"token": console.token})
        again = console.ask("/console/session", {"login": code})
        self.assertEqual((again.status, again.json["code"]), (401, "unauthenticated"))
        self.assertIn(f"open {console.file}", again.json["message"])
        self.assertEqual(console.ask("/console/session", {"login": console.code()}).status, 200)
        for nonsense in ({}, {"login": 1}, {"login": ""}, [], b"{"):
            self.assertEqual(console.ask("/console/session", nonsense).status, 401, nonsense)

    def test_the_command_line_contains_no_secret_and_the_login_file_is_removed_on_exit(self):
        console = self.console("dev1")
        with open(f"/proc/{console.process.pid}/cmdline", encoding="utf-8") as line:
            self.assertNotIn(console.code(), line.read())
        file = console.file
        self.assertEqual(console.end(), 0)
        self.assertFalse(os.path.exists(file))

    def test_requests_without_the_token_or_from_another_origin_are_rejected(self):
        console = self.console("dev1")
        ask = lambda **headers: console.ask(
            "/console/info", headers={k.replace("_", "-"): v for k, v in headers.items()}
        )
        self.assertEqual(ask().status, 200)
        self.assertEqual(ask(Lapse_Token=None, Authorization=f"Bearer {console.token}").status, 200)
        self.assertEqual(ask(Origin=f"http://{console.host}", Sec_Fetch_Site="same-origin").status, 200)
        self.assertEqual(ask(Host=f"localhost:{console.port}", Origin=f"http://localhost:{console.port}").status, 200)
        for token in (None, "", "x", console.token[:-1], console.token + "0"):
            refused = ask(Lapse_Token=token)
            self.assertEqual((refused.status, refused.headers["WWW-Authenticate"]), (401, "Bearer"), token)
        for headers in (
            {"Host": "evil.example"},
            {"Host": f"evil.example:{console.port}"},
            {"Origin": "https://evil.example"},
            {"Origin": "null"},
            {"Origin": "http://127.0.0.1:1"},
            {"Origin": f"https://{console.host}"},
            {"Sec_Fetch_Site": "cross-site"},
        ):
            self.assertEqual(ask(**headers).status, 403, headers)
        self.assertEqual(
            console.ask("/console/session", {"login": console.code()}, {"Origin": "https://evil.example"}).status, 403
        )
        plain = console.ask("/lapse.v1.Grants/List", {}, {"Content-Type": "text/plain"})
        self.assertEqual(plain.status, 415)

    def test_pages_are_served_unchanged_with_a_strict_content_security_policy(self):
        console = self.console("dev1")
        folder = ROOT / "client/integrations/console/pages"
        for file in (file for file in folder.iterdir() if file.name != "meson.build"):
            path = "/" if file.name == "index.html" else f"/{file.name}"
            # Simulates a link from another site.
            with console.open(path, headers={"Lapse-Token": None, "Sec-Fetch-Site": "cross-site"}) as page:
                self.assertEqual(page.read(), file.read_bytes())
                tag = page.headers["ETag"]
                self.assertIn("script-src 'self';", page.headers["Content-Security-Policy"])
            self.assertEqual(console.ask(path, headers={"If-None-Match": tag}).status, 304)
            self.assertEqual(console.ask(path, headers={"Host": "evil.example"}).status, 403)
        self.assertIn("/lapse.v1.Grants/Request", console.ask("/openapi.json").json["paths"])
        missing = console.ask("/nothing")
        self.assertEqual((missing.status, missing.json["code"]), (404, "not_found"))
        policy = missing.headers["Content-Security-Policy"]
        for words in ("default-src 'none'", "frame-ancestors 'none'", "form-action 'none'"):
            self.assertIn(words, policy)
        self.assertNotIn("unsafe", policy)
        self.assertEqual(
            (
                missing.headers["X-Content-Type-Options"],
                missing.headers["Referrer-Policy"],
                missing.headers["Cache-Control"],
            ),
            ("nosniff", "no-referrer", "no-store"),
        )

    def test_it_listens_only_on_loopback_and_explains_invalid_addresses(self):
        for address in ("0.0.0.0:7405", "[::]:7405", "192.0.2.1:7405"):
            self.assertIn(
                "loopback only", self.cluster.output("dev1", "console", "--listen", address, code=USAGE), address
            )
        self.assertIn(
            "not a valid address", self.cluster.output("dev1", "console", "--listen", "localhost:7405", code=USAGE)
        )
        for address in ("7405", "127.0.0.1", "127.0.0.1:70000", "localhost:x"):
            self.assertIn(
                "for example 127.0.0.1:7405",
                self.cluster.output("dev1", "console", "--listen", address, code=USAGE),
                address,
            )
        with socket.create_server(("127.0.0.1", 0)) as other:
            taken = f"127.0.0.1:{other.getsockname()[1]}"
            self.assertIn(
                "Address already in use; use --listen 127.0.0.1:0 to select a free port",
                self.cluster.output("dev1", "console", "--listen", taken, code=4),
            )

    def test_a_second_console_opens_the_browser_at_the_first(self):
        browser, opened = self.cluster.dir / "browser", self.cluster.dir / "opened"
        browser.write_text(f'#!/bin/sh\necho "$1" >{opened}\n')
        browser.chmod(0o700)
        console = self.console("dev1")
        environment = self.cluster.environment("dev1") | {"BROWSER": str(browser)}
        done = subprocess.run([*console.command[:-1]], env=environment, capture_output=True, text=True, check=True)
        self.assertIn("is already running", done.stderr)
        eventually(
            "the browser was opened", lambda: opened.exists() and opened.read_text() == f"file://{console.file}\n"
        )
        self.assertIn("already in use", self.cluster.output("dev2", "console", "--listen", console.host, code=4))


class Calls(WithCluster):
    nodes = 3

    def test_auditors_list_exposures_and_only_operators_attest_them(self):
        self.cluster.request_active(resource="queue/jobs")
        with Point(self.cluster, "worker", scope=["queue/*"], ends="SESSIONS") as point:
            point.deregister(not_ended=True)
            eventually("the point has left", lambda: not point.reader.is_alive())
        dev, auditor, operator = (self.console(user) for user in ("dev1", "auditor", "operator"))
        dev.call("Enforcement/ListExposures", 403)
        (exposure,) = auditor.call("Enforcement/ListExposures")["exposures"]
        self.assertEqual((exposure["kind"], exposure["point"]), ("EXPOSURE_ABSENT", "worker"))
        auditor.call("Enforcement/ResolveExposure", 403, id=exposure["id"], reason="no job is running")
        operator.call("Enforcement/ResolveExposure", id=exposure["id"], reason="no job is running")
        self.assertEqual(auditor.call("Enforcement/ListExposures").get("exposures", []), [])

    def test_a_grant_is_requested_approved_and_revoked_by_three_users(self):
        dev, oncall, operator = (self.console(user) for user in ("dev1", "oncall", "operator"))
        asked = dev.call("Grants/Request", **REQUEST)["grant"]
        self.assertEqual(asked["state"], "PENDING")
        refused = dev.call("Grants/Approve", 403, grant_id=asked["id"])
        self.assertEqual(refused["code"], "permission_denied")
        self.assertEqual(
            oncall.call("Grants/Approve", grant_id=asked["id"], comment="go ahead")["grant"]["state"], "ACTIVE"
        )
        self.assertEqual(
            dev.call("Grants/Get", grant_id=asked["id"])["grant"]["approvals"][0]["approver"], "user:oncall"
        )
        operator.call("Grants/Revoke", grant_id=asked["id"], reason="found it")
        self.assertEqual(dev.call("Grants/Get", grant_id=asked["id"])["grant"]["reason"], "found it")

    def test_invalid_calls_return_the_same_errors_as_a_node(self):
        console = self.console("dev1")
        for path, body, status, words in (
            ("Grants/Get", b"{", 400, "JSON"),
            ("Grants/Get", b"[]", 400, "object"),
            ("Grants/Get", {"grant": "x"}, 400, "grant"),
            ("Grants/Request", {"request_id": 7}, 400, "request_id"),
            ("Grants/Get", {"grant_id": "01JD8Z5M3N0V6Q2R4T8W9X1Y7Z"}, 404, "Check the ID"),
            ("Grants/Nothing", {}, 404, "no such method"),
            ("Enforcement/Subscribe", {}, 501, "gRPC"),
            ("Grants/Get", b" " * 600_000, 413, "too large"),
        ):
            response = console.ask(f"/lapse.v1.{path}", body)
            self.assertEqual(response.status, status, response.body)
            self.assertIn(words, response.json["message"])
        self.assertTrue(console.ask("/lapse.v1.Cluster/Status", {}).headers["X-Request-Id"])

    def test_a_node_serves_its_status_and_stale_reads_without_a_quorum(self):
        console = self.console("operator")
        for node in self.cluster.nodes:
            received = console.ask("/lapse.v1.Cluster/Status", {}, {"Lapse-Node": node.endpoint})
            self.assertEqual((received.status, received.json["node_id"]), (200, str(node.id)))
        self.assertEqual(console.ask("/lapse.v1.Cluster/Status", {}, {"Lapse-Node": "127.0.0.1:1"}).status, 404)
        others = self.cluster.nodes[1:]
        for node in others:
            node.kill()
        stale = console.ask("/lapse.v1.Grants/List", {}, {"lapse-stale": "yes"})
        refused = console.ask("/lapse.v1.Grants/List", {}, {"Connect-Timeout-Ms": "1500"})
        for node in others:
            node.launch()
        self.assertEqual((stale.status, refused.status), (200, 504), refused.body)
        self.cluster.wait_ready()

    def test_user_info_shows_the_name_and_roles(self):
        info = self.console("oncall").info()
        self.assertEqual((info["name"], info["roles"], info["logged_in"]), ("user:oncall", ["approver"], False))
        self.assertGreater(info["certificate_expires_ms"], info["time_ms"])
        self.assertNotIn("problem", info)

    def test_user_info_lists_the_configured_applications_and_invalid_ones_are_rejected(self):
        file = self.cluster.dir / "applications.conf"
        valid = "[application Wiki]\nurl = https://wiki.example/a?b=c#d\nresource = web/wiki/*\naction = read\n"
        file.write_text(valid)
        self.assertEqual(
            self.console("dev1", "--applications", file).info()["applications"],
            [{"name": "Wiki", "url": "https://wiki.example/a?b=c#d", "resource": "web/wiki/*", "action": "read"}],
        )
        for old, new, message in (
            ("https://", "javascript://", "accepted: an HTTP or HTTPS URL"),
            ("https://", "//", "accepted: an HTTP or HTTPS URL"),
            ("wiki.example", "wiki.example@other.example", "accepted: an HTTP or HTTPS URL"),
            ("web/wiki/*", "web/../wiki", "applications.conf:3"),
            ("action = read", "", "Wiki is incomplete"),
        ):
            file.write_text(valid.replace(old, new))
            flags = "--no-browser", "--listen", "127.0.0.1:0", "--applications", file
            self.assertIn(message, self.cluster.lapse("dev1", "console", *flags, code=USAGE).stderr)

    def test_a_replaced_certificate_is_used_at_once(self):
        files = [self.cluster.dir / name for name in ("mine.pem", "mine.key")]
        put = lambda user: [shutil.copy(source, file) for source, file in zip(self.cluster.pki.files(user), files)]
        put("dev1")
        environment = self.cluster.environment("dev1") | {
            "LAPSE_CERTIFICATE": str(files[0]),
            "LAPSE_KEY": str(files[1]),
        }
        console = self.enterContext(Console(self.cluster.dir, environment, name="console-renewed")).log_in()
        self.assertEqual(console.info()["name"], "user:dev1")
        put("dev2")
        eventually("calls are made with the new one", lambda: console.info()["name"] == "user:dev2")

    def test_denials_are_those_of_the_command_and_need_its_roles(self):
        with Point(self.cluster, "denying", scope=["web/*"]) as point:
            point.send(refusal={"subject": "user:dev1", "resource": "web/a", "reason": "NO_GRANT", "count": 3})
            point.deregister()
            eventually("the point has left", lambda: not point.reader.is_alive())
        shown = self.console("auditor").ask("/console/denials?resource=web/*&from=-1h").json
        listed = json.loads(self.cluster.output("auditor", "denials", "--resource", "web/*", "--output", "json"))
        self.assertEqual([row["denied"] for row in shown["denials"]], [3])
        self.assertEqual(shown["denials"], listed["denials"])
        causes = [[(gap["point"], gap["cause"]) for gap in document["gaps"]] for document in (shown, listed)]
        self.assertEqual(*causes)
        self.assertIn(("denying", "POINT_LOST"), causes[0])
        self.assertEqual(self.console("dev2").ask("/console/denials").status, 403)

    def test_evidence_and_reports_as_pages_and_as_documents(self):
        grant = self.cluster.request_active(resource="db/prod/evidence")
        console = self.console("operator")
        for path in (
            f"/console/evidence/{grant.id}",
            f"/console/evidence/{grant.id}?all-sessions=true",
            "/console/report?from=-1h",
            "/console/who?resource=db/prod/*&from=-1h",
        ):
            page = console.ask(path)
            self.assertEqual((page.status, page.headers["Content-Type"]), (200, "text/html; charset=utf-8"), page.body)
            style = page.body.split("<style>")[1].split("</style>")[0]
            allowed = base64.b64encode(hashlib.sha256(style.encode()).digest()).decode()
            self.assertIn(f"style-src 'self' 'sha256-{allowed}'", page.headers["Content-Security-Policy"])
            self.assertNotIn("style=", page.body)
            document = console.ask(path + ("&" if "?" in path else "?") + "format=json")
            self.assertEqual(document.headers["Content-Type"], "application/json")
            self.assertTrue(document.json)
        self.assertEqual(
            console.ask("/console/evidence/01JD8Z5M3N0V6Q2R4T8W9X1Y7Z").json,
            {"code": "not_found", "message": "there is no record of this grant: check the ID"},
        )
        for path, status, words in (
            ("/console/evidence/--help", 400, ""),
            ("/console/report?from=yesterday", 400, "--from"),
            ("/console/report?from=%E9", 400, "--from"),
            ("/console/who", 400, "?resource="),
        ):
            refused = console.ask(path)
            self.assertEqual(refused.status, status, refused.body)
            self.assertIn(words, refused.json["message"])
        self.assertEqual(self.console("dev2").ask("/console/report").status, 403)


class Events(WithCluster):
    nodes = 3

    def watchers(self):
        return sum(self.cluster.status(node).watchers for node in self.cluster.alive())

    def revisions_until(self, events, revision):
        seen = []
        for id, kind, data in events:
            self.assertNotEqual(kind, "end", data)
            if "event" in data:
                self.assertEqual(id, f"{data['epoch']}-{data['event']['revision']}")
                seen.append(int(data["event"]["revision"]))
            if id and int(id.split("-")[1]) >= revision:
                return seen

    def test_tabs_share_one_watch_that_outlives_its_node(self):
        console = self.console("proxy1")
        listed = console.call("Grants/List")
        place = {"epoch": listed["epoch"], "revision": listed["revision"]}
        tabs = [console.events("Grants/Watch", place) for _ in range(3)]
        first = self.cluster.request_active()
        expected = list(range(int(listed["revision"]) + 1, first.revision + 1))
        for tab in tabs:
            self.assertEqual(self.revisions_until(tab, first.revision), expected)
        self.assertEqual(self.watchers(), 1)
        for node in list(self.cluster.nodes):
            node.kill()
            others = self.cluster.alive()
            self.cluster.leader()
            last = self.cluster.request_active(others[0])
            for tab in tabs:
                self.assertEqual(
                    self.revisions_until(tab, last.revision), list(range(first.revision + 1, last.revision + 1))
                )
            first = last
            node.start()
            self.cluster.wait_ready()
        for tab in tabs:
            tab.close()
        eventually("the watch ends with the last tab", lambda: self.watchers() == 0)

    def test_each_stream_first_reports_its_starting_revision(self):
        console = self.console("proxy1")
        last = self.cluster.request_active()
        first = console.events("Grants/Watch")
        self.enterContext(contextlib.closing(first))
        id, _, begun = next(first)
        self.assertEqual((id, int(begun["created"]["revision"])), (f"{begun['epoch']}-{last.revision}", last.revision))
        more = self.cluster.request_active()
        self.revisions_until(first, more.revision)
        for place, id, revision in (
            ({}, f"{begun['epoch']}-{more.revision}", more.revision),
            ({"epoch": begun["epoch"], "revision": last.revision}, None, last.revision),
        ):
            joined = console.events("Grants/Watch", place)
            self.enterContext(contextlib.closing(joined))
            self.assertEqual(
                next(joined), (id, "message", {"epoch": begun["epoch"], "created": {"revision": str(revision)}})
            )
        self.assertEqual(self.revisions_until(joined, more.revision), list(range(last.revision + 1, more.revision + 1)))
        snapshot = [
            list(data)[-1]
            for _, _, data in itertools.takewhile(
                lambda received: "snapshot_end" not in received[2], console.events("Grants/Watch", {"snapshot": True})
            )
        ]
        self.assertIn("snapshot_grant", snapshot)

    def test_a_tab_resumes_after_its_last_event(self):
        console = self.console("proxy1")
        first = self.cluster.request_active()
        epoch = self.cluster.status(self.cluster.nodes[0]).epoch
        last = self.cluster.request_active()
        for place in ({"last": f"{epoch}-{first.revision}"}, {"message": {"epoch": epoch, "revision": first.revision}}):
            events = console.events("Grants/Watch", **place)
            self.assertEqual(
                self.revisions_until(events, last.revision), list(range(first.revision + 1, last.revision + 1))
            )
            events.close()
        beyond = console.events("Grants/Watch", last=f"{epoch + 1}-1")
        self.assertEqual([list(data)[-1] for _, _, data in itertools.islice(beyond, 2)], ["created", "resync"])

    def test_records_of_the_audit_log_are_streamed(self):
        console = self.console("operator")
        grant = self.cluster.request_active()
        received = [
            data for _, _, data in console.events("Audit/Tail", {"from_revision": 1, "to_revision": grant.revision})
        ]
        self.assertEqual(
            [int(data["record"]["revision"]) for data in received if "record" in data],
            list(range(1, grant.revision + 1)),
        )
        self.assertEqual(received[-1], {"code": "ok", "message": ""})

    def test_the_console_exits_cleanly_while_a_stream_is_open(self):
        console = self.console("operator")
        events = console.events("Audit/Tail", {"from_revision": 1})
        next(events)
        self.assertEqual(console.end(), 0)


class Logins(unittest.TestCase):
    def test_an_expired_login_is_reported_and_a_new_login_is_picked_up(self):
        issuer, cluster = self.enterContext(Issuer()), self.enterContext(LoginCluster())
        # This lifetime is so short that the certificate is renewed almost immediately.
        cluster.apply_issuer(issuer, certificate="4s")
        cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
        issuer.people["dev1"] = {"preferred_username": "dev1"}
        issuer.person, dev = "dev1", Person(cluster, "dev1")
        dev.log_in()
        console = self.enterContext(Console(cluster.dir, dev.environment())).log_in()
        info = console.info()
        self.assertEqual((info["name"], info["logged_in"], info["profile"]), ("user:dev1", True, "127.0.0.1"))
        self.assertGreater(info["login_ends_ms"], info["certificate_expires_ms"])
        eventually(
            "the certificate is renewed",
            lambda: console.ask("/console/info").json["certificate_expires_ms"] > info["certificate_expires_ms"],
        )
        console.call("Grants/List")

        issuer.status = 503
        eventually("the certificate expires", lambda: console.ask("/lapse.v1.Grants/List", {}).status == 401)
        self.assertIn("identity provider", console.ask("/lapse.v1.Grants/List", {}).json["message"])
        issuer.status = None
        eventually("the same login resumes", lambda: console.ask("/lapse.v1.Grants/List", {}).status == 200)

        issuer.refuses = "invalid_grant"
        refused = eventually(
            "the login ends", lambda: (response := console.ask("/lapse.v1.Grants/List", {})).status != 200 and response
        )
        self.assertEqual(
            (refused.status, refused.json["code"], refused.headers["WWW-Authenticate"]), (401, "unauthenticated", None)
        )
        self.assertIn("lapse login --profile 127.0.0.1", refused.json["message"])
        eventually(
            "the page can show the problem", lambda: console.ask("/console/info").json.get("problem") == refused.json
        )

        issuer.refuses = None
        with alone():
            dev.lapse("login", "--profile", "127.0.0.1", "--trust", cluster.pki.dir / "ca.pem")
        eventually("the console resumes", lambda: console.ask("/lapse.v1.Grants/List", {}).status == 200)
