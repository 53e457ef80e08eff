# This workflow has been checked with actionlint, but has not yet run on GitHub.
name: CI
on:
  push:
    branches: [main]
    tags: ['v*']
  pull_request:
  schedule:
    - cron: '17 2 * * *'
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(github.event_name == 'schedule' && '["nightly"]' || '["core", "sanitizers", "integrations"]') }}
        debian: [12, 13]
        exclude:
          - {job: sanitizers, debian: 13}
          - {job: integrations, debian: 13}
          - {job: nightly, debian: 13}
    runs-on: ubuntu-24.04
    container:
      image: debian:${{ matrix.debian }}
      # The fault tests create namespaces and mounts. An init process must reap the processes that the tests orphan.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install --yes ca-certificates git libatomic1
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # scripts/lint derives the list of new files from the history.
          persist-credentials: false
      - run: git config --system --add safe.directory "$PWD"
      - uses: actions/setup-go@v6
        with:
          go-version-file: client/go/go.mod
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version-file: client/nodejs/package.json
      - run: .ci/run ${{ matrix.job }}
        # The limit applies to this step, so that the logs are uploaded after a timeout.
        timeout-minutes: ${{ matrix.job == 'nightly' && 350 || 90 }}
      # An artifact cannot contain sockets, or names with colons.
      - name: Archive the logs
        if: always()
        run: tar -czf logs.tar.gz --ignore-failed-read /tmp/lapse-logs-* build*/*.log build*/meson-logs build-fuzz/findings || test -s logs.tar.gz
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: logs-${{ matrix.job }}-debian${{ matrix.debian }}
          path: logs.tar.gz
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
            build-packages/*.whl
            build-packages/*.tgz
            build-packages/SHA256SUMS
