"""The base class of the tests of SCIM, with three real nodes and an identity provider."""

import json
import unittest

from tests.e2e.scim.senders import Issuer, Person, ScimCluster
from tests.support.harness import LONG_LEASES, eventually


class ScimCase(unittest.TestCase):
    """Each test has its own SCIM client."""

    @classmethod
    def setUpClass(cls):
        cls.issuer = cls.enterClassContext(Issuer())
        cls.cluster = cls.enterClassContext(ScimCluster(3, settings=LONG_LEASES))
        cls.cluster.apply_issuer(cls.issuer)
        cls.cluster.output("operator", "cluster", "roles", "set", "group:dba", "requester")

    def operator(self, *args, **more):
        return self.cluster.output("operator", *args, **more)

    def sender(self, kind, name, **more):
        sender = self.cluster.sender(kind, name, **more)
        self.addCleanup(self.operator, "scim", "remove", name)
        for port in self.cluster.scim_ports:
            eventually("each node accepts the token", lambda: sender.at(port).send("GET", "/Schemas").status == 200)
        return sender

    def log_in(self, name, *groups):
        self.issuer.people[name], self.issuer.person = {"preferred_username": name, "groups": list(groups)}, name
        person = Person(self.cluster, name)
        person.log_in("--issuer", "corp")
        return person

    def leavers(self):
        return {
            each["id"]: each["state"]
            for each in map(json.loads, self.operator("scim", "leavers", "--output", "json").splitlines())
        }
