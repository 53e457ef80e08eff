#!/bin/bash
# Usage: run.sh                  runs all steps. They are idempotent, so run it again after an interruption or a change
#        run.sh STEP...          runs only these steps. The steps keys and sign need no network
#        run.sh renew [PART...]  renews the keys and certificates of these parts (node1, operator) or of all of them,
#                                extends the backup job's role, runs all steps, and shows when people's roles expire
#        run.sh restore SOURCE [--keep-grants] [--sole-operator]
#                                stops all nodes, restores one of them, and leaves the cluster closed for your review.
#                                SOURCE is `survivor`, a node (node3), `backup` or a backup file.
#                                With --sole-operator, only the plan's operator is served until the cluster is open
#        run.sh open [FLAG...]   opens the restored cluster with these flags of `lapse cluster open`, and runs all steps
#
#   keys      creates the CAs and the recovery key, encrypted with a passphrase, and your own key
#   prepare   installs the packages and generates keys on each machine, and fetches only the signing requests
#   sign      signs the certificates. With an external CA, it stops until you have supplied them
#   nodes     creates the data directories, starts the services, removes replaced nodes and adds new ones
#   others    starts the backups and enforcement points with their roles, and stops those that were removed
#   revoke    revokes the certificates of replaced machines and removed parts, and sends pki/ca.pem to all machines
#   check     runs lapse cluster check
#   adopt     takes over manually installed nodes, with their lapsed.conf. This step runs only if you specify it
#
# The script connects to the machines with your ssh, as root or with sudo. To pass options, set SSH, as in SSH="ssh -a -l admin".
# It prompts for the passphrase once, or reads it from the file $LAPSE_PASSPHRASE_FILE.
# If a machine fails, it continues with the others, but restarts and removes no node while another node has failed.
# It then lists what remains, which the next run completes. It never replaces a machine's CRL with an older one.
# It reports a role or a file that was changed outside the plan, and never assigns a role again that was removed or has expired.
# The exit code is 0 on success, and 3 if you must supply certificates or CRLs. Any other code is a failure.
# `lapse cluster plan` overwrites this file.
set -euo pipefail
passphrase_file=${LAPSE_PASSPHRASE_FILE:+$(realpath -s "$LAPSE_PASSPHRASE_FILE")}
unset passphrase LAPSE_PASSPHRASE_FILE LAPSE_PROFILE LAPSE_OUTPUT
# shellcheck disable=SC2034 # restore.sh uses it.
restore_file=$(realpath -sm -- "${2:-.}") # The argument of `run.sh restore` may be a relative path.
cd "$(dirname "$0")"
declare name domain token authority packages first nodes removed databases agents backup
# bash would let a repeated key replace the first one, and would keep a carriage return in a value.
plan_settings=$(LC_ALL=C awk -F = '{ sub(/^(\357\273\277)?[ \t]*/, ""); sub(/[ \t\r]+$/, "") } /^(#|$)/ { next }
  !/^[a-z_]+=(\047[^\047]*\047|[^ \t\047"$`;&|()<>\\]*)$/ || /[^ -~]/ || seen[$1]++ {
    print "run.sh: plan.conf:" NR ": the line is not KEY=VALUE, or repeats a key; run: lapse cluster plan --out ." >"/dev/stderr"; exit 1 } 1' plan.conf)
eval "$plan_settings"

# A part is a subdirectory that installs one node, enforcement point or backup job. Each certificate is stored as
# pki/NAME.pem and as PART/FILE.pem. `retiring` has the directories of removed parts that may still be installed.
declare -A host peer proxy_on package role file_of part_of
declare -A principal=([operator]=user/operator [operator-next]=user/operator)
parts=() retiring=() node_ids=() certificates=()
add_certificate() { certificates+=("$1") && part_of[$1]=$2 file_of[$1]=$3 principal[$1]=${4:-}; }
# split_address HOST[:PORT]: sets url_host, machine (which has no brackets around an IPv6 address) and port (which may be empty).
split_address() {
  [[ $1 =~ ^(\[(.*)\]|[^:]*):?(.*)$ ]]
  url_host=${BASH_REMATCH[1]} machine=${BASH_REMATCH[2]:-${BASH_REMATCH[1]}} port=${BASH_REMATCH[3]}
}
# read_scope KEY FILE: prints all values of this key, separated by commas.
read_scope() {
  grep -oP "^\s*$1\s*[=:]\s*\K\S+" "$2" | awk '!seen[$0]++' | paste -sd , || { echo "run.sh: $2 has no $1; add one" >&2 && exit 1; }
}
for node in ${nodes//,/ }; do
  id=${node%%=*} part=node${node%%=*}
  split_address "${node#*=}"
  parts+=("$part") node_ids+=("$id") host[$part]=$machine package[$part]=lapse-server
  endpoints+=,$url_host:${port:-7400} peer[$part]=$url_host:$((${port:-7400} + 1))
  add_certificate "$part" "$part" node "lapse/node/$id"
  add_certificate "login-signer-$id" "$part" login-signer
done
for database in ${databases//,/ }; do
  split_address "${database%/*}"
  [ -z "${proxy_on[$machine]:-}" ] || continue # One proxy serves all databases of a machine.
  part=${database#*/}-db
  scopes=$(read_scope resource "$part/proxy.conf")
  parts+=("$part") proxy_on[$machine]=$part host[$part]=$machine package[$part]=lapse-proxy role[$part]="enforcer --scope $scopes"
  add_certificate "$part" "$part" proxy "proxy/$part"
done
IFS=, read -ra agent_list <<<"$agents"
for agent in "${agent_list[@]}"; do
  split_address "${agent%%/*}"
  part=agent-${machine//:/-}
  scopes=$(read_scope scope "$part/agent.conf")
  parts+=("$part") host[$part]=$machine package[$part]=lapse-agent role[$part]="enforcer --scope $scopes"
  add_certificate "$part" "$part" agent "proxy/$part"
done
if [ -n "$backup" ]; then
  parts+=(backup) host[backup]=$backup package[backup]=lapse-server role[backup]=operator
  add_certificate backup backup backup workload/backup
fi
for part in retiring/*; do
  [ ! -e "$part/host" ] || retiring+=("$part") host[$part]=$(<"$part/host")
done
export LAPSE_ENDPOINTS=${endpoints#,} LAPSE_CA_FILE=$PWD/pki/ca.pem LAPSE_CERTIFICATE=$PWD/pki/operator.pem LAPSE_KEY=$PWD/pki/operator.key

announce() { echo "== $*"; }
die() { echo "run.sh: $*" >&2 && exit 1; }
warn() { echo "run.sh: warning: $*" >&2; }
# first_error OUTPUT: prints the error message in the output of a failed `lapse` command.
first_error() { grep -m 1 -oP '^lapse: (?!warning: )\K.*' <<<"$1" || head -n 1 <<<"$1"; }

# The work that this run could not do, by part. A part that is listed here is skipped in later steps.
declare -A remaining=() is_unreachable=()
is_plan_outdated= # Set when a machine has refused pki/ca.pem because of its CRLs.
postpone() { remaining[$1]=${remaining[$1]:-$2}; }
has_failed() { [ -n "${remaining[$1]:-}" ]; }

# Runs when the script exits.
report_remaining() {
  local status=$? part
  [ ${#remaining[@]} -gt 0 ] || return 0
  echo "run.sh: this work remains. Fix the causes, and run ./run.sh${resume:+ ${resume% }} to complete it:" >&2
  for part in "${!remaining[@]}"; do echo "  $part: ${remaining[$part]}"; done | sort -V >&2
  exit $((status == 0 ? 1 : status))
}

# with_passphrase COMMAND...: passes the passphrase through a pipe, never in an argument, an environment variable or a file.
with_passphrase() {
  local again
  if [ -z "${passphrase:-}" ] && [ -n "$passphrase_file" ]; then
    passphrase=$(head -n 1 "$passphrase_file")
  elif [ -z "${passphrase:-}" ]; then
    [ -t 0 ] || die "cannot prompt for the passphrase without a terminal; set LAPSE_PASSPHRASE_FILE to a file that contains it"
    IFS= read -rsp "Passphrase of the CA (at least 12 characters): " passphrase && echo >&2
    [ -e pki/login-ca.pem ] || { IFS= read -rsp "Repeat the passphrase: " again && echo >&2 && [ "$again" = "$passphrase" ]; } || die "the passphrases differ; try again"
  fi
  "$@" --passphrase-file <(printf '%s\n' "$passphrase")
}

# at PART COMMAND...: runs a command on a part's machine, for at most $time_limit seconds if that is set. The machine
# may be compromised, so the ssh agent is not forwarded, and the output is truncated and stripped of control characters.
# With filter=cat, standard output is passed unchanged.
plain() { stdbuf -o0 head -c 65536 | LC_ALL=C stdbuf -o0 tr -d '\000-\010\013-\037\177'; }
read -ra ssh <<<"${SSH:-ssh -a -o ConnectTimeout=10 -o ServerAliveInterval=5}"
at() {
  { timeout --foreground "${time_limit:-0}" "${ssh[@]}" "${host[$1]}" "${@:2}" 2>&1 >&3 3>&- | plain >&2; } 3>&1 |
    "${filter:-plain}"
}

# on PART STEP [FILE...]: sends the part's directory and the files to its machine, and runs this step of install.sh
# there. If that fails, it postpones the part and returns 1.
on() {
  local file status=0 sent=(-C "$1" .)
  [ -z "${is_unreachable[$1]:-}" ] || return 1
  for file in "${@:3}"; do sent+=(-C "$(dirname "$file")" "$(basename "$file")"); done
  # shellcheck disable=SC2016 # for the other machine's shell
  tar -ch --transform 's,^[^/]*\.\(deb\|tar\.gz\)$,packages/&,' "${sent[@]}" | at "$1" 'dir=$(mktemp -d) && trap "rm -rf $dir" EXIT &&
    tar -xm --no-same-owner --no-same-permissions -C "$dir" && $([ "$(id -u)" = 0 ] || echo sudo -n) bash "$dir/install.sh"' "$2" ||
    status=$?
  case $status in
  0) return 0 ;;
  124 | 255)
    is_unreachable[$1]=yes
    postpone "$1" "${host[$1]} is unreachable, and may lack new certificates, CRLs and settings; see the error of ssh above"
    ;;
  90)
    is_plan_outdated=yes
    postpone "$1" "${host[$1]} has newer CRLs than pki/ca.pem; see the error above"
    ;;
  *) postpone "$1" "${2%% *} failed on ${host[$1]}; see the error above" ;;
  esac
  return 1
}

# create_key NAME: creates a key for the operator in pki/.
create_key() {
  (umask 077 && openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out pki/new.key)
  mv pki/new.key "pki/$1.key"
}

step_keys() {
  local certificate
  command -v openssl >/dev/null || die "openssl is missing; install the package openssl"
  if [ ! -d pki ]; then
    ! compgen -G 'node*/ca.pem' >/dev/null || die "pki/ is missing, but the machines trust its CA. Restore the directory; only the *.key files may stay offline"
    announce "creating the CAs and the recovery key"
    rm -rf pki.new # pki/ is created atomically.
    with_passphrase lapse pki login-authority --domain "$domain" --dir pki.new >/dev/null
    with_passphrase lapse pki recovery-key --dir pki.new/recovery >/dev/null
    if [ "$authority" = own ]; then
      with_passphrase lapse pki init --domain "$domain" --dir pki.new >/dev/null
    else
      awk 1 authority.pem >pki.new/ca.pem
    fi
    cat pki.new/login-ca.pem >>pki.new/ca.pem
    sync pki.new/ca.pem
    mv pki.new pki
  fi
  [ ! -d pki/recovery ] || mv pki/recovery recovery
  if [ ! -e pki/operator.key ]; then
    [ ! -e pki/operator.pem ] || die "pki/operator.key is missing. Restore it, or remove pki/operator.pem to get a new pair"
    create_key operator
  fi
  for certificate in operator operator-next; do
    [[ -e pki/$certificate.key && ! -e pki/$certificate.pem ]] || continue
    openssl req -new -key pki/$certificate.key -subj /O=Lapse/CN=operator -out pki/$certificate.csr \
      -addext "subjectAltName=URI:spiffe://$domain/user/operator" -addext keyUsage=critical,digitalSignature -addext extendedKeyUsage=clientAuth
  done
}

newest() { find "$packages/" -name "$1" | awk -F/ '{ print $NF "\t" $0 }' | sort -V | tail -n 1 | cut -f 2; }

# list_package_files NAME: prints the files in $packages that a machine needs to install this package.
list_package_files() {
  local each
  for each in lapse-client "$1"; do newest "${each}_*.deb"; done
}

# find_orphans CERTIFICATE: a machine deletes its old key when it installs a renewed certificate. If this machine has
# none of the superseded certificates, their key may be on a previous machine or disk. They then move to pki/orphaned.
find_orphans() {
  local file files installed
  mapfile -t files < <(compgen -G "pki/before/$1.pem*")
  [ ${#files[@]} -gt 0 ] || return 0
  file=/etc/lapse/${file_of[$1]}.pem
  installed=$(at "${part_of[$1]}" "[ ! -e $file ] || cat $file" </dev/null) || return 1
  for file in "${files[@]}"; do [ "$installed" != "$(plain <"$file")" ] || return 0; done
  mkdir -p pki/orphaned
  mv --backup=numbered "${files[@]}" pki/orphaned
}

step_prepare() {
  local part certificate files
  for certificate in "${certificates[@]}"; do # A machine generates a key for each certificate that it does not receive.
    [ -s "pki/$certificate.pem" ] || rm -f "${part_of[$certificate]}/${file_of[$certificate]}.pem"
  done
  for part in "${parts[@]}"; do
    ! has_failed "$part" || continue
    announce "$part: preparing ${host[$part]}"
    files=()
    if [[ $packages = *.tar.gz && ! -d $packages ]]; then
      [ -f "$packages" ] || die "the archive $packages does not exist; restore it, or run: lapse cluster plan --out $PWD --archive FILE"
      files=("$packages")
    elif [ -d "$packages" ]; then
      mapfile -t files < <(list_package_files "${package[$part]}")
    fi
    [ ! -e pki/ca.pem ] || files+=("$PWD/pki/ca.pem")
    on "$part" prepare "${files[@]}" || true
  done
  # A new machine has no CRL to compare with, and neither has one that missed a revocation.
  [ -z "$is_plan_outdated" ] || die "no certificate or setting was installed, because this copy of the plan lacks a newer CRL"
  for certificate in "${certificates[@]}"; do
    part=${part_of[$certificate]}
    if [ -s "pki/$certificate.pem" ] || has_failed "$part"; then continue; fi
    if find_orphans "$certificate" && at "$part" cat "/etc/lapse/plan/$token/$part/${file_of[$certificate]}.csr" </dev/null >pki/new.csr; then
      mv pki/new.csr "pki/$certificate.csr"
    else
      postpone "$part" "${host[$part]} returned no signing request for $certificate; see the error above"
    fi
  done
}

# The operator's old certificate stays in use until the new one is signed.
install_operator_certificate() {
  [ -s pki/operator-next.pem ] || return 0
  if [ -e pki/operator-next.key ]; then
    cmp -s <(openssl pkey -in pki/operator-next.key -pubout) <(openssl x509 -in pki/operator-next.pem -noout -pubkey) ||
      die "pki/operator-next.pem was not issued for pki/operator-next.csr; replace it"
    mkdir -p pki/before
    cp --backup=numbered pki/operator.pem pki/before
    mv pki/operator-next.key pki/operator.key
  fi
  mv pki/operator-next.pem pki/operator.pem
  rm -f pki/operator-next.csr
}

# The names in a certificate come from the plan. Only the key of a signing request is used.
step_sign() {
  local certificate part how key names waiting=()
  for certificate in operator operator-next "${certificates[@]}"; do
    if [ -s "pki/$certificate.pem" ] || has_failed "${part_of[$certificate]:-operator}"; then continue; fi
    [[ $certificate != operator-next || -e pki/operator-next.csr ]] || continue
    rm -f "pki/$certificate.pem"
    part=${part_of[$certificate]:-} key=pki/ca.key how=(issue "${principal[$certificate]}" --name "$certificate")
    if [[ $certificate = login-signer-* ]]; then
      key=pki/login-ca.key how=(login-signer "${part#node}")
    elif [ -e "./$part/names" ]; then
      names=$(xargs <"$part/names") how+=(--host "${names// /,}")
    fi
    if [ ! -e $key ]; then
      waiting+=("pki/$certificate.csr: lapse pki ${how[*]}")
    elif [ -e "pki/$certificate.csr" ]; then
      with_passphrase lapse pki "${how[@]}" --request "pki/$certificate.csr"
    else
      postpone "${part:-operator}" "pki/$certificate.csr is missing"
    fi
  done
  if [ ${#waiting[@]} -gt 0 ]; then
    printf '%s\n' "These signing requests require a CA key that is not available here:" "${waiting[@]/#/  }" \
      "Save each certificate next to its request, as NAME.pem, and run this script again. If the key is on an offline machine, run 'run.sh sign' there." \
      "An external CA must issue each certificate with the names shown here, below spiffe://$domain/, for both client and server authentication." >&2
    exit 3
  fi
  install_operator_certificate
  for certificate in "${certificates[@]}"; do
    part=${part_of[$certificate]}
    ! has_failed "$part" || continue
    cp "pki/$certificate.pem" "$part/${file_of[$certificate]}.pem"
    cp pki/ca.pem "$part"
    [[ $part != node[0-9]* || ! -d recovery ]] || cp recovery/recovery.pub "$part"
  done
}

# The marker file is created before a node first starts. From then on, install.sh rejects an empty data directory.
mark_initialised() { { date >"$1/initialised" && sync "$1/initialised"; } || die "cannot write $1/initialised"; }

initialise() {
  [ ! -e "$1/initialised" ] || return 0
  announce "$1: creating its data directory"
  on "$1" init || return 1
  mark_initialised "$1"
}

# An older copy of the plan lacks the marker files, and a reinstalled machine has no record either. A node is therefore
# initialised only if a majority of the nodes has responded, and none of them has ever been connected to it.
initialise_first_nodes() {
  local id peers unmarked=() known='' n_responses=0
  for id in "${node_ids[@]}"; do
    [[ ,$first != *,$id=* || -e node$id/restore-id || -e node$id/initialised ]] || has_failed "node$id" || unmarked+=("$id")
  done
  [ ${#unmarked[@]} -gt 0 ] || return 0
  for id in "${node_ids[@]}"; do
    if ! has_failed "node$id" && peers=$(on "node$id" peers); then
      known+=$peers$'\n' n_responses=$((n_responses + 1))
    fi
  done
  for id in "${unmarked[@]}"; do
    if grep -qx "$id" <<<"$known"; then
      mark_initialised "node$id"
    elif ((2 * n_responses > ${#node_ids[@]})); then
      initialise "node$id" || true
    else
      postpone "node$id" "it is not initialised until a majority of the nodes responds, because it may have lost its data"
    fi
  done
}

# wait_for_voters COUNT
wait_for_voters() {
  local errors
  errors=$(lapse cluster status --voters "$1" --timeout "${LAPSE_TIMEOUT:-5m}" 2>&1 >/dev/null) && return
  postpone cluster "it does not have $1 healthy voters: $(first_error "$errors"). Wait if a node is still fetching audit records. Otherwise, check that the nodes can reach each other's peer port (7401)"
  return 1
}

# Sets `status` to the output of `lapse cluster status`, which is_member and has_failed_node read. A node also reports
# its status without a quorum, so the roles are read first.
read_status() {
  read_roles || return 1
  status=$(lapse cluster status --timeout "${LAPSE_TIMEOUT:-1m}" 2>&1) && return
  postpone cluster "its status cannot be read: $(first_error "$status")"
  return 1
}
is_member() { grep -q "^$1 " <<<"$status"; }

# has_failed_node [members]: succeeds if a node of the plan has failed, or only if such a node is also a member.
has_failed_node() {
  local id
  for id in "${node_ids[@]}"; do
    if has_failed "node$id" && { [ $# = 0 ] || is_member "$id"; }; then return 0; fi
  done
  return 1
}

# A replaced node that is still running may be needed for the quorum, so it stays while another node has failed.
remove_replaced_nodes() {
  local node id
  for node in ${removed//,/ }; do
    id=${node%%=*}
    if is_member "$id" && has_failed_node; then
      postpone cluster "node $id is not replaced while another node has failed"
    elif is_member "$id" && ! lapse cluster remove-node "$id" --timeout "${LAPSE_TIMEOUT:-1m}"; then
      postpone cluster "node $id could not be removed; see the error above"
    else
      rm -f "removed/node$id/member"
    fi
  done
}

# add_node ID: a new voter enlarges the quorum, so all members must be available.
add_node() {
  local id=$1
  [ ! -e "node$id/member" ] || die "node $id was removed from the cluster; to replace it, run:" \
    "lapse cluster plan --out $PWD --replace ${host[node$id]} NEW-HOST"
  if has_failed cluster || has_failed_node members; then
    postpone "node$id" "it is not added while a member of the cluster has failed"
    return
  fi
  awk '$1 == "cluster" { print $2; exit }' <<<"$status" >"node$id/cluster-id"
  { initialise "node$id" && on "node$id" start; } || return 0
  if lapse cluster add-node "$id" "${peer[node$id]}" --timeout "${LAPSE_TIMEOUT:-5m}"; then
    read_status && wait_for_voters "$(grep -cE '^[0-9]+ ' <<<"$status")" || return 0
  else
    postpone cluster "node $id has not joined; see the error above"
  fi
}

# Each restart requires that all other nodes are healthy.
restart_changed_nodes() {
  local id
  if has_failed cluster || has_failed_node; then
    announce "no node is restarted, so changes of lapsed.conf are not in effect yet"
    return
  fi
  wait_for_voters ${#node_ids[@]} || return 0
  for id in "${node_ids[@]}"; do
    on "node$id" restart && wait_for_voters ${#node_ids[@]} || return 0
  done
}

step_nodes() {
  local id status
  initialise_first_nodes
  for id in "${node_ids[@]}"; do
    if [ ! -e "node$id/initialised" ] || has_failed "node$id"; then continue; fi
    announce "node$id: starting"
    on "node$id" start || true
  done
  read_status || return 0
  remove_replaced_nodes
  for id in "${node_ids[@]}"; do
    is_member "$id" || has_failed "node$id" || add_node "$id"
    is_member "$id" || continue
    touch "node$id/member"
    if [ ! -e "node$id/initialised" ] && ! has_failed "node$id"; then # Another copy of the plan has added this node.
      mark_initialised "node$id"
      on "node$id" start || true
    fi
  done
  while read -r id; do
    [[ ,$nodes,$removed = *,$id=* ]] || warn "node $id is a member of the cluster, but is not in this copy of the plan"
  done < <(grep -oP '^[0-9]+(?= )' <<<"$status")
  restart_changed_nodes
  grep -qx "$name" <<<"$(lapse profile list --output id)" || { lapse profile add "$name" >/dev/null && lapse profile use "$name"; }
}

# retire DIRECTORY: the service is stopped first, so that it can deregister. It loses its role even if that fails.
retire() {
  local part=${1#retiring/} status=0 path=proxy/${1#retiring/}
  [ "$part" != backup ] || path=workload/backup
  announce "$part: removing"
  if [ -e "$1/stopped" ] || time_limit=120 on "$1" remove; then
    touch "$1/stopped"
  else
    remaining[$1]="it was not stopped on ${host[$1]}; if that machine is gone permanently, run: touch $1/stopped"
  fi
  lapse cluster roles set "spiffe://$domain/$path" --remove --until committed >/dev/null || status=$?
  if [[ $status = [036] ]]; then # 3 and 6 mean that it had no role.
    last_role_change "spiffe://$domain/$path" >"$1/has-no-role" || true
  else
    postpone "$1" "its role could not be removed; see the error above"
  fi
}

# wait_for_point PART: sets `scope` to the scope with which the enforcement point has registered. Its service is active
# before it has reached the cluster.
wait_for_point() {
  local deadline=$((SECONDS + 60)) points state
  while true; do
    points=$(lapse points --output json --timeout "${LAPSE_TIMEOUT:-1m}" 2>&1) ||
      { postpone "$1" "the enforcement points cannot be listed: $(first_error "$points")" && return 1; }
    scope=$(grep -F "\"$(member_of "$1")\"" <<<"$points" | grep -vP '"(fenced|synchronizing)": ?true|"absent_since_ms": ?"?[1-9]' |
      grep -oP '"scope": ?\[\K[^]]+' | tr -d '" ' | paste -sd ,) && return
    ((SECONDS < deadline)) || break
    sleep 0.5
  done
  state=$(time_limit=30 at "$1" systemctl show --value -p StatusText "${package[$1]}" </dev/null) || true
  postpone "$1" "it has not registered${state:+ ($state)}; see: journalctl -u ${package[$1]}"
  return 1
}

# start_part PART: without its role, a part receives only its certificate. New settings could take its access away.
start_part() {
  local scope
  announce "$1: starting"
  if ! widen_role "$1"; then
    on "$1" certificate
    return 1
  fi
  certify_role "$1" || true
  on "$1" start || return 1
  if [ "$1" = backup ]; then
    report_kept_role "$1"
  else
    wait_for_point "$1" && narrow_role "$1" "$scope"
  fi
}

step_others() {
  local part
  for part in "${retiring[@]}"; do retire "$part"; done
  for part in "${parts[@]:${#node_ids[@]}}"; do has_failed "$part" || start_part "$part" || true; done
  for part in */has-role; do
    part=${part%/*}
    [[ ! -d $part || -n ${role[$part]:-} ]] ||
      postpone "$part" "it is no longer in plan.conf, but keeps its role and certificate. Undo that edit, and run: lapse cluster plan --out $PWD --remove $part"
  done
  show_role_expiries
}

# certificates_of NAME...: prints the files of these certificates, including those that `renew` has superseded.
certificates_of() {
  local each
  for each in "$@"; do find pki -maxdepth 2 -type f \( -name "$each.pem" -o -name "$each.pem.~*~" \); done | sort
}

# needs_revocation FILE: succeeds if the certificate is valid under pki/ca.pem, and no CRL in that file lists it.
needs_revocation() {
  local serial crls
  serial=$(openssl x509 -in "$1" -noout -serial) || die "$1 contains no certificate; restore the file from a copy of the plan"
  crls=$(openssl storeutl -noout -text -crls pki/ca.pem) || die "pki/ca.pem is damaged; restore the file from a copy of the plan"
  openssl verify -partial_chain -CAfile pki/ca.pem -untrusted "$1" "$1" &>/dev/null && ! grep -qx " *Serial Number: ${serial#*=}" <<<"$crls"
}

# revoke_certificates NAME...: appends the files that it cannot revoke to `pending`.
revoke_certificates() {
  local files
  mapfile -t files < <(certificates_of "$@")
  [ ${#files[@]} -gt 0 ] || warn "pki/ contains no certificate of $1, so none was revoked"
  revoke_files "${files[@]}"
}

revoke_files() {
  local file key
  for file in "$@"; do
    needs_revocation "$file" || continue
    key=pki/ca.key
    [[ $file != */login-signer-* ]] || key=pki/login-ca.key
    [ ! -e $key ] || { announce "revoking $file" && with_passphrase lapse pki revoke "$file" >/dev/null; } || true
    ! needs_revocation "$file" || pending+=("$file")
  done
}

# supersede CERTIFICATE: makes the next run issue this certificate again, with a new key.
supersede() {
  mkdir -p pki/before
  rm -f "pki/$1.csr"
  [ ! -e "pki/$1.pem" ] || mv --backup=numbered "pki/$1.pem" pki/before
}

# This step runs last, so that a node that is still running leaves the cluster before its peers reject it, and so that a
# missing CA key does not delay the replacement. It requires no quorum.
step_revoke() {
  local node id part certificate files n_pending pending=()
  for node in ${removed//,/ }; do
    id=${node%%=*}
    if [ -e "removed/node$id/member" ]; then
      postpone "removed/node$id" "its certificates are not revoked until the step nodes has removed it from the cluster"
    else
      revoke_certificates "node$id" "login-signer-$id"
    fi
  done
  for part in "${retiring[@]}"; do
    n_pending=${#pending[@]}
    revoke_certificates "${part#retiring/}"
    [[ -e $part/stopped && -e $part/has-no-role && ${#pending[@]} = "$n_pending" ]] || continue
    supersede "${part#retiring/}"
    mkdir -p removed
    mv -T --backup=numbered "$part" "removed/${part#retiring/}"
  done
  for certificate in "${certificates[@]}"; do # The previous machine keeps its access until the new one works.
    mapfile -t files < <(compgen -G "pki/orphaned/$certificate.pem*")
    has_failed "${part_of[$certificate]}" || revoke_files "${files[@]}"
  done
  announce "installing the CA certificates and CRLs"
  for part in "${parts[@]}"; do
    cp pki/ca.pem "$part"
    time_limit=60 on "$part" trust || true
  done
  [ ${#pending[@]} -gt 0 ] || return 0
  printf '%s\n' "These certificates of removed or replaced machines are still valid, because their CA's key is not here:" \
    "${pending[@]/#/  }" \
    "Run 'lapse pki revoke FILE' where the key is, or append your CA's CRL (PEM) to pki/ca.pem. Then run this script again." \
    "If your CA publishes no CRL, delete the file: the certificate then remains valid until it expires." >&2
  exit 3
}

step_adopt() {
  local id
  [ -e pki/ca.pem ] || die "move the cluster's pki/ and recovery/ into $PWD first"
  for id in "${node_ids[@]}"; do
    [ ! -e "node$id/initialised" ] || continue
    announce "node$id: adopting ${host[node$id]}"
    on "node$id" adopt >"node$id/lapsed.conf.new" || exit
    mv "node$id/lapsed.conf.new" "node$id/lapsed.conf"
    date >"node$id/initialised"
  done
  [ -e pki/login-ca.pem ] || with_passphrase lapse pki login-authority --domain "$domain" >/dev/null
  [[ $(<pki/ca.pem) = *"$(<pki/login-ca.pem)"* ]] || cat pki/login-ca.pem >>pki/ca.pem
}

step_check() {
  [ ${#remaining[@]} = 0 ] || return 0
  announce "checking"
  lapse cluster check .
}

# renew [PART...]
renew() {
  local part certificate
  for part in "$@"; do
    [[ " ${parts[*]} operator " = *" $part "* ]] || die "$part is not in this plan; the parts are: ${parts[*]} operator"
  done
  for certificate in "${certificates[@]}"; do
    [[ $# -gt 0 && " $* " != *" ${part_of[$certificate]} "* ]] || supersede "$certificate"
  done
  touch renewal
  [[ -z $backup || ($# -gt 0 && " $* " != *" backup "*) ]] || touch backup/certify-role
  [[ $# = 0 || " $* " = *" operator "* ]] || return 0
  install_operator_certificate
  [[ -e pki/operator-next.key || ! -e pki/operator.pem ]] || create_key operator-next
}

if [[ " $* " = *" --help "* ]]; then sed -n '2,/^set /s/^# \?//p' run.sh && exit; fi
exec 9<.
flock -n 9 || die "another run.sh is running in this directory; wait until it finishes"
trap report_remaining EXIT
# shellcheck source=/dev/null
. ./roles.sh
if [[ ${1:-} = @(restore|open) ]]; then
  # shellcheck source=/dev/null
  . ./restore.sh
  "$1_cluster" "${@:2}" 9>&-
  set --
elif [[ -d restore && $* != @(keys|sign|revoke|keys sign) ]]; then
  # Once a node is restored, starting the old nodes would create a second cluster.
  [ -e restore/seed ] || cancel=", or remove the directory restore"
  die "a restore is in progress; complete it with 'run.sh restore' and 'run.sh open'${cancel:-}"
elif [ "${1:-}" = renew ]; then
  renew "${@:2}"
  set --
fi
[ $# -gt 0 ] || set -- keys prepare sign nodes others revoke check
for step in "$@"; do declare -F "step_$step" >/dev/null || die "unknown step $step; see: run.sh --help"; done
for step in "$@"; do "step_$step" 9>&-; done
