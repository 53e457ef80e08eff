"""Runs each supported reverse proxy and its agent with the configuration in dist/. Only addresses, host names and
file names are changed, and the application's section is repeated for each further site. Each copy is merged with what
a real site has: a security header, a further route for /api/ and, in nginx, an error page."""

import base64
import hashlib
import re
import shutil

from tests.support import harness
from tests.support.harness import LAPSE, ROOT, eventually, free_ports
from tests.support.proxies import Process, fetch, replace, shipped, user, write_nginx

BCRYPT_OF_PW = "$2b$04$FO.ltAQRw5xzFCBCrjrdLuZvi2rJa7eRuDxIqqMnHbsvi7dDWLUcy"
USERS = "dev1", "dev2"
PUBLIC_HOST = "shop.example"


def split_at(text, marker):
    """Returns the part of `text` before `marker`, and the rest."""
    return text[: text.index(marker)], text[text.index(marker) :]


class ReverseProxy:
    """A proxy in front of `application_port`. Each of USERS has the password "pw", and requests map to the resource
    NAME/HOST/PATH. All paths of the host whole.example map to NAME/whole.

    The sites wiki.example and whole.example belong to that application, and payroll.example belongs to the one at
    `payroll_port`. All three share `port` and `h2_port`. `tls_port` serves only payroll.example. PUBLIC_HOST is an
    unprotected site of the first application, which also shares `port`.

    With `checked=False`, the configuration lacks the access check and no agent runs. With `check_port`, the proxy sends
    its checks to that port instead of the agent's. Use it as a context manager."""

    name = program = minimum_version = file = None
    shipped_name, shipped_upstream = "reports.example.org", "127.0.0.1:8081"
    closes_streams = True
    serves_further_routes = True  # A further route serves a user with a grant without any directive of the example.

    def __init__(self, cluster, application_port, checked=True, payroll_port=None, check_port=None):
        self.cluster, self.checked = cluster, checked
        self.port, self.h2_port, self.tls_port, self.agent_port = free_ports(4)
        self.check_port = check_port or self.agent_port
        self.dir = cluster.dir / f"{self.name}-{self.port}"
        self.dir.mkdir()
        self.sites = {
            "wiki.example": application_port,
            "whole.example": application_port,
            "payroll.example": payroll_port or application_port,
        }
        cluster.pki.issue(self.dir.name, "web/sites", self.sites)
        self.certificate, self.key, _ = cluster.pki.files(self.dir.name)
        self.agent = Process("agent", self.dir, LAPSE, "agent", "--config", self.write_agent_config())
        self.proxy = Process(
            self.name,
            self.dir,
            "env",
            f"HOME={self.dir}",
            f"XDG_CONFIG_HOME={self.dir}",
            f"XDG_DATA_HOME={self.dir}",
            self.program,
            *self.configure(),
        )

    def __enter__(self):
        try:
            if self.checked:
                self.agent.start()
            self.proxy.start()
            self.wait_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.proxy.stop()
        self.agent.stop()

    @classmethod
    def version(cls):
        """Returns the program's version as a tuple, or () if it is not installed."""
        if not shutil.which(cls.program):
            return ()
        done = harness.run(cls.program, "-v" if cls.name in ("nginx", "haproxy") else "version")
        return tuple(map(int, re.search(r"(\d+)\.(\d+)\.(\d+)", done.stdout + done.stderr).groups()))

    @classmethod
    def requirement(cls):
        return f"{cls.program} {'.'.join(map(str, cls.minimum_version))} or later"

    def wait_ready(self):
        def is_ready():
            for process in (self.proxy, self.agent) if self.checked else (self.proxy,):
                assert process.process.poll() is None, process.log()[-3000:]
            status, headers, _ = fetch(self.port, "/ready", user("dev1") | {"Host": "wiki.example"})
            return headers.get("X-Lapse-Reason") == "NO_GRANT" if self.checked else status == 200

        eventually(f"{self.name} is ready", is_ready)

    def grant(self, path, site="wiki.example", **fields):
        """Returns an active grant for GET requests to the site, after the agent has received it. The default subject is
        dev1."""
        grant = self.cluster.request_active(
            self.cluster.leader(), resource=f"{self.name}/{site}{path}", actions=["get"], **fields
        )
        check = (
            f'{{"subject": "user:dev2", "resource": "{self.name}/x", "action": "get", "revision": {grant.revision}}}'
        )
        eventually(
            "the agent has the grant",
            lambda: '"NO_GRANT"'
            in fetch(self.agent_port, "/v1/check", {"Content-Type": "application/json"}, "POST", check)[2],
        )
        return grant

    def write(self, name, text):
        (self.dir / name).write_text(text)
        return self.dir / name

    def write_users(self, credential):
        """Writes a password file, in which each user's name is followed by `credential`."""
        return self.write("users", "".join(f"{name}{credential}\n" for name in USERS))

    def edit(self, changes, check):
        """Returns the shipped configuration with `changes` applied. The regular expression `check` matches the part
        that calls the agent, which is removed if `checked` is false."""
        text = shipped(self.file, changes)
        assert re.search(check, text), check
        return text if self.checked else re.sub(check, "", text)

    def agent_settings(self):
        """Returns the settings that the comment at the top of the shipped file prescribes."""
        lines = re.findall(r"^#   (\[\w+\]|[\w-]+ = .*)$", (ROOT / self.file).read_text(), re.MULTILINE)
        text = re.sub(r"listen = .*", f"listen = 127.0.0.1:{self.agent_port}", "\n".join(lines))
        return re.sub(r"ports = \d+", f"ports = {self.listening_ports()}", text)

    def listening_ports(self):
        return f"{self.port}, {self.h2_port}, {self.tls_port}"

    def copy_site(self, section, name, changes):
        """Returns a copy of the shipped application's section for the site `name`."""
        port = self.sites.get(name, self.sites["payroll.example"])
        return replace(section, changes | {self.shipped_name: name, self.shipped_upstream: f"127.0.0.1:{port}"})

    def repeat_nginx_server(self, text, listen):
        """Repeats the server block, whose listen directive is `listen`. The payroll application also gets an alias and
        a server with a wildcard name."""
        head, server = split_at(text, "\nserver {")
        server = re.sub(r" *ssl_certificate.*\n", "", server)
        merged = f"""{listen}
            add_header X-Frame-Options DENY always;
            location /api/ {{ proxy_pass http://{self.shipped_upstream}; }}
            error_page 502 =200 /maintenance;
            location = /maintenance {{ return 200; }}"""
        server = replace(server, {listen: merged})
        shared = {listen: f"listen 127.0.0.1:{self.port}; listen 127.0.0.1:{self.h2_port} http2;"}
        tls = f"listen 127.0.0.1:{self.tls_port} ssl http2;"
        tls += f" ssl_certificate {self.certificate}; ssl_certificate_key {self.key};"
        servers = [self.copy_site(server, name, shared) for name in (*self.sites, "*.apps.example")]
        servers.append(self.copy_site(server, "payroll.example alias.example", {listen: tls}))
        public = f"location / {{ proxy_pass http://127.0.0.1:{self.sites['wiki.example']}; }}"
        return head + "".join(servers) + f"server {{ {shared[listen]} server_name {PUBLIC_HOST}; {public} }}\n"

    def repeat_caddy_site(self, text, first_line):
        """Repeats the site block, which begins with `first_line`."""
        head, site = split_at(text, first_line)
        merged = f"header X-Frame-Options DENY\nhandle /api/* {{\nreverse_proxy {self.shipped_upstream}\n}}"
        site = replace(site, {first_line: f"{first_line}\n{merged}"})
        shared = f"http://{self.shipped_name}:{self.port} {{\n\tbind 127.0.0.1"
        tls = f"https://{self.shipped_name}:{self.tls_port} {{\n\tbind 127.0.0.1\n\ttls {self.certificate} {self.key}"
        sites = [self.copy_site(site, name, {first_line: shared}) for name in self.sites]
        upstream = f"127.0.0.1:{self.sites['wiki.example']}"
        sites.append(f"http://{PUBLIC_HOST}:{self.port} {{\n\tbind 127.0.0.1\n\treverse_proxy {upstream}\n}}\n")
        return head + "".join(sites) + self.copy_site(site, "payroll.example", {first_line: tls})

    def write_agent_config(self):
        certificate, key, ca = self.cluster.pki.files("proxy1")
        return self.write(
            "agent.conf",
            f"""
[cluster]
endpoints = {",".join(node.endpoint for node in self.cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca}
[point]
id = {self.name}
scope = {self.name}/*
lease-ms = 15000
state-directory = {self.dir}/state
{self.agent_settings()}
[map whole]
match.host = whole.example
subject = user:${{header:X-Forwarded-User}}
resource = {self.name}/whole
action = ${{method}}
[map all]
subject = user:${{header:X-Forwarded-User}}
resource = {self.name}/${{host}}/${{path}}
action = ${{method}}
""",
        )


