#!/usr/bin/env bash
# Usage: tests/fuzz/libfuzzer.sh [TARGET...]
#
# Builds the fuzz targets with libFuzzer and sanitizers in build-fuzz/, and runs the named targets, or all of them. Together they
# run for LAPSE_SEARCH_SECONDS (default: 1800). The next run continues with the inputs in build-fuzz/corpus/. Each failure prints
# the command that replays its input, which is in build-fuzz/findings/.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac

cd "$root"
seconds=$(search_seconds)
declare -A corpus=()
for source in tests/fuzz/fuzz_*.c tests/integrations/*/fuzz/fuzz_*.c; do
  name=$(basename "${source/\/fuzz_//}" .c)
  corpus[$name]=${source%/*}/corpus/$name
done
[ $# -gt 0 ] || set -- "${!corpus[@]}"
for name in "$@"; do
  [ -n "${corpus[$name]:-}" ] || die "unknown target \"$name\"; the targets are: ${!corpus[*]}"
done

# fuzz NAME SEED-CORPUS SECONDS
fuzz() {
  local program=build-fuzz/tests/fuzz/fuzz-$1 log=build-fuzz/findings/$1.log input
  mkdir -p "build-fuzz/corpus/$1"
  if timeout $(($3 + 300)) "$program" -max_total_time="$3" -timeout=60 -artifact_prefix="build-fuzz/findings/$1-" \
    "build-fuzz/corpus/$1" "$2" >"$log" 2>&1 && grep -aq '^Done [1-9]' "$log"; then
    echo "$1: $(grep -a '^Done ' "$log")"
    rm "$log"
  else
    input=$(sed -n 's/.*Test unit written to //p' "$log")
    printf '%s\nFAILED: %s (log: %s)\n  replay: UBSAN_OPTIONS=%s %s %s\n' "$(tail -n 40 "$log")" "$1" "$log" "$UBSAN_OPTIONS" \
      "$program" "${input:--runs=0 build-fuzz/corpus/$1 $2}"
    return 1
  fi
}

configure "$root/build-fuzz" clang "${sanitizer_options[@]}" -Dc_args=-gline-tables-only -Dfuzzer=true
run_step build-fuzz/build.log 'Building the fuzz targets' ninja -C build-fuzz "${@/#/tests/fuzz/fuzz-}"
mkdir -p build-fuzz/findings
export UBSAN_OPTIONS=halt_on_error=1:print_stacktrace=1
export -f fuzz
rounds=$((($# + $(nproc) - 1) / $(nproc)))
for name in "$@"; do echo "$name ${corpus[$name]} $(((seconds + rounds - 1) / rounds))"; done |
  xargs -L 1 -P "$(nproc)" bash -c 'fuzz "$@"' fuzz || exit 1
