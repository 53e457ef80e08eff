"""One check of a subscriber's roles covers a burst of locks, but never a later lock on the subscriber itself."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import Cluster, grpc, principal
from tests.support.subscriber import open_watch

BURST = 60


def offboard(cluster, subject):
    return cluster.call("operator", "Locks", "Offboard", subject=subject, reason="contract ended").revision


def read_locks(stream, until_revision, revisions):
    """Reads a watch up to a revision, and records the revision of each locked target."""
    for item in stream:
        revisions.setdefault(item.event.lock.target, item.event.revision)
        if item.event.revision >= until_revision:
            return


def test_a_subscriber_receives_nothing_after_its_lock():
    with Cluster() as cluster, ThreadPoolExecutor(8) as pool:
        watches = {user: open_watch(cluster, user) for user in ("oncall", "proxy1", "operator")}
        for stream in watches.values():
            next(stream)
        # The first lock directly follows the opening check, and the second is in the middle of a burst.
        offboard(cluster, principal("oncall"))
        subjects = [f"user:contractor{i}" for i in range(BURST)]
        subjects[BURST // 2] = principal("proxy1")
        last = max(pool.map(lambda subject: offboard(cluster, subject), subjects))

        locked_at = {}
        read_locks(watches.pop("operator"), last, locked_at)
        assert set(subjects) <= set(locked_at), "the bystander receives every lock"
        for user, stream in watches.items():
            with pytest.raises(grpc.RpcError) as refusal:
                for item in stream:
                    assert item.event.revision <= locked_at[principal(user)], user
            assert refusal.value.code() == grpc.StatusCode.PERMISSION_DENIED
