"""Shared fixtures for the tests of the console's pages."""

import json
import os
import pathlib
import re
import unittest

from tests.integrations.console.pages.visitor import NARROW, WIDE, Owner
from tests.support.harness import Cluster, eventually

PICTURES = os.environ.get("LAPSE_PICTURES")
# Finds the text and marks that have the color --good.
GREEN = """const probe = document.body.appendChild(document.createElement('i'));
probe.style.color = 'var(--good)';
const green = getComputedStyle(probe).color;
probe.remove();
const isGreen = (it, part) => ['color', 'backgroundColor'].some(name => getComputedStyle(it, part)[name] === green);
return [...document.body.querySelectorAll('*')].filter(it => isGreen(it) || isGreen(it, '::before'))
  .map(it => (it.closest('li') ?? it).innerText)"""


def is_machine_quiet():
    """Returns whether the machine is idle. Wall-clock measurements of the pages are meaningful only then."""
    return os.getloadavg()[0] < len(os.sched_getaffinity(0))


def write_policy(cluster, policy):
    file = cluster.dir / "policy.yaml"
    file.write_text(json.dumps(policy))
    return file


class Accessible(unittest.TestCase):
    def nothing_serious(self, visitor, page):
        """Asserts that axe-core finds no violation on the open page, in light and dark mode and in a wide and a
        narrow window. The page must also fit the width of the window."""
        eventually(
            "the page has loaded",
            lambda: visitor.browser.execute_script(
                "return document.querySelector('h1') && !document.querySelector('.loading')"
            ),
        )
        visitor.browser.execute_script(
            f"if (!window.axe) {{ {pathlib.Path(os.environ['LAPSE_AXE']).read_text(encoding='utf-8')} }}"
        )
        for size, dark in ((WIDE, False), (WIDE, True), (NARROW, False), (NARROW, True)):
            visitor.look(size, dark)
            found = visitor.browser.execute_async_script(
                "axe.run(document, {resultTypes: ['violations']}).then(found => "
                "arguments[0](JSON.stringify(found.violations)))"
            )
            if PICTURES:
                name = re.sub(r"\W+", "-", re.sub(r"[0-9A-Z]{26}", "id", page)).strip("-") or "my-access"
                visitor.browser.save_screenshot(f"{PICTURES}/{name}.{size[0]}.{'dark' if dark else 'light'}.png")
            with self.subTest(page=page, size=size, dark=dark):
                self.assertLessEqual(
                    visitor.browser.execute_script("return document.documentElement.scrollWidth"), size[0]
                )
                self.assertEqual(
                    [(each["id"], each["nodes"][0]["html"]) for each in json.loads(found)],
                    [],
                )
        visitor.look(WIDE, dark=False)


class Pages(Accessible):
    def cluster_of(self, nodes, **options):
        return self.enterContext(Cluster(nodes=nodes, **options))

    def visitor(self, cluster, name, environment=None):
        return self.enterContext(Owner(cluster, name, environment))

    def ask(self, dev, resource, why="order 4711 hangs"):
        dev.go("request")
        dev.types("Resource", resource)
        dev.types("Action", "connect, read")
        dev.types("Reason", why)
        dev.press("Request access")
        dev.sees("My access", "Waiting for approval", resource)