class Nginx(ReverseProxy):
    name, program, minimum_version, file = "nginx", "/usr/sbin/nginx", (1, 22), "dist/nginx/lapse.conf"

    def configure(self):
        site = self.edit(
            {
                "unix:/run/lapse-agent/http.sock": f"127.0.0.1:{self.check_port}",
                "/etc/nginx/users": str(self.write_users(":{PLAIN}pw")),
            },
            r"auth_request /.*;",
        )
        site = self.repeat_nginx_server(site, "listen 127.0.0.1:8080;")
        return "-p", self.dir, "-e", self.dir / "error.log", "-c", write_nginx(self.dir, site)


class HAProxy(ReverseProxy):
    name, program, minimum_version, file = "haproxy", "/usr/sbin/haproxy", (2, 6), "dist/haproxy/lapse.cfg"

    def configure(self):
        text = self.edit(
            {
                "127.0.0.1:7480": f"127.0.0.1:{self.check_port}",
                "/usr/share/lapse/haproxy/lapse.lua": str(ROOT / "dist/haproxy/lapse.lua"),
                "change-me": "pw\n    user dev2 insecure-password pw",
            },
            r"http-request (deny|lua).*",
        )
        pem = self.write("sites.pem", self.certificate.read_text() + self.key.read_text())
        tls = {"127.0.0.1:8080": f"127.0.0.1:{self.tls_port} ssl crt {pem} alpn h2,http/1.1"}
        # The shipped frontend serves one application. The shared one follows its comment on several applications.
        shared = re.search(r"(?s)\nfrontend web\n.*?\n\n", text)[0]
        rule = re.search(r"# (use_backend .*)", shared)[1]
        exception = re.search(r"# (http-request allow .*)", shared)
        is_public = f"{{ req.fhdr(host) -m str {PUBLIC_HOST} }}"
        shared = replace(
            shared,
            {
                exception[0]: replace(exception[1], {"{ path -m str /healthz }": is_public})
                + f"\nuse_backend wiki.example if {is_public}\nhttp-after-response set-header X-Frame-Options DENY",
                "frontend web": "frontend shared",
                "bind 127.0.0.1:8080": f"bind 127.0.0.1:{self.port}\n    bind 127.0.0.1:{self.h2_port} proto h2",
                f"http-request set-header Host {self.shipped_name}": "",
                "default_backend application": "\n".join(
                    replace(rule, {"wiki.example.org": name, " wiki ": f" {name} "}) for name in self.sites
                )
                if self.checked
                else "default_backend wiki.example",
            },
        )
        backends = "".join(f"backend {name}\n    server app 127.0.0.1:{port}\n" for name, port in self.sites.items())
        text = self.copy_site(text, "payroll.example", tls) + shared + backends
        return "-db", "-f", self.write("haproxy.cfg", text)


