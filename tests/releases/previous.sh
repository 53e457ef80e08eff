# Provides the sources of the previous release for upgrade tests. Source this file after scripts/lib.sh.
# shellcheck shell=bash disable=SC2154

previous_commit=1395b9e83a1fa55683fe625f87077526827e114f
# shellcheck disable=SC2034 # The tests read it.
previous_version=1.0.0~rc.3
previous_compiler=/usr/bin/gcc # That release supports only Debian's compiler.
previous=$root/build-previous/$previous_commit

# Copies the sources from the Git history to $previous, unless they are there. Exits with 77 (skipped) if the history lacks them.
unpack_previous_release() {
  [ ! -d "$previous" ] || return 0
  if ! git -C "$root" cat-file -e "$previous_commit" 2>/dev/null; then
    say "skipped: the Git history does not contain the previous release, commit $previous_commit"
    exit 77
  fi
  mkdir -p "$previous.new"
  git -C "$root" archive "$previous_commit" | tar -C "$previous.new" -x
  mv "$previous.new" "$previous"
}

# Builds the Debian packages in $previous-packages, unless they are there. The programs are not optimized, which saves most of the time.
package_previous_release() {
  local new=$previous-packages.new
  unpack_previous_release
  [ ! -d "$previous-packages" ] || return 0
  rm -rf "$new"
  mkdir -p "$new/source"
  git -C "$root" archive "$previous_commit" | tar -C "$new/source" -x
  run_step "$new/log" 'Packaging the previous release' env -C "$new/source" CC="$(compiler "$previous_compiler")" \
    LD_LIBRARY_PATH="/lib/$("$previous_compiler" -print-multiarch)" \
    DEB_BUILD_OPTIONS='noopt noautodbgsym' DEB_CFLAGS_APPEND=-g0 dpkg-buildpackage -B -us -uc
  rm -rf "$new/source"
  env -C "$new" apt-get download -qq -o APT::Sandbox::User="$(id -un)" "libraft0=$(installed_version libraft0)" # Its nodes need this library.
  mv "$new" "$previous-packages"
}
