#!/usr/bin/env bash
# Usage: tests/archive/run.sh [BUILD [ROUND...]]
#
# Creates the relocatable archive from the build directory BUILD (default: build), and runs it on other systems. The script requires root.
# The rounds are:
#
#    contents  Checks the checksums, the licences and the SBOM.
#    busybox   Runs test_programs.py without root, in a root file system that has only BusyBox.
#    debian13  Runs test_programs.py without root, on Debian 13.
#    plan      Runs the commands of docs/getting-started/archive.md on Debian 13 machines: installs a cluster, and upgrades a node.
#    client    Builds the client without libraft on Debian 13, with the commands of that page. It downloads Debian packages.
# shellcheck disable=SC2016 # Other shells expand these variables.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/../machines/machines.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
page=docs/getting-started/archive.md

round_contents() {
  mkdir "$work/contents"
  tar -xzf "$archive" --strip-components 1 -C "$work/contents"
  ARCHIVE_TREE=$work/contents run_pytest "$root/tests/archive/test_contents.py"
}

# run_programs SYSTEM: runs test_programs.py as the user nobody. Each Lapse program runs with SYSTEM as its root directory. The function
# changes mounts and the network, so it needs its own namespaces.
run_programs() {
  local system=$1 tree='/home/dev 1/my tools/lapse' sandbox=$1.sandbox program
  mkdir -p "$system"/{dev,proc,tmp,usr/local/bin} "$system$tree" "$sandbox"/{source,tmp,build/{client,node,tests}}
  chroot "$system" tar -xzf - --strip-components 1 -C "$tree" <"$archive"
  for program in client/lapse node/lapsed; do
    ln -s "$tree/bin/${program#*/}" "$system/usr/local/bin"
    printf '#!/bin/sh\nexec unshare --map-current-user --root=%s --wd=/tmp /usr/local/bin/%s "$@"\n' "$system" "${program#*/}" |
      install /dev/stdin "$sandbox/build/$program"
  done
  chown -R nobody "$system/etc" "$sandbox/build"
  chmod 1777 "$sandbox/tmp"
  mount --rbind /dev "$system/dev"
  mount --rbind /proc "$system/proc"
  mount --bind "$root" "$sandbox/source"
  mount --bind "$sandbox/tmp" "$system/tmp"
  mount --bind "$sandbox/tmp" /tmp

  ip link set lo up
  echo 'nameserver 127.0.0.1' >"$system/etc/resolv.conf"
  mount --bind "$system/etc/resolv.conf" /etc/resolv.conf
  dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --local=/example.org/ --address=/example.org/127.0.0.1 --pid-file=
  cd /tmp
  env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/tmp LAPSE_BUILD="$sandbox/build" ARCHIVE_SYSTEM="$system" ARCHIVE_TREE="$tree" \
    LAPSE_NETWORK=shared setpriv --reuid nobody --regid nogroup --clear-groups \
    /usr/bin/python3 -u -m pytest -v --capture=no "$sandbox/source/tests/archive/test_programs.py"
}

# All processes in the namespaces, including the DNS server, exit with the command.
in_namespaces() {
  root=$root archive=$archive unshare --mount --net --pid --mount-proc --kill-child bash -euc "$(declare -f run_programs); $1"
}

round_busybox() {
  install -D /bin/busybox "$work/busybox/bin/busybox"
  mkdir "$work/busybox/etc"
  chroot "$work/busybox" /bin/busybox --install -s /bin
  in_namespaces "run_programs $work/busybox"
}

# Prints the command that mounts a writable copy of Debian 13 on a new directory.
print_mount_command() {
  mkdir "$1"{,.changes,.overlay}
  echo "mount -t overlay lapse -o lowerdir=$image,upperdir=$1.changes,workdir=$1.overlay $1"
}

round_debian13() {
  in_namespaces "$(print_mount_command "$work/debian13"); run_programs $work/debian13"
}

round_client() {
  mkdir "$work/source"
  copy_sources "$work/source"
  { echo 'cd /source; apt-get update'
    runbook $page "Build only the client"
    echo 'lapse version; lapse proxy --example; ! command -v lapsed || exit 1'
    echo 'meson setup build-server | grep "add -Dserver=false"'
  } >"$work/source/commands"
  unshare --mount --pid --kill-child bash -euc "$(print_mount_command "$work/client")
    mv $work/source $work/client
    mount -t proc proc $work/client/proc
    env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive CFLAGS='-O0 -g0 -w' chroot $work/client bash -eu /source/commands" \
    </dev/null >"$work/log" 2>&1 || die "$(tail -n 30 "$work/log")"
}

