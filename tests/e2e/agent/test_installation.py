"""Installs each session package in both ways into an empty project, with the commands of its README.

The current examples and the programs of release 1.0.0-rc.4 then run with the installed package, and a revocation must
close their connections. The commands have no network: Git reads the READMEs' URL from a local repository."""

import contextlib
import dataclasses
import json
import os
import pathlib
import re
import select
import shutil
import signal
import socket
import ssl
import tarfile

import pytest

from tests.support import documents, harness, namespaces
from tests.support.agent import Agent
from tests.support.harness import ROOT, WAIT_TIMEOUT_S, Cluster, eventually, free_ports, principal, run
from tests.support.proxies import Process

pytestmark = pytest.mark.external

RELEASE = "b35ff078cad5c5a40008e18cb6d492d55a51fa05"  # 1.0.0-rc.4
GIT_URL = "https://git.example.org/lapse"
DEBIAN_MODULE = "/usr/share/doc/lapse-agent/examples/go"
# The functions that the documents leave to the reader. Each one waits for the upstream server.
NODEJS_FUNCTIONS = """
function createReport(subject, { signal }) {
  return fetch("http://127.0.0.1:8000/", { signal }).then((response) => response.text());
}
function handle(request, response) {
  const closed = new AbortController();
  response.on("close", () => closed.abort());
  return createReport(undefined, closed);
}
"""


@dataclasses.dataclass
class Program:
    """A file, or its code block that contains `block`. `protocol` is http, tls or line."""

    path: str
    protocol: str
    block: str = ""
    resource: str = "web/reports"


PROGRAMS = {
    "python": [
        Program("README.md", "line", "import lapse_session", "feed/orders"),
        Program("docs/examples/http_proxy.py", "http"),
        Program("docs/examples/tcp_proxy.py", "tls"),
    ],
    "nodejs": [
        Program("client/nodejs/README.md", "http", "createReport"),
        Program("docs/guides/integrate-a-proxy.md", "http", 'from "@lapse/session"'),
        Program("client/nodejs/examples/http-proxy.js", "http"),
        Program("client/nodejs/examples/tcp-proxy.js", "tls"),
    ],
    "go": [
        Program("client/go/examples/httpproxy/main.go", "http"),
        Program("client/go/examples/tcpproxy/main.go", "tls"),
    ],
}


def run_library(command, *arguments):
    """Runs a command with the functions of scripts/lib.sh."""
    run("bash", "-c", f'. "$0"; {command}', ROOT / "scripts/lib.sh", *arguments)


@pytest.fixture(scope="module")
def distribution(tmp_path_factory):
    """Returns a directory with a Git repository of the sources, the built packages, and pip's build backend."""
    namespaces.require_own_network()
    directory = tmp_path_factory.mktemp("distribution")
    assert not directory.is_relative_to(ROOT), "TMPDIR must be outside the source tree"
    repository = directory / "lapse.git"
    repository.mkdir()
    run_library('copy_sources "$1"', repository)
    git = "git", "-C", repository, "-c", "user.name=dev1", "-c", "user.email=dev1@example.org"
    run(*git, "init", "--initial-branch=main")
    run(*git, "add", ".")
    run(*git, "commit", "--no-gpg-sign", "--message=sources")
    run(ROOT / "scripts/package-clients", directory / "build-packages")
    backend = re.search(r'requires = \["(.*)"\]', (ROOT / "client/python/pyproject.toml").read_text())[1]
    run_library('with_machine_network /usr/bin/python3 -m pip download --dest "$@"', directory / "backend", backend)
    return directory


class Project:
    """A directory outside the source tree, in which one package is installed."""

    def __init__(self, directory, distribution, language, way):
        self.directory, self.language = directory / "project", language
        self.directory.mkdir()
        self.environment = {name: value for name, value in os.environ.items() if not name.endswith("PATH")} | {
            "PATH": f"{self.directory}/venv/bin:{os.environ['PATH']}",
            "GIT_CONFIG_COUNT": "2",
            "GIT_CONFIG_KEY_0": f"url.file://{distribution}/lapse.git.insteadOf",
            "GIT_CONFIG_VALUE_0": f"{GIT_URL}.git",
            "GIT_CONFIG_KEY_1": f"url.file://{distribution}/lapse.git.insteadOf",
            "GIT_CONFIG_VALUE_1": GIT_URL,
            "PIP_NO_INDEX": "1",
            "PIP_FIND_LINKS": str(distribution / "backend"),
            "npm_config_audit": "false",
            "npm_config_update_notifier": "false",
            "npm_config_cache": str(directory / "npm"),
            "GOCACHE": str(harness.BUILD / "tests/go-cache"),
            "GOMODCACHE": str(directory / "go"),
            "GOFLAGS": "-modcacherw",
        }
        blocks = documents.blocks(f"client/{language}/README.md", "sh", "## Install")
        ways = blocks if language == "go" else "".join(blocks).splitlines()
        words = ["git.example.org"] if way == "git" else ["build-packages/", DEBIAN_MODULE]
        (commands,) = [text for text in ways if any(word in text for word in words)]
        if language == "python":
            self.run("python3 -m venv venv")
        elif language == "nodejs":
            self.run("npm init --yes")
        else:
            self.run("go mod init example.org/project")
            (self.directory / "main.go").write_text('package main\nimport _ "lapse"\nfunc main() {}\n')
        shutil.copytree(distribution / "build-packages", self.directory / "build-packages")
        self.run(commands.replace(DEBIAN_MODULE, f"{distribution}/lapse.git/client/go"))
        shutil.rmtree(self.directory / "build-packages")

    def run(self, commands):
        return run("bash", "-ec", commands, cwd=self.directory, env=self.environment).stdout.strip()

    def find_licence(self):
        if self.language == "go":
            return pathlib.Path(self.run("go list -m -f {{.Dir}} lapse"), "LICENSE")
        pattern = "node_modules/@lapse/session" if self.language == "nodejs" else "venv/**/lapse_session-*/licenses"
        return next(self.directory.glob(f"{pattern}/LICENSE"))

    def build(self, source):
        """Returns the command that runs a program."""
        name = {"python": "main.py", "nodejs": "main.mjs", "go": "main.go"}[self.language]
        (self.directory / name).write_text(source)
        if self.language == "go":
            self.run("go build -o main")
            return [self.directory / "main"]
        interpreter = [self.directory / "venv/bin/python", "-I"] if self.language == "python" else ["node"]
        return [*interpreter, self.directory / name]


