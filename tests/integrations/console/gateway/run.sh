#!/usr/bin/env bash
# Usage: tests/integrations/console/gateway/run.sh [PYTEST-ARGUMENT...]
#
# Tests the examples in dist/oauth2-proxy/ with nginx and Caddy, npm's oidc-provider, Prometheus and Chromium. Debian has neither oauth2-proxy nor a
# current Caddy, so they are taken from PATH. The script uses the output of scripts/build, and installs the other dependencies from the network.
# `-k WithNginx` selects tests, for example. With LAPSE_PICTURES=DIR, it saves screenshots of each page in DIR.
set -euo pipefail
. "$(dirname "$0")/../../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
[ -x "$build/client/lapse" ] && [ -x "$build/node/lapsed" ] || die "$build has no Lapse; build it: scripts/build"
command -v oauth2-proxy >/dev/null || { echo "skipped: requires oauth2-proxy on PATH"; exit 77; }

install_missing chromium chromium-driver fonts-dejavu-core prometheus python3-selenium python3-jwcrypto

npm_fetch "$build" axe-core axe-core@4
npm_fetch "$build" oidc-provider oidc-provider@9
export LAPSE_BUILD=$build LAPSE_AXE=$build/axe-core/node_modules/axe-core/axe.min.js LAPSE_OIDC_PROVIDER=$build/oidc-provider
run_pytest "$root/tests/integrations/console/gateway/test_gateway.py" "$@"
