# Keeps the files of a failed shell test, as logs.py does for the Python tests. Source this file.
# shellcheck shell=bash

# Creates the test's working directory, prints it for tests/run.py, and stores it in a variable. create_test_directory VARIABLE
create_test_directory() {
  printf -v "$1" %s "$(mktemp -d -t lapse-logs-XXXXXX)"
  echo "process logs: ${!1}"
  # Without these traps, the exit trap would see the exit code of the last command.
  trap 'exit 130' INT
  trap 'exit 143' TERM
}

# Removes the directory unless the test has failed. remove_test_directory EXIT-CODE DIR
remove_test_directory() {
  if [[ $1 == @(0|77) ]]; then rm -rf "$2"; fi
}
