#!/usr/bin/env bash
# Usage: tests/linearizability/run.sh [PYTEST-ARGUMENT...]
#
# Checks the histories of concurrent gRPC clients with Porcupine, while three real nodes and two agents suffer faults. The search lasts
# LAPSE_SEARCH_SECONDS (1800), and injects each fault at least once. A failure keeps Porcupine's visualization with the process logs.
# The script requires root, uses the output of scripts/build, and downloads Go modules.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=$(realpath -m "${LAPSE_BUILD:-$root/build}")
[ -x "$build/client/lapse" ] && [ -x "$build/node/lapsed" ] || die "$build has no Lapse; build it: scripts/build"
install_missing protobuf-compiler protoc-gen-go protoc-gen-go-grpc

module_directory=$build/tests/linearizability
rm -rf "$module_directory"
mkdir -p "$module_directory"
cp -r "$root/tests/linearizability/checker/." "$root/proto" "$module_directory"
cd "$module_directory"
go mod download || { echo "skipped: cannot download the Go modules"; exit 77; }
# The stubs are generated with the commands of the guide, which are thereby tested.
sed -n '/^module=/,/^protoc /p' "$root/docs/guides/integrate-a-proxy.md" | bash -eu
go build -buildvcs=false -o checker .

cd "$root"
LAPSE_BUILD=$build run_pytest tests/linearizability/test_histories.py "$@"
