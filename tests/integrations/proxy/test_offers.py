"""Tests resource discovery with a real proxy and server: the steps of docs/guides/request-access.md up to a SELECT, the
list that `lapse connect` prints, shell completion, and the rejection of requests for resources that do not exist."""

import json
import re
import shlex
import shutil
import signal
import subprocess
import unittest

from tests.integrations.proxy.terminal import Terminal
from tests.integrations.common import postgres
from tests.support import documents
from tests.support.harness import (
    DOMAIN,
    LAPSE,
    LONG_LEASES,
    WAIT_TIMEOUT_S,
    eventually,
    free_ports,
    postgres_programs,
    run,
)
from tests.support.login_cluster import Issuer, LoginCluster, Person
from tests.support.proxies import Process

ORDERS, NOT_FOUND, USAGE = "db/prod/orders", 3, 64
POLICY = """
policy: databases
rules:
  - {name: secret, requesters: ["user:dev2"], resources: ["db/secret/*"], max_duration: 5m, ticket: {required: true},
     approval: {steps: [{approvers: ["user:oncall", "group:leads"], count: 2}, {count: 1}]}}
  - {name: prod, requesters: ["*"], resources: ["db/prod/*", "host/*"], max_duration: 1h,
     approval: {steps: [{count: 1}]}}
"""


