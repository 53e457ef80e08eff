"""Records the files that `lapse` writes for its users: a PKI directory, profiles, a login and audit archives.

client.tar.xz also has the data directory of the node that these files belong to."""

import json
import os
import signal
import time

from tests.releases.directories import pack_directory, read_machine_identifiers
from tests.releases.recording import START_S, SmallCluster, write_json
from tests.support.harness import DOMAIN, LAPSE, run
from tests.support.login_cluster import BROWSER, Issuer, Person

FIRST_PORT, LOGIN_PORT, ISSUER_PORT = 19410, 19413, 19414
REDACTED_TOKEN = "redacted-refresh-token"
RECORDS_PER_FILE = 4


class ClientCluster(SmallCluster):
    """A node with a login port, and an OpenID provider that uses the same clock. It has no certificates yet."""

    login_host, login_ports = "127.0.0.1", [LOGIN_PORT]

    def __init__(self, time_s):
        super().__init__(time_s, FIRST_PORT)
        self.settings |= {
            "listen-login": f"127.0.0.1:{LOGIN_PORT}",
            "login-signer": self.dir / "pki/login-signer-1.pem",
            "login-signer-key": self.dir / "pki/login-signer-1.key",
            "login-endpoints": self.node.endpoint,
        }
        self.browser = self.dir / "browser"
        self.browser.write_text(BROWSER)
        self.browser.chmod(0o700)

    def start(self):
        offset_s = int(os.environ["FAKETIME"])
        self.issuer = Issuer(clock=lambda: time.time() + offset_s, address=("127.0.0.1", ISSUER_PORT))
        self.issuer.people["dev1"], self.issuer.person = {"preferred_username": "dev1", "groups": ["dba"]}, "dev1"
        self.stack.enter_context(self.issuer)

    def run_pki(self, *args):
        return run(LAPSE, "pki", *args, "--dir", self.pki.dir)


def complete_pki(cluster):
    """Adds the login CA, a login signer, a recovery key and a CRL."""
    cluster.run_pki("login-authority", "--domain", DOMAIN)
    cluster.run_pki("login-signer", 1)
    with open(cluster.pki.dir / "ca.pem", "a") as ca_file:
        ca_file.write((cluster.pki.dir / "login-ca.pem").read_text())
    cluster.run_pki("recovery-key")
    cluster.pki.issue("leaver", "user/leaver")
    cluster.run_pki("revoke", cluster.pki.dir / "leaver.pem")


def write_profiles(cluster):
    """Returns a user who has two profiles with certificates, and a login."""
    person = Person(cluster, "dev1")
    for name in "ops", "oncall":
        certificate, key, ca = cluster.pki.files(name)
        files = "--cert", certificate, "--key", key, "--ca", ca
        person.lapse("profile", "add", name, "--endpoints", cluster.node.endpoint, *files)
    document = {"issuer": "corp", "url": cluster.issuer.url, "client_id": cluster.issuer.client_id}
    write_json(cluster.dir / "issuer.yaml", document | {"person": {"name": "preferred_username", "groups": "groups"}})
    cluster.lapse("ops", "issuer", "apply", cluster.dir / "issuer.yaml")
    cluster.lapse("ops", "cluster", "roles", "set", "group:dba", "requester")
    person.log_in()
    person.lapse("whoami", "--profile", cluster.login_host)
    return person


def list_profiles(person):
    """Returns the JSON output of `lapse profile list`, without the path of the cluster's directory."""
    output = person.lapse("profile", "list", "--output", "json").replace(str(person.cluster.dir), "")
    return [json.loads(line) for line in output.splitlines()]


def write_audit_files(cluster):
    directory = cluster.dir / "audit"
    directory.mkdir()
    cluster.lapse("ops", "audit", "archive", "--out", directory / "archive", "--records", RECORDS_PER_FILE)
    cluster.lapse("ops", "audit", "backup", directory / "backup", "--records", RECORDS_PER_FILE)
    for name, command in {"keys.json": "keys", "head.json": "head", "export.jsonl": "export"}.items():
        (directory / name).write_text(cluster.output("ops", "audit", command))


def record(release):
    with ClientCluster(START_S) as cluster:
        complete_pki(cluster)
        cluster.create("--recovery-key", cluster.pki.dir / "recovery.pub")
        person = write_profiles(cluster)
        cluster.lapse("ops", "revoke", cluster.grant("recorded/revoked"), "--reason", "recording")
        cluster.grant("recorded/active")
        cluster.lapse("ops", "check", "user:requester1", "recorded/revoked", "read", code=2)
        write_audit_files(cluster)
        expected = {
            "time_s": cluster.read_time_s(),
            "profiles": list_profiles(person),
            "login": cluster.query("logins")[0],
            "refusals": cluster.query("why", "user:requester1"),
        }
        assert cluster.node.kill(signal.SIGTERM) == 0
        token, state = person.refresh_token(), person.login_file("login.json")
        state.write_text(state.read_text().replace(token, REDACTED_TOKEN))
        secrets = [token.encode(), *read_machine_identifiers()]
        pack_directory(release / "client.tar.xz", cluster.dir, ["pki", "home-dev1", "audit", "node1"], secrets)
    write_json(release / "client.json", expected)
