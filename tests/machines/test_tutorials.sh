#!/usr/bin/env bash
# Usage: tests/machines/test_tutorials.sh [DIR]
#
# Follows docs/guides/tutorial-*.md with each enforcement point on a machine of its own (tests/machines/machines.sh), so
# that no tutorial can depend on the files of a node. DIR has the packages (default: build-packages). The script requires
# root, and takes a few minutes.

# shellcheck disable=SC2016 # Other shells expand these variables.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/machines.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac

# Runs a tutorial's commands as docs/getting-started/install.md describes it for another machine. follow MACHINE
follow() {
  {
    cat <<'END'
lapse() {
  case $* in
  'pki issue'*) ssh lapse1 lapse "${@@Q}" && mkdir -p pki && scp lapse1:pki/{ca.pem,"${3#*/}".{pem,key}} pki ;;
  *--profile*) ssh lapse1 lapse "${@@Q}" ;;
  *) command lapse "$@" ;;
  esac
}
eventually() {
  local deadline=$((SECONDS + 60))
  until "$@"; do ((SECONDS < deadline)) || return 1; sleep 0.2; done
}
apt-get install --yes ./lapse-client_*.deb
END
    sed 's/localhost:7400/lapse1:7400/'
  } | on_machine "$1" >"$work/printed" 2>&1 || die "$1: $(tail -n 20 "$work/printed")"
}

machines_begin "${1:-$root/build-packages}"
machines_start lapse1 web1 db1 host1

say "every package whose service reads /etc/lapse provides that directory"
for package in "$work"/packages/*.deb; do
  [[ $(dpkg-deb --contents "$package") = */systemd/system/* ]] || continue
  name=$(dpkg-deb -f "$package" Package)
  files=$(dpkg-deb -f "$package" Pre-Depends Depends | grep -oE 'lapse-[a-z]+' | sed 's,.*,./&_*.deb,' | xargs)
  on_machine host1 >"$work/printed" 2>&1 <<END || die "$name: $(tail "$work/printed")"
[ ! -e /etc/lapse ]
apt-get install --yes ./lapse-client_*.deb $files ./${name}_*.deb
[ "\$(stat -c '%F %U %a' /etc/lapse)" = 'directory root 755' ]
apt-get purge --yes lapse-client $name
END
done

say "starting a node"
{
  runbook docs/getting-started/install.md "Install without the repository" | grep -v 'apt-get update'
  runbook docs/getting-started/install.md "Start a node" | sed 's/--host localhost/& --host lapse1/'
} | on_machine lapse1 >"$work/printed" 2>&1 || die "$(tail "$work/printed")"

say "tutorial-nginx.md"
runbook docs/guides/tutorial-nginx.md "From packages" | follow web1
[ "$(grep -oE 'NO_GRANT|^the reports' "$work/printed" | xargs)" = "NO_GRANT the reports NO_GRANT" ] ||
  die "nginx must admit dev1 only between the approval and the revocation: $(tail -n 20 "$work/printed")"

say "tutorial-postgresql.md"
{
  runbook docs/guides/tutorial-postgresql.md "Protect the database" 1 2 3 4
  cat <<'END'
scp lapse1:pki/dev1.{pem,key} pki
connect() { lapse connect db/prod/orders --action read --endpoints lapse1:7400 --ca pki/ca.pem --cert pki/dev1.pem --key pki/dev1.key -- -c "$1"; }
has_sessions() { [ "$(runuser -u postgres -- psql -Atc "SELECT count(*) FROM pg_stat_activity WHERE usename = 'orders_read' AND wait_event = 'PgSleep'")" = "$1" ]; }
eventually connect 'SELECT * FROM orders'
connect 'SELECT pg_sleep(600)' &
eventually has_sessions 1
END
  runbook docs/guides/tutorial-postgresql.md "Protect the database" 5
  echo 'has_sessions 0; ! connect "SELECT 1" || exit 1'
} | follow db1

say "tutorial-ssh.md"
{
  echo 'useradd --create-home dev1; mkdir -p -m 750 /etc/sudoers.d; echo "dev1 ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/dev1'
  runbook docs/guides/tutorial-ssh.md "Protect ssh and sudo" 1 2 3
  echo 'eventually runuser -u dev1 -- sudo -n true'
  runbook docs/guides/tutorial-ssh.md "Protect ssh and sudo" 4
  echo '! runuser -u dev1 -- sudo -n true || exit 1'
} | follow host1
say "the tutorials work on separate machines"
