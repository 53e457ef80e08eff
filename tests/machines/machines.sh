# Provides Debian machines for scripts that use Lapse as its users do. Each machine is a container with its own systemd, disk, address and host
# name. Source this file after lib.sh, as root.
#
#    machines_begin DIR           Call once. DIR has the packages from scripts/package. All machines stop when the script exits.
#                                 With the second argument "fresh", the machines must also install the packages' dependencies.
#    machines_begin_debian13      Call it instead of machines_begin for Debian 13 machines that have no package files.
#    machines_begin_build BUILD   Call it instead for machines that have this build's node and agent, and the units of dist/.
#    machines_start lapse1 ...    Boots machines. The package files are in /root, but are not installed.
#    on_machine lapse1 <<<'date'  Runs a script on the machine as root, and stops at the first command that fails.
#    machine_kill lapse1          Simulates a power failure. The machine keeps its disk for the next start.
#    machine_wipe lapse1          Replaces the machine with a fresh one that has the same name and address.
#    machine_move lapse1          Gives the machine a new address, and updates the other machines' hosts file.
#    runbook FILE HEADING         Prints the commands in that section of a document, for on_machine. Additional STEP arguments
#                                 select only those steps.
#
# The machines resolve each other as NAME, NAME.example.org and NAME.example.net, and root can use ssh between any two of them. They have no other
# network access.
# shellcheck shell=bash disable=SC2016,SC2154

. "$root/tests/support/logs.sh"

machines_cache=/var/tmp/lapse-machines
machines_release=bookworm # The Debian release of the machines of machines_begin. The packages must be built for it.
# The packages that a document may install. They are downloaded in advance, because the machines cannot reach Debian's mirror.
machine_packages=(curl faketime nginx-light postgresql postgresql-client sudo)
machine_upgrades=() # Packages that are installed later. Their dependencies are also downloaded.
declare -A machine_pid=() machine_address=()

