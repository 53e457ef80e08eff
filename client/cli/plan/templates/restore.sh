# The commands `run.sh restore` and `run.sh open`. run.sh sources this file, and `lapse cluster plan` overwrites it.
#
#   restore   stop all nodes --> choose the seed node --> start a new epoch on it --> print the state for review
#   open      open the cluster --> mark the other nodes as new --> run.sh adds them like any other new node
#
# Both commands can be repeated. The directory restore/ holds their state, and exists until the cluster is open:
#
#   arguments      the arguments of `restore`; with other arguments or a changed backup file, the restore starts again
#   seed, id       the node that is restored, and the value that identifies this restore in each node's restore-id
#   nodeN          the node has been stopped; the file has the output of its step `stop`
#   lapse.backup   the backup, unless a surviving node is the source
#   audit/         the audit backup, if the backup machine has one
#   ready          the cluster awaits the review
# shellcheck shell=bash disable=SC2034,SC2154 # run.sh defines and reads the global variables.

# Stops each node that has not been stopped yet. A machine that does not respond is presumed lost.
stop_nodes() {
  local id
  for id in "${node_ids[@]}"; do
    [ ! -e "restore/node$id" ] || continue
    announce "node$id: stopping"
    if on "node$id" stop >restore/output; then mv restore/output "restore/node$id"; fi
  done
}

# Prints the hosts on which an old node could still be running.
unstopped_hosts() {
  local id node
  for id in "${node_ids[@]}"; do [ -e "restore/node$id" ] || echo "${host[node$id]}"; done
  for node in ${removed//,/ }; do [ ! -e "removed/node${node%%=*}/member" ] || echo "${node#*=}"; done
}

# Prints "TERM ENTRY NODE" for each stopped node, starting with the most recent data. A node without data has term 0.
list_positions() {
  local id position
  for id in "${node_ids[@]}"; do
    [ -e "restore/node$id" ] || continue
    position=$(sed -nE 's/^position +term ([0-9]+), entry ([0-9]+)$/\1 \2/p' "restore/node$id" | head -n 1)
    echo "${position:-0 0} node$id"
  done | sort -s -k 1,1nr -k 2,2nr
}

# choose_seed SOURCE: a backup goes to the node with the least recent data, so that a better survivor stays usable.
choose_seed() {
  local positions term entry
  positions=$(list_positions)
  [ -n "$positions" ] || die "no node's machine is available; install new machines with the same host names"
  awk '$1 > 0 { print $3 " has data up to term " $1 ", entry " $2 }' <<<"$positions"
  case $1 in
  survivor) read -r term entry seed <<<"$positions" ;;
  node*) read -r term entry seed < <(grep " $1\$" <<<"$positions") || die "$1 is not available; see the error above" ;;
  *) read -r _ _ seed < <(sort -s -k 1,1n -k 2,2n <<<"$positions") ;;
  esac
  [ "${term:-}" != 0 ] || die "there is no usable data on $seed; restore from a backup: ./run.sh restore backup"
  date -u +%Y%m%dT%H%M%SZ >restore/id
  echo "$seed" >restore/seed
}

# A machine that was unreachable when the seed was chosen may have more recent data.
warn_of_better_survivor() {
  local positions term entry best
  positions=$(list_positions)
  read -r term entry best <<<"$positions"
  grep -qx "$term $entry $seed" <<<"$positions" ||
    warnings+=("$best has more recent data than $seed. To restore from it instead, run: ./run.sh restore $best")
}

# fetch_backup SOURCE
fetch_backup() {
  [[ $1 != @(survivor|node*) && ! -e restore/lapse.backup ]] || return 0
  if [ "$1" = backup ]; then
    announce "fetching the latest backup"
    filter="cat" on backup latest >restore/output || die "there is no backup to restore; specify a copy as the source"
  else
    cp "$1" restore/output
  fi
  mv restore/output restore/lapse.backup
}

