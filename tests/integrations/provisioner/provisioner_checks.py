"""Queries and waits that the tests of the provisioner's backends share."""

from tests.support.harness import eventually, principal

EXIT_FAILED, ABSENT = 5, 7  # Exit codes of `lapse revoke`.
ENFORCED, FAILED = 1, 3  # Outcomes of a barrier.


def outcome(cluster, grant):
    return cluster.call("operator", "Enforcement", "GetBarrier", grant_id=grant.id).barrier.outcome


def wait_enforced(cluster, grant):
    eventually("no exposure matches the revocation", lambda: outcome(cluster, grant) == ENFORCED, pause_s=0.2)


def exposures(cluster, resource):
    return cluster.lapse("operator", "exposures", "--resource", resource).stdout


def wait_scanned(cluster, resource):
    eventually("the absence is resolved", lambda: "ABSENT" not in exposures(cluster, resource), pause_s=0.2)


def exceed_exposure_grants(cluster, resource):
    """Activates LIMIT_EXPOSURE_GRANTS grants that give no role. If the provisioner then becomes absent, its exposure
    cannot list all grants and covers its whole scope."""
    for _ in range(128):
        cluster.request_active(resource=resource, subject=principal("dev2"), actions=["connect"])
