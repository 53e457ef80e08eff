"""Records the state directories of all kinds of enforcement point, most of which are killed while they have sessions.

The files identify their machine and their path, because a later process resolves the exposures of an earlier one only
at the same location. The recording and its tests therefore run on a simulated machine, which is a set of namespaces.
points.tar.xz also has the data directory of the node, with those exposures."""

import contextlib
import http.client
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import unittest

from tests.releases.directories import pack_directory, read_machine_identifiers
from tests.releases.recording import START_S, SmallCluster, write_json
from tests.support.harness import LAPSE, ROOT, as_user, eventually, free_ports, postgres_programs, run
from tests.support.namespaces import ISOLATE
from tests.support.proxies import Process, fetch

FIRST_PORT, PROTECTED_PORT, MCP_SERVER_PORT, POSTGRES_PORT = 19430, 19433, 19434, 19435
STATE = pathlib.Path("/var/opt/lapse")
POSTGRES = pathlib.Path("/var/opt/postgres")
# Only the recording's /etc/hosts has this name of the node, so the tests depend on the stored addresses.
NODE_NAME = "node1.recorded.example"
# The empty /sys/fs/cgroup keeps the agent from moving sessions into cgroups of the real machine.
MACHINE_SCRIPT = """
replace() { echo "$2" >"/var/opt/${1##*/}" && mount --bind "/var/opt/${1##*/}" "$1"; }
mount -t tmpfs -o mode=755 lapse-test /var/opt
mount -t tmpfs lapse-test /sys/fs/cgroup
mount -t tmpfs lapse-test /dev/shm
echo recorded >/proc/sys/kernel/hostname
replace /etc/machine-id 00000000000000000000000000000001
replace /proc/sys/kernel/random/boot_id 00000000-0000-4000-8000-000000000002
replace /etc/hosts '127.0.0.1 localhost'
replace /etc/nsswitch.conf 'hosts: files'
exec "$@"
"""
# Runs a command as process 1. The new /proc needs the simulated boot ID again.
CONTAINER = (
    *("unshare", "--pid", "--mount-proc", "--kill-child", "sh", "-ec"),
    *('mount --bind /var/opt/boot_id /proc/sys/kernel/random/boot_id; exec "$@"', "sh"),
)
COMMON_CONFIG = """
[cluster]
endpoints = {endpoint}
certificate = {certificate}
key = {key}
ca-file = {ca}
[metrics]
listen = 127.0.0.1:{metrics_port}
[point]
id = {name}
lease-ms = {lease_ms}
state-directory = {state}
"""
# The command of each enforcement point, the resource of its grant, and the rest of its configuration.
POINTS = {
    "connections": (
        "agent",
        "web/shop",
        (
            "scope = web/*\n[http]\nlisten = 127.0.0.1:{port}\nproxy = haproxy\n"
            f"[connections]\nports = {PROTECTED_PORT}\n"
            "[map all]\nsubject = user:${{header:X-Forwarded-User}}\nresource = web/${{path}}\naction = read\n"
        ),
    ),
    "programs": ("agent", "chat/room", "scope = chat/*\ntermination = sessions\n[http]\nlisten = 127.0.0.1:{port}\n"),
    "pam": (
        "agent",
        "host/web1",
        "scope = host/*\ntermination = sessions\n[local]\nlisten = unix:/var/opt/pam.sock\nstate = {state}/sessions\n",
    ),
    "proxy": (
        "proxy",
        "db/orders",
        (
            f"[proxy]\nlisten = 127.0.0.1:{{port}}\n[database orders]\nresource = db/orders\ndatabase = postgres\n"
            f"server = unix:{POSTGRES}/.s.PGSQL.{POSTGRES_PORT}\n"
            "session-roles = no\nrole.read = orders_read\nstatements = {state}.jsonl\n"
        ),
    ),
    "mcp-command": ("mcp", "mcp/command/*", "[server]\nname = command\n[agents]\nlisten = http://127.0.0.1:{port}\n"),
    "mcp-url": (
        "mcp",
        "mcp/url/*",
        (
            f"[server]\nname = url\nurl = http://127.0.0.1:{MCP_SERVER_PORT}/mcp\n"
            "[agents]\nlisten = http://127.0.0.1:{port}\n"
        ),
    ),
}
SCHEMA = """
CREATE ROLE lapse_proxy LOGIN; GRANT pg_signal_backend, pg_read_all_stats TO lapse_proxy;
CREATE ROLE orders_read LOGIN VALID UNTIL '1970-01-01';
REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC;
"""
# Opens a session as pam_lapse does, prints the agent's response, and keeps running.
PAM_SESSION = """
import json, signal, socket
with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as agent:
    agent.connect("/var/opt/pam.sock")
    check = {"subject": "user:requester1", "resource": "host/web1", "action": "read"}
    agent.send(json.dumps({"op": "session_begin", "description": "pts/3", "end_processes": True} | check).encode())
    print(agent.recv(65536).decode(), flush=True)
signal.pause()
"""
JSON = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}


