#!/usr/bin/env bash
# Usage: tests/analysis/coverage.sh [MESON-TEST-ARGUMENT]...
#
# Builds Lapse with gcov in build-coverage/, runs tests, and prints the line coverage of each directory of the product. The report for each
# file is in build-coverage/report/index.html. The arguments select the tests (default: --suite quick --suite fuzz).
#
# A process that is killed writes no counters, so the report omits most nodes of the cluster tests.
# The script fails if a test fails or no line was executed. It has no threshold.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"

case ${1:-} in
'') set -- --suite quick --suite fuzz ;;
--help | -h) usage; exit 0 ;;
esac

if ! (require_version gcovr 8 gcovr --version) 2>/dev/null; then
  echo "skipped: gcovr 8 or later is not in PATH; Debian 12's version cannot parse the output of GCC 16"
  exit 77
fi

build=$root/build-coverage
configure "$build" gcc -Dtests=enabled "${all_features[@]}" -Db_coverage=true -Dbuildtype=debug '-Dc_args=-g0 -fprofile-update=atomic'
run_step "$build/build.log" 'Building with gcov' ninja -C "$build"
find "$build" -name '*.gcda' -delete
rm -rf "$build/report"
mkdir "$build/report"
LAPSE_FEW=1 "$root/tests/run.py" "$build" testlog --num-processes $((2 * $(nproc))) "$@"

cd "$root"
run_step "$build/build.log" 'Writing the report' gcovr -j "$(nproc)" --filter '(base|net|proto|store|raft|node|client)/' \
  --exclude-directories '.*/(tests|bench)$' --csv "$build/report/files.csv" --html-details "$build/report/index.html" "$build"
awk -F, 'NR > 1 { sub("/.*", "/", $1); lines[$1] += $2; covered[$1] += $3; lines["total"] += $2; covered["total"] += $3 }
  END {
    for (name in lines) printf "%-8s %5.1f %% of %6d lines\n", name, 100 * covered[name] / lines[name], lines[name]
    exit !covered["total"]
  }' "$build/report/files.csv" | sort || die "the tests executed no line of the product; see $build/build.log"
