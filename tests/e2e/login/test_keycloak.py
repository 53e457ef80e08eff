"""Follows the section "Keycloak" of docs/guides/single-sign-on.md with the Keycloak in KEYCLOAK_HOME.

The tests share one realm, and the last one stops Keycloak. `pytest-3 -s` prints the measurement with 2,000 users."""

import contextlib
import json
import os
import re
import runpy
import shutil
import statistics
import urllib.parse
import urllib.request

import pytest

from tests.e2e.login.keycloak import JAVA_OPTIONS, PASSWORD, Directory, Keycloak
from tests.e2e.login.tcp_service import TcpService, echoes, request
from tests.e2e.scim.senders import ScimCluster
from tests.support import documents
from tests.support.harness import LONG_LEASES, ROOT, eventually, free_ports, run
from tests.support.login_cluster import Person
from tests.support.proxies import Process

pytestmark = pytest.mark.external

PAGE = "docs/guides/single-sign-on.md"
DENIED = 2
SUCCESS = "last_success_timestamp_seconds"
POLICY = """
policy: teams
rules:
  - {name: teams, requesters: [group:/dba, group:/teams/*], resources: [db/*], approval: {automatic: true}}
"""


class SynchronizedRealm:
    """A realm, a cluster and the synchronizer, which are set up with the commands of the guide."""

    def __init__(self, keycloak, stack):
        self.keycloak, self.groups = keycloak, {}
        options = f"ca-file = {keycloak.ca_file}\ntimeout = 25s\n"
        (issuers := keycloak.home / "issuers.conf").write_text(f"[corp]\n{options}[scoped]\n{options}")
        self.cluster = cluster = stack.enter_context(ScimCluster(settings=LONG_LEASES | {"login-issuers": issuers}))
        self.dir = shutil.copytree(ROOT / "dist/keycloak", cluster.dir / "keycloak")
        self.urls = f"{keycloak.url}/realms/corp", f"https://localhost:{cluster.scim_ports[0]}/scim/v2"
        self.ca_file, self.metrics_address = self.dir / "ca.pem", f"127.0.0.1:{free_ports(1)[0]}"
        self.ca_file.write_text(keycloak.ca_file.read_text() + (cluster.pki.dir / "ca.pem").read_text())
        keycloak.admin("POST", "", realm="corp", enabled=True, revokeRefreshToken=True)
        keycloak.token_expiry = 0  # The token lacks the roles for the new realm.
        self.follow_guide()
        stack.callback(self.synchronizer.start().stop)
        (self.dir / "teams.yaml").write_text(POLICY)
        cluster.output("operator", "policy", "apply", self.dir / "teams.yaml")
        cluster.output("operator", "cluster", "roles", "set", "user:*", "requester", "--yes")
        # The tests remove more users than the default limits allow in an hour.
        cluster.output("operator", "lifecycle", "set", "--movers", "20", "--leavers", "20")
        self.service = TcpService(cluster, stack.callback)
        self.bystander = self.start_work("bystander", "/dba")

    def localize(self, text):
        for there, here in {
            "https://keycloak.corp.example": self.keycloak.url,
            "https://lapse.example.org:7404/scim/v2": self.urls[1],
            "/etc/": f"{self.dir}/etc/",
            "/usr/local/": f"{self.dir}/usr/local/",
            "systemctl enable --now lapse-keycloak-sync": "",
        }.items():
            text = text.replace(there, here)
        return text

    def follow_guide(self):
        """Runs the commands, and then creates the process that systemd would start from the installed unit."""
        (self.dir / "issuer.yaml").write_text(self.localize((self.dir / "issuer.yaml").read_text()))
        environment = self.cluster.environment("operator")
        environment["PATH"] += f":{self.keycloak.home}/bin"
        environment |= {"KC_OPTS": f"{JAVA_OPTIONS} -Duser.home={self.dir}", "KC_CLI_PASSWORD": PASSWORD}
        log_in = f"kcadm.sh config credentials --server {self.keycloak.admin_url} --realm master --user admin"
        for block in log_in, *documents.blocks(PAGE, "bash", heading="## Keycloak"):
            run("bash", "-euc", self.localize(block), cwd=self.dir, env=environment)
        unit = self.localize((self.dir / "etc/systemd/system/lapse-keycloak-sync.service").read_text())
        settings = dict(re.findall(r"(?m)^(\w+)=(.*)", unit))
        (credentials := self.dir / "credentials").mkdir()
        for name, path in re.findall(r"LoadCredential=(.*?):(.*)", unit):
            shutil.copy(path, credentials / name)
        self.synchronizer = Process(
            "synchronizer",
            self.cluster.dir,
            "env",
            f"CREDENTIALS_DIRECTORY={credentials}",
            f"SSL_CERT_FILE={self.ca_file}",
            f"SYNC_FLAGS=--interval 1 --metrics {self.metrics_address}",
            "sh",
            "-c",
            f". {settings['EnvironmentFile']} && exec {settings['ExecStart']}",
        )

    def admin(self, method, path, **body):
        return self.keycloak.admin(method, f"/corp{path}", **body)

    def group(self, path):
        parent, _, name = path.rpartition("/")
        if path not in self.groups:
            collection = f"{self.group(parent)}/children" if parent else "/groups"
            self.groups[path] = "/groups/" + self.admin("POST", collection, name=name)
        return self.groups[path]

    def add_user(self, name, group):
        person = Person(self.cluster, name)
        profile = {"username": name, "email": f"{name}@corp.example", "firstName": "Test", "lastName": "User"}
        credentials = [{"type": "password", "value": PASSWORD}]
        person.path = "/users/" + self.admin("POST", "/users", enabled=True, credentials=credentials, **profile)
        self.admin("PUT", person.path + self.group(group))
        return person

    def start_work(self, name, group):
        person = self.add_user(name, group)
        assert f"Groups: group:{group}\n" in self.keycloak.log_in(person)
        return self.service.open_session(person)

    def add_directory(self, url):
        """Makes the realm import users and their groups from LDAP. Returns the path of the provider."""

        def add_component(provider, kind, settings, **more):
            more |= {"providerId": provider, "providerType": f"org.keycloak.storage.{kind}"}
            config = {name: [value] for name, value in settings.items()}
            return self.admin("POST", "/components", name=provider, config=config, **more)

        users = {"vendor": "other", "connectionUrl": url, "authType": "none", "editMode": "READ_ONLY"}
        users |= {"usersDn": "dc=corp", "userObjectClasses": "inetOrgPerson", "uuidLDAPAttribute": "entryUUID"}
        users |= {"usernameLDAPAttribute": "uid", "rdnLDAPAttribute": "uid"}
        groups = {"groups.dn": "dc=corp", "mode": "READ_ONLY", "preserve.group.inheritance": "false"}
        provider = add_component("ldap", "UserStorageProvider", users)
        add_component("group-ldap-mapper", "ldap.mappers.LDAPStorageMapper", groups, parentId=provider)
        return f"/components/{provider}"

    def load_synchronizer(self, monkeypatch):
        """Returns the synchronizer's function for one cycle and its two clients, which run in this process."""
        monkeypatch.setenv("SSL_CERT_FILE", str(self.ca_file))
        program = runpy.run_path(str(self.dir / "lapse-keycloak-sync"))
        return program["synchronize"], *(
            program[kind](urllib.parse.urlsplit(url), (self.dir / "credentials" / secret).read_text().strip())
            for kind, url, secret in zip(("Keycloak", "Scim"), self.urls, ("client-secret", "scim-token"))
        )

    def metric(self, name):
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{self.metrics_address}/metrics") as response:
            return float(re.search(rf"lapse_keycloak_sync_{name} (.*)", response.read().decode())[1])
        return 0

    def wait_cycles(self, n=2):
        target = self.metric("cycles_total") + n
        eventually(f"{n} cycles are complete", lambda: self.metric("cycles_total") >= target, pause_s=0.05)

    @contextlib.contextmanager
    def stopped_after_two_cycles(self):
        self.wait_cycles()
        self.synchronizer.stop()
        try:
            yield
        finally:
            self.synchronizer.start()

    def assert_outage_is_reported(self):
        self.wait_cycles()
        last_success, failures = self.metric(SUCCESS), self.metric("failures_total")
        self.wait_cycles()
        assert self.metric(SUCCESS) == last_success and self.metric("failures_total") > failures


