"""Tests docs/operations/certificates.md with a real Vault, and a Vault Agent for each node and for Lapse's agent.
Debian does not have Vault, so it is taken from PATH."""

import concurrent.futures
import json
import os
import shutil
import signal
import ssl
import sys
import threading
import time
import unittest

import pytest

from tests.support.agent import Agent
from tests.support.documents import block
from tests.support.harness import DOMAIN, USERS, Cluster, Pki, eventually, free_ports, run
from tests.support.proxies import Process

pytestmark = [pytest.mark.external, pytest.mark.skipif(shutil.which("vault") is None, reason="vault is not in PATH")]

PAGE = "docs/operations/certificates.md"
LIFETIME_S = 40
POINT = "proxy1"


def replace_all(text, changes):
    for old, new in changes.items():
        assert old in text, old
        text = text.replace(old, new)
    return text


def vault(*args, **options):
    return run("vault", *args, **options)


def vault_write(path, *args, **options):
    return json.loads(vault("write", "-format=json", path, *args, **options).stdout)["data"]


class VaultPki(Pki):
    """The files of users, which are issued once, and of machines, which Vault Agent renews."""

    def __init__(self, directory):
        self.dir = directory

    def files(self, name):
        machine = self.dir / name
        return (*[machine / "identity.pem"] * 2, machine / "ca.pem") if machine.is_dir() else super().files(name)

    def expiry(self, name):
        """Returns the expiry of the certificate in the machine's file, in seconds since the epoch."""
        printed = run("openssl", "x509", "-noout", "-enddate", "-in", self.files(name)[0]).stdout
        return ssl.cert_time_to_seconds(printed.strip().removeprefix("notAfter="))


class VaultCluster(Cluster):
    """A cluster whose certificates all come from an intermediate CA in Vault."""

    def make(self):
        self.pki, self.vault_agents, self.serials = VaultPki(self.dir / "pki"), {}, {}
        self.pki.dir.mkdir()
        self.start_vault()
        self.create_ca()
        for name in USERS.keys() - {POINT}:
            self.issue_user(name)
        for node in self.nodes:
            self.add_machine(f"node{node.id}", f"lapse/node/{node.id}")
            self.init(node)
        self.add_machine(POINT, USERS[POINT])
        for name in self.vault_agents:
            eventually(f"{name} has its files", lambda: all(path.exists() for path in self.pki.files(name)))

    def __exit__(self, kind, *args):
        for process in *self.vault_agents.values(), self.server:
            process.stop(signal.SIGKILL)
            if kind is not None:
                print(f"--- {process.name}\n{process.log()[-2000:]}", file=sys.stderr)
        super().__exit__(kind, *args)

    def start_vault(self):
        port, _ = free_ports(2)  # Vault also listens on the next port.
        os.environ.update(VAULT_ADDR=f"http://127.0.0.1:{port}", VAULT_TOKEN="root", HOME=str(self.dir))
        options = "-dev", "-dev-root-token-id=root", "-dev-no-store-token", f"-dev-listen-address=127.0.0.1:{port}"
        self.server = Process("vault", self.dir, "vault", "server", *options).start()
        eventually("Vault is ready", lambda: vault("auth", "enable", "approle", check=False).returncode == 0)

    def create_ca(self):
        for mount in "pki_root", "pki_lapse":
            vault("secrets", "enable", f"-path={mount}", "-max-lease-ttl=87600h", "pki")
        vault_write("pki_root/root/generate/internal", "common_name=Root", "key_type=ec", "ttl=87600h")
        request = vault_write("pki_lapse/intermediate/generate/internal", "common_name=Lapse", "key_type=ec")
        signed = vault_write("pki_root/root/sign-intermediate", "csr=-", "ttl=43800h", input=request["csr"])
        vault_write("pki_lapse/intermediate/set-signed", "certificate=-", input="\n".join(signed["ca_chain"]))
        (self.pki.dir / "ca.pem").write_text(signed["certificate"])
        vault_write("pki_lapse/roles/user", f"allowed_uri_sans=spiffe://{DOMAIN}/user/*", "require_cn=false")

    def issue_user(self, name):
        issued = vault_write("pki_lapse/issue/user", f"uri_sans=spiffe://{DOMAIN}/{USERS[name]}", "ttl=1h")
        certificate, key, _ = self.pki.files(name)
        certificate.write_text(issued["certificate"])
        key.touch(0o600)
        key.write_text(issued["private_key"])
        self.serials[name] = issued["serial_number"]

    def add_machine(self, name, principal):
        # By default, Vault backdates a certificate by 30 s, which Vault Agent counts as a part of the lifetime.
        short_lived = {"ttl=2160h max_ttl=2160h": f"ttl={LIFETIME_S}s not_before_duration=1s"}
        function = replace_all(block(PAGE, "add_machine()", heading="## Renew certificates with Vault"), short_lived)
        run("bash", "-c", f"{function}\nadd_machine {name} {principal} {name}.example.org", cwd=self.pki.dir)
        changes = {
            "https://vault.example.org:8200": os.environ["VAULT_ADDR"],
            "issue/node1": f"issue/{name}",
            "lapse/node/1": principal,
            "lapse1.example.org": f"{name}.example.org",
            "/etc/lapse/vault": str(self.pki.dir / name),
            '"1m"': '"2s"',
        }
        config = self.pki.dir / name / "agent.hcl"
        config.write_text(replace_all(block(PAGE, "auto_auth", heading="## Renew certificates with Vault"), changes))
        command = "env", "--unset=VAULT_TOKEN", "vault", "agent", "-config", config
        self.vault_agents[name] = Process(f"vault-{name}", self.dir, *command).start()

    def start(self):
        for node in self.nodes:
            node.launch()
        self.wait_ready()
        # grpcio would verify the nodes' host names, which do not resolve, so this test uses only `lapse`.
        for member, role in ("dev1", "requester"), ("dev2", "requester"), ("oncall", "approver"), (POINT, "enforcer"):
            self.lapse("operator", "cluster", "roles", "set", f"spiffe://{DOMAIN}/{USERS[member]}", role)

    def grant(self, resource):
        """Returns the ID and the revision of a new active grant of dev1."""
        options = "--resource", resource, "--action=read", "--duration=1h", "--reason=test", "--output=id"
        grant = self.output("dev1", "request", *options).strip()
        return grant, int(json.loads(self.output("oncall", "approve", grant, "--output=json"))["revision"])


