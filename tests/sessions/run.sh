#!/usr/bin/env bash
# Usage: tests/sessions/run.sh [OPTION]...
#
# Runs random sessions at real agents. --help lists the options.
set -eu
cd "$(dirname "$0")/../.."
exec /usr/bin/python3 -m tests.sessions.main "$@"
