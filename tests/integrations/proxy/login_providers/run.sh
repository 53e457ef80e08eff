#!/usr/bin/env bash
# Usage: tests/integrations/proxy/login_providers/run.sh [PYTEST-ARGUMENT...]
#
# Users log in with Chromium through Debian's glewlwyd and npm's oidc-provider. They work on a database until the provider or an operator ends their
# access. The script uses the output of scripts/build, installs missing dependencies from the network, and takes several minutes. `-k glewlwyd`
# selects a test, for example.
set -euo pipefail
. "$(dirname "$0")/../../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
[ -x "$build/client/lapse" ] && [ -x "$build/node/lapsed" ] || die "$build has no Lapse; build it: scripts/build"

install_missing glewlwyd chromium chromium-driver python3-selenium postgresql python3-jwcrypto

provider=$build/oidc-provider
npm_fetch "$build" oidc-provider oidc-provider@9
LAPSE_BUILD=$build LAPSE_OIDC_PROVIDER=$provider run_pytest "$root/tests/integrations/proxy/login_providers/test_providers.py" "$@"
