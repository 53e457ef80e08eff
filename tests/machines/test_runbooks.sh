#!/usr/bin/env bash
# Usage: tests/machines/test_runbooks.sh [DIR]
#
# Runs the commands of docs/operations/plan.md and its runbooks unchanged on Debian machines (machines.sh).
# Meanwhile, one user works in a database, five agents check that user's access to a web service, and other grants are
# issued and revoked. The cluster is installed from the packages of the previous release, which the script builds from
# the Git history. It is then upgraded to the packages in DIR (default: build-packages, the output of scripts/package),
# rolled back, and upgraded again. The script requires root, and takes about half an hour.

# shellcheck disable=SC2016 # Other shells expand these variables.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/machines.sh"
. "$root/tests/releases/previous.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
webs=(web{1..5}) checking=()
new=${1:-$root/build-packages} old=$previous-packages

# Runs a section of a runbook on the administration machine.
follow() {
  say "$1: ${*:2}"
  runbook "docs/operations/$1" "${@:2}" | in_plan 2>&1 | tee "$work/printed"
}

printed() {
  grep -qE "$1" "$work/printed" || die "the expected output is missing: $1"
}

# Starts a psql session for dev1, which runs three queries per second for as long as it has access.
dev1_works() {
  on_machine db1 <<'END'
while sleep 0.3; do echo "SELECT 'at ' || extract(epoch FROM now())::bigint;"; done |
  lapse connect db/prod/orders --action read --profile dev1 -- -qAt >session 2>&1 &
until grep '^at ' session; do sleep 0.2; done
END
}

# Checks that dev1's original session is still running queries.
dev1_is_working() {
  on_machine db1 <<'END' || die "dev1's session has ended: $(on_machine db1 <<<'tail -n 3 session')"
asked=$(date +%s)
until [ "$(sed -n 's/^at //p' session | tail -n 1)" -ge "$asked" ]; do
  pgrep -x psql >/dev/null
  sleep 0.2
done
END
}

# Runs a command while other grants are issued and revoked, none of which may fail. dev1's own grant is for reading, so it stays active.
while_revoking() {
  in_plan <<'END' >"$work/revocations" 2>&1 &
rm -f enough
n=0
until [ -e enough ]; do
  grant=$(lapse request --resource db/prod/orders --action write --duration 15m --reason "order 4711" --output id --profile dev1)
  lapse approve "$grant" --profile oncall >/dev/null
  lapse revoke "$grant" --reason "done" --profile oncall >/dev/null
  n=$((n + 1))
done
echo "$n revocations"
END
  local revoking=$!
  "$@"
  in_plan <<<'touch enough'
  wait "$revoking" || die "access could not be given or revoked meanwhile: $(tail -n 5 "$work/revocations")"
  tail -n 1 "$work/revocations"
  dev1_is_working
  no_check_was_denied
}

# Requests a grant for dev1, and waits until these agents allow it.
agents_allow_dev1() {
  local web
  in_plan <<'END'
grant=$(lapse request --resource web/reports --action read --duration 1h --reason "report" --output id --profile dev1)
lapse approve "$grant"
END
  for web in "$@"; do
    on_machine "$web" <<END
apt-get install --yes curl >/dev/null
timeout 2m sh -c 'until $check $check_url | grep -q "permit.: *true"; do sleep 0.2; done'
END
  done
}
check='curl -sSN --unix-socket /run/lapse-agent/http.sock --json @/root/check.json -w "\n"'
check_url=http://localhost/v1/check

# Verifies that each agent is still checking, and has allowed all checks.
no_check_was_denied() {
  local web
  for web in "${checking[@]}"; do
    on_machine "$web" <<'END' || die "$web has denied a valid check, or has stopped checking"
timeout 1m tail -n 0 -f checks | grep -q . || exit
! head -n "$(wc -l <checks)" checks | grep -v '"permit": *true' | sort | uniq -c | grep .
END
  done
}

