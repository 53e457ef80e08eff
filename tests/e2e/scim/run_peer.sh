#!/usr/bin/env bash
# Usage: tests/e2e/scim/run_peer.sh
#
# Checks that Lapse's SCIM port handles the providers' messages as a third-party SCIM server does. That server is installed from npm, once per build
# directory. Exits with 77 (skipped) without a network.
set -eu
. "$(dirname "$0")/../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
npm_fetch "$build" scim-peer scimmy-routers@1.3.2 scimmy@1.3 express@4
LAPSE_BUILD=$build exec /usr/bin/python3 "$root/tests/e2e/scim/test_peer.py"
