"""Checks that each provider's messages have the same effect on Lapse as on npm's scimmy-routers, except for messages
that scimmy-routers rejects."""

import pathlib
import unittest

import pytest

from tests.e2e.scim.senders import PROVIDERS, Entra, Issuer, ScimCluster
from tests.support import npm
from tests.support.harness import BUILD, eventually, free_ports
from tests.support.proxies import Process, fetch

pytestmark = pytest.mark.no_sanitizer

KEPT = "userName", "externalId", "active", "displayName", "name", "emails", "locale"


@pytest.fixture(scope="module", autouse=True)
def npm_packages():
    npm.fetch("scim-peer", ["scimmy-routers@1.3.2", "scimmy@1.4", "express@5"])


def run_life_cycle(sender, prefix):
    """Runs a provider's requests for a user's whole life cycle, and returns the state that it reads after each step.
    IDs are replaced by names."""
    reported, names = {}, {}

    def plain(resource):
        return {key: resource[key] for key in KEPT if key in resource} | {
            "members": sorted(names[each["value"]] for each in resource.get("members", []))
        }

    def step(what, response, path):
        after = sender.send("GET", path)
        reported[what] = (
            "ok" if response.status < 300 else response.status,
            plain(after.body) if after.status == 200 else after.status,
        )

    def search(endpoint, text):
        found = sender.must("GET", endpoint, filter=text).body
        reported[text] = found["totalResults"], [plain(each) for each in found["Resources"]]

    search("/Users", f'userName eq "{prefix}1@corp.example"')
    names.update({sender.create(name): name for name in (f"{prefix}1", f"{prefix}2", f"{prefix}3")})
    first, second, third = names
    user, group_id = f"/Users/{first}", sender.create_group(prefix)
    group = f"/Groups/{group_id}"
    step("again", sender.send("POST", "/Users", sender.user(f"{prefix}1")), user)
    search("/Users", f'userName eq "{prefix}1@corp.example"')
    search("/Users", f'externalId eq "sub-{prefix}2" and userName eq "{prefix}2@corp.example"')
    step("join", sender.join(group_id, first, second, third), group)
    step("leave", sender.leave(group_id, second), group)
    step("rename", sender.rename(group_id, f"{prefix} renamed"), group)
    search("/Groups", f'displayName eq "{prefix} renamed"')
    step(
        "update",
        sender.patch(
            user,
            {"op": "Replace", "path": 'emails[type eq "work"].value', "value": "new@mail.example"},
            {"op": "Replace", "path": "name.familyName", "value": "Married"},
        ),
        user,
    )
    step("disable", sender.set_active(first, False), user)
    step("enable", sender.set_active(first, True), user)
    step("no such op", sender.patch(user, {"op": "move", "path": "active", "value": False}), user)
    step("empty", sender.patch(group, {"op": "remove", "path": "members"}), group)
    step("delete", sender.send("DELETE", user), user)
    step("delete again", sender.send("DELETE", user), user)
    step("delete group", sender.send("DELETE", group), group)
    return reported


class Peer(unittest.TestCase):
    maxDiff = None

    def test_both_servers_store_the_same_users_and_groups(self):
        cluster, (port,) = self.enterContext(ScimCluster(roles=False)), free_ports(1)
        cluster.apply_issuer(self.enterContext(Issuer()))
        peer = Process(
            "peer", cluster.dir, "node", pathlib.Path(__file__).with_name("peer.mjs"), BUILD / "scim-peer", port
        ).start()
        self.addCleanup(peer.stop)
        eventually(
            "the peer listens", lambda: self.assertIsNone(peer.process.poll(), peer.log()) or fetch(port, "/")[0]
        )
        for kind in PROVIDERS:
            with self.subTest(kind.__name__):
                name = kind.__name__.lower()
                ours, theirs = run_life_cycle(cluster.sender(kind, name), name), run_life_cycle(kind(port, "any"), name)
                self.assertEqual(
                    (ours["leave"][1]["members"], ours["disable"][1]["active"]), ([f"{name}1", f"{name}3"], False)
                )
                # Entra sends "False" and "True" as strings.
                for what in ("disable", "enable") if kind is Entra else ():
                    self.assertEqual((ours.pop(what)[0], theirs.pop(what)[0]), ("ok", 400))
                self.assertEqual({what: (ours[what], theirs[what]) for what in ours if ours[what] != theirs[what]}, {})
