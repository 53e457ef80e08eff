#!/bin/bash
# Usage: run.sh                  all steps. Each looks first: after an interruption or a change, run it again
#        run.sh STEP...          only these. keys and sign need no network
#        run.sh renew [PART...]  new keys and certificates for these parts (node1, backup), or for all; then all steps
#        run.sh reinstall NODE...  before a restore: all but data and service, on new machines with the lost ones' names
#
#   keys      the authorities and the recovery key under a passphrase, and your own key
#   prepare   on each machine: packages and keys. Only signing requests come back
#   sign      the certificates. With the company's authority it stops until they are there
#   nodes     data directories and services; lost nodes go, new ones join
#   others    backups and proxies, with their roles
#   revoke    revokes the certificates and login signers of replaced nodes, and sends the CRLs to all machines
#   check     lapse cluster check
#   adopt     only when you name it: takes over nodes that were installed by hand, with their lapsed.conf
#
# It reaches the machines by your ssh, as root or with sudo. SSH="ssh -a -l admin" gives it options. The passphrase is asked once,
# or read from the file $LAPSE_PASSPHRASE_FILE. Exit codes: 0 done, 3 it waits for certificates or CRLs, others: failed.
# `lapse cluster plan` writes this file anew.
set -euo pipefail
passphrase_file=${LAPSE_PASSPHRASE_FILE:+$(realpath -s "$LAPSE_PASSPHRASE_FILE")}
unset passphrase LAPSE_PASSPHRASE_FILE LAPSE_PROFILE LAPSE_OUTPUT
cd "$(dirname "$0")"
declare name domain token authority packages first nodes removed databases backup
# shellcheck source=/dev/null
. ./plan.conf

