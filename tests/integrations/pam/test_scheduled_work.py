"""Tests what `lapse agent --check` reports about cron, at and lingering, before and after the tutorial's step.

Each test has a mount namespace in which /etc, /usr and /var are private, and lack these programs. The suite `shells`
tests the programs themselves."""

import os
import subprocess

import pytest

from tests.support import documents
from tests.support.harness import LAPSE, run

pytestmark = pytest.mark.no_sanitizer

PRIVATE_HOST = """
mount -t tmpfs lapse-test layers
for tree in etc usr/bin usr/lib usr/share var/lib var/spool; do
  mkdir -p layers/$tree/upper layers/$tree/work
  mount -t overlay -o lowerdir=/$tree,upperdir=$PWD/layers/$tree/upper,workdir=$PWD/layers/$tree/work lapse-test /$tree
done
rm -rf /etc/{cron,at}.{allow,deny} /usr/bin/{crontab,at} /{etc,usr/lib,usr/share}/{pam.d,polkit-1}
rm -rf /var/spool/{cron,at} /usr/share/dbus-1/system-services /var/lib/systemd/linger
printf '%s:x:%s:1::/:/bin/sh\\n' root 0 daemon 1 dev1 1000 oncall 1001 >/etc/passwd
create() { install -D /dev/null "$1"; }
create /etc/pam.d/sshd
printf '%s required pam_lapse.so\\n' account session >/etc/pam.d/sshd
install_cron() { create /usr/bin/crontab; echo 'account required pam_unix.so' >/etc/pam.d/cron; }
install_at() { create /usr/bin/at; create /etc/at.deny; echo 'account required pam_unix.so' >/etc/pam.d/atd; }
install_polkit() { create /usr/lib/polkit-1/polkitd; create /usr/share/polkit-1/actions/org.freedesktop.login1.policy; }
install_all() { install_cron; install_at; install_polkit; }
"""
RULES = "/etc/polkit-1/rules.d"


@pytest.fixture(scope="module")
def check(tmp_path_factory):
    """Returns a function that runs a script and then the check, and returns the exit code and the findings."""
    if os.geteuid() != 0 or run("unshare", "--mount", "true", check=False).returncode != 0:
        pytest.skip("private mounts require root (CAP_SYS_ADMIN)")
    directory = tmp_path_factory.mktemp("host")
    (directory / "layers").mkdir()
    run(LAPSE, "pki", "init", "--domain=example.org", "--dir", directory / "pki")
    run(LAPSE, "pki", "issue", "host/web1", "--dir", directory / "pki")
    (directory / "agent.conf").write_text(
        f"[cluster]\nendpoints = 127.0.0.1:1\ncertificate = {directory}/pki/web1.pem\nkey = {directory}/pki/web1.key\n"
        f"ca-file = {directory}/pki/ca.pem\n[point]\nid = web1\nscope = host/web1\ntermination = sessions\n"
        f"[local]\nlisten = unix:{directory}/local.sock\n"
    )
    blocks = documents.blocks("docs/guides/tutorial-ssh.md", "bash", "## Protect ssh and sudo")
    (step,) = [block for block in blocks if "cron.allow" in block]
    (directory / "tutorial").write_text(step)

    def run_check(script):
        script = f'{PRIVATE_HOST}\n{script}\nexec "$0" agent --config agent.conf --check'
        command = ["unshare", "--mount", "--propagation", "private", "bash", "-ec", script, LAPSE]
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        assert done.stderr == ""
        return done.returncode, [line for line in done.stdout.splitlines() if ": " in line]

    return run_check


@pytest.mark.parametrize(
    ("script", "open_ways"),
    [
        ("", []),
        ("install_all", ["cron", "atd", "lingering"]),
        ("install_all; . ./tutorial", []),
        (". ./tutorial; install_all", []),
        ("install_all; . ./tutorial; rm /etc/at.allow", ["atd"]),
        ("install_at; rm /etc/at.deny", []),
        ("install_cron; cp /etc/pam.d/sshd /etc/pam.d/cron", []),
        (f"install_all; . ./tutorial; sed -i 's,^,// ,' {RULES}/*", ["lingering"]),
        (f"install_all; . ./tutorial; sed -i s/Result.NO/Result.NOT_HANDLED/ {RULES}/*", ["lingering"]),
        (f"install_all; . ./tutorial; sed s/Result.NO/Result.YES/ {RULES}/*lapse* >{RULES}/00-a.rules", ["lingering"]),
    ],
)
def test_G5_the_check_fails_while_all_users_can_start_work_outside_their_sessions(check, script, open_ways):
    code, findings = check(script)
    assert (code, [line.partition(":")[0] for line in findings]) == (1 if open_ways else 0, open_ways)


def test_only_the_jobs_of_accounts_that_are_not_allowed_are_reported(check):
    code, findings = check(
        """install_all; . ./tutorial
        [ "$(cat /etc/{cron,at}.allow | xargs)" = 'root daemon root daemon' ] || echo 'wrong accounts' >&2
        echo oncall | tee -a /etc/{cron,at}.allow >/dev/null
        . ./tutorial
        for account in root daemon dev1 oncall; do
          create /var/spool/cron/crontabs/$account
          install -D -o $account /dev/null /var/spool/cron/atjobs/a$(id -u $account)
        done
        create /var/lib/systemd/linger/daemon; create /var/lib/systemd/linger/dev1"""
    )
    assert (code, [line.partition(" without a grant")[0] for line in findings]) == (
        0,
        [
            "cron: /var/spool/cron/crontabs/dev1 starts work of dev1",
            "atd: /var/spool/cron/atjobs/a1000 starts work of dev1",
            "lingering: /var/lib/systemd/linger/dev1 starts work of dev1",
        ],
    )
