"""Tests that `lapse sessions` lists a reverse proxy's connections, terminates them, and names what it omits."""

import contextlib
import json
import signal
import socket

import pytest

from tests.e2e.agent.restarts import WebProxy, is_closed
from tests.support import harness
from tests.support.agent import Agent
from tests.support.harness import LAPSE, Cluster, eventually, principal

SOON = "[http]\nrecord-after-ms = 100"
SUBJECT_RECORDS = 1024  # LIMIT_GUARD_SUBJECT_RECORDS
REASON = "--reason", "a restart at noon"
INCOMPLETE = 9


@pytest.fixture(scope="module")
def cluster():
    if harness.run("capsh", "--has-p=cap_net_admin", check=False).returncode:
        pytest.skip("requires CAP_NET_ADMIN")
    with Cluster(settings=harness.LONG_LEASES) as started:
        yield started


def list_sessions(site):
    output = site.cluster.output("operator", "sessions", "--point", site.name, "--output", "json")
    return [json.loads(line) for line in output.splitlines()]


def wait_listed(site, n):
    eventually(f"{n} sessions are listed", lambda: len(list_sessions(site)) == n, 0.1)
    return list_sessions(site)


def list_ids(cluster, *flags, user="operator"):
    return cluster.lapse(user, "sessions", *flags, "--output", "id", code=None)


def wait_complete(site):
    """Returns the IDs of the site's sessions, once the list has no omission at any node. A node without a stream of a
    new agent learns of that agent later, from its peers."""
    for node in site.cluster.nodes:
        flags = "--point", site.name, "--endpoints", node.endpoint
        eventually("the list is complete", lambda flags=flags: list_ids(site.cluster, *flags).returncode == 0, 0.1)
    return list_ids(site.cluster, "--point", site.name).stdout.split()


def wait_omitted(cluster, point, cause, *flags, user="operator"):
    def is_named():
        done = list_ids(cluster, *flags, user=user)
        return done.returncode == INCOMPLETE and f"  {point} ({cause}): " in done.stderr

    eventually(f"{point} is omitted as {cause}", is_named, 0.1)


def run_pipeline(cluster, resource):
    """Runs the pipeline in the help of `lapse sessions terminate`, and returns its exit code."""
    lines = cluster.output("operator", "help", "--examples").splitlines()
    (example,) = (line.split("\t")[-1] for line in lines if "| xargs -r -n 1 lapse sessions terminate" in line)
    command = example.replace("db/prod/orders", f"'{resource}'").replace("lapse ", f"{LAPSE} ")
    return harness.run("bash", "-c", command, check=False, env=cluster.environment("operator")).returncode


def recheck(site, client, resource):
    """Returns the verdict for a further request on an admitted connection."""
    connection = "{} {} {} {} HTTP/1.1".format(*client.getsockname(), *client.getpeername())
    query = {"subject": principal("dev1"), "resource": resource, "action": "read", "connection": connection}
    with contextlib.closing(site.connect()) as caller:
        caller.request("POST", "/v1/check", json.dumps(query).encode(), {"Content-Type": "application/json"})
        return json.load(caller.getresponse())["reason"]


def test_G9_connections_share_one_session_for_each_grant_resource_and_address(cluster):
    with WebProxy(cluster, settings=SOON) as site:
        grant, wiki, reports = cluster.request_active(resource=f"{site.name}/*"), f"{site.name}/a", f"{site.name}/b"
        first = site.open(grant, resource=wiki)
        (session,) = wait_listed(site, 1)
        assert (session["resource"], session["description"]) == (wiki, f"connections from 127.0.0.1 to {wiki}")
        same = [site.open(grant, resource=wiki) for _ in range(3)]
        remote, bystander = site.open(grant, resource=wiki, address="192.0.2.7"), site.open(grant, resource=reports)
        wait_listed(site, 3)
        ids = wait_complete(site)

        first.shutdown(socket.SHUT_RDWR), first.close()
        site.restart()
        eventually("the sessions survive the restart", lambda: sorted(wait_complete(site)) == sorted(ids))

        assert run_pipeline(cluster, wiki) == 0
        assert all(map(is_closed, [*same, remote])) and not is_closed(bystander)
        assert [each["resource"] for each in list_sessions(site)] == [reports]

        cluster.lapse("operator", "revoke", grant.id, *REASON)
        keys = cluster.dir / "keys.json"
        keys.write_text(cluster.audit_keys())
        evidence = cluster.lapse("auditor", "evidence", grant.id, "--keys", keys, code=None).stdout
        assert "3 sessions, 0 without a recorded end, 0 outlived the grant" in evidence, evidence


