"""Tests the agent's mode `observe` and marked checks: no request fails, no connection is closed, and no command reports
a false success. Without CAP_NET_ADMIN, the tests are skipped."""

import contextlib
import json
import signal
import subprocess

import grpc
import pytest

from tests.e2e.agent import envoy
from tests.support import aged_state
from tests.support.harness import LAPSE, Cluster, eventually, free_ports, run
from tests.support.observed_site import MAPS, Site
from tests.support.proxies import fetch

NOT_ENDED = 7


@pytest.fixture(scope="module")
def cluster():
    if subprocess.run(["capsh", "--has-p=cap_net_admin"], stderr=subprocess.DEVNULL, check=False).returncode:
        pytest.skip("requires CAP_NET_ADMIN")
    with Cluster(nodes=1) as cluster:
        yield cluster


@contextlib.contextmanager
def open_site(cluster, name, mode, **options):
    """Yields a site whose agent is not started yet, and afterwards removes the agent and its exposures."""
    with Site(cluster, name, mode, **options) as site:
        yield site
        site.agent.stop()
        eventually(f"{name} is deregistered", lambda: all(each.absent_since_ms for each in site.list_instances()))
        for each in cluster.call("operator", "Enforcement", "ListExposures").exposures:
            site.run("exposures", "resolve", each.id, "--include-active", code=0)


def lock(site, user, code, *flags):
    done = site.run("lock", "subject", f"user:{user}", "--yes", *flags, code=code)
    site.cluster.unlock(f"subject:user:{user}")
    return done


def revoke_new_grant(site, code, resource="wiki/home", *flags):
    return site.run("revoke", site.grant("someone", resource).id, *flags, code=code)


def test_an_observing_agent_permits_everything_and_closes_nothing(cluster):
    with open_site(cluster, "permits", "observe") as site:
        earlier = site.visit("dev1")
        site.start()
        counted, plain = site.grant("dev1", max_uses=1), site.grant("dev2")
        visits = [site.visit("dev1"), site.visit("dev1"), site.visit("dev2")]
        assert [each.headers["X-Lapse-Grant"] for each in visits] == [counted.id, counted.id, plain.id]
        assert cluster.grants("operator", "Get", grant_id=counted.id).grant.uses == 0

        denied = {
            "NO_GRANT": site.visit("dev3"),
            "NO_SUBJECT": site.visit(None),
            "NO_MAP": site.visit("dev1", "/other"),
            "BAD_REQUEST": site.visit("dev1", "/wiki/a%2Fb/../c"),
        }
        for reason, visit in denied.items():
            headers = visit.headers
            assert (visit.status, headers["X-Lapse-Decision"], headers["X-Lapse-Reason"]) == (200, "observe", reason)
            assert "X-Lapse-Subject" not in headers and "X-Lapse-Grant" not in headers

        site.run("revoke", plain.id, code=NOT_ENDED)
        site.run("lock", "resource", "web/permits/*", "--yes", code=NOT_ENDED)
        assert site.visit("dev2").status == 200
        site.agent.send(signal.SIGUSR2)
        eventually("the agent has restarted", lambda: "pause_ms=" in site.agent.log())
        site.restart("observe")
        assert all(each.is_open() for each in [earlier, *visits, *denied.values()])


def test_a_list_of_sessions_names_an_observing_agent_and_has_none_of_its_connections(cluster):
    with open_site(cluster, "unlisted", "observe") as site:
        site.start()
        site.grant("dev1")
        visit = site.visit("dev1")
        site.agent.send(signal.SIGUSR2)  # An enforcing agent would now list the connection.
        eventually("the agent has restarted", lambda: "pause_ms=" in site.agent.log())
        for flags in (), ("--point", "unlisted"), ("--resource", "web/unlisted/wiki/home"):
            done = cluster.lapse("operator", "sessions", *flags, "--output", "id", code=9)
            assert not done.stdout and "unlisted (observing)" in done.stderr
        cluster.lapse("operator", "sessions", "terminate", "--point", "unlisted", code=9)
        assert visit.is_open()


def test_an_observing_agent_permits_and_becomes_ready_without_a_cluster(cluster):
    with Site(cluster, "alone", "observe", endpoints=f"127.0.0.1:{free_ports(1)[0]}") as site:
        site.agent.start()
        visit = site.visit("dev1")
        assert (visit.status, visit.headers["X-Lapse-Reason"]) == (200, "STARTING")


