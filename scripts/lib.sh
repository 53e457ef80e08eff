# Functions and variables that the scripts share. Source this file; do not execute it.
# shellcheck shell=bash disable=SC2034 # The scripts that source this file use its variables.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# The programs that a script starts are not systemd services, even if the script runs in a service or under systemd-nspawn.
unset NOTIFY_SOCKET WATCHDOG_PID WATCHDOG_USEC RUNTIME_DIRECTORY

# With relative paths, several checkouts can share the objects in ccache if its option hash_dir is off.
export CCACHE_BASEDIR=${CCACHE_BASEDIR:-$root}

# Lapse requires exactly this libraft release. See docs/internals/libraft.md.
libraft_version=0.22.1
libraft_sha256=7e45b6f24f3671c9bfd5b146814493f87cb2e560712bd469c1f5969a4b94291a
# scripts/setup builds libraft in this directory if the system lacks that release.
libraft_prefix=$root/build/libraft

# The optional features of meson_options.txt. configure_minimal disables them in build/, so other builds enable them explicitly.
no_integrations=(-D{console,proxy,mcp,pam,probe}"=disabled")
all_features=(-D{console,proxy,mcp,pam,probe,postgresql,systemd,bench}"=enabled")
sanitizer_options=(-Dwerror=true -Dtests=enabled "${all_features[@]}" '-Db_sanitize=address,undefined' -Db_lundef=false -Doptimization=0)
# These four checks take a fifth of the build time, and the address sanitizer finds most of the same faults. The build with clang includes them.
gcc_sanitizer_args='-Dc_args=-g1 -fno-sanitize=alignment,null,object-size,pointer-overflow'

# The packages that the core needs, without optional features. scripts/setup adds libraft-dev.
core_packages=(
  meson ninja-build pkg-config gcc libc6-dev protobuf-compiler python3-protobuf nanopb curl iproute2
  libcjose-dev libcurl4-openssl-dev libgnutls28-dev libinih-dev libjansson-dev libjemalloc-dev libmicrohttpd-dev
  libnanopb-dev libnghttp2-dev libseccomp-dev libsqlite3-dev libssl-dev liburcu-dev libutf8proc-dev libuv1-dev libxxhash-dev
  libyaml-dev uthash-dev zlib1g-dev
)
# The packages that scripts/quickstart needs: it also builds the console and the PostgreSQL proxy.
minimal_packages=("${core_packages[@]}" libpq-dev)
# The packages that scripts/test needs without arguments.
quick_test_packages=("${core_packages[@]}" bc libcriterion-dev openssl python3-grpcio python3-grpc-tools python3-pytest
  python3-pytest-subtests sqlite3)
# The packages that a build of the core with all its features needs.
core_build_packages=("${quick_test_packages[@]}" libsystemd-dev clang libclang-rt-dev git)
# The packages that a complete build needs.
packages=("${core_build_packages[@]}" libhttp-parser-dev libpam0g-dev libpq-dev)
# The packages that scripts/build-libraft needs.
libraft_packages=(autoconf automake ca-certificates libtool make)
# The packages that the tests of the core need. install_quietly prevents the servers in these packages from starting.
core_test_packages=(abigail-tools nftables nginx haproxy caddy php-fpm sudo openssh-client etcd-server faketime
  black btrfs-progs clang-format-19 pyflakes3
  golang-github-gin-gonic-gin-dev golang-github-go-chi-chi-dev golang-github-gorilla-websocket-dev
  golang-github-golang-protobuf-1-5-dev golang-google-grpc-dev protoc-gen-go protoc-gen-go-grpc
  prometheus python3-h2 python3-httpx python3-jsonschema python3-jwcrypto python3-jwt
  python3-requests python3-uvloop python3-yaml shellcheck spin zsh fish)
# The packages that scripts/test --full needs.
test_packages=("${core_test_packages[@]}" default-jdk-headless libpostgresql-jdbc-java mariadb-server openssh-server pamtester pgbouncer
  postgresql postgresql-client python3-psycopg python3-psycopg2 socat tmux)
