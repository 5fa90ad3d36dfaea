#!/usr/bin/env bash
# Puts golangci-lint into bin/tools: from conda-forge, or else built from source, which takes minutes.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/conda.sh
version=2.12.2

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p bin/tools
if conda_install "$work/conda" "golangci-lint=$version"; then
	rm -f bin/tools/golangci-lint # an earlier copy may be a hard link to the same file, which mv refuses
	mv "$work/conda/bin/golangci-lint" bin/tools/
else
	printf 'golangci-lint: building it, because conda-forge is not available\n'
	GOBIN=$PWD/bin/tools go install "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$version"
fi
touch bin/tools/golangci-lint
