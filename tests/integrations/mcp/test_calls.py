"""Tests `lapse mcp -- COMMAND` and the recorded outcome of each tool call. The server's journal and the process table
show whether a call has ended."""

import contextlib
import itertools
import json
import os
import pathlib
import re
import select
import signal
import subprocess
import time
import unittest

import pytest

from tests.integrations.mcp.gateway import INITIALIZE, Gateway, Raw
from tests.integrations.mcp.peers import Agents, Server, is_alive, text_of
from tests.support.harness import LAPSE, LONG_LEASES, ROOT, WAIT_TIMEOUT_S, Cluster, eventually, kill_at_once

OTHER_USER = 54321
ASKED = "cancellation was requested"


@pytest.fixture(scope="module", autouse=True)
def servers(module_stack):
    global cluster, agents
    cluster = module_stack.enter_context(Cluster(nodes=1, settings=LONG_LEASES | {"limits-event-buffer-size": 200}))
    agents = module_stack.enter_context(Agents())


def kill(pid, how):
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, how)


def parent_of(pid):
    return int(pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[1])


def grant_on(resource, *more_actions):
    """Returns a new grant for the resource, and its token. With "connect", the token also reaches the other grants."""
    grant = cluster.request_active(resource=f"mcp/{resource}", actions=("call", *more_actions)).id
    return grant, cluster.lapse("dev1", "token", grant).stdout.strip()


def revoke(grant, code):
    return cluster.lapse("dev1", "revoke", grant, "--reason", "enough", code=code)


def ended_by(grant, code):
    return [
        json.loads(line)
        for line in cluster.lapse(
            "dev1", "sessions", "--terminated-by", grant, "--output", "json", code=code
        ).stdout.splitlines()
    ]


def checks_of(grant):
    """Returns the checks of the grant's evidence, as soon as the evidence has the end of every tool call."""

    def attempt():
        done = subprocess.run(
            [LAPSE, "evidence", grant, "--output", "json"],
            env=cluster.environment("auditor"),
            capture_output=True,
            text=True,
        )
        document = json.loads(done.stdout)
        return (
            document["sessions"]
            and all("verdict" in each for each in document["sessions"])
            and {each["what"]: each for each in document["checks"]}
        )

    return eventually("the evidence has the calls", attempt, pause_s=0.2)


def attest_removed_container(*selection, code):
    return cluster.lapse("operator", "exposures", "resolve", *selection, "--container-gone", "--reason", "x", code=code)


