"""A real `lapse provisioner`, for the tests of databases."""

import signal

import harness
from harness import eventually
from proxies import Process


class Provisioner(Process):
    """`databases`: the sections of its file that say what it does."""

    def __init__(self, cluster, name, databases, lease_ms=60000):
        certificate, key, authorities = cluster.pki.files("proxy1")
        self.cluster, self.path = cluster, cluster.dir / f"{name}.conf"
        self.path.write_text(f"""
[cluster]
endpoints = {",".join(node.endpoint for node in cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {authorities}
[point]
id = {name}
lease-ms = {lease_ms}
{databases}""")
        super().__init__(name, cluster.dir, harness.LAPSE, "provisioner", "--config", self.path)

    def wait_settled(self, times=1):
        """It has compared the servers with the cluster, once for each time it was started."""
        eventually("the provisioner has looked at the servers", lambda: self.log().count("left by earlier processes") >= times)
        return self

    def check(self, standing=False):
        """What `--check` says, and its exit code. `standing`: with the lines about standing access."""
        done = harness.run(harness.LAPSE, "provisioner", "--check", "--config", self.path, check=False)
        return "".join(line for line in done.stdout.splitlines(True) if standing or ": standing access: " not in line) + done.stderr, done.returncode
