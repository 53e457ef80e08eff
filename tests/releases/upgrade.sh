#!/usr/bin/env bash
# Usage: tests/releases/upgrade.sh [--keep DIRECTORY]
#
# Builds the previous release (previous.sh) from the Git history in build-previous/, and tests the rolling upgrade from
# it to the programs in build/ (tests/chaos/upgrade.py), the rollback of an agent (test_agent_rollback.py), the previous
# clients (test_previous_clients.py), and planned changes (test_mixed_changes.py). The tests require root and spare CPU.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/previous.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
--keep) keep=${2:?--keep requires a directory} ;;
'') keep= ;;
*) die "unknown argument \"$1\"; see tests/releases/upgrade.sh --help" ;;
esac

unpack_previous_release
root=$previous configure "$previous/build" gcc -Dauto_features=enabled -D{tests,bench}=disabled
CCACHE_BASEDIR=$previous run_step "$previous/build.log" "Building release $previous_version" ninja -C "$previous/build"
LAPSE_PREVIOUS_BUILD=$previous/build run_pytest "$root"/tests/releases/test_{agent_rollback,previous_clients,mixed_changes}.py
PYTHONPATH=$root /usr/bin/python3 -m tests.chaos.upgrade "$previous/build" ${keep:+--keep "$keep"}
