"""Runs npm's oidc-provider as the company's identity provider. LAPSE_OIDC_PROVIDER is the directory in which npm
installed it."""

import json
import os
import pathlib
import shutil
import urllib.request

from tests.support.harness import eventually, free_ports
from tests.support.proxies import Process

SERVER = pathlib.Path(__file__).with_name("server.mjs")


class OidcProvider(Process):
    def __init__(self, directory, clients=()):
        """`clients` replaces the default registration, which is for `lapse login`."""
        port, self.file, self.people = free_ports(1)[0], directory / "people.json", {}
        self.url, self.client_id = f"http://127.0.0.1:{port}", "lapse"
        home = pathlib.Path(os.environ["LAPSE_OIDC_PROVIDER"])
        # Node.js resolves packages relative to the script.
        super().__init__(
            "oidc-provider", directory, "node", shutil.copy(SERVER, home), port, self.file, json.dumps(clients)
        )

    def __enter__(self):
        self.write()
        self.start()
        eventually("oidc-provider responds", self.answers)
        return self

    def __exit__(self, kind, *_):
        self.stop()
        if kind is not None:
            print(f"--- oidc-provider\n{self.log()[-3000:]}")

    def answers(self):
        assert self.process.poll() is None, self.log()
        try:
            return urllib.request.urlopen(f"{self.url}/.well-known/openid-configuration", timeout=30).status == 200
        except OSError:
            return False

    def write(self):
        new = self.file.with_suffix(".new")
        new.write_text(json.dumps(self.people))
        new.rename(self.file)

    def put_person(self, name, groups, **claims):
        self.people[name] = {"preferred_username": name, "groups": groups} | claims
        self.write()

    change_groups = put_person

    def remove_person(self, name):
        del self.people[name]
        self.write()

    @staticmethod
    def type_into(browser, name):
        """Fills in the page that is currently open."""
        for field in browser.find_elements("css selector", "input[name=login]"):
            field.send_keys(name)
            browser.find_element("css selector", "input[name=password]").send_keys("any")
        for button in browser.find_elements("css selector", "button[type=submit]"):
            button.click()
