#!/usr/bin/env bash
# Usage: tests/machines/test_incidents.sh [DIR]
#
# Causes incidents in a cluster of three Debian machines, and resolves them with the unchanged commands of docs/operations/incidents.md and
# restore.md. DIR has the packages (default: build-packages). The script requires root and takes several minutes.

# shellcheck disable=SC2016 # Other shells expand these variables.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/machines.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac

incidents=docs/operations/incidents.md restore=docs/operations/restore.md plan=docs/operations/plan.md

admin() { in_plan; }

may() { admin <<<"lapse check user:dev1 db/prod/orders read" >/dev/null; }
# Requests a new grant for dev1. Prints the error if the request is rejected.
ask() {
  admin <<'END' 2>&1
grant=$(lapse request --resource db/prod/orders --action read --duration 1h --reason "order 4711" --output id --profile dev1)
lapse approve "$grant" --output id
END
}
refused_with() { { ask || true; } | grep -q "$1"; }
until_true() {
  local tries=0
  until "$@"; do
    tries=$((tries + 1))
    [ "$tries" -lt 300 ] || die "timed out waiting for: $*"
    sleep 0.5
  done
}
ready() { admin <<<"lapse cluster status --endpoints $1.example.org:7400 --timeout 5s" >/dev/null 2>&1; }
# No enforcement point runs here, so the restore's own exposure is the only one.
resolve_exposures() {
  local id
  id=$(admin <<<'lapse exposures --output id')
  runbook $restore "Resolve the exposures" | sed "s/ 4711 / $id /" | admin
}

machines_begin "${1:-$root/build-packages}"
say "installing a cluster of three nodes"
machines_start admin backup lapse1 lapse2 lapse3
# The file system is small, so that the test can fill it.
on_machine lapse1 <<<'install -d /var/lib/lapse; mount -t tmpfs -o size=400m tmpfs /var/lib/lapse'
runbook $plan "Install the nodes" | sed 's/--backup .* --packages/--packages/' | admin >"$work/log"
admin <<'END'
for user in dev1 oncall; do
  lapse pki issue user/$user
  lapse profile add $user --endpoints lapse1.example.org:7400,lapse2.example.org:7400,lapse3.example.org:7400 \
    --ca pki/ca.pem --cert pki/$user.pem --key pki/$user.key --yes
done
lapse cluster roles set user:dev1 requester
lapse cluster roles set user:operator operator approver
lapse cluster roles set user:oncall operator approver
END
ask
may || die "dev1 has no access"

say "An operator's certificate is stolen"
admin <<'END'
lapse cluster roles set user:intruder operator --yes --profile oncall
lapse cluster roles set user:dev1 --remove --profile oncall
END
runbook $incidents "An operator's certificate is stolen" | admin
admin <<'END'
! lapse cluster roles list | grep intruder || exit 1
lapse cluster roles list | grep dev1
until lapse whoami --profile oncall --timeout 2s 2>&1 | grep 'refused the handshake'; do sleep 0.2; done
END
# The client may have connected to any node.
refusal_is_logged() {
  local node
  for node in lapse1 lapse2 lapse3; do on_machine $node <<<'journalctl -u lapsed'; done | grep "was revoked by its CA"
}
until_true refusal_is_logged

say "A disk is full"
admin <<<'lapse cluster transfer 1 || lapse cluster status | grep "leader  *node 1"'
on_machine lapse1 <<<'fallocate -l $(($(df --output=avail -B1 /var/lib/lapse | tail -n 1) - 8000000)) /var/lib/lapse/core.1234'
another_leads() { admin <<<'lapse cluster status' | grep -q 'leader  *node [23]'; }
until_true another_leads
ask
mapfile -t steps < <(runbook $incidents "A disk is full")
admin <<<"${steps[0]}" | tee "$work/printed"
grep -q '400M' "$work/printed"
on_machine lapse1 <<<'rm /var/lib/lapse/core.1234'
admin <<<"${steps[1]}"
until_true ready lapse1
on_machine lapse1 <<<'mount -o remount,size=2g /var/lib/lapse' # A restore also keeps the old data.

