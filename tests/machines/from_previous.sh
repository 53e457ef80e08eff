# The part of test_packages.sh that upgrades from the packages of the previous release. Source this file after machines.sh.
# shellcheck shell=bash disable=SC2016,SC2154
. "$root/tests/releases/previous.sh"

old_machine=old1

# Runs a script on $old_machine, with the functions that from_previous_install writes. Prints the output only if the script fails.
on_old() {
  { echo '. ./functions; set -x'; cat; } | on_machine "$old_machine" >"$work/log" 2>&1 || die "$(tail -n 40 "$work/log")"
}

# Starts a node from the old packages. /root and /root/old have the old package files, /root/new has the new ones, and apt has the new repository.
# from_previous_install DIR
from_previous_install() {
  local home=$work/$old_machine/disk/root
  machines_start "$old_machine"
  mkdir "$home"/{new,old}
  mv "$home"/*.deb "$home/new"
  cp "$previous-packages"/*.deb "$home"
  cp "$previous-packages"/*.deb "$home/old"
  cp -r "$1/apt" "$home"
  cat >"$home/functions" <<'END'
export LAPSE_PROFILE=operator
units='lapsed lapse-agent lapse-console lapse-pam-agent lapse-probe lapse-proxy'
eventually() {
  local deadline=$((SECONDS + 60))
  until "$@"; do ((SECONDS < deadline)) || return 1; sleep 0.2; done
}
main_pid() { systemctl show --value -p MainPID "$@"; }
# Prints the packages and the processes of Lapse.
describe() { dpkg-query -W -f '${db:Status-Abbrev}${Package} ${Version}\n' '*lapse*' | grep -v '^.n'; pgrep -a ^lapse; }
autoremove() { apt-get autoremove --yes --purge -o APT::AutoRemove::SuggestsImportant=false; }
# Installs these packages of the old release. Without their files, apt would select the new release.
install_old() { apt-get install --yes $(printf './%s_*.deb ' "$@"); }
responds() { [ "$(curl --silent --output /dev/null --write-out '%{http_code}' "${@:2}")" = "$1" ]; }
sql() { (cd / && runuser -u postgres -- psql -Atc "$1"); }
has_sessions() { [ "$(sql "SELECT count(*) FROM pg_stat_activity WHERE usename = '$1' AND wait_event = 'PgSleep'")" = "$2" ]; }

# Sets $grant, and opens a connection to the web server under it as descriptor 9.
open_connection() {
  grant=$(eventually lapse request --resource web/reports/q1 --action read --duration 15m --reason test --output id --profile dev1)
  lapse approve "$grant"
  eventually responds 200 --user dev1:secret http://localhost:8080/reports/q1
  exec 9<>/dev/tcp/127.0.0.1/8080
  printf 'GET /reports/q1 HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic %s\r\n\r\n' "$(printf dev1:secret | base64)" >&9
  head -n 1 <&9 | grep ' 200 '
}
has_connection() { local code=0; timeout 1 cat <&9 >/dev/null || code=$?; [ $code = 124 ]; }
# keeps_connection DIRECTORY VERSION: asserts that the agent in this directory inherits a valid connection, and closes it on a revocation.
# The package of the PAM agent restarts that service, which runs the same program. The other packages stay, because a restart of the only node
# could outlast the agent's lease.
keeps_connection() {
  local pid
  open_connection
  pid=$(main_pid lapse-agent)
  dpkg --install "$1"/lapse-client_*.deb 9>&-
  dpkg --force-confold --install "$1"/{lapse-agent,libpam-lapse}_*.deb 9>&-
  [ "$(main_pid lapse-agent)" != "$pid" ]
  eventually responds 200 --user dev1:secret http://localhost:8080/reports/q1
  "/proc/$(main_pid lapse-agent)/exe" --version | grep -F " $2"
  has_connection
  lapse revoke "$grant" --reason test --wait
  ! has_connection || return 1
}

# has_release VERSION: asserts that all programs are of this release, and that the enabled services run these programs.
has_release() {
  local program unit
  for program in lapse lapsed lapse-{agent,console,login,mcp,probe,proxy}; do "$program" --version | grep -F " $1"; done
  for unit in $units; do
    systemctl is-enabled "$unit"
    [[ $(readlink "/proc/$(main_pid "$unit")/exe") =~ ^/usr/s?bin/lapse[a-z-]*$ ]] # The link to a replaced file has a suffix.
  done
  [ -z "$(dpkg --audit)" ]
  # Each agent has handled SIGUSR2, and its successor has used its descriptors.
  ! journalctl -o cat -u lapse-agent -u lapse-pam-agent | grep 'status=12/USR2\|another agent is using it' || return 1
  grep -x '# mine' /etc/lapse/lapsed.conf
  ls /var/lib/lapse-{agent,mcp-stdio,probe,proxy}/mine
  systemctl cat lapse-mcp-stdio@tickets >/dev/null
  [ "$(main_pid lapse-mcp-stdio@tickets nginx own-console)" = "$(<bystanders)" ]
  has_sessions postgres 1
}

# Asserts that a new grant opens the database and the web server, and that its revocation closes them.
enforces() {
  local database web
  responds 401 --data {} http://127.0.0.1:7490/mcp
  responds 200 --header 'Host: console.example.org' http://127.0.0.1:7405/
  database=$(eventually lapse request --resource db/prod/orders --action read --duration 15m --reason test --output id --profile dev1)
  web=$(lapse request --resource web/reports/q1 --action read --duration 15m --reason test --output id --profile dev1)
  lapse approve "$database"
  lapse approve "$web"
  eventually responds 200 --user dev1:secret http://localhost:8080/reports/q1
  eventually lapse connect db/prod/orders --action read --profile dev1 -- -c 'SELECT 1'
  lapse connect db/prod/orders --action read --profile dev1 -- -c 'SELECT pg_sleep(600)' >connect.log 2>&1 &
  # The trace of the wait would displace the client's messages from the end of the log.
  eventually has_sessions orders_read 1 || { cat connect.log; jobs -l; ps -HC lapse,psql -o pid,stat,wchan,args; return 1; }
  lapse revoke "$database" --reason test
  lapse revoke "$web" --reason test
  has_sessions orders_read 0
  responds 403 --user dev1:secret http://localhost:8080/reports/q1
}
END
  on_old <<'END'
echo 'Acquire::Retries "0";' >/etc/apt/apt.conf.d/retries
# nginx would close the idle connection of open_connection after 75 s, which an upgrade on a busy machine exceeds.
install -Dm 644 <(echo 'keepalive_timeout 1h;') /etc/nginx/conf.d/keepalive.conf
cp -rT apt /var/lib/lapse-apt
cp apt/lapse.sources /etc/apt/sources.list.d
apt-get update
# The upgrades below concern only Lapse, because Debian's mirror is unreachable.
apt list --upgradable 2>/dev/null | sed -n 's,/.*,,p' | xargs --no-run-if-empty apt-mark hold
apt-get install --yes curl
# A machine with the metapackage has the others as its dependencies.
install_old lapse lapse-{agent,client,console,mcp,probe,proxy,server}
apt-mark auto lapse-{agent,client,console,mcp,probe,proxy}
END
  root=$previous runbook docs/getting-started/install.md "Start a node" | on_old
}

# Starts every service of the old release, and a database session that does not use Lapse.
from_previous_start_services() {
  on_old <<<'useradd --create-home dev1; install_old lapse-{agent,console,mcp,probe,proxy}'
  { echo 'unset LAPSE_PROFILE'; printed_commands <(cat "$previous"/docs/guides/tutorial-{postgresql,nginx,ssh}.md); } | on_old
  sed -n '/^\[cluster\]/,/^\.Ed/{/^\.Ed/q;p}' "$previous/docs/man/lapse-mcp.5" >"$work/old1/disk/etc/lapse/mcp-tickets.conf"
  sed -n '/^cat >probe.conf/,/^END/p' "$previous/docs/guides/probe.md" | on_old
  on_old <<'END'
# issue IDENTITY OWNER ROLE...
issue() {
  lapse pki issue "$1"
  lapse cluster roles set "spiffe://example.org/$1" "${@:3}" --yes
  install -m 644 "pki/${1#*/}.pem" /etc/lapse
  install -m 600 -o "$2" "pki/${1#*/}.key" /etc/lapse
}
issue workload/mcp lapse-mcp-stdio enforcer --scope 'mcp/*'
sed -i 's/127.0.0.1:7400/localhost:7400/' /etc/lapse/mcp-tickets.conf
echo 'MCP_COMMAND=/bin/cat' >/etc/lapse/mcp-tickets.env