class Renewal(unittest.TestCase):
    def check_bystander(self):
        self.assertEqual(self.agent.verdict("db/bystander"), "ALLOWS")

    def grant_and_revoke(self):
        grant, revision = self.cluster.grant("db/load")
        self.assertEqual(self.agent.verdict("db/load", revision=revision), "ALLOWS")
        self.cluster.lapse("oncall", "revoke", grant, "--reason=test", code=7)  # The agent terminates no sessions.
        self.assertNotEqual(self.agent.verdict("db/load"), "ALLOWS")

    def await_generation(self):
        """Waits until the certificates that are now in the machines' files have expired."""
        expiry = max(map(self.cluster.pki.expiry, self.cluster.vault_agents))
        eventually("the certificates expire", lambda: time.time() > expiry + 1 or any(f.done() for f in self.load))

    def assert_identities_are_separate(self):
        directory = self.cluster.pki.dir / POINT
        credentials = f"role_id=@{directory}/role-id", f"secret_id=@{directory}/secret-id"
        token = vault("write", "-field=token", "auth/approle/login", *credentials).stdout
        for role, message in (POINT, "URI Subject Alternative Names"), ("node1", "permission denied"):
            options = f"uri_sans=spiffe://{DOMAIN}/lapse/node/1", f"common_name={role}.example.org"
            issued = vault(
                "write", f"pki_lapse/issue/{role}", *options, check=False, env=os.environ | {"VAULT_TOKEN": token}
            )
            self.assertRegex(issued.stderr, message)

    def revoke_user(self):
        cluster = self.cluster
        cluster.lapse("dev2", "list")
        vault_write("pki_lapse/revoke", f"serial_number={cluster.serials['dev2']}")
        for node in cluster.nodes:
            options = "--timeout=2s", f"--endpoints={node.endpoint}"
            eventually(
                f"node {node.id} applies the CRL",
                lambda: cluster.lapse("dev2", "list", *options, code=None).returncode
                and "user/dev2 was revoked by its CA" in node.log(),
            )

    def test_certificates_are_renewed_under_load_and_no_valid_check_is_denied(self):
        with VaultCluster() as self.cluster, concurrent.futures.ThreadPoolExecutor() as pool:
            cluster, stop = self.cluster, threading.Event()
            self.agent = Agent(cluster, "agent", cluster.nodes).start()
            self.addCleanup(self.agent.stop, signal.SIGKILL)
            self.agent.wait_for("ALLOWS", resource="db/bystander", revision=cluster.grant("db/bystander")[1])

            def repeat(step, pause_s):
                count = 0
                while not stop.wait(pause_s):
                    step()
                    count += 1
                return count

            self.load = pool.submit(repeat, self.check_bystander, 0.02), pool.submit(repeat, self.grant_and_revoke, 0.2)
            try:
                self.assert_identities_are_separate()
                self.await_generation()
                self.revoke_user()
                for process in cluster.vault_agents.values():
                    process.stop(signal.SIGKILL)
                    process.start()
                self.await_generation()
                self.await_generation()
            finally:
                stop.set()
            checks, revocations = (future.result() for future in self.load)
            print(f"{checks} checks, {revocations} revocations ... ", end="", flush=True)
            self.assertGreater(min(checks, revocations), 0)
            cluster.lapse("operator", "cluster", "status", "--voters=3")
            for process in *cluster.nodes, self.agent:
                self.assertNotRegex(process.log(), "not reloaded|cannot reload")

            # This shows that the load would have detected a missed renewal.
            cluster.vault_agents[POINT].stop()
            eventually("the agent denies access", lambda: self.agent.verdict("db/bystander") in ("STALE", "FAILED"))
