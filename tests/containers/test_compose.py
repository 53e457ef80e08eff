"""Runs the commands of docs/getting-started/containers.md for the images, Compose and the quickstart. Start it with
tests/containers/run.sh."""

import json
import os
import pathlib
import re
import socket
import subprocess
import tempfile
import textwrap
import unittest

import pytest

from tests.support.harness import ROOT, eventually, run

pytestmark = pytest.mark.external

PAGE = (ROOT / "docs/getting-started/containers.md").read_text()
BLOCKS = [
    textwrap.dedent(block).strip() for block in re.findall(r"(?s)```bash\n(.*?)```", PAGE.partition("## Sidecars")[0])
]
SERVICE_KEYS = {
    "node1": ["node1"],
    "node2": ["node2"],
    "node3": ["node3"],
    "proxy": ["proxy"],
    "console": ["console"],
    "postgres": [],
    "client": ["auditor", "dev1", "oncall", "operator"],
}
FIND_KEYS = ("grep", "--recursive", "--files-with-matches", "--no-messages", "-e", "-BEGIN .*PRIVATE KEY-")


def documented(text):
    """Returns the first block of the page that contains `text`."""
    return next(block for block in BLOCKS if text in block)


def on_host(commands, **options):
    """Runs commands in the root of the repository, with the page's function `compose`, and returns both of their output
    streams."""
    done = run("bash", "-euc", f"{documented('compose()').splitlines()[0]}\n{commands}", cwd=ROOT, **options)
    return done.stdout + done.stderr


def container(service):
    return f"lapse_{service}_1"


def inspect(service):
    return json.loads(run("podman", "container", "inspect", container(service)).stdout)[0]


def volume(name):
    return pathlib.Path(
        run("podman", "volume", "inspect", "--format", "{{.Mountpoint}}", f"lapse_{name}").stdout.strip()
    )


def sql(query):
    return run("podman", "exec", container("postgres"), "psql", "-XAt", "-d", "orders", "-c", query).stdout.strip()


def count_sessions(condition="true"):
    return int(sql(f"SELECT count(*) FROM pg_stat_activity WHERE usename = 'orders_read' AND {condition}"))


def lapse(user, *arguments, **options):
    return run("podman", "exec", container("client"), "lapse", "--profile", user, *arguments, **options)


