"""The arm64 programs pass their tests and compute the same results as the x86-64 programs. run.sh runs this file."""

import itertools
import os
import re
import shutil
import sys

import pytest

from tests.support.harness import BUILD, BULK_REQUESTERS, ROOT, Cluster, eventually, principal, run

pytestmark = [pytest.mark.external]

ARM64 = ROOT / "build-arm64"
TIMEOUT_S = 3600
UNIT_PROGRAMS = sorted(path.name for path in ARM64.glob("tests/unit/test-*") if path.is_file())
UNIT_PROGRAMS.remove("test-store-growth")  # It builds large stores to compare costs, which is too slow in the emulator.
# The unit tests that cannot run in the emulator.
OMITTED = (
    # The emulator lacks the kernel's socket diagnostics (NETLINK_SOCK_DIAG) and seccomp.
    "agent_connections/*",
    "agent_http/*",
    "agent_programs/*",
    "ext_authz_call/*",
    "peer_user/returns_the_user_who_connected",
    # The emulator returns only the first four bytes of TCP_INFO.
    "tls/a_new_handshake_precedes_those_that_will_soon_time_out",
    "tls/the_time_in_the_listen_backlog_counts_against_the_handshake_timeout",
    # The emulator reports no resident memory in /proc/self/stat, and /proc/PID/exe is the emulator itself.
    "exposition/process_metrics_are_exported",
    "hash_table/the_hash_differs_between_executions",
)


def run_until_done(*command, **variables):
    """Runs a command with additional environment variables, and returns the completed process."""
    return run(*command, check=False, timeout=TIMEOUT_S, env={**os.environ, **variables})


def assert_success(done):
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("name", UNIT_PROGRAMS)
def test_unit_tests_pass(name):
    program = ARM64 / "tests/unit" / name
    done = run_until_done(program, "--filter", f"!({'|'.join(OMITTED)})", SOURCE_ROOT=str(ROOT), LAPSE_FEW="1")
    print(done.stderr)
    assert_success(done)


@pytest.mark.parametrize(
    "simulator, n_seeds",
    [("tests/sim/lapse-sim", 24), ("tests/sim/system/lapse-system-sim", 10)],
    ids=["replicas", "system"],
)
def test_a_seed_has_the_same_hash_on_both_architectures(simulator, n_seeds):
    hashes = []
    for build in BUILD, ARM64:
        done = run_until_done(build / simulator, "--verbose", "--seeds", n_seeds)
        assert_success(done)
        hashes.append(re.findall(r"^seed .* hash \w+$", done.stdout, re.M))
    assert len(hashes[0]) == n_seeds
    assert hashes[0] == hashes[1]


def test_the_quickstart_succeeds(tmp_path):
    for program in "node/lapsed", "client/lapse", "client/lapse-proxy", "client/lapse-agent":
        # The agent identifies its callers with NETLINK_SOCK_DIAG, which the emulator lacks.
        build = BUILD if program == "client/lapse-agent" else ARM64
        (tmp_path / program).parent.mkdir(exist_ok=True)
        shutil.copy(build / program, tmp_path / program)
    done = run_until_done(ROOT / "scripts/quickstart", "--dir", tmp_path / "cluster", LAPSE_BUILD=str(tmp_path))
    run(ROOT / "scripts/dev-cluster", "stop", tmp_path / "cluster", check=False)
    print(done.stdout)
    assert_success(done)
    assert "psql" in done.stdout, "the quickstart has omitted the PostgreSQL proxy"


def lead_and_write(cluster, node):
    """Makes the node the leader, and sends it commands that activate, revoke and expire grants."""
    if cluster.leader() is not node:
        cluster.call("operator", "Cluster", "TransferLeadership", cluster.leader(), node_id=node.id)
        eventually("the node is the leader", lambda: cluster.leader() is node)
    revoked, expired = cluster.request_active(node), cluster.request_active(node, duration_ms=1000)
    cluster.grants("oncall", "Revoke", node, grant_id=revoked.id, reason="Störung behoben ✓")
    eventually("the grant expires", lambda: "EXPIRED" in cluster.output("operator", "get", expired.id, "--output=json"))


def write_until_snapshot(cluster):
    """Requests grants until every node has written a snapshot."""
    fields = {"subject": principal("dev1"), "actions": ["read"], "justification": "ä" * 450, "duration_ms": 60_000}
    for batch in itertools.count():
        if all(cluster.status(node).snapshot_index > 1000 for node in cluster.nodes):
            return
        for i in range(200):
            cluster.grants("dev1", "Request", resource=f"fill/{batch}/{i}", **fields)


def test_a_cluster_with_one_arm64_node_has_one_history():
    cluster = Cluster(settings=BULK_REQUESTERS | {"raft-snapshot-bytes": "1MiB"})
    first, second, _ = cluster.nodes
    first.program = ARM64 / "node/lapsed"
    with cluster:
        for node in cluster.nodes:
            lead_and_write(cluster, node)
            cluster.assert_one_history()
        write_until_snapshot(cluster)
        # Each architecture now loads a snapshot, a log and an audit database that the other one has written.
        first.program, second.program = second.program, first.program
        for node in first, second:
            node.kill()
            node.start()
            lead_and_write(cluster, node)
            cluster.assert_one_history()
            assert node.metric("lapse_snapshots_installed_total") == node.metric("lapse_audit_corrupt_total") == 0


def test_a_crash_report_names_the_function():
    test = "tests/e2e/operations/test_crash.py::Reports::test_the_stack_names_the_function_in_any_thread_or_child"
    assert_success(run_until_done(sys.executable, "-m", "pytest", ROOT / test, LAPSE_BUILD=str(ARM64)))


def test_a_wake_up_does_not_rely_on_the_memory_ordering_of_x86_64(tmp_path):
    sources = [ROOT / "tests/arm64/notify_probe.c", ROOT / "base/async_notify.c", BUILD / "base/liblapse-base.a"]
    run("gcc", "-fsanitize=thread", "-D_GNU_SOURCE", "-iquote", ROOT, *sources, "-luv", "-o", tmp_path / "probe")
    run("setarch", "-R", tmp_path / "probe")  # ThreadSanitizer needs fixed address ranges.
