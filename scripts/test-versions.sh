#!/usr/bin/env bash
# Runs the tests whose result can depend on a server's version on every version in versions.txt. Builds them once, and lets
# test-version.sh run as many versions at once as there are cores (AT_ONCE). ONLY='13 nats-2.9.10' selects versions.
# If POSTGRES_BIN has a major version that versions.txt lacks, such as 19, that is tested too.
set -euo pipefail
cd "$(dirname "$0")/.."

cache=$(scripts/versions.sh)

# chosen prints the arguments of test-version.sh, one line for each version.
chosen() {
	local server version packages name
	while read -r server version packages; do
		name=${version%%.*}
		[ "$server" = postgres ] || name=nats-$version
		if [ -z "${ONLY:-}" ] || [[ " $ONLY " == *" $name "* ]]; then
			printf '%s %s %s\n' "$server" "$version" "$cache/$server-$version"
		fi
	done < <(grep -v '^#' scripts/versions.txt)
}

# unlisted prints such a line for the PostgreSQL in POSTGRES_BIN, unless versions.txt has its major version.
unlisted() {
	[ -n "${POSTGRES_BIN:-}" ] || return 0
	local major
	major=$("$POSTGRES_BIN/postgres" --version | sed -E 's/^[^0-9]*([0-9]+).*/\1/')
	if grep -q "^postgres $major\." scripts/versions.txt; then
		return 0
	fi
	if [ -z "${ONLY:-}" ] || [[ " $ONLY " == *" $major "* ]]; then
		printf 'postgres %s %s\n' "$major" "$(dirname "$POSTGRES_BIN")"
	fi
}

versions=$({ chosen && unlisted; } | scripts/part.sh)
unset PART # the tests of a version run whole
if [ -z "$versions" ]; then
	echo "test-versions: no version is called ${ONLY:-}" >&2
	exit 2
fi

export LOGS=$cache/logs PROGRAMS
mkdir -p "$LOGS"
PROGRAMS=$(mktemp -d)
trap 'trap "" INT TERM; rm -rf "$PROGRAMS"' EXIT

go test -c -o "$PROGRAMS/" ./docs ./decoder ./event ./slot ./publish ./internal/ordered ./internal/slotmonitor ./internal/operate/grants ./internal/geo/lookup ./internal/pg/pgcatalog ./internal/pg/pgsession ./internal/pg/slotlock ./internal/accounting/unsent ./internal/bridge/wal/start ./internal/bridge/wal/tablecopy ./test/versions ./test/writers ./test/faults ./test/chaos
go build -o "$PROGRAMS/nats-server" ./internal/testkit/natsd
xargs -L 1 -P "${AT_ONCE:-$(nproc)}" scripts/test-version.sh <<<"$versions"
