#!/usr/bin/env bash
# Usage: tests/sessions/search.sh
#
# Runs random sessions with new seeds for LAPSE_SEARCH_SECONDS (default: 1800), half of that time with faults.
set -eu
. "$(dirname "$0")/../../scripts/lib.sh"
[ $# -eq 0 ] || { usage; [ "$1" = --help ]; exit; }

seconds=$(search_seconds)
"$root/tests/sessions/run.sh" --seconds $(((seconds + 1) / 2)) --seed "$SRANDOM"
"$root/tests/sessions/run.sh" --seconds $(((seconds + 1) / 2)) --seed "$SRANDOM" --faults
