#!/usr/bin/python3
"""lapse cluster plan, and the steps of its run.sh that need no other machine. scripts/test-first-day has the others."""

import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest

from harness import LAPSE, LAPSED, run

HOSTS = ["lapse1.example.org", "lapse2.example.org", "lapse3.example.org"]
MORE = ["--database", "db1.example.org/orders", "--backup", "backup.example.org"]


class Plan(unittest.TestCase):
    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.dir = self.work / "prod"

    def plan(self, *args, refused=None):
        done = run(LAPSE, "cluster", "plan", "--out", f"{self.dir}/", *args, check=False)
        self.assertEqual(done.returncode, 64 if refused else 0, done.stderr)
        self.assertIn(refused or "", done.stderr)
        return done.stdout

    def files(self):
        return {str(path.relative_to(self.dir)): path.read_text() for path in self.dir.rglob("*") if path.is_file()}

    def test_the_files_are_right_for_the_programs_that_read_them(self):
        self.plan(*HOSTS, *MORE)
        for name, text in self.files().items():
            self.assertNotRegex(text, "@[A-Z_]+@", name)
        self.assertRegex(run(LAPSED, "--config", self.dir / "node2/lapsed.conf", "--print-config").stdout, r"(?m)^id = 2$")
        if shutil.which("promtool"):
            run("promtool", "check", "config", self.dir / "prometheus.yml")
        if shutil.which("shellcheck"):
            run("shellcheck", "-x", "-P", "SCRIPTDIR", self.dir / "run.sh", *(self.dir / part / "install.sh" for part in ("node1", "backup", "orders-db")))

    def test_nothing_gets_into_a_script_that_a_shell_would_run(self):
        for args in (["a.org;id"], ["$(id).org"], ["a.org\nid"], ["--domain", "a`id`", "a"], ["--name", "a b", "a.org"],
                     ["a.org", "--backup=-oProxyCommand=id"], ["a.org", "--database", "db.org/x'--"], ["a.org", "--metrics-from", "1&id"]):
            self.plan(*args, refused="is not accepted")
        (self.work / "it's").mkdir()
        (self.work / "it's/lapse_1.deb").touch()
        self.plan("a.org", "--packages", self.work / "it's", refused="is not accepted")
        self.assertFalse(self.dir.exists())

    def test_wrong_uses_say_what_to_do(self):
        self.plan("--add", "a.org", refused="has no plan yet")
        self.plan("a.org", "a.org", refused="named twice")
        self.plan("192.0.2.1", refused="--domain")
        (self.work / "both.pem").write_text("-----BEGIN CERTIFICATE-----\n-----BEGIN PRIVATE KEY-----\n")
        self.plan("a.org", "--authority", self.work / "both.pem", refused="no private key")
        self.assertIn("Nothing makes backups yet", self.plan(*HOSTS))
        before = self.files()
        self.plan("other.example.org", refused="use --add or --replace")
        self.plan("--domain", "example.net", refused="can't change")
        self.plan("--replace", "a.org", "b.org", refused="no node on a.org")
        self.plan("--replace", *HOSTS[:2], refused="has node 2 already")
        self.plan("--database", "db.org/a,db.org/b", refused="a-db/proxy.conf")
        self.assertEqual(self.files(), before)
        (self.dir / "plan.conf").unlink()
        self.plan(*HOSTS, refused="has files, but no plan.conf")

    def test_a_change_keeps_what_the_operator_wrote_and_never_gives_a_number_twice(self):
        self.plan(*HOSTS, *MORE)
        for name in "node1/lapsed.conf", "orders-db/proxy.conf":
            with open(self.dir / name, "a") as config:
                config.write("[log]\nlevel = warn\n")
        for args in [*HOSTS, *MORE], ["--replace", HOSTS[2], HOSTS[2]], ["--add", "lapse5.example.org"]:
            self.plan(*args)
            once = self.files()
            self.plan(*args)
            self.assertEqual(self.files(), once, args)
        self.assertIn("\nnodes=1=lapse1.example.org,2=lapse2.example.org,4=lapse3.example.org,5=lapse5.example.org\n", once["plan.conf"])
        self.assertNotIn("node3/install.sh", once)
        self.assertRegex(once["node4/lapsed.conf"], r"(?s)\nid = 4\njoin = 1=[^,]*,2=[^,]*,5=lapse5.example.org:7401\n.*level = warn")
        self.assertRegex(once["orders-db/proxy.conf"], r"(?s)lapse5.example.org:7400\n.*id = orders-db.*level = warn")
        self.assertIn("members=1=lapse1.example.org:7401,2=lapse2.example.org:7401,3=lapse3.example.org:7401\n", once["node1/install.sh"])

    def test_the_signer_takes_only_the_key_of_a_request_and_needs_the_passphrase(self):
        self.plan(HOSTS[0])
        pki, passphrase = self.dir / "pki", self.work / "passphrase"
        env = os.environ | {"PATH": f"{pathlib.Path(LAPSE).parent}:{os.environ['PATH']}", "LAPSE_PASSPHRASE_FILE": str(passphrase)}

        def steps(words, *names):
            passphrase.write_text(words + "\n")
            return subprocess.run([self.dir / "run.sh", *names], env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True)

        self.assertIn("too short", steps("short", "keys").stderr)
        self.assertEqual(steps("a long passphrase", "keys").returncode, 0)
        for key in pki / "ca.key", pki / "login-ca.key", self.dir / "recovery/recovery.key":
            self.assertIn("BEGIN ENCRYPTED PRIVATE KEY", key.read_text())
        run("openssl", "req", "-new", "-newkey", "ed25519", "-nodes", "-keyout", self.work / "key", "-subj", "/CN=greedy", "-out", pki / "node1.csr",
            "-addext", "subjectAltName=URI:spiffe://example.org/user/operator", "-addext", "basicConstraints=CA:TRUE")
        self.assertIn("passphrase is wrong", steps("another passphrase", "sign").stderr)
        (pki / "login-ca.key").unlink()  # it is offline
        waits = steps("a long passphrase", "sign")
        self.assertEqual(waits.returncode, 3, waits.stderr)
        self.assertIn("pki/login-signer-1.csr", waits.stderr)
        issued = run("openssl", "x509", "-in", pki / "node1.pem", "-noout", "-text", "-pubkey").stdout
        self.assertRegex(issued, r"(?s)CA:FALSE.* URI:spiffe://example.org/lapse/node/1, DNS:lapse1.example.org\n")
        self.assertNotRegex(issued, "greedy|user/operator")
        self.assertIn(run("openssl", "pkey", "-in", self.work / "key", "-pubout").stdout, issued)
        self.assertFalse((pki / "node1.key").exists())
        refused = run(LAPSE, "pki", "issue", "user/dev1", "--dir", pki, "--request", pki / "ca.pem", env=env, check=False)
        self.assertIn("not a PKCS #10 certificate request", refused.stderr)


if __name__ == "__main__":
    unittest.main(verbosity=2)
