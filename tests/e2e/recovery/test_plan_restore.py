"""Tests `run.sh restore` and `run.sh open` after mistakes and interruptions. The nodes are real, but each machine is a
directory with a loopback address. tests/machines/test_runbooks.sh restores a cluster on real machines."""

import os
import pathlib
import re
import tempfile
import unittest

import pytest

from tests.support.harness import LAPSE, LAPSED, eventually, free_ports, run

pytestmark = [pytest.mark.no_sanitizer, pytest.mark.long]

HOSTS = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
# These programs replace those that need root or systemd. $MACHINE is the machine's directory.
PROGRAMS = {
    "ssh": r"""export MACHINE=$WORK/$1; shift; exec bash -c "${*//\/etc\/lapse/$MACHINE/etc/lapse}" """,
    "id": "echo 0",
    "chown": "",
    "dpkg-query": "printf 'ii ii ii ii '",
    "runuser": 'exec "${@:4}"',
    "install": '[ "$1" != -d ] || exec mkdir -p -m 700 "${@: -1}"; exec /usr/bin/install "$@"',
    "systemctl": """cd "$MACHINE"
is_active() { ! flock -n lock true; }
case $1 in
is-active) is_active ;;
stop | disable) ! is_active || kill "$(<pid)"; flock lock rm -f pid ;;
restart) systemctl stop && systemctl enable ;;
enable)
  ! is_active || exit 0
  rm -f pid
  flock -o lock sh -c 'echo $$ >pid; exec lapsed --config etc/lapse/lapsed.conf' </dev/null &>>log &
  until [ -s pid ]; do sleep 0.02; done ;;
esac""",
}


def consecutive_ports():
    ports = free_ports(4)
    return ports if ports[3] == ports[0] + 3 else None


class Restore(unittest.TestCase):
    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.dir, self.port = self.work / "prod", eventually("four consecutive ports are free", consecutive_ports)[0]
        self.endpoints = [f"{host}:{self.port}" for host in HOSTS]
        run(LAPSE, "cluster", "plan", "--out", self.dir, "--domain", "example.org", *self.endpoints)
        (self.work / "bin").mkdir()
        for name, text in PROGRAMS.items():
            (self.work / "bin" / name).write_text(f"#!/bin/bash\n{text}\n")
            (self.work / "bin" / name).chmod(0o755)
        (self.work / "passphrase").write_text("a long passphrase\n")
        self.env = os.environ | {
            "PATH": f"{self.work}/bin:{LAPSE.parent}:{LAPSED.parent}:{os.environ['PATH']}",
            "HOME": str(self.work),
            "XDG_CONFIG_HOME": str(self.work / "config"),
            "WORK": str(self.work),
            "SSH": "ssh",
            "LAPSE_PASSPHRASE_FILE": str(self.work / "passphrase"),
        }
        for node, host in enumerate(HOSTS, 1):
            (self.work / host / "run").mkdir(parents=True)
            for name in "install.sh", "common.sh", "lapsed.conf":
                file = self.dir / f"node{node}" / name
                text = file.read_text().replace("[node]\n", "[node]\ndata-dir = /var/lib/lapse\n")
                text = re.sub(r"/(etc|var/lib|run)/lapse", rf"{self.work}/{host}\g<0>", text)
                file.write_text(text.replace("0.0.0.0", host))
            self.addCleanup(self.stop, host)
        self.run_sh("keys", "prepare", "sign", "nodes")

    def stop(self, host):
        run(self.work / "bin/systemctl", "stop", env=self.env | {"MACHINE": str(self.work / host)})

    def run_sh(self, *args, error=None):
        done = run(self.dir / "run.sh", *args, env=self.env, check=error is None)
        if error is not None:
            self.assertNotEqual(done.returncode, 0, done.stdout)
            self.assertIn(error, done.stderr)
        return done

    def lapse(self, *args):
        return run(LAPSE, *args, "--timeout=2m", env=self.env).stdout

    def lock(self, user):
        self.lapse("cluster", "roles", "set", f"user:{user}", "requester", "--yes")
        self.lapse("lock", "subject", f"user:{user}", "--reason=test", "--until=committed")

    def test_a_restore_that_is_corrected_and_interrupted_keeps_the_latest_lock(self):
        backup = self.work / "lapse.backup"
        self.lock("dev1")
        self.lapse("cluster", "backup", backup)
        self.stop(HOSTS[0])
        self.lock("dev2")
        self.stop(HOSTS[1])
        self.stop(HOSTS[2])

        with self.subTest("a damaged backup does not hide the data of the node that was to receive it"):
            intact = backup.read_bytes()
            backup.write_bytes(intact[:-1])
            self.run_sh("restore", backup, error="restore failed on")
            self.assertIn("node1 has data", self.run_sh("restore", backup, "--keep-grants", error="failed on").stdout)

        with self.subTest("the repaired file is read again"):
            backup.write_bytes(intact)
            self.assertIn("restored on node1", self.run_sh("restore", backup, "--keep-grants").stdout)
            self.assertNotIn("remove the directory", self.run_sh(error="a restore is in progress").stderr)

        with self.subTest("the restored backup is not the best survivor"):
            review = self.run_sh("restore", "survivor").stdout
            self.assertIn("user:dev2", review)

        with self.subTest("a second recovery reports the same lost records"):
            lost = re.search(r"after revision \d+ are LOST", review)[0]
            self.assertIn(lost, self.run_sh("restore", "survivor", "--sole-operator").stdout)

        with self.subTest("a command that succeeds without opening the cluster does not complete the restore"):
            self.assertIn("Usage: run.sh", self.run_sh("open", "--help").stdout)
            self.run_sh("open", "-h", error="still closed")

        with self.subTest("an opening that was interrupted is completed"):
            (self.work / "bin/sync").write_text("#!/bin/sh\necho interrupted >&2; exit 1\n")
            (self.work / "bin/sync").chmod(0o755)
            self.run_sh("open", error="interrupted")
            (self.work / "bin/sync").unlink()
            # The final check is not asserted, because it also reports the state of the test machine.
            done = run(self.dir / "run.sh", "open", env=self.env, check=False)
            self.assertIn("== checking", done.stdout, done.stderr)
            self.assertNotIn("for operators only", self.lapse("cluster", "status", "--voters=3"))
            self.assertIn("user:dev2", self.lapse("locks"))
