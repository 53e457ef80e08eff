"""Tests a node's requests to an OpenID provider, for logins of users and workloads.

Whatever the provider does, each request has a result that determines whether the login continues. The provider is a
real HTTP server. The node's client (node/identity/login) runs without the node, in oidc-probe."""

import base64
import contextlib
import hashlib
import json
import os
import pathlib
import socket
import socketserver
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.error
import urllib.parse
import urllib.request

from tests.support.harness import BUILD, Pki
from tests.support.issuer import Issuer

REDIRECT = "http://127.0.0.1:7423/callback"
KEY = 7  # 32 bytes of this value serve as the hash of the client's public key.
NONCE = base64.urlsafe_b64encode(bytes([KEY]) * 32).rstrip(b"=").decode()


class NoRedirect(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *args):
        return None


class Node:
    """Runs the node's OpenID client in a separate process."""

    def __init__(self, environment=None, **settings):
        self.directory = tempfile.TemporaryDirectory()
        config = pathlib.Path(self.directory.name) / "issuers.conf"
        config.write_text(
            "[corp]\n" + "".join(f"{key.replace('_', '-')} = {value}\n" for key, value in settings.items())
        )
        self.process = subprocess.Popen(
            [BUILD / "tests" / "e2e" / "oidc-probe", config],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=os.environ | (environment or {}),
        )

    def __enter__(self):
        return self

    def __exit__(self, *exc):
        self.process.stdin.close()
        self.process.stdout.close()
        assert self.process.wait() == 0 or exc[0], "oidc-probe did not exit cleanly"
        self.directory.cleanup()

    def say(self, line):
        self.process.stdin.write(json.dumps(line) + "\n")
        self.process.stdin.flush()
        return self.process.stdout.readline()

    def ask_all(self, *questions):
        return json.loads(self.say(questions))

    def ask(self, op, issuer, **what):
        return self.ask_all(question(op, issuer, **what))[0]


def question(op, issuer, rules=None, **what):
    document = {
        "name": "corp",
        "url": issuer.url,
        "client_id": issuer.client_id,
        **(rules or {"person": {"name": "email", "groups": "groups"}}),
    }
    return {"op": op, "issuer": document, "now_ms": int(time.time() * 1000), "key": KEY, **what}


def code_from_browser(issuer, nonce=NONCE, redirect=REDIRECT):
    """Obtains an authorization code as `lapse login` does, with a new PKCE verifier and a browser."""
    verifier = "v" * 43
    challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).rstrip(b"=").decode()
    query = urllib.parse.urlencode(
        {
            "client_id": issuer.client_id,
            "redirect_uri": redirect,
            "response_type": "code",
            "scope": "openid",
            "nonce": nonce,
            "code_challenge": challenge,
            "code_challenge_method": "S256",
        }
    )
    try:
        urllib.request.build_opener(NoRedirect).open(f"{issuer.url}/authorize?{query}")
    except urllib.error.HTTPError as response:
        code = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(response.headers["Location"]).query))["code"]
        return {"code": code, "code_verifier": verifier, "redirect_uri": redirect}
    raise AssertionError("no redirect")


class Tunnel(socketserver.ThreadingTCPServer):
    """A corporate HTTP proxy (RFC 9110, CONNECT). It connects every host name to the same local port."""

    daemon_threads = True

    def __init__(self, port):
        self.port, self.asked = port, []
        super().__init__(("127.0.0.1", 0), TunnelEnd)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *exc):
        self.shutdown()
        super().__exit__(*exc)


class TunnelEnd(socketserver.StreamRequestHandler):
    def handle(self):
        self.server.asked.append(self.rfile.readline().decode().split()[:2])
        while self.rfile.readline().strip():
            pass
        with socket.create_connection(("127.0.0.1", self.server.port)) as there:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            threading.Thread(target=self.copy, args=[there, self.connection], daemon=True).start()
            self.copy(self.connection, there)

    @staticmethod
    def copy(source, to):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                to.sendall(data)
            to.shutdown(socket.SHUT_WR)


