"""Tests that SIGUSR2 keeps an agent's valid sessions, and that no fault during a restart causes a false success."""

import concurrent.futures
import contextlib
import itertools
import json
import operator
import signal
import socket
import threading
import time

import grpc
import pytest

from tests.e2e.agent import envoy
from tests.e2e.agent.restarts import JSON, STEPS, Program, WebProxy, is_closed, repeating
from tests.support import harness
from tests.support.agent import Agent
from tests.support.harness import Cluster, eventually, free_ports, principal, spiffe_id
from tests.support.proxies import fetch
from tests.support.subscriber import Link

KINDS = WebProxy, Program
WARNED = operator.itemgetter("grant", "deadline_ms")
each_kind = pytest.mark.parametrize("kind", KINDS)


@pytest.fixture(scope="module")
def cluster():
    if harness.run("capsh", "--has-p=cap_net_admin", check=False).returncode:
        pytest.skip("requires CAP_NET_ADMIN")
    with Cluster(nodes=1, settings=harness.LONG_LEASES) as started:
        yield started


def commit(cluster, *command):
    """Runs a command that ends access, and returns the ID of its barrier without waiting for it."""
    output = cluster.output("operator", *command, "--reason", "laptop lost", "--until", "committed", "--output", "json")
    return json.loads(output)["barrier"]["id"]


def poll(cluster, barrier, client):
    """Returns the barrier's exit code, which must not be 0 while the client's connection is open."""
    code = cluster.lapse("operator", "barrier", barrier, code=None).returncode
    assert code != 0 or is_closed(client), "G5: the barrier has succeeded, but the session is open"
    return code


def wait_enforced(cluster, barrier, client):
    eventually("the barrier succeeds", lambda: poll(cluster, barrier, client) == 0)


def wait_failed(cluster, barrier, client):
    eventually("the barrier fails", lambda: poll(cluster, barrier, client) in (5, 7))


def assert_supervised(cluster, grant, client):
    assert not is_closed(client)
    wait_enforced(cluster, commit(cluster, "revoke", grant.id), client)


@each_kind
def test_G11_restarts_fail_no_check_and_close_no_session(cluster, kind):
    (metrics,) = free_ports(1)
    with kind(cluster, settings=f"[metrics]\nlisten = 127.0.0.1:{metrics}") as site:
        grant, caller = site.grant(), site.connect()
        client = site.open(grant)

        def check():
            verdict, *ends = site.try_open(grant, caller)
            for end in ends:
                end.close()
            assert verdict == "ALLOWS" and fetch(site.agent.port, "/readyz")[0] == 200

        site.restart("kept_sessions=1 ")
        with repeating(check):
            for _ in range(3):
                site.restart()
        assert fetch(metrics, "/readyz")[0] == 200
        assert_supervised(cluster, grant, client)


def test_a_program_is_warned_of_its_last_deadline_despite_a_restart(cluster):
    def extend(grant, duration_ms):
        request = dict(extends=grant.id, duration_ms=duration_ms, justification="more time")
        pending = cluster.grants("dev1", "Request", **request).grant
        return cluster.grants("oncall", "Approve", grant_id=pending.id).grant

    def prepare(site, lead_ms):
        """Returns the grants that expire, or None if the machine was too slow to prepare them before their warning."""
        with contextlib.suppress(grpc.RpcError):
            moved = site.grant(duration_ms=lead_ms)
            extension = extend(moved, 60_000 + lead_ms)
            extended, plain = (site.grant(duration_ms=60_000 + 2 * lead_ms) for _ in range(2))
            extend(extended, 600_000)
            for grant in plain, extended:
                site.open(grant)
            site.open(moved)
            if time.time() * 1000 < moved.deadline_ms:
                site.restart()
                return (plain, extension) if time.time() * 1000 < extension.deadline_ms - 61_000 else None

    for lead_ms in 2000, 6000, 20_000:
        with Program(cluster) as site:
            site.wait_ready()
            if not (expiring := prepare(site, lead_ms)):
                continue
            expected = {(grant.id, grant.deadline_ms) for grant in expiring}
            eventually("both warnings arrive", lambda: expected <= set(map(WARNED, site.warnings)))
            assert set(map(WARNED, site.warnings)) == expected
            for event in site.warnings:
                assert 0 < event["remaining_ms"] <= 63_000 and len(site.servers.keys() & event["expiring"]) == 1
            return
    pytest.fail("the machine is too slow to prepare the sessions before their warnings")


