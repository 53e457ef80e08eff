#!/usr/bin/env bash
# Usage: tests/e2e/json_clients/run.sh
#
# Tests the JSON API with third-party programs: an OpenAPI validator reads the API description, and a Connect protocol client makes calls. Both are
# installed from npm, once per build directory. Exits with 77 (skipped) without a network.
set -eu
. "$(dirname "$0")/../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
# These are the latest versions that run on Debian 12's Node.js.
npm_fetch "$build" json-clients @connectrpc/connect-node@2.0 @connectrpc/connect@2.0 @bufbuild/protobuf@2 @apidevtools/swagger-parser@10
LAPSE_BUILD=$build exec /usr/bin/python3 "$root/tests/e2e/json_clients/test_clients.py"
