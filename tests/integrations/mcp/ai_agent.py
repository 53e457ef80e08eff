"""An AI agent that sends raw requests to a gateway. peers.py has the official clients."""

import http.client
import itertools
import json
import ssl

from tests.integrations.mcp.gateway import Raw
from tests.integrations.mcp.peers import text_of
from tests.support.harness import DOMAIN, WAIT_TIMEOUT_S

AGENTS = f"spiffe://{DOMAIN}/agent/*"
NUMBERS = itertools.count()


class AiAgent:
    """An AI agent with its own identity, task and token. The policy must approve its task automatically."""

    def __init__(self, gateway, duration_ms=3_000_000):
        self.gateway, self.cluster, self.user = gateway, gateway.cluster, f"a{next(NUMBERS)}"
        self.subject = AGENTS.replace("*", self.user)
        self.cluster.pki.issue(self.user, f"agent/{self.user}")
        self.task = self.request("*", "connect", duration_ms).id
        self.token = self.cluster.lapse(self.user, "token", self.task).stdout.strip()
        gateway.catch_up(self.task, self.user)

    def request(self, tool, action="call", duration_ms=3_000_000):
        resource = f"mcp/{self.gateway.name}/{tool}"
        return self.cluster.grants(
            self.user, "Request", resource=resource, actions=[action], justification="work", duration_ms=duration_ms
        ).grant

    def grants(self, tool):
        """Returns the AI agent's grants for the tool, oldest first."""
        selected = {"subject": self.subject, "resource": f"mcp/{self.gateway.name}/{tool}"}
        found = self.cluster.grants("operator", "List", filter=selected).grants
        return sorted(found, key=lambda grant: grant.requested_revision)

    def grant(self, tool):
        """Returns the ID of the AI agent's only grant for the tool."""
        (grant,) = self.grants(tool)
        return grant.id

    def refusals(self):
        task = json.loads(self.cluster.output("auditor", "task", "show", self.task, "--output", "json"))
        return len(task.get("refusals", []))

    def session(self):
        return Raw(self.gateway, self.token).initialize()

    def begin(self, tool, **arguments):
        """Starts a call without a session. It presents a certificate to a gateway with TLS, and otherwise the token."""
        raw = Raw(self.gateway, self.token)
        message = raw.message("tools/call", name=tool, arguments=arguments)
        if self.gateway.url.startswith("http:"):
            return raw.begin(message)
        certificate, key, ca = self.cluster.pki.files(self.user)
        context = ssl.create_default_context(cafile=ca)
        context.load_cert_chain(certificate, key)
        connection = http.client.HTTPSConnection("127.0.0.1", raw.port, timeout=WAIT_TIMEOUT_S, context=context)
        connection.request("POST", "/mcp", json.dumps(message), {"Content-Type": "application/json"})
        return connection

    def call(self, tool, **arguments):
        return text_of(Raw.finish(self.begin(tool, **arguments)).result)

    def start_job(self):
        return int(self.call("job", tag=f"{self.user}-job"))
