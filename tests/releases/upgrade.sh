#!/usr/bin/env bash
# Usage: tests/releases/upgrade.sh [--keep DIRECTORY]
#
# Builds the previous release from the Git history in build-previous/, and tests the rolling upgrade from it to the
# programs in build/ (tests/chaos/upgrade.py). The test requires root and spare CPU, and takes about six minutes.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac

commit=534515aa0f1d07cc749b32610b3e93a923912081 # Release 0.6.0.
sources=$root/build-previous/$commit
if [ ! -d "$sources" ]; then
  if ! git -C "$root" cat-file -e "$commit" 2>/dev/null; then
    say "skipped: the Git history does not contain the previous release, commit $commit"
    exit 77
  fi
  mkdir -p "$sources.new"
  git -C "$root" archive "$commit" | tar -C "$sources.new" -x
  mv "$sources.new" "$sources"
fi
root=$sources configure "$sources/build" gcc -Dtests=disabled -Dauto_features=enabled
run_step "$sources/build.log" 'Building the previous release' ninja -C "$sources/build"
PYTHONPATH=$root exec /usr/bin/python3 -m tests.chaos.upgrade "$sources/build" "$@"