@pytest.fixture(scope="module")
def shared_site(tmp_path_factory):
    if "KEYCLOAK_HOME" not in os.environ:
        pytest.skip("requires an unpacked Keycloak in KEYCLOAK_HOME")
    with contextlib.ExitStack() as stack:
        keycloak = Keycloak(tmp_path_factory.mktemp("keycloak")).start()
        stack.callback(keycloak.stop)
        keycloak.wait_ready()
        yield SynchronizedRealm(keycloak, stack)


@pytest.fixture
def site(shared_site):
    yield shared_site
    assert shared_site.bystander.renew() and echoes(shared_site.bystander.connection)


def assert_access_ends(person):
    eventually(f"the session of {person.name} is closed", lambda: not echoes(person.connection))
    request(person, code=DENIED)


CHANGES = {
    "disabled": ("/dba", lambda site, user, group: site.admin("PUT", user, enabled=False)),
    "deleted": ("/dba", lambda site, user, group: site.admin("DELETE", user)),
    "moved": ("/dba", lambda site, user, group: site.admin("DELETE", user + group)),
    "last-member": ("/teams/eu/web", lambda site, user, group: site.admin("DELETE", user + group)),
    "group-deleted": ("/teams/old", lambda site, user, group: site.admin("DELETE", group)),
}


