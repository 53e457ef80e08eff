#!/usr/bin/python3
"""Reproduces each known bug in expected.py with its fixed schedule, through the same faults and oracles as the campaign."""

import sandbox

from expected import EXPECTED_FAILURES
from run import Aborted, Run
from workload import Visit

ATTEMPTS = 5  # On an overloaded machine a lease can expire by itself, which closes the session before the schedule needs it.


def play_schedule(run, failure):
    """Returns the round's violations with their classification."""
    def play():
        visit = Visit(run)
        failure.schedule(run, visit)
        visit.finish()

    run.begin_round()
    try:
        run.join([run.spawn(play)])
        run.conclude_round()
    except Aborted:
        pass
    return run.classify_violations()


def find_problems(run, failure):
    for _ in range(ATTEMPTS):
        violations = play_schedule(run, failure)
        if unexpected := [str(violation) for violation, matched in violations if matched is None]:
            return unexpected
        if any(matched is failure for _, matched in violations):
            return []
    return [f"the bug did not occur in {ATTEMPTS} attempts. If it is fixed, remove its entry from expected.py"]


def main():
    run = Run()
    for failure in EXPECTED_FAILURES:
        if problems := find_problems(run, failure):
            run.print_round()
            print(*(f"FAILED in the schedule of \"{failure.name}\": {problem}" for problem in problems), sep="\n")
            print(f"To repeat the run: {sandbox.command()}")
            return 1
        print(f"{run.timeline.now():4.0f} s: reproduced \"{failure.name}\"")
    return 0


if __name__ == "__main__":
    sandbox.run(main)
