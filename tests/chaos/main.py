"""The chaos campaign: rounds of random faults under a random workload, each followed by recovery and a check of the
history. See README.md."""

import argparse
import os
import random
import time

from tests.chaos import combined
from tests.chaos.deployment import FullDeployment
from tests.chaos.run import Aborted, Run
from tests.chaos.workload import Visit, visit_during_operation, visit_randomly
from tests.support import sandbox
from tests.support.harness import IS_LONG

DEFAULT_SEED = 1
DEFAULT_SECONDS = 60
STORM_S = 20  # The number of seconds in each round during which faults are injected.
FAULTS_AT_ONCE = 4
OPERATIONS_AT_ONCE = 2  # In a round with routine operations, they replace this number of faults.
EXTRA_VISITORS = 3  # Each point has one user at a time. These further users choose a point for each visit.
IDLE_GRANTS = 1000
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
    modes = parser.add_mutually_exclusive_group()
    modes.add_argument(
        "--combined",
        action="store_true",
        help="check G11 at every enforcement point while a requester floods, agents restart, and nodes are frozen and "
        "replaced; this requires spare CPU",
    )
    modes.add_argument(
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


def play_round(run, seed, targets, healthy_points=(), operations=(), procedure=None):
    """Runs one round, with a bystander at each of `healthy_points`. Each element of `targets` gets a sequence of
    faults; it is a member, or None for any members. The round performs each of the named `operations` once, and
    calls the function `procedure` once.

    Each thread has its own random generator, so thread scheduling does not change the random choices."""

    def visit_repeatedly(generator, points):
        while run.is_storm:
            visit_randomly(run, generator, generator.choice(points))

    def operate(generator, names):
        for name in names:
            visitors.extend(visit_during_operation(run, generator, name))

    def connect_bystander(bystander, point):
        bystander.connect(bystander.grant(point))

    def check_repeatedly(access):
        while run.oracles.check_bystander(access) and any(visitor.is_alive() for visitor in visitors):
            time.sleep(BYSTANDER_INTERVAL_S)

    run.begin_round()
    bystanders = [Visit(run) for _ in healthy_points]
    run.join([run.spawn(connect_bystander, *pair) for pair in zip(bystanders, healthy_points)])
    run.is_storm = True
    points = run.deployment.points
    visitors = [
        run.spawn(visit_repeatedly, random.Random(f"{seed}/visitors/{i}"), choices)
        for i, choices in enumerate([[point] for point in points] + [points] * EXTRA_VISITORS)
    ]
    checkers = [run.spawn(check_repeatedly, bystander.accesses[0]) for bystander in bystanders]
    injectors = [
        run.spawn(run.faults.inject_randomly, random.Random(f"{seed}/faults/{i}"), STORM_S, target)
        for i, target in enumerate(targets)
    ]
    names = random.Random(f"{seed}/operations").sample(operations, len(operations))
    operators = [
        run.spawn(operate, random.Random(f"{seed}/operations/{i}"), names[i::OPERATIONS_AT_ONCE])
        for i in range(OPERATIONS_AT_ONCE)
    ]
    run.join(injectors + operators + ([run.spawn(procedure)] if procedure else []))
    run.is_storm = False
    run.join(visitors + checkers)
    run.join([run.spawn(bystander.finish) for bystander in bystanders])
    run.conclude_round()


def play_campaign(run, options):
    """Runs rounds until the campaign's duration has elapsed or a round has a violation.

    The first round has few grants, so its exposures list them. All later rounds have IDLE_GRANTS more, and every second
    round performs the routine operations."""
    points = run.deployment.points
    operations = [] if options.bystanders or options.combined else list(run.operations.list_all())
    if options.combined:
        run.oracles.required += combined.COVERAGE.values()
    end, number, extra_rounds = run.timeline.now() + options.seconds, 0, 0
    while True:
        number += 1
        seed = f"{options.seed}/{number}"
        if number == 2:
            run.deployment.add_idle_grants(IDLE_GRANTS)
        if options.combined:
            play_round(
                run, seed, [], points, procedure=combined.CombinedFaults(run, random.Random(seed), number).inject
            )
        elif options.bystanders:
            generator = random.Random(seed)
            failing_point, *healthy_points = generator.sample(points, len(points))
            play_round(run, seed, [generator.choice(run.deployment.nodes), failing_point], healthy_points)
        elif extra_rounds and number > 2:
            missing = [
                name for name in operations if not run.oracles.counts[f"operations with an open session: {name}"]
            ]
            play_round(run, seed, [] if missing else [None], operations=missing)
        elif number % 2 == 0:
            play_round(run, seed, [None] * (FAULTS_AT_ONCE - OPERATIONS_AT_ONCE), operations=operations)
        else:
            play_round(run, seed, [None] * FAULTS_AT_ONCE)
        print(f"round {number} finished at {run.timeline.now():.0f} s with {len(run.oracles.violations)} violations")
        if run.oracles.violations:
            return
        if run.timeline.now() >= end:
            if not run.oracles.find_missing_coverage(points, operations) or extra_rounds == EXTRA_ROUNDS_MAX:
                run.oracles.check_coverage(points, operations)
                return
            extra_rounds += 1


def main(options):
    print(f"seed {options.seed}, {options.seconds} seconds")
    run = Run(combined.DefaultTimingDeployment() if options.combined else FullDeployment(options.seed % 2 == 1))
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
        repeat = "--seed", options.seed, "--seconds", options.seconds
        print(
            f"The seed was {options.seed}. To repeat the run: {sandbox.command('tests.chaos.main', *repeat)}"
            f"{' --bystanders' if options.bystanders else ''}{' --combined' if options.combined else ''}"
        )
    return 1 if violations else 0


if __name__ == "__main__":
    chosen = parse_options()
    sandbox.run(lambda: main(chosen))
