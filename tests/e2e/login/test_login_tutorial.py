"""Runs the commands of docs/guides/single-sign-on.md with a test provider, from creating a CA to the first login and
the incident procedures."""

import unittest

import pytest

from tests.support import documents
from tests.support.harness import ROOT, free_ports, run
from tests.support.login_cluster import BROWSER, Issuer, alone
from tests.support.reader import DEV_CLUSTER, Reader

pytestmark = pytest.mark.no_sanitizer

PAGE = "docs/guides/single-sign-on.md"


class Tutorial(unittest.TestCase):
    def setUp(self):
        self.reader = Reader(self, PAGE)
        self.issuer = self.enterContext(Issuer())
        self.pki, self.port = self.reader.dir / "cluster/pki", free_ports(1)[0]
        (self.reader.work / "pki").symlink_to(self.pki)
        browser = self.reader.dir / "browser"
        browser.write_text(BROWSER)
        browser.chmod(0o755)

    def test_documented_commands_work(self):
        self.set_up_the_node()
        self.configure_provider()
        self.admit_users()
        self.log_in_every_day()
        role = self.reader.take("lapse cluster roles set").replace("example.org", "dev.lapse")
        self.reader.shell("operator", role)
        self.assertIn("spiffe://dev.lapse/ci/*", self.reader.shell("operator", "lapse cluster roles list"))
        self.handle_incidents()
        self.reader.assert_all_commands_ran()

    def set_up_the_node(self):
        reader = self.reader
        reader.shell("operator", reader.take("lapse pki login-authority").replace("example.org", "dev.lapse"))
        reader.run_command("cat pki/login-ca.pem")
        for _ in range(3):
            reader.run_command("lapse pki login-signer")
        settings = documents.block(PAGE, "[listen]", "signer-key")
        for there, here in {
            "0.0.0.0:7403": f"127.0.0.1:{self.port}",
            "/etc/lapse/login-signer.": f"{self.pki}/login-signer-1.",
            "/etc/lapse/login.": f"{self.pki}/node1.",
            "lapse1.example.org:7400,lapse2.example.org:7400,lapse3.example.org:7400": reader.endpoints,
        }.items():
            self.assertIn(there, settings)
            settings = settings.replace(there, here)
        with open(reader.dir / "cluster/node1.conf", "a") as config:
            config.write(settings)
        for command in "stop", "run":
            run(DEV_CLUSTER, command, reader.dir / "cluster", env=reader.env)

    def configure_provider(self):
        reader = self.reader
        document = documents.block(PAGE, "issuer: corp")
        self.assertIn("https://login.corp.example", document)
        (reader.work / "corp.yaml").write_text(document.replace("https://login.corp.example", self.issuer.url))
        (reader.work / "claims.json").write_text((ROOT / "dist/issuers/claims.json").read_text())
        output = reader.run_command("lapse issuer test")
        self.assertIn("user:dev1", output)
        self.assertIn("group:dba", output)
        reader.run_command("lapse issuer apply")
        self.assertIn("corp", reader.shell("operator", "lapse issuer list"))
        for _ in range(2):
            reader.run_command("lapse cluster roles set")
        for name in "github.yaml", "kubernetes.yaml":
            (reader.work / name).write_text(documents.block(PAGE, f"issuer: {name.removesuffix('.yaml')}"))
            # The providers of these issuers are not reachable from the test.
            reader.shell("operator", f"lapse issuer apply {name} --yes")

    def person(self, command, name="dev1", code=0):
        """Runs the command as a user who has only the `lapse` program and no configuration."""
        self.issuer.person = name
        self.issuer.people.setdefault(name, {"preferred_username": name, "groups": ["dba"]})
        home = self.reader.dir / f"home-{name}"
        home.mkdir(exist_ok=True)
        command = command.replace("login.example.com", f"127.0.0.1:{self.port} --trust {self.pki}/ca.pem")
        kept = {key: value for key, value in self.reader.env.items() if not key.startswith("LAPSE_")}
        with alone():
            done = run(
                "bash",
                "-c",
                command,
                check=False,
                env=kept | {"XDG_CONFIG_HOME": str(home), "BROWSER": str(self.reader.dir / "browser")},
            )
        self.assertIn(
            done.returncode, (done.returncode if code is None else code,), f"{command}\n{done.stdout}{done.stderr}"
        )
        return done.stdout + done.stderr

    def admit_users(self):
        """One user presents an existing certificate, and an operator adds the account of the other user."""
        reader, take = self.reader, self.reader.take
        first = take("lapse login login.example.com")
        reader.shell("operator", "lapse cluster roles set user:dev1 requester --yes")
        self.assertIn("already in use", self.person(first, code=None))
        shown = f"{first} --with-certificate --cert {self.pki}/dev1.pem --key {self.pki}/dev1.key"
        self.assertIn("You are user:dev1", self.person(shown))
        self.assertIn("user:dev1", self.person(take("lapse whoami")))
        self.person(first, "oncall", code=None)
        self.assertIn("your account at corp is sub-oncall", reader.run_command("lapse why user:oncall"))
        reader.shell("operator", take("lapse account add user:oncall").replace("00u1abcd", "sub-oncall"))
        self.assertIn("You are user:oncall", self.person(first, "oncall"))
        self.assertIn("approver", self.person("lapse whoami", "oncall"))
        self.assertRegex(reader.run_command("lapse account list"), r"user:dev1 +corp +sub-dev1 .* by certificate")

    def log_in_every_day(self):
        take = self.reader.take
        self.assertIn("You are user:dev1", self.person(take("lapse login")))
        self.assertIn("group:dba", self.person(take("lapse logins")))
        self.person(take("lapse logout"))
        self.assertIn("log in again", self.person("lapse whoami", code=None))

    def handle_incidents(self):
        reader, first = self.reader, "lapse login login.example.com"
        reader.shell("operator", "lapse account add user:dev2 corp sub-dev2 --yes")
        self.person(first, "dev2")
        reader.run_command("lapse offboard user:dev2")
        self.assertNotEqual(self.person("lapse list", "dev2", code=None), "")
        self.person("lapse login")
        reader.run_command("lapse lock subject user:dev1")
        reader.run_command("lapse logout user:dev1")
        reader.run_command("lapse unlock")
        self.assertIn("log in again", self.person("lapse whoami", code=None))
        self.person("lapse login")

        reader.shell("operator", "lapse unlock subject:user:dev2")
        self.issuer.people["newcomer"] = {"preferred_username": "dev2", "groups": []}
        self.assertIn("already in use", self.person(first, "newcomer", code=None))
        reader.run_command("lapse issuer release-name")
        self.assertIn("You are user:dev2", self.person(first, "newcomer"))
        reader.run_command("lapse logout --issuer kubernetes", code=3)  # No service account has logged in.