class Command(unittest.TestCase):
    def prepare(self, name, kind="old", lease_ms=50000, point=""):
        """The server is started through a shell, as npx does. It leaves a process in another session that ignores
        SIGTERM."""
        self.server, self.left = Server(cluster.dir, name), cluster.dir / f"{name}.left"
        certificate, key, ca = cluster.pki.files("proxy1")
        self.file = cluster.dir / f"{name}.conf"
        self.file.write_text(
            f"[cluster]\nendpoints = {cluster.nodes[0].endpoint}\ncertificate = {certificate}\nkey = {key}\n"
            f"ca-file = {ca}\n"
            f"[point]\nid = {name}\nlease-ms = {lease_ms}\n{point}state-directory = {cluster.dir / name}\n[log]\n"
            "level = error\n"
            f"[server]\nname = {name}\n[access]\nrequests = no\n"
        )
        self.shell = [
            "sh",
            "-c",
            f"(trap '' TERM; setsid sleep 600 </dev/null >/dev/null & echo $! >>{self.left}); \"$@\"; exit",
            "-",
            *self.server.command(kind),
        ]
        self.command = [LAPSE, "mcp", "--config", self.file, "--", *self.shell]
        self.grant, self.token = grant_on(f"{name}/*")

    def processes(self):
        return [each["pid"] for each in self.server.events("started")] + [
            int(pid) for pid in self.left.read_text().split()
        ]

    def alive(self):
        return [pid for pid in self.processes() if is_alive(pid)]

    def start(self, command=None, user=None):
        """Starts the gateway for a test that writes protocol messages directly. `user` owns the pipe."""
        read, write = os.pipe()
        if user is not None:
            os.fchown(read, user, -1)
        gateway = subprocess.Popen(
            command or self.command, stdin=read, stdout=subprocess.PIPE, env=os.environ | {"LAPSE_TOKEN": self.token}
        )
        os.close(read)
        self.input = self.enterContext(open(write, "w", buffering=1))
        self.addCleanup(lambda: (gateway.kill(), gateway.wait(), gateway.stdout.close()))
        self.say("initialize", **INITIALIZE)
        return gateway, json.loads(gateway.stdout.readline())

    def say(self, method, **params):
        print(json.dumps({"jsonrpc": "2.0", "id": method, "method": method, "params": params}), file=self.input)

    def test_the_official_client_starts_it_twice_and_the_server_gets_its_secret_but_not_the_token(self):
        self.prepare("both", "new")
        agent = agents.connect(
            "new",
            command=self.command,
            env={"PATH": os.environ["PATH"], "LAPSE_TOKEN": self.token, "SERVER_SECRET": "s3"},
        )
        self.assertEqual(agent.connected["version"], "2026-07-28")
        self.assertIn("drop_db", agent.tools())
        self.assertEqual(text_of(agent.call("secret")), "s3")
        self.assertEqual(text_of(agent.call("ask")), f"yes from {agent.name}")
        self.assertEqual(len(text_of(agent.call("large", bytes=300_000, more="y" * 300_000))), 300_000)
        self.assertNotIn(b"LAPSE_", pathlib.Path(f"/proc/{self.server.events('began')[0]['pid']}/environ").read_bytes())
        agent.close()
        eventually("all server processes have exited", lambda: not self.alive())
        self.assertRegex(checks_of(self.grant)["Gateway"]["detail"], "as root|as the same user")

    def test_G5_all_processes_are_dead_when_the_revocation_returns_and_other_tools_keep_working(self):
        self.prepare("kills")
        revoke(self.grant, 0)
        (_, token), (grant, _) = grant_on("kills/echo", "connect"), grant_on("kills/stubborn")
        agent = agents.connect("1.x", command=self.command, env={"PATH": os.environ["PATH"], "LAPSE_TOKEN": token})
        self.assertTrue(agent.call("drop_db")["isError"])
        cancelled, running = agent.begin("stubborn", tag="a"), agent.begin("stubborn", tag="b")
        self.server.wait("began", count=2)
        agent.cancel(cancelled)
        self.server.wait("cancelled", tag="a")
        self.assertEqual(len(self.alive()), 2)
        revoke(grant, 0)
        self.assertEqual(self.alive(), [])
        self.assertIn("access has ended", text_of(running.result()))
        self.assertEqual([call["tool_call_outcome"] for call in ended_by(grant, 0)], ["TOOL_CALL_KILLED"] * 2)
        self.assertEqual(text_of(agent.call("echo", tag="again")), "again")
        self.assertEqual([each["tool"] for each in self.server.events("began")], ["stubborn", "stubborn", "echo"])
        self.assertEqual(checks_of(grant)["Calls"]["detail"], "2 calls have ended")
        agent.close()

    def test_G5_processes_are_terminated_when_the_gateway_is_killed_or_frozen(self):
        for how in signal.SIGKILL, signal.SIGSTOP:
            with self.subTest(how=how.name):
                self.prepare(how.name.lower(), lease_ms=3000)
                gateway, _ = self.start()

                def runs():  # On a busy machine, the short lease may expire, and the gateway then rejects the call.
                    self.say("tools/call", name="stubborn", arguments={})
                    return any(is_alive(each["pid"]) for each in self.server.events("began"))

                eventually("a call runs", runs, pause_s=0.5)
                gateway.send_signal(how)
                revoke(self.grant, 7)
                eventually("the supervisor has terminated the server", lambda: not self.alive())

    def test_a_removed_container_is_evidence_for_the_processes_of_a_killed_gateway(self):
        self.prepare("evicted", lease_ms=3000)
        gateway, _ = self.start()
        gateway.kill()
        revoke(self.grant, 7)
        attest_removed_container("--point", "evicted-1", code=0)
        cluster.lapse("dev1", "barrier", self.grant)

    def start_kept_call(self, name, tool, point=""):
        """Returns a gateway that lets tool calls continue after its lease expires, and that has one call in
        progress."""
        self.prepare(name, lease_ms=2000, point=f"terminate-when-stale = no\n{point}")
        gateway, _ = self.start()

        def runs():  # On a busy machine, the short lease may expire, and the gateway then rejects the call.
            self.say("tools/call", name=tool, arguments={"tag": name})
            return self.server.events("began")

        eventually("a call runs", runs, pause_s=1)
        return gateway

    def test_G6_a_call_survives_an_outage_and_a_frozen_gateway_if_the_gateway_keeps_it(self):
        gateway = self.start_kept_call("kept", "slow")
        cluster.nodes[0].pause()
        self.addCleanup(cluster.nodes[0].resume)
        gateway.send_signal(signal.SIGSTOP)
        time.sleep(4.5)  # Longer than the lease plus LIMIT_MCP_STOP_MS. The supervisor must still not kill the server.
        gateway.send_signal(signal.SIGCONT)
        self.say("ping")
        self.assertIn("STALE", next(line for line in gateway.stdout if b'"ping"' in line).decode())
        self.assertTrue(is_alive(self.server.events("began")[0]["pid"]), "the server was terminated")
        self.server.release("kept")
        self.assertEqual(text_of(json.loads(gateway.stdout.readline())["result"]), "done kept")

    def test_supervisor_of_a_frozen_gateway_enforces_the_maximum_and_the_deadline(self):
        self.start_kept_call("maximum", "stubborn", "max-stale-ms = 1000\n").send_signal(signal.SIGSTOP)
        eventually("the supervisor has terminated the server at the maximum", lambda: not self.alive())

        self.prepare("deadline", lease_ms=50000, point="terminate-when-stale = no\n")
        # The gateway and its server must start before the deadline. Each retry allows more time, because a busy machine
        # starts them slowly.
        durations_ms = itertools.chain((5000, 10_000, 20_000), itertools.repeat(40_000))

        def start_short_call():
            grant = cluster.request_active(
                resource="mcp/deadline/*", actions=("call",), duration_ms=next(durations_ms)
            ).id
            self.token = cluster.lapse("dev1", "token", grant, code=None).stdout.strip()
            if not self.token:
                return None
            gateway, _ = self.start()
            self.say("tools/call", name="stubborn", arguments={})
            eventually(
                "the call runs or is rejected",
                lambda: self.server.events("began") or select.select([gateway.stdout], [], [], 0)[0],
            )
            if self.server.events("began"):
                return gateway
            # The grant expired before the call. The idle server of this attempt must not outlive it.
            gateway.kill()
            eventually("the server of the rejected call has exited", lambda: not self.left.exists() or not self.alive())
            return None

        eventually("a call runs", start_short_call).send_signal(signal.SIGSTOP)
        eventually("the supervisor has terminated the server at the deadline", lambda: not self.alive())

    def start_stubborn_call(self):
        """Returns the gateway and the PIDs of its two supervisors, the inner one first."""
        gateway, _ = self.start()
        self.say("tools/call", name="stubborn", arguments={})
        supervisor = parent_of(parent_of(self.server.wait("began")[0]["pid"]))
        supervisors = supervisor, parent_of(supervisor)
        self.addCleanup(lambda: [kill(pid, signal.SIGKILL) for pid in (*self.alive(), *filter(is_alive, supervisors))])
        return gateway, supervisors

    def start_successor(self):
        """Starts a successor of the gateway, which writes its standard error to self.log."""
        self.log = self.file.with_suffix(".log")
        gateway = subprocess.Popen(
            self.command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self.enterContext(self.log.open("w")),
            env=os.environ | {"LAPSE_TOKEN": self.token},
        )
        self.addCleanup(gateway.communicate)

    def test_G5_only_a_successor_with_the_same_state_directory_resolves_a_paused_gateway(self):
        self.prepare("paused", lease_ms=3000)
        gateway, supervisors = self.start_stubborn_call()
        for pid in *supervisors, gateway.pid:
            kill(pid, signal.SIGSTOP)
        # A paused gateway keeps its instance number reserved, so the test gives the same ID to a gateway that listens
        # on a port.
        elsewhere = Gateway(cluster, "paused", self.shell)
        elsewhere.file.write_text(
            elsewhere.file.read_text().replace(
                "id = mcp-paused", f"id = paused-1\nstate-directory = {cluster.dir}/elsewhere"
            )
        )
        with elsewhere:
            time.sleep(1)  # Allows time for the new gateway's scan.
            self.assertIn("NOT ENDED: paused-1", revoke(self.grant, 7).stderr)
        self.assertEqual(len(self.alive()), 2)
        gateway.kill()
        gateway.wait()
        self.start_successor()
        eventually("the successor resolves the exposure", lambda: not cluster.exposures("paused-1"))
        self.assertEqual(self.alive(), [])
        cluster.lapse("dev1", "barrier", self.grant)

    def test_G5_a_successor_resolves_nothing_while_a_process_may_have_survived_its_supervisors(self):
        self.prepare("three", lease_ms=3000)
        self.file.write_text(self.file.read_text().replace("level = error", "level = warn"))
        cgroup = self.enter_new_cgroup()
        gateway, supervisors = self.start_stubborn_call()
        self.command = self.command[self.command.index(LAPSE) :]
        server = self.server.events("began")[0]["pid"]
        # Keeps the server's input open, because the server would exit at end of file.
        self.addCleanup(os.close, os.open(f"/proc/{server}/fd/0", os.O_WRONLY))
        kill_at_once(*supervisors, gateway.pid)
        gateway.wait()
        eventually("the server dies with its process group", lambda: not is_alive(server))
        self.start_successor()
        eventually(
            "the successor reports the record", lambda: "did not confirm the termination" in self.log.read_text()
        )
        (survivor,) = self.alive()
        revoke(self.grant, 7)
        kill(survivor, signal.SIGKILL)
        if cgroup:
            eventually("the cgroup is empty", lambda: not (cgroup / "cgroup.procs").read_text())
            cgroup.rmdir()
        else:
            next((cluster.dir / "three/1").glob("server-*")).unlink()
        eventually("the successor resolves the exposure", lambda: not cluster.exposures("three-1"))

    def enter_new_cgroup(self):
        """Makes self.command run in a cgroup of its own, as in a systemd unit. Returns None where this user cannot
        create one."""
        own = pathlib.Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
        for root in pathlib.Path("/sys/fs/cgroup"), pathlib.Path("/sys/fs/cgroup/unified"):
            if (root / "cgroup.controllers").exists() and os.access(root / own, os.W_OK):
                cgroup = root / own / f"lapse-test-{os.getpid()}"
                cgroup.mkdir()
                self.addCleanup(
                    lambda: cgroup.exists()
                    and eventually("the cgroup is empty", lambda: not (cgroup / "cgroup.procs").read_text())
                    and cgroup.rmdir()
                )
                self.command = ["sh", "-c", f'echo $$ >{cgroup}/cgroup.procs && exec "$@"', "-", *self.command]
                return cgroup
        return None

    def test_G5_a_request_that_is_half_written_is_never_completed(self):
        self.prepare("half")
        revoke(self.grant, 0)
        (_, self.token), (grant, _) = grant_on("half/echo", "connect"), grant_on("half/drop_db")
        gateway, _ = self.start()
        pid = self.server.events("started")[0]["pid"]
        os.kill(pid, signal.SIGSTOP)
        # The request exceeds the capacity of a pipe.
        self.say("tools/call", name="drop_db", arguments={"more": "x" * 500_000})
        eventually("the call is listed", lambda: "drop_db" in cluster.lapse("dev1", "sessions").stdout)
        revoke(grant, 0)
        os.kill(pid, signal.SIGCONT)
        self.say("tools/call", name="echo", arguments={})
        self.assertEqual(
            [json.loads(gateway.stdout.readline())["result"].get("isError") for _ in range(2)], [True, None]
        )
        self.assertEqual([(each["tool"], each["pid"]) for each in self.server.events("began")], [("echo", pid)])
        self.assertEqual([call["tool_call_outcome"] for call in ended_by(grant, 0)], ["TOOL_CALL_NOT_SENT"])

    def test_G5_a_call_is_an_exposure_until_a_retry_has_terminated_its_processes(self):
        self.prepare("stuck")
        _, (supervisor, _) = self.start_stubborn_call()
        os.kill(supervisor, signal.SIGSTOP)
        cluster.lapse("dev1", "revoke", self.grant, "--until", "committed")
        (exposure,) = eventually("the gateway reports the call", lambda: cluster.exposures("stuck-1"))
        self.assertEqual(
            (exposure.reason, len(self.alive())), ("some of the server's processes may still be running", 2)
        )
        eventually("the gateway resolves the exposure", lambda: not cluster.exposures("stuck-1"))
        self.assertEqual(self.alive(), [])

    def test_gateways_share_a_configuration_file_and_a_failed_server_start_returns_an_error(self):
        self.prepare("many")
        for _ in range(2):
            _, response = self.start([LAPSE, "mcp", "--config", self.file, "--", "sh", "-c", "exit 3"])
            self.assertIn("exited with code 3", response["error"]["message"])
        self.assertEqual(
            re.findall(r"^(many-\d) .* while-running +connected", cluster.lapse("operator", "points").stdout, re.M),
            ["many-1", "many-2"],
        )

    def test_invalid_usage_is_explained(self):
        self.prepare("wrong")
        for token, command, words in (
            ("", "cat", "LAPSE_TOKEN"),
            (self.token, "no-such-server", "no-such-server"),
            (self.token, "cat", "pipes"),
        ):
            done = subprocess.run(
                [LAPSE, "mcp", "--config", self.file, "--", command],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                env=os.environ | {"LAPSE_TOKEN": token},
                timeout=WAIT_TIMEOUT_S,
            )
            self.assertEqual((done.returncode, done.stdout), (64, ""), done.stderr)
            self.assertIn(words, done.stderr)

    def test_manual_page_lists_every_setting_and_its_examples_are_valid(self):
        page = (ROOT / "docs/man/lapse-mcp.5").read_text()
        for source in "config.c", "access.c", "mapping.c":
            for key in re.findall(
                r'^    \{(?:"\w+"|NULL), "([\w-]+)", ', (ROOT / "client/integrations/mcp" / source).read_text(), re.M
            ):
                self.assertIn(f".It Ic {key}", page)
        text, file = re.search(r"\.Bd -literal.*?\n(.*?)\.Ed", page, re.S)[1], cluster.dir / "example.conf"
        for name, path in zip(("mcp.pem", "mcp.key", "ca.pem"), cluster.pki.files("proxy1")):
            text = text.replace(f"/etc/lapse/{name}", str(path))
        file.write_text(text)
        cluster.lapse("proxy1", "mcp", "--config", file, "--check-config", "--", "cat")

    @unittest.skipUnless(os.geteuid() == 0, "only root can give a pipe to another user")
    def test_access_is_enforced_for_an_agent_that_runs_as_another_user(self):
        self.prepare("other")
        gateway, _ = self.start(user=OTHER_USER)
        self.say("tools/call", name="echo", arguments={})
        self.assertIn("result", json.loads(gateway.stdout.readline()))
        self.assertNotIn("Gateway", checks_of(self.grant))
        self.input.close()
        self.assertEqual(gateway.wait(WAIT_TIMEOUT_S), 0)
        self.assertEqual(self.alive(), [])

    def test_over_http_each_session_has_its_own_process(self):
        self.prepare("http")
        with Gateway(cluster, "http", self.shell, more="[access]\nrequests = no\n") as gateway:
            other, token = gateway.token(subject="user:dev2", user="dev2")
            calls = {}
            for tag, each in ("mine", self.token), ("other", token):
                raw = Raw(gateway, each).initialize()
                calls[tag] = raw.begin(raw.message("tools/call", name="stubborn", arguments={"tag": tag}))
            pids = {each["tag"]: each["pid"] for each in self.server.wait("began", count=2)}
            revoke(self.grant, 0)
            self.assertEqual({tag: is_alive(pid) for tag, pid in pids.items()}, {"mine": False, "other": True})
            self.assertTrue(Raw.finish(calls["mine"]).result["isError"])
            self.server.release("other")
            self.assertEqual(text_of(Raw.finish(calls["other"]).result), "done other")
            self.assertRegex(checks_of(other)["Gateway"]["detail"], "as root|as the same user")
        self.assertEqual(self.alive(), [])