machines_begin() {
  local packages_dir=$1
  compgen -G "$packages_dir/*.deb" >/dev/null || die "there are no packages in $packages_dir; build them: scripts/package"
  machines_prepare
  cp "$packages_dir"/*.deb "$work/packages"
  rm -f "$work"/packages/*-dbgsym_*
  machines_image "${2:-ready}"
}

# machines_begin_debian13 PACKAGE,...: the machines have these packages in addition to the minimal system.
machines_begin_debian13() {
  machines_prepare
  image=$(machines_layer trixie "$1" "$(declare -f machines_make_debian)")
  { flock 9; [ -d "$image" ] || machines_make_debian "$image" trixie "$1"; } 9>"$machines_cache/lock"
}

# machines_begin_build BUILD [PROGRAM...]: installs the programs in /usr/bin, with the libraries of this machine, which must
# run Debian 12. The directory /opt/lapse/bin makes a plan skip the installation of packages.
machines_begin_build() {
  local debian layer library
  machines_prepare
  debian=$(machines_layer bookworm "$(declare -f machines_make_debian)") layer=$work/build
  { flock 9; [ -d "$debian" ] || machines_make_debian "$debian" bookworm; } 9>"$machines_cache/lock"
  install -Dt "$layer/usr/sbin" "$1/node/lapsed"
  install -Dt "$layer/usr/bin" "$1"/client/lapse{,-agent} "$(command -v openssl)" "${@:2}"
  install -Dm 644 -t "$layer/usr/lib/systemd/system" "$root"/dist/*.{service,timer}
  install -Dm 644 -t "$layer/usr/lib/ssl" /usr/lib/ssl/openssl.cnf
  install -Dm 644 <(cat "$root"/debian/lapse-{server,agent}.sysusers) "$layer/usr/lib/sysusers.d/lapse.conf"
  mkdir -p "$layer/opt/lapse/bin"
  ln -s /usr/bin/lapse "$layer/opt/lapse/bin"
  for library in $(ldd "$layer"/usr/*bin/* | grep -oP '=> (/usr)?\K/lib/\S+' | sort -u); do
    [ -e "$debian/usr$library" ] || install -D "/usr$library" "$layer/usr$library"
  done
  image=$layer:$debian
}

machines_prepare() {
  [ "$(id -u)" -eq 0 ] || die "only root can start containers; run: sudo $0"
  install_missing debootstrap systemd-container util-linux iproute2
  work=$(mktemp -d -p /var/tmp lapse-machines.XXXXXX)
  switch=$(basename "$work")
  trap 'machines_end $?' EXIT
  mkdir -p "$work/packages" "$machines_cache"
  printf '127.0.0.1 localhost\n' >"$work/hosts"
  ip netns add "$switch"
  ip -n "$switch" link add lan type bridge
  ip -n "$switch" link set lan up
}

# Sets `image` to the base of all disks. It has two layers: Debian, and the dependencies of Lapse's packages. The layers are cached, because
# building them takes minutes.
machines_image() {
  local needs debian more
  needs=$(for deb in "$work"/packages/*.deb "${machine_upgrades[@]}"; do dpkg-deb -f "$deb" Depends; done | tr ',' '\n' |
    grep -v lapse | sort -u | paste -sd ,)
  debian=$(machines_layer "$machines_release" "$(declare -f machines_make_debian)")
  more=$(machines_layer "$debian" "$1" "$needs" "${machine_packages[@]}" "$(declare -f machines_add_packages)")
  exec {lock}>"$machines_cache/lock"
  flock "$lock"
  [ -d "$debian" ] || machines_make_debian "$debian" "$machines_release"
  [ -d "$more" ] || machines_add_packages "$debian" "$more" "$1" "$needs"
  exec {lock}>&-
  image=$more:$debian
}

# Prints the cache directory of the layer that is built from these arguments.
machines_layer() {
  printf '%s/%s' "$machines_cache" "$(printf '%s\n' "$@" | sha256sum | head -c 12)"
}

# machines_make_debian DIR RELEASE [PACKAGE,...]
machines_make_debian() {
  local new=$machines_cache/new
  say "creating a Debian disk"
  rm -rf "$new"
  debootstrap --variant=minbase --include="systemd-sysv,dbus,procps,iproute2,openssh-server,openssh-client${3:+,$3}" "$2" "$new" \
    "$(debian_mirror bookworm)" >"$work/log" || die "$(tail -n 5 "$work/log")"
  echo force-unsafe-io >"$new/etc/dpkg/dpkg.cfg.d/machines"
  install -d -m 700 "$new/root/.ssh"
  ssh-keygen -q -t ed25519 -N '' -f "$new/root/.ssh/id_ed25519"
  cp "$new/root/.ssh/id_ed25519.pub" "$new/root/.ssh/authorized_keys"
  printf 'Host *\n  StrictHostKeyChecking no\n  LogLevel ERROR\n' >"$new/root/.ssh/config"
  mv "$new" "$1"
}

machines_add_packages() {
  local debian=$1 more=$2 fresh=$3 needs=$4 disk=$work/image/disk
  say "adding the packages that Lapse needs"
  mkdir -p "$disk" "$work/image/changes" "$work/image/overlay"
  mount -t overlay lapse-machine -o "lowerdir=$debian,upperdir=$work/image/changes,workdir=$work/image/overlay" "$disk"
  DEBIAN_FRONTEND=noninteractive chroot "$disk" bash -euc '
    apt-get update
    [ "$1" = fresh ] || apt-get satisfy --yes "$2"
    apt-get satisfy --yes --download-only "$2"
    apt-get install --yes --download-only "${@:3}"' - "$fresh" "$needs" "${machine_packages[@]}" </dev/null >"$work/log" 2>&1 ||
    { umount "$disk"; die "$(tail -n 5 "$work/log")"; }
  umount "$disk"
  mv "$work/image/changes" "$more"
}

# Prints a document's commands for Debian machines (its bash blocks) unchanged.
printed_commands() {
  sed -n '/^ *```bash$/,/^ *```$/{/```/d;s/^   //;p}' "$1"
}

runbook() {
  local file=$1 heading=$2 commands
  shift 2
  commands=$(printed_commands <(awk -v heading="$heading" -v steps=" $* " '
    /^#+ / { inside = $0 ~ "^#+ " heading "$" }
    /^[0-9]+\. / { step = int($1) }
    inside && (steps == "  " || index(steps, " " step " "))' "$root/$file"))
  [ -n "$commands" ] || die "$file has no commands under the heading \"$heading\""
  printf '%s\n' "$commands"
}

# Writes a copy of a package into a directory, with the version of the next release.
as_next_release() {
  local tree
  tree=$(mktemp -d -p "$work")
  dpkg-deb -R "$1" "$tree/package"
  sed -i -E 's/^Version: .*/&+next/; s/(lapse[a-z-]* \(= [^)]*)\)/\1+next)/g' "$tree/package/DEBIAN/control"
  dpkg-deb -b "$tree/package" "$2" >/dev/null
}

machines_start() {
  local name
  for name in "$@"; do
    [ -d "$work/$name" ] || machine_make "$name"
    machine_boot "$name"
  done
  for name in "$@"; do
    until on_machine "$name" <<<'systemctl is-system-running --wait' 2>/dev/null | grep -qE 'running|degraded'; do
      kill -0 "${machine_pid[$name]}" || die "$name does not start: $(tail -n 5 "$work/$name/boot")"
      sleep 0.2
    done
  done
}

