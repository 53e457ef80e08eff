"""Tests that the exit code of a failed start makes the shipped systemd unit retry exactly the transient errors.
tests/machines/test_restarts.sh tests the same under systemd."""

import contextlib
import re
import unittest

from tests.support.harness import LAPSE, LAPSED, ROOT, Cluster, free_ports, run


@contextlib.contextmanager
def replaced(path, content, mode=0o600):
    """Temporarily gives a file this content, or removes it if `content` is None."""
    saved = path.with_suffix(".saved")
    path.rename(saved)
    if content is not None:
        path.write_bytes(content)
        path.chmod(mode)
    try:
        yield
    finally:
        saved.rename(path)


class StartErrors(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(nodes=1))
        self.pki, self.node = self.cluster.pki, self.cluster.nodes[0]
        self.node.kill()

    def assert_start_fails(self, unit, command, message, is_retried):
        final = re.search(r"(?m)^RestartPreventExitStatus=(.*)", (ROOT / "dist" / unit).read_text())[1].split()
        done = run(*command, check=False, timeout=300)
        self.assertGreater(done.returncode, 0, done.stderr)
        self.assertIn(message, done.stderr)
        self.assertEqual(str(done.returncode) not in final, is_retried, f"exit code {done.returncode}: {done.stderr}")

    def assert_late_files_are_retried(self, unit, command, certificate, key, *others):
        for file in certificate, key, *others:
            for state, content in ("missing", None), ("empty", b""), ("half written", file.read_bytes()[:100]):
                with self.subTest(f"{file.name} is {state}"), replaced(file, content):
                    self.assert_start_fails(unit, command, file.name, is_retried=True)
        with self.subTest("the key is renewed first"), replaced(key, self.pki.files("dev1")[1].read_bytes()):
            self.assert_start_fails(unit, command, certificate.name, is_retried=True)
        with self.subTest("other users can read the key"), replaced(key, key.read_bytes(), 0o644):
            self.assert_start_fails(unit, command, "chmod 600", is_retried=False)
        encrypted = run("openssl", "pkey", "-in", key, "-aes128", "-passout", "pass:secret").stdout.encode()
        with self.subTest("the key is encrypted"), replaced(key, encrypted):
            self.assert_start_fails(unit, command, "unencrypted", is_retried=False)

    def node_command(self, **settings):
        self.cluster.settings |= {name.replace("_", "-"): value for name, value in settings.items()}
        return LAPSED, *self.node.flags()

    def test_a_node_is_restarted_until_its_certificate_files_are_complete(self):
        self.assert_late_files_are_retried("lapsed.service", self.node_command(), *self.pki.files("node1"))

    def test_a_node_is_restarted_until_its_login_signer_is_complete(self):
        run(LAPSE, "pki", "login-authority", "--dir", self.pki.dir, "--domain", "example.org")
        run(LAPSE, "pki", "login-signer", 1, "--dir", self.pki.dir)
        signer, key, ca = self.pki.files("login-signer-1")
        ca.write_text(ca.read_text() + (self.pki.dir / "login-ca.pem").read_text())
        command = self.node_command(
            listen_login=f"127.0.0.1:{free_ports(1)[0]}", login_signer=signer, login_signer_key=key
        )
        self.assert_late_files_are_retried("lapsed.service", command, signer, key)

    def test_a_node_is_restarted_until_a_secret_exists_but_not_with_an_invalid_setting(self):
        hooks = self.cluster.dir / "webhooks.conf"
        command = self.node_command(webhooks_file=hooks)
        hooks.write_text(f"[siem]\nurl = https://127.0.0.1:1\nsecret-file = {self.cluster.dir}/late-secret\n")
        self.assert_start_fails("lapsed.service", command, "late-secret", is_retried=True)
        hooks.write_text("[siem]\nurl = nowhere\n")
        self.assert_start_fails("lapsed.service", command, "webhooks.conf:2", is_retried=False)

    def test_a_missing_fips_provider_is_explained(self):
        config = self.cluster.dir / "openssl.cnf"
        config.write_text("openssl_conf = init\n[init]\nalg_section = rules\n[rules]\ndefault_properties = fips=yes\n")
        prefix, message = ("env", f"OPENSSL_CONF={config}"), "requires a FIPS provider"
        self.assert_start_fails("lapsed.service", (*prefix, *self.node_command()), message, is_retried=False)
        for command in ("whoami",), ("pki", "init", "--domain=example.org"), ("agent", "--config=agent.conf"):
            done = run(
                *prefix, LAPSE, *command, env=self.cluster.environment("operator"), cwd=self.cluster.dir, check=False
            )
            self.assertEqual((done.returncode, message in done.stderr), (1, True), done.stderr)
        run(*prefix, LAPSE, "--help")

    def test_an_agent_is_restarted_until_its_certificate_files_are_complete(self):
        certificate, key, ca = self.pki.files("proxy1")
        config = self.cluster.dir / "agent.conf"
        config.write_text(
            f"[cluster]\nendpoints = {self.node.endpoint}\ncertificate = {certificate}\nkey = {key}\nca-file = {ca}\n"
            f"[point]\nid = web1\nscope = web/*\ntermination = none\n"
            f"[http]\nlisten = unix:{self.cluster.dir}/http.sock\n"
        )
        command = LAPSE, "agent", "--config", config
        self.assert_late_files_are_retried("lapse-agent.service", command, certificate, key, ca)
