#!/usr/bin/env bash
# Usage: tests/e2e/cluster/test_threads.sh
#
# Searches for data races with ThreadSanitizer, in build-threads/. Three nodes run with two edge threads each, while enforcement points register,
# ping and confirm revocations, and one node is killed. The console, the PostgreSQL proxy and the MCP gateway then serve concurrent callers without
# credentials, under ThreadSanitizer and again under the address sanitizer, in build-sanitize/. An agent serves concurrent callers while its
# guard applies revocations.
set -euo pipefail
. "$(dirname "$0")/../../../scripts/lib.sh"

case ${1:-} in
'') ;;
--help | -h) usage; exit 0 ;;
*) die "there is no \"$1\"; try tests/e2e/cluster/test_threads.sh --help" ;;
esac
[ -x "$root/build/bench/lapse-bench" ] || die "build/ has no Lapse; build it: scripts/build"

threads=$root/build-threads sanitized=$root/build-sanitize
integrations=(client/lapse{,-agent,-console,-proxy,-mcp})
floods=$root/tests/integrations/common/test_unauthenticated.py
configure "$threads" gcc -Dtests=disabled "${all_features[@]}" -Db_sanitize=thread -Db_lundef=false -Doptimization=0 -Dc_args=-g1
ninja -C "$threads" node/lapsed "${integrations[@]}"
configure "$sanitized" gcc "$gcc_sanitizer_args" "${sanitizer_options[@]}"
ninja -C "$sanitized" "${integrations[@]}"

export LAPSE_LONG=1
LAPSE_INTEGRATIONS_BUILD=$sanitized UBSAN_OPTIONS=halt_on_error=1:print_stacktrace=1 run_pytest "$floods"

rm -f "$threads"/race.*
export TSAN_OPTIONS=log_path=$threads/race:exitcode=0
# ThreadSanitizer needs fixed address ranges, so disable address space randomisation.
LAPSE_INTEGRATIONS_BUILD=$threads setarch -R /usr/bin/python3 -u -m pytest -v "$floods" "$root/tests/e2e/agent/test_concurrent_callers.py"
setarch -R "$root/build/bench/lapse-bench" points --program "$threads/node/lapsed" \
  --points 60 --lease 6s --writes 30 --duration 5s --node-flag=--limits-edge-threads=2
# ThreadSanitizer does not track libuv's close, openat, opendir or mkostemp, so it mistakes a reused descriptor number for the same file.
# A suppression of the disk functions would also hide races on their buffers, so only the reports about descriptors are omitted.
races=$(find "$threads" -maxdepth 1 -name 'race.*' -exec cat {} + | sed '/^ThreadSanitizer: reported /d' |
  awk -v RS='==================\n' 'NF && !(/Location is file descriptor/ && /(disk_posix|replace_file)\.c|#0 closedir/)')
[ -z "$races" ] || { echo "$races"; die "ThreadSanitizer has found the above"; }
say "no data race was found"
