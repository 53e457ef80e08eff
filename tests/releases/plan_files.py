"""Records a plan (`lapse cluster plan`), together with the simulated machines on which its run.sh has installed it."""

import os
import shutil

from tests.releases.directories import pack_directory, read_machine_identifiers
from tests.releases.recording import START_S, describe_clock, write_json
from tests.support.harness import LAPSE, LAPSED, run
from tests.support.planned_machines import STEPS, PlannedCase

NODE, AGENT, REMOVED_AGENT, BACKUP = "127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"
FIRST_PORT = 19420  # The node's Raft configuration contains its peer port.
# The operator adds these settings to the generated lapsed.conf. They keep the data directory small.
NODE_SETTINGS = "[raft]\nsegment-bytes = 4MiB\ndisk-reserve-bytes = 0\n[audit]\nreserve-bytes = 0\n"


class RecordedMachines(PlannedCase):
    def set_time(self, time_s):
        """Sets the clock of the programs that read it. In all other processes, faketime would only slow down run.sh."""
        self.port = FIRST_PORT
        clock = " ".join(f"{name}={value}" for name, value in describe_clock(time_s).items())
        for program in LAPSE, LAPSED, *map(shutil.which, ("openssl", "date")):
            wrapper = self.work / "bin" / os.path.basename(program)
            wrapper.write_text(f'#!/bin/sh\n{clock} exec {program} "$@"\n')
            wrapper.chmod(0o755)

    def lapse(self, *args):
        return run(self.work / "bin/lapse", *args, "--timeout=2m", env=self.env).stdout

    def list_roles(self):
        return {binding["member"]: binding["roles"] for binding in self.list_json("cluster", "roles", "list")}


def record(release):
    """Installs the plan, and then begins to remove an agent, which leaves its files in `retiring`."""
    machines = RecordedMachines()
    try:
        machines.setUp()
        machines.set_time(START_S)
        parts = f"--agent={AGENT}/web/*", f"--agent={REMOVED_AGENT}/wiki/*", f"--backup={BACKUP}"
        machines.plan("--domain=example.org", f"{NODE}:{FIRST_PORT}", *parts)
        with open(machines.dir / "node1/lapsed.conf", "a") as config:
            config.write(NODE_SETTINGS)
        machines.run_sh(*STEPS)
        machines.plan("--remove", f"agent-{REMOVED_AGENT}")
        (status,) = machines.list_json("cluster", "status")
        expected = {
            "time_s": int(status["time_ms"]) // 1000 + 60,
            "cluster": status["cluster"],
            "roles": machines.list_roles(),
        }
        machines.stop_all()
        trees = [str(path.relative_to(machines.work)) for path in machines.work.glob("127.*/*") if path.is_dir()]
        pack_directory(release / "plan.tar.xz", machines.work, ["prod", "config", *trees], read_machine_identifiers())
    finally:
        machines.doCleanups()
    write_json(release / "plan.json", expected)