class Issuers(unittest.TestCase):
    def setUp(self):
        self.issuer = self.enterContext(Issuer())
        self.issuer.people["dev1"] = {"email": "dev1@corp.example", "groups": ["dba", "web"]}
        self.issuer.person = "dev1"

    def enterContext(self, context):
        self.addCleanup(context.__exit__, None, None, None)
        return context.__enter__()

    def node(self, **settings):
        return self.enterContext(Node(**settings))

    def log_in(self, node, **what):
        return node.ask("code", self.issuer, **{**code_from_browser(self.issuer), **what})

    def check(self, response, fault, code, words=""):
        self.assertEqual((response["fault"], response["code"]), (fault, code), response)
        self.assertIn(words, response["message"])
        return response

    def test_a_person_logs_in_and_leaves_a_group(self):
        node = self.node()
        described = self.check(node.ask("describe", self.issuer), "none", "OK")
        self.assertEqual(described["authorization_endpoint"], f"{self.issuer.url}/authorize")
        login = self.check(self.log_in(node), "none", "OK")
        self.assertEqual(
            (login["subject"], login["sub"], login["groups"]),
            ("user:dev1@corp.example", "sub-dev1", ["group:dba", "group:web"]),
        )
        self.assertLess(abs(login["auth_time_ms"] / 1000 - time.time()), 60)
        self.issuer.people["dev1"]["groups"] = ["web"]
        renewed = self.check(
            node.ask("refresh", self.issuer, refresh_token=login["refresh_token"], sub="sub-dev1"), "none", "OK"
        )
        self.assertEqual(renewed["groups"], ["group:web"])
        # The client retries after a lost response.
        renewed = self.check(
            node.ask("refresh", self.issuer, refresh_token=login["refresh_token"], sub="sub-dev1"), "none", "OK"
        )
        self.check(
            node.ask("refresh", self.issuer, refresh_token="made up", sub="sub-dev1"),
            "refused",
            "UNAUTHENTICATED",
            "log in again",
        )
        self.check(
            node.ask("refresh", self.issuer, refresh_token=renewed["refresh_token"], sub="sub-dev2"),
            "bad",
            "UNAUTHENTICATED",
            "another login",
        )
        self.assertEqual(self.issuer.requests.count("/keys"), 1, "the provider's metadata must be fetched only once")

    def test_stolen_credentials_are_rejected(self):
        node = self.node()
        self.check(
            node.ask("code", self.issuer, **code_from_browser(self.issuer, nonce="another")),
            "bad",
            "UNAUTHENTICATED",
            "another key",
        )
        self.check(self.log_in(node, code_verifier="w" * 43), "refused", "UNAUTHENTICATED")
        self.check(self.log_in(node, redirect_uri="http://127.0.0.1:7424/callback"), "refused", "UNAUTHENTICATED")
        self.issuer.foreign_keys = True
        self.check(self.log_in(node), "bad", "UNAUTHENTICATED", "not signed by a key")

    def test_claims_missing_from_the_token_are_fetched_from_the_provider(self):
        node = self.node()
        self.issuer.short_tokens = self.issuer.renews_without_token = True
        login = self.check(self.log_in(node), "none", "OK")
        self.assertEqual(login["groups"], ["group:dba", "group:web"])
        renewed = self.check(
            node.ask("refresh", self.issuer, refresh_token=login["refresh_token"], sub="sub-dev1"), "none", "OK"
        )
        self.assertEqual(
            (renewed["subject"], renewed["groups"]), ("user:dev1@corp.example", ["group:dba", "group:web"])
        )
        self.check(
            node.ask("refresh", self.issuer, refresh_token=renewed["refresh_token"], sub="sub-dev2"),
            "bad",
            "UNAUTHENTICATED",
            "different user",
        )

    def test_the_conditions_also_apply_to_claims_that_only_userinfo_has(self):
        node, userinfo, only_there = self.node(), self.issuer.userinfo, {}
        self.issuer.userinfo = lambda request, form: userinfo(request, form) | only_there
        only_there["email_verified"] = False
        self.check(self.log_in(node), "bad", "PERMISSION_DENIED", "not verified")
        only_there |= {"email_verified": True, "email": "changed@corp.example"}
        self.assertEqual(self.check(self.log_in(node), "none", "OK")["subject"], "user:changed@corp.example")

        self.issuer.people["dev1"]["email_verified"] = True
        rules = {"person": {"name": "email", "when": [{"claim": "department", "pattern": "sre"}]}}
        for department, fault, code in ("sre", "none", "OK"), ("sales", "bad", "PERMISSION_DENIED"):
            only_there["department"] = department
            self.check(self.log_in(node, rules=rules), fault, code)

    def test_a_refresh_token_is_sent_once_although_its_response_is_lost(self):
        node = self.node()
        self.issuer.server.RequestHandlerClass.protocol_version = "HTTP/1.1"
        login, reply = self.check(self.log_in(node), "none", "OK"), self.issuer.reply

        def close_once(request, status, text):
            request.close_connection, self.issuer.reply = True, reply

        self.issuer.reply = close_once
        response = node.ask("refresh", self.issuer, refresh_token=login["refresh_token"], sub="sub-dev1")
        self.check(response, "failed", "UNAVAILABLE")
        self.assertEqual(self.issuer.requests.count("/token"), 2)

    def test_a_device_waits_for_its_code(self):
        node = self.node()
        device = {"person": {"name": "email"}, "device": True}
        self.check(node.ask("begin_device", self.issuer), "bad", "FAILED_PRECONDITION", "log in with the browser")
        begun = self.check(node.ask("begin_device", self.issuer, rules=device), "none", "OK")
        proof = {"rules": device, "device_code": begun["device_code"]}
        self.check(node.ask("device", self.issuer, **proof), "pending", "UNAVAILABLE")
        self.issuer.type_code(begun["user_code"], "dev1")
        self.check(node.ask("device", self.issuer, **proof, key=KEY + 1), "refused", "UNAUTHENTICATED")  # PKCE
        self.assertEqual(
            self.check(node.ask("device", self.issuer, **proof), "none", "OK")["subject"], "user:dev1@corp.example"
        )
        self.check(node.ask("device", self.issuer, **proof), "refused", "UNAUTHENTICATED")

    def test_workload_is_identified_by_its_token_also_after_a_key_rotation(self):
        node = self.node()
        rules = {
            "workloads": [
                {"name": "ci", "when": [{"claim": "repository", "pattern": "shop/.*"}], "identity": "ci/{repository/}"}
            ]
        }
        token = lambda: self.issuer.job_token("repo:shop/web", repository="shop/web")
        self.assertEqual(
            self.check(node.ask("token", self.issuer, rules=rules, token=token()), "none", "OK")["subject"],
            "spiffe://example.org/ci/shop/web",
        )
        self.issuer.rotate()
        self.issuer.slow_s = 0.3
        for response in node.ask_all(*(question("token", self.issuer, rules=rules, token=token()) for _ in range(8))):
            self.check(response, "none", "OK")
        self.assertEqual(self.issuer.requests.count("/keys"), 2, "concurrent logins must share one fetch")

        # Any client can forge a token, so workload tokens cause no fetch for a while after a useless one. A user's
        # login fetches the keys immediately.
        self.issuer.slow_s, self.issuer.foreign_keys = 0, True
        for _ in range(3):
            response = node.ask("token", self.issuer, rules=rules, token=token())
            self.check(response, "bad", "UNAUTHENTICATED", "not signed by a key")
        self.assertEqual(self.issuer.requests.count("/keys"), 3)
        self.issuer.foreign_keys = False
        self.issuer.rotate()
        self.check(self.log_in(node), "none", "OK")
        self.check(node.ask("token", self.issuer, rules=rules, token=token()), "none", "OK")
        self.assertEqual(self.issuer.requests.count("/keys"), 4)
        self.check(node.ask("token", self.issuer, token=token()), "bad", "FAILED_PRECONDITION", "for people")

    def test_keys_from_a_file_need_no_network(self):
        with tempfile.NamedTemporaryFile("w") as file:
            json.dump(self.issuer.keys(None, None), file)
            file.flush()
            node = self.node(keys_file=file.name)
            rules = {"workloads": [{"name": "ci", "when": [{"claim": "sub", "pattern": ".*"}], "identity": "ci/x"}]}
            self.check(node.ask("token", self.issuer, rules=rules, token=self.issuer.job_token("job")), "none", "OK")
        self.assertEqual(self.issuer.requests, [])

    def test_unresponsive_provider_causes_timeouts_that_do_not_add_up(self):
        """Each request fails at its own timeout, however many requests are waiting. Existing logins remain valid."""
        node = self.node(timeout="2s")
        self.issuer.silent = True
        begin = time.monotonic()
        responses = node.ask_all(
            *[question("refresh", self.issuer, refresh_token="r", sub="sub-dev1") for _ in range(50)]
        )
        self.assertLess(time.monotonic() - begin, 60, "the 50 timeouts of 2 s must not add up")
        for response in responses:
            self.check(response, "failed", "UNAVAILABLE", "Retry")

    def test_a_renewal_can_time_out_in_the_queue(self):
        """The renewals of one login run one at a time, so its user can delay them beyond the timeout."""
        node, renew = self.node(timeout="5s"), self.issuer.renew
        self.issuer.renew = lambda form: time.sleep(0.5) or renew(form)
        responses = node.ask_all(*[question("refresh", self.issuer, refresh_token="r", sub="sub-dev1")] * 20)
        self.assertEqual({response["fault"] for response in responses}, {"refused", "failed"})

    def test_requests_to_a_provider_run_concurrently(self):
        """The codes are invalid. The provider sends its first response only after it has received all four requests."""
        node = self.node(timeout="20s")
        self.issuer.token_barrier = threading.Barrier(4)
        made_up = [
            question("code", self.issuer, code=f"made-up-{i}", code_verifier="v" * 43, redirect_uri=REDIRECT)
            for i in range(4)
        ]
        for response in node.ask_all(*made_up):
            self.check(response, "refused", "UNAUTHENTICATED")

    def test_a_provider_is_reached_through_an_http_proxy(self):
        """Unencrypted requests never use the proxy, so the provider of the other tests is contacted directly."""
        tunnel = self.enterContext(Tunnel(self.issuer.server.server_port))
        environment = {
            "HTTPS_PROXY": f"http://127.0.0.1:{tunnel.server_address[1]}",
            "http_proxy": "http://127.0.0.1:1",
            "NO_PROXY": ".corp",
        }
        self.check(self.node(environment=environment).ask("describe", self.issuer), "none", "OK")
        pki = Pki(self.enterContext(tempfile.TemporaryDirectory()))
        pki.issue("provider", "web/provider", ["login.example"])
        self.issuer.at("login.example", *pki.files("provider")[:2])
        self.check(self.node(environment=environment).ask("describe", self.issuer), "failed", "UNAVAILABLE", "ca-file")
        node = self.node(environment=environment, ca_file=pki.dir / "ca.pem")
        self.check(
            node.ask("code", self.issuer, code="made-up", code_verifier="v" * 43, redirect_uri=REDIRECT),
            "refused",
            "UNAUTHENTICATED",
        )
        self.assertEqual({tuple(requested) for requested in tunnel.asked}, {("CONNECT", "login.example:443")})

    def test_node_shutdown_does_not_wait_for_the_provider(self):
        node = self.node(timeout="60s")
        self.issuer.silent = True
        self.assertEqual(node.say(question("describe", self.issuer)), "asked\n")
        begin = time.monotonic()
        self.check(json.loads(node.say("end"))[0], "failed", "CANCELLED", "another node")
        self.assertLess(time.monotonic() - begin, 30)

    def test_malformed_responses_end_no_login(self):
        node = self.node()
        login = self.check(self.log_in(node), "none", "OK")
        renew = lambda: node.ask("refresh", self.issuer, refresh_token=login["refresh_token"], sub="sub-dev1")
        self.issuer.huge = True
        self.check(renew(), "failed", "UNAVAILABLE", "too large")
        self.issuer.huge, self.issuer.status = False, 503
        self.check(renew(), "failed", "UNAVAILABLE", "HTTP 503")
        self.issuer.status, self.issuer.refuses = None, "invalid_client"
        self.check(renew(), "failed", "FAILED_PRECONDITION", "client-secret-file")
        self.issuer.refuses, self.issuer.short_tokens, self.issuer.userinfo_refuses = None, True, True
        half = self.check(renew(), "failed", "UNAVAILABLE", "userinfo")
        self.issuer.userinfo_refuses = False
        # The provider exchanged the refresh token for a new one before it stopped responding.
        login = self.check(
            node.ask("refresh", self.issuer, refresh_token=half["refresh_token"], sub="sub-dev1"), "none", "OK"
        )

    def test_only_a_refusal_with_an_error_code_ends_the_login(self):
        node = self.node()
        login = self.check(self.log_in(node), "none", "OK")
        renew = lambda: node.ask("refresh", self.issuer, refresh_token=login["refresh_token"], sub="sub-dev1")
        for self.issuer.status in 400, 401, 403:
            self.check(renew(), "failed", "UNAVAILABLE", f"HTTP {self.issuer.status}")
        self.issuer.status = None
        for self.issuer.refuses_with in 401, 403:
            self.issuer.refuses = "account_disabled"
            self.check(renew(), "refused", "UNAUTHENTICATED", "log in again")
            self.issuer.refuses = "invalid_client"
            self.check(renew(), "failed", "FAILED_PRECONDITION", "client-secret-file")

    def test_issuer_misconfiguration_ends_no_login(self):
        """Covers faults in the issuer's clock, its keys and the issuer document. Unlike invalid claims that a user has
        chosen, these faults must not end a login."""
        node = self.node()
        login = self.check(self.log_in(node), "none", "OK")

        def renew(fault, code, words, **rules):
            """Every response carries the next refresh token, even if the renewal fails."""
            nonlocal login
            login = self.check(
                node.ask("refresh", self.issuer, refresh_token=login["refresh_token"], sub="sub-dev1", **rules),
                fault,
                code,
                words,
            )

        for wrong_s, words in (120, "clock"), (-600, "expired"):
            self.issuer.clock = lambda: time.time() + wrong_s
            renew("failed", "UNAVAILABLE", words)
            self.check(self.log_in(node), "bad", "UNAUTHENTICATED", words)
        self.issuer.clock = time.time
        self.issuer.foreign_keys = True
        renew("failed", "UNAVAILABLE", "not signed by a key")
        self.issuer.foreign_keys = False
        renew("failed", "FAILED_PRECONDITION", "preferred_usernam,", rules={"person": {"name": "preferred_usernam"}})
        renew("none", "OK", "")
        self.issuer.people["dev1"]["email"] = "dev1 @corp"
        renew("bad", "INVALID_ARGUMENT", "")

    def test_invalid_node_configuration_is_reported(self):
        with tempfile.TemporaryDirectory() as directory:
            config, secret = pathlib.Path(directory) / "issuers.conf", pathlib.Path(directory) / "secret"
            secret.write_text("s3cret")
            secret.chmod(0o644)
            for line, words in [
                (f"client-secret-file = {secret}", "chmod 600"),
                ("timeout = 61s", "at most 60s"),
                ("url = https://a", "url: unknown setting"),
                (f"ca-file = {secret}", "no PEM CA certificate"),
            ]:
                config.write_text(f"[corp]\n{line}\n")
                output = subprocess.run(
                    [BUILD / "tests" / "e2e" / "oidc-probe", config], input="", capture_output=True, text=True
                )
                self.assertEqual(output.returncode, 1)
                self.assertIn(f"{config}:2: ", output.stderr)
                self.assertIn(words, output.stderr)

    def test_client_secret_is_sent_to_the_provider(self):
        self.issuer.client_secret = "s3cret: +/%"
        with tempfile.NamedTemporaryFile("w") as file:
            file.write(self.issuer.client_secret + "\n")
            file.flush()
            self.check(self.log_in(self.node(client_secret_file=file.name)), "none", "OK")
        self.check(self.log_in(self.node()), "failed", "FAILED_PRECONDITION", "invalid_client")
