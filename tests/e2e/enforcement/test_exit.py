"""A program that calls exit() with an open guard exits with its own code, and its use of OpenSSL is unaffected."""

import pytest

from tests.support.harness import BUILD, WAIT_TIMEOUT_S, Cluster, run

pytestmark = pytest.mark.no_sanitizer  # The program frees nothing.

PROBE = BUILD / "tests/e2e/exit-probe"
EXIT_CODE = 3


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as cluster:
        yield cluster


def assert_exits(cluster, *arguments):
    done = run(PROBE, *arguments, check=False, env=cluster.environment("proxy1"), timeout=WAIT_TIMEOUT_S)
    cancelled = ["the call is cancelled"] if "openssl-first" in arguments else []
    assert done.returncode == EXIT_CODE, (arguments, done.stderr)
    assert done.stdout.splitlines() == ["OpenSSL works", *cancelled, "OpenSSL is cleaned up", "the guard is closed"]


@pytest.mark.parametrize("origin", ["main", "signal"])
def test_a_program_exits_while_its_guard_connects(cluster, origin):
    for delay_us in range(0, 10_000, 500):
        assert_exits(cluster, origin, str(delay_us))


def test_a_callback_exits(cluster):
    assert_exits(cluster, "callback", "0")


@pytest.mark.parametrize("origin, delay_us", [("main", "0"), ("main", "50000"), ("callback", "0")])
def test_a_later_exit_handler_joins_a_thread_that_waits_for_a_call(cluster, origin, delay_us):
    assert_exits(cluster, origin, delay_us, "openssl-first")
