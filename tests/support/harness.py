"""Runs real `lapsed` processes on loopback, and calls them with a third-party gRPC client (Debian's grpcio).

A Cluster uses one temporary directory, with keys under pki/ and a data directory, configuration and log for each node.
This module starts every process and terminates it by its pid. `with Cluster() as cluster:` cleans up completely, even
after a failure, and logs.py keeps the logs. With LAPSE_KEEP=1, the whole directory remains. Timeouts are long enough
for a busy machine: `eventually` fails only after 180 s, or after LAPSE_WAIT_TIMEOUT_S."""

import atexit
import contextlib
import functools
import glob
import hashlib
import importlib
import json
import os
import pathlib
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
import uuid

import grpc

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(os.environ.get("LAPSE_BUILD", ROOT / "build")).absolute()
LAPSED = BUILD / "node" / "lapsed"
LAPSE = BUILD / "client" / "lapse"
# Starts the agent, the console, the proxy and the MCP gateway, which the suite "threads" takes from another build.
INTEGRATIONS_LAPSE = pathlib.Path(os.environ.get("LAPSE_INTEGRATIONS_BUILD", BUILD)).absolute() / "client" / "lapse"
DOMAIN = "example.org"
# The LD_PRELOAD value that simulates a wrong clock, or None if faketime is not installed. It preloads libc's malloc,
# because lapsed's allocator reads the clock before faketime is initialised. Do not use the `faketime` command, which
# fails if a killed process with the same PID left its semaphore.
FAKETIME = next((f"{path}:libc.so.6" for path in glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")), None)
WAIT_TIMEOUT_S = os.environ.get("LAPSE_WAIT_TIMEOUT_S") or "180"
if not WAIT_TIMEOUT_S.isdecimal() or int(WAIT_TIMEOUT_S) == 0:
    sys.exit(f'LAPSE_WAIT_TIMEOUT_S is "{WAIT_TIMEOUT_S}", which is invalid; set it to a positive number of seconds')
WAIT_TIMEOUT_S = int(WAIT_TIMEOUT_S)
# `scripts/test --all` sets LAPSE_LONG. The value "1" runs every case with enough rounds to expose rare faults. "cases"
# runs every case with the usual number of rounds.
IS_LONG = os.environ.get("LAPSE_LONG") in ("1", "cases")

USERS = {
    "operator": "user/operator",
    "dev1": "user/dev1",
    "dev2": "user/dev2",
    "oncall": "user/oncall",
    "proxy1": "workload/proxy1",
    "auditor": "user/auditor",
    "outsider": "user/outsider",
}
ROLES = {
    "dev1": ["requester"],
    "dev2": ["requester"],
    "oncall": ["approver"],
    "proxy1": ["enforcer"],
    "auditor": ["auditor"],
}
REVOCATIONS = "Grants.Revoke Grants.BulkRevoke Locks.Lock Locks.Offboard Logins.LogOut Lifecycle.Confirm".split()


def spiffe_id(user):
    """Returns the SPIFFE ID in the user's certificate."""
    return f"spiffe://{DOMAIN}/{USERS[user]}"


def principal(user):
    """Returns the user's principal in the cluster: user:NAME for a person, or the SPIFFE ID for a workload."""
    return USERS[user].replace("user/", "user:") if USERS[user].startswith("user/") else spiffe_id(user)


def rounds(short, long):
    """Returns the number of rounds for this run. `short` must be enough to cover every kind of case."""
    return long if os.environ.get("LAPSE_LONG") == "1" else short


@functools.cache
def is_sanitized():
    """Returns whether the build uses the address sanitizer, or False if there is no build."""
    path = BUILD / "meson-info/intro-buildoptions.json"
    options = json.loads(path.read_text()) if path.exists() else []
    return any(option["name"] == "b_sanitize" and "address" in option["value"] for option in options)


def is_built(command):
    """Returns whether the build has the executable of a command, such as "proxy". A build of the core lacks those of
    the integrations."""
    return LAPSE.with_name(f"lapse-{command}").exists()


def postgres_programs():
    """Returns $LAPSE_POSTGRES_BIN, or else the directory of Debian's newest server, or None if there is no server."""
    if "LAPSE_POSTGRES_BIN" in os.environ:
        return pathlib.Path(os.environ["LAPSE_POSTGRES_BIN"])
    found = sorted(pathlib.Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: int(path.parts[-3]))
    return found[-1].parent if found else None


def prepare_process():
    """Sets up the state that the programs under test inherit. A standalone test program calls this function first."""
    # Without this option, clang's address sanitizer reads the clock inside malloc. faketime then calls malloc again,
    # and the program hangs at startup.
    os.environ["ASAN_OPTIONS"] = os.environ.get("ASAN_OPTIONS", "") + ":allocator_release_to_os_interval_ms=-1"
    # A test that truncates a mapped file expects SIGBUS, which the sanitizer would turn into exit code 1.
    os.environ["ASAN_OPTIONS"] += ":handle_sigbus=0"
    # Debian's psql is a Perl wrapper that searches for the real program, which takes twice as long as a short query.
    if postgres_programs():
        os.environ["PATH"] = f"{postgres_programs()}:{os.environ['PATH']}"
    # A shell starts a background job with SIGINT ignored, and some tests interrupt a program.
    signal.signal(signal.SIGINT, signal.default_int_handler)


def set_clock(path, offset):
    """Replaces a FAKETIME_TIMESTAMP_FILE atomically. On Debian 13, a program exits if it finds that file empty."""
    path.with_suffix(".new").write_text(f"{offset}\n")
    path.with_suffix(".new").replace(path)


def kill_at_once(*pids):
    """Kills processes so that none of them can clean up after another.

    Stopping them first is not enough, because the kernel continues a stopped process group when the exit of another
    process orphans it. Real-time priority, which requires root, prevents a delay between the signals."""
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    policy = os.sched_getscheduler(0)
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    try:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
    finally:
        os.sched_setscheduler(0, policy, os.sched_param(0))


def eventually(what, attempt, pause_s=0.02):
    """Calls `attempt` until it returns a true value, and returns that value.

    To leave CPU time for the processes under test, each pause lasts at least as long as the preceding attempt, and
    pauses grow during a long wait. Raises AssertionError after WAIT_TIMEOUT_S."""
    first = time.monotonic()
    while True:
        begun = time.monotonic()
        value = attempt()
        if value:
            return value
        if time.monotonic() > first + WAIT_TIMEOUT_S:
            raise AssertionError(f"timed out after {WAIT_TIMEOUT_S} s (LAPSE_WAIT_TIMEOUT_S) waiting for: {what}")
        time.sleep(max(pause_s, time.monotonic() - begun, min((begun - first) / 10, 10 * pause_s)))


def read_threads(pid, name):
    """Returns a dict from each thread ID of a process to the stripped text of that thread's file `name` in /proc.
    Threads that exit meanwhile are omitted, so the dict is empty if the process has exited."""
    contents = {}
    for path in map(pathlib.Path, glob.glob(f"/proc/{pid}/task/*/{name}")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            contents[int(path.parent.name)] = path.read_text().strip()
    return contents


def read_log(path, process):
    """Returns the log in `path`, or "" if there is none. A program writes its log on a separate thread, so this
    function first waits until that thread of `process`, which may be None, has nothing more to do."""

    def is_writing():
        stats = read_threads(process.pid, "stat").values()
        return any(stat.split()[1:3] in (["(log)", "R"], ["(log)", "D"]) for stat in stats)

    if process is not None:
        eventually("the log is written", lambda: not is_writing(), pause_s=0.001)
    return path.read_text() if path.exists() else ""


def assert_conventional(test, page):
    """Asserts that the metrics follow the naming conventions of Prometheus. Call it last, because it skips the test if
    promtool is missing."""
    test.assertIn("process_cpu_seconds_total", page)
    if shutil.which("promtool") is None:
        test.skipTest("there is no promtool: install prometheus")
    checked = subprocess.run(
        ["promtool", "check", "metrics"], input=page, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    test.assertEqual((checked.returncode, checked.stdout), (0, ""))


PORTS_FIRST, PORTS_LAST, PORTS_BLOCK = 20000, 32000, 100
_ports = None  # The reserving socket, the first port of this process's block, and the number of ports tried.


def _lock_block():
    """Reserves a block of ports for this process. Other tests and benchmarks (bench/harness/process.c) on this machine
    reserve other blocks."""
    blocks = range(PORTS_FIRST, PORTS_LAST, PORTS_BLOCK)
    for first in random.sample(blocks, len(blocks)):
        # Like a port, an abstract socket belongs to the network namespace, and has no owner once it is closed.
        lock = socket.socket(socket.AF_UNIX)
        try:
            lock.bind(f"\0lapse-ports-{first}")
            return lock, first, 0
        except OSError:
            lock.close()
    raise AssertionError("cannot reserve a block of ports, because all are in use; run fewer tests in parallel")


def _is_free(port):
    with socket.socket() as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            s.bind(("127.0.0.1", port))
            return True
        except OSError:
            return False


def copy_live_directory(source, target):
    """Copies a directory that a running program writes. Skips temporary files that the program removes meanwhile."""

    def copy(file, destination):
        with contextlib.suppress(FileNotFoundError):
            shutil.copy2(file, destination)

    shutil.copytree(source, target, copy_function=copy)


def free_ports(n):
    """Returns `n` free ports below the ephemeral range, so that no outgoing connection can occupy a node's port while
    the node restarts."""
    global _ports
    lock, first, tried = _ports or _lock_block()
    ports = []
    while len(ports) < n:
        port = first + tried % PORTS_BLOCK
        tried += 1
        assert tried < 100 * PORTS_BLOCK, "all ports in this process's block are in use"
        if _is_free(port) and port not in ports:
            ports.append(port)
    _ports = lock, first, tried
    return ports


def as_user(user=None, group=None):
    """Returns the prefix that runs a command as this user, or nothing without a user. With a group, the command also
    has no supplementary groups. Both are names or IDs. The arguments of Popen for this purpose would cause a fork."""
    if user is None:
        return []
    return ["setpriv", f"--reuid={user}", *([] if group is None else [f"--regid={group}", "--clear-groups"])]


def run(*args, check=True, input="", **kwargs):
    done = subprocess.run(
        [str(a) for a in args], input=input, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, **kwargs
    )
    if check and done.returncode != 0:
        raise AssertionError(f"{' '.join(map(str, args))} exited {done.returncode}:\n{done.stdout}{done.stderr}")
    return done


class Pki:
    """A CA and its certificates, created by `lapse pki`."""

    def __init__(self, directory):
        self.dir = pathlib.Path(directory)
        run(LAPSE, "pki", "init", "--dir", self.dir, "--domain", DOMAIN)

    def issue(self, name, path, hosts=()):
        args = [LAPSE, "pki", "issue", path, "--dir", self.dir, "--name", name]
        for host in hosts:
            args += ["--host", host]
        run(*args)

    def files(self, name):
        return self.dir / f"{name}.pem", self.dir / f"{name}.key", self.dir / "ca.pem"

    def copy(self, directory):
        shutil.copytree(self.dir, directory)
        copy = object.__new__(Pki)
        copy.dir = pathlib.Path(directory)
        return copy

    def credentials(self, name):
        certificate, key, ca = self.files(name)
        return grpc.ssl_channel_credentials(ca.read_bytes(), key.read_bytes(), certificate.read_bytes())


class Node:
    """One lapsed process. `host` is its address, and `place` is a command prefix that runs it in a network
    namespace."""

    def __init__(self, cluster, node_id, ports, host="127.0.0.1", place=()):
        self.cluster, self.id, self.host, self.place = cluster, node_id, host, list(place)
        self.client_port, self.peer_port, self.http_port = ports
        self.dir = cluster.dir / f"node{node_id}"
        self.process = None
        self.program = LAPSED  # A test may substitute another release.
        self.starts = 0

    @property
    def endpoint(self):
        return f"{self.host}:{self.client_port}"

    def flags(self):
        certificate, key, ca = self.cluster.pki.files(f"node{self.id}")
        flags = {
            "node-id": self.id,
            "data-dir": self.dir,
            "listen-client": self.endpoint,
            "listen-peer": f"{self.host}:{self.peer_port}",
            "listen-http": f"{self.host}:{self.http_port}",
            "tls-certificate": certificate,
            "tls-key": key,
            "tls-ca-file": ca,
            "log-format": "json",
            **self.cluster.settings,
        }
        return [f"--{key}={value(self) if callable(value) else value}" for key, value in flags.items()]

    @property
    def log_path(self):
        return self.cluster.dir / f"node{self.id}.log"

    def log(self):
        return read_log(self.log_path, self.process)

    def start(self):
        """Starts the node and waits until it is ready, which requires a quorum."""
        eventually(f"node {self.id} is ready; without a quorum, use launch()", self.launch().is_ready)
        return self

    def launch(self):
        """Starts the node without waiting."""
        assert self.process is None
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                [*self.place, str(self.program), *self.flags()], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self.starts += 1
        return self

    def restore_copy(self, copy):
        """Replaces the data directory with an earlier copy and runs `lapsed confirm-move`. As with a VM snapshot, the
        node cannot detect the rollback locally."""
        shutil.rmtree(self.dir)
        shutil.copytree(copy, self.dir)
        run(LAPSED, "confirm-move", "--data-dir", self.dir)

    def kill(self, sig=signal.SIGKILL):
        """Terminates the process and returns its exit code."""
        self.process.send_signal(signal.SIGCONT)
        self.process.send_signal(sig)
        code = self.process.wait(WAIT_TIMEOUT_S)
        self.process = None
        return code

    def wait_exit(self):
        code = self.process.wait(WAIT_TIMEOUT_S)
        self.process = None
        return code

    def pause(self):
        """Sends SIGSTOP and waits until all threads have stopped. On a busy machine, some threads keep running briefly
        after the signal is sent."""
        self.process.send_signal(signal.SIGSTOP)
        with contextlib.suppress(ChildProcessError):
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def http(self, path):
        """Returns (status, body), or (0, "") if the node does not respond."""
        try:
            with urllib.request.urlopen(f"http://{self.host}:{self.http_port}{path}", timeout=30) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError:
            return 0, ""

    def metric(self, name):
        """Returns the value of a metric, or None. `name` includes the labels, as on the metrics page. Refuses to read a
        revision or an index, because a node updates its gauges only every 100 ms."""
        assert not re.search("revision|index", name), f"{name} lags; use Cluster.status or Node.has_reached"
        return self._read_metric(name)

    def has_reached(self, gauge, value):
        """Returns whether the gauge of a revision or an index is at least `value`. A lag only delays that result."""
        return (self._read_metric(gauge) or 0) >= value

    def _read_metric(self, name):
        for line in self.http("/metrics")[1].splitlines():
            if line.startswith(name + " "):
                return float(line.split()[1])
        return None

    def is_ready(self):
        if self.process.poll() is not None:
            raise AssertionError(f"node {self.id} exited {self.process.returncode}:\n{self.log()[-4000:]}")
        return self.http("/readyz")[0] == 200


# Allows leases that are too long to expire during a test, even on a busy machine.
LONG_LEASES = {"limits-lease-ms-max": 60000}
# Disables standby connections, and with them second streams, copies of slow revocations, and moves after a hint. These
# depend on timing, so a test that counts messages, log entries or connections needs this setting.
SINGLE_PATH = {"limits-standby-connections": 0}
# Exempts all users from the quota, which holds about 3,000 small grants or 190 of the largest.
BULK_REQUESTERS = {"limits-bulk-requesters": "user:*"}
# Lets one requester write 1,000 of the largest grants per second, for a test that needs much data.
LARGE_WRITES = {"limits-writes-per-second": 20_000, **BULK_REQUESTERS}


_issued = {}


class Cluster:
    # With these timeouts, a busy machine causes no leader change during a test, and an idle cluster uses half as much
    # CPU time as with the defaults. The long heartbeat raises the short timeout of a waiting revocation to 375 ms. A
    # file that tests elections uses the fixture `default_timing`.
    timing = {"raft-election-timeout-ms": 1000, "raft-heartbeat-ms": 250}

    def __init__(self, nodes=3, name="test", settings=None, roles=True, places=None, recovery_key=False, starter=False):
        """Prepares a cluster, which starts when the `with` block is entered.

        `settings` has lapsed's flags; a value may be a function of the node. `places` has the (address, command prefix)
        of each node. `recovery_key` creates pki/recovery.key, which can sign a restore. `starter` installs the starter
        policy, as in production; otherwise the built-in rule applies."""
        generated()  # Generate the stubs before a test starts threads or measures time.
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="lapse-e2e-"))
        self.settings = {**self.timing, **(settings or {})}
        self.name, self.with_roles, self.starter = name, roles, starter
        ports = free_ports(3 * nodes)
        places = places or [("127.0.0.1", ())] * nodes
        self.nodes = [Node(self, i + 1, ports[3 * i : 3 * i + 3], *places[i]) for i in range(nodes)]
        self.channels, self.recovery_key = [], recovery_key

    def __enter__(self):
        try:
            self.make()
            self.start()
        except BaseException:
            self.__exit__(*sys.exc_info())
            raise
        return self

    def make(self):
        self.pki = self.issued().copy(self.dir / "pki")
        if self.recovery_key:
            run(LAPSE, "pki", "recovery-key", "--dir", self.pki.dir)
        for node in self.nodes:
            self.init(node)

    def issued(self):
        """Returns keys and certificates for these nodes and users. They are generated once per process and FAKETIME
        setting."""
        wanted = (*(node.host for node in self.nodes), *USERS.items(), os.environ.get("FAKETIME"))
        if wanted not in _issued:
            directory = tempfile.mkdtemp(prefix="lapse-pki-")
            atexit.register(shutil.rmtree, directory, ignore_errors=True)
            pki = Pki(pathlib.Path(directory, "pki"))
            for node in self.nodes:
                pki.issue(f"node{node.id}", f"lapse/node/{node.id}", [node.host, "localhost"])
            for name, path in USERS.items():
                pki.issue(name, path)
            _issued[wanted] = pki
        return _issued[wanted]

    @property
    def members(self):
        return ",".join(f"{node.id}={node.host}:{node.peer_port}" for node in self.nodes)

    def init(self, node):
        run(
            LAPSED,
            "init",
            "--cluster",
            self.name,
            "--members",
            self.members,
            "--operator",
            spiffe_id("operator"),
            "--node-id",
            node.id,
            "--data-dir",
            node.dir,
            *([] if self.starter else ["--no-policy"]),
            *(["--recovery-key", self.pki.dir / "recovery.pub"] if self.recovery_key else []),
        )

    def start(self):
        for node in self.nodes:
            node.launch()
        self.wait_ready()
        if self.with_roles:
            for user, roles in ROLES.items():
                self.call(
                    "operator",
                    "Cluster",
                    "SetRoles",
                    request_id=f"roles-{user}",
                    binding={"member": principal(user), "roles": roles},
                )

    def wait_ready(self):
        for node in self.nodes:
            eventually(f"node {node.id} is ready", node.is_ready)

    def __exit__(self, kind, value, trace):
        for channel in self.channels:
            channel.close()
        checks_leaks = kind is None and is_sanitized()
        for node in self.nodes:
            if node.process is not None and node.process.poll() is None:
                node.kill(
                    signal.SIGTERM if checks_leaks else signal.SIGKILL
                )  # LeakSanitizer reports leaks only on a clean exit.
            elif node.process is not None:  # The node exited by itself. tests/run.py searches this line for crashes.
                print(f"node {node.id} exited {node.process.returncode}", file=sys.stderr)
        logs = [
            node.log() for node in self.nodes if checks_leaks
        ]  # Read the logs only now, so that they include the output at exit.
        reports = [log[max(0, log.index("Sanitizer") - 100) :][:8000] for log in logs if "Sanitizer" in log]
        if os.environ.get("LAPSE_KEEP"):
            print(f"kept: {self.dir}", file=sys.stderr)
        else:
            shutil.rmtree(self.dir, ignore_errors=True)
        assert not reports, "\n".join(reports)

    # --- The lapse command --------------------------------------------------------------------------------------------

    def environment(self, user):
        """Returns the environment in which `lapse` runs as this user against all nodes."""
        certificate, key, ca = self.pki.files(user)
        return {
            **os.environ,
            "LAPSE_ENDPOINTS": ",".join(node.endpoint for node in self.nodes),
            "LAPSE_CERTIFICATE": str(certificate),
            "LAPSE_KEY": str(key),
            "LAPSE_CA_FILE": str(ca),
            "LAPSE_TIMEOUT": f"{WAIT_TIMEOUT_S}s",
            "TZ": "UTC",
            "XDG_CONFIG_HOME": str(self.dir / "config"),
            "XDG_CACHE_HOME": str(self.dir / "cache"),
            "PATH": f"{LAPSE.parent}:{os.environ['PATH']}",
        }

    def lapse(self, user, *args, code=0, place=(), **kwargs):
        """Runs `lapse` as this user against all nodes, and returns the completed process. The exit code must be `code`,
        unless that is None. `place` is a command prefix."""
        done = run(*place, LAPSE, *args, check=False, env=self.environment(user), **kwargs)
        assert (
            code is None or done.returncode == code
        ), f"lapse {' '.join(map(str, args))} exited {done.returncode}, not {code}:\n{done.stdout}{done.stderr}"
        return done

    def output(self, user, *args, code=0, node=None):
        """Runs `lapse` and returns its stdout, or its stderr if `code` is not 0. With `node`, only that node is
        contacted."""
        done = self.lapse(user, *args, *(["--endpoints", node.endpoint] if node else []), code=code)
        return done.stdout if code == 0 else done.stderr

    def session_ids(self, user, *flags):
        """Returns the IDs of the listed sessions, also if other tests have left a point that the list omits."""
        done = self.lapse(user, "sessions", *flags, "--output", "id", code=None)
        assert done.returncode in (0, 9), done.stderr
        return done.stdout.split()

    def audit_keys(self):
        """Returns the output of `lapse audit keys`, which has a key for each node."""
        return self.output("auditor", "audit", "keys")

    # --- gRPC ---------------------------------------------------------------------------------------------------------

    def channel(self, user, node):
        channel = grpc.secure_channel(
            node.endpoint,
            self.pki.credentials(user),
            options=[
                ("grpc.enable_retries", 0),
                ("grpc.use_local_subchannel_pool", 1),
                ("grpc.max_receive_message_length", 8 << 20),
                ("grpc.initial_reconnect_backoff_ms", 100),
                # Despite its name, this is the timeout of one connection attempt.
                ("grpc.min_reconnect_backoff_ms", 20000),
                ("grpc.max_reconnect_backoff_ms", 500),
            ],
        )
        self.channels.append(channel)
        return channel

    def stub(self, user, service, node=None):
        return getattr(services(service), f"{service}Stub")(self._cached(user, node or self.nodes[0]))

    def renew(self, user, node):
        """Discards the cached channel after a failure.

        When all nodes die at once, Debian's grpcio sometimes misses that its connections were closed (ss shows them in
        CLOSE-WAIT). Its calls then hang or fail with "Socket closed" for minutes, while a new channel works within
        milliseconds."""
        channel = self.__dict__.setdefault("_channels", {}).pop((user, node.id), None)
        if channel is not None:
            self.channels.remove(channel)
            channel.close()

    def _cached(self, user, node):
        cache = self.__dict__.setdefault("_channels", {})
        if (user, node.id) not in cache:
            cache[user, node.id] = self.channel(user, node)
        return cache[user, node.id]

    def call(self, user, service, method, node=None, timeout=WAIT_TIMEOUT_S, **fields):
        """Sends one call to one node. A mutating call is retried with the same request_id while its outcome is
        unknown. A revocation returns at its commit, unless `fields` has `wait` or `wait_ms`. With `wait=None`, it has
        the API's default."""
        if f"{service}.{method}" in REVOCATIONS and "wait_ms" not in fields:
            fields.setdefault("wait", "COMMITTED")
        request = message(service, method)(**fields)
        if "request_id" in request.DESCRIPTOR.fields_by_name and not request.request_id:
            request.request_id = str(uuid.uuid4())
        until = time.monotonic() + timeout
        while True:
            try:
                return getattr(self.stub(user, service, node), method)(request, timeout=min(10, timeout))
            except grpc.RpcError as error:
                unknown = error.code() in (
                    grpc.StatusCode.UNAVAILABLE,
                    grpc.StatusCode.UNKNOWN,
                    grpc.StatusCode.DEADLINE_EXCEEDED,
                )
                if not unknown or time.monotonic() > until or timeout < WAIT_TIMEOUT_S:
                    raise
                self.renew(user, node or self.nodes[0])
                time.sleep(0.02)

    def unlock(self, name, node=None, reason="resolved"):
        revision = self.call("operator", "Locks", "List", node, page_size=1).revision
        return self.call("operator", "Locks", "Unlock", node, name=name, reason=reason, revision=revision)

    def exposures(self, point):
        """Returns the open exposures of one enforcement point."""
        return [
            each
            for each in self.call("operator", "Enforcement", "ListExposures", page_size=1000).exposures
            if each.point == point
        ]

    def wait_replaced(self, point):
        """Waits until only one instance (process) of the enforcement point is registered. The cluster opens the
        exposures of earlier instances only when it removes those instances."""

        def instances():
            return [each for each in self.call("operator", "Enforcement", "ListPoints").points if each.id == point]

        eventually(f"{point} has one instance", lambda: len(instances()) == 1)

    def grants(self, user, method, node=None, **fields):
        return self.call(user, "Grants", method, node, **fields)

    def request_active(
        self,
        node=None,
        duration_ms=600_000,
        resource="db/prod/orders",
        subject=None,
        actions=("connect", "read"),
        **fields,
    ):
        """Returns a new grant that dev1 has requested and oncall has approved."""
        asked = self.grants(
            "dev1",
            "Request",
            node,
            subject=subject or principal("dev1"),
            resource=resource,
            actions=actions,
            justification="look at order 4711",
            duration_ms=duration_ms,
            **fields,
        )
        return self.grants("oncall", "Approve", node, grant_id=asked.grant.id, comment="go ahead").grant

    def watch(self, user, node=None, **fields):
        return self.stub(user, "Grants", node).Watch(messages("grants").WatchRequest(**fields))

    # --- Cluster state ------------------------------------------------------------------------------------------------

    def status(self, node, timeout=10):
        return self.stub("operator", "Cluster", node).Status(messages("cluster").StatusRequest(), timeout=timeout)

    def try_status(self, node):
        try:
            return self.status(node)
        except grpc.RpcError:
            return None

    def leader(self):
        """Waits until a majority of the nodes report the same running node as the leader, and returns that node."""

        def attempt():
            votes = {}
            for node in self.alive():
                status = self.try_status(node)
                if status is not None and status.leader_id:
                    votes[status.leader_id] = votes.get(status.leader_id, 0) + 1
            for leader_id, n in votes.items():
                node = next((node for node in self.alive() if node.id == leader_id), None)
                if node is not None and n > len(self.nodes) // 2:
                    return node
            return None

        return eventually("a leader", attempt)

    def alive(self):
        return [node for node in self.nodes if node.process is not None]

    def followers(self):
        leader = self.leader()
        return [node for node in self.alive() if node is not leader]

    def wait_for_audit(self, node):
        """Waits until the node's audit database has the records of all completed writes, and returns their revision."""
        revision = self.call("operator", "Cluster", "Status", self.leader()).revision
        eventually(f"node {node.id} has its audit records", lambda: node.has_reached("lapse_audit_revision", revision))
        return revision

    def assert_one_history(self):
        """Asserts G2: all running nodes have the same digest at the same applied index."""

        def attempt():
            states = [self.try_status(node) for node in self.alive()]
            if None in states or len({(s.revision, s.applied_index) for s in states}) != 1:
                return None
            return states

        states = eventually("all nodes at one revision", attempt)
        digests = {s.digest for s in states}
        assert len(digests) == 1, f"G2 broken: digests {digests} at index {states[0].applied_index}"
        return states[0]


# --- generated code ---------------------------------------------------------------------------------------------------


def cached_directory(name, make):
    """Returns a directory that all tests of this build share and must not modify. The first caller fills it with
    `make(directory)`."""
    made = BUILD / "tests" / name
    if not made.exists():
        directory = pathlib.Path(tempfile.mkdtemp(prefix=f"{name}-", dir=made.parent))
        make(directory)
        try:
            directory.rename(made)
        except OSError:  # Another test created it first.
            shutil.rmtree(directory)
    return made


def run_protoc(root, out, *files):
    from grpc_tools import protoc  # Imported here, because it takes 0.25 s and only stub generation needs it.

    assert (
        protoc.main(["protoc", f"-I{root}", f"--python_out={out}", f"--grpc_python_out={out}", *map(str, files)]) == 0
    )


@functools.cache
def generated():
    """Generates stubs from Lapse's .proto files with Debian's gRPC tools, and makes them importable."""
    # Omit the files under proto/grpc, because "grpc" is the library's own package.
    protos = sorted((ROOT / "proto/lapse").rglob("*.proto"))
    proto_hash = hashlib.sha256(b"".join(path.read_bytes() for path in protos)).hexdigest()
    made = cached_directory(
        f"stubs-{proto_hash[:16]}", lambda directory: run_protoc(ROOT / "proto", directory, *protos)
    )
    sys.path.insert(0, str(made))
    return made


_files = {
    "Grants": "grants",
    "Cluster": "cluster",
    "Enforcement": "enforcement",
    "Policies": "governance",
    "Locks": "governance",
    "Eligibilities": "governance",
    "Reviews": "governance",
    "Standing": "governance",
    "RoleExpiries": "governance",
    "Changes": "governance",
    "Lifecycle": "governance",
    "Tasks": "governance",
    "Logins": "login",
    "Scim": "login",
    "Audit": "audit",
}


def messages(file):
    generated()
    return importlib.import_module(f"lapse.v1.{file}_pb2")


def services(service):
    generated()
    return importlib.import_module(f"lapse.v1.{_files[service]}_pb2_grpc")


def message(service, method):
    """Returns the request type of a method, from its descriptor."""
    file = messages(_files[service]).DESCRIPTOR
    request = file.services_by_name[service].methods_by_name[method].input_type
    return getattr(messages(pathlib.Path(request.file.name).stem), request.name)


@contextlib.contextmanager
def refused(test, code, *words):
    """Asserts that the call in the block fails with `code`, and that its message contains all of `words`."""
    with test.assertRaises(grpc.RpcError) as caught:
        yield
    error = caught.exception
    test.assertEqual(error.code(), code, error.details())
    for word in words:
        test.assertIn(word, error.details())
