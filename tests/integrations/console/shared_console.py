"""A shared console with single sign-on behind nginx, and a client that acts as a user's browser."""

import http.client
import json
import shutil
import socket
import ssl
import unittest
import urllib.parse
import urllib.request

from tests.support.harness import INTEGRATIONS_LAPSE, eventually, free_ports
from tests.support.login_cluster import Issuer, LoginCluster
from tests.support.proxies import Process, shipped, write_nginx


class Browser:
    """Simulates a browser with one cookie, which it sends with the requests of the console's own pages."""

    def __init__(self, test, address="127.0.0.1"):
        self.test, self.address, self.cookie = test, address, None

    def send(self, method, path, body=None, cookie=True, **headers):
        connection = http.client.HTTPSConnection(
            "localhost", self.test.https_port, timeout=180, context=self.test.tls, source_address=(self.address, 0)
        )
        headers = {
            "Origin": self.test.url,
            "Content-Type": "application/json",
            **{name.replace("_", "-"): value for name, value in headers.items()},
        }
        if cookie and self.cookie:
            headers["Cookie"] = self.cookie
        connection.request(
            method,
            path,
            None if body is None else json.dumps(body),
            {k: v for k, v in headers.items() if v is not None},
        )
        response = connection.getresponse()
        given = response.headers["Set-Cookie"]
        if given:
            self.cookie = given.split(";")[0]
            self.test.assertEqual(set(given.split("; ")[1:]), {"Path=/", "Secure", "HttpOnly", "SameSite=Strict"})
        return response

    def ask(self, method, path, body=None, **headers):
        with self.send(method, path, body, Connection="close", **headers) as response:
            text = response.read().decode()
        return response.status, json.loads(text) if response.headers["Content-Type"] == "application/json" else text

    def call(self, method, **message):
        return self.ask("POST", f"/lapse.v1.{method}", message)

    def begin(self, person, groups=()):
        """Follows the login until the issuer redirects the browser back, and returns the parameters of that
        redirect."""
        issuer = self.test.issuer
        issuer.people[person], issuer.person = {"preferred_username": person, "groups": list(groups)}, person
        reported = eventually(
            "the console returns the issuer's address",
            lambda: (response := self.ask("POST", "/console/login", {}))[0] == 200 and response[1],
        )

        class Stay(urllib.request.HTTPRedirectHandler):
            def redirect_request(self, *args):
                return None

        with self.test.assertRaises(urllib.error.HTTPError) as redirected:
            urllib.request.build_opener(Stay).open(reported["url"])
        with redirected.exception as redirect:
            back = urllib.parse.urlsplit(redirect.headers["Location"])
        self.test.assertEqual(f"{back.scheme}://{back.netloc}{back.path}", f"{self.test.url}/")
        return dict(urllib.parse.parse_qsl(back.query))

    def log_in(self, person, groups=()):
        self.test.assertEqual(self.ask("POST", "/console/session", self.begin(person, groups)), (200, {}))
        return self


@unittest.skipUnless(shutil.which("nginx"), "nginx is not installed")
class SharedConsole(unittest.TestCase):
    """Provides an identity provider, a cluster, and a shared console behind nginx."""

    lifetimes = {}  # Additional settings of the issuer.
    cluster_options = {}
    console_flags = ()

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(LoginCluster(**cls.cluster_options))
        cls.http_port, cls.https_port = free_ports(2)
        cls.url = f"https://localhost:{cls.https_port}"
        cls.issuer = cls.start_issuer()
        cls.cluster.apply_issuer(cls.issuer, **cls.lifetimes)
        cls.cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
        cls.cluster.output("operator", "cluster", "roles", "set", "group:dba", "approver", "--yes")
        cls.cluster.pki.issue("web", "web/console", ["localhost"])
        certificate, key, ca = cls.cluster.pki.files("web")
        cls.tls = ssl.create_default_context(cafile=ca)
        site = shipped(
            "dist/nginx/console.conf",
            {
                "listen 443": f"listen 127.0.0.1:{cls.https_port}",
                "127.0.0.1:7405;": f"127.0.0.1:{cls.http_port};",
                "/etc/nginx/console.pem": str(certificate),
                "/etc/nginx/console.key": str(key),
            },
        )
        cls.cluster.dir.chmod(0o755)
        cls.nginx = Process(
            "nginx",
            cls.cluster.dir,
            "nginx",
            "-p",
            cls.cluster.dir,
            "-e",
            cls.cluster.dir / "nginx-error.log",
            "-c",
            write_nginx(cls.cluster.dir, site),
        ).start()
        cls.addClassCleanup(cls.nginx.stop)
        eventually("nginx listens", cls.is_open)
        cls.files = cls.cluster.dir / "console-runtime"
        cls.files.mkdir(mode=0o700)
        cls.console = cls.start_console()
        cls.addClassCleanup(lambda: cls.console.stop())

    @classmethod
    def start_issuer(cls):
        issuer = cls.enterClassContext(Issuer())
        issuer.redirects = {f"{cls.url}/"}
        return issuer

    @classmethod
    def is_open(cls):
        with socket.socket() as one:
            return one.connect_ex(("127.0.0.1", cls.https_port)) == 0

    @classmethod
    def start_console(cls):
        cls.starts = getattr(cls, "starts", 0) + 1
        console = Process(
            f"console{cls.starts}",
            cls.cluster.dir,
            "env",
            f"RUNTIME_DIRECTORY={cls.files}",
            INTEGRATIONS_LAPSE,
            "console",
            "--listen",
            f"127.0.0.1:{cls.http_port}",
            "--public",
            cls.url,
            "--login",
            f"127.0.0.1:{cls.cluster.login_ports[0]}",
            "--trust",
            cls.cluster.pki.dir / "ca.pem",
            *cls.console_flags,
        ).start()
        eventually("the console is ready", lambda: "the console is ready" in console.log())
        return console
