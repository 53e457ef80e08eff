"""The Denials page."""

import pytest

from tests.integrations.console.pages.case import Pages
from tests.support.harness import eventually
from tests.support.point import Point

pytestmark = pytest.mark.external

DENIALS = [
    {"subject": "user:dev1", "resource": "web/wiki/home", "reason": "NO_GRANT", "count": 1204, "observed": True},
    {"subject": "user:dev2", "resource": "web/wiki/" + "long" * 30, "reason": "STALE", "count": 17, "observed": True},
    {"subject": "user:dev2", "resource": "web/admin", "reason": "REVOKED", "count": 2, "terminated": True},
    {"subject": "user:<b>name</b>", "resource": "web/admin", "reason": "LOCKED", "count": 1},
    {"reason": "NO_MAP", "action": "", "count": 31, "observed": True},
]


class Denials(Pages):
    def test_the_page_shows_the_rows_their_remedies_and_the_gaps(self):
        cluster = self.cluster_of(1)
        auditor = self.visitor(cluster, "auditor")
        auditor.press("Denials")
        auditor.sees("No denial is recorded", "no enforcement point was running")
        with Point(cluster, "edge-1", scope=["web/*"]) as point:
            for denial in DENIALS:
                point.send(refusal={"action": "read"} | denial)
            point.deregister()
            eventually("the point has left", lambda: not point.reader.is_alive())
        auditor.types("Resource", "web/*")
        auditor.press("Search")
        auditor.sees("5 rows", "1,204", "Observed", "not mapped", "<b>name</b>", "lapse request --subject user:dev1")
        auditor.sees("The counts are incomplete", "edge-1 stopped before it had sent its last report")
        self.nothing_serious(auditor, "denials")
        auditor.types("Resource", "web/admin")
        auditor.press("Search")
        auditor.sees("3 rows")
