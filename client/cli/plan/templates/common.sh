# Functions shared by the install.sh of all machines. Each function is idempotent, so it can be repeated after an interruption.
# `lapse cluster plan` overwrites this file.
# shellcheck shell=bash

# This machine's installation state: its next keys, their signing requests, and copies of the files that were last installed.
state=/etc/lapse/plan/${token:?}/${part:?}
# The archive's programs are linked into this directory, which sudo removes from PATH on some distributions.
PATH=$PATH:/usr/local/bin

die() {
  echo "$part on $HOSTNAME: $*" >&2
  exit 1
}

warn() { echo "$part on $HOSTNAME: warning: $*" >&2; }

die_with_log() { die "$1 failed:"$'\n'"$(journalctl -u "$1" -n 5 -o cat)"; }

# run_step STEP [ARGUMENT...]: runs a step under a lock, because an earlier step may still be running after its ssh
# connection was lost.
run_step() {
  declare -F "step_${1:-}" >/dev/null || die "no such step; use: install.sh $(compgen -A function step_ | cut -c6- | paste -sd '|')"
  [ "$(id -u)" = 0 ] || die "permission denied: this script must run as root; use sudo"
  umask 022
  mkdir -p "$state"
  exec 9>/run/lapse-install.lock
  flock 9
  "step_$1" "${@:2}" 9>&-
}

# install_archive FILE: installs the relocatable archive, which contains the programs of all packages.
install_archive() {
  local program
  for program in cmp gzip openssl runuser systemctl systemd-sysusers; do
    command -v $program >/dev/null || die "$program is missing; install it with this machine's package manager"
  done
  rm -rf "$state/archive"
  mkdir "$state/archive"
  tar -xzf "$1" --strip-components 1 -C "$state/archive" || die "${1##*/} cannot be unpacked; replace it with an intact copy"
  sh "$state/archive/install" >/dev/null
  rm -rf "$state/archive"
}