# Runs a script in the plan, which must fail and list exactly these parts as remaining.
leaves() {
  ! in_plan >"$work/printed" 2>&1 || die "run.sh has succeeded without $*"
  [ "$(sed -n '/this work remains/,$s/^  \([^:]*\): .*/\1/p' "$work/printed" | xargs)" = "$*" ] ||
    die "run.sh should list $*: $(tail -n 20 "$work/printed")"
}

# Prints the fingerprint of each key that the plan has installed on these machines.
keys_on() {
  local name
  for name in "$@"; do sha256sum "$work/$name"/disk/etc/lapse/*.key; done | cut -c -64 | sort
}

add_agents() {
  local web
  machines_start "${webs[@]}"
  follow ../guides/enforcement.md "Deploy agents with a cluster plan"
  # These machines have no web proxy, and an agent with ports denies a check that names no client connection.
  in_plan <<'END'
lapse points | grep '^agent-web1.* while-running  *connected '
sed -i '/^ports = /d; s/^# termination =$/termination = none/' agent-web1.example.org/agent.conf
END
  in_plan <<<"lapse cluster plan --out . $(printf -- "--agent '%s.example.org/web/*' " "${webs[@]:1}"); ./run.sh"
  on_machine web1 <<<'systemctl restart lapse-agent'
  in_plan <<<'timeout 1m sh -c "until lapse points | grep \"^agent-web1.* none  *connected \"; do sleep 0.2; done"'
  in_plan <<<'[ "$(lapse points | grep -c "^agent-.* connected ")" = 5 ] && ! ls pki/agent-*.key 2>/dev/null'
  for web in "${webs[@]}"; do
    echo '{"subject": "user:dev1", "resource": "web/reports", "action": "read"}' >"$work/$web/disk/root/check.json"
  done
  agents_allow_dev1 "${webs[@]}"
  checking=("${webs[@]}")
  for web in "${webs[@]}"; do # curl sends one request for each number, and does not send the fragment.
    on_machine "$web" <<<"$check --rate 10/s '$check_url#[1-999999]' >checks 2>&1 &"
  done
}

renew_without_lapse1() {
  local before pid running=(lapse2 lapse3 db1 backup "${webs[@]}")
  say "renewing all certificates, and revoking one, while lapse1 is down"
  before=$(keys_on lapse1 "${running[@]}"; sha256sum <"$work/admin/disk/root/prod/pki/operator.key" | cut -c -64)
  pid=$(on_machine lapse2 <<<'systemctl show -p MainPID lapsed')
  machine_kill lapse1
  # The backup job runs with its new certificate, and cannot confirm the audit backup to lapse1.
  leaves backup node1 <<<"echo '# A change that requires a restart.' >>node2/lapsed.conf; ./run.sh renew"
  [ "$(on_machine lapse2 <<<'systemctl show -p MainPID lapsed')" = "$pid" ] || die "a restart has cost the quorum"
  ! keys_on "${running[@]}" | grep -Fx "$before" || die "a running machine has its old key"
  leaves node1 <<<'lapse pki issue user/stolen; lapse pki revoke pki/stolen.pem; ./run.sh revoke'
  is_rejected_by lapse2
  keys_on "${running[@]}" >"$work/renewed"
  machines_start lapse1
  in_plan <<<./run.sh | grep 'node2 was restarted'
  is_rejected_by lapse1
  ! { keys_on lapse1; sha256sum <"$work/admin/disk/root/prod/pki/operator.key" | cut -c -64; } | grep -Fx "$before" ||
    die "lapse1 or the operator has the old key"
  keys_on "${running[@]}" | cmp - "$work/renewed" || die "the second run has renewed other keys again"
}

is_rejected_by() {
  in_plan <<END || die "$1 accepts a revoked certificate"
export LAPSE_ENDPOINTS=$1.example.org:7400 LAPSE_CA_FILE=pki/ca.pem
timeout 1m sh -c 'until lapse whoami --cert pki/stolen.pem --key pki/stolen.key --timeout 2s 2>&1 |
  grep "refused the handshake"; do sleep 0.2; done'
END
}

# The machines have no other site, so the copy program copies to a directory. It fails until that directory exists.
copy_backups() {
  local confirmed='exec 3<>/dev/tcp/lapse3/7402; printf "GET /metrics HTTP/1.0\r\n\r\n" >&3
    grep "^lapse_last_audit_backup.* [1-9]" <&3'
  say "the plan installs a program that copies the backups"
  leaves backup <<'END'
printf '#!/bin/sh\nexec cp -a "$1/." /srv/offsite/prod\n' >backup/copy-backups
./run.sh
END
  ! on_machine admin <<<"$confirmed" || die "a failed copy was confirmed"
  on_machine backup <<'END'
install -d -o lapse-backup /srv/offsite /etc/systemd/system/lapse-audit-backup.service.d
printf '[Service]\nReadWritePaths=/srv/offsite\n' >/etc/systemd/system/lapse-audit-backup.service.d/offsite.conf
systemctl daemon-reload
END
  in_plan <<<'./run.sh others'
  on_machine admin <<<"$confirmed" || die "the copy was not confirmed"
  on_machine backup <<<'cd /srv/offsite/prod/audit/epoch-1; lapse audit verify . --keys keys'
}

remove_agent() {
  checking=("${webs[@]:1}")
  follow ../guides/enforcement.md "Remove an enforcement point from a plan"
  on_machine web1 <<<'! systemctl is-active lapse-agent && [ ! -e /etc/lapse/agent.key ]' || die "the agent remains"
  in_plan <<'END' || die "the removed agent has its role or a valid certificate"
! lapse cluster roles list | grep agent-web1 || exit 1
scp web2:/etc/lapse/ca.pem ../installed.pem
set -- pki/before/agent-web1.*
[ "$(openssl verify -crl_check -CAfile ../installed.pem "$@" 2>&1 | grep -c 'certificate revoked')" -gt 0 ]
! openssl verify -crl_check -CAfile ../installed.pem "$@" 2>&1 | grep ': OK'
END
}

# Node 2 was replaced, so the node IDs have a gap. The offboarding of dev1 is only in the backup of the audit log.
restore_cluster() {
  local page=docs/operations/restore.md node id
  say "a majority is lost"
  ! in_plan <<<'./run.sh restore backup' || die "a working cluster was restored"
  # The first command may only wait for a run that the timer started before the offboarding.
  on_machine backup <<<'systemctl start lapse-audit-backup; systemctl start lapse-audit-backup'
  for node in lapse1 lapse3 lapse5; do machine_wipe "$node"; done
  follow plan.md "Restore the cluster" 2
  printed 'subject:user:dev1'
  in_plan <<<'lapse cluster status' | grep -q 'for operators only' || die "the cluster is open before the review"
  follow plan.md "Restore the cluster" 3
  id=$(in_plan <<<'lapse exposures' | awk '/ RESTORE / { print $1 }')
  runbook $page "Resolve the exposures" | sed "s/ 4711 / $id /" | in_plan
  in_plan <<<'lapse cluster status --voters 5; lapse locks | grep subject:user:dev1' || die "the offboarding was lost"
  on_machine lapse4 <<<'ls /var/lib/lapse/.before-restore-*/audit' || die "the old data is gone"
  in_plan <<<'lapse unlock subject:user:dev1; lapse cluster roles set user:dev1 requester prober --yes --until committed'
  agents_allow_dev1 "${checking[@]}"
}

