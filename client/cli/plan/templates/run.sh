#!/bin/bash
# Usage: run.sh                  runs all steps. They are idempotent, so run it again after an interruption or a change
#        run.sh STEP...          runs only these steps. The steps keys and sign need no network
#        run.sh renew [PART...]  renews the keys and certificates of these parts (node1, backup) or of all, then runs all steps
#        run.sh reinstall NODE...  prepares new machines with the lost machines' names for a restore; starts no service
#
#   keys      creates the CAs and the recovery key, encrypted with a passphrase, and your own key
#   prepare   installs the packages and generates keys on each machine, and fetches only the signing requests
#   sign      signs the certificates. With an external CA, it stops until you have supplied them
#   nodes     creates the data directories, starts the services, removes replaced nodes and adds new ones
#   others    starts the backups and proxies, and assigns their roles
#   revoke    revokes the certificates and login signers of replaced nodes, and sends the CRLs to all machines
#   check     runs lapse cluster check
#   adopt     takes over manually installed nodes, with their lapsed.conf. This step runs only if you specify it
#
# The script connects to the machines with your ssh, as root or with sudo. To pass options, set SSH, as in SSH="ssh -a -l admin".
# It prompts for the passphrase once, or reads it from the file $LAPSE_PASSPHRASE_FILE.
# The exit code is 0 on success, and 3 if you must supply certificates or CRLs. Any other code is a failure.
# `lapse cluster plan` overwrites this file.
set -euo pipefail
passphrase_file=${LAPSE_PASSPHRASE_FILE:+$(realpath -s "$LAPSE_PASSPHRASE_FILE")}
unset passphrase LAPSE_PASSPHRASE_FILE LAPSE_PROFILE LAPSE_OUTPUT
cd "$(dirname "$0")"
declare name domain token authority packages first nodes removed databases backup
# shellcheck source=/dev/null
. ./plan.conf

