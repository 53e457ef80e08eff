#!/usr/bin/env bash
# Usage: tests/releases/upgrade.sh [--keep DIRECTORY]
#
# Builds the previous release (previous.sh) from the Git history in build-previous/, and tests the rolling upgrade from
# it to the programs in build/ (tests/chaos/upgrade.py), the rollback of an agent (test_agent_rollback.py), the previous
# clients (test_previous_clients.py), and planned changes (test_mixed_changes.py). It also builds the oldest supported
# release, and opens its stopped cluster and its backup (test_skipped_releases.py). The tests require root and spare CPU.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/previous.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
--keep) keep=${2:?--keep requires a directory} ;;
'') keep= ;;
*) die "unknown argument \"$1\"; see tests/releases/upgrade.sh --help" ;;
esac

build_previous_release
build_oldest_release
LAPSE_OLDEST_BUILD=$oldest/build run_pytest "$root"/tests/releases/test_skipped_releases.py
LAPSE_PREVIOUS_BUILD=$previous/build run_pytest "$root"/tests/releases/test_{agent_rollback,previous_clients,mixed_changes}.py
PYTHONPATH=$root /usr/bin/python3 -m tests.chaos.upgrade "$previous/build" ${keep:+--keep "$keep"}
