# Keeps the files of a failed shell test, as logs.py does for the Python tests. Source this file.
# shellcheck shell=bash

# Without these traps, an exit trap would see the exit code of the last command.
trap 'exit 130' INT
trap 'exit 143' TERM

# Creates the test's working directory and prints its path. The line on standard error is for tests/run.py.
create_test_directory() {
  local directory
  directory=$(mktemp -d -t lapse-logs-XXXXXX) && echo "process logs: $directory" >&2 && echo "$directory"
}

# Removes the directory unless the test has failed. remove_test_directory EXIT-CODE DIR
remove_test_directory() {
  if [[ $1 == @(0|77) ]]; then rm -rf "$2"; fi
}
