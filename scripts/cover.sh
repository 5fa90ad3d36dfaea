#!/usr/bin/env bash
# Runs the short form of the tests with coverage, prints the coverage of each package, and fails if the code that could lose events is below LEAST
# percent. A package's figure counts only its own tests.
set -euo pipefail

least=${LEAST:-95}
profile=coverage.out

packages=$(go list ./... | grep -v '/examples$' | scripts/part.sh)

# shellcheck disable=SC2086 # several packages
PART='' TMPDIR=$(scripts/tmpdir.sh) TEST_PROGRAMS=$PWD/bin/test go test -vet=off -p 4 -parallel 3 -timeout 15m -coverprofile="$profile" $packages
awk -v least="$least" -v part="${PART:-}" '
	BEGIN {
		split("decoder event router slot/position.go", want, " ")
		for (i in want) core[want[i]] = 1
	}
	NR > 1 {
		file = $1
		sub(/:[^:]*$/, "", file)
		sub(/^github\.com\/tidegate-cdc\/tidegate\//, "", file)
		package = file
		sub(/\/[^\/]*$/, "", package)
		count(package)
		if (file in core) count(file)
	}
	function count(name) {
		all[name] += $2
		if ($3 > 0) covered[name] += $2
	}
	END {
		for (name in all)
			printf "%-28s %6.1f %%%s\n", name, 100 * covered[name] / all[name], name in core ? "  (at least " least " %)" : "" | "sort"
		close("sort")
		for (name in core) {
			if (part != "" && !(name in all)) continue
			percent = all[name] ? 100 * covered[name] / all[name] : 0
			if (percent < least) {
				printf "cover: %s has %.1f %%, wants at least %d %%\n", name, percent, least
				failed = 1
			}
		}
		exit failed
	}
' "$profile"
