#!/usr/bin/env bash
# Builds golangci-lint into bin/tools. It refuses code for a newer Go than it was built with.
set -euo pipefail
cd "$(dirname "$0")/.."
version=2.16.0

GOBIN=$PWD/bin/tools GOGC=400 go install "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$version"
touch bin/tools/golangci-lint