class ClientShell(subprocess.Popen):
    """A shell in the service `client`, which keeps its variables and background jobs between commands."""

    def __init__(self):
        super().__init__(
            ["podman", "exec", "--interactive", container("client"), "bash"],
            text=True,
            bufsize=1,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        self.stdin.write("exec 2>&1\n")

    def run(self, commands):
        """Returns the exit code of the last command, and the output."""
        self.stdin.write(f'{{ {commands}\n}} </dev/null\necho "exit code $?"\n')
        output = ""
        for line in self.stdout:
            if match := re.search(r"exit code (\d+)$", line):
                return int(match[1]), output
            output += line
        raise AssertionError(f"the shell exited: {output}")

    def __exit__(self, *exception):
        self.terminate()
        super().__exit__(*exception)


class Compose(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        on_host(documented("down --volumes"))
        cls.addClassCleanup(on_host, documented("down --volumes"))
        run("podman", "untag", "localhost/lapse-node", check=False)  # Compose must build its images.
        cls.start(documented("compose up"))

    @staticmethod
    def start(commands="compose up --detach; compose exec client wait-until-ready"):
        # The exit code of podman-compose does not indicate whether a command has failed.
        output = on_host(commands)
        assert "All services are ready." in output, output[-2000:] + on_host("compose logs --tail 10")

    def request(self, action="read"):
        grant = lapse(
            "dev1",
            "request",
            "--resource",
            "db/prod/orders",
            "--action",
            action,
            "--duration",
            "15m",
            "--reason",
            "test",
            "--output",
            "id",
        ).stdout.strip()
        lapse("oncall", "approve", grant)
        return grant

    def revoke(self, grant):
        lapse("operator", "revoke", grant, "--reason", "test")

    def query(self, action, statement):
        return lapse("dev1", "connect", "db/prod/orders", "--action", action, "--", "-XAtc", statement, check=False)

    def test_a_revocation_terminates_psql(self):
        self.assertIn("user is 65532", on_host(documented("client bash"), input="echo user is $UID; exit\n"))
        shell = self.enterContext(ClientShell())
        code, output = shell.run(documented("id = 4711"))
        self.assertNotEqual(code, 0, output)
        self.assertIn("you have no access to db/prod/orders", output)

        shell.run(documented("GRANT=$("))
        eventually("the statement runs", lambda: count_sessions("wait_event = 'PgSleep'") == 1)
        self.assertRegex(on_host(documented("pg_stat_activity")), r"orders_read +\| SELECT pg_sleep\(600\)")
        self.assertRegex(shell.run(documented("id = 4711"))[1], r"4711 \| new")

        code, output = shell.run(documented("lapse revoke"))
        self.assertEqual(count_sessions(), 0)
        self.assertEqual(code, 0, output)
        code, rest = shell.run("wait $!")
        self.assertNotEqual(code, 0)
        self.assertIn("incident resolved", output + rest)
        self.assertIn("(0 rows)", on_host(documented("pg_stat_activity")))
        self.assertNotEqual(shell.run(documented("id = 4711"))[0], 0)

    def test_the_published_proxy_admits_psql_only_with_a_grant(self):
        shell, work = self.enterContext(ClientShell()), pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        output = shell.run(documented("lapse token"))[1]
        (work / "ca.pem").write_text(re.search(r"(?s)-----BEGIN.*END CERTIFICATE-----\n", output)[0])
        token = re.search(r"(?m)^lps_\S+", output)[0]

        def psql(password):
            return run(
                "bash",
                "-c",
                documented("port=6432"),
                input="SELECT current_user",
                cwd=work,
                env=os.environ | {"PGPASSWORD": password},
                check=False,
            )

        eventually("the token is accepted", lambda: "orders_read" in psql(token).stdout)
        self.assertIn("FATAL", psql("guess").stderr)
        self.assertEqual(shell.run(documented("lapse revoke"))[0], 0)
        self.assertIn("FATAL", psql(token).stderr)

    def test_the_console_requires_its_link(self):
        def post(path, body, token=""):
            return run(
                "curl",
                "--silent",
                "--noproxy",
                "*",
                "--json",
                json.dumps(body),
                "-H",
                f"Lapse-Token: {token}",
                "--write-out",
                "\n%{http_code}",
                f"http://127.0.0.1:7405{path}",
                check=False,
            ).stdout.rpartition("\n")[::2]

        def last_code():
            return re.findall(r"http://127\.0\.0\.1:7405/#login=(\w+)", on_host(documented("logs console")))[-1]

        code = last_code()
        self.assertEqual(post("/lapse.v1.Cluster/Status", {})[1], "401")
        token = json.loads(post("/console/session", {"login": code})[0])["token"]
        self.assertIn("node3:7401", post("/lapse.v1.Cluster/Status", {}, token)[0])
        self.assertEqual(post("/console/session", {"login": code})[1], "401")
        on_host(documented("restart console"))
        eventually("a new link works", lambda: post("/console/session", {"login": last_code()})[1] == "200")

    def test_ports_are_published_only_on_loopback(self):
        listeners = {line.split()[3] for line in run("ss", "-Hltn").stdout.splitlines()}
        self.assertEqual(
            {address for address in listeners if not address.endswith(":53")}, {"127.0.0.1:6432", "127.0.0.1:7405"}
        )
        (network,) = inspect("postgres")["NetworkSettings"]["Networks"].values()
        for port in 6432, 7405:
            socket.create_connection(("127.0.0.1", port)).close()
            self.assertRaises(ConnectionRefusedError, socket.create_connection, (network["Gateway"], port))
        self.assertRaises(ConnectionRefusedError, socket.create_connection, (network["IPAddress"], 5432))

    def test_services_have_no_privileges_and_a_read_only_root(self):
        for service in SERVICE_KEYS:
            with self.subTest(service):
                process = pathlib.Path(f"/proc/{inspect(service)['State']['Pid']}")
                status = dict(line.split(":\t", 1) for line in (process / "status").read_text().splitlines())
                self.assertNotIn("0", status["Uid"].split() + status["Gid"].split())
                self.assertEqual((int(status["CapBnd"], 16), status["NoNewPrivs"]), (0, "1"))
                self.assertRaisesRegex(OSError, "Read-only file system", (process / "root/file").touch)

    def test_each_service_can_read_only_its_own_keys(self):
        names = {key.read_text(): key.stem for key in (volume("ca") / "pki").glob("*.key")}
        self.assertIn("ca", names.values())
        for service, expected in SERVICE_KEYS.items():
            with self.subTest(service):
                state = inspect(service)
                mounts = [
                    f"/proc/{state['State']['Pid']}/root{path}"
                    for path in ["/tmp", *(mount["Destination"] for mount in state["Mounts"])]
                ]
                files = [pathlib.Path(file) for file in run(*FIND_KEYS, *mounts, check=False).stdout.split()]
                self.assertEqual(
                    sorted(names.get(file.read_text(), str(file)) for file in files if file.name != "audit.key"),
                    expected,
                )

    def test_the_database_meets_the_requirements_of_the_proxy(self):
        run("podman", "exec", container("proxy"), "lapse", "proxy", "--check", "--config", "/etc/lapse/proxy.conf")
        as_proxy = run(
            "podman", "exec", "--user", 65532, container("postgres"), "psql", "-U", "postgres", "-c", "", check=False
        )
        self.assertIn("Peer authentication failed", as_proxy.stderr)

    def test_the_state_survives_down_and_up(self):
        revoked, active = self.request("read"), self.request("write")
        eventually(
            "the row is written", lambda: self.query("write", "INSERT INTO orders VALUES (1, 'kept')").returncode == 0
        )
        self.revoke(revoked)
        ca = (volume("ca") / "pki/ca.pem").read_text()
        on_host(documented("compose down"))
        self.assertEqual(run("podman", "ps", "--all", "--quiet", "--filter", "name=lapse_").stdout, "")
        self.start()
        self.assertEqual((volume("ca") / "pki/ca.pem").read_text(), ca)
        eventually(
            "the grant still works",
            lambda: self.query("write", "SELECT state FROM orders WHERE id = 1").stdout == "kept\n",
        )
        self.assertNotEqual(self.query("read", "SELECT 1").returncode, 0)
        self.revoke(active)

    def test_the_state_is_new_after_the_volumes_are_deleted(self):
        grant, ca = self.request(), (volume("ca") / "pki/ca.pem").read_text()
        on_host(documented("down --volumes"))
        self.start()
        self.assertNotEqual((volume("ca") / "pki/ca.pem").read_text(), ca)
        self.assertNotIn(grant, lapse("operator", "list").stdout)

    def test_setup_does_not_replace_a_cluster_whose_ca_is_missing(self):
        pki, key = volume("ca") / "pki", volume("node1-data") / "node/audit.key"
        before = key.read_bytes()
        self.addCleanup(pki.rename(pki.with_name("moved")).rename, pki)
        setup = run("podman", "start", "--attach", container("setup"), check=False)
        self.assertEqual(setup.returncode, 1)
        self.assertIn("cannot create the cluster", setup.stderr)
        self.assertEqual(key.read_bytes(), before)


class Images(unittest.TestCase):
    def test_the_images_run_as_non_root_have_no_shell_and_propagate_exit_codes(self):
        on_host(documented("podman build").replace("podman build", 'podman build --build-arg "BASE_IMAGE=$BASE_IMAGE"'))
        start = ("podman", "run", "--rm", "--read-only", "--network", "none")
        for image in "localhost/lapse-node", "localhost/lapse", "localhost/lapse-bench":
            with self.subTest(image):
                self.assertEqual(
                    run("podman", "image", "inspect", "--format", "{{.Config.User}}", image).stdout.strip(),
                    "65532:65532",
                )
                self.assertEqual(run(*start, "--entrypoint", "/bin/sh", image, check=False).returncode, 127)
                self.assertEqual(run(*start, image, "--version").stdout.count("\n"), 1)
                self.assertEqual(run(*start, image, "--nonsense", check=False).returncode, 64)

    def test_the_node_image_contains_only_the_node_and_the_command(self):
        on_host(
            documented("podman build").splitlines()[0].replace("build", 'build --build-arg "BASE_IMAGE=$BASE_IMAGE"')
        )
        tree = pathlib.Path(run("podman", "image", "mount", "localhost/lapse-node").stdout.strip())
        self.addCleanup(run, "podman", "image", "unmount", "localhost/lapse-node")
        self.assertEqual(sorted(file.name for file in tree.glob("usr/*bin/*")), ["lapse", "lapsed"])
        libraries = {file.name.partition(".so")[0] for file in tree.rglob("*.so*")}
        self.assertIn("libsqlite3", libraries)
        self.assertEqual(libraries & {"libpq", "libpam", "libhttp_parser", "libraft"}, set())
        self.assertIn("LGPL-3", (tree / "usr/share/doc/libraft-dev/copyright").read_text())

    def test_setup_can_be_repeated_after_a_partial_failure(self):
        script = """chmod 0 /volumes/data3; create-cluster && exit 1
                    chmod 700 /volumes/data3; create-cluster
                    for node in 1 2 3; do lapsed verify --data-dir /volumes/data$node/node; done"""
        run("podman", "run", "--rm", "--network", "none", "localhost/lapse-demo", "bash", "-ec", script)


class Quickstart(unittest.TestCase):
    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.work / "os-release").write_text('ID=ubuntu\nVERSION_ID="22.04"\n')

    def on_other_system(self, commands):
        environment = {name: value for name, value in os.environ.items() if name not in ("LAPSE_BUILD", "LAPSE_ENGINE")}
        return run(
            "unshare",
            "--mount",
            "bash",
            "-euc",
            f"mount --bind {self.work}/os-release /etc/os-release\n{commands}",
            cwd=ROOT,
            env=environment,
            check=False,
        )

    def test_quickstart_shows_the_demonstration_in_a_container_and_replaces_an_earlier_one(self):
        self.addCleanup(run, "podman", "rm", "--force", "--ignore", "--volumes", "lapse-quickstart")
        run("podman", "create", "--name", "lapse-quickstart", "localhost/lapse-demo")
        done = self.on_other_system(
            f"""{documented('scripts/quickstart')} | tee {self.work}/output
            podman exec lapse-quickstart scripts/dev-cluster status run/quickstart
            eval "$(tail -n 1 {self.work}/output)" """
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertRegex(
            done.stdout,
            r"(?s)connections at the service: 1\n.*connections at the service: 0\n.*A grant expires.*The leader fails"
            r".*Sessions at the server: 1\n.*Sessions at the server: 0\n.*node 3: running",
        )
        eventually(
            "the container is removed",
            lambda: run("podman", "container", "exists", "lapse-quickstart", check=False).returncode == 1,
        )

    def test_quickstart_reports_a_missing_or_stopped_engine(self):
        for program in "bash", "basename", "dirname", "grep":
            (self.work / program).symlink_to(f"/usr/bin/{program}")
        missing = self.on_other_system(f"PATH={self.work} scripts/quickstart")
        self.assertEqual((missing.returncode, missing.stdout), (1, ""))
        self.assertRegex(missing.stderr, r"\A.*Install Podman or Docker.*\n\Z")

        (self.work / "podman").symlink_to("/usr/bin/podman")
        stopped = self.on_other_system(f"PATH={self.work} CONTAINER_HOST=unix://{self.work}/socket scripts/quickstart")
        self.assertEqual(stopped.returncode, 1)
        self.assertRegex(stopped.stderr, r"(?s)does not respond.*podman info: .*connect")
