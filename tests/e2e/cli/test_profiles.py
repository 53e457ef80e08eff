"""Tests profiles, which store a cluster's connection settings under a name for all commands."""

import json
import os
import pathlib
import unittest

import pytest

from tests.support.harness import LAPSE, Cluster, free_ports, run

pytestmark = pytest.mark.no_sanitizer

SETTINGS = ("LAPSE_ENDPOINTS", "LAPSE_CERTIFICATE", "LAPSE_KEY", "LAPSE_CA_FILE")
UNAVAILABLE, NOT_FOUND, CONFLICT, USAGE = 4, 3, 10, 64


class Profiles(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(nodes=1)
        cls.cluster.__enter__()
        cls.addClassCleanup(cls.cluster.__exit__, None, None, None)

    def setUp(self):
        """Creates a home directory without any configuration."""
        self.home = pathlib.Path(self.cluster.dir / self.id())
        self.home.mkdir()
        self.file = self.home / ".config" / "lapse" / "config"

    def lapse(self, *args, code=0, cwd=None, **variables):
        """Runs `lapse` without connection settings in its environment, except for `variables`."""
        env = {
            key: value
            for key, value in self.cluster.environment("dev1").items()
            if key not in (*SETTINGS, "XDG_CONFIG_HOME")
        }
        done = run(LAPSE, *args, check=False, cwd=cwd, env={**env, "HOME": str(self.home), **variables})
        self.assertEqual(done.returncode, code, f"lapse {args}:\n{done.stdout}{done.stderr}")
        return done.stdout + done.stderr

    def add(self, name, user, *more, endpoints=None, **how):
        """Adds a profile with relative paths, as a user would type them."""
        return self.lapse(
            "profile",
            "add",
            name,
            "--endpoints",
            endpoints or self.cluster.nodes[0].endpoint,
            "--ca",
            "ca.pem",
            "--cert",
            f"{user}.pem",
            "--key",
            f"{user}.key",
            *more,
            cwd=self.cluster.pki.dir,
            **how,
        )

    def name(self, *args, **how):
        return self.lapse("whoami", "--output", "id", *args, **how).strip()

    def test_commands_find_their_cluster_from_any_directory(self):
        self.assertIn("lapse profile add", self.lapse("whoami", code=USAGE))
        self.assertIn("user:dev1", self.add("prod", "dev1"))
        self.assertEqual(self.file.stat().st_mode & 0o777, 0o600)
        output = self.lapse("whoami", cwd="/")
        for words in "user:dev1", "requester", "cluster  test", "profile  prod":
            self.assertIn(words, output)

    def test_the_current_profile_can_be_changed_permanently_or_for_one_command(self):
        self.add("mine", "dev1")
        self.add("duty", "oncall")
        self.assertEqual(self.name(), "user:dev1")
        self.assertEqual(self.name("--profile", "duty"), "user:oncall")
        self.assertEqual(self.name(LAPSE_PROFILE="duty"), "user:oncall")
        self.lapse("profile", "use", "duty")
        self.assertEqual(self.name(), "user:oncall")
        self.assertEqual(
            [
                (p["name"], p["in_use"])
                for p in map(json.loads, self.lapse("profile", "list", "--output", "json").splitlines())
            ],
            [("mine", False), ("duty", True)],
        )
        self.lapse("profile", "remove", "duty")
        self.assertIn("lapse profile use", self.lapse("whoami", code=USAGE))
        self.assertIn("did you mean mine", self.lapse("profile", "use", "min", code=NOT_FOUND))

    def test_variables_override_the_current_profile_but_not_an_explicit_one(self):
        self.add("mine", "dev1")
        certificate, key, _ = map(str, self.cluster.pki.files("oncall"))
        other = {"LAPSE_CERTIFICATE": certificate, "LAPSE_KEY": key}
        self.assertEqual(self.name(**other), "user:oncall")
        self.assertIn("partly overridden by flags or environment variables", self.lapse("whoami", **other))
        self.assertEqual(self.name("--profile", "mine", **other), "user:dev1")

    def test_a_profile_that_cannot_connect_is_saved_only_with_yes(self):
        nobody = f"127.0.0.1:{free_ports(1)[0]}"
        self.assertIn("--yes", self.add("prod", "dev1", "--timeout", "200ms", endpoints=nobody, code=UNAVAILABLE))
        self.assertFalse(self.file.exists())
        self.add("later", "dev1", "--yes", endpoints=nobody)
        self.assertIn(nobody, self.lapse("profile", "list"))
        self.add("later", "dev1", code=CONFLICT)
        os.chmod(self.file, 0o640)
        self.assertIn("chmod 600", self.lapse("whoami", code=USAGE))
