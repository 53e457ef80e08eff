#!/usr/bin/env bash
# Usage: tests/analysis/libraft.sh
#
# Runs both simulators with a libraft that has assertions and the address and undefined-behaviour sanitizers. Debian's package has none of
# these, so it does not detect an invalid call. The build directory is build-libraft/.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"

case ${1:-} in
'') ;;
--help | -h) usage; exit 0 ;;
*) die "unknown argument \"$1\"; see tests/analysis/libraft.sh --help" ;;
esac

build=$root/build-libraft
libraft_prefix=$build/libraft
simulators=(tests/sim/lapse-sim tests/sim/system/lapse-system-sim)
export UBSAN_OPTIONS=halt_on_error=1:print_stacktrace=1

install_missing "${libraft_packages[@]}"
mkdir -p "$build"
is_libraft_built || run_step "$build/build.log" 'Building libraft' \
  "$root/scripts/build-libraft" "$libraft_prefix" --enable-debug 'CFLAGS=-O1 -g -Wno-error -fsanitize=address,undefined'
configure "$build" gcc "${sanitizer_options[@]}" "$gcc_sanitizer_args"
run_step "$build/build.log" 'Building the simulators' ninja -C "$build" "${simulators[@]}"

for simulator in "${simulators[@]}"; do
  code=$(objdump --disassemble=raft_step "$build/$simulator")
  for callee in __assert_fail __asan_report __ubsan_handle; do
    [[ $code == *"$callee"* ]] || die "$simulator uses the wrong libraft, because raft_step does not call $callee; remove $build and retry"
  done
done
"$build/${simulators[0]}" --seeds 200
"$build/${simulators[1]}" --seeds 30