# The package of a PostgreSQL extension has the server's version in its name.
if grep -qsx VERSION_CODENAME=bookworm /etc/os-release; then test_packages+=(postgresql-15-repack); fi
if grep -qsx VERSION_CODENAME=trixie /etc/os-release; then test_packages+=(postgresql-17-repack); fi
# scripts/lint needs these packages for new files. Debian 12 has this release of clang-tidy in its security suite.
clang_tidy=clang-tidy-22
test_packages+=(python3-pip python3-venv)
if grep -qsx VERSION_CODENAME=bookworm /etc/os-release; then test_packages+=("$clang_tidy"); fi
# The packages that scripts/site needs.
site_packages=(furo mandoc python3-myst-parser python3-sphinx python3-sphinx-copybutton)
# The packages that only lapse-bench needs: the peer systems.
bench_packages=(etcd-server nats-server)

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

# Redraws the progress line until this function's process is killed. The line has the last counter that ninja or meson test has logged.
# show_progress LOG TITLE START
show_progress() {
  local counter
  while kill -0 $$ 2>/dev/null; do
    counter=$(tail -n 1 "$1" | sed -nE 's,^[[ ]*([0-9]+/[0-9]+)[] ].*,[\1] ,p')
    printf '\r\e[K%s... %s(%d s)' "$2" "$counter" $((SECONDS - $3))
    sleep 0.5
  done
}

# Runs a command with its output appended to LOG, prints one progress line, and returns the command's exit code.
# run_with_progress LOG TITLE COMMAND...
run_with_progress() {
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
  if [ "$status" -eq 0 ]; then echo "done ($((SECONDS - start)) s)"; else echo failed; fi
  return "$status"
}

# Like run_with_progress, but prints the tail of LOG and exits if the command fails.
run_step() {
  local status=0
  run_with_progress "$@" || status=$?
  [ "$status" -ne 0 ] || return 0
  tail -n 30 "$1" >&2
  die "the step \"$2\" failed with exit code $status; the complete log is $1"
}

is_supported_debian() {
  grep -qsx ID=debian /etc/os-release && grep -qxE 'VERSION_ID="1[23]"' /etc/os-release
}

