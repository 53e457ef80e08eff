"""Tests `lapse cluster plan`, and the steps of its run.sh that need no other machine. tests/machines/test_first_day.sh
covers the other steps."""

import concurrent.futures
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

import pytest

from tests.support.harness import LAPSE, LAPSED, run

pytestmark = pytest.mark.no_sanitizer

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

    def test_the_generated_files_are_valid(self):
        self.plan(*HOSTS, *MORE, "--agent", "web1.example.org/web/*")
        for name, text in self.files().items():
            self.assertNotRegex(text, "@[A-Z_]+@", name)
        self.assertRegex(
            run(LAPSED, "--config", self.dir / "node2/lapsed.conf", "--print-config").stdout, r"(?m)^id = 2$"
        )
        run("promtool", "check", "config", self.dir / "prometheus.yml")
        run(
            "shellcheck",
            "-x",
            "-P",
            "SCRIPTDIR",
            self.dir / "run.sh",
            *(self.dir / part / "install.sh" for part in ("node1", "backup", "orders-db", "agent-web1.example.org")),
            self.dir / "restore.sh",
            self.dir / "roles.sh",
        )

    def test_concurrent_changes_of_a_plan_are_all_kept(self):
        self.plan(*HOSTS)
        hosts = [f"lapse{n}.example.org" for n in range(4, 10)]
        with concurrent.futures.ThreadPoolExecutor(len(hosts)) as pool:
            list(pool.map(lambda host: self.plan("--add", host), hosts))
        for host in hosts:
            self.assertIn(host, self.files()["plan.conf"])

    def test_arguments_cannot_inject_shell_commands_into_the_scripts(self):
        for args in (
            ["a.org;id"],
            ["$(id).org"],
            ["a.org\nid"],
            ["--domain", "a`id`", "a"],
            ["--name", "a b", "a.org"],
            ["a.org", "--backup=-oProxyCommand=id"],
            ["a.org", "--database", "db.org/x'--"],
            ["a.org", "--agent", "web.org/x'$(id)"],
            ["a.org", "--metrics-from", "1&id"],
        ):
            self.plan(*args, refused="is invalid")
        (self.work / "it's").mkdir()
        (self.work / "it's/lapse_1.deb").touch()
        self.plan("a.org", "--packages", self.work / "it's", refused="is invalid")
        self.assertFalse(self.dir.exists())

    def test_the_archive_must_be_a_file_with_its_original_name(self):
        archive, renamed = self.work / "lapse-1.0.0-linux-x86_64.tar.gz", self.work / "download"
        self.plan("a.example.org", "--archive", archive, refused="is not a file named")
        archive.touch()
        renamed.touch()
        self.plan("a.example.org", "--archive", renamed, refused="is not a file named")
        self.plan("a.example.org", "--archive", archive, "--packages", self.work, refused="cannot be combined")
        self.plan("a.example.org", "--archive", archive)
        self.plan("--backup", "backup.example.org")
        self.assertIn(f"packages='{archive}'", self.files()["plan.conf"])

    def test_usage_errors_name_the_next_step(self):
        self.plan("--add", "a.org", refused="has no plan yet")
        self.plan("a.org", "a.org", refused="specified twice")
        self.plan("192.0.2.1", refused="--domain")
        (self.work / "both.pem").write_text("-----BEGIN PRIVATE KEY-----\n-----BEGIN CERTIFICATE-----\n")
        self.plan("a.org", "--external-ca", self.work / "both.pem", refused="no private key")
        self.plan("a.org", "--external-ca", self.work / "missing.pem", refused="cannot open")
        self.assertIn("has no backups yet", self.plan(*HOSTS))
        before = self.files()
        self.plan("other.example.org", refused="use --add or --replace")
        self.plan("--domain", "example.net", refused="cannot be changed")
        self.plan("--replace", "a.org", "b.org", refused="no node on a.org")
        self.plan("--replace", *HOSTS[:2], refused="already runs node 2")
        self.plan("--database", "db1.org/a,db2.org/a", refused="already has a database a")
        self.assertEqual(self.files(), before)
        self.plan("--backup", "backup1.example.org")
        self.plan("--backup", "backup2.example.org", refused="already has backups on backup1.example.org")
        (self.dir / "plan.conf").unlink()
        self.plan(*HOSTS, refused="has files, but no plan.conf")

    def test_a_change_keeps_manual_edits_and_never_reuses_a_node_id(self):
        self.plan(*HOSTS, *MORE)
        for name in "node1/lapsed.conf", "orders-db/proxy.conf":
            with open(self.dir / name, "a") as config:
                config.write("[log]\nlevel = warn\n")
        for args in [*HOSTS, *MORE], ["--replace", HOSTS[2], HOSTS[2]], ["--add", "lapse5.example.org"]:
            self.plan(*args)
            once = self.files()
            self.plan(*args)
            self.assertEqual(self.files(), once, args)
        self.assertIn(
            "\nnodes=1=lapse1.example.org,2=lapse2.example.org,4=lapse3.example.org,5=lapse5.example.org\n",
            once["plan.conf"],
        )
        self.assertNotIn("node3/install.sh", once)
        self.assertRegex(
            once["node4/lapsed.conf"], r"(?s)\nid = 4\njoin = 1=[^,]*,2=[^,]*,5=lapse5.example.org:7401\n.*level = warn"
        )
        self.assertRegex(once["orders-db/proxy.conf"], r"(?s)lapse5.example.org:7400\n.*id = orders-db.*level = warn")
        self.assertIn(
            "members=1=lapse1.example.org:7401,2=lapse2.example.org:7401,3=lapse3.example.org:7401\n",
            once["node1/install.sh"],
        )

    def test_agents_with_one_scope_share_their_settings_but_not_their_id(self):
        self.plan(*HOSTS, "--agent", "web1.example.org/web/*")
        with open(self.dir / "agent-web1.example.org/agent.conf", "a") as config:
            config.write("[log]\nlevel = warn\n")
        self.plan("--agent", "web1.example.org/web/*,web2.example.org/web/*", "--agent", "[2001:db8::1]/api/*")
        files = self.files()
        self.assertRegex(files["agent-web2.example.org/agent.conf"], r"(?s)\nid = agent-web2.example.org\n.*= warn")
        self.assertRegex(files["agent-2001-db8--1/agent.conf"], r"(?s)\nscope = api/\*\n.*\nlisten = \[::\]:7482\n")
        self.assertIn('"web2.example.org:7482", "[2001:db8::1]:7482"]', files["prometheus.yml"])
        self.plan("--agent", "web1.example.org/api/*", refused="already has an agent")
        self.plan("--agent", "x" * 59 + "/api/*", refused="at most 58 characters")
        self.assertEqual(self.files(), files)

    def test_a_removed_part_is_not_added_again_before_it_is_uninstalled(self):
        self.plan(*HOSTS, *MORE, "--database", "db1.example.org/stock,db2.example.org/other")
        for part in "node1", "stock-db", "..":
            self.plan("--remove", part, refused="has no agent, proxy or backup")
        for _ in range(2):
            self.assertIn("retiring/orders-db/", self.plan("--remove", "orders-db/", "--remove", "backup"))
        files = self.files()
        self.assertRegex(files["plan.conf"], r"(?s)\ndatabases=db2.example.org/other\n.*\nbackup=\n")
        self.assertEqual(files["retiring/orders-db/host"], "db1.example.org")
        self.assertIn(
            "still being removed", run(LAPSE, "cluster", "plan", "--out", self.dir, *MORE, check=False).stderr
        )
        self.assertEqual(self.files(), files)

    def test_the_signer_takes_only_the_key_of_a_request_and_needs_the_passphrase(self):
        self.plan(HOSTS[0])
        pki, passphrase = self.dir / "pki", self.work / "passphrase"
        env = os.environ | {
            "PATH": f"{pathlib.Path(LAPSE).parent}:{os.environ['PATH']}",
            "LAPSE_PASSPHRASE_FILE": str(passphrase),
        }

        def steps(words, *names):
            passphrase.write_text(words + "\n")
            return subprocess.run(
                [self.dir / "run.sh", *names], env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True
            )

        self.assertIn("too short", steps("short", "keys").stderr)
        self.assertEqual(steps("a long passphrase", "keys").returncode, 0)
        for key in pki / "ca.key", pki / "login-ca.key", self.dir / "recovery/recovery.key":
            self.assertIn("BEGIN ENCRYPTED PRIVATE KEY", key.read_text())
        run(
            "openssl",
            "req",
            "-new",
            "-newkey",
            "ed25519",
            "-nodes",
            "-keyout",
            self.work / "key",
            "-subj",
            "/CN=greedy",
            "-out",
            pki / "node1.csr",
            "-addext",
            "subjectAltName=URI:spiffe://example.org/user/operator",
            "-addext",
            "basicConstraints=CA:TRUE",
        )
        self.assertIn("passphrase is wrong", steps("another passphrase", "sign").stderr)
        (pki / "login-ca.key").unlink()  # Simulates an offline key.
        waits = steps("a long passphrase", "sign")
        self.assertEqual(waits.returncode, 3, waits.stderr)
        self.assertIn("pki/login-signer-1.csr", waits.stderr)
        issued = run("openssl", "x509", "-in", pki / "node1.pem", "-noout", "-text", "-pubkey").stdout
        self.assertRegex(issued, r"(?s)CA:FALSE.* URI:spiffe://example.org/lapse/node/1, DNS:lapse1.example.org\n")
        self.assertNotRegex(issued, "greedy|user/operator")
        self.assertIn(run("openssl", "pkey", "-in", self.work / "key", "-pubout").stdout, issued)
        self.assertFalse((pki / "node1.key").exists())
        refused = run(
            LAPSE, "pki", "issue", "user/dev1", "--dir", pki, "--request", pki / "ca.pem", env=env, check=False
        )
        self.assertIn("ca.pem:1: the file has no PEM block of the type CERTIFICATE REQUEST", refused.stderr)


