"""Tests scripts/conformance, and with it the reference client and the Go and Node.js packages.

Each broken client is a patched copy of the Python package. The command mostly waits, so a test runs several programs
at once."""

import concurrent.futures
import contextlib
import os
import pathlib
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

import pytest

from tests.e2e.agent.packages import EXAMPLES, NODEJS, PYTHON, build_go_example
from tests.support import documents
from tests.support.harness import BUILD, ROOT, WAIT_TIMEOUT_S, eventually, run

pytestmark = pytest.mark.no_sanitizer

COMMAND, RULES = ROOT / "scripts/conformance", "docs/reference/agent-protocol.md"
HTTP = "127.0.0.1:{port}", "127.0.0.1:{upstream}"
TCP = "{port}", "127.0.0.1", "{upstream}", "db/orders", "{certificate}", "{key}", "{ca}"
PASSED = "The program passed all 24 scenarios."
EXIT_FAILED, EXIT_UNTESTED, EXIT_USAGE = 1, 3, 64

TERMINATE = 'self._sessions[name]._terminate(event["reason"], event["detail"])'
REGISTER = "self._sessions[session.name] = session"
REPORT = "if not session._is_denied:"
CONNECT = "upstream_reader, upstream = await asyncio.open_connection(host, port)"
CONTACT = "self._last_contact = time.monotonic()\n                if line"
DISCONNECT = "is_set():\n                self._is_connected.clear()"
ON_UVLOOP = {"asyncio.run(": "import uvloop\nuvloop.install()\nasyncio.run("}

# Each defect has the rule that it breaks, and the replacements that plant it in the reference client.
DEFECTS = {
    "confirms without closing": ("close-before-you-report", {TERMINATE: "self._queue_report(name, True)"}),
    "ignores silence": ("close-everything-after-silence", {"if self._last_contact == contact:": "if False:"}),
    "ignores denials": ("check-every-connection", {'if response["permit"] is not True:': "if False:"}),
    "closes all connections": ("keep-other-connections-open", {TERMINATE: 'self._terminate_all("REVOKED", "")'}),
    "registers after the check": (
        "register-before-you-check",
        {
            REGISTER: "pass",
            "self.subject, self.grant =": "self._agent._sessions[self.name] = self; self.subject, self.grant =",
            "del self._sessions[session.name]": "self._sessions.pop(session.name, None)",
        },
    ),
    "reconnects without its ID": (
        "start-a-new-run-only-without-connections",
        {r'f"Last-Event-ID: {self._run_id}\r\n"': '""'},
    ),
    "reports at a half-close": (
        "track-both-directions",
        {"if can_half_close:": "self._agent._queue_report(self.name, True)\n            if can_half_close:"},
    ),
}
FURTHER_DEFECTS = {
    "attaches its sockets after the connect": (
        "cancel-the-upstream-connect",
        {CONNECT: "del self._agent._sessions[self.name]; " f"{CONNECT}; self._agent._sessions[self.name] = self"},
    ),
    "checks only clients with a credential": (
        "deny-requests-without-a-credential",
        {
            "del self._request": 'self._token = self._request["token"]',
            "if status in (400, 413):": "if not self._token:\n            return\n        if status in (400, 413):",
        },
    ),
    "skips long lines": (
        "handle-large-events",
        {'if line.startswith(b"data:")': 'if line.startswith(b"data:") and len(line) < 2048'},
    ),
    "sends oversized reports": ("handle-large-events", {"#{next(self._sequence)}": "#{next(self._sequence):0100}"}),
    "denies all users after a termination": (
        "contain-failures",
        {
            TERMINATE: f"Session.denies_all = True; {TERMINATE}",
            'if response["permit"] is not True:': 'if response["permit"] is not True or hasattr(self, "denies_all"):',
        },
    ),
    "stops after an exception": (
        "contain-failures",
        {
            # The scenario that raises the exception passes, and so would the next one with a new process.
            "_sockets.shut_down(sock) if is_denied": "(_sockets.shut_down(sock), 1 / 0) if is_denied",
            "except (Exception, asyncio.CancelledError) as": "except OSError as",
            "_stream()\n            except Exception": "_stream()\n            except (Unavailable, OSError, EOFError)",
            "        if self._task:\n            self._task.cancel()\n": "",
            '        # Rule "Discard buffered data".': "        self._task and self._task.cancel()  #",
        },
    ),
    "ignores events": ("close-every-named-connection", {TERMINATE: "pass"}),
    "closes gracefully": ("discard-buffered-data", {"else _sockets.reset(sock))": "else None)"}),
    "leaves an upload to the kernel": ("discard-buffered-data", {"if _has_unsent_data(writer):": "if False:"}),
    "reports only terminations": ("report-every-closed-connection", {REPORT: "if session.termination:"}),
    "ignores unknown names": (
        "report-unknown-names",
        {REPORT: "if session.grant or session.termination:", "self._queue_report(name, is_urgent=True)": "pass"},
    ),
    "never reconnects": ("resume-an-interrupted-stream", {DISCONNECT: "is_set():\n                return"}),
    "ignores status 410": ("close-everything-when-the-run-is-lost", {"if status == 410:": "if False:"}),
    "is named after its process": (
        "keep-the-program-name",
        {"self._program = program": 'self._program = f"{program}-{os.getpid()}"'},
    ),
    "allows access after an error": (
        "check-every-connection",
        {'raise Denied("BAD_REQUEST", response["message"])': "return"},
    ),
    "ignores unknown reasons": (
        "close-every-named-connection",
        {TERMINATE: f'event["reason"] in ("REVOKED", "EXPIRED", "LOCKED") and {TERMINATE}'},
    ),
    "reads one name of an event": (
        "close-every-named-connection",
        {'event.get("connections", [])': 'event.get("connections", [])[:1]'},
    ),
    "never retries a report": (
        "report-every-closed-connection",
        {"            return str(error)\n": "            return None\n", 'f"status {status}"': "None"},
    ),
    "never resumes": (
        "resume-an-interrupted-stream",
        {DISCONNECT: DISCONNECT + '; self._run_id = None; self._terminate_all("", "")'},
    ),
    "restarts the silence timeout at each attempt": (
        "close-everything-after-silence",
        {"await self._read_stream()": "self._last_contact = time.monotonic(); await self._read_stream()"},
    ),
    "ignores keepalives": (
        "keep-other-connections-open",
        {CONTACT: CONTACT.replace("\n", ' if b"reason" in line or b"program" in line else self._last_contact\n')},
    ),
    "exits without reports": ("shut-down-cleanly", {"(signal.SIGTERM, signal.SIGINT)": "()"}),
}


