"""Fills a cluster with offboardings, for a test and a benchmark."""

import collections

from tests.support.harness import WAIT_TIMEOUT_S, grpc, message

IN_FLIGHT = 32
# The settings of a cluster that does not throttle the operator.
UNTHROTTLED = {"limits-writes-per-second": 1_000_000, "limits-requests-per-second": 1_000_000}


def former_user(number):
    return f"user:contractor{number}"


def offboard_many(cluster, numbers):
    """Offboards the former users with these numbers, without waiting for the enforcement points."""
    stub, calls = cluster.stub("operator", "Locks"), collections.deque()

    def finish():
        fields, future = calls.popleft()
        try:
            future.result()
        except grpc.RpcError:
            cluster.call("operator", "Locks", "Offboard", **fields)  # Raises a permanent error again.

    for number in numbers:
        fields = dict(request_id=f"offboard-{number}", subject=former_user(number), reason="the contract has ended")
        fields["wait"] = "COMMITTED"
        calls.append((fields, stub.Offboard.future(message("Locks", "Offboard")(**fields), timeout=WAIT_TIMEOUT_S)))
        if len(calls) == IN_FLIGHT:
            finish()
    while calls:
        finish()
