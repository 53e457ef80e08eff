#!/usr/bin/env bash
# Tests that scripts/dev-cluster never mistakes another cluster for its own, and that it restarts a killed node.
#
# Usage: test_dev_cluster.sh SOURCE-ROOT BUILD
set -u
root=$1
export LAPSE_BUILD=$2
. "$(dirname "$0")/../../support/logs.sh"
dir=$(create_test_directory)
failed=0
code=
trap 'code=$?; "$root/scripts/dev-cluster" stop "$dir/first" >/dev/null 2>&1; remove_test_directory "$code" "$dir"' EXIT
hold() {
  local what=$1
  shift
  "$@" || { failed=1; printf 'FAILED: %s\n' "$what"; cat "$dir/said"; }
}
# shellcheck disable=SC2317 # hold calls this function.
cluster() { "$root/scripts/dev-cluster" "$@" >"$dir/said" 2>&1; }
# shellcheck disable=SC2317 # hold calls this function.
refused() { ! cluster "$@"; }
is_free() { ! (: <>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

LAPSE_PORT=$((11000 + RANDOM % 900 * 10))
until is_free "$LAPSE_PORT" && is_free $((LAPSE_PORT + 1)) && is_free $((LAPSE_PORT + 2)); do LAPSE_PORT=$((LAPSE_PORT + 10)); done
export LAPSE_PORT

hold 'a cluster starts' cluster start "$dir/first" --nodes 1
hold 'one on the same ports is refused' refused start "$dir/second" --nodes 1
hold 'the error names the port' grep -q "port $LAPSE_PORT is in use" "$dir/said"
hold 'and leaves nothing behind' test ! -e "$dir/second"
hold 'a node is killed' cluster kill "$dir/first" 1
sleep 1
hold 'and started again' cluster run "$dir/first"
hold 'the restart prints nothing' test ! -s "$dir/said"
exit "$failed"