class CommandCase(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = os.environ | {"LAPSE_BUILD": str(BUILD), "PYTHONDONTWRITEBYTECODE": "1"}

    def run_all(self, commands):
        """Runs the command for each program in a dictionary, and yields its key, exit code and output."""

        def run_command(arguments):
            return run(COMMAND, *arguments, check=False, cwd=ROOT, env=self.environment)

        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            for name, done in zip(commands, pool.map(run_command, commands.values())):
                yield name, done.returncode, done.stdout + done.stderr

    def start_example(self):
        """Starts the command for the HTTP proxy, and returns its process when the first scenario has passed."""
        arguments = [COMMAND, EXAMPLES / "http_proxy.py", *HTTP]
        command = self.enterContext(
            subprocess.Popen(arguments, env=self.environment, stdout=subprocess.PIPE, text=True)
        )
        self.assertTrue(any(line.startswith("ok ") for line in command.stdout))
        return command

    def patch_proxy(self, name, replacements, files="lapse_session/*.py"):
        """Copies the HTTP proxy and the reference client, patches one of them, and returns the proxy's command."""
        directory = self.directory / name
        shutil.copytree(PYTHON / "lapse_session", directory / "lapse_session", ignore=lambda *_: ["__pycache__"])
        shutil.copy(EXAMPLES / "http_proxy.py", directory)
        for old, new in replacements.items():
            matches = [path for path in directory.glob(files) for _ in range(path.read_text().count(old))]
            self.assertEqual(len(matches), 1, f"{files} has changed; update the patch of {name!r}: {old}")
            matches[0].write_text(matches[0].read_text().replace(old, new))
        return directory / "http_proxy.py", *HTTP


class Verdicts(CommandCase):
    def test_G5_the_reference_client_and_both_packages_pass(self):
        examples = re.findall(r"^  scripts/conformance (.*)$", run(COMMAND, "--help").stdout, re.M)
        http_example, tcp_example = map(shlex.split, examples)
        self.assertIn(f"scripts/conformance {examples[0]}\n", "".join(documents.blocks(RULES)))
        programs = {
            "Python HTTP": http_example,
            "Python TCP": tcp_example,
            "Python HTTP on Debian's uvloop": (sys.executable, *self.patch_proxy("uvloop", ON_UVLOOP, "http_proxy.py")),
            "Go HTTP": (build_go_example("httpproxy", self.directory), *HTTP),
            "Go TCP": (build_go_example("tcpproxy", self.directory), *TCP),
            "Node.js HTTP": ("node", NODEJS / "examples/http-proxy.js", *HTTP),
            "Node.js TCP": ("node", NODEJS / "examples/tcp-proxy.js", *TCP),
        }
        for name, code, output in self.run_all(programs):
            with self.subTest(name):
                self.assertEqual(code, 0, output)
                self.assertIn(PASSED, output)

    def assert_defects_are_found(self, defects):
        programs = {name: self.patch_proxy(name, replacements) for name, (_, replacements) in defects.items()}
        for name, code, output in self.run_all(programs):
            with self.subTest(name):
                self.assertEqual(code, EXIT_FAILED, output)
                self.assertEqual(
                    re.findall(r'Rule ".*": (.*)', output), [f"{(ROOT / RULES).as_uri()}#{defects[name][0]}"], output
                )

    def test_a_broken_client_fails_with_the_rule_that_it_breaks(self):
        self.assert_defects_are_found(DEFECTS)

    @pytest.mark.long
    def test_a_client_that_breaks_another_rule_fails_with_that_rule(self):
        self.assert_defects_are_found(FURTHER_DEFECTS)

    def test_each_documented_rule_has_a_defect(self):
        headings = re.findall(r"^### (.*)", documents.section((ROOT / RULES).read_text(), "## Rules"), re.M)
        rules = {rule for rule, _ in (DEFECTS | FURTHER_DEFECTS).values()}
        self.assertCountEqual([rule.replace("-", " ").capitalize() for rule in rules], headings)
        for name, (_, replacements) in FURTHER_DEFECTS.items():
            self.patch_proxy(name, replacements)

    @pytest.mark.long
    def test_a_proxy_that_trusts_the_user_header_passes(self):
        replacements = {
            '{"token": authorization.removeprefix("Bearer ")}': '{"subject": "user:" + authorization}',
            'line[14:].strip() for line in lines if line.lower().startswith("authorization:")': (
                'line[7:].strip() for line in lines if line.startswith("X-User:")'
            ),
        }
        ((_, code, output),) = self.run_all({"subject": self.patch_proxy("subject", replacements, "http_proxy.py")})
        self.assertEqual(code, 0, output)

    @pytest.mark.long
    def test_a_pause_longer_than_the_silence_timeout_is_no_failure(self):
        """The program receives no keepalives while the command is stopped, and rightly closes all connections."""
        command = self.start_example()
        command.send_signal(signal.SIGSTOP)
        with self.assertRaises(subprocess.TimeoutExpired):
            command.wait(8)
        command.send_signal(signal.SIGCONT)
        output = command.stdout.read()
        self.assertEqual(command.wait(), 0, output)


class Misuse(CommandCase):
    def assert_errors(self, expected_code, programs):
        """`programs` maps each expected message to the arguments that cause it."""
        for message, code, output in self.run_all(programs):
            with self.subTest(message):
                self.assertEqual(code, expected_code, output)
                self.assertIn(message, output)

    def test_invalid_arguments_are_rejected(self):
        programs = {
            "the command that starts your program is missing": (),
            "unknown option --tls": ("--tls", "true", *HTTP),
            "unknown placeholder {target}": ("true", *HTTP, "{target}"),
            "lack {port}": ("true", "{upstream}"),
            "lack {upstream}": ("true", "{port}"),
            "require {certificate}": ("true", *HTTP, "{key}"),
            "cannot run ./missing": ("--", "./missing", *HTTP),
        }
        self.assert_errors(EXIT_USAGE, programs)

    def test_a_missing_build_is_reported(self):
        self.environment["LAPSE_BUILD"] = str(self.directory)
        self.assert_errors(EXIT_UNTESTED, {"run scripts/build first": ("true", *HTTP)})

    def test_a_program_that_exits_is_reported_with_its_output(self):
        programs = {
            "the program exited with 1": ("false", *HTTP),
            "Usage: http_proxy.py": (EXAMPLES / "http_proxy.py", *HTTP, "extra"),
        }
        self.assert_errors(EXIT_UNTESTED, programs)

    @pytest.mark.long
    def test_a_program_that_does_not_meet_the_contract_is_not_tested(self):
        def patch(name, old, new):
            return self.patch_proxy(name, {old: new}, "http_proxy.py")

        programs = {
            "opened no event stream at $LAPSE_AGENT": (sys.executable, "-c", "import time; time.sleep(3600)", *HTTP),
            "Connection refused": (EXAMPLES / "http_proxy.py", "127.0.0.2:{port}", HTTP[1]),
            "the program sent no valid check": patch("invalid", '"action": "read"', '"verb": "read"'),
            "does not admit dev2 despite a grant": patch("user", "**identify(authorization)", 'subject="user:dev9"'),
            "forward the path and the query": patch("path", "preface=head", 'preface=head.replace(b"?", b"/")'),
            "forward without buffering": self.patch_proxy(
                "buffer", {"reader.read(65536)": "reader.readexactly(65536)"}
            ),
        }
        self.assert_errors(EXIT_UNTESTED, programs)

    def list_processes(self):
        """Returns the processes that have inherited this test's TMPDIR."""
        found = []
        for path in pathlib.Path("/proc").glob("[0-9]*/environ"):
            with contextlib.suppress(OSError):
                if f"TMPDIR={self.directory}\0".encode() in path.read_bytes():
                    found.append(path.parent.name)
        return found

    def test_an_interrupted_run_leaves_no_process_and_no_file(self):
        self.environment["TMPDIR"] = str(self.directory)
        command = self.start_example()
        self.assertGreaterEqual(len(self.list_processes()), 4, "the command, the node, the agent and the program")
        command.terminate()
        self.assertEqual(command.wait(WAIT_TIMEOUT_S), 128 + signal.SIGTERM)
        eventually("all processes have exited", lambda: not self.list_processes())
        self.assertEqual(list(self.directory.iterdir()), [])
