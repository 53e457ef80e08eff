#!/usr/bin/env bash
# Usage: tests/integrations/common/run_postgres18.sh [NAME[.CLASS]...]
#
# Runs the database tests with the server and psql of PostgreSQL 18, or only those in test_NAME.py. Debian 12 does not have that
# version, so put the directory with its programs first in PATH. conda-forge has them in the package postgresql. When the tests
# run as root, the user nobody must be able to read that directory. Requires the programs that scripts/build has built.
set -euo pipefail
. "$(dirname "$0")/../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
[[ -x $build/client/lapse && -x $build/node/lapsed ]] || die "$build has no Lapse; build it: scripts/build"
if [[ $(postgres --version 2>/dev/null) != *" 18"[.a-z]* ]]; then
  echo "skipped: the programs of PostgreSQL 18 are not in PATH"
  exit 77
fi
LAPSE_POSTGRES_BIN=$(dirname "$(realpath "$(command -v postgres)")")
export LAPSE_POSTGRES_BIN LAPSE_BUILD=$build

# The tutorial's test is omitted, because it follows the instructions for Debian's packages.
[ $# -gt 0 ] || set -- postgres_setups plan connect drivers proxy proxy_attacks proxy_proof proxy_outage proxy_recovery \
  proxy_locks proxy_session_roles proxy_settings proxy_statements upgrade_check \
  standing.OnPostgresql probe_databases.BehindTheProxy
failed=()
for name in "$@"; do
  IFS=. read -r file class <<<"$name"
  run_pytest "$(echo "$root"/tests/integrations/*/"test_$file.py")${class:+::$class}" || failed+=("$name")
done
[ ${#failed[@]} -eq 0 ] || die "these tests failed on PostgreSQL 18: ${failed[*]}"
