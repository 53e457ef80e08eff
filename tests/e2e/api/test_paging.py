"""Tests every paged call with more items than a page holds, through the API and through the commands that read it.

PAGED has a row for each call whose response has a `next_page_token`. The commands request up to 1,000 items per page,
so they connect through a relay that reduces each page to two items."""

import collections
import concurrent.futures
import contextlib
import json
import queue
import time
import typing
import uuid

import pytest

from tests.e2e.scim.senders import Issuer, Okta, Person, ScimCluster
from tests.support.harness import WAIT_TIMEOUT_S, eventually, free_ports, grpc, message, messages, principal
from tests.support.paged_calls import list_paged_calls
from tests.support.point import EVERY_LEVEL, Point

pytestmark = pytest.mark.no_sanitizer

N = 5  # The number of items that the test creates for each list.
SMALL_PAGE = 2
LARGEST_PAGE = 1000
HOUR_MS = 3_600_000


class Row(typing.NamedTuple):
    field: str  # The response's field with the items.
    key: str  # A field that distinguishes the items.
    command: str = ""  # A command that prints the keys of all items, or "" if no command lists them.
    user: str = "operator"
    request: dict = {}


PAGED = {
    "Audit/Query": Row(
        "records",
        "revision",
        "audit query --type LOCKED --output json",
        request={"filter": {"types": ["EVENT_LOCKED"]}},
    ),
    "Eligibilities/List": Row("eligibilities", "name", "eligibility list --output json"),
    "Eligibilities/ListCampaigns": Row("campaigns", "name", "campaign list --output json"),
    "Enforcement/ListDenials": Row("denials", "subject", "denials --output json"),
    "Enforcement/ListExposures": Row("exposures", "point", "exposures --output json"),
    "Enforcement/ListPoints": Row("points", "id", "points --output json"),
    "Enforcement/ListSessions": Row("sessions", "description", "sessions --output json"),
    "Grants/List": Row("grants", "id", "list --output json"),
    "Grants/ListOffers": Row("offers", "resource", "connect --output json", "dev2"),
    "Lifecycle/ListHeld": Row(
        "people", "name", "lifecycle show policy:moved0 --output json", request={"prefix": "policy:moved0 "}
    ),
    "Lifecycle/ListHolds": Row("holds", "name", "lifecycle show --holds --output json"),
    "Locks/List": Row("locks", "name", "locks --output json"),
    "Logins/List": Row("logins", "name", "logins --output json"),
    "Logins/ListAccounts": Row("accounts", "name", "account list --output json"),
    "Logins/ListIssuers": Row("issuers", "name", "issuer list --output json"),
    "Policies/List": Row("policies", "name", "policy list --output json"),
    "Reviews/List": Row("reviews", "name", "break-glass list --output json"),
    "RoleExpiries/List": Row("role_expiries", "member", "cluster roles list --standing --output json"),
    "Scim/ListClients": Row("scim_clients", "name", "scim list --output json"),
    "Scim/ListLeavers": Row("leavers", "name", "scim leavers --output json"),
    "Scim/ListResources": Row("resources", "name"),
    "Standing/ListFindings": Row("findings", "account"),
    "Standing/ListScans": Row("scans", "name"),
    "Tasks/List": Row("tasks", "id", "task list --output json"),
}


def read_pages(cluster, name, row, page_size):
    """Returns the keys of the items of each page."""
    service, method = name.split("/")
    has_size = "page_size" in message(service, method).DESCRIPTOR.fields_by_name
    pages, token = [], ""
    while token or not pages:
        size = {"page_size": page_size} if has_size else {}
        page = cluster.call(row.user, service, method, page_token=token, **size, **row.request)
        pages.append([getattr(item, row.key) for item in getattr(page, row.field)])
        token = page.next_page_token
    return pages


class SmallPages(grpc.GenericRpcHandler):
    """Relays the calls of one user to the cluster's node, and reduces the size of their pages."""

    def __init__(self, cluster, user):
        self.channel, self.calls = cluster.channel(user, cluster.nodes[0]), collections.Counter()

    def service(self, details):
        name = details.method.removeprefix("/lapse.v1.")

        def relay(request, context):
            if name in PAGED:
                self.calls[name] += 1
                decoded = message(*name.split("/")).FromString(request)
                if "page_size" in decoded.DESCRIPTOR.fields_by_name:
                    decoded.page_size = min(decoded.page_size or SMALL_PAGE, SMALL_PAGE)
                request = decoded.SerializeToString()
            try:
                yield from self.channel.unary_stream(details.method)(request, timeout=WAIT_TIMEOUT_S)
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())

        return grpc.unary_stream_rpc_method_handler(relay)


