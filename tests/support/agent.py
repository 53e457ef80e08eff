"""Runs a real `lapse agent` for tests of how clients connect to the cluster."""

import json
import re

from tests.support.harness import INTEGRATIONS_LAPSE, eventually, free_ports, principal
from tests.support.proxies import Process, fetch


class Agent(Process):
    """The agent is check-only unless `settings` or `point` sets `termination` or `ports`."""

    def __init__(self, cluster, name, seeds, stores_state=False, settings="", point="", scope="db/*"):
        if not re.search(r"(?m)^(termination|ports) = ", f"{settings}\n{point}"):
            point = f"termination = none\n{point}"
        (self.port,) = free_ports(1)
        certificate, key, ca = cluster.pki.files("proxy1")
        self.state = cluster.dir / f"{name}-state"
        config = cluster.dir / f"{name}.conf"
        config.write_text(
            f"""[cluster]
endpoints = {",".join(node.endpoint for node in seeds)}
certificate = {certificate}
key = {key}
ca-file = {ca}
{settings}
[point]
id = {name}
scope = {scope}
{point}
{f"state-directory = {self.state}" if stores_state else ""}
[http]
listen = 127.0.0.1:{self.port}
"""
        )
        super().__init__(name, cluster.dir, INTEGRATIONS_LAPSE, "agent", "--config", config, ready_port=self.port)

    def verdict(self, resource="db/prod/orders", **fields):
        """Returns the verdict for dev1, or None while the agent does not listen."""
        query = {"subject": principal("dev1"), "resource": resource, "action": "read", **fields}
        status, _, body = fetch(self.port, "/v1/check", {"Content-Type": "application/json"}, "POST", json.dumps(query))
        return json.loads(body)["reason"] if status else None

    def wait_for(self, verdict, **query):
        eventually(f"{self.name} decides {verdict}", lambda: self.verdict(**query) == verdict)
