"""Runs the run.sh of `lapse cluster plan` with real nodes, agents and backup jobs, but without root or containers. Each
machine is a directory with a loopback address. tests/machines/ runs plans under systemd."""

import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import unittest

from tests.support.harness import FAKETIME, LAPSE, LAPSED, eventually, free_ports, run

NODES = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
# All steps except `check`, which also reports the state of the machine that runs the test.
STEPS = "keys", "prepare", "sign", "nodes", "others", "revoke"
SERVICES = "lapse-agent", "lapsed"
# These programs replace those that need root or systemd. $MACHINE is the machine's directory.
PROGRAMS = {
    "ssh": r"""export MACHINE=$WORK/$1; shift; mkdir -p "$MACHINE"/{run,var/lib}
exec bash -c "${*//\/etc\/lapse/$MACHINE/etc/lapse}" """,
    "id": "echo 0",
    "chown": "",
    "dpkg-query": "printf 'ii ii ii ii '",
    "journalctl": 'tail -n 5 "$MACHINE/$2.log"',
    "runuser": 'exec "${@:4}"',
    "install": '[ "$1" != -d ] || exec mkdir -p -m 700 "${@: -1}"; exec /usr/bin/install "$@"',
    "systemctl": r"""cd "$MACHINE"
unit=${*: -1}
is_active() { ! flock -n "$unit.lock" true; }
stop() { ! is_active || kill "$(<"$unit.pid")"; flock "$unit.lock" rm -f "$unit.pid"; }
start_service() {
  ! is_active || return 0
  rm -f "$unit.pid"
  flock -o "$unit.lock" sh -c 'echo $$ >"$0.pid"; exec "$@"' "$unit" "$@" </dev/null &>>"$unit.log" &
  until [ -s "$unit.pid" ]; do sleep 0.02; done
}
run_job() {
  mkdir -p var/lib/lapse-backup
  echo exit-code >"$unit.result"
  env $(sed "s,=/etc,=$MACHINE/etc," etc/lapse/backup.env) "$@" --timeout 2m &>>"$unit.log" &&
    echo success >"$unit.result"
}
start() {
  case $unit in
  lapsed) start_service lapsed --config etc/lapse/lapsed.conf ;;
  lapse-agent) mkdir -p -m 700 {run,var/lib}/lapse-agent && start_service lapse agent --config etc/lapse/agent.conf ;;
  lapse-backup) run_job lapse cluster backup var/lib/lapse-backup ;;
  lapse-audit-backup) run_job lapse audit backup var/lib/lapse-backup/audit ;;
  esac
}
case $* in
is-active*) is_active ;;
stop* | disable*) stop ;;
restart*) stop && start ;;
enable*) start ;;
reload*) kill -HUP "$(<"$unit.pid")" ;;
show*InvocationID*) ! is_active || cat "$unit.pid" ;;
show*Result*) cat "$unit.result" ;;
esac""",
}


def consecutive_ports():
    ports = free_ports(4)
    return ports if ports[3] == ports[0] + 3 else None