def test_G5_no_command_succeeds_for_access_that_is_only_observed(cluster):
    with open_site(cluster, "truth", "observe") as site:
        site.start()
        for flags in (), ("--until", "received"), ("--progress",):
            text = revoke_new_grant(site, NOT_ENDED, "wiki/home", *flags).text
            assert "truth" in text and "only observe" in text
        site.run("lock", "resource", "web/truth/admin", "--yes", "--until", "received", code=NOT_ENDED)
        site.run("revoke", cluster.request_active(resource="web/elsewhere").id, "--until", "received", code=0)
        ended = site.grant("someone")
        cluster.grants("dev1", "Complete", grant_id=ended.id)
        site.run("revoke", ended.id, code=NOT_ENDED)
        assert "OBSERVED" in cluster.lapse("auditor", "evidence", ended.id, code=None).stdout

        site.visit("Seen1")
        lock(site, "seen1", NOT_ENDED, "--until", "received")
        site.visit("seen2", "/no/map")
        site.run("offboard", "user:seen2", "--yes", code=NOT_ENDED)
        site.grant("unseen1")
        assert "Only observed, so no access is denied: web/truth/* at truth." in lock(site, "unseen1", 0).stdout
        observed = json.loads(lock(site, "unseen1", 0, "--output", "json").stdout)["observed"]
        assert observed == [{"point": "truth", "resources": "web/truth/*"}]
        site.run("offboard", "user:unseen2", "--yes", code=0)
        site.run("offboard", "user:unseen1", "--yes", code=NOT_ENDED)  # It revokes a grant in the scope.

        assert " observe " in next(x for x in cluster.output("operator", "points").splitlines() if "truth" in x)
        assert "point truth only observes" in cluster.lapse("operator", "cluster", "status", code=None).stdout
        assert cluster.nodes[0].metric("lapse_exposures") == 0
        (exposure,) = cluster.call("operator", "Enforcement", "ListExposures").exposures
        assert "still reports it" in site.run("exposures", "resolve", exposure.id, code=10).text

        site.agent.send(signal.SIGUSR2)
        eventually("the agent has restarted", lambda: "pause_ms=" in site.agent.log())
        eventually("one instance is left", lambda: [each.can_serve for each in site.list_instances()] == [True])
        lock(site, "seen1", NOT_ENDED)
        lock(site, "unseen3", 0)
        site.agent.stop()
        revoke_new_grant(site, NOT_ENDED, "wiki/home", "--until", "received")
        lock(site, "unseen3", NOT_ENDED)
        site.start()
        lock(site, "unseen3", NOT_ENDED)  # The proxy may have served that user while the agent was stopped.


def test_G5_no_lock_succeeds_after_an_observing_agent_was_killed(cluster):
    with open_site(cluster, "killed", "observe") as site:
        site.start()
        site.restart("observe", signal.SIGKILL)
        lock(site, "unseen", NOT_ENDED)


def test_a_running_agent_reports_its_observation_when_the_feature_level_is_raised():
    class OlderCluster(Cluster):
        init = aged_state.init_at_previous_level

    with OlderCluster(nodes=1) as cluster, Site(cluster, "raised", "observe") as site:
        site.start()
        assert not site.list_observed()
        cluster.lapse("operator", "cluster", "upgrade")
        eventually("the agent has received the new level", lambda: site.list_observed() == ["web/raised/*"])
        revoke_new_grant(site, NOT_ENDED, "wiki/home", "--until", "received")


def test_switching_the_proxy_and_then_the_agent_resets_once_and_enforces(cluster):
    with open_site(cluster, "switch", "observe") as site:
        site.start()
        grant = site.grant("dev1")
        observed = [site.visit(user, f"/wiki/{page}", True) for user in ("dev1", "dev2") for page in ("home", "news")]
        site.visit("dev1")
        site.restart("enforce")
        assert not any(each.is_open() for each in observed)
        supervised = site.visit("dev1")
        eventually("nothing is observed", lambda: not site.list_observed())
        assert supervised.is_open() and site.visit("dev2").status == 403
        assert "Assumed" not in lock(site, "dev2", 0).text
        site.run("revoke", grant.id, code=0)
        assert not supervised.is_open()

        # The stopping agent reports the rollback, because its successor permits requests before it registers.
        site.set_mode("observe")
        site.agent.stop()
        revoke_new_grant(site, NOT_ENDED)


