"""Tests `lapse denials` with real agents: the counts of denials and terminations in both modes, and every cause of
incomplete counts. Without CAP_NET_ADMIN, the tests are skipped."""

import datetime
import json
import shlex
import signal
import socket
import struct
import subprocess
import threading
import time

import grpc
import pytest

from tests.support.harness import Cluster, eventually, free_ports
from tests.support.observed_site import Site
from tests.support.point import Point

MODES = "enforce", "observe"
PIPELINED = 100
NOT_ENDED = 7


@pytest.fixture(scope="module")
def cluster():
    if subprocess.run(["capsh", "--has-p=cap_net_admin"], stderr=subprocess.DEVNULL, check=False).returncode:
        pytest.skip("requires CAP_NET_ADMIN")
    with Cluster(nodes=1) as cluster:
        yield cluster


def list_denials(cluster, name, *flags):
    return json.loads(cluster.output("auditor", "denials", "--resource", f"web/{name}/*", "--output", "json", *flags))


def count_rows(document):
    return {
        (row["subject"], row["resource"].split("/", 2)[-1], row["reason"]): (row["denied"], row["terminated"])
        for row in document["denials"]
    }


def list_gaps(document):
    assert document["complete"] == (not document["gaps"])
    return {(gap["point"], gap["cause"]) for gap in document["gaps"]}


def list_causes(cluster, name, *flags):
    """Returns the causes of all gaps but POINT_NOT_STARTED, which the default period always has."""
    gaps = list_gaps(list_denials(cluster, name, *flags))
    assert (name, "POINT_NOT_STARTED") in gaps
    return {cause for _, cause in gaps} - {"POINT_NOT_STARTED"}


