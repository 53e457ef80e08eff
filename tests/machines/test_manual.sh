#!/usr/bin/env bash
# Usage: tests/machines/test_manual.sh [DIR]
#
# Operates a cluster without a plan on Debian machines (tests/machines/machines.sh). The script runs the unchanged
# commands of the runbooks that install, back up, renew, upgrade, replace and restore. After each runbook, an agent must
# allow a valid grant and deny a revoked one. DIR has the packages (default: build-packages). The script requires root,
# and takes about ten minutes.

# shellcheck disable=SC2016 # Other shells expand these variables.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/machines.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
ID='' GRANT='' CLUSTER='' MEMBERS='' VERSION='' # The variables that the runbooks use.

# on MACHINE: runs a script with the runbooks' variables, and saves its output for `printed`.
on() {
  { declare -p ID GRANT CLUSTER MEMBERS VERSION; echo 'export LAPSE_PASSPHRASE_FILE=/root/passphrase'; cat; } |
    on_machine "$1" 2>&1 | tee "$work/printed"
}

# follow MACHINE PAGE HEADING [STEP...]
follow() {
  say "$1: ${*:2}"
  runbook "docs/operations/$2" "${@:3}" | on "$1"
}

printed() {
  grep -qE "$1" "$work/printed" || die "the expected output is missing: $1"
}

# eventually MACHINE: repeats a script until it succeeds.
eventually() {
  local script deadline=$((SECONDS + 180))
  script=$(cat)
  until on "$1" <<<"$script" >/dev/null; do
    ((SECONDS < deadline)) || die "timeout on $1: $script: $(<"$work/printed")"
    sleep 0.5
  done
}

# agent_responds USER RESOURCE PERMIT
agent_responds() {
  eventually admin <<END
curl -sS --json '{"subject": "user:$1", "resource": "$2", "action": "read"}' http://127.0.0.1:7480/v1/check |
  tee /dev/stderr | grep '"permit": *$3'
END
}

# request USER RESOURCE: prints the ID of the request, and any warnings.
request() {
  on admin <<<"lapse request --cert pki/$1.pem --key pki/$1.key --resource $2 --action read --duration 1h --reason test --output id"
}

assert_enforces() {
  local resource
  for resource in web/kept "web/revoked-$SECONDS"; do
    request dev1 "$resource"
    GRANT=$(grep -xE '[0-9A-Z]{26}' "$work/printed")
    on admin <<<'lapse approve "$GRANT"'
    agent_responds dev1 "$resource" true
  done
  on admin <<<'lapse revoke "$GRANT" --reason test --until committed'
  agent_responds dev1 "$resource" false
  agent_responds dev1 web/kept true
}

