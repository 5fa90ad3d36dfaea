package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/state"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const refusalConfig = `
source: {name: %s}
postgres: {url: "%s"}
nats: {url: "%s"}
slot: {name: refusals}
outboxes: [{table: public.outbox, kind: event}%s]
`

func TestRefusedCommandChangesNothing(t *testing.T) {
	t.Parallel()
	pg, server, dir := testkit.SharedPostgres(t), testkit.NATS(t), t.TempDir()
	url, empty, js := pg.PlainDatabase(t), pg.PlainDatabase(t), server.JetStream(t)
	if _, err := migrations.Up(t.Context(), url, migrations.Options{Partition: migrations.Daily}); err != nil {
		t.Fatal(err)
	}
	configOf := func(source, outboxes string) string {
		return fmt.Sprintf(refusalConfig, source, url, server.URL(), outboxes)
	}
	app := configOf("app", "")
	parked, discarded := parkRows(t, url, server.URL(), app)
	testkit.Exec(t, url, `CREATE TABLE orders (id int PRIMARY KEY, total int);
		DO $$ BEGIN EXECUTE 'DROP TABLE ' || (SELECT string_agg(tablename, ', ') FROM pg_tables
			WHERE tablename ~ '^outbox_p' AND tablename > to_char(now() + interval '2 days', '"outbox_p"YYYYMMDD')); END $$`) // maintain has work
	testkit.Exec(t, empty, `CREATE ROLE refused LOGIN PASSWORD 'p'; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
		DO $$ BEGIN EXECUTE format('GRANT CREATE ON DATABASE %I TO refused', current_database()); END $$`)
	defer testkit.Exec(t, empty, "DROP OWNED BY refused; DROP ROLE refused")
	existing := filepath.Join(dir, "existing.yaml")
	if err := os.WriteFile(existing, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	words := strings.NewReplacer("$URL", url, "$EMPTY", empty, "$DIR", dir, "$PARKED", parked, "$DISCARDED", discarded)
	all := func(t *testing.T) string {
		files, _ := filepath.Glob(filepath.Join(dir, "*")) // the pattern is valid
		return strings.Join(append(files, state.Of(t, url, js), state.Of(t, empty, nil)), "\n")
	}
	for _, c := range []struct {
		command, config string
		code            int
		says            string
	}{
		{"init --role new --password-file $DIR/password -o $DIR/existing.yaml", "", exitcode.Usage, "the file exists"},
		{"init --role new --password-file $DIR/password -o $DIR/missing/new.yaml", "", exitcode.Usage, "no such file"},
		{"init --role new --password-file $DIR/missing/password -o $DIR/new.yaml", "", exitcode.Usage, "no such file"},
		{"init --url $URL --outbox outbox --outbox missing -o $DIR/new.yaml", "", exitcode.Usage, "missing"},
		{"init --nats --format other -o $DIR/new.conf", app, exitcode.Usage, "unknown --format"},
		{"migrate up --url $EMPTY --partition weekly", "", exitcode.Usage, "unknown --partition"},
		{"migrate up --url $EMPTY&user=refused&password=p", "", exitcode.Postgres, "permission denied for schema public"},
		{"migrate capture orders --url $URL --columns total,missing", "", exitcode.Usage, "missing"},
		{"migrate capture orders --url $URL --columns total --outbox missing", "", exitcode.Usage, "missing"},
		{"migrate capture missing --url $URL --remove", "", exitcode.Usage, "missing"},
		{"maintain --every 1m --dry-run", app, exitcode.Usage, "--every"},
		{"parked retry $PARKED 77", app, exitcode.Usage, "not found"},
		{"parked retry $PARKED $DISCARDED --timeout 0", app, exitcode.Found, "it is discarded already"},
		{"parked retry --all", configOf("other", ""), exitcode.Usage, "no such row"},
		{"parked discard $PARKED", app, exitcode.Usage, "without --yes"},
		{"parked discard $PARKED 77 --yes", app, exitcode.Usage, "not found"},
		{"parked forget $DISCARDED", app, exitcode.Usage, "without --yes"},
		{"parked forget $DISCARDED $PARKED --yes --timeout 0", app, exitcode.Found, "it is parked, not discarded"},
		{"parked discard --table public.outbox --aggregate= --yes --timeout 0", app, exitcode.Usage, "--aggregate is empty; nothing"},
		{"parked forget --all --table= --yes --timeout 0", app, exitcode.Usage, "--table is empty; nothing"},
		{"parked list --aggregate=", app, 0, "--aggregate is empty, so"},
		{"replay --redeliver --since 1h --aggregate=", app, exitcode.Usage, "--aggregate is empty; nothing"},
		{"replay --redeliver --aggregate order/1 --since=", app, exitcode.Usage, "--since is empty; nothing"},
		{"replay --redeliver --from-id public.outbox:", app, exitcode.Usage, "--from-id is empty; nothing"},
		{"replay --since 1h --until=", app, exitcode.Usage, "--until is empty; nothing"},
		{"verify --repair --all --to-id=", app, exitcode.Usage, "--to-id is empty; nothing"},
		{"replay --redeliver --dry-run --since 1h --aggregate=", app, 0, "--aggregate is empty, so"},
		{"snapshot orders", app, exitcode.Usage, "is not published"},
		{"snapshot orders", configOf("other", "") + "tables: [{table: public.orders, columns: [total]}]", exitcode.Found, "no bridge has run"},
		{"doctor", configOf("other", ", {table: public.missing, kind: event}"), exitcode.Found, "does not exist"},
		{"area --bbox 1,2,3", app, exitcode.Usage, "bbox"},
	} {
		t.Run(c.command, func(t *testing.T) {
			args := strings.Fields(c.command)
			for i := range args {
				args[i] = words.Replace(args[i])
			}
			before := all(t)
			code, output := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: args, Config: c.config})
			if code != c.code || !strings.Contains(output, c.says) {
				t.Errorf("exit code %d, want %d and %q in:\n%s", code, c.code, c.says, output)
			}
			if diff := state.Diff(before, all(t)); diff != "" {
				t.Errorf("the command changed:\n%s", diff)
			}
		})
	}
}

// parkRows runs a bridge until one row is parked and another is discarded, and returns their numbers.
func parkRows(t *testing.T, url, natsURL, config string) (parked, discarded string) {
	t.Helper()
	testkit.Exec(t, url, "ALTER TABLE outbox ALTER event_type DROP NOT NULL")
	bridge := testkit.Binary(t).Start(t, testkit.Call{Args: []string{"run"}, Config: config})
	bridge.WaitReady(t, 30*time.Second)
	testkit.Exec(t, url, "INSERT INTO outbox (aggregate_type, aggregate_id) VALUES ('order', '1'), ('order', '2')")
	testkit.Eventually(t, 30*time.Second, func() bool { return len(env.Parked(t, natsURL, "app")) == 2 }, "two rows are parked")
	rows := env.Parked(t, natsURL, "app")
	parked, discarded = fmt.Sprint(rows[0].Queue), fmt.Sprint(rows[1].Queue)
	if code, output := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: []string{"parked", "discard", discarded, "--yes"}, Config: config}); code != 0 {
		t.Fatalf("exit code %d:\n%s", code, output)
	}
	bridge.Signal(t, syscall.SIGTERM)
	bridge.Wait(t, 30*time.Second)
	testkit.Eventually(t, 30*time.Second, func() bool {
		return testkit.Value[bool](t, url, "SELECT NOT active FROM pg_replication_slots WHERE slot_name = 'refusals'")
	}, "the walsender has ended")
	return parked, discarded
}
