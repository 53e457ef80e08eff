#!/usr/bin/env bash
# Usage: tests/e2e/json_clients/run.sh
#
# Whether programs that we didn't write understand the API as JSON: a validator of OpenAPI reads its description, and the client
# of the Connect protocol makes calls. Both come from npm, once for each build directory. Ends with 77 (skipped) without a network.
set -eu
. "$(dirname "$0")/../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
# The last ones that run with Debian 12's Node.
npm_fetch "$build" json-clients @connectrpc/connect-node@2.0 @connectrpc/connect@2.0 @bufbuild/protobuf@2 @apidevtools/swagger-parser@10
LAPSE_BUILD=$build exec /usr/bin/python3 "$root/tests/e2e/json_clients/test_clients.py"
