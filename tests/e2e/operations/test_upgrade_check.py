"""Tests the check that precedes an upgrade of the packages (debian/lapse-client.preinst), in a temporary root.

The installed agent is that of this build, or of the build directory LAPSE_PREVIOUS_BUILD."""

import itertools
import os
import pathlib
import re
import shutil

import pytest

from tests.support.harness import BUILD, LAPSE, LAPSED, ROOT, eventually, run
from tests.support.proxies import Process

pytestmark = pytest.mark.no_sanitizer

PREINST = ROOT / "debian/lapse-client.preinst"
INSTALLED_AGENT = pathlib.Path(os.environ.get("LAPSE_PREVIOUS_BUILD", BUILD)) / "client/lapse-agent"
CHECK_ONLY = "[point]\ntermination = none\n"
PORTS = "[connections]\nports = 1\n"
requires_root = pytest.mark.skipif(os.geteuid() != 0, reason="requires root")


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    directory = tmp_path_factory.mktemp("pki")
    run(LAPSE, "pki", "init", "--domain=example.org", "--dir", directory)
    run(LAPSE, "pki", "issue", "workload/agent", "--dir", directory)
    return directory


class Machine:
    def __init__(self, root, pki):
        self.root, self.pki, self.agents = root, pki, []
        self.config, self.program = root / "etc/lapse/agent.conf", root / "usr/bin/lapse-agent"
        for directory in self.config.parent, self.program.parent, root / "lib/systemd/system":
            directory.mkdir(parents=True)
        shutil.copy(ROOT / "dist/lapse-agent.service", root / "lib/systemd/system")
        shutil.copy(INSTALLED_AGENT, self.program)

    def configure(self, settings, listener="http"):
        self.config.write_text(
            f"[cluster]\nendpoints = 127.0.0.1:1\ncertificate = {self.pki}/agent.pem\nkey = {self.pki}/agent.key\n"
            f"ca-file = {self.pki}/ca.pem\n[point]\nid = web1\nscope = web/*\n"
            f"[{listener}]\nlisten = unix:{self.root}/agent.sock\n{settings}"
        )

    def enable_agent(self):
        run("systemctl", "--root", self.root, "enable", "lapse-agent")

    def start_agent(self):
        agent = Process("agent", self.root, self.program, "--config", self.config).start()
        self.agents.append(agent)
        eventually("the agent listens", lambda: "listening for" in agent.log())
        return agent

    def check(self, *prefix, action="upgrade"):
        """Returns the script's error output, which must be empty exactly if the script succeeds."""
        done = run(*prefix, PREINST, action, env=os.environ | {"DPKG_ROOT": str(self.root)}, check=False)
        assert (done.returncode, done.stdout) == (1 if done.stderr else 0, ""), done.stderr
        return done.stderr


@pytest.fixture
def machine(tmp_path_factory, pki):
    machine = Machine(tmp_path_factory.mktemp("root"), pki)
    yield machine
    for agent in machine.agents:
        agent.stop()


@requires_root
def test_the_rules_refuse_exactly_the_files_that_the_new_agent_rejects(machine):
    machine.enable_agent()
    choices = "", "#ports = 1\n", CHECK_ONLY, PORTS, "  [connections]\r\n\tports: 1\r\n", CHECK_ONLY + PORTS
    proxies = "", "proxy = nginx", "proxy = caddy", "proxy=traefik\nconnection-header=X-Client", "uri-header = X-Uri"
    for proxy, choice in itertools.product(proxies, choices):
        machine.configure(f"{proxy}\n{choice}")
        is_rejected = run(LAPSE, "agent", "--config", machine.config, "--check-config", check=False).returncode != 0
        refusal = machine.check()
        assert (bool(refusal), "the new agent requires" in refusal) == (is_rejected, is_rejected), (proxy, choice)


def test_the_rules_refuse_exactly_the_webhook_secrets_that_the_new_node_rejects(machine):
    config, webhooks, secret = (machine.root / "etc/lapse" / name for name in ("lapsed.conf", "hooks.conf", "secret"))
    (machine.root / "usr/sbin").mkdir()
    (machine.root / "usr/sbin/lapsed").symlink_to(LAPSED)
    shutil.copy(ROOT / "dist/lapsed.service", machine.root / "lib/systemd/system")
    run("systemctl", "--root", machine.root, "enable", "lapsed")
    run(LAPSE, "pki", "issue", "lapse/node/1", "--host", "localhost", "--dir", machine.pki)
    config.write_text(
        f"[node]\nid = 1\ndata-dir = {machine.root}/data\n[tls]\ncertificate = {machine.pki}/1.pem\n"
        f"key = {machine.pki}/1.key\nca-file = {machine.pki}/ca.pem\n[webhooks]\nfile = {webhooks}\n"
    )
    webhooks.write_text(f"[a]\nurl = https://a.example\n[b]\nurl = https://b.example\nsecret-file = {secret}\n")
    secret.touch(0o600)
    valid = "not-base64-" * 3, "whsec_" + "A" * 32 + "\r\n", "whsec_" + "A" * 43, "whsec_" + "A" * 43 + "=\n"
    invalid = "whsec_" + "A" * 28, "whsec_" + "A" * 33, "whsec_" + "B" * 43, "whsec_" + "not-base64-" * 4
    for text in valid + invalid:
        secret.write_text(text)
        checked = run(LAPSED, "--config", config, "--check-config", check=False)
        assert ("whsec_" in checked.stderr, "whsec_" in machine.check()) == (text in invalid,) * 2, checked.stderr


