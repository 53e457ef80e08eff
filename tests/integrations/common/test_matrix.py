"""The failure matrix: every kind of client against a leader or a follower that is killed, frozen or partitioned, and
against slow DNS.

All clients start once. Before each fault, they are forced onto the node that will fail. During the fault, each client
must continue or report an error within TIMEOUT_S. docs/internals/testing.md describes the cells."""

import concurrent.futures
import faulthandler
import time
import traceback
import types

import pytest

from tests.integrations.common.matrix_clients import in_background, start_clients
from tests.integrations.common.matrix_deployment import MatrixDeployment
from tests.support import sandbox
from tests.support.harness import eventually, grpc, messages

pytestmark = [
    pytest.mark.suite("fault"),
    pytest.mark.isolated(by=sandbox.create),
    pytest.mark.no_sanitizer,
    pytest.mark.slow,
]


# The time after which a client counts as hung. The slowest cell takes about 22 s by design, because the SCIM port waits
# 20 s for a quorum.
TIMEOUT_S = 90
# The duration of a lookup when the first of two DNS servers is down.
DNS_DELAY_S = 5


class Fault:
    """One column of the matrix. The methods that call the API use a node that does not fail."""

    is_node_back = False  # The node restarts during the fault.

    def __init__(self, role):
        self.is_leader, self.name = role == "leader", f"{self.kind} {role}"

    def choose_node(self, deployment, number):
        self.deployment, self.cluster, self.number = deployment, deployment.cluster, number
        self.node = self.cluster.leader() if self.is_leader else self.cluster.followers()[0]
        self.healthy = next(node for node in self.cluster.nodes if node is not self.node)

    def ensure_role(self):
        """Returns whether the node has the role that the fault is named for. If an election has changed the role,
        transfers the leadership."""
        leader = self.cluster.leader()
        if (leader is self.node) == self.is_leader:
            return True
        try:
            self.cluster.call(
                "operator",
                "Cluster",
                "TransferLeadership",
                leader,
                timeout=10,
                node_id=(self.node if self.is_leader else self.healthy).id,
            )
        except grpc.RpcError as error:
            print(f"the leadership transfer failed: {error.details()}")
        return False

    def wait_ready(self):
        eventually(f"node {self.node.id} is ready", self.node.is_ready)

    def call(self, user, method, **fields):
        return self.cluster.grants(user, method, self.healthy, **fields)

    def grant(self, resource="files/reports", **fields):
        return self.cluster.request_active(self.healthy, duration_ms=3_600_000, resource=resource, **fields).id

    def state_of(self, grant):
        return messages("grant").GrantState.Name(self.call("oncall", "Get", grant_id=grant).grant.state)

    def revoke(self, grant):
        """Waits until the enforcement points have confirmed the revocation, and returns their number."""
        barrier = self.call("oncall", "Revoke", grant_id=grant, reason="test", wait="ENFORCED").barrier
        assert (
            barrier.enforced > 0 and barrier.lease_expired == 0
        ), f"the lease of an enforcement point has expired: {barrier}"
        return barrier.enforced

    def revoke_marker(self):
        """Revokes a grant that concerns every client. A pinned client that receives this revocation is working through
        the chosen node."""
        self.marker = self.grant(resource="*", actions=["mark"])
        assert self.revoke(self.marker) == len(self.deployment.points)


class Killed(Fault):
    kind = "killed"

    def inject(self):
        self.node.kill()

    def heal(self):
        self.node.launch()


class Frozen(Fault):
    kind = "frozen"

    def inject(self):
        self.node.pause()

    def heal(self):
        self.node.resume()


class Partitioned(Fault):
    """The node is cut off from its peers. Clients can still reach it, so it could serve stale data."""

    kind = "partitioned"

    def inject(self):
        places = [member.place for member in self.deployment.nodes]
        self.deployment.network.cut([places.pop(self.node.id - 1)], places)

    def heal(self):
        self.deployment.network.heal()


class SlowDns(Fault):
    """Lookups become slow, and the leader restarts, so that it and all clients must connect again."""

    kind = "slow DNS"
    is_node_back = True

    def __init__(self):
        self.is_leader, self.name = True, self.kind

    def inject(self):
        dns = self.deployment.dns
        dns.delay_s = DNS_DELAY_S
        dns.lookups.clear()
        dns.clients.clear()
        self.node.kill()
        self.node.launch()

    def heal(self):
        self.deployment.dns.delay_s = 0


FAULTS = [kind(role) for kind in (Killed, Frozen, Partitioned) for role in ("leader", "follower")] + [SlowDns()]


def run_cell(client, fault):
    start = time.monotonic()
    outcome = client.check(fault)
    if isinstance(fault, SlowDns) and client.needs_lookup:
        assert client.has_used_dns(), "the client has not sent a DNS query during the fault"
    return f"{outcome} ({time.monotonic() - start:.0f} s)"


def run_column(clients, fault):
    """Injects the fault, and returns the outcome of each client. The outcome of a failed cell is None."""
    for client in clients:
        client.pin(fault.node)
    for prepared in [in_background(client.prepare, fault) for client in clients]:
        prepared.result()
    fault.revoke_marker()
    for client in clients:
        eventually(
            f'the client "{client.name}" uses node {fault.node.id}',
            lambda: fault.ensure_role() and client.is_using(fault),
        )
    fault.inject()
    cells = {client: in_background(run_cell, client, fault) for client in clients}
    if concurrent.futures.wait(cells.values(), TIMEOUT_S).not_done:
        faulthandler.dump_traceback()
    outcomes = dict.fromkeys(clients)
    for client, cell in cells.items():
        try:
            outcomes[client] = cell.result(0)
        except Exception:
            print(
                f"FAILED: {client.name}, {fault.name} (node {fault.node.id})\n"
                f"{traceback.format_exc() if cell.done() else f'no result within {TIMEOUT_S} s'}"
            )
    return outcomes


def print_matrix(clients, columns):
    rows = [
        ["", *columns],
        *([client.name, *(outcomes[client] or "FAILED" for outcomes in columns.values())] for client in clients),
    ]
    widths = [max(map(len, column)) for column in zip(*rows)]
    for row in rows:
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths)).rstrip())


def print_logs(deployment):
    for path in sorted(deployment.dir.glob("*.log")):
        print(f"--- the end of {path.name}\n{path.read_text()[-3000:]}")


@pytest.fixture(scope="module")
def matrix():
    """The deployment, its clients, and the outcomes under each fault so far. Prints the matrix at the end."""
    deployment, columns = MatrixDeployment(), {}
    try:
        clients = start_clients(deployment)
    except Exception:
        print_logs(deployment)
        raise
    state = types.SimpleNamespace(deployment=deployment, clients=clients, columns=columns, is_healthy=True)
    yield state
    print_matrix(clients, columns)
    if not state.is_healthy:
        print_logs(deployment)


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.name.replace(" ", "_"))
def test_every_client_continues_or_reports_an_error(matrix, fault):
    assert matrix.is_healthy, "an earlier fault has failed, so the state of the clients is unknown"
    matrix.is_healthy = False
    fault.choose_node(matrix.deployment, len(matrix.columns))
    outcomes = matrix.columns[fault.name] = run_column(matrix.clients, fault)
    assert [client.name for client, outcome in outcomes.items() if not outcome] == []
    fault.heal()
    matrix.deployment.cluster.wait_ready()
    matrix.is_healthy = True