# install_package NAME: installs a package or the archive from packages/ if that exists, and otherwise a package from this machine's apt
# sources. It never upgrades that package, and never removes another one.
install_package() {
  local from=("$1") archives=(packages/lapse-*.tar.gz)
  [ ! -x /opt/lapse/bin/lapse ] || return 0
  [ "$(dpkg-query -W -f '${db:Status-Abbrev}' lapse-client "$1" openssl ca-certificates 2>/dev/null)" != "ii ii ii ii " ] || return 0
  if [ -e "${archives[0]}" ]; then
    install_archive "${archives[0]}"
    return
  fi
  [ ! -d packages ] || from=(./packages/*.deb)
  export DEBIAN_FRONTEND=noninteractive
  {
    dpkg --configure --pending || true # Completes an interrupted installation.
    apt-get update || true
    apt-get install --yes --no-remove --fix-broken -o DPkg::Lock::Timeout=300 openssl ca-certificates "${from[@]}"
  } >"$state/apt.log" 2>&1 </dev/null || die "$1 could not be installed:"$'\n'"$(tail -n 15 "$state/apt.log")"
}

# request NAME [SPIFFE-ID]: creates the next key, which never leaves this machine, and a signing request for it. It does nothing
# while the plan has NAME.pem, because a key that is created long before its use would be in every copy of the disk.
request() {
  local host names=${2:+URI:$2}
  [ ! -e "$1.pem" ] || return 0
  if [ ! -e "$state/$1.key" ]; then
    (umask 077 && openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$state/new.key")
    sync "$state/new.key"
    mv "$state/new.key" "$state/$1.key"
  fi
  if [ -n "$names" ] && [ -e names ]; then
    for host in $(<names); do
      if [[ $host =~ ^[0-9.]+$|: ]]; then names+=,IP:$host; else names+=,DNS:$host; fi
    done
  fi
  openssl req -new -key "$state/$1.key" -subj "/O=Lapse/CN=$part" -out "$state/$1.csr" \
    ${names:+-addext "subjectAltName=$names" -addext keyUsage=critical,digitalSignature -addext extendedKeyUsage=clientAuth,serverAuth}
}

has_name() {
  grep -qxF "URI:$2" <(openssl x509 -in "$1" -noout -ext subjectAltName | tr -s ', ' '\n')
}

is_key_of() {
  [ -e "$1" ] && [ "$(openssl pkey -in "$1" -pubout)" = "$(openssl x509 -in "$2" -noout -pubkey)" ]
}

# install_certificate NAME OWNER [SPIFFE-ID]: installs NAME.pem and its key. The services reload both automatically.
install_certificate() {
  local key=/etc/lapse/$1.key
  [ -e "$1.pem" ] || die "$1.pem is missing; have $state/$1.csr signed first"
  openssl verify -partial_chain -CAfile ca.pem -untrusted "$1.pem" "$1.pem" >/dev/null || die "$1.pem is not valid under ca.pem; request a new certificate"
  [ -z "${3:-}" ] || has_name "$1.pem" "$3" || die "$1.pem lacks the name $3; request a certificate with all the names in the signing request"
  if ! is_key_of "$key" "$1.pem"; then
    is_key_of "$state/$1.key" "$1.pem" || die "$1.pem is for a key that this machine does not have; to get a new certificate, run: run.sh renew $part"
    chown "$2" "$state/$1.key"
    mv "$state/$1.key" "$key"
  fi
  cmp -s "$1.pem" "/etc/lapse/$1.pem" || put "$1.pem" "/etc/lapse/$1.pem"
}

# put FILE TARGET [MODE]: copies a file atomically.
put() {
  install -m "${3:-644}" "$1" "$2.new"
  sync "$2.new"
  mv "$2.new" "$2"
}

# is_new FILE: succeeds if the plan's file has changed since `remember FILE`.
is_new() { ! cmp -s "$1" "$state/$1"; }
remember() { put "$1" "$state/$1"; }

# needs_install FILE TARGET: succeeds if the plan's file has changed, or if TARGET is missing. It also succeeds if TARGET
# is another version from a run that stopped before `remember FILE`.
needs_install() { is_new "$1" || [ ! -e "$2" ] || { cmp -s "$state/$1.next" "$2" && ! cmp -s "$1" "$2"; }; }

# is_ours FILE: fails if the machine has a configuration file that did not come from this plan.
is_ours() {
  [ ! -e "/etc/lapse/$1" ] || [ -e "$state/$1.next" ] || cmp -s "$1" "/etc/lapse/$1" ||
    die "/etc/lapse/$1 is not from this plan, so nothing was changed; move it away first"
}

# install_file FILE TARGET [MODE]: installs a file. Like dpkg, it never overwrites changes made on this machine.
install_file() {
  if ! needs_install "$1" "$2"; then
    cmp -s "$1" "$2" || warn "$2 was changed on this machine, and differs from $part/$1 in the plan"
    return 0
  fi
  [ ! -e "$state/$1" ] || [ ! -e "$2" ] || cmp -s "$1" "$2" || cmp -s "$state/$1" "$2" || cmp -s "$state/$1.next" "$2" ||
    die "$2 was changed on this machine, and $part/$1 was changed in the plan; make the two files identical, and try again"
  put "$1" "$state/$1.next"
  put "$@"
}

# note_running_config UNIT FILE: keeps the configuration with which the service was started in $state/FILE.running.
# Call it before that configuration is replaced.
note_running_config() {
  local invocation
  invocation=$(systemctl show --value -p InvocationID "$1")
  if ! systemctl is-active --quiet "$1"; then
    rm -f "$state/invocation"
  elif ! grep -qsxF "$invocation" "$state/invocation"; then
    if [ -e "/etc/lapse/$2" ]; then put "/etc/lapse/$2" "$state/$2.running"; else put "$2" "$state/$2.running"; fi
    echo "$invocation" >"$state/invocation"
  fi
}

# split_pem FILE PREFIX: writes each certificate of a CA file to PREFIX-N.crt, and each CRL to PREFIX-N.crl.
split_pem() {
  awk -v prefix="$2" '/^-----BEGIN (CERTIFICATE|X509 CRL)-----/ { out = prefix "-" ++n (/CRL/ ? ".crl" : ".crt") }
    out { print >out } out && /^-----END / { close(out); out = "" }' "$1"
}

# find_signer CRL CERTIFICATE...: prints the first of the certificates whose key has signed the CRL, if there is one.
find_signer() {
  local ca
  for ca in "${@:2}"; do
    [[ $(openssl crl -in "$1" -noout -verify -CAfile "$ca" 2>&1) != *"verify OK"* ]] || { echo "$ca" && return; }
  done
}

# summarize_crls SIDE: for each CA that ca.pem trusts, appends the versions of its CRLs in SIDE-*.crl to
# CA.SIDE-versions, and their serial numbers to CA.SIDE-serials. A CA and its successor can have the same name, so CA is
# also derived from the key. A CA that is in neither file counts as trusted, because it may be an intermediate CA.
summarize_crls() {
  local crl signer issuer ca text number time
  for crl in "$1"-*.crl; do
    text=$(openssl crl -in "$crl" -noout -text) || continue # No program can load a damaged CRL.
    signer=$(find_signer "$crl" plan-*.crt machine-*.crt)
    issuer=$(openssl crl -in "$crl" -noout -issuer -nameopt RFC2253)
    [[ $signer != machine-* ]] || openssl verify -partial_chain -no_check_time -CAfile ca.pem "$signer" &>/dev/null || continue
    ca=$({ echo "$issuer" && { [ -z "$signer" ] || openssl x509 -in "$signer" -noout -pubkey; }; } | sha256sum | cut -c -64)
    number=$(openssl crl -in "$crl" -noout -crlnumber | sed -E 's/^crlNumber=(0x|<NONE>)?//')
    time=$(date -d "$(openssl crl -in "$crl" -noout -lastupdate | cut -d = -f 2)" +%s)
    echo "${issuer#issuer=}" >"$ca.name"
    printf '%40s %20s\n' "$number" "$time" >>"$ca.$1-versions"
    sed -n 's/^ *Serial Number: //p' <<<"$text" >>"$ca.$1-serials"
  done
}

# explain_older_crl CA: prints why the plan's CRLs must not replace the machine's, or nothing. A newer CRL may omit
# expired certificates. `lapse pki revoke` omits none, so there an omission means that two copies of the plan have diverged.
explain_older_crl() {
  local in_plan installed n_lost
  [ -e "$1.plan-versions" ] || { echo "has no CRL" && return; }
  in_plan=$(sort "$1.plan-versions" | tail -n 1) installed=$(sort "$1.machine-versions" | tail -n 1)
  n_lost=$(comm -13 <(sort -u "$1.plan-serials") <(sort -u "$1.machine-serials") | wc -l)
  if [[ $in_plan < $installed ]]; then
    echo "has an older CRL"
  elif [[ $n_lost -gt 0 && ($in_plan = "$installed" || $(<"$1.name") =~ (^|,)O=Lapse(,|$)) ]]; then
    echo "lacks $n_lost of the revoked certificates"
  fi
}

# refuse_older_crls: exits with code 90 if installing ca.pem would undo a revocation. Removing a CA together with its
# CRLs undoes none.
refuse_older_crls() (
  installed=/etc/lapse/${ca_file:-ca.pem}
  { [ -e ca.pem ] && needs_install ca.pem "$installed"; } || exit 0
  [ -e "$installed" ] || installed=$state/ca.pem.next # The file was deleted, and this is its last version.
  grep -qs 'BEGIN X509 CRL' "$installed" || exit 0
  shopt -s nullglob inherit_errexit
  work=$(mktemp -d)
  trap 'rm -r "$work"' EXIT
  cp ca.pem "$work"
  cd "$work" || exit
  export LC_ALL=C SSL_CERT_DIR=$work # OpenSSL must not trust the system's CAs.
  split_pem ca.pem plan
  split_pem "$installed" machine
  summarize_crls plan
  summarize_crls machine
  for versions in *.machine-versions; do
    reason=$(explain_older_crl "${versions%.*}")
    [ -n "$reason" ] || continue
    echo "$part on $HOSTNAME: ca.pem was not installed, because it could undo a revocation. Compared with $installed," \
      "it $reason of the CA $(<"${versions%.*}.name"). Use the latest copy of the plan. If two copies have diverged, append the CRLs in that file to pki/ca.pem, and run only: run.sh revoke" >&2
    exit 90
  done
)

install_ca_file() {
  refuse_older_crls
  needs_install ca.pem "/etc/lapse/${ca_file:-ca.pem}" || return 0 # step_trust reports changes on this machine.
  install_file ca.pem "/etc/lapse/${ca_file:-ca.pem}"
  remember ca.pem
}

# Prints each certificate and CRL of a file as one line.
list_pem_blocks() { awk '/^-----BEGIN / { block = "" } { block = block $0 } /^-----END / { print block }' "$1" | tr -d '\r' | sort -u; }

step_trust() {
  local installed=/etc/lapse/${ca_file:-ca.pem}
  [ -e "$state/ca.pem.next" ] || return 0 # A machine on which this plan has installed nothing may belong to another cluster.
  install_ca_file
  ! cmp -s ca.pem "$installed" || return 0
  [ -z "$(comm -23 <(list_pem_blocks ca.pem) <(list_pem_blocks "$installed"))" ] ||
    die "$installed was changed on this machine, and lacks a CA certificate or a CRL of the plan; make it identical to pki/ca.pem"
  warn "$installed was changed on this machine, and has more content than pki/ca.pem"
}

# disable UNIT...: stops these units if they are installed, and prevents them from starting at boot.
disable() {
  local unit
  for unit in "$@"; do
    ! systemctl cat "$unit" &>/dev/null || systemctl disable --quiet --now "$unit"
  done
}

# uninstall NAME CONFIGURATION UNIT...: stops the units and deletes the key NAME.key, unless this plan never installed
# them. Packages, logs and data remain.
uninstall() {
  if [ -e "$state/$2.next" ]; then
    disable "${@:3}"
    [ ! -e "/etc/lapse/$2" ] || mv "/etc/lapse/$2" "/etc/lapse/$2.removed"
  fi
  [[ ! -e $state/$2.next && ! -e $state/ca.pem.next ]] || rm -f "/etc/lapse/$1".{key,pem}
  rm -r "$state"
}
