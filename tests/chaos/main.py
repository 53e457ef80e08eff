#!/usr/bin/python3
"""The chaos campaign: rounds of random faults under a random workload, each followed by recovery and a check of the
history. See README.md."""

import argparse
import os
import random

import sandbox

from harness import IS_LONG
from run import Aborted, Run
from workload import visit_randomly

DEFAULT_SEED = 1
DEFAULT_SECONDS = 60
STORM_S = 20  # The number of seconds in each round during which faults are injected.
FAULTS_AT_ONCE = 4
VISITORS_PER_POINT = 2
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
    parser.add_argument("--keep", metavar="DIRECTORY", help="copy the whole timeline and all logs to this directory")
    options = parser.parse_args()
    if options.seed is None:
        options.seed = random.randrange(10**9) if IS_LONG or options.seconds > DEFAULT_SECONDS else DEFAULT_SEED
    return options


def play_round(run, seed, faults_at_once):
    """Runs one round. Each thread has its own random generator, so thread scheduling does not change the random
    choices."""

    def visit_repeatedly(generator, point):
        while run.is_storm:
            visit_randomly(run, generator, point)

    run.begin_round()
    run.is_storm = True
    visitors = [
        run.spawn(visit_repeatedly, random.Random(f"{seed}/{point}/{i}"), point)
        for point in run.deployment.points
        for i in range(VISITORS_PER_POINT)
    ]
    run.join(
        [
            run.spawn(run.faults.inject_randomly, random.Random(f"{seed}/faults/{i}"), STORM_S)
            for i in range(faults_at_once)
        ]
    )
    run.is_storm = False
    run.join(visitors)
    run.conclude_round()


def play_campaign(run, options):
    """Runs rounds until the campaign's duration has elapsed or a round has a violation."""
    end, number, extra_rounds = run.timeline.now() + options.seconds, 0, 0
    while True:
        number += 1
        play_round(run, f"{options.seed}/{number}", 1 if extra_rounds else FAULTS_AT_ONCE)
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
        )
    return 1 if violations else 0


if __name__ == "__main__":
    chosen = parse_options()
    sandbox.run(lambda: main(chosen))
