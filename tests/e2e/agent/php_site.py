"""Runs a PHP site under php-fpm behind the examples for nginx and Caddy, with HTTPS, as docs/guides/enforcement.md sets
it up. The site has a front controller, an index file and an error page, each of which redirects a request internally.
The agent listens on a Unix socket, as shipped."""

import contextlib
import glob
import hashlib
import http.client
import itertools
import json
import re
import ssl
import unittest

from tests.e2e.agent.conformance import EXIT_NOT_ENDED, MEANINGS, require_proxies
from tests.support import documents, harness, reverse_proxies
from tests.support.harness import ROOT, WAIT_TIMEOUT_S, Cluster, eventually, principal
from tests.support.proxies import Process, fetch, replace, user, write_nginx
from tests.support.reverse_proxies import BCRYPT_OF_PW, GUIDE

HOST, CLIENT_ADDRESS = "reports.example.org", "127.0.0.9"
PAGES = {
    "index.php": "echo json_encode($_SERVER);",
    "manual/index.php": "echo json_encode($_SERVER);",
    "upload.php": "echo sha1(file_get_contents('php://input'));",
    "cookies.php": "foreach (range(1, 4) as $n) setcookie(\"c$n\", str_repeat('x', 3000));",
    # PHP stops this script when its connection is closed, and then creates the file.
    "download.php": """register_shutdown_function('touch', __DIR__ . "/stopped-$_GET[name]");
        while (true) { echo str_repeat('x', 8192); flush(); usleep(20000); }""",
}


class DocumentedSite:
    """The part of a ReverseProxy that serves the site in `cluster.dir`. The agent logs the path of each check."""

    def agent_settings(self):
        settings = self.documented_agent_settings()
        if not self.closes_streams:
            settings = re.sub(r"(connection-header|ports) = .*", "", settings) + "\n[point]\ntermination = none\n"
        return replace(settings, {"web/reports": "web/reports/${path}"}) + "[log]\nlevel = debug\n"

    def wait_ready(self):
        def is_ready():
            for process in self.proxy, self.agent:
                assert process.process.poll() is None, process.log()[-3000:]
            return fetch(self.agent_port, "/readyz")[0] == 200 and fetch(self.port, "/")[0] == 400

        eventually(f"{self.name} is ready", is_ready)


class NginxSite(DocumentedSite, reverse_proxies.Nginx):
    """The machine has lax settings for other sites, and the site has an overlooked listener on `tls_port`."""

    def configure(self):
        tls = f"ssl_certificate {self.certificate}; ssl_certificate_key {self.key};"
        example, heading = self.write("lapse.conf", (ROOT / self.file).read_text()), "### Protect a site with nginx"
        *_, enable = documents.commands(documents.block(GUIDE, "sed -i", heading=heading))
        harness.run("bash", "-c", replace(enable, {"/etc/nginx/conf.d": str(self.dir)}))
        site = f"""server {{
            {replace(documents.block(GUIDE, "listen unix:", heading=heading), {".sock": ".sock ssl"})}
            listen 127.0.0.1:{self.tls_port} ssl; {tls}
            root {self.cluster.dir}/site; index index.php; client_max_body_size 10m; error_page 404 = /index.php;
            if (!-e $request_filename) {{ rewrite ^/(?!assets|tried) /index.php last; }}
            location /tried {{ try_files $uri /index.php; }}
            location ~ \\.php$ {{
                include /etc/nginx/fastcgi.conf; fastcgi_buffer_size 16k; fastcgi_buffers 4 16k;
                fastcgi_pass unix:{self.cluster.dir}/php.sock;
            }}
        }}"""
        changes = {
            "listen 127.0.0.1:8080;": f"listen 127.0.0.1:{self.port} ssl; {tls}",
            "/etc/nginx/users": str(self.write_users(":{PLAIN}pw")),
            "snippets/lapse-site.conf": str(ROOT / "dist/nginx/site.conf"),
        } | dict.fromkeys(("/run/lapse-agent", "/run/nginx-sites"), str(self.dir))
        others = "underscores_in_headers on; ignore_invalid_headers off;"
        others += " proxy_buffers 4 256k; proxy_busy_buffers_size 256k;\n"
        text = others + replace(example.read_text() + site, changes)
        return "-p", self.dir, "-e", "stderr", "-c", write_nginx(self.dir, text)