def test_only_the_upgrade_of_an_agent_in_use_is_checked(machine):
    machine.configure("")
    assert machine.check() == ""
    machine.enable_agent()
    assert f"{machine.config}: the new agent requires" in machine.check()
    assert machine.check(action="install") == ""


def test_a_file_that_both_releases_reject_is_refused(machine):
    machine.enable_agent()
    machine.configure(CHECK_ONLY + "nonsense = 1\n")
    assert "point.nonsense: unknown setting" in machine.check()


@requires_root
def test_a_running_agent_must_already_close_the_connections_on_its_ports(machine):
    machine.configure(CHECK_ONLY)
    agent = machine.start_agent()
    assert machine.check() == ""
    machine.configure(PORTS)
    assert "does not close connections" in machine.check()
    agent.stop()
    machine.start_agent()
    assert machine.check() == ""


@requires_root
def test_an_enabled_agent_must_be_able_to_close_connections(machine):
    machine.enable_agent()
    machine.configure(PORTS)
    assert "does not close connections" in machine.check("setpriv", "--bounding-set=-net_admin")


INDENTED_CRL = "  -----BEGIN X509 CRL-----\n"


def test_the_files_of_each_enabled_service_are_checked(machine):
    """tests/e2e/cli/test_inputs.py compares the rules for each kind of file with the programs."""
    files = {
        "lapsed.conf": "[tls]\nca-file = /etc/lapse/overridden.pem\n[webhooks] file = /etc/lapse/ignored.conf\n",
        "lapsed.env": 'LAPSED_TLS_CA_FILE="/etc/lapse/node-ca.pem"\nLAPSED_WEBHOOKS_FILE=/etc/lapse/webhooks.conf\n',
        "node-ca.pem": INDENTED_CRL,
        "webhooks.conf": "[a]\nurl = 'https://a.example'\nsecret-file = /etc/lapse/secret\n",
        "secret": "first line\nsecond line\n",
        "pam-agent.conf": CHECK_ONLY + "[map a]\npublic = yes\npublic = no\n",
        "proxy.conf": "[database a]\nresource = db/a\nresource = db/b\n",
        "probe.conf": "[target a]\nca-file = /etc/lapse/target-ca.pem\nurl = a\nserver = b\n",
        "target-ca.pem": INDENTED_CRL,
        "mcp-a.conf": "[tool a]\naction = 'read'\n",
        "console.env": 'CONSOLE_FLAGS="--applications /etc/lapse/applications.conf"\n',
        "applications.conf": "[application a]\nurl = 'https://a.example'\n",
        "backup.env": "LAPSE_ENDPOINTS=a:1,'b:2\n",
        "archive.env": "",
        "audit-keys.json": "node 1\n",
        "../pam.d/sshd": "account required pam_lapse.so resource=a \\\n  resource=b\n",
        "overridden.pem": INDENTED_CRL,
    }
    (machine.root / "etc/pam.d").mkdir()
    (machine.root / "usr/sbin").mkdir()
    for name, text in files.items():
        (machine.config.parent / name).write_text(text)
    (machine.root / "usr/sbin/lapsed").symlink_to(LAPSED)
    for name in "proxy", "probe", "mcp":  # A build of the core lacks these programs, and only the rules matter here.
        shutil.copy("/bin/true", machine.program.with_name(f"lapse-{name}"))
    for unit in ROOT.glob("dist/lapse*.*"):
        shutil.copy(unit, machine.root / "lib/systemd/system")

    def list_refused():
        return set(re.findall(r"(?m)^\S*/([^/]+): the new release would reject", machine.check()))

    assert list_refused() == {"sshd"}
    units = "lapsed lapse-pam-agent lapse-proxy lapse-probe lapse-mcp@a lapse-console"
    units += " lapse-backup.timer lapse-archive.timer"
    run("systemctl", "--root", machine.root, "enable", *units.split())
    valid = {"lapsed.env", "console.env", "archive.env", "overridden.pem"}
    assert list_refused() == {os.path.basename(name) for name in files} - valid


@requires_root
def test_the_ca_file_of_a_running_agent_is_checked(machine):
    machine.pki = shutil.copytree(machine.pki, machine.root / "pki")
    machine.configure(CHECK_ONLY)
    machine.start_agent()
    with open(machine.pki / "ca.pem", "a") as file:
        file.write(INDENTED_CRL)
    assert f"{machine.pki}/ca.pem: the new release would reject this file" in machine.check()


