"""Runs each supported reverse proxy and its agent with the configuration in dist/. Only addresses, host names and
file names are changed, and the application's section is repeated for each further site. Each copy also gets what an
existing merged site has: a security header, a further route for /api/ and, in nginx, an error page."""

import base64
import copy
import hashlib
import json
import re
import shutil

import yaml

from tests.support import documents, harness
from tests.support.harness import LAPSE, ROOT, eventually, free_ports
from tests.support.proxies import Process, fetch, replace, user, write_nginx

BCRYPT_OF_PW = "$2b$04$FO.ltAQRw5xzFCBCrjrdLuZvi2rJa7eRuDxIqqMnHbsvi7dDWLUcy"
SHA_OF_PW = "{SHA}" + base64.b64encode(hashlib.sha1(b"pw").digest()).decode()
USERS = "dev1", "dev2"
PUBLIC_HOST = "shop.example"
GUIDE = "docs/guides/enforcement.md"
AGENT_SOCKET = "/run/lapse-agent/http.sock"


def split_at(text, marker):
    """Returns the part of `text` before `marker`, and the rest."""
    return text[: text.index(marker)], text[text.index(marker) :]


class ReverseProxy:
    """A proxy in front of `application_port`. Each of USERS has the password "pw", and requests map to the resource
    NAME/HOST/PATH. All paths of the host whole.example map to NAME/whole.

    The sites wiki.example and whole.example belong to that application, and payroll.example belongs to the one at
    `payroll_port`. All three share `port` and `h2_port`. `tls_port` serves only payroll.example. PUBLIC_HOST is an
    unprotected site of the first application, which also shares `port`.

    With `check_port`, the proxy sends its checks to that port instead of the agent's. Use it as a context manager."""

    name = program = minimum_version = file = None
    shipped_name, shipped_upstream = "reports.example.org", "127.0.0.1:8081"
    public_path = "/healthz"
    recipes = ()  # The tags of the commented lines to enable, such as "public". The load balancer is 127.0.0.1.
    changes = {}  # Further replacements, by the name of the shipped file.
    subject = "user:${header:X-Forwarded-User}"
    forwards_authorization = False
    serves_grpc = False  # The proxy uses HTTP/2 for `payroll_port`.
    closes_streams = True
    serves_further_routes = True  # A further route serves a user with a grant without any directive of the example.

    def __init__(self, cluster, application_port, payroll_port=None, check_port=None):
        self.cluster = cluster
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
            f"--chdir={self.dir}",
            f"HOME={self.dir}",
            f"XDG_CONFIG_HOME={self.dir}",
            f"XDG_DATA_HOME={self.dir}",
            self.program,
            *self.configure(),
        )

    def __enter__(self):
        try:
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
    def variant(cls, **attributes):
        """Returns a subclass with other class attributes."""
        return type(cls.__name__, (cls,), attributes)

    @classmethod
    def version(cls):
        """Returns the program's version as a tuple, or () if it is not installed."""
        if not shutil.which(cls.program):
            return ()
        done = harness.run(cls.program, {"nginx": "-v", "haproxy": "-v", "envoy": "--version"}.get(cls.name, "version"))
        return tuple(map(int, re.search(r"(\d+)\.(\d+)\.(\d+)", done.stdout + done.stderr).groups()))

    @classmethod
    def requirement(cls):
        return f"{cls.program} {'.'.join(map(str, cls.minimum_version))} or later"

    def wait_ready(self):
        def is_ready():
            for process in self.proxy, self.agent:
                assert process.process.poll() is None, process.log()[-3000:]
            _, headers, _ = fetch(self.port, "/ready", user("dev1") | {"Host": "wiki.example"})
            return headers.get("X-Lapse-Reason") == "NO_GRANT"

        eventually(f"{self.name} is ready", is_ready)

    def grant(self, path, site="wiki.example", actions=("get",), **fields):
        """Returns an active grant for GET requests to the site, after the agent has received it. The default subject is
        dev1."""
        grant = self.cluster.request_active(
            self.cluster.leader(), resource=f"{self.name}/{site}{path}", actions=actions, **fields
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

    def read_example(self, file, changes):
        """Returns a shipped file with the recipes enabled and the replacements applied."""
        text = (ROOT / file).read_text()
        if "site" in self.recipes:
            address = f"proxy_pass http://{self.shipped_upstream};"
            text = replace(text, {address: "", "/run/nginx-sites/": f"{self.dir}/site-"})
        for recipe in self.recipes:
            text = re.sub(rf"(?m)^(\s*)#{recipe} ", r"\1", text)
        return replace(replace(text, self.changes.get(file, {})), changes).replace("10.0.0.9", "127.0.0.1")

    def agent_settings(self):
        """Returns the settings that the comment at the top of the shipped file prescribes."""
        text = re.sub(r"listen = .*(748|http.sock)", f"listen = 127.0.0.1:{self.agent_port}", self.shipped_settings())
        return re.sub(r"ports = \d+", f"ports = {self.listening_ports()}", text)

    @classmethod
    def shipped_settings(cls):
        return "\n".join(re.findall(r"^#   (\[\w+\]|[\w-]+ = .*)$", (ROOT / cls.file).read_text(), re.MULTILINE))

    def documented_agent_settings(self):
        """Returns the shipped settings with a Unix socket in `dir`, and the guide's map. `agent_port` serves only the
        metrics and the health checks."""
        settings = replace(self.shipped_settings(), {"/run/lapse-agent": str(self.dir), "8080": str(self.port)})
        site_map = documents.block(GUIDE, "[map reports]", heading="## Configure the web proxy")
        return f"scope = web/*\n[metrics]\nlisten = 127.0.0.1:{self.agent_port}\n{settings}\n{site_map}"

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
        servers = {name: self.copy_site(server, name, shared) for name in (*self.sites, "*.apps.example")}
        if self.serves_grpc:  # These are the changes that the guide lists.
            headers = r"(?m)^    proxy(_set_header (?!Upgrade|Connection).*)"
            grpc = re.sub(headers, r"\g<0> grpc\1", servers["payroll.example"])
            servers["payroll.example"] = re.sub(r"proxy_pass http://([\d.:]+;)", r"grpc_pass \1", grpc)
        servers = [*servers.values(), *(self.nginx_site(head, name) for name in self.sites if "site" in self.recipes)]
        servers.append(self.copy_site(server, "payroll.example alias.example", {listen: tls}))
        public = f"location / {{ proxy_pass http://127.0.0.1:{self.sites['wiki.example']}; }}"
        return head + "".join(servers) + f"server {{ {shared[listen]} server_name {PUBLIC_HOST}; {public} }}\n"

    def nginx_site(self, example, name):
        """Returns a site's own server block, which listens on the socket that `example` names."""
        socket = re.search(r"upstream \w+_site { server (\S+);", example)[1]
        return f"""server {{
            include {ROOT}/dist/nginx/site.conf;
            listen {socket};
            server_name {name};
            {self.site_directives(name)}
        }}"""

    def site_directives(self, name):
        return f"""location / {{
            proxy_pass http://127.0.0.1:{self.sites[name]};
            proxy_http_version 1.1;
            proxy_read_timeout 1h;
            proxy_set_header Host $host;
            proxy_set_header Upgrade $http_upgrade;
            proxy_set_header Connection $http_connection;
        }}"""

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
        head = head.replace(self.shipped_upstream, upstream)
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
subject = {self.subject}
resource = {self.name}/${{host}}/${{path}}
action = ${{method}}
""",
        )


class Nginx(ReverseProxy):
    name, program, minimum_version, file = "nginx", "/usr/sbin/nginx", (1, 22), "dist/nginx/lapse.conf"

    def configure(self):
        site = self.read_example(
            self.file,
            {
                f"unix:{AGENT_SOCKET}": f"127.0.0.1:{self.check_port}",
                "/etc/nginx/users": str(self.write_users(":{PLAIN}pw")),
            },
        )
        site = self.repeat_nginx_server(site, "listen 127.0.0.1:8080;")
        return "-p", self.dir, "-e", self.dir / "error.log", "-c", write_nginx(self.dir, site)


class HAProxy(ReverseProxy):
    name, program, minimum_version, file = "haproxy", "/usr/sbin/haproxy", (2, 6), "dist/haproxy/lapse.cfg"

    def configure(self):
        text = self.read_example(
            self.file,
            {
                "127.0.0.1:748": f"127.0.0.1:{self.check_port}",
                "/usr/share/lapse/haproxy/lapse.lua": str(ROOT / "dist/haproxy/lapse.lua"),
                "change-me": "pw\n    user dev2 insecure-password pw",
            },
        )
        pem = self.write("sites.pem", self.certificate.read_text() + self.key.read_text())
        tls = {"127.0.0.1:8080": f"127.0.0.1:{self.tls_port} ssl crt {pem} alpn h2,http/1.1"}
        # The shipped frontend serves one application. The shared one follows its comment on several applications.
        shared = re.search(r"(?s)\nfrontend web\n.*?\n\n", text)[0]
        rule = re.search(r"# (use_backend .*)", shared)[1]
        login = "http-request auth "
        is_public = f"{{ req.fhdr(host) -m str {PUBLIC_HOST} }}"
        shared = replace(
            shared,
            {
                login: f"http-request allow if {is_public}\nuse_backend wiki.example if {is_public}\n"
                + ("use_backend wiki.example if public\n" if "public" in self.recipes else "")
                + f"http-after-response set-header X-Frame-Options DENY\n{login}",
                "frontend web": "frontend shared",
                "bind 127.0.0.1:8080": f"bind 127.0.0.1:{self.port}\n    bind 127.0.0.1:{self.h2_port} proto h2",
                f"http-request set-header Host {self.shipped_name}": "",
                "default_backend application": "\n".join(
                    replace(rule, {"wiki.example.org": name, " wiki ": f" {name} "}) for name in self.sites
                ),
            },
        )
        backends = "".join(f"backend {name}\n    server app 127.0.0.1:{port}\n" for name, port in self.sites.items())
        text = self.copy_site(text, "payroll.example", tls) + shared + backends
        return "-db", "-f", self.write("haproxy.cfg", text)


class Caddy(ReverseProxy):
    name, program, minimum_version, file = "caddy", "caddy", (2, 11), "dist/caddy/Caddyfile"

    def configure(self):
        self.h2_port = self.port
        text = self.read_example(
            self.file,
            {
                f"unix/{AGENT_SOCKET}": f"127.0.0.1:{self.check_port}",
                "protocols h1 h2": "protocols h1 h2 h2c",
                "admin off": "admin off\n\tauto_https off\n\tgrace_period 1ms",
                "/etc/caddy/users": str(self.write_users(f" {BCRYPT_OF_PW}")),
            },
        )
        text = self.repeat_caddy_site(text, f"http://{self.shipped_name}:8080 {{\n\tbind 127.0.0.1")
        if self.serves_grpc:
            upstream = f"127.0.0.1:{self.sites['payroll.example']}"
            text = replace(text, {upstream: f"h2c://{upstream}"})
        return "run", "--config", self.write("Caddyfile", text)


class DebianCaddy(Caddy):
    program, minimum_version, closes_streams = "/usr/bin/caddy", (2, 6, 2), False

    def agent_settings(self):
        return super().agent_settings().partition("connection-header")[0] + "[point]\ntermination = none"


class Traefik(ReverseProxy):
    name, program, minimum_version, file = "traefik", "traefik", (3, 7), "dist/traefik/lapse.yml"

    def configure(self):
        self.h2_port = self.port
        shutil.copytree(ROOT / "dist/traefik/plugins-local", self.dir / "plugins-local")
        users = self.write_users(f":{SHA_OF_PW}")
        text = self.read_example(
            self.file, {"127.0.0.1:748": f"127.0.0.1:{self.check_port}", "/etc/traefik/users": str(users)}
        )
        # Traefik merges the files of a directory, and accepts a middleware that several of them define identically.
        routes = self.dir / "routes"
        routes.mkdir()
        for n, name in enumerate(self.sites):
            scheme = {"url: http:": "url: h2c:"} if self.serves_grpc and name == "payroll.example" else {}
            (routes / f"{n}.yml").write_text(self.copy_site(text, name, {" application": f" site{n}"} | scheme))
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
        tls = {" application": " secure", "      priority:": "      tls: {}\n      priority:"}
        (routes / "tls.yml").write_text(self.copy_site(text, "payroll.example", tls))
        transport = "transport: {lifeCycle: {graceTimeOut: 1ms}}"
        static = self.read_example(
            "dist/traefik/traefik.yml",
            {
                "127.0.0.1:8080": f"127.0.0.1:{self.port}\n    {transport}\n"
                "    http: {middlewares: [security@file]}",
                "entryPoints:": f"entryPoints:\n  secure:\n    address: 127.0.0.1:{self.tls_port}\n    {transport}",
                "/etc/traefik/dynamic": str(routes),
            },
        )
        return "--configFile", self.write(
            "traefik.yml", static + "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"
        )


class Envoy(ReverseProxy):
    name, program, minimum_version, file = "envoy", "envoy", (1, 40), "dist/envoy/envoy.yaml"

    def agent_settings(self):
        """Envoy sends the client's Host header, which the agent checks on a TCP port."""
        return f"{super().agent_settings()}\n[http]\nhosts = {', '.join(self.sites)}"

    def load_resources(self, name):
        """Returns the example's listeners and clusters for the site `name`."""
        pipe = "pipe: {path: /run/lapse-agent/http.sock}"
        changes = {
            pipe: f"socket_address: {{address: 127.0.0.1, port_value: {self.check_port}}}",
            "/etc/envoy/site.pem": str(self.certificate),
            "/etc/envoy/site.key": str(self.key),
            "/etc/envoy/ca.pem": str(self.cluster.pki.dir / "ca.pem"),
            "/etc/envoy": str(self.dir),
            "#tls ": "",
            self.shipped_name: name,
            "name: reports": f"name: {name}",
            ": application": f": {name}",
            "8081": str(self.sites.get(name, self.sites["wiki.example"])),
        }
        self.bootstrap = yaml.load(self.read_example(Envoy.file, changes), yaml.CSafeLoader)
        return self.bootstrap["static_resources"]

    @staticmethod
    def manager_of(listener):
        return listener["filter_chains"][0]["filters"][0]["typed_config"]

    def select_transport(self, filters, clusters):
        """Changes how Envoy calls the agent. The example uses HTTP."""

    def route_settings(self):
        """Returns what the transport adds to route_config."""
        return {}

    def configure(self):
        self.h2_port = self.port
        self.write_users(f":{SHA_OF_PW}")
        copies = {name: self.load_resources(name) for name in (*self.sites, PUBLIC_HOST)}
        (secure,), (agent, payroll) = copies["payroll.example"].values()
        clusters = [agent, *(each["clusters"][1] for each in copies.values())]
        if self.serves_grpc:
            options = yaml.safe_load((ROOT / EnvoyGrpc.file).read_text())["clusters"][0]
            payroll["typed_extension_protocol_options"] = options["typed_extension_protocol_options"]

        filters = self.manager_of(secure)["http_filters"]
        self.select_transport(filters, clusters)
        if {"jwt", "certificates"} & set(self.recipes):
            filters[:] = [each for each in filters if each["name"] != "passwords"]

        self.manager_of(secure)["route_config"] |= self.route_settings()
        hosts = [self.manager_of(each["listeners"][0])["route_config"]["virtual_hosts"][0] for each in copies.values()]
        for host in hosts:
            host["response_headers_to_add"] = [{"header": {"key": "x-frame-options", "value": "DENY"}}]
            host["routes"].insert(0, {"match": {"prefix": "/api/"}, "route": {"cluster": host["name"]}})
        disabled = {"@type": "type.googleapis.com/envoy.config.route.v3.FilterConfig", "disabled": True}
        hosts[-1]["typed_per_filter_config"] = dict.fromkeys(("passwords", "jwt", "lapse", "permitted"), disabled)

        shared = copy.deepcopy(secure) | {"name": "shared"}
        del shared["filter_chains"][0]["transport_socket"]
        self.manager_of(shared)["route_config"]["virtual_hosts"] = hosts
        for listener, port in (secure, self.tls_port), (shared, self.port):
            listener["address"]["socket_address"]["port_value"] = port
        config = json.dumps(
            self.bootstrap | {"static_resources": {"listeners": [secure, shared], "clusters": clusters}}
        )
        return "-c", self.write("envoy.json", config), "--concurrency", 1, "--disable-hot-restart", "-l", "warn"


class EnvoyGrpc(Envoy):
    file = "dist/envoy/grpc.yaml"

    def agent_settings(self):
        """The tests also call the agent directly, over HTTP."""
        settings = replace(super().agent_settings(), {"/run/lapse-agent": str(self.dir)})
        return f"{settings}\nlisten = 127.0.0.1:{self.agent_port}"

    def select_transport(self, filters, clusters):
        parts = self.load_parts()
        filters[:] = [each for each in filters if each["name"] != "observe"]
        index = [each["name"] for each in filters].index("lapse")
        filters[index : index + 1], clusters[:1] = parts["http_filters"], parts["clusters"]

    def route_settings(self):
        return {key: value for key, value in self.load_parts().items() if key == "typed_per_filter_config"}

    def load_parts(self):
        return yaml.safe_load(self.read_example(self.file, {"/run/lapse-agent": str(self.dir)}))
