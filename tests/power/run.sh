#!/usr/bin/env bash
# Usage: tests/power/run.sh [PYTEST-ARGUMENT...]
#
# Cuts the power of real nodes and commands on ext4, XFS and btrfs, and checks that no acknowledged write is lost. To test one file
# system, add -k ext4. The script requires root, /dev/fuse and loop devices, and uses the output of scripts/build.
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=$(realpath -m "${LAPSE_BUILD:-$root/build}")
[ -x "$build/client/lapse" ] && [ -x "$build/node/lapsed" ] || die "$build has no Lapse; build it: scripts/build"
install_missing btrfs-progs e2fsprogs eatmydata xfsprogs

cd "$root"
LAPSE_BUILD=$build run_pytest tests/power/test_nodes.py tests/power/test_commands.py "$@"
