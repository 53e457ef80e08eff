"""Simulates a user at a workstation. `lapse login` opens Chromium, and the user fills in the provider's pages."""

import contextlib
import re
import subprocess

from selenium import webdriver
from selenium.common.exceptions import WebDriverException
from selenium.webdriver.chrome.service import Service

from tests.support.harness import LAPSE, WAIT_TIMEOUT_S, eventually
from tests.support.login_cluster import Person, alone

OPENER = """#!/bin/sh
printf %s "$1" >"$HOME/address.new" && mv "$HOME/address.new" "$HOME/address"
"""


class Workstation(Person):
    """A user with a separate browser, which keeps its cookies."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        self.opener = self.home / "opener"
        self.opener.write_text(OPENER)
        self.opener.chmod(0o755)
        options = webdriver.ChromeOptions()
        for flag in (
            "--headless=new",
            "--no-sandbox",
            "--disable-dev-shm-usage",
            f"--user-data-dir={self.home}/browser",
        ):
            options.add_argument(flag)
        options.binary_location = "/usr/bin/chromium"
        self.browser = webdriver.Chrome(service=Service("/usr/bin/chromedriver"), options=options)
        self.browser.set_page_load_timeout(WAIT_TIMEOUT_S)

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind is not None:
            with contextlib.suppress(WebDriverException):
                print(f"--- {self.name} sees {self.browser.current_url}\n{self.browser.page_source[-4000:]}")
        self.browser.quit()

    def environment(self):
        return super().environment() | {"BROWSER": str(self.opener)}

    def advance_page(self, provider):
        """Fills in the current page. Returns True once the provider has redirected the browser back to
        `lapse login`."""
        if self.browser.current_url.startswith("http://127.0.0.1:7404/"):
            return True
        # The page may still be rendering, or may just have been replaced.
        with contextlib.suppress(WebDriverException):
            provider.type_into(self.browser, self.name)
        return False

    def log_in_by_code(self, provider, *args):
        """Runs `lapse login --device` as on a machine without a browser, and types the displayed code into this user's
        browser."""
        login = subprocess.Popen(
            [
                LAPSE,
                "login",
                f"127.0.0.1:{self.cluster.login_ports[0]}",
                "--trust",
                self.cluster.pki.dir / "ca.pem",
                "--device",
                *args,
            ],
            env=self.environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        try:
            address, code = re.fullmatch(r"Open (\S+) and enter the code (\S+)\n", login.stdout.readline()).groups()
            self.browser.get(address)
            self.browser.find_element("css selector", "input[name=user_code]").send_keys(code)
            eventually(
                "the user has completed the provider's pages",
                lambda: login.poll() is not None or self.advance_page(provider),
                pause_s=0.2,
            )
            return login.communicate(timeout=WAIT_TIMEOUT_S)[0]
        finally:
            login.kill()
            login.wait()

    def log_in_at(self, provider, *args, port=None):
        """Logs in, and returns the final output of `lapse login`."""
        with alone():
            return self._log_in(
                provider,
                [
                    LAPSE,
                    "login",
                    f"127.0.0.1:{port or self.cluster.login_ports[0]}",
                    "--trust",
                    self.cluster.pki.dir / "ca.pem",
                    *args,
                ],
            )

    def _log_in(self, provider, command):
        address = self.home / "address"
        address.unlink(missing_ok=True)
        login = subprocess.Popen(
            command,
            env=self.environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        try:
            eventually("a browser opens", lambda: address.exists() or login.poll() is not None)
            assert login.poll() is None, login.stdout.read()
            self.browser.get(address.read_text())
            eventually(
                "the user has completed the provider's pages",
                lambda: login.poll() is not None or self.advance_page(provider),
                pause_s=0.2,
            )
            output = login.communicate(timeout=WAIT_TIMEOUT_S)[0]
        finally:
            login.kill()
            login.wait()
        assert login.returncode == 0, output
        return output
