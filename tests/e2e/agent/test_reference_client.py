"""Tests the properties of the Python package that the rules leave optional, with a real agent."""

import asyncio
import concurrent.futures
import contextlib
import datetime
import itertools
import signal
import socket
import subprocess
import sys
import threading
import time
import unittest

import lapse_session
import pytest
import uvloop
from lapse_session._agent import BATCH_SIZE, RETRY_INTERVAL_S, SILENCE_TIMEOUT_S

from tests.e2e.agent.packages import PYTHON, AgentCase
from tests.support.harness import WAIT_TIMEOUT_S, eventually, principal

pytestmark = pytest.mark.no_sanitizer

sequence = itertools.count(1)
# This program prints its name when it has an open session.
WORKER = """
import asyncio, contextlib, sys, lapse_session
async def main(program, subject, resource):
    async with lapse_session.Agent(program) as agent:
        while True:
            with contextlib.suppress(lapse_session.Error):
                async with agent.session(subject=subject, spiffe_id=subject, resource=resource, action="read"):
                    print(agent._name, flush=True)
                    await asyncio.Event().wait()
            await asyncio.sleep(0.05)
asyncio.run(main(*sys.argv[1:]))
"""


class CountingAgent(lapse_session.Agent):
    n_streams = n_reports = 0

    async def _read_stream(self):
        self.n_streams += 1
        await super()._read_stream()

    async def _report(self, names):
        self.n_reports += 1
        return await super()._report(names)


async def wait_until(what, condition):
    await asyncio.to_thread(eventually, what, condition)


