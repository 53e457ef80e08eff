#!/usr/bin/env bash
# Usage: tests/debian13/run.sh [STEP...]
#
# Builds and tests the source tree on Debian 13, in a root file system that debootstrap creates. The script requires root, Go, Node.js, and
# access to Debian's mirror, npm and PyPI. Without arguments, it runs all steps in this order, which takes more than an hour:
#
#    readme        Creates a minimal system, and runs the README's two commands as an unprivileged user with sudo.
#    e2e           Runs that suite as root. A skipped test counts as a failure.
#    fault         Likewise.
#    integrations  Likewise.
#    repository    Likewise.
#    packages      Builds the packages, and runs the tutorial for nginx with them on a Debian 13 machine with systemd.
#
# The system is kept in /var/tmp/lapse-machines/debian13, with its builds and the logs of failed tests. Each step after "readme" updates
# the sources there, so you can repeat one step after a fix.
# shellcheck disable=SC2016 # Other shells expand these variables.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/../machines/machines.sh"

system=$machines_cache/debian13 clone=/home/dev1/lapse

# Runs a command in the clone, as root. All processes and mounts of the command are removed when it exits. The tests create user
# namespaces, which the kernel forbids after chroot, so the root directory is changed with pivot_root.
in_system() {
  local variables=(HOME=/root PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin LANG=C.UTF-8) name
  for name in {http,https,no}_proxy npm_config_registry PIP_INDEX_URL LAPSE_WAIT_TIMEOUT_S; do
    [ -z "${!name:-}" ] || variables+=("$name=${!name}")
  done
  if [ -n "${NODE_EXTRA_CA_CERTS:-}" ]; then
    cp "$NODE_EXTRA_CA_CERTS" "$system/etc/npm-ca.pem"
    variables+=(NODE_EXTRA_CA_CERTS=/etc/npm-ca.pem)
  fi
  [ ! -f /etc/pip.conf ] || cp /etc/pip.conf "$system/etc"
  if [ -n "${PIP_CERT:-}" ]; then
    cp "$PIP_CERT" "$system/etc/pip-ca.pem"
    variables+=(PIP_CERT=/etc/pip-ca.pem)
  fi
  # The shell remains as process 1, and reaps the processes that tests leave without a parent.
  unshare --mount --ipc --pid --kill-child bash -euc '
    mount --bind "$1" "$1"
    cd "$1"
    mount -t proc proc proc
    mount --rbind /dev dev
    mount --rbind /sys sys
    mount -t tmpfs -o mode=755 tmpfs run
    pivot_root . mnt
    umount --lazy /mnt
    cd "$2"
    env -i "${@:3}"
    exit' - "$system" "$clone" "${variables[@]}" "$@" </dev/null
}

# Only files with different contents get a new modification time, so that the build repeats exactly the necessary steps.
update_sources() (
  sources=$(mktemp -d)
  trap 'rm -rf "$sources"' EXIT
  copy_sources "$sources"
  chmod 755 "$sources"
  chown -R --reference="$system$clone" "$sources"
  rsync --recursive --links --perms --owner --group --checksum --delete --filter='protect /build*' --filter='protect /run' \
    "$sources/" "$system$clone"
)

step_readme() {
  local commands
  rm -rf --one-file-system "$system"
  run_step "$system.log" 'Creating a minimal Debian 13' debootstrap --variant=minbase --include=sudo trixie "$system" "$(debian_mirror bookworm)"
  echo force-unsafe-io >"$system/etc/dpkg/dpkg.cfg.d/tests"
  echo "127.0.0.1 localhost $HOSTNAME" >"$system/etc/hosts"
  echo 'dev1 ALL=(ALL) NOPASSWD: ALL' >"$system/etc/sudoers.d/dev1"
  # Some tests of root run the built programs as other users, which cannot enter a private home directory.
  chroot "$system" sh -ec "useradd --create-home --key HOME_MODE=0755 dev1; install -d -o dev1 -g dev1 $clone"
  update_sources
  commands=$(sed -n '/^```sh$/,/^```$/{/^```$/q;/^```/!p}' "$root/README.md")
  [[ $commands == scripts/quickstart*scripts/test* ]] || die "the README's first commands are no longer scripts/quickstart and scripts/test"
  in_system runuser -u dev1 -- env PATH=/usr/local/bin:/usr/bin:/bin bash -ec "$commands"
}