class Replacement(unittest.TestCase):
    """Tests the step `revoke` of run.sh after node 2 was replaced. In place of ssh, a script unpacks the files for each
    machine into a directory."""

    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.dir, self.pki = self.work / "prod", self.work / "prod/pki"
        run(LAPSE, "cluster", "plan", "--out", self.dir, *HOSTS, *MORE)
        run(LAPSE, "pki", "init", "--dir", self.pki, "--domain", "example.org")
        run(LAPSE, "pki", "login-authority", "--dir", self.pki, "--domain", "example.org")
        with open(self.pki / "ca.pem", "a") as ca:
            ca.write((self.pki / "login-ca.pem").read_text())
        self.issue(2)
        (self.pki / "before").mkdir()  # As after `run.sh renew`.
        for name in "node2", "login-signer-2":
            (self.pki / f"{name}.pem").rename(self.pki / f"before/{name}.pem.~1~")
            (self.pki / f"{name}.key").unlink()
        for node in 1, 2, 22:
            self.issue(node)
        run(LAPSE, "cluster", "plan", "--out", self.dir, "--replace", HOSTS[1], "lapse4.example.org")
        (self.work / "ssh").write_text(
            f"cd {self.work}; [ ! -e $1.down ] || exit 255; mkdir -p machines/$1 && tar -xC machines/$1\n"
        )

    def issue(self, node):
        run(LAPSE, "pki", "issue", f"lapse/node/{node}", "--dir", self.pki, "--name", f"node{node}")
        run(LAPSE, "pki", "login-signer", node, "--dir", self.pki)

    def revoke(self, code):
        env = os.environ | {"PATH": f"{pathlib.Path(LAPSE).parent}:{os.environ['PATH']}", "SSH": f"sh {self.work}/ssh"}
        done = run(
            "bash",
            "-c",
            f"LAPSE_PASSPHRASE_FILE=<(echo a long passphrase) {self.dir}/run.sh revoke",
            env=env,
            check=False,
        )
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done

    def revoked(self):
        """Returns the certificates that OpenSSL reports as revoked under the CA file that all machines have
        received."""
        received = {file.parent.name: file.read_text() for file in self.work.glob("machines/*/ca.pem")}
        hosts = HOSTS[0], HOSTS[2], "lapse4.example.org", "db1.example.org", "backup.example.org"
        self.assertEqual(received, dict.fromkeys(hosts, (self.pki / "ca.pem").read_text()))
        return {
            str(file.relative_to(self.pki))
            for file in self.pki.rglob("*.pem*")
            if "certificate revoked"
            in run("openssl", "verify", "-crl_check", "-CAfile", self.pki / "ca.pem", file, check=False).stderr
        }

    CERTIFICATES = {"node2.pem", "before/node2.pem.~1~"}
    SIGNERS = {"login-signer-2.pem", "before/login-signer-2.pem.~1~"}

    def test_every_machine_receives_crls_with_exactly_the_certificates_of_the_replaced_node(self):
        self.revoke(0)
        self.assertEqual(self.revoked(), self.CERTIFICATES | self.SIGNERS)
        for key in "ca.key", "login-ca.key":  # A later run needs no CA key.
            (self.pki / key).unlink()
        self.revoke(0)

    def test_an_unreachable_machine_is_listed_and_does_not_delay_the_crls_of_the_others(self):
        (self.work / f"{HOSTS[0]}.down").touch()
        self.assertEqual(re.findall(r"(?m)^  (\S+): \S+ is unreachable", self.revoke(1).stderr), ["node1"])
        self.assertIn("X509 CRL", (self.work / "machines/backup.example.org/ca.pem").read_text())
        (self.work / f"{HOSTS[0]}.down").unlink()
        self.revoke(0)
        self.assertEqual(self.revoked(), self.CERTIFICATES | self.SIGNERS)

    def test_a_replaced_node_keeps_its_certificates_while_the_quorum_may_need_it(self):
        (self.dir / "removed/node2/member").touch()
        self.assertIn("removed/node2: its certificates are not revoked", self.revoke(1).stderr)
        self.assertEqual(self.revoked(), set())

    def test_a_certificate_whose_ca_key_is_offline_is_reported_until_it_is_revoked(self):
        (self.pki / "ca.key").rename(self.work / "ca.key")
        pending = self.revoke(3).stderr
        self.assertEqual(set(re.findall(r"(?m)^  pki/(\S+)$", pending)), self.CERTIFICATES)
        self.assertEqual(self.revoked(), self.SIGNERS)
        (self.work / "ca.key").rename(self.pki / "ca.key")
        self.revoke(0)
        self.assertEqual(self.revoked(), self.CERTIFICATES | self.SIGNERS)