@contextlib.contextmanager
def simulated_machine():
    """For the marker `isolated`. Yields the prefix of a command that runs on the recorded machine."""
    prefix = ["unshare", "--mount", "--uts", "--propagation", "private", "sh", "-ec", MACHINE_SCRIPT, "sh"]
    if os.geteuid() != 0 or run(*prefix, "true", check=False).returncode != 0:
        raise unittest.SkipTest("a machine with another name and another ID requires root (CAP_SYS_ADMIN)")
    yield prefix


class PointCluster(SmallCluster):
    def __init__(self, time_s, lease_ms, first_port=FIRST_PORT):
        super().__init__(time_s, first_port)
        self.lease_ms = lease_ms
        self.settings["listen-advertise-client"] = self.node.endpoint
        self.node.dir = STATE / "node1"

    def create_pki(self):
        super().create_pki()
        for file in self.pki.files("node1")[:2]:
            file.unlink()
        self.pki.issue("node1", "lapse/node/1", ["127.0.0.1", NODE_NAME])

    def create_point(self, name, prefix=(), state=None):
        """Returns the process of one of POINTS, which is not started yet. Its attribute `port` is its own listener."""
        (command, _, rest), (port, metrics_port), config = POINTS[name], free_ports(2), self.dir / f"{name}.conf"
        values = dict(zip(("certificate", "key", "ca"), self.pki.files("proxy1"), strict=True))
        values |= {"endpoint": f"{NODE_NAME}:{self.node.client_port}", "port": port, "metrics_port": metrics_port}
        text = (COMMON_CONFIG + rest).format(name=name, lease_ms=self.lease_ms, state=state or STATE / name, **values)
        config.write_text(text)
        server = ["--", "sleep", "1000"] if name == "mcp-command" else []
        point = Process(name, self.dir, *prefix, LAPSE, command, "--config", config, *server, ready_port=metrics_port)
        point.port = port
        self.stack.callback(point.stop, signal.SIGKILL)
        return point

    def spawn(self, *args, **options):
        """Starts a program that is killed when the cluster stops."""
        process = self.stack.enter_context(subprocess.Popen(list(map(str, args)), text=True, **options))
        self.stack.callback(process.kill)
        return process

    def list_exposures(self, point):
        return [exposure for exposure in self.query("exposures") if exposure["point"] == point]

    def start_postgres(self):
        # The server uses the real clock, because faketime does not work across a change of the user.
        user, programs = ["env", "-u", "LD_PRELOAD", "-C", "/", *as_user("nobody", "nogroup")], postgres_programs()
        run("install", "-d", "-o", "nobody", POSTGRES)
        self.stack.callback(run, "rm", "-rf", POSTGRES)
        run(*user, programs / "initdb", "--no-sync", "--locale=C", "--username=postgres", POSTGRES)
        options = "-D", POSTGRES, "-k", POSTGRES, "-p", POSTGRES_PORT, "-h", "", "-F"
        server = Process("postgres", self.dir, *user, programs / "postgres", *options).start()
        self.stack.callback(server.stop, signal.SIGINT)
        eventually("PostgreSQL is ready", lambda: run(*psql(), "-c", SCHEMA, check=False).returncode == 0)

    def open_backend(self, *command):
        """Starts psql, and returns the process, and the PID and the start time (Unix time) of its backend."""
        client = self.spawn(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        client.stdin.write(
            "select pid, floor(extract(epoch from backend_start)) from pg_stat_activity where pid = pg_backend_pid();\n"
        )
        client.stdin.flush()
        pid, start_s = map(int, client.stdout.readline().split("|"))
        return client, pid, start_s


def psql(role="postgres"):
    return postgres_programs() / "psql", "-XAtq", f"host={POSTGRES} port={POSTGRES_PORT} user={role} dbname=postgres"


def read_start_time(pid):
    """Returns the start time of a process, in clock ticks since the boot."""
    return int(pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19])


def connect_program(agent):
    """Opens the event stream of a program that closes its own connections. Returns the connection and its first
    event."""
    stream = http.client.HTTPConnection("127.0.0.1", agent.port)
    stream.request("GET", "/v1/connections?version=2&program=chat")
    stream.response = stream.getresponse()
    return stream, next(json.loads(line[5:]) for line in stream.response if line.startswith(b"data:"))