def test_G11_a_restart_fails_no_check_if_the_successor_connects_to_a_frozen_node():
    frozen = threading.Lock()

    class FreezingLink(Link):
        """Discards the successor's first TLS handshake, whichever node it has chosen."""

        def send(self, chunks, target, is_limited):
            for number, (_, data) in enumerate(iter(chunks.get, None)):
                if number == 0 and agent.log().count("listening for checks") == 2 and frozen.acquire(blocking=False):
                    return
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    with Cluster(settings=harness.LONG_LEASES) as cluster, contextlib.ExitStack() as stack:
        links = [stack.enter_context(contextlib.closing(FreezingLink(node))) for node in cluster.nodes]
        agent = Agent(cluster, "web1", links, True, "discover-endpoints = no", "lease-ms = 15000")
        stack.callback(agent.start().stop)
        cluster.request_active()
        agent.wait_for("ALLOWS")
        agent.send(signal.SIGUSR2)
        eventually("the successor's handshake is discarded", frozen.locked)
        assert agent.verdict() == "ALLOWS" and agent.verdict("db/other") != "ALLOWS"


def test_G11_restarts_fail_no_check_of_ext_authz(cluster):
    address = f"unix:{cluster.dir}/ext_authz.sock"
    mapping = "[map all]\nsubject = user:dev1\nresource = ${path}\naction = read"
    settings = f"allow-untracked = yes\n[http]\nproxy = envoy\n[ext_authz]\nlisten = {address}\n{mapping}"
    messages, services = envoy.load_stubs(cluster.dir)
    with WebProxy(cluster, settings=settings) as site, grpc.insecure_channel(address) as channel:
        grant = site.grant()
        client = site.open(grant)
        headers = {"x-real-ip": "192.0.2.1", "x-client-connection": "192.0.2.1 4711 192.0.2.2 443 HTTP/3"}
        http = {"method": "GET", "path": f"/{grant.resource}", "host": "web.example.org", "headers": headers}
        request = messages.CheckRequest(attributes={"request": {"http": http}})

        def check():
            assert services.AuthorizationStub(channel).Check(request, timeout=60).HasField("ok_response")

        with repeating(check):
            for _ in range(3):
                site.restart()
        assert not is_closed(client)
        # These requests had no known connection, so not even a scan after a crash may resolve their exposure.
        site.restart()
        eventually("the restart is complete", lambda: not cluster.exposures(site.name))
        assert not (site.agent.state / "connections/location-id").exists()


FAULTS = "revocation", "lock", "lifted_lock", "deadline", "partition", "SIGTERM", "SIGKILL"
SAMPLE = {
    (Program, "between", "lifted_lock"),
    (Program, "between", "SIGTERM"),
    (Program, "pausing", "revocation"),
    (WebProxy, "between", "SIGKILL"),
    (WebProxy, "taking_over", "lock"),
    (WebProxy, "taking_over", "deadline"),
}


