# Provides the sources of earlier releases for upgrade tests. Source this file after scripts/lib.sh.
# shellcheck shell=bash disable=SC2154,SC2034 # scripts/lib.sh sets $root, and the tests read these variables.

# The only release that may run beside the current version.
previous_commit=b35ff078cad5c5a40008e18cb6d492d55a51fa05
previous_version=1.0.0~rc.4
previous=$root/build-previous/$previous_commit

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

unpack_previous_release() {
  unpack_release "$previous_commit"
}

# Builds the Debian packages in $previous-packages, unless they are there. The programs are not optimized, which saves most of the time.
package_previous_release() {
  local new=$previous-packages.new
  unpack_previous_release
  [ ! -d "$previous-packages" ] || return 0
  rm -rf "$new"
  mkdir -p "$new/source"
  git -C "$root" archive "$previous_commit" | tar -C "$new/source" -x
  run_step "$new/log" 'Packaging the previous release' env -C "$new/source" CC="$(compiler gcc)" \
    DEB_BUILD_OPTIONS='noopt noautodbgsym' DEB_CFLAGS_APPEND=-g0 dpkg-buildpackage -B -us -uc
  rm -rf "$new/source"
  mv "$new" "$previous-packages"
}
