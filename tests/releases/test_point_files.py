"""The current enforcement points continue from the state directories of every supported release."""

import json
import shutil
import signal
import socket

import pytest

from tests.releases.directories import RecordedDirectory
from tests.releases.point_files import (
    MCP_SERVER_PORT,
    STATE,
    PointCluster,
    connect_program,
    psql,
    read_start_time,
    simulated_machine,
)
from tests.releases.recording import SUPPORTED_RELEASES
from tests.support.harness import LAPSE, WAIT_TIMEOUT_S, eventually, is_built, postgres_programs, run
from tests.support.namespaces import require_own_network
from tests.support.proxies import fetch

pytestmark = [pytest.mark.isolated(by=simulated_machine), pytest.mark.suite("integrations"), pytest.mark.no_sanitizer]

# The table of the file `backends` (client/integrations/proxy/backend_file.c), as the releases have written it.
BACKEND_SLOTS, BACKEND_BYTES = 32768, 24
OTHER_FIRST_PORT = 19440


@pytest.fixture(scope="module", params=SUPPORTED_RELEASES, ids=lambda path: path.name)
def cluster(request):
    if not (is_built("proxy") and is_built("mcp") and postgres_programs()):
        pytest.skip("requires a build with all integrations, and PostgreSQL")
    expected = json.loads((request.param / "points.json").read_text())
    with PointCluster(expected["time_s"], lease_ms=60000) as unpacked:
        unpacked.expected, unpacked.files = expected, RecordedDirectory(request.param / "points.tar.xz")
        unpacked.stack.callback(shutil.rmtree, STATE)
        unpacked.files.unpack(STATE)
        unpacked.resume()
        yield unpacked


def substitute(path, recorded, current):
    """Replaces a value that the kernel has chosen, such as a PID, in a recorded file."""
    text = path.read_text()
    assert text.count(recorded) == 1
    path.write_text(text.replace(recorded, current))


def assert_same_location(cluster, name):
    def list_locations():
        return [each["locations"] for each in cluster.query("points") if each["id"] == name and "locations" in each]

    assert eventually(f"{name} has registered", list_locations) == [cluster.expected["locations"][name]]


def wait_resolved(cluster, name):
    eventually(f"{name} has resolved the recorded exposure", lambda: not cluster.list_exposures(name))


def test_an_agent_waits_for_the_recorded_program(cluster):
    agent = cluster.create_point("programs").start()
    assert_same_location(cluster, "programs")
    assert "\nlapse_agent_programs_disconnected 1\n" in fetch(agent.ready_port, "/metrics")[2]
    assert cluster.list_exposures("programs")
    stream, _ = connect_program(agent)
    wait_resolved(cluster, "programs")
    stream.close()
    assert agent.stop() == 0


def test_an_agent_terminates_the_recorded_pam_session(cluster):
    client, recorded = cluster.spawn("sleep", 1000), cluster.expected["pam_client"]
    (session,) = (STATE / "pam/sessions").iterdir()
    current = f'"pid":{client.pid},"start":{read_start_time(client.pid)},'
    substitute(session, f'"pid":{recorded["pid"]},"start":{recorded["start"]},', current)
    agent = cluster.create_point("pam").start()
    grant = cluster.expected["grants"]["pam"]
    eventually("the agent supervises the session", lambda: "pts/3" in cluster.output("ops", "sessions"))
    assert client.poll() is None
    cluster.lapse("ops", "revoke", grant, "--reason", "the test is over", "--until", "committed")
    eventually("the agent terminates the session", lambda: client.poll() is not None)
    assert agent.stop() == 0


def test_an_agent_keeps_the_location_of_its_connections(cluster):
    require_own_network()
    recorded = (STATE / "connections/connections/location-id.saved").read_text()
    agent = cluster.create_point("connections").start()
    assert (STATE / "connections/connections/location-id").read_text() == recorded
    assert agent.stop() == 0