@pytest.mark.parametrize(
    "kind, step, fault",
    [
        pytest.param(*case, marks=() if case in SAMPLE else pytest.mark.enumeration)
        for case in itertools.product(KINDS, STEPS, FAULTS)
    ],
)
def test_G5_no_fault_during_a_restart_causes_a_false_success(cluster, kind, step, fault):
    with kind(cluster) as site:
        other = site.grant()
        bystander = site.open(other)
        # No process runs in the step "between", so the deadline must be near enough for the predecessor to wait for it.
        grant = site.grant(duration_ms=600_000 if fault != "deadline" else 2900 if step == "between" else 5000)
        client = site.open(grant)
        with site.restarting(step):
            if fault == "deadline":
                eventually("G3: the session expires", lambda: is_closed(client))
            elif fault == "partition":
                site.link.forwards.clear()
            elif fault.startswith("SIG"):
                site.agent.send(signal.Signals[fault])
            is_lock = fault in ("lock", "lifted_lock", "deadline")
            barrier = commit(cluster, *(("lock", "resource", grant.resource) if is_lock else ("revoke", grant.id)))
            if fault == "lifted_lock":
                cluster.lapse("operator", "unlock", f"resource:{grant.resource}")
            if step in ("between", "taking_over") and fault not in ("deadline", "SIGTERM"):
                wait_failed(cluster, barrier, client)
            poll(cluster, barrier, client)
        if fault.startswith("SIG"):
            code = site.agent.process.wait(harness.WAIT_TIMEOUT_S)
            assert fault == "SIGKILL" or (code == 0 and is_closed(bystander))
            poll(cluster, barrier, client)
            site.start()
        wait_enforced(cluster, barrier, client)
        if not fault.startswith("SIG"):
            eventually("the restart is complete", lambda: "kept_sessions=" in site.agent.log())
            assert_supervised(cluster, other, bystander)


@each_kind
def test_G5_a_lifted_lock_on_the_point_closes_only_its_sessions_from_before_the_lock(cluster, kind):
    with kind(cluster) as site, kind(cluster) as neighbor:
        grant, other = site.grant(), neighbor.grant()
        client, bystander = site.open(grant), neighbor.open(other)
        with site.restarting("between"), neighbor.restarting("between"):
            barrier = commit(cluster, "lock", "point", site.name, "--yes")
            wait_failed(cluster, barrier, client)
            cluster.lapse("operator", "unlock", f"point:{site.name}")
        wait_enforced(cluster, barrier, client)
        client = site.open(grant)
        site.install()
        site.restart("kept_sessions=1 ")
        assert_supervised(cluster, grant, client)
        neighbor.open(other)
        assert_supervised(cluster, other, bystander)


def test_G11_many_failed_terminations_fail_no_other_revocation_after_a_restart(cluster):
    with Program(cluster) as site:
        grant, other = site.grant(), site.grant(subject=principal("dev2"))
        *_, client = [site.open(grant) for _ in range(300)]
        site.obeys.clear()
        barrier = commit(cluster, "revoke", grant.id)
        wait_failed(cluster, barrier, client)
        before = {each.instance for each in cluster.exposures(site.name)}
        site.restart()
        eventually("the successor reports", lambda: before.isdisjoint(e.instance for e in cluster.exposures(site.name)))
        cluster.lapse("operator", "revoke", other.id, "--reason", "laptop lost")
        wait_failed(cluster, barrier, client)
        site.obeys.set()
        wait_enforced(cluster, barrier, client)


@pytest.mark.parametrize("waits_for", ["cluster", "successor"])
def test_G5_a_late_check_does_not_unbind_the_next_request_of_its_connection(cluster, waits_for):
    def send_check(grant, **fields):
        caller = site.enter_context(contextlib.closing(site.connect()))
        query = {"subject": principal("dev1"), "resource": grant.resource, "action": "read"}
        caller.request("POST", "/v1/check", json.dumps(query | site.register(server) | fields).encode(), JSON)
        return caller

    def assert_allowed(caller):
        assert json.load(caller.getresponse())["reason"] == "ALLOWS"

    with WebProxy(cluster) as site:
        earlier, grant = site.grant(), site.grant()
        site.open(grant)
        client, server = map(site.enter_context, site.try_open(earlier, site.connect())[1:])
        if waits_for == "cluster":
            site.link.forwards.clear()
            late = send_check(earlier, revision=site.grant().revision)
            assert fetch(site.agent.port, "/healthz")[0] == 200
            assert_allowed(send_check(grant))
            site.link.heal()
        else:
            with site.restarting("between"):  # The order of a proxy's connections is not that of its checks.
                *callers, late = map(send_check, (earlier, grant, earlier))
            for each in callers:
                assert_allowed(each)
        assert_allowed(late)
        assert_supervised(cluster, grant, client)