start_agent() {
  on admin <<'END'
apt-get install --yes ./lapse-agent_*.deb curl >/dev/null
lapse pki issue workload/agent
lapse cluster roles set spiffe://example.org/workload/agent enforcer --scope 'web/*'
mkdir -m 700 agent
cat >agent.conf <<CONF
[cluster]
endpoints = lapse1.example.org:7400,lapse2.example.org:7400,lapse3.example.org:7400
certificate = /root/pki/agent.pem
key = /root/pki/agent.key
ca-file = /root/pki/ca.pem
[point]
id = web
scope = web/*
termination = none
state-directory = /root/agent
[http]
listen = 127.0.0.1:7480
CONF
systemd-run lapse agent --config /root/agent.conf
END
}

prepare_node() {
  follow admin install.md "Prepare a node" 1
  follow "lapse$ID" install.md "Prepare a node" 2 3
}

# distribute_ca_file ID...
distribute_ca_file() {
  local ID
  for ID in "$@"; do
    follow admin certificates.md "Distribute the CA file" 1
    follow "lapse$ID" certificates.md "Distribute the CA file" 2
  done
}

join_node() {
  on admin <<<'lapse cluster status'
  CLUSTER=$(head -n 1 "$work/printed" | grep -oE 'prod-[0-9a-f.]+')
  MEMBERS=$(awk '/^[0-9]+ .* voter / { print $1 "=" $2 }' "$work/printed" | paste -sd ,)
  follow "lapse$ID" replace-node.md "Join a node" 1
  follow admin replace-node.md "Join a node" 2
}

install_cluster() {
  local drill="Revoke a grant while a node is down"
  on admin <<<'echo "a passphrase for tests" >passphrase'
  follow admin install.md "Create the keys"
  for ID in 1 2 3; do prepare_node; done
  for ID in 1 2 3; do follow "lapse$ID" install.md "Start the cluster" 1; done
  follow admin install.md "Start the cluster" 2
  ID=$(grep -m 1 -oP 'leader:? +(node )?\K[0-9]' "$work/printed")
  { runbook docs/operations/install.md "$drill" 1; echo 'echo "$GRANT"'; } | on admin
  GRANT=$(tail -n 1 "$work/printed")
  follow "lapse$ID" install.md "$drill" 2
  follow admin install.md "$drill" 3
  printed REVOKED
  follow "lapse$ID" install.md "$drill" 4
  eventually admin <<<'lapse get "$GRANT" --stale --endpoints lapse$ID.example.org:7400 | grep REVOKED'
  follow admin users.md "Add a user"
  start_agent
}

# The machines have no other site, so a program named rsync only records its call.
back_up() {
  follow admin backup.md "Schedule nightly backups" 1
  follow backup install.md "Prepare a node" 2
  follow backup backup.md "Schedule nightly backups" 2
  on backup <<<'install <(printf "#!/bin/sh\ntouch /var/lib/lapse-backup/copied\n") /usr/local/bin/rsync'
  follow backup backup.md "Copy the backups to another site"
  eventually backup <<<'systemctl start lapse-audit-backup; ls /var/lib/lapse-backup/copied'
  follow backup backup.md "Verify the backups"
  eventually admin <<<'lapse cluster check'
}

# The old certificates are revoked afterwards, so the cluster works only if it uses the new ones.
renew() {
  follow admin certificates.md "Renew certificates" 1
  for ID in 1 2 3; do
    follow admin certificates.md "Renew certificates" 2
    follow "lapse$ID" certificates.md "Renew certificates" 3
  done
  on admin <<<'for file in pki/before/*.pem; do lapse pki revoke "$file"; done'
  distribute_ca_file 1 2 3
  for ID in 1 2 3; do
    eventually admin <<'END'
lapse whoami --endpoints lapse$ID.example.org:7400
lapse whoami --endpoints lapse$ID.example.org:7400 --cert pki/before/operator.pem --key pki/before/operator.key \
  --timeout 2s 2>&1 | grep "refused the handshake"
END
  done
}

# The new packages differ only in their package version, so the programs report the same one.
# test_runbooks.sh upgrades from the previous release.
upgrade() {
  local package home=$work/admin/disk/root
  mkdir "$home"/{new,old}
  cp "$home"/lapse-{agent,client,server}_*.deb "$home/old"
  for package in "$home"/old/*; do as_next_release "$package" "$home/new"; done
  # An earlier upgrade has left packages on the nodes. apt prefers them, because their names are sorted last.
  for ID in 1 2 3; do on "lapse$ID" <<<'mkdir new; for file in lapse-{client,server}_*.deb; do cp "$file" "new/old-$file"; done'; done
  VERSION=0.1
  ! follow admin upgrade.md "Upgrade the packages" 2 || die "the upgrade has accepted a node with another version"
  printed "lapse1 runs .* instead of 0.1"
  on lapse2 <<<'dpkg-query -W lapse-server | grep -v +next'
  on lapse1 <<<'systemctl stop lapsed'
  VERSION=$(dpkg-deb -f "$home"/old/lapse-server_*.deb Version)
  on admin <<<'! command -v lapsed || exit 1'
  follow admin upgrade.md "Upgrade the packages" 2
  for ID in 1 2 3; do on "lapse$ID" <<<'dpkg-query -W lapse-server | grep +next'; done
  follow admin upgrade.md "Roll back"
  for ID in 1 2 3; do on "lapse$ID" <<<'dpkg-query -W lapse-server | grep -v +next'; done
}

replace_node() {
  machine_kill lapse2
  machines_start lapse4
  follow admin replace-node.md "Replace a node"
  ID=4
  prepare_node
  distribute_ca_file 1 3
  join_node
  follow admin replace-node.md "Verify the replacement"
  follow admin replace-node.md "Update the endpoints"
  on backup <<<'sed -i s/lapse2/lapse4/ /etc/lapse/backup.env'
  eventually admin <<<'lapse cluster check'
}

# lose_majority USER: locks a new user after the backup of the state, and replaces the machines of nodes 1 and 3.
# Node 4 has not received the lock, so only the audit backup contains it.
lose_majority() {
  on admin <<<"lapse pki issue user/$1; lapse cluster roles set user:$1 requester"
  request "$1" web/kept
  on backup <<<'rm -f /etc/lapse/copy-backups; systemctl start lapse-backup'
  follow lapse4 restore.md "Prepare the machines" 1
  on admin <<<"lapse lock subject user:$1 --reason stolen --until committed"
  eventually backup <<<"systemctl start lapse-audit-backup; zgrep 'LOCKED.*user:$1' /var/lib/lapse-backup/audit/*/*.gz"
  for ID in 1 3; do machine_wipe "lapse$ID"; done
  follow backup restore.md "Prepare the machines" 2
  for ID in 1 3; do follow admin restore.md "Prepare the machines" 3; done
  for ID in 1 3; do prepare_node; done
  distribute_ca_file 4
}

# complete_restore LOCKED-USER ID...: opens the cluster, and joins these nodes.
complete_restore() {
  local status=0 exposure
  follow admin restore.md "Review and open the cluster" 1 || status=$?
  [ "$status" = 10 ] || die "the review has exited with $status"
  printed "locked: subject:user:$1"
  follow admin restore.md "Review and open the cluster" 2
  for ID in "${@:2}"; do
    [ "$ID" != 4 ] || follow lapse4 restore.md "Add the other nodes" 1
    join_node
  done
  follow backup restore.md "Add the other nodes" 3
  follow admin replace-node.md "Verify the replacement"
  follow admin restore.md "Resolve the exposures" 1
  exposure=$(awk '/ RESTORE / { print $1 }' "$work/printed")
  runbook docs/operations/restore.md "Resolve the exposures" 2 | sed "s/ 4711 / $exposure /" | on admin
  ! request "$1" web/kept || die "the restore has lost the lock"
  printed locked
  eventually admin <<<'curl --fail http://127.0.0.1:7480/readyz'
  agent_responds dev1 web/kept false
}

restore_backup() {
  lose_majority dev2
  ID=1
  follow admin restore.md "Restore from a backup" 1
  follow lapse1 restore.md "Restore from a backup" 2
  complete_restore dev2 3 4
}

restore_survivor() {
  lose_majority dev3
  follow lapse4 restore.md "Restore from a surviving node"
  complete_restore dev3 1 3
}

machines_begin "${1:-$root/build-packages}"
machines_start admin backup lapse1 lapse2 lapse3
for task in install_cluster back_up renew upgrade replace_node restore_backup restore_survivor; do
  "$task"
  assert_enforces
done
say "the runbooks work without a plan"