@pytest.mark.parametrize("name", CHANGES)
def test_a_change_at_keycloak_closes_the_session_within_two_cycles(site, name):
    group, change = CHANGES[name]
    person = site.start_work(name, group)
    site.wait_cycles()
    assert echoes(person.connection) and site.metric(SUCCESS) > 0
    change(site, person.path, site.group(group))
    with site.stopped_after_two_cycles():
        assert_access_ends(person)


def test_a_renewal_detects_a_disabled_user_who_can_later_return(site):
    person = site.start_work("returning", "/dba")
    with site.stopped_after_two_cycles():
        site.admin("PUT", person.path, enabled=False)
        assert echoes(person.connection) and not person.renew()
        assert_access_ends(person)
    site.wait_cycles()
    assert "user:returning" in site.cluster.output("operator", "scim", "leavers")
    site.admin("PUT", person.path, enabled=True)
    site.wait_cycles()
    site.keycloak.log_in(person)
    site.service.open_session(person)
    site.cluster.output("operator", "scim", "check", "keycloak")


def test_only_a_lookup_confirms_a_removal(site, monkeypatch):
    """Runs single cycles in this process, and alters some of their requests to Keycloak."""
    synchronize, keycloak, scim = site.load_synchronizer(monkeypatch)
    get, send = keycloak.request, scim.send

    def run_cycle(pattern, replacement):
        """Returns the methods of the SCIM writes."""
        methods = []
        keycloak.request = lambda method, path, *more: get(method, re.sub(pattern, replacement, path), *more)
        scim.send = lambda method, *more: methods.append(method) or send(method, *more)
        synchronize(keycloak, scim)
        return [method for method in methods if method not in ("GET", "DELETE")]

    leaver, mover = site.start_work("leaver", "/dba"), site.start_work("mover", "/teams/solo")
    with site.stopped_after_two_cycles():
        assert run_cycle("first=0", "first=1") == []
        assert run_cycle(r"(members|users)\?first=0", r"\1?first=9999") == []
        assert run_cycle("/admin/realms/corp", "/admin/realms/missing") == []
        assert run_cycle("/admin/realms/corp", "/admin/realms/master") == []
        assert run_cycle("/admin/", "/unknown/") == []
        site.admin("PUT", leaver.path, enabled=False)
        site.admin("DELETE", mover.path + site.group("/teams/solo"))
        site.add_user("newcomer", "/dba")
        assert run_cycle(leaver.path, "/unknown") == ["PATCH", "POST", "PATCH"]
        assert_access_ends(mover)
        assert echoes(leaver.connection)
    assert_access_ends(leaver)


