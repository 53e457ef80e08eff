# The part of test_packages.sh that removes the provisioner of 1.0.0-rc.2 in the order of docs/operations/upgrade.md. Source this file after
# from_previous.sh.
# shellcheck shell=bash disable=SC2016,SC2154

# Runs a script on a machine, with the functions that test_provisioner_removal writes. Prints the output only if the script fails.
on_stock_machine() {
  { echo '. ./functions; set -x'; cat; } | on_machine "$1" >"$work/log" 2>&1 || die "$(tail -n 40 "$work/log")"
}

# The machine node2 runs a node. The machine db2 has the metapackage, and runs PostgreSQL and the provisioner.
# test_provisioner_removal DIR
test_provisioner_removal() {
  local name home version upgrade removal revocation verification
  version=$(dpkg-deb -f "$1"/lapse-client_*.deb Version)
  upgrade=$(documented_command "Upgrade the packages" 2)
  revocation=$(runbook docs/operations/upgrade.md "Remove the provisioner" 1)
  removal=$(documented_command "Remove the provisioner" 2)
  verification=$(runbook docs/operations/upgrade.md "Remove the provisioner" 3)

  say "a provisioner of $previous_version enforces grants at an upgraded node"
  machines_start node2 db2
  for name in node2 db2; do
    home=$work/$name/disk/root
    mkdir "$home/new"
    mv "$home"/*.deb "$home/new"
    cp "$previous-packages"/*.deb "$home"
    cat >"$home/functions" <<'END'
export LAPSE_PROFILE=operator
eventually() {
  local deadline=$((SECONDS + 60))
  until "$@"; do ((SECONDS < deadline)) || return 1; sleep 0.2; done
}
sql() { ssh db2 'cd / && runuser -u postgres -- psql -At -v ON_ERROR_STOP=1' <<<"$1"; }
has_role() { [ "$(sql "SELECT pg_has_role('dev1', 'stock_read', 'member')")" = "$1" ]; }
has_sessions() { [ "$(sql "SELECT count(*) FROM pg_stat_activity WHERE usename = '$1' AND wait_event = 'PgSleep'")" = "$2" ]; }
# Sets $grant, and opens a session of dev1 that uses the grant's role.
open_session() {
  grant=$(eventually lapse request --resource db/prod/stock --action read --duration 15m --reason test --output id --profile dev1)
  lapse approve "$grant"
  eventually has_role t
  ssh db2 systemd-run --uid dev1 psql stock -c "'SET ROLE stock_read; SELECT pg_sleep(3600)'"
  eventually has_sessions dev1 1
}
END
  done
  {
    echo 'apt-get install --yes ./lapse-{client,server}_*.deb; unset LAPSE_PROFILE'
    root=$previous runbook docs/getting-started/install.md "Start a node"
  } | on_stock_machine node2
  on_stock_machine node2 <<'END'
lapse pki issue workload/provisioner
lapse cluster roles set spiffe://example.org/workload/provisioner enforcer --scope db/prod/stock --yes
scp pki/{ca.pem,provisioner.pem,provisioner.key} db2:
END
  on_stock_machine db2 <<'END'
apt-get install --yes ./lapse_*.deb ./lapse-{agent,client,console,mcp,probe,provisioner,proxy}_*.deb postgresql
apt-mark auto lapse-{agent,client,console,mcp,probe,provisioner,proxy}
useradd dev1
eventually sql 'SELECT 1'
sql 'CREATE DATABASE stock; CREATE ROLE dev1 LOGIN; CREATE ROLE stock_read; CREATE ROLE stock_write; CREATE ROLE lapse_provisioner LOGIN;
  GRANT pg_signal_backend, pg_read_all_stats TO lapse_provisioner; GRANT stock_read, stock_write TO lapse_provisioner WITH ADMIN OPTION;'
echo 'lapse lapse-provisioner lapse_provisioner' >>/etc/postgresql/15/main/pg_ident.conf
sed -i '1i local all lapse_provisioner peer map=lapse' /etc/postgresql/15/main/pg_hba.conf
sql 'SELECT pg_reload_conf()'
systemd-run --uid postgres psql -c 'SELECT pg_sleep(3600)'
eventually has_sessions postgres 1

# The node's certificate is valid only for localhost.
systemd-run ssh -N -L 7400:localhost:7400 node2
install -D -m 644 -t /etc/lapse ca.pem provisioner.pem
install -m 600 -o lapse-provisioner provisioner.key /etc/lapse
lapse provisioner --example | sed 's/^endpoints = .*/endpoints = localhost:7400/; s/orders/stock/g' >/etc/lapse/provisioner.conf
systemctl enable --now lapse-provisioner
END
  on_stock_machine node2 <<END
$upgrade
lapsed --version | grep -F '$version'
eventually lapse cluster status
open_session
lapse revoke "\$grant" --reason test --wait
has_role f
has_sessions dev1 0
open_session
END

  say "the upgrade of a host with the provisioner changes nothing"
  on_stock_machine db2 <<END
describe() { dpkg-query -W '*lapse*'; systemctl show -p ActiveState -p MainPID lapse-provisioner; }
describe >before
! $upgrade >refused 2>&1 || exit 1
grep lapse-provisioner refused
describe | diff before -
has_sessions dev1 1
END

  say "the provisioner is removed after its grants, and its host is then upgraded"
  on_stock_machine node2 <<END
$revocation
has_role f
has_sessions dev1 0
END
  on_stock_machine db2 <<END
$removal
! pgrep ^lapse || exit 1
$upgrade
apt-get autoremove --yes -o APT::AutoRemove::SuggestsImportant=false
[ ! -e /usr/bin/lapse-provisioner ]
for program in lapse lapse-{agent,console,mcp,probe,proxy}; do "\$program" --version | grep -F '$version'; done
[ -z "\$(dpkg --audit)" ]
END
  on_stock_machine node2 <<END
$verification --output json >exposures
[ ! -s exposures ]
eventually lapse cluster upgrade
has_role f
has_sessions postgres 1
END
  machine_kill node2
  machine_kill db2
}
