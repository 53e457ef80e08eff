"""The current programs open the PKI directory, the profiles, the login and the audit files of every supported
release."""

import gzip
import json
import signal

import pytest

from tests.releases.client_files import RECORDS_PER_FILE, REDACTED_TOKEN, ClientCluster, list_profiles
from tests.releases.directories import RecordedDirectory
from tests.releases.recording import SUPPORTED_RELEASES
from tests.support.harness import LAPSE, LAPSED, Pki, eventually, run
from tests.support.login_cluster import Person

pytestmark = pytest.mark.no_sanitizer

# The recorded login certificate has expired by then, so the first command must renew it.
DELAY_S = 2 * 3600


class UnpackedCluster(ClientCluster):
    def __init__(self, release):
        self.expected = json.loads((release / "client.json").read_text())
        self.files = RecordedDirectory(release / "client.tar.xz")
        super().__init__(self.expected["time_s"] + DELAY_S)

    def create_pki(self):
        self.files.unpack(self.dir, "pki")
        self.pki = object.__new__(Pki)
        self.pki.dir = self.dir / "pki"


@pytest.fixture(params=SUPPORTED_RELEASES, ids=lambda path: path.name)
def cluster(request):
    with UnpackedCluster(request.param) as unpacked:
        yield unpacked


def resume(cluster):
    cluster.files.unpack(cluster.dir, "node1")
    cluster.resume()


def read_records(*paths):
    """Returns the audit records in exports, which may be compressed."""
    contents = (gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes() for path in paths)
    lines = (json.loads(line) for text in contents for line in text.splitlines())
    return [(line["record"]["event"], line["record"]["hash"]) for line in lines if "record" in line]


def assert_includes(current, recorded):
    assert {name: current.get(name) for name in recorded} == recorded


def test_the_keys_of_a_pki_directory_sign_and_its_crl_stays_in_force(cluster):
    cluster.pki.issue("renewed", "user/ops")
    cluster.run_pki("login-signer", 2)
    cluster.run_pki("revoke", cluster.pki.dir / "login-signer-2.pem")
    cluster.run_pki("revoke", cluster.pki.dir / "proxy1.pem")
    cluster.create("--recovery-key", cluster.pki.dir / "recovery.pub")
    assert "user:ops" in cluster.output("renewed", "whoami")
    for revoked in "leaver", "proxy1":
        assert "refused the handshake" in cluster.output(revoked, "whoami", code=2)
    eventually("the node logs the reason", lambda: "revoked" in cluster.node.log())

    assert cluster.node.kill(signal.SIGTERM) == 0
    run(LAPSED, "recover", "--yes", "--data-dir", cluster.node.dir)
    cluster.node.launch()
    eventually("the node responds", lambda: cluster.lapse("ops", "policy", "list", code=None).returncode == 0)
    cluster.lapse(
        "ops",
        "cluster",
        "open",
        "--old-nodes-stopped",
        "--recovery-key",
        cluster.pki.dir / "recovery.key",
        "--accept-missing-changes",
    )


def test_the_profiles_connect_and_the_login_is_renewed(cluster):
    resume(cluster)
    (login,) = cluster.query("logins")
    assert_includes(login, cluster.expected["login"])
    # The cluster knows a login by its key. The recorded files therefore get the key and the token of a new login.
    donor, person = Person(cluster, "donor"), Person(cluster, "dev1")
    donor.log_in()
    (name,) = {each["name"] for each in cluster.query("logins")} - {login["name"]}
    (key,) = (text for path, text in cluster.files.contents.items() if path.endswith("/key.pem"))
    cluster.files.rekeying.use_key(key, donor.login_file("key.pem").read_bytes())
    cluster.files.unpack(cluster.dir, "home-dev1")
    state = person.login_file("login.json")
    state.write_text(state.read_text().replace(login["name"], name).replace(REDACTED_TOKEN, donor.refresh_token()))

    for current, recorded in zip(list_profiles(person), cluster.expected["profiles"], strict=True):
        assert_includes(current, recorded)
    assert "user:ops" in person.lapse("whoami")
    assert "user:oncall" in person.lapse("whoami", "--profile", "oncall")
    person.lapse("profile", "use", cluster.login_host)
    assert "user:dev1" in person.lapse("whoami")
    assert person.refresh_token() != donor.refresh_token(), "the provider has exchanged the token"


def test_the_audit_archives_are_verified_and_continued(cluster):
    cluster.files.unpack(cluster.dir, "audit")
    audit = cluster.dir / "audit"
    archive, backup, recorded = audit / "archive", audit / "backup/epoch-1", read_records(audit / "export.jsonl")
    for source, keys in (audit / "export.jsonl", audit / "keys.json"), (backup, backup / "keys"):
        run(LAPSE, "audit", "verify", source, "--keys", keys, "--head", audit / "head.json")
    run(LAPSE, "audit", "verify", archive, "--keys", audit / "keys.json")

    cluster.files.unpack(cluster.dir, "node1")
    signing_key = (cluster.node.dir / "audit.pub").read_text()
    cluster.resume()
    assert (cluster.node.dir / "audit.pub").read_text() == signing_key
    (why,), (recorded_why,) = cluster.query("why", "user:requester1"), cluster.expected["refusals"]
    assert_includes(why["refusals"][0], recorded_why["refusals"][0])

    for number in range(RECORDS_PER_FILE // 2):
        cluster.grant(f"recorded/later-{number}")
    (audit / "keys.json").write_text((audit / "keys.json").read_text() + cluster.output("ops", "audit", "keys"))
    cluster.lapse(
        "ops", "audit", "archive", "--out", archive, "--records", RECORDS_PER_FILE, "--keys", audit / "keys.json"
    )
    cluster.lapse("ops", "audit", "backup", backup.parent, "--records", RECORDS_PER_FILE)
    for directory in archive, backup:
        run(LAPSE, "audit", "verify", directory, "--keys", audit / "keys.json", "--head", audit / "head.json")
        records = read_records(*sorted(directory.glob("*.gz")))
        assert len(records) > len(recorded) and records[: len(recorded)] == recorded
