"""The current `lapse cluster plan` takes over the plan of every supported release, with its installed machines."""

import json

import pytest

from tests.releases.directories import RecordedDirectory
from tests.releases.plan_files import AGENT, NODE, REMOVED_AGENT, RecordedMachines
from tests.releases.recording import SUPPORTED_RELEASES
from tests.support.harness import LAPSED, run
from tests.support.planned_machines import STEPS

pytestmark = pytest.mark.no_sanitizer

# The files that the plan keeps, and the keys, certificates and settings that it has installed.
KEPT = "prod/pki/*", "prod/recovery/*", "prod/*/*.conf", "prod/*/*.pem", "127.*/etc/lapse/*.*"


@pytest.fixture
def machines():
    case = RecordedMachines()
    case.setUp()
    yield case
    case.doCleanups()


def read_settings(plan):
    return {line for line in (plan / "plan.conf").read_text().splitlines() if not line.startswith("#")}


@pytest.mark.parametrize("release", SUPPORTED_RELEASES, ids=lambda path: path.name)
def test_the_plan_keeps_its_cluster_and_completes_the_removal_of_an_agent(machines, release):
    expected, work = json.loads((release / "plan.json").read_text()), machines.work
    RecordedDirectory(release / "plan.tar.xz").unpack(work)
    machines.set_time(expected["time_s"])
    run(LAPSED, "confirm-move", "--data-dir", work / NODE / "var/lib/lapse")
    machines.systemctl(NODE, "enable", "lapsed")
    # The revocation adds a CRL to the CA files.
    paths = [path for pattern in KEPT for path in work.glob(pattern) if REMOVED_AGENT not in str(path)]
    kept = {path: path.read_text() for path in paths if path.name not in ("ca.pem", "authorities.pem")}
    settings, removed = read_settings(machines.dir), work / "removed.pem"
    removed.write_text((work / REMOVED_AGENT / "etc/lapse/agent.pem").read_text())

    # Before 1.0.0-rc.5, an agent was check-only by default. The upgrade adds this line to the plan, which installs it.
    config = machines.dir / f"agent-{AGENT}/agent.conf"
    if "\ntermination = " not in kept[config]:
        config.write_text(kept[config] + "[point]\ntermination = none\n")
        kept[config] = kept[work / AGENT / "etc/lapse/agent.conf"] = config.read_text()

    machines.plan()
    assert settings <= read_settings(machines.dir)
    assert "warning" not in machines.run_sh(*STEPS).stderr

    assert {path: path.read_text() for path in kept} == kept
    assert machines.list_json("cluster", "status")[0]["cluster"] == expected["cluster"]
    assert machines.list_roles() == {
        name: roles for name, roles in expected["roles"].items() if REMOVED_AGENT not in name
    }
    assert [point["id"] for point in machines.list_json("points")] == [f"agent-{AGENT}"]
    assert machines.is_revoked(removed) and not machines.is_revoked(work / AGENT / "etc/lapse/agent.pem")
