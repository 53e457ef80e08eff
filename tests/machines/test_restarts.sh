#!/usr/bin/env bash
# Usage: tests/machines/test_restarts.sh [BUILD]
#
# Tests under systemd that the units of dist/ restart a node and an agent after transient errors, and not after permanent ones. It also tests
# how a plan reads the state of these units. BUILD has the programs (default: build). The machine is a container (see
# tests/machines/machines.sh). The script requires root and Debian 12, and takes about three minutes.
# shellcheck disable=SC2016
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/machines.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac

build=${1:-$root/build}
machines_begin_build "$build" "$build/tests/next/lapsed-next"
machines_start admin

# Runs a script on the machine, in the plan's directory and with these functions.
with_helpers() {
  { cat <<'END'; cat; } | in_plan
show() { systemctl show --value -p "$2" "$1"; }
fail() { echo "$2" >&2; journalctl -u "$1" -n 20 -o cat >&2; exit 1; }
# wait_for UNIT CONDITION...
wait_for() {
  local deadline=$((SECONDS + 180))
  until "${@:2}"; do ((SECONDS < deadline)) || fail "$1" "$1: timeout while waiting for: ${*:2}"; sleep 0.1; done
}
is_in_state() { [ "$(show "$1" ActiveState)" = "$2" ]; }
has_restarted_twice() { ! is_in_state "$1" failed || fail "$1" "$1 stays down"; [ "$(show "$1" NRestarts)" -ge 2 ]; }
start_again() { systemctl stop "$1"; systemctl reset-failed "$1" 2>/dev/null || true; systemctl start --no-block "$1"; }
# recovers UNIT FILE COMMAND: starts the unit after the command has damaged the file, and then repairs only the file.
recovers() {
  echo "$1: $3"
  cp -p "$2" /root/saved
  systemctl stop "$1"
  file=$2 sh -c "$3"
  start_again "$1"
  wait_for "$1" has_restarted_twice "$1"
  cp -p /root/saved "$2"
  wait_for "$1" is_in_state "$1" active
}
# stays_down UNIT EXIT-CODE MESSAGE: a unit is in the state "failed" only if systemd has scheduled no restart.
stays_down() {
  wait_for "$1" is_in_state "$1" failed
  [ "$(show "$1" ExecMainStatus) $(show "$1" NRestarts)" = "$2 0" ] || fail "$1" "$1 did not exit once with code $2"
  wait_for "$1" sh -c 'journalctl -u "$0" -o cat | grep -q "$1"' "$1" "$3"
  echo "$1: stays down with code $2: $3"
}
END
}

say "installing a node, an agent and backups with a plan"
in_plan <<'END' >"$work/printed" 2>&1 || die "$(tail -n 20 "$work/printed")"
systemd-sysusers
lapse cluster plan --out prod admin.example.org --agent 'admin.example.org/web/*' --backup admin.example.org
sed -i 's/^# termination =$/termination = none/' prod/agent-*/agent.conf
prod/run.sh keys prepare sign nodes others
END

say "late and half-written files are retried"
with_helpers <<'END'
another_key='openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 >$file'
recovers lapsed /etc/lapse/node.pem 'rm $file'
recovers lapsed /etc/lapse/node.key "$another_key"
recovers lapsed /etc/lapse/node.key 'chown root $file'
recovers lapsed /etc/lapse/authorities.pem 'truncate -s 100 $file'
recovers lapsed /etc/lapse/login-signer.key "$another_key"
recovers lapsed /etc/lapse/lapsed.conf 'sed -i "s/^client = .*/client = late.example.org:7400/" $file'
recovers lapse-agent /etc/lapse/agent.pem 'rm $file'
recovers lapse-agent /etc/lapse/agent.pem 'truncate -s 0 $file'
recovers lapse-agent /etc/lapse/agent.key "$another_key"
recovers lapse-agent /etc/lapse/ca.pem 'rm $file'
END

say "a plan reports a pending restart until it has happened, and repeats a backup only if the last one has failed"
with_helpers <<'END'
backup_run() { show lapse-backup ExecMainStartTimestampMonotonic; }
before=$(backup_run)
sed -i 's/^\[point\]$/&\nlease-ms = 10000/' agent-*/agent.conf
for _ in 1 2; do ./run.sh others | grep 'has new settings'; done
systemctl restart lapse-agent
wait_for lapse-agent sh -c 'journalctl -u lapse-agent -o cat | grep -q kept_sessions='
./run.sh others >../printed
! grep 'has new settings' ../printed || exit 1
[ "$(backup_run)" = "$before" ]

mv /etc/lapse/backup.env /root
sed 's,^LAPSE_KEY=.*,LAPSE_KEY=/missing.key,' /root/backup.env >/etc/lapse/backup.env
systemctl start --no-block lapse-backup
wait_for lapse-backup sh -c '[ "$(systemctl show --value -p Result lapse-backup)" = exit-code ]'
! ./run.sh others 2>../printed || exit 1
grep 'backup.env was changed on this machine' ../printed
grep 'missing.key' ../printed
mv /root/backup.env /etc/lapse
./run.sh others
END

say "permanent errors are not retried"
with_helpers <<'END'
for service in lapsed:lapsed:78 lapse-agent:agent:5; do
  IFS=: read -r unit name code <<<"$service"
  cp "/etc/lapse/$name.conf" /root/saved
  printf '[log]\nlevel = loud\n' >>"/etc/lapse/$name.conf"
  start_again "$unit"
  stays_down "$unit" "$code" loud
  cp /root/saved "/etc/lapse/$name.conf"
  systemctl start "$unit"
done

./run.sh others >/dev/null # Waits until the agent has registered.
sed '/^state-directory/d; /^\[metrics\]/,$d; s,unix:/run/lapse-agent,unix:/tmp,' /etc/lapse/agent.conf >/etc/lapse/twin.conf
systemd-run --quiet --unit twin --uid lapse-agent lapse-agent --config /etc/lapse/twin.conf
stays_down lapse-agent 5 'another process has registered'
systemctl stop twin

systemctl stop lapsed
segment=$(find /var/lib/lapse -name '*.segment' | sort | head -n 1)
cp "$segment" /root/saved
printf XXXX | dd of="$segment" bs=1 seek=64 conv=notrunc status=none
start_again lapsed
stays_down lapsed 65 segment
cp /root/saved "$segment"

# This case is last, because the node then rejects its snapshot before it reads the Raft log.
mv /usr/sbin/lapsed /root
cp /usr/bin/lapsed-next /usr/sbin/lapsed
systemctl start lapsed
lapse cluster status --voters 1 --timeout 3m >/dev/null
lapse cluster upgrade --timeout 3m
systemctl stop lapsed
mv /root/lapsed /usr/sbin
start_again lapsed
stays_down lapsed 78 'feature level'
END
say "systemd retries exactly the transient errors"
