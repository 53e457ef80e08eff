# This workflow has been checked with actionlint, but has not yet run on GitHub.
name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      # The fault tests create namespaces and mounts. An init process must reap the processes that the tests orphan.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install --yes ca-certificates git
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory "$PWD"
      - run: .ci/run
