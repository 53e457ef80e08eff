"""Draws the modes of an agent and of its proxy, and their changes, while users connect and an operator ends access.

An observed site makes unrelated locks fail, so it has a cluster of its own. The oracle asks the sockets, and sends a
new request after each success."""

import itertools
import random
import signal

from tests.support.harness import Cluster, eventually
from tests.support.observed_site import Site

NOT_ENDED = 7
RESOURCES = {"/wiki/home": "wiki/home", "/admin/users": "admin"}
# The weight of each step. ModeRun.step_NAME implements it.
STEPS = {"visit": 8, "revoke": 5, "lock": 4, "switch_proxy": 3, "switch_agent": 3, "stop_agent": 1, "enforce": 1}


class ModeRun:
    def __init__(self, site, seed, cover):
        self.site, self.random, self.cover = site, random.Random(f"{seed}/modes"), cover
        self.notes, self.names = [], itertools.count()
        self.marked = set()  # The paths for which the proxy only observes.
        self.served = []  # The visits that were sent to a running agent, and that the proxy has served.
        self.grants = {}  # The active grant of each user and path.
        self.may_fail = site.mode == "observe"  # The mode has changed, and no step has waited for its end yet.

    def is_running(self):
        return self.site.agent.process is not None

    def visit(self, user, path):
        """Returns whether the proxy has served the request. A proxy that observes ignores the agent's response."""
        visit = self.site.visit(user, path, is_marked=path in self.marked)
        self.notes.append(f"{user} requests {path}, marked={visit.is_marked}: {visit.status}")
        if self.is_running():
            is_allowed = self.site.mode == "observe" or (user, path) in self.grants
            assert (visit.status == 200) == is_allowed, f"the agent has returned {visit.status}"
        if visit.status == 200 or (visit.is_marked and visit.status):
            visit.is_observed = visit.is_marked or self.site.mode == "observe"
            self.served.append(visit)
        return visit.status == 200 or visit.is_marked

    def lose_check(self, user, path):
        """Lets the proxy serve a request whose check it has abandoned."""
        self.notes.append(f"{user} requests {path}, and the check is lost")
        visit = self.site.visit(user, path, is_marked=True, is_lost=True)
        visit.is_observed = True
        self.served.append(visit)

    def step_visit(self):
        """Returns a new user, who usually has a grant, and the path that this user has requested."""
        user, path = f"visitor{next(self.names)}", self.random.choice(list(RESOURCES))
        if self.random.random() < 0.7:
            self.grants[user, path] = self.site.grant(user, RESOURCES[path])
        if self.is_running() and path in self.marked and self.random.random() < 0.2:
            self.lose_check(user, path)
        else:
            self.visit(user, path)
        return user, path

    def end_access(self, arguments, is_affected):
        """Runs a command, and checks a success at the connections that `is_affected` selects. Returns the exit code."""
        waits = self.random.random() < 0.7
        observed = [each for each in self.served if each.is_observed and each.is_open()]
        done = self.site.run(*arguments, *([] if waits else ["--until", "received"]))
        self.notes.append(f"lapse {' '.join(arguments)}, waits={waits}: {done.returncode} {done.stderr}")
        self.cover("commands beside modes", f"{arguments[0]} in the mode {self.site.mode}={done.returncode}")
        assert done.returncode in ((0, NOT_ENDED) if self.may_fail else (0,)), "the command has failed without a cause"
        if done.returncode == 0:
            affected = [each for each in self.served if is_affected(each) and (waits or each.is_observed)]
            assert not any(each.is_open() for each in affected), "G5: a connection is open after a success"
        if self.site.mode == "observe":
            assert all(each.is_open() for each in observed), "an observing agent has closed a connection"
        return done.returncode

    def step_revoke(self):
        if self.grants:
            user, path = key = self.random.choice(list(self.grants))
            code = self.end_access(("revoke", self.grants.pop(key).id), lambda each: (each.user, each.path) == key)
            assert code != 0 or not self.visit(user, path), "G5: a request is served after a successful revocation"

    def step_lock(self):
        """Locks a user, who may be unknown to the site, or a resource."""
        user, path = self.step_visit() if self.random.random() < 0.7 else (f"other{next(self.names)}", "/wiki/home")
        if self.random.random() < 0.6:
            kind, name, is_affected = "subject", f"user:{user}", lambda each: each.user == user
        else:
            kind, name = "resource", f"web/{self.site.name}/{RESOURCES[path]}"
            is_affected = lambda each: each.path == path
        code = self.end_access(("lock", kind, name, "--yes"), is_affected)
        if code == 0 and kind == "resource":
            assert not self.visit(f"other{next(self.names)}", path), "G5: a request is served after a successful lock"
        self.site.cluster.unlock(f"{kind}:{name}")
        self.site.grant(f"other{next(self.names)}")  # The agent then has received the lifting, too.

    def step_switch_proxy(self):
        """Lapse cannot know that a proxy observes before it has received a marked check, so the step sends one."""
        if self.is_running():
            self.marked ^= {path := self.random.choice(list(RESOURCES))}
            self.may_fail = True
            if path in self.marked or self.random.random() < 0.5:
                self.visit(f"other{next(self.names)}", path)

    def restart(self, mode):
        sig = self.random.choice([signal.SIGTERM] * 4 + [signal.SIGKILL])
        self.notes.append(f"the agent restarts after {sig.name} in the mode {mode}")
        was_observing = self.site.mode == "observe"
        observed = [each for each in self.served if each.is_open()] if was_observing else []
        self.may_fail = True
        self.site.restart(mode, sig)
        is_kept = mode == "observe"
        assert all(each.is_open() == is_kept for each in observed), "the start has treated a connection wrongly"

    def step_switch_agent(self):
        self.restart(self.random.choice(["observe", "enforce"]))

    def step_stop_agent(self):
        self.notes.append("the agent stops")
        self.site.agent.stop()
        self.may_fail = True

    def step_enforce(self):
        """Switches both in a random order. No command may fail from then on."""
        if self.random.random() < 0.5:
            self.marked.clear()
        if self.site.mode == "observe" or not self.is_running():
            self.restart("enforce")
        self.step_visit()
        self.marked.clear()
        for path in RESOURCES:
            self.visit(f"other{next(self.names)}", path)
        eventually("no exposure remains", lambda: not self.site.cluster.exposures(self.site.name))
        self.may_fail = False
        assert not any(each.is_observed and each.is_open() for each in self.served), "a connection is unsupervised"
        self.step_revoke()

    def play(self, is_done):
        while not is_done.wait(0.1):
            (step,) = self.random.choices(list(STEPS), list(STEPS.values()))
            self.cover("steps of modes", step)
            getattr(self, f"step_{step}")()
            for each in [each for each in self.served if not each.is_open()]:
                each.close()
                self.served.remove(each)
        self.step_enforce()


def play_modes(seed, cover, is_done):
    """Plays random steps until the event `is_done` is set. A failure has the last steps as a note."""
    mode = random.Random(seed).choice(["observe", "enforce"])
    with Cluster(nodes=1) as cluster, Site(cluster, "modes", mode, settings="[point]\nlease-ms = 6000") as site:
        site.start()
        run = ModeRun(site, seed, cover)
        try:
            run.play(is_done)
        except AssertionError as error:
            error.add_note("\n".join(run.notes[-40:]))
            raise
