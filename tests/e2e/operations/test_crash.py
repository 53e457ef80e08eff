"""A crashing program prints a report and dies of the original signal (base/crash.h)."""

import contextlib
import os
import pathlib
import re
import resource
import socket
import subprocess
import sysconfig
import unittest
from signal import SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGKILL, SIGSEGV, SIGSTOP, SIGSYS, SIGTRAP

import pytest

from tests.support.harness import (
    BUILD,
    LAPSE,
    LAPSED,
    WAIT_TIMEOUT_S,
    Cluster,
    eventually,
    free_ports,
    is_built,
    is_sanitized,
    run,
)

PROBE = BUILD / "tests/e2e/crash-probe"
CORE_LIMIT = 0, resource.getrlimit(resource.RLIMIT_CORE)[1]


@pytest.fixture(scope="module", autouse=True)
def no_core_dumps():
    previous = resource.getrlimit(resource.RLIMIT_CORE)
    resource.setrlimit(resource.RLIMIT_CORE, CORE_LIMIT)
    yield
    resource.setrlimit(resource.RLIMIT_CORE, previous)


def crash(*arguments, stderr=subprocess.PIPE, prefix=()):
    done = subprocess.run([*prefix, PROBE, *arguments], stderr=stderr, text=True, timeout=WAIT_TIMEOUT_S)
    return done.returncode, done.stderr


def resolve_functions(report, program=PROBE):
    addresses = re.findall(rf"#\d+ {program.name} (0x\w+)", report)
    return re.findall(r"(\w+) at ", run("addr2line", "-fip", "-e", program, *addresses).stdout)