class PlannedCase(unittest.TestCase):
    """`self.dir` is the plan, and `self.work / HOST` is the root directory of a machine."""

    def setUp(self):
        self.work = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.dir, self.port = self.work / "prod", eventually("four consecutive ports are free", consecutive_ports)[0]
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
        self.addCleanup(self.stop_all)

    def install(self, hosts, *flags):
        """Creates and runs a plan with nodes on these hosts."""
        self.plan("--domain", "example.org", *(f"{host}:{self.port}" for host in hosts), *flags)
        self.run_sh(*STEPS)

    def plan(self, *args):
        """Runs `lapse cluster plan`, and moves the paths and addresses in its files to the simulated machines.
        New agents are check-only."""
        run(LAPSE, "cluster", "plan", "--out", self.dir, *args)
        system_paths = r"(?<=[\s\"=>:])/(etc|var/lib|run)/lapse"
        for script in *self.dir.glob("**/install.sh"), *self.dir.glob("**/common.sh"):
            script.write_text(re.sub(system_paths, r"$MACHINE\g<0>", script.read_text()))
        for config in *self.dir.glob("node*/lapsed.conf"), *self.dir.glob("agent-*/agent.conf"):
            is_node, text = config.name == "lapsed.conf", config.read_text()
            host = (config.parent / "names").read_text().strip() if is_node else config.parent.name[len("agent-") :]
            text = re.sub(rf"{self.work}/[\d.]+", "", text)  # A new node has the settings of the first one.
            text = text.replace("# termination =", "termination = none")
            if "data-dir" not in text:
                text = text.replace("[node]\n", "[node]\ndata-dir = /var/lib/lapse\n")
            text = re.sub(system_paths, rf"{self.work}/{host}\g<0>", text).replace(":7482", f":{self.port}")
            config.write_text(re.sub(r"(?m)^(client|peer|http|login|listen) = [\d.]+:", rf"\1 = {host}:", text))

    def run_sh(self, *args, error=None):
        """Runs run.sh. With `error`, it must fail with this string in its standard error."""
        done = run(self.dir / "run.sh", *args, env=self.env, check=error is None)
        if error is not None:
            self.assertNotEqual(done.returncode, 0, done.stdout)
            self.assertIn(error, done.stderr)
        return done

    def run_until_check(self, *args):
        """Runs a command of run.sh that includes the step `check`. All other steps must succeed."""
        done = run(self.dir / "run.sh", *args, env=self.env, check=False)
        self.assertIn("== checking", done.stdout, done.stderr)
        return done

    def lapse(self, *args, user=None):
        """Runs a command as the plan's operator, or with pki/USER.pem, and returns its output."""
        files = ["--cert", self.dir / f"pki/{user}.pem", "--key", self.dir / f"pki/{user}.key"] if user else []
        return run(LAPSE, *args, *files, "--timeout=2m", env=self.env).stdout

    def list_json(self, *args):
        return [json.loads(line) for line in self.lapse(*args, "--output=json").splitlines()]

    def issue(self, user, name=None):
        run(LAPSE, "pki", "issue", f"user/{user}", "--name", name or user, "--dir", self.dir / "pki", env=self.env)

    def is_revoked(self, certificate):
        done = run("openssl", "verify", "-crl_check", "-CAfile", self.dir / "pki/ca.pem", certificate, check=False)
        return "certificate revoked" in done.stderr

    def systemctl(self, host, *args, check=True):
        env = self.env | {"MACHINE": str(self.work / host)}
        if args[0] == "stop":  # The semaphore of libfaketime may be gone during the cleanup.
            env.pop("LD_PRELOAD", None)
        return run(self.work / "bin/systemctl", *args, env=env, check=check).returncode == 0

    def stop(self, host):
        for service in SERVICES:
            self.systemctl(host, "stop", service)

    def stop_all(self):
        for service in SERVICES:
            for machine in self.work.glob("127.*"):
                self.systemctl(machine.name, "stop", service)

    def wipe(self, host):
        """Replaces a machine with a new one."""
        self.stop(host)
        shutil.rmtree(self.work / host)

    def reboot_on_day(self, day):
        """Restarts all machines this many days after the test has begun. A service that cannot start stays down."""
        running = list(self.work.glob("127.*/*.pid"))
        self.stop_all()
        if "FAKETIME_SHARED" not in self.env:
            # libfaketime needs a semaphore. Without an owner that outlives the test, a subshell would delete it.
            # The owner fails if a killed process with the same PID has left its semaphore behind.
            remove_stale = "rm -f /dev/shm/sem.faketime_sem_$$ /dev/shm/faketime_shm_$$"
            command = "sh", "-c", f"{remove_stale}; exec faketime -m -f +0 sh -c 'echo $FAKETIME_SHARED; exec cat'"
            owner = self.enterContext(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            self.env["FAKETIME_SHARED"] = owner.stdout.readline().decode().strip()
        self.env |= {"LD_PRELOAD": FAKETIME, "FAKETIME": f"+{day}d", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        for file in self.work.glob("127.*/var/lib/lapse/clock"):
            file.unlink()
        for file in running:
            self.systemctl(file.parent.name, "enable", file.stem)

    @contextlib.contextmanager
    def copy_without(self, *patterns):
        """Continues in a copy of the plan that lacks these files, like an older checkout."""
        original, self.dir = self.dir, self.work / "checkout"
        shutil.copytree(original, self.dir, ignore=shutil.ignore_patterns(*patterns))
        try:
            yield
        finally:
            shutil.rmtree(self.dir)
            self.dir = original
