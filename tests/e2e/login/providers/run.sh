#!/usr/bin/env bash
# Usage: tests/e2e/login/providers/run.sh [TEST...]
#
# People log in with Chromium, by Debian's glewlwyd and by npm's oidc-provider, and work on a database until the provider, or
# an operator, ends it. Takes what scripts/build has built. It installs what is missing, needs the network for that, and takes
# some minutes. TEST: test_glewlwyd, test_oidc_provider or test_a_code_that_is_typed_in_elsewhere.
set -euo pipefail
. "$(dirname "$0")/../../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
[ -x "$build/client/lapse" ] && [ -x "$build/node/lapsed" ] || die "$build has no Lapse; build it: scripts/build"

wanted=(glewlwyd chromium chromium-driver python3-selenium postgresql python3-jwcrypto)
command -v node >/dev/null || wanted+=(nodejs)
command -v npm >/dev/null || wanted+=(npm)
mapfile -t missing < <(missing_packages "${wanted[@]}")
[ ${#missing[@]} -eq 0 ] || install_quietly "${missing[@]}"

# The last one that runs with Debian 12's Node.
provider=$build/oidc-provider
npm_fetch "$build" oidc-provider oidc-provider@8
LAPSE_BUILD=$build LAPSE_OIDC_PROVIDER=$provider exec /usr/bin/python3 "$root/tests/e2e/login/providers/test_providers.py" "${@/#/Story.}"
