name: long
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        target: [test-long, test-nocgo, test-console, test-gis, test-upgrade, test-versions, incidents, recoveries, retention, routine, examples, verify-large,
          faults, chaos, fuzz, cover, vulnerabilities]
    steps:
      - uses: actions/checkout@34e114876b0b11c390a56381ad16ebd13914f8d5 # v4.3.1
        with:
          fetch-depth: 0 # test-upgrade builds the released commits
      - uses: actions/setup-go@40f1582b2485089dde7abd97c1529aa768e1baff # v5.6.0
        with:
          go-version: "1.26" # go.mod names only the oldest patch that works
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - run: echo "$CONDA/condabin" >>"$GITHUB_PATH" # other versions of PostgreSQL come from conda-forge
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0 # Chromium's sandbox needs user namespaces
        if: matrix.target == 'test-console'
      # One of the faults fills a disk that only root can mount.
      - run: ${{ matrix.target == 'faults' && 'sudo env "PATH=$PATH"' || '' }} make ${{ matrix.target }}
