# This workflow has been checked with actionlint, but has not yet run on GitHub.
name: CI
on:
  push:
    branches: [main]
    tags: ['v*']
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
  package:
    if: github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: debian:12
    steps:
      - run: apt-get update && apt-get install --yes ca-certificates git
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory "$PWD"
      - name: Check that the tag names the version
        run: |
          grep -F " version: '${GITHUB_REF_NAME#v}'" meson.build
      - run: scripts/package
      # The apt repository is omitted, because this job signs it with a temporary key.
      - uses: actions/upload-artifact@v4
        with:
          name: lapse-${{ github.ref_name }}
          if-no-files-found: error
          path: |
            build-packages/*.deb
            build-packages/*.tar.gz
            build-packages/*.tar.gz.sha256
            build-packages/SHA256SUMS