machine_make_disk() {
  local name=$1 disk=$work/$1/disk
  mkdir -p "$disk" "$work/$name/changes" "$work/$name/overlay"
  mount -t overlay lapse-machine -o "lowerdir=$image,upperdir=$work/$name/changes,workdir=$work/$name/overlay" "$disk"
  printf '%s\n' "$name" >"$disk/etc/hostname"
  find "$work/packages" -type f -exec cp -t "$disk/root" {} +
}

machine_make() {
  local name=$1
  machine_make_disk "$name"
  ip netns add "$switch-$name"
  ip -n "$switch" link add "$name" type veth peer name eth0 netns "$switch-$name"
  ip -n "$switch" link set "$name" master lan up
  ip -n "$switch-$name" link set lo up
  ip -n "$switch-$name" link set eth0 up
  machine_move "$name"
}

machine_move() {
  local name=$1 old=${machine_address[$1]:-}
  # 192.0.2.0/24 is reserved for documentation, so no real network uses it.
  address_last=$((${address_last:-10} + 1))
  machine_address[$name]=192.0.2.$address_last
  [ -z "$old" ] || ip -n "$switch-$name" addr del "$old/24" dev eth0
  ip -n "$switch-$name" addr add "${machine_address[$name]}/24" dev eth0
  # The file is rewritten in place, because all machines share it.
  { printf '127.0.0.1 localhost\n'
    for name in "${!machine_address[@]}"; do printf '%s %s.example.org %s.example.net %s\n' "${machine_address[$name]}" "$name" "$name" "$name"; done
  } >"$work/hosts"
}

machine_boot() {
  local name=$1 alone=()
  [ -d /run/systemd/system ] || alone=(--register=no --keep-unit) # The host has no systemd to create a scope for the machine.
  (
    [ -d /run/systemd/system ] || machine_enter_cgroup "$name"
    SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --quiet --machine="$switch-$name" --directory="$work/$name/disk" \
      --network-namespace-path="/run/netns/$switch-$name" --capability=CAP_NET_ADMIN --bind-ro="$work/hosts:/etc/hosts" \
      "${alone[@]}" --boot --console=pipe
  ) </dev/null >"$work/$name/boot" 2>&1 &
  machine_pid[$name]=$!
}

# Each machine's systemd needs its own cgroup tree.
machine_enter_cgroup() {
  local tree
  for tree in /sys/fs/cgroup /sys/fs/cgroup/unified /sys/fs/cgroup/systemd; do
    [ -e "$tree/cgroup.procs" ] || continue
    mkdir -p "$tree/$switch-$1"
    echo "$BASHPID" >"$tree/$switch-$1/cgroup.procs"
  done
}

on_machine() {
  local name=$1 init
  init=$(pgrep -P "${machine_pid[$name]}" | head -n 1)
  nsenter -t "${init:?$name is not running}" --mount --uts --ipc --net --pid -- \
    env -i HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive bash -euc "cd /root; $(cat)" </dev/null
}

# Runs a script on the machine admin, in the plan's directory if it exists. The passphrase is read from a file.
in_plan() {
  { printf '%s\n' 'echo "a passphrase for tests" >passphrase; export LAPSE_PASSPHRASE_FILE=/root/passphrase; [ ! -d prod ] || cd prod'; cat; } | on_machine admin
}

# Installs PostgreSQL with a table of orders, like a company's database before it adopts Lapse.
machine_gets_database() {
  on_machine "$1" >"$work/log" 2>&1 <<'END' || die "$(tail -n 5 "$work/log")"
apt-get install --yes postgresql
cd /
runuser -u postgres -- createdb orders
runuser -u postgres -- psql orders -c "CREATE TABLE orders AS SELECT id, 'new' AS state FROM generate_series(4701, 4720) id" \
  -c "CREATE ROLE shop LOGIN PASSWORD 'shop'"
END
}

machine_kill() {
  pkill -KILL -P "${machine_pid[$1]}"
  wait "${machine_pid[$1]}" || true
}

machine_wipe() {
  machine_kill "$1"
  umount "$work/$1/disk"
  rm -rf "${work:?}/$1"
  machine_make_disk "$1"
  machines_start "$1"
}

# Removes all machines. After a failure, keeps the /var/log of each, whose journal "journalctl -D" reads. machines_end EXIT-CODE
machines_end() {
  local name logs=''
  [[ $1 == @(0|77) ]] || logs=$(create_test_directory)
  for name in "${!machine_pid[@]}"; do
    machine_kill "$name" 2>/dev/null || true
    [ -z "$logs" ] || { cp -r "$work/$name/disk/var/log" "$logs/$name" && cp "$work/$name/boot" "$logs/$name"; } || true
    umount "$work/$name/disk" || true
    ip netns del "$switch-$name" || true
  done
  ip netns del "$switch" 2>/dev/null || true
  find /sys/fs/cgroup{,/unified,/systemd}/"$switch"-* -depth -type d -exec rmdir {} + 2>/dev/null || true
  rm -rf "$work"
}
