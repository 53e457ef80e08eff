"""Runs the official MCP servers and clients from npm for tests.

    with Server(directory) as server, Agents() as agents:
        agent = agents.connect("old", url=server.url("old"), token="lps_...")
        call = agent.begin("stubborn", tag="a")   # runs until server.release("a")
        server.wait("began", tag="a")
        assert text_of(agent.call("echo", tag="hello")) == "hello"

The packages are fetched once per build directory. Without a network, the test is skipped.
server.mjs lists the tools."""

import collections
import concurrent.futures
import contextlib
import functools
import itertools
import json
import pathlib
import subprocess
import threading

from tests.support import npm
from tests.support.harness import WAIT_TIMEOUT_S, eventually, free_ports

HERE = pathlib.Path(__file__).resolve().parent

# The clients are SDK release 1, release 2 with its default (old) protocol version, and release 2 with protocol version
# 2026-07-28.
CLIENTS = "1.x", "old", "new"
NODE_FLAGS = []  # Options for Node.js. A test may replace them before it starts a process.


@functools.cache
def link_script(script):
    """Links a script of this directory into the package directory, because Node.js resolves packages relative to the
    script. Returns the link."""
    link = npm.fetch_mcp() / script
    with contextlib.suppress(FileExistsError):
        link.symlink_to(HERE / script)
    return link


def node(script):
    """Returns the command that runs a script of this directory."""
    return ["node", "--preserve-symlinks-main", *NODE_FLAGS, str(link_script(script))]


def text_of(result):
    return "".join(part["text"] for part in result["content"])


def is_alive(pid):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


class Server:
    """As a context manager, runs one MCP server process that serves HTTP. Otherwise, only reads the journal (the event
    log that the test server writes) of the processes that `command` starts."""

    def __init__(self, directory, name="server"):
        self.journal = pathlib.Path(directory) / f"{name}.journal"
        self.journal.touch()

    def __enter__(self):
        (self.port,) = free_ports(1)
        self.process = subprocess.Popen([*self.command("http"), str(self.port)], stdin=subprocess.DEVNULL)
        eventually(
            "the MCP server listens",
            lambda: self.process.poll() is not None or self.events("started", pid=self.process.pid),
        )
        assert self.process.poll() is None, "the MCP server has exited"
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def url(self, kind):
        """Returns a server URL. "new" is release 2 with all versions, "old" is release 1 with sessions, and "plain" is
        release 1 without sessions and with JSON responses."""
        return f"http://127.0.0.1:{self.port}/{kind}"

    def command(self, kind):
        """Returns the command that starts a stdio server. `kind` is "new" or "old"."""
        return [*node("server.mjs"), str(self.journal), kind]

    def events(self, event, **fields):
        """Returns the journal's events of one type: "began", "cancelled", "ended" (tool, tag), "read", "prompted",
        "http" (method, path, headers) or "started". Each event has a `pid`, and a timestamp `at` on the clock of
        time.monotonic()."""
        whole_lines = self.journal.read_text().split("\n")[:-1]
        return [
            each for each in map(json.loads, whole_lines) if each["event"] == event and fields.items() <= each.items()
        ]

    def wait(self, event, count=1, **fields):
        return eventually(
            f"the server has {count} of {event} {fields}",
            lambda: len(found := self.events(event, **fields)) >= count and found,
        )

    def release(self, tag):
        """Lets the calls of "slow" and "stubborn" with this tag finish."""
        pathlib.Path(f"{self.journal}.{tag}").touch()


class McpError(Exception):
    """An exception that the official client threw. A tool result with isError set does not cause this exception."""

    def __init__(self, message, code):
        super().__init__(message)
        self.code = code


class Agents:
    """One process that simulates any number of AI agents."""

    def __enter__(self):
        self.process = subprocess.Popen(
            node("agents.mjs"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        )
        self.numbers, self.waiting, self.heard, self.lock = (
            itertools.count(),
            {},
            collections.defaultdict(list),
            threading.Lock(),
        )
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()
        return self

    def __exit__(self, *_):
        self.process.stdin.close()
        self.process.wait(WAIT_TIMEOUT_S)
        self.reader.join()
        self.process.stdout.close()

    def read(self):
        for response in map(json.loads, self.process.stdout):
            if "heard" in response:
                self.heard[response["agent"]].append(response["heard"])
            elif "error" in response:
                self.waiting.pop(response["id"]).set_exception(McpError(response["error"], response.get("code")))
            else:
                self.waiting.pop(response["id"]).set_result(response.get("result"))
        for future in self.waiting.values():
            future.set_exception(McpError("the agents' process has ended", None))

    def order(self, order, **fields):
        future = concurrent.futures.Future()
        with self.lock:
            future.id = next(self.numbers)
            self.waiting[future.id] = future
            print(json.dumps({"id": future.id, "order": order, **fields}, default=str), file=self.process.stdin)
        return future

    def connect(self, version, url=None, token=None, headers=None, tls=None, command=None, env=None):
        """Connects a new agent. `version` is one of CLIENTS. For HTTP, pass `url` with a bearer `token` or with `tls` =
        {"ca": FILE, "cert": FILE, "key": FILE}. For stdio, pass the server's `command` and `env`."""
        agent = SdkClient(self, f"agent{next(self.numbers)}")
        headers = (headers or {}) | ({"Authorization": f"Bearer {token}"} if token else {})
        agent.connected = self.order(
            "connect", agent=agent.name, version=version, url=url, headers=headers, tls=tls, command=command, env=env
        ).result(WAIT_TIMEOUT_S)
        return agent


class SdkClient:
    """One connected client. `connected` has the protocol version, the session ID and the PID of the command. `heard`
    lists the notifications and client errors."""

    def __init__(self, agents, name):
        self.agents, self.name, self.heard = agents, name, agents.heard[name]

    def invoke(self, method, params=None, timeout_s=WAIT_TIMEOUT_S):
        """Calls a method of the official Client, such as "listTools" or "readResource". Returns a Future."""
        return self.agents.order(
            "invoke", agent=self.name, method=method, params=params or {}, timeout_ms=timeout_s * 1000
        )

    def begin(self, tool, **arguments):
        """Starts a tool call and returns a Future."""
        return self.invoke("callTool", {"name": tool, "arguments": arguments})

    def call(self, tool, **arguments):
        return self.begin(tool, **arguments).result()

    def cancel(self, future):
        self.agents.order("cancel", which=future.id).result()

    def tools(self):
        return {tool["name"]: tool for tool in self.invoke("listTools").result()["tools"]}

    def close(self):
        self.agents.order("close", agent=self.name).result()