def has_handler(pid, number):
    mask = re.search(r"SigCgt:\s*(\w+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]
    return bool(int(mask, 16) >> (number - 1) & 1)


def is_sleeping(pid):
    return "State:\tS" in pathlib.Path(f"/proc/{pid}/status").read_text()


@pytest.mark.no_sanitizer  # The sanitizer handles memory faults.
class Reports(unittest.TestCase):
    def fill(self, reader, writer):
        """Returns `writer` after filling its buffer, so that the next write blocks."""
        self.addCleanup(os.close, reader)
        self.addCleanup(os.close, writer)
        os.set_blocking(writer, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(writer, bytes(4096))
        os.set_blocking(writer, True)
        return writer

    def start(self, *command, **options):
        process = self.enterContext(subprocess.Popen(command, text=True, **options))
        self.addCleanup(process.kill)
        return process

    def test_the_stack_names_the_function_in_any_thread_or_child(self):
        for scenario, number, function in [
            ("null", SIGSEGV, "write_to_null"),
            ("overflow", SIGSEGV, "overflow_stack"),
            ("check", SIGABRT, "fatal_abort"),
            ("null-call", SIGSEGV, "run_scenario"),
            ("heap-call", SIGSEGV, "run_scenario"),
        ]:
            for where in [], ["thread"], ["fork"]:
                with self.subTest(scenario=scenario, where=where):
                    code, report = crash(scenario, *where)
                    self.assertEqual(code, number if where == ["fork"] else -number)
                    self.assertIn(f"crashed with {number.name}, version 1.2.3", report)
                    self.assertEqual(resolve_functions(report)[0], function)

    def test_data_on_the_stack_is_not_printed(self):
        code, report = crash("overwritten")
        self.assertEqual(code, -SIGSEGV)
        self.assertRegex(report, r"\A.* build ID \w+\n(\S+ #\d crash-probe 0x\w{1,6}\n){2}\Z")

    def test_a_blocked_standard_error_does_not_prevent_termination(self):
        pipe, stream = self.fill(*os.pipe()), self.fill(*(end.detach() for end in socket.socketpair()))
        self.assertEqual(crash("null", "thread", stderr=stream)[0], -SIGSEGV)
        self.assertEqual(crash("check", stderr=pipe)[0], -SIGABRT)
        self.assertEqual(crash("out-of-memory", stderr=pipe)[0], -SIGABRT)

    def test_an_uninterruptible_write_does_not_prevent_termination(self):
        self.assertEqual(crash("uninterruptible")[0], -SIGKILL)

    def test_a_broken_pipe_does_not_change_the_signal(self):
        reader, writer = os.pipe()
        os.close(reader)
        self.addCleanup(os.close, writer)
        self.assertEqual(crash("null", stderr=writer)[0], -SIGSEGV)

    def test_a_crash_in_the_handler_does_not_change_the_signal(self):
        self.assertEqual(crash("nested")[0], -SIGSEGV)

    def test_a_failed_check_is_reported_while_another_thread_holds_the_locks_of_libc(self):
        # This requires a libgcc_s that was built for glibc 2.35 or later, as Debian's is. A separately installed GCC
        # may have replaced that library with one whose unwinder takes the loader's lock.
        libraries = f"LD_LIBRARY_PATH=/lib/{sysconfig.get_config_var('MULTIARCH')}"
        code, report = crash("locks", prefix=("env", libraries))
        self.assertEqual(code, -SIGABRT)
        self.assertRegex(report, r"can't happen: !is_scenario.*crash_probe.c:\d+")
        self.assertIn("main", resolve_functions(report))

    def test_only_the_first_of_two_crashes_is_reported(self):
        code, report = crash("two-threads")
        self.assertEqual((code, re.findall(r"crashed with (\w+)", report)), (-SIGSEGV, ["SIGSEGV"]))
        self.assertIn("main", resolve_functions(report))

    def test_process_one_exits_with_the_code_of_the_signal(self):
        prefix = "unshare", "--map-root-user", "--pid", "--kill-child"
        if run(*prefix, "true", check=False).returncode != 0:
            self.skipTest("cannot create a PID namespace")
        code, report = crash("check", prefix=prefix)
        self.assertEqual(code, 128 + SIGABRT)
        self.assertIn("crash-probe[1]: crashed with SIGABRT", report)

    def test_every_program_reports_its_version_and_build_id(self):
        commands = "agent", "console", "login", "mcp", "probe", "proxy"
        programs = LAPSED, LAPSE, *(LAPSE.with_name(f"lapse-{name}") for name in commands if is_built(name))
        version = run(LAPSED, "--version").stdout.split()[1]
        for program, number in zip(programs, 2 * [SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP]):
            with self.subTest(program.name):
                # A buffered write would block in a destructor of libstdc++, which has no unwind information.
                process = self.start(
                    "stdbuf", "-o0", program, "--version", stdout=self.fill(*os.pipe()), stderr=subprocess.PIPE
                )
                eventually("the handler is installed", lambda: has_handler(process.pid, number))
                eventually("the main thread is blocked", lambda: is_sleeping(process.pid))
                process.send_signal(number)
                report = process.communicate(timeout=WAIT_TIMEOUT_S)[1]
                build_id = re.search(r"Build ID: (\w+)", run("readelf", "-n", program).stdout)[1]
                self.assertEqual(process.returncode, -number)
                self.assertIn(f"{number.name} (sent by another process), version {version}", report)
                self.assertIn(f"build ID {build_id}\n", report)
                self.assertIn("_start", resolve_functions(report, program))

    @unittest.skipUnless(os.geteuid() == 0, "the helper requires CAP_NET_ADMIN")
    def test_the_privileged_helper_reports_despite_its_seccomp_filter(self):
        cluster = self.enterContext(Cluster(nodes=1))
        certificate, key, ca = cluster.pki.files("proxy1")
        config, log = cluster.dir / "agent.conf", cluster.dir / "agent.out"
        config.write_text(
            f"[cluster]\nendpoints = {cluster.nodes[0].endpoint}\n"
            f"certificate = {certificate}\nkey = {key}\nca-file = {ca}\n"
            f"[point]\nid = web1\nscope = web/*\nstate-directory = {cluster.dir / 'agent'}\n"
            f"[http]\nlisten = 127.0.0.1:{free_ports(1)[0]}\n[connections]\nports = 1\n"
        )
        agent = self.start(LAPSE, "agent", "--config", config, stderr=self.enterContext(log.open("w")))

        def find_confined_helper():
            self.assertIsNone(agent.poll(), log.read_text())
            has_threads = len(os.listdir(f"/proc/{agent.pid}/task")) > 1  # They start after the helper is ready.
            return has_threads and int(run("pgrep", "-P", agent.pid).stdout)

        def read_helper_exit_status():
            fields = pathlib.Path(f"/proc/{helper}/stat").read_text().split()
            return fields[2] == "Z" and fields[-1]

        helper = eventually("the helper runs", find_confined_helper)
        agent.send_signal(SIGSTOP)  # The agent must not reap the helper.
        os.waitid(os.P_PID, agent.pid, os.WSTOPPED)
        os.kill(helper, SIGSEGV)
        self.assertEqual(os.WTERMSIG(int(eventually("the helper exits", read_helper_exit_status))), SIGSEGV)
        self.assertIn("run_helper", resolve_functions(log.read_text(), LAPSE.with_name("lapse-agent")))

    @unittest.skipIf(CORE_LIMIT[1] == 0, "the hard limit for core dumps is 0")
    def test_a_node_keeps_its_core_limit_only_on_request(self):
        with Cluster(nodes=1) as cluster:
            node = cluster.nodes[0]
            self.assertEqual(resource.prlimit(node.process.pid, resource.RLIMIT_CORE), (0, 0))
            node.kill()
            node.place = ["env", "LAPSE_CORE_DUMPS=yes"]
            node.start()
            cluster.wait_ready()
            self.assertEqual(resource.prlimit(node.process.pid, resource.RLIMIT_CORE), CORE_LIMIT)


class OtherHandlers(unittest.TestCase):
    def test_the_libraries_cannot_install_a_handler(self):
        for path in BUILD / "client/liblapse.so", *BUILD.glob("client/integrations/pam/pam_lapse.so"):
            symbols = run("nm", path).stdout
            self.assertIn("check_failed", symbols)
            self.assertEqual(re.findall(r"\bU (?:sigaction|signal|sigaltstack)\b|[Tt] pthread_create\b", symbols), [])

    def test_the_report_of_a_sanitizer_takes_precedence(self):
        self.assertIn("Sanitizer" if is_sanitized() else "crashed with", crash("overflow")[1])
        self.assertIn("can't happen: ", crash("check", "thread")[1])