@contextlib.contextmanager
def small_pages(cluster, user):
    """Yields the relay, and a function that runs a command through it and returns the completed process."""
    certificate, key, ca = (path.read_bytes() for path in cluster.pki.files("node1"))
    relay, endpoint = SmallPages(cluster, user), f"127.0.0.1:{free_ports(1)[0]}"
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(8), [relay])
    server.add_secure_port(endpoint, grpc.ssl_server_credentials([(key, certificate)], ca, True))
    server.start()
    try:
        yield relay, lambda *args: cluster.lapse(user, *args, "--endpoints", endpoint, code=None)
    finally:
        server.stop(None).wait()


def apply_policy(cluster, name, *rules, **fields):
    cluster.call("operator", "Policies", "Apply", policy={"name": name, "rules": rules, **fields}, wait="COMMITTED")


def build_rule(name, **fields):
    rule = {"requesters": ["*"], "subjects": ["*"], "actions": ["read"], "max_duration_ms": HOUR_MS, "automatic": True}
    return {"name": name, "resources": [f"{name}/*"]} | rule | fields


def request(cluster, resource, user="dev1", **fields):
    access = {"actions": ["read"], "justification": "test the pages", "duration_ms": HOUR_MS}
    return cluster.grants(user, "Request", resource=resource, **access, **fields).grant


def add_governance(cluster):
    until_ms = int(time.time() * 1000) + HOUR_MS
    apply_policy(
        cluster,
        "base",
        build_rule("db"),
        build_rule("lost"),
        build_rule("glass", break_glass=True, review_within_ms=HOUR_MS, reviewers=["user:oncall"]),
        build_rule("task", budget={"time_ms": HOUR_MS}),
    )
    for i in range(N):
        about = {"name": f"item{i}", "reason": "test"}
        eligibility = {"member": f"user:member{i}", "resources": ["db/*"], "actions": ["read"], "expires_ms": until_ms}
        cluster.call("operator", "Eligibilities", "Put", eligibility=about | eligibility)
        campaign = {"members": [f"user:member{i}"], "due_ms": until_ms}
        cluster.call("operator", "Eligibilities", "StartCampaign", campaign=about | campaign)
        cluster.call("operator", "Locks", "Lock", lock={"kind": 1, "target": f"user:locked{i}", "reason": "test"})
        binding = {"member": f"user:auditor{i}", "roles": ["auditor"]}
        cluster.call("operator", "RoleExpiries", "Set", binding=binding, expires_ms=until_ms, reason="test")
        request(cluster, f"glass/{i}", break_glass=True)
        request(cluster, f"task/{i}", subject=f"spiffe://example.org/agents/{i}")


def add_holds(cluster):
    cluster.output("operator", "lifecycle", "set", "--movers", 1)
    for k in range(N):
        cluster.pki.issue(f"mover{k}", f"user/mover{k}")
        cluster.call("operator", "Cluster", "SetRoles", binding={"member": f"user:mover{k}", "roles": ["requester"]})
    for i in range(N):
        apply_policy(cluster, f"moved{i}", build_rule(f"moved{i}"))
        for k in range(N):
            request(cluster, f"moved{i}/a", f"mover{k}")
        apply_policy(cluster, f"moved{i}", build_rule(f"other{i}"), revoke_disallowed=True)

    def are_all_held():
        holds = cluster.call("operator", "Lifecycle", "ListHolds")
        return len(holds.holds) == N and not holds.evaluating

    eventually("each policy has a hold", are_all_held)


def add_identities(cluster, issuer):
    cluster.apply_issuer(issuer)
    workloads = [{"name": "jobs", "when": [{"claim": "sub", "pattern": "job*"}], "identity": "ci/{sub}"}]
    cluster.apply_issuer(issuer, issuer="ci", person=None, workloads=workloads)
    for i in range(N):
        other = {"name": f"other{i}", "url": f"http://127.0.0.1:1/{i}", "client_id": "lapse", "workloads": workloads}
        cluster.call("operator", "Logins", "PutIssuer", issuer=other)
        Person(cluster, f"job{i}").log_in("--issuer", "ci", "--token-file", "-", input=issuer.job_token(f"job{i}"))
        cluster.output("operator", "account", "add", f"user:leaver{i}", "corp", f"sub-leaver{i}", "--yes")
        okta = cluster.sender(Okta, f"client{i}")
        okta.set_active(okta.create(f"leaver{i}"), False)


