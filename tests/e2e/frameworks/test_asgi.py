"""Tests the Python package's ASGI middleware with Starlette and uvicorn. test_asgi_matrix.py has the other servers,
frameworks and Python versions."""

import pytest
from lapse_session.asgi import Middleware

from tests.e2e.frameworks import asgi_scenarios

pytestmark = pytest.mark.no_sanitizer


class StarletteOnUvicorn(asgi_scenarios.Scenarios):
    packages = "starlette==1.11.2", "uvicorn==1.0.0", "wsproto==1.3.2"


@pytest.mark.parametrize("public", ["/", "/healthz", ["healthz"], [""]])
def test_invalid_public_paths_are_rejected(public):
    with pytest.raises(ValueError, match="pass a list of paths"):
        Middleware(None, program="reports", access={}, public=public)
