"""Commands and SCIM requests do not report success for work that they have not done, and files keep their type."""

import os
import shutil
import stat
import unittest

from tests.e2e.scim.senders import Issuer, Okta, Person, ScimCluster
from tests.support.harness import LAPSE, LAPSED, ROOT, Cluster, run

INCOMPLETE = 9
BOM = "\ufeff"


class SharedCluster(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.issuer = cls.enterClassContext(Issuer())
        cls.cluster = cls.enterClassContext(ScimCluster())
        cls.cluster.apply_issuer(cls.issuer)

    def operator(self, *args, code=0):
        return self.cluster.output("operator", *args, code=code)

    def test_scim_rejects_an_active_user_whose_account_stays_disabled(self):
        okta = self.cluster.sender(Okta, "directory")
        self.operator("account", "add", "user:clerk1", "corp", "sub-clerk1", "--yes")
        old, other = okta.create("clerk1"), okta.create("clerk2")
        self.cluster.sender(Okta, "second").create("clerk1")
        okta.set_active(old, False)
        self.assertIn("disabled in Lapse", self.cluster.lapse("operator", "scim", "check", "second", code=8).stdout)
        renamed = okta.user("clerk1") | {"userName": "renamed@corp.example"}
        inactive = okta.create("clerk1", userName="inactive@corp.example", active=False)
        for response in (
            okta.send("POST", "/Users", renamed),
            okta.set_active(inactive, True),
            okta.send("PUT", f"/Users/{other}", renamed),
        ):
            self.assertEqual(response.status, 409)
            self.assertIn("lapse scim enable corp sub-clerk1", response.body["detail"])
        self.operator("scim", "enable", "corp", "sub-clerk1", "--reason", "renamed")
        self.assertEqual(okta.send("POST", "/Users", renamed).status, 201)

    def test_a_backup_replaces_only_a_regular_file(self):
        directory = self.cluster.dir / "targets"
        directory.mkdir()
        os.mkfifo(directory / "pipe")
        (directory / "file").write_text("old")
        (directory / "link").symlink_to("file")
        (directory / "dangling").symlink_to("missing")
        for name, kind in ("pipe", stat.S_ISFIFO), ("link", stat.S_ISLNK), ("dangling", stat.S_ISLNK):
            self.assertIn(
                "specify a regular file", self.operator("cluster", "backup", directory / name, "--force", code=1)
            )
            self.assertTrue(kind((directory / name).lstat().st_mode))

    def test_a_backup_reports_old_backups_that_it_cannot_remove(self):
        (self.cluster.dir / "nightly/lapse-20250101T000000Z.backup").mkdir(parents=True)
        self.assertIn(
            "cannot remove",
            self.operator("cluster", "backup", self.cluster.dir / "nightly", "--keep", 1, code=INCOMPLETE),
        )

    def test_a_linked_profile_file_and_ca_file_stay_links(self):
        def link(path):
            target = path.rename(path.with_name("target"))
            path.symlink_to(target)
            return target, target.read_text()

        certificate, key, ca = self.cluster.pki.files("dev1")
        options = "--endpoints", self.cluster.nodes[0].endpoint, "--ca", ca, "--cert", certificate, "--key", key
        person, pki = Person(self.cluster, "linked"), self.cluster.dir / "linked-pki"
        person.lapse("profile", "add", "first", *options)
        shutil.copytree(self.cluster.pki.dir, pki)
        for path, command in (
            (person.home / "lapse/config", ("profile", "add", "second", *options)),
            (pki / "ca.pem", ("pki", "revoke", "--dir", pki, certificate)),
        ):
            with self.subTest(path.name):
                target, before = link(path)
                person.lapse(*command)
                self.assertTrue(path.is_symlink())
                self.assertNotEqual(target.read_text(), before)

    def test_files_may_start_with_a_byte_order_mark(self):
        def write(name, text):
            (self.cluster.dir / name).write_text(BOM + text, encoding="utf-8")
            return self.cluster.dir / name

        with self.subTest("YAML"):
            self.operator(
                "policy",
                "diff",
                write("p.yaml", "policy: p\r\nrules:\r\n  - {name: r, requesters: ['*'], resources: [db/*]}\r\n"),
            )
        with self.subTest("JSON"):
            claims = write("claims.json", '{"sub": "1", "preferred_username": "dev7"}')
            self.assertIn("user:dev7", self.operator("issuer", "test", self.cluster.dir / "corp.yaml", claims))
        with self.subTest("INI"):
            person = Person(self.cluster, "editor")
            (person.home / "lapse").mkdir(mode=0o700)
            write(
                "home-editor/lapse/config", "# Saved by an editor; # is a comment.\n[main]\nendpoints = 127.0.0.1:1\n"
            ).chmod(0o600)
            self.assertIn("main", person.lapse("profile", "list"))

    def test_moving_only_some_accounts_is_not_a_success(self):
        for name in "old", "new":
            self.cluster.apply_issuer(self.issuer, issuer=name)
        ids = self.cluster.dir / "ids.csv"
        ids.write_text(BOM + "sub-dev1,moved-dev1\n", encoding="utf-8")
        self.assertIn(
            "1 account not moved", self.operator("account", "move", "old", "new", "--ids", ids, code=INCOMPLETE)
        )

    def test_a_workload_token_selects_its_issuer(self):
        def apply(name, issuer, **more):
            rule = {"name": "all", "when": [{"claim": "team", "pattern": "shop"}], "identity": name + "/{team}"}
            self.cluster.apply_issuer(issuer, issuer=name, person=None, workloads=[rule], **more)

        def log_in(issuer, *flags, code=0, **claims):
            return job.log_in(
                "--token-file",
                "-",
                *flags,
                input=issuer.job_token(os.urandom(4).hex(), team="shop", **claims),
                code=code,
            )

        job, other, unknown = Person(self.cluster, "job"), self.enterContext(Issuer()), self.enterContext(Issuer())
        apply("ci", self.issuer)
        apply("pods", other)
        apply("batch", other, client_id="batch")
        self.assertIn("/pods/shop", log_in(other))
        self.assertIn("/batch/shop", log_in(other, aud="batch"))
        self.assertIn("/ci/shop", log_in(self.issuer))
        self.assertIn("no workload issuer", log_in(unknown, code=2))
        self.assertIn("not signed by a key", log_in(unknown, iss=other.url, code=2))
        apply("twin", self.issuer)
        self.assertIn("/ci/shop", log_in(self.issuer), "the issuer of the previous login")
        job = Person(self.cluster, "new-job")
        self.assertIn("--issuer", log_in(self.issuer, code=1))
        self.assertIn("/twin/shop", log_in(self.issuer, "--issuer", "twin"))


class Restore(unittest.TestCase):
    def test_a_cluster_stays_closed_until_a_lost_deny_rule_is_reapplied(self):
        cluster = self.enterContext(ScimCluster())
        (node,) = cluster.nodes
        backup, export, policy = (cluster.dir / name for name in ("lapse.backup", "export.jsonl", "freeze.yaml"))
        cluster.lapse("operator", "cluster", "backup", backup)
        policy.write_text("policy: freeze\nrules:\n  - {name: all, deny: true, requesters: ['*'], resources: [db/*]}\n")
        cluster.lapse("operator", "policy", "apply", policy)
        export.write_text(cluster.output("auditor", "audit", "export"))
        node.kill()
        shutil.rmtree(node.dir)
        run(
            LAPSED,
            "restore",
            "--from",
            backup,
            "--node-id",
            1,
            "--address",
            f"127.0.0.1:{node.peer_port}",
            "--data-dir",
            node.dir,
        )
        node.start()
        cluster.wait_ready()

        command = "cluster", "open", "--old-nodes-stopped", "--export", export
        self.assertRegex(
            cluster.output("operator", *command, code=10),
            "(?s)POLICY_APPLIED freeze.*--until committed.*--accept-missing-changes",
        )
        self.assertIn("lapse cluster open", cluster.output("dev1", "list", code=10))
        apply = "operator", "policy", "apply", policy
        self.assertIn("--until committed", cluster.output(*apply, "--timeout", "2s", code=4))
        cluster.lapse(*apply, "--until", "committed")
        cluster.lapse("operator", *command)


class LostNode(unittest.TestCase):
    """The only node is killed just before the command's last call."""

    def setUp(self):
        self.cluster = self.enterContext(Cluster(nodes=1))
        (self.node,) = self.cluster.nodes
        self.addCleanup(self.node.wait_exit)

    def test_run_reports_a_grant_that_it_cannot_release(self):
        policy = self.cluster.dir / "jobs.yaml"
        policy.write_text(
            "policy: jobs\nrules:\n  - {name: all, requesters: ['*'], resources: [db/*], approval: {automatic: true}}\n"
        )
        self.cluster.lapse("operator", "policy", "apply", policy)
        self.assertIn(
            "cannot release grant",
            self.cluster.output(
                "dev1",
                "run",
                "--resource",
                "db/a",
                "--action",
                "read",
                "--duration",
                "10m",
                "--reason",
                "a test",
                "--timeout",
                "5s",
                "--",
                "sh",
                "-c",
                f"kill -KILL {self.node.process.pid}",
                code=INCOMPLETE,
            ),
        )

    def test_a_backup_reports_that_no_node_has_recorded_it(self):
        library, backup = self.cluster.dir / "kill_on_rename.so", self.cluster.dir / "lapse.backup"
        run(
            "gcc",
            "-shared",
            "-fPIC",
            "-x",
            "c",
            "-",
            "-o",
            library,
            input=f"""
            #include <fcntl.h>
            #include <signal.h>
            #include <stdio.h>
            #include <string.h>
            int rename(const char *from, const char *to)
            {{
                if (strcmp(to, "{backup}") == 0)
                    kill({self.node.process.pid}, SIGKILL);
                return renameat(AT_FDCWD, from, AT_FDCWD, to);
            }}""",
        )
        environment = self.cluster.environment("operator") | {
            "LD_PRELOAD": str(library),
            "ASAN_OPTIONS": "verify_asan_link_order=0",
        }
        done = run(LAPSE, "cluster", "backup", backup, "--timeout", "5s", check=False, env=environment)
        self.assertIn("no node could record the backup", done.stderr)
        self.assertEqual(done.returncode, INCOMPLETE)
        run(LAPSED, "inspect", backup)


class Purge(unittest.TestCase):
    def test_purging_empties_a_data_directory_that_is_a_mount_point(self):
        if run("unshare", "-rm", "mount", "-t", "tmpfs", "none", "/var/lib", check=False).returncode != 0:
            self.skipTest("mount namespaces are not available")
        for package, directory in ("server", "/var/lib/lapse"), ("proxy", "/var/lib/lapse-proxy"):
            script = f"""export DPKG_MAINTSCRIPT_PACKAGE=lapse-{package}
                         mount -t tmpfs none /var/lib; mkdir {directory}; mount -t tmpfs none {directory}
                         mkdir {directory}/log; touch {directory}/log/1 {directory}/.state
                         sh "$0" purge; ls -A {directory}; umount {directory}; sh "$0" purge; sh "$0" purge;
                         ls -A /var/lib"""
            self.assertEqual(
                run("unshare", "-rm", "sh", "-ec", script, ROOT / f"debian/lapse-{package}.postrm").stdout, ""
            )