@unittest.skipUnless(postgres_programs(), "PostgreSQL is not installed: install postgresql")
class Offers(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cluster = cls.enterClassContext(LoginCluster(settings=LONG_LEASES))
        cls.server = cls.enterClassContext(postgres.Postgres())
        cls.server.sql(
            "CREATE ROLE read LOGIN VALID UNTIL '1970-01-01'; CREATE ROLE lapse_proxy LOGIN; GRANT pg_signal_backend, "
            "pg_read_all_stats TO lapse_proxy; REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC;"
            "CREATE TABLE orders AS SELECT 4711 AS id, 'hangs' AS state; GRANT SELECT ON orders TO read"
        )
        (cluster.dir / "policy.yaml").write_text(POLICY)
        cluster.lapse("operator", "policy", "apply", cluster.dir / "policy.yaml")
        cluster.lapse(
            "operator", "cluster", "roles", "set", f"spiffe://{DOMAIN}/workload/proxy1", "enforcer", "--scope", "db/*"
        )
        cls.port = free_ports(1)[0]
        cls.configure()
        cls.proxy = Process("proxy", cluster.dir, LAPSE, "proxy", "--config", cluster.dir / "proxy.conf").start()
        cls.addClassCleanup(cls.proxy.stop, signal.SIGINT)
        eventually("the proxy has reported its offers", cls.offers)
        eventually("both watchdogs are ready", lambda: cls.proxy.log().count("ready to terminate sessions") >= 2)

    @classmethod
    def configure(cls, more=""):
        certificate, key, ca_file = cls.cluster.pki.files("proxy1")
        server = f"server = unix:{cls.server.socket}\ndatabase = postgres\nsession-roles = no\nrole.read = read\n"
        (cls.cluster.dir / "proxy.conf").write_text(
            f"[cluster]\nendpoints = {cls.cluster.nodes[0].endpoint}\ncertificate = {certificate}\nkey = {key}\n"
            f"ca-file = {ca_file}\n"
            f"[point]\nid = orders\n[proxy]\nlisten = 127.0.0.1:{cls.port}\n"
            f"address = postgresql://127.0.0.1:{cls.port}\n"
            f"[database merger]\nresource = db/secret/merger\n{server}[database orders]\nresource = {ORDERS}\n"
            f"{server}role.write = read\n{more}"
        )

    @classmethod
    def offers(cls):
        return [(offer.action, offer.offline) for offer in cls.cluster.grants("dev1", "ListOffers").offers]

    def pending(self):
        return self.cluster.grants("operator", "List", filter={"states": [1]}).grants

    def test_three_commands_lead_from_the_login_to_a_select(self):
        shown = documents.block("docs/guides/request-access.md", "lapse login")
        login, listing, connect = [
            shlex.split(command)[1:] for command in re.findall(r"^dev1 +\$ (.*)", shown, flags=re.M)
        ]
        with Issuer() as issuer:
            self.cluster.apply_issuer(issuer)
            self.cluster.lapse("operator", "cluster", "roles", "set", "group:dev", "requester", "--yes")
            issuer.person, issuer.people["newcomer"] = "newcomer", {"preferred_username": "newcomer", "groups": ["dev"]}
            person = Person(self.cluster, "newcomer")
            self.assertEqual(login, ["login", "login.example.com"])
            person.log_in()
            table = person.lapse(*listing)
            self.assertEqual(
                [line.split() for line in table.splitlines()[:3]], [line.split() for line in shown.splitlines()[2:5]]
            )
            self.assertIn(f"To connect, run: lapse {shlex.join(connect[:-1])} ", table)
            with Terminal(LAPSE, *connect, env=person.environment() | {"PAGER": "cat"}) as terminal:
                terminal.shows("lapse approve")
                self.assertRegex(person.lapse(*listing), r"read +- +any approver +your request is pending")
                self.cluster.grants("oncall", "Approve", grant_id=self.pending()[0].id)
                terminal.shows(f"{ORDERS}=>")
                terminal.types(re.search("=> (.*\n)", shown)[1])
                terminal.shows("4711 | hangs")
                self.assertRegex(person.lapse(*listing), r"read +\d+m.* left +you have access")
                terminal.types("\\q\n")
                self.assertEqual(terminal.process.wait(WAIT_TIMEOUT_S), 0)

    def test_G11_connect_requests_a_counted_grant_and_keeps_the_session_of_its_last_use(self):
        rule = {"name": "once", "requesters": ["*"], "resources": [ORDERS], "approval": {"automatic": True}}
        file = self.cluster.dir / "counted.yaml"
        file.write_text(json.dumps({"policy": "counted", "rules": [rule | {"max_uses": 2}]}))
        self.cluster.lapse("operator", "policy", "apply", file)
        self.addCleanup(self.cluster.lapse, "operator", "policy", "remove", "counted")
        connect = ["connect", ORDERS, "--action", "read", "--duration", "5m", "--reason", "one fix"]
        # The command checks its access at least every 2 s.
        slow = ["-c", "SELECT state FROM orders, pg_sleep(2.5)"]
        self.assertIn("hangs", self.cluster.output("dev1", *connect, "--", "-c", r"\connect", *slow))
        with Terminal(LAPSE, *connect, "--policy", "counted", env=self.cluster.environment("dev1")) as terminal:
            terminal.shows(f"{ORDERS}=>")
            grant = re.search(r"by grant (\w+)", terminal.output)[1]
            self.cluster.lapse("operator", "revoke", grant, "--reason", "seen enough")
            terminal.shows("has ended")
            self.assertNotEqual(terminal.process.wait(WAIT_TIMEOUT_S), 0)
        self.assertEqual(self.server.backends("read"), [])

    def test_each_user_sees_their_own_offers_and_the_approvers(self):
        self.assertNotIn("secret", self.cluster.output("dev1", "connect"))
        self.assertRegex(
            self.cluster.output("dev2", "connect"),
            r"db/secret/merger +read +up to 5m +2 of .*user:oncall.*, then any approver +requires --ticket",
        )
        self.assertEqual(self.cluster.output("dev2", "connect", "--output", "id").split(), [ORDERS, "db/secret/merger"])
        self.assertEqual(
            json.loads(self.cluster.output("dev1", "connect", "--output", "json").splitlines()[0])["resource"], ORDERS
        )

    def test_request_for_an_unknown_resource_reaches_no_approver(self):
        why = "--reason 'order 4711 hangs'"
        for command, code, says in (
            (f"connect db/prod/order --action read --duration 5m {why}", NOT_FOUND, f"did you mean {ORDERS}?"),
            (f"connect orders --duration 5m {why}", NOT_FOUND, f"did you mean {ORDERS}?"),
            (
                f"connect {ORDERS} --action connect --duration 5m {why}",
                NOT_FOUND,
                "has no action connect; you may request: read, write",
            ),
            (f"connect {ORDERS} --duration 5m {why}", USAGE, "--action is required; choose one of: read or write"),
            ("connect --action read", USAGE, "RESOURCE is required"),
            (f"request --resource {ORDERS} --action connect --duration 5m {why}", NOT_FOUND, "has no action connect"),
            (
                f"run --resource db/prod/order --action read --duration 5m {why} -- true",
                NOT_FOUND,
                f"did you mean {ORDERS}?",
            ),
        ):
            with self.subTest(command):
                self.assertIn(says, self.cluster.output("dev1", *shlex.split(command), code=code))
        self.assertEqual(list(self.pending()), [])
        for more in "--resource db/prod/order --yes", "--resource host/web1":
            grant = self.cluster.output(
                "dev1", *shlex.split(f"request --action read --duration 5m --output id {why} {more}")
            ).strip()
            self.cluster.grants("dev1", "Cancel", grant_id=grant)

    def test_the_only_action_need_not_be_named(self):
        with Terminal(
            LAPSE,
            "connect",
            "db/secret/merger",
            "--duration",
            "1m",
            "--reason",
            "to see",
            "--ticket",
            "INC-1",
            env=self.cluster.environment("dev2"),
        ) as terminal:
            terminal.shows("lapse approve")
            (grant,) = self.pending()
            self.assertEqual(grant.actions, ["read"])
            self.cluster.grants("dev2", "Cancel", grant_id=grant.id)

    def test_reload_updates_the_offers_and_restart_keeps_them(self):
        self.configure("role.admin = read\n")
        self.proxy.send(signal.SIGHUP)
        eventually("the new action is listed", lambda: ("admin", False) in self.offers())
        self.proxy.stop(signal.SIGINT)
        eventually(
            "all offers are marked as unavailable",
            lambda: self.offers() == [("admin", True), ("read", True), ("write", True)],
        )
        self.assertIn("is down", self.cluster.output("dev1", "connect"))
        self.configure()
        self.proxy.start()
        eventually("the original offers are listed again", lambda: self.offers() == [("read", False), ("write", False)])

    def completed(self, shell, line, user="dev2"):
        script = self.cluster.dir / f"completion.{shell}"
        if not script.exists():
            script.write_text(run(LAPSE, "completion", shell).stdout)
        words = shlex.join(line.split(" "))
        command = {
            "fish": ["fish", "--no-config", "-c", f"source {script}; complete -C {shlex.quote(line)}"],
            "bash": [
                "bash",
                "-c",
                f". {script}; COMP_LINE={shlex.quote(line)} COMP_WORDS=({words}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - "
                "1)); _lapse; echo ${COMPREPLY[*]}",
            ],
        }
        done = run(*command[shell], env=self.cluster.environment(user))
        self.assertEqual(done.stderr, "")
        return re.sub("\t.*", "", done.stdout).split()  # Removes the description that fish adds to each completion.

    def test_shells_complete_resources_and_actions(self):
        certificate, key, _ = self.cluster.pki.files("dev1")
        for shell in "bash", "fish":
            for line, expected in (
                ("lapse connect db/", [ORDERS, "db/secret/merger"]),
                ("lapse connect db/secret/merger --action ", ["read"]),
                (f"lapse request --cert {certificate} --key={key} --resource db/", [ORDERS]),
            ):
                with self.subTest(shell=shell, line=line):  # Completion may time out on a busy machine.
                    self.assertEqual(
                        eventually("the shell offers completions", lambda: self.completed(shell, line)), expected
                    )

    @unittest.skipUnless(shutil.which("zsh"), "zsh is not installed: install it")
    def test_zsh_completes_at_its_prompt(self):
        with Terminal("zsh", "-f", env=self.cluster.environment("dev2")) as terminal:
            terminal.types("autoload -U compinit; compinit -D -u; source <(lapse completion zsh); echo ready$?\n")
            terminal.shows("ready0")

            def completes():
                terminal.types("\x15lapse connect db/s\t\x01echo \x05 done$((1+1))\n")
                terminal.shows("done2")
                output, terminal.output = terminal.output, ""
                return "db/secret/merger" in output

            eventually("zsh completes the line", completes)

    def test_completion_times_out_silently_when_the_cluster_hangs(self):
        node = self.cluster.nodes[0].process
        node.send_signal(signal.SIGSTOP)
        self.addCleanup(node.send_signal, signal.SIGCONT)
        process = subprocess.Popen(
            [LAPSE, "completion", "bash", "--resources=lapse connect "],
            env=self.cluster.environment("dev1"),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self.assertEqual((process.communicate(timeout=WAIT_TIMEOUT_S)[0], process.returncode), (b"", 0))