def open_program_connection(cluster, agent):
    stream, event = connect_program(agent)
    cluster.stack.callback(stream.close)
    check = {"subject": "user:requester1", "resource": "chat/room", "action": "read"}
    body = json.dumps(check | {"program": event["program"], "connection": "1"})
    assert json.loads(fetch(agent.port, "/v1/check", JSON, "POST", body)[2])["permit"]


def open_pam_session(cluster):
    client = cluster.spawn(sys.executable, "-c", PAM_SESSION, stdout=subprocess.PIPE)
    assert json.loads(client.stdout.readline())["permit"]
    return {"pid": client.pid, "start": read_start_time(client.pid)}


def open_database_sessions(cluster, proxy):
    """Completes one session, which fills the statement log. Returns the backend of another session."""
    certificate, key, ca = cluster.pki.files("requester1")
    address = f"host=127.0.0.1 port={proxy.port} user=read dbname=orders sslmode=verify-ca"
    command = *psql()[:2], f"{address} sslrootcert={ca} sslcert={certificate} sslkey={key}"
    run(*command, "-c", "select 'recorded'")
    eventually("the session has an end record", lambda: cluster.query("audit", "query", "--type", "SESSION_ENDED"))
    (STATE / "statements.jsonl").write_bytes((STATE / "proxy.jsonl").read_bytes())
    (STATE / "export.jsonl").write_text(cluster.output("ops", "audit", "export"))
    (STATE / "keys.json").write_text(cluster.output("ops", "audit", "keys"))
    _, pid, start_s = cluster.open_backend(*command)
    return {"pid": pid, "start_s": start_s}


def start_mcp_server(cluster, gateway, grant):
    """Makes the gateway start its server, which never responds."""
    token = cluster.output("requester1", "token", grant).strip()
    client = {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "recording", "version": "1"}}
    request = json.dumps({"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": client})

    def has_record():
        connection = cluster.stack.enter_context(
            contextlib.closing(http.client.HTTPConnection("127.0.0.1", gateway.port))
        )
        if not any((STATE / "mcp-command").glob("server-*")):
            connection.request("POST", "/mcp", request, JSON | {"Authorization": f"Bearer {token}"})
        return any(path.stat().st_size > 0 for path in (STATE / "mcp-command").glob("server-*"))

    eventually("the server's supervisor has filled its record", has_record, pause_s=0.5)


def record_on_machine(release, secrets):
    STATE.mkdir()
    pathlib.Path("/var/opt/hosts").write_text(f"127.0.0.1 localhost {NODE_NAME}\n")  # It is mounted on /etc/hosts.
    with PointCluster(START_S, lease_ms=3000) as cluster:
        cluster.create()
        cluster.start_postgres()
        cluster.stack.enter_context(socket.create_server(("127.0.0.1", MCP_SERVER_PORT)))
        grants = {name: cluster.grant(row[1], "call" if row[0] == "mcp" else "read") for name, row in POINTS.items()}
        # As process 1 of a container, the gateway is killed together with its supervisors, which leave their record.
        points = {
            name: cluster.create_point(name, CONTAINER if name == "mcp-command" else ()).start() for name in POINTS
        }
        backend = open_database_sessions(cluster, points["proxy"])
        open_program_connection(cluster, points["programs"])
        pam_client = open_pam_session(cluster)
        start_mcp_server(cluster, points["mcp-command"], grants["mcp-command"])
        for name in POINTS:
            eventually(f"{name} has stored a signed head", (STATE / name / "audit-head.json").exists)
        locations = {point["id"]: point["locations"] for point in cluster.query("points")}
        assert points.pop("connections").stop() == 0
        for point in points.values():
            point.stop(signal.SIGKILL)
        # The cluster deregisters a silent point when a barrier waits for it.
        cluster.lapse("ops", "lock", "subject", "user:locked", "--reason", "recording", "--yes", code=None)
        eventually("the points have exposures", lambda: all(map(cluster.list_exposures, points)))
        expected = {
            "time_s": cluster.read_time_s(),
            "grants": grants,
            "locations": locations,
            "backend": backend,
            "pam_client": pam_client,
            "inodes": {name: (STATE / name / "location-id").stat().st_ino for name in ("mcp-command", "mcp-url")},
        }
        assert cluster.node.kill(signal.SIGTERM) == 0
        pack_directory(release / "points.tar.xz", STATE, sorted(os.listdir(STATE)), secrets, keeps_root=True)
    write_json(release / "points.json", expected)


def record(release):
    with simulated_machine() as prefix:
        secrets = b" ".join(read_machine_identifiers()).decode()
        run(ISOLATE, *prefix, sys.executable, "-m", __name__, release, input=secrets, cwd=ROOT)


if __name__ == "__main__":
    record_on_machine(pathlib.Path(sys.argv[1]), sys.stdin.buffer.read().split())