class Caddy(ReverseProxy):
    name, program, minimum_version, file = "caddy", "caddy", (2, 11), "dist/caddy/Caddyfile"
    balancer_address = "127.0.0.2"
    server_options = f"trusted_proxies static {balancer_address}"

    def configure(self):
        self.h2_port = self.port
        text = self.edit(
            {
                "127.0.0.1:7480": f"127.0.0.1:{self.check_port}",
                "protocols h1 h2": f"protocols h1 h2 h2c\n{self.server_options}",
                "admin off": "admin off\n\tauto_https off\n\tgrace_period 1ms",
                "/etc/caddy/users": str(self.write_users(f" {BCRYPT_OF_PW}")),
            },
            r"(?s)\tforward_auth .*?\n\t}\n",
        )
        text = self.repeat_caddy_site(text, f"http://{self.shipped_name}:8080 {{\n\tbind 127.0.0.1")
        return "run", "--config", self.write("Caddyfile", text)


class DebianCaddy(Caddy):
    program, minimum_version, closes_streams = "/usr/bin/caddy", (2, 6, 2), False
    server_options = ""

    def agent_settings(self):
        return super().agent_settings().partition("connection-header")[0]


class Traefik(ReverseProxy):
    name, program, minimum_version, file = "traefik", "traefik", (3, 7), "dist/traefik/lapse.yml"
    closes_streams = False

    def configure(self):
        self.h2_port = self.port
        users = self.write_users(":{SHA}" + base64.b64encode(hashlib.sha1(b"pw").digest()).decode())
        text = self.edit(
            {"127.0.0.1:7480": f"127.0.0.1:{self.check_port}", "/etc/traefik/users": str(users)}, r", lapse(?=\])"
        )
        # Traefik merges the files of a directory, and accepts a middleware that several of them define identically.
        routes = self.dir / "routes"
        routes.mkdir()
        for n, name in enumerate(self.sites):
            (routes / f"{n}.yml").write_text(self.copy_site(text, name, {" application": f" site{n}"}))
        (routes / "merged.yml").write_text(
            f"""
http:
  routers:
    public: {{rule: "Host(`{PUBLIC_HOST}`)", service: site0}}
    api:
      rule: Host(`wiki.example`) && PathPrefix(`/api/`) && !PathPrefix(`/api/longer-than-the-shipped-rule`)
      service: site0
  middlewares:
    security: {{headers: {{frameDeny: true}}}}
"""
        )
        tls = {" application": " secure", "      service:": "      tls: {}\n      service:"}
        (routes / "tls.yml").write_text(self.copy_site(text, "payroll.example", tls))
        transport = "transport: {lifeCycle: {graceTimeOut: 1ms}}"
        static = shipped(
            "dist/traefik/traefik.yml",
            {
                "127.0.0.1:8080": f"127.0.0.1:{self.port}\n    {transport}\n"
                "    http: {middlewares: [security@file]}\n"
                f"  secure:\n    address: 127.0.0.1:{self.tls_port}\n    {transport}",
                "filename: /etc/traefik/lapse.yml": f"directory: {routes}",
            },
        )
        return "--configFile", self.write(
            "traefik.yml", static + "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"
        )