def test_a_revocation_waits_for_the_successor(cluster):
    with WebProxy(cluster) as site, concurrent.futures.ThreadPoolExecutor() as pool:
        grant = site.grant()
        client, began = site.open(grant), time.monotonic()
        with site.restarting("between"):
            command = pool.submit(cluster.lapse, "operator", "revoke", grant.id, "--reason", "laptop lost", code=None)
            wait_failed(cluster, grant.id, client)
            time.sleep(0.3)
        code = command.result().returncode
        assert is_closed(client) if code == 0 else time.monotonic() - began > 3, "it gave up within the default lease"


@pytest.mark.parametrize("n_sessions", [1, 200], ids=["listed", "truncated"])
def test_G5_a_lock_on_the_presenter_of_another_users_grant_waits_for_the_successor(cluster, n_sessions):
    with WebProxy(cluster) as site:
        grant, presenter = site.grant(), f"{spiffe_id('dev2')}-{site.name}"
        bystander = site.open(grant)
        for number in range(n_sessions - 1):
            site.open(grant, spiffe_id=f"{spiffe_id('oncall')}-{number}")
        client = site.open(grant, spiffe_id=presenter)
        with site.restarting("between"):
            barrier = commit(cluster, "lock", "subject", presenter, "--yes")
            # A slow cluster makes the predecessor close the session instead.
            eventually("the barrier is complete", lambda: poll(cluster, barrier, client) != 4)
        wait_enforced(cluster, barrier, client)
        eventually("all exposures are resolved", lambda: not cluster.exposures(site.name))
        assert not is_closed(bystander)


def test_G5_a_restarting_agent_reports_a_presenter_once_and_fails_no_unrelated_offboarding(cluster):
    with WebProxy(cluster) as site:
        grants, presenter = [site.grant() for _ in range(3)], f"{spiffe_id('oncall')}-{site.name}"
        bystander = site.open(grants[0])
        *_, client = [site.open(grant, spiffe_id=presenter) for grant in grants * 50]
        with site.restarting("between"):
            assert len(cluster.exposures(site.name)) == 2
            assert f"sessions of user:oncall-{site.name}" in cluster.output(
                "operator", "exposures", "--point", site.name
            )
            cluster.lapse("operator", "offboard", f"user:leaver-{site.name}", "--reason", "left", "--yes")
            barrier = commit(cluster, "lock", "subject", presenter, "--yes")
            wait_failed(cluster, barrier, client)
        wait_enforced(cluster, barrier, client)
        eventually("all exposures are resolved", lambda: not cluster.exposures(site.name))
        assert not is_closed(bystander)


def test_G5_only_the_lock_of_a_presenter_fails_at_a_killed_agent(cluster):
    def lock(name, code):
        cluster.lapse("operator", "lock", "subject", name, "--reason", "key stolen", "--yes", code=code)

    with Program(cluster, lease_ms=2000) as site:
        workload, user = f"spiffe://partner.example/{site.name}", f"{spiffe_id('oncall')}-{site.name}"
        grant = site.grant()
        site.open(grant)
        assert site.try_open(grant, site.connect(), spiffe_id=f"{workload}/denied", action="drop")[0] != "ALLOWS"
        clients = [site.open(grant, spiffe_id=name) for name in (user, workload)]
        site.agent.stop(signal.SIGKILL)
        lock(workload, 7)
        lock(user, 7)
        lock(f"{workload}/denied", 0)
        assert f"presenters: user:oncall-{site.name} {workload}" in cluster.output("operator", "exposures")
        assert not any(map(is_closed, clients))


