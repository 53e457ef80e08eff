"""Tests the statement log of `lapse proxy` on a small file system that fills up."""

import json
import os
import re
import shutil
import signal
import unittest
import urllib.request

from tests.integrations.proxy.database_proxy import SYNC, Client, Proxy, ProxyCase, parse, query
from tests.support.harness import LAPSE, eventually, principal, run

MIB = 1 << 20
SIZE = 50 * MIB
FLOOR = SIZE // 10
PADDING = "/*" + "\1" * 8000 + "*/"  # A control character takes six bytes in the log.
COUNT = "select nextval('executed')"
BIND_AND_EXECUTE = (b"B", b"\0" * 8), (b"E", b"\0" * 5)
REFUSED = "E53100"
SUBSTITUTES_MAX = 16


def extended(sql):
    return parse(sql), *BIND_AND_EXECUTE


class DiskTest(ProxyCase):
    """Each test has its own proxy, whose statement log and state directory are on the small file system."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.proxy.stop(signal.SIGINT)
        cls.server.sql("CREATE SEQUENCE executed; GRANT USAGE ON executed TO orders_read, orders_write")

    @classmethod
    def stop_proxy(cls):
        pass

    def setUp(self):
        self.disk = self.cluster.dir / "disk"
        self.disk.mkdir(exist_ok=True)
        if run("mount", "-t", "tmpfs", "-o", f"size={SIZE}", "tmpfs", self.disk, check=False).returncode != 0:
            raise unittest.SkipTest("needs the right to mount a tmpfs")
        self.addCleanup(run, "umount", "-l", self.disk)
        self.log = self.disk / "orders.jsonl"
        self.proxy = Proxy(self, "small", point=f"state-directory = {self.disk}/state", statements=self.log).start()
        self.addCleanup(lambda: self.assertEqual(self.proxy.stop(signal.SIGINT), 0, self.proxy.log()[-3000:]))
        self.server.sql("SELECT setval('executed', 1)")
        self.grant_id = self.grant("read", "write")

    def client(self, user="read", person="dev1"):
        eventually("the proxy admits the session", lambda: self.proxy.psql(user, "", person=person).returncode == 0)
        client = Client(self.proxy, user, person)
        self.addCleanup(client.close)
        return client

    def bystander(self):
        self.grant(subject=principal("auditor"))
        return self.client(person="auditor")

    def free(self):
        return shutil.disk_usage(self.disk).free

    def leave_free(self, size):
        with open(self.disk / "other-data", "wb") as file:
            if self.free() > size:
                os.posix_fallocate(file.fileno(), 0, self.free() - size)
        eventually("the proxy has measured the disk", lambda: self.metric("free_bytes") == self.free())

    def metric(self, name):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.proxy.metrics_port}/metrics") as response:
            page = response.read().decode()
        return float(re.search(rf'^lapse_statement_log_{name}{{database="orders"}} (.+)$', page, re.M)[1])

    def files(self):
        return [*sorted(self.disk.glob("orders.jsonl.*")), self.log]

    def assert_executed_and_logged(self, expected=None):
        """Compares the number of COUNT statements that the server has executed with the log."""
        lines = [json.loads(line) for file in self.files() for line in file.read_text().splitlines()]
        logged = sum(COUNT in line["statement"] for line in lines)
        self.assertEqual(int(self.server.sql("SELECT last_value - 1 FROM executed")), logged)
        self.assertEqual(logged, logged if expected is None else expected)
        self.assertEqual([line for line in lines if line["statement"] == "" and "error" in line], [])

    def test_G8_statements_are_refused_below_the_floor_until_space_is_freed(self):
        client = self.client()
        self.assertEqual(client.exchange(parse(COUNT), SYNC), ["1", "ZI"])
        self.assertEqual((self.metric("available"), self.metric("min_free_bytes")), (1, FLOOR))
        self.leave_free(FLOOR - MIB)
        server_log = self.server.log()
        for messages in (
            [query(COUNT)],
            [query(COUNT + " " * 100_000)],
            [*extended(COUNT), query(COUNT), *extended(COUNT), SYNC],
            [*BIND_AND_EXECUTE, SYNC],
            [(b"D", b"Smissing\0"), SYNC],
            [(b"F", b"\0\0\7\352" + b"\0" * 6)],
        ):
            self.assertEqual(client.exchange(*messages), [REFUSED, "ZI"])
            self.assertIn("the disk of the statement log is low on space (4.0 MiB free, minimum 5.0 MiB)", client.error)
        self.assertEqual(self.server.log(), server_log)
        self.assertIn("rejects new sessions, because the disk", self.proxy.psql("read", COUNT).stderr)
        self.assertEqual((self.metric("available"), self.metric("refusals_total")), (0, 7))
        self.assert_executed_and_logged(0)

        self.leave_free(SIZE)
        self.assertEqual(client.exchange(*BIND_AND_EXECUTE, SYNC), ["2", "D", "C", "ZI"])
        self.assertEqual(self.proxy.psql("read", COUNT).returncode, 0)
        self.assertEqual(self.metric("available"), 1)
        self.assert_executed_and_logged(2)

    def test_check_reports_a_disk_below_the_floor(self):
        def check():
            return run(LAPSE, "proxy", "--check", "--config", self.proxy.args[-1], check=False)

        self.assertNotIn("statements-min-free-bytes", check().stdout)
        self.leave_free(SIZE // 20)
        done = check()
        self.assertEqual(done.returncode, 1)
        self.assertIn("orders: the proxy refuses all statements", done.stdout)

    def test_a_refusal_aborts_the_transaction_like_any_other_error(self):
        simple, pipeline, implicit = (self.client("write") for _ in range(3))
        update = "update orders set state = 'partial' where id = {}".format
        self.assertEqual(simple.exchange(query("begin; " + update(1)))[-1], "ZT")
        self.assertEqual(pipeline.exchange(query("begin; " + update(2)))[-1], "ZT")
        implicit.send(*extended(update(3)), (b"H", b""))
        self.assertEqual([implicit.read()[0] for _ in range(3)], [b"1", b"2", b"C"])
        self.leave_free(FLOOR - MIB)

        self.assertEqual(simple.exchange(query(COUNT)), [REFUSED, "ZE"])
        self.assertEqual(simple.exchange(query("rollback; " + COUNT)), [REFUSED, "ZE"])
        self.assertEqual(simple.exchange(query("ROLLBACK")), ["C", "ZI"])
        self.assertEqual(simple.exchange(query("ROLLBACK")), [REFUSED, "ZI"])
        pipeline.send(*extended(COUNT), *extended(COUNT), SYNC, query("commit"), *extended("commit"), SYNC)
        self.assertEqual(pipeline.responses(3), 3 * [REFUSED, "ZE"])
        self.assertEqual(implicit.exchange(*extended(COUNT), SYNC), [REFUSED, "ZI"])

        self.leave_free(SIZE)
        self.assertEqual(pipeline.exchange(query("commit")), ["C", "ZI"])
        for client in simple, pipeline, implicit:
            self.assertEqual(client.exchange(query("not sql")), ["E42601", "ZI"])
            self.assertEqual(client.exchange(*extended(COUNT), SYNC), ["1", "2", "D", "C", "ZI"])
        self.assertEqual(self.server.sql("SELECT count(*) FROM orders WHERE state = 'partial'"), "0")
        self.assert_executed_and_logged(3)

    def test_G8_a_refused_user_cannot_fill_the_log_of_the_server(self):
        floods = (
            [query("")],
            [parse(""), SYNC],
            [(b"S", b"malformed")],
            [(b"H", b"malformed")],
            [(b"C", b"S\xff\0"), SYNC],
        )
        clients, retrying, bystander = [self.client() for _ in floods], self.client(), self.bystander()
        retrying.ask(query("begin"))
        self.leave_free(FLOOR - MIB)
        start = len(self.server.log())

        for client, flood in zip(clients, floods):
            self.assertRegex(client.last_error(SYNC, *200 * flood), "terminating connection: .* statement log")
        for n in range(SUBSTITUTES_MAX):
            if n == 1:
                self.assertEqual(retrying.exchange(query("rollback")), ["C", "ZI"])
            retrying.send(SYNC, query(COUNT))
            self.assertEqual(retrying.responses(2)[1], REFUSED)
        self.assertIn("terminating connection", retrying.last_error(SYNC, query(COUNT)))
        self.assertIn("rejects new sessions", self.proxy.psql("read", COUNT).stderr)
        self.assertLessEqual(self.server.log()[start:].count("ERROR:"), 3 * SUBSTITUTES_MAX)

        for _ in range(2):  # An admitted statement resets the count.
            self.leave_free(FLOOR - MIB)
            bystander.send((b"C", b"Sname\0"), SYNC, *SUBSTITUTES_MAX * [query(COUNT)])
            self.assertEqual(bystander.responses(1 + SUBSTITUTES_MAX), ["3", "ZI", *SUBSTITUTES_MAX * [REFUSED, "ZI"]])
            self.leave_free(SIZE)
            self.assertEqual(bystander.exchange(query(COUNT))[-2:], ["C", "ZI"])
        self.assert_executed_and_logged(2)

    def test_G8_a_refused_transaction_with_a_savepoint_releases_its_locks(self):
        clients = running, failed, simple, finished = [self.client("write") for _ in range(4)]
        for client in clients:
            client.ask(query("begin; update orders set state = state where false; savepoint inner_block"))
        self.assertEqual(failed.exchange(query("select 1 / 0")), ["E22012", "ZE"])
        finished.ask(query("commit"))
        finished.ask(query("begin; update orders set state = state where false"))
        locks = "SELECT count(*) FROM pg_locks WHERE relation = 'orders'::regclass"
        self.assertEqual(self.server.sql(locks), "4")
        self.leave_free(FLOOR - MIB)

        for client in running, failed:
            self.assertIn("a transaction with a savepoint", client.last_error(*extended("ROLLBACK"), SYNC))
        self.assertEqual(simple.exchange(query("ROLLBACK")), ["C", "ZI"])
        self.assertEqual(finished.exchange(*extended("ROLLBACK"), SYNC), [REFUSED, "ZE"])
        eventually("the locks are released", lambda: self.server.sql(locks) == "0")
        self.leave_free(SIZE)
        self.assertEqual(finished.exchange(*extended("ROLLBACK"), SYNC), ["1", "2", "C", "ZI"])

    def block(self, client, *messages):
        """Sends a statement that waits for a lock, followed by `messages`. Returns the session that holds the lock."""
        holder = self.enterContext(self.server.session("postgres"))
        holder.ask("begin; lock table orders")
        client.send(query(f"{COUNT} from orders limit 1 {PADDING}"), *messages)
        eventually("the statement waits", lambda: self.server.sql("SELECT 1 FROM pg_locks WHERE NOT granted"))
        return holder

    def test_G5_a_full_disk_loses_no_running_statement_and_does_not_prevent_revocation(self):
        client, bystander = self.client(), self.bystander()
        holder = self.block(client)
        sleeper = self.session()
        sleeper.send("select pg_sleep(600)")
        eventually("it sleeps", lambda: self.server.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
        self.leave_free(0)
        client.send(query(COUNT), *extended(COUNT), SYNC)
        eventually("both statements are refused", lambda: self.metric("refusals_total") == 2)
        holder.ask("commit")
        self.assertEqual(client.responses(3), ["T", "D", "C", "ZI", REFUSED, "ZI", REFUSED, "ZI"])
        self.assert_executed_and_logged(1)

        self.assertTrue(*self.revoked(self.grant_id))
        self.assertEqual(len(self.backends()), 1)
        self.assertIn("pg_sleep(600)", self.log.read_text())
        self.leave_free(SIZE)
        self.assertEqual(bystander.exchange(query(COUNT))[-2:], ["C", "ZI"])

    def test_G8_the_user_who_writes_most_is_refused_first(self):
        clients, bystander = [self.client() for _ in range(5)], self.bystander()
        self.leave_free(3 * FLOOR)
        for n in range(SIZE // len(PADDING)):
            self.assertEqual(bystander.exchange(query(COUNT))[-2:], ["C", "ZI"])
            if REFUSED in clients[n % 5].exchange(query(COUNT + PADDING)):
                break
        for client in clients:
            self.assertEqual(client.exchange(query(COUNT)), [REFUSED, "ZI"])
            client.close()
        eventually("only the bystander is connected", lambda: len(self.backends()) == 1)
        self.assertIn("more than your share", self.proxy.psql("write", COUNT).stderr)
        self.assertEqual(self.proxy.psql("read", COUNT, person="auditor").returncode, 0)
        self.assertTrue(1.5 * FLOOR < self.free() < 2 * FLOOR, self.free())

        self.leave_free(SIZE)
        self.assertEqual(self.proxy.psql("read", COUNT).returncode, 0)
        self.assert_executed_and_logged()

    def test_G8_a_pipeline_cannot_take_the_log_below_the_floor(self):
        """The proxy receives 20 KB of messages before it writes a line, and their lines would have 24 MB."""
        client, bystander = self.client(), self.bystander()
        self.leave_free(3 * FLOOR)
        holder = self.block(client, parse(COUNT + PADDING), *500 * BIND_AND_EXECUTE, SYNC)
        eventually("the pipeline is refused", lambda: self.metric("refusals_total") == 1)
        self.assertEqual(bystander.exchange(query("select 1"))[-2:], ["C", "ZI"])
        holder.ask("commit")
        self.assertEqual(client.responses(2)[-2:], [REFUSED, "ZI"])
        self.assertGreater(self.free(), FLOOR)
        self.assert_executed_and_logged()
        self.assertEqual(client.exchange(query(COUNT))[-2:], ["C", "ZI"], "the reservation was not released")

    def test_G9_a_session_is_verified_across_rotated_files(self):
        client = self.client()
        for _ in range(80):
            client.ask(query(COUNT + PADDING))
        self.revoke(self.grant_id)
        self.assert_executed_and_logged(80)
        files = self.files()
        self.assertEqual(len(files), 4)
        keys, export = self.cluster.dir / "keys.jsonl", self.cluster.dir / "export.jsonl"
        keys.write_text(self.cluster.audit_keys())
        export.write_text(self.cluster.output("auditor", "audit", "export"))

        def verify(*files):
            flags = [f"--statements={file}" for file in files]
            done = self.cluster.lapse("auditor", "audit", "verify", export, "--keys", keys, *flags, code=None)
            return done.stdout + done.stderr

        for named in [self.log], files:
            self.assertIn("81 lines of 2 sessions verified as unmodified", verify(*named))
        files[1].unlink()
        self.assertIn("does not match its audit record", verify(self.log))
