"""Runs the commands of a document as its reader would."""

import http.client
import json
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile

from tests.support import documents, harness
from tests.support.harness import BUILD, LAPSE, ROOT, eventually, free_ports

DEV_CLUSTER = ROOT / "scripts" / "dev-cluster"
PORTS = 24  # dev-cluster needs consecutive ports for three nodes, and quickstart-database needs the next one.


def ports_in_a_row():
    while True:
        ports = free_ports(PORTS)
        if ports[-1] - ports[0] == PORTS - 1:
            return ports[0]


class Point:
    """Runs `lapse agent`, by default as the user proxy1."""

    def __init__(self, reader, point_id="edge-eu-1", scope="db/*", user="proxy1"):
        self.reader, self.port, self.process = reader, free_ports(1)[0], None
        self.log_path = reader.dir / f"agent-{point_id}.log"
        pki, self.config = reader.dir / "cluster" / "pki", reader.dir / f"agent-{point_id}.conf"
        self.config.write_text(
            f"[cluster]\nendpoints = {reader.endpoints}\ncertificate = {pki}/{user}.pem\nkey = {pki}/{user}.key\n"
            f"ca-file = {pki}/ca.pem\n[point]\nid = {point_id}\nscope = {scope}\ntermination = none\n[http]\n"
            f"listen = 127.0.0.1:{self.port}\n"
        )

    def begin(self):
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                [LAPSE, "agent", "--config", self.config], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        return self

    def start(self):
        self.begin()
        eventually("the agent decides", self.is_ready)
        return self

    def stop(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait(harness.WAIT_TIMEOUT_S)
            self.process = None

    def ask(self, method, path, body=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request(
                method, path, body=body and json.dumps(body), headers={"Content-Type": "application/json"}
            )
            response = connection.getresponse()
            return response.status, response.read().decode()
        except OSError:
            return 0, ""
        finally:
            connection.close()

    def is_ready(self):
        assert self.process.poll() is None, self.log_path.read_text()[-3000:]
        return self.ask("GET", "/readyz")[0] == 200

    def permits(self, subject, resource, action="connect"):
        shows = {"spiffe_id": subject} if subject.startswith("spiffe://") else {}
        status, body = self.ask(
            "POST", "/v1/check", {"subject": subject, "resource": resource, "action": action, **shows}
        )
        return status == 200 and json.loads(body)["permit"]


class Reader:
    """Starts a cluster as CONTRIBUTING.md describes, and runs the commands of a document or of one section in order."""

    def __init__(self, test, path, nodes=1, port=None, heading=None):
        self.test, self.path, self.values, self.n_outputs = test, path, {}, 0
        blocks = documents.blocks(path, "sh", heading)
        self.commands = [command for block in blocks for command in documents.commands(block)]
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="lapse-e2e-"))
        test.addCleanup(shutil.rmtree, self.dir, ignore_errors=True)
        self.work = self.dir / "work"
        self.work.mkdir()
        port = port or ports_in_a_row()
        self.env = {
            **os.environ,
            "LAPSE_BUILD": str(BUILD),
            "LAPSE_PORT": str(port),
            "LAPSE_TIMEOUT": f"{harness.WAIT_TIMEOUT_S}s",
            "TZ": "UTC",
            "XDG_CONFIG_HOME": str(self.dir / "config"),
            "PATH": f"{LAPSE.parent}:{os.environ['PATH']}",
        }
        self.endpoints = ",".join(f"127.0.0.1:{port + 10 * i}" for i in range(nodes))
        test.addCleanup(self.stop)
        harness.run(DEV_CLUSTER, "start", self.dir / "cluster", "--nodes", nodes, "--starter", env=self.env)

    def stop(self):
        for process in (self.dir / "cluster").glob("*.pid"):
            try:
                os.kill(int(process.read_text()), signal.SIGKILL)
            except ProcessLookupError:
                pass

    def point(self, *args, **kwargs):
        point = Point(self, *args, **kwargs)
        self.test.addCleanup(point.stop)
        return point.start()

    def arguments(self, user, command):
        script = f'eval "$("{DEV_CLUSTER}" env "{self.dir}/cluster" {user})"\n{command}'
        return {"args": ["bash", "-c", script], "cwd": self.work, "env": {**self.env, **self.values}}

    def shell(self, user, command, code=0):
        """Runs a command and returns its output.

        Exit code 7 is accepted if the output names the test's enforcement point, because that point only checks access
        and cannot terminate sessions."""
        how = self.arguments(user, command)
        done = harness.run(*how.pop("args"), check=False, **how)
        output = done.stdout + done.stderr
        named = done.returncode == 7 and "NOT ENDED" in output.replace("_", " ") and "edge-eu-1" in output
        self.test.assertIn(
            done.returncode,
            (done.returncode if code is None or named else code,),
            f"{self.path}: {user}: {command}\n{done.stdout}{done.stderr}",
        )
        return output

    def take(self, start):
        self.test.assertTrue(self.commands, f"{self.path} has no command {start} left")
        self.test.assertTrue(
            self.commands[0].startswith(start), f"{self.path}: the next command is not {start}:\n{self.commands[0]}"
        )
        return self.commands.pop(0)

    def run_command(self, start, user="operator", code=0):
        """Runs the document's next command, which must begin with `start`."""
        return self.shell(user, self.take(start), code)

    def start_command(self, start, user="operator", stdin=subprocess.DEVNULL):
        """Starts the document's next command in the background. Returns a function that reads its output so far."""
        self.n_outputs += 1
        path = self.work / f"output{self.n_outputs}"
        with open(path, "w") as output:
            process = subprocess.Popen(
                **self.arguments(user, "exec env " + self.take(start)),
                stdin=stdin,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
        self.test.addCleanup(process.wait)
        self.test.addCleanup(process.kill)
        return path.read_text

    def grant(self, user, resource, more="", action="connect"):
        """Returns the ID of a new active grant for `user`."""
        grant = self.shell(
            user,
            f"lapse request --resource {resource} --action {action} --duration 15m --reason 'order 4711 hangs' "
            f"--output id {more}",
        ).split()[
            0
        ]  # A warning may follow the ID.
        if self.state(grant) == "PENDING":
            self.shell("oncall", f"lapse approve {grant}")
        return grant

    def state(self, grant):
        return json.loads(self.shell("operator", f"lapse get {grant} --output json"))["grant"]["state"]

    def assert_all_commands_ran(self):
        self.test.assertEqual(self.commands, [], f"{self.path} has commands that no test runs")
