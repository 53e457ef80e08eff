#!/bin/bash
# Puts a proxy in front of the databases on @HOST@.
# Run it on that machine as root, with the other files of this directory. run.sh does this for you.
# PostgreSQL must already be running, and is not restarted. Your applications' existing access is unchanged.
#
#   install.sh prepare   installs the packages, and creates a key and its signing request in /etc/lapse/plan/@TOKEN@/@DATABASE@-db/proxy.csr
#   install.sh start     runs roles*.sql, adds the proxy's lines to PostgreSQL's configuration, and starts the service.
#                        Requires proxy.pem, ca.pem and the enforcer role
#   install.sh certificate
#                        installs only proxy.pem and ca.pem
#   install.sh trust     installs only ca.pem
#   install.sh remove    stops the service, which terminates its sessions, and deletes its key. The roles remain
#
# `lapse cluster plan` overwrites this file. Your own settings belong in proxy.conf and roles*.sql.
set -euo pipefail
cd "$(dirname "$0")"
part=@DATABASE@-db token=@TOKEN@ identity=spiffe://@DOMAIN@/proxy/@DATABASE@-db
. ./common.sh

# Each database has the form NAME:PORT:FILE, where FILE creates its roles.
databases=(@PROXY_DATABASES@)
select_database() { IFS=: read -r database port roles <<<"$1"; }

# Runs psql as the superuser. Qualify functions with their schema, because the database's owner can create others with the same name.
sql() { (cd / && runuser -u postgres -- psql -XqAt -v ON_ERROR_STOP=1 -p "$port" -d "$database" "$@"); }

# prepend SETTING LINES: prepends lines to the file that this PostgreSQL setting names, unless it already has lines for the database's roles.
# It writes as the owner of the directory, who could otherwise redirect root to any file with a symbolic link.
prepend() {
  local file owner
  file=$(sql -c "SHOW $1")
  owner=(runuser -u "$(stat -Lc %U "${file%/*}")" --)
  if grep -qE "^[^#]*[[:space:],\"]${database//./[.]}_read([[:space:],\"]|$)" "$file"; then return; fi
  [ -e "$file.before-lapse" ] || "${owner[@]}" cp -p "$file" "$file.before-lapse"
  "${owner[@]}" cp -p "$file" "$file.new"
  "${owner[@]}" cat - "$file" <<<"$2" | "${owner[@]}" dd of="$file.new" conv=fsync status=none
  "${owner[@]}" mv "$file.new" "$file"
}

# Creates the roles of the selected database. Only the proxy's system user may log in with them.
# PostgreSQL uses the first matching line, so these lines go first. Before version 16, the pattern for session roles matches no role.
# If the roles are shared ones, this also changes the machine's copy of proxy.conf.
set_up_database() {
  local reader="\"${database}_read\"" writer="\"${database}_write\"" wants_session_roles=no
  local config section="/^\[database ${database//./[.]}\]/,/^\[/" choice='^session-roles *= *\(yes\|on\)'
  config=$(dirname "$roles")/proxy.conf
  [ -z "$(sed -n "$section{/$choice/p}" "$config")" ] || wants_session_roles=yes
  # The script's own role has an expired password. For an application's role of the same name, CREATE ROLE fails before the lines below lock it out.
  [ "$(sql -c "SELECT rolvaliduntil OPERATOR(pg_catalog.<) pg_catalog.now() FROM pg_catalog.pg_roles WHERE oid OPERATOR(pg_catalog.=) pg_catalog.to_regrole('$reader')")" = t ] ||
    sql --single-transaction -v wants_session_roles=$wants_session_roles -f - <"$roles"
  if [ $wants_session_roles = yes ] &&
    [ "$(sql -c "SELECT rolcanlogin FROM pg_catalog.pg_roles WHERE oid OPERATOR(pg_catalog.=) pg_catalog.to_regrole('$reader')")" = t ]; then
    sed -i "$section{s/$choice/session-roles = no/}" "$config"
    echo "$database gets session-roles = no, because its roles were not created on a primary of PostgreSQL 16 or later." \
      "The users of an action share its role, and can see and terminate each other's sessions."
  fi
  prepend ident_file "lapse  lapse-proxy  lapse_proxy
lapse  lapse-proxy  $reader
lapse  lapse-proxy  $writer
lapse  lapse-proxy  /^lapse_session_"
  prepend hba_file "local  all  lapse_proxy  peer map=lapse
local  \"$database\"  $reader,$writer,/^lapse_session_  peer map=lapse
local  all  $reader,$writer  reject
host   all  lapse_proxy,$reader,$writer  all  reject"
  sql -c 'SELECT pg_catalog.pg_reload_conf(), pg_catalog.pg_sleep(0.2)' >/dev/null
}

# Succeeds if the selected database was added to the plan after the proxy was installed.
is_added() { [ -e "$state/proxy.conf" ] && ! has_section "$state/proxy.conf" && has_section proxy.conf; }
has_section() { grep -qP "^\s*\[\s*database \s*\Q$database\E\s*\]" "$1"; }

# Keeps the shared roles of the selected database if the installed proxy.conf has them. Only an edit of that file switches to session roles.
keep_shared_roles() {
  local section="/^\[database ${database//./[.]}\]/,/^\[/"
  [ -e /etc/lapse/proxy.conf ] && [ -n "$(sed -n "$section{/^session-roles *= *\(no\|off\)/p}" /etc/lapse/proxy.conf)" ] || return 0
  sed -i "$section{s/^session-roles *= *\(yes\|on\)/session-roles = no/}" proxy.conf
}

step_prepare() {
  local each
  for each in "${databases[@]}"; do
    select_database "$each"
    sql -c '' || die "PostgreSQL with the database $database must run on port $port of this machine first"
  done
  is_ours proxy.conf
  install_package lapse-proxy
  refuse_older_crls
  request proxy $identity
}

step_certificate() {
  install_ca_file
  install_certificate proxy lapse-proxy $identity
}

step_start() {
  local each
  step_certificate
  note_running_config lapse-proxy proxy.conf
  for each in "${databases[@]}"; do
    select_database "$each"
    keep_shared_roles
    if is_added || ! systemctl is-active --quiet lapse-proxy; then set_up_database; fi
  done
  install_file proxy.conf /etc/lapse/proxy.conf
  if systemctl is-active --quiet lapse-proxy; then
    cmp -s /etc/lapse/proxy.conf "$state/proxy.conf.running" ||
      echo "$part has a new proxy.conf. A restart terminates its sessions, so run this at a suitable time: systemctl restart lapse-proxy"
  else
    install -d -m 750 -o lapse-proxy /var/log/lapse
    (cd / && runuser -u lapse-proxy -- lapse proxy --check --config /etc/lapse/proxy.conf)
    systemctl enable --quiet --now lapse-proxy
  fi
  remember proxy.conf
}

step_remove() { uninstall proxy proxy.conf lapse-proxy; }

run_step "$@"