say "Clocks are wrong"
for node in lapse1 lapse2 lapse3; do
  # A container cannot set the clock or reboot its kernel. The test uses faketime instead, and deletes the node's `clock` file.
  on_machine "$node" <<'END'
apt-get install -q --yes faketime >/dev/null
mkdir -p /etc/systemd/system/lapsed.service.d
echo '+3d' >/etc/lapse/wrong
printf '[Service]\nEnvironment=LD_PRELOAD=%s:libc.so.6 FAKETIME_TIMESTAMP_FILE=/etc/lapse/wrong FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1\n' \
  /usr/lib/*/faketime/libfaketimeMT.so.1 >/etc/systemd/system/lapsed.service.d/clock.conf
systemctl daemon-reload
systemctl stop lapsed
rm /var/lib/lapse/clock*
END
done
for node in lapse1 lapse2 lapse3; do on_machine "$node" <<<'systemctl start lapsed'; done
until_true ready lapse2
until_true refused_with "cluster time is unverified"
! may || die "dev1 got access although the cluster time is unverified"
runbook $incidents "Clocks are wrong" | admin
for node in lapse1 lapse2; do on_machine "$node" <<<'echo +0 >/etc/lapse/wrong'; done
until_true may
on_machine lapse3 <<<'echo +0 >/etc/lapse/wrong'

say "A majority is gone: from a node that is left"
machine_kill lapse2
machine_kill lapse3
runbook $incidents "A majority is gone" | admin | tee "$work/printed"
[ "$(grep -cE 'voter +unreachable' "$work/printed")" = 2 ] || die "the status does not show the lost nodes"
runbook $plan "Restore the cluster" 1 | admin
! admin <<<./run.sh || die "run.sh has continued although the restore awaits its review"
! runbook $plan "Restore the cluster" 3 | admin || die "it opened although old nodes may be running"
refused_with "lapse cluster open" || die "the cluster is open before the review"
! admin <<<'./run.sh open --old-nodes-stopped' || die "it opened without an audit backup"
refused_with "lapse cluster open" || die "the cluster is open without an audit backup"
! admin <<<'./run.sh open --old-nodes-stopped --accept-missing-changes' ||
  die "run.sh has succeeded although two nodes are missing"
resolve_exposures
! may || die "a grant has survived that may have been revoked"
# Simulates an operator who disabled these nodes while they had no network.
rm "$work"/lapse[23]/disk/etc/systemd/system/multi-user.target.wants/lapsed.service
machines_start lapse2 lapse3
admin <<<./run.sh
on_machine lapse2 <<<'ls /var/lib/lapse/.before-restore-*/audit' || die "the old data is gone"
ask
until_true may

say "All operators are locked out"
# The leases from before a restore may still be valid, so the changes cannot be verified yet.
admin <<'END'
lapse cluster roles set user:oncall operator --until committed
lapse cluster roles set user:operator --remove --until committed --cert pki/oncall-new.pem --key pki/oncall-new.key
END
! admin <<<'./run.sh restore survivor' || die "a running cluster was restored because its status was denied"
runbook $incidents "All operators are locked out" | admin
admin <<<'./run.sh open --accept-missing-changes' # The plan has no backup machine yet.
resolve_exposures
admin <<<'lapse cluster roles set user:operator operator approver --until committed'
ask
until_true may

say "All nodes are lost: from a backup"
runbook $plan "Schedule nightly backups" | admin
runbook docs/operations/backup.md "Verify the backups" | on_machine backup | tee "$work/printed"
grep -q '^grants .* 1 in force' "$work/printed" || die "the backup lacks dev1's grant"
for node in lapse1 lapse2 lapse3; do machine_wipe "$node"; done
runbook $plan "Restore the cluster" 2 | admin
runbook $plan "Restore the cluster" 3 | admin
resolve_exposures
ask
until_true may
admin <<<./run.sh
say "all incidents are resolved"
