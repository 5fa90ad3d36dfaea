#!/usr/bin/env bash
# With PART=2/8, prints the second line of its input, the tenth, and so on. Without PART, prints every line.
set -euo pipefail

part=${PART:-1/1}
if ! [[ $part =~ ^([1-9][0-9]*)/([1-9][0-9]*)$ ]] || ((BASH_REMATCH[1] > BASH_REMATCH[2])); then
	echo "PART=$part is not like 2/8" >&2
	exit 2
fi
awk -v first="${BASH_REMATCH[1]}" -v count="${BASH_REMATCH[2]}" '(NR - 1) % count == first - 1'