# refused WORDS COMMAND...: asserts that the command fails with an error that contains WORDS.
refused() {
  ! "${@:2}" >"$work/printed" 2>&1 || die "the command succeeded, but should fail with \"$1\": $(tail -n 5 "$work/printed")"
  grep -q "$1" "$work/printed" || die "the error should contain \"$1\": $(tail -n 15 "$work/printed")"
}

install_cluster() {
  local plan
  plan=$(runbook $page "Install a cluster")
  { runbook $page "Run it from any directory"; runbook $page "Install it for all users"; } | on_machine admin
  say "a missing or truncated archive installs nothing"
  refused 'cannot be unpacked' in_plan <<<"cp lapse-*.tar.gz intact; truncate -s 3M lapse-*.tar.gz; $plan"
  on_machine lapse1 <<<'[ ! -e /opt/lapse ]'
  refused 'does not exist' in_plan <<<'rm ../lapse-*.tar.gz; ./run.sh'
  say "archive.md: Install a cluster"
  in_plan <<<"cd; mv intact ${archive##*/}; $plan" | tee "$work/printed"
  on_machine backup <<<'lapsed inspect /var/lib/lapse-backup/lapse-*' >/dev/null
}

revoke_session() {
  local count="runuser -u postgres -- psql -XAtc \"SELECT count(*) FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(600)'\"" session
  say "a revocation terminates a session of the installed proxy"
  in_plan <<'END'
lapse pki issue user/dev1 --passphrase-file /root/passphrase >/dev/null
lapse cluster roles set user:dev1 requester --yes
lapse cluster roles set user:operator operator approver --yes
lapse request --resource db/prod/orders --action read --duration 15m --reason "order 4711 hangs" --cert pki/dev1.pem --key pki/dev1.key --output id >grant
lapse approve "$(<grant)" >/dev/null
END
  in_plan <<<'lapse connect db/prod/orders --action read --cert pki/dev1.pem --key pki/dev1.key -- -c "SELECT pg_sleep(600)"' >"$work/session" 2>&1 &
  session=$!
  until [ "$(on_machine db1 <<<"cd /; $count")" = 1 ]; do
    kill -0 $session || die "the session did not start: $(cat "$work/session")"
    sleep 0.2
  done
  in_plan <<<'lapse revoke "$(<grant)" --reason done'
  [ "$(on_machine db1 <<<"cd /; $count")" = 0 ] || die "the query is still running after the revocation"
  ! wait $session || die "psql reported success"
}

upgrade_node() {
  local running='readlink /proc/$(systemctl show --value -p MainPID lapsed)/exe' old
  say "archive.md: Upgrade"
  old=$(on_machine lapse2 <<<"$running")
  cp "$archive"* "$work/lapse2/disk/root"
  { runbook $page "Run it from any directory"; echo 'echo 99.0.0 >lapse/VERSION'; } | on_machine lapse2
  refused 'VERSION: FAILED' on_machine lapse2 <<<lapse/install
  on_machine lapse2 <<<'cd lapse; sed -i "s/.*  VERSION$/$(sha256sum VERSION)/" SHA256SUMS; mkdir -p /opt/.lapse.new/interrupted; ./install'
  [ "$(on_machine lapse2 <<<"$running")" = "$old" ] || die "the installer has disturbed the running node"
  runbook $page Upgrade | on_machine lapse2
  [[ $(on_machine lapse2 <<<"$running") = /opt/lapse-99.0.0-*/bin/lapsed ]] || die "the node does not run the new release"
  in_plan <<<'./run.sh' >"$work/printed" 2>&1 || die "a second run failed: $(tail -n 15 "$work/printed")"
  on_machine lapse2 <<<'grep -qx 99.0.0 /opt/lapse/VERSION' || die "the plan has downgraded the node"
}

round_plan() {
  machines_start admin lapse1 lapse2 lapse3 backup db1
  cp "$archive"* "$work/admin/disk/root"
  on_machine db1 <<<'cd /; runuser -u postgres -- createdb orders'
  install_cluster
  revoke_session
  upgrade_node
}

machines_begin_debian13 ca-certificates,curl,libnss-myhostname,libnss-systemd,openssl,postgresql
install_missing busybox-static dnsmasq-base
chmod 755 "$work"
archive=$("$root/scripts/archive" "${1:-$root/build}" "$work/out")
[ $# -gt 1 ] || set -- "" contents busybox debian13 plan client
for round in "${@:2}"; do
  say "$round"
  "round_$round"
done
say "the archive works"
