"""Tests work that outlives its tool call or its gateway: background jobs, and the servers and remote calls of a
container that is killed. The process table and the server's journal show whether the work has stopped."""

import contextlib
import itertools
import json
import os
import pathlib
import select
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest

import pytest

from tests.integrations.mcp.ai_agent import AGENTS, AiAgent
from tests.integrations.mcp.gateway import Gateway, Raw, responded
from tests.integrations.mcp.peers import HERE, Server, is_alive, text_of
from tests.support import harness
from tests.support.harness import LAPSE, LONG_LEASES, WAIT_TIMEOUT_S, Cluster, eventually, kill_at_once
from tests.support.steady import steady_requests

RULE = {"requesters": [AGENTS], "approval": {"automatic": True}}
POLICY = {
    "policy": "jobs",
    "rules": [
        RULE | {"name": "begin", "resources": ["mcp/*"], "actions": ["connect"], "budget": {"time": "1h"}},
        RULE | {"name": "once", "resources": ["mcp/once/job"], "actions": ["call"], "max_uses": 1},
        RULE | {"name": "tools", "resources": ["mcp/*"], "actions": ["call"]},
    ],
}


@pytest.fixture(scope="module", autouse=True)
def servers(module_stack):
    global cluster
    cluster = module_stack.enter_context(Cluster(nodes=1, settings=LONG_LEASES))
    (cluster.dir / "jobs.yaml").write_text(json.dumps(POLICY))
    cluster.lapse("operator", "cluster", "roles", "set", AGENTS, "requester", "--yes")
    cluster.lapse("operator", "policy", "apply", cluster.dir / "jobs.yaml")


def parent_of(pid):
    return int(pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[1])


def stop_access(*command, code=0):
    return cluster.lapse("operator", *command, "--reason", "enough", code=code)


class WithServer(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(dir=cluster.dir)))
        self.command = [sys.executable, HERE / "plain_server.py", self.directory]

    def begin_waiting(self, agent):
        connection = self.enterContext(contextlib.closing(agent.begin("wait", tag=agent.user)))
        eventually("the tool runs", (self.directory / f"{agent.user}.running").exists)
        return connection

    def finish_waiting(self, agent, connection):
        (self.directory / f"{agent.user}.done").touch()
        self.assertEqual(text_of(Raw.finish(connection).result), '"done"')

    @contextlib.contextmanager
    def bystander_at(self, gateway):
        """A second AI agent has a server, a running call and steady requests, and is revoked after the block."""
        agent = AiAgent(gateway)
        server, waiting = agent.call("pid"), self.begin_waiting(agent)
        with steady_requests(lambda: self.assertEqual(agent.call("pid"), server)):
            yield
        self.finish_waiting(agent, waiting)
        stop_access("revoke", agent.task)


