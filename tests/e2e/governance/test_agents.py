"""Tests the shipped dist/policies/agents.yaml on a real cluster. An AI agent's grants are bound to that agent, and a
grant that it delegates is bound to the helper agent that receives it."""

import json
import unittest

import pytest

from tests.support.harness import ROOT, Cluster, principal

pytestmark = [
    pytest.mark.users(
        {"bot": "agent/review-bot", "other": "agent/other", "helper": "helper/lint"},
        roles={"bot": ["requester"], "other": ["requester"], "helper": ["requester"]},
    ),
    pytest.mark.no_sanitizer,
]


class Agents(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.cluster.__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)
        cls.cluster.lapse("operator", "policy", "apply", ROOT / "dist" / "policies" / "agents.yaml")

    def request(self, user, resource, *flags, code=0):
        return self.cluster.output(
            user,
            "request",
            "--resource",
            resource,
            "--action",
            "read",
            "--duration",
            "10m",
            "--max-uses",
            "50",
            "--reason",
            "review of change 4711",
            "--output",
            "id",
            *flags,
            code=code,
        ).strip()

    def grant(self, grant):
        return json.loads(self.cluster.output("auditor", "get", grant, "--output", "json"))["grant"]

    def is_allowed(self, subject, resource, shown):
        return self.cluster.grants(
            "proxy1", "Check", subject=principal(subject), resource=resource, action="read", spiffe_id=principal(shown)
        ).allowed

    def test_grant_is_bound_to_its_requester(self):
        grant = self.request("bot", "repo/own")
        self.assertEqual(self.grant(grant)["binding"]["spiffe_id"], principal("bot"))
        self.assertTrue(self.is_allowed("bot", "repo/own", "bot"))
        self.assertFalse(self.is_allowed("bot", "repo/own", "other"))
        self.assertIn(
            "not to another's", self.request("bot", "repo/foreign", "--bind-spiffe-id", principal("other"), code=10)
        )

    def test_delegated_grant_works_for_the_helper_and_ends_with_the_agents_grant(self):
        parent = self.request("bot", "repo/shop")
        child = self.request("bot", "repo/shop", "--parent", parent, "--subject", principal("helper"))
        self.assertEqual(self.grant(child)["binding"]["spiffe_id"], principal("helper"))
        self.assertTrue(self.is_allowed("helper", "repo/shop", "helper"))
        self.assertFalse(self.is_allowed("helper", "repo/shop", "bot"), "only the helper may use the grant")
        self.cluster.lapse("bot", "drop", parent)
        self.assertFalse(self.is_allowed("helper", "repo/shop", "helper"))

    def test_agent_delegates_only_its_own_access_to_helpers_who_cannot_delegate(self):
        self.request("bot", "repo/none", "--subject", principal("helper"), code=2)
        parent = self.request("bot", "repo/tools")
        self.request("bot", "repo/tools", "--parent", parent, "--subject", principal("other"), code=2)
        self.request("bot", "repo/else", "--parent", parent, "--subject", principal("helper"), code=2)
        child = self.request("bot", "repo/tools", "--parent", parent, "--subject", principal("helper"))
        self.request("helper", "repo/tools", "--parent", child, code=2)
