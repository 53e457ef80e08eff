"""A test cluster that users and workloads log in to through a test OpenID provider."""

import contextlib
import fcntl
import json
import os
import stat
import subprocess

from tests.support.harness import DOMAIN, LAPSE, Cluster, free_ports, run
from tests.support.issuer import Issuer

BROWSER = """#!/usr/bin/python3
import sys, urllib.request
urllib.request.urlopen(sys.argv[1]).read()
"""


@contextlib.contextmanager
def alone():
    """Serializes the browser logins of a network namespace, because all browsers are redirected to the same port."""
    with open("/proc/self/ns/net") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


class LoginCluster(Cluster):
    """A cluster whose login ports present the nodes' own certificates."""

    login_host = "127.0.0.1"  # The host that users give to `lapse login`.

    def __init__(self, nodes=1, **options):
        self.login_ports = free_ports(nodes)
        settings = {
            "listen-login": lambda node: f"127.0.0.1:{self.login_ports[node.id - 1]}",
            "login-signer": lambda node: self.signer(node, "pem"),
            "login-signer-key": lambda node: self.signer(node, "key"),
            "login-endpoints": lambda node: ",".join(each.endpoint for each in self.nodes),
        }
        super().__init__(nodes=nodes, settings=settings | options.pop("settings", {}), **options)

    def signer(self, node, suffix):
        return self.pki.dir / f"login-signer-{node.id}.{suffix}"

    def make(self):
        super().make()
        run(LAPSE, "pki", "login-authority", "--dir", self.pki.dir, "--domain", DOMAIN)
        for node in self.nodes:
            run(LAPSE, "pki", "login-signer", node.id, "--dir", self.pki.dir)
        with open(self.pki.dir / "ca.pem", "a") as ca_file:
            ca_file.write((self.pki.dir / "login-ca.pem").read_text())
        self.browser = self.dir / "browser"
        self.browser.write_text(BROWSER)
        self.browser.chmod(self.browser.stat().st_mode | stat.S_IXUSR)

    def apply_issuer(self, issuer, /, **more):
        """Applies the issuer document, with additional fields in JSON syntax. dev1 and dev2 already have certificates,
        so the operator links their accounts."""
        document = {
            "issuer": "corp",
            "url": issuer.url,
            "client_id": issuer.client_id,
            "person": {"name": "preferred_username", "groups": "groups"},
        } | more
        file = self.dir / f"{document['issuer']}.yaml"
        file.write_text(json.dumps({key: value for key, value in document.items() if value is not None}))
        output = self.output("operator", "issuer", "apply", file)
        for name in ("dev1", "dev2") if document["person"] else ():
            self.lapse("operator", "account", "add", f"user:{name}", document["issuer"], f"sub-{name}", code=None)
        return output


class Person:
    """A user with a separate home directory, who initially has only the login address."""

    def __init__(self, cluster, name):
        self.cluster, self.name, self.home = cluster, name, cluster.dir / f"home-{name}"
        self.home.mkdir()
        self.machine = {}  # Additional environment variables.

    def environment(self):
        kept = {key: value for key, value in os.environ.items() if not key.startswith("LAPSE_")}
        return (
            kept
            | self.machine
            | {
                "HOME": str(self.home),
                "XDG_CONFIG_HOME": str(self.home),
                "BROWSER": str(self.cluster.browser),
                "TZ": "UTC",
            }
        )

    def lapse(self, *args, code=0, **kwargs):
        done = run(LAPSE, *args, check=False, env=self.environment(), **kwargs)
        assert (
            code is None or done.returncode == code
        ), f"lapse {' '.join(map(str, args))} exited {done.returncode}, not {code}:\n{done.stdout}{done.stderr}"
        return done.stdout if code == 0 else done.stderr

    def login_file(self, name):
        return next(self.home.glob("lapse/login-*")) / name

    def refresh_token(self):
        return json.loads(self.login_file("login.json").read_text())["refresh_token"]

    def renew(self):
        """Discards the certificate, and returns whether the next command obtains a new one."""
        self.login_file("certificate.pem").unlink(missing_ok=True)
        self.lapse("whoami", "--timeout", "1s", code=None)
        return self.login_file("certificate.pem").exists()

    def log_in(self, *args, port=None, **kwargs):
        """Runs `lapse login`. `timeout` is the number of seconds after which the user stops waiting for the browser."""
        port = port or self.cluster.login_ports[0]
        with alone():
            try:
                return self.lapse(
                    "login",
                    f"{self.cluster.login_host}:{port}",
                    "--trust",
                    self.cluster.pki.dir / "ca.pem",
                    *args,
                    **kwargs,
                )
            except subprocess.TimeoutExpired as given_up:
                return (given_up.stderr or b"").decode()


__all__ = ["BROWSER", "Issuer", "LoginCluster", "Person", "alone"]