def add_points(cluster, stack):
    """Adds registered and absent points, with sessions, offers, scans and exposures. Returns an exposed grant."""
    grant, exposed = request(cluster, "db/a"), request(cluster, "lost/a")
    for i in range(N):
        point = stack.enter_context(Point(cluster, f"point{i}", lease_ms=60_000))
        started = {"session": uuid.uuid4().bytes, "grant_id": grant.id, "description": f"session{i}", "sequence": 1}
        point.send(session_started=started)
        point.send(refusal={"subject": f"user:denied{i}", "reason": "STALE", "count": N - i})
        # A page of offers has no size. It ends after 256 actions have been evaluated.
        entries = [{"resource": f"db/{i}/{k}", "actions": ["read", *(f"a{n}" for n in range(15))]} for k in range(8)]
        catalog = {"point": point.name, "entries": entries, "connectable": True}
        cluster.call("proxy1", "Enforcement", "SetCatalog", catalog=catalog)
        changes = [{"kind": "login", "account": f"account{i}"}]
        scan = {"resource": f"db/{i}", "program": "proxy", "interval_ms": HOUR_MS, "changes": changes}
        cluster.call("proxy1", "Standing", "Report", scan=scan)
        with Point(cluster, f"absent{i}", scope=["lost/*"], ends="SESSIONS") as absent:
            absent.deregister(not_ended=True)
            eventually("the point has disconnected", lambda absent=absent: not absent.reader.is_alive())
    eventually(
        "all sessions are open", lambda: len(cluster.call("operator", "Enforcement", "ListSessions").sessions) == N
    )
    cluster.grants("operator", "Revoke", grant_id=exposed.id, reason="test")
    return exposed


@pytest.fixture(name="cluster", scope="module")
def fill_cluster():
    with Issuer() as issuer, ScimCluster() as cluster, contextlib.ExitStack() as stack:
        add_governance(cluster)
        add_identities(cluster, issuer)
        add_holds(cluster)
        cluster.exposed = add_points(cluster, stack)
        yield cluster


def test_every_paged_call_has_a_row():
    assert list_paged_calls() == set(PAGED)


@pytest.mark.parametrize("name", PAGED)
def test_pages_have_each_item_once_and_the_command_reads_all_of_them(cluster, name):
    row = PAGED[name]
    expected = [key for page in read_pages(cluster, name, row, LARGEST_PAGE) for key in page]
    assert len(set(expected)) == len(expected) >= N
    for page_size in 1, SMALL_PAGE, N:
        pages = read_pages(cluster, name, row, page_size)
        assert [key for page in pages for key in page] == expected
        assert len(pages) > 1 or page_size == N
        assert max(map(len, pages)) <= page_size or name == "Grants/ListOffers"
    if not row.command:
        return
    with small_pages(cluster, row.user) as (relay, lapse):
        done = lapse(*row.command.split())
    printed = [json.loads(line) for line in done.stdout.splitlines()]
    if name == "Enforcement/ListDenials":  # This command prints one object, with sorted rows.
        printed, expected = printed[0]["denials"], sorted(expected)
    assert [item.get("record", item)[row.key] for item in printed] == list(map(str, expected)), done.stderr
    assert relay.calls[name] > 1


@pytest.mark.parametrize(
    "command",
    [
        "policy list --mine",
        "review --output json",
        "campaign show item0 --format json",
        "report --format json",
        "audit who db/* --from -1h --format json",
        "scim check client0",
        "cluster roles list --standing --output json",
        "evidence $GRANT --format json",
        "revoke $GRANT --reason again --request-id again",
    ],
)
def test_the_result_of_a_command_does_not_depend_on_the_size_of_pages(cluster, command):
    def describe(done):
        """Omits the digits, because the output has the current time."""
        return done.returncode, (done.stdout + done.stderr).translate(str.maketrans("", "", "0123456789"))

    args = command.replace("$GRANT", cluster.exposed.id).split()
    with small_pages(cluster, "operator") as (relay, lapse):
        paged = lapse(*args)
    assert relay.calls.total() > 0
    assert describe(paged) == describe(cluster.lapse("operator", *args, code=None))


@pytest.mark.long
def test_absent_points_do_not_overfill_the_largest_page(cluster):
    def register(i):
        registration = {"id": f"pod{i}", "instance": uuid.uuid4().bytes, "scope": ["web/*"], "lease_ms": 60_000}
        first = messages("enforcement").SubscribeRequest(
            registration=registration | {"termination": 2, "level": EVERY_LEVEL}
        )
        requests = queue.Queue()
        requests.put(first)
        stream = cluster.stub("proxy1", "Enforcement").Subscribe(iter(requests.get, None))
        next(stream)
        stream.cancel()
        requests.put(None)

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(register, range(LARGEST_PAGE - N)))
    pages = read_pages(cluster, "Enforcement/ListPoints", PAGED["Enforcement/ListPoints"], LARGEST_PAGE)
    assert [len(page) for page in pages] == [LARGEST_PAGE, N]
    assert len(cluster.output("operator", "points", "--output", "id").split()) == LARGEST_PAGE + N
    assert principal("dev1") in cluster.output("operator", "review")
    assert "Complete evidence" in cluster.lapse("operator", "report", code=7).stdout
