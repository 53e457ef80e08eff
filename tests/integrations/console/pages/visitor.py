"""Simulates a user of `lapse console` in Chromium. The user reads the visible text, and finds controls by their labels,
button text and headings."""

import contextlib
import os

from selenium import webdriver
from selenium.common.exceptions import WebDriverException
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.keys import Keys

from tests.integrations.console.console import Console
from tests.support.harness import WAIT_TIMEOUT_S, eventually

FLAGS = (
    "--headless=new",
    "--disable-dev-shm-usage",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--ignore-certificate-errors",
)
WIDE, NARROW = (1280, 900), (390, 844)


def chromium():
    options = webdriver.ChromeOptions()
    for flag in (*FLAGS, *(["--no-sandbox"] if os.geteuid() == 0 else [])):
        options.add_argument(flag)
    options.binary_location = "/usr/bin/chromium"
    browser = webdriver.Chrome(service=Service("/usr/bin/chromedriver"), options=options)
    browser.set_page_load_timeout(WAIT_TIMEOUT_S)
    browser.set_script_timeout(WAIT_TIMEOUT_S)
    return browser


# Finds a visible element by its name. If a dialog is open, searches only in the dialog.
FIND = """
const [selector, words, beside] = arguments;
const root = document.querySelector('dialog[open]') ?? document;
const nameOf = element => (element.labels?.[0] ?? element).innerText.trim().split('\\n')[0];
return [...root.querySelectorAll(selector)].find(element =>
  element.checkVisibility() && nameOf(element) === words
    && (!beside || element.closest('li')?.innerText.includes(beside)));
"""


class Visitor:
    """A user of any console."""

    def __init__(self, name):
        self.name = name

    def __enter__(self):
        self.browser = chromium()
        self.look(WIDE, dark=False)
        self.browser.execute_cdp_cmd("Performance.enable", {"timeDomain": "threadTicks"})
        return self

    def __exit__(self, *_):
        self.browser.quit()

    def look(self, size, dark):
        width, height = size
        self.browser.execute_cdp_cmd(
            "Emulation.setDeviceMetricsOverride",
            {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": size == NARROW},
        )
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self.browser.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [scheme]})

    def go(self, route):
        self.browser.execute_script("location.hash = arguments[0]", f"#/{route}")

    # --- reading the page ---------------------------------------------------------------------------------------------

    def text(self):
        return self.browser.execute_script("return document.body.innerText")

    def sees(self, *strings):
        try:
            eventually(f"{self.name} sees {strings}", lambda: all(text in self.text() for text in strings))
        except AssertionError as never:
            raise AssertionError(f"{never}, but:\n{self.text()}") from None

    def sees_no_more(self, text):
        eventually(f"{self.name} no longer sees: {text}", lambda: text not in self.text())

    def typed(self):
        """Returns the values of the form's fields."""
        self.finds("Reason", "textarea")
        return self.browser.execute_script(
            "return [...document.querySelectorAll('main input:not([type]), main textarea')].map(field => "
            "field.value).join('')"
        )

    # --- actions ------------------------------------------------------------------------------------------------------

    def finds(self, words, selector="button, a, label", beside=""):
        return eventually(
            f"{self.name} finds {words}", lambda: self.browser.execute_script(FIND, selector, words, beside)
        )

    def _use(self, words, selector, beside, action):
        """Finds the element and acts on it. Retries, because the page may be rendered again between the two steps."""

        def attempt():
            with contextlib.suppress(WebDriverException):
                action(self.finds(words, selector, beside))
                return True
            return False

        eventually(f"{self.name} can use {words}", attempt)

    def press(self, words, beside=""):
        """Clicks a button or link. If several match, uses the one in the list entry that contains the text `beside`."""
        self._use(words, "button, a, label, summary", beside, lambda element: element.click())

    def types(self, label, text, beside=""):
        def write(element):
            # clear() fires no input event, so the next rendering would restore the old value.
            element.send_keys(Keys.CONTROL, "a", Keys.NULL, Keys.BACKSPACE, text)

        self._use(label, "input, textarea", beside, write)

    # --- performance --------------------------------------------------------------------------------------------------

    def worked_ms(self):
        """Returns the time that the page's thread has spent running tasks, which is not affected by other processes."""
        return 1000 * next(
            each["value"]
            for each in self.browser.execute_cdp_cmd("Performance.getMetrics", {})["metrics"]
            if each["name"] == "TaskDuration"
        )

    # --- keyboard -----------------------------------------------------------------------------------------------------

    def keys(self, text):
        self.browser.switch_to.active_element.send_keys(text)

    def tabs_to(self, words):
        """Presses Tab until the focused element has this name."""
        focused = "const it = document.activeElement; return (it.labels?.[0] ?? it).innerText"
        for _ in range(100):
            self.keys(Keys.TAB)
            if self.browser.execute_script(focused) == words:
                return
        raise AssertionError(f"{self.name} can't reach {words} by Tab")


class Owner(Visitor):
    """A user who runs a personal console. `environment` makes `lapse` act as this user."""

    def __init__(self, cluster, name, environment=None):
        super().__init__(name)
        self.console = Console(cluster.dir, environment or cluster.environment(name), name=f"console-{name}")

    def __enter__(self):
        self.console.__enter__()
        super().__enter__()
        self.browser.get(f"http://{self.console.host}/#login={self.console.code()}")
        self.sees("My access")
        return self

    def __exit__(self, kind, value, trace):
        super().__exit__(kind, value, trace)
        self.console.__exit__(kind, value, trace)


__all__ = ["NARROW", "WIDE", "Owner", "Visitor"]
