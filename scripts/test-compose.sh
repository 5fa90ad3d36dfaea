#!/usr/bin/env bash
# Starts docker-compose.yml from nothing, writes and verifies. Then it does that again after `down`, and with a standby that has to take over.
# It has a project of its own, so it touches no volume of yours, but it needs the same ports.
set -euo pipefail
cd "$(dirname "$0")/.."
export COMPOSE_PROJECT_NAME=tidegate-test
cookies=$(mktemp)

say() { printf 'test-compose: %s\n' "$*"; }
everything() { docker compose --profile writer --profile standby "$@"; }
fetch() { curl --silent --fail --noproxy '*' --max-time 10 --location --cookie "$cookies" --cookie-jar "$cookies" "$1"; }
sql() { docker compose exec -T postgres psql -U app -Atc "$1" app; }
has_rows() { [ "$(sql 'SELECT count(*) FROM outbox')" -ge "$1" ]; }
has_role() { [[ $(fetch "http://127.0.0.1:$1/readyz") == *"\"role\":\"$2\""* ]]; }

end() {
	local status=$?
	[ "$status" = 0 ] || everything logs --tail 30
	everything down --volumes
	rm -f "$cookies"
}

# await COMMAND...: fails unless the command succeeds within about a minute.
await() {
	for _ in $(seq 120); do
		if "$@"; then return; fi
		sleep 0.5
	done
	say "never succeeded: $*" >&2
	return 1
}

console_shows() {
	fetch "$(docker compose logs console | grep -o 'http://localhost:9470/?token=[[:alnum:]]*' | tail -n 1)" >/dev/null &&
		[[ $(fetch "http://localhost:9470/api/explain?id=public.outbox:$1") == *'"state":"published"'* ]]
}

# check SERVICE PORT: the service is the active bridge, and publishes what the writer writes.
check() {
	await has_role "$2" active
	await has_rows $(($(sql 'SELECT count(*) FROM outbox') + 3))
	docker compose exec -T "$1" tidegate verify --all
	docker compose exec -T "$1" tidegate status
	await console_shows "$(sql 'SELECT id FROM outbox ORDER BY seq DESC LIMIT 1')"
}

trap end EXIT
say "from nothing"
everything down --volumes
docker compose --profile writer up --build --detach
check tidegate 9464

say "after down"
rows=$(sql 'SELECT count(*) FROM outbox')
everything down
docker compose up --detach
has_rows "$rows"
docker compose --profile writer up --detach
check tidegate 9464

say "with a standby"
everything up --detach
await has_role 9465 standby
docker compose kill tidegate
check standby 9465
say "passed"
