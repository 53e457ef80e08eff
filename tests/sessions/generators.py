"""Relates the request's schema and the reasons for a termination to the test's generators. A field or a reason that has
neither a generator nor an exemption fails test_model.py, and every run."""

import re

from tests.support.harness import ROOT, message

# The options of a grant, each with its usual probability and the fields of the request that it sets. Episode.add_NAME
# implements each.
OPTIONS = {
    "short": (0.55, ["duration_ms"]),
    "counted": (0.35, ["max_uses"]),
    "pattern": (0.4, ["resource"]),
    "actions": (0.5, ["actions"]),
    "for_other": (0.15, ["subject"]),
    "network": (0.15, ["binding.networks"]),
    "certificate": (0.1, ["binding.certificate_sha256"]),
    "spiffe_id": (0.1, ["binding.spiffe_id"]),
    "manual": (0.15, ["ticket", "pending_until_ms"]),
    "break_glass": (0.05, ["break_glass"]),
    "described": (0.2, ["labels.key", "labels.value", "task", "policy", "task_id"]),
    "scheduled": (0.08, ["not_before_ms"]),
    "derived": (0.3, ["parent"]),
    "deadline": (0.15, ["deadline_ms"]),
    "token": (0.25, []),
}
# The fields that every request or an extension sets.
OTHER_FIELDS = ["request_id", "justification", "extends"]
EXEMPT_FIELDS = {
    "presenter": "only the MCP gateway sets it, for resources below mcp/",
    "more": "each member is an ordinary grant at an enforcement point, and the simulator of the replicas draws bundles",
    "responsible": "it applies only to workloads, and only the store evaluates it",
}

# The step or the disturbance that causes each reason.
REASONS = {
    "REVOKED": "step_revoke",
    "EXPIRED": "step_wait_for_deadline",
    "COMPLETED": "step_drop",
    "EXHAUSTED": "step_spend_uses",
    "LOCKED": "step_lock",
    "ENDED": "step_terminate",
    "STALE": "partition",
    "SHUTDOWN": "stop",
    "FENCED": "lock",
}
EXEMPT_REASONS = {
    "FAILED": "all agents share one principal, so the loss of its role would leave no bystander",
    "SIGNER_REMOVED": "it requires the removal of a node, which the chaos test performs",
}


def list_fields(descriptor, prefix=""):
    for field in descriptor.fields:
        if field.message_type is None or prefix + field.name in EXEMPT_FIELDS:
            yield prefix + field.name
        else:
            yield from list_fields(field.message_type, f"{prefix}{field.name}.")


def list_request_fields():
    return set(list_fields(message("Grants", "Request").DESCRIPTOR))


def list_set_fields(request, prefix=""):
    """Yields the names of the fields that have a value in this message."""
    for field, value in request.ListFields():
        if field.message_type is None:
            yield prefix + field.name
        for each in [] if field.message_type is None else value if field.label == field.LABEL_REPEATED else [value]:
            yield from list_set_fields(each, f"{prefix}{field.name}.")


def list_reasons():
    """Returns the reasons in the table of the agent's protocol, and in the guard's table for a restart."""
    protocol = (ROOT / "docs/reference/agent-protocol.md").read_text()
    rows = re.search(r"^\| `reason` \| Meaning \|\n(.*?)\n\n", protocol, re.M | re.S)[1].splitlines()
    (source,) = (ROOT / "client/lib/guard").rglob("*handover.c")
    table = re.search(r"reasons\[\] = \{(.*?)\}", source.read_text(), re.S)[1]
    return set(re.findall(r"[A-Z_]{2,}", table + "".join(row.split("|")[1] for row in rows)))


def find_gaps():
    """Returns the fields and reasons that are either unknown to this module, or no longer exist."""
    fields = {*OTHER_FIELDS, *EXEMPT_FIELDS, *(field for _, fields in OPTIONS.values() for field in fields)}
    return sorted((list_request_fields() ^ fields) | (list_reasons() ^ {*REASONS, *EXEMPT_REASONS}))
