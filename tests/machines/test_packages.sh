#!/usr/bin/env bash
# Usage: tests/machines/test_packages.sh [--repository | --upgrade] [DIR]
#
# Installs the packages in DIR (default: build-packages, the output of scripts/package) on a fresh Debian 12, and runs the commands of
# docs/guides/tutorial-*.md unchanged. Then it upgrades, removes and purges the packages. The machine is a container (see
# tests/machines/machines.sh). The script requires root and takes several minutes. It first tests the apt repository, and with --repository
# nothing else. Finally it upgrades a machine from the packages of the previous release, which it builds from the Git history, and with
# --upgrade it does nothing else.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/machines.sh"
. "$(dirname "$0")/from_previous.sh"

only=''
case ${1:-} in
--help | -h) usage; exit 0 ;;
--repository | --upgrade) only=$1; shift ;;
-*) die "unknown option \"$1\"; try tests/machines/test_packages.sh --help" ;;
esac
dir=$(realpath "${1:-$root/build-packages}")

if [ "$only" != --repository ]; then
  package_previous_release
  machine_upgrades=("$previous-packages"/*.deb)
fi
machines_begin "$dir" fresh
[ -e "$dir/apt/InRelease" ] || die "$dir lacks the repository; build it: scripts/package"
if [ "$only" = --upgrade ]; then
  test_upgrade_from_previous "$dir"
  exit
fi

say "SHA256SUMS has the checksum of every package and of the archive"
(cd "$dir" && shopt -s nullglob && sha256sum -- *.deb *.tar.gz *.whl *.tgz | sort | diff - <(sort SHA256SUMS)) || die "$dir/SHA256SUMS is wrong"

say "the packages contain every file that the documents mention"
for package in "$work"/packages/*.deb; do
  dpkg-deb --fsys-tarfile "$package" | tar -t
done | sed 's/^\.//; s/\/$//' | sort -u >"$work/files"
absent=$(cd "$root" && grep -rhoE '/usr/share/(doc/)?lapse[a-z0-9./-]*[a-z0-9]' docs/{getting-started,concepts,guides,operations,reference,man} dist | sort -u | comm -23 - "$work/files")
[ -z "$absent" ] || die "no package has $absent"
! grep '/examples/.*\.gz$' "$work/files" || die "these examples are compressed, so the commands in the guides fail"

say "starting a machine"
machines_start web1

say "apt rejects modified files and foreign signatures"
cp -r "$dir/apt" "$work/web1/disk/root"
mkdir "$work/forged"
cp "$dir"/lapse-client_*.deb "$work/forged"
sign() { XDG_DATA_HOME=$work/$1 "$root/scripts/apt-repository" "${@:2}" "$work/forged"; }
made=$(sign forger)
grep -q 'generated a signing key' <<<"$made" || die "the new key was not reported: $made"
[ "$(sign forger)" = "${made##*$'\n'}" ] || die "the second repository has another key than the first"
! sign other --key nobody@example.org 2>/dev/null || die "signing succeeded with a nonexistent key"
GNUPGHOME=$work/forger/lapse/apt-key sign other --key "${made##* }" --url https://apt.example.org/lapse | grep -q "${made##* }" || die "the repository is not signed with --key"
GNUPGHOME=$work/forger/lapse/apt-key gpgconf --kill gpg-agent
grep -qx 'URIs: https://apt.example.org/lapse' "$work/forged/apt/lapse.sources" || die "--url is not in lapse.sources"
cp -r "$work/forged/apt" "$work/web1/disk/root/forged"
on_machine web1 <<'END'
# Debian's mirror is unreachable, so apt keeps its package lists.
echo 'Acquire::Retries "0";' >/etc/apt/apt.conf.d/retries
cp apt/lapse.sources /etc/apt/sources.list.d
# refused DIRECTORY WORDS CHANGE...: runs the command CHANGE in a copy of the repository DIRECTORY, and asserts that apt fails with WORDS.
refused() {
  cp -r "$1" /var/lib/lapse-apt
  (cd /var/lib/lapse-apt && "${@:3}")
  ! { apt-get update && apt-get install --yes lapse-client; } >said 2>&1 || exit 1
  grep -m 1 "$2" said || { cat said; exit 1; }
  [ ! -e /usr/bin/lapse ]
  rm -rf /var/lib/lapse-apt /var/lib/apt/lists/{,partial/}_var_lib_lapse*
}
refused apt 'Hash Sum mismatch' sh -c 'printf changed | dd of="$(ls lapse-client_*.deb)" bs=1 seek=100000 conv=notrunc status=none'
refused apt 'Hash Sum mismatch' sed -i 's/^Priority: optional/Priority: required/' Packages
refused apt 'BADSIG' sed -i 's/^Label: Lapse/Label: Other/' InRelease
refused apt 'is not signed' sh -c "sed '1,3d; /BEGIN PGP SIGNATURE/,\$d' InRelease >Release && rm InRelease"
refused forged 'NO_PUBKEY' true
END
runbook docs/getting-started/install.md "Install from the repository" | on_machine web1 >"$work/printed" 2>&1 || die "$(tail "$work/printed")"
on_machine web1 <<<'lapsed --version; ! dpkg-query -W libraft0 || exit 1; grep -q libraft /usr/share/doc/lapse-server/copyright'
[ -z "$only" ] || exit 0

say "the core installs no integration and none of their libraries, even with recommended packages"
on_machine web1 <<'END'
[ "$(ls -d /usr/*bin/lapse* | xargs)" = '/usr/bin/lapse /usr/bin/lapse-login /usr/sbin/lapsed' ]
apt-get install -q --yes --install-recommends lapse-server lapse-agent liblapse-dev >installed
! find /etc /usr /var/lib -xdev -path /var/lib/lapse-apt -prune -o -print |
  grep -E 'lapse-(console|mcp|probe|proxy)|pam_lapse|lib(pq|http_parser)\.so' || exit 1
! grep -E 'lapse-(mcp|probe|proxy)' /etc/passwd || exit 1
# Every Debian system has libpam, so only the programs show whether the core uses it.
! ldd /usr/*bin/lapse* | grep libpam || exit 1
for name in console mcp probe proxy; do lapse "$name" --help | grep "package lapse-$name"; done
! lapse proxy 2>error || exit 1
grep 'package lapse-proxy' error
apt-get purge -q --yes lapse-agent liblapse-dev liblapse6 >purged
END

# Creates the user who runs ssh and sudo in the tutorial.
on_machine web1 <<'END'
useradd --create-home dev1
mkdir -p -m 750 /etc/sudoers.d
echo 'dev1 ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/dev1
END

say "docs/guides/tutorial-*.md"
{
  runbook docs/getting-started/install.md "Start a node"
  printed_commands <(cat "$root"/docs/guides/tutorial-{postgresql,nginx,ssh}.md)
} | on_machine web1 | tee "$work/printed"
# Checks nginx's responses before the approval, after the approval, and after the revocation.
[ "$(grep -oE 'NO_GRANT|^the reports' "$work/printed" | tr '\n' ' ')" = "NO_GRANT the reports NO_GRANT " ] ||
  die "nginx must admit dev1 only between the approval and the revocation"

say "a site behind nginx survives a crash, and other accounts cannot reach it: docs/guides/enforcement.md"
runbook docs/guides/enforcement.md "Protect a site with nginx" | on_machine web1
on_machine web1 <<'END'
socket=/run/nginx-sites/reports.sock
echo "server { include snippets/lapse-site.conf; listen unix:$socket; return 204; }" >/etc/nginx/conf.d/application.conf
status() { curl -so /dev/null -w '%{http_code}' "$@" http://localhost:8080/reports/q2; }
systemctl restart nginx
[ "$(status) $(status --user dev1:secret)" = '401 403' ]
grant=$(lapse request --resource web/reports/q2 --action read --duration 15m --reason "next quarter" --output id --profile dev1)
lapse approve "$grant" --profile operator
systemctl kill --signal=KILL nginx
until [ "$(systemctl is-failed nginx)" = failed ]; do sleep 0.1; done
systemctl start nginx
[ "$(status --user dev1:secret)" = 204 ]
runuser -u www-data -- curl -sS --unix-socket "$socket" http://localhost/
! runuser -u nobody -- curl -s --unix-socket "$socket" http://localhost/ || exit 1
lapse revoke "$grant" --reason "read" --profile operator
END

say "the agent's unit allows port 748, which other accounts cannot take"
on_machine web1 <<'END'
listen_as_nobody() { runuser -u nobody -- perl -MIO::Socket::INET -e "exit !IO::Socket::INET->new(LocalAddr => '127.0.0.1:$1', Listen => 1, ReuseAddr => 1)"; }
cp /etc/lapse/agent.conf socket.conf
sed -i 's,^listen = unix:/run/lapse-agent/http.sock,listen = 127.0.0.1:748,' /etc/lapse/agent.conf
systemctl stop lapse-agent
systemctl start lapse-agent
curl -sS --fail --retry 30 --retry-delay 1 http://127.0.0.1:748/readyz
systemctl restart lapse-agent
timeout 60 sh -c 'until journalctl --unit lapse-agent --output cat | grep kept_sessions=; do sleep 0.1; done'
curl -sS --fail http://127.0.0.1:748/readyz
systemctl stop lapse-agent
listen_as_nobody 7480
! listen_as_nobody 748 || exit 1
cat socket.conf >/etc/lapse/agent.conf
systemctl start lapse-agent
END

say "an invalid configuration is rejected, and a killed node restarts"
on_machine web1 <<'END'
conf=/etc/lapse/lapsed.conf
log() { journalctl --quiet --unit lapsed --output cat --since "$since"; }
cp "$conf" right.conf
since=$(date '+%F %T')
printf '[log]\nlevel = loud\n' >>"$conf"
! systemctl reload lapsed || exit 1
log | grep 'log.level: "loud" is not accepted'
systemctl is-active lapsed
! systemctl restart lapsed || exit 1
[ "$(systemctl is-failed lapsed)" = failed ]
[ "$(systemctl show --value -p ExecMainStatus lapsed)" = 78 ]

cat right.conf >"$conf"
systemctl start lapsed
printf '[raft]\nsegment-bytes = 32MiB\n[log]\nformat = json\n' >>"$conf"
systemctl reload lapsed
until log | grep '"settings":"raft.segment-bytes"'; do sleep 0.1; done
cat right.conf >"$conf"
systemctl reload lapsed

# Simulates a transient fault: the listen address is assigned only after the node has started.
sed 's/^client = .*/client = 198.51.100.1:7400/' right.conf >"$conf"
systemctl restart --no-block lapsed
until [ "$(systemctl show --value -p NRestarts lapsed)" -ge 2 ]; do sleep 0.1; done
ip address add 198.51.100.1/32 dev lo
until [ "$(systemctl is-active lapsed)" = active ]; do sleep 0.1; done
cat right.conf >"$conf"
systemctl restart lapsed

before=$(systemctl show --value -p MainPID lapsed)
systemctl kill --signal=KILL lapsed
until [ "$(systemctl is-active lapsed)" = active ] && [ "$(systemctl show --value -p MainPID lapsed)" != "$before" ]; do sleep 0.1; done

systemctl reload lapse-agent lapse-pam-agent lapse-proxy
# Each integration's program runs with only the dependencies of the packages that are installed so far.
for name in console mcp probe; do
  apt-get install -q --yes "./lapse-$name"_*.deb >installed
  "lapse-$name" --version
done
! systemctl start lapse-probe || exit 1 # The service has no configuration yet.
[ "$(systemctl is-failed lapse-probe)" = failed ]
systemd-analyze verify --man=no lapsed.service lapse-{agent,console,pam-agent,probe,proxy,archive,backup,mcp@x,mcp-stdio@x}.service lapse-{archive,backup}.timer 2>&1 | tee verified
[ ! -s verified ]
END

say "psql works only while a grant is active"
on_machine web1 <<'END'
connect() { lapse connect db/prod/orders --action read --profile dev1 -- -c "SELECT $1"; }
! connect 1 || exit 1
grant=$(lapse request --resource db/prod/orders --action read --duration 15m --reason "order 4711 hangs" --output id --profile dev1)
lapse approve "$grant" --profile operator
connect "pg_sleep(600)" &
sessions() { runuser -u postgres -- psql -Atc "SELECT count(*) FROM pg_stat_activity WHERE usename = 'orders_read'"; }
until [ "$(sessions)" = 1 ]; do sleep 0.1; done
lapse revoke "$grant" --reason "found it" --profile operator
[ "$(sessions)" = 0 ]
END

say "ssh and sudo work only while a grant is active"
on_machine web1 <<'END'
as_root_by_sudo() { runuser -u dev1 -- sudo -n "$@"; }
! as_root_by_sudo true || exit 1
! as_root_by_sudo -i true || exit 1
install -d -m 700 -o dev1 /home/dev1/.ssh
runuser -u dev1 -- ssh-keygen -q -t ed25519 -N '' -f /home/dev1/.ssh/id_ed25519
install -m 600 -o dev1 /home/dev1/.ssh/id_ed25519.pub /home/dev1/.ssh/authorized_keys
by_ssh() { runuser -u dev1 -- ssh -o StrictHostKeyChecking=no localhost "$@"; }
! by_ssh true || exit 1
grant=$(lapse request --resource host/web1 --action ssh,sudo --duration 15m --reason "disk full" --output id --profile dev1)
lapse approve "$grant" --profile operator
as_root_by_sudo sleep 600 &
by_ssh sleep 600 &
until [ "$(pgrep -cx sleep)" = 2 ]; do sleep 0.1; done
lapse revoke "$grant" --reason "made room" --profile operator
! pgrep -x sleep || exit 1
! as_root_by_sudo true || exit 1
! by_ssh true || exit 1
END

say "MCP tool calls work only while a grant is active: lapse-mcp(5)"
sed -n '/^\[cluster\]/,/^\.Ed/{/^\.Ed/q;p}' "$root/docs/man/lapse-mcp.5" >"$work/web1/disk/etc/lapse/mcp-tickets.conf"
on_machine web1 <<'END'
lapse pki issue workload/mcp
lapse cluster roles set spiffe://example.org/workload/mcp enforcer --scope 'mcp/*' --profile operator
install -m 644 pki/mcp.pem /etc/lapse
install -m 600 -o lapse-mcp-stdio pki/mcp.key /etc/lapse
sed -i 's/127.0.0.1:7400/localhost:7400/' /etc/lapse/mcp-tickets.conf
# This server records its privileges in its working directory. Its tool leaves its process group and never responds.
cat >/opt/server.sh <<'SH'
{ grep -E '^Cap(Prm|Amb)' /proc/self/status | grep -v '0\{16\}'; head -n 1 /etc/lapse/mcp.key; ls /var/lib/lapse-mcp-stdio/tickets; } >privileges 2>/dev/null
while read -r _; do setsid sleep 600; done
SH
echo 'MCP_COMMAND=/bin/sh /opt/server.sh' >/etc/lapse/mcp-tickets.env
systemctl start lapse-mcp-stdio@tickets
systemctl reload lapse-mcp-stdio@tickets
call() {
  runuser -u dev1 -- curl -sS --fail-with-body http://127.0.0.1:7490/mcp -H "Authorization: Bearer $1" -H 'Accept: application/json, text/event-stream' \
    -H 'Content-Type: application/json' -H 'MCP-Protocol-Version: 2026-07-28' -H 'Mcp-Method: tools/call' -H 'Mcp-Name: wait' \
    -d '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"wait","_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28"}}}'
}
# revokes_call USER: the server must run as this user.
revokes_call() {
  grant=$(lapse request --resource mcp/tickets/wait --action call --bind-network 127.0.0.1/32 --duration 15m --reason "sort tickets" --output id --profile dev1)
  lapse approve "$grant" --profile operator
  token=$(lapse token "$grant" --profile dev1)
  for _ in {1..50}; do call "$token" >answer && break; sleep 0.2; done &
  timeout 60 sh -c "until pgrep -x sleep -u $1; do sleep 0.1; done"
  lapse revoke "$grant" --reason "enough" --profile operator
  ! pgrep -x sleep -u "$1" || exit 1
  wait
  grep isError answer
  ! call "$token" || exit 1
  ! lapse evidence "$grant" --profile operator | grep ADVISORY || exit 1
}
revokes_call lapse-mcp-server
diff /dev/null /var/lib/lapse-mcp-server/privileges

# A server with the gateway's user can read the key, but must not inherit the capabilities.
sed -i 's/^name = .*/&\nuser = lapse-mcp-stdio/' /etc/lapse/mcp-tickets.conf
systemctl restart lapse-mcp-stdio@tickets
revokes_call lapse-mcp-stdio
grep 'PRIVATE KEY' /var/lib/lapse-mcp-stdio/tickets/privileges
! grep '^Cap' /var/lib/lapse-mcp-stdio/tickets/privileges || exit 1
sed -i '/^user = /d' /etc/lapse/mcp-tickets.conf
systemctl stop lapse-mcp-stdio@tickets

# Uses the same settings for a server at a URL.
chown lapse-mcp /etc/lapse/mcp.key
sed -i 's,lapse-mcp-stdio,lapse-mcp,; s,^name = .*,&\nurl = http://127.0.0.1:3001/mcp,' /etc/lapse/mcp-tickets.conf
systemctl start lapse-mcp@tickets
[ "$(curl -so /dev/null -w '%{http_code}' -d {} http://127.0.0.1:7490/mcp)" = 401 ]
systemctl stop lapse-mcp@tickets
END

say "lapse-bench measures this cluster: docs/guides/benchmark.md"
{
  echo 'apt-get install -q --yes ./lapse-bench_*.deb'
  echo 'export LAPSE_PROFILE=operator'
  runbook docs/guides/benchmark.md "Measure a running cluster" | sed 's/--endpoints [^ ]*/--endpoints localhost:7400/'
  echo 'apt-get purge -q --yes lapse-bench'
} | on_machine web1 | tee "$work/printed"
grep "received by the last watcher" "$work/printed"

say "an upgrade restarts the running services and keeps the configuration"
mkdir "$work/web1/disk/root/next"
for package in lapse-{agent,client,console,mcp,probe,proxy,server} libpam-lapse; do
  as_next_release "$work/packages/$package"_*.deb "$work/web1/disk/root/next"
done
on_machine web1 <<'END'
echo '# mine' >>/etc/lapse/lapsed.conf
before=$(systemctl show --value -p MainPID lapsed lapse-pam-agent lapse-proxy)
apt-get install -q --yes ./next/*.deb
for pid in $before; do [ ! -e "/proc/$pid" ]; done
systemctl is-active lapsed lapse-pam-agent lapse-proxy
lapse list --state REVOKED --profile operator | grep host/web1
tail -n 1 /etc/lapse/lapsed.conf | grep mine
END

say "removing and purging the packages"
on_machine web1 <<'END'
! apt-get remove -q --yes libpam-lapse >refused 2>&1 || exit 1
grep '/etc/pam.d/sshd /etc/pam.d/sudo' refused
systemctl is-active lapse-pam-agent
sed -i /pam_lapse/d /etc/pam.d/*
apt-get remove -q --yes libpam-lapse lapse-{agent,console,mcp,probe,proxy,server}
! pgrep ^lapse || exit 1
[ -e /var/lib/lapse ]
[ -e /etc/lapse/lapsed.conf ]
apt-get purge -q --yes libpam-lapse lapse-{agent,client,console,mcp,probe,proxy,server}
[ -z "$(ls -d /var/lib/lapse /var/lib/lapse-{agent,mcp,mcp-server,mcp-stdio,proxy} 2>/dev/null)" ]
[ ! -e /etc/lapse/lapsed.conf ]
[ -e /etc/lapse/node.key ]
[ -e /var/log/lapse ]
END
machine_kill web1

test_upgrade_from_previous "$dir"
say "the packages work"