dev1_gets_access() {
  {
    runbook docs/guides/tutorial-postgresql.md "Protect the database" 4 | sed "s/--duration 15m/--duration 1h/"
    echo 'echo "$GRANT" >grant'
  } | on_machine db1
  dev1_works
}

# Revokes dev1's grant, and finds the revocation as the tutorial describes.
find_a_revocation() {
  local grant machine steps
  say "tutorial-postgresql.md: Find the revocation"
  grant=$(on_machine db1 <<<'cat grant')
  mapfile -t steps < <(runbook docs/guides/tutorial-postgresql.md "Find the revocation")
  on_machine db1 <<<"GRANT=$grant; $(runbook docs/guides/tutorial-postgresql.md "Protect the database" 5)"
  on_machine lapse2 <<<"${steps[0]}; ${steps[1]}"
  for machine in lapse1 lapse2 lapse3 db1; do
    on_machine "$machine" <<<"GRANT=$grant; ${steps[2]}" || true # Not every machine has logged the grant.
  done | tee "$work/printed"
  printed "method=Grants/Revoke code=OK"
  printed "session ended grant=$grant .*REVOKED: found it"
  on_machine db1 <<<"GRANT=$grant; ${steps[3]}" | tee "$work/printed"
  printed "All enforcement points deny access: 1 of 1 confirmed"
}