def test_a_session_follows_an_extension_and_ends_with_its_last_connection(cluster):
    with WebProxy(cluster, settings=SOON) as site:
        grant = site.grant()
        clients = [site.open(grant) for _ in range(2)]
        (before,) = wait_listed(site, 1)
        successor = cluster.request_active(resource=grant.resource, duration_ms=1_200_000)
        cluster.grants("dev1", "Complete", grant_id=grant.id, reason="done")
        eventually("the session has moved", lambda: [x["grant_id"] for x in list_sessions(site)] == [successor.id])
        assert list_sessions(site)[0]["id"] == before["id"] and not any(map(is_closed, clients))
        for client in clients:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, bytes([1, 0, 0, 0, 0, 0, 0, 0]))
            client.close()
        wait_listed(site, 0)


def test_a_termination_closes_young_connections_and_those_of_several_sessions(cluster):
    with WebProxy(cluster, settings="[http]\nrecord-after-ms = 60000") as site:
        grant, other = cluster.request_active(resource=f"{site.name}/x/*"), site.grant()
        shared = site.open(grant, resource=f"{site.name}/x/a")
        assert recheck(site, shared, f"{site.name}/x/b") == "ALLOWS"
        assert wait_complete(site) == []
        site.restart()  # A restart lists all open connections.
        wait_listed(site, 2), wait_complete(site)
        young, bystander = site.open(grant, resource=f"{site.name}/x/a"), site.open(other)
        (session,) = list_ids(cluster, "--resource", f"{site.name}/x/a").stdout.split()
        cluster.lapse("dev2", "sessions", "terminate", session, code=2)
        cluster.lapse("dev1", "sessions", "terminate", session)
        assert is_closed(young) and is_closed(shared) and not is_closed(bystander)
        wait_listed(site, 0)

        shared = site.open(grant, resource=f"{site.name}/x/a")
        assert recheck(site, shared, f"{site.name}/x/b") == "ALLOWS"
        site.restart()
        wait_listed(site, 3), wait_complete(site)
        cluster.lapse("operator", "sessions", "terminate", "--resource", f"{site.name}/x/*", *REASON)
        assert is_closed(shared) and not is_closed(bystander)
        cluster.lapse("operator", "sessions", "terminate", "--resource", f"{site.name}/x/*", *REASON, code=6)


def test_G8_connections_beyond_a_share_are_counted_and_never_denied(cluster):
    with WebProxy(cluster, settings=SOON) as site:
        grant = cluster.request_active(resource=f"{site.name}/pages/*")
        crawler = site.open(grant, resource=f"{site.name}/pages/0")
        for page in range(1, SUBJECT_RECORDS):
            assert recheck(site, crawler, f"{site.name}/pages/{page}") == "ALLOWS"
        wait_listed(site, SUBJECT_RECORDS)
        excess = site.open(grant, resource=f"{site.name}/pages/excess")
        for node in cluster.nodes:
            wait_omitted(cluster, site.name, "counted", "--point", site.name, "--endpoints", node.endpoint)
        assert run_pipeline(cluster, f"{site.name}/pages/excess") != 0 and not is_closed(excess)
        other = site.grant(subject=principal("dev2"))
        site.open(other, subject=principal("dev2"))
        wait_listed(site, SUBJECT_RECORDS + 1)

        cluster.lapse("operator", "sessions", "terminate", "--resource", f"{site.name}/pages/0", code=INCOMPLETE)
        assert is_closed(crawler)
        wait_listed(site, 2), wait_complete(site)
        assert run_pipeline(cluster, f"{site.name}/pages/excess") == 0 and is_closed(excess)


def test_a_list_names_untracked_requests_and_silent_absent_and_check_only_points(cluster):
    with WebProxy(cluster, lease_ms=2000, settings=f"allow-untracked = yes\n{SOON}") as site:
        grant, untracked, scope = site.grant(), site.grant(), ("--resource", f"{site.name}/*")
        client = site.open(grant)
        wait_listed(site, 1), wait_complete(site)
        site.open(untracked, connection="192.0.2.1 4711 192.0.2.2 443 HTTP/3")
        wait_omitted(cluster, site.name, "counted", *scope)
        site.agent.stop(signal.SIGKILL)
        wait_omitted(cluster, site.name, "unreachable", *scope)
        cluster.lapse("operator", "revoke", untracked.id, *REASON, code=7)
        wait_omitted(cluster, site.name, "absent", *scope)
        wait_omitted(cluster, site.name, "absent", *scope, user="dev1")
        assert run_pipeline(cluster, grant.resource) != 0 and not is_closed(client)
        assert f"{site.name} (absent)" in cluster.lapse("operator", "sessions").stderr
        assert list_ids(cluster, *scope, user="outsider").stderr.count(site.name) == 0
        assert list_ids(cluster, "--resource", "elsewhere/*").returncode == 0

    checker = Agent(cluster, "checker", cluster.nodes, scope="checked/*").start()
    try:
        wait_omitted(cluster, "checker", "check-only", "--resource", "checked/a")
    finally:
        checker.stop()
