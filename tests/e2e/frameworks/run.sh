#!/usr/bin/env bash
# Usage: tests/e2e/frameworks/run.sh [TEST...]
#
# Tests the Go and Node.js packages with web frameworks. The Node.js frameworks are installed from npm, once per build
# directory. Exits with 77 (skipped) without a network.
set -eu
. "$(dirname "$0")/../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
# Fastify 5 does not support Debian 12's Node.js.
npm_fetch "$build" frameworks express@5 express4@npm:express@4 fastify@4 socket.io@4 ws@8
LAPSE_BUILD=$build exec /usr/bin/python3 "$root/tests/e2e/frameworks/test_frameworks.py" "$@"
