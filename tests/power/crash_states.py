"""Selects and checks crash states of a cluster's recording. There are too many to check them all.

First, random flushes of each phase are checked on one disk, without starting a node. Then the whole cluster is started
from a few of these moments. States with different sets of files have priority."""

import collections
import contextlib
import itertools
import random
import re

from tests.power import checks
from tests.power.disk import SURVIVORS
from tests.support.harness import rounds

DISK_STATES_PER_PHASE = rounds(10, 30)
CLUSTER_STATES_PER_PHASE = rounds(2, 4)

# A short phase around a change of a file name, such as "+next.tmp" or "-1.segment". Its lengths count flushes.
Event = collections.namedtuple("Event", "phase pattern n_before n_after")
PowerCut = collections.namedtuple("PowerCut", "moment survivors disk phase")


def shuffled(items):
    return random.sample(list(items), len(items))


def list_power_cuts(cluster, disks, events):
    """Returns the possible power cuts of each phase."""
    cuts = collections.defaultdict(list)
    for disk in disks:
        event_phases = {}
        for event, (flush, name) in itertools.product(events, disk.names):
            if re.search(event.pattern, name):
                event_phases |= dict.fromkeys(range(flush - event.n_before, flush + event.n_after), event.phase)
        for flush, moment in enumerate(disk.flushes):
            if phase := [None, *cluster.history.before(moment, "phase")][-1]:
                phase = event_phases.get(flush, phase)
                # The state with all writes is that of the next flush with none.
                kinds = SURVIVORS[:-1] if disk.intervals[flush] else ["none"]
                cuts[phase] += [PowerCut(moment, survivors, disk, phase) for survivors in kinds]
    missing = {event.phase for event in events} - cuts.keys()
    assert cuts and not missing, f"the recording has no flush of {missing or 'any phase'}"
    return cuts


def describe_files(disk):
    """Returns a value that is equal for disks with the same kinds of file and the same intent in their watermarks."""
    paths = [path for path in disk.data.rglob("*") if not path.name.startswith(checks.SIDE_FILES)]
    kinds = collections.Counter((re.sub(r"\d+|\.\w{6}$", "", path.name), path.stat().st_size > 0) for path in paths)
    marks, votes = ([path.read_bytes() for path in sorted(disk.data.glob(f"{name}-?"))] for name in ("mark", "vote"))
    counts = frozenset((kind, min(n, 2)) for kind, n in kinds.items())
    return counts, tuple(mark[4:8] for mark in marks), len(set(marks)), len(set(votes))


@contextlib.contextmanager
def naming_failures(cluster, cut):
    try:
        yield
    except Exception as error:
        number = cluster.disks.index(cut.disk) + 1
        raise AssertionError(
            f'after a power cut in "{cut.phase}" at disk {number} ({cut.survivors}): {error}'
        ) from error


def check_single_disks(cluster, cuts):
    """Returns the cuts of each phase, grouped by their files."""
    groups, durable_votes = collections.defaultdict(lambda: collections.defaultdict(list)), {}
    for cut in sorted(cuts, key=lambda cut: cut.moment):
        cut.disk.crash(cut.moment, cut.survivors)
        with cut.disk.mounted(), naming_failures(cluster, cut):
            groups[cut.phase][describe_files(cut.disk)].append(cut)
            for node in (node for node in cluster.nodes if node.disk is cut.disk):
                vote = checks.check_disk(cluster, node, cut.moment, durable_votes.get(node.id, (0, 0)))
                if cut.survivors == "none":
                    durable_votes[node.id] = vote
    return groups


def check_whole_cluster(cluster, cut):
    for disk in cluster.disks:
        disk.crash(cut.moment, cut.survivors if disk is cut.disk else random.choice(SURVIVORS))
    with cluster.mounted(), naming_failures(cluster, cut):
        checks.check_votes(cluster, cut.moment)
        checks.check_restart(cluster, cut.moment)


def check_crash_states(cluster, events=(), disks=None):
    """Checks power cuts at the flushes of `disks`, by default of all disks. Each of the `events` must have occurred."""
    cuts = list_power_cuts(cluster, disks or cluster.disks, events)
    sample = [cut for of_phase in cuts.values() for cut in shuffled(of_phase)[:DISK_STATES_PER_PHASE]]
    for phase, groups in check_single_disks(cluster, sample).items():
        in_turns = itertools.chain(*itertools.zip_longest(*map(shuffled, shuffled(groups.values()))))
        chosen = [cut for cut in in_turns if cut is not None][:CLUSTER_STATES_PER_PHASE]
        for cut in sorted(chosen, key=lambda cut: cut.moment):
            check_whole_cluster(cluster, cut)
        print(f"{phase}: checked {sum(map(len, groups.values()))} disk states and {len(chosen)} cluster states")