class Jobs(WithServer):
    def start(self, name, has_bystander=True, **options):
        gateway = self.enterContext(Gateway(cluster, name, self.command, **options))
        if has_bystander:
            self.enterContext(self.bystander_at(gateway))
        return gateway

    def test_G5_a_detached_job_has_exited_when_a_revocation_a_lock_or_an_offboarding_returns(self):
        commands = {
            "task": lambda agent: ("revoke", agent.task),
            "grant": lambda agent: ("revoke", agent.grant("job")),
            "subject": lambda agent: ("lock", "subject", agent.subject),
            "offboard": lambda agent: ("offboard", agent.subject),
            "resource": lambda agent: ("lock", "resource", f"mcp/{agent.gateway.name}/job"),
        }
        for name, tls in ("token", False), ("certificate", True):
            gateway = self.start(name, tls=tls)
            bystander = AiAgent(gateway)
            server, waiting = bystander.call("pid"), self.begin_waiting(bystander)
            for kind, command in commands.items():
                with self.subTest(name=name, kind=kind):
                    agent = AiAgent(gateway)
                    job, own_server = agent.start_job(), agent.call("pid")
                    self.assertTrue(is_alive(job))
                    self.assertIn("Supervised: the process tree", stop_access(*command(agent)).stdout)
                    self.assertEqual([is_alive(job), is_alive(own_server)], [False, False])
            self.finish_waiting(bystander, waiting)
            self.assertEqual(bystander.call("pid"), server)
            self.assertEqual(cluster.exposures(f"mcp-{name}"), [])

    def test_G5_the_job_of_a_last_use_can_be_revoked_and_the_ai_agent_cannot_undo_that(self):
        agent = AiAgent(self.start("once"))
        job, server = agent.start_job(), agent.call("pid")
        self.assertEqual(agent.call("pid"), server)
        stop_access("revoke", "--subject", agent.subject, "--resource", "mcp/once/job")
        self.assertFalse(is_alive(job))
        again = agent.request("job")
        self.assertEqual(again.manual_approval_reason, "the same access was denied or revoked before")

    def test_G3_a_valid_call_does_not_keep_the_job_of_an_ended_grant_running(self):
        agent = AiAgent(self.start("expiry", tls=True))
        self.begin_waiting(agent)
        grant = agent.request("job")
        agent.gateway.catch_up(grant.id, agent.user)
        job = agent.start_job()
        self.assertTrue(is_alive(job))
        cluster.lapse(agent.user, "drop", grant.id, code=None)
        eventually("the job has exited", lambda: not is_alive(job))
        stop_access("lock", "resource", "mcp/expiry/job")

    def cancel_waiting(self, agent, tool):
        """Starts a call that ignores its cancellation, and disconnects."""
        with contextlib.closing(agent.begin(tool, tag="cancelled")):
            eventually("the tool runs", (self.directory / "cancelled.running").exists)

    def test_the_grant_of_a_cancelled_call_is_extended_while_its_server_runs_a_valid_call(self):
        agent = AiAgent(self.start("extended", has_bystander=False, more="[access]\nduration-ms = 8000\n"))
        self.cancel_waiting(agent, "wait")
        first, waiting = agent.grant("wait"), self.begin_waiting(agent)
        expired = harness.messages("grant").EXPIRED
        eventually(
            "the first grant has expired",
            lambda: cluster.grants("operator", "Get", grant_id=first).grant.state == expired,
            pause_s=0.3,
        )
        time.sleep(1)  # Allows time for the gateway to kill the server, which it must not.
        self.assertEqual(cluster.exposures("mcp-extended"), [])
        self.finish_waiting(agent, waiting)

    def test_G3_a_valid_call_does_not_keep_a_cancelled_call_without_a_grant_running(self):
        agent = AiAgent(self.start("cancelled", tls=True))
        server, _, grant = agent.call("pid"), self.begin_waiting(agent), agent.request("pause")
        agent.gateway.catch_up(grant.id, agent.user)
        self.cancel_waiting(agent, "pause")
        agent.call("pid")  # The gateway has now noticed the disconnect.
        cluster.lapse(agent.user, "drop", grant.id, code=None)
        eventually("the server has exited", lambda: not is_alive(server))
        eventually(
            "both calls are killed", lambda: agent.gateway.metric('lapse_mcp_calls_total{outcome="killed"}') == 2
        )
        stop_access("lock", "resource", "mcp/cancelled/pause")

    def test_G8_expensive_messages_get_only_a_share_of_the_loop_and_none_is_rejected(self):
        """The messages arrive while the gateway is frozen, so the order of the responses shows how it shares time."""
        gateway = self.start("share")
        raw, other = Raw(gateway, AiAgent(gateway).token), AiAgent(gateway)
        server = other.call("pid")
        message = json.dumps({"jsonrpc": "2.0", "method": "unknown", "params": {"numbers": [0.5] * 40_000}})
        gateway.process.send_signal(signal.SIGSTOP)
        try:
            flood = [self.enterContext(contextlib.closing(raw.begin(message))) for _ in range(200)]
            call = other.begin("pid")
        finally:
            gateway.process.send_signal(signal.SIGCONT)
        self.assertEqual(text_of(Raw.finish(call).result), server)
        stop_access("revoke", other.task)
        served = select.select([each.sock for each in flood], [], [], 0)[0]
        waiting = [each for each in flood if each.sock not in served]
        self.assertTrue(waiting, "the other AI agent's call and revocation have waited for all messages")
        for each in waiting[1:]:
            each.close()
        self.assertEqual(Raw.finish(waiting[0]).status, 202)

    def test_G8_large_results_get_only_a_share_of_the_loop_and_do_not_delay_a_revocation(self):
        """Each of an AI agent's 16 servers returns a large result while the gateway is frozen."""
        gateway = self.start("results", has_bystander=False)
        agent, other, flood = AiAgent(gateway), AiAgent(gateway), []
        server = other.call("pid")
        for tag in range(16):
            raw = Raw(gateway, agent.token).initialize()
            message = raw.message("tools/call", name="wait", arguments={"tag": tag, "values": 100_000})
            flood.append(self.enterContext(contextlib.closing(raw.begin(message))))
        eventually("the tools run", lambda: len(list(self.directory.glob("*.running"))) == len(flood))
        gateway.process.send_signal(signal.SIGSTOP)
        try:
            for tag in range(16):
                (self.directory / f"{tag}.done").touch()
            time.sleep(0.5)  # Allows the servers to fill their pipes.
        finally:
            gateway.process.send_signal(signal.SIGCONT)
        self.assertTrue(responded(flood, WAIT_TIMEOUT_S))
        self.assertEqual(other.call("pid"), server)
        stop_access("revoke", other.task)
        waiting = set(flood) - set(responded(flood))
        self.assertTrue(waiting, "the other AI agent's call and revocation have waited for all results")
        self.assertEqual(len(Raw.finish(responded(waiting, WAIT_TIMEOUT_S)[0]).result["a"]), 100_000)
        stop_access("revoke", agent.task)

    def test_G8_a_result_with_too_many_values_is_not_parsed(self):
        agent = AiAgent(self.start("values"))
        self.assertEqual(len(Raw.finish(agent.begin("pid", values=1000)).result["a"]), 1000)
        self.assertIn("too many values", agent.call("pid", values=500_000))

    def test_a_server_is_restarted_above_the_limit_of_retained_sessions_after_its_valid_calls_have_finished(self):
        agent = AiAgent(self.start("many", tls=True, more="[tool move]\nresource-suffix = ${names[]}\n"))
        agent.gateway.catch_up(agent.request("move/*").id, agent.user)
        server, names = agent.call("pid"), [str(number) for number in range(512)]
        for batch in names[:256], names[256:511], names[:256]:
            self.assertEqual(agent.call("move", names=batch), '"done"')
        self.assertEqual(agent.call("pid"), server, "512 sessions, including that of this tool, are within the limit")
        waiting = self.begin_waiting(agent)
        self.assertEqual(agent.call("move", names=names[511:]), '"done"')
        self.assertEqual(agent.call("pid"), server)
        self.finish_waiting(agent, waiting)
        self.assertNotEqual(agent.call("pid"), server)
        self.assertEqual((is_alive(int(server)), cluster.exposures("mcp-many")), (False, []))

    def test_G3_a_job_does_not_outlive_its_grant_even_if_the_gateway_is_frozen(self):
        agent = AiAgent(self.start("frozen", has_bystander=False, more="[access]\nrequests = no\n"))
        durations_ms = itertools.chain((3000, 10_000), itertools.repeat(30_000))

        def start_job():  # On a busy machine, the grant can expire before the call.
            agent.gateway.catch_up(agent.request("job", duration_ms=next(durations_ms)).id, agent.user)
            result = agent.call("job", tag="frozen")
            return result.isdigit() and int(result)

        job = eventually("the job starts", start_job)
        time.sleep(1)  # The gateway replaces the deadline that it gave the supervisor for the running call.
        agent.gateway.process.send_signal(signal.SIGSTOP)
        self.addCleanup(agent.gateway.process.send_signal, signal.SIGCONT)
        eventually("the supervisor has terminated the job", lambda: not is_alive(job))

    def test_G5_a_job_that_has_survived_its_supervisors_is_an_exposure(self):
        gateway = self.start("orphan")

        def orphan_job():  # Retries, because one supervisor terminates the job if it outlives the other for too long.
            agent = AiAgent(gateway)
            job, inner = agent.start_job(), parent_of(int(agent.call("pid")))
            supervisors = parent_of(inner), inner
            for pid in supervisors:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            eventually("the supervisors have exited", lambda: not any(map(is_alive, supervisors)))
            return is_alive(job) and (agent, job)

        agent, job = eventually("a job survives", orphan_job)
        self.assertIn("mcp-orphan", stop_access("revoke", agent.task, code=5).stderr)
        self.assertTrue(is_alive(job))


