"""At least one valid request for each RPC, from which the request sweep and the fuzz target `request` derive their
inputs (docs/internals/testing.md#requests). A new RPC needs a row here. A new field needs nothing.

A string that starts with "$" is a placeholder for a value of the running cluster, such as the ID of a new grant.

As a program, this module prints the requests as C initializers. It must import only the standard library."""

import json
import typing

HOUR_MS = 3_600_000
REASON = "r" * 512  # A removal adds its reason to the object, so the longest reason is the hardest case.


class Example(typing.NamedTuple):
    method: str
    request: dict = {}
    caller: str = "operator"  # A caller who is permitted to send the request.
    before: "Example" = None  # Creates the object that the request consumes.
    # Receives an accepted request, and returns the operator's request that removes its effect.
    undo: typing.Callable = None
    code: str = "OK"  # The expected status, if the test cluster lacks a precondition of the request.
    first: dict = None  # The message that opens the stream, if `request` is a later message.


def remove(method, name):
    return Example(method, {"name": name, "reason": REASON})


def lift(method, name):
    return Example(method, {"name": name, "reason": REASON, "revision": "$revision"})


def put_and_remove(put, removal, field, value):
    created = Example(put, {field: value}, undo=lambda sent: remove(removal, sent[field]["name"]))
    return created, remove(removal, value["name"])._replace(before=created)


def remove_roles(member):
    return Example("Cluster/SetRoles", {"binding": {"member": member}})


def remove_lock(sent):
    kind = ["subject", "resource", "point", "login"][sent["lock"]["kind"] - 1]
    return lift("Locks/Unlock", f"{kind}:{sent['lock']['target']}")


def change(kind, name, undo, **value):
    changes = {"reason": "review", "items": [{"kind": kind, "name": name, **value}]}
    return Example("Changes/Apply", {"changes": changes}, undo=lambda sent: undo(sent["changes"]["items"][0]["name"]))


def report(**message):
    return Example("Enforcement/Subscribe", message, "proxy1", first={"registration": REGISTRATION})


RULE = {
    "name": "rule",
    "requesters": ["user:dev1"],
    "resources": ["web/*"],
    "actions": ["read"],
    "max_duration_ms": HOUR_MS,
    "steps": [{"count": 1, "approvers": ["user:oncall"]}],
}
POLICY = {"name": "swept", "rules": [RULE]}
WORKLOAD = {"name": "jobs", "when": [{"claim": "sub", "pattern": "job.*"}], "identity": "ci/{sub}", "keep": ["ref"]}
ISSUER = {"name": "swept", "url": "http://127.0.0.1:1/a", "client_id": "lapse"}
PERSON = {"name": "preferred_username", "groups": "groups"}
ELIGIBILITY = {
    "name": "swept",
    "member": "user:dev3",
    "resources": ["web/a"],
    "actions": ["read"],
    "reason": "on call",
    "expires_ms": -HOUR_MS,
}
CAMPAIGN = {"name": "swept", "members": ["user:dev3"], "due_ms": -HOUR_MS, "reason": "review"}
ACCESS = {"resource": "web/a", "actions": ["read"], "justification": "deploy", "duration_ms": HOUR_MS}
QUERY = {"subject": "user:dev1", "resource": "web/a", "action": "read"}
COMMITTED = {"wait": 0}  # Other examples leave enforcement points behind that no longer respond.
REVOCATION = {"grant_id": "$active", "reason": "done", **COMMITTED}
BULK_REVOCATION = {"filter": {"subject": "user:dev1", "resource": "web/a"}, "reason": "done", **COMMITTED}
REGISTRATION = {
    "id": "$name",
    "instance": "$id",
    "scope": ["web/*"],
    "lease_ms": 60_000,
    "termination": 2,
    "level": 1000,
}
SECOND_STREAM = {"instance": "$instance", "position": "$position", "domains": "example.org"}
LOCK = Example(
    "Locks/Lock", {"lock": {"kind": 1, "target": "user:dev3", "reason": "lost"}, **COMMITTED}, undo=remove_lock
)
ACCOUNT = Example(
    "Logins/AddAccount",
    {"account": {"issuer": "corp", "id": "id4", "person": "user:dev4"}},
    undo=lambda sent: remove("Logins/RemoveAccount", "{issuer} {id}".format(**{"issuer": "", **sent["account"]})),
)
ELIGIBILITIES = put_and_remove("Eligibilities/Put", "Eligibilities/Remove", "eligibility", ELIGIBILITY)
NODE = Example(
    "Cluster/AddNode",
    {"node_id": "$number", "address": "127.0.0.1:1"},
    undo=lambda sent: Example("Cluster/RemoveNode", {"node_id": sent["node_id"]}),
)
LOG_IN = Example("Authentication/LogIn", {"issuer": "ci", "request": "$csr", "token": "$token"})
DOMAIN_CHANGES = [
    change(1, "corp.example", lambda name: Example("Cluster/SetDomain", {"domain": name})),
    Example(
        "Cluster/SetDomain",
        {"domain": "corp.example", "is_local": True},
        undo=lambda sent: Example("Cluster/SetDomain", {"domain": sent["domain"]}),
    ),
]
REFLECTION_QUERIES = {
    "file_by_filename": "lapse/v1/grants.proto",
    "file_containing_symbol": "lapse.v1.Grants",
    "file_containing_extension": {"containing_type": "lapse.v1.Grant"},
    "all_extension_numbers_of_type": "lapse.v1.Grant",
    "list_services": "*",
}

