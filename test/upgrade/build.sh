#!/usr/bin/env bash
# Builds a program of a released commit from the git history: build.sh COMMIT PACKAGE OUTPUT. OUTPUT is relative to the repository.
set -euo pipefail
cd "$(dirname "$0")/../.."
commit=$1 package=$2 output=$PWD/$3

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "commit $commit is not in the git history: clone the repository, or run git fetch --unshallow" >&2
	exit 1
fi

# Go's cache knows a package by its folder, so the folder is the same each time. Because of the dot, ./... leaves it out.
work=$(dirname "$output")/.source-$(basename "$output")
rm -rf "$work"
mkdir -p "$work"
trap 'rm -rf "$work"' EXIT

git archive "$commit" | tar -x -C "$work"
# The consumers stand for applications: the same code is built with the packages of each release.
mkdir -p "$work/test/upgrade" "$work/bench"
cp -R test/upgrade/consumer "$work/test/upgrade/"
cp -R bench/consumer "$work/bench/"
go -C "$work" build -buildvcs=false -o "$output" "$package"
