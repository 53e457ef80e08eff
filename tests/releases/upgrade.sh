#!/usr/bin/env bash
# Usage: tests/releases/upgrade.sh [--keep DIRECTORY]
#
# Builds 0.7.0 and 1.0.0-rc.1 from the Git history in build-previous/, and tests the rolling upgrade from each to the
# programs in build/ (tests/chaos/upgrade.py), the rollback of an agent (test_agent_rollback.py), the previous clients
# (test_previous_clients.py), planned changes (test_mixed_changes.py), and clusters that release 0.6.0 has created
# (test_older_clusters.py). The tests require root and spare CPU.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/previous.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
--keep) keep=${2:?--keep requires a directory} ;;
'') keep= ;;
*) die "unknown argument \"$1\"; see tests/releases/upgrade.sh --help" ;;
esac

for release in "$previous" "$candidate"; do
  previous_commit=${release##*/} previous=$release unpack_previous_release
  root=$release configure "$release/build" gcc -Dtests=disabled -Dauto_features=enabled
  run_step "$release/build.log" "Building commit ${release##*/}" ninja -C "$release/build"
done
older=$root/build-previous/$older_commit
previous_commit=$older_commit previous=$older unpack_previous_release
root=$older configure "$older/build" gcc -Dtests=disabled -Doptimization=0 -Ddebug=false -Dwerror=false
run_step "$older/build.log" 'Building release 0.6.0' ninja -C "$older/build" node/lapsed client/lapse
LAPSE_OLDER_BUILD=$older/build LAPSE_PREVIOUS_BUILD=$previous/build \
  run_pytest "$root"/tests/releases/test_{agent_rollback,previous_clients,older_clusters,mixed_changes}.py
LAPSE_PREVIOUS_BUILD=$candidate/build run_pytest "$root"/tests/releases/test_{agent_rollback,previous_clients}.py
export PYTHONPATH=$root
/usr/bin/python3 -m tests.chaos.upgrade "$previous/build" ${keep:+--keep "$keep/previous"}
/usr/bin/python3 -m tests.chaos.upgrade "$candidate/build" --same-level ${keep:+--keep "$keep/candidate"}