class Relays(WithServer):
    """The gateway's command is socat. It connects to a daemon that starts a server for each connection, as a container
    engine does."""

    def setUp(self):
        super().setUp()
        (self.port,) = harness.free_ports(1)
        # The sleep keeps the server's input open, so the server survives the relay.
        script = self.directory / "server.sh"
        script.write_text(f"(cat; sleep 1000) | {shlex.join(map(str, self.command))}")
        listen = f"TCP-LISTEN:{self.port},bind=127.0.0.1,reuseaddr,fork"
        daemon = subprocess.Popen(["socat", listen, f"EXEC:sh {script},nofork"], start_new_session=True)
        self.addCleanup(daemon.wait)
        self.addCleanup(os.killpg, daemon.pid, signal.SIGKILL)

        def listens():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        eventually("the daemon listens", listens)
        self.relay = ["socat", "-", f"TCP:127.0.0.1:{self.port}"]

    def disguise_relay(self):
        (self.directory / "unknown").symlink_to(shutil.which("socat"))
        return [self.directory / "unknown", *self.relay[1:]]

    def revoke_running_call(self, gateway, code):
        agent = AiAgent(gateway)
        server = agent.call("pid")
        self.begin_waiting(agent)
        done = stop_access("revoke", agent.task, code=code)
        self.assertTrue(is_alive(server))
        return done

    def test_G5_a_running_call_behind_a_known_or_declared_relay_is_an_exposure(self):
        for name, command, more in ("known", self.relay, ""), ("declared", self.disguise_relay(), "relay = yes"):
            with self.subTest(name), Gateway(cluster, name, command, more=f"[server]\n{more}\n") as gateway:
                with self.bystander_at(gateway):
                    done = self.revoke_running_call(gateway, code=7)
                self.assertIn(f"NOT ENDED: mcp-{name}", done.stderr)
                self.assertIn("Supervised: each tool call to a remote MCP server", done.stdout)
                self.assertNotIn("have exited", done.stdout)
                self.assertEqual("command is a relay" in gateway.log(), name == "known")

    def test_G5_an_error_from_a_relay_ends_a_call_only_if_it_rejects_the_request(self):
        with Gateway(cluster, "timeout", self.relay) as gateway, self.bystander_at(gateway):
            for error, code in (-32602, 0), (-32001, 7):
                agent = AiAgent(gateway)
                server = agent.call("pid")
                response = Raw.finish(agent.begin("wait", tag=agent.user, error={"code": error, "message": "failed"}))
                self.assertEqual(response.error["code"], error)
                eventually("the tool runs", (self.directory / f"{agent.user}.running").exists)
                stop_access("revoke", agent.task, code=code)
                self.assertTrue(is_alive(server))

    def test_without_the_detection_a_revocation_names_relays_as_not_supervised(self):
        with Gateway(cluster, "denied", self.relay, more="[server]\nrelay = no\n") as gateway:
            self.assertRegex(self.revoke_running_call(gateway, code=0).stdout, "Not supervised: .* undeclared relay")

    def test_G5_a_successor_does_not_resolve_the_running_call_of_a_killed_gateway(self):
        for name, is_running in ("idle", False), ("busy", True):
            with self.subTest(name):
                state = f"[point]\nstate-directory = {self.directory / name}\n"
                gateway = Gateway(cluster, name, self.relay, more=state, lease_ms=3000).__enter__()
                self.addCleanup(gateway.process.kill)
                agent = AiAgent(gateway)

                def start_call():  # On a busy machine, the short lease may expire, and the call is then rejected.
                    self.enterContext(contextlib.closing(agent.begin("wait", tag=name)))
                    return (self.directory / f"{name}.running").exists()

                if is_running:
                    eventually("the tool runs", start_call, pause_s=0.5)
                gateway.process.kill()
                gateway.process.wait()
                gateway.log_path.unlink()
                with Gateway(cluster, name, self.relay, more=state):
                    cluster.wait_replaced(f"mcp-{name}")
                    if not is_running:
                        eventually("the exposure is resolved", lambda: not cluster.exposures("mcp-idle"))
                    stop_access("revoke", agent.task, code=7 if is_running else 0)


