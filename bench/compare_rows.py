"""Defines the rows of the comparison: the location of each figure in lapse-bench's JSON, and its performance
targets."""

import dataclasses

# These columns are shown but not compared, because they acknowledge a write before it is replicated.
NOT_COMPARED = {("redis", "nowait")}


@dataclasses.dataclass(frozen=True)
class Aim:
    """A performance target. `against` is a system's name, "best" (the best peer), "floor", or None for an absolute
    limit in the row's unit."""

    factor: float
    against: str | None = None

    def text(self, row):
        sign = "≥" if row.more_is_better else "≤"
        return f"{sign} {self.factor:g}" + (f" × {self.against}" if self.against else "")

    def is_met(self, found, row):
        return found >= self.factor if row.more_is_better else found <= self.factor


@dataclasses.dataclass(frozen=True)
class Row:
    title: str
    run: str  # The ID of the run in scripts/bench-peers.
    name: str  # The key of the sample set or the value.
    stat: str | None = None  # A statistic such as "p50", or None for a single value.
    unit: str = "ms"
    more_is_better: bool = False
    floor: object = None  # A function that takes the report of `floor` and returns a number or None.
    aims: tuple = ()

    def read(self, report):
        if self.stat is None:
            return report.get("values", {}).get(self.name, {}).get("value")
        samples = report.get("samples", {}).get(self.name)
        return samples.get(self.stat) if samples and samples.get("n") else None


def floor_of(*names, stat="p50"):
    """Returns a function that sums a statistic over the named sample sets of the report of the scenario `floor`."""

    def read(report):
        sets = [report.get("samples", {}).get(name) for name in names]
        return sum(s[stat] for s in sets) if all(s and s.get("n") for s in sets) else None

    return read


def fan_out(n, stat="p50"):
    return floor_of(f"fanout_tls_{n}", stat=stat)


REVOCATION = (
    Row(
        "revoked → last of 3 watchers, p50",
        "revocation-3",
        "last",
        "p50",
        floor=floor_of("quorum_sync", "round_trip"),
        aims=(Aim(1, "best"), Aim(3, "floor")),
    ),
    Row("… p99", "revocation-3", "last", "p99", aims=(Aim(0.5, "etcd"),)),
    Row("… acknowledged, p50", "revocation-3", "ack", "p50", floor=floor_of("quorum_sync", "round_trip")),
    Row(
        "revoked → last of 300 watchers, one connection each, p50",
        "revocation-300",
        "last",
        "p50",
        floor=fan_out(300),
        aims=(Aim(1.2, "floor"),),
    ),
    Row("… p99", "revocation-300", "last", "p99"),
    Row(
        "revoked → last of 3,000 watchers, one connection each, p50",
        "revocation-3000",
        "last",
        "p50",
        floor=fan_out(3000),
        aims=(Aim(1.2, "floor"),),
    ),
    Row("… p99", "revocation-3000", "last", "p99"),
    Row("latency of other writes during delivery to 3,000 watchers, p50", "fanout", "other_ack", "p50", aims=(Aim(3),)),
    Row("… p99", "fanout", "other_ack", "p99"),
    Row(
        "10,000 watchers: node memory per watcher",
        "fanout-10000",
        "connection_bytes",
        unit="bytes",
        aims=(Aim(40 * 1024),),
    ),
)

DEADLINES = (
    Row("one deadline at a time → expiry event, p50", "expiry", "single_lateness", "p50"),
    Row("… p99", "expiry", "single_lateness", "p99", aims=(Aim(10),)),
    Row("10,000 deadlines in one second → expiry event, p50", "expiry", "burst_lateness", "p50"),
    Row("… p99", "expiry", "burst_lateness", "p99", aims=(Aim(50),)),
    Row("one deadline with 100,000 others pending → expiry event, p50", "expiry-beside", "single_lateness", "p50"),
    Row("… p99", "expiry-beside", "single_lateness", "p99", aims=(Aim(10),)),
    Row(
        "1,000,000 deadlines in one second: latency of other writes, p99",
        "expiry-cliff",
        "writes_during",
        "p99",
        aims=(Aim(50),),
    ),
    Row("… elections", "expiry-cliff", "elections", unit="", aims=(Aim(0),)),
)

FAILURE = (
    Row("kill -9 of the leader → next commit, median", "failover-kill", "gap", "p50", aims=(Aim(200),)),
    Row("… maximum", "failover-kill", "gap", "max", aims=(Aim(400),)),
    Row("… a revocation at that moment → last subscriber, median", "failover-kill", "subscriber", "p50"),
    Row("… → enforced, median", "failover-kill", "enforced", "p50"),
    Row("SIGSTOP of the leader → next commit, median", "failover-freeze", "gap", "p50", aims=(Aim(100),)),
    Row("… maximum", "failover-freeze", "gap", "max"),
    Row("… a revocation at that moment → last subscriber, median", "failover-freeze", "subscriber", "p50"),
    Row("… → enforced, median", "failover-freeze", "enforced", "p50"),
    Row("partition of the leader → next commit, median", "failover-partition", "gap", "p50", aims=(Aim(100),)),
    Row("kill -9 of a follower → next commit, median", "failover-follower", "gap", "p50"),
    Row("leader killed before a deadline: maximum delay of the expiry event", "overrun", "outlived", "max"),
    Row("… items permitted after the deadline", "overrun", "permits_after_deadline", unit="", aims=(Aim(0),)),
)

LOAD = (
    Row(
        "acknowledged writes per second, 64 in flight",
        "throughput",
        "acknowledged_per_s",
        unit="1/s",
        more_is_better=True,
        aims=(Aim(2, "etcd"), Aim(1, "redis")),
    ),
    Row("… latency of a create, p99", "throughput", "make", "p99", aims=(Aim(1, "redis"),)),
    Row("… latency of a revocation or delete, p99", "throughput", "end", "p99", aims=(Aim(1, "redis"),)),
    Row("memory of a member at 1,000,000 items of 200 bytes", "memory", "resident", unit="MB"),
    Row("… per item", "memory", "per_item", unit="bytes"),
    Row("… per item, by the member's own accounting", "memory", "accounted_per_item", unit="bytes", aims=(Aim(300),)),
    Row(
        "restart of a killed member with 1,000,000 items: time until it serves",
        "restart",
        "ready",
        "p50",
        aims=(Aim(3000),),
    ),
    Row("… time until it has caught up", "restart", "caught_up", "p50"),
)

POINTS = (
    Row("a check by the guard", "check", "calm_check_p50", unit="ns", aims=(Aim(200),)),
    Row(
        "HTTP checks per second through the agent",
        "agent",
        "direct_per_s",
        unit="1/s",
        more_is_better=True,
        aims=(Aim(20000),),
    ),
    Row("… through nginx and the agent", "agent", "proxy_per_s", unit="1/s", more_is_better=True),
)

GROUPS = (
    ("Revocation", REVOCATION),
    ("Deadlines", DEADLINES),
    ("Failure", FAILURE),
    ("Load, memory, restart", LOAD),
    ("Enforcement points", POINTS),
)