move_to_other_addresses() {
  local node names="Change IP addresses"
  say "replace-node.md: $names"
  for node in lapse1 lapse2 lapse3; do
    runbook docs/operations/replace-node.md "$names" 1 | sed "s/lapse1/$node/" | in_plan
    machine_move "$node"
    runbook docs/operations/replace-node.md "$names" 3 | sed "s/lapse1/$node/" | in_plan
  done
}

# Checks that each node process runs the release of the packages in this directory.
nodes_run() {
  local node version
  version=$(dpkg-deb -f "$1"/lapse-server_*.deb Version)
  for node in lapse1 lapse2 lapse3; do
    on_machine "$node" <<<'"/proc/$(systemctl show --value -p MainPID lapsed)/exe" --version' | grep -F " $version" ||
      die "$node does not run $version"
  done
}

# install_release DIR HEADING [STEP]: follows the upgrade runbook with the version of the packages in DIR.
install_release() {
  say "upgrade.md: ${*:2}"
  { echo "VERSION=$(dpkg-deb -f "$1"/lapse-server_*.deb Version)"; runbook docs/operations/upgrade.md "${@:2}"; } | in_plan
}

# dev1's session is on a proxy of the previous release, and must survive everything but the upgrade of that proxy.
upgrade_and_roll_back() {
  local plan=$work/admin/disk/root/prod
  mkdir "$plan/new" "$plan/old"
  cp "$new"/*.deb "$plan/new"
  cp "$old"/*.deb "$plan/old"
  rm -f "$plan"/*/*-dbgsym_*
  while_revoking install_release "$new" "Upgrade the packages" 2
  nodes_run "$new"
  while_revoking install_release "$old" "Roll back"
  nodes_run "$old"
  while_revoking install_release "$new" "Upgrade the packages" 2
  in_plan <<<'scp -r new backup:; ssh backup "apt-get install --yes --only-upgrade --no-remove ./new/*.deb"'
  while_revoking follow plan.md "Update the plan after an upgrade"
  nodes_run "$new"
  follow upgrade.md "Upgrade the packages" 3
  dev1_works
  while_revoking follow upgrade.md "Raise the feature level"
}

