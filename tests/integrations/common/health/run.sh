#!/usr/bin/env bash
# Usage: tests/integrations/common/health/run.sh [PYTEST-ARGUMENT...]
#
# Injects faults into a real cluster with every kind of enforcement point, and checks what `lapse cluster status`, `lapse cluster check`,
# the console, /readyz and the alerts of a real Prometheus report. The script requires root, uses the output of scripts/build, and installs
# missing dependencies. `-k frozen` selects faults, for example.
set -euo pipefail
. "$(dirname "$0")/../../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
[ -x "$build/client/lapse" ] && [ -x "$build/node/lapsed" ] || die "$build has no Lapse; build it: scripts/build"

install_missing chromium chromium-driver faketime fonts-dejavu-core prometheus python3-selenium
LAPSE_BUILD=$build run_pytest "$root/tests/integrations/common/health"/test_{displays,all_partitions}.py "$@"