def test_G5_switching_only_the_agent_never_lets_a_revocation_succeed(cluster):
    with open_site(cluster, "half", "observe") as site:
        site.start()
        site.restart("enforce")
        revoke_new_grant(site, NOT_ENDED, "admin")  # No proxy has sent any check.
        site.grant("dev1", "admin")
        site.grant("dev1", max_uses=1)
        marked = [site.visit(user, is_marked=True) for user in ("dev1", "dev1", "dev2")]
        assert [each.status for each in marked] == [200, 200, 403]
        bystander = site.visit("dev1", "/admin/users")
        eventually("only the wiki is observed", lambda: site.list_observed() == ["web/half/wiki/home"])
        revoke_new_grant(site, 0, "admin")
        revoke_new_grant(site, NOT_ENDED, "wiki/home", "--until", "received")
        lock(site, "dev2", NOT_ENDED)
        assert "proxy observes web/half/wiki/home" in cluster.output("operator", "points")
        assert all(each.is_open() for each in marked)

        site.agent.send(signal.SIGUSR2)
        eventually("the agent has restarted", lambda: "pause_ms=" in site.agent.log())
        revoke_new_grant(site, NOT_ENDED)
        bystander = site.visit("dev1", "/admin/users")
        assert site.visit(None).status == 401  # The proxy has switched.
        eventually("nothing is observed", lambda: not site.list_observed())
        assert not any(each.is_open() for each in marked) and bystander.is_open()
        revoke_new_grant(site, 0)


def test_G5_the_switch_of_a_proxy_closes_the_connection_of_a_lost_check(cluster):
    with open_site(cluster, "missed", "enforce") as site:
        site.start()
        site.visit("dev1", is_marked=True)
        site.visit("dev1", "/admin/users", is_marked=True)
        site.visit("dev1", "/admin/users")  # The reset for this resource also closes the wiki's connection.
        eventually("only the wiki is observed", lambda: site.list_observed() == ["web/missed/wiki/home"])
        lost = site.visit("dev2", is_marked=True, is_lost=True)
        site.visit("dev1")
        eventually("nothing is observed", lambda: not site.list_observed())
        assert not lost.is_open()


def test_envoy_marks_a_check_with_a_context_extension(cluster):
    (port,) = free_ports(1)
    messages, services = envoy.load_stubs(cluster.dir)
    with open_site(cluster, "grpc", "observe", settings=f"[ext_authz]\nlisten = 127.0.0.1:{port}") as site:
        site.config.write_text(
            site.config.read_text().replace("proxy = nginx", "proxy = envoy\ntrusted-headers = X-Forwarded-User")
        )

        def check(extensions, headers=None):
            headers = envoy.CLIENT_HEADERS | {"x-forwarded-user": "dev9"} | (headers or {})
            http = {"method": "GET", "path": "/admin/users", "host": "wiki.example", "headers": headers}
            request = messages.CheckRequest(attributes={"request": {"http": http}, "context_extensions": extensions})
            with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
                return services.AuthorizationStub(channel).Check(request, timeout=60)

        site.start()
        permit = check({"lapse-mode": "observe"})
        assert permit.status.code == 0
        assert "x-lapse-subject" not in [each.header.key for each in permit.ok_response.headers]
        assert "x-lapse-subject" in permit.ok_response.headers_to_remove
        site.restart("enforce")
        assert check({}, {"lapse-mode": "observe"}).status.code != 0
        eventually("nothing is observed", lambda: not site.list_observed())
        assert check({"lapse-mode": "observe"}).status.code != 0
        revoke_new_grant(site, NOT_ENDED, "admin")


@pytest.mark.parametrize(
    ("settings", "maps", "word"),
    [
        ("", MAPS + "token = ${header:Authorization}", "a token"),
        ("[local]\nlisten = unix:/run/lapse/local.sock", MAPS, "local.listen"),
        ("[point]\ntermination = sessions", MAPS, "point.termination = sessions"),
    ],
)
def test_an_agent_that_may_be_the_only_protection_refuses_to_observe(cluster, settings, maps, word):
    with Site(cluster, "refuses", "observe", settings=settings, maps=maps) as site:
        done = run(LAPSE, "agent", "--config", site.config, check=False)
        assert done.returncode != 0 and f"point.mode = observe cannot be combined with {word}" in done.stderr


def test_a_reload_does_not_change_the_mode(cluster):
    with open_site(cluster, "reload", "enforce") as site:
        site.start()
        site.set_mode("observe")
        site.agent.send(signal.SIGHUP)
        eventually("the reload has failed", lambda: "point.mode has changed; restart the agent" in site.agent.log())
        assert site.visit("dev1").status == 403 and fetch(site.agent_port, "/readyz")[0] == 200