# A reinstalled machine gets new keys. Every node must name the seed in node.join, or it would reject its connection.
prepare_nodes() {
  local id
  for id in "${node_ids[@]}"; do
    if grep -qsx "no key" "restore/node$id"; then
      supersede "node$id"
      supersede "login-signer-$id"
      sed -i '/^no key$/d' "restore/node$id"
    fi
    [ "node$id" = "$seed" ] || grep -qE "^\s*join\s*[=:](.*[ ,])?${seed#node}=" "node$id/lapsed.conf" ||
      sed -i "/^\s*join\s*[=:]/d; /^\s*\[\s*node\s*\]/a join = ${seed#node}=${peer[$seed]}" "node$id/lapsed.conf"
  done
  # The seed must not accept a node before it is added, or it would record that node as a former member.
  sed -i 's/^join *=.*/join =/' "$seed/lapsed.conf"
  # The other parts are left to `open`, because they must not delay the restore.
  local parts=("${parts[@]:0:${#node_ids[@]}}") certificates=("${certificates[@]:0:2*${#node_ids[@]}}")
  step_prepare
  step_sign
}

# Directs all calls to the seed, because an old node that could not be stopped may still respond.
use_seed() {
  local endpoint keys
  for endpoint in ${LAPSE_ENDPOINTS//,/ }; do
    [ "${endpoint%:*}" != "${peer[$seed]%:*}" ] || at_seed=(--endpoints "$endpoint")
  done
  exports=()
  [ -d restore/audit ] || return 0
  exports=(--export restore/audit)
  for keys in restore/audit/epoch-*/keys; do exports+=(--keys "$keys"); done
}

# fetch_audit REVISION: copies the audit backup. `lapse cluster open` selects and verifies its records.
fetch_audit() {
  [ ! -d restore/audit ] || return 0
  rm -rf restore/fetched
  mkdir restore/fetched
  if [ -n "$backup" ] && filter="cat" on backup "audit $1" >restore/output &&
    tar -xf restore/output --no-same-owner -C restore/fetched; then
    mv restore/fetched restore/audit
  else
    warnings+=("No backup of the audit log was found, so revocations and locks after revision $1 are LOST."
      "If you have a copy, open the cluster with: --export DIR/audit"
      "Otherwise repeat those changes, and open the cluster with: --accept-missing-changes")
  fi
}

# assign_lost_roles UNIX-TIME: repeats the assignments since that time. An older role may have been removed on purpose.
assign_lost_roles() {
  local part words
  for part in "${parts[@]:${#node_ids[@]}}"; do
    [[ -e $part/has-role && -e $part/role-time && $(<"$part/role-time") -ge $1 ]] || continue
    read -ra words <"$part/has-role"
    lapse cluster roles set "$(member_of "$part")" "${words[@]}" --yes --until committed "${at_seed[@]}"
  done
}

print_review() {
  local preview list unstopped
  for list in locks "cluster roles list" "policy list"; do
    announce "lapse $list"
    # shellcheck disable=SC2086 # A command has several words.
    lapse $list "${at_seed[@]}"
  done
  announce "changes since the restored state"
  # Without --old-nodes-stopped, the command only reports what it would do.
  preview=$(lapse cluster open --unsigned "${exports[@]}" "${at_seed[@]}" 2>&1) || true
  grep -v 'nothing was changed' <<<"$preview"
  grep -q 'nothing was changed' <<<"$preview" ||
    warnings+=("The cluster cannot be opened with the records in restore/audit. Replace the files that the error names with copies.")
  unstopped=$(unstopped_hosts | xargs)
  [ -z "$unstopped" ] || warnings+=("No node was stopped on $unstopped. Power off those machines.")
  [ ${#warnings[@]} = 0 ] || printf 'WARNING: %s\n' "${warnings[@]}"
  echo "The cluster is restored on $seed, and is still closed. Review the output above, and repeat missing changes."
  echo "Then run: ./run.sh open${unstopped:+ --old-nodes-stopped}"
}

# A read from the cluster is not sufficient, because it also fails if the operator's certificate or role has expired.
may_have_quorum() {
  local id n_running=0
  ! lapse locks --timeout 5s &>/dev/null || return 0
  for id in "${node_ids[@]}"; do
    ! time_limit=30 at "node$id" systemctl is-active --quiet lapsed </dev/null || n_running=$((n_running + 1))
  done
  ((2 * n_running > ${#node_ids[@]}))
}

restore_cluster() {
  local source=${1:-} checksum='' flag flags='' seed at_seed exports warnings=() files=()
  if [[ " survivor ${backup:+backup} ${node_ids[*]/#/node} " != *" $source "* || -z $source ]]; then
    [ -f "$restore_file" ] || die "specify survivor, a node, ${backup:+backup, }or a backup file; see: run.sh --help"
    source=$restore_file checksum=" $(sha256sum <"$restore_file")"
  fi
  for flag in "${@:2}"; do
    case $flag in
    --keep-grants) flags+=" $flag" ;;
    --sole-operator) flags+=" --operator spiffe://$domain/user/operator" ;;
    *) die "unknown flag $flag; see: run.sh --help" ;;
    esac
  done
  resume="restore $*"
  if [ ! -e restore/seed ] && may_have_quorum; then
    die "a majority of the nodes is running, so nothing was changed; to restore anyway, first stop lapsed on them"
  fi
  if [ -e restore/ready ] && seed=$(<restore/seed) && use_seed && (! is_closed) 2>/dev/null; then
    die "the restored cluster is already open, so nothing was changed; complete that restore with: ./run.sh open"
  fi
  if ! grep -qsxF "$source$flags$checksum" restore/arguments; then
    rm -rf restore
    mkdir -m 700 restore
    echo '*' >restore/.gitignore
    echo "$source$flags$checksum" >restore/arguments
  fi
  # The timers must not add backups of the closed cluster, which a repeated restore would then choose.
  [ -z "$backup" ] || time_limit=60 on backup stop || true
  fetch_backup "$source"
  stop_nodes
  [ -e restore/seed ] || choose_seed "$source"
  seed=$(<restore/seed)
  [ "$source" != survivor ] || warn_of_better_survivor
  prepare_nodes
  announce "$seed: restoring"
  cp restore/id "$seed/restore-id"
  [ ! -e restore/lapse.backup ] || files=("$PWD/restore/lapse.backup")
  on "$seed" "restore '${peer[$seed]}'$flags" "${files[@]}" >restore/restored || exit
  date >"$seed/initialised"
  grep -E '^(cluster|revision|time|grants) ' restore/restored
  fetch_audit "$(grep -m 1 -oP '^revision +\K[0-9]+$' restore/restored)"
  use_seed
  lapse cluster status --voters 1 --timeout "${LAPSE_TIMEOUT:-5m}" "${at_seed[@]}" >/dev/null
  assign_lost_roles "$(date -d "$(grep -m 1 -oP '^time +\K.*' restore/restored)" +%s)"
  print_review
  touch restore/ready
  remaining=() # Lost machines are expected here. `open` tries them again.
  exit 0
}

# Only the first line counts, because the findings contain text from enforcement points.
is_closed() {
  local status
  status=$(lapse cluster status "${at_seed[@]}") || die "$seed is not available; see the error above"
  [[ ${status%%$'\n'*} = *"(restored, for operators only"* ]]
}

open_cluster() {
  local id seed at_seed exports unstopped flags=("$@") command=(lapse)
  [ -e restore/ready ] || die "no restore awaits its review; run 'run.sh restore' first, or 'run.sh' after an opening"
  resume="open $*" seed=$(<restore/seed)
  use_seed
  stop_nodes
  unstopped=$(unstopped_hosts | xargs)
  if [[ " $* " != *" --old-nodes-stopped "* ]]; then
    [ -z "$unstopped" ] || die "nothing was changed, because an old node may still run on $unstopped." \
      "Power off those machines, and add --old-nodes-stopped"
    flags+=(--old-nodes-stopped)
  fi
  [[ " $* " != *" --export"* ]] || exports=()
  [[ " $* " = *" --unsigned "* ]] || command=(with_passphrase lapse)
  [[ " $* " = *" --unsigned "* || " $* " = *" --recovery-key"* ]] || flags+=(--recovery-key recovery/recovery.key)
  if is_closed; then
    "${command[@]}" cluster open "${flags[@]}" "${exports[@]}" "${at_seed[@]}"
    ! is_closed || die "the cluster is still closed; see the output above"
  fi
  on "$seed" start || exit # From now on, a later restore does not undo this one.
  for id in "${node_ids[@]}"; do
    [ "node$id" != "$seed" ] || continue
    rm -f "node$id"/{initialised,member}
    cp restore/id "node$id/restore-id"
    ! grep -qsx "no key" "restore/node$id" || { supersede "node$id" && supersede "login-signer-$id"; }
  done
  rm -f removed/node*/member
  sync -f .
  rm -r restore
  resume=
}
