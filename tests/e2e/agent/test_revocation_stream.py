"""Runs the commands of docs/getting-started/revocation-stream.md, and the JWT recipe to which it refers."""

import re
import socket
import time
import unittest

import jwt
import pytest

from tests.support import documents, harness
from tests.support.harness import ROOT, eventually, free_ports
from tests.support.proxies import Process, fetch
from tests.support.reader import Reader

pytestmark = pytest.mark.no_sanitizer

PAGE = "docs/getting-started/revocation-stream.md"
HTTP_PROXY = ROOT / "docs/examples/http_proxy.py"


class Page(unittest.TestCase):
    def test_the_page_is_short_and_easy_to_find(self):
        self.assertLessEqual(len((ROOT / PAGE).read_text().split()), 1000)
        self.assertIn(PAGE, (ROOT / "README.md").read_text().partition("```")[0])
        blocks = documents.blocks(PAGE, "sh", "## Close a connection in your own proxy")
        self.assertLessEqual(sum(len(list(documents.commands(block))) for block in blocks), 5)
        (quoted,) = documents.blocks(PAGE, "python")
        self.assertIn(" ".join(quoted.split()), " ".join(HTTP_PROXY.read_text().split()))


class Commands(unittest.TestCase):
    def setUp(self):
        self.reader = reader = Reader(self, PAGE)
        self.service, self.proxy = free_ports(2)
        ports = {"8000": self.service, "8080": self.proxy}
        reader.commands = [
            re.sub(r"\b80[08]0\b", lambda port: str(ports[port[0]]), command).removesuffix(" &")
            for command in reader.commands
        ]
        (reader.work / "run").mkdir()
        links = {"scripts": ROOT / "scripts", "docs": ROOT / "docs", "run/quickstart": reader.dir / "cluster"}
        for name, target in links.items():
            (reader.work / name).symlink_to(target)

    def start_agent(self, command):
        """Runs the command, and passes its variables to the later commands, each of which runs in a new shell."""
        output = self.reader.shell("dev2", f"{command} && lapse whoami && declare -p LAPSE_AGENT GRANT TOKEN")
        self.assertIn("user:operator", output)
        self.reader.values |= re.findall(r'^declare -x (\w+)="(.+)"$', output, re.M)

    def count_connections(self):
        return len(harness.run("ss", "-Htn", "state", "established", f"sport = :{self.service}").stdout.splitlines())

    def start_download(self, command):
        """Waits until data arrives, and returns a function that reads curl's errors."""
        orders = self.reader.work / "run/quickstart/orders"
        eventually(
            "the proxy forwards a request",
            lambda: "(28)" in self.reader.shell("dev1", f"{command} --max-time 1", code=None) and orders.exists(),
        )
        eventually("the service has no connection", lambda: self.count_connections() == 0)
        orders.unlink()
        self.reader.commands.insert(0, command)
        errors = self.reader.start_command("curl")
        eventually("the download runs", lambda: orders.exists() and "order 4711" in orders.read_text())
        return errors

    def assert_revocation_stops_download(self, revoke, errors):
        self.assertEqual(self.count_connections(), 1)
        self.assertIn("ENFORCED", self.reader.shell("operator", revoke))
        self.assertEqual(self.count_connections(), 0)
        eventually("curl reports the reset", lambda: "Connection reset by peer" in errors())

    def test_a_revocation_reaches_the_subscriber_and_closes_a_connection_in_the_proxy(self):
        reader = self.reader
        self.start_agent(reader.take("eval"))
        subscriber = reader.start_command("docs/examples/subscribe.py")
        self.assertIn(f"allowed by grant {reader.values['GRANT']}", eventually("the subscriber prints", subscriber))
        self.assertIn("ENFORCED", reader.run_command("lapse revoke"))
        eventually("the subscriber prints the revocation", lambda: "Terminated: REVOKED: laptop lost" in subscriber())

        self.start_agent(reader.take("eval"))
        reader.start_command("docs/examples/order_feed.py")
        reader.start_command("docs/examples/http_proxy.py")
        errors = self.start_download(reader.take("curl"))
        self.assert_revocation_stops_download(reader.take("lapse revoke"), errors)
        self.assertEqual(fetch(self.proxy, "/", {"Authorization": f"Bearer {reader.values['TOKEN']}"})[0], 403)
        reader.assert_all_commands_ran()

        reader.shell("operator", "scripts/dev-cluster stop run/quickstart")
        self.assertEqual(fetch(int(reader.values["LAPSE_AGENT"].rpartition(":")[2]), "/healthz")[0], 0)

    def test_G11_a_request_without_a_response_receives_a_denial_instead_of_a_reset(self):
        reader = self.reader
        _, _, _, agent, _, proxy, _, revoke = reader.commands
        self.start_agent(agent)
        reader.commands = [proxy]
        reader.start_command("docs/examples/http_proxy.py")
        eventually("the proxy checks requests", lambda: fetch(self.proxy, "/")[0] == 403)
        with socket.create_server(("127.0.0.1", self.service)) as listener:
            listener.settimeout(harness.WAIT_TIMEOUT_S)
            client = self.enterContext(socket.create_connection(("127.0.0.1", self.proxy), harness.WAIT_TIMEOUT_S))
            client.sendall(f"GET / HTTP/1.1\r\nAuthorization: Bearer {reader.values['TOKEN']}\r\n\r\n".encode())
            upstream = self.enterContext(listener.accept()[0])
        self.assertTrue(upstream.recv(4096).startswith(b"GET / "))
        self.assertIn("ENFORCED", reader.shell("operator", revoke))
        with client.makefile("rb") as response:
            self.assertEqual(
                response.read(), b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
            )
        self.assertEqual(self.count_connections(), 0)

    def start_jwt_gateway(self):
        """Starts http_proxy.py with the recipe. Returns the issuer's private key."""
        work = self.reader.work
        key = harness.run("openssl", "genpkey", "-algorithm", "RSA").stdout
        (work / "issuer.key").write_text(key)
        harness.run("openssl", "pkey", "-in", work / "issuer.key", "-pubout", "-out", work / "issuer.pem")
        recipe = documents.block("docs/guides/integrate-a-proxy.md", "import jwt")
        source, n = re.subn(r"def identify\(.*\n.*\n", lambda _: recipe, HTTP_PROXY.read_text())
        self.assertEqual(n, 1)
        (work / "gateway.py").write_text(source)
        settings = f"LAPSE_AGENT={self.reader.values['LAPSE_AGENT']}", f"PYTHONPATH={HTTP_PROXY.parent}"
        command = "/usr/bin/python3", "gateway.py", f"127.0.0.1:{self.proxy}", f"127.0.0.1:{self.service}"
        self.addCleanup(Process("gateway", work, "env", "-C", work, *settings, *command).start().stop)
        return key

    def test_a_gateway_with_jwts_requires_a_valid_token_and_a_grant(self):
        reader = self.reader
        _, _, _, agent, service, _, curl, revoke = reader.commands
        self.start_agent(agent)
        reader.commands = [service]
        reader.start_command("docs/examples/order_feed.py")
        key = self.start_jwt_gateway()

        def sign(key=key, algorithm="RS256", **changes):
            claims = {"iss": "https://login.example.org", "aud": "reports", "sub": "dev1", "exp": time.time() + 3600}
            return jwt.encode(claims | changes, key, algorithm)

        def get_status(token):
            return fetch(self.proxy, "/", {"Authorization": f"Bearer {token}"}, "HEAD")[0]

        errors = self.start_download(curl.replace("$TOKEN", sign()))
        for token in sign(sub="dev2"), sign(exp=1), sign(aud="wiki"), sign(None, "none"), reader.values["TOKEN"]:
            self.assertEqual(get_status(token), 403)
        self.assert_revocation_stops_download(revoke, errors)
        token = sign()
        self.assertEqual(get_status(token), 403)

        # Lapse is not a token deny list: the same JWT works under the next grant.
        self.start_agent(agent)
        eventually("the gateway allows the JWT again", lambda: get_status(token) == 200)