@pytest.fixture(scope="module", params=[f"{language}-{way}" for language in PROGRAMS for way in ("package", "git")])
def project(request, tmp_path_factory, distribution):
    return Project(tmp_path_factory.mktemp(request.param), distribution, *request.param.split("-"))


@pytest.fixture(scope="module")
def site():
    with Cluster(nodes=1, settings=harness.LONG_LEASES) as cluster, contextlib.ExitStack() as stack:
        settings = "lease-ms = 60000\ntermination = sessions"
        agent = Agent(cluster, "web", cluster.nodes, stores_state=True, point=settings, scope="*")
        stack.callback(agent.start().stop)
        yield cluster, agent


def read_source(program, release):
    if release == "current":
        text = (ROOT / program.path).read_text()
    elif run("git", "-C", ROOT, "cat-file", "-e", RELEASE, check=False).returncode == 0:
        text = run("git", "-C", ROOT, "show", f"{RELEASE}:{program.path}").stdout
    else:
        pytest.skip(f"the Git history does not contain commit {RELEASE}")
    if not program.block:
        return text
    (block,) = [body for body in re.findall(r"^```\w*\n(.*?)^```$", text, re.M | re.S) if program.block in body]
    return block + (NODEJS_FUNCTIONS if "@lapse/session" in block else "")


def is_closed(connection):
    poll = select.poll()
    poll.register(connection, select.POLLRDHUP)
    return bool(poll.poll(0))


def assert_revocation_closes_a_connection(site, project, program, release, stack):
    cluster, agent = site
    upstream, (port,) = stack.enter_context(socket.create_server(("127.0.0.1", 0))), free_ports(1)
    upstream.settimeout(WAIT_TIMEOUT_S)
    target = upstream.getsockname()[1]
    source = read_source(program, release)
    arguments = f"127.0.0.1:{port}", f"127.0.0.1:{target}"
    if program.block:
        source = re.sub(r"\b80[08]0\b", lambda match: str(port if match[0] == "8080" else target), source)
    if program.protocol == "tls":
        arguments = port, "127.0.0.1", target, program.resource, *cluster.pki.files("node1")
    command = "env", f"LAPSE_AGENT=http://127.0.0.1:{agent.port}", *project.build(source), *arguments
    process = Process(f"{project.language}-{port}", cluster.dir, *command).start()
    stack.callback(process.stop, signal.SIGKILL)

    def try_connect():
        assert process.process.poll() is None, process.log()
        with contextlib.suppress(ConnectionRefusedError):
            return stack.enter_context(socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT_S))

    def open_connection(user):
        """Returns a new grant, and a connection under it that has reached the upstream server."""
        access = {"subject": principal(user), "resource": program.resource}
        grant = cluster.request_active(actions=["read", "connect"], duration_ms=3_600_000, **access)
        token = cluster.output(user, "token", grant.id).strip()
        agent.wait_for("NO_CONNECTION", token=token, **access)
        client = eventually("the program listens", try_connect)
        if program.protocol == "tls":
            certificate, key, ca = cluster.pki.files(user)
            context = ssl.create_default_context(cafile=ca)
            context.load_cert_chain(certificate, key)
            client = stack.enter_context(context.wrap_socket(client, server_hostname="localhost"))
        request = f"GET / HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\r\n"
        client.sendall((f"{token}\n" if program.protocol == "line" else request).encode())
        stack.enter_context(upstream.accept()[0])
        return grant, client

    (first, revoked), (second, bystander) = open_connection("dev1"), open_connection("dev2")
    assert not is_closed(revoked)
    cluster.lapse("oncall", "revoke", first.id, "--reason", "laptop lost")
    assert (is_closed(revoked), is_closed(bystander)) == (True, False)
    cluster.lapse("oncall", "revoke", second.id, "--reason", "work done")
    assert is_closed(bystander)


def test_the_package_has_its_licence(project):
    assert project.find_licence().read_text() == (ROOT / "LICENSE").read_text()


@pytest.mark.parametrize("release", ["current", "rc.4"])
def test_a_revocation_closes_the_connection_of_each_program(site, project, release):
    for program in PROGRAMS[project.language]:
        print(program.path)
        with contextlib.ExitStack() as stack:
            assert_revocation_closes_a_connection(site, project, program, release, stack)


def test_the_npm_archive_has_the_files_that_npm_would_pack(distribution):
    (packed,) = json.loads(run("npm", "pack", "--dry-run", "--json", cwd=ROOT / "client/nodejs").stdout)
    with tarfile.open(distribution / "build-packages" / packed["filename"]) as archive:
        assert sorted(archive.getnames()) == sorted(f"package/{file['path']}" for file in packed["files"])