class ReferenceClient(AgentCase, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        resource = f"web/{self._testMethodName}"
        self.access = {"subject": principal("dev1"), "spiffe_id": principal("dev1"), "resource": resource}
        self.grant = self.cluster.request_active(resource=resource, actions=["read"])
        self.stack = await self.enterAsyncContext(contextlib.AsyncExitStack())
        self.program = f"reference-{next(sequence)}"
        self.client = await self.stack.enter_async_context(CountingAgent(self.program, self.environment["LAPSE_AGENT"]))
        self.n_open = 0

    async def hold_session(self):
        """Returns the reason for the session's termination."""
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            while True:
                try:
                    async with self.client.session(**self.access, action="read"):
                        self.n_open += 1
                        await asyncio.Event().wait()
                except lapse_session.Terminated as termination:
                    return termination.reason
                except (lapse_session.Denied, lapse_session.Unavailable):  # The agent does not have the grant yet.
                    await asyncio.sleep(0.05)

    async def open_sessions(self, n):
        sessions = asyncio.gather(*(self.hold_session() for _ in range(n)))
        await wait_until("the sessions are open", lambda: self.n_open == n)
        return sessions

    async def assert_revocation_is_enforced(self):
        self.assertIn("ENFORCED", await asyncio.to_thread(self.revoke, self.grant))

    async def test_a_session_survives_an_interrupted_stream(self):
        sessions = await self.open_sessions(1)
        n_streams = self.client.n_streams
        self.client._stream.abort()
        await wait_until("the client opens another stream", lambda: self.client.n_streams > n_streams)
        await self.assert_revocation_is_enforced()
        self.assertEqual(await sessions, ["REVOKED"])

    async def start_relay(self, denial):
        """Returns the streams of a client whose session is relayed to a server that never responds."""
        upstream = self.enterContext(socket.create_server(("127.0.0.1", 0)))

        async def forward(reader, writer):
            with contextlib.suppress(lapse_session.Terminated):
                async with self.client.session(**self.access, action="read") as session:
                    self.n_open += 1
                    await session.relay(reader, writer, *upstream.getsockname(), denial=denial)

        server = await asyncio.start_server(forward, "127.0.0.1", 0)
        self.addCleanup(server.close)
        n_open = self.n_open
        reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        self.addCleanup(writer.close)
        await wait_until("the relay has started", lambda: self.n_open > n_open)
        return reader

    async def test_a_client_without_a_response_receives_the_denial(self):
        sessions = await self.open_sessions(1)
        reader = await self.start_relay(lambda error: error.reason.encode())
        await self.assert_revocation_is_enforced()
        self.assertEqual((await reader.read(), await sessions), (b"REVOKED", ["REVOKED"]))

    async def test_an_exception_in_a_callback_fails_only_its_session(self):
        sessions = await self.open_sessions(1)
        reader = await self.start_relay(lambda error: 1 / 0)
        n_streams = self.client.n_streams
        with self.assertLogs("lapse", "ERROR"):
            await asyncio.to_thread(self.revoke, self.grant, code=5)
        with self.assertRaises(ConnectionResetError):
            await reader.read()
        self.assertEqual((await sessions, self.client.n_streams), (["REVOKED"], n_streams))

        # Neither a resumed stream nor a new run confirms the failed session.
        for run_id in self.client._run_id, None:
            n_streams, self.client._run_id = self.client.n_streams, run_id
            self.client._stream.abort()
            await wait_until(
                "the client is connected",
                lambda: self.client.n_streams > n_streams and self.client._is_connected.is_set(),
            )
            await asyncio.to_thread(self.cluster.lapse, "oncall", "barrier", self.grant.id, code=5)
        self.cluster.request_active(resource=self.access["resource"], actions=["read"])
        self.n_open = 0
        sessions = await self.open_sessions(1)
        await self.stack.aclose()
        self.assertEqual(await sessions, ["SHUTDOWN"])
        await asyncio.to_thread(self.confirm_exits, self.program)

    async def queue_upload(self, access, size):
        """Returns the server's socket of a session that has written an upload, closed its writer and exited."""
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        async with self.client.session(**access, action="read") as session:
            _, writer = await asyncio.open_connection(*listener.getsockname())
            session.attach(writer)
            writer.write(bytes(size))
            await writer.drain()
            writer.close()
        return self.enterContext(listener.accept()[0].makefile("rb"))

    async def test_G5_a_session_lasts_until_the_data_of_a_closed_writer_is_sent_or_discarded(self):
        sessions = await self.open_sessions(1)
        complete = await self.queue_upload(self.access, 16384)
        self.assertEqual(len(await asyncio.to_thread(complete.read)), 16384)
        await wait_until("the complete upload has no session", lambda: len(self.client._sessions) == 1)
        revoked = await self.queue_upload(self.access, 16384)
        await self.assert_revocation_is_enforced()
        with self.assertRaises(ConnectionResetError):
            await asyncio.to_thread(revoked.read)
        await sessions

    async def assert_session_waits(self, run):
        """`run(work)` is awaited in an inner session, and must call the function `work` in another thread."""
        started, released, reported = threading.Event(), threading.Event(), []
        self.addCleanup(released.set)

        async def handle():
            async with self.client.session(**self.access, action="read") as outer:
                async with self.client.session(**self.access, action="read") as inner:
                    reported.extend((outer.name, inner.name))
                    await run(lambda: (started.set(), released.wait()))

        handler = asyncio.create_task(handle())
        await wait_until("the thread runs", started.is_set)
        self.client._terminate_all("AGENT_LOST", "")
        with self.assertRaises(lapse_session.Terminated):
            await handler
        async with self.client.session(**self.access, action="read"):  # Its check is a round trip to the agent.
            pass
        self.assertEqual([name for name in reported if name in self.client._sessions], reported)
        released.set()
        await wait_until("both sessions are closed", lambda: not self.client._sessions)

    async def test_G5_a_session_and_the_enclosing_one_last_until_their_jobs_have_finished(self):
        sessions = await self.open_sessions(1)
        loop, pool = asyncio.get_running_loop(), self.enterContext(concurrent.futures.ThreadPoolExecutor(1))
        await self.assert_session_waits(asyncio.to_thread)
        await self.assert_session_waits(lambda work: loop.run_in_executor(pool, work))
        await self.assert_session_waits(
            lambda work: asyncio.wrap_future(lapse_session.current_session().track(pool.submit(work)))
        )
        self.assertEqual(await sessions, ["AGENT_LOST"])
        await self.assert_revocation_is_enforced()

    async def test_G5_a_session_lasts_until_the_thread_of_a_tracked_task_has_finished(self):
        sessions = await self.open_sessions(1)
        has_exited, started, released = asyncio.Event(), threading.Event(), threading.Event()
        self.addCleanup(released.set)

        async def export():
            await has_exited.wait()
            await asyncio.to_thread(lambda: (started.set(), released.wait()))

        async with self.client.session(**self.access, action="read") as session:
            session.track(asyncio.create_task(export()))
        has_exited.set()
        await wait_until("the thread runs", started.is_set)
        self.client._terminate_all("AGENT_LOST", "")
        self.assertEqual(await sessions, ["AGENT_LOST"])
        for _ in range(100):  # Without the thread, the session would close within a few iterations of the loop.
            await asyncio.sleep(0)
        self.assertIn(session.name, self.client._sessions)
        released.set()
        await wait_until("the session is closed", lambda: not self.client._sessions)
        await self.assert_revocation_is_enforced()

    async def test_G5_a_termination_cancels_queued_jobs_and_tracked_tasks(self):
        sessions = await self.open_sessions(1)
        pool, released, calls = concurrent.futures.ThreadPoolExecutor(1), threading.Event(), []
        self.addCleanup(released.set)
        asyncio.get_running_loop().set_default_executor(pool)
        pool.submit(released.wait)
        with self.assertRaises(lapse_session.Terminated):
            async with self.client.session(**self.access, action="read") as session:
                task = session.track(asyncio.create_task(asyncio.Event().wait()))
                revocation = threading.Thread(target=lambda: calls.append(self.revoke(self.grant)))
                revocation.start()
                await asyncio.to_thread(calls.append, "job")
        await asyncio.get_running_loop().run_in_executor(concurrent.futures.ThreadPoolExecutor(1), revocation.join)
        released.set()
        await asyncio.to_thread(int)
        self.assertEqual((task.cancelled(), len(calls), await sessions), (True, 1, ["REVOKED"]))
        self.assertIn("ENFORCED", calls[0])

    @pytest.mark.long
    async def test_a_session_receives_the_warning_before_its_deadline(self):
        self.access["resource"] += "/short"
        grant = self.cluster.request_active(resource=self.access["resource"], actions=["read"], duration_ms=75_000)
        sessions = await self.open_sessions(1)
        async with asyncio.timeout(WAIT_TIMEOUT_S), self.client.session(**self.access, action="read") as session:
            deadline = datetime.datetime.fromtimestamp(grant.deadline_ms / 1000, datetime.UTC)
            self.assertEqual(session.deadline, deadline)
            warning = await anext(session.warnings())
        self.assertEqual((warning.deadline, warning.grant), (deadline, grant.id))
        self.assertTrue(datetime.timedelta() < warning.remaining <= datetime.timedelta(seconds=61))
        await asyncio.to_thread(self.revoke, grant)
        self.assertEqual(await sessions, ["REVOKED"])

    async def test_the_warnings_start_with_the_latest_one_and_stop_with_the_session(self):
        sessions = await self.open_sessions(1)

        def warn(remaining_ms):
            names = ["unknown", session.name]
            event = {"expiring": names, "deadline_ms": 2000, "remaining_ms": remaining_ms, "grant": "extension"}
            self.client._handle_event(event | {"connections": []})

        async with self.client.session(**self.access, action="read") as session:
            self.assertAlmostEqual(session.deadline.timestamp(), self.grant.deadline_ms / 1000, places=2)
            warnings = session.warnings()
            warn(300_000)
            self.assertEqual((await anext(warnings)).remaining.seconds, 300)
            asyncio.get_running_loop().call_soon(warn, 60_000)
            self.assertEqual(((await anext(warnings)).remaining.seconds, session.deadline.timestamp()), (60, 2))
            end = asyncio.ensure_future(anext(warnings, "end"))
            await asyncio.sleep(0)
        self.assertEqual(await end, "end")
        await self.assert_revocation_is_enforced()
        self.assertEqual(await sessions, ["REVOKED"])

    async def test_G5_a_new_worker_confirms_only_the_workers_that_have_exited(self):
        address, living = self.environment["LAPSE_AGENT"], await self.open_sessions(1)
        grant = self.cluster.request_active(resource=self.access["resource"] + "/other", actions=["read"])

        async def start_worker():
            command = sys.executable, "-B", "-c", WORKER, self.program, grant.subject, grant.resource
            environment = self.environment | {"PYTHONPATH": str(PYTHON)}
            worker = self.enterContext(subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True))
            self.addCleanup(worker.kill)
            return worker, await asyncio.to_thread(worker.stdout.readline)

        (second, second_name), (third, third_name) = await start_worker(), await start_worker()
        self.assertEqual([second_name, third_name], [f"{self.program}.lapse-worker-{n}\n" for n in (2, 3)])
        for worker in second, third:
            worker.send_signal(signal.SIGSTOP)  # The third worker must not confirm the second one.
        second.kill()
        second.wait()
        async with lapse_session.Agent(self.program, address):  # It takes the second name, and watches the third.
            await asyncio.sleep(0)  # Its first attempt finds the third name locked.
            third.kill()
            await asyncio.to_thread(self.cluster.lapse, "oncall", "revoke", grant.id, "--reason", "done", code=None)
            await asyncio.to_thread(self.wait_resolved)
            await asyncio.to_thread(self.cluster.lapse, "oncall", "barrier", grant.id)
        await self.assert_revocation_is_enforced()
        self.assertEqual(await living, ["REVOKED"])

    async def test_a_session_survives_a_blocked_event_loop(self):
        sessions = await self.open_sessions(1)
        time.sleep(SILENCE_TIMEOUT_S + 0.5)
        await asyncio.sleep(2 * RETRY_INTERVAL_S)
        await self.assert_revocation_is_enforced()
        self.assertEqual(await sessions, ["REVOKED"])

    async def test_a_shutdown_reports_all_sessions_in_batches(self):
        sessions = await self.open_sessions(2 * BATCH_SIZE + 1)
        self.client.n_reports = 0
        await self.stack.aclose()
        self.assertEqual(set(await sessions), {"SHUTDOWN"})
        self.assertEqual(self.client.n_reports, 3)
        await self.assert_revocation_is_enforced()

    async def test_a_cancellation_by_the_program_is_not_a_termination(self):
        sessions = await self.open_sessions(1)
        sessions.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await sessions
        await self.assert_revocation_is_enforced()

    async def test_an_invalid_address_does_not_block_the_reports_of_other_sessions(self):
        async def open_session():
            async with self.client.session(**self.access, action="read", address="\0"):
                self.fail("the session has started")

        task = asyncio.create_task(open_session())
        await asyncio.sleep(0)  # The session is registered, and its check has not started.
        self.client._terminate_all("AGENT_LOST", "")
        with self.assertRaises(lapse_session.Terminated):
            await task
        sessions = await self.open_sessions(1)
        await self.assert_revocation_is_enforced()
        self.assertEqual(await sessions, ["REVOKED"])

    async def test_a_token_does_not_replace_the_name_of_another_user(self):
        token = (await asyncio.to_thread(self.cluster.output, "dev1", "token", self.grant.id)).strip()
        self.access["token"] = token
        sessions = await self.open_sessions(1)
        with self.assertRaisesRegex(lapse_session.Denied, "^OTHER_SUBJECT"):
            async with self.client.session(**self.access | {"subject": principal("dev2")}, action="read"):
                self.fail("the session has started")
        await self.assert_revocation_is_enforced()
        await sessions

    async def test_a_denial_has_the_reason_and_the_message_of_the_agent(self):
        with self.assertRaisesRegex(lapse_session.Denied, "^BAD_REQUEST: token must be lps_"):
            async with self.client.session(token="lps_short", resource="web/reports", action="read"):
                self.fail("the session has started")


class ReferenceClientOnUvloop(ReferenceClient):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        asyncio.set_event_loop_policy(uvloop.EventLoopPolicy())
        cls.addClassCleanup(asyncio.set_event_loop_policy, None)
