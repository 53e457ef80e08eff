"""Runs a real `lapse provisioner` for the database tests."""


import harness
from harness import eventually
from proxies import Process


class Provisioner(Process):
    """`databases` has the database sections of its configuration file."""

    def __init__(self, cluster, name, databases, lease_ms=60000):
        certificate, key, ca_file = cluster.pki.files("proxy1")
        self.cluster, self.path = cluster, cluster.dir / f"{name}.conf"
        self.path.write_text(
            f"""
[cluster]
endpoints = {",".join(node.endpoint for node in cluster.nodes)}
certificate = {certificate}
key = {key}
ca-file = {ca_file}
[point]
id = {name}
lease-ms = {lease_ms}
{databases}"""
        )
        super().__init__(name, cluster.dir, harness.LAPSE, "provisioner", "--config", self.path)

    def wait_settled(self, times=1):
        """Waits until the provisioner has reconciled the servers with the cluster `times` times. It does so once per
        start."""
        eventually(
            "the provisioner has scanned the servers", lambda: self.log().count("left by earlier processes") >= times
        )
        return self

    def check(self, standing=False):
        """Returns the output and the exit code of `--check`. The lines about standing access are included only if
        `standing` is true."""
        done = harness.run(harness.LAPSE, "provisioner", "--check", "--config", self.path, check=False)
        return (
            "".join(line for line in done.stdout.splitlines(True) if standing or ": standing access: " not in line)
            + done.stderr,
            done.returncode,
        )
