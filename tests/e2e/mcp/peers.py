"""The official MCP servers and clients from npm, for tests. Import this first: it finds the other helpers.

    with Server(directory) as server, Agents() as agents:
        agent = agents.connect("old", url=server.url("old"), token="lps_...")
        call = agent.begin("stubborn", tag="a")   # runs until server.release("a")
        server.wait("began", tag="a")
        assert text_of(agent.call("echo", tag="hello")) == "hello"

The packages are fetched once for each build directory; without a network the test ends with 77 (skipped). server.mjs lists the tools.
"""

import collections
import concurrent.futures
import contextlib
import fcntl
import functools
import itertools
import json
import pathlib
import subprocess
import sys
import threading

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
from harness import BUILD, WAIT_TIMEOUT_S, ROOT, eventually, free_ports  # noqa: E402

PACKAGES = [f"@modelcontextprotocol/{name}" for name in ("client@2.6.0", "server@2.6.0", "node@2.1.2", "sdk@1.32.3")] + ["zod@4", "undici@6"]
# Release 1; release 2 as it comes, which speaks the old version; release 2 with the version 2026-07-28.
CLIENTS = "1.x", "old", "new"
NODE_FLAGS = []  # a test may add some before it starts anything
FOR_NODE_18 = ["--experimental-global-webcrypto", "--import", "data:text/javascript," + "".join(
    f"Object.defineProperty(Array.prototype, '{new}', {{value(...a) {{ return [...this].{old}(...a); }}}});" for new, old in (("toReversed", "reverse"), ("toSorted", "sort")))]


def fetch(name, packages):
    """The directory that has their node_modules."""
    with open(BUILD / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        code = subprocess.run(["bash", "-c", '. "$0"; npm_fetch "$@"', ROOT / "scripts/lib.sh", BUILD, name, *packages]).returncode
    if code != 0:
        sys.exit(code)
    return BUILD / name


@functools.cache
def node(script):
    """The command that runs a script of this directory. Node looks for packages beside a script, so it is linked to where they are."""
    link = fetch("mcp-peers", PACKAGES) / script
    with contextlib.suppress(FileExistsError):
        link.symlink_to(HERE / script)
    # The packages want Node 20; Debian 12's Node 18 lacks the global `crypto`, and two methods of arrays.
    is_18 = subprocess.run(["node", "--version"], capture_output=True, text=True, check=True).stdout.startswith("v18.")
    return ["node", "--preserve-symlinks-main", *FOR_NODE_18 * is_18, *NODE_FLAGS, str(link)]


fetch("mcp-peers", PACKAGES)  # now, so that a missing network skips the file and doesn't fail its first case


def text_of(result):
    return "".join(part["text"] for part in result["content"])


def is_alive(pid):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


class Server:
    """As a context: one process that serves HTTP. Without: the journal of the processes that `command` starts."""

    def __init__(self, directory, name="server"):
        self.journal = pathlib.Path(directory) / f"{name}.journal"
        self.journal.touch()

    def __enter__(self):
        self.port, = free_ports(1)
        self.process = subprocess.Popen([*self.command("http"), str(self.port)], stdin=subprocess.DEVNULL)
        eventually("the MCP server listens", lambda: self.process.poll() is not None or self.events("started", pid=self.process.pid))
        assert self.process.poll() is None, "the MCP server has ended"
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def url(self, kind):
        """"new": release 2, all versions; "old": release 1 with sessions; "plain": release 1 without, answers in JSON."""
        return f"http://127.0.0.1:{self.port}/{kind}"

    def command(self, kind):
        """Of a server over standard input: "new" or "old"."""
        return [*node("server.mjs"), str(self.journal), kind]

    def events(self, event, **fields):
        """"began", "cancelled", "ended" (tool, tag), "read", "prompted", "http" (method, path, headers), "started"; each has `pid`, and `at`
        by the clock of time.monotonic()."""
        whole_lines = self.journal.read_text().split("\n")[:-1]
        return [each for each in map(json.loads, whole_lines) if each["event"] == event and fields.items() <= each.items()]

    def wait(self, event, count=1, **fields):
        return eventually(f"the server has {count} of {event} {fields}", lambda: len(found := self.events(event, **fields)) >= count and found)

    def release(self, tag):
        """Lets the calls of "slow" and "stubborn" with this tag finish."""
        pathlib.Path(f"{self.journal}.{tag}").touch()


class McpError(Exception):
    """What the official client threw. A result with isError is not thrown."""

    def __init__(self, message, code):
        super().__init__(message)
        self.code = code


class Agents:
    """One process that plays any number of agents."""

    def __enter__(self):
        self.process = subprocess.Popen(node("agents.mjs"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        self.numbers, self.waiting, self.heard, self.lock = itertools.count(), {}, collections.defaultdict(list), threading.Lock()
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()
        return self

    def __exit__(self, *_):
        self.process.stdin.close()
        self.process.wait(WAIT_TIMEOUT_S)
        self.reader.join()
        self.process.stdout.close()

    def read(self):
        for answer in map(json.loads, self.process.stdout):
            if "heard" in answer:
                self.heard[answer["agent"]].append(answer["heard"])
            elif "error" in answer:
                self.waiting.pop(answer["id"]).set_exception(McpError(answer["error"], answer.get("code")))
            else:
                self.waiting.pop(answer["id"]).set_result(answer.get("result"))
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
        """`version`: one of CLIENTS. Either `url`, with a bearer `token` or `tls` = {"ca": FILE, "cert": FILE, "key": FILE}; or the `command` of a
        server over standard input, with `env`."""
        agent = Agent(self, f"agent{next(self.numbers)}")
        headers = (headers or {}) | ({"Authorization": f"Bearer {token}"} if token else {})
        agent.connected = self.order("connect", agent=agent.name, version=version, url=url, headers=headers, tls=tls, command=command, env=env).result(WAIT_TIMEOUT_S)
        return agent


class Agent:
    """`connected` has the version, the session's id, and the pid of the command. `heard` lists notifications and the client's complaints."""

    def __init__(self, agents, name):
        self.agents, self.name, self.heard = agents, name, agents.heard[name]

    def invoke(self, method, params=None, timeout_s=WAIT_TIMEOUT_S):
        """A method of the official Client ("listTools", "readResource", ...). Returns a Future."""
        return self.agents.order("invoke", agent=self.name, method=method, params=params or {}, timeout_ms=timeout_s * 1000)

    def begin(self, tool, **arguments):
        """Returns a Future."""
        return self.invoke("callTool", {"name": tool, "arguments": arguments})

    def call(self, tool, **arguments):
        return self.begin(tool, **arguments).result()

    def cancel(self, future):
        self.agents.order("cancel", which=future.id).result()

    def tools(self):
        return {tool["name"]: tool for tool in self.invoke("listTools").result()["tools"]}

    def close(self):
        self.agents.order("close", agent=self.name).result()
