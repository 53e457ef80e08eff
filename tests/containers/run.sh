#!/usr/bin/env bash
# Usage: tests/containers/run.sh [TEST-FILE [PYTEST-ARGUMENT...]]
#
# Tests the images, Compose and the quickstart's container under Podman, with the commands of docs/getting-started/containers.md.
# The script requires root. Its first run creates the base images and compiles Lapse, which takes several minutes (see images.sh).
set -euo pipefail
. "$(dirname "$0")/../../scripts/lib.sh"
. "$(dirname "$0")/images.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
-*) die "unknown option \"$1\"; see tests/containers/run.sh --help" ;;
esac

images_begin
install_missing podman-compose nginx postgresql

# The tests have no network access, so this step fills the layer cache for the builds that they run.
log=$images_cache/build.log
: >"$log"
run_step "$log" "Building the substitute for the PostgreSQL image" images_build_postgres
run_step "$log" "Building the image lapse" images_build enforcement localhost/lapse
run_step "$log" "Building the image lapse-bench" images_build bench localhost/lapse-bench
run_step "$log" "Building the image lapse-demo" images_build demo localhost/lapse-demo

# Each file has its own network namespace, so Podman does not change the machine's firewall, and the documented ports are free.
unset LAPSE_NETWORK
[ $# -gt 0 ] || set -- "$root"/tests/containers/test_*.py
BASE_IMAGE=$base_image POSTGRES_IMAGE=$postgres_image SESSION_ROLES=no run_pytest "$@"
