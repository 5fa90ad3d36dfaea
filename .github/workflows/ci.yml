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
        targets: [lint test-chart, "test-all EXCEPT='quick slow'", test-all EXCEPT=race, test-compose]
    steps:
      - uses: actions/checkout@34e114876b0b11c390a56381ad16ebd13914f8d5 # v4.3.1
      - uses: actions/setup-go@40f1582b2485089dde7abd97c1529aa768e1baff # v5.6.0
        with:
          go-version: "1.26" # go.mod names only the oldest patch that works
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: pipx install ruff==0.16.9
        if: startsWith(matrix.targets, 'lint')
      - run: make ${{ matrix.targets }}
