"""Tests opening a restored cluster with an audit export that is newer than the backup. All access that was removed
after the backup is removed again."""

import json
import shutil
import unittest

from tests.e2e.scim.senders import Issuer, Okta, Person, ScimCluster
from tests.support.harness import LAPSED, eventually, principal, run


class AfterBackup(unittest.TestCase):
    def setUp(self):
        self.issuer = self.enterContext(Issuer())
        self.cluster = self.enterContext(ScimCluster())
        self.output = self.cluster.output

    def log_in(self, *names):
        """Logs the users in. Returns the hash of each user's key, indexed by principal."""
        for name in names:
            self.issuer.people[name], self.issuer.person = {"preferred_username": name}, name
            Person(self.cluster, name).log_in("--issuer", "corp")
        return dict(login.split() for login in self.output("operator", "logins", "--output", "id").splitlines())

    def restore(self, kept):
        (node,) = self.cluster.nodes
        node.kill()
        shutil.rmtree(node.dir)
        run(
            LAPSED,
            "restore",
            "--from",
            kept,
            "--node-id",
            1,
            "--address",
            f"127.0.0.1:{node.peer_port}",
            "--data-dir",
            node.dir,
            "--keep-grants",
        )
        node.start()
        self.cluster.wait_ready()

    def allows(self, resource, **fields):
        return self.cluster.grants("proxy1", "Check", resource=resource, action="read", **fields).allowed

    def roles(self):
        return {
            each["member"]: each["roles"]
            for each in map(
                json.loads, self.output("operator", "cluster", "roles", "list", "--output", "json").splitlines()
            )
        }

    def terms(self):
        listed = self.output("operator", "cluster", "roles", "list", "--standing", "--output", "json")
        return {
            each["member"]: (int(each["expires_ms"]), each["owner"]) for each in map(json.loads, listed.splitlines())
        }

    def test_access_removed_after_the_backup_is_removed_again(self):
        cluster, lapse_output, kept, export = (
            self.cluster,
            self.output,
            self.cluster.dir / "lapse.backup",
            self.cluster.dir / "export.jsonl",
        )
        cluster.apply_issuer(self.issuer)
        cluster.apply_issuer(self.issuer, issuer="partner")
        lapse_output("operator", "cluster", "roles", "set", principal("dev2"), "requester", "approver", "operator")
        lapse_output(
            "operator",
            "eligibility",
            "put",
            "orders",
            "--member",
            principal("dev2"),
            "--resource",
            "db/*",
            "--expires",
            "+30d",
            "--reason",
            "a test",
        )
        keys = self.log_in("dev6", "dev7", "dev8")
        for subject in keys:
            cluster.request_active(resource="db/orders", subject=subject)
        used, _ = (
            cluster.request_active(resource=f"db/{name}", max_uses=uses) for name, uses in (("used", 2), ("stays", 0))
        )
        for target in ("subject", "user:dev6"), ("resource", "api/*"):
            lapse_output("operator", "lock", *target, "--reason", "permanent", "--yes")
        lapse_output("operator", "lock", "subject", "user:dev7", "--duration", "10m", "--reason", "short", "--yes")
        lapse_output("operator", "lock", "resource", "ci/*", "--reason", "permanent", "--yes")
        okta = cluster.sender(Okta, "directory")
        for member in "user:shorter", "user:longer", "user:over":
            lapse_output(
                "operator", "cluster", "roles", "set", member, "requester", "auditor", "--duration", "90d", "--yes"
            )
        cluster.lapse("operator", "cluster", "backup", kept)

        lapse_output("operator", "account", "add", "user:dev9", "corp", "sub-dev9", "--yes")
        dev9 = okta.create("dev9")
        for active in False, True:  # A SCIM client alone cannot re-enable a user.
            okta.set_active(dev9, active)
        for subject in "user:dev6", "user:dev7":
            cluster.lapse("operator", "logout", subject, "--reason", "laptop stolen")
        lapse_output("operator", "unlock", "resource:api/*")
        lapse_output("operator", "unlock", "resource:ci/*")
        for target in ("resource", "ci/*"), ("subject", "user:dev9"):
            lapse_output("operator", "lock", *target, "--duration", "10m", "--reason", "short", "--yes")
        lapse_output("operator", "lock", "point", "edge1", "--reason", "its machine was taken over", "--yes")
        lapse_output("operator", "lock", "resource", "web/*", "--reason", "broken into", "--yes")
        lapse_output("operator", "cluster", "roles", "set", principal("dev2"), "requester")
        lapse_output("operator", "cluster", "roles", "set", principal("dev1"), "requester", "auditor")
        lapse_output("operator", "eligibility", "remove", "orders")
        lapse_output(
            "operator", "issuer", "remove", "partner", "--accounts", "--reason", "its provider was broken into"
        )
        cluster.grants("proxy1", "Use", grant_id=used.id)
        for member, time in ("user:shorter", "2d"), ("user:longer", "200d"), ("user:over", "1s"):
            lapse_output("operator", "cluster", "roles", "certify", member, "--duration", time, "--owner", "user:dev1")
        terms = self.terms()
        for member, role in ("user:boss", "operator"), ("user:operator", "auditor"):
            lapse_output("operator", "cluster", "roles", "set", member, role, "--yes", "--until", "committed")
        export.write_text(lapse_output("auditor", "audit", "export"))

        self.restore(kept)
        reported = cluster.lapse(
            "operator", "cluster", "open", "--old-nodes-stopped", "--export", export, "--accept-missing-changes"
        ).stderr
        locks = {line.split()[0]: line for line in lapse_output("operator", "locks").splitlines()[1:]}
        self.assertEqual(
            set(locks),
            {
                "point:edge1",
                "resource:web/*",
                "resource:api/*",
                "resource:ci/*",
                "subject:user:dev6",
                "subject:user:dev7",
                "subject:user:dev9",
            },
        )
        for name in "subject:user:dev6", "subject:user:dev9", "resource:ci/*":
            self.assertIn("until it is lifted", locks[name], "a shorter lock must not replace a longer one")
        self.assertIn("logged out after the backup", locks["subject:user:dev7"], "the logout outlasts the short lock")
        self.assertIn("UNLOCKED resource:api/*", reported)
        self.assertIn("SCIM_CHANGED directory", reported, "the SCIM client could not disable a user that was lost")
        self.assertEqual(
            {
                subject: self.allows("db/orders", subject=subject, key_sha256=bytes.fromhex(key))
                for subject, key in keys.items()
            },
            {"user:dev6": False, "user:dev7": False, "user:dev8": True},
        )
        self.assertEqual(self.roles()[principal("dev2")], ["requester"])
        self.assertEqual(self.roles()[principal("dev1")], ["requester"], "no role may be added")
        self.assertEqual(
            self.roles()["user:operator"], ["operator"], "the operator must keep the role in order to open the cluster"
        )
        self.assertEqual(self.terms()["user:shorter"], terms["user:shorter"])
        self.assertLess(self.terms()["user:longer"], terms["user:longer"], "no expiry may be extended")
        eventually("the expired role is removed", lambda: self.roles()["user:over"] == ["requester"])
        for member in principal("dev1"), "user:boss", "user:operator", "user:longer":
            self.assertIn(f"ROLES_CHANGED {member}", reported)
        self.assertNotIn("orders", lapse_output("operator", "eligibility", "list"))
        self.assertNotIn("partner", lapse_output("operator", "issuer", "list"))
        self.assertFalse(self.allows("db/used", subject=principal("dev1")))
        self.assertTrue(self.allows("db/stays", subject=principal("dev1")))
