"""Tests that a node that cannot serve a call rejects it at once, and that clients fail over to another node."""

import concurrent.futures
import signal
import time
import unittest

import pytest

from tests.support.harness import DOMAIN, Cluster, eventually, grpc, message, messages, principal, refused

pytestmark = pytest.mark.usefixtures("default_timing")


# A call that hangs uses this whole timeout. A call that is rejected at once uses far less than half, even on a busy
# machine.
CALL_TIMEOUT_S = 120


def cluster_with_deny_list():
    cluster = Cluster()
    cluster.settings = {"tls-deny-list": cluster.dir / "denied"}
    (cluster.dir / "denied").touch()
    return cluster


def deny(cluster, identity, nodes):
    """Makes `nodes` reject connections with `identity`. An empty identity reverts that."""
    (cluster.dir / "denied").write_text(identity)
    for node in nodes:
        node.process.send_signal(signal.SIGHUP)


def endpoints(bad, good):
    """Returns endpoints that mostly name the bad node, because the client starts at a random entry."""
    return ["--endpoints", ",".join([bad.endpoint] * 3 + [good.endpoint])]


class UnavailableNode(unittest.TestCase):
    def answer(self, cluster, node, method, **fields):
        """Returns the status code of a call, and asserts that the call did not hang."""
        began = time.monotonic()
        try:
            getattr(cluster.stub("dev1", "Grants", node), method)(
                message("Grants", method)(**fields), timeout=CALL_TIMEOUT_S
            )
            return grpc.StatusCode.OK
        except grpc.RpcError as error:
            return error.code()
        finally:
            self.assertLess(time.monotonic() - began, CALL_TIMEOUT_S / 2)

    def test_a_partitioned_node_rejects_calls_and_clients_fail_over(self):
        with cluster_with_deny_list() as cluster:
            lost = cluster.followers()[0]
            others = [node for node in cluster.nodes if node is not lost]
            grants = [cluster.request_active(resource=f"c/r{i}").id for i in range(5)]
            deny(cluster, f"spiffe://{DOMAIN}/lapse/node/{lost.id}", others)
            # The first call is still waiting when the node detects the partition.
            eventually("reads are refused", lambda: self.answer(cluster, lost, "List") == grpc.StatusCode.UNAVAILABLE)
            written = self.answer(
                cluster,
                lost,
                "Request",
                subject=principal("dev1"),
                resource="c/new",
                actions=["read"],
                justification="look",
                duration_ms=60000,
            )
            self.assertEqual(written, grpc.StatusCode.UNAVAILABLE)
            for grant in grants:
                cluster.lapse("operator", "revoke", grant, *endpoints(lost, others[0]))
                state = cluster.grants("auditor", "Get", others[0], grant_id=grant).grant.state
                self.assertEqual(state, messages("grant").REVOKED)
            deny(cluster, "", others)
            eventually("the node is ready again", lost.is_ready)
            self.assertTrue(cluster.request_active(node=lost).id)
            cluster.assert_one_history()

    def test_a_frozen_node_consumes_only_part_of_a_calls_timeout(self):
        with Cluster() as cluster:
            frozen = cluster.followers()[0]
            other = next(node for node in cluster.nodes if node is not frozen)
            frozen.pause()
            with concurrent.futures.ThreadPoolExecutor(4) as pool:
                asked = [
                    pool.submit(
                        cluster.lapse,
                        "operator",
                        "list",
                        "--timeout",
                        "40s",
                        "--endpoints",
                        f"{frozen.endpoint},{other.endpoint}",
                    )
                    for _ in range(4)
                ]
                for one in asked:
                    one.result()
            frozen.resume()

    def test_the_last_surviving_node_serves_stale_reads(self):
        with Cluster() as cluster:
            grant = cluster.request_active(resource="c/kept").id
            cluster.lapse("operator", "lock", "subject", "user:dev2", "--reason", "left")
            revision = cluster.assert_one_history().revision
            gone, last, also_gone = cluster.nodes
            gone.kill()
            also_gone.kill()
            read = lambda *command: cluster.lapse("operator", *command, "--stale")
            for command, word in (
                (["list"], grant),
                (["get", grant], "c/kept"),
                (["locks"], "subject:user:dev2"),
                (["cluster", "roles", "list"], "approver"),
                (["cluster", "status"], "responder  node 2"),
                (["audit", "query", "--grant", grant], "APPROVED"),
                (["audit", "export"], grant),
            ):
                done = read(*command)
                self.assertIn(word, done.stdout)
                self.assertRegex(
                    done.stderr, rf"^STALE: the local state of node 2, as of revision {revision} and 20\d\d-"
                )
            self.assertIn("--stale", cluster.output("operator", "revoke", grant, "--stale", code=64))
            self.assertIn("ACTIVE", read("get", grant).stdout)
            # A stale read never allows access. A check requires a quorum, even if the caller accepts stale data.
            with refused(self, grpc.StatusCode.UNAVAILABLE):
                check = message("Grants", "Check")(subject=principal("dev1"), resource="c/kept", action="read")
                cluster.stub("proxy1", "Grants", last).Check(
                    check, timeout=CALL_TIMEOUT_S, metadata=[("lapse-stale", "1")]
                )