def test_groups_that_differ_only_in_case_are_both_synchronized(site):
    with site.stopped_after_two_cycles():
        people = {path: site.start_work(f"case-{i}", path) for i, path in enumerate(["/teams/OPS", "/teams/ops"])}
    for path in list(people):
        site.wait_cycles()
        assert site.metric("failures_total") == 0 and all(echoes(each.connection) for each in people.values())
        site.admin("DELETE", people[path].path + site.group(path))
        with site.stopped_after_two_cycles():
            assert_access_ends(people.pop(path))


@pytest.fixture
def directory(site, tmp_path):
    """An LDAP directory whose users are in the group /dba and have open sessions. They are in `directory.people`."""
    directory, names = Directory(tmp_path), ["ldap-stayer", "ldap-leaver", "ldap-mover"]
    directory.load(users=names, members=names)
    with contextlib.ExitStack() as stack:
        stack.callback(directory.start().stop)
        stack.callback(site.admin, "DELETE", site.add_directory(directory.url))
        directory.people = [Person(site.cluster, name) for name in names]
        for person in directory.people:
            assert "Groups: group:/dba\n" in site.keycloak.log_in(person)
            person.id = site.admin("GET", f"/users?username={person.name}")[0]["id"]
            site.service.open_session(person)
        yield directory


def test_an_ldap_outage_delays_only_the_removals_of_the_directory(site, directory, monkeypatch):
    stayer, leaver, mover = directory.people
    local = site.start_work("local-leaver", "/dba")

    def begin_outage():
        directory.stop()
        site.admin("POST", "/clear-user-cache")
        assert not site.admin("GET", f"/users/{stayer.id}")["enabled"]

    site.wait_cycles()
    begin_outage()
    site.admin("PUT", local.path, enabled=False)
    site.assert_outage_is_reported()
    with site.stopped_after_two_cycles():
        assert_access_ends(local)
        for step in f"deactivate user {stayer.id}", f"remove member {stayer.id} of /dba":
            assert f"cannot check or {step}" in site.synchronizer.log()
        assert all(echoes(person.connection) for person in directory.people)

        # The directory recovers between the first lookup of a user and the request for the credentials.
        synchronize, keycloak, scim = site.load_synchronizer(monkeypatch)
        get = keycloak.get

        def recover_before_credentials(path, **query):
            if path.endswith("/credentials") and directory.process is None:
                directory.start()
            return get(path, **query)

        keycloak.get = recover_before_credentials
        synchronize(keycloak, scim)
        assert directory.process and all(echoes(person.connection) for person in directory.people)

        # Keycloak rejects a renewal during the outage, which closes the session but revokes no grant.
        begin_outage()
        assert not stayer.renew()
        eventually("the session is closed", lambda: not echoes(stayer.connection))
        directory.load(users=[stayer.name, mover.name], members=[stayer.name])
        directory.start()
    with site.stopped_after_two_cycles():
        assert_access_ends(leaver)
        assert_access_ends(mover)
        assert site.metric("failures_total") == 0
    site.keycloak.log_in(stayer)
    assert eventually("the grant from before the outage is valid", lambda: site.service.connect(stayer))


