# Provides the sources of earlier releases for upgrade tests. Source this file after scripts/lib.sh.
# shellcheck shell=bash disable=SC2154,SC2034 # scripts/lib.sh sets $root, and the tests read these variables.

# The only release that may run beside the current version.
previous_commit=b35ff078cad5c5a40008e18cb6d492d55a51fa05
previous_version=1.0.0~rc.4
previous=$root/build-previous/$previous_commit
# The first release whose stored data every later release opens. These lines never change.
oldest_commit=1395b9e83a1fa55683fe625f87077526827e114f
oldest=$root/build-previous/$oldest_commit

# Copies a release's sources from the Git history to build-previous/COMMIT, unless they are there. Exits with 77 (skipped) if the history
# lacks them. unpack_release COMMIT
unpack_release() {
  local sources=$root/build-previous/$1
  [ ! -d "$sources" ] || return 0
  if ! git -C "$root" cat-file -e "$1" 2>/dev/null; then
    say "skipped: the Git history does not contain the release with commit $1"
    exit 77
  fi
  mkdir -p "$sources.new"
  git -C "$root" archive "$1" | tar -C "$sources.new" -x
  mv "$sources.new" "$sources"
}

# Builds a release in build-previous/COMMIT/build. build_release COMMIT CC 'TARGET...' MESON-OPTION...
build_release() {
  local sources=$root/build-previous/$1 targets
  read -ra targets <<<"$3"
  unpack_release "$1"
  root=$sources configure "$sources/build" "$2" -D{tests,bench}=disabled "${@:4}"
  CCACHE_BASEDIR=$sources run_step "$sources/build.log" "Building the release with commit ${1:0:9}" ninja -C "$sources/build" "${targets[@]}"
}

build_previous_release() {
  build_release "$previous_commit" gcc all -Dauto_features=enabled
}

# Builds only the node and the command, without optimization. That release supports only Debian's compiler.
build_oldest_release() {
  build_release "$oldest_commit" /usr/bin/gcc 'node/lapsed client/lapse' -Dauto_features=enabled -Dbuildtype=debug -Ddebug=false
}

# Builds the Debian packages in $previous-packages, unless they are there. The programs are not optimized, which saves most of the time.
package_previous_release() {
  local new=$previous-packages.new
  unpack_release "$previous_commit"
  [ ! -d "$previous-packages" ] || return 0
  rm -rf "$new"
  mkdir -p "$new/source"
  git -C "$root" archive "$previous_commit" | tar -C "$new/source" -x
  run_step "$new/log" 'Packaging the previous release' env -C "$new/source" CC="$(compiler gcc)" \
    DEB_BUILD_OPTIONS='noopt noautodbgsym' DEB_CFLAGS_APPEND=-g0 dpkg-buildpackage -B -us -uc
  rm -rf "$new/source"
  mv "$new" "$previous-packages"
}
