#!/usr/bin/env bash
# Usage: tests/e2e/login/run_keycloak.sh [PYTEST-ARGUMENT...]
#
# Tests logins and the synchronizer with the unpacked Keycloak in KEYCLOAK_HOME, which needs Java. The script uses the output of
# scripts/build, and installs Debian's LDAP server if it is missing.
set -euo pipefail
. "$(dirname "$0")/../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
if [ -z "${KEYCLOAK_HOME:-}" ]; then
  echo "skipped: it requires an unpacked Keycloak in KEYCLOAK_HOME"
  exit 77
fi
install_missing slapd
run_pytest "$root/tests/e2e/login/test_keycloak.py" "$@"
