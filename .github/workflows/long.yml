name: long
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  table:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      pieces: ${{ steps.read.outputs.pieces }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.27" # go.mod names only the oldest patch that works
          check-latest: true
          cache: false
      - id: read # the pieces of test/long.txt and test/soak.txt, each with its target
        run: |
          long=$(go run ./internal/testkit/long -matrix)
          soak=$(go run ./internal/testkit/long -matrix -soak)
          pieces=$(jq --null-input --compact-output --argjson long "$long" --argjson soak "$soak" \
            '[{target: "long", piece: $long[]}, {target: "soak", piece: $soak[]}]')
          echo "pieces=$pieces" >>"$GITHUB_OUTPUT"
  long:
    needs: table
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include: ${{ fromJSON(needs.table.outputs.pieces) }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # some pieces build the released commits
      - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
        with:
          go-version: "1.27" # go.mod names only the oldest patch that works
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: "26"
      - run: echo "$CONDA/condabin" >>"$GITHUB_PATH" # other versions of PostgreSQL come from conda-forge
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0 # Chromium's sandbox needs user namespaces
        if: startsWith(matrix.piece, 'console')
      # One of the faults fills a disk that only root can mount, and the release installs its package. Git must trust the checkout then.
      - run: sudo git config --system --add safe.directory "$PWD"
      - run: ${{ (startsWith(matrix.piece, 'faults') || matrix.piece == 'release') && 'sudo env "PATH=$PATH"' || '' }} make ${{ matrix.target }} PIECES=${{ matrix.piece }}
      - run: cat bin/${{ matrix.target }}/*.log
        if: always()