# A part is a subdirectory that installs one node, proxy or backup job. Each certificate is stored as pki/NAME.pem and as PART/FILE.pem.
declare -A host peer proxy_on package role file_of part_of principal=([operator]=user/operator)
parts=() node_ids=() certificates=()
add_certificate() { certificates+=("$1") && part_of[$1]=$2 file_of[$1]=$3 principal[$1]=${4:-}; }
# split_address HOST[:PORT]: sets url_host, machine (which has no brackets around an IPv6 address) and port (which may be empty).
split_address() {
  [[ $1 =~ ^(\[(.*)\]|[^:]*):?(.*)$ ]]
  url_host=${BASH_REMATCH[1]} machine=${BASH_REMATCH[2]:-${BASH_REMATCH[1]}} port=${BASH_REMATCH[3]}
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
  if [ -n "${proxy_on[$machine]:-}" ]; then # One proxy serves all databases of a machine.
    role[${proxy_on[$machine]}]+=,db/$name/${database#*/}
    continue
  fi
  part=${database#*/}-db
  parts+=("$part") proxy_on[$machine]=$part host[$part]=$machine package[$part]=lapse-agent role[$part]="enforcer --scope db/$name/${database#*/}"
  add_certificate "$part" "$part" proxy "proxy/$part"
done
if [ -n "$backup" ]; then
  parts+=(backup) host[backup]=$backup package[backup]=lapse-server role[backup]=operator
  add_certificate backup backup backup workload/backup
fi
export LAPSE_ENDPOINTS=${endpoints#,} LAPSE_CA_FILE=$PWD/pki/ca.pem LAPSE_CERTIFICATE=$PWD/pki/operator.pem LAPSE_KEY=$PWD/pki/operator.key

announce() { echo "== $*"; }
die() { echo "run.sh: $*" >&2 && exit 1; }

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

# at PART COMMAND...: runs a command on a part's machine. The machine may be compromised, so the ssh agent is not forwarded, and the
# output is truncated and stripped of control characters.
plain() { stdbuf -o0 head -c 65536 | LC_ALL=C stdbuf -o0 tr -d '\000-\010\013-\037\177'; }
at() { { ${SSH:-ssh -a} "${host[$1]}" "${@:2}" 2>&1 >&3 3>&- | plain >&2; } 3>&1 | plain; }

# on PART STEP [PACKAGE-FILE...]: sends the part's directory to its machine, and runs this step of install.sh there.
on() {
  local file sent=(-C "$1" .)
  for file in "${@:3}"; do sent+=(-C "$(dirname "$file")" "$(basename "$file")"); done
  # shellcheck disable=SC2016 # for the other machine's shell
  tar -ch --transform 's,^[^/]*\.\(deb\|tar\.gz\)$,packages/&,' "${sent[@]}" | at "$1" 'dir=$(mktemp -d) && trap "rm -rf $dir" EXIT &&
    tar -xm --no-same-owner --no-same-permissions -C "$dir" && $([ "$(id -u)" = 0 ] || echo sudo -n) bash "$dir/install.sh"' "$2" ||
    die "$2 failed on ${host[$1]}. Fix the error above, and run this script again"
}

step_keys() {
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
  for certificate in "${certificates[@]}"; do # A machine generates a key for each certificate that it does not receive.
    [ -s "pki/$certificate.pem" ] || rm -f "${part_of[$certificate]}/${file_of[$certificate]}.pem"
  done
  for part in "${parts[@]}"; do
    announce "$part: preparing ${host[$part]}"
    files=()
    if [[ $packages = *.tar.gz && ! -d $packages ]]; then
      [ -f "$packages" ] || die "the archive $packages does not exist; restore it, or run: lapse cluster plan --out $PWD --archive FILE"
      files=("$packages")
    elif [ -d "$packages" ]; then
      mapfile -t files < <(newest 'lapse_*.deb' && newest "${package[$part]}_*.deb")
      [ "${package[$part]}" != lapse-server ] || mapfile -t -O 2 files < <(newest 'libraft[0-9]*.deb')
    fi
    on "$part" prepare "${files[@]}"
  done
  for certificate in "${certificates[@]}"; do
    [ ! -s "pki/$certificate.pem" ] || continue
    part=${part_of[$certificate]}
    at "$part" cat "/etc/lapse/plan/$token/$part/${file_of[$certificate]}.csr" </dev/null >pki/new.csr ||
      die "${host[$part]} returned no signing request for $certificate. Fix the error above, and run this script again"
    mv pki/new.csr "pki/$certificate.csr"
  done
}

# The names in a certificate come from the plan. Only the key of a signing request is used.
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
    printf '%s\n' "These signing requests require a CA key that is not available here:" "${waiting[@]/#/  }" \
      "Save each certificate next to its request, as NAME.pem, and run this script again. If the key is on an offline machine, run 'run.sh sign' there." \
      "An external CA must issue each certificate with the names shown here, below spiffe://$domain/, for both client and server authentication." >&2
    exit 3
  fi
  for certificate in "${certificates[@]}"; do
    part=${part_of[$certificate]}
    cp "pki/$certificate.pem" "$part/${file_of[$certificate]}.pem"
    cp pki/ca.pem "$part"
    [[ $part != node[0-9]* || ! -d recovery ]] || cp recovery/recovery.pub "$part"
  done
}

# The marker file is created before a node first starts. From then on, install.sh rejects an empty data directory.
initialise() {
  [ ! -e "$1/initialised" ] || return 0
  announce "$1: creating its data directory"
  on "$1" init
  date >"$1/initialised"
  sync "$1/initialised"
}

wait_for_voters() {
  lapse cluster status --voters ${#node_ids[@]} --timeout "${LAPSE_TIMEOUT:-5m}" >/dev/null ||
    die "the cluster does not have the ${#node_ids[@]} voters of the plan. Check that all nodes can reach each other on their peer port (7401 by default)"
}

step_nodes() {
  local id node status
  for id in "${node_ids[@]}"; do
    [[ ,$first != *,$id=* ]] || initialise "node$id"
  done
  for id in "${node_ids[@]}"; do
    [ ! -e "node$id/initialised" ] || { announce "node$id: starting" && on "node$id" start; }
  done
  status=$(lapse cluster status --timeout "${LAPSE_TIMEOUT:-1m}") ||
    die "no node is available; see the error above. Check that the client port (7400 by default) is open from this machine, and the next port between the nodes"
  for node in ${removed//,/ }; do
    ! grep -q "^${node%%=*} " <<<"$status" || lapse cluster remove-node "${node%%=*}"
  done
  for id in "${node_ids[@]}"; do
    ! grep -q "^$id " <<<"$status" || continue
    [ ! -e "node$id/member" ] || die "node $id was removed from the cluster; to replace it, run: lapse cluster plan --out $PWD --replace ${host[node$id]} NEW-HOST"
    awk '$1 == "cluster" { print $2 }' <<<"$status" >"node$id/cluster-id"
    initialise "node$id"
    on "node$id" start
    lapse cluster add-node "$id" "${peer[node$id]}" --timeout "${LAPSE_TIMEOUT:-1m}"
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

# Each role is assigned only once, so that a role that an operator has removed is not restored. A new database extends the scope.
step_others() {
  local part
  for part in "${parts[@]:${#node_ids[@]}}"; do
    announce "$part: starting"
    # shellcheck disable=SC2086 # a role, and its flags
    grep -qsxF "${role[$part]}" "$part/has-role" || lapse cluster roles set "spiffe://$domain/${principal[$part]}" ${role[$part]} --yes
    echo "${role[$part]}" >"$part/has-role"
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
      [ ! -e $key ] || { announce "revoking $file" && with_passphrase lapse pki revoke "$file" >/dev/null; } || true # Checked on the next line.
      ! needs_revocation "$file" || pending+=("$file")
    done
  done
  for part in "${parts[@]}"; do
    announce "$part: installing the CRLs"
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
    announce "node$id: adopting ${host[node$id]}"
    on "node$id" adopt >"node$id/lapsed.conf.new"
    mv "node$id/lapsed.conf.new" "node$id/lapsed.conf"
    date >"node$id/initialised"
  done
  [ -e pki/login-ca.pem ] || with_passphrase lapse pki login-authority --domain "$domain" >/dev/null
  [[ $(<pki/ca.pem) = *"$(<pki/login-ca.pem)"* ]] || cat pki/login-ca.pem >>pki/ca.pem
}

step_check() {
  announce "checking"
  lapse cluster check .
}

if [ "${1:-}" = --help ]; then sed -n '2,/^set /s/^# \?//p' run.sh && exit; fi
exec 9<.
flock -n 9 || die "another run.sh is running in this directory; wait until it finishes"
if [ "${1:-}" = renew ] || [ "${1:-}" = reinstall ]; then
  mode=$1 && shift
  [[ $mode = renew || " $* " =~ ^(\ node[0-9]+)+\ $ ]] || die "specify the nodes, as in: run.sh reinstall node1 node2"
  for part in "$@"; do [ -n "${host[$part]:-}" ] || die "$part is not a part of this plan; the parts are: ${parts[*]}"; done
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
for step in "$@"; do declare -F "step_$step" >/dev/null || die "unknown step $step; see: run.sh --help"; done
for step in "$@"; do "step_$step" 9>&-; done