def wait_for_next_second():
    """Returns the start of the next second as a flag's value, once it has passed by more than the clocks differ."""
    second = int(time.time() + 0.2) + 1
    time.sleep(second + 0.2 - time.time())
    return datetime.datetime.fromtimestamp(second, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def encode_check(user, path, endpoint="/auth"):
    return (
        f"GET {endpoint} HTTP/1.1\r\nHost: 127.0.0.1\r\nX-Original-URI: {path}\r\n"
        + "X-Original-Method: GET\r\nX-Original-Host: wiki.example\r\n"
        + (f"X-Forwarded-User: {user}\r\n\r\n" if user else "\r\n")
    ).encode()


def send_checks(site, visits):
    """Sends a check for each pair of a user and a path. Pipelining makes a flood faster than the agent's reports."""
    with socket.create_connection(("127.0.0.1", site.agent_port)) as connection, connection.makefile("rb") as responses:
        for first in range(0, len(visits), PIPELINED):
            batch = [encode_check(*visit) for visit in visits[first : first + PIPELINED]]
            connection.sendall(b"".join(batch))
            for _ in batch:
                while not (line := responses.readline()).startswith(b"HTTP/1.1 "):
                    assert line, "the agent has closed the connection"


@pytest.mark.parametrize("mode", MODES)
def test_both_modes_list_the_same_denials_and_terminations(cluster, mode):
    with Site(cluster, mode, mode) as site:
        site.start()
        grant = cluster.request_active(subject="user:dev2", resource=f"web/{mode}/wiki/*", actions=["read"])
        eventually("the agent has the grant", lambda: site.visit("dev2").headers["X-Lapse-Reason"] == "ALLOWS")
        cluster.request_active(subject="user:bystander", resource=f"web/{mode}/admin", actions=["read"], max_uses=5)
        eventually("a use", lambda: site.visit("bystander", "/admin/a").headers["X-Lapse-Reason"] == "ALLOWS")
        since = wait_for_next_second()
        stream, closed = site.visit("dev2", "/wiki/stream"), site.visit("dev2", "/wiki/closed")
        closed.close()
        site.visit("bystander", "/admin/a")
        send_checks(site, [("DEV1", "/admin/a")] * 3 + [("dev1", "/other"), (None, "/wiki/a"), (None, "/wiki/b")])
        site.run("revoke", grant.id)
        assert stream.is_open() == (mode == "observe")

        expected = {
            ("user:dev1", "admin", "NO_GRANT"): (3, 0),
            ("", "", "NO_MAP"): (1, 0),
            ("", "wiki/*", "NO_SUBJECT"): (2, 0),
            ("user:dev2", "wiki/stream", "REVOKED"): (0, 1),
            ("user:dev2", "wiki/home", "REVOKED"): (0, 1),
        }
        document = list_denials(cluster, mode, "--since", since)
        assert (count_rows(document), list_gaps(document)) == (expected, set())
        assert {row["observed"] for row in document["denials"]} == {mode == "observe"}
        assert [bool(row["remedy"]) for row in document["denials"]] == [True, False, False, True, True]
        elsewhere = list_denials(cluster, "elsewhere")
        assert (elsewhere["denials"], list_gaps(elsewhere)) == ([], {("", "NO_POINT")})
        assert ("user:dev1", "admin", "NO_GRANT") not in count_rows(list_denials(cluster, mode, "--until", since))
        table = cluster.output("operator", "denials", "--resource", f"web/{mode}/admin", "--since", since)
        assert f"user:dev1 web/{mode}/admin read NO_GRANT {mode}d 3 0 lapse request" in " ".join(table.split())
        assert table.endswith("are complete.\n")
        why = cluster.lapse("dev1", "why", f"web/{mode}/admin", "read", code=None).stdout
        assert ("refused" in why) == (mode == "enforce")

        remedy = shlex.split(document["denials"][0]["remedy"])[1:]
        cluster.lapse("oncall", "approve", cluster.lapse("dev1", *remedy, "--output", "id", code=None).stdout.strip())
        eventually("the remedy helps", lambda: site.visit("dev1", "/admin/a").headers["X-Lapse-Reason"] == "ALLOWS")


def test_only_operators_and_auditors_list_denials(cluster):
    assert "only operators and auditors" in cluster.output("dev1", "denials", code=2)
    assert "the period is empty" in cluster.output("operator", "denials", "--since", "1h", "--until", "2h", code=1)


def test_G8_a_flood_of_paths_and_names_writes_no_record_and_is_never_unnoticed(cluster):
    with Site(cluster, "flood", "enforce") as site:
        site.start()
        send_checks(site, [("dev1", "/admin/a")] * 2 + [(None, f"/wiki/{i}") for i in range(1000)])
        document = list_denials(cluster, "flood")
        assert count_rows(document) == {
            ("user:dev1", "admin", "NO_GRANT"): (2, 0),
            ("", "wiki/*", "NO_SUBJECT"): (1000, 0),
        }
        assert list_gaps(document) == {("flood", "POINT_NOT_STARTED")}

        revision = cluster.call("operator", "Enforcement", "ListPoints").revision
        send_checks(site, [("dev2", "/admin/a")] * 2 + [("crawler", f"/wiki/{i}") for i in range(3000)])
        document = list_denials(cluster, "flood")
        assert ("flood", "OVERFLOW") in list_gaps(document)
        assert count_rows(document)["user:dev2", "admin", "NO_GRANT"] == (2, 0)
        assert cluster.call("operator", "Enforcement", "ListPoints").revision - revision < 20


def test_a_stopped_killed_or_silent_point_is_a_gap(cluster):
    with Site(cluster, "gaps", "enforce") as site:
        site.start()
        send_checks(site, [("dev1", "/admin/a")])
        site.agent.send(signal.SIGUSR2)
        eventually("the agent has restarted", lambda: "pause_ms=" in site.agent.log())
        eventually("a handover leaves no gap", lambda: not list_causes(cluster, "gaps"))
        send_checks(site, [("dev1", "/admin/a")])
        site.restart("enforce")
        document = list_denials(cluster, "gaps")
        assert count_rows(document) == {("user:dev1", "admin", "NO_GRANT"): (2, 0)}
        assert list_gaps(document) == {("gaps", "POINT_NOT_STARTED"), ("gaps", "POINT_ABSENT")}
        site.restart("enforce", signal.SIGKILL)
        since = wait_for_next_second()
        assert list_causes(cluster, "gaps") == {"POINT_ABSENT", "POINT_LOST"}
        assert list_denials(cluster, "gaps", "--since", since)["complete"]
        table = cluster.output("operator", "denials", "--resource", "web/gaps/*")
        assert "INCOMPLETE:\n  POINT_NOT_STARTED: gaps" in table and "\n  POINT_ABSENT: gaps was not running" in table
    with Point(cluster, "silent", scope=["web/silent/*"]):
        assert list_causes(cluster, "silent", "--timeout", "2s") == {"POINT_SILENT"}


def lock(site, user, code):
    site.run("lock", "subject", f"user:{user}", "--yes", code=code)


def reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


@pytest.mark.parametrize(("transport", "close"), [("tcp", reset), ("tcp", socket.socket.close), ("unix", reset)])
def test_G5_an_abandoned_check_is_a_gap_and_fails_a_lock_but_a_late_one_is_counted(transport, close):
    with Cluster(nodes=1) as cluster, Site(cluster, "lost", "observe") as site:
        family, address = socket.AF_INET, ("127.0.0.1", site.agent_port)
        if transport == "unix":
            family, address = socket.AF_UNIX, str(cluster.dir / "http.sock")
            config = site.config.read_text().replace("[http]", "[metrics]")
            site.config.write_text(config.replace("proxy = nginx", f"[http]\nproxy = nginx\nlisten = unix:{address}"))
        site.start()

        def connect():
            connection = site.enter_context(socket.socket(family))
            connection.connect(address)
            return connection

        kept, used, unused = connect(), connect(), connect()
        for connection in kept, used:
            connection.sendall(encode_check("dev1", "/admin/a", "/observe"))
            assert connection.recv(4096).startswith(b"HTTP/1.1 200")
        site.agent.send(signal.SIGSTOP)
        kept.sendall(encode_check("late", "/admin/a", "/observe"))
        for connection in used, unused, connect():
            close(connection)
        site.agent.send(signal.SIGCONT)
        assert kept.recv(4096).startswith(b"HTTP/1.1 200")
        lock(site, "late", NOT_ENDED)
        lock(site, "unseen", 0)

        site.agent.send(signal.SIGSTOP)
        connection = kept if transport == "unix" else connect()
        connection.sendall(encode_check("missed", "/admin/a", "/observe"))
        close(connection)
        # With the delay, the lock arrives during the pause.
        resumption = threading.Timer(1 if transport == "unix" else 0, site.agent.send, [signal.SIGCONT])
        resumption.start()
        site.callback(resumption.join)
        if transport == "tcp":
            eventually("the agent notices the loss", lambda: "observed checks were lost" in site.agent.log())
        lock(site, "missed", NOT_ENDED)

        def find_loss():
            document = list_denials(cluster, "lost")
            return ("lost", "CHECKS_LOST") in list_gaps(document) and document

        rows = [row for row in eventually("the loss is a gap", find_loss)["denials"] if row["subject"]]
        assert [(row["subject"], row["denied"]) for row in rows] == [("user:dev1", 2), ("user:late", 1)]


def test_G5_a_grpc_call_without_its_message_is_a_lost_check():
    """Envoy sends no message while the flow control window is exhausted."""
    address, is_over = f"127.0.0.1:{free_ports(1)[0]}", threading.Event()
    settings = f"[ext_authz]\nlisten = {address}"
    with Cluster(nodes=1) as cluster, Site(cluster, "lost", "observe", settings=settings) as site:
        envoy = "proxy = envoy\ntrusted-headers = X-Forwarded-User"
        site.config.write_text(site.config.read_text().replace("proxy = nginx", envoy))
        site.callback(is_over.set)
        site.start()
        channel = site.enter_context(grpc.insecure_channel(address))
        check = channel.stream_unary("/envoy.service.auth.v3.Authorization/Check")
        check(iter([b""]))
        lock(site, "unseen", 0)
        with pytest.raises(grpc.RpcError):
            check(iter(is_over.wait, True), timeout=0.5)
        eventually("the loss is a gap", lambda: "CHECKS_LOST" in list_causes(cluster, "lost"))
        lock(site, "missed", NOT_ENDED)


def test_the_denials_of_a_lost_quorum_arrive_afterwards_and_a_missing_node_is_a_gap():
    with Cluster() as cluster, Site(cluster, "outage", "observe") as site:
        site.start()
        eventually("no proxy is a gap", lambda: list_causes(cluster, "outage") == {"NO_CHECKS"})
        for node in cluster.nodes[:2]:
            node.kill()
        eventually("the lease has expired", lambda: site.visit("probe").headers["X-Lapse-Reason"] == "STALE")
        send_checks(site, [(f"user{i}", "/admin/a") for i in range(300)])
        for node in cluster.nodes[:2]:
            node.start()
        cluster.wait_ready()
        expected = {(f"user:user{i}", "admin", "STALE"): (1, 0) for i in range(300)}.items()
        eventually("all counts arrive", lambda: expected <= count_rows(list_denials(cluster, "outage")).items())

        since = wait_for_next_second()
        send_checks(site, [("dev1", "/admin/a")])
        assert list_denials(cluster, "outage", "--since", since)["complete"]
        node = cluster.nodes[site.list_instances()[-1].node_id - 1]
        node.kill(signal.SIGTERM)
        gaps = {("", "NODE_UNAVAILABLE"), ("outage", "RECORDS_DROPPED")}
        eventually("the node is a gap", lambda: list_gaps(list_denials(cluster, "outage", "--since", since)) == gaps)
        node.start()
        cluster.wait_ready()
        eventually("its counts are back", lambda: list_denials(cluster, "outage", "--since", since)["complete"])
        assert expected <= count_rows(list_denials(cluster, "outage")).items()
