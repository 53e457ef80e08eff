"""Tests an agent's map that yields a user's name beside a bearer token."""

import socket
import urllib.parse

import pytest

from tests.support.agent import Agent
from tests.support.harness import LONG_LEASES, WAIT_TIMEOUT_S, Cluster, eventually, principal, run, spiffe_id
from tests.support.proxies import fetch

pytestmark = pytest.mark.no_sanitizer

SETTINGS = """proxy = haproxy
[map all]
subject = user:${header:X-Forwarded-User}
token = ${header:Authorization}
resource = web/reports
action = read
"""


class Site:
    """An agent, for which the test is the reverse proxy."""

    def __init__(self, cluster, listener):
        self.cluster, self.listener, self.sockets = cluster, listener, []
        options = {"settings": f"[connections]\nports = {listener.getsockname()[1]}", "point": "lease-ms = 60000"}
        self.agent = Agent(cluster, "web1", cluster.nodes, stores_state=True, scope="web/*", **options)
        with (cluster.dir / "web1.conf").open("a") as file:
            file.write(SETTINGS)

    def create_token(self, **fields):
        """Returns the token of a grant that dev1 has requested, once the agent has it."""
        grant = self.cluster.request_active(resource="web/reports", actions=["read"], **fields)
        token = self.cluster.output("dev1", "token", grant.id).strip()
        eventually("the agent has the token", lambda: self.check(token)[0] in ("ALLOWS", "BINDING_MISSING"))
        return token

    def check(self, token, name=None, certificate=None):
        """Checks a request on a new connection. Returns the reason, the subject and the client's socket."""
        client = socket.create_connection(self.listener.getsockname(), WAIT_TIMEOUT_S)
        self.sockets += client, self.listener.accept()[0]
        connection = " ".join(map(str, (*client.getsockname(), *client.getpeername(), "HTTP/1.1")))
        headers = {"X-Original-URI": "/", "X-Original-Method": "GET", "X-Client-Connection": connection}
        headers |= {"Authorization": token} | ({"X-Forwarded-User": name} if name else {})
        if certificate:
            headers["X-Client-Certificate"] = urllib.parse.quote(self.cluster.pki.files(certificate)[0].read_text())
        response = fetch(self.agent.port, "/auth", headers)[1]
        return response.get("X-Lapse-Reason"), response.get("X-Lapse-Subject"), client


@pytest.fixture(scope="module")
def site():
    if run("capsh", "--has-p=cap_net_admin", check=False).returncode:
        pytest.skip("requires CAP_NET_ADMIN")
    with Cluster(nodes=1, settings=LONG_LEASES) as cluster, socket.create_server(("127.0.0.1", 0)) as listener:
        site = Site(cluster, listener)
        site.agent.start()
        yield site
        site.agent.stop()
        for each in site.sockets:
            each.close()


def is_open(client):
    client.setblocking(False)
    try:
        return client.recv(1) != b""
    except BlockingIOError:
        return True
    except ConnectionResetError:
        return False


@pytest.mark.parametrize("certificate", [None, "dev2"])
def test_G5_a_lock_applies_to_a_named_user_with_the_token_of_another_subject(site, certificate):
    token = site.create_token()
    reason, subject, locked = site.check(token, "dev2", certificate)
    assert (reason, subject) == ("ALLOWS", principal("dev1"))
    bystanders = [site.check(token, name) for name in ("dev1", "dev3", None)]
    site.cluster.lapse("operator", "lock", "subject", principal("dev2"), "--reason", "laptop lost", "--yes")
    try:
        assert not is_open(locked)
        assert site.check(token, "dev2", certificate)[0] == "LOCKED"
        assert [(reason, is_open(client)) for reason, _, client in bystanders] == [("ALLOWS", True)] * 3
    finally:
        site.cluster.lapse("operator", "unlock", f"subject:{principal('dev2')}")


def test_a_name_satisfies_no_binding(site):
    token = site.create_token(binding={"spiffe_id": spiffe_id("dev2")})
    assert site.check(token, "dev2", "dev2")[0] == "ALLOWS"
    assert site.check(token, "dev2")[0] == "OTHER_SUBJECT"


def test_only_the_subject_and_the_requester_may_have_another_name_than_the_certificate(site):
    token = site.create_token(subject=principal("dev2"))
    reasons = [site.check(token, name, "proxy1")[0] for name in ("dev2", "dev1", "dev3")]
    assert reasons == ["ALLOWS", "ALLOWS", "OTHER_SUBJECT"]
