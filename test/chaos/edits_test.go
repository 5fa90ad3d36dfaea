package chaos_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const (
	keys       = 3000 // two of three have a row at first
	editors    = 4    // each has its own keys, so the versions of a key rise in commit order
	rolledBack = "rolled back"
	// A note of largeNote bytes exceeds tablesLimit, the stream's max_msg_size at times. One of hugeNote exceeds publish.max_row.
	tablesLimit, largeNote, hugeNote = 32 << 10, 40 << 10, 300 << 10
)

// plain has the default replica identity, and layer has FULL. Every tenth note and some places are in TOAST. The table versions has
// every committed insert and update. Without PostGIS, a place is a number that is not published.
const tablesSetup = `
DO $$ BEGIN
	IF EXISTS (SELECT FROM pg_available_extensions WHERE name = 'postgis') THEN
		CREATE EXTENSION postgis;
		CREATE FUNCTION place(n int) RETURNS geometry LANGUAGE sql AS 'SELECT CASE n % 31 WHEN 0 THEN NULL
			WHEN 1 THEN ST_Segmentize(ST_MakeLine(p, ST_Translate(p, 0.001, 0)), 0.00000501) ELSE p END
			FROM ST_SetSRID(ST_MakePoint(13 + n % 100 / 100.0, 52 + n / 100 / 50.0), 4326) AS p';
	ELSE
		CREATE FUNCTION place(n int) RETURNS text LANGUAGE sql AS 'SELECT n::text';
	END IF;
END $$;
CREATE FUNCTION note(n int) RETURNS text LANGUAGE sql AS 'SELECT repeat(md5(n::text), CASE n % 10 WHEN 0 THEN 80 WHEN 1 THEN NULL ELSE 1 END)';
CREATE SEQUENCE version;
CREATE TABLE plain AS SELECT 0 AS id, 0 AS version, '' AS name, '' AS note, '' AS secret, place(0) WITH NO DATA;
ALTER TABLE plain ADD PRIMARY KEY (id), ALTER version SET DEFAULT nextval('version'),
	ALTER note SET STORAGE EXTERNAL, ALTER place SET STORAGE EXTERNAL;
CREATE TABLE layer (LIKE plain INCLUDING ALL);
CREATE TABLE versions (relation text, id int, version int);
CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS
	'BEGIN INSERT INTO versions VALUES (TG_TABLE_NAME, NEW.id, NEW.version); RETURN NULL; END';
CREATE TRIGGER keep AFTER INSERT OR UPDATE OF version ON plain FOR EACH ROW WHEN (NEW.id >= 0) EXECUTE FUNCTION keep();
CREATE TRIGGER keep AFTER INSERT OR UPDATE OF version ON layer FOR EACH ROW WHEN (NEW.id >= 0) EXECUTE FUNCTION keep();
CREATE TABLE received (n bigserial, subject text, headers json, body text);
`

var tableNames = []string{"plain", "layer"}

// fill inserts the missing rows whose key n meets a condition.
func fill(table, where string) string {
	return fmt.Sprintf("INSERT INTO %s (id, note, place) SELECT n, note(n), place(n) FROM generate_series(0, %d) n WHERE %s ON CONFLICT DO NOTHING;", table, keys-1, where)
}

var edits = []string{
	"INSERT INTO :table (id, name, note, place) VALUES (:id, :name, note(:n), place(:n)) ON CONFLICT DO NOTHING;",
	"DELETE FROM :table WHERE id = :id;",
	"UPDATE :table SET version = DEFAULT, name = :name WHERE id = :id;",
	"UPDATE :table SET version = DEFAULT, name = :name, note = note(:n / 5 * 5) WHERE id = :id;",
	"UPDATE :table SET version = DEFAULT, name = :name, place = place(:n) WHERE id = :id;",
	"UPDATE :table SET version = DEFAULT, name = :name, id = :other WHERE id = :id AND NOT EXISTS (SELECT FROM :table WHERE id = :other);",
	"UPDATE :table SET secret = note(:n) WHERE id = :id;",
}

