#!/bin/bash
# Installs node @ID@ of the cluster @NAME@ on @HOST@.
# Run it on that machine as root, with the other files of this directory. run.sh does this for you.
#
#   install.sh prepare   installs the packages, and creates keys and their signing requests in /etc/lapse/plan/@TOKEN@/node@ID@/*.csr
#   install.sh init      creates the data directory, once per node. Requires node.pem, login-signer.pem, ca.pem and recovery.pub
#   install.sh start     installs the certificates and configuration, and starts the service.
#                        First create the file `initialised` in the plan's node@ID@/
#   install.sh restart   restarts the node if lapsed.conf has changed. Restart one node at a time
#   install.sh files     installs only the certificates and configuration, on a new machine that gets its data from a restore
#   install.sh adopt     takes over a node that was installed manually, and prints its lapsed.conf
#
# `lapse cluster plan` overwrites this file. Your own settings belong in lapsed.conf.
set -euo pipefail
cd "$(dirname "$0")"
part=node@ID@ id=@ID@ token=@TOKEN@
identity=spiffe://@DOMAIN@/lapse/node/@ID@
# shellcheck disable=SC2102,SC2125 # Brackets enclose an IPv6 address.
members=@MEMBERS@
. ./common.sh

data_dir_in() { grep -soP '^\s*data-dir\s*=\s*\K/.*\S' "$1" || echo /var/lib/lapse; }
data=$(data_dir_in lapsed.conf) data_now=$(data_dir_in /etc/lapse/lapsed.conf)

has_data() { [ -d "$1" ] && [ -n "$(find "$1/" -mindepth 1 -maxdepth 1 ! -name '.*' ! -name lost+found)" ]; }

refuse_foreign_data() {
  local dir
  for dir in "$data" "$data_now"; do
    ! has_data "$dir" || [ -e "$state/begun" ] || die "$dir has data of another node or cluster, so nothing was changed; move it away first"
  done
}

was_initialised() { [ -e initialised ] || [ -e "$state/started" ]; }

refuse_lost_data() {
  has_data "$data" || has_data "$data_now" || ! was_initialised ||
    die "$data is empty, but this node had data. It has lost its Raft votes, and must not rejoin with the same node id." \
      "Mount its disk, or replace it with a new node: lapse cluster plan --out DIR --replace @HOST@ @ADDRESS@"
}

step_files() {
  refuse_foreign_data
  install_certificate node lapse $identity
  install_certificate login-signer lapse
  install_file ca.pem /etc/lapse/authorities.pem
  remember ca.pem
  lapsed --config lapsed.conf --check-config >/dev/null
  install_file lapsed.conf /etc/lapse/lapsed.conf
  put /dev/null "$state/begun" # Marks the data on this machine as belonging to this node.
}

step_prepare() {
  refuse_foreign_data
  install_package lapse-server
  request node $identity
  request login-signer
}

step_init() {
  local output status=0 how=(init --cluster @NAME@ --members "$members" --token "$token"
    --operator spiffe://@DOMAIN@/user/operator --recovery-key /etc/lapse/recovery.pub)
  refuse_foreign_data
  refuse_lost_data
  if was_initialised; then return; fi
  if [[ ,$members != *,$id=* ]]; then
    [ -s cluster-id ] || die "this node joins a running cluster; write the cluster's id (lapse cluster status) into the file cluster-id"
    how=(join --cluster "$(<cluster-id)")
  fi
  systemctl stop lapsed # Stops any earlier node on this machine.
  step_files
  [ "${how[0]}" = join ] || put recovery.pub /etc/lapse/recovery.pub
  install -d -m 700 -o lapse -g lapse "$data"
  output=$(runuser -u lapse -- lapsed "${how[@]}" --node-id "$id" --data-dir "$data" 2>&1) || status=$?
  [ $status = 0 ] || [ $status = 73 ] || die "$output" # 73 means that an earlier attempt had completed.
}

step_start() {
  refuse_foreign_data
  refuse_lost_data
  has_data "$data" || has_data "$data_now" || die "there is no data directory yet; run: install.sh init"
  step_files
  put /dev/null "$state/started"
  systemctl is-active --quiet lapsed || remember lapsed.conf
  systemctl enable --quiet --now lapsed || die "lapsed failed to start:"$'\n'"$(journalctl -u lapsed -n 5 -o cat)"
}

step_restart() {
  is_new lapsed.conf || return 0
  step_start
  systemctl restart lapsed
  remember lapsed.conf
  echo "$part was restarted with its new lapsed.conf"
}

step_adopt() {
  has_data "$data_now" || die "$data_now is empty; if this node is lost, replace it: lapse cluster plan --out DIR --replace @HOST@ NEW-HOST"
  install_package lapse-server
  if ! has_name /etc/lapse/node.pem $identity; then
    die "this machine is not $identity; correct the lines first and nodes in plan.conf, and run: lapse cluster plan --out DIR"
  fi
  put /dev/null "$state/begun"
  put /dev/null "$state/started"
  put /etc/lapse/lapsed.conf "$state/lapsed.conf"
  cat /etc/lapse/lapsed.conf
}

run_step "$@"