# The empty request is valid for these methods.
LISTS = """Audit/Query Audit/Head Cluster/Status Cluster/ListMembers Cluster/ListRoles Eligibilities/List
    Eligibilities/ListCampaigns Enforcement/ListPoints Enforcement/ListSessions Enforcement/ListExposures Grants/List
    Grants/ListOffers Grants/Watch Lifecycle/GetSettings Lifecycle/ListHolds Lifecycle/ListHeld Locks/List Logins/List
    Logins/ListIssuers Logins/ListAccounts Policies/List Reviews/List RoleExpiries/List Scim/ListClients
    Scim/ListResources Scim/ListLeavers Standing/ListScans Standing/ListFindings Tasks/List
    Enforcement/ListDenials""".split()

EXAMPLES = [
    # Grants
    Example("Grants/Request", {**ACCESS, "labels": [{"key": "team", "value": "web"}]}, "dev1"),
    Example("Grants/Request", {"extends": "$active", "justification": "more"}, "dev1"),
    Example("Grants/Approve", {"grant_id": "$pending", "comment": "yes"}, "oncall"),
    Example("Grants/Deny", {"grant_id": "$pending", "comment": "no"}, "oncall"),
    Example("Grants/Cancel", {"grant_id": "$pending"}, "dev1"),
    Example("Grants/Use", {"grant_id": "$counted"}, "proxy1"),
    Example("Grants/SetToken", {"grant_id": "$active", "token_sha256": "$hash"}, "dev1"),
    Example("Grants/Complete", {"grant_id": "$active"}, "dev1"),
    Example("Grants/Revoke", REVOCATION),
    Example("Grants/BulkRevoke", BULK_REVOCATION),
    Example("Grants/Get", {"grant_id": "$active"}),
    Example("Grants/Check", QUERY, "proxy1"),
    Example("Grants/Explain", QUERY),
    Example("Grants/Preview", {"items": [{"resource": "web/a", "action": "read"}]}, "dev1"),
    Example("Grants/FindOffer", {"resource": "web/a", "actions": ["read"]}, "dev1"),
    Example("Reviews/Close", {"grant_id": "$break_glass", "verdict": 1, "comment": "justified"}, "oncall"),
    # Policies, roles and eligibility
    *put_and_remove("Policies/Apply", "Policies/Remove", "policy", POLICY),
    change(2, "swept", lambda name: remove("Logins/RemoveIssuer", name), issuer={**ISSUER, "person": PERSON}),
    change(3, "swept", lambda name: remove("Policies/Remove", name), policy=POLICY),
    change(4, "swept", lambda name: remove("Eligibilities/Remove", name), eligibility=ELIGIBILITY),
    change(5, "user:dev5", remove_roles, roles={"roles": ["auditor"]}),
    *ELIGIBILITIES,
    Example("Eligibilities/Certify", {"name": "swept", "expires_ms": -HOUR_MS}, before=ELIGIBILITIES[0]),
    *put_and_remove("Eligibilities/StartCampaign", "Eligibilities/CloseCampaign", "campaign", CAMPAIGN),
    Example(
        "Cluster/SetRoles",
        {"binding": {"member": "user:dev5", "roles": ["enforcer"], "scope": ["web/a"]}},
        undo=lambda sent: remove_roles(sent["binding"]["member"]),
    ),
    Example(
        "RoleExpiries/Set",
        {"binding": {"member": "user:dev5", "roles": ["auditor"]}, "expires_ms": -HOUR_MS, "reason": "audit"},
        undo=lambda sent: remove_roles(sent["binding"]["member"]),
    ),
    # Identity
    LOCK,
    lift("Locks/Unlock", "subject:user:dev3")._replace(before=LOCK),
    Example("Locks/Offboard", {"subject": "user:dev6", "reason": "left", **COMMITTED}),
    *put_and_remove("Logins/PutIssuer", "Logins/RemoveIssuer", "issuer", {**ISSUER, "workloads": [WORKLOAD]}),
    Example("Logins/TryIssuer", {"issuer": {**ISSUER, "person": PERSON}}),
    ACCOUNT,
    remove("Logins/RemoveAccount", "corp id4")._replace(before=ACCOUNT),
    remove("Logins/FreeName", "user:dev4")._replace(before=ACCOUNT),
    Example("Logins/LogOut", {"subject": "spiffe://example.org/ci/job", "reason": "done", **COMMITTED}, before=LOG_IN),
    LOG_IN,
    Example("Authentication/LogIn", {"issuer": "corp", "request": "$csr", "device_code": "$device_code"}),
    Example("Authentication/Renew", "$renewal"),
    Example("Authentication/RevokeToken", {"issuer": "corp", "refresh_token": "unknown"}),
    Example("Authentication/Describe", {"issuer": "corp"}),
    Example("Authentication/BeginDevice", {"issuer": "corp", "request": "$csr"}),
    *put_and_remove(
        "Scim/PutClient", "Scim/RemoveClient", "scim_client", {"name": "hr", "issuer": "corp", "token_sha256": "$hash"}
    ),
    lift("Scim/Enable", "corp id4")._replace(code="NOT_FOUND"),
    Example("Lifecycle/SetSettings", {"settings": {"movers_max": 5}}),
    Example("Lifecycle/Confirm", {"name": "movers", "reason": "intended", "people": 1}, code="NOT_FOUND"),
    remove("Lifecycle/Dismiss", "movers")._replace(code="NOT_FOUND"),
    # Enforcement points
    Example("Enforcement/GetBarrier", {"grant_id": "$revoked"}),
    Example("Enforcement/Subscribe", {"registration": REGISTRATION}, "proxy1"),
    Example("Enforcement/Subscribe", {"preview_registration": {}}, "proxy1", code="INVALID_ARGUMENT"),
    report(ping={"sequence": 1}),
    report(ack={}),
    report(session_started={"session": "$id", "grant_id": "$active", "sequence": 1}),
    report(session_ended={"session": "$id", "grant_id": "$active", "sequence": 1}),
    report(use={"request_id": "$name", "grant_id": "$counted"}),
    report(use_batch={"sequence": 1, "uses": [{"grant_id": "$active", "count": 1, "first_ms": 1, "last_ms": "$now"}]}),
    report(exposures={"version": 2, "sessions": [{"id": "$id", "grants": [{"grant_id": "$active"}], "reason": "x"}]}),
    report(refusal={**QUERY, "reason": "NO_GRANT", "count": 1}),
    report(denial_progress={"started_ms": 1, "from_ms": 1, "through_ms": 2, "refusals_sent": 1}),
    report(goodbye={}),
    Example("Enforcement/OpenSecondStream", SECOND_STREAM, "proxy1"),
    Example("Enforcement/OpenSecondStream", {}, "proxy1", first=SECOND_STREAM),
    Example("Enforcement/FindPoints", {"grant_id": "$active"}, "dev1"),
    Example("Enforcement/EndSession", {"session": "$id", "reason": "idle"}, code="NOT_FOUND"),
    Example("Enforcement/VerifyRevocations", {"requester": "user:dev1"}),
    Example("Enforcement/ResolveExposure", {"id": 1, "reason": "verified"}, code="NOT_FOUND"),
    Example(
        "Enforcement/SetCatalog",
        {"catalog": {"point": "$point", "entries": [{"resource": "db/a", "actions": ["read"]}]}},
        "proxy1",
    ),
    Example(
        "Standing/Report",
        {
            "scan": {
                "resource": "db/a",
                "program": "proxy",
                "interval_ms": 1,
                "changes": [{"kind": "a", "account": "b"}],
            }
        },
        "proxy1",
    ),
    Example("Standing/FindLeavers", {"names": ["user:dev6"]}, "proxy1"),
    Example(
        "Cluster/ReportProbe", {"report": {"target": "a", "kind": "b", "resource": "web/a", "rounds": 1}}, "auditor"
    ),
    # The cluster and its audit log
    Example("Cluster/Standby", {"primary_node": 2}, "proxy1", code="DEADLINE_EXCEEDED"),
    *DOMAIN_CHANGES,
    Example("Cluster/RegisterCertificate"),
    Example("Cluster/Find", {"name": "user:dev1"}),
    Example("Cluster/TransferLeadership", {"node_id": 1}),
    Example("Cluster/Prefer", {"nodes": [{"id": 1}]}),
    Example("Cluster/SetTime", {"time_ms": 10**12, "keep_grants": True}, code="FAILED_PRECONDITION"),
    Example("Cluster/Open", {"epoch": 1}, code="FAILED_PRECONDITION"),
    Example("Cluster/Upgrade", {"skip_points": ["old"]}),
    NODE,
    Example("Cluster/RemoveNode", {"node_id": 99}, code="NOT_FOUND"),
    Example("Cluster/Backup"),
    Example("Cluster/ConfirmBackup", {"time_ms": "$now"}),
    Example("Audit/Tail", {"from_revision": 1, "to_revision": 2}),
    Example("Audit/Evidence", {"grant_id": "$revoked"}),
    *map(Example, LISTS),
    # Standard services
    Example("grpc.health.v1.Health/Check"),
    Example("grpc.health.v1.Health/Watch"),
    *(
        Example(f"grpc.reflection.{version}.ServerReflection/ServerReflectionInfo", {name: value})
        for version in ("v1", "v1alpha")
        for name, value in REFLECTION_QUERIES.items()
    ),
]

# RPCs without an example, each with the reason.
EXEMPT = {}

if __name__ == "__main__":
    for example in EXAMPLES:
        text = json.dumps(example.request)
        print(f'{{"/lapse.v1.{example.method}", "user:{example.caller}", {json.dumps(text)}}},')