// transaction returns an editor's next transaction. Editor 0 keeps them open for a while, and editor 1 commits asynchronously.
func transaction(random *rand.Rand, editor int) string {
	key := func() string {
		n := random.IntN(keys / editors)
		if random.IntN(3) == 0 {
			n -= n % 200 // a busy key
		}
		return fmt.Sprint(n*editors + editor)
	}
	some := func(name string) (sql string) {
		for range 1 + random.IntN(6) {
			sql += strings.NewReplacer(":table", tableNames[random.IntN(2)], ":id", key(), ":other", key(), ":name", "'"+name+"'",
				":n", fmt.Sprint(random.IntN(keys))).Replace(edits[random.IntN(len(edits))])
		}
		return sql
	}
	sql := "BEGIN;" + [editors]string{some("slow") + "SELECT pg_sleep(0.1);", "SET LOCAL synchronous_commit = off;"}[editor] + some("kept")
	switch random.IntN(8) {
	case 0:
		return "BEGIN;" + some(rolledBack) + "ROLLBACK"
	case 1:
		sql += "SAVEPOINT s;" + some(rolledBack) + "ROLLBACK TO s;" + some("after a savepoint")
	}
	return sql + "COMMIT"
}

// try runs the application's SQL, which may fail only because PostgreSQL is down.
func (s *system) try(ctx context.Context, pool *pgxpool.Pool, sql string) bool {
	_, err := pool.Exec(ctx, sql)
	if refused := (*pgconn.PgError)(nil); errors.As(err, &refused) && !strings.HasPrefix(refused.Code, "57") {
		s.t.Errorf("the application's statement failed: %v\n%s", err, sql)
	}
	return err == nil
}

// edit changes both tables until end is called.
func (s *system) edit(seed uint64) (end func()) {
	pool := s.pool()
	var ends []func()
	for editor := range editors {
		random := rand.New(rand.NewPCG(seed, uint64(editor)))
		ends = append(ends, s.every(40*time.Millisecond, func(ctx context.Context) { s.try(ctx, pool, transaction(random, editor)) }))
	}
	return func() {
		for _, end := range ends {
			end()
		}
		pool.Close()
		s.awaitIdle()
	}
}

// awaitIdle waits for statements that their client has stopped waiting for.
func (s *system) awaitIdle() {
	testkit.Exec(s.t, s.URL, "DO 'BEGIN LOCK plain IN SHARE MODE; END'; DO 'BEGIN LOCK layer IN SHARE MODE; END'")
}

// enlarge makes rows with negative keys too large for a while. At the end, all are small.
func (s *system) enlarge(seed uint64) (end func()) {
	pool, random := s.pool(), rand.New(rand.NewPCG(seed, editors))
	write := func(ctx context.Context, size int) {
		s.try(ctx, pool, fmt.Sprintf(`INSERT INTO %s (id, note, place) VALUES (%d, repeat('x', %d), place(%d))
			ON CONFLICT (id) DO UPDATE SET version = DEFAULT, note = excluded.note, place = excluded.place`,
			tableNames[random.IntN(2)], -1-random.IntN(4), size, random.IntN(keys)))
	}
	write(s.t.Context(), hugeNote)
	stop := s.every(150*time.Millisecond, func(ctx context.Context) { write(ctx, []int{1, 2, 3, largeNote, largeNote, hugeNote}[random.IntN(6)]) })
	return func() {
		stop()
		for _, table := range tableNames {
			testkit.Exec(s.t, s.URL, "DELETE FROM "+table+" WHERE id = -1; UPDATE "+table+" SET version = DEFAULT, note = '' WHERE id < 0")
		}
	}
}

// truncate replaces the rows of a table by a few, after a delay. wait returns when that is committed.
func (s *system) truncate(table string, delay time.Duration) (wait func()) {
	pool, due, done := s.pool(), time.Now().Add(delay), make(chan struct{}, 1)
	end := s.every(20*time.Millisecond, func(ctx context.Context) {
		if len(done) == 0 && time.Now().After(due) && s.try(ctx, pool, "TRUNCATE "+table+";"+fill(table, "n % 15 = 0")) {
			done <- struct{}{}
		}
	})
	return func() {
		s.await("the table is truncated", func() bool { return len(done) > 0 })
		end()
	}
}

// retryAll sets and lifts the limit of the tables' stream in turn, and retries every parked row.
func (s *system) retryAll() *operator {
	conn, o, round := s.connectOperator(), &operator{}, 0
	s.every(300*time.Millisecond, func(ctx context.Context) {
		if round++; round%3 == 0 {
			s.limitMessages(ctx, tablesStream, []int32{tablesLimit, noLimit}[round%2])
		}
		rows, _ := parking.List(ctx, conn, env.Source)
		var refs []parking.Ref
		for _, r := range rows {
			if r.State == parking.Parked {
				refs = append(refs, r.Ref())
			}
		}
		if _, err := parking.Ask(ctx, conn, env.Source, parking.Retry, refs); err == nil {
			o.retries.Add(int64(len(refs)))
		}
	})
	return o
}
