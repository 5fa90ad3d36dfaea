name: ci
on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # a release waits for it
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
          - make site
          - make test EXCEPT=race PROCESSORS= FLAGS=-short=false
          - make test-all EXCEPT=quick
          - make test-console FLAGS=-short
          - make --jobs 3 --output-sync test-upgrade examples test-chart FLAGS=-short ONLY=last TESTS=Format2Or3
          - make test-compose
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # test-upgrade builds the last release
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.27" # go.mod names only the oldest patch that works
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: "26"
      - run: pipx install ruff==0.16.9
        if: matrix.step == 'make lint'
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0 # Chromium's sandbox needs user namespaces
        if: startsWith(matrix.step, 'make test-console')
      - run: ${{ matrix.step }}