def test_a_user_cannot_evade_a_deny_rule_by_changing_the_scopes(site):
    """A second client sends the groups only for an optional scope."""
    client = json.loads((site.dir / "client.json").read_text()) | {"clientId": "scoped"}
    scope = {"name": "groups", "protocol": "openid-connect", "protocolMappers": client.pop("protocolMappers")}
    scope_id = site.admin("POST", "/client-scopes", attributes={"include.in.token.scope": "true"}, **scope)
    site.admin("PUT", f"/clients/{site.admin('POST', '/clients', **client)}/optional-client-scopes/{scope_id}")
    deny = {"name": "no-vendors", "deny": True, "requesters": ["group:/teams/vendors"], "resources": ["db/*"]}
    (policy := site.dir / "vendors.yaml").write_text(json.dumps({"policy": "vendors", "rules": [deny]}))
    vendor, loner = site.add_user("vendor", "/teams/vendors"), site.add_user("loner", "/dba")
    site.admin("DELETE", loner.path + site.group("/dba"))
    issuer = {"issuer": "scoped", "url": site.urls[0], "client_id": "scoped", "scopes": "profile email groups"}
    issuer["person"] = {"name": "preferred_username", "groups": "groups"}
    (file := site.dir / "scoped.yaml").write_text(json.dumps(issuer))
    with contextlib.ExitStack() as stack:
        site.cluster.output("operator", "issuer", "apply", file)
        stack.callback(site.cluster.output, "operator", "issuer", "remove", "scoped", "--accounts")
        site.cluster.output("operator", "policy", "apply", policy)
        for other in "", "%20microprofile-jwt":
            options = {"edit": lambda url: url.replace("%20groups", other), "code": DENIED}
            assert "did not confirm the scope groups." in site.keycloak.log_in(vendor, "--issuer", "scoped", **options)
        for person in vendor, loner:
            site.keycloak.log_in(person, "--issuer", "scoped")
            assert person.renew()
        assert "rule no-vendors denies" in request(vendor, code=DENIED)


def test_a_device_logs_in_with_pkce_and_its_logout_revokes_the_offline_token(site):
    client = site.admin("GET", "/clients?clientId=lapse")[0]
    client["attributes"]["oauth2.device.authorization.grant.enabled"] = "true"
    site.admin("PUT", f"/clients/{client['id']}", **client)
    (file := site.dir / "device.yaml").write_text((site.dir / "issuer.yaml").read_text() + "device: true\n")
    site.cluster.output("operator", "issuer", "apply", file)
    person = site.add_user("device", "/dba")
    site.keycloak.log_in(person, "--device")
    sessions = f"{person.path}/offline-sessions/{client['id']}"
    assert person.renew() and site.admin("GET", sessions)
    person.lapse("logout")
    eventually("the offline session is removed", lambda: not site.admin("GET", sessions))


def test_a_login_survives_a_logout_of_the_browser_session(site):
    person = site.start_work("offline", "/dba")
    for session in site.admin("GET", f"{person.path}/sessions"):
        site.admin("DELETE", f"/sessions/{session['id']}")
    assert person.renew()


def test_the_synchronizer_recovers_from_a_missing_realm(site):
    site.admin("PUT", "", realm="renamed")
    try:
        site.assert_outage_is_reported()
        assert site.service.connect(site.bystander) and not site.bystander.renew()
        last_success = site.metric(SUCCESS)
    finally:
        site.keycloak.token_expiry = 0
        site.keycloak.admin("PUT", "/renamed", realm="corp")
        site.keycloak.token_expiry = 0
    eventually("a cycle succeeds", lambda: site.metric(SUCCESS) > last_success)


def test_2000_users(site):
    person = site.start_work("zz-on-the-last-page", "/dba")
    groups = [f"/teams/t{i}" for i in range(20)]
    with site.stopped_after_two_cycles():
        for group in groups:
            site.group(group)
            users = [{"username": f"{group[7:]}-{i}", "enabled": True, "groups": [group]} for i in range(100)]
            site.admin("POST", "/partialImport", users=users)
    seconds = []
    for _ in range(6):
        site.wait_cycles(1)
        seconds.append(site.metric("cycle_seconds"))
    print(
        f"\n2,000 users: first cycle {seconds[0]:.1f} s, median of the next five {statistics.median(seconds[1:]):.1f} s"
    )
    assert site.metric("failures_total") == 0 and site.synchronizer.log().count("is active") > 2000
    assert echoes(person.connection)
    site.admin("PUT", person.path, enabled=False)
    with site.stopped_after_two_cycles():
        assert_access_ends(person)


def test_a_bystander_keeps_access_through_an_outage(shared_site):
    site = shared_site  # The fixture `site` would renew the login afterwards.
    site.keycloak.stop()
    site.assert_outage_is_reported()
    assert site.service.connect(site.bystander) and not site.bystander.renew() and echoes(site.bystander.connection)
