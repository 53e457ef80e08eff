#!/bin/bash
# Installs node @ID@ of the cluster @NAME@ on @HOST@.
# Run it on that machine as root, with the other files of this directory. run.sh does this for you.
#
#   install.sh prepare   installs the packages, and creates keys and their signing requests in /etc/lapse/plan/@TOKEN@/node@ID@/*.csr
#   install.sh init      creates the data directory, once per node. Requires node.pem, login-signer.pem, ca.pem and recovery.pub
#   install.sh start     installs the certificates and configuration, and starts the service.
#                        First create the file `initialised` in the plan's node@ID@/
#   install.sh restart   restarts the node if lapsed.conf has changed. Restart one node at a time
#   install.sh trust     installs only ca.pem
#   install.sh peers     prints the IDs of the nodes to which this node has ever been connected. Never run `init` for those
#   install.sh stop      stops the node until the next `start`, and reports its log position and whether it lacks a key.
#                        It undoes a restore from a backup that was not followed by `start`
#   install.sh restore   starts a new epoch from lapse.backup, or from the node's data if that file does not exist.
#                        Requires a new value in the file restore-id. With that value, `init` rejoins another node
#   install.sh adopt     takes over a node that was installed manually, and prints its lapsed.conf
#
# `lapse cluster plan` overwrites this file. Your own settings belong in lapsed.conf.
set -euo pipefail
cd "$(dirname "$0")"
part=node@ID@ id=@ID@ token=@TOKEN@ ca_file=authorities.pem
identity=spiffe://@DOMAIN@/lapse/node/@ID@
# shellcheck disable=SC2102,SC2125 # Brackets enclose an IPv6 address.
members=@MEMBERS@
. ./common.sh

data_dir_in() { grep -soP '^\s*data-dir\s*[=:]\s*\K/.*\S' "$1" || echo /var/lib/lapse; }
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

# Succeeds if the cluster was restored, and the data on this machine is from before that restore.
is_before_restore() { [ -e restore-id ] && is_new restore-id; }
# Succeeds if, in addition, the cluster was restored on another node. A failed restore leaves this node's data valid.
is_waiting_to_rejoin() { is_before_restore && [ ! -e initialised ]; }

# move_data FROM TO
move_data() {
  find "$1/" -mindepth 1 -maxdepth 1 ! -name '.*' ! -name lost+found -exec mv -t "$2" {} +
  sync -f "$2"
}

# set_data_aside NAME [FILE]: keeps the data, whose audit/ directory may have records that no backup contains. lapsed
# ignores hidden directories. The path of the new directory is first written to FILE.
set_data_aside() {
  local old
  has_data "$data_now" || return 0
  old=$(mktemp -d "$data_now/.$1-XXXX")
  [ -z "${2:-}" ] || { echo "$old" >"$2" && sync "$2"; }
  move_data "$data_now" "$old"
  echo "the old data of $part is now in $old" >&2
}

# Until the restored cluster is open, these files in $state allow the restore to start again from another source:
#
#   restore-source   the output of the first recovery from this node's own data
#   grants-revoked   a recovery has revoked the grants in that data
#   displaced        a backup has replaced this node's own data; the file has the path of that data, if there was any
#   moving           the same path, while the own data is being moved away or back
forget_restore() { rm -f "$state"/{restore-source,grants-revoked,displaced,moving}; }

undo_backup_restore() {
  local own
  if [ -e "$state/displaced" ]; then
    set_data_aside restored-backup
    mv "$state/displaced" "$state/moving"
  fi
  [ -e "$state/moving" ] || return 0
  own=$(<"$state/moving")
  if [[ -d $own && ! -L $own && -O $own ]]; then # The user lapse could have replaced the directory with a link.
    move_data "$own" "$data_now"
    rmdir "$own"
    echo "$part has its own data again, which an earlier restore had replaced with a backup" >&2
  fi
  rm "$state/moving"
}

install_files() {
  refuse_foreign_data
  install_ca_file
  install_certificate node lapse $identity
  install_certificate login-signer lapse
  lapsed --config lapsed.conf --check-config >/dev/null
  install_file lapsed.conf /etc/lapse/lapsed.conf
  put /dev/null "$state/begun" # Marks the data on this machine as belonging to this node.
}

step_prepare() {
  refuse_foreign_data
  install_package lapse-server
  refuse_older_crls
  request node $identity
  request login-signer
}