class Url(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.server = cls.enterClassContext(Server(cluster.dir))
        cls.secret = cluster.dir / "secret"
        cls.secret.touch(0o600)
        cls.secret.write_text("s3\n")
        cls.gateway = cls.enterClassContext(Gateway(cluster, "url", cls.server.url("old")))

    def begin(self, tag):
        grant, token = self.gateway.token("stubborn")
        raw = Raw(self.gateway, token).initialize()
        self.addCleanup(raw.begin(raw.message("tools/call", name="stubborn", arguments={"tag": tag})).close)
        self.addCleanup(self.server.release, tag)
        self.server.wait("began", tag=tag)
        return grant, raw

    def test_G5_call_with_only_a_cancellation_request_is_reported_and_is_no_success(self):
        grant, _ = self.begin("asked")
        done = revoke(grant, 7)
        self.assertEqual(self.server.events("ended", tag="asked"), [])
        self.assertRegex(done.stderr, rf"NOT ENDED: mcp-url: {ASKED}")
        self.assertRegex(done.stdout, rf"stubborn.* {grant} +mcp-url +cancellation requested +\d+ m?s ")
        self.assertEqual([call["tool_call_outcome"] for call in ended_by(grant, 7)], ["TOOL_CALL_CANCEL_REQUESTED"])
        checks = checks_of(grant)
        self.assertEqual([checks[part]["status"] for part in ("Calls", "Gateway")], ["NOT_ENDED", "ADVISORY"])
        self.assertIn("server.secret-file is not set", checks["Gateway"]["detail"])
        self.assertIn(
            "outlive a container", attest_removed_container(cluster.exposures("mcp-url")[-1].id, code=10).stderr
        )

    def test_G5_a_cancelled_call_is_attested_only_after_a_configured_maximum_duration(self):
        grant, _ = self.begin("default")
        revoke(grant, 7)
        self.assertEqual(cluster.exposures("mcp-url")[-1].attest_ms, 0)
        self.gateway = self.enterContext(
            Gateway(cluster, "brief", self.server.url("old"), more="[point]\nmax-work-ms = 2000\n")
        )
        grant, _ = self.begin("brief")
        revoke(grant, 7)
        eventually("the cluster attests the exposure", lambda: not cluster.exposures("mcp-brief"))
        cluster.lapse("dev1", "barrier", grant)
        # The cluster no longer has the exposure, so the output is the same for every user.
        locked = cluster.lapse("operator", "lock", "subject", "user:leaver1", "--reason", "left", "--yes")
        offboarded = cluster.lapse("operator", "offboard", "user:leaver2", "--reason", "left", "--yes")
        for done in locked, offboarded:
            self.assertIn("Attested, not verified: any earlier work at mcp-brief has stopped", done.stdout)

    def test_G5_revocation_also_reports_a_call_that_was_cancelled_earlier(self):
        grant, _ = self.begin("before")
        (session,) = eventually(
            "the call is listed",
            lambda: cluster.session_ids("dev1", "--point", "mcp-url"),
        )
        self.assertIn(
            ASKED, cluster.lapse("dev1", "sessions", "terminate", session, "--reason", "enough", code=7).stderr
        )
        self.assertIn(ASKED, revoke(grant, 7).stderr)
        self.assertEqual(self.server.events("ended", tag="before"), [])

    def test_G5_a_call_whose_grant_has_ended_is_named_by_the_revocation_of_its_task_and_of_its_ancestors(self):
        def request(resource, *flags, duration="10m"):
            return cluster.output(
                "dev2",
                "request",
                "--resource",
                resource,
                "--action",
                "call",
                "--duration",
                duration,
                "--reason",
                "tidy up",
                "--output",
                "id",
                *flags,
            ).strip()

        def call_and_complete(grant, tag):
            token = cluster.output("dev2", "token", grant).strip()
            gateway.catch_up(grant, "dev2")
            raw = Raw(gateway, token).initialize()
            self.addCleanup(raw.begin(raw.message("tools/call", name="stubborn", arguments={"tag": tag})).close)
            self.addCleanup(self.server.release, tag)
            self.server.wait("began", tag=tag)
            cluster.lapse("dev2", "drop", grant)
            checks_of(grant)

        rule = "{name: %s, requesters: ['user:dev2'], resources: [%s], approval: {automatic: true}, %s}"
        rules = [
            rule % ("family", "mcp/later/*", "delegation: {depth: 2, to: ['*']}"),
            rule % ("begin", "mcp/elsewhere/*", "budget: {time: 1h}"),
        ]
        (cluster.dir / "later.yaml").write_text(f"policy: later\nrules: [{', '.join(rules)}]\n")
        cluster.lapse("operator", "policy", "apply", cluster.dir / "later.yaml", "--until", "committed")
        self.addCleanup(cluster.lapse, "operator", "policy", "remove", "later", "--last", "--until", "committed")
        with Gateway(cluster, "later", self.server.url("old")) as gateway:
            top, unrelated = request("mcp/later/*"), request("mcp/later/echo")
            middle = request("mcp/later/*", "--parent", top, duration="9m")
            call_and_complete(request("mcp/later/stubborn", "--parent", middle, duration="8m"), "family")
            cluster.lapse("dev2", "drop", middle)
            cluster.lapse("operator", "revoke", unrelated)
            done = cluster.lapse("operator", "revoke", top, code=7)
            self.assertIn(ASKED, done.stderr)
            self.assertNotIn("has ended, with", done.stdout, "the parent grant is not a task")

            task = request("mcp/elsewhere/*")  # This grant is outside the gateway's scope.
            again = request("mcp/later/stubborn", "--task-id", task)
            cluster.lapse("oncall", "approve", again)  # An operator has revoked the same access above.
            call_and_complete(again, "task")
            # Do not wait for confirmations, because the task's scope includes gateways that other tests have killed.
            cluster.lapse("operator", "revoke", task, "--until", "committed")
            receipt = eventually(
                "the gateway has confirmed",
                lambda: re.search(
                    rf"mcp-later +(ENFORCED|RECEIVED +\S.*{ASKED})",
                    cluster.lapse("operator", "barrier", task, code=None).stdout,
                ),
            )
            self.assertIn(ASKED, receipt[1])

    def test_a_call_is_listed_although_its_gateway_has_missed_the_event_of_the_revocation(self):
        grant, _ = self.begin("unheard")
        self.gateway.process.send_signal(signal.SIGSTOP)
        try:
            cluster.nodes[0].kill()
            cluster.nodes[0].start()
            cluster.wait_ready()
            cluster.lapse("dev1", "revoke", grant, "--until", "committed")
            for _ in range(80):  # Each iteration emits three events, which overflows the node's buffer of 200 events.
                cluster.request_active(resource="noise/x")
        finally:
            self.gateway.process.send_signal(signal.SIGCONT)
        eventually(
            "the barrier is done",
            lambda: cluster.lapse("dev1", "sessions", "--terminated-by", grant, code=None).returncode == 7,
        )
        self.assertEqual([call["tool_call_outcome"] for call in ended_by(grant, 7)], ["TOOL_CALL_CANCEL_REQUESTED"])

    def test_gateway_verifies_that_the_server_requires_its_secret(self):
        for kind, advisory in ("locked", False), ("plain", True):
            with self.subTest(kind), Gateway(
                cluster, kind, self.server.url(kind), more=f"[server]\nsecret-file = {self.secret}\n"
            ) as gateway:
                eventually(
                    "the gateway has probed the server without the secret",
                    lambda: "without the gateway's secret" in gateway.log(),
                )
                grant, token = gateway.token()
                self.assertEqual(
                    text_of(Raw(gateway, token).request("tools/call", name="echo", arguments={"tag": kind}).result),
                    kind,
                )
                self.assertEqual("Gateway" in checks_of(grant), advisory)
