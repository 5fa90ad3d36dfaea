#!/usr/bin/env bash
# Writes the copy of package ordered to which the deprecated publish.Lanes forwards: publish cannot import ordered, which imports it.
# With the argument "check", it only fails if the copy is out of date.
set -euo pipefail
cd "$(dirname "$0")/.."

file=publish/deprecated_bundle.go

# bundle compiles publish. It gets a tree without the old copy, which may no longer compile.
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
cp -R go.mod go.sum decoder event publish "$tree"
mkdir "$tree/internal"
cp -R internal/retry "$tree/internal"
rm -f "$tree/$file" "$tree/publish/deprecated_lanes.go"
bundle=$(go -C test/tools tool -n bundle)
code=$(cd "$tree/publish" && "$bundle" -prefix ordered ./ordered)

if [[ ${1:-} != check ]]; then
	printf '%s\n' "$code" >"$file"
elif [[ $code != "$(<"$file")" ]]; then
	echo "$file is out of date: run go generate ./publish" >&2
	exit 1
fi
