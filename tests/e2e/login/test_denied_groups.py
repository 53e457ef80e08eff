"""A deny rule for a group applies to all members of the group, or a command reports that it cannot."""

import json
import unittest

from tests.e2e.login.tcp_service import TcpService, echoes, request
from tests.support.harness import LONG_LEASES
from tests.support.login_cluster import Issuer, LoginCluster, Person

DENIED, INCOMPLETE, CONFLICT = 2, 9, 10
ALLOW = {"name": "all", "requesters": ["user:*"], "resources": ["db/*"], "approval": {"automatic": True}}


class DeniedGroups(unittest.TestCase):
    def setUp(self):
        self.issuer = self.enterContext(Issuer())
        self.cluster = self.enterContext(LoginCluster(settings=LONG_LEASES))
        self.operator("cluster", "roles", "set", "user:*", "requester", "--yes")

    def operator(self, *args, code=0):
        done = self.cluster.lapse("operator", *args, code=code)
        return done.stdout + done.stderr

    def write(self, name, document):
        (file := self.cluster.dir / f"{name}.yaml").write_text(json.dumps(document))
        return file

    def issuer_file(self, *only_groups, name="corp", has_groups=True):
        person = {"name": "preferred_username"} | ({"groups": "groups"} if has_groups else {})
        person |= {"only_groups": only_groups} if only_groups else {}
        return self.write(name, {"issuer": name, "url": self.issuer.url, "client_id": "lapse", "person": person})

    def policy_file(self, group, field="requesters", more=()):
        deny = {"name": "no", "deny": True, "requesters": ["*"], "resources": ["db/*"], field: [f"group:{group}"]}
        return self.write("work", {"policy": "work", "rules": [deny, *more, ALLOW]})

    def person(self, name, *groups):
        self.issuer.people[name], self.issuer.person = {"preferred_username": name, "groups": groups}, name
        return Person(self.cluster, name)

    def test_a_new_rule_for_an_omitted_group_is_applied_and_reported(self):
        self.operator("issuer", "apply", self.issuer_file("dba", "Ext Staff", r"CORP\a.b", "/teams/*"))
        self.operator("issuer", "apply", self.issuer_file(name="google", has_groups=False))
        kept, omitted = ["dba", "Ext Staff", r"CORP\a.b", "/teams/a", "/teams/*"], ["dba*", "/t*", "*", "vendors"]
        for command, field in (["policy", "apply"], "requesters"), (["apply", "--reason", "a test"], "subjects"):
            for group in kept + omitted:
                output = self.operator(*command, self.policy_file(group, field), code=INCOMPLETE * (group in omitted))
                self.assertEqual("only_groups of issuer corp" in output, group in omitted, group)
                self.assertIn("next renewal", output)
        self.assertIn("group:vendors", self.operator("policy", "show", "work"))
        self.assertIn("only_groups", self.operator("policy", "apply", self.policy_file("vendors")))
        self.assertIn("only_groups", self.operator("policy", "apply", self.policy_file("other"), "--dry-run"))
        self.assertRegex(self.operator("cluster", "check", code=None), "(?i)warning.*work/no.*vendors.*only_groups")

        (vendor := self.person("vendor", "vendors")).log_in("--issuer", "corp")
        request(vendor)
        self.operator("issuer", "apply", self.issuer_file("vendors"))
        self.assertNotIn("only_groups", self.operator("cluster", "check", code=None))
        self.assertTrue(vendor.renew())
        self.assertIn("rule no denies", request(vendor, code=DENIED))

    def test_an_issuer_that_would_disable_a_rule_is_refused(self):
        self.operator("issuer", "apply", self.issuer_file())
        self.operator("policy", "apply", self.policy_file("ext-*"))
        for command in ["issuer", "apply", "--yes"], ["apply", "--reason", "a test"], ["diff"]:
            for only_groups, more in (["ext-a"], {}), ([], {"has_groups": False}), (["dba"], {"name": "second"}):
                file = self.issuer_file(*only_groups, **more)
                self.assertIn("disables deny rule work/no", self.operator(*command, file, code=CONFLICT))
        (vendor := self.person("vendor", "ext-b")).log_in()
        request(vendor, code=DENIED)
        self.operator("apply", self.issuer_file("ext-a"), self.policy_file("ext-a"), "--reason", "both together")

        # An existing gap blocks only the changes that widen it.
        self.operator("policy", "apply", self.policy_file("ext-*"), code=INCOMPLETE)
        self.operator("issuer", "apply", self.issuer_file("ext-a", "dba"))
        self.operator("issuer", "apply", self.issuer_file("dba"), code=CONFLICT)

    def test_a_login_that_cannot_store_a_denied_group_is_refused(self):
        self.operator("issuer", "apply", self.issuer_file())
        (earlier := self.person("earlier", "/ext staff/" + "x" * 121)).log_in()
        self.operator("policy", "apply", self.policy_file("/ext staff/*"))
        self.assertFalse(earlier.renew())
        for i, name in enumerate(["x" * 121, "é" * 2000, "a*", "a  b", "a\u200b"]):
            self.assertIn("a deny rule matches", self.person(f"vendor{i}", f"/ext staff/{name}").log_in(code=DENIED))
        (bystander := self.person("bystander", "x" * 200, "a  group:/ext staff/a")).log_in()
        request(bystander)

    def test_a_login_whose_scopes_may_have_hidden_a_group_is_refused(self):
        self.operator("policy", "apply", self.policy_file("vendors"))
        dev, absent, staff = self.person("dev3"), {}, {"groups": ["staff"]}
        # Each case has the configured scopes, those of the token response, the claims, and the missing scope.
        for scopes, granted, claims, missing in [
            ("profile teams", "openid profile", absent, "teams"),
            ("profile teams", "openid profile", {"groups": []}, "teams"),
            ("profile teams", "openid profile", {"groups": None}, "teams"),
            ("profile teams", "openid profile teams2", absent, "teams"),
            ("profile teams", "openid profile microprofile-jwt", staff, "teams"),
            ("profile teams", None, absent, "teams"),
            ("profile teams", None, staff, None),
            ("profile teams", "openid profile", staff, None),
            ("profile teams", "teams  profile phone", absent, None),
            ("teams offline_access", "openid teams", absent, None),
            ("teams offline_access", None, staff, None),
            (None, "openid profile", absent, "email"),
            (None, None, absent, None),
        ]:
            with self.subTest(scopes=scopes, granted=granted, claims=claims):
                self.cluster.apply_issuer(self.issuer, scopes=scopes)
                self.issuer.granted_scope, self.issuer.people["dev3"] = granted, {"preferred_username": "dev3"} | claims
                if missing:
                    self.assertIn(f"did not confirm the scope {missing}.", dev.log_in(code=DENIED))
                else:
                    dev.log_in()

    def test_a_missing_scope_fails_a_renewal_only_under_a_deny_rule_and_closes_no_session(self):
        self.cluster.apply_issuer(self.issuer, scopes="profile teams")
        allow_all = self.write("allow", {"policy": "work", "rules": [ALLOW]})
        self.operator("policy", "apply", allow_all)
        service = TcpService(self.cluster, self.addCleanup)
        (bystander := self.person("bystander", "staff")).log_in()
        (dev := self.person("dev3")).log_in()
        service.open_session(dev)
        self.operator("policy", "apply", self.policy_file("vendors"))
        self.assertFalse(dev.renew())
        self.assertIn("did not confirm the scope teams.", dev.lapse("whoami", code=DENIED))
        self.assertTrue(bystander.renew() and echoes(dev.connection))
        self.issuer.people["dev3"]["groups"] = ["staff"]
        self.assertTrue(dev.renew() and echoes(dev.connection))

    def test_a_group_beyond_the_limit_is_denied_from_the_next_renewal(self):
        self.operator("issuer", "apply", self.issuer_file())
        groups = [f"g{i:02}" for i in range(90)]
        (vendor := self.person("vendor", *groups, "vendors", "visitors")).log_in()
        self.operator("policy", "apply", self.policy_file("vendors"))
        self.assertTrue(vendor.renew())
        request(vendor, code=DENIED)

        # Now the rules refer to more groups than a login can store.
        rules = [ALLOW | {"name": f"r{i}", "requesters": [f"group:{each}" for each in groups[i::3]]} for i in range(3)]
        self.operator("policy", "apply", self.policy_file("visitors", more=rules))
        self.assertFalse(vendor.renew())
