"""Runs a reverse proxy's example with the stages of dist/rollout, by the commands of docs/guides/rollout.md."""

import re
import shutil
import signal

from tests.support import documents, harness, reverse_proxies
from tests.support.harness import ROOT, free_ports
from tests.support.proxies import replace

GUIDE = "docs/guides/rollout.md"
INSTALLED = "/usr/share/lapse/rollout"
SITE = "wiki.example"


class Staged:
    """The part of a ReverseProxy that enables the recipe "rollout", and starts in `first_stage`. All sites share one
    stage file, except in Traefik, where only SITE has one."""

    first_stage = "enforce-all"
    proxy = None  # The process does not exist yet when the first stage is installed.

    def configure(self):
        shutil.copytree(ROOT / "dist/rollout", self.dir / "rollout")
        for file in (self.dir / "rollout/traefik").iterdir():
            file.write_text(file.read_text().replace("application", "site0"))
        routes = self.dir / "rollout/caddy/routes.caddy"
        routes.write_text(self.localize(routes.read_text().replace("unix//run/lapse-agent/http.sock", self.address())))
        arguments = super().configure()
        self.run_commands(f"stage {self.first_stage}")
        return ("-W", *arguments) if self.name == "haproxy" else arguments

    def address(self):
        """Returns the agent's address in Caddy's syntax."""
        return f"127.0.0.1:{self.check_port}"

    def localize(self, text):
        """Replaces the installed paths with those in `dir`."""
        text = text.replace(INSTALLED, f"{self.dir}/rollout").replace("/etc/traefik/dynamic", f"{self.dir}/routes")
        text = text.replace("prometheus.stage", "reports.stage")
        return re.sub(r"/etc/(nginx|haproxy|caddy|envoy|lapse)\b|/var/lib/caddy|/run/lapse-agent", str(self.dir), text)

    def read_example(self, file, changes):
        copy = self.write("example", super().read_example(file, changes))
        command = next(documents.commands(documents.block(GUIDE, "#rollout")))
        harness.run("bash", "-c", replace(command, {"$CONFIG": str(copy)}))
        return self.localize(copy.read_text())

    def run_commands(self, commands):
        """Runs shell commands as an operator, with the guide's function `stage`, and returns their output. The test
        has no systemd, so it then carries out the calls of systemctl itself."""
        script = documents.block(GUIDE, f"$ROLLOUT/{self.name}/") + 'systemctl() { echo "systemctl $*"; }\n' + commands
        output = harness.run("bash", "-ec", self.localize(script), env=self.cluster.environment("operator")).stdout
        for call in re.findall(r"(?m)^systemctl (.*)", output):
            {
                f"reload {self.name}": self.reload_proxy,
                "enable --now lapse-agent": self.agent.start,
                "restart lapse-agent": self.restart_agent,
                "disable --now lapse-agent": self.agent.stop,
            }[call]()
        return output

    def reload_proxy(self):
        if self.proxy is not None:
            self.proxy.send(signal.SIGHUP if self.name == "nginx" else signal.SIGUSR2)

    def restart_agent(self):
        """The agent's unit also stops and starts the agent if its mode has changed."""
        self.agent.stop()
        self.agent.start()


class Observed(Staged):
    """A Staged proxy whose agent has the shipped listener, and the mode and the map of the guide. The agent serves its
    metrics on `agent_port`. dev3 and dev4 also have passwords."""

    first_stage = "observe"

    def __init__(self, cluster, application_port):
        super().__init__(cluster, application_port, check_port=free_ports(1)[0])
        self.agent.ready_port = self.agent_port

    def configure(self):
        arguments = super().configure()
        if self.name == "nginx":  # With the default of 512, a burst of requests makes nginx close other connections.
            file = self.dir / "nginx.conf"
            limits = "worker_rlimit_nofile 2048;\nevents { worker_connections 2048; }"
            file.write_text(replace(file.read_text(), {"events {}": limits}))
        return arguments

    def address(self):
        return "unix//run/lapse-agent/http.sock"

    def read_example(self, file, changes):
        changes = {old: new for old, new in changes.items() if reverse_proxies.AGENT_SOCKET not in old}
        text = super().read_example(file, changes)
        return text.replace("user dev2 ", "user dev3 insecure-password pw\nuser dev4 insecure-password pw\nuser dev2 ")

    def write_users(self, credential):
        return self.write("users", "".join(f"dev{number}{credential}\n" for number in range(1, 5)))

    def agent_settings(self):
        settings = self.localize(self.shipped_settings()).replace(":748", f":{self.check_port}")
        settings = replace(settings, {"8080": self.listening_ports()})
        guide = replace(documents.block(GUIDE, "[map "), {"reports.example.org": SITE})
        return f"scope = web/*\n[metrics]\nlisten = 127.0.0.1:{self.agent_port}\n{settings}\n{guide}"


def add_stages(proxy_class, mixin=Staged):
    """Returns a subclass of `proxy_class` that has the stages."""
    return type(proxy_class.__name__, (mixin, proxy_class), {})