@pytest.mark.parametrize("name, records", [("mcp-command", "server-*"), ("mcp-url", "calls-*")])
def test_a_gateway_verifies_the_records_of_the_killed_gateway(cluster, name, records):
    inode = (STATE / name / "location-id").stat().st_ino
    substitute(STATE / name / "location", f" {cluster.expected['inodes'][name]} ", f" {inode} ")
    (record,) = (STATE / name).glob(records)
    assert cluster.list_exposures(name)
    with socket.create_server(("127.0.0.1", MCP_SERVER_PORT)):
        gateway = cluster.create_point(name).start()
        assert_same_location(cluster, name)
        wait_resolved(cluster, name)
        assert not record.exists()
        assert gateway.stop(signal.SIGINT) == 0


def test_the_proxy_keeps_the_label_of_an_unreachable_server(cluster):
    (path,) = (STATE / "proxy").glob("server-*")
    recorded, proxy = json.loads(path.read_text()), cluster.create_point("proxy").launch()
    assert_same_location(cluster, "proxy")
    assert recorded.items() <= json.loads(path.read_text()).items()
    assert proxy.stop(signal.SIGINT) == 0


def test_the_proxy_terminates_the_recorded_backend_before_an_unknown_one(cluster):
    cluster.start_postgres()
    (_, pid, start_s), (_, unknown, _) = (cluster.open_backend(*psql("orders_read")) for _ in range(2))
    recorded = cluster.expected["backend"]
    with open(STATE / "proxy/backends", "r+b") as table:
        table.seek(recorded["pid"] % BACKEND_SLOTS * BACKEND_BYTES)
        entry = table.read(BACKEND_BYTES).replace(
            b"%x.%x" % (recorded["start_s"], recorded["pid"]), b"%x.%x" % (start_s, pid)
        )
        table.seek(pid % BACKEND_SLOTS * BACKEND_BYTES)
        table.write(entry.ljust(BACKEND_BYTES, b"\0")[:BACKEND_BYTES])

    def list_backends():
        return run(*psql(), "-c", "select pid from pg_stat_activity where usename = 'orders_read'").stdout.split()

    proxy = cluster.create_point("proxy").start()
    eventually("the proxy terminates the recorded backend", lambda: str(pid) not in list_backends())
    assert str(unknown) in list_backends()
    assert proxy.stop(signal.SIGINT) == 0


def test_the_statement_log_of_the_proxy_is_verified(cluster):
    command = LAPSE, "audit", "verify", STATE / "export.jsonl", "--keys", STATE / "keys.json"
    assert "1 session" in run(*command, "--statements", STATE / "statements.jsonl").stdout


def copy_state(cluster, directory, *names):
    """Returns a state directory that has only these files of a recorded agent."""
    for name in names:
        (directory / name).write_bytes(cluster.files.contents[f"programs/{name}"])
    return directory


@pytest.mark.parametrize("name", ["dns-cache", "members"])
def test_an_agent_finds_the_node_at_the_stored_address(cluster, tmp_path, name):
    agent = cluster.create_point("programs", state=copy_state(cluster, tmp_path, name)).start()
    assert agent.stop() == 0


def test_an_agent_rejects_a_cluster_that_has_lost_the_recorded_history(cluster, tmp_path):
    with PointCluster(cluster.time_s, cluster.lease_ms, OTHER_FIRST_PORT) as other:
        other.node.dir = other.dir / "node1"
        other.create()
        agent = other.create_point(
            "programs", state=copy_state(cluster, tmp_path, "dns-cache", "history.json")
        ).launch()
        eventually("the agent reports the loss", lambda: "the cluster was rolled back" in agent.log())
        assert fetch(agent.ready_port, "/readyz")[0] != 200


def test_an_agent_reads_the_recorded_head(cluster, tmp_path):
    """The other tests show that an agent accepts the intact file."""
    head = copy_state(cluster, tmp_path, "audit-head.json") / "audit-head.json"
    head.write_bytes(head.read_bytes()[:100])
    agent = cluster.create_point("programs", state=tmp_path).launch()
    assert agent.process.wait(WAIT_TIMEOUT_S) != 0
    assert f"{head} does not contain a valid signed audit log head" in agent.log()