package_previous_release
machine_upgrades=("$new"/*.deb)
machines_begin "$old"
machines_start admin backup lapse1 lapse2 lapse3 db1

machine_gets_database db1
# The current `lapse` creates the plan, whichever release the machines install. The backup and database machines are added later.
# Its package must not be below /root, where the plan searches for the packages of the machines.
cp "$new"/lapse-client_*.deb "$work/admin/disk/opt"
say "plan.md: Install the nodes"
runbook docs/operations/plan.md "Install the nodes" | sed 's,\./lapse-client_,/opt/lapse-client_,; s/--backup .* --packages/--packages/' | in_plan
follow users.md "Add a user"
printed '^user:oncall +approver,operator'
follow plan.md "Schedule nightly backups"
runbook docs/operations/backup.md "Verify the backups" | on_machine backup

say "starting a database with a proxy and a session of dev1"
runbook docs/guides/databases.md "Deploy the proxy with a cluster plan" | in_plan
nodes=lapse1.example.org:7400,lapse2.example.org:7400,lapse3.example.org:7400
in_plan <<END
lapse profile add oncall --cert pki/oncall.pem --key pki/oncall.key --ca pki/ca.pem --endpoints $nodes
lapse cluster roles set user:operator operator approver
# while_revoking exceeds the quota. A prober has none.
lapse cluster roles set user:dev1 requester prober --yes
scp -r pki db1:
END
for who in operator dev1; do
  echo "lapse profile add $who --endpoints $nodes --ca pki/ca.pem --cert pki/$who.pem --key pki/$who.key"
done | on_machine db1
dev1_gets_access
find_a_revocation
dev1_gets_access

upgrade_and_roll_back
while_revoking add_agents
copy_backups
while_revoking renew_without_lapse1
follow certificates.md "Replace the CA" 1
follow plan.md "Distribute the CA file"
while_revoking follow plan.md "Renew certificates"
in_plan <<'END'
for who in dev1 oncall; do
  mv pki/$who.* pki/before
  lapse pki issue user/$who
done
END
follow certificates.md "Replace the CA" 4
while_revoking follow plan.md "Distribute the CA file"
on_machine backup <<<'systemctl start lapse-backup' || die "the backup no longer works"
in_plan <<'END' || die "the old CA is still trusted"
lapse whoami --profile oncall
export LAPSE_ENDPOINTS=lapse1.example.org:7400 LAPSE_CA_FILE=pki/ca.pem LAPSE_CERTIFICATE=pki/before/oncall.pem LAPSE_KEY=pki/before/oncall.key
for try in {1..20}; do # Nodes check their files every 2 s.
  lapse whoami --timeout 5s || exit 0
  sleep 0.5
done
exit 1
END

while_revoking move_to_other_addresses
while_revoking follow plan.md "Change host names" 1
while_revoking follow replace-node.md "Change host names" 2
while_revoking follow plan.md "Change host names" 3
follow replace-node.md "Verify the replacement"
printed '^3 +lapse3.example.net.* voter +(self|connected)'

say "lapse2 is lost"
machine_kill lapse2
machines_start lapse4 lapse5 lapse6
runbook docs/operations/plan.md "Replace a node" | sed 's/lapse2.example.org/lapse2.example.net/' >"$work/replace" # The new machine has another host name.
while_revoking eval 'in_plan <"$work/replace"'
follow replace-node.md "Verify the replacement"
for file in lapse1:/etc/lapse/authorities.pem lapse4:/etc/lapse/authorities.pem db1:/etc/lapse/ca.pem backup:/etc/lapse/ca.pem; do
  in_plan <<END || die "$file does not revoke the certificates of the replaced node"
scp $file ../installed.pem
[ "\$(openssl verify -crl_check -CAfile ../installed.pem pki/node2.pem pki/login-signer-2.pem 2>&1 | grep -c 'certificate revoked')" = 2 ]
END
done
while_revoking follow plan.md "Add nodes"
in_plan <<<'lapse cluster status --voters 5'
while_revoking remove_agent

# These agents only check requests, so the offboarding reports that sessions may remain there.
follow users.md "Remove a user" && status=0 || status=$?
[ "$status" = 7 ] || die "the offboarding has exited with $status"
printed ': 1 confirmed, 4 only deny($|, [0-9]+ (lease expired|left))'
on_machine db1 <<'END' || die "dev1 still works in the database"
cd /
sessions=$(runuser -u postgres -- psql -XAtc "SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE 'lapse:%'")
[ "$sessions" = 0 ]
END
restore_cluster
say "the runbooks work"
