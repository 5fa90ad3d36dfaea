#!/usr/bin/env bash
# Looks for tests that fail without a bug: repeat.sh TARGET. It makes the target ROUNDS times, beside a busy loop for each core.
# Each round shuffles the tests with its own seed, from SEED on. With an even seed, the goroutines of a package share one processor.
set -euo pipefail
cd "$(dirname "$0")/.."
target=$1 first=${SEED:-1} rounds=${ROUNDS:-4} flags=${FLAGS:-}

# Some tests read these variables too, and would run in a longer form.
unset SEED ROUNDS PART MAKEFLAGS
mkdir -p bin/repeat

# Each loop ends with this script, even if that is killed.
for _ in $(seq "$(getconf _NPROCESSORS_ONLN)"); do
	while kill -0 $$; do :; done >/dev/null 2>&1 &
done

failures=0
for ((seed = first; seed < first + rounds; seed++)); do
	order="-shuffle=$seed"
	((seed % 2)) || order+=" -cpu=1"
	log=bin/repeat/$target-$seed.log

	SECONDS=0
	if make "$target" PROCESSORS= FLAGS="$order $flags" >"$log" 2>&1; then
		echo "SEED=$seed passed in $SECONDS s"
	else
		grep -v '^ok ' "$log"
		echo "SEED=$seed failed in $SECONDS s: see $log"
		failures=$((failures + 1))
	fi
done

echo "make $target failed in $failures of $rounds rounds"
((failures == 0))
