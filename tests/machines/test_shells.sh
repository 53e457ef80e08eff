#!/usr/bin/env bash
# Usage: tests/machines/test_shells.sh [DIR]
#
# Tests ssh and sudo with pam_lapse on a machine with systemd logins (pam_systemd), set up as docs/guides/tutorial-ssh.md describes. A revocation
# must terminate every process that a session has started, without causing problems for systemd. DIR has the packages (default: build-packages, the
# output of scripts/package). The machine is a container (see tests/machines/machines.sh). The script requires root and takes one or two minutes.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/machines.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac

machine_packages+=(libpam-systemd at cron polkitd)
machines_begin "${1:-$root/build-packages}"
say "starting a machine"
machines_start web1

say "setting up a node, ssh and sudo as docs/guides/tutorial-ssh.md describes"
on_machine web1 <<'END'
apt-get install -q --yes libpam-systemd sudo ./lapse-client_*.deb ./lapse-server_*.deb >installed
useradd --create-home --shell /bin/bash dev1
mkdir -p -m 750 /etc/sudoers.d
echo 'dev1 ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/dev1
install -d -m 700 -o dev1 /home/dev1/.ssh
runuser -u dev1 -- ssh-keygen -q -t ed25519 -N '' -f /home/dev1/.ssh/id_ed25519
install -m 600 -o dev1 /home/dev1/.ssh/id_ed25519.pub /home/dev1/.ssh/authorized_keys
cat >/usr/local/bin/in-session <<'SH'
#!/bin/sh
# The session starts an orphaned process that ignores signals.
(setsid sh -c 'trap : HUP TERM; while :; do sleep 0.1; done' marker >/dev/null 2>&1 &)
exec sleep "$1"
SH
chmod +x /usr/local/bin/in-session
cat >functions <<'SH'
by_ssh() { runuser -u dev1 -- ssh -o StrictHostKeyChecking=no localhost "$@"; }
ask() {
  grant=$(lapse request --resource host/web1 --action ssh,sudo --duration 15m --reason "disk full" --output id --profile dev1)
  lapse approve "$grant" --profile operator >approved
}
revoke() { lapse revoke "$grant" --reason "made room" --profile operator; }
marked() { pgrep -fc '^sh -c .* marker$' || true; }
until_marked() { until [ "$(marked)" = "$1" ]; do sleep 0.1; done; }
SH
END
{ runbook docs/getting-started/install.md "Start a node"; runbook docs/guides/tutorial-ssh.md "Protect ssh and sudo" 1 2; } | on_machine web1 >"$work/printed"

say "a revocation terminates every process of a login, including those under sudo"
on_machine web1 <<'END'
. ./functions
for way in "" "sudo -n" "sudo -n -i" "sudo -n -u games"; do
  ask
  by_ssh "$way in-session 600" &
  until_marked 1
  systemctl daemon-reload
  [ "$(marked)" = 1 ]
  revoke
  [ "$(marked)" = 0 ]
  wait || true
done
END

say "processes that outlive a closed login are reported"
on_machine web1 <<'END'
. ./functions
ask
by_ssh in-session 0
[ "$(marked)" = 1 ]
! revoke >said 2>&1 || exit 1
grep 'kept running after the session was closed' said
pkill -KILL -f '^sh -c .* marker$'
END

say "services of dev1's systemd instance are reported, unless they stop with the login"
on_machine web1 <<'END'
. ./functions
by_systemd() { pgrep -fc '^/usr/bin/sleep 601$' || true; }
begin_service() {
  ask
  by_ssh "systemd-run --user sleep 601; sleep 600" &
  until [ "$(by_systemd)" = 1 ]; do sleep 0.1; done
}
begin_service
! revoke >said 2>&1 || exit 1
grep "started by the user's systemd" said
until [ "$(by_systemd)" = 0 ]; do sleep 0.1; done
mkdir -p /etc/systemd/logind.conf.d
printf '[Login]\nUserStopDelaySec=0\n' >/etc/systemd/logind.conf.d/lapse.conf
systemctl restart systemd-logind
begin_service
revoke
[ "$(by_systemd)" = 0 ]
wait || true
END

say "dev1 cannot hand work to cron, at or a lingering systemd instance, although they are installed later"
on_machine web1 <<<'apt-get install -q --yes --no-install-recommends at cron polkitd >installed'
runbook docs/guides/tutorial-ssh.md "Protect ssh and sudo" 2 | grep -F /usr/lib/pam.d/polkit-1 | on_machine web1
on_machine web1 <<'END'
. ./functions
agent_check() { lapse agent --config /etc/lapse/pam-agent.conf --check; }
commands=('echo "@yearly true" | crontab -' 'echo true | at now + 1 year' 'loginctl --no-ask-password enable-linger')
agent_check
ask
for command in "${commands[@]}"; do ! by_ssh "$command" || exit 1; done
runuser -u games -- sh -c "${commands[0]}"
mkdir removed
mv /etc/{cron,at}.allow /etc/polkit-1/rules.d/*lapse* removed
systemctl restart polkit
for command in "${commands[@]}"; do by_ssh "$command"; done
! agent_check >checked || exit 1
[ "$(grep -c 'after a revocation' checked) $(grep -c 'starts work of dev1' checked)" = '3 3' ]
loginctl disable-linger dev1
until [ -z "$(pgrep -u dev1)" ]; do sleep 0.1; done
revoke
END

say "no process remains, and systemd reports no problem"
on_machine web1 <<'END'
until [ -z "$(loginctl list-sessions --no-legend)" ]; do sleep 0.1; done
until [ -z "$(find /sys/fs/cgroup -name 'lapse-????????????????????????????????')" ]; do sleep 0.1; done
systemctl is-system-running
! journalctl --quiet --boot --grep 'cgroup' --priority warning || exit 1
END
say "shells end with their grants"