class CaddySite(DocumentedSite, reverse_proxies.Caddy):
    def configure(self):
        site = f"""root * {self.cluster.dir}/site
            @missing not file {{path}} {{path}}/
            rewrite @missing /index.php
            php_fastcgi unix/{self.cluster.dir}/php.sock
            file_server"""
        text = self.read_example(
            self.file,
            {
                f"http://{HOST}:8080 {{": f"https://{HOST}:{self.port} {{\n\ttls {self.certificate} {self.key}",
                "admin off": "admin off\n\tauto_https off\n\tgrace_period 1ms",
                "/run/lapse-agent": str(self.dir),
                "/etc/caddy/users": str(self.write_users(f" {BCRYPT_OF_PW}")),
            },
        )
        text, count = re.subn(r"(?m)^\t\treverse_proxy 127.0.0.1:8081 {[^\0]*?^\t\t}", lambda _: site, text)
        assert count == 1
        return "run", "--config", self.write("Caddyfile", text)


class DebianCaddySite(CaddySite, reverse_proxies.DebianCaddy):
    pass


class PhpSite:
    """The cases. A subclass sets `proxy_class`. dev1 has a grant for the whole site."""

    numbers = itertools.count()

    @classmethod
    def setUpClass(cls):
        require_proxies(cls.proxy_class)
        if not (programs := glob.glob("/usr/sbin/php-fpm*")):
            raise unittest.SkipTest("requires php-fpm")
        cls.cluster = cls.enterClassContext(Cluster(nodes=1))
        cls.root = cls.cluster.dir / "site"
        for name, text in ({name: f"<?php {code}" for name, code in PAGES.items()} | {"assets/app.js": "{}"}).items():
            (cls.root / name).parent.mkdir(parents=True, exist_ok=True)
            (cls.root / name).write_text(text)
        config, socket = cls.cluster.dir / "php-fpm.conf", cls.cluster.dir / "php.sock"
        config.write_text(
            f"[global]\nerror_log = {cls.cluster.dir}/php.log\n"
            f"[www]\nlisten = {socket}\npm = static\npm.max_children = 4\n"
        )
        options = "--no-php-ini", "--nodaemonize", "--allow-to-run-as-root", "--fpm-config", config
        cls.addClassCleanup(Process("php-fpm", cls.cluster.dir, programs[0], *options).start().stop)
        eventually("php-fpm listens", socket.exists)
        cls.proxy = cls.enterClassContext(cls.proxy_class(cls.cluster, 0))
        cls.admit("dev1")

    @classmethod
    def admit(cls, name):
        grant = cls.cluster.request_active(resource="web/reports/*", actions=["access"], subject=principal(name))
        eventually(f"{name} has access", lambda: cls.get("/index.php", user(name))[0].status == 200)
        return grant

    @classmethod
    @contextlib.contextmanager
    def request(cls, target, headers, body=None, port=None):
        """Yields the response, with its body unread."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        port = port or cls.proxy.port
        connection = http.client.HTTPConnection("127.0.0.1", port, WAIT_TIMEOUT_S, (CLIENT_ADDRESS, 0))
        with contextlib.closing(connection):
            connection.connect()
            connection.sock = context.wrap_socket(connection.sock, server_hostname=HOST)
            connection.request("POST" if body else "GET", target, body, {"Host": f"{HOST}:{port}"} | headers)
            yield connection.getresponse()

    @classmethod
    def get(cls, *arguments, **options):
        with cls.request(*arguments, **options) as response:
            return response, response.read().decode()

    def read_checks(self):
        """Returns the paths of all permitted checks so far. The agent logs asynchronously, so a last request marks the
        end."""
        marker = f"marker{next(self.numbers)}x"
        self.get(f"/{marker}", user("dev1"))
        eventually("the agent has logged all checks", lambda: marker in self.proxy.agent.log())
        paths = re.findall(r"permitted.* resource=web/reports(\S*)", self.proxy.agent.log())
        return [path for path in paths if "marker" not in path]

    def test_each_request_is_checked_once_for_the_path_that_the_client_requested(self):
        before = self.read_checks()
        paths = ["/orders", "/tried/x", "/assets/missing", "/manual/"]
        for path in paths:
            self.assertEqual(json.loads(self.get(f"{path}?page=2", user("dev1"))[1])["REQUEST_URI"], f"{path}?page=2")
        self.assertEqual(self.get("/assets/app.js", user("dev1"))[1], "{}")
        expected = [path.removesuffix("/") for path in paths] + ["/assets/app.js"]
        self.assertEqual(self.read_checks()[len(before) :], expected)

    def test_nothing_is_served_without_a_grant(self):
        for path in "/", "/orders", "/index.php", "/manual", "/assets/app.js", "/assets/missing", "/.lapse/x":
            for headers, status in ({}, 401), (user("dev2"), 403):
                response, body = self.get(path, headers)
                self.assertEqual((response.status, "{" in body), (status, False), path)

    def test_php_receives_the_verified_user_and_no_forged_header_or_password(self):
        names = MEANINGS.keys() - {"host", "upgrade"}
        forged = {name.replace("-", separator): "forged" for name in names for separator in "-_."}
        for connection in "close", "X-Forwarded-User, X-Lapse-Subject":
            _, body = self.get("/index.php", user("dev1") | forged | {"Connection": connection})
            self.assertNotRegex(body, "forged|Basic|PHP_AUTH")
            expected = {
                "HTTP_X_FORWARDED_USER": "dev1",
                "HTTP_X_LAPSE_SUBJECT": "user:dev1",
                "REMOTE_ADDR": CLIENT_ADDRESS,
                "HTTPS": "on",
            }
            self.assertEqual({name: json.loads(body).get(name) for name in expected}, expected)

    def test_the_sites_limits_and_redirects_apply(self):
        upload = b"0123456789" * 500_000
        self.assertEqual(self.get("/upload.php", user("dev1"), upload)[1], hashlib.sha1(upload).hexdigest())
        self.assertEqual(len(self.get("/cookies.php", user("dev1"))[0].headers.get_all("Set-Cookie")), 4)
        self.assertEqual(self.get("/manual", user("dev1"))[0].headers["Location"], "/manual/")

    def test_G5_a_revocation_succeeds_only_if_it_closes_the_download_at_the_client_and_in_php(self):
        def is_flowing(download):
            """Reads more than can have arrived before the call."""
            with contextlib.suppress(OSError, http.client.IncompleteRead):
                return len(download.read(1 << 20)) == 1 << 20
            return False

        grant, closes = self.admit("dev2"), self.proxy.closes_streams
        with (
            self.request("/download.php?name=dev1", user("dev1")) as bystander,
            self.request("/download.php?name=dev2", user("dev2")) as download,
        ):
            self.assertEqual(download.read(1), b"x")
            command = "oncall", "revoke", grant.id, "--reason", "done", *(["--wait"] if closes else [])
            self.cluster.lapse(*command, code=0 if closes else EXIT_NOT_ENDED)
            if closes:
                eventually("PHP stops the script", (self.root / "stopped-dev2").exists)
            self.assertEqual((is_flowing(download), is_flowing(bystander)), (not closes, True))
            self.assertFalse((self.root / "stopped-dev1").exists())
        eventually("dev2 is denied", lambda: self.get("/index.php", user("dev2"))[0].status == 403)
