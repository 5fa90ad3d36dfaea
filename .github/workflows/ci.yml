name: ci
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        step: # those of .ci/run, and one that needs Docker
          - make lint
          - make test EXCEPT='race slow'
          - make test-all EXCEPT=quick
          - make test-console FLAGS=-short
          - make --jobs 3 --output-sync test-upgrade examples test-chart FLAGS=-short ONLY=last TESTS=Format2Or3
          - make test-compose
    steps:
      - uses: actions/checkout@34e114876b0b11c390a56381ad16ebd13914f8d5 # v4.3.1
        with:
          fetch-depth: 0 # test-upgrade builds the last release
      - uses: actions/setup-go@40f1582b2485089dde7abd97c1529aa768e1baff # v5.6.0
        with:
          go-version: "1.26" # go.mod names only the oldest patch that works
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: pipx install ruff==0.16.9
        if: matrix.step == 'make lint'
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0 # Chromium's sandbox needs user namespaces
        if: startsWith(matrix.step, 'make test-console')
      - run: ${{ matrix.step }}
