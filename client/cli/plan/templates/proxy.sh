#!/bin/bash
# Puts a proxy in front of the database @DATABASE@ on @HOST@.
# Run it on that machine as root, with the other files of this directory. run.sh does this for you.
# PostgreSQL must already be running, and is not restarted. Your applications' existing access is unchanged.
#
#   install.sh prepare   installs the packages, and creates a key and its signing request in /etc/lapse/plan/@TOKEN@/@DATABASE@-db/proxy.csr
#   install.sh start     runs roles.sql, adds the lines below to PostgreSQL's configuration, and starts the service.
#                        Requires proxy.pem, ca.pem and the enforcer role
#
# `lapse cluster plan` overwrites this file. Your own settings belong in proxy.conf and roles.sql.
set -euo pipefail
cd "$(dirname "$0")"
part=@DATABASE@-db token=@TOKEN@ identity=spiffe://@DOMAIN@/proxy/@DATABASE@-db
. ./common.sh

# Only the proxy's system user may log in with these roles. PostgreSQL uses the first matching line, so these lines go first.
ident='lapse  lapse-proxy  lapse_proxy
lapse  lapse-proxy  @DATABASE@_read
lapse  lapse-proxy  @DATABASE@_write'
hba='local  "@DATABASE@"  lapse_proxy,@DATABASE@_read,@DATABASE@_write  peer map=lapse
local  all  lapse_proxy,@DATABASE@_read,@DATABASE@_write  reject
host   all  lapse_proxy,@DATABASE@_read,@DATABASE@_write  all  reject'

# Runs psql as the superuser. Qualify functions with their schema, because the database's owner can create others with the same name.
sql() { (cd / && runuser -u postgres -- psql -XqAt -v ON_ERROR_STOP=1 -d @DATABASE@ "$@"); }

# prepend SETTING LINES: prepends lines to the file that this PostgreSQL setting names, unless it already has lines for the proxy.
# It writes as the owner of the directory, who could otherwise redirect root to any file with a symbolic link.
prepend() {
  local file owner
  file=$(sql -c "SHOW $1")
  owner=(runuser -u "$(stat -Lc %U "${file%/*}")" --)
  if grep -q '^[^#]*lapse_proxy' "$file"; then return; fi
  "${owner[@]}" cp -p "$file" "$file.before-lapse"
  "${owner[@]}" cp -p "$file" "$file.new"
  "${owner[@]}" cat - "$file" <<<"$2" | "${owner[@]}" dd of="$file.new" conv=fsync status=none
  "${owner[@]}" mv "$file.new" "$file"
}

step_prepare() {
  sql -c '' || die "PostgreSQL with the database @DATABASE@ must run on this machine first"
  is_ours proxy.conf
  install_package lapse-agent
  request proxy $identity
}

step_start() {
  install_certificate proxy lapse-proxy $identity
  install_file ca.pem /etc/lapse/ca.pem
  remember ca.pem
  install_file proxy.conf /etc/lapse/proxy.conf
  if systemctl is-active --quiet lapse-proxy; then
    ! is_new proxy.conf || echo "$part has a new proxy.conf. A restart terminates its sessions, so run this at a suitable time: systemctl restart lapse-proxy"
  else
    [ "$(sql -c "SELECT pg_catalog.to_regrole('lapse_proxy') IS NULL")" = f ] || sql --single-transaction -f - <roles.sql
    prepend ident_file "$ident"
    prepend hba_file "$hba"
    sql -c 'SELECT pg_catalog.pg_reload_conf(), pg_catalog.pg_sleep(0.2)' >/dev/null
    install -d -m 750 -o lapse-proxy /var/log/lapse
    (cd / && runuser -u lapse-proxy -- lapse proxy --check --config /etc/lapse/proxy.conf)
    systemctl enable --quiet --now lapse-proxy
  fi
  remember proxy.conf
}

run_step "$@"
