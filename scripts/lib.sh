# Functions and variables that the scripts share. Source this file; do not execute it.
# shellcheck shell=bash

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# Lapse requires exactly this libraft release. See docs/internals/libraft.md.
libraft_version=0.22.1

# The optional features of meson_options.txt. scripts/quickstart disables them in build/, so other scripts enable them explicitly.
all_features=(-Dpam=enabled -Dmariadb=enabled -Dsystemd=enabled -Dbench=enabled)

# The packages that scripts/quickstart needs: lapsed and lapse without optional features. scripts/setup adds libraft-dev.
minimal_packages=(
  meson ninja-build pkg-config gcc libc6-dev protobuf-compiler python3-protobuf nanopb curl iproute2
  libcjose-dev libcurl4-openssl-dev libgnutls28-dev libhttp-parser-dev libinih-dev libjansson-dev libjemalloc-dev libmicrohttpd-dev
  libnanopb-dev libnghttp2-dev libpq-dev libseccomp-dev libsqlite3-dev libssl-dev liburcu-dev libutf8proc-dev libuv1-dev libxxhash-dev
  libyaml-dev zlib1g-dev
)
# The packages that a complete build needs.
packages=("${minimal_packages[@]}" libmariadb-dev libpam0g-dev libsystemd-dev clang libclang-rt-dev git
  libcriterion-dev python3-grpcio python3-grpc-tools)
# The packages that the tests need. install_quietly prevents the servers in these packages from starting.
test_packages=(abigail-tools nginx haproxy caddy pamtester sudo openssh-client openssh-server etcd-server redis-server libhiredis-dev gnuplot-nox clang-format faketime
  postgresql postgresql-client pgbouncer python3-psycopg2 mariadb-server golang-go nodejs prometheus python3-h2 python3-httpx python3-jsonschema python3-jwcrypto python3-requests shellcheck spin zsh fish)
# The packages that scripts/site needs.
site_packages=(furo mandoc python3-myst-parser python3-sphinx python3-sphinx-copybutton)
# The packages that scripts/bench-peers needs: the peer systems and gnuplot. Without hiredis, lapse-bench is built without Redis support.
bench_packages=(nginx postgresql pgbouncer etcd-server redis-server libhiredis-dev nats-server gnuplot-nox)

die() {
  printf '%s: %s\n' "$(basename "$0")" "$*" >&2
  exit 1
}

say() {
  printf '%s\n' "== $*"
}

# Prints the comment at the top of the script as its help.
usage() {
  sed -n '2,/^[^#]/{/^#/s/^# \{0,1\}//p;}' "$0"
}

# Redraws the progress line of run_step until this function's process is killed. show_progress LOG TITLE START
show_progress() {
  while kill -0 $$ 2>/dev/null; do
    printf '\r\e[K%s... %s(%d s)' "$2" "$(tail -n 1 "$1" | grep -oE '^\[[0-9]+/[0-9]+\] ')" $((SECONDS - $3))
    sleep 0.5
  done
}

# Runs a command with its output appended to LOG, and prints one progress line. If the command fails, prints the tail of LOG and exits.
# run_step LOG TITLE COMMAND...
run_step() {
  local log=$1 title=$2 start=$SECONDS status=0 progress=''
  say "$title" >>"$log"
  if [ -t 1 ]; then
    show_progress "$log" "$title" "$start" &
    progress=$!
  else
    printf '%s... ' "$title"
  fi
  "${@:3}" </dev/null >>"$log" 2>&1 || status=$?
  if [ -n "$progress" ]; then
    kill "$progress"
    wait "$progress" || true
    printf '\r\e[K%s... ' "$title"
  fi
  if [ "$status" -ne 0 ]; then
    echo failed
    tail -n 30 "$log" >&2
    die "the step \"$title\" failed with exit code $status; the complete log is $log"
  fi
  echo "done ($((SECONDS - start)) s)"
}

