"""Enforcement points that an orchestrator can replace. Each replacement has a new point ID, NAME-NUMBER."""

import os
import shutil
import signal

from tests.support.harness import LAPSE, ROOT, WAIT_TIMEOUT_S, eventually, read_threads
from tests.support.proxies import Process


def list_children(pid):
    """Returns the PIDs of a process's children, or an empty list if the process has exited."""
    return [int(child) for children in read_threads(pid, "children").values() for child in children.split()]


def list_descendants(pid):
    return [each for child in list_children(pid) for each in (child, *list_descendants(child))]


class Container(Process):
    """Runs a program as process 1 of a PID namespace, with its own host name. The host name is also the point's ID. The
    state directory is a volume, which outlives the container."""

    def __init__(self, program, config):
        super().__init__(program.name, program.log_path.parent)
        self.command, self.number = program.args, 1
        config.write_text(config.read_text().replace(f"id = {self.name}\n", "id = ${hostname}\n"))

    def launch(self):
        script = f'echo {self.name}-{self.number} >/proc/sys/kernel/hostname && exec "$@"'
        self.args = ["unshare", "--uts", "--pid", "--mount-proc", "--kill-child", "sh", "-c", script, "-"]
        self.args += self.command
        super().launch()
        # Process 1 discards signals until it has started the program as its child.
        eventually(f"{self.name} starts", lambda: self.process.poll() is not None or self.find_pids()[1:])
        return self

    def find_pids(self):
        """Returns the container's processes. The list starts with process 1 and the program."""
        return list_descendants(self.process.pid)

    def stop(self, sig=signal.SIGTERM):
        """Sends the signal to process 1, and waits until all processes of the container have exited."""
        for init in list_children(self.process.pid):
            os.kill(init, sig)
        code = self.process.wait(WAIT_TIMEOUT_S)
        self.process = None
        return 128 - code if code > 128 else code  # Process 1 adds 128 to the signal that has killed the program.


class Sidecar(Process):
    """A `lapse agent` whose state directory is deleted with its pod. `write_config` receives the point's ID, and
    returns the path of the configuration file."""

    def __init__(self, name, directory, write_config):
        super().__init__(name, directory)
        self.write_config, self.number = write_config, 1

    def launch(self):
        self.args = [str(LAPSE), "agent", "--config", str(self.write_config(f"{self.name}-{self.number}"))]
        return super().launch()


def create_nodejs_example(directory, agent_port, port, target_port):
    """Returns the process of the Node.js package's HTTP proxy. It does not start the process."""
    example = shutil.copytree(ROOT / "client/nodejs", directory / "nodejs") / "examples/http-proxy.js"
    command = "env", f"LAPSE_AGENT=http://127.0.0.1:{agent_port}", "node", example
    return Process("nodejs-example", directory, *command, f"127.0.0.1:{port}", f"127.0.0.1:{target_port}")
