"""Tests that an agent resolves its exposure after a reboot, but not on a replica of its disk."""

import json
import signal

import pytest

from tests.e2e.agent.restarts import WebProxy, is_closed
from tests.support import harness
from tests.support.harness import BUILD, Cluster, eventually


@pytest.fixture(scope="module")
def cluster():
    if harness.run("capsh", "--has-p=cap_net_admin", check=False).returncode:
        pytest.skip("requires CAP_NET_ADMIN")
    with Cluster(nodes=1) as started:
        yield started


class Machine(WebProxy):
    """A proxy whose agent has a simulated boot ID and hardware address."""

    def __init__(self, cluster, is_container=False, has_logins=False):
        self.variables = ["LAPSE_TEST_CONTAINER=1"] * is_container
        self.boot, self.address, self.has_logins = "1", "A", has_logins
        super().__init__(cluster, lease_ms=1000)

    def get_settings(self):
        if not self.has_logins:
            return super().get_settings()
        path = self.cluster.dir / self.name
        return f"[point]\ntermination = sessions\n[local]\nlisten = unix:{path}.sock\nstate = {path}.sessions"

    def start(self):
        if self.has_logins:
            self.config.write_text(self.config.read_text().replace("[http]", "[metrics]"))
        boot_id = self.cluster.dir / f"{self.name}.boot"
        boot_id.write_text(self.boot)
        library = f"LD_PRELOAD={BUILD}/tests/e2e/libother-machine.so"
        machine = [library, f"LAPSE_TEST_BOOT_ID={boot_id}", f"LAPSE_TEST_ADDRESS={self.address}", *self.variables]
        self.agent.args = ["env", *machine, self.program, "--config", self.config]
        super().start()

    def crash_and_revoke(self, grant):
        self.agent.stop(signal.SIGKILL)
        self.cluster.lapse("operator", "revoke", grant.id, "--reason", "laptop lost", code=7)

    def start_as(self, boot, address):
        self.boot, self.address = boot, address
        self.start()


@pytest.mark.parametrize(
    "is_container, boot, address, resolution",
    [(False, "1", "A", "VERIFIED"), (False, "2", "A", "INFERRED"), (True, "2", "B", "INFERRED")],
    ids=["restart", "reboot", "recreated container"],
)
def test_the_same_machine_resolves_its_exposure(cluster, is_container, boot, address, resolution):
    with Machine(cluster, is_container) as site:
        grant = site.grant()
        client = site.open(grant)
        site.crash_and_revoke(grant)
        site.start_as(boot, address)
        eventually("the exposure is resolved", lambda: not cluster.exposures(site.name))
        assert is_closed(client)
        output = cluster.output("operator", "barrier", grant.id)
        assert ("Inferred, not verified" in output) == (resolution == "INFERRED")
        document = json.loads(cluster.lapse("operator", "evidence", grant.id, "--output", "json", code=None).stdout)
        assert f"RESOLUTION_{resolution}" in json.dumps(document)


@pytest.mark.parametrize("has_logins", [False, True], ids=["connections", "logins"])
def test_G5_a_replica_resolves_only_its_own_exposures(cluster, has_logins):
    with Machine(cluster, has_logins=has_logins) as site:
        first = site.grant()
        site.crash_and_revoke(first)
        site.start_as("2", "B")
        second = site.grant()
        site.crash_and_revoke(second)
        site.start_as("3", "B")
        eventually(
            "a scan is complete", lambda: cluster.lapse("operator", "barrier", second.id, code=None).returncode == 0
        )
        cluster.lapse("operator", "barrier", first.id, code=7)
