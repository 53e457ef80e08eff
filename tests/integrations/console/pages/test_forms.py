"""Tests the request form: its Action field, its warning, and the links that prefill it."""

import pytest
from selenium.webdriver.common.keys import Keys

from tests.integrations.console.pages.case import Pages
from tests.support.harness import LONG_LEASES
from tests.support.point import Point

pytestmark = pytest.mark.external

WARNING = "No enforcement point covers this resource"


class RequestForm(Pages):
    def test_the_action_field_keeps_what_the_user_types(self):
        cluster = self.cluster_of(1)
        dev = self.visitor(cluster, "dev1")
        dev.go("request")
        dev.types("Action", "read ")
        self.assertEqual(dev.typed(), "read ")
        dev.keys(Keys.BACKSPACE * 5)
        self.assertEqual(dev.typed(), "")
        dev.keys(" read  write, ")
        dev.types("Resource", "db/prod/orders")
        dev.types("Reason", "order 4711 hangs")
        dev.press("Request access")
        dev.sees("Waiting for approval", "db/prod/orders read, write\n")

    def test_it_warns_if_no_enforcement_point_covers_the_resource(self):
        cluster = self.cluster_of(1, settings=LONG_LEASES)
        self.enterContext(Point(cluster, "wiki", scope=["web/wiki"], lease_ms=60000))
        dev = self.visitor(cluster, "dev1")
        dev.go("request?resource=web/wik&actions=read")
        dev.sees(WARNING)
        self.nothing_serious(dev, "uncovered resource")
        dev.types("Resource", "web/wiki")
        dev.sees_no_more(WARNING)
        dev.types("Reason", "the runbook")
        dev.press("Request access")
        dev.sees("Waiting for approval")

    def test_a_link_shows_only_the_users_own_matching_request(self):
        cluster = self.cluster_of(1)
        dev, other = self.visitor(cluster, "dev1"), self.visitor(cluster, "oncall")
        self.ask(dev, "db/prod/orders")
        for visitor, query in (
            (other, "resource=db/prod/orders&actions=read"),
            (dev, "resource=db/prod/orders&actions=write"),
            (dev, "resource=db/prod/stock&actions=read"),
        ):
            visitor.go("")
            visitor.sees("Request access when you need it")
            visitor.go(f"request?{query}")
            visitor.finds("Reason", "textarea")
        dev.go("request?resource=db/prod/orders&actions=read")
        dev.sees("Your request is waiting for approval")
        dev.press("Create another request")
        self.assertEqual(dev.typed(), "db/prod/ordersread")

    def test_a_user_who_waits_for_a_request_sees_its_denial(self):
        cluster = self.cluster_of(1)
        dev = self.visitor(cluster, "dev1")
        self.ask(dev, "db/prod/orders")
        dev.go("request?resource=db/prod/orders")
        dev.sees("Your request is waiting for approval")
        (grant,) = cluster.grants("dev1", "List").grants
        cluster.grants("oncall", "Deny", grant_id=grant.id, comment="not now")
        dev.sees("Recently ended", "Denied")