issue user/probe lapse-probe requester prober
sed 's#pki/#/etc/lapse/#; s/:7483/:7493/' probe.conf >/etc/lapse/probe.conf

printf 'CONSOLE_URL=https://console.example.org\nCONSOLE_LOGIN=localhost\n' >/etc/lapse/console.env
systemctl enable --now lapse-console lapse-mcp-stdio@tickets lapse-probe

echo '# mine' >>/etc/lapse/lapsed.conf
mkdir -p /var/lib/lapse-{agent,mcp-stdio,probe,proxy}
touch /var/lib/lapse-{agent,mcp-stdio,probe,proxy}/mine
systemd-run --uid postgres psql -c 'SELECT pg_sleep(3600)'
eventually has_sessions postgres 1
main_pid lapse-mcp-stdio@tickets nginx own-console >bystanders
END
  on_old <<<"has_release $previous_version; enforces"
}

# documented_command HEADING [STEP]: prints the command that this section of the upgrade runbook runs on a machine.
documented_command() {
  runbook docs/operations/upgrade.md "$@" | sed -n "s/^ *ssh [^ ]* '\(.*\)'$/\1/p" | grep .
}

# Uses its own machine, because a check-only agent and a reboot would affect the other scenarios.
# test_implicit_check_only DIR VERSION UPGRADE_COMMAND
test_implicit_check_only() {
  local old_machine=old2 upgrade="$3 -o Dir::Etc::SourceParts=/nonexistent"
  say "an upgrade with an implicit check-only agent changes nothing and interrupts no user, also after a reboot"
  from_previous_install "$1"
  runbook docs/operations/upgrade.md "Remove the metapackage" | on_old
  { echo 'unset LAPSE_PROFILE'; root=$previous runbook docs/guides/tutorial-nginx.md "From packages"; } | on_old
  on_old <<END
systemctl stop lapse-agent
sed -i '/^ports = /d' /etc/lapse/agent.conf
systemctl start lapse-agent
open_connection
describe >before
{ until [ -e finished ]; do responds 200 --user dev1:secret http://localhost:8080/reports/q1 || touch interrupted; sleep 0.1; done; } 2>/dev/null 9>&- &
code=0
$upgrade >refused 2>&1 9>&- || code=\$?
touch finished
wait
cat refused
[ \$code != 0 ]
grep -E '^ +termination = none' refused | tr -d '\r' >remedy
[ ! -e interrupted ]
describe | diff before -
[ -z "\$(dpkg --audit)" ]
has_connection
END
  machine_kill "$old_machine"
  machines_start "$old_machine"
  on_old <<END
eventually responds 200 --user dev1:secret http://localhost:8080/reports/q1
"/proc/\$(main_pid lapse-agent)/exe" --version | grep -F ' $previous_version'
sed -i '/^\[point\]\$/r remedy' /etc/lapse/agent.conf
systemctl reload lapse-agent # The old release accepts the line.
$upgrade
"/proc/\$(main_pid lapse-agent)/exe" --version | grep -F ' $2'
eventually responds 200 --user dev1:secret http://localhost:8080/reports/q1
END
  machine_kill "$old_machine"
  machines_start "$old_machine"
  on_old <<<'eventually responds 200 --user dev1:secret http://localhost:8080/reports/q1'
}

# test_upgrade_from_previous DIR
test_upgrade_from_previous() {
  local command documented version roll_back remove_metapackage
  local answers='--yes -o Dpkg::Options::=--force-confold' # dpkg prompts for a modified lapsed.conf if the example has changed.
  version=$(dpkg-deb -f "$1"/lapse-client_*.deb Version)
  documented=$(documented_command "Upgrade the packages" 3)
  roll_back=$(documented_command "Roll back")
  remove_metapackage=$(runbook docs/operations/upgrade.md "Remove the metapackage")
  say "an upgrade from $previous_version requires the removal of the metapackage, which keeps the console"
  from_previous_install "$1"
  on_old <<END
systemd-run --unit own-console --setenv HOME=/root lapse console --profile operator --no-browser --listen 127.0.0.1:7415
eventually responds 200 http://127.0.0.1:7415/
pid=\$(main_pid own-console)
describe >before
! $documented || exit 1
describe | diff before -
$remove_metapackage
$remove_metapackage # The step also succeeds on a machine without the package.
autoremove
$documented
autoremove
[ "\$(main_pid own-console)" = "\$pid" ]
systemctl restart own-console
eventually responds 200 http://127.0.0.1:7415/
lapse-console --version | grep -F '$version'
apt-get remove --yes lapse-{agent,console,mcp,probe,proxy}
autoremove
[ "\$(ls -d /usr/*bin/lapse* | xargs)" = '/usr/bin/lapse /usr/bin/lapse-login /usr/sbin/lapsed' ]
lapse cluster status
$roll_back
END

  say "an upgrade does not change the user of a running gateway's servers"
  from_previous_start_services
  on_old <<END
if ! lapse-mcp --help | grep -e --default-user; then
  describe >before
  ! $documented -o Dir::Etc::SourceParts=/nonexistent >refused 2>&1 || exit 1
  describe | diff before -
  grep -E '^ +user = lapse-mcp-stdio' refused | tr -d '\r' >remedy
  [ -s remedy ]
  sed -i '/^\[server\]\$/r remedy' /etc/lapse/mcp-tickets.conf
fi
END

  say "commands that cannot upgrade every program change nothing"
  on_old <<END
describe >before
! apt-get install --yes ./new/lapse-agent_*.deb -o Dir::Etc::SourceParts=/nonexistent || exit 1
! $(runbook docs/getting-started/install.md "Install without the repository" | sed -n '/install/s,\./,./new/,gp') -o Dir::Etc::SourceParts=/nonexistent || exit 1
describe | diff before -
END

  say "an upgrade changes nothing until the proxy's file and its server are ready"
  on_old <<END
describe >before
! $documented -o Dir::Etc::SourceParts=/nonexistent >refused 2>&1 || exit 1
cat refused
describe | diff before -
grep -E '^ +session-roles = no' refused | tr -d '\r' >remedy
sed -i '/^\[database orders\]\$/r remedy' /etc/lapse/proxy.conf
sql "\$(grep -oE 'REVOKE TEMPORARY .* FROM PUBLIC' refused)"
enforces
END

  for command in "$documented -o Dir::Etc::SourceParts=/nonexistent" "apt-get upgrade $answers" \
    "apt full-upgrade $answers --autoremove --no-install-recommends" "apt-get install $answers lapse-server"; do
    say "all services run after \"$command\", and after a rollback"
    on_old <<<": >/var/log/dpkg.log; $command; autoremove; ! grep ' remove .*lapse' /var/log/dpkg.log || exit 1; has_release $version; enforces"
    on_old <<<"$roll_back; has_release $previous_version; enforces"
  done

  say "a rollback of the agent to $previous_version and an upgrade from it keep a connection"
  on_old <<END
$documented -o Dir::Etc::SourceParts=/nonexistent
keeps_connection old $previous_version
keeps_connection new $version
END

  say "all services run at the newest feature level"
  on_old <<END
has_release $version
# The gateway still runs the previous release, so it blocks a new level.
if ! lapse cluster upgrade --dry-run | grep 'is at feature level .*, the highest'; then
  ! lapse cluster upgrade >refused 2>&1 || exit 1
  grep 'point mcp-tickets' refused
fi
$(grep -oP '`\Ksystemctl try-restart[^`]*' "$root/docs/operations/upgrade.md")
eventually lapse cluster upgrade
eventually responds 401 --data {} http://127.0.0.1:7490/mcp
enforces
END

  test_implicit_check_only "$1" "$version" "$documented"
}
