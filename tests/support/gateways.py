"""Runs oauth2-proxy, a web server and its agent with the configurations in dist/oauth2-proxy/."""

import socket

from tests.support import documents, harness
from tests.support.harness import eventually
from tests.support.proxies import Process, fetch, shipped, write_nginx
from tests.support.reverse_proxies import AGENT_SOCKET, SHA_OF_PW, ReverseProxy

GUIDE = "docs/guides/web-applications.md"
HOST = "127.0.0.2"  # Browsers share cookies among the ports of a host, so the application has its own address.


class Gateway(ReverseProxy):
    """With a `site`, the gateway is configured as in the guide. `site` has the attributes `issuer`, `url` (of the
    console) and `gateway_port`.

    Without a site, the gateway has the sites of the conformance suite, and oauth2-proxy accepts the passwords."""

    shipped_name, shipped_upstream = "prometheus.example.org", "127.0.0.1:9090"
    public_path = "/-/healthy"
    forwards_authorization = True  # The login is a cookie, so that header belongs to the application.

    def __init__(self, cluster, application_port, site=None, payroll_port=None):
        self.site = site
        super().__init__(cluster, application_port, payroll_port=payroll_port)
        self.create_cookie_secret()
        self.login = Process("oauth2-proxy", self.dir, "oauth2-proxy", *self.configure_login())

    def __enter__(self):
        self.start_login()
        return super().__enter__()

    def __exit__(self, *_):
        super().__exit__()
        self.login.stop()

    def start_login(self):
        def is_ready():
            assert self.login.process.poll() is None, self.login.log()
            with socket.socket(socket.AF_UNIX) as client:
                return client.connect_ex(f"{self.dir}/prometheus.sock") == 0

        self.login.start()
        eventually("oauth2-proxy is ready", is_ready)

    def wait_ready(self):
        if self.site is None:
            return super().wait_ready()

        def is_ready():
            for process in self.proxy, self.agent:
                assert process.process.poll() is None, process.log()[-3000:]
            listening = harness.run("ss", "-Hltn", f"sport = :{self.site.gateway_port}").stdout
            return listening and fetch(self.agent_port, "/readyz")[0] == 200

        return eventually(f"{self.name} is ready", is_ready)

    def create_cookie_secret(self):
        command = next(documents.commands(documents.block(GUIDE, "cookie-secret")))
        harness.run("bash", "-c", command.replace("/etc/oauth2-proxy", str(self.dir)))

    def configure_login(self):
        self.write("client-secret", "secret")
        changes = dict.fromkeys(("/etc/oauth2-proxy", "/run/oauth2-proxy"), str(self.dir))
        if self.site:
            changes["https://login.corp.example"] = self.site.issuer.url
            changes["prometheus.example.org"] = f"{HOST}:{self.site.gateway_port}"
        config = self.write("oauth2-proxy.cfg", shipped("dist/oauth2-proxy/oauth2-proxy.cfg", changes))
        if self.site:
            return "--config", config
        users = self.write_users(f":{SHA_OF_PW}")
        return (
            *("--config", config, "--email-domain=*", "--skip-oidc-discovery"),
            *(f"--{name}-url=http://127.0.0.1:1/" for name in ("login", "redeem", "oidc-jwks")),
            *("--htpasswd-file", users, "--htpasswd-user-group=true", "--prefer-email-to-user"),
        )

    def listening_ports(self):
        return self.site.gateway_port if self.site else super().listening_ports()

    def agent_settings(self):
        text = super().agent_settings()
        if self.site is None:
            return text
        text = text.replace("https://console.example.org", self.site.url)
        # The first matching map applies, so this one takes precedence over the map of the conformance suite.
        return f"{text}\n[point]\nscope = web/prometheus\n{documents.block(GUIDE, '[map ')}"

    def edit_site(self, changes):
        if self.site:
            changes |= {self.shipped_name: HOST, self.shipped_upstream: f"127.0.0.1:{self.sites['wiki.example']}"}
        return self.read_example(self.file, {"/run/oauth2-proxy": str(self.dir)} | changes)


class Nginx(Gateway):
    name, program, minimum_version, file = "nginx", "/usr/sbin/nginx", (1, 22), "dist/oauth2-proxy/nginx.conf"
    serves_further_routes = False

    def configure(self):
        listen, changes = "listen 443 ssl http2;", {f"unix:{AGENT_SOCKET}": f"127.0.0.1:{self.agent_port}"}
        if self.site:
            certificate, key, _ = self.cluster.pki.files("gateway")
            changes |= {
                listen: f"listen {HOST}:{self.site.gateway_port} ssl http2;",
                "/etc/nginx/prometheus.pem": str(certificate),
                "/etc/nginx/prometheus.key": str(key),
            }
        text = self.edit_site(changes)
        text = text if self.site else self.repeat_nginx_server(text, listen)
        return "-p", self.dir, "-e", "stderr", "-c", write_nginx(self.dir, text)


class Caddy(Gateway):
    name, program, minimum_version, file = "caddy", "caddy", (2, 11), "dist/oauth2-proxy/Caddyfile"

    def configure(self):
        self.h2_port = self.port
        first_line = f"https://{self.shipped_name} {{"
        changes = {
            f"unix/{AGENT_SOCKET}": f"127.0.0.1:{self.agent_port}",
            "protocols h1 h2": "protocols h1 h2 h2c",
            "admin off": "admin off\n\tauto_https off\n\tgrace_period 1ms",
        }
        if self.site:
            certificate, key, _ = self.cluster.pki.files("gateway")
            address = f"https://{self.shipped_name}:{self.site.gateway_port}"
            changes[first_line] = f"{address} {{\n\tbind {HOST}\n\ttls {certificate} {key}"
        text = self.edit_site(changes)
        text = text if self.site else self.repeat_caddy_site(text, first_line)
        return "run", "--config", self.write("Caddyfile", text)
