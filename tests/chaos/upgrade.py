"""Upgrades a deployment of the previous release under load, rolls it back, upgrades it again and raises the feature
level if this release has a new one. Each step is a round with the users and the oracles of main.py.
tests/releases/upgrade.sh builds the previous release and runs this program."""

import argparse
import functools
import os
import pathlib
import time
import unittest.mock

from tests.chaos.deployment import Deployment
from tests.chaos.main import play_round
from tests.chaos.run import Aborted, Run
from tests.support import harness, sandbox
from tests.support.harness import BUILD, Cluster, eventually

STEP_INTERVAL_S = 3  # The time for which the users work with each combination of releases.
PROGRAMS = {"node": "node/lapsed", "point": "client/lapse"}


class PreviousDeployment(Deployment):
    """A deployment whose certificates, data directories and processes come from the programs in `build`. The users and
    the operator run the current `lapse`, which the runbook upgrades first."""

    def __init__(self, build):
        self.build = build
        super().__init__()

    def create_cluster(self, places):
        programs = {"LAPSED": self.build / PROGRAMS["node"], "LAPSE": self.build / PROGRAMS["point"]}
        previous_programs = unittest.mock.patch.multiple(harness, **programs)
        with previous_programs:
            cluster = Cluster(places=places)
        cluster.settings.clear()  # The nodes use their default timeouts.
        cluster.make = previous_programs(cluster.make)
        return cluster

    def create_points(self):
        points = super().create_points()
        for point in points:
            select_release(point, self.build)
        return points


def select_release(member, build):
    """Selects the program for the member's next start."""
    if member.kind == "node":
        member.program.program = build / PROGRAMS["node"]
    else:
        member.program.args[0] = str(build / PROGRAMS["point"])


def restart(run, members, build):
    """Restarts each member in turn with the programs in `build`, as docs/operations/upgrade.md describes."""
    for member in members:
        with run.faults.stop(member):
            select_release(member, build)
        run.oracles.count("faults")
        if member.kind == "node":
            run.deployment.cluster.lapse("operator", "cluster", "status", "--voters", 3)
        else:
            run.wait_recovered(member)
        executable = pathlib.Path(os.readlink(f"/proc/{member.pid}/exe"))
        assert executable.is_relative_to(build), f"{member} runs {executable}"
        time.sleep(STEP_INTERVAL_S)


def read_levels(run):
    cluster = run.deployment.cluster
    for node in cluster.nodes:
        cluster.renew("operator", node)
    return {cluster.status(node).level for node in cluster.nodes}


def can_raise_level(run):
    """Returns whether a node supports a higher feature level than the cluster's."""
    (level,) = read_levels(run)
    cluster = run.deployment.cluster
    return any(member.level > level for member in cluster.status(cluster.leader()).nodes)


def check_level_is_refused(run, outdated):
    """Checks that `lapse cluster upgrade` fails, and that it names exactly the enforcement points in `outdated`."""
    levels = read_levels(run)
    output = run.deployment.cluster.lapse("operator", "cluster", "upgrade", code=10).stdout
    named = [point for point in run.deployment.points if f"point {point.name} " in output]
    assert named == outdated, f"{outdated} should block the feature level:\n{output}"
    assert read_levels(run) == levels


def check_level_is_current(run):
    levels = read_levels(run)
    run.deployment.cluster.lapse("operator", "cluster", "upgrade")
    assert read_levels(run) == levels


def raise_level(run):
    cluster = run.deployment.cluster
    (level,) = read_levels(run)
    time.sleep(STEP_INTERVAL_S)
    cluster.lapse("operator", "cluster", "upgrade")
    eventually("all nodes are at the next feature level", lambda: read_levels(run) == {level + 1})
    time.sleep(STEP_INTERVAL_S)


def play_steps(run, previous):
    """The rollback has the same order as the first upgrade, so that the nodes of each release restart while the
    enforcement points of each release are connected."""
    nodes, points = run.deployment.nodes, run.deployment.points
    last_point = run.deployment.agents[0]
    other_points = [point for point in points if point is not last_point]

    def play(name, procedure, restarted=()):
        bystanders = [point for point in points if point not in restarted]
        play_round(run, name, [], bystanders, procedure=procedure)
        print(f"{name}: finished at {run.timeline.now():.0f} s with {len(run.oracles.violations)} violations")
        if run.oracles.violations:
            raise Aborted

    def install(name, members, build):
        play(name, functools.partial(restart, run, members, build), members)

    install("upgrade the nodes", nodes, BUILD)
    has_new_level = can_raise_level(run)
    if has_new_level:
        check_level_is_refused(run, points)
    install("upgrade the enforcement points", points, BUILD)
    install("roll back the nodes", nodes, previous)
    install("roll back the enforcement points", points, previous)
    install("upgrade all but one enforcement point", other_points, BUILD)
    install("upgrade the nodes again", nodes, BUILD)
    if has_new_level:
        check_level_is_refused(run, [last_point])
    install("upgrade the last enforcement point", [last_point], BUILD)
    if has_new_level:
        play("raise the feature level", functools.partial(raise_level, run))
        install("restart the nodes at the new level", nodes, BUILD)
    else:
        check_level_is_current(run)
    run.oracles.check_coverage(points)


def main(options):
    run = Run(PreviousDeployment(options.previous))
    try:
        play_steps(run, options.previous)
    except Aborted:
        run.print_round()
    if options.keep:
        run.save_logs(options.keep)
    for what, count in sorted(run.oracles.counts.items()):
        print(f"{count:6} {what}")
    for violation in run.oracles.violations:
        print(f"FAILED at {violation.time:.3f} s: {violation}")
    return 1 if run.oracles.violations else 0


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "previous", type=lambda path: pathlib.Path(path).resolve(), help="the build directory of the previous release"
    )
    parser.add_argument("--keep", metavar="DIRECTORY", help="copy the whole timeline and all logs to this directory")
    chosen = parser.parse_args()
    sandbox.run(lambda: main(chosen))
