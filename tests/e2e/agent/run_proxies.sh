#!/usr/bin/env bash
# Usage: tests/e2e/agent/run_proxies.sh [PYTEST-ARGUMENT...]
#
# Tests the examples for reverse proxies with the output of scripts/build. Debian lacks current releases of caddy,
# traefik, envoy and oauth2-proxy, so they are taken from PATH. `-k envoy` selects tests, for example.
set -euo pipefail
. "$(dirname "$0")/../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
install_missing php-fpm wrk
run_pytest "$root"/tests/e2e/agent/test_{conformance_current,examples,proxy_streams,envoy,rollout_current}.py "$@"