step_init() {
  local output status=0 how=(init --cluster @NAME@ --members "$members" --token "$token"
    --operator spiffe://@DOMAIN@/user/operator --recovery-key /etc/lapse/recovery.pub)
  refuse_foreign_data
  if is_waiting_to_rejoin; then
    disable lapsed
    set_data_aside "before-restore-$(<restore-id)"
    rm -f "$state/started"
    forget_restore
    remember restore-id
  fi
  refuse_lost_data
  if was_initialised; then return; fi
  if [[ ,$members != *,$id=* || -e restore-id ]]; then
    [ -s cluster-id ] || die "this node joins a running cluster; write the cluster's id (lapse cluster status) into the file cluster-id"
    how=(join --cluster "$(<cluster-id)")
  fi
  systemctl stop lapsed # Stops any earlier node on this machine.
  install_files
  [ "${how[0]}" = join ] || put recovery.pub /etc/lapse/recovery.pub
  install -d -m 700 -o lapse -g lapse "$data"
  output=$(runuser -u lapse -- lapsed "${how[@]}" --node-id "$id" --data-dir "$data" 2>&1) || status=$?
  [ $status = 0 ] || [ $status = 73 ] || die "$output" # 73 means that an earlier attempt had completed.
}

start_node() {
  refuse_foreign_data
  refuse_lost_data
  ! is_before_restore || die "this node has data from before the restore; remove $part/initialised, and run run.sh"
  has_data "$data" || has_data "$data_now" || die "there is no data directory yet; run: install.sh init"
  install_files
  put /dev/null "$state/started"
  systemctl is-active --quiet lapsed || remember lapsed.conf
  systemctl enable --quiet --now lapsed || die_with_log lapsed
}

step_start() {
  start_node
  forget_restore
}

step_restart() {
  is_new lapsed.conf || return 0
  step_start
  systemctl restart lapsed
  remember lapsed.conf
  echo "$part was restarted with its new lapsed.conf"
}

# The file homes has a line for each node whose data directory this node has seen.
step_peers() {
  [ ! -e "$state/begun" ] || is_waiting_to_rejoin || grep -saoP '^[0-9]+(?= [0-9a-f]{16} )' "$data_now/homes" || true
}

as_node() { (cd / && runuser -u lapse -- lapsed "$@"); }

# A restore raises the term, which must not make its node the best survivor if the restore starts again. Until the
# cluster is open, that node therefore reports the position of the data from which it was restored.
step_stop() {
  refuse_foreign_data
  disable lapsed
  undo_backup_restore
  [ -e /etc/lapse/node.key ] || [ -e "$state/node.key" ] || echo "no key"
  if ! has_data "$data_now" || is_waiting_to_rejoin; then return; fi
  grep -s '^position' "$state/restore-source" || as_node recover --data-dir "$data_now" | grep '^position' ||
    echo "the data of $part is unusable" >&2
}

# restore_backup PEER-ADDRESS [FLAG...]
restore_backup() {
  local copy=$data/.restore.backup
  lapsed inspect lapse.backup >/dev/null
  touch "$state/moving"
  set_data_aside "before-restore-$(<restore-id)" "$state/moving"
  mv "$state/moving" "$state/displaced"
  install -d -m 700 -o lapse -g lapse "$data"
  runuser -u lapse -- dd of="$copy" status=none <lapse.backup
  as_node restore --from "$copy" --node-id "$id" --data-dir "$data" --address "$@" >"$state/restored"
  rm "$copy"
}

# recover_own_data PEER-ADDRESS [FLAG...]
recover_own_data() {
  if [[ " $* " = *" --keep-grants "* && -e $state/grants-revoked ]]; then
    die "the grants cannot be kept, because an earlier restore has revoked them on this node; omit --keep-grants, or choose another source"
  fi
  [ ! -e "$state/restore-source" ] || warn "this data includes the changes that were made during the review of the earlier restore"
  as_node recover --yes --data-dir "$data_now" --address "$@" >"$state/restored"
  [[ " $* " = *" --keep-grants "* ]] || touch "$state/grants-revoked"
  [ -e "$state/restore-source" ] || put "$state/restored" "$state/restore-source"
}

# step_restore PEER-ADDRESS [FLAG...]: prints the output of lapsed restore or lapsed recover, also when it is repeated.
# After a second recovery it prints that of the first, because the lost records follow the first one's revision.
step_restore() {
  if is_before_restore; then
    disable lapsed
    undo_backup_restore
    install_files
    if [ -e lapse.backup ]; then restore_backup "$@"; else recover_own_data "$@"; fi
    remember restore-id
  fi
  start_node
  if [ -e "$state/displaced" ]; then cat "$state/restored"; else cat "$state/restore-source"; fi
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
