"""An echo server behind the agent and the example TCP proxy, at which tests observe the sessions of logins."""

import signal
import socket
import ssl
import sys

from tests.e2e.agent.programs import Programs, Target
from tests.support.harness import LAPSE, ROOT, WAIT_TIMEOUT_S, eventually, free_ports
from tests.support.proxies import Process, fetch

RESOURCE = "db/prod/orders"
echoes = Programs.echoes


def request(person, resource=RESOURCE, **more):
    """Returns the ID of a new grant, or the error if `code` is given."""
    terms = "--resource", resource, "--action", "connect", "--duration", "1h", "--reason", "a slow query"
    return person.lapse("request", *terms, "--output", "id", **more).strip()


class TcpService:
    def __init__(self, cluster, add_cleanup):
        """The cluster needs the settings LONG_LEASES."""
        self.cluster, self.add_cleanup = cluster, add_cleanup
        self.target = Target()
        agent_port, self.port = free_ports(2)
        certificate, key, ca = cluster.pki.files("proxy1")
        (cluster.dir / "agent.conf").write_text(
            f"[cluster]\nendpoints = {cluster.nodes[0].endpoint}\ncertificate = {certificate}\nkey = {key}\n"
            f"ca-file = {ca}\n"
            "[point]\nid = orders\nscope = db/*\nlease-ms = 60000\ntermination = sessions\n"
            f"state-directory = {cluster.dir}/agent\n"
            f"[http]\nlisten = 127.0.0.1:{agent_port}\n"
        )
        add_cleanup(Process("agent", cluster.dir, LAPSE, "agent", "--config", cluster.dir / "agent.conf").start().stop)
        proxy = Process(
            "proxy",
            cluster.dir,
            "env",
            f"LAPSE_AGENT=http://127.0.0.1:{agent_port}",
            sys.executable,
            ROOT / "docs/examples/tcp_proxy.py",
            self.port,
            "127.0.0.1",
            self.target.port,
            RESOURCE,
            *cluster.pki.files("node1"),
        ).start()
        add_cleanup(proxy.stop, signal.SIGKILL)
        eventually("the agent is ready", lambda: fetch(agent_port, "/readyz")[0] == 200)

    def connect(self, person):
        person.lapse("whoami")
        login = next(person.home.rglob("certificate.pem")).parent
        context = ssl.create_default_context(cafile=self.cluster.pki.dir / "ca.pem")
        context.load_cert_chain(login / "certificate.pem", login / "key.pem")
        try:
            client = context.wrap_socket(
                socket.create_connection(("127.0.0.1", self.port), WAIT_TIMEOUT_S), server_hostname="localhost"
            )
        except OSError:
            return None
        self.add_cleanup(client.close)
        return client if echoes(client) else None

    def open_session(self, person):
        """Sets `person.grant` and `person.connection`, and returns the person."""
        person.grant = request(person)
        person.connection = eventually(f"{person.name} can connect", lambda: self.connect(person))
        return person