@unittest.skipUnless(os.geteuid() == 0, "only root can create namespaces")
class Containers(WithServer):
    def start(self, name, host, to=None, state="state"):
        """Starts a gateway with its own host name and PID namespace. Lapse is process 1."""
        more = f"[point]\nstate-directory = {self.directory / state}\nterminate-when-stale = no\n"
        gateway = Gateway(cluster, name, to or self.command, more=more, lease_ms=3000)
        gateway.file.write_text(gateway.file.read_text().replace(f"id = mcp-{name}", "id = ${hostname}"))
        gateway.log_path = self.directory / f"{host}.log"
        script = f'echo {host} >/proc/sys/kernel/hostname && exec "$@"'
        gateway.log_path.unlink(missing_ok=True)
        with open(gateway.log_path, "w") as log:
            gateway.process = subprocess.Popen(
                ["unshare", "--uts", "--pid", "--mount-proc", "--kill-child", "sh", "-c", script, "-"]
                + [LAPSE, "mcp", "--config", gateway.file, *gateway.command],
                stdin=subprocess.DEVNULL,
                stderr=log,
            )
        self.addCleanup(self.kill, gateway)
        eventually("the gateway is ready", lambda: "listening for AI agents" in gateway.log() and gateway.is_ready())
        return gateway

    def kill(self, gateway):
        """Kills process 1, as a container runtime does. `unshare` exits when all processes of the namespace have."""
        if gateway.process.poll() is None:
            os.kill(self.children_of(gateway.process.pid)[0], signal.SIGKILL)
        gateway.process.wait()

    @staticmethod
    def children_of(pid):
        return [int(each) for each in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]

    @staticmethod
    def run_tool(agent, tool, **arguments):
        """Retries, because on a busy machine the short lease can expire."""

        def attempt():
            result = Raw.finish(agent.begin(tool, **arguments)).result
            return result and not result.get("isError")

        eventually("the call succeeds", attempt, pause_s=0.2)

    def start_job(self, gateway):
        agent = AiAgent(gateway)
        self.run_tool(agent, "job", tag="container")
        return agent

    def assert_resolved(self, host, agent):
        cluster.lapse("operator", "revoke", agent.task, "--reason", "enough", code=None)
        eventually("the successor resolves the exposure", lambda: not cluster.exposures(host))
        cluster.lapse("operator", "barrier", agent.task)

    def test_G5_a_recreated_container_verifies_the_exit_of_the_old_one_but_not_from_a_copy_of_its_state(self):
        old = self.start("recreated", "first")
        harness.copy_live_directory(self.directory / "state", self.directory / "copy")
        agent = self.start_job(old)
        self.kill(old)
        self.start("recreated", "copied", state="copy")
        self.assertIn("NOT ENDED: first", stop_access("revoke", agent.task, code=7).stderr)
        self.start("recreated", "second")
        self.assert_resolved("first", agent)

    def test_G5_a_container_that_still_exists_is_no_evidence(self):
        old = self.start("alive", "third")
        agent = self.start_job(old)
        (init,) = self.children_of(old.process.pid)
        (gateway,) = self.children_of(init)
        (outer,) = self.children_of(gateway)
        (inner,) = self.children_of(outer)
        os.kill(init, signal.SIGSTOP)
        kill_at_once(gateway, outer, inner)
        new = self.start("alive", "fourth")
        stop_access("revoke", agent.task, code=7)
        eventually("the successor reports the record", lambda: "did not confirm the termination" in new.log())
        self.assertTrue(cluster.exposures("third"))
        self.kill(old)
        self.assert_resolved("third", agent)

    def test_G5_a_recreated_container_verifies_only_that_no_remote_call_was_running(self):
        server = self.enterContext(Server(self.directory))
        idle = self.start("remote", "idle", server.url("plain"))
        agent = AiAgent(idle)
        self.run_tool(agent, "echo", tag="finished")
        eventually("the call has finished", lambda: idle.metric("lapse_mcp_calls") == 0)
        self.kill(idle)
        busy = self.start("remote", "busy", server.url("plain"))
        self.assert_resolved("idle", agent)

        agent = AiAgent(busy)
        self.addCleanup(server.release, "remote")

        def runs():
            self.addCleanup(agent.begin("stubborn", tag="remote").close)
            return server.events("began", tag="remote")

        eventually("the call runs", runs, pause_s=0.5)
        self.kill(busy)
        last = self.start("remote", "last", server.url("plain"))
        self.assertIn("calls of an earlier gateway may still be running", last.log())
        self.assertIn("NOT ENDED: busy", stop_access("revoke", agent.task, code=7).stderr)
        self.kill(last)
        bystander = AiAgent(self.start("remote", "latest", server.url("plain")))
        cluster.lapse("operator", "revoke", bystander.task, "--reason", "enough", code=None)
        eventually("the next successor resolves the idle gateway", lambda: not cluster.exposures("last"))
        self.assertTrue(cluster.exposures("busy"))
        self.assertEqual(server.events("ended", tag="remote"), [])