def test_G5_the_first_check_of_a_presenter_waits_until_the_cluster_has_recorded_it(cluster):
    with WebProxy(cluster) as site, concurrent.futures.ThreadPoolExecutor() as pool:
        grant, known, new = site.grant(), "spiffe://partner.example/known", "spiffe://partner.example/new"
        site.open(grant, spiffe_id=known)
        site.link.forwards.clear()
        assert site.try_open(grant, site.connect(), spiffe_id=known)[0] == "ALLOWS"
        check = pool.submit(site.try_open, grant, site.connect(), spiffe_id=new)
        assert not concurrent.futures.wait([check], timeout=0.3).done
        site.link.heal()
        assert check.result()[0] == "ALLOWS"


def test_G5_the_session_of_another_presenter_is_closed_if_it_cannot_be_reported(cluster):
    with WebProxy(cluster) as site:
        grant = site.grant()
        bystander, client = site.open(grant, spiffe_id=spiffe_id("dev1")), site.open(grant, spiffe_id=spiffe_id("dev2"))
        site.link.forwards.clear()
        with site.restarting("between"):
            assert is_closed(client) and not is_closed(bystander)


def test_G6_a_successor_without_a_lease_admits_nothing_and_extends_no_session(cluster):
    with Program(cluster, lease_ms=4000) as site:
        grant = site.grant()
        client = site.open(grant)
        with site.restarting("taking_over"):
            assert site.try_open(grant, site.connect())[0] == "STARTING"
            eventually("the session ends with the predecessor's lease", lambda: is_closed(client))
            eventually("the agent logs the reason", lambda: "has not obtained a lease in time" in site.agent.log())


def test_G11_a_restart_keeps_the_sessions_if_the_scope_grows(cluster):
    with WebProxy(cluster) as site:
        grant, added = site.grant(), cluster.request_active(resource=f"{site.name}-new/x")
        client = site.open(grant)
        site.configure({f"{site.name}/*": f"{site.name}-new/*\nscope = {site.name}/*"})
        site.restart("kept_sessions=1 ")
        site.open(added)
        assert_supervised(cluster, grant, client)


def test_G5_a_session_outside_the_new_scope_keeps_its_exposure_if_it_is_not_closed(cluster):
    with Program(cluster) as site:
        grant = site.grant()
        client = site.open(grant)
        site.obeys.clear()
        with site.restarting("between"):  # The predecessor has already checked the configuration.
            site.configure({f"{site.name}/*": "elsewhere/*"})
        eventually("the successor refuses the table", lambda: "removed from point.scope" in site.agent.log())
        site.wait_ready()
        barrier = commit(cluster, "revoke", grant.id)
        wait_failed(cluster, barrier, client)
        site.configure({"elsewhere/*": f"elsewhere/*\nscope = {site.name}/*"})
        site.restart()
        # This barrier completes after the successor's first reports.
        cluster.lapse("operator", "revoke", site.grant().id, "--reason", "laptop lost", code=None)
        wait_failed(cluster, barrier, client)
        site.reconnect()
        wait_enforced(cluster, barrier, client)


def test_G5_an_unreported_abandoned_session_outside_the_new_scope_keeps_its_exposure(cluster):
    with WebProxy(cluster, 4000, "allow-untracked = yes\n[point]\nterminate-when-stale = yes") as site:
        grant = site.grant()
        client = site.open(grant, connection="192.0.2.1 4711 192.0.2.2 443 HTTP/3")
        site.link.forwards.clear()
        barrier = commit(cluster, "revoke", grant.id)
        wait_failed(cluster, barrier, client)  # The lease has expired, so the agent has abandoned the session.
        with site.restarting("between"):
            site.configure({f"{site.name}/*": f"{site.name}-new/*"})
        eventually("the successor refuses the table", lambda: "removed from point.scope" in site.agent.log())
        site.wait_ready()
        other = cluster.request_active(resource=f"{site.name}-new/x")
        # This barrier completes after the successor's first reports.
        cluster.lapse("operator", "revoke", other.id, "--reason", "laptop lost", code=None)
        wait_failed(cluster, barrier, client)


