"""Runs each supported reverse proxy and its agent with the configuration in dist/. Only addresses and file names are
changed."""

import base64
import hashlib
import re
import shutil

from tests.support import harness
from tests.support.harness import LAPSE, ROOT, eventually, free_ports
from tests.support.proxies import Process, fetch, shipped, user, write_nginx

BCRYPT_OF_PW = "$2b$04$FO.ltAQRw5xzFCBCrjrdLuZvi2rJa7eRuDxIqqMnHbsvi7dDWLUcy"


class ReverseProxy:
    """A proxy in front of `application_port`. The user dev1 has the password "pw", and requests map to the resource
    NAME/HOST/PATH. All paths of the host whole.example map to NAME/whole.

    With `checked=False`, the configuration lacks the access check and no agent runs. Use it as a context manager."""

    name = program = minimum_version = file = None
    closes_streams = True

    def __init__(self, cluster, application_port, checked=True):
        self.cluster, self.checked = cluster, checked
        self.port, self.h2_port, self.agent_port = free_ports(3)
        self.dir = cluster.dir / f"{self.name}-{self.port}"
        self.dir.mkdir()
        self.upstreams = {
            "127.0.0.1:8081": f"127.0.0.1:{application_port}",
            "127.0.0.1:7480": f"127.0.0.1:{self.agent_port}",
        }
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
            status, headers, _ = fetch(self.port, "/ready", user("dev1"))
            return headers.get("X-Lapse-Reason") == "NO_GRANT" if self.checked else status == 200

        eventually(f"{self.name} is ready", is_ready)

    def grant(self, path, site="wiki.example", **fields):
        """Returns an active grant of dev1 for GET requests to the site, after the agent has received it."""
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
        return text.replace("ports = 8080", f"ports = {self.port}, {self.h2_port}")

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
                "unix:/run/lapse-agent/http.sock": f"127.0.0.1:{self.agent_port}",
                "127.0.0.1:8081": self.upstreams["127.0.0.1:8081"],
                "/etc/nginx/users": str(self.write("users", "dev1:{PLAIN}pw\n")),
                "listen 127.0.0.1:8080;": f"listen 127.0.0.1:{self.port}; listen 127.0.0.1:{self.h2_port} http2;",
            },
            r"auth_request /.*;",
        )
        return "-p", self.dir, "-e", self.dir / "error.log", "-c", write_nginx(self.dir, site)


class HAProxy(ReverseProxy):
    name, program, minimum_version, file = "haproxy", "/usr/sbin/haproxy", (2, 6), "dist/haproxy/lapse.cfg"

    def configure(self):
        text = self.edit(
            self.upstreams
            | {
                "/usr/share/lapse/haproxy/lapse.lua": str(ROOT / "dist/haproxy/lapse.lua"),
                "change-me": "pw",
                "bind 127.0.0.1:8080": f"bind 127.0.0.1:{self.port}\n    bind 127.0.0.1:{self.h2_port} proto h2",
            },
            r"http-request (deny|lua).*",
        )
        return "-db", "-f", self.write("haproxy.cfg", text)


class Caddy(ReverseProxy):
    name, program, minimum_version, file = "caddy", "caddy", (2, 11), "dist/caddy/Caddyfile"
    balancer_address = "127.0.0.2"
    server_options = f"trusted_proxies static {balancer_address}"

    def configure(self):
        self.h2_port = self.port
        text = self.edit(
            self.upstreams
            | {
                "http://:8080": f"http://:{self.port}",
                "protocols h1 h2": f"protocols h1 h2 h2c\n{self.server_options}",
                "admin off": "admin off\n\tgrace_period 1ms",
                "/etc/caddy/users": str(self.write("users", f"dev1 {BCRYPT_OF_PW}\n")),
            },
            r"(?s)\t\tforward_auth .*?\n\t\t}\n",
        )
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
        users = self.write("users", "dev1:{SHA}" + base64.b64encode(hashlib.sha1(b"pw").digest()).decode())
        routes = self.write(
            "lapse.yml", self.edit(self.upstreams | {"/etc/traefik/users": str(users)}, r", lapse(?=\])")
        )
        static = shipped(
            "dist/traefik/traefik.yml",
            {
                "127.0.0.1:8080": f"127.0.0.1:{self.port}\n    transport: {{lifeCycle: {{graceTimeOut: 1ms}}}}",
                "/etc/traefik/lapse.yml": str(routes),
            },
        )
        return "--configFile", self.write(
            "traefik.yml", static + "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"
        )
