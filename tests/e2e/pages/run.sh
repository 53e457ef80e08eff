#!/usr/bin/env bash
# Usage: tests/e2e/pages/run.sh [TEST...]
#
# The pages of `lapse console` in Chromium, on real clusters: people ask, approve and revoke while nodes die and logins end, and
# a page of somebody else's tries to. Takes what scripts/build has built. It installs what is missing, needs the network for that,
# and takes some minutes. TEST: for example Access or Looks.test_by_keyboard_alone.
# With LAPSE_PICTURES=DIR it leaves a picture of each page there: wide and narrow, light and dark.
set -euo pipefail
. "$(dirname "$0")/../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
[ -x "$build/client/lapse" ] && [ -x "$build/node/lapsed" ] || die "$build has no Lapse; build it: scripts/build"

wanted=(chromium chromium-driver fonts-dejavu-core python3-selenium python3-jwcrypto)
command -v npm >/dev/null || wanted+=(nodejs npm)
mapfile -t missing < <(missing_packages "${wanted[@]}")
[ ${#missing[@]} -eq 0 ] || install_quietly "${missing[@]}"

# Looks for what keeps people from using a page.
axe=$build/axe-core
npm_fetch "$build" axe-core axe-core@4
LAPSE_BUILD=$build LAPSE_AXE=$axe/node_modules/axe-core/axe.min.js exec /usr/bin/python3 "$root/tests/e2e/pages/test_pages.py" "$@"
