#!/usr/bin/env bash
# Usage: tests/integrations/console/pages/run.sh [PYTEST-ARGUMENT...]
#
# Tests the pages of `lapse console` in Chromium, on real clusters. Users request, approve and revoke access while nodes crash and logins expire,
# and a page from another origin tries to do the same. The script uses the output of scripts/build, installs missing dependencies from the network,
# and takes several minutes. `-k Appearance` selects tests, for example. With LAPSE_PICTURES=DIR, it saves screenshots of
# each page in DIR: wide and narrow, light and dark.
set -euo pipefail
. "$(dirname "$0")/../../../../scripts/lib.sh"

case ${1:-} in
--help | -h) usage; exit 0 ;;
esac
build=${LAPSE_BUILD:-$root/build}
[ -x "$build/client/lapse" ] && [ -x "$build/node/lapsed" ] || die "$build has no Lapse; build it: scripts/build"

install_missing chromium chromium-driver fonts-dejavu-core python3-selenium python3-jwcrypto

# axe-core detects accessibility problems.
axe=$build/axe-core
npm_fetch "$build" axe-core axe-core@4
LAPSE_BUILD=$build LAPSE_AXE=$axe/node_modules/axe-core/axe.min.js run_pytest "$root/tests/integrations/console/pages"/test_*.py "$@"