# Debian 13's releases of Go and Node.js are too old, so the system gets copies of this machine's.
copy_go_and_nodejs() {
  require_go_and_nodejs
  rsync --archive --delete "$(go env GOROOT)/" "$system/usr/local/go"
  rsync --archive --delete "$(dirname "$(realpath "$(command -v npm)")")/../" "$system/usr/local/lib/npm"
  install "$(node --print process.execPath)" "$system/usr/local/bin"
  ln -sf ../go/bin/{go,gofmt} "$system/usr/local/bin"
  ln -sf ../lib/npm/bin/npm-cli.js "$system/usr/local/bin/npm"
}

step_suite() {
  update_sources
  copy_go_and_nodejs
  in_system LAPSE_FAIL_ON_SKIP=1 scripts/test --suite "$1"
}

step_packages() (
  update_sources
  in_system scripts/package
  machines_release=trixie
  machines_begin "$system$clone/build-packages" fresh
  machines_start web1
  { echo 'apt-get install --yes ./lapse-client_*.deb ./lapse-server_*.deb'
    runbook docs/getting-started/install.md "Start a node"
    runbook docs/guides/tutorial-nginx.md "From packages"
  } | on_machine web1 | tee "$work/printed"
  [ "$(grep -oE 'NO_GRANT|^the reports' "$work/printed" | xargs)" = "NO_GRANT the reports NO_GRANT" ] ||
    die "nginx must admit dev1 only between the approval and the revocation"

  say "a revocation closes a download, and no process of the units has exited"
  on_machine web1 <<'END'
grep -x 'VERSION_ID="13"' /etc/os-release
mkdir -p /srv/reports
truncate -s 100G /srv/reports/all
echo 'server { listen 127.0.0.1:8081; root /srv; limit_rate 100k; }' >/etc/nginx/conf.d/application.conf
systemctl restart nginx
grant=$(lapse request --resource web/reports/all --action read --duration 15m --reason "all figures" --output id --profile dev1)
lapse approve "$grant" --profile operator
curl --silent --fail --user dev1:secret --output download http://localhost:8080/reports/all &
until [ -s download ]; do kill -0 $!; sleep 0.1; done
[ -n "$(ss -Htn state established sport = 8080)" ]
lapse revoke "$grant" --reason done --profile operator
[ -z "$(ss -Htn state established sport = 8080)" ]
! wait $! || exit 1
for unit in lapsed lapse-agent; do
  systemctl is-active $unit
  [ "$(systemctl show --value -p NRestarts $unit)" = 0 ]
done
END
)

[ $# -gt 0 ] || set -- readme e2e fault integrations repository packages
for step in "$@"; do
  case $step in
  readme | e2e | fault | integrations | repository | packages) ;;
  --help | -h) usage; exit 0 ;;
  *) die "unknown step \"$step\"; see tests/debian13/run.sh --help" ;;
  esac
done
[ "$(id -u)" -eq 0 ] || die "only root can create the system; run: sudo $0"
[ "$1" = readme ] || [ -d "$system$clone" ] || die "$system does not exist; run the step \"readme\" first"
install_missing debootstrap rsync util-linux
mkdir -p "$machines_cache"
exec {system_lock}>"$system.lock"
flock --nonblock "$system_lock" || die "another run uses $system; wait for it"
for step in "$@"; do
  say "Debian 13: $step"
  case $step in
  readme | packages) "step_$step" ;;
  *) step_suite "$step" ;;
  esac
done
say "these steps have passed on Debian 13: $*"
