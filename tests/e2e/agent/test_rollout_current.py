"""Follows docs/guides/rollout.md with HAProxy, and with current releases of Caddy, Traefik and Envoy from PATH."""

import pytest

from tests.e2e.agent.rollout import roll_out
from tests.support import reverse_proxies

pytestmark = pytest.mark.external


@pytest.mark.parametrize("name", ["HAProxy", "Caddy", "Traefik", "Envoy", "EnvoyGrpc"])
def test_a_rollout_fails_only_the_requests_that_it_must(name):
    roll_out(getattr(reverse_proxies, name))