as_root() {
  if [ "$(id -u)" -eq 0 ]; then
    "$@"
  elif command -v sudo >/dev/null; then
    sudo "$@"
  else
    die "this step requires root, and sudo is not installed; run this command as root: $*"
  fi
}

installed_version() {
  dpkg-query -W -f '${db:Status-Status} ${Version}\n' "$1" 2>/dev/null | sed -n 's/^installed //p' | head -n 1
}

# missing_packages PACKAGE...
missing_packages() {
  local package
  for package in "$@"; do
    [ -n "$(installed_version "$package")" ] || printf '%s\n' "$package"
  done
}

# Installs packages without starting their services, because the tests start their own instances.
install_quietly() {
  local policy=/usr/sbin/policy-rc.d mine=false status=0
  if [ ! -e "$policy" ]; then
    mine=true
    printf '#!/bin/sh\nexit 101\n' | as_root tee "$policy" >/dev/null
    as_root chmod 755 "$policy"
  fi
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "$@" || status=$?
  if $mine; then as_root rm -f "$policy"; fi
  return "$status"
}

# Prints the mirror that this machine already uses, so that a private mirror also serves backports. debian_mirror CODENAME
debian_mirror() {
  apt-get indextargets --format '$(REPO_URI) $(CODENAME) $(COMPONENT)' 'Created-By: Packages' |
    awk -v codename="$1" '$2 == codename && $3 == "main" { print $1; exit }'
}

libraft_is_there() {
  [[ $(installed_version libraft-dev) == "$libraft_version"-* ]]
}

# Copies the source tree into a directory, without the files that .gitignore excludes. copy_sources DIR
copy_sources() (
  set -o pipefail
  if [ ! -e "$root/.git" ]; then
    # A source archive has no repository. An empty one lets Git apply .gitignore, and hides any repository that encloses the tree.
    GIT_DIR=$(mktemp -d) || exit
    trap 'rm -rf "$GIT_DIR"' EXIT
    git init --quiet --bare "$GIT_DIR" || exit
    export GIT_DIR GIT_WORK_TREE=$root
  fi
  git -C "$root" ls-files -z --cached --others --exclude-standard | tar -C "$root" --null -T - -c | tar -C "$1" -x
)

# Prints the compiler command, prefixed with ccache if that is installed.
compiler() {
  if command -v ccache >/dev/null; then
    printf 'ccache %s' "$1"
  else
    printf '%s' "$1"
  fi
}

# Configures a build directory, or reconfigures an existing one. configure DIR CC OPTION...
configure() {
  local dir=$1 cc=$2 reconfigure=()
  shift 2
  [ ! -f "$dir/meson-private/coredata.dat" ] || reconfigure=(--reconfigure)
  CC=$(compiler "$cc") meson setup "${reconfigure[@]}" "$dir" "$root" "$@" >"$dir.log" 2>&1 || {
    cat "$dir.log" >&2
    return 1
  }
  rm -f "$dir.log"
}

# Configures a build directory and builds it. Takes the same arguments as configure.
configure_and_build() {
  configure "$@" && ninja -C "$1"
}

# Installs npm packages for a test into BUILD/NAME, unless they are already there. Exits with 77 (skipped) if the download fails.
# npm_fetch BUILD NAME PACKAGE@VERSION...
npm_fetch() {
  local build=$1 modules=$1/$2
  shift 2
  [ -x "$build/client/lapse" ] && [ -x "$build/node/lapsed" ] || die "$build does not contain lapse and lapsed; run scripts/build"
  command -v npm >/dev/null || die "npm is not installed; run scripts/setup --tests"
  [ ! -d "$modules/node_modules/${1%@*}" ] || return 0
  mkdir -p "$modules"
  npm install --silent --no-audit --no-fund --prefix "$modules" "$@" && return 0
  rm -rf "$modules"
  say "skipped: npm could not fetch $*"
  exit 77
}