def test_G9_the_successor_sends_the_remaining_reports_and_exhausts_a_last_use(cluster):
    with Program(cluster, settings="[http]\nrecord-after-ms = 0") as site:
        grant, counted = site.grant(), site.grant(max_uses=1)
        client = site.open(counted)

        def close_newest():
            body = json.dumps({"program": site.run, "ended": site.servers.popitem()[0]})
            assert (
                fetch(site.agent.port, "/v1/connections", {"Content-Type": "application/json"}, "POST", body)[0] == 200
            )

        def wait_for_record(kind, grant):
            eventually(
                kind,
                lambda: kind in cluster.output("auditor", "audit", "query", "--grant", grant.id, "--output", "json"),
            )

        site.link.forwards.clear()
        site.open(grant)
        close_newest()
        with site.restarting("between"):
            pass
        wait_for_record("SESSION_ENDED", grant)
        assert not is_closed(client)
        close_newest()
        wait_for_record("EXHAUSTED", counted)


COPY = "copy = os.memfd_create('copy', os.MFD_ALLOW_SEALING); os.write(copy, os.pread(table, 2**20, 0))"
DAMAGES = {
    "truncated": "os.ftruncate(table, os.fstat(table).st_size - 1)",
    "copied": f"{COPY}; fcntl.fcntl(copy, fcntl.F_ADD_SEALS, fcntl.fcntl(table, fcntl.F_GET_SEALS)); "
    "os.dup2(copy, table)",
    "unlocked": "os.close(passed[0])",
    "renamed": "text = open(sys.argv[2]).read(); open(sys.argv[2], 'w').write(text.replace('id = ', 'id = other-'))",
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_G5_an_unusable_table_counts_as_none(cluster, damage):
    with WebProxy(cluster) as site:
        grant = site.grant()
        client = site.open(grant)
        site.install(start=DAMAGES[damage])
        site.restart("starts as after a crash")
        eventually("the successor resets the connection", lambda: is_closed(client))
        wait_enforced(cluster, commit(cluster, "revoke", grant.id), client)


def test_G5_a_table_is_empty_after_its_use(cluster):
    with WebProxy(cluster) as site:
        site.install(start="os.dup2(table, 500)")
        site.restart()
        with open(f"/proc/{site.agent.process.pid}/fd/500", "rb") as table:
            assert table.read() == b""


def test_G11_the_agent_keeps_running_if_its_successor_is_unusable(cluster):
    with WebProxy(cluster) as site:
        grant, original = site.grant(), site.config.read_text()
        client = site.open(grant)
        for old, new, reason in (
            ("lease-ms", "unknown", "the check of the configuration has failed"),
            ("id = ", "id = other-", "differ in point.id"),
            ("ports = ", "ports = 1, ", "differ in connections.ports"),
            (f"{site.name}/*", f"{site.name}/wiki/*", "point.scope does not cover"),
            ("-state", "-other", "differ in point.state-directory"),
            (f":{site.agent.port}", ":1", "differ in http.listen"),
        ):
            site.configure({old: new})
            site.restart(reason)
            site.config.write_text(original)
        site.install(check="del os.environ['LAPSE_HANDOVER_CHECK']")  # An older release ignores the variable.
        site.restart("differ in the format")
        site.program.chmod(0o644)
        site.restart("cannot run")
        site.install(check="os.remove(sys.argv[0])")  # The agent executes its running program instead.
        site.restart()
        assert_supervised(cluster, grant, client)


@pytest.mark.enumeration
def test_G11_the_agent_keeps_running_if_the_check_of_its_successor_hangs(cluster):
    with WebProxy(cluster) as site:
        grant = site.grant()
        client = site.open(grant)
        site.install(check="hold()")
        site.restart("has timed out")
        assert_supervised(cluster, grant, client)


def test_a_successor_that_cannot_start_resets_the_connections(cluster):
    with WebProxy(cluster) as site:
        client = site.open(site.grant())
        site.configure({"[http]": f"[metrics]\nlisten = {site.link.endpoint}\n[http]"})
        site.agent.send(signal.SIGUSR2)
        assert site.agent.process.wait(harness.WAIT_TIMEOUT_S) != 0 and is_closed(client)
