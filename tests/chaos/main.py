#!/usr/bin/python3
"""The chaos campaign: rounds of random faults under a random workload, each followed by recovery and a check of the
history. See README.md."""

import argparse
import os
import random
import time

import sandbox

from harness import IS_LONG
from run import Aborted, Run
from workload import Visit, visit_randomly

DEFAULT_SEED = 1
DEFAULT_SECONDS = 60
STORM_S = 20  # The number of seconds in each round during which faults are injected.
FAULTS_AT_ONCE = 4
VISITORS_PER_POINT = 2
BYSTANDER_INTERVAL_S = 0.1
# The maximum number of additional rounds, with one fault at a time, that a slow machine gets to reach the required
# coverage.
EXTRA_ROUNDS_MAX = 8


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--seconds",
        type=int,
        default=os.environ.get("LAPSE_CHAOS_SECONDS", DEFAULT_SECONDS),
        help=f"start no round after this time (default: LAPSE_CHAOS_SECONDS, or {DEFAULT_SECONDS})",
    )
    parser.add_argument(
        "--seed",
        type=int,
        help=f"default: {DEFAULT_SEED}, or a new seed if the run is longer than {DEFAULT_SECONDS} seconds",
    )
    parser.add_argument(
        "--bystanders",
        action="store_true",
        help="check G11: in each round only one node and one enforcement point fail, and the other points must keep "
        "valid access available; this requires spare CPU",
    )
    parser.add_argument("--keep", metavar="DIRECTORY", help="copy the whole timeline and all logs to this directory")
    options = parser.parse_args()
    if options.seed is None:
        options.seed = random.randrange(10**9) if IS_LONG or options.seconds > DEFAULT_SECONDS else DEFAULT_SEED
    return options


def play_round(run, seed, targets, healthy_points=()):
    """Runs one round, with a bystander at each of `healthy_points`. Each element of `targets` gets a sequence of
    faults; it is a member, or None for any members.

    Each thread has its own random generator, so thread scheduling does not change the random choices."""

    def visit_repeatedly(generator, point):
        while run.is_storm:
            visit_randomly(run, generator, point)

    def connect_bystander(point):
        bystander.connect(bystander.grant(point))

    def check_repeatedly(access):
        while run.oracles.check_bystander(access) and any(visitor.is_alive() for visitor in visitors):
            time.sleep(BYSTANDER_INTERVAL_S)

    run.begin_round()
    bystander = Visit(run)
    run.join([run.spawn(connect_bystander, point) for point in healthy_points])
    run.is_storm = True
    visitors = [
        run.spawn(visit_repeatedly, random.Random(f"{seed}/{point}/{i}"), point)
        for point in run.deployment.points
        for i in range(VISITORS_PER_POINT)
    ]
    checkers = [run.spawn(check_repeatedly, access) for access in bystander.accesses]
    run.join(
        [
            run.spawn(run.faults.inject_randomly, random.Random(f"{seed}/faults/{i}"), STORM_S, target)
            for i, target in enumerate(targets)
        ]
    )
    run.is_storm = False
    run.join(visitors + checkers)
    run.join([run.spawn(bystander.finish)])
    run.conclude_round()


def play_campaign(run, options):
    """Runs rounds until the campaign's duration has elapsed or a round has a violation."""
    end, number, extra_rounds = run.timeline.now() + options.seconds, 0, 0
    while True:
        number += 1
        seed = f"{options.seed}/{number}"
        if options.bystanders:
            generator, points = random.Random(seed), run.deployment.points
            failing_point, *healthy_points = generator.sample(points, len(points))
            play_round(run, seed, [generator.choice(run.deployment.nodes), failing_point], healthy_points)
        else:
            play_round(run, seed, [None] * (1 if extra_rounds else FAULTS_AT_ONCE))
        print(f"round {number} finished at {run.timeline.now():.0f} s with {len(run.oracles.violations)} violations")
        if run.oracles.violations:
            return
        if run.timeline.now() >= end:
            if not run.oracles.find_missing_coverage(run.deployment.points) or extra_rounds == EXTRA_ROUNDS_MAX:
                run.oracles.check_coverage(run.deployment.points)
                return
            extra_rounds += 1


def main(options):
    print(f"seed {options.seed}, {options.seconds} seconds")
    run = Run()
    try:
        play_campaign(run, options)
    except Aborted:
        pass
    if options.keep:
        run.save_logs(options.keep)
    violations = run.oracles.violations
    if violations:
        run.print_round()
    for what, count in sorted(run.oracles.counts.items()):
        print(f"{count:6} {what}")
    for violation in violations:
        print(f"FAILED at {violation.time:.3f} s: {violation}")
    if violations:
        print(
            f"The seed was {options.seed}. To repeat the run: "
            f"{sandbox.command('--seed', options.seed, '--seconds', options.seconds)}"
            f"{' --bystanders' if options.bystanders else ''}"
        )
    return 1 if violations else 0


if __name__ == "__main__":
    chosen = parse_options()
    sandbox.run(lambda: main(chosen))