# A part is a directory here, and what it makes of a machine. Each certificate is PART/FILE.pem there, and pki/NAME.pem here.
declare -A host package role file_of part_of principal=([operator]=user/operator)
parts=() node_ids=() certificates=()
add_certificate() { certificates+=("$1") && part_of[$1]=$2 file_of[$1]=$3 principal[$1]=${4:-}; }
for node in ${nodes//,/ }; do
  id=${node%%=*} part=node${node%%=*}
  parts+=("$part") node_ids+=("$id") host[$part]=${node#*=} package[$part]=lapse-server endpoints+=,${node#*=}:7400
  add_certificate "$part" "$part" node "lapse/node/$id"
  add_certificate "login-signer-$id" "$part" login-signer
done
for database in ${databases//,/ }; do
  part=${database#*/}-db
  parts+=("$part") host[$part]=${database%/*} package[$part]=lapse-agent role[$part]="enforcer --scope db/$name/${database#*/}"
  add_certificate "$part" "$part" proxy "proxy/$part"
done
if [ -n "$backup" ]; then
  parts+=(backup) host[backup]=$backup package[backup]=lapse-server role[backup]=operator
  add_certificate backup backup backup workload/backup
fi
export LAPSE_ENDPOINTS=${endpoints#,} LAPSE_CA_FILE=$PWD/pki/ca.pem LAPSE_CERTIFICATE=$PWD/pki/operator.pem LAPSE_KEY=$PWD/pki/operator.key

say() { echo "== $*"; }
die() { echo "run.sh: $*" >&2 && exit 1; }

# with_passphrase COMMAND...: it goes through a pipe, never into an argument, a variable of the environment, or a file.
with_passphrase() {
  local again
  if [ -z "${passphrase:-}" ] && [ -n "$passphrase_file" ]; then
    passphrase=$(head -n 1 "$passphrase_file")
  elif [ -z "${passphrase:-}" ]; then
    [ -t 0 ] || die "no terminal to ask for the passphrase; name a file that has it: LAPSE_PASSPHRASE_FILE"
    IFS= read -rsp "Passphrase of the authority (at least 12 characters): " passphrase && echo >&2
    [ -e pki/login-ca.pem ] || { IFS= read -rsp "The same again: " again && echo >&2 && [ "$again" = "$passphrase" ]; } || die "the two differ; try again"
  fi
  "$@" --passphrase-file <(printf '%s\n' "$passphrase")
}

# at PART COMMAND...: a machine may have been taken over. It gets no agent of ssh, and what it says is short, plain text.
plain() { stdbuf -o0 head -c 65536 | LC_ALL=C stdbuf -o0 tr -d '\000-\010\013-\037\177'; }
at() { { ${SSH:-ssh -a} "${host[$1]}" "${@:2}" 2>&1 >&3 3>&- | plain >&2; } 3>&1 | plain; }

# on PART STEP [PACKAGE-FILE...]: sends the part's directory to its machine, and runs this step of install.sh there.
on() {
  local file sent=(-C "$1" .)
  for file in "${@:3}"; do sent+=(-C "$(dirname "$file")" "$(basename "$file")"); done
  # shellcheck disable=SC2016 # for the other machine's shell
  tar -ch --transform 's,^[^/]*\.deb$,packages/&,' "${sent[@]}" | at "$1" 'dir=$(mktemp -d) && trap "rm -rf $dir" EXIT &&
    tar -xm --no-same-owner --no-same-permissions -C "$dir" && $([ "$(id -u)" = 0 ] || echo sudo -n) bash "$dir/install.sh"' "$2" ||
    die "$2 has failed on ${host[$1]}. Mend the reason above, and run this again"
}

step_keys() {
  command -v openssl >/dev/null || die "openssl is missing; install it: apt-get install openssl"
  if [ ! -d pki ]; then
    ! compgen -G 'node*/ca.pem' >/dev/null || die "pki/ is missing, but the machines trust its authority. Bring it back: only the files *.key may stay offline"
    say "the authorities and the recovery key"
    rm -rf pki.new # all of it, or nothing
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
    [ ! -e pki/operator.pem ] || die "pki/operator.key is missing. Bring it back, or remove pki/operator.pem to get a new pair"
    (umask 077 && openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out pki/new.key)
    mv pki/new.key pki/operator.key
  fi
  [ -e pki/operator.pem ] ||
    openssl req -new -key pki/operator.key -subj /O=Lapse/CN=operator -out pki/operator.csr \
      -addext "subjectAltName=URI:spiffe://$domain/user/operator" -addext keyUsage=critical,digitalSignature -addext extendedKeyUsage=clientAuth
}

newest() { find "$packages/" -name "$1" | awk -F/ '{ print $NF "\t" $0 }' | sort -V | tail -n 1 | cut -f 2; }

step_prepare() {
  local part certificate files
  for certificate in "${certificates[@]}"; do # a machine makes a key for each certificate that it isn't sent
    [ -s "pki/$certificate.pem" ] || rm -f "${part_of[$certificate]}/${file_of[$certificate]}.pem"
  done
  for part in "${parts[@]}"; do
    say "$part: preparing ${host[$part]}"
    files=()
    if [ -d "$packages" ]; then
      mapfile -t files < <(newest 'lapse_*.deb' && newest "${package[$part]}_*.deb")
      [ "${package[$part]}" != lapse-server ] || mapfile -t -O 2 files < <(newest 'libraft[0-9]*.deb')
    fi
    on "$part" prepare "${files[@]}"
  done
  for certificate in "${certificates[@]}"; do
    [ ! -s "pki/$certificate.pem" ] || continue
    part=${part_of[$certificate]}
    at "$part" cat "/etc/lapse/plan/$token/$part/${file_of[$certificate]}.csr" </dev/null >pki/new.csr ||
      die "${host[$part]} gives no signing request for $certificate. Mend the reason above, and run this again"
    mv pki/new.csr "pki/$certificate.csr"
  done
}

# The names in a certificate come from the plan. Of a request only the key is used.
step_sign() {
  local certificate part how key names waiting=()
  for certificate in operator "${certificates[@]}"; do
    [ ! -s "pki/$certificate.pem" ] || continue
    rm -f "pki/$certificate.pem"
    part=${part_of[$certificate]:-} key=pki/ca.key how=(issue "${principal[$certificate]}" --name "$certificate")
    if [[ $certificate = login-signer-* ]]; then
      key=pki/login-ca.key how=(login-signer "${part#node}")
    elif [ -e "./$part/names" ]; then
      names=$(xargs <"$part/names") how+=(--host "${names// /,}")
    fi
    if [ -e $key ]; then
      with_passphrase lapse pki "${how[@]}" --request "pki/$certificate.csr"
    else
      waiting+=("pki/$certificate.csr: lapse pki ${how[*]}")
    fi
  done
  if [ ${#waiting[@]} -gt 0 ]; then
    printf '%s\n' "These requests wait for a key that is not here:" "${waiting[@]/#/  }" \
      "Put each certificate beside its request, as NAME.pem, and run this again. Where the key is offline, run.sh sign makes them there." \
      "The company's authority must give each the names shown here, below spiffe://$domain/, for clients and servers." >&2
    exit 3
  fi
  for certificate in "${certificates[@]}"; do
    part=${part_of[$certificate]}
    cp "pki/$certificate.pem" "$part/${file_of[$certificate]}.pem"
    cp pki/ca.pem "$part"
    [[ $part != node[0-9]* || ! -d recovery ]] || cp recovery/recovery.pub "$part"
  done
}

# The mark is made before a node first starts, and from then on install.sh refuses an empty directory.
initialise() {
  [ ! -e "$1/initialised" ] || return 0
  say "$1: making its data directory"
  on "$1" init
  date >"$1/initialised"
  sync "$1/initialised"
}

wait_for_voters() {
  lapse cluster status --voters ${#node_ids[@]} --timeout "${LAPSE_TIMEOUT:-5m}" >/dev/null ||
    die "the cluster doesn't have the ${#node_ids[@]} voters of the plan. Do all nodes reach each other on port 7401?"
}

step_nodes() {
  local id node status
  for id in "${node_ids[@]}"; do
    [[ ,$first != *,$id=* ]] || initialise "node$id"
  done
  for id in "${node_ids[@]}"; do
    [ ! -e "node$id/initialised" ] || { say "node$id: starting" && on "node$id" start; }
  done
  status=$(lapse cluster status --timeout "${LAPSE_TIMEOUT:-1m}") ||
    die "no node serves you; the reason is above. Is port 7400 open from here, and 7401 between the nodes?"
  for node in ${removed//,/ }; do
    ! grep -q "^${node%%=*} " <<<"$status" || lapse cluster remove-node "${node%%=*}"
  done
  for id in "${node_ids[@]}"; do
    ! grep -q "^$id " <<<"$status" || continue
    [ ! -e "node$id/member" ] || die "node $id was removed from the cluster; say who takes its place: lapse cluster plan --out $PWD --replace ${host[node$id]} NEW-HOST"
    awk '$1 == "cluster" { print $2 }' <<<"$status" >"node$id/cluster-id"
    initialise "node$id"
    on "node$id" start
    lapse cluster add-node "$id" "${host[node$id]}:7401"
    lapse cluster status --voters $(($(lapse cluster status | grep -cE "^[0-9]+ "))) --timeout "${LAPSE_TIMEOUT:-5m}" >/dev/null
  done
  wait_for_voters
  for id in "${node_ids[@]}"; do
    touch "node$id/member"
    on "node$id" restart
    wait_for_voters
  done
  grep -qx "$name" <<<"$(lapse profile list --output id)" || { lapse profile add "$name" >/dev/null && lapse profile use "$name"; }
}

# A role is given once: one that somebody has taken away stays away.
step_others() {
  local part
  for part in "${parts[@]:${#node_ids[@]}}"; do
    say "$part: starting"
    # shellcheck disable=SC2086 # a role, and its flags
    [ -e "$part/has-role" ] || lapse cluster roles set "spiffe://$domain/${principal[$part]}" ${role[$part]} --yes
    touch "$part/has-role"
    on "$part" start
  done
}

# certificates_of ID: prints the files of a node's certificates and login signers, including those that `renew` has superseded.
certificates_of() { find pki -maxdepth 2 -regextype posix-extended -regex "pki/(before/)?(node|login-signer-)$1\.pem(\.~[0-9]+~)?" | sort; }

# needs_revocation FILE: succeeds if the certificate is valid under pki/ca.pem, and no CRL in that file lists it.
needs_revocation() {
  local serial crls
  serial=$(openssl x509 -in "$1" -noout -serial) || die "$1 contains no certificate; restore the file from a copy of the plan"
  crls=$(openssl storeutl -noout -text -crls pki/ca.pem) || die "pki/ca.pem is damaged; restore the file from a copy of the plan"
  openssl verify -partial_chain -CAfile pki/ca.pem -untrusted "$1" "$1" &>/dev/null && ! grep -qx " *Serial Number: ${serial#*=}" <<<"$crls"
}

# This step runs last, so that a node that is still running leaves the cluster before its peers reject it, and so that a
# missing CA key does not delay the replacement.
step_revoke() {
  local node file files key part pending=()
  [ -n "$removed" ] || return 0
  for node in ${removed//,/ }; do
    files=$(certificates_of "${node%%=*}")
    [ -n "$files" ] || echo "run.sh: warning: pki/ contains no certificate of the replaced node ${node%%=*}, so none was revoked" >&2
    for file in $files; do
      needs_revocation "$file" || continue
      key=pki/ca.key
      [[ $file != */login-signer-* ]] || key=pki/login-ca.key
      [ ! -e $key ] || { say "revoking $file" && with_passphrase lapse pki revoke "$file" >/dev/null; } || true # Checked on the next line.
      ! needs_revocation "$file" || pending+=("$file")
    done
  done
  for part in "${parts[@]}"; do
    say "$part: installing the CRLs"
    cp pki/ca.pem "$part"
    on "$part" start
  done
  [ ${#pending[@]} -gt 0 ] || return 0
  printf '%s\n' "These certificates of replaced nodes are still valid, because the key of their CA is not available here:" "${pending[@]/#/  }" \
    "Run 'lapse pki revoke FILE' where the key is, or append your CA's CRL (PEM) to pki/ca.pem. Then run this script again." \
    "If your CA publishes no CRL, delete the file: the certificate then remains valid until it expires." >&2
  exit 3
}

step_adopt() {
  local id
  [ -e pki/ca.pem ] || die "move the cluster's pki/ and recovery/ into $PWD first"
  for id in "${node_ids[@]}"; do
    [ ! -e "node$id/initialised" ] || continue
    say "node$id: adopting ${host[node$id]}"
    on "node$id" adopt >"node$id/lapsed.conf.new"
    mv "node$id/lapsed.conf.new" "node$id/lapsed.conf"
    date >"node$id/initialised"
  done
  [ -e pki/login-ca.pem ] || with_passphrase lapse pki login-authority --domain "$domain" >/dev/null
  [[ $(<pki/ca.pem) = *"$(<pki/login-ca.pem)"* ]] || cat pki/login-ca.pem >>pki/ca.pem
}

step_check() {
  say "checking"
  lapse cluster check .
}

if [ "${1:-}" = --help ]; then sed -n '2,/^set /s/^# \?//p' run.sh && exit; fi
exec 9<.
flock -n 9 || die "another run.sh works in this directory; wait for it"
if [ "${1:-}" = renew ] || [ "${1:-}" = reinstall ]; then
  mode=$1 && shift
  [[ $mode = renew || " $* " =~ ^(\ node[0-9]+)+\ $ ]] || die "name the nodes: run.sh reinstall node1 node2"
  for part in "$@"; do [ -n "${host[$part]:-}" ] || die "$part is no part of this plan; it has: ${parts[*]}"; done
  mkdir -p pki/before
  for certificate in "${certificates[@]}"; do
    [[ $# = 0 || " $* " = *" ${part_of[$certificate]} "* ]] || continue
    rm -f "pki/$certificate.csr"
    [ ! -e "pki/$certificate.pem" ] || mv --backup=numbered "pki/$certificate.pem" pki/before
  done
  if [ "$mode" = reinstall ]; then
    parts=("$@") certificates=()
    for part in "$@"; do certificates+=("$part" "login-signer-${part#node}"); done
    step_prepare
    step_sign
    for part in "$@"; do on "$part" files; done
    exit
  fi
  set --
fi
[ $# -gt 0 ] || set -- keys prepare sign nodes others revoke check
for step in "$@"; do declare -F "step_$step" >/dev/null || die "no step is called $step; see: run.sh --help"; done
for step in "$@"; do "step_$step" 9>&-; done