# Succeeds on Ubuntu 24.04 and later.
is_supported_ubuntu() {
  grep -qsx ID=ubuntu /etc/os-release && grep -qE '^VERSION_ID="(2[4-9]|[3-9][0-9])\.' /etc/os-release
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

# Installs those of the given packages that are missing.
install_missing() {
  local missing
  mapfile -t missing < <(missing_packages "$@")
  [ ${#missing[@]} -eq 0 ] || { as_root apt-get update -qq && install_quietly "${missing[@]}"; }
}

# Exits unless PATH has the releases of Go and Node.js that the session packages require. Debian's releases are too old.
require_go_and_nodejs() {
  require_version Go "$(sed -n 's/^go //p' "$root/client/go/go.mod")" go version
  require_version Node.js "$(grep -oP '"node": ">=\K\d+' "$root/client/nodejs/package.json")" node --version
}

# Exits unless the command prints at least the minimum version. require_version NAME MINIMUM COMMAND...
require_version() {
  local found
  found=$("${@:3}" 2>/dev/null | grep -m 1 -oP '^\D*\K[\d.]+') || true
  printf '%s\n' "$2" "${found:-0}" | sort --version-sort --check=quiet ||
    die "these tests require $1 $2 or later, but PATH has ${found:-none}; install it, and add it to PATH"
}

# Prints the mirror that this machine already uses, so that a private mirror also serves backports. debian_mirror CODENAME
debian_mirror() {
  # shellcheck disable=SC2016 # apt expands these fields.
  apt-get indextargets --format '$(REPO_URI) $(CODENAME) $(COMPONENT)' 'Created-By: Packages' |
    awk -v codename="$1" '$2 == codename && $3 == "main" { print $1; exit }'
}

is_libraft_package_installed() {
  [[ $(installed_version libraft-dev) == "$libraft_version"-* ]]
}

is_libraft_built() {
  grep -qsx "Version: *$libraft_version" "$libraft_prefix/lib/pkgconfig/raft.pc"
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

# Exits unless the argument is valid as the URL of an apt repository.
validate_repository_url() {
  [[ $1 =~ ^(https?://|file:/)[^[:space:]]+$ ]] || die "invalid --url \"$1\": it must begin with https://, http:// or file:/, and contain no spaces"
}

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
  local dir=$1 cc=$2 options=()
  shift 2
  [ ! -f "$dir/meson-private/coredata.dat" ] || options+=(--reconfigure)
  ! is_libraft_built || options+=("-Dpkg_config_path=$libraft_prefix/lib/pkgconfig${PKG_CONFIG_PATH:+,${PKG_CONFIG_PATH//:/,}}")
  # A new directory gets the flags of scripts/test --full where the compiler is tested, so that all scripts share its objects.
  if [ ! -f "$dir/build.ninja" ] && [ "$dir" = "$root/build" ] && is_supported_debian && [ "$(uname -m)" = x86_64 ]; then
    options+=(-Dwerror=true)
  fi
  CC=$(compiler "$cc") meson setup "${options[@]}" "$dir" "$root" "$@" >"$dir.log" 2>&1 || {
    cat "$dir.log" >&2
    return 1
  }
  rm -f "$dir.log"
}

# Configures build/ without optional features. An existing build keeps its features, and thus its objects. configure_minimal OPTION...
configure_minimal() {
  [ -f "$root/build/build.ninja" ] || set -- -Dauto_features=disabled "$@"
  configure "$root/build" gcc "$@"
}

# Prints the number of seconds for which the suites "seeds" and "libfuzzer" each search for defects.
search_seconds() {
  local seconds=${LAPSE_SEARCH_SECONDS:-1800}
  [[ $seconds =~ ^[1-9][0-9]*$ ]] || die "LAPSE_SEARCH_SECONDS is \"$seconds\", which is invalid; set it to a positive number of seconds"
  echo "$seconds"
}

# Runs Python tests with Debian's pytest, and prints their output while they run. run_pytest PYTEST-ARGUMENT...
run_pytest() {
  /usr/bin/python3 -u -m pytest -v --capture=no "$@"
}

# Runs a command that downloads files. In a test, it undoes tests/support/isolate.sh, because the command needs the machine's
# network and its TLS settings. Only root can leave the test's network. with_machine_network COMMAND...
with_machine_network() {
  [ -z "${LAPSE_NETWORK:-}" ] || set -- env -u OPENSSL_CONF "$@"
  if [ "${LAPSE_NETWORK:-}" = own ]; then
    if [ "$(id -u)" -eq 0 ]; then set -- nsenter --net="$LAPSE_MACHINE_NETWORK" "$@"; else set -- env npm_config_offline=true "$@"; fi
  fi
  "$@"
}

# Runs "npm install" with the given arguments, also from a test.
npm_install() {
  with_machine_network npm install --silent --no-audit --no-fund "$@"
}

# Installs npm packages for a test into BUILD/NAME, unless they are already there. Exits with 77 (skipped) if the download fails.
# npm_fetch BUILD NAME PACKAGE@VERSION...
npm_fetch() {
  local build=$1 modules=$1/$2
  shift 2
  [ -x "$build/client/lapse" ] && [ -x "$build/node/lapsed" ] || die "$build does not contain lapse and lapsed; run scripts/build"
  command -v npm >/dev/null || die "npm is not in PATH; install Node.js, which includes it"
  [ ! -d "$modules/node_modules/${1%@*}" ] || return 0
  mkdir -p "$modules"
  npm_install --prefix "$modules" "$@" && return 0
  rm -rf "$modules"
  say "skipped: npm could not fetch $*"
  exit 77
}