class Machine(unittest.TestCase):
    """Runs run.sh for one node whose machine is simulated by a directory. Its packages appear installed, and no service
    is started."""

    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.dir, self.etc = self.work / "prod", self.work / "etc/lapse"
        run(LAPSE, "cluster", "plan", "--out", self.dir, HOSTS[0], *MORE[:2])
        for name in "run.sh", "node1/install.sh", "node1/common.sh":
            script = self.dir / name
            script.write_text(re.sub(r"/(etc|var/lib|run)/lapse", rf"{self.work}\g<0>", script.read_text()))
        conf = self.dir / "plan.conf"
        conf.write_text(re.sub(r"(?m)^databases=.*", "databases=", conf.read_text()))
        for name in "bin", "run", "etc/lapse", "prod/pki":
            (self.work / name).mkdir(parents=True)
        self.stub("id", "echo 0")
        self.stub("dpkg-query", "printf 'ii ii ii ii '")
        self.stub("ssh", 'while [ "$1" != lapse1.example.org ]; do shift; done; shift; exec bash -c "$*"')
        self.env = os.environ | {"PATH": f"{self.work}/bin:{pathlib.Path(LAPSE).parent}:{os.environ['PATH']}"}

    def stub(self, name, text):
        (self.work / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (self.work / "bin" / name).chmod(0o755)

    def steps(self, names):
        return subprocess.run(
            ["bash", "-c", f"LAPSE_PASSPHRASE_FILE=<(echo a long passphrase) {self.dir}/run.sh {names}"],
            env=self.env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )

    def test_a_missing_key_is_not_regenerated(self):
        (self.dir / "pki/operator.pem").write_text("a certificate")
        self.assertIn("pki/operator.key is missing", self.steps("keys").stderr)
        shutil.rmtree(self.dir / "pki")
        (self.dir / "node1/ca.pem").write_text("what the machines trust")
        self.assertIn("pki/ is missing", self.steps("keys").stderr)
        self.assertFalse((self.dir / "pki").exists())

    def test_the_passphrase_may_come_from_a_pipe(self):
        (self.dir / "pki/ca.pem").touch()
        (self.dir / "node1/initialised").touch()
        self.assertEqual(self.steps("adopt").stderr, "")
        self.assertIn("ENCRYPTED", (self.dir / "pki/login-ca.key").read_text())

    def test_the_next_key_is_generated_only_when_it_is_needed(self):
        for name in "pki/node1.pem", "pki/login-signer-1.pem", "node1/node.pem", "node1/login-signer.pem":
            (self.dir / name).write_text("a certificate")
        self.assertEqual(self.steps("prepare").returncode, 0)
        # No key may be generated yet, or a copy of the disk would reveal the next renewal's key.
        self.assertEqual(list(self.etc.rglob("*.key")), [])
        (self.dir / "pki/node1.pem").unlink()
        self.assertEqual(self.steps("prepare").returncode, 0)
        self.assertEqual([key.name for key in self.etc.rglob("*.key")], ["node.key"])
        self.assertIn("CERTIFICATE REQUEST", (self.dir / "pki/node1.csr").read_text())

    def test_a_node_with_its_data_elsewhere_is_left_alone(self):
        (self.work / "srv").mkdir()
        (self.work / "srv/format").touch()
        (self.etc / "lapsed.conf").write_text(f"[node]\ndata-dir = {self.work}/srv\n")
        self.assertIn("srv has data of another node", self.steps("prepare").stderr)

    def prepare_node(self):
        """Creates a CA and some certificates, and prepares the node to receive the CA file."""
        self.pki = self.dir / "pki"
        run(LAPSE, "pki", "init", "--dir", self.pki, "--domain", "example.org")
        for name in "dev1", "dev2", "dev3", "dev4":
            run(LAPSE, "pki", "issue", f"user/{name}", "--dir", self.pki)
        self.assertEqual(self.steps("prepare").returncode, 0)
        (next(self.etc.glob("plan/*/node1")) / "ca.pem.next").touch()  # As after the step `start`.

    def revoked_in(self, ca_file, *names):
        """Makes `ca_file` the plan's CA file, revokes these certificates, and returns the new content."""
        (self.pki / "ca.pem").write_text(ca_file)
        for name in names:
            run(LAPSE, "pki", "revoke", self.pki / f"{name}.pem", "--dir", self.pki)
        return (self.pki / "ca.pem").read_text()

    def assert_installs(self, ca_file, refusal=None):
        installed = self.etc / "authorities.pem"
        expected = installed.read_text() if refusal else ca_file
        (self.pki / "ca.pem").write_text(ca_file)
        done = self.steps("revoke")
        self.assertEqual((done.returncode, installed.read_text()), (1 if refusal else 0, expected), done.stderr)
        self.assertIn(refusal or "", done.stderr)

    def test_an_older_or_diverged_copy_of_the_plan_undoes_no_revocation(self):
        self.prepare_node()
        empty = (self.pki / "ca.pem").read_text()
        first = self.revoked_in(empty, "dev1")
        second, diverged = self.revoked_in(first, "dev2"), self.revoked_in(first, "dev3", "dev4")
        self.assert_installs(second)
        self.assert_installs(empty, "has no CRL")
        self.assert_installs(first, "has an older CRL")
        self.assert_installs(diverged, "lacks 1 of the revoked certificates")
        # No later step may run, because it would install the file on machines that have no CRL yet.
        self.assertRegex(self.steps("prepare sign").stderr, "(?s)no certificate or setting was installed.*node1: ")
        self.assertFalse((self.dir / "node1/node.pem").exists())
        combined = diverged + re.search(r"(?s)-----BEGIN X509 CRL.*END X509 CRL-----\n", second)[0]
        self.assert_installs(combined)
        run(LAPSE, "pki", "issue", "user/dev5", "--dir", self.pki)
        self.assert_installs(self.revoked_in(combined, "dev5"))

    def test_a_file_from_a_run_that_stopped_is_replaced_unless_it_has_a_newer_crl(self):
        self.prepare_node()
        first = self.revoked_in((self.pki / "ca.pem").read_text(), "dev1")
        second = self.revoked_in(first, "dev2")
        self.assert_installs(first)
        for other, refusal in (first + "# From another copy of the plan.\n", None), (second, "has an older CRL"):
            for path in self.etc / "authorities.pem", next(self.etc.glob("plan/*/node1")) / "ca.pem.next":
                path.write_text(other)
            self.assert_installs(first, refusal)

    def test_a_ca_file_that_was_changed_or_deleted_on_the_machine_is_noticed(self):
        self.prepare_node()
        installed, empty = self.etc / "authorities.pem", (self.pki / "ca.pem").read_text()
        first = self.revoked_in(empty, "dev1")
        self.assert_installs(first)
        installed.write_text(first + "# A comment.\n")
        done = self.steps("revoke")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("was changed on this machine", done.stderr)
        installed.write_text(empty)
        self.assert_installs(first, "lacks a CA certificate or a CRL")
        installed.unlink()
        (self.pki / "ca.pem").write_text(empty)
        self.assertIn("has no CRL", self.steps("revoke").stderr)
        self.assert_installs(first)

    def test_a_crl_is_compared_only_with_those_of_its_own_ca_while_that_ca_is_trusted(self):
        self.prepare_node()
        old_ca = (self.pki / "ca.pem").read_text()
        old = self.revoked_in(old_ca, "dev1", "dev2")
        self.assert_installs(old)
        for name in "ca.pem", "ca.key":
            (self.pki / name).unlink()
        run(LAPSE, "pki", "init", "--dir", self.pki, "--domain", "example.org")  # This CA has the same name.
        run(LAPSE, "pki", "issue", "user/dev5", "--dir", self.pki)
        new = self.revoked_in((self.pki / "ca.pem").read_text(), "dev5")
        self.assert_installs(new + old_ca, "has no CRL")
        self.assert_installs(new + old)
        self.assert_installs(new)

    def test_a_newer_crl_of_an_external_ca_may_omit_certificates(self):
        self.prepare_node()
        ca, key, config = self.work / "ca.pem", self.work / "ca.key", self.work / "ca.cnf"
        identity = "-subj", "/CN=Corp", "-addext", "basicConstraints=critical,CA:TRUE"
        run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", *identity, "-keyout", key, "-out", ca)
        config.write_text(f"[ca]\ndefault_ca=c\n[c]\ndatabase={self.work}/index\ncrlnumber={self.work}/number\n")

        def create_crl(number, *serials):
            (self.work / "number").write_text(f"{number:04X}\n")
            rows = [f"R\t400101000000Z\t250101000000Z\t{serial:02X}\tunknown\t/CN={serial}\n" for serial in serials]
            (self.work / "index").write_text("".join(rows))
            options = "-config", config, "-cert", ca, "-keyfile", key, "-crldays", 1, "-md", "default"
            return run("openssl", "ca", "-gencrl", *options).stdout

        # Without its certificate in the file, the CA is like an intermediate CA that only its users send.
        for number, cas in (255, ca.read_text()), (4095, (self.pki / "ca.pem").read_text()):
            self.assert_installs(cas + create_crl(number, 1, 2))
            self.assert_installs(cas + create_crl(number + 1, 2))
            self.assert_installs(cas + create_crl(number, 1, 2), "has an older CRL")
            self.assert_installs(cas, "has no CRL")

    def test_a_hostile_machine_cannot_control_the_terminal_or_fill_the_disk(self):
        self.stub(
            "ssh",
            r"cat >/dev/null; printf '\033]52;c;aWQ=\a\r' | tee /dev/stderr; case $* in *.csr) yes | head -c 3000000; "
            r"esac",
        )
        done = self.steps("prepare")
        self.assertNotRegex(done.stdout + done.stderr, "[\033\a]")
        self.assertLess(sum(file.stat().st_size for file in (self.dir / "pki").iterdir()), 200_000)

    @unittest.skipUnless(os.getuid() == 0, "needs root")
    def test_the_postgresql_account_cannot_redirect_root_to_another_file(self):
        prepend = re.search(r"(?ms)^prepend\(\).*?^}", (self.dir / "orders-db/install.sh").read_text())[0]
        hba, roots = self.work / "main/pg_hba.conf", self.work / "shadow"
        self.work.chmod(0o755)
        hba.parent.mkdir()
        hba.write_text("theirs\n")
        roots.write_text("root's\n")
        for path in hba.parent, hba:
            shutil.chown(path, "nobody")
        script = f"set -euo pipefail; database=orders; sql() {{ echo {hba}; }}; {prepend}; prepend hba_file ours"
        run("bash", "-c", script)
        self.assertEqual((hba.read_text(), hba.owner()), ("ours\ntheirs\n", "nobody"))
        hba.with_suffix(".conf.new").symlink_to(roots)
        run("bash", "-c", script, check=False)
        self.assertEqual((roots.read_text(), roots.owner()), ("root's\n", "root"))