def test_the_user_of_a_gateways_servers_does_not_change_silently(machine):
    gateway, config = machine.root / "usr/bin/lapse-mcp", machine.root / "etc/lapse/mcp-tickets.conf"
    gateway.write_text("#!/bin/sh\n")  # Like 1.0.0-rc.4, it has no flag --default-user.
    gateway.chmod(0o755)
    config.write_text("[server]\nname = tickets\n")
    for unit in "lapse-mcp@.service", "lapse-mcp-stdio@.service":
        assert machine.check() == ""
        shutil.copy(ROOT / "dist" / unit, machine.root / "lib/systemd/system")
        run("systemctl", "--root", machine.root, "enable", unit.replace("@", "@tickets"))
    remedy = re.search(r"section (\[\w+\]):\s+(.*)", machine.check())
    assert remedy.groups() == ("[server]", "user = lapse-mcp-stdio")
    config.write_text(f"[server]\nname = tickets\n{remedy[2]}\n")
    assert machine.check() == ""
    config.write_text("[server]\nname = tickets\n")
    gateway.write_text(f"#!/bin/sh\nexec {LAPSE} mcp --help\n")
    assert machine.check() == ""


def build_packages(machine, version, pre_depends):
    """Builds a tiny package for each that requires lapse-client, and returns the files. Like the scripts of debhelper,
    each postinst would restart a service, also after a failed upgrade."""
    files = []
    for stanza in (ROOT / "debian/control").read_text().split("\n\n")[1:]:
        name = re.search(r"(?m)^Package: (.*)", stanza)[1]
        relations = re.findall(r"(?m)^((?:Pre-)?Depends): (lapse-\w+) \(= ", stanza)
        if name != "lapse-client" and not relations:
            continue
        tree = machine.root / f"packages/{name}_{version}"
        (tree / "DEBIAN").mkdir(parents=True)
        (tree / f"{name}.version").write_text(version)
        fields = {field if pre_depends else "Depends": f"{other} (= {version})" for field, other in relations}
        fields |= {"Package": name, "Version": version, "Architecture": "all", "Maintainer": "a", "Description": "b"}
        (tree / "DEBIAN/control").write_text("".join(f"{field}: {value}\n" for field, value in fields.items()))
        if name != "lapse-client":
            (tree / "DEBIAN/postinst").write_text(f"#!/bin/sh\necho {name} >>{machine.root}/restarts\n")
            (tree / "DEBIAN/postinst").chmod(0o755)
        elif pre_depends:
            shutil.copy(PREINST, tree / "DEBIAN/preinst")
        run("dpkg-deb", "-Znone", "--build", tree)
        files.append(f"{tree}.deb")
    return files


@requires_root
@pytest.mark.parametrize("tool", ["apt", pytest.param("dpkg", marks=pytest.mark.long)])
def test_G11_a_refused_upgrade_replaces_and_restarts_nothing_and_names_its_remedy(machine, tool):
    root = machine.root
    for directory in "var/lib/dpkg", "var/cache/apt/archives", "var/log/apt", "etc/apt/preferences.d":
        (root / directory).mkdir(parents=True)
    options = f"--root={root}", "--force-script-chrootless", "--force-unsafe-io", f"--log={root}/dpkg.log"
    (root / "apt.conf").write_text(f'Dir "{root}";\n' + "".join(f'DPkg::Options:: "{each}";\n' for each in options))

    def install(files, tool=tool):
        apt = "env", f"APT_CONFIG={root}/apt.conf", "apt-get", "install", "--yes", "--no-remove", "--allow-downgrades"
        return run(*(apt if tool == "apt" else ("dpkg", *options, "--install")), *files, check=False)

    def assert_installed(version):
        states = run("dpkg-query", f"--root={root}", "-Wf", "${db:Status-Abbrev}${Version}\n").stdout.splitlines()
        assert states == [f"ii {version}"] * len(old)
        assert [file.read_text() for file in root.glob("*.version")] == [version] * len(old)

    old, new = build_packages(machine, "1", pre_depends=False), build_packages(machine, "2", pre_depends=True)
    assert install(old, "dpkg").returncode == 0
    (root / "restarts").unlink()
    machine.enable_agent()
    machine.configure("")

    refused = install(new)
    assert refused.returncode != 0
    assert_installed("1")
    assert not (root / "restarts").exists()

    remedy = re.search(r"section (\[\w+\]):\s+(.*)", refused.stdout + refused.stderr)
    machine.configure(f"{remedy[1]}\n{remedy[2]}\n")
    run(machine.program, "--config", machine.config, "--check-config")
    if tool == "dpkg":
        assert install([file for file in new if "lapse-client" in file]).returncode == 0
    for files, version in (new, "2"), (old, "1"):
        done = install(files)
        assert done.returncode == 0, done.stdout + done.stderr
        assert_installed(version)
